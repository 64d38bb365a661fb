"""Replication between brokers: acknowledgements, the ISR, and changes of the leader."""

from __future__ import annotations

from collections.abc import AsyncIterator
from typing import Any

import pytest

from compat.harness.waiting import eventually
from klamm.kproto import errors, records
from klamm.kproto.errors import KafkaError
from klamm.log.partition import partition_log
from klamm.log.partition.partition_log import PartitionLog
from klamm.server.quotas.replication_quota import ReplicationQuota
from klamm.server.replication.followed_partition import FollowedPartition
from klamm.server.replication.partition import Partition
from klamm.server.replication.replicas import Replicas
from tests.deferred_io import DeferredIo
from tests.server.replication.replication_harness import TOPIC, TOPIC_ID, LabBroker, ReplicationHarness, batch


@pytest.fixture
async def harness() -> AsyncIterator[ReplicationHarness]:
    harness = ReplicationHarness()
    yield harness
    await harness.stop()


def content(broker: LabBroker, end: int | None = None) -> bytes:
    log = broker.log()
    end = log.log_end_offset if end is None else end
    data = bytearray()
    offset = log.log_start_offset
    while offset < end:
        found = bytes(log.read(offset, 1 << 20, max_offset=end).data)
        data += found
        offset = max(b.next_offset for b in records.batches(found))
    return bytes(data)


def ends(harness: ReplicationHarness) -> list[tuple[int, int]]:
    return [(b.log().log_end_offset, b.log().high_watermark) for b in harness.brokers.values()]


async def test_records_on_all_replicas_are_acknowledged(harness: ReplicationHarness) -> None:
    await harness.start(3)
    harness.create([1, 2, 3])
    answers = [await harness[1].produced(batch(3)) for _ in range(4)]
    assert [(a.error_code, a.base_offset) for a in answers] == [(0, 0), (0, 3), (0, 6), (0, 9)]
    # All replicas have it. Followers get the high watermark with the next fetch.
    assert [end for end, _ in ends(harness)] == [12, 12, 12]
    await eventually(lambda: ends(harness) == [(12, 12)] * 3)
    assert content(harness[1]) == content(harness[2]) == content(harness[3])
    assert harness[2].log().epochs.entries() == [(0, 0)]


async def test_pipelined_requests_get_responses_in_order(harness: ReplicationHarness) -> None:
    await harness.start(2)
    harness.create([1, 2])
    waiting = [harness[1].produce(batch(1, first=n)) for n in range(50)]
    rows = [(await answer).responses[0].partition_responses[0] for answer in waiting]
    assert [row.base_offset for row in rows] == list(range(50))


async def test_acks_one_does_not_wait(harness: ReplicationHarness) -> None:
    await harness.start(2)
    harness.create([1, 2])
    await harness[2].stop()
    assert (await harness[1].produced(acks=1)).error_code == errors.NONE
    assert harness[1].log().high_watermark == 0


async def test_replication_times_out(harness: ReplicationHarness) -> None:
    await harness.start(2)
    harness.create([1, 2])
    await harness[2].stop()
    answer = await harness[1].produced(timeout_ms=30)
    assert (answer.error_code, answer.base_offset) == (errors.REQUEST_TIMED_OUT, 0)


async def test_a_follower_outside_the_isr_delays_commits_only_until_it_lags(harness: ReplicationHarness) -> None:
    """The high watermark also waits for a follower that could still rejoin the ISR."""
    await harness.start(2, replica_lag_time_max_ms="200")
    began_ms = harness.clock.monotonic_ms()
    harness.create([1, 2])
    await harness[1].produced()
    await harness[2].stop()
    harness.change(isr=[1])
    assert (await harness[1].produced(timeout_ms=30_000)).error_code == errors.NONE
    assert harness.clock.monotonic_ms() - began_ms >= 200


