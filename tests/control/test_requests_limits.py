"""The request log's memory and CPU limits, and its native code. `compat/bench/request_log.py` measures the times."""

import asyncio
import ctypes
import mmap
import random
import sys
import tracemalloc
from contextlib import nullcontext

import pytest

from klamm import native
from klamm.control.requests import listing
from klamm.control.requests.collecting import NodeLog
from klamm.kproto.apis import APIS
from klamm.kproto.messages.describe_groups import DescribeGroupsRequest
from klamm.kproto.messages.list_groups import ListGroupsRequest
from klamm.kproto.records import Record, build_batch
from klamm.server.network import frame_outline, request_log
from klamm.server.network.connection import Connection
from klamm.server.network.request_log import RING_BYTES, BrokerRecorder, ConnectionLog, RequestRecorder
from klamm.testing import Cluster
from tests.control.request_log import ask, connect, exchange, frame, produce, written
from tests.counting import Meter
from tests.server import read_events
from tests.server.hot_requests import Scenarios
from tests.server.network.produce_costs import bytecodes

only_native = pytest.mark.skipif(not native.IS_ON, reason="it tests the native code")


def entries(recorder):
    return [each for ring in recorder.rings for block in ring.blocks for each in block.entries]


@pytest.mark.parametrize("process", [False, True])
def test_a_flood_evicts_only_its_own_kind_and_is_counted(process):
    def total(cluster, api):
        log = cluster.requests(api, client_id="app", complete=False)
        return len(log), log.dropped

    big = frame(DescribeGroupsRequest(groups=["g" * 30_000] * 2), 5)
    with Cluster(topics=["t"], process=process) as cluster:
        exchange(cluster, [frame(produce(), 9)], [1])
        for run in (1, 2):  # a child process starts a new log, which is then merged with the saved one
            exchange(cluster, [big] * 50, [1] * 50)
            cluster.nodes[1].restart()
            kept, dropped = total(cluster, "DescribeGroups")
            assert (kept + dropped, 15 < kept < 36) == (50 * run, True)
            assert total(cluster, "Produce") == (1, 0)
        cluster.reset()
        with connect(cluster) as client:
            ask(client, ListGroupsRequest(), 4)
        exchange(cluster, [frame(produce(), 9, client_id=b"flood") * 200] * 150, [200] * 150)
        assert total(cluster, "ListGroups") == (1, 0)
        assert 0 < total(cluster, "Produce")[1] < 15_000
        if not process:
            log = cluster.requests(
                "Produce", timeout=60, since=cluster.requests("ListGroups")[0]["time"], complete=False
            )
            assert (written(log[0]), written(log[-1]), len(log)) == (log.dropped, 29_999, 30_000 - log.dropped)


@pytest.mark.parametrize(
    ("count", "request_bytes", "response_bytes"), [(25_000, 10, 8), (500, 100, 60_000), (50, 900_000, 8)]
)
def test_memory_is_bounded(count, request_bytes, response_bytes):
    recorder = RequestRecorder(dict)
    log, frames = ConnectionLog(recorder, 1, lambda: True), [memoryview(b"\0\3".ljust(request_bytes, b"\0"))]
    tracemalloc.start()
    try:
        for _ in range(count):
            request_log._log_requests(log, frames)
            request_log._log_response(log, bytes(response_bytes))
        used, _ = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert RING_BYTES / 2 < used <= RING_BYTES
    assert recorder.rings[2].dropped + len(entries(recorder)) == count


def test_requests_without_responses_do_not_pile_up():
    log = ConnectionLog(RequestRecorder(dict), 1, lambda: False)
    for _ in range(30):
        log.add_requests([memoryview(bytes(10))] * 1000)
    assert len(log.waiting) <= 11_000


def test_no_view_is_kept():
    recorder, buffer = RequestRecorder(dict), bytearray(frame(produce(5000), 9)[4:])
    with mmap.mmap(-1, 100_000) as mapped:  # closing it fails while there is a view
        recorder.add_request(1, memoryview(buffer))
        recorder.add_response(recorder.add_request(1, memoryview(b"\0\1" + bytes(8))), [bytes(20), memoryview(mapped)])
        buffer.clear()
    assert sum(len(each.request) + len(each.response) for each in entries(recorder)) < 200


