"""Sees the requests of clients while a page shows them: which client has produced what, and who waits for what."""

from __future__ import annotations

from collections import deque
from itertools import count
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from klamm.kproto import apis
from klamm.kproto.errors import ProtocolError
from klamm.kproto.frame import read_request_header
from klamm.kproto.messages.produce import ProduceResponse
from klamm.runtime.reply import Reply
from klamm.server.network.routes import find_route

if TYPE_CHECKING:
    from klamm.metadata.node_metadata import MetadataNode
    from klamm.runtime.clock import Clock
    from klamm.server.network.connection import Connection
    from klamm.server.network.listener import Serve
    from klamm.server.network.node_listeners import NodeListeners
    from klamm.server.network.responses import Encoded

_KEPT_FRAME_BYTES: Final = 16384
"""Of a larger waiting request only the API is known."""
_SOURCES_MAX: Final = 5000
_READ_PER_TURN: Final = 100
"""The number of responses to Produce that are read in `_TURN_MS`."""
_TURN_MS: Final = 200.0
_FLEXIBLE_PRODUCE: Final = 9


class WaitingRequest(NamedTuple):
    """`frame` is None if it was too large to keep."""

    api_key: int
    since_ms: float
    frame: bytes | None


class RequestObserver:
    """Observes from the first `begin` to the last `end`."""

    def __init__(self, listeners: NodeListeners, metadata: MetadataNode, clock: Clock) -> None:
        self._listeners, self._metadata, self._clock = listeners, metadata, clock
        self._watching = 0
        self._numbers = count()
        self._waiting: dict[Connection, dict[int, WaitingRequest]] = {}
        self._sources: dict[tuple[str, int, int], str] = {}
        """(topic, partition, base offset) -> the client that has appended the batch."""
        self._order: deque[tuple[str, int, int]] = deque()
        self._turn_ms = 0.0
        self._read = 0

    def begin(self) -> None:
        self._watching += 1
        if self._watching == 1:
            self._listeners.observe(self)

    def end(self) -> None:
        self._watching -= 1
        if not self._watching:
            self._listeners.observe(None)
            for kept in (self._waiting, self._sources, self._order):
                kept.clear()

    def source(self, topic: str, index: int, base_offset: int) -> str | None:
        """The client id of the producer of a batch, if it is known."""
        return self._sources.get((topic, index, base_offset))

    def waiting(self, connection: Connection) -> list[WaitingRequest]:
        """The pending requests of a connection that came while this observes, oldest first."""
        return list(self._waiting.get(connection, {}).values())

    def around(self, serve: Serve) -> Serve:
        def observed(connection: Connection, frame: memoryview) -> Encoded | Reply[Encoded]:
            api_key, version = int.from_bytes(frame[:2], "big"), int.from_bytes(frame[2:4], "big")
            kept = bytes(frame) if len(frame) <= _KEPT_FRAME_BYTES and api_key != apis.PRODUCE else None
            result = serve(connection, frame)
            if isinstance(result, Reply):
                self._wait(connection, WaitingRequest(api_key, self._clock.monotonic_ms(), kept), result)
            if api_key == apis.PRODUCE:
                self._produced(connection, version, result)
            return result

        return observed

    def _wait(self, connection: Connection, request: WaitingRequest, reply: Reply[Encoded]) -> None:
        number, pending = next(self._numbers), self._waiting.setdefault(connection, {})
        pending[number] = request

        def resolved(_: object) -> None:
            pending.pop(number, None)
            if not pending and self._waiting.get(connection) is pending:
                del self._waiting[connection]

        reply.then(resolved)

    # -- producers

    def _produced(self, connection: Connection, version: int, result: Encoded | Reply[Encoded]) -> None:
        now_ms = self._clock.monotonic_ms()
        if now_ms - self._turn_ms >= _TURN_MS:
            self._turn_ms, self._read = now_ms, 0
        self._read += 1
        header = connection.known_headers.get(apis.PRODUCE)
        if self._read > _READ_PER_TURN or header is None:
            return
        client_id = header.context.client_id or ""
        if isinstance(result, Reply):
            result.then(lambda encoded: self._note(client_id, version, encoded))
        else:
            self._note(client_id, version, result)

    def _note(self, client_id: str, version: int, encoded: Encoded | Exception) -> None:
        if isinstance(encoded, Exception) or not encoded:
            return
        body_at = 9 if version >= _FLEXIBLE_PRODUCE else 8  # after the size, the correlation id, and tagged fields
        try:
            response = ProduceResponse.decode_from(b"".join(encoded), body_at, version)[0]
        except ProtocolError:
            return
        names = self._metadata.image.topics.by_id
        for topic in response.responses:
            name = topic.name or (names[topic.topic_id].name if topic.topic_id in names else "")
            for row in topic.partition_responses:
                if row.error_code == 0:
                    key = name, row.index, row.base_offset
                    self._sources[key] = client_id
                    self._order.append(key)
        while len(self._order) > _SOURCES_MAX:
            self._sources.pop(self._order.popleft(), None)


def decode_request(frame: bytes) -> Any:
    """The message of a request; None if it cannot be read."""
    try:
        api_key, version, _, _, body_at = read_request_header(memoryview(frame))
        route = find_route(api_key, apis.BROKER)
        return None if route is None else route.request.decode_from(frame, body_at, version)[0]
    except ProtocolError:
        return None
