"""The HTTP server: a listening socket and its connections."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING

from klamm.http.connection import BodyMemory, HttpConnection, HttpLimits

if TYPE_CHECKING:
    from collections.abc import Callable

    from klamm.http.message import Handler
    from klamm.runtime.clock import Clock
    from klamm.runtime.network import Listening, Network, TlsContext


class HttpServer:
    """An HTTP server for one handler. Call `start` and `close` once each."""

    def __init__(
        self,
        network: Network,
        clock: Clock,
        handler: Handler,
        limits: HttpLimits | None = None,
        tls: TlsContext | None = None,
    ) -> None:
        """Create the server. `tls` is None for plain HTTP."""
        self._network, self._clock, self._handler = network, clock, handler
        self._limits, self._tls = limits or HttpLimits(), tls
        self._listening: Listening | None = None
        self._host = ""
        self._connections: set[HttpConnection] = set()
        self._memory = BodyMemory()
        self.on_closed: Callable[[HttpConnection], None] = lambda connection: None
        self.accepted_count = 0
        """The number of connections accepted since startup."""

    @property
    def connection_count(self) -> int:
        return len(self._connections)

    async def start(self, host: str, port: int) -> int:
        """Accept connections. Returns the port, which the system chooses if `port` is 0. Raises OSError."""
        self._host = host
        if self._tls is None:
            self._listening = await self._network.listen(self._connect, host, port)
        else:
            self._listening = await self._network.listen(self._connect, host, port, tls=self._tls)
        return self._listening.port

    async def close(self) -> None:
        """Close the socket and all connections."""
        if self._listening is not None:
            await self._listening.close()
        for connection in list(self._connections):
            connection.close()

    def _connect(self) -> asyncio.BaseProtocol:
        connection = HttpConnection(
            self._handler, self._clock, self._limits, self._disconnected, self._memory, self._host
        )
        self._connections.add(connection)
        self.accepted_count += 1
        if len(self._connections) == self._limits.connections and self._listening is not None:
            self._listening.pause()  # further clients wait in the backlog
        return connection

    def _disconnected(self, connection: HttpConnection) -> None:
        if len(self._connections) == self._limits.connections and self._listening is not None:
            self._listening.resume()
        self._connections.discard(connection)
        self.on_closed(connection)
