"""Compares the native Produce and Fetch code with the Python code, by feeding the same input to a broker with each.

    python -m tests.sim.shortcut --seeds 2000 --from N [--sanitize]

Most requests are ordinary, and some are corrupted, duplicated or truncated. Between requests, segments roll, fetches
wait, followers lag and copy batches, settings and leaders change, transactions begin and end, and the disk fails.
`--sanitize` compiles the C code with AddressSanitizer and UndefinedBehaviorSanitizer.
"""

from __future__ import annotations

import argparse
import asyncio
import ctypes
import errno
import logging
import random
import struct
import sys
import tempfile
from collections import Counter
from contextlib import asynccontextmanager, suppress
from types import SimpleNamespace
from typing import ClassVar
from unittest import mock
from weakref import WeakSet

from compat.harness.counts import at_least_one
from klamm import native
from klamm.kproto import errors, records
from klamm.kproto.errors import KafkaError
from klamm.kproto.formats import metadata_records as m
from klamm.kproto.messages.fetch import FetchRequest, FetchResponse
from klamm.kproto.messages.produce import ProduceRequest
from klamm.log.disk.disk import RealDisk
from klamm.log.disk.memory_disk import MemoryDisk, MemoryFile
from klamm.log.partition import validation
from klamm.server.fetching import large_fetch
from klamm.server.network.connection import Connection
from klamm.server.network.listener import Listener
from klamm.server.replication.coordinator_partition import LocalCoordinatorPartition
from klamm.server.replication.fetched_partition import Data, FetchedPartition
from klamm.server.replication.followed_partition import FollowedPartition
from klamm.system.calls import SYSTEM
from tests.server.replication import replication_harness
from tests.server.replication.replication_harness import TOPIC, TOPIC_ID, LabBroker, ReplicationHarness
from tests.sim.machines.callbacks import raising_callbacks
from tests.sim.sanitizers import run_sanitized

NOW_MS = 1_790_000_000_000
OTHER, OTHER_ID = "n" * 200, b"o" * 16
PARTITIONS = 3
"""The partitions of TOPIC that clients use. The log of one more partition serves as a follower of the first."""
CLIENTS = 5
SETTINGS = {
    "segment.ms": ["2000", "604800000"],
    "index.interval.bytes": ["0", "300", "4096"],
    "segment.index.bytes": ["48", "10485760"],
    "internal.segment.bytes": ["3000", "1048576"],
    "max.message.bytes": ["200", "1048588"],
    "max.decompressed.message.bytes": ["50", "2147483639"],
    "cleanup.policy": ["compact", "delete"],
    "compression.type": ["lz4", "uncompressed", "producer"],
    "message.timestamp.type": ["LogAppendTime", "CreateTime"],
    "message.timestamp.before.max.ms": ["1000", str((1 << 63) - 1)],
    "message.timestamp.after.max.ms": ["1000", str((1 << 63) - 1), "3600000"],
    "flush.messages": ["5", str((1 << 63) - 1)],
    "preallocate": ["true", "false"],
}
"""The last value of each is the default."""


def _with_follower(isr: list[int]) -> dict:
    return {"replicas": [1, 2], "isr": isr, "directories": [bytes(15) + b"\1"] * 2, "leader": 1}


class Client(asyncio.Transport):
    """The transport of a connection, which keeps what the broker sends."""

    def __init__(self, broker: LabBroker, connection_id: int) -> None:
        super().__init__({"peername": ("127.0.0.1", 1)})
        self.received, self.is_closed, self.is_paused, self.unread = b"", False, False, b""
        self.connection = Connection(broker.listener, connection_id)
        self.connection.connection_made(self)

    def send(self, data: bytes) -> None:
        self.unread += data
        while self.unread and not self.is_closed and not self.is_paused:
            buffer = self.connection.get_buffer(-1)
            size = min(len(buffer), len(self.unread))
            buffer[:size], self.unread = self.unread[:size], self.unread[size:]
            del buffer
            self.connection.buffer_updated(size)

    def write(self, data) -> None:
        self.received += data

    def writelines(self, chunks) -> None:
        self.received += b"".join(chunks)

    def close(self) -> None:
        self.is_closed = True

    def is_closing(self) -> bool:
        return self.is_closed

    def pause_reading(self) -> None:
        self.is_paused = True

    def resume_reading(self) -> None:
        self.is_paused = False

    def set_write_buffer_limits(self, high=None, low=None) -> None:
        pass


