"""Kafka's rules for transactional ids: epochs, retries and fencing."""

from __future__ import annotations

from typing import Any

import pytest

from klamm.coordinators.runtime.coordinator_log import CoordinatorLog
from klamm.coordinators.transactions import transitions
from klamm.coordinators.transactions.transaction import ProducerEpoch, Transaction, TransactionState, record_of
from klamm.kproto import errors
from tests.coordinators.transaction_harness import TransactionHarness

NONE, FENCED, ITS = errors.NONE, errors.PRODUCER_FENCED, errors.INVALID_TXN_STATE
MAPPING, CONCURRENT = errors.INVALID_PRODUCER_ID_MAPPING, errors.CONCURRENT_TRANSACTIONS
MAX = 32767


@pytest.fixture
def harness() -> TransactionHarness:
    return TransactionHarness()


def at(harness: TransactionHarness, epoch: int, **fields: Any) -> ProducerEpoch:
    """A coordinator that has loaded an id with a certain epoch."""
    state = fields.pop("state", TransactionState.EMPTY)
    transaction = Transaction(
        500, epoch, 60000, state, start_ms=harness.clock.time_ms(), previous_producer_id=500, **fields
    )
    CoordinatorLog(harness.partition, harness.clock).append([record_of("x", transaction, 2)])
    harness.start()
    return ProducerEpoch(500, epoch)


def test_a_second_producer_fences_the_first(harness: TransactionHarness) -> None:
    first, second = harness.init(), harness.init()
    assert second == ProducerEpoch(first.id, 1)
    assert [harness.add(first), harness.end_code(first), harness.init_code(first)] == [FENCED] * 3
    assert harness.add(second) == NONE


def test_a_producer_continues_after_an_error(harness: TransactionHarness) -> None:
    """KIP-360, also if the response was lost."""
    first = harness.init()
    second = harness.init(first)
    assert second == harness.init(first) == ProducerEpoch(first.id, 1)
    assert harness.init(second).epoch == 2
    assert harness.init_code(first) == FENCED
    assert harness.init_code(ProducerEpoch(1, 0)) == FENCED


@pytest.mark.parametrize("version", [0, 1, 2])
def test_an_open_transaction_is_aborted_first(version: int) -> None:
    harness = TransactionHarness(version)
    first = harness.init()
    harness.add(first, client_version=version)
    assert harness.init_code() == CONCURRENT
    assert (harness.state(), harness.markers()) == ("CompleteAbort", [("t", 0, False)])
    assert [marker.producer_epoch for marker in harness.all_markers()] == [1]
    assert harness.add(first) == FENCED
    assert harness.init() == ProducerEpoch(first.id, 2)


def test_requests_for_unknown_ids(harness: TransactionHarness) -> None:
    producer = ProducerEpoch(1, 0)
    assert [harness.add(producer), harness.end_code(producer)] == [MAPPING] * 2
    harness.init()
    assert [harness.add(producer), harness.end_code(producer)] == [MAPPING] * 2
    assert [harness.add(producer, name=""), harness.end_code(producer, name=""), harness.init_code(name="")] == [
        errors.INVALID_REQUEST
    ] * 3


@pytest.mark.parametrize(
    ("before", "commit", "by_current", "by_previous"),
    [
        ("Empty", False, NONE, FENCED),
        ("Empty", True, ITS, FENCED),
        ("CompleteAbort", False, NONE, NONE),
        ("CompleteAbort", True, ITS, ITS),
        ("CompleteCommit", False, NONE, ITS),
        ("CompleteCommit", True, ITS, NONE),
    ],
)
def test_end_without_a_transaction(before: str, commit: bool, by_current: int, by_previous: int) -> None:
    """With epochs that increase, a repeated request can be told from the next transaction."""
    for previous, expected in ((False, by_current), (True, by_previous)):
        harness = TransactionHarness()
        producer = current = harness.init(harness.init())
        if before != "Empty":
            harness.add(producer)
            current = harness.end(producer, before == "CompleteCommit")
        else:
            producer = ProducerEpoch(producer.id, producer.epoch - 1)
        assert harness.state() == before
        asked = producer if previous else current
        assert harness.end_code(asked, commit) == expected
        if expected == NONE:
            assert harness.end(asked, commit).epoch == current.epoch + (not previous)


