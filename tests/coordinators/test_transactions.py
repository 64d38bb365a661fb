"""Transactions from their first producer to the last marker."""

from __future__ import annotations

from typing import Any

import pytest

from klamm.coordinators.transactions.transaction import ProducerEpoch
from klamm.coordinators.transactions.transaction_coordinator import MARKER_WAIT_MS
from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from klamm.kproto.formats.metadata_records import FeatureLevelRecord
from tests.coordinators.group_harness import result
from tests.coordinators.transaction_harness import TransactionHarness


@pytest.fixture(params=[0, 1, 2])
def lab(request: pytest.FixtureRequest) -> TransactionHarness:
    return TransactionHarness(request.param)


@pytest.mark.parametrize("commit", [True, False])
@pytest.mark.parametrize("client_version", [0, 2])
def test_a_transaction(lab: TransactionHarness, commit: bool, client_version: int) -> None:
    producer = lab.init()
    assert (producer, lab.state()) == (ProducerEpoch(1000, 0), "Empty")
    assert lab.add(producer, ("t", 0), ("u", 1), client_version=client_version) == errors.NONE
    assert lab.state() == "Ongoing"
    after = lab.end(producer, commit, client_version=client_version)
    assert after == ProducerEpoch(1000, 1 if client_version == 2 else 0)
    assert lab.state() == ("CompleteCommit" if commit else "CompleteAbort")
    assert lab.markers() == [("t", 0, commit), ("u", 1, commit)]
    assert {(m.producer_id, m.producer_epoch, m.transaction_version) for m in lab.all_markers()} == {
        (*after, client_version)
    }
    assert lab.add(after, client_version=client_version) == errors.NONE


def test_a_cluster_is_upgraded_during_a_transaction() -> None:
    lab = TransactionHarness(0)
    producer = lab.init()
    lab.add(producer, client_version=0)
    lab.change(FeatureLevelRecord(name="transaction.version", feature_level=2))
    after = lab.end(producer)
    assert after == ProducerEpoch(producer.id, 1)
    assert [record.version for record in lab.partition.records()] == [0, 0, 1, 1]
    lab.add(after)
    lab.change(FeatureLevelRecord(name="transaction.version", feature_level=0))
    lab.start()
    assert lab.end(after, client_version=0) == after
    assert lab.state() == "CompleteCommit"


def test_the_outcome_is_committed_before_the_markers_are_sent() -> None:
    lab = TransactionHarness()
    producer = lab.init()
    lab.add(producer)
    lab.partition.commits = False
    ending = lab.ask_end(producer)
    assert not ending.is_resolved
    assert (lab.markers(), lab.state()) == ([], "Ongoing")
    lab.partition.commit()
    assert result(ending).producer == ProducerEpoch(1000, 1)
    assert lab.markers() == [("t", 0, True)]


def test_requests_wait_for_the_markers() -> None:
    lab = TransactionHarness()
    producer = lab.init()
    lab.add(producer, ("t", 0), ("t", 1))
    lab.leaders[2].is_slow = True
    after = lab.end(producer)
    described = lab.coordinator.describe("x")
    assert described.transaction_state == "PrepareCommit"
    assert [(topic.topic, topic.partitions) for topic in described.topics] == [("t", [1])]
    assert [lab.init_code(), lab.end_code(after)] == [errors.CONCURRENT_TRANSACTIONS] * 2


def test_the_next_transaction_waits_a_moment_for_the_markers() -> None:
    lab = TransactionHarness()
    producer = lab.init()
    lab.add(producer, ("t", 0))
    lab.leaders[1].is_slow = True
    after = lab.end(producer)
    partitions = frozenset([("t", 1)])
    waiting: Any = lab.coordinator.add_partitions("x", after, partitions, 2)
    assert not waiting.is_resolved
    lab.clock.advance(MARKER_WAIT_MS)
    assert waiting.result() == {("t", 1): errors.CONCURRENT_TRANSACTIONS}
    waiting = lab.coordinator.add_partitions("x", after, partitions, 2)
    lab.leaders[1].respond()
    assert waiting.result() == {("t", 1): errors.NONE}
    assert lab.state() == "Ongoing"


def test_the_next_transaction_does_not_wait_for_another_coordinator() -> None:
    lab = TransactionHarness()
    producer = lab.init()
    lab.add(producer)
    lab.leaders[1].is_slow = True
    after = lab.end(producer)
    waiting: Any = lab.coordinator.add_partitions("x", after, frozenset([("t", 1)]), 2)
    lab.coordinator.on_resigned(0)
    assert waiting.result() == {("t", 1): errors.NOT_COORDINATOR}


