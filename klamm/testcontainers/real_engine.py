"""The user's own container engine, which runs the images that klamm does not imitate."""

from __future__ import annotations

import asyncio
import contextlib
import hashlib
import json
import os
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Final, cast
from urllib.parse import urlsplit

from klamm.http.client import HttpClient
from klamm.http.message import Request, Response
from klamm.kproto.request import LOOPBACK
from klamm.runtime.clock import SystemClock
from klamm.runtime.network import TcpNetwork
from klamm.runtime.tasks import spawn
from klamm.system.nesting import parse_json
from klamm.system.text_files import read_limited
from klamm.testcontainers.errors import ApiError
from klamm.testcontainers.json_api import plain_path

NONE: Final = "none"
IDENTITY_QUERY: Final = "is-klamm=1"
IDENTITY: Final = b"klamm"
"""How an endpoint of klamm responds to a ping with that query. An engine ignores the query."""
_SOCKETS: Final = (
    "/var/run/docker.sock", "$XDG_RUNTIME_DIR/docker.sock", "$HOME/.docker/run/docker.sock",
    "$HOME/.docker/desktop/docker.sock", "$XDG_RUNTIME_DIR/podman/podman.sock",
)  # fmt: skip
_PING_TIMEOUT_MS: Final = 5000
_TIMEOUT_MS: Final = 300_000
_CLEANUP_TIMEOUT_MS: Final = 60_000
_LINE_BYTES_MAX: Final = 16 << 20


def find_address(environ: Mapping[str, str]) -> str:
    """Return the address of the engine that Docker's clients would use, or `NONE`."""
    if address := environ.get("DOCKER_HOST"):
        return address
    folder = Path(environ.get("DOCKER_CONFIG") or Path(environ.get("HOME", ""), ".docker"))
    with contextlib.suppress(OSError, ValueError, LookupError, TypeError, AttributeError):
        context = environ.get("DOCKER_CONTEXT") or parse_json(read_limited(folder / "config.json"))["currentContext"]
        meta = folder / "contexts/meta" / hashlib.sha256(context.encode()).hexdigest() / "meta.json"
        return str(parse_json(read_limited(meta))["Endpoints"]["docker"]["Host"])
    return next((f"unix://{path}" for path in map(os.path.expandvars, _SOCKETS) if os.path.exists(path)), NONE)


