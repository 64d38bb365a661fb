"""Follows new records at the end of partitions, like `tail -f`."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

from klamm.client.offsets import LATEST
from klamm.client.reading import RecordPace, fetch_marked, open_batch
from klamm.console.topics import is_internal
from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from klamm.record_tools.deserializers import ShownRecord, marked
from klamm.runtime.steps import in_parts
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from collections.abc import Collection

    from klamm.console.cluster import Cluster
    from klamm.console.request_observer import RequestObserver
    from klamm.kproto.request import TopicPartition
    from klamm.record_tools.selection import Selection
    from klamm.runtime.steps import Work

Json = dict[str, Any]

_PER_STEP: Final = 200
_OFFSETS_MAX: Final = 20_000
"""The maximum number of new records that one call of `Tail.news` examines.

If there are more, the oldest are skipped.
"""
_FETCH_BYTES: Final = 512 * 1024


class TailUpdate(NamedTuple):
    """The new records that one call of `Tail.news` found.

    `skipped` counts, by topic, the new records that are not in `rows`. `warnings` has the filter's new warnings.
    """

    rows: list[Json]
    skipped: dict[str, int]
    warnings: list[str]


class Tail:
    def __init__(
        self,
        cluster: Cluster,
        selection: Selection,
        observer: RequestObserver | None = None,
        *,
        topic: str | None = None,
        partitions: Collection[int] | None = None,
        internal: bool = False,
    ) -> None:
        """Follow `topic`, or all topics if it is None. With an `observer`, rows include the producer's client id."""
        self._cluster, self._selection, self._observer = cluster, selection, observer
        self._topic, self._partitions, self._internal = topic, partitions, internal
        self._known_warnings = len(selection.warnings)
        self._ends: dict[TopicPartition, int] | None = None

    def begin(self, ends: dict[TopicPartition, int] | None = None) -> Work[None]:
        """Set the start offsets, which default to the current end offsets."""
        self._ends = (yield from self._present_ends()) if ends is None else dict(ends)

    def news(self, limit: int) -> Work[TailUpdate]:
        """Return up to `limit` records that have arrived since the last call, oldest first."""
        assert self._ends is not None
        before, selection = self._ends, self._selection
        selection.decoders = selection.decoders._replace(schemas=selection.decoders.schemas.fresh())
        present = yield from self._present_ends()
        if self._partitions is not None:
            present = {(name, index): end for (name, index), end in present.items() if index in self._partitions}
        grown = [(key, before.get(key, 0), end) for key, end in present.items() if end > before.get(key, 0)]
        self._ends = {**before, **present}
        total = sum(end - start for _, start, end in grown)
        rows: list[Json] = []
        skipped: dict[str, int] = {}
        share = max(min(_OFFSETS_MAX, limit * 50 if selection.has_filter else limit) // max(len(grown), 1), 1)
        for key, start, end in grown:
            first = max(start, end - share) if total > limit else start
            rows += yield from self._read(key, first, end)
            if first > start:
                topic, _ = key
                skipped[topic] = skipped.get(topic, 0) + first - start
        rows.sort(key=lambda row: (row["timestamp"], row["topic"], row["partition"], row["offset"]))
        for row in rows[:-limit]:
            skipped[row["topic"]] = skipped.get(row["topic"], 0) + 1
        if grown:
            selection.review(is_done=False)
        warnings = selection.warnings[self._known_warnings :]
        self._known_warnings += len(warnings)
        return TailUpdate(rows[-limit:], skipped, warnings)

    def _is_wanted(self, name: str) -> bool:
        return name == self._topic if self._topic is not None else self._internal or not is_internal(name)

    def _present_ends(self) -> Work[dict[TopicPartition, int]]:
        ends: dict[TopicPartition, int] = {}
        for part in in_parts(list(self._cluster.broker.replicas), _PER_STEP):
            ends.update({(p.topic, p.index): p.log.high_watermark for p in part if self._is_wanted(p.topic)})
            yield
        if len(self._cluster.image.cluster.brokers) > 1:
            topics = self._cluster.image.topics.by_name
            others = [
                (name, index)
                for name in (topics if self._topic is None else [self._topic])
                if name in topics and self._is_wanted(name)
                for index, partition in topics[name].partitions.items()
                if partition.leader != self._cluster.broker.node_id
            ]
            remote_ends = yield from self._cluster.offsets(others, LATEST)
            ends.update({key: row.offset for key, row in remote_ends.items()})
        return ends

    def _read(self, key: TopicPartition, start: int, end: int) -> Work[list[Json]]:
        """Return the rows of a partition's matching records in an offset range."""
        rows: list[Json] = []
        offset = start
        while offset < end:
            try:
                fetched = yield from self._cluster.run(fetch_marked(key, offset, _FETCH_BYTES))
            except KafkaError as error:
                if error.code == errors.TOPIC_AUTHORIZATION_FAILED and self._topic is not None:
                    raise
                return rows  # the topic is deleted, its leader has changed, or the user may not read it
            following = offset
            for batch, mark in marked(fetched):
                following = batch.next_offset
                if batch.is_control:
                    continue
                client = None
                if self._observer is not None:
                    client = self._observer.source(*key, batch.base_offset)
                pace = RecordPace()
                for record in (yield from self._cluster.run(open_batch(batch))):
                    if pace.is_over(record):
                        yield
                    if start <= record.offset < end:
                        row = yield from self._row(key, record)
                        if row is not None:
                            rows.append(row | mark | ({} if client is None else {"client": client}))
            if following <= offset:
                break
            offset = following
        return rows

    def _row(self, key: TopicPartition, record: Any) -> Work[Json | None]:
        if not (yield from self._selection.matching_indexes(key, [record])):
            return None
        return (yield from ShownRecord(*key, record, self._selection.decoders).row())
