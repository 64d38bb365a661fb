"""Connections over real sockets: order of responses, flow control, limits, and misbehaving peers."""

from __future__ import annotations

import asyncio
import socket
import struct
from collections.abc import Callable
from typing import Any

import pytest

from compat.harness.waiting import eventually
from klamm.kproto.errors import ProtocolError
from klamm.kproto.frame import SCRATCH_BYTES
from klamm.runtime.clock import SystemClock
from klamm.runtime.network import Listening, TcpNetwork
from klamm.runtime.reply import Reply
from klamm.server.network.connection import MAX_IN_FLIGHT, MAX_IN_FLIGHT_BYTES
from klamm.server.network.listener import Listener, ListenerLimits
from klamm.server.network.responses import Encoded
from klamm.system.stream import WRITE_BUFFER_BYTES
from tests.server.network.fake_server import FETCH, METADATA, PRODUCE, FakeServer, frame, listening, memory_of


@pytest.mark.parametrize("failure", ["raised", "resolved", "later"])
async def test_a_failing_request_closes_the_connection_after_the_earlier_responses(failure: str) -> None:
    first: Reply[Encoded] = Reply()
    second: Reply[Encoded] = Reply()
    responses: dict[bytes, Encoded | Reply[Encoded]] = {b"1": first, b"2": second, b"3": [frame(b"third")]}

    def handler(data: memoryview) -> Encoded | Reply[Encoded]:
        if failure == "raised" and data[2:] == b"2":
            raise ProtocolError("invalid")
        return responses[bytes(data[2:])]

    if failure == "resolved":
        second.resolve(ProtocolError("invalid"))
    served = 3 if failure == "later" else 2
    server = FakeServer(handler)
    async with listening(server) as (_, port):
        reader, writer = await asyncio.open_connection("127.0.0.1", port)
        writer.write(b"".join(frame(PRODUCE + name) for name in responses))
        await eventually(lambda: len(server.seen) >= served)
        if failure == "later":
            second.resolve(ProtocolError("invalid"))
        first.resolve([frame(b"first")])
        assert await reader.read() == frame(b"first")
        assert len(server.seen) == served
        writer.close()


async def test_frames_may_arrive_in_any_pieces() -> None:
    bodies = [b"a", b"", b"x" * 70000, b"b" * 65532, b"c" * 65533, b"d" * 300000, b"e"]
    stream = b"".join(map(frame, bodies))
    async with listening(FakeServer()) as (_, port):
        for step in (1009, 65536, len(stream)):
            reader, writer = await asyncio.open_connection("127.0.0.1", port)
            for start in range(0, len(stream), step):
                writer.write(stream[start : start + step])
                await writer.drain()
            assert await reader.readexactly(len(stream)) == stream
            writer.close()


async def test_responses_leave_in_the_order_of_the_requests() -> None:
    loop = asyncio.get_running_loop()
    futures: dict[bytes, asyncio.Future[Encoded]] = {}

    def handler(data: memoryview) -> Encoded | asyncio.Future[Encoded]:
        if data[2:6] != b"wait":
            return [frame(bytes(data[2:]))]
        return futures.setdefault(bytes(data[2:]), loop.create_future())

    async with listening(FakeServer(handler)) as (_, port):
        reader, writer = await asyncio.open_connection("127.0.0.1", port)
        requests = (PRODUCE + name for name in (b"first", b"wait1", b"second", b"wait2", b"third"))
        writer.write(b"".join(map(frame, requests)))
        assert await reader.readexactly(9) == frame(b"first")
        await eventually(lambda: len(futures) == 2)
        futures[b"wait2"].set_result([frame(b"two")])
        with pytest.raises(TimeoutError):
            await asyncio.wait_for(reader.readexactly(1), 0.05)
        futures[b"wait1"].set_result([frame(b"one")])
        expected = b"".join(map(frame, [b"one", b"second", b"two", b"third"]))
        assert await reader.readexactly(len(expected)) == expected
        writer.close()


async def test_a_request_without_a_response_keeps_its_place() -> None:
    def handler(data: memoryview) -> Encoded:
        return [] if data[:4] == b"none" else [frame(bytes(data))]

    async with listening(FakeServer(handler)) as (_, port):
        reader, writer = await asyncio.open_connection("127.0.0.1", port)
        writer.write(frame(b"none") + frame(b"yes"))
        assert await reader.readexactly(7) == frame(b"yes")
        writer.close()


