"""The HTTP server on a socket: requests in all forms, limits and errors."""

from __future__ import annotations

import asyncio
import gzip
import zlib
from collections.abc import AsyncIterator, Awaitable, Callable
from email.utils import parsedate_to_datetime
from typing import Any

import pytest
import pytest_asyncio

from klamm.http.connection import HttpConnection, HttpLimits
from klamm.http.content_encoding import accepts_gzip, inflated
from klamm.http.message import Request, Response, pipeline
from klamm.http.server import HttpServer
from klamm.http.streamed_body import StreamedBody
from klamm.runtime.clock import SystemClock
from klamm.runtime.network import TcpNetwork
from klamm.runtime.reply import Reply
from tests.clock import FakeClock

LIMITS = HttpLimits(header_bytes=2000, body_bytes=1000, all_bodies_bytes=1500, connections=3)


class Site:
    """A handler that echoes the request, unless a test replaces `respond`."""

    def __init__(self) -> None:
        self.requests: list[Request] = []
        self.respond: Callable[[Request], Any] = lambda request: Response(
            200, f"{request.method} {request.path} {request.query} {request.body.decode()}".encode(), "text/plain"
        )

    def __call__(self, request: Request) -> Response | Reply[Response]:
        self.requests.append(request)
        result: Response | Reply[Response] = self.respond(request)
        return result


class Client:
    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self.reader, self.writer = reader, writer

    def send(self, text: str) -> None:
        self.writer.write(text.replace("\n", "\r\n").encode())

    async def response(self, *, has_body: bool = True) -> tuple[int, dict[str, str], str]:
        async with asyncio.timeout(10):
            status = int((await self.reader.readline()).split()[1])
            headers = {}
            while line := (await self.reader.readline()).decode().strip():
                name, _, value = line.partition(": ")
                headers[name.lower()] = value
            body = await self.reader.readexactly(int(headers.get("content-length", "0"))) if has_body else b""
        assert status == 100 or headers.pop("date").endswith(" GMT")
        return status, headers, body.decode()

    async def is_closed(self) -> bool:
        async with asyncio.timeout(10):
            return await self.reader.read() == b""


Connect = Callable[[], Awaitable[Client]]


@pytest.fixture
def site() -> Site:
    return Site()


@pytest_asyncio.fixture
async def connect(site: Site) -> AsyncIterator[Connect]:
    server = HttpServer(TcpNetwork(), SystemClock(asyncio.get_running_loop()), site, LIMITS)
    port = await server.start("127.0.0.1", 0)
    clients: list[Client] = []

    async def new() -> Client:
        clients.append(Client(*await asyncio.open_connection("127.0.0.1", port)))
        return clients[-1]

    yield new
    await server.close()
    for client in clients:
        client.writer.close()


async def test_several_requests_on_one_connection(connect: Connect, site: Site) -> None:
    client = await connect()
    client.send("GET /a%2Fb?x=1 HTTP/1.1\nHost: h\nAccept: a\nAccept: b\n\n")
    assert await client.response() == (200, {"content-type": "text/plain", "content-length": "15"}, "GET /a%2Fb x=1 ")
    assert site.requests[0].headers == {"host": "h", "accept": "a, b"}
    assert site.requests[0].peer == "127.0.0.1"
    client.send("POST /b HTTP/1.1\nHost: h\nContent-Length: 3\n\nxyz")
    assert (await client.response())[2] == "POST /b  xyz"


async def test_requests_without_waiting_for_responses(connect: Connect) -> None:
    client = await connect()
    client.send("".join(f"GET /{i} HTTP/1.1\nHost: h\n\n" for i in range(50)))
    assert [(await client.response())[2] for _ in range(50)] == [f"GET /{i}  " for i in range(50)]


