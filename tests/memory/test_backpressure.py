"""A client that sends requests ahead and does not read is slowed down, on every kind of connection."""

import asyncio
import socket
import ssl
import struct
from contextlib import asynccontextmanager
from pathlib import Path
from unittest.mock import MagicMock
from urllib.parse import urlsplit

import h11
import pytest

from compat.harness.waiting import eventually
from klamm.control import http_api
from klamm.faults.rules import parse_rule
from klamm.http.message import Response
from klamm.http.server import HttpServer
from klamm.kproto.message_summary import TopicNames
from klamm.kproto.messages.list_offsets import ListOffsetsRequest
from klamm.kproto.messages.sasl_authenticate import SaslAuthenticateRequest
from klamm.kproto.messages.sasl_handshake import SaslHandshakeRequest
from klamm.launch.plan import plan_cluster
from klamm.launch.spec import ClusterSpec
from klamm.proxy.faults import Faults
from klamm.proxy.proxy import Proxy
from klamm.runtime.clock import SystemClock
from klamm.runtime.entropy import SeededEntropy
from klamm.runtime.network import TcpNetwork
from klamm.runtime.reply import Reply
from klamm.server.network.event_loop import new_event_loop
from klamm.system.addresses import Address
from klamm.system.stream import WRITE_BUFFER_BYTES
from tests.server.network.fake_server import METADATA, FakeServer, frame, listening
from tests.server.security.sasl_clients import broker

TLS = Path(__file__).parent.parent / "data/tls"
LARGE = bytes(500_000)
GET = b"GET / HTTP/1.1\r\nHost: a\r\n\r\n"
LOOPS = pytest.mark.parametrize(
    "new_loop",
    [asyncio.new_event_loop, new_event_loop],
    ids=["asyncio", "default"],
)
ENCRYPTION = pytest.mark.parametrize("is_tls", [False, True], ids=["plain", "tls"])


def _server_tls():
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(TLS / "localhost.pem", TLS / "localhost.key")
    return context


@asynccontextmanager
async def _client(port, is_tls):
    """Connect with a small receive buffer. The client reads only what the test asks for."""
    own = socket.socket()
    own.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 65536)
    own.setblocking(False)
    await asyncio.get_running_loop().sock_connect(own, ("127.0.0.1", port))
    tls = {"ssl": ssl.create_default_context(cafile=TLS / "localhost.pem"), "server_hostname": "localhost"}
    reader, writer = await asyncio.open_connection(sock=own, **(tls if is_tls else {}))
    try:
        yield reader, writer
    finally:
        writer.transport.abort()


async def _settled(measure):
    """Return a count once it has not changed for 200 event loop iterations."""
    await eventually(measure)
    while True:
        before = measure()
        for _ in range(200):
            await asyncio.sleep(0)
        if measure() == before:
            return before


def _run(new_loop, main):
    with asyncio.Runner(loop_factory=new_loop) as runner:
        runner.run(asyncio.wait_for(main(), 60))


@LOOPS
@ENCRYPTION
@pytest.mark.parametrize("is_delayed", [False, True], ids=["at once", "delayed"])
def test_kafka_requests_of_one_read_wait_for_the_client(new_loop, is_tls, is_delayed, monkeypatch):
    total, listen, response = 60, TcpNetwork.listen, frame(LARGE)
    if is_tls:
        monkeypatch.setattr(TcpNetwork, "listen", lambda *args, **more: listen(*args, **more | {"tls": _server_tls}))

    async def main():
        server = FakeServer(lambda _: asyncio.ensure_future(asyncio.sleep(0, [response])) if is_delayed else [response])
        async with listening(server) as (_, port), _client(port, is_tls) as (reader, writer):
            writer.write(frame(METADATA) * total)
            assert await _settled(lambda: len(server.seen)) * len(LARGE) < 6 * WRITE_BUFFER_BYTES
            for _ in range(total):
                assert await reader.readexactly(len(response)) == response

    _run(new_loop, main)


def _request(message, version):
    return frame(struct.pack(">hhih", message.__schema__.key, version, 1, -1) + message.encode(version))


async def _response(reader):
    return await reader.readexactly(int.from_bytes(await reader.readexactly(4)))