@pytest.mark.parametrize("size", [-1, -(2**31), 1001, 2**31 - 1])
async def test_a_bad_size_closes_the_connection(size: int) -> None:
    async with listening(FakeServer(), ListenerLimits(request_size_max=1000)) as (_, port):
        reader, writer = await asyncio.open_connection("127.0.0.1", port)
        writer.write(frame(b"fine") + struct.pack(">i", size))
        assert await reader.read() == frame(b"fine")
        writer.close()


async def test_an_immediate_error_closes_after_the_earlier_responses() -> None:
    """A request that is forwarded gets a Reply even where the controller has refused it already."""

    def handler(data: memoryview) -> Encoded | Reply[Encoded]:
        if data[2:] != b"bad":
            return [frame(bytes(data))]
        refused: Reply[Encoded] = Reply()
        refused.resolve(ProtocolError("no such thing"))
        return refused

    async with listening(FakeServer(handler)) as (_, port):
        reader, writer = await asyncio.open_connection("127.0.0.1", port)
        writer.write(frame(METADATA + b"good") + frame(METADATA + b"bad"))
        assert await reader.read() == frame(METADATA + b"good")
        writer.close()


async def test_a_protocol_error_closes_after_the_earlier_responses() -> None:
    def handler(data: memoryview) -> Encoded:
        if data[:3] == b"bad":
            raise ProtocolError("no such thing")
        return [frame(bytes(data))]

    server = FakeServer(handler)
    async with listening(server) as (listener, port):
        reader, writer = await asyncio.open_connection("127.0.0.1", port)
        writer.write(frame(b"good") + frame(b"bad") + frame(b"late"))
        assert await reader.read() == frame(b"good")
        assert b"late" not in server.seen
        await eventually(lambda: listener.connection_count == 0)
        writer.close()


async def test_a_half_closed_peer_still_gets_its_responses() -> None:
    loop = asyncio.get_running_loop()
    future: asyncio.Future[Encoded] = loop.create_future()
    server = FakeServer(lambda data: future)
    async with listening(server) as (listener, port):
        reader, writer = await asyncio.open_connection("127.0.0.1", port)
        writer.write(frame(b"ask"))
        writer.write_eof()
        await eventually(lambda: bool(server.seen))
        future.set_result([frame(b"answer")])
        assert await reader.read() == frame(b"answer")
        await eventually(lambda: listener.connection_count == 0)
        writer.close()


@pytest.mark.parametrize(
    "reset", [pytest.param(True, marks=pytest.mark.posix("asyncio ends a connection before it resets it")), False]
)
async def test_a_closed_connection_leaves_nothing(reset: bool) -> None:
    """A reset ends the connection at once, an end of stream after the last response."""
    loop = asyncio.get_running_loop()
    future: asyncio.Future[Encoded] = loop.create_future()
    memory = memory_of(1 << 30)
    async with listening(FakeServer(lambda data: future), memory=memory) as (listener, port):
        _, writer = await asyncio.open_connection("127.0.0.1", port)
        writer.write(frame(b"x" * 200000) + struct.pack(">i", 500000) + b"y" * 200000)
        await eventually(lambda: memory.used_bytes >= 400000)
        if reset:
            linger = struct.pack("ii", 1, 0)
            writer.get_extra_info("socket").setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, linger)
        writer.transport.abort()
        if not reset:
            future.set_result([frame(b"nobody reads this")])
        await eventually(lambda: listener.connection_count == 0)
        assert memory.used_bytes == 0