class Side:
    """One broker with two topics. Its first two clients fetch, the next two produce, and the last one is a follower."""

    python_dirs: ClassVar[WeakSet] = WeakSet()

    def __init__(self, is_native: bool) -> None:
        self.harness, self.is_native, self.clients = ReplicationHarness(), is_native, []
        self.told = []
        self.confirms = True
        """What the transaction coordinator answers."""

    async def start(self, folder: str | None) -> None:
        """Without `folder` the logs are in memory."""
        self.path = folder or "/data"
        with (
            mock.patch.object(Listener, "start", return_value=9092),
            mock.patch.object(replication_harness, "MemoryDisk", RealDisk if folder else MemoryDisk),
        ):
            await self.harness.start(1, dirs=(self.path,))
        self.broker = self.harness[1]
        broker = self.broker.broker
        broker.kafka_clock = broker.runtime.kafka_clock = SimpleNamespace(time_ms=lambda: NOW_MS)
        broker.verification.confirms_here = lambda *_: self.confirms
        self.broker.listener.is_turn_over = lambda: False
        self.harness.create([1], partitions=PARTITIONS + 1)
        partition = m.PartitionRecord(
            partition_id=0, topic_id=OTHER_ID, replicas=[1], isr=[1], removing_replicas=[], adding_replicas=[],
            leader=1, leader_epoch=0, partition_epoch=0, directories=[bytes(15) + b"\1"],
        )  # fmt: skip
        self.harness.publish(m.TopicRecord(name=OTHER, topic_id=OTHER_ID), partition)
        if not self.is_native:
            self.python_dirs.add(self.broker.log().log_dir)
        for _ in range(CLIENTS):
            self.clients.append(Client(self.broker, len(self.clients) + 1))

    def send(self, at: int, data: bytes) -> None:
        native.IS_ON = self.is_native
        try:
            self.clients[at].send(data)
        finally:
            native.IS_ON = True

    def state(self) -> dict:
        state = {
            at: (each.received[-300:], hash(each.received), each.is_closed, len(each.unread))
            for at, each in enumerate(self.clients)
        }
        state["told"] = self.told
        sessions = self.broker.broker.fetch_sessions._sessions.values()
        state["changed"] = [list(each.changed) for each in sessions if each.replica_id >= 0]
        state["requests"] = {key: count.requests for key, count in self.broker.broker.request_counts.by_key.items()}
        for partition in self.broker.replicas:
            log, segment = partition.log, partition.log.active_segment
            if log.is_offline:  # Python has counted the batch whose write failed
                continue
            state[partition.topic[0], partition.index] = (
                (partition.append_count, partition.failed_append_count, partition.bytes_in, len(partition.waiters)),
                (partition.fetch_count, partition.bytes_out),
                (log.next_offset, log.log_end_offset, log.high_watermark, log.last_stable_offset, log.synced_offset),
                (log.producers.producers, log.producers.map_end_offset, log.producers.high_watermark),
                (list(log.producers.verifications), log.producers.first_unstable_offset),
                (segment.base_offset, segment.size, segment.written_size, segment.bytes_since_index_entry),
                (segment.max_timestamp, segment.max_timestamp_offset, segment.is_index_full),
            )
        return state

    def files(self, below: str = "") -> dict[str, bytes]:
        disk, found = self.broker.disk, {}
        for name in disk.list_directory(self.path + below):
            inner, path = f"{below}/{name}", f"{self.path}{below}/{name}"
            found |= self.files(inner) if disk.is_directory(path) else {inner: disk.read(path)}
        return found


