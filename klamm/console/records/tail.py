"""Follows new records at the end of partitions, like `tail -f`.

A position belongs to a topic's id, so a recreated topic is read from its beginning. Every record is either returned or
counted in a `Gap`, and a partition that cannot be read keeps its position.
"""

from __future__ import annotations

from collections import Counter, deque
from typing import TYPE_CHECKING, Any, Final

from klamm.client.offsets import EARLIEST, LATEST
from klamm.client.reading import SHORT_STEP, RecordPace, fetch_marked, open_cursor
from klamm.console.topics import is_internal
from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from klamm.kproto.uuids import uuid_text
from klamm.record_tools.deserializers import Mark, ShownRecord, marked
from klamm.runtime.steps import in_parts
from klamm.system.humanize import counted
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from collections.abc import Collection, Mapping

    from klamm.console.cluster import Cluster
    from klamm.console.request_observer import RequestObserver
    from klamm.kproto.records import Record
    from klamm.kproto.request import TopicPartition
    from klamm.record_tools.selection import Selection
    from klamm.runtime.steps import Work

Json = dict[str, Any]

_PER_STEP: Final = 200
_SEARCHED_MAX: Final = 20_000
"""How many records one round tests with a filter. The others wait for the next round, because any of them may match."""
_FETCH_BYTES: Final = 512 * 1024
_SHRUNK_ROUNDS: Final = 8
"""After this many rounds, a lower end offset means truncation. A new leader's end can be lower for a moment."""


class Place(NamedTuple):
    topic: str
    topic_id: bytes
    partition: int

    @property
    def key(self) -> TopicPartition:
        return self.topic, self.partition


class Gap(NamedTuple):
    """Records of a topic that the rows leave out. `text` says how many, and why."""

    topic: str
    text: str