async def test_absolute_form(connect: Connect, site: Site) -> None:
    client = await connect()
    client.send("GET HTTP://a:1/b/c?d=http://e HTTP/1.1\nHost: h\n\nGET http://[::1]?d HTTP/1.1\nHost: h\n\n")
    assert [(await client.response())[2] for _ in range(2)] == ["GET /b/c d=http://e ", "GET / d "]
    assert [request.headers["host"] for request in site.requests] == ["a:1", "[::1]"]
    client.send("OPTIONS * HTTP/1.1\nHost: h\n\n")
    assert (await client.response())[0] == 204


async def test_both_lengths_end_the_connection(connect: Connect, site: Site) -> None:
    client = await connect()
    client.send("PUT / HTTP/1.1\nHost: h\nContent-Length: 5000\nTransfer-Encoding: chunked\n\n1\na\n0\n\n" * 2)
    _, headers, body = await client.response()
    assert (headers["connection"], body) == ("close", "PUT /  a")
    assert await client.is_closed()
    assert len(site.requests) == 1


def compressed(coding: str, body: bytes) -> bytes:
    head = f"PUT / HTTP/1.1\r\nHost: h\r\nContent-Encoding: {coding}\r\nContent-Length: {len(body)}\r\n\r\n"
    return head.encode() + body


@pytest.mark.parametrize(
    ("coding", "body", "status", "text"),
    [
        ("gzip", gzip.compress(b"a" * 1000), 200, "PUT /  " + "a" * 1000),
        ("X-GZIP, identity", gzip.compress(b"ab") + gzip.compress(b"c"), 200, "PUT /  abc"),
        ("deflate", zlib.compress(b"abc"), 200, "PUT /  abc"),
        ("deflate", zlib.compress(b"abc", wbits=-15), 200, "PUT /  abc"),
        ("identity", b"abc", 200, "PUT /  abc"),
        ("br", b"", 200, "PUT /  "),
        ("gzip", gzip.compress(b"a" * 1001), 413, "up to 1000 bytes, also after decompression"),
        ("gzip", b"abc", 400, "not valid gzip: incorrect header check"),
        ("gzip", gzip.compress(b"abc")[:-1], 400, "not valid gzip: it is incomplete"),
        ("deflate", zlib.compress(b"abc") + b"d", 400, "not valid deflate: it has data after its end"),
    ],
    ids=range(10),
)
async def test_compressed_bodies(connect: Connect, coding: str, body: bytes, status: int, text: str) -> None:
    client = await connect()
    for _ in range(3):  # the connection stays open, and the memory is released
        client.writer.write(compressed(coding, body))
        response = await client.response()
        assert (response[0], text in response[2]) == (status, True)


async def test_chunked_body_after_continue(connect: Connect) -> None:
    client = await connect()
    client.send("PUT / HTTP/1.1\nHost: h\nTransfer-Encoding: chunked\nExpect: 100-continue\n\n")
    assert (await client.response())[0] == 100
    client.send("2\nab\n1\nc\n0\n\n")
    assert (await client.response())[2] == "PUT /  abc"


async def test_head_and_no_content(connect: Connect, site: Site) -> None:
    client = await connect()
    client.send("HEAD / HTTP/1.1\nHost: h\n\n")
    status, headers, _ = await client.response(has_body=False)
    assert (status, headers["content-length"]) == (200, "8")
    site.respond = lambda request: Response(200, stream=lambda body: body.write(b"unexpected"))
    client.send("HEAD / HTTP/1.1\nHost: h\n\n")
    status, headers, _ = await client.response(has_body=False)
    assert (status, "content-length" in headers) == (200, False)
    site.respond = lambda request: Response(204)
    client.send("DELETE / HTTP/1.1\nHost: h\n\n")
    assert await client.response() == (204, {}, "")


async def test_invalid_request_after_head(connect: Connect) -> None:
    client = await connect()
    client.send("HEAD / HTTP/1.1\nHost: h\n\n")
    await client.response(has_body=False)
    client.send("nonsense\n\n")
    status, _, body = await client.response()
    assert (status, "illegal request line" in body) == (400, True)
    assert await client.is_closed()


