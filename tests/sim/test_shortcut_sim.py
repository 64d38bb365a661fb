"""Native code for Produce and Fetch against Python. For more seeds: `python -m tests.sim.shortcut`."""

import asyncio
import errno
import os
import sys
from unittest import mock

import pytest

from klamm import native
from klamm.kproto import errors, records
from klamm.kproto.formats import metadata_records as m
from klamm.kproto.messages.fetch import FetchRequest
from klamm.kproto.messages.produce import ProduceRequest, ProduceResponse
from klamm.log.disk.memory_disk import MemoryFile
from klamm.log.partition import partition_log, validation
from klamm.log.partition.record_checks import TakesLong
from klamm.runtime.reply import Reply
from klamm.server.replication.isr import Replication
from klamm.server.replication.transaction_partitions import TransactionPartitions
from tests.server.replication.replication_harness import TOPIC, TOPIC_ID
from tests.sim import shortcut
from tests.sim.sanitizers import run_sanitized
from tests.sim.shortcut import NOW_MS

SEED = int(os.environ.get("KLAMM_SIM_SEED", "0"))
pytestmark = pytest.mark.skipif(not native.IS_ON, reason="klamm has no native part")


class Warm(shortcut.Run):
    """A producer and a consumer whose next requests native code would serve."""

    def __init__(self) -> None:
        super().__init__(0)
        self.oddness, self.offset, self.session, self.held = 0, 0, {}, []

    def partitions(self) -> list:
        return [side.broker.replicas.get(TOPIC, 0) for side in self.sides]

    def request(self, version=13, count=1, time_ms=NOW_MS, key=b"k", size=5, acks=1, timeout_ms=10**6, **more):
        entry = self.sides[1].broker.log().producers.producers.get(7)
        more = {"producer_id": 7, "producer_epoch": 0, "base_sequence": entry.last_sequence + 1 if entry else 0} | more
        self.batch = records.build_batch([records.Record(n, time_ms, key, bytes(size)) for n in range(count)], **more)
        row = ProduceRequest.TopicProduceData
        topic = row(
            name=TOPIC, topic_id=TOPIC_ID, partition_data=[row.PartitionProduceData(index=0, records=self.batch)]
        )
        return self.frame(0, version, ProduceRequest(acks=acks, timeout_ms=timeout_ms, topic_data=[topic]))

    async def produce(self, at=2, **more) -> None:
        self.send(at, self.request(**more))
        await self.compare("produce", more)

    async def fetch(self, is_committed=False, max_bytes=1 << 20, **more) -> None:
        """From where the last one has ended."""
        row, asked = FetchRequest.FetchTopic, {"fetch_offset": self.offset, "partition_max_bytes": 1 << 20} | more
        topics = [row(topic_id=TOPIC_ID, partitions=[row.FetchPartition(partition=0, **asked)])]
        request = FetchRequest(
            max_wait_ms=0, min_bytes=1, max_bytes=max_bytes, isolation_level=is_committed, topics=topics, **self.session
        )
        self.send(0, self.frame(1, 17, request))
        await self.compare("fetch", more)
        self.offset = self.sides[1].broker.log().high_watermark
        if self.session:
            (session_id,) = self.sides[1].broker.broker.fetch_sessions._sessions
            self.session = {"session_id": session_id, "session_epoch": self.session["session_epoch"] + 1}

    def configure(self, settings: dict) -> None:
        rows = [m.ConfigRecord(resource_type=2, resource_name=TOPIC, name=n, value=str(v)) for n, v in settings.items()]
        for side in self.sides:
            side.harness.publish(*rows)

    def change(self, **fields) -> None:
        for side in self.sides:
            side.harness.change(**fields)

    def append_marker(self, producer_id: int, is_end: bool) -> None:
        key, value = (records.control_key(records.CONTROL_ABORT), bytes(6)) if is_end else (b"k", b"v")
        batch = records.build_batch(
            [records.Record(0, NOW_MS, key, value)], producer_id=producer_id, producer_epoch=0,
            base_sequence=-1 if is_end else 50, transactional=True, control=is_end,
        )  # fmt: skip
        for partition in self.partitions():
            partition.log.producers.must_verify = False
            partition.append(memoryview(bytearray(batch)), NOW_MS, 1, validation.COORDINATOR)

    def hold(self, threads) -> mock._patch:
        """The jobs of these threads wait until `release`."""
        return mock.patch.object(threads, "submit", lambda _, *job, **lane: self.held.append(job))

    async def release(self) -> None:
        while self.held:
            work, done, *_ = self.held.pop(0)
            work()
            done(None)
        await self.compare("release")


