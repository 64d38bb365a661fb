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
def harness(request: pytest.FixtureRequest) -> TransactionHarness:
    return TransactionHarness(request.param)


@pytest.mark.parametrize("commit", [True, False])
@pytest.mark.parametrize("client_version", [0, 2])
def test_a_transaction(harness: TransactionHarness, commit: bool, client_version: int) -> None:
    producer = harness.init()
    assert (producer, harness.state()) == (ProducerEpoch(1000, 0), "Empty")
    assert harness.add(producer, ("t", 0), ("u", 1), client_version=client_version) == errors.NONE
    assert harness.state() == "Ongoing"
    after = harness.end(producer, commit, client_version=client_version)
    assert after == ProducerEpoch(1000, 1 if client_version == 2 else 0)
    assert harness.state() == ("CompleteCommit" if commit else "CompleteAbort")
    assert harness.markers() == [("t", 0, commit), ("u", 1, commit)]
    assert {(m.producer_id, m.producer_epoch, m.transaction_version) for m in harness.all_markers()} == {
        (*after, client_version)
    }
    assert harness.add(after, client_version=client_version) == errors.NONE


def test_a_cluster_is_upgraded_during_a_transaction() -> None:
    harness = TransactionHarness(0)
    producer = harness.init()
    harness.add(producer, client_version=0)
    harness.change(FeatureLevelRecord(name="transaction.version", feature_level=2))
    after = harness.end(producer)
    assert after == ProducerEpoch(producer.id, 1)
    assert [record.version for record in harness.partition.records()] == [0, 0, 1, 1]
    harness.add(after)
    harness.change(FeatureLevelRecord(name="transaction.version", feature_level=0))
    harness.start()
    assert harness.end(after, client_version=0) == after
    assert harness.state() == "CompleteCommit"


def test_the_outcome_is_committed_before_the_markers_are_sent() -> None:
    harness = TransactionHarness()
    producer = harness.init()
    harness.add(producer)
    harness.partition.commits = False
    ending = harness.ask_end(producer)
    assert not ending.is_resolved
    assert (harness.markers(), harness.state()) == ([], "Ongoing")
    harness.partition.commit()
    assert result(ending).producer == ProducerEpoch(1000, 1)
    assert harness.markers() == [("t", 0, True)]


def test_requests_wait_for_the_markers() -> None:
    harness = TransactionHarness()
    producer = harness.init()
    harness.add(producer, ("t", 0), ("t", 1))
    harness.leaders[2].is_slow = True
    after = harness.end(producer)
    described = harness.coordinator.describe("x")
    assert described.transaction_state == "PrepareCommit"
    assert [(topic.topic, topic.partitions) for topic in described.topics] == [("t", [1])]
    assert [harness.init_code(), harness.end_code(after)] == [errors.CONCURRENT_TRANSACTIONS] * 2


def test_the_next_transaction_waits_a_moment_for_the_markers() -> None:
    harness = TransactionHarness()
    producer = harness.init()
    harness.add(producer, ("t", 0))
    harness.leaders[1].is_slow = True
    after = harness.end(producer)
    partitions = frozenset([("t", 1)])
    waiting: Any = harness.coordinator.add_partitions("x", after, partitions, 2)
    assert not waiting.is_resolved
    harness.clock.advance(MARKER_WAIT_MS)
    assert waiting.result() == {("t", 1): errors.CONCURRENT_TRANSACTIONS}
    waiting = harness.coordinator.add_partitions("x", after, partitions, 2)
    harness.leaders[1].respond()
    assert waiting.result() == {("t", 1): errors.NONE}
    assert harness.state() == "Ongoing"


def test_the_next_transaction_does_not_wait_for_another_coordinator() -> None:
    harness = TransactionHarness()
    producer = harness.init()
    harness.add(producer)
    harness.leaders[1].is_slow = True
    after = harness.end(producer)
    waiting: Any = harness.coordinator.add_partitions("x", after, frozenset([("t", 1)]), 2)
    harness.coordinator.on_resigned(0)
    assert waiting.result() == {("t", 1): errors.NOT_COORDINATOR}


def test_markers_are_repeated_until_all_leaders_have_them() -> None:
    harness = TransactionHarness()
    producer = harness.init()
    harness.add(producer, ("t", 0), ("t", 1), ("u", 0))
    harness.leaders[1].codes = {("u", 0): errors.NOT_ENOUGH_REPLICAS}
    harness.leaders[2].failure = KafkaError(errors.NETWORK_EXCEPTION)
    harness.end(producer)
    harness.clock.advance(500)
    assert harness.state() == "PrepareCommit"
    harness.lead("t", 1, 1)
    harness.leaders[1].codes.clear()
    harness.clock.advance(100)
    assert harness.state() == "CompleteCommit"
    assert harness.markers().count(("t", 0, True)) == 1
    assert harness.markers().count(("t", 1, True)) == 1