async def test_http_1_0_ends_after_the_response(connect: Connect) -> None:
    client = await connect()
    client.send("GET / HTTP/1.0\n\n")
    assert (await client.response())[0] == 200
    assert await client.is_closed()


async def test_pending_response_to_a_client_that_sends_no_more(connect: Connect, site: Site) -> None:
    reply: Reply[Response] = Reply()
    site.respond = lambda request: reply
    client = await connect()
    client.send("GET / HTTP/1.1\nHost: h\n\n")
    client.writer.write_eof()
    while not site.requests:
        await asyncio.sleep(0)
    reply.resolve(Response(200, b"late"))
    assert (await client.response())[2] == "late"
    assert await client.is_closed()


@pytest.mark.parametrize(
    ("request_text", "status", "reason"),
    [
        ("nonsense\n\n", 400, ""),
        ("GET / HTTP/1.1\n\n", 400, "Host"),
        ("GET / HTTP/1.1\nHost: h\nX: " + "x" * 3000, 431, ""),
        ("POST / HTTP/1.1\nHost: h\nContent-Length: 1001\n\n" + "x" * 1001, 413, "up to 1000 bytes"),
        ("POST / HTTP/1.1\nHost: h\nContent-Length: 1001\nExpect: 100-continue\n\n", 413, "up to 1000 bytes"),
        ("POST / HTTP/1.1\nHost: h\nTransfer-Encoding: chunked\n\n3e9\n" + "x" * 1001, 413, "up to 1000 bytes"),
        ("POST / HTTP/1.1\nHost: h\nContent-Length: x\n\n", 400, "Content-Length"),
        ("GET a/b HTTP/1.1\nHost: h\n\n", 400, "a path or an http URL"),
        ("GET http://user@h/ HTTP/1.1\nHost: h\n\n", 400, "Host must be"),
        ("GET / HTTP/1.1\nHost: h/i j\n\n", 400, "Host must be"),
        ("GET / HTTP/2.0\nHost: h\n\n", 505, "HTTP/1.1"),
        ("CONNECT h:1 HTTP/1.1\nHost: h\n\n", 501, "not a proxy"),
        ("GET / HTTP/1.1\nHost: h\nExpect: more\n\n", 417, "100-continue"),
        (
            "PUT / HTTP/1.1\nHost: h\nContent-Length: 1\nContent-Encoding: br\nExpect: 100-continue\n\n",
            415,
            "br is not",
        ),
        ("PUT / HTTP/1.1\nHost: h\nContent-Length: 1\nContent-Encoding: utf-8\n\n", 415, "utf-8 is not"),
    ],
)
async def test_invalid_request(connect: Connect, site: Site, request_text: str, status: int, reason: str) -> None:
    client = await connect()
    client.send(request_text)
    found, headers, body = await client.response()
    assert (found, headers["connection"]) == (status, "close")
    assert reason in body
    assert await client.is_closed()
    assert site.requests == []


async def test_an_error_of_the_handler_is_logged(
    connect: Connect, site: Site, caplog: pytest.LogCaptureFixture
) -> None:
    def fail(request: Request) -> Response:
        raise ZeroDivisionError("a fault")

    site.respond = fail
    client = await connect()
    client.send("GET / HTTP/1.1\nHost: h\n\n")
    status, _, body = await client.response()
    assert (status, "a fault" in body) == (500, False)
    assert "a fault" in caplog.text


async def test_a_client_that_sends_a_large_body_first_gets_the_response(connect: Connect) -> None:
    client = await connect()
    client.send("POST / HTTP/1.1\nHost: h\nContent-Length: 20000000\n\n")
    for _ in range(200):
        client.writer.write(b"x" * 100_000)
        await client.writer.drain()
    assert (await client.response())[0] == 413
    assert await client.is_closed()


