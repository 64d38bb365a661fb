"""Scans a topic for matching records in timestamp order, from either end or from an offset or time.

Partitions are read in offset ranges (spans), always from the partition whose next record could come first. So the first
page of a large topic reads little data, and a filter reads each batch only once.
"""

from __future__ import annotations

import heapq
from collections import deque
from collections.abc import Callable, Iterable, Sequence
from typing import TYPE_CHECKING, Any, Final

from klamm.client.offsets import EARLIEST, LATEST, MAX_TIMESTAMP, list_offsets
from klamm.client.reading import SHORT_STEP, RecordPace, fetch_marked, open_batch, open_cursor
from klamm.console.errors import ConsoleError
from klamm.console.records.export import raw_field
from klamm.record_tools.deserializers import Decoders, Mark, ShownRecord, marked
from klamm.record_tools.selection import Selection
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from klamm.console.cluster import Cluster
    from klamm.kproto.records import Batch, Record
    from klamm.record_tools.filter_compiler import RecordFilter
    from klamm.runtime.reply import Reply
    from klamm.runtime.steps import Work

Json = dict[str, Any]

_FETCH_BYTES: Final = 512 * 1024
_SPAN, _SPAN_MAX = 50, 5000
"""The initial and the maximum size of a span: the number of offsets that are read from one partition in one go."""
_ROWS_PER_STEP: Final = 200
_HELD_BYTES, _LANE_BYTES_MIN = 32 << 20, 128 << 10
"""The memory for the rows that an export holds in order to sort them: for all partitions, and at least for each."""
_ROW_BYTES: Final = 1500
"""The approximate memory of a row, apart from its key, value and headers."""
_NO_LEADER, _LEADER_FAILS = "that have no leader", "that cannot be read from their leader"
_FEW_PARTITIONS: Final = 20
"""The partition count above which a scan begins by looking up the timestamp of each partition's next record.

With these timestamps, the scan can leave most partitions unread.
"""


class ScanQuery(NamedTuple):
    """The parameters of a scan.

    If `newest` is set, the scan runs backwards from the end. Otherwise it runs forwards from `offset`, from `time_ms`,
    or from the beginning.
    """

    topic: str
    partitions: Sequence[int] | None = None
    newest: bool = True
    offset: int | None = None
    time_ms: int | None = None
    test: RecordFilter | None = None
    limit: int = 100
    is_whole: bool = False
    """Whether to return long values untruncated."""
    has_bytes: bool = False
    """Whether each row also has the bytes that `klamm produce` needs to send the record again."""
    keeps_offset_order: bool = False
    """Whether a forward scan keeps each partition's order, even where a timestamp is lower than the one before."""


class _PendingRow(NamedTuple):
    """A result row. The fields before it sort the rows, and are never all equal."""

    sort_key: float
    signed_offset: int
    partition: int
    row: Json
    size_bytes: int


def _row_bytes(record: Record) -> int:
    """Estimate the memory of a record's row, which has the content as text and as bytes."""
    content = (record.key, record.value, *(value for _, value in record.headers))
    return _ROW_BYTES + 3 * sum(len(each or b"") for each in content)


class _Matches:
    """The matching records of one span, in offset order. It keeps the last `limit` ones that fit into `room_bytes`."""

    def __init__(self, limit: int, room_bytes: float) -> None:
        self.records: deque[tuple[Record, Mark]] = deque()
        self._limit, self._room_bytes = limit, room_bytes
        self.is_cut = False
        """Whether matches were dropped for lack of room, so that they must be read again."""

    @property
    def is_full(self) -> bool:
        return len(self.records) >= self._limit or self._room_bytes <= 0

    def add(self, record: Record, mark: Mark) -> None:
        while self.is_full:
            self.is_cut = self.is_cut or len(self.records) < self._limit
            dropped, _ = self.records.popleft()
            self._room_bytes += _row_bytes(dropped)
        self.records.append((record, mark))
        self._room_bytes -= _row_bytes(record)


