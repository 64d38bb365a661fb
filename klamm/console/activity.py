"""The activity feed: one event stream with new records and changes of groups, topics and brokers."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from typing import TYPE_CHECKING, Any, Final

from klamm.console.records.following import ROUND_MS, status_of
from klamm.console.records.tail import Tail, TailUpdate
from klamm.kproto.uuids import uuid_text
from klamm.record_tools.deserializers import Decoders
from klamm.record_tools.selection import Selection

if TYPE_CHECKING:
    from klamm.console.cluster import Cluster
    from klamm.console.event_stream import EventStream, Writer
    from klamm.console.parameters import Parameters
    from klamm.console.peers import Peers
    from klamm.console.rebalances import Rebalances
    from klamm.console.request_observer import RequestObserver
    from klamm.metadata.image.image import MetadataDelta
    from klamm.runtime.steps import Work
    from klamm.schemas.lookup import Schemas

Json = dict[str, Any]

_ROWS_PER_ROUND: Final = 100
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

    def stream(self, parameters: Parameters) -> Work[Writer]:
        """Send activity rows until the client disconnects. A row of the type `gap` stands for missing ones."""
        selection = Selection((yield from parameters.filter(self._schemas)), Decoders(self._schemas))
        cluster = self._cluster.for_user(parameters.request)
        tail = Tail(cluster, selection, self._observer, internal=parameters.flag("internal"))

        def write(stream: EventStream) -> Work[None]:
            changes: deque[Json] = deque(maxlen=_CHANGES_MAX)
            watcher = changes.append
            self._watchers.add(watcher)
            self._observer.begin()
            try:
                seen: dict[int, int] = {}
                yield from tail.begin()
                yield from self._group_rows(seen, asks_peers=True)
                stream.send("ready", {})
                if selection.warnings:
                    stream.send("warnings", selection.warnings)
                yield from self._rounds(stream, tail, changes, seen)
            finally:
                self._observer.end()
                self._watchers.discard(watcher)

        return write

    def _rounds(self, stream: EventStream, tail: Tail, changes: deque[Json], seen: dict[int, int]) -> Work[None]:
        number, status = 0, status_of(TailUpdate([], [], 0, [], []))
        while stream.is_open:
            yield self._cluster.delay(ROUND_MS)
            number += 1
            news = yield from tail.news(_ROWS_PER_ROUND)
            gap = {"type": "gap", "time": self._cluster.broker.clock.time_ms()}
            rows = [gap | {"text": "Some changes of topics are left out"}] if len(changes) == _CHANGES_MAX else []
            rows += changes  # first, because a topic's creation comes before its records
            changes.clear()
            rows += [gap | each._asdict() for each in news.gaps]
            rows += [row | {"type": "record"} for row in news.rows]
            rows += yield from self._group_rows(seen, asks_peers=not number % _PEERS_EVERY)
            if rows:
                stream.send("rows", rows)
            if news.warnings:
                stream.send("warnings", news.warnings)
            if status != (status := status_of(news)):
                stream.send("status", status)
            if not number % _PEERS_EVERY:
                stream.tick()
            yield from stream.drained()

    def _group_rows(self, seen: dict[int, int], *, asks_peers: bool) -> Work[list[Json]]:
        """Return the new group events, and update `seen`, which has the number of each broker's last event."""
        own_id = self._cluster.broker.node_id
        found = {own_id: self._rebalances.events_after(seen.get(own_id))}
        if asks_peers:
            found |= yield from self._peers.ask("/api/activity/groups", lambda key: f"after={seen.get(key, '')}")
        seen.update({broker_id: each["last"] for broker_id, each in found.items()})
        return [row for each in found.values() for row in each["rows"]]


def _changes(delta: MetadataDelta, now_ms: int) -> list[Json]:
    rows: list[Json] = []
    if delta.topics is not None:
        known = delta.image.topics.by_id
        texts = [(topic_id, topic.name, "deleted") for topic_id, topic in delta.topics.deleted_topics.items()]
        for topic_id, topic in delta.topics.changed_topics.items():
            if topic_id not in known:
                texts.append((topic_id, topic.name, "created"))
            elif len(topic.image.partitions) < len(topic.build().partitions):
                texts.append((topic_id, topic.name, "has more partitions"))
        rows += [
            {"type": "topic", "time": now_ms, "topic": name, "topic_id": uuid_text(topic_id), "text": text}
            for topic_id, name, text in texts
        ]
    for broker_id, broker in (delta.brokers or {}).items():
        before = delta.image.cluster.brokers.get(broker_id)
        was_active, is_active = before is not None and before.is_active, broker is not None and broker.is_active
        if was_active != is_active:
            text = "serves clients" if is_active else "has stopped or failed"
            rows.append({"type": "broker", "time": now_ms, "broker": broker_id, "text": text})
    return rows
