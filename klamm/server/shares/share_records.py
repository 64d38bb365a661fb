"""Reads the records for a share fetch, with the offsets of their batches."""

from __future__ import annotations

from bisect import bisect_right
from collections import defaultdict, deque
from collections.abc import Iterator, Sequence
from operator import attrgetter
from typing import TYPE_CHECKING, Final

from klamm.kproto.records import batches
from klamm.server.shares.acquiring import Acquired, FetchedBatch

if TYPE_CHECKING:
    from klamm.kproto.records import Batch
    from klamm.log.partition.partition_log import PartitionLog
    from klamm.log.segment.segment import LogSegment
    from klamm.log.segment.txn_index import AbortedTxn

_READ_BYTES_MIN: Final = 4096
_GROWTH_MAX: Final = 16
"""A read is at most so many times as large as all before it: the size of the next records is only a guess."""

_first = attrgetter("first")


class ShareRecords:
    """Whole batches from the one with `offset`: at most `max_bytes`, unless `min_one` allows a larger first one.

    A member may accept megabytes and get a few records, so batches are only read when `read_to` needs them.
    """

    def __init__(
        self, log: PartitionLog, offsets: range, max_bytes: int, *, min_one: bool, marks_aborted: bool
    ) -> None:
        self.batches: list[FetchedBatch] = []
        self._log, self._max_bytes, self._min_one = log, max_bytes, min_one
        self._offset, self._end_offset, self._position = offsets.start, _segment_end(log, offsets), 0
        """The next batch, the end of those that may be read, and the size of `batches`."""
        self._pieces: list[bytes | bytearray | memoryview] = []
        self._unparsed: Iterator[Batch] = iter(())
        self._aborted = _Aborted(log, offsets.start) if marks_aborted else None

    def read_to(self, offset: int) -> None:
        """Add batches up to the first one that has `offset` or follows it, if there are so many. Raises KafkaError."""
        while self._offset <= offset and (batch := next(self._unparsed, None) or self._read_more(offset)):
            start, is_aborted = self._position, self._aborted is not None and self._aborted.has(batch)
            self._offset, self._position = batch.next_offset, start + len(batch.view)
            self.batches.append(FetchedBatch(batch.base_offset, self._offset - 1, start, self._position, is_aborted))

    def holding(self, acquired: Sequence[Acquired]) -> memoryview:
        """The batches from the first to the last acquired offset. One in a gap counts to the batch before it."""
        low = bisect_right(self.batches, acquired[0].first, key=_first) - 1
        high = bisect_right(self.batches, acquired[-1].last, key=_first) - 1
        data = self._pieces[0] if len(self._pieces) == 1 else b"".join(self._pieces)
        return memoryview(data)[self.batches[low].start : self.batches[high].end]

    def _read_more(self, last_offset: int) -> Batch | None:
        """Read enough for `last_offset`, if the records are as large as those so far. Returns the first batch."""
        if self._offset >= self._end_offset:
            return None
        size, room = _READ_BYTES_MIN, self._max_bytes - self._position
        if self.batches:
            guess = self._position * (last_offset + 1 - self._offset) // (self._offset - self.batches[0].first)
            size += min(guess, self._position * _GROWTH_MAX)
        data = self._log.read(self._offset, max(min(size, room), 0), max_offset=self._end_offset, copied=True).data
        if len(data) > room and (self.batches or not self._min_one):
            return None
        self._pieces.append(data)
        self._unparsed = batches(data)
        return next(self._unparsed, None)


def _segment_end(log: PartitionLog, offsets: range) -> int:
    """Where the offsets end in the segment that has their first batch. Like Fetch, a share fetch reads one segment."""
    found = log.reader.position_of(offsets.start) if offsets else None
    following = None if found is None else log.segments.after(found[0])
    return offsets.stop if following is None else min(offsets.stop, following.base_offset)


class _Aborted:
    """The aborted transactions from an offset on. Each is looked at once, when the batches have reached it."""

    def __init__(self, log: PartitionLog, offset: int) -> None:
        self._later = _aborted_from(log, offset)
        self._known: defaultdict[int, deque[AbortedTxn]] = defaultdict(deque)
        """By producer id, in order."""
        self._known_below = 0
        """No transaction in `_later` begins below this offset."""

    def has(self, batch: Batch) -> bool:
        """Whether the next batch belongs to one of them. Its marker does not: members skip that themselves."""
        if not batch.is_transactional or batch.is_control:
            return False
        offset = batch.base_offset
        while self._known_below <= offset and (txn := next(self._later, None)) is not None:
            self._known[txn.producer_id].append(txn)
            self._known_below = txn.last_stable_offset
        known = self._known[batch.producer_id]
        while known and known[0].last_offset < offset:
            known.popleft()
        return bool(known) and known[0].first_offset <= offset


def _aborted_from(log: PartitionLog, offset: int) -> Iterator[AbortedTxn]:
    """The transactions whose abort markers are at `offset` or later, in their order."""
    segment: LogSegment | None = log.segments.floor(offset)
    while segment is not None:
        yield from segment.txn_index.since(offset)
        segment = log.segments.after(segment)


def readable_bytes(log: PartitionLog, offsets: range) -> float:
    """The size of the batches with these offsets. As in Kafka, more than one segment is enough for every fetch."""
    start = log.reader.position_of(offsets.start)
    if start is None:
        return 0
    end = log.reader.position_of(offsets.stop) or (log.active_segment, log.active_segment.written_size)
    return end[1] - start[1] if end[0] is start[0] else float("inf")
