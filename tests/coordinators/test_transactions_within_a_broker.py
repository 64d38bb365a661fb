"""The coordinator serves the partitions of its own broker by direct calls, without requests."""

from __future__ import annotations

import pytest

from klamm.coordinators.transactions.markers import RETRY_MS, LocalLeader
from klamm.coordinators.transactions.transaction_coordinator import CoordinatorDependencies, TransactionCoordinator
from klamm.coordinators.transactions.transaction_settings import TransactionSettings
from klamm.kproto import errors
from klamm.kproto.formats.control_records import EndTxnMarker, end_of_transaction
from klamm.kproto.records import CONTROL_ABORT, CONTROL_COMMIT, Record, build_batch, control_key
from klamm.runtime.reply import Reply
from klamm.runtime.runtime import Runtime
from tests.coordinators.transaction_harness import TransactionHarness

T0, T1, U0 = ("t", 0), ("t", 1), ("u", 0)


class LocalHarness(TransactionHarness):
    """The coordinator runs on broker 1. Each of its own writes takes the next of `outcomes`, or succeeds."""

    def start(self):
        self.writes, self.outcomes = [], []
        local = LocalLeader(1, self._write)
        deps = CoordinatorDependencies(lambda: 1, lambda: self.image, self.new_id, self.leaders.__getitem__, local)
        self.coordinator = TransactionCoordinator(TransactionSettings(), Runtime(self.clock), deps)
        self.coordinator.on_leadership(0, self.partition)
        return self.coordinator

    def _write(self, markers):
        self.writes.append([(topic.name, *topic.partition_indexes) for marker in markers for topic in marker.topics])
        outcome = self.outcomes.pop(0) if self.outcomes else {}
        if isinstance(outcome, Exception):
            raise outcome
        return (yield outcome) if isinstance(outcome, Reply) else outcome

    def confirms(self, producer, *partitions, adds=False, name="x"):
        return self.coordinator.confirms_now(name, tuple(producer), frozenset(partitions), adds)

    def commit(self, *partitions, name="x"):
        producer = self.init(name=name)
        assert self.add(producer, *partitions, name=name) == errors.NONE
        return self.end(producer, name=name)


def test_local_markers_follow_the_responses_in_one_write() -> None:
    harness = LocalHarness()
    harness.commit(T0, T1)
    harness.commit(U0, name="y")
    assert (harness.writes, harness.markers()) == ([], [("t", 1, True)])
    harness.clock.advance(0)
    assert harness.writes == [[T0, U0]]
    assert (harness.state(), harness.state("y"), harness.leaders[1].requests) == ("CompleteCommit", "CompleteCommit", 0)


def test_failed_local_markers_are_retried() -> None:
    harness = LocalHarness()
    producer = harness.commit(T0, U0)
    harness.outcomes = [OSError("lost"), {(producer.id, *U0): errors.NOT_ENOUGH_REPLICAS}, replicated := Reply()]
    for _ in range(3):
        harness.clock.advance(RETRY_MS)
    assert (harness.writes, harness.state()) == ([[T0, U0], [T0, U0], [U0]], "PrepareCommit")
    replicated.resolve({})
    assert harness.state() == "CompleteCommit"


@pytest.mark.parametrize("is_late", [False, True])
def test_a_bug_in_a_local_write_is_logged_once_with_its_traceback(is_late: bool, caplog) -> None:
    harness = LocalHarness()
    harness.commit(T0)
    bug, later = TypeError("a bug"), Reply()
    later.resolve(bug)
    harness.outcomes = [later if is_late else bug, bug]
    for _ in range(3):
        harness.clock.advance(RETRY_MS)
    assert [record.exc_info[1] for record in caplog.records if record.levelname == "ERROR"] == [bug]
    assert harness.state() == "CompleteCommit"


def test_an_error_of_one_transaction_does_not_delay_another_in_the_same_write() -> None:
    harness = LocalHarness()
    fenced, failed = harness.commit(T0), harness.commit(T0, U0, name="y")
    harness.commit(T0, name="z")
    harness.outcomes = [
        {(fenced.id, *T0): errors.TRANSACTION_COORDINATOR_FENCED, (failed.id, *U0): errors.KAFKA_STORAGE_ERROR}
    ]
    harness.clock.advance(0)
    assert [harness.state(name) for name in "xyz"] == ["PrepareCommit", "PrepareCommit", "CompleteCommit"]
    harness.clock.advance(RETRY_MS)
    assert (harness.writes[1:], harness.state(), harness.state("y")) == ([[U0]], "PrepareCommit", "CompleteCommit")