class TailUpdate(NamedTuple):
    """What one round has found.

    `behind` is the number of records that are left for later rounds, and `unread` has the partitions that cannot be
    read now. `warnings` has the filter's new warnings.
    """

    rows: list[Json]
    gaps: list[Gap]
    behind: int
    unread: list[TopicPartition]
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
        self._cluster, self._selection, self._observer = cluster.retrying_for(0), selection, observer
        self._topic, self._partitions, self._internal = topic, partitions, internal
        self._known_warnings = len(selection.warnings)
        self._positions: dict[Place, int | None] = {}
        """The next offset of each partition, or None if the partition was unavailable when following began."""
        self._shrunk = Counter[Place]()
        self._gaps: list[Gap] = []
        self._skipped = Counter[str]()

    def begin(self, positions: Mapping[Place, int] | None = None) -> Work[None]:
        """Set the start offsets, which default to the current end offsets."""
        self._positions = dict((yield from self._ends()) if positions is None else positions)

    def news(self, limit: int) -> Work[TailUpdate]:
        """Return up to `limit` of the records that have arrived since the last call, oldest first."""
        selection = self._selection
        selection.decoders = selection.decoders._replace(schemas=selection.decoders.schemas.fresh())
        ends = yield from self._ends()
        self._gaps, self._skipped = [], Counter()
        self._positions = {place: self._position(place, end) for place, end in ends.items()}
        unread = [place.key for place, end in ends.items() if end is None]
        grown = {
            place: range(start, end)
            for place, end in ends.items()
            if end is not None and (start := self._positions[place]) is not None and start < end
        }
        rows: list[Json] = []
        behind = 0
        # The smallest ranges go first, so that a busy partition does not push out a quiet one's records.
        for number, (place, new) in enumerate(sorted(grown.items(), key=lambda item: len(item[1]))):
            share = max((limit - len(rows)) // (len(grown) - number), 1)
            try:
                rows += yield from self._read(place, new, share, max(_SEARCHED_MAX // len(grown), 1))
            except KafkaError as error:
                if error.code != errors.TOPIC_AUTHORIZATION_FAILED:
                    unread.append(place.key)
                    continue
                if self._topic is not None:
                    raise
                self._positions[place] = new.stop
            behind += new.stop - (self._positions[place] or 0)
        rows.sort(key=lambda row: (row["timestamp"], row["topic"], row["partition"], row["offset"]))
        what = "matching record" if selection.has_filter else "record"
        self._gaps += [
            Gap(topic, f"{counted(count, what)} left out, because too many arrived at once")
            for topic, count in self._skipped.items()
            if count
        ]
        if grown:
            selection.review(is_done=False)
        warnings = selection.warnings[self._known_warnings :]
        self._known_warnings += len(warnings)
        return TailUpdate(rows, self._gaps, behind, unread, warnings)

    def _position(self, place: Place, end: int | None) -> int | None:
        position = self._positions.get(place, 0)
        if end is None:
            return position
        if position is None:
            self._gaps.append(Gap(place.topic, f"partition {place.partition} is back, and is followed from now on"))
            return end
        if end >= position:
            self._shrunk.pop(place, None)
            return position
        self._shrunk[place] += 1
        if self._shrunk[place] < _SHRUNK_ROUNDS:
            return position
        self._gaps.append(Gap(place.topic, f"partition {place.partition} has lost its records from offset {end} on"))
        return end

    def _ends(self) -> Work[dict[Place, int | None]]:
        """Return the end offset of each followed partition, or None if it cannot be read."""
        topics, own = self._cluster.image.topics.by_name, dict[Place, int]()
        if self._topic is None:
            names = {name for name in topics if self._internal or not is_internal(name)}
        else:
            names = {self._topic} & topics.keys()
        places = (
            Place(name, topics[name].topic_id, index)
            for name in names
            for index in topics[name].partitions
            if self._partitions is None or index in self._partitions
        )
        for replicas in in_parts(list(self._cluster.broker.replicas), _PER_STEP):
            wanted = [each for each in replicas if each.topic in names]
            own.update({Place(each.topic, each.topic_id, each.index): each.log.high_watermark for each in wanted})
            yield
        ends: dict[Place, int | None] = {}
        for part in in_parts(places, _PER_STEP):
            ends.update({place: own.get(place) for place in part})
            yield
        others = [place for place, end in ends.items() if end is None]
        found = yield from self._cluster.offsets([place.key for place in others], LATEST)
        return ends | {place: found[place.key].offset for place in others if place.key in found}

    def _read(self, place: Place, new: range, rows_max: int, searched_max: int) -> Work[list[Json]]:
        """Return the newest matches among a partition's new offsets, and move its position. Raises KafkaError."""
        wanted = new[:searched_max] if self._selection.has_filter else new[-rows_max:]
        matches: deque[tuple[Record, Mark, int]] = deque(maxlen=rows_max)
        offset, count, deleted = wanted.start, 0, 0
        while offset < wanted.stop:
            fetched = yield from self._cluster.run(fetch_marked(place.key, offset, _FETCH_BYTES))
            following = offset
            for batch, mark in marked(fetched):
                if batch.base_offset >= wanted.stop:
                    following = wanted.stop
                    break
                following = batch.next_offset
                if batch.is_control:
                    continue
                cursor = yield from self._cluster.run(open_cursor(batch))
                while decoded := cursor.take(SHORT_STEP.records, SHORT_STEP.size_bytes):
                    records = [record for record in decoded if record.offset in wanted]
                    indexes = yield from self._selection.matching_indexes(place.key, records)
                    matches.extend((records[index], mark, batch.base_offset) for index in indexes)
                    count += len(indexes)
                    yield
            if following <= offset:
                starts = yield from self._cluster.offsets([place.key], EARLIEST)
                following = min(starts[place.key].offset, wanted.stop) if starts else offset
                if following <= offset:
                    break
                deleted += following - offset
            offset = following
        if place.topic_id not in self._cluster.image.topics.by_id:  # the fetches may have read its successor
            return []
        self._positions[place] = min(offset, wanted.stop)
        self._skipped[place.topic] += wanted.start - new.start + count - len(matches)
        if deleted:
            self._gaps.append(Gap(place.topic, f"{counted(deleted, 'record')} deleted before being read"))
        return (yield from self._rows(place, matches))

    def _rows(self, place: Place, matches: Collection[tuple[Record, Mark, int]]) -> Work[list[Json]]:
        rows, pace = [], RecordPace()
        for record, mark, base_offset in matches:
            if pace.is_over(record):
                yield
            row = yield from ShownRecord(*place.key, record, self._selection.decoders).row()
            client = None if self._observer is None else self._observer.source(*place.key, base_offset)
            rows.append(row | mark | {"topic_id": uuid_text(place.topic_id)} | ({"client": client} if client else {}))
        return rows