async def test_reading_pauses_while_the_peer_does_not_read() -> None:
    """If a peer does not read its responses, its next requests stay in its socket, and others are served."""
    answer = frame(b"z" * 1_000_000)
    # The requests are large, so that one read event holds only a few. All requests in one read are served.
    request, total = frame(b"big" + bytes(SCRATCH_BYTES // 4)), 400
    server = FakeServer(lambda data: [answer] if data[:3] == b"big" else [frame(bytes(data))])

    def served() -> int:
        return sum(data[:3] == b"big" for data in server.seen)

    loop = asyncio.get_running_loop()
    async with listening(server) as (_, port):
        with socket.socket() as slow:
            slow.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 65536)
            slow.setblocking(False)
            await loop.sock_connect(slow, ("127.0.0.1", port))
            sending = asyncio.ensure_future(loop.sock_sendall(slow, request * total))
            await eventually(lambda: served() * len(answer) > WRITE_BUFFER_BYTES)
            reader, writer = await asyncio.open_connection("127.0.0.1", port)
            for _ in range(50):  # enough time to read all requests, if reading had not paused
                writer.write(frame(b"quick"))
                assert await reader.readexactly(9) == frame(b"quick")
            assert served() < total, "requests were served although their responses are not read"
            assert served() * len(answer) < WRITE_BUFFER_BYTES * 8
            got = 0
            while got < total * len(answer):
                got += len(await loop.sock_recv(slow, 1 << 20))
            await sending
            assert served() == total
            writer.close()


async def test_too_many_pending_requests_pause_reading() -> None:
    loop = asyncio.get_running_loop()
    futures: list[asyncio.Future[Encoded]] = []

    def handler(data: memoryview) -> asyncio.Future[Encoded]:
        futures.append(loop.create_future())
        return futures[-1]

    total = MAX_IN_FLIGHT * 80
    async with listening(FakeServer(handler)) as (_, port):
        reader, writer = await asyncio.open_connection("127.0.0.1", port)
        writer.write(frame(PRODUCE + b"q" * 58) * total)
        await eventually(lambda: len(futures) >= MAX_IN_FLIGHT)
        for _ in range(20):
            await asyncio.sleep(0)
        assert len(futures) < total
        answered = 0
        while answered < total:
            await eventually(lambda wanted=answered: len(futures) > wanted)
            futures[answered].set_result([frame(b"")])
            answered += 1
        assert await reader.readexactly(4 * total) == frame(b"") * total
        writer.close()


async def test_too_many_bytes_of_pending_requests_pause_reading() -> None:
    loop = asyncio.get_running_loop()
    futures: list[asyncio.Future[Encoded]] = []
    body = bytes(MAX_IN_FLIGHT_BYTES // 4)

    def handler(data: memoryview) -> asyncio.Future[Encoded]:
        futures.append(loop.create_future())
        return futures[-1]

    memory = memory_of(1 << 40)
    async with listening(FakeServer(handler), memory=memory) as (_, port):
        reader, writer = await asyncio.open_connection("127.0.0.1", port)
        writer.write(frame(body) * 12)
        await eventually(lambda: len(futures) >= 4)
        for _ in range(100):  # further requests would be read now
            await asyncio.sleep(0)
        assert len(futures) == 4 and memory.used_bytes == MAX_IN_FLIGHT_BYTES
        for answered in range(12):
            await eventually(lambda wanted=answered: len(futures) > wanted)
            futures[answered].set_result([frame(b"ok")])
        assert await reader.readexactly(12 * 6) == frame(b"ok") * 12
        await eventually(lambda: memory.used_bytes == 0)
        writer.close()


class Waiting:
    """A handler whose responses are resolved by the test."""

    def __init__(self) -> None:
        self.replies: dict[bytes, Reply[Encoded]] = {}

    def __call__(self, data: memoryview) -> Reply[Encoded]:
        return self.replies.setdefault(bytes(data), Reply())

    def resolve(self, data: bytes) -> None:
        self.replies[data].resolve([frame(data)])


async def test_a_request_waits_for_the_responses_to_earlier_ones() -> None:
    """Only Produce is served while a Produce is pending."""
    handler = Waiting()
    server = FakeServer(handler)
    large = PRODUCE + b"large" * 20000
    requests = [FETCH + b"0", FETCH + b"1", large, PRODUCE + b"3", METADATA + b"4", PRODUCE + b"5", METADATA + b"6"]
    async with listening(server) as (_, port):
        reader, writer = await asyncio.open_connection("127.0.0.1", port)
        writer.write(b"".join(map(frame, requests)))
        for served, done in zip((1, 2, 4, 4, 5, 6, 7), requests, strict=True):
            await eventually(lambda wanted=served: len(server.seen) >= wanted)
            for _ in range(20):
                await asyncio.sleep(0)
            assert server.seen == requests[:served]
            handler.resolve(done)
        expected = b"".join(map(frame, requests))
        assert await reader.readexactly(len(expected)) == expected
        writer.close()


async def test_a_late_error_closes_after_the_earlier_responses() -> None:
    waiting = Waiting()

    def handler(data: memoryview) -> Encoded | Reply[Encoded]:
        if data[2:] == b"bad":
            raise ProtocolError("no such thing")
        return waiting(data) if data[2:] == b"first" else [frame(bytes(data))]

    async with listening(FakeServer(handler)) as (listener, port):
        reader, writer = await asyncio.open_connection("127.0.0.1", port)
        writer.write(b"".join(frame(METADATA + name) for name in (b"first", b"second", b"bad", b"late")))
        await eventually(lambda: bool(waiting.replies))
        waiting.resolve(METADATA + b"first")
        assert await reader.read() == frame(METADATA + b"first") + frame(METADATA + b"second")
        await eventually(lambda: listener.connection_count == 0)
        writer.close()


async def test_a_long_pipeline_leaves_time_for_others(monkeypatch: pytest.MonkeyPatch) -> None:
    """64 KiB of the smallest requests would block the event loop."""
    monkeypatch.setattr("klamm.server.network.listener.MS_PER_TURN", 0)
    server, count = FakeServer(), 2000
    async with listening(server) as (_, port):
        reader, writer = await asyncio.open_connection("127.0.0.1", port)
        other_reader, other_writer = await asyncio.open_connection("127.0.0.1", port)
        names = [METADATA + str(number).encode() for number in range(count)]
        writer.write(b"".join(map(frame, names)) + struct.pack(">i", -1))
        await eventually(lambda: len(server.seen) > 0)
        other_writer.write(frame(b"other"))
        assert await other_reader.readexactly(9) == frame(b"other")
        assert len(server.seen) < count
        assert await reader.read() == b"".join(map(frame, names))
        writer.close()
        other_writer.close()


async def test_an_error_in_serving_closes_the_connection_and_is_logged(caplog: pytest.LogCaptureFixture) -> None:
    """For example, a module cannot be imported without a free file descriptor."""

    def handler(data: memoryview) -> Encoded:
        raise OSError("too many open files")

    async with listening(FakeServer(handler)) as (listener, port):
        reader, writer = await asyncio.open_connection("127.0.0.1", port)
        writer.write(frame(METADATA))
        assert await reader.read() == b""
        await eventually(lambda: listener.connection_count == 0)
        writer.close()
    assert "too many open files" in caplog.text


async def test_a_response_may_have_more_chunks_than_a_transport_accepts() -> None:
    """uvloop closes a connection that gets more than 2^20 chunks at once."""
    count = (1 << 20) + 10
    async with listening(FakeServer(lambda data: [b"ab"] * count)) as (_, port):
        reader, writer = await asyncio.open_connection("127.0.0.1", port)
        writer.write(frame(METADATA))
        assert await reader.readexactly(2 * count) == b"ab" * count
        writer.close()


async def test_announced_sizes_use_no_memory() -> None:
    memory = memory_of(1_000_000)
    server = FakeServer()
    async with listening(server, memory=memory) as (_, port):
        claims = [await asyncio.open_connection("127.0.0.1", port) for _ in range(50)]
        for _, writer in claims:
            writer.write(struct.pack(">i", 100_000_000) + b"x")
        reader, writer = await asyncio.open_connection("127.0.0.1", port)
        writer.write(frame(b"small"))
        assert await reader.readexactly(9) == frame(b"small")
        assert memory.used_bytes < 1_000_000
        one, two = claims[0][1], claims[1][1]
        one.write(b"a" * 1_200_000)
        await eventually(lambda: memory.exhausted)
        two.write(b"b" * 500_000)
        writer.write(frame(b"again"))
        assert await reader.readexactly(9) == frame(b"again")
        one.transport.abort()
        await eventually(lambda: 0 < memory.used_bytes < 1_000_000)
        for _, claim in claims:
            claim.transport.abort()
        await eventually(lambda: memory.used_bytes == 0)
        writer.close()


async def test_two_requests_that_fill_the_memory_together_both_arrive() -> None:
    """Each waits for memory that only the end of the other would release."""
    body = bytes(1_800_000)
    memory = memory_of(2_000_000, 2_000_000)
    server = FakeServer(lambda data: [frame(b"ok")])
    async with listening(server, memory=memory) as (_, port):
        peers = [await asyncio.open_connection("127.0.0.1", port) for _ in range(2)]
        for _, writer in peers:
            writer.write(frame(body)[:1_100_000])
        await eventually(lambda: memory.used_bytes >= 2_000_000)
        for start in range(1_100_000, len(body) + 4, 50_000):
            for _, writer in peers:
                writer.write(frame(body)[start : start + 50_000])
            await asyncio.sleep(0.001)
        for reader, writer in peers:
            assert await reader.readexactly(6) == frame(b"ok")
            writer.close()
        assert memory.used_bytes == 0


async def test_incomplete_requests_do_not_block_others() -> None:
    memory = memory_of(1_000_000, 2_000_000)
    server = FakeServer(lambda data: [frame(b"ok")])
    async with listening(server, memory=memory) as (_, port):
        stopped = [await asyncio.open_connection("127.0.0.1", port) for _ in range(50)]
        for _, writer in stopped:
            writer.write(struct.pack(">i", 100_000_000) + bytes(200_000))
        await eventually(lambda: memory.exhausted)
        for _ in range(3):
            reader, writer = await asyncio.open_connection("127.0.0.1", port)
            writer.write(frame(bytes(900_000)))
            assert await reader.readexactly(6) == frame(b"ok")
            writer.close()
        assert memory.used_bytes <= 3_000_000 + len(stopped) * 2 * SCRATCH_BYTES
        for _, writer in stopped:
            writer.close()


async def test_idle_connections_are_closed() -> None:
    async with listening(FakeServer(), ListenerLimits(idle_max_ms=40)) as (_, port):
        reader, writer = await asyncio.open_connection("127.0.0.1", port)
        assert await asyncio.wait_for(reader.read(), 5) == b""
        writer.close()


async def test_a_peer_that_does_not_read_is_closed_when_it_is_idle() -> None:
    answer = frame(bytes(WRITE_BUFFER_BYTES * 4))
    loop = asyncio.get_running_loop()
    async with listening(FakeServer(lambda data: [answer]), ListenerLimits(idle_max_ms=100)) as (listener, port):
        with socket.socket() as deaf:
            deaf.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 65536)
            deaf.setblocking(False)
            await loop.sock_connect(deaf, ("127.0.0.1", port))
            await loop.sock_sendall(deaf, frame(METADATA) * 3)
            await eventually(lambda: listener.accepted_count == 1)
            await eventually(lambda: listener.connection_count == 0)


async def test_closing_a_listener_does_not_wait_for_peers_that_do_not_read() -> None:
    answer = frame(bytes(WRITE_BUFFER_BYTES * 4))
    server = FakeServer(lambda data: [answer])
    loop = asyncio.get_running_loop()
    async with listening(server) as (listener, port):
        with socket.socket() as deaf:
            deaf.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 65536)
            deaf.setblocking(False)
            await loop.sock_connect(deaf, ("127.0.0.1", port))
            await loop.sock_sendall(deaf, frame(METADATA))
            await eventually(lambda: bool(server.seen))
            await listener.close()
            await eventually(lambda: listener.connection_count == 0)


async def test_a_connection_made_after_the_close_is_refused() -> None:
    """An accepted connection's transport is created a few event loop iterations later."""
    made: list[Callable[[], asyncio.BaseProtocol]] = []

    class Late(TcpNetwork):
        async def listen(self, *arguments: Any, **options: Any) -> Listening:
            made.append(arguments[0])
            return await super().listen(*arguments, **options)

    class Accepted(asyncio.Transport):
        is_aborted = False

        def abort(self) -> None:
            self.is_aborted = True

        def set_write_buffer_limits(self, high: int | None = None, low: int | None = None) -> None:
            pass

        def get_write_buffer_size(self) -> int:
            return 0

    clock = SystemClock(asyncio.get_running_loop())
    listener = Listener(FakeServer(), Late(), clock, memory_of(1 << 40), ListenerLimits(), read_done=lambda: None)
    await listener.start("127.0.0.1", 0)
    before, behind = Accepted(), Accepted()
    made[0]().connection_made(before)
    assert (before.is_aborted, listener.connection_count) == (False, 1)
    before.close = lambda: None  # type: ignore[method-assign]
    await listener.close()
    made[0]().connection_made(behind)
    assert behind.is_aborted
