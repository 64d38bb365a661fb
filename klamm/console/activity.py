"""The activity feed: one event stream with new records and changes of groups, topics and brokers."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from typing import TYPE_CHECKING, Any, Final

from klamm.console.records.tail import Tail
from klamm.record_tools.deserializers import Decoders
from klamm.record_tools.selection import Selection

if TYPE_CHECKING:
    from klamm.console.cluster import Cluster
    from klamm.console.event_stream import EventStream
    from klamm.console.parameters import Parameters
    from klamm.console.peers import Peers
    from klamm.console.rebalances import Rebalances
    from klamm.console.request_observer import RequestObserver
    from klamm.metadata.image.image import MetadataDelta
    from klamm.record_tools.filter_compiler import RecordFilter
    from klamm.runtime.steps import Work
    from klamm.schemas.lookup import Schemas

Json = dict[str, Any]

ROUND_MS: Final = 250.0
_ROWS_PER_ROUND: Final = 50
_CHANGES_MAX: Final = 10_000
"""How many metadata changes are buffered for a page that does not read. Older ones are dropped."""
_PEERS_EVERY: Final = 4


class Activity:
    def __init__(
        self,
        cluster: Cluster,
        schemas: Schemas,
        observer: RequestObserver,
        rebalances: Rebalances,
        peers: Peers,
    ) -> None:
        self._cluster, self._schemas = cluster, schemas
        self._observer, self._rebalances, self._peers = observer, rebalances, peers
        self._watchers: set[Callable[[Json], None]] = set()

    def on_delta(self, delta: MetadataDelta) -> None:
        """Send metadata changes to the open activity streams."""
        if not self._watchers:
            return
        for row in _changes(delta, self._cluster.broker.clock.time_ms()):
            for watcher in self._watchers:
                watcher(row)

    def stream(self, stream: EventStream, parameters: Parameters, test: RecordFilter | None) -> Work[None]:
        """Send activity rows until the client disconnects."""
        selection = Selection(test, Decoders(self._schemas))
        cluster = self._cluster.for_user(parameters.request)
        tail = Tail(cluster, selection, self._observer, internal=parameters.flag("internal"))
        changes: deque[Json] = deque(maxlen=_CHANGES_MAX)
        watcher = changes.append
        self._watchers.add(watcher)
        self._observer.begin()
        try:
            yield from tail.begin()
            stream.send("ready", {})
            if selection.warnings:
                stream.send("warnings", selection.warnings)
            yield from self._rounds(stream, tail, changes)
        finally:
            self._observer.end()
            self._watchers.discard(watcher)

    def _rounds(self, stream: EventStream, tail: Tail, changes: deque[Json]) -> Work[None]:
        events = self._cluster.broker.groups.events
        last, number = events.last, 0
        seen: dict[int, int] = {}
        while stream.is_open:
            yield self._cluster.delay(ROUND_MS)
            news = yield from tail.news(_ROWS_PER_ROUND)
            rows = [{**row, "type": "record"} for row in news.rows]
            now_ms = self._cluster.broker.clock.time_ms()
            rows += [
                {"type": "more", "time": now_ms, "topic": topic, "count": count}
                for topic, count in news.skipped.items()
            ]
            rows += [{**self._rebalances.row(event), "type": "group"} for event in events.after(last)]
            last = events.last
            rows += changes
            changes.clear()
            number += 1
            if not number % _PEERS_EVERY:
                rows += yield from self._of_peers(seen)
            if rows:
                stream.send("rows", rows)
            if news.warnings:
                stream.send("warnings", news.warnings)
            yield from stream.drained()

    def _of_peers(self, seen: dict[int, int]) -> Work[list[Json]]:
        """Fetch new group events from the other brokers.

        `seen` maps each broker id to the number of the last event fetched from that broker. This method updates it.
        """
        rows: list[Json] = []
        for other in (yield from self._peers.ask("/api/rebalances", "limit=100")).values():
            before = seen.setdefault(other["broker"], other["last"])
            rows += [{**event, "type": "group"} for event in other["events"] if event["number"] > before]
            seen[other["broker"]] = other["last"]
        return rows


def _changes(delta: MetadataDelta, now_ms: int) -> list[Json]:
    rows: list[Json] = []
    if delta.topics is not None:
        known = delta.image.topics.by_id
        for topic_id, topic in delta.topics.changed_topics.items():
            if topic_id not in known:
                rows.append({"type": "topic", "time": now_ms, "topic": topic.name, "text": "created"})
            elif len(topic.image.partitions) < len(topic.build().partitions):
                rows.append({"type": "topic", "time": now_ms, "topic": topic.name, "text": "has more partitions"})
        rows += [
            {"type": "topic", "time": now_ms, "topic": topic.name, "text": "deleted"}
            for topic in delta.topics.deleted_topics.values()
        ]
    for broker_id, broker in (delta.brokers or {}).items():
        before = delta.image.cluster.brokers.get(broker_id)
        was_active, is_active = before is not None and before.is_active, broker is not None and broker.is_active
        if was_active != is_active:
            text = "serves clients" if is_active else "has stopped or failed"
            rows.append({"type": "broker", "time": now_ms, "broker": broker_id, "text": text})
    return rows
