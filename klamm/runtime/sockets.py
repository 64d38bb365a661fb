"""Keeps track of a node's sockets, so that a test can pause them or cut the node off from the other nodes.

Only a new connection passes through this module. Afterwards its transport calls the node's protocol directly, so
requests cost nothing extra. During a pause, a `_Holder` takes the protocol's place.
"""

from __future__ import annotations

import asyncio
import errno
from collections.abc import Callable
from typing import TYPE_CHECKING, Any, cast
from weakref import WeakKeyDictionary

if TYPE_CHECKING:
    from klamm.runtime.network import Listening, Network, TlsContext


class Sockets:
    """The listening sockets and the connections of one node. All its outgoing connections lead to other nodes."""

    def __init__(self) -> None:
        self.is_paused = self.is_isolated = False
        self.listening: list[_WatchedListening] = []
        self._is_outgoing: WeakKeyDictionary[asyncio.Transport, bool] = WeakKeyDictionary()
        self._holders: list[_Holder] = []

    def add(self, transport: asyncio.Transport, *, is_outgoing: bool) -> None:
        self._is_outgoing[transport] = is_outgoing
        if is_outgoing and self.is_isolated:
            transport.abort()
        elif self.is_paused:
            self._hold(transport)

    def pause(self) -> None:
        """Neither accept nor read anything. The connections stay open, and new ones wait in the backlog."""
        self.is_paused = True
        for listening in self.listening:
            listening.update()
        for transport in list(self._is_outgoing):
            self._hold(transport)

    def _hold(self, transport: asyncio.Transport) -> None:
        if not transport.is_closing():
            # An event loop decides by the protocol's class how it reads, so the holder must be of the same kind.
            is_buffered = isinstance(transport.get_protocol(), asyncio.BufferedProtocol)
            self._holders.append(_BufferedHolder(transport) if is_buffered else _DataHolder(transport))

    def held_connections(self) -> tuple[set[asyncio.Transport], set[asyncio.Transport]]:
        """Return the connections on which data has arrived during the pause, and those that are known to be closed."""
        unread = {each.transport for each in self._holders if each.has_data}
        return unread, {each.transport for each in self._holders if each.is_closed}

    def resume(self) -> None:
        """End the pause. Each connection gets what has arrived meanwhile."""
        self.is_paused = False
        holders, self._holders = self._holders, []
        for holder in holders:
            holder.release()
        for listening in self.listening:
            listening.update()

    def abort_paused(self) -> None:
        """Close the paused connections without serving what has arrived, and make no new ones."""
        self.isolate()
        holders, self._holders = self._holders, []
        for holder in holders:
            holder.abort()

    def isolate(self) -> None:
        """Close the outgoing connections, and fail new ones until `rejoin`."""
        self.is_isolated = True
        for transport, is_outgoing in list(self._is_outgoing.items()):
            if is_outgoing and not transport.is_closing():
                transport.abort()

    def rejoin(self) -> None:
        self.is_isolated = False


class WatchedNetwork:
    """A `Network` that adds the sockets of another one, `inner`, to a node's `Sockets`."""

    def __init__(self, inner: Network, sockets: Sockets) -> None:
        self.inner, self._sockets = inner, sockets

    async def listen(
        self,
        factory: Callable[[], asyncio.BaseProtocol],
        host: str,
        port: int,
        *,
        is_serving: bool = True,
        tls: TlsContext | None = None,
    ) -> Listening:
        def accept() -> asyncio.BaseProtocol:
            return _Opening(factory(), self._sockets, is_outgoing=False)

        inner = await self.inner.listen(accept, host, port, is_serving=is_serving, tls=tls)
        return _WatchedListening(inner, self._sockets)

    async def connect(self, factory: Callable[[], asyncio.BaseProtocol], host: str, port: int) -> None:
        self._check_route()
        await self.inner.connect(lambda: _Opening(factory(), self._sockets, is_outgoing=True), host, port)
        self._check_route()  # the isolation may have begun meanwhile, and has then closed the connection

    def _check_route(self) -> None:
        if self._sockets.is_isolated:
            raise OSError(errno.EHOSTUNREACH, "this node is isolated")