@pytest.fixture
async def warm():
    async with Warm().started() as run:
        for _ in range(3):
            await run.produce()
            await run.fetch(is_committed=True)
        yield run


@pytest.mark.parametrize(("version", "codec"), [(7, 0), (13, 0), (9, 3)])
async def test_each_byte_of_a_request_is_checked(warm, version, codec):
    def ordinary() -> bytearray:
        return bytearray(warm.request(version, count=2, compression=codec))

    for at in range(6, len(ordinary())):
        for flipped in (1, 128):
            warm.send(2, ordinary())
            frame = ordinary()
            begin = frame.index(warm.batch)
            frame[at] ^= flipped
            if at >= begin + records.ATTRIBUTES_AT:
                crc = records.crc32c(frame[begin + records.ATTRIBUTES_AT : begin + len(warm.batch)])
                frame[begin + 17 : begin + 21] = crc.to_bytes(4)
            warm.send(2, frame)
            await warm.compare(at, flipped)


@pytest.mark.parametrize(
    ("settings", "batch"),
    [
        ({"cleanup.policy": "compact"}, {"key": None}),
        ({"message.timestamp.before.max.ms": 10}, {"time_ms": NOW_MS - 11}),
        ({"message.timestamp.after.max.ms": 10}, {"time_ms": NOW_MS + 11}),
        ({"message.timestamp.type": "LogAppendTime"}, {}),
        ({"max.message.bytes": 200}, {"size": 200}),
        ({"max.decompressed.message.bytes": 100}, {"size": 200, "compression": 3}),
        ({"segment.ms": 10}, {"time_ms": NOW_MS + 11}),
        ({"internal.segment.bytes": 500}, {}),
        ({"flush.messages": 2}, {}),
        ({}, {"max_timestamp": NOW_MS + 1}),
        ({}, {"producer_epoch": 1}),
    ],
)
async def test_settings(warm, settings, batch):
    warm.configure(settings)
    for _ in range(6):
        await warm.produce(**batch)
        await warm.fetch()


@pytest.mark.parametrize("is_later", [False, True])
async def test_indexes_fill_up(warm, is_later):
    size = len(warm.batch)
    warm.configure({"index.interval.bytes": size, "segment.index.bytes": 48})
    for partition in warm.partitions():
        partition.log.roll()
    for number in range(30):
        await warm.produce(time_ms=NOW_MS + number * is_later)


@pytest.mark.parametrize("case", ["full indexes", "an earlier epoch"])
async def test_a_follower_appends_several_batches(warm, case):
    warm.configure({"index.interval.bytes": 0, "segment.index.bytes": 96})
    for side in warm.sides:
        side.broker.log(shortcut.PARTITIONS).roll(1)
    for first in range(1, 40, 3):
        rows = [[records.Record(offset, NOW_MS + offset, None, None)] for offset in range(first, first + 3)]
        batches = b"".join(records.build_batch(each, partition_leader_epoch=1) for each in rows)
        warm.append_fetched(batches, int(case == "full indexes" or first == 1))
        await warm.compare(first)


