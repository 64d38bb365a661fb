"""A TCP relay between an application and its database or HTTP service, which can hold, cut and refuse traffic.

The relay knows no protocol, and divides each connection's traffic into exchanges by direction alone. An exchange begins
with the application's first bytes on a connection, or with its first bytes after the server has sent something. Its
response is what the server sends next. So a server's greeting, such as MySQL's, belongs to no exchange.

All state belongs to the relay's own thread. The public methods are for other threads, and return once they have taken
effect.
"""

from __future__ import annotations

import asyncio
import threading
from collections import deque
from collections.abc import Callable
from concurrent.futures import Future
from contextlib import suppress
from dataclasses import dataclass
from enum import Enum
from typing import Final, Literal

from klamm.runtime.network import TcpNetwork
from klamm.runtime.tasks import spawn
from klamm.server.network.event_loop import new_event_loop
from klamm.system import real_time, tcp_reset
from klamm.system.stream import Stream
from klamm.tuples import NamedTuple

_EXCHANGES_MAX: Final = 10_000
_REQUEST_BYTES_MAX: Final = 4096
_READ_BYTES: Final = 65536
_QUEUED_BYTES_MAX: Final = 1 << 20
"""How much a held connection still reads. It has to read to notice that the application has died."""
_QUEUE_FULL = 1
_PEER_FULL = 2
"""Bit flags for why reading is paused: the link's queue is full, or the other socket's write buffer is."""


class Exchange(NamedTuple):
    time_ms: float
    """The wall time at which the request began."""
    response_ms: float | None
    """The wall time at which the response began to arrive from the server, or None if it has not."""
    request: bytes
    """The first 4 KiB of the request."""


class Hold:
    """Stops one request or response, and all later traffic on its connection. `Relay.hold` creates it."""

    def __init__(self, relay: Relay, side: Literal["request", "response"], nth: int, after: bytes) -> None:
        self.is_hit = False
        """Whether something is being held, or was."""
        self._relay = relay
        self._side = side
        self._exchanges_left = nth
        self._after = after
        """The bytes that start the count. Empty once they have been seen."""
        self._counted_up_to = 0
        """The number of the last exchange that has been counted, or that began before this hold."""
        self._target: int | None = None
        self._link: _Link | None = None

    @property
    def is_abandoned(self) -> bool:
        """Whether the application has closed the connection while its request was held."""
        return self._link is not None and self._link._is_ended

    def release(self) -> None:
        """Pass on what is held. A hold that was never hit is disarmed."""
        self._relay._call(lambda: self._end(is_cut=False))

    def cut(self) -> None:
        """Discard what is held, and reset its connection in both directions. A hold that was never hit is disarmed."""
        self._relay._call(lambda: self._end(is_cut=True))

    def respond(self, response: bytes) -> None:
        """Discard the held request, send `response` in place of the server, and close the connection."""

        def respond() -> None:
            if self._link is not None:
                self._link.respond(response)
                self._link = None

        self._relay._call(respond)

    def _count(self, number: int, data: bytes) -> None:
        """Count the exchange `number`, unless it has been counted. `data` is the newest part of its request."""
        if self._target is None and number > self._counted_up_to and self._after in data:
            self._after = b""
            self._counted_up_to = self._relay._exchange_count
            self._exchanges_left -= 1
            if not self._exchanges_left:
                self._target = number

    def _end(self, *, is_cut: bool) -> None:
        if self in self._relay._armed:
            self._relay._armed.remove(self)
        link = self._link
        self._link = None
        if link is not None and is_cut:
            link.reset()
        elif link is not None:
            link.release(self)


