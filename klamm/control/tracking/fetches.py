"""Tracks which consumers fetch which partitions. Tracking is on only while a `wait` control waits for a group."""

from __future__ import annotations

from collections import Counter
from typing import TYPE_CHECKING, Any

from klamm.control.engine_interface import PartitionReader
from klamm.control.node_context import per_engine
from klamm.control.tracking.consumers import consumer_notes
from klamm.kproto import apis
from klamm.server.network.request_counts import is_node

if TYPE_CHECKING:
    from klamm.control.engine_interface import ConsumerFacts
    from klamm.control.node_context import NodeContext
    from klamm.kproto.request import RequestContext, TopicPartition
    from klamm.kproto.schema import Message
    from klamm.runtime.steps import Work
    from klamm.server.broker import Broker
    from klamm.server.network.call import RequestCall
    from klamm.server.network.connection import Connection


class FetchTracker:
    """A request `Observer` that records Fetch requests.

    It records them by client id and connection, because a Fetch request does not name its group.
    """

    def __init__(self, broker: Broker) -> None:
        self._broker = broker
        self.waits: set[int] = set()
        self._pending: dict[RequestCall, int] = {}
        """The fetches in progress, with their start times.

        The times are from `kafka_clock`, like those of group events.
        """
        self._began_ms: dict[tuple[str, TopicPartition, Connection], int] = {}
        """(client id, partition, connection) -> the start time of the last successful Fetch, or -1."""

    def wants(self, context: RequestContext) -> bool:
        return context.api_key == apis.FETCH and not is_node(context.client_id)

    def began(self, call: RequestCall) -> None:
        self._pending[call] = self._broker.kafka_clock.time_ms()

    def ended(self, call: RequestCall, response: Message | None) -> None:
        began_ms, topics = self._pending.pop(call), getattr(response, "responses", ())
        has_failed = getattr(response, "error_code", 0) or any(row.error_code for t in topics for row in t.partitions)
        # After an error, such as an offset out of range, the consumer may choose another position.
        self._note(call, -1 if has_failed else began_ms)

    def _note(self, call: RequestCall, began_ms: int) -> None:
        request: Any = call.request
        if request is None or call.connection is None or not self.waits:
            return
        keys = [(topic.topic or topic.topic_id, row.partition) for topic in request.topics for row in topic.partitions]
        by_id = self._broker.metadata.image.topics.by_id
        for topic, index in (*keys, *self._broker.fetch_sessions.partitions(request.session_id)):
            if isinstance(topic, str) or topic in by_id:
                partition = topic if isinstance(topic, str) else by_id[topic].name, index
                self._began_ms[call.context.client_id or "", partition, call.connection] = began_ms

    def since(self, time_ms: int, consumers: ConsumerFacts) -> Counter[PartitionReader]:
        """Count the open connections that have fetched each partition under the assignment made at `time_ms`."""
        for call, began_ms in self._pending.items():
            self._note(call, began_ms)
        return Counter(
            PartitionReader(client_id, partition, consumers.groups.get(connection.id))
            for (client_id, partition, connection), began_ms in self._began_ms.items()
            if began_ms >= consumers.settled_ms(connection.id, partition, time_ms) and connection.is_open
        )

    def forget(self) -> None:
        self._began_ms.clear()


@per_engine(lambda engine: engine.watch_fetches)
def watch_fetches(context: NodeContext, wait: int, is_on: bool) -> None:
    """Start or stop tracking fetches for the wait with the id `wait`. Tracking makes Fetch requests slower."""
    fetches = context.singleton(FetchTracker)
    (fetches.waits.add if is_on else fetches.waits.discard)(wait)
    context.broker.observe(fetches, bool(fetches.waits))
    if not fetches.waits:
        fetches.forget()


@per_engine(lambda engine: engine.fetched_since)
def fetched_since(context: NodeContext, wait: int, time_ms: int) -> Work[Counter[PartitionReader]]:
    yield from ()
    watch_fetches(context, wait, True)  # the broker may have restarted since the wait began
    return context.singleton(FetchTracker).since(time_ms, consumer_notes(context))