async def test_a_lagging_follower_leaves_and_rejoins_the_isr(harness: ReplicationHarness) -> None:
    await harness.start(3, replica_lag_time_max_ms="600")
    harness.create([1, 2, 3], min_insync_replicas="2")
    await harness[1].produced()
    await harness[3].stop()
    answer = await harness[1].produced(timeout_ms=60_000)  # waits until 3 has left the ISR
    assert answer.error_code == errors.NONE
    assert harness.partition().isr == (1, 2)
    await harness[2].stop()
    waiting = harness[1].produce(timeout_ms=60_000)
    await eventually(lambda: harness.partition().isr == (1,))
    assert (await harness[1].produced()).error_code == errors.NOT_ENOUGH_REPLICAS
    high_watermark = harness[1].log().high_watermark
    assert (await harness[1].produced(acks=1)).error_code == errors.NONE
    assert harness[1].log().high_watermark == high_watermark  # nothing is committed below min.insync.replicas
    assert not waiting.done()
    await harness.start_broker(harness[2])
    await eventually(lambda: set(harness.partition().isr) == {1, 2})
    assert (await waiting).responses[0].partition_responses[0].error_code == errors.NONE
    await harness.start_broker(harness[3])
    await eventually(lambda: set(harness.partition().isr) == {1, 2, 3})
    await eventually(lambda: len(set(ends(harness))) == 1)
    assert content(harness[1]) == content(harness[2]) == content(harness[3])


async def test_a_replaced_leader_truncates_uncommitted_records(harness: ReplicationHarness) -> None:
    await harness.start(3)
    harness.create([1, 2, 3])
    await harness[1].produced(batch(5))
    # Disconnected: it does not know the new leader.
    harness[1].is_up = False
    harness.change(leader=2, isr=[2, 3])
    lost = harness[1].produce(batch(4))
    assert harness[1].log().log_end_offset == 9
    await harness[2].produced(batch(2))
    harness[1].is_up = True
    harness.change(leader=2)  # gets the metadata, with a new epoch
    assert (await lost).responses[0].partition_responses[0].error_code == errors.NOT_LEADER_OR_FOLLOWER
    await eventually(lambda: [end for end, _ in ends(harness)] == [7, 7, 7])
    await eventually(lambda: set(harness.partition().isr) == {1, 2, 3})
    assert content(harness[1]) == content(harness[2]) == content(harness[3])
    assert harness[1].log().epochs.entries()[:2] == [(0, 0), (1, 5)]


async def test_a_replaced_leader_syncs_before_it_fetches(harness: ReplicationHarness) -> None:
    await harness.start(2)
    await harness[1].stop()
    slow = harness[1].flusher = DeferredIo()
    await harness[1].start()
    harness.create([1, 2], flush_messages="1")
    slow.run_all()
    harness[1].produce(batch(3))
    assert len(slow), "its sync has not been made"
    await eventually(lambda: harness[2].log().log_end_offset == 3)
    harness.change(leader=2)
    answer = harness[2].produce(batch(1), timeout_ms=100)
    assert (await answer).responses[0].partition_responses[0].error_code == errors.REQUEST_TIMED_OUT
    assert harness[2].log().high_watermark == 0 and harness[1].log().synced_offset == 0
    slow.run_all()
    await eventually(lambda: harness[1].log().log_end_offset == 4)
    slow.run_all()
    await eventually(lambda: harness[2].log().high_watermark == 4)


async def test_a_follower_that_is_elected_during_a_sync_commits_after_it(harness: ReplicationHarness) -> None:
    await harness.start(2)
    await harness[2].stop()
    slow = harness[2].flusher = DeferredIo()
    await harness[2].start()
    harness.create([1, 2], flush_messages="1")
    slow.run_all()
    harness[1].produce(batch(3))
    await eventually(lambda: harness[2].log().log_end_offset == 3)
    await harness[1].stop()
    harness.change(leader=2, isr=[2])
    assert harness[2].log().high_watermark == 0
    slow.run_all()
    assert harness[2].log().high_watermark == 3


