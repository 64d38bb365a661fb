"""The HTTP client for requests to other nodes."""

from __future__ import annotations

import asyncio
import socket
from collections.abc import AsyncIterator, Callable
from types import SimpleNamespace
from typing import Any

import pytest
import pytest_asyncio

from klamm.http.client import CONNECT_MS, HttpClient, NotSentError
from klamm.http.message import Request, Response
from klamm.http.server import HttpServer
from klamm.runtime.clock import SystemClock
from klamm.runtime.network import TcpNetwork
from klamm.runtime.reply import Reply
from tests.clock import FakeClock


@pytest_asyncio.fixture
async def port() -> AsyncIterator[int]:
    def echo(request: Request) -> Response:
        text = f"{request.method} {request.path}?{request.query} {request.headers['x']} {request.body.decode()}"
        return Response(404, text.encode(), "text/plain")

    server = HttpServer(TcpNetwork(), SystemClock(asyncio.get_running_loop()), echo)
    yield await server.start("127.0.0.1", 0)
    await server.close()


async def test_request_and_response(port: int) -> None:
    client = HttpClient(TcpNetwork(), SystemClock(asyncio.get_running_loop()), 10_000)
    request = Request("PUT", "/a%2Fb", "c=1", {"x": "y", "host": "former"}, b"body")
    response = await client.send("127.0.0.1", port, request).future()
    assert response == Response(404, b"PUT /a%2Fb?c=1 y body", "text/plain", [])


async def test_the_host_header_of_an_ipv6_address() -> None:
    written: list[bytes] = []

    class FakeNetwork(TcpNetwork):
        async def connect(self, factory: Callable[[], asyncio.BaseProtocol], host: str, port: int) -> None:
            transport: Any = SimpleNamespace(write=written.append)
            factory().connection_made(transport)

    HttpClient(FakeNetwork(), FakeClock(), 10_000).send("::1", 9021, Request("GET", "/"))
    while not written:
        await asyncio.sleep(0)
    assert b"host: [::1]:9021\r\n" in written[0].lower()


async def test_a_connection_that_is_never_accepted_counts_as_none() -> None:
    class SilentNetwork(TcpNetwork):
        async def connect(self, factory: Callable[[], asyncio.BaseProtocol], host: str, port: int) -> None:
            clock.advance(CONNECT_MS)

    clock = FakeClock()
    with pytest.raises(NotSentError, match="has not accepted the connection"):
        await HttpClient(SilentNetwork(), clock, 10_000).send("127.0.0.1", 9021, Request("GET", "/")).future()


async def test_no_connection() -> None:
    with socket.create_server(("127.0.0.1", 0)) as closed:
        port = closed.getsockname()[1]
    client = HttpClient(TcpNetwork(), FakeClock(), 10_000)
    with pytest.raises(NotSentError, match=f"127.0.0.1:{port}"):
        await client.send("127.0.0.1", port, Request("GET", "/")).future()


@pytest.mark.parametrize(
    ("sent", "reason"),
    [(b"", "without a response"), (b"nonsense\r\n\r\n", "an invalid response"), (None, "has not responded in time")],
)
async def test_no_response(sent: bytes | None, reason: str) -> None:
    received = asyncio.Event()

    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        await reader.readuntil(b"\r\n\r\n")
        received.set()
        if sent is None:
            await reader.read()
        else:
            writer.write(sent)
        writer.close()

    server = await asyncio.start_server(serve, "127.0.0.1", 0)
    clock = FakeClock()
    address = server.sockets[0].getsockname()
    reply: Reply[Response] = HttpClient(TcpNetwork(), clock, 1000).send(*address, Request("GET", "/"))
    await received.wait()
    if sent is None:
        clock.advance(1000)
    with pytest.raises(OSError, match=reason):
        await reply.future()
    server.close()
    await server.wait_closed()
