"""Tracks the pending Raft requests, at most one per node, and the retry backoff after failures.

If a pending request is dropped, its response is ignored.
"""

from __future__ import annotations

import math
from typing import TYPE_CHECKING

from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from collections.abc import Sequence

    from klamm.runtime.entropy import Entropy


class RaftNode(NamedTuple):
    """The receiver of a request.

    Bootstrap servers get the made-up ids -2 and below, because their real node ids are unknown.
    """

    node_id: int
    host: str
    port: int


class _Connection:
    __slots__ = ("failed_ms", "node", "request_id", "sent_ms")

    def __init__(self, node: RaftNode, request_id: int, sent_ms: float) -> None:
        self.node = node
        self.request_id = request_id
        self.sent_ms = sent_ms
        self.failed_ms: float | None = None
        """When the request failed; None while it is pending."""


class RequestManager:
    """The request state for each node, like Kafka's RequestManager.

    A request times out after `request_timeout_ms`, and a failed one is retried after `retry_backoff_ms`.
    """

    def __init__(self, bootstrap: Sequence[RaftNode], request_timeout_ms: float, retry_backoff_ms: float) -> None:
        self.bootstrap = list(bootstrap)
        self._request_timeout_ms = request_timeout_ms
        self._retry_backoff_ms = retry_backoff_ms
        self._connections: dict[int, _Connection] = {}
        self._next_request_id = 0

    def begin(self, node: RaftNode, now_ms: float) -> int:
        """Register a new request to `node`. Returns its id."""
        self._next_request_id += 1
        self._connections[node.node_id] = _Connection(node, self._next_request_id, now_ms)
        return self._next_request_id

    def source_of(self, request_id: int) -> RaftNode | None:
        """Return the destination of a pending request, or None if the request is no longer pending."""
        for connection in self._connections.values():
            if connection.request_id == request_id and connection.failed_ms is None:
                return connection.node
        return None

    def finish(self, request_id: int, is_success: bool, now_ms: float) -> None:
        """Record the result of a request. A failure starts the node's retry backoff."""
        for node_id, connection in self._connections.items():
            if connection.request_id == request_id and connection.failed_ms is None:
                if is_success:
                    del self._connections[node_id]
                else:
                    connection.failed_ms = now_ms
                return

    def reset(self, node_id: int) -> None:
        self._connections.pop(node_id, None)

    def reset_all(self) -> None:
        self._connections.clear()

    def has_timed_out(self, node_id: int, now_ms: float) -> bool:
        connection = self._connections.get(node_id)
        return connection is not None and connection.failed_ms is None and now_ms >= self._timeout_ms(connection)

    def backoff_until_ms(self, node_id: int, now_ms: float) -> float | None:
        """Return when the node's retry backoff ends, or None if it is not backing off."""
        connection = self._connections.get(node_id)
        if connection is None or connection.failed_ms is None:
            return None
        until_ms = connection.failed_ms + self._retry_backoff_ms
        return until_ms if now_ms < until_ms else None

    def is_ready(self, node_id: int, now_ms: float) -> bool:
        """Return whether a request can be sent to the node now."""
        connection = self._connections.get(node_id)
        if connection is None:
            return True
        if now_ms < self._free_ms(connection):
            return False
        del self._connections[node_id]
        return True

    def deadline_ms(self, node_id: int) -> float:
        """Return when the request to the node times out, or minus infinity if there is none."""
        connection = self._connections.get(node_id)
        return -math.inf if connection is None else self._timeout_ms(connection)

    def in_flight_until_ms(self, now_ms: float) -> float | None:
        """Return the time at which a pending request times out, whichever node it was sent to.

        Return None if no request is pending.
        """
        self._drop_expired(now_ms)
        for connection in self._connections.values():
            if connection.failed_ms is None:
                return self._timeout_ms(connection)
        return None

    def ready_bootstrap(self, now_ms: float, entropy: Entropy, voters: Sequence[RaftNode]) -> RaftNode | None:
        """Pick a node to ask for the leader: a bootstrap server that is ready for a request, or else one of `voters`.

        Return None while a request is pending. Kafka tries only the bootstrap servers. klamm also tries the voters,
        because otherwise a removed voter whose only bootstrap server is itself would never find the quorum.
        """
        if self.in_flight_until_ms(now_ms) is not None:
            return None
        start = entropy.randrange(len(self.bootstrap)) if self.bootstrap else 0
        for node in (*self.bootstrap[start:], *self.bootstrap[:start], *voters):
            if self.is_ready(node.node_id, now_ms):
                return node
        return None

    def bootstrap_deadline_ms(self, now_ms: float) -> float:
        """Return when to call `ready_bootstrap` again."""
        until_ms = self.in_flight_until_ms(now_ms)
        if until_ms is not None:
            return until_ms
        return min((self._free_ms(c) for c in self._connections.values()), default=now_ms + self._retry_backoff_ms)

    def _drop_expired(self, now_ms: float) -> None:
        for node_id in [key for key, c in self._connections.items() if now_ms >= self._free_ms(c)]:
            del self._connections[node_id]

    def _timeout_ms(self, connection: _Connection) -> float:
        return connection.sent_ms + self._request_timeout_ms

    def _free_ms(self, connection: _Connection) -> float:
        if connection.failed_ms is not None:
            return connection.failed_ms + self._retry_backoff_ms
        return self._timeout_ms(connection)