async def test_sequence_numbers_wrap(warm):
    for sequence in (0x7FFFFFFA, 0x7FFFFFFD, 0, 3, 0x7FFFFFFD):
        await warm.produce(producer_id=8, base_sequence=sequence, count=3)
    await warm.produce(producer_id=8, base_sequence=0x7FFFFFFB, count=3)
    for sequence in (0x7FFFFFFB, 0x7FFFFFFE, 1):
        await warm.produce(producer_id=9, base_sequence=sequence, count=3)


@pytest.mark.parametrize("producer_id", [7, 9])
async def test_transactions(warm, producer_id):
    for is_end in (False, True):
        warm.append_marker(producer_id, is_end)
        await warm.produce()
        await warm.fetch(is_committed=True)


async def test_a_first_batch_does_not_overtake_one_that_waits_for_its_verification(warm):
    row, asked = ProduceRequest.TopicProduceData, Reply()
    batch = records.build_batch(
        [records.Record(0, NOW_MS, None, None)], producer_id=7, producer_epoch=1, base_sequence=0, transactional=True
    )
    topics = [row(topic_id=TOPIC_ID, partition_data=[row.PartitionProduceData(index=0, records=batch)])]
    frame = warm.frame(0, 13, ProduceRequest(transactional_id="x", acks=1, timeout_ms=10**6, topic_data=topics))
    with mock.patch.object(TransactionPartitions, "ask", return_value=asked):
        for at, confirms in ((3, False), (2, True)):
            for side, partition in zip(warm.sides, warm.partitions(), strict=True):
                side.confirms = confirms
                partition.log.producers.verifications.clear()  # as a marker does
            warm.send(at, frame)
            await warm.compare(at)
    assert warm.sides[0].broker.log().log_end_offset == 3


async def test_a_write_is_under_way(warm):
    with warm.hold(type(warm.sides[0].broker.writer)):
        with mock.patch.object(partition_log, "LARGE_WRITE_BYTES", 0):
            batch = records.build_batch([records.Record(0, NOW_MS, None, None)])
            for partition in warm.partitions():
                partition.append(memoryview(bytearray(batch)), NOW_MS)
        await warm.produce()
    await warm.release()


async def test_a_sync_is_under_way(warm):
    with warm.hold(type(warm.sides[0].broker.flusher)):
        warm.configure({"flush.messages": 4})
        await warm.produce(at=3)
        warm.configure({"flush.messages": 1000})
        await warm.produce()
    await warm.release()


async def test_a_check_is_under_way(warm):
    with warm.hold(type(warm.sides[0].broker.writer)):
        with mock.patch.object(partition_log, "is_ordinary", side_effect=TakesLong):
            await warm.produce(at=3, producer_id=8)
        await warm.produce()
    await warm.release()


@pytest.mark.parametrize("case", ["internal", "offline", "too large", "epoch", "follower"])
async def test_a_partition_or_connection_changes(warm, case):
    for side, partition in zip(warm.sides, warm.partitions(), strict=True):
        if case == "internal":
            partition.is_internal = True
        elif case == "too large":
            side.broker.listener.request_size_max = 300
            side.clients[2].close()
        elif case == "epoch":
            partition.leader_epoch += 1
    if case == "follower":
        warm.change(replicas=[1, 2], isr=[1, 2], directories=[bytes(15) + b"\1"] * 2, leader=1)
    for size in (5, 5, 300):
        await warm.produce(size=size)
        if case == "offline":
            for partition in warm.partitions():
                partition.log.log_dir.failure = OSError()
        await warm.fetch()


@pytest.mark.parametrize(
    "asked", [{"partition_max_bytes": 100}, {"max_bytes": 100}, {"current_leader_epoch": 5}, {"last_fetched_epoch": 5}]
)
async def test_limits_and_epochs_of_a_fetch(warm, asked):
    await warm.produce()
    await warm.produce()
    await warm.fetch(**asked)


async def test_a_fetch_does_not_see_what_followers_lack(warm):
    await warm.produce()
    warm.change(replicas=[1, 2], isr=[1, 2], directories=[bytes(15) + b"\1"] * 2, leader=1)
    await warm.produce()
    await warm.fetch()


