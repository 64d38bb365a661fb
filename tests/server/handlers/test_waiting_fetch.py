"""When a fetch waits, for what, and what that costs the producers."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from typing import Any

import pytest

from compat.harness.waiting import eventually
from klamm.kproto import apis, errors
from klamm.kproto.messages.fetch import FetchRequest, FetchResponse
from klamm.kproto.records import Record, build_batch
from klamm.log.partition.log_reader import LogReader
from klamm.log.partition.partition_log import PartitionLog
from klamm.runtime.reply import Reply
from klamm.server.handlers import fetch
from tests.server.replication.replication_harness import TOPIC, TOPIC_ID, ReplicationHarness, batch

BATCH_BYTES = len(batch(size=1000))
"""A little more than a kilobyte."""


@pytest.fixture
async def harness() -> AsyncIterator[ReplicationHarness]:
    harness = ReplicationHarness()
    yield harness
    await harness.stop()


def ask(
    harness: ReplicationHarness, broker: int = 1, partitions: int = 1, each: int = 1 << 20, **more: Any
) -> FetchResponse | Reply[Any]:
    """Fetch all partitions from offset 0 on, or from `offset`."""
    offset = more.pop("offset", 0)
    row = FetchRequest.FetchTopic
    wants = [
        row.FetchPartition(partition=index, fetch_offset=offset, partition_max_bytes=each)
        for index in range(partitions)
    ]
    request = FetchRequest(topics=[row(topic=TOPIC, topic_id=TOPIC_ID, partitions=wants)], max_wait_ms=60000, **more)
    server = harness[broker]
    answer: Any = fetch.handle(server.broker, server.context(apis.FETCH, 18), request)
    return answer


def size_of(answer: FetchResponse | Reply[Any]) -> int:
    assert isinstance(answer, FetchResponse), "it waits"
    return sum(len(p.records or b"") for topic in answer.responses for p in topic.partitions)


async def fill(harness: ReplicationHarness, batches: int, partitions: int = 1) -> None:
    for index in range(partitions):
        for _ in range(batches):
            assert (await harness[1].produced(batch(size=1000), index=index)).error_code == errors.NONE


@pytest.mark.parametrize(
    ("more", "least"),
    [
        ({"each": 5000, "min_bytes": 5000}, 4 * BATCH_BYTES),
        ({"min_bytes": 9000, "max_bytes": 3000}, 2 * BATCH_BYTES),
        ({"each": 3000, "min_bytes": 6000, "partitions": 2}, 4 * BATCH_BYTES),
        ({"each": 3000, "min_bytes": 1 << 20, "max_bytes": 4000, "partitions": 2}, 2 * BATCH_BYTES),
    ],
)
async def test_as_much_as_a_response_can_hold_is_enough(
    harness: ReplicationHarness, more: dict[str, Any], least: int
) -> None:
    """Whole batches rarely fill a response exactly."""
    await harness.start(1)
    harness.create([1], partitions=2)
    await fill(harness, 20, partitions=2)
    assert least <= size_of(ask(harness, **more)) <= least + BATCH_BYTES


async def test_partitions_that_may_give_less_than_is_asked_for_are_waited_with(harness: ReplicationHarness) -> None:
    """Kafka behaves the same."""
    await harness.start(1)
    harness.create([1])
    await fill(harness, 20)
    assert isinstance(ask(harness, each=3000, min_bytes=3001), Reply)


async def test_fetch_max_bytes_of_the_broker_bounds_responses(harness: ReplicationHarness) -> None:
    await harness.start(1)
    harness.create([1])
    await fill(harness, 20)
    harness[1].broker.fetch_max_bytes = 3000
    assert size_of(ask(harness, min_bytes=10_000)) == 2 * BATCH_BYTES


async def test_what_is_in_an_older_segment_is_not_waited_with(harness: ReplicationHarness) -> None:
    await harness.start(1)
    harness.create([1], segment_bytes=str(1 << 20))
    for _ in range(4):
        await harness[1].produced(batch(size=300_000))
    assert 900_000 < size_of(ask(harness, min_bytes=1 << 20, each=1 << 30)) < 1 << 20
    assert isinstance(ask(harness, min_bytes=1 << 20, each=1 << 30, offset=3), Reply)


async def test_waiting_reads_nothing_until_there_is_enough(
    harness: ReplicationHarness, monkeypatch: pytest.MonkeyPatch
) -> None:
    await harness.start(1)
    harness.create([1], partitions=20)
    await fill(harness, 1, partitions=20)
    reads = 0
    read = PartitionLog.read

    def counted(*arguments: Any, **more: Any) -> Any:
        nonlocal reads
        reads += 1
        return read(*arguments, **more)

    monkeypatch.setattr(PartitionLog, "read", counted)
    reply = ask(harness, partitions=20, min_bytes=100 * BATCH_BYTES)
    assert isinstance(reply, Reply) and reads == 20
    for appended in range(80):
        assert not reply.is_resolved and reads == 20
        await harness[1].produced(batch(size=1000), index=appended % 20)
    assert reply.is_resolved and reads == 40
    assert size_of(await reply.future()) == 100 * BATCH_BYTES
    assert not any(partition.waiters for partition in harness[1].replicas)


async def test_a_consumer_waits_for_what_is_committed(harness: ReplicationHarness) -> None:
    """Bytes that followers do not have yet do not count."""
    await harness.start(2)
    harness.create([1, 2])
    await harness[2].stop()
    reply = ask(harness, min_bytes=2 * BATCH_BYTES)
    assert isinstance(reply, Reply)
    for _ in range(4):
        await harness[1].produced(batch(size=1000), acks=1)
    assert not reply.is_resolved
    await harness.start_broker(harness[2])
    await eventually(lambda: reply.is_resolved)
    assert size_of(await reply.future()) >= 2 * BATCH_BYTES


async def test_a_consumer_of_committed_transactions_waits_for_their_end(harness: ReplicationHarness) -> None:
    await harness.start(1)
    harness.create([1])
    await fill(harness, 1)
    log = harness[1].log()
    transactional = build_batch(
        [Record(0, 1_700_000_000_000, b"k", bytes(5000))], transactional=True, producer_id=7, producer_epoch=0,
        base_sequence=0,
    )  # fmt: skip
    log.producers.must_verify = False
    waiting = ask(harness, min_bytes=3 * BATCH_BYTES, isolation_level=1)
    partition = next(iter(harness[1].replicas))
    partition.append(memoryview(bytearray(transactional)), harness.clock.time_ms())
    await fill(harness, 5)
    assert isinstance(waiting, Reply) and not waiting.is_resolved
    assert size_of(ask(harness, min_bytes=3 * BATCH_BYTES)) > 5000


async def test_a_change_of_leadership_ends_the_wait(harness: ReplicationHarness) -> None:
    await harness.start(2)
    harness.create([1, 2], partitions=2)
    reply = ask(harness, partitions=2, min_bytes=1000)
    assert isinstance(reply, Reply) and not reply.is_resolved
    harness.change(1, leader=2)
    await asyncio.sleep(0)
    assert reply.is_resolved
    harness.publish()


async def test_a_response_that_would_be_empty_waits(
    harness: ReplicationHarness, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Offsets overstate the available data once compaction has removed the batches at the end of a segment."""
    await harness.start(1)
    harness.create([1])
    await fill(harness, 1)
    monkeypatch.setattr(LogReader, "position_of", lambda reader, offset: None)
    for min_bytes in (1, 1000):
        assert isinstance(ask(harness, min_bytes=min_bytes), Reply)


async def test_a_fault_in_reading_one_partition_is_the_error_of_that_one(
    harness: ReplicationHarness, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    await harness.start(1)
    harness.create([1], partitions=2)
    await fill(harness, 1, partitions=2)
    broken, read = harness[1].log(0), PartitionLog.read

    def failing(log: PartitionLog, *arguments: Any, **more: Any) -> Any:
        return 1 // 0 if log is broken else read(log, *arguments, **more)

    monkeypatch.setattr(PartitionLog, "read", failing)
    answer = ask(harness, partitions=2, min_bytes=1)
    assert isinstance(answer, FetchResponse)
    assert [p.error_code for p in answer.responses[0].partitions] == [errors.UNKNOWN_SERVER_ERROR, errors.NONE]
    assert "cannot read t-0 at offset 0" in caplog.text