def test_deleted_partitions_need_no_markers() -> None:
    harness = TransactionHarness()
    producer = harness.init()
    harness.add(producer, ("t", 0), ("u", 0))
    harness.delete("u")
    harness.end(producer)
    assert (harness.state(), harness.markers()) == ("CompleteCommit", [("t", 0, True)])


def test_a_partition_with_a_newer_epoch_needs_no_marker() -> None:
    harness = TransactionHarness()
    producer = harness.init()
    harness.add(producer, ("t", 0), ("u", 0))
    harness.leaders[1].codes = {("u", 0): errors.INVALID_PRODUCER_EPOCH}
    harness.end(producer)
    assert harness.state() == "CompleteCommit"


def test_a_coordinator_that_was_replaced_gives_up() -> None:
    harness = TransactionHarness()
    producer = harness.init()
    harness.add(producer)
    harness.leaders[1].codes = {("t", 0): errors.TRANSACTION_COORDINATOR_FENCED}
    harness.end(producer)
    harness.clock.advance(1000)
    assert (harness.state(), harness.leaders[1].requests) == ("PrepareCommit", 1)


def test_a_partition_without_a_leader_gets_its_marker_later() -> None:
    harness = TransactionHarness()
    producer = harness.init()
    harness.add(producer, ("t", 0))
    harness.lead("t", 0, -1)
    harness.end(producer)
    assert harness.state() == "PrepareCommit"
    harness.lead("t", 0, 2)
    harness.clock.advance(100)
    assert (harness.state(), len(harness.leaders[2].markers)) == ("CompleteCommit", 1)


def test_markers_of_several_transactions_are_sent_together() -> None:
    harness = TransactionHarness()
    names = [f"x{n}" for n in range(10)]
    producers = {name: harness.init(name=name) for name in names}
    for name, producer in producers.items():
        harness.add(producer, name=name)
    harness.leaders[1].is_slow = True
    for name, producer in producers.items():
        harness.end(producer, name=name)
    harness.leaders[1].respond()
    harness.leaders[1].respond()
    assert {harness.state(name) for name in names} == {"CompleteCommit"}
    assert (harness.leaders[1].requests, len(harness.leaders[1].markers)) == (2, 10)


@pytest.mark.parametrize("commit", [True, False])
def test_a_new_coordinator_continues(commit: bool) -> None:
    harness = TransactionHarness()
    producer = harness.init()
    harness.add(producer, ("t", 0), ("t", 1))
    harness.leaders[1].is_slow = True
    after = harness.end(producer, commit)
    harness.coordinator.on_resigned(0)
    assert harness.init_code() == errors.NOT_COORDINATOR
    harness.leaders[1].respond()  # too late for the first coordinator
    harness.leaders[1].is_slow = False
    harness.partition.leader_epoch = 7
    harness.start()
    assert harness.state() == ("CompleteCommit" if commit else "CompleteAbort")
    assert harness.markers() == [("t", 0, commit)] * 2 + [("t", 1, commit)] * 2
    assert [marker.coordinator_epoch for marker in harness.leaders[2].markers] == [0, 7]
    assert harness.add(after) == errors.NONE


def test_an_append_that_fails_changes_nothing() -> None:
    harness = TransactionHarness()
    producer = harness.init()
    harness.add(producer)
    harness.partition.refuse = errors.NOT_ENOUGH_REPLICAS
    assert harness.end_code(producer) == errors.COORDINATOR_NOT_AVAILABLE
    assert harness.init_code() == errors.COORDINATOR_NOT_AVAILABLE
    assert (harness.state(), harness.markers()) == ("Ongoing", [])
    harness.partition.refuse = 0
    assert harness.end(producer) == ProducerEpoch(1000, 1)


def test_the_end_is_logged_when_the_log_accepts_it_again() -> None:
    harness = TransactionHarness()
    producer = harness.init()
    harness.add(producer)
    harness.leaders[1].is_slow = True
    harness.end(producer)
    harness.partition.refuse = errors.NOT_ENOUGH_REPLICAS
    harness.leaders[1].respond()
    assert harness.state() == "PrepareCommit"
    harness.partition.refuse = 0
    harness.clock.advance(100)
    assert harness.state() == "CompleteCommit"