async def test_large_bodies_have_a_common_limit(connect: Connect, site: Site) -> None:
    reply: Reply[Response] = Reply()
    site.respond = lambda request: reply
    request = "POST / HTTP/1.1\nHost: h\nContent-Length: 900\n\n" + "x" * 900
    first, second, third = [await connect() for _ in range(3)]
    first.send(request)
    while not site.requests:
        await asyncio.sleep(0)
    third.writer.write(compressed("gzip", gzip.compress(b"x" * 900)))
    assert (await third.response())[0] == 503
    second.send(request.replace("\n\n" + "x" * 900, "\nExpect: 100-continue\n\n"))
    assert (await second.response())[0] == 503
    assert await second.is_closed()
    reply.resolve(Response(200))
    assert (await first.response())[0] == 200
    for client in (third, first, third):  # all memory is free again
        client.send(request)
        assert (await client.response())[0] == 200


async def test_more_connections_wait_until_others_end(connect: Connect, site: Site) -> None:
    clients = [await connect() for _ in range(5)]
    for client in clients:
        client.send("GET / HTTP/1.1\nHost: h\n\n")
    for client in clients[:3]:
        await client.response()
    assert len(site.requests) == 3
    for client in clients[:2]:
        client.writer.close()
    assert [(await client.response())[0] for client in clients[3:]] == [200, 200]


async def test_a_streamed_body_ends_the_connection(connect: Connect, site: Site) -> None:
    bodies: list[StreamedBody] = []
    site.respond = lambda request: Response(200, content_type="text/event-stream", stream=bodies.append)
    client = await connect()
    client.send("GET / HTTP/1.1\nHost: h\n\n")
    status, headers, _ = await client.response(has_body=False)
    assert (status, headers["transfer-encoding"], headers["connection"]) == (200, "chunked", "close")
    (body,) = bodies
    body.write(b"one")
    assert await client.reader.readexactly(8) == b"3\r\none\r\n"
    body.write(b"two")
    body.close()
    assert await client.reader.read() == b"3\r\ntwo\r\n0\r\n\r\n"


async def test_a_streamed_body_notices_a_client_that_reads_slowly_or_leaves(connect: Connect, site: Site) -> None:
    bodies: list[StreamedBody] = []
    site.respond = lambda request: Response(200, stream=bodies.append)
    client = await connect()
    client.send("GET / HTTP/1.1\nHost: h\n\n")
    await client.response(has_body=False)
    (body,) = bodies
    assert body.drained() is None
    while (drained := body.drained()) is None:
        body.write(b"x" * 100_000)
    closed = asyncio.Event()
    body.on_closed = closed.set
    client.writer.transport.abort()
    async with asyncio.timeout(10):
        await closed.wait()
    assert drained.is_resolved
    assert not body.is_open
    body.write(b"nobody reads this")


class FakeTransport:
    """A transport that records what is written."""

    def __init__(self) -> None:
        self.written, self.is_closed, self.is_reading = b"", False, True

    def write(self, data: bytes) -> None:
        self.written += data

    def close(self) -> None:
        self.is_closed = True

    def is_closing(self) -> bool:
        return self.is_closed

    def pause_reading(self) -> None:
        self.is_reading = False

    def resume_reading(self) -> None:
        self.is_reading = True

    def get_extra_info(self, name: str) -> None:
        return None


def connected(clock: FakeClock, site: Site) -> tuple[HttpConnection, Any]:
    connection = HttpConnection(site, clock, HttpLimits(request_ms=1000, idle_ms=5000), lambda ended: None)
    transport: Any = FakeTransport()
    connection.connection_made(transport)
    return connection, transport