class Relay:
    """Listens on a free port of 127.0.0.1, and relays each connection to `host` and `port`. Raises OSError.

    If the server cannot be reached, the application's connection is reset.
    """

    port: int

    def __init__(self, host: str, port: int) -> None:
        self._server = (host, port)
        self._network = TcpNetwork()
        self._buffer = memoryview(bytearray(_READ_BYTES))
        self._exchanges: deque[_OpenExchange] = deque(maxlen=_EXCHANGES_MAX)
        self._exchange_count = 0
        self._armed: list[Hold] = []
        self._links: set[_Link] = set()
        self._is_refusing = False
        self._is_closed = False
        self._calling = threading.Lock()
        started: Future[int] = Future()
        self._thread = threading.Thread(target=self._run, args=(started,), name="klamm-relay", daemon=True)
        self._thread.start()
        self.port = started.result()

    def exchanges(self) -> list[Exchange]:
        """Return the newest 10,000 exchanges, oldest first. This also works after `close`."""
        return [Exchange(each.time_ms, each.response_ms, each.request) for each in self._exchanges.copy()]

    def hold(self, side: Literal["request", "response"], *, nth: int = 1, after: bytes = b"") -> Hold:
        """Hold the request or the response of the `nth` exchange that begins from now on, over all connections.

        With `after`, the first exchange whose request contains those bytes is number 1. If a request arrives in several
        parts, such as HTTP headers and a body, the parts before the one with those bytes have been passed on already.

        If the application closes its connection while its request is held, the connection is cut. TCP does not show
        whether the application has only half-closed it or has died, and a dead application's request must not arrive.
        """
        if nth < 1:
            raise ValueError(f"nth must be at least 1, not {nth}")
        hold = Hold(self, side, nth, after)

        def arm() -> None:
            hold._counted_up_to = self._exchange_count
            self._armed.append(hold)

        self._call(arm)
        return hold

    def refuse(self) -> None:
        """Reset all connections, and reset each new one until `accept`. The port stays bound."""
        self._call(self._refuse)

    def accept(self) -> None:
        """Relay new connections again after `refuse`."""
        self._call(lambda: setattr(self, "_is_refusing", False))

    def close(self) -> None:
        """Reset all connections, discard what is held, and free the port. Later calls of any method have no effect."""
        with self._calling:
            if not self._is_closed:
                self._is_closed = True
                self._loop.call_soon_threadsafe(self._stopping.set)
        self._thread.join()

    def _call(self, function: Callable[[], None]) -> None:
        """Run a function on the relay's thread, and wait for it."""

        async def call() -> None:
            function()

        with self._calling:
            if not self._is_closed:
                asyncio.run_coroutine_threadsafe(call(), self._loop).result()

    def _run(self, started: Future[int]) -> None:
        try:
            with asyncio.Runner(loop_factory=new_event_loop) as runner:
                runner.run(self._serve(started))
        except Exception as error:
            if started.done():
                raise
            started.set_exception(error)

    async def _serve(self, started: Future[int]) -> None:
        self._loop = asyncio.get_running_loop()
        self._stopping = asyncio.Event()
        listening = await self._network.listen(lambda: _Link(self).application, "127.0.0.1", 0)
        started.set_result(listening.port)
        await self._stopping.wait()
        await listening.close()
        self._refuse()
        # Connections that have just been accepted are reset when their tasks run.
        await asyncio.gather(*asyncio.all_tasks() - {asyncio.current_task()}, return_exceptions=True)

    def _refuse(self) -> None:
        self._is_refusing = True
        for link in list(self._links):
            link.reset()


@dataclass(slots=True)
class _OpenExchange:
    """An exchange whose request can still grow. Exchanges are numbered from 1, over all connections."""

    number: int
    time_ms: float
    response_ms: float | None = None
    request: bytes = b""
    tail: bytes = b""
    """The end of the request so far, for finding a hold's `after` across two reads."""


class _HeldData(NamedTuple):
    """Bytes that a hold keeps from being forwarded, and the side that has sent them."""

    source: _Side
    data: bytes


class _End(Enum):
    CLOSED = "closed or half-closed"
    LOST = "reset"


class _Side(Stream):
    """A link's connection to the application or to the server."""

    def __init__(self, link: _Link, buffer: memoryview) -> None:
        super().__init__()
        self._link = link
        self._buffer = buffer

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        super().connection_made(transport)
        self._link.on_connect(self)

    def get_buffer(self, sizehint: int) -> memoryview:
        return self._buffer

    def buffer_updated(self, nbytes: int) -> None:
        self._link.receive(self, bytes(self._buffer[:nbytes]))

    def eof_received(self) -> bool:
        self._link.receive(self, _End.CLOSED)
        return True

    def connection_lost(self, exc: Exception | None) -> None:
        self.transport = None
        self._link.receive(self, _End.LOST)

    def pause_writing(self) -> None:
        self._link.peer_of(self).pause(_PEER_FULL)

    def resume_writing(self) -> None:
        self._link.peer_of(self).resume(_PEER_FULL)

    def write(self, data: bytes) -> None:
        if self.is_open:
            self.send_one(data)

    def half_close(self) -> None:
        if self.transport is not None and self.is_open:
            with suppress(OSError):  # the other end has reset the connection, which `connection_lost` reports
                self.transport.write_eof()

    def reset(self) -> None:
        if self.transport is not None and self.is_open:
            tcp_reset.reset(self.transport)
        else:
            self.abort()


