"""The TLS layer of accepted connections, with each event loop: flow control, closing, failed handshakes, and costs."""

from __future__ import annotations

import asyncio
import os
import socket
import ssl
import sys
from contextlib import asynccontextmanager
from functools import wraps

import pytest

from compat.harness.waiting import eventually
from klamm.presets.certificates import certificates
from klamm.runtime.network import TcpNetwork
from klamm.server.network.event_loop import new_event_loop
from klamm.system import tls_layer
from klamm.system.stream import WRITE_BUFFER_BYTES, Stream
from tests.counting import Meter

_PAUSED = 1


@pytest.fixture(scope="module")
def contexts(tmp_path_factory):
    files = certificates(tmp_path_factory.mktemp("tls"), "127.0.0.1", "alice")
    server = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    server.load_cert_chain(files.server)
    return server, ssl.create_default_context(cafile=str(files.authority))


def with_each_loop(test):
    @wraps(test)
    def run(**fixtures):
        for factory in (asyncio.new_event_loop, new_event_loop):
            with asyncio.Runner(loop_factory=factory) as runner:
                runner.run(asyncio.wait_for(test(**fixtures), 30))

    return run


class Recorder(Stream):
    """Keeps what it receives and a list of the other events. Its buffer is smaller than a TLS record."""

    def __init__(self) -> None:
        super().__init__()
        self.buffer, self.data, self.events = memoryview(bytearray(10_000)), bytearray(), []
        self.on_data = lambda: None

    def get_buffer(self, sizehint):
        return self.buffer

    def buffer_updated(self, nbytes):
        assert not self.is_paused
        self.data += self.buffer[:nbytes]
        self.on_data()

    def eof_received(self):
        self.events.append("paused eof" if self.is_paused else "eof")

    def pause_writing(self):
        self.events.append("full")

    def resume_writing(self):
        self.events.append("drained")

    def connection_lost(self, exc):
        self.events.append(exc or "lost")


@asynccontextmanager
async def accepted(contexts, *, has_handshake=True):
    """Yields the server's protocol, the client's blocking socket, and the listening socket."""
    protocols = []
    listening = await TcpNetwork().listen(
        lambda: protocols.append(Recorder()) or protocols[0], "127.0.0.1", 0, tls=lambda: contexts[0]
    )
    client = socket.create_connection(("127.0.0.1", listening.port), 10)
    try:
        if has_handshake:
            client = await asyncio.to_thread(
                contexts[1].wrap_socket, client, server_hostname="127.0.0.1", suppress_ragged_eofs=False
            )
        await eventually(lambda: protocols and (protocols[0].is_open or not has_handshake), "a connection")
        yield protocols[0], client, listening
    finally:
        client.close()
        await listening.close()
        protocols[0].abort()
        await asyncio.sleep(0)


async def read_to_end(client) -> bytes:
    """Raises if the server closes a TLS connection without close_notify."""
    return await asyncio.to_thread(lambda: b"".join(iter(lambda: client.recv(1 << 20), b"")))


@pytest.mark.parametrize("end", ["close_notify", "shutdown"])
@with_each_loop
async def test_a_protocol_that_pauses_gets_all_data_before_the_end(contexts, end):
    data = os.urandom(1_000_001)
    async with accepted(contexts) as (server, client, _):

        def pause_briefly():
            server.pause(_PAUSED)
            asyncio.get_running_loop().call_soon(server.resume, _PAUSED)

        def send():
            client.sendall(data)
            client.unwrap() if end == "close_notify" else client.shutdown(socket.SHUT_WR)

        server.on_data = pause_briefly
        await asyncio.to_thread(send)
        await eventually(lambda: "lost" in server.events, "the end of the connection")
        assert (server.data == data, server.events) == (True, ["eof", "lost"])


@with_each_loop
async def test_a_paused_protocol_stops_the_client(contexts):
    async with accepted(contexts) as (server, client, _):
        server.on_data = lambda: server.pause(_PAUSED)
        client.settimeout(0.1)
        with pytest.raises(TimeoutError):
            await asyncio.to_thread(client.sendall, bytes(64 << 20))
        assert 0 < len(server.data) <= len(server.buffer)


@with_each_loop
async def test_a_slow_client_gets_all_responses_in_order_before_the_end(contexts):
    large = os.urandom(1 << 20) * (5 * WRITE_BUFFER_BYTES >> 20)
    async with accepted(contexts) as (server, client, _):
        server.send_one(b"first")
        server.send([b"head", memoryview(large), b"", b"tail"])
        server.send_one(b"last")
        assert server.events == ["full"] and server.transport.get_write_buffer_size() > WRITE_BUFFER_BYTES
        server.close()
        server.send_one(b"too late")
        assert await read_to_end(client) == b"firsthead" + large + b"taillast"
        client.close()
        await eventually(lambda: "lost" in server.events, "the end of the connection")