class Consumer:
    """What a consumer remembers."""

    def __init__(self, chance: random.Random, side: Side) -> None:
        self.log_start_offset = lambda *partition: getattr(side.broker.log_dirs.get(*partition), "log_start_offset", 0)
        self.version, self.isolation_level = chance.randrange(4, 19), chance.randrange(2)
        partitions = [(TOPIC, TOPIC_ID, index) for index in range(PARTITIONS)] + [(OTHER, OTHER_ID, 0)]
        self.offsets = dict.fromkeys(chance.sample(partitions, chance.choice([1, 2, 4])), 0)
        self.sent: dict[tuple[str, int], int] = {}
        self.session_id, self.epoch = 0, chance.choice([0, -1]) if self.version >= 7 else -1
        self._read = 0

    def read(self, received: bytes) -> None:
        """The last response, if there is a new one."""
        if data := received[self._read + (9 if self.version >= 12 else 8) :]:
            self._read, response = len(received), FetchResponse.decode(data, self.version)
            if self.epoch >= 0:
                self.session_id, self.epoch = response.session_id, self.epoch + 1 if response.session_id else 0
            for topic in response.responses:
                for row in topic.partitions:
                    for key in self.offsets:
                        if key[2] == row.partition_index and (key[0] == topic.topic or key[1] == topic.topic_id):
                            ends = [batch.next_offset for batch in records.batches(row.records or b"")]
                            if row.error_code == errors.OFFSET_OUT_OF_RANGE:
                                ends = [self.log_start_offset(key[0], key[2])]
                            self.offsets[key] = max([self.offsets[key], row.log_start_offset, *ends])


