"""A listening address: accepts connections, enforces their limits, and passes requests to a dispatcher."""

from __future__ import annotations

import asyncio
import itertools
import logging
from collections.abc import Callable, Iterator
from typing import Final, Protocol

from klamm.kproto.errors import ProtocolError
from klamm.kproto.frame import SCRATCH_BYTES, FrameSizeError, SpareBuffers
from klamm.runtime.clock import Clock, Timer
from klamm.runtime.network import Listening, Network, TlsContext
from klamm.runtime.reply import Reply
from klamm.runtime.steps import MS_PER_TURN
from klamm.server.network.connection import Connection, ConnectionHooks
from klamm.server.network.memory import RequestMemory
from klamm.server.network.rejections import Problem, RejectedError, Rejection, foreign_protocol, handshake_rejection
from klamm.server.network.responses import Encoded
from klamm.server.quotas.connection_quotas import ConnectionQuotas, canonical
from klamm.system.tcp import seen_from
from klamm.tuples import NamedTuple

log = logging.getLogger(__name__)

_IDLE_CHECKS: Final = 4
"""How many idle checks run per `connections.max.idle.ms`."""
_LAST_RESPONSES_MS: Final = 1000
"""How long clients get to read their last responses when the listener closes."""
_TEXT_SIZE_MIN: Final = 0x20000000
"""The smallest frame size that four printable characters make."""


class RequestServer(Protocol):
    """The interface of the object that serves a listener's requests, such as `Dispatcher`."""

    listener_name: str

    def serve(self, connection: Connection, frame: memoryview) -> Encoded | Reply[Encoded]: ...

    def connected(self, connection: Connection) -> bool:
        """Return whether to accept a new connection."""
        ...

    def half_closed(self, connection: Connection) -> None: ...

    def disconnected(self, connection: Connection) -> None: ...


class ListenerLimits(NamedTuple):
    """A listener's `socket.request.max.bytes` and `connections.max.idle.ms`.

    An idle time of 0 or less disables the idle timeout.
    """

    request_size_max: int = 104857600
    idle_max_ms: int = 600000