class _WatchedListening:
    """A `Listening` that accepts connections unless its owner or the node is paused."""

    def __init__(self, inner: Listening, sockets: Sockets) -> None:
        self._inner, self._sockets = inner, sockets
        self._is_paused_by_owner = self._is_paused = False
        sockets.listening.append(self)
        self.update()

    @property
    def port(self) -> int:
        return self._inner.port

    async def serve(self) -> None:
        await self._inner.serve()

    def pause(self) -> None:
        self._is_paused_by_owner = True
        self.update()

    def resume(self) -> None:
        self._is_paused_by_owner = False
        self.update()

    def update(self) -> None:
        was_paused = self._is_paused
        self._is_paused = self._is_paused_by_owner or self._sockets.is_paused
        if self._is_paused and not was_paused:
            self._inner.pause()
        elif was_paused and not self._is_paused:
            self._inner.resume()

    def adopt(self, transport: asyncio.Transport) -> None:
        self._inner.adopt(transport)
        self._sockets.add(transport, is_outgoing=False)

    async def close(self) -> None:
        if self in self._sockets.listening:
            self._sockets.listening.remove(self)
        await self._inner.close()


class _Opening(asyncio.Protocol):
    """Stands in for a protocol until its connection is made, to learn the transport."""

    def __init__(self, protocol: asyncio.BaseProtocol, sockets: Sockets, *, is_outgoing: bool) -> None:
        self._protocol, self._sockets, self._is_outgoing = protocol, sockets, is_outgoing

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        transport.set_protocol(self._protocol)
        self._protocol.connection_made(transport)
        self._sockets.add(cast(asyncio.Transport, transport), is_outgoing=self._is_outgoing)

    def connection_lost(self, exc: Exception | None) -> None:
        self._protocol.connection_lost(exc)


class _Holder(asyncio.BaseProtocol):
    """Takes the place of a connection's protocol during a pause, and passes the events on afterwards.

    It stops reading at the first data, so the rest stays in the system's buffer, as it does for a stopped process.
    Reading is not paused before that, because the protocol may have paused it for reasons of its own.
    """

    def __init__(self, transport: asyncio.Transport) -> None:
        self.transport = transport
        self._protocol: Any = transport.get_protocol()
        self._data = bytearray()
        self._has_eof = self._is_lost = False
        self._error: Exception | None = None
        self._flow_events: list[Callable[[], None]] = []
        transport.set_protocol(self)

    @property
    def has_data(self) -> bool:
        return bool(self._data)

    @property
    def is_closed(self) -> bool:
        return self._has_eof or self._is_lost

    def data_received(self, data: bytes | bytearray) -> None:
        self._data += data
        self.transport.pause_reading()

    def eof_received(self) -> bool:
        self._has_eof = True
        return True

    def pause_writing(self) -> None:
        self._flow_events.append(self._protocol.pause_writing)

    def resume_writing(self) -> None:
        self._flow_events.append(self._protocol.resume_writing)

    def connection_lost(self, exc: Exception | None) -> None:
        self._is_lost, self._error = True, exc

    def release(self) -> None:
        """Give the connection back to its protocol, with the events of the pause."""
        if not self._give_back():
            return
        for event in self._flow_events:
            event()
        if self._data:
            self.transport.resume_reading()
            self._deliver(bytes(self._data))
        if self._has_eof and not self._protocol.eof_received():
            self.transport.close()

    def abort(self) -> None:
        self._give_back()
        if not self._is_lost:
            self.transport.abort()

    def _give_back(self) -> bool:
        """Put the protocol in its place again, and return whether the connection is still open."""
        if self._is_lost:
            self._protocol.connection_lost(self._error)
            return False
        self.transport.set_protocol(self._protocol)
        return not self.transport.is_closing()

    def _deliver(self, data: bytes) -> None:
        self._protocol.data_received(data)


class _DataHolder(_Holder, asyncio.Protocol):
    pass


class _BufferedHolder(_Holder, asyncio.BufferedProtocol):
    def __init__(self, transport: asyncio.Transport) -> None:
        self._buffer = bytearray(1)
        super().__init__(transport)

    def get_buffer(self, sizehint: int) -> memoryview:
        return memoryview(self._buffer)

    def buffer_updated(self, nbytes: int) -> None:
        self.data_received(self._buffer[:nbytes])

    def _deliver(self, data: bytes) -> None:
        # It is a single byte, except on Windows, whose event loop passes on all that it has read.
        rest = memoryview(data)
        while rest and not self.transport.is_closing():
            buffer = self._protocol.get_buffer(len(rest))
            size = min(len(buffer), len(rest))
            buffer[:size] = rest[:size]
            self._protocol.buffer_updated(size)
            rest = rest[size:]
