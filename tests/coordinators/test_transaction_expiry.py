"""Background work of the transaction coordinator: transaction timeouts, id expiry, and the records it writes."""

from __future__ import annotations

from typing import Any

import pytest

from klamm.coordinators.transactions.transaction import ProducerEpoch
from klamm.coordinators.transactions.transaction_settings import transaction_settings
from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from klamm.kproto.messages.list_transactions import ListTransactionsRequest
from klamm.server.config.broker_config import BrokerConfig
from tests.coordinators.group_harness import result
from tests.coordinators.transaction_harness import TransactionHarness

DAY_MS = 86_400_000


def harness_with(version: int = 2, **settings: Any) -> TransactionHarness:
    overrides = {name.replace("_", "."): str(value) for name, value in settings.items()}
    return TransactionHarness(version, transaction_settings(BrokerConfig.load(overrides=overrides, environ={})))


@pytest.mark.settings("transaction.abort.timed.out.transaction.cleanup.interval.ms")
@pytest.mark.parametrize("version", [1, 2])
@pytest.mark.parametrize("interval_ms", [1000, 20000])
def test_open_transactions_time_out(version: int, interval_ms: int) -> None:
    harness = harness_with(version, transaction_abort_timed_out_transaction_cleanup_interval_ms=interval_ms)
    producer = harness.init(timeout_ms=30500)
    harness.add(producer, client_version=version)
    harness.clock.advance(30000)
    assert harness.state() == "Ongoing"
    harness.clock.advance(interval_ms)
    assert (harness.state(), harness.markers()) == ("CompleteAbort", [("t", 0, False)])
    assert harness.add(producer) == errors.PRODUCER_FENCED
    if version == 2:
        assert harness.init(producer) == ProducerEpoch(producer.id, 1)  # KIP-360
    else:
        assert harness.init_code(producer) == errors.PRODUCER_FENCED


@pytest.mark.settings("transaction.max.timeout.ms")
def test_the_maximum_timeout() -> None:
    harness = harness_with(transaction_max_timeout_ms=5000)
    assert harness.init_code(timeout_ms=5000) == errors.NONE
    assert harness.init_code(timeout_ms=5001) == errors.INVALID_TRANSACTION_TIMEOUT


def test_two_phase_commit() -> None:
    """Kafka 4.4 knows transactions without a timeout, but cannot keep prepared ones."""
    assert harness_with().init_code(has_two_phase_commit=True) == errors.TRANSACTIONAL_ID_AUTHORIZATION_FAILED
    harness = harness_with(transaction_two_phase_commit_enable=True)
    assert harness.init_code(has_two_phase_commit=True, keeps_prepared=True) == errors.UNSUPPORTED_VERSION
    harness.add(harness.init(has_two_phase_commit=True, timeout_ms=0))
    harness.clock.advance(DAY_MS)
    assert harness.state() == "Ongoing"
    assert harness.coordinator.describe("x").transaction_timeout_ms == 2147483647


@pytest.mark.settings("transaction.remove.expired.transaction.cleanup.interval.ms", "transactional.id.expiration.ms")
def test_idle_ids_expire() -> None:
    harness = harness_with(
        transactional_id_expiration_ms=10 * DAY_MS,
        transaction_remove_expired_transaction_cleanup_interval_ms=DAY_MS,
    )
    harness.init(name="idle")
    harness.add(harness.init(name="open", has_two_phase_commit=False, timeout_ms=900000), name="open")
    harness.clock.advance(9 * DAY_MS)
    harness.init(name="used")
    assert harness.state("idle") == "Empty"
    harness.clock.advance(DAY_MS)
    assert harness.coordinator.describe("idle").error_code == errors.TRANSACTIONAL_ID_NOT_FOUND
    assert harness.state("used") == "Empty"
    assert harness.partition.records()[-1].value is None
    harness.start()
    assert harness.coordinator.describe("idle").error_code == errors.TRANSACTIONAL_ID_NOT_FOUND


