"""Rules of transactions that only show after several requests, with several producers, or in the stored records."""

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
def lab():
    return TransactionHarness()


def stored(lab):
    return [transaction_of(record) for record in lab.partition.records()]


def shard_with(lab, transaction):
    clock = Runtime(lab.clock).kafka_clock
    shard = TransactionShard(
        ShardDependencies(TransactionSettings(), clock, lab.new_id, lambda: 2, None), lab.partition
    )
    shard.apply(record_of("x", transaction, 2))
    return shard


def test_a_request_with_an_old_and_a_new_partition_adds_the_new_one(lab):
    producer = lab.init()
    lab.add(producer, ("t", 0))
    assert lab.add(producer, ("t", 0), ("u", 1)) == NONE
    written = len(stored(lab))
    assert [lab.add(producer, ("t", 0), ("u", 1)), lab.add(producer, ("u", 1))] == [NONE, NONE]
    assert len(stored(lab)) == written, "repeated requests write nothing"
    lab.end(producer)
    assert lab.markers() == [("t", 0, True), ("u", 1, True)]


def test_a_transaction_begins_with_its_first_partition(lab):
    """So later partitions do not extend its timeout. Each change has its own time, by which idle ids expire."""
    lab.leaders[1].is_slow = True
    began_ms, producer = lab.clock.time_ms(), lab.init()
    for step in (
        lambda: lab.add(producer, ("t", 0)),
        lambda: lab.add(producer, ("t", 1)),
        lambda: lab.end(producer),
        lab.leaders[1].respond,
        lambda: lab.end(ProducerEpoch(producer.id, 1), commit=False),
        lab.init,
    ):
        lab.clock.advance(10)
        step()
    rows = [(each.state.text, max(each.start_ms - began_ms, -1), each.update_ms - began_ms) for each in stored(lab)]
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
def test_only_the_current_producer_ends_a_transaction_and_only_once(lab, client_version):
    old, older, producer = lab.init(), lab.init(), lab.init()
    lab.add(producer, client_version=client_version)
    others = (old, older, ProducerEpoch(7, producer.epoch))
    assert [lab.end_code(other, client_version=client_version) for other in others] == [FENCED, FENCED, MAPPING]
    lab.leaders[1].is_slow = True
    lab.end(producer, client_version=client_version)
    assert lab.end_code(producer, client_version=client_version) == CONCURRENT
    lab.leaders[1].respond()
    assert lab.end_code(old, commit=False, client_version=client_version) == FENCED
    assert lab.markers() == [("t", 0, True)]


def test_another_producer_id_cannot_continue_or_abort(lab):
    producer = lab.init()
    stranger = ProducerEpoch(7, producer.epoch)
    assert lab.init_code(stranger) == FENCED
    lab.add(producer)
    assert [lab.init_code(stranger), lab.init_code(ProducerEpoch(7, MAX - 1)), lab.state()] == [
        FENCED,
        FENCED,
        "Ongoing",
    ]


def test_a_producer_continues_after_its_id_has_expired(lab):
    assert lab.init(ProducerEpoch(7, 3)) == ProducerEpoch(1000, 0)


def test_a_fenced_producer_gets_no_new_id_when_epochs_run_out(lab):
    at(lab, MAX - 1)
    assert lab.init_code(ProducerEpoch(500, 5)) == FENCED


def test_a_producer_that_old_rules_have_fenced_stays_fenced():
    lab = TransactionHarness(1)
    first = lab.init()
    lab.add(lab.init(first), client_version=1)
    assert [lab.init_code(), lab.init_code(first)] == [CONCURRENT, FENCED]


def test_only_the_last_epoch_of_the_former_id_repeats_its_end(lab):
    last = at(lab, MAX - 1)
    lab.add(last)
    after = lab.end(last)
    assert [lab.end_code(ProducerEpoch(7, MAX - 1)), lab.end_code(ProducerEpoch(500, 3))] == [MAPPING, MAPPING]
    lab.add(after)
    assert [lab.init_code(last), lab.init_code(ProducerEpoch(500, 0)), lab.state()] == [FENCED, FENCED, "Ongoing"]
    lab.end(after)
    assert lab.end_code(last) == MAPPING
    assert [(each.previous_producer_id, each.next_producer_id) for each in stored(lab)[2:]] == [
        (500, 1000), (500, -1), (1000, -1), (1000, -1), (1000, -1),
    ]  # fmt: skip


def test_an_older_epoch_of_the_former_id_cannot_continue(lab):
    at(lab, MAX - 1)
    after = lab.init()
    assert [lab.init_code(ProducerEpoch(500, after.epoch)), stored(lab)[-1].previous_producer_id] == [FENCED, 500]
    assert lab.init(after) == ProducerEpoch(1000, 1)
    assert stored(lab)[-1].previous_producer_id == 1000


@pytest.mark.parametrize(
    ("state", "timeout_ms", "age_ms", "is_aborted"),
    [
        (TransactionState.ONGOING, 100, 101, True),
        (TransactionState.ONGOING, 100, 100, False),
        (TransactionState.ONGOING, NO_TIMEOUT_MS, NO_TIMEOUT_MS + 1, False),
        (TransactionState.PREPARE_COMMIT, 100, 101, False),
    ],
)
def test_timeouts_are_checked_again_at_the_abort(lab, state, timeout_ms, age_ms, is_aborted):
    """The producer may have committed, or begun its next transaction, since the list was made."""
    shard = shard_with(lab, Transaction(500, 0, timeout_ms, state, start_ms=lab.clock.time_ms() - age_ms))
    assert shard.timed_out() == ["x"] * is_aborted
    assert bool(shard.abort_timed_out("x").records) == is_aborted
    assert not shard.abort_timed_out("unknown").records


def test_an_ended_transaction_does_not_time_out(lab):
    ongoing = Transaction(500, 0, 100, TransactionState.ONGOING, start_ms=0)
    shard = shard_with(lab, ongoing)
    shard.apply(record_of("x", ongoing._replace(state=TransactionState.COMPLETE_COMMIT), 2))
    assert shard.timed_out() == []


@pytest.mark.parametrize("state", list(TransactionState)[:6])
def test_only_ids_without_a_transaction_expire(lab, state):
    shard = shard_with(lab, Transaction(500, 0, NO_TIMEOUT_MS, state, update_ms=0))
    assert any(shard.clean_up()) == (state.text in ("Empty", "CompleteCommit", "CompleteAbort"))