def test_markers_are_repeated_until_all_leaders_have_them() -> None:
    lab = TransactionHarness()
    producer = lab.init()
    lab.add(producer, ("t", 0), ("t", 1), ("u", 0))
    lab.leaders[1].codes = {("u", 0): errors.NOT_ENOUGH_REPLICAS}
    lab.leaders[2].failure = KafkaError(errors.NETWORK_EXCEPTION)
    lab.end(producer)
    lab.clock.advance(500)
    assert lab.state() == "PrepareCommit"
    lab.lead("t", 1, 1)
    lab.leaders[1].codes.clear()
    lab.clock.advance(100)
    assert lab.state() == "CompleteCommit"
    assert lab.markers().count(("t", 0, True)) == 1
    assert lab.markers().count(("t", 1, True)) == 1


def test_deleted_partitions_need_no_markers() -> None:
    lab = TransactionHarness()
    producer = lab.init()
    lab.add(producer, ("t", 0), ("u", 0))
    lab.delete("u")
    lab.end(producer)
    assert (lab.state(), lab.markers()) == ("CompleteCommit", [("t", 0, True)])


def test_a_partition_with_a_newer_epoch_needs_no_marker() -> None:
    lab = TransactionHarness()
    producer = lab.init()
    lab.add(producer, ("t", 0), ("u", 0))
    lab.leaders[1].codes = {("u", 0): errors.INVALID_PRODUCER_EPOCH}
    lab.end(producer)
    assert lab.state() == "CompleteCommit"


def test_a_coordinator_that_was_replaced_gives_up() -> None:
    lab = TransactionHarness()
    producer = lab.init()
    lab.add(producer)
    lab.leaders[1].codes = {("t", 0): errors.TRANSACTION_COORDINATOR_FENCED}
    lab.end(producer)
    lab.clock.advance(1000)
    assert (lab.state(), lab.leaders[1].requests) == ("PrepareCommit", 1)


def test_a_partition_without_a_leader_gets_its_marker_later() -> None:
    lab = TransactionHarness()
    producer = lab.init()
    lab.add(producer, ("t", 0))
    lab.lead("t", 0, -1)
    lab.end(producer)
    assert lab.state() == "PrepareCommit"
    lab.lead("t", 0, 2)
    lab.clock.advance(100)
    assert (lab.state(), len(lab.leaders[2].markers)) == ("CompleteCommit", 1)


def test_markers_of_several_transactions_are_sent_together() -> None:
    lab = TransactionHarness()
    names = [f"x{n}" for n in range(10)]
    producers = {name: lab.init(name=name) for name in names}
    for name, producer in producers.items():
        lab.add(producer, name=name)
    lab.leaders[1].is_slow = True
    for name, producer in producers.items():
        lab.end(producer, name=name)
    lab.leaders[1].respond()
    lab.leaders[1].respond()
    assert {lab.state(name) for name in names} == {"CompleteCommit"}
    assert (lab.leaders[1].requests, len(lab.leaders[1].markers)) == (2, 10)


@pytest.mark.parametrize("commit", [True, False])
def test_a_new_coordinator_continues(commit: bool) -> None:
    lab = TransactionHarness()
    producer = lab.init()
    lab.add(producer, ("t", 0), ("t", 1))
    lab.leaders[1].is_slow = True
    after = lab.end(producer, commit)
    lab.coordinator.on_resigned(0)
    assert lab.init_code() == errors.NOT_COORDINATOR
    lab.leaders[1].respond()  # too late for the first coordinator
    lab.leaders[1].is_slow = False
    lab.partition.leader_epoch = 7
    lab.start()
    assert lab.state() == ("CompleteCommit" if commit else "CompleteAbort")
    assert lab.markers() == [("t", 0, commit)] * 2 + [("t", 1, commit)] * 2
    assert [marker.coordinator_epoch for marker in lab.leaders[2].markers] == [0, 7]
    assert lab.add(after) == errors.NONE


def test_an_append_that_fails_changes_nothing() -> None:
    lab = TransactionHarness()
    producer = lab.init()
    lab.add(producer)
    lab.partition.refuse = errors.NOT_ENOUGH_REPLICAS
    assert lab.end_code(producer) == errors.COORDINATOR_NOT_AVAILABLE
    assert lab.init_code() == errors.COORDINATOR_NOT_AVAILABLE
    assert (lab.state(), lab.markers()) == ("Ongoing", [])
    lab.partition.refuse = 0
    assert lab.end(producer) == ProducerEpoch(1000, 1)


def test_the_end_is_logged_when_the_log_accepts_it_again() -> None:
    lab = TransactionHarness()
    producer = lab.init()
    lab.add(producer)
    lab.leaders[1].is_slow = True
    lab.end(producer)
    lab.partition.refuse = errors.NOT_ENOUGH_REPLICAS
    lab.leaders[1].respond()
    assert lab.state() == "PrepareCommit"
    lab.partition.refuse = 0
    lab.clock.advance(100)
    assert lab.state() == "CompleteCommit"