@pytest.mark.parametrize("version", [3, 13])
@pytest.mark.parametrize(
    "code",
    [errors.NONE, errors.REQUEST_TIMED_OUT, errors.NOT_LEADER_OR_FOLLOWER, errors.NOT_ENOUGH_REPLICAS_AFTER_APPEND],
)
async def test_a_response_waits_for_the_follower(warm, version, code):
    client = await add_follower(warm, version)
    before = len(client.received)
    warm.send(2, warm.request(version, acks=-1, timeout_ms=0 if code == errors.REQUEST_TIMED_OUT else 10**6))
    assert client.connection.waiting_apis == [0] and len(client.received) == before
    if code == errors.NOT_LEADER_OR_FOLLOWER:
        warm.change(leader=2)
    elif code != errors.REQUEST_TIMED_OUT:
        with mock.patch.object(Replication, "has_enough_for_acks", code == errors.NONE):
            for partition in warm.partitions():
                partition.follower_fetched(2, 5, 0, 5, -1)
    async with asyncio.timeout(30):
        while any(side.clients[2].connection.waiting_apis for side in warm.sides):
            await asyncio.sleep(0)
    await warm.compare()
    (topic,) = ProduceResponse.decode(client.received[before + 8 + (version >= 9) :], version).responses
    (result,) = topic.partition_responses
    assert (result.error_code, result.base_offset) == (code, 4)
    assert result.current_leader.leader_id == (2 if version == 13 and code == errors.NOT_LEADER_OR_FOLLOWER else -1)


async def add_follower(warm, version=13):
    """Give partition 0 an in-sync follower that never fetches by itself. The log then ends at offset 4."""
    warm.change(replicas=[1, 2], isr=[1, 2], directories=[bytes(15) + b"\1"] * 2, leader=1)
    await warm.produce(version=version)
    return warm.sides[0].clients[2]


async def replicate(warm, end_offset):
    for partition in warm.partitions():
        partition.follower_fetched(2, end_offset, 0, end_offset, -1)
    await warm.compare(end_offset)


def produce_results(data):
    """Return the (error code, base offset) of each partition in consecutive Produce v13 responses."""
    results = []
    while data:
        end = 4 + int.from_bytes(data[:4])
        for topic in ProduceResponse.decode(data[9:end], 13).responses:
            results += [(row.error_code, row.base_offset) for row in topic.partition_responses]
        data = data[end:]
    return results


@pytest.mark.parametrize("is_one_read", [False, True])
async def test_pipelined_responses_stay_behind_one_that_waits_for_the_follower(warm, is_one_read):
    client = await add_follower(warm)
    before = len(client.received)
    frames = [warm.request(acks=acks, producer_id=-1) for acks in (1, -1, 1, -1)]
    warm.send(2, *([b"".join(frames)] if is_one_read else frames))
    for end_offset, answered in ((5, [4]), (7, [4, 5, 6]), (8, [4, 5, 6, 7])):
        await replicate(warm, end_offset)
        assert produce_results(client.received[before:]) == [(errors.NONE, offset) for offset in answered]


async def test_a_duplicate_waits_until_the_follower_has_the_first_copy(warm):
    await add_follower(warm)
    frame, retrying = warm.request(acks=-1), warm.sides[0].clients[3]
    warm.send(2, frame)
    for side in warm.sides:
        side.clients[2].connection.connection_lost(None)
    before = len(retrying.received)
    warm.send(3, frame)
    await replicate(warm, 4)
    assert produce_results(retrying.received[before:]) == []
    await replicate(warm, 5)
    assert produce_results(retrying.received[before:]) == [(errors.NONE, 4)]
    assert warm.sides[0].broker.log().log_end_offset == 5