@pytest.mark.settings("transaction.state.log.load.buffer.size")
def test_the_log_is_read_in_pieces() -> None:
    harness = harness_with(transaction_state_log_load_buffer_size=300)
    for n in range(50):
        harness.init(name=f"x{n}")
    sizes = []
    read = harness.partition.read
    harness.partition.read = lambda offset, size: sizes.append(size) or read(offset, size)
    harness.start()
    assert harness.state("x49") == "Empty"
    assert set(sizes) == {300}


@pytest.mark.parametrize("version", [0, 1, 2])
def test_records(version: int) -> None:
    """Kafka's: flexible since transaction.version 1, with partitions unless the state is Empty."""
    harness = TransactionHarness(version)
    producer = harness.init()
    harness.add(producer, ("t", 1), ("t", 0), ("u", 1), client_version=version)
    harness.end(producer, client_version=version)
    records = harness.partition.records()
    assert {record.version for record in records} == {min(version, 1)}
    found = [
        (
            r.value.transaction_status,
            r.value.producer_epoch,
            r.value.transaction_partitions and {t.topic: t.partition_ids for t in r.value.transaction_partitions},
            r.value.client_transaction_version,
        )
        for r in records
    ]
    epoch = 1 if version == 2 else 0
    shown = version if version == 2 else 0
    assert found == [
        (0, 0, None, 0),
        (1, 0, {"t": [0, 1], "u": [1]}, version),
        (2, epoch, {"t": [0, 1], "u": [1]}, shown),
        (4, epoch, [], shown),
    ]


def listed(harness: TransactionHarness, **filters: Any) -> dict[str, str]:
    request = ListTransactionsRequest(**{"state_filters": [], "producer_id_filters": [], **filters})
    response = result(harness.coordinator.list_transactions(request))
    assert response.error_code == errors.NONE
    return {row.transactional_id: row.transaction_state for row in response.transaction_states}


def test_listing() -> None:
    harness = TransactionHarness()
    producers = {name: harness.init(name=name) for name in ("empty", "open", "old", "done")}
    harness.add(producers["old"], name="old")
    harness.clock.advance(5000)
    harness.add(producers["open"], name="open")
    harness.add(producers["done"], name="done")
    harness.end(producers["done"], name="done")
    states = {"empty": "Empty", "open": "Ongoing", "old": "Ongoing", "done": "CompleteCommit"}
    assert listed(harness) == states
    assert listed(harness, state_filters=["Ongoing", "x"]).keys() == {"open", "old"}
    assert listed(harness, producer_id_filters=[producers["done"].id]).keys() == {"done"}
    assert listed(harness, state_filters=["Ongoing"], duration_filter=4999).keys() == {"old"}
    assert listed(harness, transactional_id_pattern="o.*").keys() == {"open", "old"}
    assert listed(harness, transactional_id_pattern="o") == {}
    harness.partition.commits = False
    harness.ask_init(name="new")
    harness.ask_end(producers["open"], name="open")
    assert listed(harness) == states


def test_patterns_for_ids_with_any_character() -> None:
    harness = TransactionHarness()
    for name in ("Sink: ä-1", "sink-2"):
        harness.init(name=name)
    assert listed(harness, transactional_id_pattern="Sink.*").keys() == {"Sink: ä-1"}
    assert listed(harness, transactional_id_pattern="(?i:sink).*[[:digit:]]").keys() == {"Sink: ä-1", "sink-2"}
    assert listed(harness, transactional_id_pattern="Sink: ä-1").keys() == {"Sink: ä-1"}
    assert listed(harness, transactional_id_pattern=r"\w+:\s\p{Latin}-1").keys() == {"Sink: ä-1"}
    assert listed(harness, transactional_id_pattern=r"[^:]*").keys() == {"sink-2"}
    for pattern, reason in (("(", "missing"), (".*(?=1)", "invalid")):
        with pytest.raises(KafkaError, match=reason) as raised:
            listed(harness, transactional_id_pattern=pattern)
        assert raised.value.code == errors.INVALID_REGULAR_EXPRESSION