@with_each_loop
async def test_unread_requests_do_not_cost_the_last_response(contexts):
    """Closing a socket with unread data resets the connection, which discards what the kernel has not sent."""
    response = os.urandom(1 << 20)
    async with accepted(contexts) as (server, client, _):
        server.pause(_PAUSED)
        client.sendall(b"unread")
        server.send_one(response)
        server.close()
        await asyncio.to_thread(client.sendall, bytes(8 << 20))
        assert await read_to_end(client) == response and not server.data


@pytest.mark.parametrize("unsent_bytes", [0, 5 * WRITE_BUFFER_BYTES])
@with_each_loop
async def test_closing_has_a_timeout(contexts, monkeypatch, unsent_bytes):
    monkeypatch.setattr(tls_layer, "CLOSE_S", 0.02)
    async with accepted(contexts) as (server, _, _):
        server.send_one(bytes(unsent_bytes))
        server.close()
        await eventually(lambda: "lost" in server.events, "the end of the connection")


@with_each_loop
async def test_a_closed_listener_does_not_wait_for_its_clients(contexts):
    async with accepted(contexts) as (server, client, listening):
        server.send_one(b"last")
        await listening.close()
        server.close()
        await eventually(lambda: "lost" in server.events, "the end of the connection")
        assert await read_to_end(client) == b"last"


@with_each_loop
async def test_an_adopted_connection_waits_for_its_client_again(contexts):
    async with accepted(contexts) as (server, client, listening):
        await listening.close()
        later = await TcpNetwork().listen(Recorder, "127.0.0.1", 0, tls=lambda: contexts[0])
        later.adopt(server.transport)
        server.close()
        assert await read_to_end(client) == b"" and "lost" not in server.events
        await later.close()


@with_each_loop
async def test_small_writes_in_one_iteration_get_backpressure(contexts):
    async with accepted(contexts) as (server, _, _):
        for _ in range(5 * WRITE_BUFFER_BYTES // 10_000):
            server.send_one(bytes(10_000))
        assert server.events == ["full"]


@with_each_loop
async def test_a_protocol_that_raises_after_a_pause_loses_its_connection(contexts):
    reported = []
    asyncio.get_running_loop().set_exception_handler(lambda _, context: reported.append(context["exception"]))
    async with accepted(contexts) as (server, client, _):
        server.on_data = lambda: server.pause(_PAUSED)
        client.sendall(bytes(len(server.buffer) + 1))
        await eventually(lambda: server.is_paused, "the pause")
        server.on_data = lambda: 1 / 0
        server.resume(_PAUSED)
        await eventually(lambda: "lost" in server.events, "the end of the connection")
        assert [type(error) for error in reported] == [ZeroDivisionError]


@with_each_loop
async def test_a_damaged_record_ends_the_connection(contexts):
    async with accepted(contexts) as (server, client, _):
        client.sendall(b"good")
        socket.socket.sendall(client, b"\x17\x03\x03\x00\x20" + bytes(32))
        (error,) = await eventually(lambda: server.events, "the end of the connection")
        assert server.data == b"good" and isinstance(error, ssl.SSLError)


@with_each_loop
async def test_a_handshake_has_a_timeout(contexts, monkeypatch):
    monkeypatch.setattr(tls_layer, "HANDSHAKE_S", 0.02)
    async with accepted(contexts, has_handshake=False) as (server, _, _):
        (error,) = await eventually(lambda: server.events, "the end of the connection")
        assert "handshake took longer" in str(error) and server.transport is None


@with_each_loop
async def test_closing_the_listener_ends_handshakes(contexts):
    async with accepted(contexts, has_handshake=False) as (server, client, listening):
        await listening.close()
        assert server.events == ["lost"]
        assert await read_to_end(client) == b""


@pytest.mark.skipif(sys.version_info[:2] != (3, 11), reason="not applicable: the bound is counted with Python 3.11")
@pytest.mark.posix("other systems do not write directly")
async def test_a_small_request_stays_cheap(contexts):
    """The count includes Python's `ssl` module. A read that finds no data would add its exception to the count."""
    async with accepted(contexts) as (server, client, _):
        answered, meter = asyncio.Event(), Meter()
        server.on_data = lambda: (server.send_one(b"response"), asyncio.get_running_loop().call_soon(answered.set))
        for _ in range(3):
            answered.clear()
            client.sendall(b"request")
            with meter:
                await answered.wait()
            assert client.recv(100) == b"response"
    assert min(meter.counts) <= 270


async def test_the_layer_itself_closes_after_an_error_in_the_protocol(contexts, monkeypatch):
    async with accepted(contexts) as (server, _, _):
        layer = server.transport
        monkeypatch.setattr(server, "get_buffer", lambda _: 1 / 0)
        with pytest.raises(ZeroDivisionError):
            layer.data_received(b"\x17")
        assert layer.is_closing()
