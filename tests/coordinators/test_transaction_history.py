"""Rules of transactions that only show after several requests, with several producers, or in the stored records."""

import logging

import pytest

from klamm.coordinators.transactions.transaction import (
    ProducerEpoch,
    Transaction,
    TransactionState,
    record_of,
    transaction_of,
)
from klamm.coordinators.transactions.transaction_settings import TransactionSettings
from klamm.coordinators.transactions.transaction_shard import NO_TIMEOUT_MS, ShardDependencies, TransactionShard
from klamm.runtime.runtime import Runtime
from tests.coordinators.test_transaction_rules import CONCURRENT, FENCED, MAPPING, MAX, NONE, at
from tests.coordinators.transaction_harness import TransactionHarness


@pytest.fixture
def harness():
    return TransactionHarness()


def stored(harness):
    return [transaction_of(record) for record in harness.partition.records()]


def shard_with(harness, transaction):
    clock = Runtime(harness.clock).kafka_clock
    shard = TransactionShard(
        ShardDependencies(TransactionSettings(), clock, harness.new_id, lambda: 2, None), harness.partition
    )
    shard.apply(record_of("x", transaction, 2))
    return shard


def test_a_request_with_an_old_and_a_new_partition_adds_the_new_one(harness):
    producer = harness.init()
    harness.add(producer, ("t", 0))
    assert harness.add(producer, ("t", 0), ("u", 1)) == NONE
    written = len(stored(harness))
    assert [harness.add(producer, ("t", 0), ("u", 1)), harness.add(producer, ("u", 1))] == [NONE, NONE]
    assert len(stored(harness)) == written, "repeated requests write nothing"
    harness.end(producer)
    assert harness.markers() == [("t", 0, True), ("u", 1, True)]


def test_a_transaction_begins_with_its_first_partition(harness):
    """So later partitions do not extend its timeout. Each change has its own time, by which idle ids expire."""
    harness.leaders[1].is_slow = True
    began_ms, producer = harness.clock.time_ms(), harness.init()
    for step in (
        lambda: harness.add(producer, ("t", 0)),
        lambda: harness.add(producer, ("t", 1)),
        lambda: harness.end(producer),
        harness.leaders[1].respond,
        lambda: harness.end(ProducerEpoch(producer.id, 1), commit=False),
        harness.init,
    ):
        harness.clock.advance(10)
        step()
    rows = [(each.state.text, max(each.start_ms - began_ms, -1), each.update_ms - began_ms) for each in stored(harness)]
    assert rows == [
        ("Empty", -1, 0),
        ("Ongoing", 10, 10),
        ("Ongoing", 10, 20),
        ("PrepareCommit", 10, 30),
        ("CompleteCommit", 10, 40),
        ("PrepareAbort", 50, 50),
        ("CompleteAbort", 50, 50),
        ("Empty", -1, 60),
    ]


@pytest.mark.parametrize("client_version", [0, 2])
def test_only_the_current_producer_ends_a_transaction_and_only_once(harness, client_version):
    old, older, producer = harness.init(), harness.init(), harness.init()
    harness.add(producer, client_version=client_version)
    others = (old, older, ProducerEpoch(7, producer.epoch))
    assert [harness.end_code(other, client_version=client_version) for other in others] == [FENCED, FENCED, MAPPING]
    harness.leaders[1].is_slow = True
    harness.end(producer, client_version=client_version)
    assert harness.end_code(producer, client_version=client_version) == CONCURRENT
    harness.leaders[1].respond()
    assert harness.end_code(old, commit=False, client_version=client_version) == FENCED
    assert harness.markers() == [("t", 0, True)]


def test_another_producer_id_cannot_continue_or_abort(harness):
    producer = harness.init()
    stranger = ProducerEpoch(7, producer.epoch)
    assert harness.init_code(stranger) == FENCED
    harness.add(producer)
    assert [harness.init_code(stranger), harness.init_code(ProducerEpoch(7, MAX - 1)), harness.state()] == [
        FENCED,
        FENCED,
        "Ongoing",
    ]


def test_a_producer_continues_after_its_id_has_expired(harness):
    assert harness.init(ProducerEpoch(7, 3)) == ProducerEpoch(1000, 0)


def test_a_fenced_producer_gets_no_new_id_when_epochs_run_out(harness):
    at(harness, MAX - 1)
    assert harness.init_code(ProducerEpoch(500, 5)) == FENCED


def test_a_producer_that_old_rules_have_fenced_stays_fenced():
    harness = TransactionHarness(1)
    first = harness.init()
    harness.add(harness.init(first), client_version=1)
    assert [harness.init_code(), harness.init_code(first)] == [CONCURRENT, FENCED]


