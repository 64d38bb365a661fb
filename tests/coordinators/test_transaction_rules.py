"""Kafka's rules for transactional ids: epochs, retries and fencing."""

from __future__ import annotations

from typing import Any

import pytest

from klamm.coordinators.runtime.coordinator_log import CoordinatorLog
from klamm.coordinators.transactions.transaction import ProducerEpoch, Transaction, TransactionState, record_of
from klamm.kproto import errors
from tests.coordinators.transaction_harness import TransactionHarness

NONE, FENCED, ITS = errors.NONE, errors.PRODUCER_FENCED, errors.INVALID_TXN_STATE
MAPPING, CONCURRENT = errors.INVALID_PRODUCER_ID_MAPPING, errors.CONCURRENT_TRANSACTIONS
MAX = 32767


@pytest.fixture
def lab() -> TransactionHarness:
    return TransactionHarness()


def at(lab: TransactionHarness, epoch: int, **fields: Any) -> ProducerEpoch:
    """A coordinator that has loaded an id with a certain epoch."""
    state = fields.pop("state", TransactionState.EMPTY)
    transaction = Transaction(
        500, epoch, 60000, state, start_ms=lab.clock.time_ms(), previous_producer_id=500, **fields
    )
    CoordinatorLog(lab.partition, lab.clock).append([record_of("x", transaction, 2)])
    lab.start()
    return ProducerEpoch(500, epoch)


def test_a_second_producer_fences_the_first(lab: TransactionHarness) -> None:
    first, second = lab.init(), lab.init()
    assert second == ProducerEpoch(first.id, 1)
    assert [lab.add(first), lab.end_code(first), lab.init_code(first)] == [FENCED] * 3
    assert lab.add(second) == NONE


def test_a_producer_continues_after_an_error(lab: TransactionHarness) -> None:
    """KIP-360, also if the response was lost."""
    first = lab.init()
    second = lab.init(first)
    assert second == lab.init(first) == ProducerEpoch(first.id, 1)
    assert lab.init(second).epoch == 2
    assert lab.init_code(first) == FENCED
    assert lab.init_code(ProducerEpoch(1, 0)) == FENCED


@pytest.mark.parametrize("version", [0, 1, 2])
def test_an_open_transaction_is_aborted_first(version: int) -> None:
    lab = TransactionHarness(version)
    first = lab.init()
    lab.add(first, client_version=version)
    assert lab.init_code() == CONCURRENT
    assert (lab.state(), lab.markers()) == ("CompleteAbort", [("t", 0, False)])
    assert [marker.producer_epoch for marker in lab.all_markers()] == [1]
    assert lab.add(first) == FENCED
    assert lab.init() == ProducerEpoch(first.id, 2)


def test_requests_for_unknown_ids(lab: TransactionHarness) -> None:
    producer = ProducerEpoch(1, 0)
    assert [lab.add(producer), lab.end_code(producer)] == [MAPPING] * 2
    lab.init()
    assert [lab.add(producer), lab.end_code(producer)] == [MAPPING] * 2
    assert [lab.add(producer, name=""), lab.end_code(producer, name=""), lab.init_code(name="")] == [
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
        lab = TransactionHarness()
        producer = current = lab.init(lab.init())
        if before != "Empty":
            lab.add(producer)
            current = lab.end(producer, before == "CompleteCommit")
        else:
            producer = ProducerEpoch(producer.id, producer.epoch - 1)
        assert lab.state() == before
        asked = producer if previous else current
        assert lab.end_code(asked, commit) == expected
        if expected == NONE:
            assert lab.end(asked, commit).epoch == current.epoch + (not previous)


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
    lab: TransactionHarness, before: str, commit: bool, code: int
) -> None:
    producer = lab.init()
    if before != "Empty":
        lab.add(producer, client_version=0)
        lab.end(producer, before == "CompleteCommit", client_version=0)
    assert lab.state() == before
    assert lab.end_code(producer, commit, client_version=0) == code


def test_epochs_run_out(lab: TransactionHarness) -> None:
    last = at(lab, MAX - 1)
    lab.add(last)
    after = lab.end(last)
    assert after == ProducerEpoch(1000, 0)
    assert [(m.producer_id, m.producer_epoch) for m in lab.all_markers()] == [(500, MAX)]
    assert lab.end(last) == after  # the response was lost
    assert lab.add(last) == MAPPING
    assert lab.add(after) == NONE


@pytest.mark.parametrize("is_known", [True, False])
def test_epochs_run_out_with_init_producer_id(lab: TransactionHarness, is_known: bool) -> None:
    last = at(lab, MAX - 1)
    after = lab.init(last if is_known else None)
    assert after == ProducerEpoch(1000, 0)
    if is_known:
        assert lab.init(last) == after
    else:
        assert lab.init_code(last) == FENCED


@pytest.mark.parametrize("version", [1, 2])
def test_the_last_epoch_can_be_fenced(version: int) -> None:
    lab = TransactionHarness(version)
    last = at(lab, MAX - 1)
    lab.add(last, client_version=version)
    assert lab.init_code() == CONCURRENT
    assert [marker.producer_epoch for marker in lab.all_markers()] == [MAX]
    after = lab.init()
    assert after.id != last.id
    assert lab.add(last) == MAPPING


@pytest.mark.parametrize(
    ("timeout_ms", "code"),
    [(0, errors.INVALID_TRANSACTION_TIMEOUT), (-1, errors.INVALID_TRANSACTION_TIMEOUT), (1, NONE), (900000, NONE)],
)
def test_timeouts_of_producers(lab: TransactionHarness, timeout_ms: int, code: int) -> None:
    assert lab.init_code(timeout_ms=timeout_ms) == code


def test_verification(lab: TransactionHarness) -> None:
    producer = lab.init()
    lab.add(producer, ("t", 0))
    verify = lab.coordinator.verify_partitions
    both = frozenset({("t", 0), ("t", 1)})
    assert verify("x", producer, both) == {("t", 0): NONE, ("t", 1): errors.TRANSACTION_ABORTABLE}
    for name, asked, code in (
        ("", producer, errors.INVALID_REQUEST),
        ("y", producer, MAPPING),
        ("x", ProducerEpoch(1, 0), MAPPING),
        ("x", ProducerEpoch(producer.id, 1), FENCED),
    ):
        assert verify(name, asked, both) == dict.fromkeys(both, code)
    lab.leaders[1].is_slow = True
    after = lab.end(producer)
    assert verify("x", after, both) == dict.fromkeys(both, CONCURRENT)


def test_no_producer_ids(lab: TransactionHarness) -> None:
    lab.no_ids = True
    assert lab.init_code() == errors.COORDINATOR_LOAD_IN_PROGRESS
    lab.no_ids = False
    assert lab.init_code() == NONE