class Run:
    def __init__(self, seed: int) -> None:
        self.random = random.Random(seed)
        self.sides = Side(is_native=True), Side(is_native=False)
        self.versions = [self.random.randrange(3, 14) for _ in range(4)]
        self.follower_version = self.random.randrange(12, 19)
        self.consumers = [Consumer(self.random, side) for side in self.sides]
        self.oddness = self.random.choice([0.003, 0.02, 0.05])
        self.sent: list[bytes] = []
        self.sequences: dict[tuple, int] = {}
        self.transactional: int | None = None
        """The producer id of the transactional request that is being built."""

    def usually(self, usual, *others):
        return self.random.choice(others) if self.random.random() < self.oddness else usual

    def batch(self, topic: bytes, index: int) -> bytes:
        pick, usually = self.random.choice, self.usually
        count, size = pick([1, 1, 1, 2, 9]), usually(pick([0, 5, 100]), 3000, 20_000, 140_000)
        time_ms = NOW_MS + usually(self.random.randrange(-9, 900), 1000, 1001, 3000, -1001, 3_600_001, -NOW_MS - 1)
        key = usually(b"k", None)
        rows = [records.Record(n, time_ms - n % 2 * (time_ms > 0), key, b"v" * size) for n in range(count)]
        producer = usually(self.transactional or pick([-1, 7, 8]), -1, 8, 9, 10)
        more = {}
        if producer >= 0:
            known = self.sides[1].broker.log_dirs.get(TOPIC if topic == TOPIC_ID else OTHER, index)
            entry = known and known.producers.producers.get(producer)
            epoch, last = (entry.producer_epoch, entry.last_sequence) if entry else (0, pick([-1, 0x7FFFFFFA]))
            epoch = max(0, epoch)  # a damaged batch can leave epoch -1, which `build_batch` refuses
            if producer >= 9 and entry and entry.current_txn_first_offset < 0 and not self.random.randrange(4):
                epoch, last = epoch + 1, -1
            if producer >= 9 and known and not self.random.randrange(6):
                self.verify(known, producer, usually(epoch, epoch + 1), usually(last + 1, 0) & 0x7FFFFFFF)
            last = self.sequences.get((topic, index, producer), last)
            sequence = usually(last + 1, 0, last, last + 2) & 0x7FFFFFFF
            self.sequences[topic, index, producer] = sequence + count - 1
            more = {"producer_id": producer, "producer_epoch": usually(epoch, 0, epoch + 1), "base_sequence": sequence}
            more["transactional"] = usually(producer >= 9, False, True)
        codec = pick([0, 0, 0, 1, 2, 3, 3, 4])
        batch = records.build_batch(rows, compression=codec, max_timestamp=usually(None, -1, time_ms + 1), **more)
        if usually(False, True):
            batch = bytearray(self.damaged(batch, pick([records.HEADER_SIZE, len(batch)])))
            if len(batch) >= records.HEADER_SIZE and pick([True, True, False]):
                batch[17:21] = records.crc32c(batch[21:]).to_bytes(4)
        return usually(bytes(batch), None, b"", bytes(batch) * 2)

    def verify(self, log, producer: int, epoch: int, sequence: int) -> None:
        """Confirm a transaction's partition, as its coordinator would. Producer 10 uses transaction version 2."""
        for side in self.sides:
            producers = side.broker.log_dirs.get(log.topic, log.partition).producers
            if state := producers.begin_verification(producer, epoch, sequence, NOW_MS, begins_at_zero=producer == 10):
                state.verified_epoch = epoch

    def damaged(self, data: bytes, within: int) -> bytes:
        at = self.random.randrange(within)
        byte = self.random.choice([0, 1, 127, 128, 255, data[at] ^ 1 << self.random.randrange(8)])
        changed = data[:at] + bytes([byte])
        return self.random.choice([changed + data[at + 1 :]] * 5 + [changed + data[at:], data[:at], data + b"\0"])

    def request(self, version: int) -> bytes:
        usually, row = self.usually, ProduceRequest.TopicProduceData
        self.transactional = self.random.choice([None, None, None, 9, 10])
        topics = []
        for name, topic_id, count in self.random.choice([[(TOPIC, TOPIC_ID, PARTITIONS)]] * 3 + [
            [(OTHER, OTHER_ID, 1), (TOPIC, TOPIC_ID, PARTITIONS)]
        ]):  # fmt: skip
            indexes = self.random.sample(range(count), self.random.choice([1, 1, count]))
            data = [
                row.PartitionProduceData(index=index, records=self.batch(topic_id, index))
                for index in usually(indexes, indexes * 2, [*indexes, 9], [])
            ]
            named = {"topic_id": topic_id} if version >= 13 else {"name": usually(name, "none", "ß")}
            topics.append(row(partition_data=data, **named))
        if usually(False, True):
            topics.append(
                row(name=topics[0].name, topic_id=topics[0].topic_id, partition_data=topics[-1].partition_data)
            )
        acks = usually(self.random.choice([-1, -1, 1, 1, 0]), 2, -2)
        transactional_id = usually(self.transactional and "x", None, "x", "", "ß")
        request = ProduceRequest(transactional_id=transactional_id, acks=acks, timeout_ms=10**6, topic_data=topics)
        return self.frame(0, version, request, usually(b"me", b"", b"my"))

    def frame(self, key: int, version: int, request, client_id: bytes = b"me") -> bytes:
        data = struct.pack(">hhih", key, version, self.random.randrange(-9, 1 << 31), len(client_id)) + client_id
        data += b"\0" * request.__schema__.is_flexible(version) + request.encode(version)
        if key == 0 and self.usually(False, True):
            data = data[:2] + self.damaged(data[2:], self.random.choice([min(40, len(data) - 2), len(data) - 2]))
        return struct.pack(">i", len(data)) + data

    def produce(self) -> None:
        at = self.random.choice([2, 3])
        self.sequences.clear()
        self.sides[0].confirms = self.sides[1].confirms = bool(self.random.randrange(10))
        self.versions[at] = self.usually(self.versions[at], 3, 8, 9, 13)
        data = b"".join(self.request(self.versions[at]) for _ in range(self.random.choice([1, 1, 3])))
        data = self.usually(data, *self.sent[-4:] or [data])
        self.sent.append(data)
        cut = self.random.choice([0, 0, self.random.randrange(len(data))])
        self.send(at, data[:cut], data[cut:])

    def fetch(self) -> None:
        """One of the two consumers continues where its last response has ended, unless it still waits for that."""
        at, usually = self.random.randrange(2), self.usually
        client, consumer = self.sides[0].clients[at], self.consumers[at]
        if client.connection.waiting_apis or client.is_closed:
            return
        consumer.read(client.received)
        row, topics = FetchRequest.FetchTopic, []
        for (name, topic_id, index), offset in consumer.offsets.items():
            if consumer.epoch <= 0 or offset != consumer.sent.get((name, index)) or usually(False, True):
                consumer.sent[name, index] = offset
                asked = row.FetchPartition(
                    partition=usually(index, 9),
                    fetch_offset=usually(offset, 0, offset + 1, offset - 1, -1),
                    partition_max_bytes=usually(1 << 20, 0, 100, -1),
                    current_leader_epoch=usually(-1, 0, 1) if consumer.version >= 9 else -1,
                    last_fetched_epoch=usually(-1, 0) if consumer.version >= 12 else -1,
                )
                named = {"topic_id": topic_id} if consumer.version >= 13 else {"topic": name}
                topics.append(row(partitions=[asked], **named))
        request = FetchRequest(
            max_wait_ms=self.random.choice([10**6, 10**6, 0]),
            min_bytes=usually(1, 0, 200),
            max_bytes=usually(1 << 20, 0, 150, 400),
            isolation_level=consumer.isolation_level,
            session_id=consumer.session_id,
            session_epoch=consumer.epoch,
            topics=topics,
        )
        self.send(at, self.frame(1, consumer.version, request))

    def configure(self) -> None:
        name = self.random.choice(list(SETTINGS))
        changes = {each: values[-1] for each, values in SETTINGS.items() if self.random.randrange(2)}
        changes[name] = self.random.choice(SETTINGS[name])
        rows = [m.ConfigRecord(resource_type=2, resource_name=TOPIC, name=n, value=v) for n, v in changes.items()]
        for side in self.sides:
            side.harness.publish(*rows)

    def change_leader(self) -> None:
        index = self.random.randrange(PARTITIONS)
        changes = self.random.choice([
            [{"leader": -1}], [{"leader": -1}, {"leader": 1}], [{"leader": 1}],
            [_with_follower([1])], [_with_follower([1, 2])],
        ])  # fmt: skip
        for side in self.sides:
            for change in changes:
                side.harness.change(index, **change)

    def follow(self) -> None:
        """Fetch as broker 2, which acknowledges the records before its offset. It usually continues its session."""
        client, usually, version = self.sides[0].clients[4], self.usually, self.follower_version
        if client.connection.waiting_apis:
            return
        broker, row, asked = self.sides[1].broker, FetchRequest.FetchTopic, []
        for partition in broker.replicas:
            if partition.replication is not None and usually(True, False):
                log, epoch = partition.log, partition.leader_epoch
                offset = self.random.choice([log.high_watermark, log.log_end_offset, log.log_end_offset])
                asked.append(
                    row.FetchPartition(
                        partition=partition.index,
                        fetch_offset=usually(offset, 0, offset - 1, offset + 1),
                        partition_max_bytes=usually(1 << 20, 0, 200),
                        current_leader_epoch=usually(epoch, -1, epoch - 1, epoch + 1),
                        last_fetched_epoch=usually(epoch, -1, epoch - 1, epoch + 1),
                    )
                )
        sessions = [each for each in broker.broker.fetch_sessions._sessions.values() if each.replica_id == 2]
        session_id, epoch = (sessions[0].id, usually(sessions[0].epoch, 0, -1)) if sessions else (0, 0)
        request = FetchRequest(
            max_wait_ms=self.random.choice([10**6, 0]), min_bytes=usually(1, 0, 99), max_bytes=usually(1 << 20, 0, 99),
            session_id=session_id, session_epoch=epoch, topics=[row(topic=TOPIC, topic_id=TOPIC_ID, partitions=asked)],
            **({"replica_state": FetchRequest.ReplicaState(replica_id=2)} if version >= 15 else {"replica_id": 2}),
        )  # fmt: skip
        self.send(4, self.frame(1, version, request))

    def copy(self) -> None:
        """Append the first partition's next batches to the last one's log, as a follower does, or truncate it."""
        source, target = (self.sides[1].broker.log_dirs.get(TOPIC, index) for index in (0, PARTITIONS))
        if source is None or target is None:  # the disk has failed
            return
        if not self.random.randrange(6) and target.log_end_offset:
            offset = max(0, target.log_end_offset - self.random.randrange(1, 9))
            for side in self.sides:
                with suppress(KafkaError):
                    side.broker.log(PARTITIONS).truncate_to(offset)
        offset = max(source.log_start_offset, target.next_offset + self.usually(0, -1, 3))
        try:
            size = self.random.choice([0, 400, 1 << 20])
            batches = bytes(source.read(offset, size, max_offset=source.log_end_offset, copied=True).data)
        except KafkaError:
            return
        if not batches:
            return
        if self.usually(False, True):
            batches = self.damaged(batches, self.random.choice([records.ATTRIBUTES_AT, len(batches)])) or batches
        self.append_fetched(batches, self.usually(1 << 20, 0, 1))

    def append_fetched(self, batches: bytes, epoch: int) -> None:
        for side in self.sides:
            log = side.broker.log(PARTITIONS)
            fetched = FetchedPartition(FollowedPartition(TOPIC, TOPIC_ID, PARTITIONS, log, 2, epoch, side.told.append))
            fetched.sent = fetched.position
            try:
                with mock.patch.object(native, "IS_ON", side.is_native):
                    fetched.append(Data(records=batches))
            except KafkaError as error:
                side.told.append(error.code)

    def use_transaction(self) -> None:
        """Append a coordinator's transactional batch or a marker, for a producer that may be one of the clients."""
        pick, usually = self.random.choice, self.usually
        index, producer, is_end = self.random.randrange(PARTITIONS), pick([8, 9, 9, 10, 10]), self.random.randrange(4)
        log = self.sides[1].broker.log_dirs.get(TOPIC, index)
        entry = log and log.producers.producers.get(producer)
        epoch = max(0, (entry.producer_epoch if entry else 0) + pick([0, 0, 0, 1, 1, -1]))
        coordinator_epoch = max(0, (entry.coordinator_epoch if entry else 0) + pick([0, 0, 0, 1, -1]))
        if log and self.random.randrange(4) > bool(is_end):
            self.verify(log, producer, epoch + pick([0, 0, 1]), pick([-1, 0]))
        marker = records.control_key(pick([0, 1, 1, 1])), usually(bytes(2), b"\0\1") + coordinator_epoch.to_bytes(4)
        batch = records.build_batch(
            [records.Record(0, NOW_MS, *(marker if is_end else (b"k", b"v")))],
            producer_id=producer, producer_epoch=epoch, base_sequence=-1 if is_end else 0,
            transactional=True, control=bool(is_end),
        )  # fmt: skip
        for side in self.sides:
            try:
                with mock.patch.object(native, "IS_ON", side.is_native):
                    partition = side.broker.replicas.get(TOPIC, index)
                    side.told.append(
                        partition.append(memoryview(bytearray(batch)), NOW_MS, 1, validation.COORDINATOR)[:4]
                    )
            except KafkaError as error:
                side.told.append(error.code)
            side.broker.replicas.read_done()

    def append_own(self) -> None:
        """As a coordinator does, which also gets each new high watermark."""
        index, count = self.random.randrange(PARTITIONS), self.random.randrange(1, 4)
        batch = records.build_batch([records.Record(n, NOW_MS, b"k", b"own") for n in range(count)])
        for side in self.sides:
            with suppress(KafkaError), mock.patch.object(native, "IS_ON", side.is_native):
                own = LocalCoordinatorPartition(side.broker.replicas.get(TOPIC, index), side.broker.broker.kafka_clock)
                own.on_high_watermark(side.told.append)
                side.told.append(own.append(batch))
            side.broker.replicas.read_done()

    def delete_records(self) -> None:
        index = self.random.randrange(PARTITIONS)
        for side in self.sides:
            with suppress(KafkaError):
                side.broker.replicas.get(TOPIC, index).delete_records(-1)

    def fail_disk(self) -> None:
        method, request = self.random.choice([("pwrite", self.produce), ("pwrite", self.copy), ("pread", self.fetch)])
        with mock.patch.object(MemoryFile, method, side_effect=OSError(errno.EIO, "the disk has failed")):
            request()

    @asynccontextmanager
    async def started(self, folder: str | None = None):
        """At its end the files are compared."""
        for side in self.sides:
            await side.start(folder and f"{folder}/{side.is_native}")
        try:
            yield self
        finally:
            for side in reversed(self.sides):
                await side.harness.stop()
        ours, theirs = (side.files() for side in self.sides)
        assert ours == theirs, [name for name in ours | theirs if ours.get(name) != theirs.get(name)]

    def send(self, at: int, *parts: bytes) -> None:
        """Each part is a read event. A producer whose connection is closed gets a new one."""
        for side in self.sides:
            if side.clients[at].is_closed:
                side.clients.append(side.clients[at])
                side.clients[at] = Client(side.broker, len(side.clients) + 1)
            for part in parts:
                side.send(at, part)

    async def compare(self, *what) -> None:
        """Once the brokers have done what they can."""
        for _ in range(100):
            await asyncio.sleep(0)
            for side in self.sides:
                for at in range(CLIENTS):
                    side.send(at, b"")
            is_paused = any(
                each.is_paused and not each.is_closed for side in self.sides for each in side.clients[:CLIENTS]
            )
            if not is_paused and all(side.broker.broker.runtime.steps.is_idle for side in self.sides):
                break
        ours, theirs = (side.state() for side in self.sides)
        different = {key: (ours.get(key), theirs.get(key)) for key in ours | theirs if ours.get(key) != theirs.get(key)}
        assert not different, (*what, different)

    async def run(self, steps: int, folder: str | None) -> None:
        kinds = {self.produce: 40, self.fetch: 50, self.append_own: 3, self.configure: 2, self.use_transaction: 12}
        kinds |= {self.follow: 40, self.copy: 20, self.change_leader: 0.7, self.delete_records: 0.5}
        async with self.started(folder):
            for index in self.random.sample(range(PARTITIONS), self.random.choice([0, 0, 1, PARTITIONS])):
                for side in self.sides:
                    side.harness.change(index, **_with_follower([1, 2]))
            for step in range(steps):
                (kind,) = self.random.choices(list(kinds), list(kinds.values()))
                if step == steps - 3 and not self.random.randrange(4):
                    kind = self.fail_disk
                kind()
                await self.compare(step, kind.__name__)


