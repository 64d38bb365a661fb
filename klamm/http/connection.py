"""One HTTP/1.1 server connection. h11 parses the requests, and the handler answers them one at a time."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Iterator
from functools import partial
from http import HTTPStatus
from typing import TYPE_CHECKING, Final, cast

import h11

from klamm.http.content_encoding import coding_of, inflated
from klamm.http.message import CloseConnection, Handler, Request, Response, text_response, with_headers
from klamm.http.request_head import RefusedError, announced_bytes, has_both_lengths, request_of
from klamm.http.streamed_body import StreamedBody
from klamm.runtime.reply import Reply
from klamm.system.tcp import seen_from
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from klamm.runtime.clock import Clock, Timer

log = logging.getLogger(__name__)


class HttpLimits(NamedTuple):
    """The size, time and connection limits of an HTTP server. The defaults are far above what ordinary clients need."""

    header_bytes: int = 65536
    body_bytes: int = 16 * 1024 * 1024
    all_bodies_bytes: int = 256 * 1024 * 1024
    """The maximum total body size of all requests that a server has not answered yet."""
    request_ms: float = 30_000
    """The timeout for receiving a request, from its first byte."""
    idle_ms: float = 120_000
    """The time for which a connection may stay idle between two requests."""
    connections: int = 1000


_NO_CONTENT: Final = frozenset({204, 304})
_END: Final = h11.EndOfMessage()
_DISCARDING_MS: Final = 5000.0


class BodyMemory:
    """The memory used by request bodies, shared by all connections of a server."""

    def __init__(self) -> None:
        self.used_bytes = 0


class HttpConnection(asyncio.Protocol):
    """An HTTP server connection.

    The callback `closed` is called once, with this object, after the connection has closed. `host` is the listening
    socket's host.
    """

    def __init__(
        self,
        handler: Handler,
        clock: Clock,
        limits: HttpLimits,
        closed: Callable[[HttpConnection], None],
        memory: BodyMemory | None = None,
        host: str = "",
    ) -> None:
        self._handler, self._clock, self._limits, self._closed = handler, clock, limits, closed
        self._memory, self._host = memory or BodyMemory(), host
        self._http = h11.Connection(h11.SERVER, max_incomplete_event_size=limits.header_bytes)
        self._transport: asyncio.Transport | None = None
        self._timer: Timer | None = None
        self._request: Request | None = None
        """The current request, without its body."""
        self._is_head = False
        self._body: list[bytes] = []
        self._body_bytes = 0
        self._is_receiving = self._is_responding = False
        self._is_writable = True
        self._is_discarding = False
        """Whether the final response has been sent, and the rest of the request is being discarded."""
        self._stream: StreamedBody | None = None
        self.first_bytes = b""
        self.error: Exception | None = None
        """The error with which the connection was lost, such as that of a failed TLS handshake."""

    # --- the transport

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast(asyncio.Transport, transport)
        self._expect_within(self._limits.idle_ms)

    def connection_lost(self, exc: Exception | None) -> None:
        self._transport, self.error = None, exc and exc.with_traceback(None)  # a traceback would be a cycle
        self._cancel_timer()
        self._release_body()
        if self._stream is not None:
            self._stream.disconnected()
        self._closed(self)

    def data_received(self, data: bytes) -> None:
        if self._stream is not None or self._is_discarding:
            return  # the connection closes after this response
        self.first_bytes = self.first_bytes or data[:4]
        self._http.receive_data(data)
        self._advance()

    def eof_received(self) -> bool:
        """Handle a half-close. Returns True to keep the connection open if the client still awaits a response."""
        if self._stream is not None or self._is_discarding:
            return False
        self._http.receive_data(b"")
        self._advance()
        return self._is_responding

    def pause_writing(self) -> None:
        """Stop processing requests until the client reads its responses."""
        self._is_writable = False
        if self._stream is not None:
            self._stream.pause()
        elif self._transport is not None and not self._transport.is_closing():
            self._transport.pause_reading()

    def resume_writing(self) -> None:
        self._is_writable = True
        if self._stream is not None:
            self._stream.resume()
        if not self._is_responding:
            self._continue()

    def close(self) -> None:
        """Close the connection once all written data is sent."""
        self._cancel_timer()
        if self._transport is not None:
            self._transport.close()

    # --- a request

    def _advance(self) -> None:
        """Process the received data, and resume reading once all of its requests have been answered."""
        self._parse()
        if self._transport and not self._transport.is_closing() and self._is_writable and not self._is_responding:
            self._transport.resume_reading()

    def _parse(self) -> None:
        """Process the received data until a request is complete or no data is left."""
        while self._transport is not None and not self._is_responding and self._is_writable:
            if not self._has_begun():
                return
            try:
                event = self._http.next_event()
                if isinstance(event, h11.Request):
                    self._is_head = event.method == b"HEAD"
                    self._request = request_of(event)
                    self._check_size(announced_bytes(self._request.headers))
                elif isinstance(event, h11.Data):
                    self._keep(bytes(event.data))
                elif isinstance(event, h11.EndOfMessage):
                    self._serve()
                elif event is h11.NEED_DATA:
                    if self._http.they_are_waiting_for_100_continue:
                        self._send(h11.InformationalResponse(status_code=100, headers=[], reason=b"Continue"))
                    return
                else:  # closed by the client, or paused after a final response
                    self.close()
                    return
            except h11.RemoteProtocolError as error:
                self._refuse(error.error_status_hint, str(error))
                return
            except RefusedError as error:
                self._refuse_body(error)
                return

    def _has_begun(self) -> bool:
        """Return whether a request or EOF has arrived. Leading empty lines are dropped (RFC 9112, 2.2)."""
        if self._is_receiving:
            return True
        data, is_closed = self._http.trailing_data
        if data.startswith((b"\r", b"\n")):
            self._http = h11.Connection(h11.SERVER, max_incomplete_event_size=self._limits.header_bytes)
            if data := data.lstrip(b"\r\n"):
                self._http.receive_data(data)
            if is_closed:
                self._http.receive_data(b"")
        if data:
            self._is_receiving = True
            self._expect_within(self._limits.request_ms)
        return bool(data) or is_closed

    def _check_size(self, more_bytes: int) -> None:
        """Raise RefusedError if `more_bytes` of body would exceed a size limit."""
        if self._body_bytes + more_bytes > self._limits.body_bytes:
            raise RefusedError(413, f"the body of a request can have up to {self._limits.body_bytes} bytes")
        if self._memory.used_bytes + more_bytes > self._limits.all_bodies_bytes:
            raise RefusedError(503, "too many large requests at the same time")

    def _keep(self, data: bytes) -> None:
        self._check_size(len(data))
        self._body_bytes += len(data)
        self._memory.used_bytes += len(data)
        self._body.append(data)

    def _serve(self) -> None:
        assert self._transport is not None and self._request is not None
        self._cancel_timer()
        self._is_receiving, self._is_responding = False, True
        self._transport.pause_reading()
        peer = self._transport.get_extra_info("peername")
        tls = self._transport.get_extra_info("ssl_object")
        request = self._request._replace(
            body=self._take_body(),
            peer=seen_from(self._host, str(peer[0])) if peer else "",
            certificate=None if tls is None else tls.getpeercert(True),
        )
        if request.body and (coding := coding_of(request.headers.get("content-encoding", ""))):
            self._release_body()
            self._inflate(request, inflated(request.body, coding))
        else:
            self._handle(request)

    def _inflate(self, request: Request, pieces: Iterator[bytes]) -> None:
        """Decompress one piece of the body per event loop iteration. The size limits apply to the decompressed body."""
        if self._transport is None or self._transport.is_closing():
            return
        try:
            if piece := next(pieces, None):
                self._keep(piece)
        except RefusedError as error:
            self._respond(text_response(error.status, f"{error.message}, also after decompression"))
            return
        except ValueError as error:
            self._respond(text_response(400, f"the body is not valid {request.headers['content-encoding']}: {error}"))
            return
        if piece is not None:
            self._clock.call_soon(partial(self._inflate, request, pieces))
            return
        headers = {name: text for name, text in request.headers.items() if name != "content-encoding"}
        self._handle(request._replace(headers=headers, body=self._take_body()))

    def _handle(self, request: Request) -> None:
        response: Response | Reply[Response]
        try:
            response = self._handler(request) if request.path != "*" else Response(204)
        except Exception as error:
            self._respond(error)
            return
        if isinstance(response, Reply):
            response.then(self._respond)
        else:
            self._respond(response)

    def _take_body(self) -> bytes:
        """Return the received body. It counts against the memory limit until the response is sent."""
        body, self._body = b"".join(self._body), []
        return body

    def _release_body(self) -> None:
        self._memory.used_bytes -= self._body_bytes
        self._body, self._body_bytes = [], 0

    def _respond(self, response: Response | Exception) -> None:
        self._release_body()
        if self._transport is None:
            return
        if isinstance(response, CloseConnection):
            self.close()
            return
        if isinstance(response, Exception):
            log.error("an HTTP request failed", exc_info=response)
            response = text_response(500, "see the log of the server")
        if response.take_over is not None:
            transport = self._transport
            self.connection_lost(None)
            response.take_over(transport, bytes(self._http.trailing_data[0]))
            return
        if response.stream is not None and not self._is_head:
            self._begin_stream(response, response.stream)
            return
        self._write(response, closes=self._request is not None and has_both_lengths(self._request))
        self._is_responding = False
        if self._http.our_state is not h11.DONE or self._http.their_state is not h11.DONE:
            self.close()
            return
        self._http.start_next_cycle()
        self._request, self._is_head = None, False  # reset, in case the next request is malformed
        self._expect_within(self._limits.idle_ms)
        if self._is_writable:
            self._continue()

    def _begin_stream(self, response: Response, write_body: Callable[[StreamedBody], None]) -> None:
        assert self._transport is not None
        self._write_head(response, [("Connection", "close")])
        self._stream = StreamedBody(lambda data: self._send(h11.Data(data=data)), self._end_stream, self.close)
        if not self._is_writable:
            self._stream.pause()
        self._transport.resume_reading()  # to notice when the client disconnects
        write_body(self._stream)

    def _end_stream(self) -> None:
        self._send(_END)
        self.close()

    def _continue(self) -> None:
        """Receive the next request, which may have arrived already."""
        if self._transport is None or self._transport.is_closing() or self._is_discarding:
            return
        data, is_closed = self._http.trailing_data
        if data or is_closed:
            self._clock.call_soon(self._advance)  # so that pipelined requests do not starve other clients
        else:
            self._transport.resume_reading()

    def _refuse(self, status: int, message: str) -> None:
        """Reject an invalid request and close the connection, because it is unknown where the next request starts."""
        if self._http.our_state in (h11.IDLE, h11.SEND_RESPONSE):
            self._write(text_response(status, message), closes=True)
        self.close()

    def _refuse_body(self, error: RefusedError) -> None:
        """Reject a request before its body is complete, and read and discard the rest of the body.

        The connection is not closed at once, because most clients send the whole body before they read, and would lose
        the response if the connection were reset.
        """
        assert self._transport is not None
        self._write(with_headers(error.headers, text_response(error.status, error.message)), closes=True)
        self._release_body()
        self._is_discarding, self._is_receiving = True, False
        if self._transport.can_write_eof():
            self._transport.write_eof()
        self._expect_within(_DISCARDING_MS)

    def _write(self, response: Response, closes: bool = False) -> None:
        has_length = response.status not in _NO_CONTENT and response.stream is None  # HEAD of a stream has no length
        framing = [("Content-Length", str(len(response.body)))] if has_length else []
        self._write_head(response, [*framing, ("Connection", "close")] if closes else framing)
        if response.body and not self._is_head:
            self._send(h11.Data(data=response.body))
        self._send(_END)

    def _write_head(self, response: Response, framing: list[tuple[str, str]]) -> None:
        from email.utils import formatdate  # startup must not wait for this import

        headers = [("Date", formatdate(self._clock.time_ms() // 1000, usegmt=True)), *response.headers]
        if response.content_type is not None:
            headers.append(("Content-Type", response.content_type))
        reason = HTTPStatus(response.status).phrase
        event = h11.Response(status_code=response.status, headers=[*headers, *framing], reason=reason.encode())
        self._send(event)

    def _send(self, event: h11.Event) -> None:
        data = self._http.send(event)
        if data and self._transport is not None:
            self._transport.write(data)

    # --- timeouts

    def _expect_within(self, time_ms: float) -> None:
        self._cancel_timer()
        self._timer = self._clock.call_later(time_ms, self._expire)

    def _cancel_timer(self) -> None:
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None

    def _expire(self) -> None:
        self._timer = None
        if self._is_receiving:
            self._refuse(408, f"a request has to arrive within {self._limits.request_ms / 1000:g} s")
        else:
            self.close()