class _Link:
    """One connection of the application, and the connection to the server that belongs to it.

    Everything that arrives from either side goes through one queue, which waits while the link connects or is held.
    """

    def __init__(self, relay: Relay) -> None:
        self._relay = relay
        self.application = _Side(self, relay._buffer)
        self._server = _Side(self, relay._buffer)
        self._connecting: asyncio.Task[None] | None = None
        self._is_connected = False
        self._is_ended = False
        self._queue: deque[tuple[_Side, bytes | _End]] = deque()
        self._queued_bytes = 0
        self._holds: list[Hold] = []
        self._held: _HeldData | None = None
        self._exchange: _OpenExchange | None = None
        """The exchange that has no response yet."""
        self._closed_sides: set[_Side] = set()
        self._has_responded = False

    def peer_of(self, side: _Side) -> _Side:
        return self._server if side is self.application else self.application

    def on_connect(self, side: _Side) -> None:
        if self._is_ended or self._relay._is_refusing:
            self.reset()
        elif side is self.application:
            self._relay._links.add(self)
            self._connecting = spawn(self._connect(), "connect to the dependency", lambda _: self.reset())
        else:
            self._is_connected = True
            self._drain()

    def receive(self, source: _Side, event: bytes | _End) -> None:
        if self._is_ended:
            return
        if self._has_responded:
            if source is self.application and isinstance(event, _End):
                self._end()
                self.application.close()
            return
        if isinstance(event, bytes):
            self._queued_bytes += len(event)
            if self._queued_bytes > _QUEUED_BYTES_MAX:
                source.pause(_QUEUE_FULL)
        self._queue.append((source, event))
        self._drain()

    def release(self, hold: Hold) -> None:
        self._holds.remove(hold)
        if not self._holds and self._held is not None:
            source, data = self._held
            self._held = None
            self.peer_of(source).write(data)
            self._drain()

    def respond(self, response: bytes) -> None:
        """Respond in place of the server, and discard all that the application sends until it closes the connection.

        Closing at once would reset a connection with unread data, and the application could miss the response.
        """
        if self._is_ended:
            return
        self._has_responded = True
        self._held = None
        self._queue.clear()
        if self._exchange is not None:
            self._exchange.response_ms = real_time.time_ns() / 1e6
        self._server.reset()
        self.application.resume(_QUEUE_FULL)
        self.application.resume(_PEER_FULL)
        self.application.write(response)
        self.application.half_close()

    def reset(self) -> None:
        self._end()
        if self._connecting is not None and not self._is_connected:
            self._connecting.cancel()
        self.application.reset()
        self._server.reset()

    async def _connect(self) -> None:
        try:
            await self._relay._network.connect(lambda: self._server, *self._relay._server)
        except OSError:
            self.reset()

    def _end(self) -> None:
        self._is_ended = True
        self._held = None
        self._queue.clear()
        self._relay._links.discard(self)

    def _drain(self) -> None:
        while self._queue and self._is_connected and self._held is None:
            source, event = self._queue.popleft()
            if isinstance(event, bytes):
                self._queued_bytes -= len(event)
                self._pass_on(source, event)
            elif event is _End.LOST:
                self.reset()
            else:
                self._pass_on_close(source)
        if not self._queue:
            self.application.resume(_QUEUE_FULL)
            self._server.resume(_QUEUE_FULL)
        is_request_held = self._held is not None and self._held.source is self.application
        if is_request_held and any(side is self.application and isinstance(each, _End) for side, each in self._queue):
            self.reset()

    def _pass_on(self, source: _Side, data: bytes) -> None:
        if source is self.application:
            side = "request"
            exchange = self._record_request(data)
        elif self._exchange is not None:
            side = "response"
            exchange = self._exchange
            self._exchange = None
            exchange.response_ms = real_time.time_ns() / 1e6
        else:  # a greeting, or the rest of a response
            self.application.write(data)
            return
        self._holds = [hold for hold in self._relay._armed if hold._target == exchange.number and hold._side == side]
        for hold in self._holds:
            self._relay._armed.remove(hold)
            hold._link = self
            hold.is_hit = True
        if self._holds:
            self._held = _HeldData(source, data)
        else:
            self.peer_of(source).write(data)

    def _record_request(self, data: bytes) -> _OpenExchange:
        relay = self._relay
        exchange = self._exchange
        if exchange is None:
            relay._exchange_count += 1
            exchange = _OpenExchange(relay._exchange_count, real_time.time_ns() / 1e6, None, data[:_REQUEST_BYTES_MAX])
            relay._exchanges.append(exchange)
            self._exchange = exchange
        else:
            exchange.request += data[: _REQUEST_BYTES_MAX - len(exchange.request)]
        if relay._armed:
            searched = exchange.tail + data
            exchange.tail = searched[-max(1, *(len(hold._after) for hold in relay._armed)) :]
            for hold in relay._armed:
                hold._count(exchange.number, searched)
        return exchange

    def _pass_on_close(self, source: _Side) -> None:
        self._closed_sides.add(source)
        if len(self._closed_sides) == 1:
            self.peer_of(source).half_close()
        else:
            self._end()
            self.application.close()
            self._server.close()