class _Lane:
    """The unread offset range of one partition: from `low` (inclusive) to `high` (exclusive)."""

    __slots__ = ("bound", "high", "index", "low", "newest_ms", "span")

    def __init__(self, index: int, low: int, high: int) -> None:
        self.index, self.low, self.high, self.span = index, low, high, _SPAN
        self.bound: float = float("-inf")
        """A lower bound for the sort keys of the unread records.

        A record's sort key is its timestamp, which is negated if the newest records come first.
        """
        self.newest_ms: float = float("-inf")
        """The highest timestamp of the matches so far. It is their sort key if the scan `keeps_offset_order`."""


class RecordScan:
    """Executes one `ScanQuery`. Call `prepare`, and then `run`."""

    def __init__(self, cluster: Cluster, decoders: Decoders, query: ScanQuery) -> None:
        self._cluster, self._decoders, self._query = cluster, decoders, query
        self.topic_id = cluster.topic(query.topic).topic_id
        self._lanes: list[_Lane] = []
        self.selection = Selection(query.test, decoders)
        self._sign = -1 if query.newest else 1
        self._pending: list[_PendingRow] = []
        self._pending_bytes = 0
        self._lane_bytes = float("inf")
        """The memory for the rows of one span. Only whole rows need a limit."""
        self._left = query.limit
        self._done = self._total = 0
        self.ends: dict[int, int] = {}
        """The end offsets of the partitions when the scan began."""
        self.left_out: dict[str, list[int]] = {}
        """The partitions that the scan cannot read, by the reason, such as "that have no leader"."""

    @property
    def query(self) -> ScanQuery:
        return self._query

    @property
    def is_complete(self) -> bool:
        """Whether the scan found all matching records, instead of stopping at the limit."""
        return self._left > 0

    @property
    def has_read_all(self) -> bool:
        return self.is_complete and self._done == self._total

    def run(
        self,
        found: Callable[[list[Json]], None],
        progress: Callable[[int, int], Reply[None] | None] = lambda done, total: None,
        offsets_max: float = float("inf"),
    ) -> Work[None]:
        """Scan up to the query's limit, or until about `offsets_max` offsets are read.

        `found` receives the result rows, in order. `progress` receives the number of offsets read so far and the total
        number. If it returns a `Reply`, the scan pauses until that reply resolves. Raises KafkaError if a partition
        fails that is not in `left_out`.
        """
        self._total = sum(lane.high - lane.low for lane in self._lanes)
        progress(0, self._total)
        heap = [(lane.bound, lane.index, lane) for lane in self._lanes]
        heapq.heapify(heap)
        while heap and self._left > 0 and self._done < offsets_max:
            _, _, lane = heapq.heappop(heap)
            yield from self._read(lane)
            if self.topic_id not in self._cluster.image.topics.by_id:  # a fetch by name may have read its successor
                raise ConsoleError(409, f"topic {self._query.topic} was deleted while it was being read")
            if lane.low < lane.high:
                heapq.heappush(heap, (lane.bound, lane.index, lane))
            yield from self._emit(heap[0][0] if heap else float("inf"), found)
            if (full := progress(self._done, self._total)) is not None:
                yield full

    def prepare(self) -> Work[None]:
        """Look up the offsets to read, and set `ends` and `left_out`."""
        query = self._query
        topic = self._cluster.topic(query.topic, *query.partitions or ())
        indexes = topic.partitions if query.partitions is None else query.partitions
        partitions = [(topic.name, index) for index in indexes]
        # Each lookup skips the partitions that have failed, so that a frozen leader costs one timeout.
        starts = yield from self._cluster.offsets(partitions, EARLIEST)
        ends = yield from self._cluster.offsets(starts, LATEST)
        firsts = starts if query.time_ms is None else (yield from self._cluster.offsets(ends, query.time_ms))
        registrations = self._cluster.topic(query.topic, *indexes).partitions  # a leader may be gone by now
        for key in partitions:
            _, index = key
            if key not in ends or key not in firsts:
                reason = _NO_LEADER if registrations[index].leader < 0 else _LEADER_FAILS
                self.left_out.setdefault(reason, []).append(index)
                continue
            low, high = firsts[key].offset, ends[key].offset
            self.ends[index] = high
            if low < 0:  # all records are older than `time_ms`
                continue
            if query.time_ms is None and query.offset is not None:
                low = max(low, query.offset)
            if low < high:
                self._lanes.append(_Lane(index, low, high))
        if query.is_whole and self._lanes:
            self._lane_bytes = max(_HELD_BYTES // len(self._lanes), _LANE_BYTES_MIN)
        if len(self._lanes) > _FEW_PARTITIONS and query.offset is None:
            yield from self._find_bounds(self._lanes)

    def _find_bounds(self, lanes: list[_Lane]) -> Work[None]:
        query = self._query
        wanted = MAX_TIMESTAMP if query.newest else max(query.time_ms or 0, 0)
        offsets = yield from self._cluster.offsets([(query.topic, lane.index) for lane in lanes], wanted)
        for lane in lanes:
            known = offsets.get((query.topic, lane.index))
            if known is not None and known.offset >= 0:
                lane.bound = self._sign * known.timestamp

    def _read(self, lane: _Lane) -> Work[None]:
        """Read a partition's next span. It is extended to batch boundaries, unless its rows need too much memory."""
        newest, limit = self._query.newest, self._query.limit
        before = lane.high - lane.low
        offset = max(lane.low, lane.high - lane.span) if newest else lane.low
        end = lane.high if newest else min(lane.low + lane.span, lane.high)
        matches = _Matches(limit, self._lane_bytes)
        first, size, bound = offset, 0, None
        while offset < end and (newest or not matches.is_full):
            fetched = yield from self._cluster.run(fetch_marked((self._query.topic, lane.index), offset, _FETCH_BYTES))
            size += len(fetched.data)
            following = offset if fetched.data else (yield from self._log_start(lane))
            for batch, mark in marked(fetched):
                if batch.base_offset >= lane.high or (not newest and matches.is_full):
                    break
                following = batch.next_offset
                if newest and bound is None:
                    first = min(max(lane.low, batch.base_offset), first)
                if not batch.is_control:
                    edge = yield from self._search(lane, batch, mark, matches)
                    bound = edge if bound is None or not newest else bound
            if following <= offset:
                break
            offset = following
        if matches.is_cut:
            oldest, _ = matches.records[0]
            lane.span, lane.high, bound = lane.high - oldest.offset, oldest.offset, oldest.timestamp
        elif newest:
            lane.high = first
        elif matches.is_full:  # with `limit` matches, the rest of this partition is not needed
            last, _ = matches.records[-1]
            lane.low = lane.high if len(matches.records) >= limit else last.offset + 1
        else:
            lane.low = lane.high if offset < end else min(offset, lane.high)
        self._done += before - (lane.high - lane.low)
        if bound is not None:
            lane.bound = max(lane.bound, self._sign * bound)
        yield from self._add(lane, matches.records)
        if self._query.keeps_offset_order:  # otherwise one newer timestamp would hold back all later rows
            lane.bound = max(lane.bound, lane.newest_ms)
        if size > 2 * _FETCH_BYTES:
            lane.span = max(lane.span * _FETCH_BYTES // size, 1)
        elif size < _FETCH_BYTES and not matches.is_cut:
            lane.span = min(lane.span * 2, _SPAN_MAX)

    def _log_start(self, lane: _Lane) -> Work[int]:
        """Return where to go on after an empty fetch, because retention may have deleted the next records."""
        partition = self._query.topic, lane.index
        return (yield from self._cluster.run(list_offsets([partition], EARLIEST)))[partition].offset

    def _search(self, lane: _Lane, batch: Batch, mark: Mark, matches: _Matches) -> Work[int | None]:
        """Add a batch's matching records to `matches`.

        Returns the timestamp of the last examined record in scan direction, which is the oldest one if the scan runs
        backwards. Returns None if no record was examined.
        """
        query = self._query
        first_ms = last_ms = None
        cursor = yield from self._cluster.run(open_cursor(batch))
        while decoded := cursor.take(SHORT_STEP.records, SHORT_STEP.size_bytes):
            unread = [record for record in decoded if lane.low <= record.offset < lane.high]
            for index in (yield from self.selection.matching_indexes((query.topic, lane.index), unread)):
                matches.add(unread[index], mark)
                if not query.newest and matches.is_full:
                    return unread[index].timestamp
            if unread:
                last_ms = unread[-1].timestamp
                if first_ms is None:
                    first_ms = unread[0].timestamp
            yield
        return first_ms if query.newest else last_ms

    def _add(self, lane: _Lane, matches: Iterable[tuple[Record, Mark]]) -> Work[None]:
        """Convert matches to rows, and buffer them until no unread record can come before them."""
        pace = RecordPace()
        for record, mark in matches:
            if pace.is_over(record):
                yield
            shown = ShownRecord(self._query.topic, lane.index, record, self._decoders)
            row = yield from shown.row(is_whole=self._query.is_whole)
            if self._query.has_bytes:
                row |= yield from raw_field(row, record, self._decoders.schemas)
            lane.newest_ms = max(lane.newest_ms, record.timestamp)
            sort_key = lane.newest_ms if self._query.keeps_offset_order else self._sign * record.timestamp
            entry = _PendingRow(sort_key, self._sign * record.offset, lane.index, row | mark, _row_bytes(record))
            heapq.heappush(self._pending, entry)
            self._pending_bytes += entry.size_bytes
        if len(self._pending) > 4 * self._query.limit:
            self._pending = heapq.nsmallest(self._left, self._pending)
            self._pending_bytes = sum(entry.size_bytes for entry in self._pending)

    def _is_due(self, bound: float) -> bool:
        """Return whether the first buffered row is to be emitted, if no unread record has a sort key below `bound`."""
        if not self._pending or self._left <= 0:
            return False
        if self._pending[0].sort_key <= bound:
            return True
        # If timestamps jump back and forth, no limited memory can sort them. An early row then changes only the order,
        # unless the query's limit makes it displace another row.
        has_all = len(self._pending) + self._total - self._done <= self._left
        return has_all and self._pending_bytes > 2 * self._lane_bytes * len(self._lanes)

    def _emit(self, bound: float, found: Callable[[list[Json]], None]) -> Work[None]:
        """Emit the buffered rows that are due. No unread record may have a sort key below `bound`."""
        while True:
            rows: list[Json] = []
            while len(rows) < _ROWS_PER_STEP and self._is_due(bound):
                entry = heapq.heappop(self._pending)
                rows.append(entry.row)
                self._pending_bytes -= entry.size_bytes
                self._left -= 1
            if rows:
                found(rows)
            if len(rows) < _ROWS_PER_STEP:
                return
            yield


def read_record(cluster: Cluster, name: str, index: int, offset: int) -> Work[tuple[Record, Mark]]:
    """Read the record at an offset. Raises ConsoleError if there is none."""
    cluster.topic(name, index)
    fetched = yield from cluster.run(fetch_marked((name, index), offset, 1))
    for batch, mark in marked(fetched):
        pace = RecordPace()
        for record in (yield from cluster.run(open_batch(batch))):
            if record.offset == offset:
                return record, mark
            if pace.is_over(record):
                yield
    raise ConsoleError(404, f"{name}-{index} has no record at offset {offset}")
