"""Whichever replica leads next knows the log start offset and the high watermark."""

from __future__ import annotations

from collections.abc import AsyncIterator
from typing import Any

import pytest

from compat.harness.waiting import eventually
from klamm.kproto import apis, errors
from klamm.kproto.messages.delete_records import DeleteRecordsRequest
from klamm.kproto.messages.list_offsets import ListOffsetsRequest
from klamm.kproto.records import Record, build_batch
from klamm.runtime.reply import Reply
from klamm.runtime.steps import run_to_completion
from klamm.server.handlers import delete_records, list_offsets
from tests.server.replication.replication_harness import TOPIC, LabBroker, ReplicationHarness, batch


@pytest.fixture
async def harness() -> AsyncIterator[ReplicationHarness]:
    harness = ReplicationHarness()
    yield harness
    await harness.stop()


async def delete(leader: LabBroker, offset: int, timeout_ms: int = 60_000) -> int:
    topic = DeleteRecordsRequest.DeleteRecordsTopic
    rows = [topic.DeleteRecordsPartition(partition_index=0, offset=offset)]
    request = DeleteRecordsRequest(topics=[topic(name=TOPIC, partitions=rows)], timeout_ms=timeout_ms)
    work = delete_records.handle(leader.broker, leader.context(apis.DELETE_RECORDS, 2), request)
    response: Any = leader.broker.runtime.steps.begin(work)
    while isinstance(response, Reply):
        response = await response.future()
    return int(response.topics[0].partitions[0].error_code)


def offsets(broker: LabBroker) -> tuple[int, int]:
    return broker.log().log_start_offset, broker.log().log_end_offset


async def offsets_after_a_kill(harness: ReplicationHarness, node_id: int) -> tuple[int, int]:
    for broker in harness.brokers.values():
        await broker.stop(is_clean=False)
    await harness.start_broker(harness[node_id])
    return offsets(harness[node_id])


@pytest.mark.parametrize("size", [20, 30_000])
async def test_a_new_replica_starts_inside_a_batch(harness: ReplicationHarness, size: int) -> None:
    await harness.start(2)
    harness.create([1])
    await harness[1].produced(batch(10, size))
    assert await delete(harness[1], 5, timeout_ms=0) == errors.NONE
    harness.change(replicas=[1, 2], directories=[bytes(15) + b"\1"] * 2)
    await eventually(lambda: 2 in harness.partition().isr)
    assert await offsets_after_a_kill(harness, 2) == (5, 10)


async def test_a_moved_replica_starts_inside_a_batch(harness: ReplicationHarness) -> None:
    await harness.start(1, dirs=("/a", "/b"))
    harness.create([1])
    await harness[1].produced(batch(10))
    assert await delete(harness[1], 5) == errors.NONE
    target = "/b" if harness[1].log().log_dir.path == "/a" else "/a"
    assert harness[1].replicas.move(TOPIC, 0, target) == errors.NONE
    await eventually(lambda: harness[1].log().log_dir.path == target)
    assert offsets(harness[1]) == (5, 10)
    assert await offsets_after_a_kill(harness, 1) == (5, 10)


@pytest.mark.parametrize("node_id", [1, 2])
async def test_an_acknowledged_deletion_survives_a_kill(harness: ReplicationHarness, node_id: int) -> None:
    await harness.start(2)
    harness.create([1, 2])
    await harness[1].produced(batch(10))
    assert await delete(harness[1], 5) == errors.NONE
    assert await offsets_after_a_kill(harness, node_id) == (5, 10)


async def test_a_follower_joins_the_isr_after_it_has_deleted_too(harness: ReplicationHarness) -> None:
    await harness.start(2, replica_fetch_wait_max_ms="25000")
    harness.create([1, 2])
    await harness[1].produced(batch(10))
    await harness[2].stop()
    harness.fence(2)
    harness.change(isr=[1])
    assert await delete(harness[1], 5) == errors.NONE
    await harness.start_broker(harness[2])
    leader = harness[1].replicas.get(TOPIC, 0)
    leader.follower_fetched(2, 10, 0, 10, harness[2].epoch)
    assert leader.replication is not None and leader.replication.maximal_isr == (1,)
    await eventually(lambda: 2 in harness.partition().isr)
    assert offsets(harness[2]) == (5, 10)


async def test_a_deletion_does_not_wait_for_a_stopped_replica(harness: ReplicationHarness) -> None:
    await harness.start(2)
    harness.create([1, 2], min_insync_replicas="2")
    await harness[1].produced(batch(10))
    await harness[2].stop()
    harness.fence(2)
    harness.change(isr=[1], eligible_leader_replicas=[2])
    assert await delete(harness[1], 5, timeout_ms=0) == errors.NONE


async def test_a_follower_gets_the_offsets_after_it_has_truncated(harness: ReplicationHarness) -> None:
    await harness.start(2)
    harness.create([1, 2])
    await harness[1].produced(batch(3))
    await harness[2].stop()
    await harness[1].produced(acks=1)
    await harness[1].stop(is_clean=False)
    harness.change(leader=2, isr=[2])
    await harness.start_broker(harness[2])
    harness[2].replicas.get(TOPIC, 0).delete_records(1)
    await harness.start_broker(harness[1])
    await eventually(lambda: harness[1].log().high_watermark == 3)
    assert offsets(harness[1]) == (1, 3)


def latest(leader: LabBroker, replica_id: int = -1) -> tuple[int, int]:
    """Return the error code and the offset that ListOffsets gives with read_committed."""
    topic = ListOffsetsRequest.ListOffsetsTopic
    rows = [topic.ListOffsetsPartition(partition_index=0, timestamp=-1)]
    request = ListOffsetsRequest(replica_id=replica_id, isolation_level=1, topics=[topic(name=TOPIC, partitions=rows)])
    response = run_to_completion(list_offsets.handle(leader.broker, leader.context(apis.LIST_OFFSETS, 9), request))
    result = response.topics[0].partitions[0]
    return result.error_code, result.offset


async def test_an_open_transaction_does_not_hide_the_end_in_a_new_epoch(harness: ReplicationHarness) -> None:
    await harness.start(2)
    harness.create([1, 2])
    await harness[1].produced(batch(3))
    await harness[2].stop()
    data = build_batch([Record(0, 0, b"k", b"v")], producer_id=7, producer_epoch=0, base_sequence=0, transactional=True)
    harness[1].log().producers.must_verify = False
    harness[1].replicas.get(TOPIC, 0).append_unchecked(memoryview(bytearray(data)), 0)
    harness.change(leader=1)
    assert latest(harness[1]) == (errors.OFFSET_NOT_AVAILABLE, -1)
    assert latest(harness[1], replica_id=2) == (errors.NONE, 4)
    await harness.start_broker(harness[2])
    await eventually(lambda: harness[1].log().high_watermark == 4)
    assert latest(harness[1]) == (errors.NONE, 3)