def test_local_markers_wait_until_the_decision_is_committed() -> None:
    harness = LocalHarness()
    producer = harness.init()
    harness.add(producer, T0)
    harness.partition.commits = False
    harness.ask_end(producer)
    harness.clock.advance(RETRY_MS)
    assert harness.writes == []
    harness.partition.commit()
    harness.clock.advance(0)
    assert harness.writes == [[T0]]


def test_a_local_marker_follows_its_partition_to_a_new_leader() -> None:
    harness = LocalHarness()
    producer = harness.commit(T0)
    harness.lead(*T0, 2)
    harness.outcomes = [{(producer.id, *T0): errors.NOT_LEADER_OR_FOLLOWER}]
    harness.clock.advance(RETRY_MS)
    assert (harness.writes, harness.markers(), harness.state()) == ([[T0]], [(*T0, True)], "CompleteCommit")


def test_local_markers_that_take_several_steps_are_written_in_one_event_loop_iteration() -> None:
    """Otherwise the producers' next requests would arrive first, and would have to wait."""
    harness = LocalHarness()
    harness.commit(T0)
    harness.outcomes = [done := Reply()]
    done.resolve({})
    harness.clock.call_soon(lambda: states.append(harness.state()))
    states = []
    harness.clock.advance(0)
    assert states == ["CompleteCommit"]


@pytest.mark.parametrize("closes", [False, True])
def test_a_former_coordinator_writes_no_local_markers(closes: bool) -> None:
    harness = LocalHarness()
    harness.commit(T0)
    harness.coordinator.close() if closes else harness.coordinator.on_resigned(0)
    harness.clock.advance(0)
    assert not any(harness.writes)


def test_only_partitions_of_the_open_transaction_are_confirmed() -> None:
    harness = LocalHarness()
    producer = harness.init()
    assert not harness.confirms(producer, T0)
    assert not harness.confirms(producer._replace(epoch=7), T0, adds=True)
    assert harness.confirms(producer, T0, U0, adds=True)
    assert harness.confirms(producer, T0) and harness.confirms(producer, T0, U0)
    assert not harness.confirms(producer, T0, T1)
    assert not harness.confirms(producer, T0, name="unknown")
    assert not harness.confirms(producer._replace(epoch=7), T0) and not harness.confirms(producer._replace(id=7), T0)
    harness.end(producer, client_version=0)  # the epoch and the partitions stay until the markers are written
    assert not harness.confirms(producer, T0) and not harness.confirms(producer, T0, adds=True)
    harness.coordinator.on_resigned(0)
    assert not harness.confirms(producer, T0) and not harness.confirms(producer, T0, adds=True)


@pytest.mark.parametrize("adds", [False, True])
def test_partitions_are_confirmed_only_once_their_record_is_committed(adds: bool) -> None:
    harness = LocalHarness()
    producer = harness.init()
    harness.partition.commits = False
    assert not harness.confirms(producer, T0, adds=True)
    assert not harness.confirms(producer, T0, adds=adds)
    harness.partition.commit()
    assert harness.confirms(producer, T0, adds=adds)
    assert len(harness.partition.records()) == 2


@pytest.mark.parametrize("adds", [False, True])
def test_a_new_coordinator_does_not_confirm_uncommitted_records_that_it_has_loaded(adds: bool) -> None:
    harness = LocalHarness()
    producer = harness.init()
    harness.partition.commits = False
    harness.confirms(producer, T0, adds=True)
    harness.coordinator.close()
    harness.start()
    assert not harness.confirms(producer, T0, adds=adds)
    harness.partition.commit()
    assert harness.confirms(producer, T0, adds=adds)


@pytest.mark.parametrize("is_commit", [False, True])
def test_a_marker_has_the_bytes_of_the_general_batch_builder(is_commit: bool) -> None:
    key = control_key(CONTROL_COMMIT if is_commit else CONTROL_ABORT)
    record = Record(0, 1_700_000_000_000, key, b"\0\0" + EndTxnMarker(coordinator_epoch=70_000).encode(0))
    expected = build_batch([record], producer_id=1 << 40, producer_epoch=300, transactional=True, control=True)
    assert end_of_transaction(1 << 40, 300, 70_000, is_commit, record.timestamp) == expected
