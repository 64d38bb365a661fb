"""Reads the records for a share fetch, with the offsets of their batches."""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections import defaultdict, deque
from collections.abc import Iterator, Sequence
from operator import attrgetter
from typing import TYPE_CHECKING, Final

from klamm.kproto.records import batches
from klamm.server.shares.acquiring import Acquired, FetchedBatch

if TYPE_CHECKING:
    from klamm.kproto.records import Batch
    from klamm.log.partition_log import PartitionLog
    from klamm.log.segment import LogSegment
    from klamm.log.txn_index import AbortedTxn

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
        self._needed = offsets.start
        self._pieces: list[bytes | bytearray | memoryview] = []
        self._aborted = _Aborted(log, offsets.start) if marks_aborted else None
        self._unread = self._read(log, offsets, max_bytes, min_one)

    def read_to(self, offset: int) -> None:
        """Add batches up to the first one that has `offset` or follows it, if there are so many. Raises KafkaError."""
        self._needed = offset
        if not self.batches or self.batches[-1].last < offset:
            for batch in self._unread:
                self.batches.append(batch)
                if batch.last >= offset:
                    break

    def holding(self, acquired: Sequence[Acquired]) -> memoryview:
        """The batches from the first to the last acquired offset. One in a gap counts to the batch before it."""
        low = bisect_right(self.batches, acquired[0].first, key=_first) - 1
        high = bisect_right(self.batches, acquired[-1].last, key=_first) - 1
        data = self._pieces[0] if len(self._pieces) == 1 else b"".join(self._pieces)
        return memoryview(data)[self.batches[low].start : self.batches[high].end]

    def _read(self, log: PartitionLog, offsets: range, max_bytes: int, min_one: bool) -> Iterator[FetchedBatch]:
        offset, position, aborted = offsets.start, 0, self._aborted
        while offset < offsets.stop:
            size = min(self._next_size(offset, position), max(max_bytes - position, 0))
            data = log.read(offset, size, max_offset=offsets.stop, copied=True).data
            if not data or (position + len(data) > max_bytes and (position or not min_one)):
                return
            self._pieces.append(data)
            for batch in batches(data):
                start, offset = position, batch.next_offset
                position += len(batch.view)
                yield FetchedBatch(batch.base_offset, offset - 1, start, position, bool(aborted and aborted.has(batch)))

    def _next_size(self, offset: int, position: int) -> int:
        """Enough for the needed offsets, if their records are as large as those so far."""
        if not position:
            return _READ_BYTES_MIN
        guess = position * (self._needed + 1 - offset) // (offset - self.batches[0].first)
        return min(guess, position * _GROWTH_MAX) + _READ_BYTES_MIN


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
        entries = segment.txn_index.entries
        for index in range(bisect_left(entries, offset, key=attrgetter("last_offset")), len(entries)):
            yield entries[index]
        segment = log.segments.after(segment)


def readable_bytes(log: PartitionLog, offsets: range) -> float:
    """The size of the batches with these offsets. As in Kafka, more than one segment is enough for every fetch."""
    start = log.reader.position_of(offsets.start)
    if start is None:
        return 0
    end = log.reader.position_of(offsets.stop) or (log.active_segment, log.active_segment.written_size)
    return end[1] - start[1] if end[0] is start[0] else float("inf")