class RealEngine(TcpNetwork):
    """An engine on this machine. As a `Network`, it connects to the engine, whatever the address that it is given."""

    def __init__(self, address: str) -> None:
        self.is_klamm = False
        self._url = urlsplit(address)
        self._splicing: set[asyncio.Task[None]] = set()
        self.created: dict[str, Mapping[str, str]] = {}
        """The labels of what has been created through klamm, by its path in the API."""

    async def problem(self, environ: Mapping[str, str]) -> str:
        """Return why the engine cannot be used, or "" if it can."""
        address = self._url.geturl()
        if address == NONE:
            return "none was found, or --docker-host is none"
        is_local = self._url.scheme in ("tcp", "http") and self._url.hostname in LOOPBACK
        if self._url.scheme != "unix" and not (is_local and not environ.get("DOCKER_TLS_VERIFY")):
            return f"klamm can use only a container engine on this machine and without TLS, not {address}"
        try:
            response = await self.send(Request("GET", "/_ping", IDENTITY_QUERY), _PING_TIMEOUT_MS)
        except (ApiError, ValueError) as error:
            return str(error)
        self.is_klamm = response.body == IDENTITY
        return ""

    async def connect(self, factory: Callable[[], asyncio.BaseProtocol], host: str, port: int) -> None:
        if self._url.scheme == "unix":
            await asyncio.get_running_loop().create_unix_connection(factory, self._url.path)
        else:
            await super().connect(factory, self._url.hostname or "", self._url.port or 2375)

    async def send(self, request: Request, timeout_ms: float = _TIMEOUT_MS) -> Response:
        """Send a request, and return the whole response. Raises ApiError."""
        client = HttpClient(self, SystemClock(asyncio.get_running_loop()), timeout_ms)
        headers = {name: value for name, value in request.headers.items() if name != "connection"}
        try:
            response = await client.send("localhost", 80, request._replace(headers=headers))
        except OSError as error:
            raise ApiError(500, self._failure(error)) from None
        is_gone = response.status < 300 or response.status == 404
        if request.method == "DELETE" and is_gone:
            self.created.pop(plain_path(request), None)
        return response

    async def has(self, path: str) -> bool:
        return (await self.send(Request("GET", path))).status != 404

    async def create(self, request: Request, group: str, labels: Mapping[str, str]) -> Response:
        """Create a container, a network or a volume, and remember it for the cleanup."""
        response = await self.send(request)
        if response.status < 300:
            key = json.loads(response.body)["Name" if group == "volumes" else "Id"]
            self.created[f"/{group}/{key}"] = labels
        return response

    async def remove_created(self, covers: Callable[[Mapping[str, str]], bool]) -> None:
        """Remove what has been created through klamm with certain labels, containers first. Raises ApiError."""
        for path in sorted(path for path, labels in self.created.items() if covers(labels)):
            await self.send(Request("DELETE", path, "force=1&v=1"), _CLEANUP_TIMEOUT_MS)

    async def copy_lines(self, request: Request, write: Callable[[bytes], None]) -> bool:
        """Pass on each line of a streamed response, and return whether the request has succeeded."""
        reader = asyncio.StreamReader(_LINE_BYTES_MAX)
        with contextlib.ExitStack() as resources, contextlib.suppress(OSError, EOFError):

            def send(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
                resources.callback(writer.close)
                # With HTTP/1.0, the body is not chunked.
                writer.write(f"GET {request.path}?{request.query} HTTP/1.0\r\nHost: docker\r\n\r\n".encode("latin-1"))

            await self.connect(lambda: asyncio.StreamReaderProtocol(reader, send), "", 0)
            head = await reader.readuntil(b"\r\n\r\n")
            if head.split()[1:2] == [b"200"]:
                async for line in reader:
                    write(line)
                return True
        return False

    def _failure(self, error: OSError) -> str:
        reason = str(error).removeprefix("localhost:80").lstrip(": ")
        return f"the container engine at {self._url.geturl()} does not respond ({reason})"

    def forward(self, request: Request) -> Response:
        """Pass a request on, and connect its client to the engine for the response, which may be an endless stream."""
        headers = {**request.headers, "content-length": str(len(request.body))}
        for name in ("transfer-encoding", "expect"):
            headers.pop(name, None)
        if "upgrade" not in headers:
            headers["connection"] = "close"  # the client's next request must come to klamm again
        target = f"{request.path}?{request.query}" if request.query else request.path
        lines = [f"{request.method} {target} HTTP/1.1", *(f"{name}: {value}" for name, value in headers.items())]
        data = "\r\n".join([*lines, "", ""]).encode("latin-1") + request.body

        def take_over(transport: asyncio.Transport, following: bytes) -> None:
            splicing = spawn(self._splice(transport, data + following), "reach the container engine")
            self._splicing.add(splicing)
            splicing.add_done_callback(self._splicing.discard)

        return Response(200, take_over=take_over)

    async def _splice(self, client: asyncio.Transport, request: bytes) -> None:
        to_engine = _Pipe(client, is_client=False)
        client.set_protocol(asyncio.Protocol())
        try:
            await self.connect(lambda: to_engine, "", 0)
        except OSError as error:
            body = json.dumps({"message": self._failure(error)}).encode()
            client.write(b"HTTP/1.1 500 Error\r\nContent-Type: application/json\r\nConnection: close\r\n\r\n" + body)
            client.close()
            return
        if client.is_closing():
            to_engine.own.close()
            return
        client.set_protocol(_Pipe(to_engine.own, is_client=True))
        to_engine.own.write(request)
        client.resume_reading()


class _Pipe(asyncio.Protocol):
    """Writes what its own connection receives to the `other` one."""

    own: asyncio.Transport

    def __init__(self, other: asyncio.Transport, *, is_client: bool) -> None:
        self._is_client = is_client
        self._other = other

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self.own = cast(asyncio.Transport, transport)

    def data_received(self, data: bytes) -> None:
        if not self._other.is_closing():
            self._other.write(data)

    def eof_received(self) -> bool:
        """Pass on the end of a client's input, after which `exec` still sends output. The engine's end closes both."""
        if self._is_client and not self._other.is_closing():
            self._other.write_eof()
        return self._is_client

    def connection_lost(self, exc: Exception | None) -> None:
        self._other.close()

    def pause_writing(self) -> None:
        if not self._other.is_closing():
            self._other.pause_reading()

    def resume_writing(self) -> None:
        if not self._other.is_closing():
            self._other.resume_reading()