@pytest.mark.parametrize("reauth_ms", ["0", "3600000"])
async def test_requests_after_a_sasl_login_wait_for_the_client(reauth_ms, monkeypatch):
    total, served = 60, []
    async with broker(**{"connections.max.reauth.ms": reauth_ms}) as node:
        (guard,) = [each for each in node.broker.listeners.guards.values() if each is not None]
        async with _client(int(node.bootstrap_servers.rpartition(":")[2]), is_tls=False) as (reader, writer):
            writer.write(_request(SaslHandshakeRequest(mechanism="PLAIN"), 1))
            await _response(reader)
            writer.write(_request(SaslAuthenticateRequest(auth_bytes=b"\0alice\0pw"), 1))
            await _response(reader)
            monkeypatch.setattr(guard.sasl_server, "_serve", lambda *_: served.append(None) or [frame(LARGE)])
            writer.write(_request(ListOffsetsRequest(topics=[]), 1) * total)
            assert await _settled(served.__len__) * len(LARGE) < 6 * WRITE_BUFFER_BYTES
            for _ in range(total):
                assert await _response(reader) == LARGE


async def test_controls_wait_for_the_client(monkeypatch):
    total, served, text = 60, [], "x" * len(LARGE)

    async def run_control(*_):
        served.append(None)
        return text

    monkeypatch.setattr(http_api, "run_control", run_control)
    (plan,) = plan_cluster(ClusterSpec(memory=True), {}).nodes
    port = http_api.ControlPort(
        MagicMock(clock=SystemClock(asyncio.get_running_loop())), TcpNetwork(), plan.config(), secret="s"
    )
    try:
        url = await port.open(Address("127.0.0.1", 0))
        async with _client(urlsplit(url).port, is_tls=False) as (reader, writer):
            writer.write(b"POST /s/control/events HTTP/1.1\r\nHost: localhost\r\n\r\n" * total)
            assert await _settled(served.__len__) * len(text) < 6 * WRITE_BUFFER_BYTES
            while len(served) < total:
                assert await reader.read(1 << 20)
    finally:
        await port.close()


@asynccontextmanager
async def _http(respond, is_tls):
    server = HttpServer(
        TcpNetwork(), SystemClock(asyncio.get_running_loop()), respond, tls=_server_tls if is_tls else None
    )
    try:
        async with _client(await server.start("127.0.0.1", 0), is_tls) as streams:
            yield streams
    finally:
        await server.close()


@LOOPS
@ENCRYPTION
@pytest.mark.parametrize("size", [8000, len(LARGE)])
@pytest.mark.parametrize("is_delayed", [False, True], ids=["at once", "delayed"])
def test_http_requests_wait_for_the_client_in_its_socket(new_loop, is_tls, size, is_delayed, monkeypatch):
    served, received = [], []
    receive = h11.Connection.receive_data
    monkeypatch.setattr(
        h11.Connection, "receive_data", lambda self, data: (received.append(len(data)), receive(self, data))
    )

    def respond(request):
        served.append(request)
        if not is_delayed:
            return Response(200, LARGE[:size])
        reply = Reply()
        asyncio.get_running_loop().call_soon(reply.resolve, Response(200, LARGE[:size]))
        return reply

    async def main():
        async with _http(respond, is_tls) as (reader, writer):
            writer.write(GET * 200_000)
            count = await _settled(served.__len__)
            assert count * size < 6 * WRITE_BUFFER_BYTES
            assert sum(received) - count * len(GET) < 600_000  # two reads
            while len(served) == count:
                assert await reader.read(1 << 20)

    _run(new_loop, main)


@pytest.mark.parametrize("is_own", [False, True], ids=["the server's responses", "the proxy's own responses"])
async def test_the_proxy_stops_reading(is_own):
    """The topic's name is long, so that an error response from a fault rule is large too."""
    rows = [ListOffsetsRequest.ListOffsetsTopic.ListOffsetsPartition()]
    topic = ListOffsetsRequest.ListOffsetsTopic(name="t" * 30_000, partitions=rows)
    request = _request(ListOffsetsRequest(topics=[topic]), 1)
    rules = [parse_rule("api=ListOffsets,do=error,error=NOT_LEADER_OR_FOLLOWER,times=0")] * is_own
    seen, watcher, names = [], MagicMock(), TopicNames()
    watcher.on_request = lambda *_: seen.append(None)
    async with listening(FakeServer()) as (_, port):
        proxy = Proxy(
            ("127.0.0.1", 0), ("127.0.0.1", port), network=TcpNetwork(), clock=SystemClock(asyncio.get_running_loop()),
            watcher=watcher, faults=Faults(rules, SeededEntropy(1), names), names=names,
        )  # fmt: skip
        await proxy.start()
        try:
            async with _client(int(proxy.address.rpartition(":")[2]), is_tls=False) as (reader, writer):
                writer.write(request * 2000)
                count = await _settled(seen.__len__)
                assert count * len(request) < 8 * WRITE_BUFFER_BYTES
                while len(seen) == count:
                    assert await reader.read(1 << 20)
        finally:
            await proxy.stop()
