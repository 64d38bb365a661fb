"""Keeps client connections open while `restore` replaces the nodes of this process.

Clients cope badly with losing all connections at once: librdkafka can hang in `send_offsets_to_transaction`, and all
clients wait for their reconnect backoff. So the old broker stops reading from each connection and finishes its pending
requests, and then the new broker adopts the socket. A connection that cannot be moved is closed, but not before the new
broker accepts connections.
"""

from __future__ import annotations

import contextlib
from typing import TYPE_CHECKING, Final

from klamm.control.errors import NotYet
from klamm.control.rollback.commit_fence import enforce_fence
from klamm.control.tracking.member_tracker import tracker_of
from klamm.runtime.network import can_outlive_listener, kept_open
from klamm.server.network.request_counts import is_node

if TYPE_CHECKING:
    import asyncio
    from collections.abc import Collection, Iterable

    from klamm.control.call import ControlCall
    from klamm.server.broker import Broker
    from klamm.server.network.connection import Connection

_FINISH_MS: Final = 1000
"""How long pending requests get to finish before their connections are moved.

It is longer than the 500 ms for which a Fetch waits by default.
"""


class ClientConnections(contextlib.ExitStack):
    """Moves client connections from the old brokers to the new ones.

    Use it as a context manager, and call `pause`, `detach` and `attach` in this order. When the block exits, each
    connection that was not moved is either resumed or closed.
    """

    def __init__(self) -> None:
        super().__init__()
        self._paused: set[Connection] = set()
        self._detached: list[tuple[int, str, asyncio.Transport, Connection, list[str]]] = []
        """The connections that are detached and not yet attached.

        Each has a node id, a listener name, a transport, the old connection, and the groups in which its client was a
        member.
        """
        self.callback(self._release)

    async def pause(self, call: ControlCall, brokers: Iterable[Broker]) -> None:
        """Stop reading from the connections that can be moved, and wait briefly for their pending requests
        to finish.
        """
        for broker in brokers:
            guards = broker.listeners.guards
            for name, connection in broker.listeners.connections():
                # A SASL session cannot be moved.
                has_sasl = (guard := guards[name]) is not None and guard.sasl is not None
                if not has_sasl and _is_client(connection) and can_outlive_listener(connection.transport):
                    self._paused.add(connection)
        clock = call.cluster.clock
        deadline_ms = clock.monotonic_ms() + min(_FINISH_MS, 250 * call.timeout_s)

        async def attempt() -> None:
            for connection in self._paused:
                connection.suspend()
            if clock.monotonic_ms() < deadline_ms and any(each.is_open and each.is_busy for each in self._paused):
                raise NotYet("requests of clients are pending")

        await call.retry(attempt)

    def detach(self, broker: Broker) -> None:
        """Take the client connections from a broker that is about to be killed."""
        for listener in broker.listeners.all:
            for connection in listener.connections:
                if connection in self._paused and (transport := connection.detach()) is not None:
                    group_ids = tracker_of(broker).connections.groups_of(connection)
                    self._detached.append((broker.node_id, listener.name, transport, connection, group_ids))
        # Close the others only when the nodes are back: kafka-python's poll raises if a connection is refused.
        others = [connection for _, connection in broker.listeners.connections()]
        self.enter_context(kept_open(filter(None, (connection.transport for connection in others))))
        for connection in others:
            if connection.is_encrypted:
                connection.abort()  # a normal close would tell the client at once, with close_notify

    def attach(self, brokers: Collection[Broker]) -> None:
        """Give each detached connection to the listener with the same name, if the restored broker has it.

        The connections of group members stay fenced (see `rollback/commit_fence.py`).
        """
        members = {broker.node_id: tracker_of(broker).connections for broker in brokers}
        listeners = {(broker.node_id, each.name): each for broker in brokers for each in broker.listeners.all}
        detached, self._detached = self._detached, []
        for node_id, name, transport, old, group_ids in detached:
            if (node_id, name) in listeners and not transport.is_closing():
                connection = listeners[node_id, name].adopt(transport, old.id)
                connection.greeting = old.greeting
                members[node_id].fence(connection, group_ids)
            else:
                transport.abort()
        for broker in brokers:
            enforce_fence(broker)

    def _release(self) -> None:
        self.attach(())
        for connection in self._paused:
            connection.proceed()


def _is_client(connection: Connection) -> bool:
    headers = connection.known_headers.values()
    return bool(headers) and not any(is_node(header.context.client_id) for header in headers)