@pytest.mark.parametrize("sent", ["GET / HT", "POST / HTTP/1.1\r\nHost: h\r\nContent-Length: 90\r\n\r\nab"])
def test_a_slow_request_is_refused(site: Site, sent: str) -> None:
    clock = FakeClock()
    connection, transport = connected(clock, site)
    for character in sent:  # the timeout covers the whole request, not each byte
        connection.data_received(character.encode())
        clock.advance(1)
    clock.advance(999 - len(sent))
    assert not transport.is_closed
    clock.advance(1)
    assert transport.written.startswith(b"HTTP/1.1 408 ")
    assert transport.is_closed


@pytest.mark.parametrize("size", [1, 3, 1000])
def test_empty_lines_before_requests(site: Site, size: int) -> None:
    clock = FakeClock()
    connection, transport = connected(clock, site)
    data = b"\r\n\nPUT / HTTP/1.1\r\nHost: h\r\nContent-Length: 3\r\n\r\n\r\na\r\n" * 2
    for at in range(0, len(data), size):
        connection.data_received(data[at : at + size])
    clock.advance(4000)  # the trailing empty line must not start a request timeout
    assert [request.body for request in site.requests] == [b"\r\na"] * 2
    assert not transport.is_closed


def test_the_date_is_that_of_the_clock(site: Site) -> None:
    clock = FakeClock()
    connection, transport = connected(clock, site)
    connection.data_received(b"nonsense\r\n\r\n")
    text = transport.written.decode().partition("Date: ")[2].partition("\r")[0]
    date = parsedate_to_datetime(text)
    assert (date.timestamp(), f"{date:%a, %d %b %Y %T} GMT") == (clock.time_ms() // 1000, text)


def test_a_body_is_inflated_in_steps(site: Site) -> None:
    clock, content = FakeClock(), bytes(range(256)) * 20_000
    connection, _ = connected(clock, site)
    site.respond = lambda request: Response(204)
    connection.data_received(compressed("gzip", gzip.compress(content, 1)))
    assert site.requests == []
    clock.advance(1)
    assert (site.requests[0].body == content, "content-encoding" in site.requests[0].headers) == (True, False)
    assert max(map(len, inflated(gzip.compress(content, 1), "gzip"))) == 65536


@pytest.mark.parametrize(
    ("header", "expected"),
    [("gzip", True), ("br, GZIP; q=0.5", True), ("*", True), ("", False), ("gzip;q=0.0, *", False), ("br", False)],
)
def test_accepted_codings(header: str, expected: bool) -> None:
    assert accepts_gzip(header) is expected


def test_an_idle_connection_is_closed(site: Site) -> None:
    clock = FakeClock()
    connection, transport = connected(clock, site)
    clock.advance(4999)
    connection.data_received(b"GET / HTTP/1.1\r\nHost: h\r\n\r\n")
    written = transport.written
    assert written.startswith(b"HTTP/1.1 200 ")
    clock.advance(4999)
    assert not transport.is_closed
    clock.advance(1)
    assert transport.is_closed
    assert transport.written == written


def test_a_client_that_reads_no_responses_is_not_served(site: Site) -> None:
    clock = FakeClock()
    connection, _ = connected(clock, site)
    connection.pause_writing()
    connection.data_received(b"GET /1 HTTP/1.1\r\nHost: h\r\n\r\nGET /2 HTTP/1.1\r\nHost: h\r\n\r\n")
    clock.advance(1)
    assert site.requests == []
    connection.resume_writing()
    clock.advance(1)
    assert [request.path for request in site.requests] == ["/1", "/2"]


def test_pipeline_order() -> None:
    events: list[str] = []

    def step(name: str) -> Callable[..., Any]:
        def run(request: Request, following: Callable[[Request], Response]) -> Response:
            events.append(name)
            return Response(403) if request.path == f"/{name}" else following(request)

        return run

    handler = pipeline([step("first"), step("second")], lambda request: Response(200))
    assert handler(Request("GET", "/")) == Response(200)
    assert events == ["first", "second"]
    assert handler(Request("GET", "/first")) == Response(403)
    assert events == ["first", "second", "first"]