class Listener:
    """A listening socket and its connections. It implements `ConnectionHooks` for these connections.

    `close` closes the connections as well as the socket.
    """

    def __init__(
        self,
        server: RequestServer,
        network: Network,
        clock: Clock,
        memory: RequestMemory,
        limits: ListenerLimits,
        read_done: Callable[[], None],
        quotas: ConnectionQuotas | None = None,
        *,
        tls: TlsContext | None = None,
    ) -> None:
        """Create the listener without binding it. `tls` is None if connections are not encrypted."""
        self._server, self._network, self.clock, self._tls = server, network, clock, tls
        self.memory = memory
        self.limits = limits
        self.request_size_max = limits.request_size_max
        self.scratch = memoryview(bytearray(SCRATCH_BYTES))
        self.spares = SpareBuffers()
        self.read_done = read_done
        self.serve = server.serve
        self.name = server.listener_name
        self._quotas = quotas or ConnectionQuotas(clock)
        self._connections: dict[int, Connection] = {}
        self.new_connection: Callable[[ConnectionHooks, int], Connection] = Connection
        """The factory for connections. The request log replaces it."""
        self.on_rejection: Callable[[str, Rejection], None] = lambda listener_name, rejection: None
        self.ids: Iterator[int] = itertools.count(1)
        """The connections' ids. They must be unique in a node, because its tables are keyed by the id alone."""
        self.accepted_count = 0
        self._listening: Listening | None = None
        self._host = ""
        self._idle_timer: Timer | None = None
        self._turn_end_ms: float | None = None
        self.is_paused = self._is_closed = False

    async def start(self, host: str, port: int, *, is_serving: bool = True) -> int:
        """Bind the address and return its port. Raises OSError.

        If `is_serving` is false, connections are refused until `admit` is called.
        """
        self._host = host
        self._listening = await self._network.listen(self._connection, host, port, is_serving=is_serving, tls=self._tls)
        self._quotas.add(self.name, self)
        if self.limits.idle_max_ms > 0:
            self._check_idle_later()
        return self._listening.port

    async def admit(self) -> None:
        """Accept connections. Raises OSError."""
        assert self._listening is not None
        await self._listening.serve()

    # -- connections --

    def _connection(self, earlier_id: int = 0) -> Connection:
        """Create the asyncio protocol object for an accepted connection, or for an adopted one with its id."""
        self.accepted_count += 1
        connection_id = earlier_id or next(self.ids)
        connection = self._connections[connection_id] = self.new_connection(self, connection_id)
        self._quotas.accepted(self.name)
        return connection

    def adopt(self, transport: asyncio.Transport, connection_id: int) -> Connection:
        """Take over an open connection that an earlier node in this process released with `Connection.detach`.

        It keeps its id, so `ids` must continue those of that node.
        """
        if self._listening is not None:
            self._listening.adopt(transport)
        connection = self._connection(connection_id)
        transport.set_protocol(connection)
        connection.connection_made(transport)
        if connection.is_open:
            transport.resume_reading()
        return connection

    def opened(self, connection: Connection) -> bool:
        """Check a new connection against the limits, and return False if it must be closed.

        Once the listener is closed, this always returns False.
        """
        connection.client_host = seen_from(self._host, canonical(connection.client_host))
        connection.moved_ms = self.clock.monotonic_ms()
        connection.is_counted = True
        if not self._quotas.admit(connection.client_host):
            log.info("connection from %s refused: max.connections.per.ip reached", connection.client_host)
            self._report(connection, Rejection(Problem.LIMIT, "max.connections.per.ip"))
            return False
        if self._is_closed:
            return False
        if not self._server.connected(connection):
            return False
        wait_ms = self._quotas.excess_ms(connection.client_host)
        if wait_ms > 0:
            log.info("connection from %s refused: connection_creation_rate reached", connection.client_host)
            self._report(connection, Rejection(Problem.LIMIT, "connection_creation_rate"))
            connection.ignore()
            # Delayed as in Kafka, so that the client does not reconnect at once.
            self.clock.call_later(wait_ms, connection.abort)
        return True

    def half_closed(self, connection: Connection) -> None:
        self._server.half_closed(connection)

    def closed(self, connection: Connection, error: Exception | None) -> None:
        if self._connections.pop(connection.id, None) is None:
            return
        self._server.disconnected(connection)
        if connection.is_counted:
            self._quotas.left(connection.client_host)
        # After `close`, another listener may have the same name.
        self._quotas.closed("" if self._is_closed else self.name)
        if not connection.is_counted and self._tls is not None:
            rejection = handshake_rejection(error)
            log.info("a connection to listener %s has ended in the TLS handshake: %s", self.name, rejection)
            if error is not None:  # a port check sends nothing, and has no error
                self._report(connection, rejection)
        elif self._tls is not None and _is_unused(connection):
            self._report(connection, Rejection(Problem.UNUSED))  # as Node does if it rejects the certificate
        elif error is not None and not isinstance(error, ConnectionError | TimeoutError):
            log.warning("connection from %s lost: %s", connection.client_host, error)

    def fault(self, connection: Connection, error: Exception) -> None:
        if isinstance(error, ProtocolError):
            rejection = _rejection_of(error)
            protocol = f"; {rejection}" if rejection.problem in (Problem.UNEXPECTED_TLS, Problem.HTTP) else ""
            log.info("connection from %s closed: %s%s", connection.client_host, error, protocol)
            self._report(connection, rejection)
        else:
            log.error("connection from %s closed", connection.client_host, exc_info=error)
            self._report(connection, Rejection(Problem.CLOSED, "klamm has failed, see the warnings"))

    def _report(self, connection: Connection, rejection: Rejection) -> None:
        if not self._is_closed:
            if not rejection.client_id:
                for header in connection.known_headers.values():
                    rejection = rejection._replace(client_id=header.context.client_id)
            self.on_rejection(self.name, rejection)

    @property
    def connection_count(self) -> int:
        return len(self._connections)

    @property
    def connections(self) -> list[Connection]:
        """The open connections."""
        return list(self._connections.values())

    def is_turn_over(self) -> bool:
        now_ms = self.clock.monotonic_ms()
        if self._turn_end_ms is None:
            self._turn_end_ms = now_ms + MS_PER_TURN
            self.clock.call_soon(self._begin_turn)
        return now_ms >= self._turn_end_ms

    def _begin_turn(self) -> None:
        self._turn_end_ms = None

    # -- limits --

    def pause(self) -> None:
        """Stop accepting connections until `resume`. Clients wait in the backlog."""
        self.is_paused = True
        if self._listening is not None:
            self._listening.pause()

    def resume(self) -> None:
        self.is_paused = False
        if self._listening is not None:
            self._listening.resume()

    def shrink(self, count: int) -> None:
        """Close connections, starting with the one that has been idle longest, until only `count` are open."""
        open_connections = [connection for connection in self._connections.values() if connection.is_open]
        open_connections.sort(key=lambda connection: connection.active_s)
        for connection in open_connections[: max(len(open_connections) - count, 0)]:
            log.info("connection from %s closed: max.connections reached", connection.client_host)
            self._report(connection, Rejection(Problem.LIMIT, "max.connections"))
            connection.abort()

    def _check_idle_later(self) -> None:
        self._idle_timer = self.clock.call_later(self.limits.idle_max_ms / _IDLE_CHECKS, self._check_idle)

    def _check_idle(self) -> None:
        """Close the connections that have had no traffic in either direction for `idle_max_ms`.

        As in Kafka, their pending responses are dropped, because a client that does not read would otherwise keep these
        responses in memory forever.
        """
        now_ms = self.clock.monotonic_ms()
        for connection in list(self._connections.values()):
            if connection.has_moved():
                connection.moved_ms = now_ms
            elif now_ms - connection.moved_ms >= self.limits.idle_max_ms:
                log.info("connection from %s closed: idle", connection.client_host)
                self._report(connection, Rejection(Problem.IDLE, "connections.max.idle.ms"))
                connection.abort()
        self._check_idle_later()

    async def close(self) -> None:
        """Stop accepting and close all connections.

        Clients get a moment to read responses that were already written.
        """
        self._is_closed = True
        self._quotas.remove(self.name)
        if self._idle_timer is not None:
            self._idle_timer.cancel()
        if self._listening is not None:
            await self._listening.close()
        for connection in list(self._connections.values()):
            connection.close()
        if any(connection.unsent_bytes for connection in self._connections.values()):
            self.clock.call_later(_LAST_RESPONSES_MS, self._abort)

    def _abort(self) -> None:
        for connection in list(self._connections.values()):
            connection.abort()


def _is_unused(connection: Connection) -> bool:
    """Return whether the client has closed a connection whose request log was still waiting for the first request."""
    return connection.on_requests is not None and connection.log is None and not connection.was_closed_by_node


def _rejection_of(error: ProtocolError) -> Rejection:
    if isinstance(error, RejectedError):
        return error.rejection
    if isinstance(error, FrameSizeError):
        if problem := foreign_protocol(error.size.to_bytes(4, signed=True)):
            return Rejection(problem)
        if 0 < error.size < _TEXT_SIZE_MIN:
            return Rejection(Problem.TOO_LARGE, f"the limit is {error.size_max} bytes")
        return Rejection(Problem.CLOSED, "the client does not use Kafka's protocol")
    return Rejection(Problem.CLOSED, str(error), error=error)