async def test_a_leader_that_returns_during_a_sync_is_told_of_the_commit(harness: ReplicationHarness) -> None:
    await harness.start(1)
    await harness[1].stop()
    slow = harness[1].flusher = DeferredIo()
    await harness[1].start()
    harness.create([1], flush_messages="1")
    slow.run_all()
    harness[1].produce(batch(3))
    harness.change(leader=-1)
    harness.change(leader=1)
    committed: list[int] = []
    next(iter(harness[1].replicas)).on_high_watermark(committed.append)
    slow.run_all()
    assert committed == [3]


async def test_a_leader_that_missed_another_leader_does_not_trust_old_offsets(harness: ReplicationHarness) -> None:
    """Broker 3 had all records, and truncated its log as a follower of 2, which 1 does not know."""
    await harness.start(3)
    harness.create([1, 2, 3], min_insync_replicas="2")
    await harness[1].produced(batch(5))
    await harness[2].stop()
    waiting = harness[1].produce(batch(4))
    await eventually(lambda: harness[3].log().log_end_offset == 9)
    # 3 reports it with its fetch offset.
    leader = harness[1].replicas.by_id(TOPIC_ID, 0)
    assert isinstance(leader, Partition) and leader.replication is not None
    followers = leader.replication.followers
    await eventually(lambda: followers[3].log_end_offset == 9)
    assert leader.high_watermark == 5 and not waiting.done()
    harness[1].is_up = False  # it gets no metadata for a while
    await harness.start_broker(harness[2])
    harness.change(leader=2)
    await eventually(lambda: harness[3].log().log_end_offset == 5)
    await harness[2].stop()
    await harness[3].stop()
    harness[1].is_up = True
    harness.change(leader=1, isr=[1, 3])
    assert leader.replication.leader_epoch == 2
    assert leader.high_watermark == 5 and not waiting.done()
    await harness.start_broker(harness[3])
    assert (await waiting).responses[0].partition_responses[0].error_code == errors.NONE
    assert content(harness[1]) == content(harness[3])


@pytest.mark.parametrize("error", [OverflowError("the index is full"), KafkaError(errors.CORRUPT_MESSAGE)])
@pytest.mark.parametrize("where", ["append_as_follower", "update_high_watermark"])
async def test_an_error_of_one_partition_does_not_stop_the_others(
    harness: ReplicationHarness, monkeypatch: pytest.MonkeyPatch, error: Exception, where: str
) -> None:
    await harness.start(2)
    harness.create([1, 2], partitions=3)
    await eventually(lambda: harness[2].log_dirs.get(TOPIC, 2))
    usual, attempts = getattr(PartitionLog, where), [0]

    def failing(log: PartitionLog, *args: Any) -> Any:
        if log is harness[2].log(1) and (attempts[0] or log.log_end_offset or where == "append_as_follower"):
            attempts[0] += 1
            if attempts[0] < 4:
                raise error
        return usual(log, *args)

    monkeypatch.setattr(PartitionLog, where, failing)
    waiting = harness[1].produce(batch(3), index=1)
    for index in (0, 2):
        assert (await harness[1].produced(batch(3), index=index)).error_code == errors.NONE
    assert (await waiting).responses[0].partition_responses[0].error_code == errors.NONE
    await eventually(lambda: attempts[0] >= 4)
    await eventually(lambda: [harness[2].log(index).high_watermark for index in range(3)] == [3, 3, 3])


async def test_a_log_that_cannot_be_read_does_not_stop_the_others(
    harness: ReplicationHarness, monkeypatch: pytest.MonkeyPatch
) -> None:
    await harness.start(2)
    harness.create([1, 2], partitions=3)
    usual, is_broken = PartitionLog.read, [True]

    def failing(log: PartitionLog, *args: Any, **more: Any) -> Any:
        if is_broken[0] and log is harness[1].log(1) and log.log_end_offset:
            raise IndexError("a fault")
        return usual(log, *args, **more)

    monkeypatch.setattr(PartitionLog, "read", failing)
    broken, *others = [harness[1].produce(batch(3), index=index) for index in (1, 0, 2)]
    codes = [(await answer).responses[0].partition_responses[0].error_code for answer in others]
    assert (codes, broken.done()) == ([errors.NONE] * 2, False)
    is_broken[0] = False
    assert (await broken).responses[0].partition_responses[0].error_code == errors.NONE