def test_only_the_last_epoch_of_the_former_id_repeats_its_end(harness):
    last = at(harness, MAX - 1)
    harness.add(last)
    after = harness.end(last)
    assert [harness.end_code(ProducerEpoch(7, MAX - 1)), harness.end_code(ProducerEpoch(500, 3))] == [MAPPING, MAPPING]
    harness.add(after)
    assert [harness.init_code(last), harness.init_code(ProducerEpoch(500, 0)), harness.state()] == [
        FENCED,
        FENCED,
        "Ongoing",
    ]
    harness.end(after)
    assert harness.end_code(last) == MAPPING
    assert [(each.previous_producer_id, each.next_producer_id) for each in stored(harness)[2:]] == [
        (500, 1000), (500, -1), (1000, -1), (1000, -1), (1000, -1),
    ]  # fmt: skip


def test_an_older_epoch_of_the_former_id_cannot_continue(harness):
    at(harness, MAX - 1)
    after = harness.init()
    assert [harness.init_code(ProducerEpoch(500, after.epoch)), stored(harness)[-1].previous_producer_id] == [
        FENCED,
        500,
    ]
    assert harness.init(after) == ProducerEpoch(1000, 1)
    assert stored(harness)[-1].previous_producer_id == 1000


@pytest.mark.parametrize(
    ("state", "timeout_ms", "age_ms", "is_aborted"),
    [
        (TransactionState.ONGOING, 100, 101, True),
        (TransactionState.ONGOING, 100, 100, False),
        (TransactionState.ONGOING, NO_TIMEOUT_MS, NO_TIMEOUT_MS + 1, False),
        (TransactionState.PREPARE_COMMIT, 100, 101, False),
    ],
)
def test_timeouts_are_checked_again_at_the_abort(harness, caplog, state, timeout_ms, age_ms, is_aborted):
    """The producer may have committed, or begun its next transaction, since the list was made."""
    shard = shard_with(harness, Transaction(500, 0, timeout_ms, state, start_ms=harness.clock.time_ms() - age_ms))
    assert shard.timed_out() == ["x"] * is_aborted
    with caplog.at_level(logging.INFO, "klamm"):
        assert bool(shard.abort_timed_out("x").records) == is_aborted
        assert not shard.abort_timed_out("unknown").records
    assert caplog.messages == ["aborting the transaction of transactional id x: open for 100 ms"] * is_aborted


@pytest.mark.parametrize("state", list(TransactionState)[:6])
def test_an_abort_changes_only_an_ongoing_transaction(harness, state):
    """A reset aborts every id. That must neither fence an idle producer nor reverse a prepared commit."""
    shard = shard_with(harness, Transaction(500, 0, 100, state, frozenset([("t", 0)])))
    written = [transaction_of(record) for record in shard.abort("x").records]
    expected = [(TransactionState.PREPARE_ABORT, 1)] if state is TransactionState.ONGOING else []
    assert [(each.state, each.producer_epoch) for each in written] == expected


def test_replacing_a_state_writes_a_record_only_if_it_differs(harness):
    old = Transaction(500, 0, 100)
    new = old._replace(producer_epoch=7)
    shard = shard_with(harness, old)
    assert not shard.replace("x", old).records
    for transactional_id in ("x", "unknown"):
        (record,) = shard.replace(transactional_id, new).records
        shard.apply(record)
        assert shard.committed(transactional_id) == new
        assert not shard.replace(transactional_id, new).records


@pytest.mark.parametrize("client_version", [0, 2])
def test_a_pause_lets_open_transactions_finish_and_delays_new_ones(harness, client_version):
    busy, idle = harness.init(name="busy"), harness.init(name="idle")
    assert harness.add(busy, name="busy", client_version=client_version) == NONE
    harness.coordinator.is_paused = True
    assert harness.add(idle, name="idle", client_version=client_version) == CONCURRENT
    assert harness.add(busy, ("u", 1), name="busy", client_version=client_version) == NONE
    busy = harness.end(busy, name="busy", client_version=client_version)
    assert harness.markers() == [("t", 0, True), ("u", 1, True)]
    assert harness.add(busy, name="busy", client_version=client_version) == CONCURRENT
    assert [harness.state("busy"), harness.state("idle")] == ["CompleteCommit", "Empty"]
    harness.coordinator.is_paused = False
    assert harness.add(busy, name="busy", client_version=client_version) == NONE
    assert harness.add(idle, name="idle", client_version=client_version) == NONE


def test_an_ended_transaction_does_not_time_out(harness):
    ongoing = Transaction(500, 0, 100, TransactionState.ONGOING, start_ms=0)
    shard = shard_with(harness, ongoing)
    shard.apply(record_of("x", ongoing._replace(state=TransactionState.COMPLETE_COMMIT), 2))
    assert shard.timed_out() == []


@pytest.mark.parametrize("state", list(TransactionState)[:6])
def test_only_ids_without_a_transaction_expire(harness, state):
    shard = shard_with(harness, Transaction(500, 0, NO_TIMEOUT_MS, state, update_ms=0))
    assert any(shard.clean_up()) == (state.text in ("Empty", "CompleteCommit", "CompleteAbort"))
