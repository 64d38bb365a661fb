"""An HTTP client for requests to other nodes. It opens one connection per request."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Final, cast

import h11

from klamm.http.message import Request, Response
from klamm.runtime.reply import Reply
from klamm.runtime.tasks import spawn
from klamm.system.addresses import address_text

if TYPE_CHECKING:
    from collections.abc import Mapping

    from klamm.runtime.clock import Clock
    from klamm.runtime.network import Network

CONNECT_MS: Final = 3000.0


class NotSentError(OSError):
    """Raised when no connection could be made, which means that the other node has not seen the request."""


class HttpClient:
    def __init__(
        self, network: Network, clock: Clock, timeout_ms: float, headers: Mapping[str, str] | None = None
    ) -> None:
        """Create a client. `headers` are the default headers for each request."""
        self._headers = headers or {}
        self._network, self._clock, self._timeout_ms = network, clock, timeout_ms
        self._connecting: set[asyncio.Future[None]] = set()

    def send(self, host: str, port: int, request: Request) -> Reply[Response]:
        """Send the request. The reply resolves with the response, or with an OSError."""
        request = request._replace(headers={**self._headers, **request.headers})
        address = address_text(host, port)
        exchange = _Exchange(address, request)
        timer = self._clock.call_later(self._timeout_ms, exchange.time_out)
        exchange.reply.then(lambda _: timer.cancel())
        connect_timer = self._clock.call_later(CONNECT_MS, exchange.require_connection)
        exchange.reply.then(lambda _: connect_timer.cancel())
        connecting = spawn(
            self._connect(exchange, host, port),
            f"connect to {address}",
            lambda error: exchange.reply.resolve(NotSentError(f"{address}: {error}")),
        )
        self._connecting.add(connecting)
        connecting.add_done_callback(self._connecting.discard)
        return exchange.reply

    async def _connect(self, exchange: _Exchange, host: str, port: int) -> None:
        try:
            await self._network.connect(lambda: exchange, host, port)
        except OSError as error:
            exchange.reply.resolve(NotSentError(f"{address_text(host, port)}: {error.strerror or error}"))


class _Exchange(asyncio.Protocol):
    """Sends one request on a new connection and reads the response."""

    def __init__(self, address: str, request: Request) -> None:
        self.reply: Reply[Response] = Reply()
        self._address, self._request = address, request
        self._http = h11.Connection(h11.CLIENT)
        self._transport: asyncio.Transport | None = None
        self._head: h11.Response | None = None
        self._body = bytearray()

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast(asyncio.Transport, transport)
        if self.reply.is_resolved:
            self._transport.close()
            return
        request = self._request
        target = f"{request.path}?{request.query}" if request.query else request.path
        headers = {**request.headers, "host": self._address, "content-length": str(len(request.body))}
        for name in ("transfer-encoding", "expect"):
            headers.pop(name, None)
        # The server decoded the header values as Latin-1, so this restores the original bytes.
        fields = [(name.encode(), text.encode("latin-1")) for name, text in (*headers.items(), ("connection", "close"))]
        head = h11.Request(method=request.method, target=target, headers=fields)
        events = (head, h11.Data(data=request.body), h11.EndOfMessage())
        self._transport.write(b"".join(self._http.send(event) or b"" for event in events))

    def data_received(self, data: bytes) -> None:
        self._http.receive_data(data)
        self._read()

    def eof_received(self) -> None:
        if self._head is not None:  # closing the connection can mark the end of the body
            self._http.receive_data(b"")
            self._read()

    def connection_lost(self, exc: Exception | None) -> None:
        self.reply.resolve(ConnectionError(f"{self._address} closed the connection without a response"))

    def require_connection(self) -> None:
        """Fail the request if the connection is not established yet.

        This is needed because a connection attempt hangs if a firewall drops packets instead of refusing them.
        """
        if self._transport is None:
            self.reply.resolve(NotSentError(f"{self._address} has not accepted the connection in time"))

    def time_out(self) -> None:
        self.reply.resolve(TimeoutError(f"{self._address} has not responded in time"))
        if self._transport is not None:
            self._transport.abort()

    def _read(self) -> None:
        assert self._transport is not None
        try:
            while (event := self._http.next_event()) is not h11.NEED_DATA:
                if isinstance(event, h11.Response):
                    self._head = event
                elif isinstance(event, h11.Data):
                    self._body += event.data
                elif isinstance(event, h11.EndOfMessage):
                    self.reply.resolve(self._response())
                    self._transport.close()
                    return
                elif isinstance(event, h11.ConnectionClosed):
                    return
        except h11.RemoteProtocolError as error:
            self.reply.resolve(ConnectionError(f"{self._address} has sent an invalid response: {error}"))
            self._transport.abort()

    def _response(self) -> Response:
        assert self._head is not None
        headers = {name.decode("ascii"): value.decode("latin-1") for name, value in self._head.headers}
        more = [(name, headers[name]) for name in ("allow",) if name in headers]
        return Response(self._head.status_code, bytes(self._body), headers.get("content-type"), more)
