"""WriteTxnMarkers: the markers' effect on consumers, and when the response is sent."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from typing import Any

import pytest

from compat.harness.waiting import eventually
from klamm.kproto import apis, errors, records
from klamm.kproto.messages.fetch import FetchRequest, FetchResponse
from klamm.kproto.messages.produce import ProduceRequest
from klamm.kproto.messages.write_txn_markers import WriteTxnMarkersRequest, WriteTxnMarkersResponse
from klamm.kproto.records import Record, build_batch
from klamm.runtime.reply import Reply
from klamm.runtime.steps import Scheduler
from klamm.server.handlers import fetch, produce, write_txn_markers
from tests.server.read_events import Peer, plain_node
from tests.server.replication.replication_harness import TOPIC, TOPIC_ID, ReplicationHarness

UNVERIFIED = {"transaction_partition_verification_enable": "false"}
READ_COMMITTED = 1


@pytest.fixture
async def harness() -> AsyncIterator[ReplicationHarness]:
    harness = ReplicationHarness()
    yield harness
    await harness.stop()


async def write(harness: ReplicationHarness, producer: int, sequence: int = 0, epoch: int = 0) -> int:
    """Write a record in a transaction of `producer`, and return its offset."""
    data = build_batch(
        [Record(0, 1_700_000_000_000, b"k", b"%d" % producer)],
        producer_id=producer,
        producer_epoch=epoch,
        base_sequence=sequence,
        transactional=True,
    )
    row = ProduceRequest.TopicProduceData
    rows = [row.PartitionProduceData(index=0, records=memoryview(bytearray(data)))]
    request = ProduceRequest(transactional_id="x", acks=-1, timeout_ms=5000)
    request.topic_data = [row(name=TOPIC, partition_data=rows)]
    answer: Any = produce.handle(harness[1].broker, harness[1].context(apis.PRODUCE, 11), request)
    harness[1].replicas.read_done()
    result = (await answer.future() if isinstance(answer, Reply) else answer).responses[0].partition_responses[0]
    assert result.error_code == errors.NONE
    return int(result.base_offset)


def end(
    harness: ReplicationHarness, *producers: int, broker: int = 1, commit: bool = True, topic: str = TOPIC, **more: Any
) -> Any:
    """Send markers, and return a future for the error codes."""
    row = WriteTxnMarkersRequest.WritableTxnMarker
    fields = {"producer_epoch": 0, "coordinator_epoch": 0, **more}
    places = [row.WritableTxnMarkerTopic(name=topic, partition_indexes=[0])]
    markers = [row(producer_id=p, transaction_result=commit, topics=places, **fields) for p in producers]
    server = harness[broker]
    work = write_txn_markers.handle(
        server.broker, server.context(apis.WRITE_TXN_MARKERS, 2), WriteTxnMarkersRequest(markers=markers)
    )
    reply: Any = Scheduler(harness.clock).begin(work)

    def codes(response: WriteTxnMarkersResponse) -> list[int]:
        return [marker.topics[0].partitions[0].error_code for marker in response.markers]

    if isinstance(reply, Reply):
        return reply.map(codes).future()
    done = asyncio.get_running_loop().create_future()
    done.set_result(codes(reply))
    return done


def read(harness: ReplicationHarness, *, wait_ms: int = 0, min_bytes: int = 0) -> Any:
    """Send a read_committed fetch from offset 0."""
    row = FetchRequest.FetchTopic
    wants = [row.FetchPartition(partition=0, fetch_offset=0, partition_max_bytes=1 << 20)]
    request = FetchRequest(max_wait_ms=wait_ms, min_bytes=min_bytes, isolation_level=READ_COMMITTED)
    request.topics = [row(topic=TOPIC, topic_id=TOPIC_ID, partitions=wants)]
    return fetch.handle(harness[1].broker, harness[1].context(apis.FETCH, 18), request)


def committed(answer: FetchResponse) -> list[bytes | None]:
    """Return the values that a consumer would deliver."""
    found = answer.responses[0].partitions[0]
    aborted = {txn.producer_id: txn.first_offset for txn in found.aborted_transactions or ()}
    values = []
    for batch in records.batches(bytes(found.records or b"")):
        if batch.is_control:
            aborted.pop(batch.producer_id, None)
        elif aborted.get(batch.producer_id, 1 << 62) > batch.base_offset:
            values += [record.value for record in records.iter_records(batch)]
    return values


async def test_a_marker_shows_or_hides_the_records_of_a_transaction(harness: ReplicationHarness) -> None:
    await harness.start(1, **UNVERIFIED)
    harness.create([1])
    for producer in (5, 6, 7):
        await write(harness, producer)
    assert committed(read(harness)) == []
    assert await end(harness, 5) == [errors.NONE]
    assert committed(read(harness)) == [b"5"]
    assert await end(harness, 6, commit=False) == [errors.NONE]
    assert committed(read(harness)) == [b"5"]
    assert await end(harness, 7) == [errors.NONE]
    assert committed(read(harness)) == [b"5", b"7"]


@pytest.mark.parametrize("min_bytes", [1, 60])
async def test_a_waiting_consumer_gets_the_records_with_the_marker(harness: ReplicationHarness, min_bytes: int) -> None:
    await harness.start(1, **UNVERIFIED)
    harness.create([1])
    waiting = read(harness, wait_ms=60000, min_bytes=min_bytes).future()
    await write(harness, 5)
    await asyncio.sleep(0)
    assert not waiting.done()
    await end(harness, 5)
    assert committed(await asyncio.wait_for(waiting, 10)) == [b"5"]


async def test_the_response_waits_for_followers(harness: ReplicationHarness) -> None:
    await harness.start(2, **UNVERIFIED)
    harness.create([1, 2])
    await write(harness, 5)
    await harness[2].stop()
    ended = end(harness, 5)
    await asyncio.sleep(0.02)
    assert not ended.done() and committed(read(harness)) == []
    await harness.start_broker(harness[2])
    assert await asyncio.wait_for(ended, 10) == [errors.NONE]
    await eventually(lambda: committed(read(harness)) == [b"5"], lambda: "the transaction is not visible")


@pytest.mark.settings("request.timeout.ms")
async def test_markers_that_are_not_replicated_in_time(harness: ReplicationHarness) -> None:
    await harness.start(2, request_timeout_ms="50")
    harness.create([1, 2])
    await harness[2].stop()
    assert await asyncio.wait_for(end(harness, 5, 6), 10) == [errors.REQUEST_TIMED_OUT] * 2


async def test_too_few_replicas_or_another_leader(harness: ReplicationHarness) -> None:
    await harness.start(2)
    harness.create([1, 2], min_insync_replicas="2")
    assert await end(harness, 5, broker=2) == [errors.NOT_LEADER_OR_FOLLOWER]
    assert await end(harness, 5, topic="nope") == [errors.UNKNOWN_TOPIC_OR_PARTITION]
    harness.change(isr=[1])
    assert await end(harness, 5) == [errors.NOT_ENOUGH_REPLICAS]


async def test_a_late_marker_does_not_end_the_next_transaction(harness: ReplicationHarness) -> None:
    """KIP-890: since version 2 each transaction has an epoch of its own."""
    await harness.start(1, **UNVERIFIED)
    harness.create([1])
    await write(harness, 5)
    assert await end(harness, 5, producer_epoch=1, transaction_version=2) == [errors.NONE]
    assert await end(harness, 5, producer_epoch=1, transaction_version=2) == [errors.NONE], "a retry, nothing is open"
    await write(harness, 5, epoch=1)
    late = {"producer_epoch": 1, "commit": False}
    assert await end(harness, 5, **late, transaction_version=2) == [errors.INVALID_PRODUCER_EPOCH]
    assert await end(harness, 5, **late, transaction_version=1) == [errors.NONE], "an older coordinator keeps the epoch"


async def test_a_repeated_partition_gets_one_marker_however_far_apart_its_entries_are() -> None:
    async with plain_node(None) as served:
        await served.create("t", 40)
        row = WriteTxnMarkersRequest.WritableTxnMarker
        topic = row.WritableTxnMarkerTopic
        topics = [topic(name="t", partition_indexes=[0, *range(41), 1]), topic(name="t", partition_indexes=[2, 40])]
        marker = row(producer_id=5, producer_epoch=0, transaction_result=True, topics=topics, coordinator_epoch=0)
        (result,) = (await Peer(served).ask(WriteTxnMarkersRequest(markers=[marker]), 2)).markers
        codes = [(p.partition_index, p.error_code) for each in result.topics for p in each.partitions]
        assert codes == [*((index, errors.NONE) for index in range(40)), (40, errors.UNKNOWN_TOPIC_OR_PARTITION)]
        assert [served.node.broker.replicas.get("t", index).log.log_end_offset for index in range(40)] == [1] * 40