@only_native
def test_native_code_records_what_python_does():
    def state(log_requests, log_response):
        chance, recorder = random.Random(1), RequestRecorder(dict)
        log = ConnectionLog(recorder, 1, lambda: chance.random() < 0.5)
        for _ in range(3000):
            sizes = chance.choices([3, 9, 10, 100, 2048, 2049], k=chance.choice([0, 1, 1, 1, 3]))
            heads = [bytes([0, chance.randrange(3), 0, 0, 0, 0, 0, chance.randrange(2)]) for _ in sizes]
            if sizes:
                log_requests(
                    log, [memoryview(head.ljust(size, b"x")[:size]) for head, size in zip(heads, sizes, strict=True)]
                )
            while log.waiting and chance.random() < 0.8:
                head = bytes([0] * 7 + [chance.randrange(2)])
                log_response(
                    log, head.ljust(chance.choice([8, 50, 65536, 65537]), b"y")[: chance.choice([4, *[99_999] * 9])]
                )
        fields = "connection", "count", "request", "request_gaps", "response", "response_gaps"
        rows = [(each.response_s is None, *(getattr(each, name) for name in fields)) for each in entries(recorder)]
        return rows, [(ring.room, ring.dropped) for ring in recorder.rings]

    assert state(native.c.log_requests, native.c.log_response) == state(
        ConnectionLog.add_requests, ConnectionLog.add_response
    )
    chance = random.Random(2)
    for _ in range(300):
        data = bytearray(b"".join(build_batch([Record(0, 0, None, bytes(chance.randrange(99)))]) for _ in range(5)))
        data[chance.randrange(len(data))] = chance.randrange(256)
        data, count = bytes(data[: chance.randrange(10, len(data) + 50)]), chance.randrange(8)
        assert native.c.batch_headers(data, count) == frame_outline._batch_headers(data, count)


@only_native
@pytest.mark.parametrize("version", [3, 9, 13])
def test_native_code_outlines_produce_as_python_does(version, monkeypatch):
    monkeypatch.setattr(native, "IS_ON", False)
    chance, served = random.Random(version), 0
    for round_number in range(600):
        request = produce(chance.choice([0, 100, 300]), partitions=range(chance.choice([0, 1, 1, 3, 3, 130])))
        request.topic_data *= chance.randrange(3)
        request.transactional_id = chance.choice([None, "x", "x" * 200])
        data = bytearray(frame(request, version)[4:])
        if round_number % 2:
            data[chance.randrange(2, min(len(data), 80))] = chance.choice([0, 1, 127, 128, 255])
            del data[chance.randrange(2, 3 * len(data)) :]
        exact = memoryview((ctypes.c_ubyte * len(data)).from_buffer_copy(data)).cast("B")  # exact size, for sanitizers
        outline = native.c.produce_outline(exact)
        assert outline in (None, frame_outline.request_outline(exact))
        served += outline is not None
    assert served > 300


@pytest.mark.skipif(sys.version_info[:2] != (3, 11), reason="not applicable: the bounds are counted with Python 3.11")
def test_the_log_adds_few_bytecodes(monkeypatch):
    """Native Produce and Fetch stay native: the Python path would add a thousand."""

    async def costs():
        async with read_events.plain_node(None, **{"offsets.topic.num.partitions": "1"}) as served:
            await served.create("t")
            counts = {"produce": await bytecodes(served, 9)}
            for name, version in (("fetch", 17), ("commit", 9), ("heartbeat", 4)):
                await getattr(Scenarios(served, nullcontext(), 1), name)(version)
                await getattr(Scenarios(served, meter := Meter()), name)(version)
                counts[name] = min(meter.counts)
            return counts

    plain, recorder = asyncio.run(costs()), BrokerRecorder()
    monkeypatch.setattr(read_events, "Connection", recorder.new_connection)
    added = {name: count - plain[name] for name, count in asyncio.run(costs()).items()}
    assert len(entries(recorder)) > 15
    assert all(0 < count <= (50 if native.IS_ON else 330) for count in added.values()), added


async def test_a_broker_without_controls_has_no_log():
    async with read_events.plain_node(None) as served:
        listeners = served.node.broker.listeners
        assert (listeners.recorder, {each.new_connection for each in listeners.all}) == (None, {Connection})


def test_decoding_takes_short_steps():
    recorder = RequestRecorder(dict)
    for request, version in ((produce(partitions=range(4000)), 9), (DescribeGroupsRequest(groups=["g"] * 20_000), 5)):
        recorder.add_request(1, memoryview(frame(request, version))[4:])
    logs, wanted = [NodeLog(1, [entries(recorder)], 0, {})], listing._Filter(APIS, None, None, None, 0, float("inf"))
    for meter in (nullcontext(), Meter()):  # the first run compiles the decoders
        steps = listing._list(logs, wanted, 0, log := [])
        while True:
            with meter:
                if next(steps, steps) is steps:
                    break
    assert (
        len(log[0]["request"]["topic_data"][0]["partition_data"]) == 4000 and len(log[1]["request"]["groups"]) == 20_000
    )
    assert max(meter.counts) < 250_000  # about 5 ms