@pytest.mark.parametrize(
    ("before", "commit", "code"),
    [
        ("Empty", False, ITS),
        ("Empty", True, ITS),
        ("CompleteAbort", False, NONE),
        ("CompleteAbort", True, ITS),
        ("CompleteCommit", False, ITS),
        ("CompleteCommit", True, NONE),
    ],
)
def test_end_without_a_transaction_by_old_clients(
    harness: TransactionHarness, before: str, commit: bool, code: int
) -> None:
    producer = harness.init()
    if before != "Empty":
        harness.add(producer, client_version=0)
        harness.end(producer, before == "CompleteCommit", client_version=0)
    assert harness.state() == before
    assert harness.end_code(producer, commit, client_version=0) == code


def test_epochs_run_out(harness: TransactionHarness) -> None:
    last = at(harness, MAX - 1)
    harness.add(last)
    after = harness.end(last)
    assert after == ProducerEpoch(1000, 0)
    assert [(m.producer_id, m.producer_epoch) for m in harness.all_markers()] == [(500, MAX)]
    assert harness.end(last) == after  # the response was lost
    assert harness.add(last) == MAPPING
    assert harness.add(after) == NONE


@pytest.mark.parametrize("is_known", [True, False])
def test_epochs_run_out_with_init_producer_id(harness: TransactionHarness, is_known: bool) -> None:
    last = at(harness, MAX - 1)
    after = harness.init(last if is_known else None)
    assert after == ProducerEpoch(1000, 0)
    if is_known:
        assert harness.init(last) == after
    else:
        assert harness.init_code(last) == FENCED


@pytest.mark.parametrize("version", [1, 2])
def test_the_last_epoch_can_be_fenced(version: int) -> None:
    harness = TransactionHarness(version)
    last = at(harness, MAX - 1)
    harness.add(last, client_version=version)
    assert harness.init_code() == CONCURRENT
    assert [marker.producer_epoch for marker in harness.all_markers()] == [MAX]
    after = harness.init()
    assert after.id != last.id
    assert harness.add(last) == MAPPING


@pytest.mark.parametrize(
    ("timeout_ms", "code"),
    [(0, errors.INVALID_TRANSACTION_TIMEOUT), (-1, errors.INVALID_TRANSACTION_TIMEOUT), (1, NONE), (900000, NONE)],
)
def test_timeouts_of_producers(harness: TransactionHarness, timeout_ms: int, code: int) -> None:
    assert harness.init_code(timeout_ms=timeout_ms) == code


def test_verification(harness: TransactionHarness) -> None:
    producer = harness.init()
    harness.add(producer, ("t", 0))
    verify = harness.coordinator.verify_partitions
    both = frozenset({("t", 0), ("t", 1)})
    assert verify("x", producer, both) == {("t", 0): NONE, ("t", 1): errors.TRANSACTION_ABORTABLE}
    for name, asked, code in (
        ("", producer, errors.INVALID_REQUEST),
        ("y", producer, MAPPING),
        ("x", ProducerEpoch(1, 0), MAPPING),
        ("x", ProducerEpoch(producer.id, 1), FENCED),
    ):
        assert verify(name, asked, both) == dict.fromkeys(both, code)
    harness.leaders[1].is_slow = True
    after = harness.end(producer)
    assert verify("x", after, both) == dict.fromkeys(both, CONCURRENT)


def test_no_producer_ids(harness: TransactionHarness) -> None:
    harness.no_ids = True
    assert harness.init_code() == errors.COORDINATOR_LOAD_IN_PROGRESS
    harness.no_ids = False
    assert harness.init_code() == NONE


@pytest.mark.parametrize("state", [TransactionState.PREPARE_COMMIT, TransactionState.PREPARE_ABORT])
@pytest.mark.parametrize("version", [0, 2])
@pytest.mark.parametrize("is_commit", [True, False])
def test_either_outcome_must_wait_while_markers_are_pending(
    state: TransactionState, version: int, is_commit: bool
) -> None:
    """Kafka 4.4 sends CONCURRENT_TRANSACTIONS for the opposite outcome too, and INVALID_TXN_STATE only afterwards."""
    ending = Transaction(500, 1, 60000, state)
    with pytest.raises(errors.KafkaError, match="CONCURRENT_TRANSACTIONS"):
        transitions.end(ending, ProducerEpoch(500, 0 if version else 1), is_commit, version, 0, lambda: 501)