def run(seeds: range, steps: int = 250) -> Counter:
    """Returns how many requests native code has served and declined. Raises AssertionError."""
    totals, serve, fetch = Counter(), native.c.serve_produce, native.c.fetch_small
    append, append_fetched = native.c.append, native.c.append_fetched

    def counted(shortcut, data: memoryview, size: int, out: list) -> int:
        """With a copy that has no byte to spare, so that a sanitizer notices each read beyond it."""
        before, copy = shortcut.header.count.requests, (ctypes.c_char * size).from_buffer_copy(data)
        wait, confirms = mock.Mock(wraps=shortcut.wait), mock.Mock(wraps=shortcut.confirms)
        with mock.patch.multiple(type(shortcut), wait=wait, confirms=confirms):
            served = serve(shortcut, copy, size, out)
        totals.update({"waiting for followers": wait.call_count, "transactions begun": confirms.call_count})
        data[:size] = bytes(copy)
        totals.update(served=shortcut.header.count.requests - before, declined=0 <= served < size)
        return served

    def counted_fetch(*arguments) -> bytes | None:
        response = fetch(*arguments)
        kind = "followers' fetches" if arguments[3] == 2 else "fetches"
        totals[f"{kind} {'declined' if response is None else 'served' if response else 'waiting'}"] += 1
        return response

    def counted_append(partition, batch: memoryview, *arguments):
        if partition.log.log_dir in Side.python_dirs:  # Python's side also appends between read events
            return None
        copy = (ctypes.c_char * len(batch)).from_buffer_copy(batch)
        if (appended := append(partition, copy, *arguments)) is not None:
            kinds = {records.TRANSACTIONAL: "transactional batches", records.TRANSACTIONAL | records.CONTROL: "markers"}
            totals[kinds.get(batch[records.ATTRIBUTES_AT + 1] & ~records.COMPRESSION_MASK, "other batches")] += 1
        return appended

    def counted_copy(log, batches: bytes, *arguments) -> bool:
        is_appended = append_fetched(log, (ctypes.c_char * len(batches)).from_buffer_copy(batches), *arguments)
        totals["copies appended" if is_appended else "copies declined"] += 1
        return is_appended

    counters = {
        "append_fetched": counted_copy,
        "serve_produce": counted,
        "fetch_small": counted_fetch,
        "append": counted_append,
    }
    with mock.patch.multiple(native.c, **counters), raising_callbacks():
        for seed in seeds:
            try:
                asyncio.run(_run(seed, steps))
            except AssertionError as error:
                raise AssertionError(f"seed {seed}: {str(error)[:3000]}") from None
    return totals


async def _run(seed: int, steps: int) -> None:
    partitions_at_once = 1 if seed % 2 else large_fetch.LARGE  # with 1, most fetches are served in steps
    with (
        tempfile.TemporaryDirectory() as folder,
        mock.patch.object(SYSTEM, "sync_file"),
        mock.patch.object(large_fetch, "LARGE", partitions_at_once),
    ):
        await Run(seed).run(steps, None if seed % 3 else folder)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("--seeds", type=at_least_one, default=100)
    parser.add_argument("--from", dest="first", type=int, default=0)
    parser.add_argument("--sanitize", action="store_true")
    options = parser.parse_args()
    if options.sanitize:
        done = run_sanitized("tests.sim.shortcut", ["--seeds", str(options.seeds), "--from", str(options.first)])
        print(done.stdout, end="")
        return done.returncode
    assert native.IS_ON, "klamm has no native part"
    logging.disable(logging.CRITICAL)
    totals = run(range(options.first, options.first + options.seeds))
    print(f"{options.seeds} seeds are alike; native code: {dict(totals)}")
    return 0


if __name__ == "__main__":
    sys.exit(main())
