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


def lab_with(version: int = 2, **settings: Any) -> TransactionHarness:
    overrides = {name.replace("_", "."): str(value) for name, value in settings.items()}
    return TransactionHarness(version, transaction_settings(BrokerConfig.load(overrides=overrides, environ={})))


@pytest.mark.settings("transaction.abort.timed.out.transaction.cleanup.interval.ms")
@pytest.mark.parametrize("version", [1, 2])
@pytest.mark.parametrize("interval_ms", [1000, 20000])
def test_open_transactions_time_out(version: int, interval_ms: int) -> None:
    lab = lab_with(version, transaction_abort_timed_out_transaction_cleanup_interval_ms=interval_ms)
    producer = lab.init(timeout_ms=30500)
    lab.add(producer, client_version=version)
    lab.clock.advance(30000)
    assert lab.state() == "Ongoing"
    lab.clock.advance(interval_ms)
    assert (lab.state(), lab.markers()) == ("CompleteAbort", [("t", 0, False)])
    assert lab.add(producer) == errors.PRODUCER_FENCED
    if version == 2:
        assert lab.init(producer) == ProducerEpoch(producer.id, 1)  # KIP-360
    else:
        assert lab.init_code(producer) == errors.PRODUCER_FENCED


@pytest.mark.settings("transaction.max.timeout.ms")
def test_the_maximum_timeout() -> None:
    lab = lab_with(transaction_max_timeout_ms=5000)
    assert lab.init_code(timeout_ms=5000) == errors.NONE
    assert lab.init_code(timeout_ms=5001) == errors.INVALID_TRANSACTION_TIMEOUT


def test_two_phase_commit() -> None:
    """Kafka 4.4 knows transactions without a timeout, but cannot keep prepared ones."""
    assert lab_with().init_code(has_two_phase_commit=True) == errors.TRANSACTIONAL_ID_AUTHORIZATION_FAILED
    lab = lab_with(transaction_two_phase_commit_enable=True)
    assert lab.init_code(has_two_phase_commit=True, keeps_prepared=True) == errors.UNSUPPORTED_VERSION
    lab.add(lab.init(has_two_phase_commit=True, timeout_ms=0))
    lab.clock.advance(DAY_MS)
    assert lab.state() == "Ongoing"
    assert lab.coordinator.describe("x").transaction_timeout_ms == 2147483647


@pytest.mark.settings("transaction.remove.expired.transaction.cleanup.interval.ms", "transactional.id.expiration.ms")
def test_idle_ids_expire() -> None:
    lab = lab_with(
        transactional_id_expiration_ms=10 * DAY_MS,
        transaction_remove_expired_transaction_cleanup_interval_ms=DAY_MS,
    )
    lab.init(name="idle")
    lab.add(lab.init(name="open", has_two_phase_commit=False, timeout_ms=900000), name="open")
    lab.clock.advance(9 * DAY_MS)
    lab.init(name="used")
    assert lab.state("idle") == "Empty"
    lab.clock.advance(DAY_MS)
    assert lab.coordinator.describe("idle").error_code == errors.TRANSACTIONAL_ID_NOT_FOUND
    assert lab.state("used") == "Empty"
    assert lab.partition.records()[-1].value is None
    lab.start()
    assert lab.coordinator.describe("idle").error_code == errors.TRANSACTIONAL_ID_NOT_FOUND


@pytest.mark.settings("transaction.state.log.load.buffer.size")
def test_the_log_is_read_in_pieces() -> None:
    lab = lab_with(transaction_state_log_load_buffer_size=300)
    for n in range(50):
        lab.init(name=f"x{n}")
    sizes = []
    read = lab.partition.read
    lab.partition.read = lambda offset, size: sizes.append(size) or read(offset, size)
    lab.start()
    assert lab.state("x49") == "Empty"
    assert set(sizes) == {300}


@pytest.mark.parametrize("version", [0, 1, 2])
def test_records(version: int) -> None:
    """Kafka's: flexible since transaction.version 1, with partitions unless the state is Empty."""
    lab = TransactionHarness(version)
    producer = lab.init()
    lab.add(producer, ("t", 1), ("t", 0), ("u", 1), client_version=version)
    lab.end(producer, client_version=version)
    records = lab.partition.records()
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


def listed(lab: TransactionHarness, **filters: Any) -> dict[str, str]:
    request = ListTransactionsRequest(**{"state_filters": [], "producer_id_filters": [], **filters})
    response = result(lab.coordinator.list_transactions(request))
    assert response.error_code == errors.NONE
    return {row.transactional_id: row.transaction_state for row in response.transaction_states}


def test_listing() -> None:
    lab = TransactionHarness()
    producers = {name: lab.init(name=name) for name in ("empty", "open", "old", "done")}
    lab.add(producers["old"], name="old")
    lab.clock.advance(5000)
    lab.add(producers["open"], name="open")
    lab.add(producers["done"], name="done")
    lab.end(producers["done"], name="done")
    states = {"empty": "Empty", "open": "Ongoing", "old": "Ongoing", "done": "CompleteCommit"}
    assert listed(lab) == states
    assert listed(lab, state_filters=["Ongoing", "x"]).keys() == {"open", "old"}
    assert listed(lab, producer_id_filters=[producers["done"].id]).keys() == {"done"}
    assert listed(lab, state_filters=["Ongoing"], duration_filter=4999).keys() == {"old"}
    assert listed(lab, transactional_id_pattern="o.*").keys() == {"open", "old"}
    assert listed(lab, transactional_id_pattern="o") == {}
    lab.partition.commits = False
    lab.ask_init(name="new")
    lab.ask_end(producers["open"], name="open")
    assert listed(lab) == states


def test_patterns_for_ids_with_any_character() -> None:
    lab = TransactionHarness()
    for name in ("Sink: ä-1", "sink-2"):
        lab.init(name=name)
    assert listed(lab, transactional_id_pattern="Sink.*").keys() == {"Sink: ä-1"}
    assert listed(lab, transactional_id_pattern="(?i:sink).*[[:digit:]]").keys() == {"Sink: ä-1", "sink-2"}
    assert listed(lab, transactional_id_pattern="Sink: ä-1").keys() == {"Sink: ä-1"}
    assert listed(lab, transactional_id_pattern=r"\w+:\s\p{Latin}-1").keys() == {"Sink: ä-1"}
    assert listed(lab, transactional_id_pattern=r"[^:]*").keys() == {"sink-2"}
    for pattern, reason in (("(", "missing"), (".*(?=1)", "invalid")):
        with pytest.raises(KafkaError, match=reason) as raised:
            listed(lab, transactional_id_pattern=pattern)
        assert raised.value.code == errors.INVALID_REGULAR_EXPRESSION
