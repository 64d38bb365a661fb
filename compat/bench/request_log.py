"""`python -m compat.bench.request_log` measures what the request log costs a `Cluster`. Linux only.

Two clusters run in child processes, and one of them has its log removed. A raw client sends the same requests to both
in alternating rounds. The result is the CPU time of each cluster's process per request, and the memory of both after a
million requests. The exit status is 1 if the log costs more than 15 %, or if its memory exceeds its limit.
"""

from __future__ import annotations

import argparse
import os
import socket
import statistics
import struct
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from itertools import count
from typing import Any, Final

from compat.bench.first_record import until_served
from compat.bench.measure import cpu_s, memory
from klamm.client.wire_client import WireClient
from klamm.kproto.messages.create_topics import CreateTopicsRequest
from klamm.kproto.messages.delete_topics import DeleteTopicsRequest
from klamm.kproto.messages.fetch import FetchRequest
from klamm.kproto.messages.find_coordinator import FindCoordinatorRequest
from klamm.kproto.messages.offset_commit import OffsetCommitRequest
from klamm.kproto.messages.produce import ProduceRequest
from klamm.kproto.records import Record, build_batch
from klamm.kproto.schema import Message
from klamm.server.network.request_log import RING_BYTES
from klamm.system.addresses import split_address
from klamm.tuples import NamedTuple

EXTRA_CPU_MAX: Final = 0.15
_PROGRAM: Final = """
import sys
from klamm.server.network.request_log import BrokerRecorder
from klamm.testing import Cluster

if sys.argv[1] == "without":
    BrokerRecorder.attach = lambda self, broker: None
with Cluster(process=False, data_dir=sys.argv[2] or None) as cluster:
    print(cluster.bootstrap_servers, flush=True)
    for _ in sys.stdin:
        log = cluster.requests("Produce", since=2**62)
        print(log.dropped, flush=True)
"""
_ROUNDS: Final = 10
_PRODUCE, _FETCH, _COMMIT = 9, 12, 8
"""The API versions. All are flexible."""


