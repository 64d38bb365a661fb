"""Finds the librdkafka consumers that have not noticed a corrupt batch, because they check no CRC by default.

After a failed check, librdkafka fetches the batch again. So its next Fetch tells. Other clients check by default, and
go past a corrupt batch only if the application seeks.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING, Any, Final

from klamm.kproto import apis
from klamm.server.handlers.api_versions import client_library

if TYPE_CHECKING:
    from klamm.faults.items import Item
    from klamm.kproto.request import RequestContext
    from klamm.kproto.schema import Message
    from klamm.server.broker import Broker
    from klamm.server.network.call import RequestCall
    from klamm.server.network.connection import Connection

_ADVANCE_MAX: Final = 2**31
"""After a failed check, librdkafka can take bytes of the batch for its next offset, and so ask for an absurd one."""


class UncheckedBatches:
    """A request `Observer` that is on from a corrupt batch until its consumer's next Fetch."""

    def __init__(self, broker: Broker) -> None:
        self._broker = broker
        self._awaited: dict[Connection, tuple[int, Mapping[Item, int]]] = {}
        """For each connection: the rule's id, and the last offset of the corrupt batch in each partition."""
        self._pending: dict[RequestCall, None] = {}
        self._by_rule: dict[int, str] = {}
        """A description of the first consumer that has gone past a batch, by the id of the rule."""

    def watch(self, connection: Connection, rule_id: int, last_offsets: Mapping[Item, int]) -> None:
        if client_library(connection.greeting) == "librdkafka":
            self._awaited[connection] = rule_id, last_offsets
            self._broker.observe(self, True)

    def wants(self, context: RequestContext) -> bool:
        return context.api_key == apis.FETCH

    def began(self, call: RequestCall) -> None:
        if call.connection in self._awaited:
            self._pending[call] = None  # its request is not decoded yet

    def ended(self, call: RequestCall, response: Message | None) -> None:
        if call in self._pending:
            del self._pending[call]
            self._judge(call)
        self._awaited = {connection: each for connection, each in self._awaited.items() if connection.is_open}
        if not self._awaited:
            self._broker.observe(self, False)

    def take(self, rule_id: int) -> str:
        """Describe a consumer that has gone past a batch of this rule since the last call, or return ""."""
        for call in self._pending:  # a Fetch at the partition's end is still waiting
            self._judge(call)
        return self._by_rule.pop(rule_id, "")

    def _judge(self, call: RequestCall) -> None:
        request: Any = call.request
        connection, client_id = call.connection, call.context.client_id
        if request is None or connection is None or connection not in self._awaited:
            return
        rule_id, last_offsets = self._awaited[connection]
        by_id = self._broker.metadata.image.topics.by_id
        offsets = {
            (by_id[topic.topic_id].name if topic.topic_id in by_id else topic.topic, row.partition): row.fetch_offset
            for topic in request.topics
            for row in topic.partitions
        }
        for item, last_offset in last_offsets.items():
            if (offset := offsets.get((item.topic, item.partition))) is not None:
                self._awaited.pop(connection, None)
                if 0 < offset - last_offset <= _ADVANCE_MAX:
                    text = f"client {client_id} has read past the corrupt batch in {item.topic}-{item.partition}"
                    self._by_rule.setdefault(rule_id, text)
