"""Observes client requests while a page is open, to show who produced each batch and which requests are pending."""

from __future__ import annotations

from collections import deque
from typing import TYPE_CHECKING, Final

from klamm.kproto import apis
from klamm.kproto.messages.produce import ProduceResponse

if TYPE_CHECKING:
    from klamm.kproto.request import RequestContext
    from klamm.kproto.schema import Message
    from klamm.server.broker import Broker
    from klamm.server.network.call import RequestCall
    from klamm.server.network.connection import Connection

_SOURCES_MAX: Final = 5000
_PRODUCES_PER_TURN: Final = 100
"""The maximum number of Produce requests that are observed in each interval of `_TURN_MS`.

Further requests in that interval are not observed, so that the broker can handle them on its fast path.
"""
_TURN_MS: Final = 200.0


class RequestObserver:
    """An `Observer` of the broker's requests.

    Calls of `begin` and `end` can overlap: it is installed until each `begin` has had its `end`.
    """

    def __init__(self, broker: Broker) -> None:
        self._broker = broker
        self._watching = 0
        self._waiting: dict[Connection | None, list[RequestCall]] = {}
        self._sources: dict[tuple[str, int, int], str] = {}
        """(topic, partition, base offset) -> the client that has appended the batch."""
        self._order: deque[tuple[str, int, int]] = deque()
        self._turn_ms = 0.0
        self._produces = 0

    def begin(self) -> None:
        self._watching += 1
        self._broker.observe(self, True)

    def end(self) -> None:
        self._watching -= 1
        if not self._watching:
            self._broker.observe(self, False)
            for kept in (self._waiting, self._sources, self._order):
                kept.clear()

    def source(self, topic: str, index: int, base_offset: int) -> str | None:
        """Return the client id that produced a batch, or None if it is unknown."""
        return self._sources.get((topic, index, base_offset))

    def waiting(self, connection: Connection) -> list[RequestCall]:
        """Return a connection's pending requests, oldest first.

        Requests that arrived before observing began are not included.
        """
        return list(self._waiting.get(connection, ()))

    def wants(self, context: RequestContext) -> bool:
        if context.api_key != apis.PRODUCE:
            return True
        now_ms = self._broker.clock.monotonic_ms()
        if now_ms - self._turn_ms >= _TURN_MS:
            self._turn_ms, self._produces = now_ms, 0
        return self._produces < _PRODUCES_PER_TURN

    def began(self, call: RequestCall) -> None:
        self._produces += call.context.api_key == apis.PRODUCE
        self._waiting.setdefault(call.connection, []).append(call)

    def ended(self, call: RequestCall, response: Message | None) -> None:
        pending = self._waiting.get(call.connection, [])
        if call not in pending:  # the page was closed meanwhile
            return
        pending.remove(call)
        if not pending:
            del self._waiting[call.connection]
        if isinstance(response, ProduceResponse):
            self._note(call.context.client_id or "", response)

    def _note(self, client_id: str, response: ProduceResponse) -> None:
        names = self._broker.metadata.image.topics.by_id
        for topic in response.responses:
            name = topic.name or (names[topic.topic_id].name if topic.topic_id in names else "")
            for row in topic.partition_responses:
                if row.error_code == 0:
                    key = name, row.index, row.base_offset
                    self._sources[key] = client_id
                    self._order.append(key)
        while len(self._order) > _SOURCES_MAX:
            self._sources.pop(self._order.popleft(), None)