async def test_records_of_a_later_leader_epoch_are_ignored(
    harness: ReplicationHarness, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A Kafka leader that is replaced while it sends a response includes later records."""
    await harness.start(2)
    harness.create([1, 2])
    usual, sent = PartitionLog.read, [0]

    def read(log: PartitionLog, *args: Any, **more: Any) -> Any:
        found = usual(log, *args, **more)
        if log is harness[1].log() and found.data and sent[0] < 3:
            data = bytearray(found.data)
            data[12:16] = (7).to_bytes(4, "big")  # the partition leader epoch of the first batch
            sent[0] += 1
            return found._replace(data=bytes(data))
        return found

    monkeypatch.setattr(PartitionLog, "read", read)
    assert (await harness[1].produced(batch(3))).error_code == errors.NONE
    assert (sent[0], harness[2].log().epochs.entries()) == (3, [(0, 0)])
    assert content(harness[2]) == content(harness[1])


async def test_a_waiting_request_that_fails_does_not_stop_the_others(harness: ReplicationHarness) -> None:
    await harness.start(2)
    harness.create([1, 2])
    leader = harness[1].replicas.by_id(TOPIC_ID, 0)

    def fault() -> None:
        raise IndexError("a fault")

    class Faulty:
        wake = staticmethod(fault)

    leader.waiters[fault] = None
    waiting = harness[1].fetch(0, wait_ms=60_000)
    harness[1].replicas.wake_later(Faulty())
    assert (await harness[1].produced(batch(3))).error_code == errors.NONE
    assert (await waiting).responses[0].partitions[0].high_watermark == 3


async def test_an_error_after_a_slow_write_does_not_stop_the_others(
    harness: ReplicationHarness, monkeypatch: pytest.MonkeyPatch
) -> None:
    await harness.start(2)
    await harness[2].stop()
    slow = harness[2].writer = DeferredIo()
    monkeypatch.setattr(partition_log, "LARGE_WRITE_BYTES", 1000)
    await harness.start_broker(harness[2])
    harness.create([1, 2], partitions=2)
    usual, attempts = FollowedPartition.update_high_watermark, [0]

    def failing(partition: FollowedPartition, high_watermark: int) -> None:
        if partition.index == 0 and partition.log.log_end_offset:
            attempts[0] += 1
            if attempts[0] == 1:
                raise IndexError("a fault")
        usual(partition, high_watermark)

    monkeypatch.setattr(FollowedPartition, "update_high_watermark", failing)
    waiting = [harness[1].produce(batch(3, 1000), index=index) for index in range(2)]

    def is_done() -> bool:
        slow.run_all()
        return attempts[0] > 1 and all(answer.done() for answer in waiting)

    await eventually(is_done)
    assert {answer.result().responses[0].partition_responses[0].error_code for answer in waiting} == {errors.NONE}


async def test_a_leader_that_never_wrote_forgets_its_epoch(harness: ReplicationHarness) -> None:
    await harness.start(2)
    harness.create([1, 2])
    await harness[1].produced(batch(3))
    harness.change(leader=2)
    harness.change(leader=1)
    await harness[1].produced(batch(2))
    await eventually(lambda: [end for end, _ in ends(harness)] == [5, 5])
    assert harness[1].log().epochs.entries()[-1] == harness[2].log().epochs.entries()[-1] == (2, 3)


async def test_a_follower_below_the_leaders_log_start_restarts_there(harness: ReplicationHarness) -> None:
    await harness.start(2)
    harness.create([1, 2])
    await harness[1].produced()
    await harness[2].stop()
    harness.fence(2)
    harness.change(isr=[1])
    for _ in range(10):
        await harness[1].produced(batch(1, 100))
    leader = harness[1].replicas.by_id(TOPIC_ID, 0)
    leader.delete_records(8)
    await harness.start_broker(harness[2])
    await eventually(lambda: ends(harness) == [(11, 11), (11, 11)])
    assert harness[2].log().log_start_offset == 8
    await eventually(lambda: set(harness.partition().isr) == {1, 2})


async def test_an_unclean_leader_has_less(harness: ReplicationHarness) -> None:
    await harness.start(2)
    harness.create([1, 2])
    await harness[1].produced(batch(3))
    await harness[2].stop()
    harness.fence(2)
    harness.change(isr=[1])
    await harness[1].produced(batch(4))
    await harness[1].stop()
    await harness.start_broker(harness[2])
    harness.change(isr=[2], leader=2, leader_recovery_state=1)
    await harness[2].produced(batch(1))
    await harness.start_broker(harness[1])
    await eventually(lambda: ends(harness) == [(4, 4), (4, 4)])
    assert content(harness[1]) == content(harness[2])
    await eventually(lambda: set(harness.partition().isr) == {1, 2})
    assert {row.leader_recovery_state for r in harness.asked for t in r.topics for row in t.partitions} == {0}


async def test_a_fenced_broker_does_not_join_the_isr(harness: ReplicationHarness) -> None:
    await harness.start(3)
    harness.create([1, 2, 3])
    harness.fence(3)
    harness.change(isr=[1, 2])
    await harness[1].produced(batch(3))
    await eventually(lambda: harness[3].log().log_end_offset == 3)
    assert harness.partition().isr == (1, 2)
    harness.fence(3, -1)
    await eventually(lambda: set(harness.partition().isr) == {1, 2, 3})


async def test_refusals_of_the_controller(harness: ReplicationHarness) -> None:
    await harness.start(2)
    harness.create([1, 2])
    await harness[1].produced()
    harness.answers = [errors.INELIGIBLE_REPLICA, errors.UNKNOWN_SERVER_ERROR, errors.NETWORK_EXCEPTION]
    harness.change(isr=[1])
    await eventually(lambda: set(harness.partition().isr) == {1, 2})
    assert len(harness.asked) == 4


async def test_one_request_at_a_time_for_all_partitions(harness: ReplicationHarness) -> None:
    await harness.start(2)
    harness.create([1, 2], partitions=20)
    await eventually(lambda: all(harness[2].log_dirs.get("t", index) for index in range(20)))
    harness.holds = True
    for index in range(20):
        harness.change(index, isr=[1])
    await eventually(lambda: harness.held)
    await eventually(lambda: all(p.replication and p.replication.pending for p in harness[1].replicas))
    assert len(harness.held) == 1
    harness.holds = False
    harness.held[0]()
    await eventually(lambda: all(set(harness.partition(index).isr) == {1, 2} for index in range(20)))
    assert sum(len(t.partitions) for r in harness.asked for t in r.topics) == 20


async def test_more_records_than_a_fetch_returns(harness: ReplicationHarness) -> None:
    await harness.start(2, replica_fetch_response_max_bytes="30000", replica_fetch_max_bytes="10000")
    harness.create([1, 2], partitions=5)
    for n in range(60):
        assert (await harness[1].produced(batch(1, 3000), acks=1, index=n % 5)).error_code == errors.NONE
    huge = await harness[1].produced(batch(1, 400_000))
    assert huge.error_code == errors.NONE
    for index in range(5):
        await eventually(lambda i=index: harness[2].log(i).log_end_offset == harness[1].log(i).log_end_offset)  # type: ignore[misc]
    assert content(harness[1]) == content(harness[2])


async def test_a_leader_limits_what_followers_fetch(harness: ReplicationHarness) -> None:
    """The leader applies `fetch.max.bytes`. A follower with a larger `min_bytes` does not wait for more."""
    await harness.start(2, replica_fetch_min_bytes="1000000", replica_fetch_wait_max_ms="20000")
    harness[1].broker.fetch_max_bytes = 4000
    harness.create([1, 2])
    answers = [harness[1].produce(batch(1, 1000)) for _ in range(4)]
    codes = {(await answer).responses[0].partition_responses[0].error_code for answer in answers[:3]}
    assert codes == {errors.NONE}


async def test_a_restarted_leader_has_lost_its_sessions(harness: ReplicationHarness) -> None:
    await harness.start(3)
    harness.create([1, 2, 3])
    await harness[1].produced(batch(3))
    await harness[1].stop()
    harness.change(leader=2, isr=[2, 3])
    assert (await harness[2].produced(batch(3))).error_code == errors.NONE
    await harness.start_broker(harness[1])
    await eventually(lambda: set(harness.partition().isr) == {1, 2, 3})
    harness.change(leader=1)
    assert (await harness[1].produced(batch(1))).error_code == errors.NONE
    assert content(harness[1]) == content(harness[2]) == content(harness[3])


async def test_replicas_are_added_and_removed(harness: ReplicationHarness) -> None:
    await harness.start(3)
    harness.create([1])
    await harness[1].produced(batch(3))
    assert harness[1].replicas.by_id(TOPIC_ID, 0).replication is None
    directory = bytes(15) + b"\1"
    harness.change(replicas=[1, 2, 3], adding_replicas=[2, 3], directories=[directory] * 3)
    await eventually(lambda: set(harness.partition().isr) == {1, 2, 3})
    assert content(harness[1]) == content(harness[3])
    harness.change(replicas=[2, 3], isr=[2, 3], adding_replicas=[], directories=[directory] * 2, leader=2)
    assert harness[1].log_dirs.get("t", 0) is None
    assert (await harness[2].produced()).error_code == errors.NONE
    assert (await harness[1].produced()).error_code == errors.NOT_LEADER_OR_FOLLOWER


async def test_a_deleted_topic_stops_replication(harness: ReplicationHarness) -> None:
    from klamm.kproto.formats.metadata_records import RemoveTopicRecord

    await harness.start(2)
    harness.create([1, 2])
    await harness[2].stop()
    waiting = harness[1].produce(timeout_ms=60_000)
    harness.publish(RemoveTopicRecord(topic_id=TOPIC_ID))
    answer = (await waiting).responses[0].partition_responses[0]
    assert answer.error_code == errors.UNKNOWN_TOPIC_OR_PARTITION
    assert list(harness[1].replicas) == []


async def test_records_are_deleted_on_all_replicas(harness: ReplicationHarness) -> None:
    await harness.start(3)
    harness.create([1, 2, 3])
    await harness[1].produced(batch(1))
    await harness[1].produced(batch(1))
    leader = harness[1].replicas.by_id(TOPIC_ID, 0)
    assert isinstance(leader, Partition)
    told: list[tuple[int, int]] = []
    leader.delete_records(1)
    leader.when_deleted(1, lambda code, low: told.append((code, low)))
    harness[1].replicas.read_done()
    assert told == []
    await eventually(lambda: told)
    assert told == [(errors.NONE, 1)]
    assert [b.log().log_start_offset for b in harness.brokers.values()] == [1, 1, 1]


async def test_delete_records_does_not_wait_for_a_fenced_broker(harness: ReplicationHarness) -> None:
    await harness.start(2)
    harness.create([1, 2])
    await harness[1].produced(batch(1))
    await harness[2].stop()
    leader = harness[1].replicas.by_id(TOPIC_ID, 0)
    told: list[tuple[int, int]] = []
    leader.delete_records(1)
    leader.when_deleted(1, lambda code, low: told.append((code, low)))
    assert told == []
    harness.fence(2)
    assert told == []  # it can be elected as long as it is in the ISR
    harness.change(isr=[1])
    assert told == [(errors.NONE, 1)]


@pytest.mark.parametrize("version", [12, 18])
async def test_a_consumer_reads_from_a_follower(harness: ReplicationHarness, version: int) -> None:
    await harness.start(2)
    harness.create([1, 2])
    await harness[1].produced(batch(3))
    await eventually(lambda: harness[2].log().high_watermark == 3)
    data = await harness[2].fetched(0, version=version)
    assert (data.error_code, data.high_watermark) == (errors.NONE, 3)
    assert data.records == content(harness[1])
    waiting = harness[2].fetch(3, version=version, wait_ms=10_000)
    await harness[1].produced(batch(2))
    assert (await waiting).responses[0].partitions[0].high_watermark == 5


async def test_old_consumers_read_from_leaders_only(harness: ReplicationHarness) -> None:
    await harness.start(2)
    harness.create([1, 2])
    assert (await harness[2].fetched(0, version=10)).error_code == errors.NOT_LEADER_OR_FOLLOWER


async def test_a_follower_checks_the_epoch_before_leadership(harness: ReplicationHarness) -> None:
    await harness.start(2)
    harness.create([1, 2])
    replicas = harness[2].broker.replicas
    assert replicas.readable(TOPIC, 0).leader_epoch == 0
    for epoch, code in ((-1, errors.NOT_LEADER_OR_FOLLOWER), (0, errors.NOT_LEADER_OR_FOLLOWER),
                        (5, errors.UNKNOWN_LEADER_EPOCH), (-2, errors.FENCED_LEADER_EPOCH)):  # fmt: skip
        with pytest.raises(KafkaError) as refused:
            replicas.at_epoch(TOPIC, 0, epoch)
        assert refused.value.code == code
    assert harness[1].broker.replicas.at_epoch(TOPIC, 0, 0).leader_epoch == 0
    data = await harness[2].fetched(0, version=10)
    assert data.aborted_transactions is None  # the replica exists here, but cannot be read


async def test_a_consumer_is_directed_to_its_rack(harness: ReplicationHarness) -> None:
    selector = "org.apache.kafka.common.replica.RackAwareReplicaSelector"
    await harness.start(3, ["a", "b", "c"], replica_selector_class=selector)
    harness.create([1, 2, 3])
    await harness[1].produced(batch(3))
    assert [(await harness[1].fetched(0, rack=rack)).preferred_read_replica for rack in ("a", "b", "c", "d", "")] == [
        -1,
        2,
        3,
        -1,
        -1,
    ]
    sent = await harness[1].fetched(0, rack="b")
    assert (sent.records, sent.high_watermark) == (b"", 3)
    assert (await harness[1].fetched(4, rack="b")).preferred_read_replica == -1  # it does not have that offset yet
    harness.fence(2)
    assert (await harness[1].fetched(0, rack="b")).preferred_read_replica == -1


async def test_the_response_of_a_follower_names_the_leader(harness: ReplicationHarness) -> None:
    await harness.start(3)
    harness.create([1, 2], partitions=1)
    harness.change(leader=2)
    produced = await harness[1].produce()
    row = produced.responses[0].partition_responses[0]
    assert (row.error_code, row.current_leader.leader_id, row.current_leader.leader_epoch) == (6, 2, 1)
    assert [(n.node_id, n.port) for n in produced.node_endpoints] == [(2, harness[2].port)]
    fetched = await harness[3].fetch(0)
    data = fetched.responses[0].partitions[0]
    assert (data.error_code, data.current_leader.leader_id, data.current_leader.leader_epoch) == (6, 2, 1)
    assert [n.node_id for n in fetched.node_endpoints] == [2]
    stale = await harness[2].fetched(0, epoch=0)
    assert (stale.error_code, stale.current_leader.leader_id) == (errors.FENCED_LEADER_EPOCH, 2)


@pytest.mark.settings("leader.replication.throttled.replicas", of="topic")
@pytest.mark.settings("leader.replication.throttled.rate", of="broker-quota")
async def test_throttled_replicas_catch_up_slowly(harness: ReplicationHarness) -> None:
    from klamm.kproto.formats.metadata_records import ConfigRecord

    await harness.start(2)
    harness.create([1, 2])
    await harness[2].stop()
    harness.fence(2)  # otherwise commits wait for it until it lags
    harness.change(isr=[1])
    for _ in range(5):
        await harness[1].produced(batch(1, 10_000))
    harness.publish(
        ConfigRecord(resource_type=4, resource_name="1", name="leader.replication.throttled.rate", value="100"),
        ConfigRecord(resource_type=2, resource_name="t", name="leader.replication.throttled.replicas", value="0:1,0:2"),
        ConfigRecord(resource_type=2, resource_name="t", name="max.message.bytes", value="100000"),
    )
    harness[1].replicas.leader_quota.record(100_000)
    await harness.start_broker(harness[2])
    await eventually(lambda: harness[1].replicas.by_id(TOPIC_ID, 0).followers)
    assert harness[2].log().log_end_offset == 0
    harness.publish(
        ConfigRecord(resource_type=4, resource_name="1", name="leader.replication.throttled.rate", value=None)
    )
    await eventually(lambda: harness[2].log().log_end_offset == 5)


@pytest.mark.settings("follower.replication.throttled.replicas", of="topic")
@pytest.mark.settings("follower.replication.throttled.rate", of="broker-quota")
async def test_a_throttled_follower_catches_up_slowly(
    harness: ReplicationHarness, monkeypatch: pytest.MonkeyPatch
) -> None:
    from klamm.kproto.formats.metadata_records import ConfigRecord

    rate = "follower.replication.throttled.rate"
    await harness.start(2, replica_fetch_max_bytes="12000")
    harness.create([1, 2])
    await harness[2].stop()
    harness.fence(2)  # otherwise commits wait for it until it lags
    harness.change(isr=[1])
    for _ in range(5):
        await harness[1].produced(batch(1, 10_000))
    harness.publish(
        ConfigRecord(resource_type=4, resource_name="", name=rate, value="100"),
        ConfigRecord(
            resource_type=2, resource_name="t", name="follower.replication.throttled.replicas", value="0:2,1:1"
        ),
    )
    await harness.start_broker(harness[2])
    await eventually(lambda: harness[2].log().log_end_offset == 1)
    usual, times = ReplicationQuota.is_exceeded, [0]

    def counted(quota: ReplicationQuota) -> bool:
        times[0] += 1
        return usual(quota)

    monkeypatch.setattr(ReplicationQuota, "is_exceeded", counted)
    await eventually(lambda: times[0] >= 4)
    assert harness[2].log().log_end_offset == 1
    harness.publish(ConfigRecord(resource_type=4, resource_name="2", name=rate, value="100000000"))
    await eventually(lambda: harness[2].log().log_end_offset == 5)
    await eventually(lambda: harness.partition().isr == (1, 2))


@pytest.mark.settings("num.replica.fetchers")
async def test_the_number_of_fetchers_changes(harness: ReplicationHarness, monkeypatch: pytest.MonkeyPatch) -> None:
    from klamm.kproto.formats.metadata_records import ConfigRecord
    from klamm.server.fetching import follower_fetch

    fetchers: list[str | None] = []
    serve = follower_fetch.serve

    def noted(broker: Any, context: Any, request: Any) -> Any:
        fetchers.append(context.client_id)
        return serve(broker, context, request)

    monkeypatch.setattr(follower_fetch, "serve", noted)
    await harness.start(2)
    harness.create([1, 2], partitions=6)
    await harness[1].produced(batch(1), index=5)
    assert set(fetchers) == {"broker-2-fetcher-0"}
    for count in (3, 2):
        harness.publish(ConfigRecord(resource_type=4, resource_name="", name="num.replica.fetchers", value=str(count)))
        for index in range(6):
            assert (await harness[1].produced(batch(1), index=index)).error_code == errors.NONE
        # Requests of the previous fetchers may still be in flight.
        await eventually(lambda count=count: set(fetchers[-6:]) == {f"broker-2-fetcher-{n}" for n in range(count)})
    assert [harness[2].log(index).log_end_offset for index in range(6)] == [2, 2, 2, 2, 2, 3]


async def test_a_broker_without_metadata_does_not_deny_topics(harness: ReplicationHarness) -> None:
    """Clients still use it as the leader from before its restart, and must look for the new leader."""
    await harness.start(1)
    broker = harness[1]
    starting = Replicas(1, broker.log_dirs, broker.broker.settings)
    for look in (lambda: starting.get(TOPIC, 0), lambda: starting.by_id(TOPIC_ID, 0)):
        with pytest.raises(KafkaError) as refused:
            look()
        assert refused.value.code == errors.NOT_LEADER_OR_FOLLOWER