async def test_only_the_partition_that_waits_for_a_follower_fails(warm):
    client, row = await add_follower(warm), ProduceRequest.TopicProduceData
    batch = records.build_batch([records.Record(0, NOW_MS, b"k", b"v")])
    topics = [row(topic_id=TOPIC_ID, partition_data=[row.PartitionProduceData(index=n, records=batch) for n in (1, 0)])]
    warm.send(2, warm.frame(0, 13, ProduceRequest(acks=1, timeout_ms=10**6, topic_data=topics)))  # starts the segment
    before, first_offset = len(client.received), warm.sides[0].broker.log(1).log_end_offset
    warm.send(2, warm.frame(0, 13, ProduceRequest(acks=-1, timeout_ms=10**6, topic_data=topics)))
    assert len(client.received) == before
    warm.change(leader=2)
    await warm.compare()
    expected = [(errors.NONE, first_offset), (errors.NOT_LEADER_OR_FOLLOWER, 5)]
    assert produce_results(client.received[before:]) == expected


async def test_a_session_learns_of_new_offsets_without_records(warm):
    warm.session = {"session_id": 0, "session_epoch": 0}
    await warm.fetch(is_committed=True)
    warm.append_marker(9, is_end=False)
    await warm.fetch(is_committed=True)
    for partition in warm.partitions():
        partition.delete_records(1)
    await warm.fetch(is_committed=True, fetch_offset=3)


async def test_a_fetch_of_an_aborted_transaction(warm):
    for is_end in (False, True):
        warm.append_marker(9, is_end)
    await warm.fetch(is_committed=True)


async def test_a_fetch_from_the_segment_before(warm):
    await warm.produce()
    for partition in warm.partitions():
        partition.log.roll()
    for _ in range(6):
        await warm.produce()
    await warm.fetch()


async def test_a_request_that_names_a_topic_twice(warm):
    row = ProduceRequest.TopicProduceData
    batch = records.build_batch([records.Record(0, NOW_MS, None, None)])
    topics = [row(topic_id=TOPIC_ID, partition_data=[row.PartitionProduceData(index=n, records=batch)]) for n in (0, 1)]
    for _ in range(2):
        warm.send(2, warm.frame(0, 13, ProduceRequest(acks=1, timeout_ms=1, topic_data=topics)))
        await warm.compare()


async def test_a_fetch_of_deleted_records(warm):
    await warm.produce(count=2)
    for partition in warm.partitions():
        partition.delete_records(4)
    await warm.fetch()


def test_both_give_the_same_responses_and_files():
    totals = shortcut.run(range(SEED, SEED + 12))
    assert len(totals) == 14 and min(totals.values()) > 2, "each kind of request is served, and declined"


@pytest.mark.skipif(sys.platform != "linux", reason="it preloads the sanitizer of GCC")
def test_the_sanitizers_and_the_compiler_find_nothing():
    done = run_sanitized("tests.sim.shortcut", ["--seeds", "12", "--from", str(SEED + 100)])
    assert done.returncode == 0 and done.stdout.startswith("12 seeds are alike")


async def test_the_write_of_the_second_partition_fails(warm):
    """Both sides acknowledge the first partition."""
    row, write = ProduceRequest.TopicProduceData, MemoryFile.pwrite
    batch = records.build_batch([records.Record(0, NOW_MS, None, None)])
    data = [row.PartitionProduceData(index=index, records=batch) for index in (0, 1)]
    frame = warm.frame(
        0, 13, ProduceRequest(acks=1, timeout_ms=1, topic_data=[row(topic_id=TOPIC_ID, partition_data=data)])
    )

    def pwrite(file, data, position):
        if f"/{TOPIC}-1/" in file.path:
            raise OSError(errno.ENOSPC, "the disk is full")
        write(file, data, position)

    for _ in range(2):
        warm.send(2, frame)
    before = len(warm.sides[0].clients[2].received)
    with mock.patch.object(MemoryFile, "pwrite", pwrite):
        warm.send(2, frame)
    for side in warm.sides:
        (topic,) = ProduceResponse.decode(side.clients[2].received[before + 9 :], 13).responses
        assert [each.error_code for each in topic.partition_responses] == [errors.NONE, errors.KAFKA_STORAGE_ERROR]