class Side:
    """A cluster in a child process, with a raw connection to it."""

    def __init__(self, process: subprocess.Popen[str], stack: ExitStack) -> None:
        assert process.stdout is not None
        self.process, address = process, process.stdout.readline().strip()
        self.client = stack.enter_context(WireClient(address))
        self._socket = stack.enter_context(socket.create_connection(split_address(address), 30))
        self._socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self._responses = stack.enter_context(self._socket.makefile("rb"))
        self._numbers = count()

    @contextmanager
    def topic(self, is_native: bool = True) -> Iterator[str]:
        name = f"bench-{next(self._numbers):04}"
        row = CreateTopicsRequest.CreatableTopic(
            name=name, num_partitions=1, replication_factor=1, assignments=[], configs=[]
        )
        if not is_native:  # native code declines such a topic
            row.configs = [row.CreatableTopicConfig(name="message.timestamp.type", value="LogAppendTime")]
        until_served(self.client, CreateTopicsRequest(topics=[row], timeout_ms=10_000), 5, lambda r: r.topics[0])
        until_served(self.client, _produce(name, 1, 100), _PRODUCE, lambda r: r.responses[0].partition_responses[0])
        yield name
        deletion = DeleteTopicsRequest(topic_names=[name], timeout_ms=10_000)
        until_served(self.client, deletion, 5, lambda response: response.responses[0])

    def exchange(self, frame: bytes, requests: int, depth: int = 1) -> int:
        """Send a frame `requests` times, `depth` at a time. Return the size of the last response."""
        data, size = frame * depth, 0
        for _ in range(requests // depth):
            self._socket.sendall(data)
            for _ in range(depth):
                size = len(self._responses.read(int.from_bytes(self._responses.read(4))))
        return size

    def dropped(self) -> int:
        """Return the number of Produce requests that the log has evicted."""
        assert self.process.stdout is not None
        print(file=self.process.stdin, flush=True)
        return int(self.process.stdout.readline())


@contextmanager
def started(kind: str, data_dir: str = "") -> Iterator[Side]:
    command, pipe = [sys.executable, "-c", _PROGRAM, kind, data_dir], subprocess.PIPE
    with subprocess.Popen(command, stdin=pipe, stdout=pipe, text=True) as process, ExitStack() as stack:
        yield Side(process, stack)


def _frame(request: Message, version: int) -> bytes:
    data = struct.pack(">hhih", request.__schema__.key, version, 1, 5) + b"bench\0" + request.encode(version)
    return len(data).to_bytes(4) + data


def _produce(topic: str, records: int, size: int) -> ProduceRequest:
    batch = build_batch([Record(index, time.time_ns() // 10**6, None, bytes(size)) for index in range(records)])
    row = ProduceRequest.TopicProduceData
    rows = [row(name=topic, partition_data=[row.PartitionProduceData(index=0, records=batch)])]
    return ProduceRequest(acks=-1, timeout_ms=10_000, topic_data=rows)


def produce(records: int, size: int) -> Callable[[Side, str], bytes]:
    return lambda side, topic: _frame(_produce(topic, records, size), _PRODUCE)


def fetch(batches: int) -> Callable[[Side, str], bytes]:
    """Fetch the topic's first record, and `batches` more batches of 16 KB."""

    def prepare(side: Side, topic: str) -> bytes:
        side.exchange(produce(16, 1000)(side, topic), batches)
        row = FetchRequest.FetchTopic.FetchPartition(partition=0, fetch_offset=1, partition_max_bytes=1 << 20)
        topics = [FetchRequest.FetchTopic(topic=topic, partitions=[row])]
        request = FetchRequest(max_wait_ms=0, min_bytes=1, topics=topics)
        if not batches:  # as a consumer that has caught up, which native code serves
            row.fetch_offset = 0
            side.exchange(_frame(request, _FETCH), 1)
            side.exchange(produce(1, 100)(side, topic), 1)
            row.fetch_offset = 1
        if side.exchange(_frame(request, _FETCH), 1) < 200 + 16_000 * batches:
            raise RuntimeError("the fetch returns too few records")
        return _frame(request, _FETCH)

    return prepare


def commit(side: Side, topic: str) -> bytes:
    until_served(side.client, FindCoordinatorRequest(key="bench"), 3)
    row: Any = OffsetCommitRequest.OffsetCommitRequestTopic
    rows = [row(name=topic, partitions=[row.OffsetCommitRequestPartition(partition_index=0, committed_offset=1)])]
    request = OffsetCommitRequest(group_id="bench", generation_id_or_member_epoch=-1, member_id="", topics=rows)
    until_served(side.client, request, _COMMIT, lambda response: response.topics[0].partitions[0])
    return _frame(request, _COMMIT)


class Workload(NamedTuple):
    """`prepare(side, topic)` returns the frame that a round sends `requests` times, `depth` at a time."""

    name: str
    prepare: Callable[[Side, str], bytes]
    requests: int
    depth: int = 1
    is_native: bool = True


WORKLOADS: Final = (
    Workload("Produce, 100 B", produce(1, 100), 400),
    Workload("Produce, 100 B, 5 in flight", produce(1, 100), 1000, 5),
    Workload("Produce, 100 B, 100 in flight", produce(1, 100), 3000, 100),
    Workload("Produce, 16 KB", produce(16, 1000), 200),
    Workload("Produce, 100 B, Python path", produce(1, 100), 200, is_native=False),
    Workload("Produce, 16 KB, Python path", produce(16, 1000), 100, is_native=False),
    Workload("Produce, 1 MB", produce(1000, 1000), 8),
    Workload("Fetch, 100 B", fetch(0), 400),
    Workload("Fetch, 48 KB", fetch(3), 200),
    Workload("Fetch, 1 MB", fetch(62), 30),
    Workload("OffsetCommit", commit, 200),
)


def _cpu_us(side: Side, frame: bytes, workload: Workload) -> float:
    before_s = cpu_s(side.process.pid)
    side.exchange(frame, workload.requests, workload.depth)
    return 1e6 * (cpu_s(side.process.pid) - before_s) / workload.requests


def _medians(plain: Side, logging: Side, workload: Workload) -> tuple[float, float]:
    """Return the CPU time per request without and with the log."""
    used: dict[Side, list[float]] = {plain: [], logging: []}
    with plain.topic(workload.is_native) as one, logging.topic(workload.is_native) as other:
        frames = [(plain, workload.prepare(plain, one)), (logging, workload.prepare(logging, other))]
        for _ in range(_ROUNDS):
            frames.reverse()
            for side, frame in frames:
                used[side].append(_cpu_us(side, frame, workload))
    return statistics.median(used[plain][1:]), statistics.median(used[logging][1:])


def compare_cpu(workloads: list[Workload], starts: int) -> bool:
    """Print the medians of each workload. Return whether all are within the limit."""
    print(f"{'CPU per request':32}{'without':>12}{'with the log':>14}{'more':>9}")
    pairs: dict[Workload, list[tuple[float, float]]] = {workload: [] for workload in workloads}
    for _ in range(starts):  # the same code can be 20 % slower in one process than in another
        with started("without") as plain, started("with") as logging:
            for workload in workloads:
                pairs[workload].append(_medians(plain, logging, workload))
    extras = []
    for workload, measured in pairs.items():
        without, with_log = map(statistics.median, zip(*measured, strict=True))
        extras.append(statistics.median(after / before - 1 for before, after in measured))
        print(f"{workload.name:32}{without:9.2f} µs{with_log:11.2f} µs{100 * extras[-1]:7.1f} %")
    return max(extras) <= EXTRA_CPU_MAX


def _memory_mb(kind: str, requests: int) -> list[float]:
    """Return the growth of a cluster's memory after each half of the requests. Its records are in files."""
    with tempfile.TemporaryDirectory() as data_dir, started(kind, data_dir) as side, side.topic() as topic:
        small, commits = produce(1, 100)(side, topic), commit(side, topic)
        with side.topic() as other:
            fetches, sizes = fetch(0)(side, other), []
            before_mb = memory(side.process.pid).anonymous_mb
            for _ in range(2):
                side.exchange(small, requests * 45 // 100, 10)
                side.exchange(fetches, requests * 25 // 1000, 10)
                side.exchange(commits, requests * 25 // 1000, 10)
                sizes.append(memory(side.process.pid).anonymous_mb - before_mb)
        if kind == "with" and not side.dropped():
            raise RuntimeError("the requests have not filled the log")
    return sizes


def compare_memory(requests: int) -> bool:
    """Print the memory growth with and without the log. Return whether the difference is within the limit."""
    without, with_log = _memory_mb("without", requests), _memory_mb("with", requests)
    print(f"\n{'Memory growth':32}{'without':>12}{'with the log':>14}")
    for done, before, after in zip((requests // 2, requests), without, with_log, strict=True):
        print(f"{f'after {done:,} requests':32}{before:9.1f} MB{after:11.1f} MB")
    return with_log[-1] - without[-1] <= 1.25 * 3 * RING_BYTES / 1e6  # the allocator needs some more


def main() -> int:
    parser = argparse.ArgumentParser(prog="python -m compat.bench.request_log", description=__doc__)
    parser.add_argument("--starts", type=int, default=21, help="the pairs of clusters for the CPU test; 0 skips it")
    parser.add_argument("--only", default="", help="run only the workloads whose name contains this text")
    parser.add_argument("--requests", type=int, default=1_000_000, help="the requests for the memory test; 0 skips it")
    arguments = parser.parse_args()
    if not (workloads := [each for each in WORKLOADS if arguments.only in each.name]):
        parser.error(f"--only matches none of: {'; '.join(each.name for each in WORKLOADS)}")
    # Waking another core adds CPU time to each request. It varies a lot, and would hide a part of the log's cost.
    os.sched_setaffinity(0, {max(os.sched_getaffinity(0))})
    is_cheap = arguments.starts <= 0 or compare_cpu(workloads, arguments.starts)
    is_bounded = arguments.requests <= 0 or compare_memory(arguments.requests)
    return int(not (is_cheap and is_bounded))


if __name__ == "__main__":
    sys.exit(main())
