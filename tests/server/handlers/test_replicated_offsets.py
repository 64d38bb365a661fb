"""DeleteRecords and ListOffsets on replicated partitions: when they wait, and when an offset is not known yet."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from typing import Any

import pytest

from compat.harness.waiting import eventually
from klamm.kproto import apis, errors
from klamm.kproto.messages.delete_records import DeleteRecordsRequest, DeleteRecordsResponse
from klamm.kproto.messages.list_offsets import ListOffsetsRequest
from klamm.runtime.reply import Reply
from klamm.runtime.steps import run_to_completion
from klamm.server.handlers import delete_records, list_offsets
from tests.server.replication.replication_harness import TOPIC, ReplicationHarness, batch

_LATEST = -1
_FIRST_TIMESTAMP = 1_700_000_000_000


@pytest.fixture
async def harness() -> AsyncIterator[ReplicationHarness]:
    harness = ReplicationHarness()
    yield harness
    await harness.stop()


def delete(harness: ReplicationHarness, offset: int, timeout_ms: int) -> asyncio.Future[DeleteRecordsResponse]:
    row = DeleteRecordsRequest.DeleteRecordsTopic
    asked = row.DeleteRecordsPartition(partition_index=0, offset=offset)
    request = DeleteRecordsRequest(topics=[row(name=TOPIC, partitions=[asked])], timeout_ms=timeout_ms)
    answer: Any = run_to_completion(
        delete_records.handle(harness[1].broker, harness[1].context(apis.DELETE_RECORDS, 2), request)
    )
    assert isinstance(answer, Reply)  # the response waits for the followers to delete too
    harness[1].replicas.read_done()
    return answer.future()


async def deleted(answer: asyncio.Future[DeleteRecordsResponse]) -> tuple[int, int]:
    """Wait for the response and return (error code, low watermark)."""
    row = (await asyncio.wait_for(answer, 10)).topics[0].partitions[0]
    return row.error_code, row.low_watermark


async def test_deletion_is_answered_when_all_replicas_have_deleted(harness: ReplicationHarness) -> None:
    await harness.start(3)
    harness.create([1, 2, 3])
    await harness[1].produced(batch(1))
    await harness[1].produced(batch(1))
    assert await deleted(delete(harness, 1, 10_000)) == (errors.NONE, 1)
    assert [b.log().log_start_offset for b in harness.brokers.values()] == [1, 1, 1]


async def test_deletion_times_out_while_a_live_replica_does_not_follow(harness: ReplicationHarness) -> None:
    await harness.start(2)
    harness.create([1, 2])
    await harness[1].produced(batch(1))
    await harness[2].stop()
    assert (await deleted(delete(harness, 1, 50)))[0] == errors.REQUEST_TIMED_OUT
    assert harness[1].log().log_start_offset == 1  # the deletion has started and is not undone


async def test_deletion_waits_no_longer_for_a_broker_that_is_fenced(harness: ReplicationHarness) -> None:
    await harness.start(2)
    harness.create([1, 2])
    await harness[1].produced(batch(1))
    await harness[2].stop()
    answer = delete(harness, 1, 10_000)
    await asyncio.sleep(0)
    assert not answer.done()
    harness.fence(2)
    harness.change(isr=[1])  # as the controller does when it fences a broker
    assert await deleted(answer) == (errors.NONE, 1)


async def test_a_leader_that_resigns_says_so_to_who_waits_for_deletion(harness: ReplicationHarness) -> None:
    await harness.start(2)
    harness.create([1, 2])
    await harness[1].produced(batch(1))
    await harness[2].stop()
    answer = delete(harness, 1, 10_000)
    harness.change(leader=2)
    assert await deleted(answer) == (errors.NOT_LEADER_OR_FOLLOWER, -1)


def latest(harness: ReplicationHarness, version: int, timestamp: int = _LATEST) -> tuple[int, int]:
    """Return (error code, offset) from broker 2."""
    row = ListOffsetsRequest.ListOffsetsTopic
    asked = row.ListOffsetsPartition(partition_index=0, current_leader_epoch=-1, timestamp=timestamp)
    request = ListOffsetsRequest(replica_id=-1, isolation_level=0, topics=[row(name=TOPIC, partitions=[asked])])
    answer = run_to_completion(
        list_offsets.handle(harness[2].broker, harness[2].context(apis.LIST_OFFSETS, version), request)
    )
    result = answer.topics[0].partitions[0]
    return result.error_code, result.offset


async def test_a_new_leader_names_no_end_before_it_knows_what_is_committed(harness: ReplicationHarness) -> None:
    """KIP-207. Broker 3 is in the ISR but down, so it is unknown whether it has all the others' records."""
    await harness.start(3)
    harness.create([1, 2, 3])
    await harness[3].stop()
    harness[1].produce(batch(3), timeout_ms=60_000)
    await eventually(lambda: harness[2].log().log_end_offset == 3)
    await harness[1].stop()
    harness.change(leader=2, isr=[2, 3])
    assert harness[2].log().high_watermark == 0
    for version, code in ((11, errors.OFFSET_NOT_AVAILABLE), (5, errors.OFFSET_NOT_AVAILABLE)):
        assert latest(harness, version)[0] == code
        assert latest(harness, version, _FIRST_TIMESTAMP)[0] == code
    assert latest(harness, 4)[0] == errors.LEADER_NOT_AVAILABLE
    assert latest(harness, 11, _FIRST_TIMESTAMP + 10) == (errors.NONE, -1)  # there is no such record, committed or not
    harness.change(isr=[2])
    assert latest(harness, 11) == (errors.NONE, 3)
    assert latest(harness, 11, _FIRST_TIMESTAMP) == (errors.NONE, 0)
