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
"""The maximum size of a log read, as a multiple of the total size of the earlier reads for the same fetch.

The limit is needed because the size of a read is estimated from the record sizes seen so far.
"""

_first = attrgetter("first")


class ShareRecords:
    """Lazily reads the whole batches in `offsets`, up to `max_bytes`.

    If `min_one` is true, the first batch may exceed `max_bytes`. Batches are read only when `read_to` needs them,
    because a member may accept megabytes but acquire only a few records.
    """

    def __init__(
        self, log: PartitionLog, offsets: range, max_bytes: int, *, min_one: bool, marks_aborted: bool
    ) -> None:
        self.batches: list[FetchedBatch] = []
        self._log, self._max_bytes, self._min_one = log, max_bytes, min_one
        self._offset, self._end_offset, self._position = offsets.start, _segment_end(log, offsets), 0
        """The next batch's offset, the offset at which to stop, and the size of `batches` in bytes."""
        self._pieces: list[bytes | bytearray | memoryview] = []
        self._unparsed: Iterator[Batch] = iter(())
        self._aborted = _Aborted(log, offsets.start) if marks_aborted else None

    def read_to(self, offset: int) -> None:
        """Read batches until one reaches `offset`, or until there are no more. Raises KafkaError."""
        while self._offset <= offset and (batch := next(self._unparsed, None) or self._read_more(offset)):
            start, is_aborted = self._position, self._aborted is not None and self._aborted.has(batch)
            self._offset, self._position = batch.next_offset, start + len(batch.view)
            self.batches.append(FetchedBatch(batch.base_offset, self._offset - 1, start, self._position, is_aborted))

    def holding(self, acquired: Sequence[Acquired]) -> memoryview:
        """Return the bytes of the batches that contain the acquired offsets.

        An offset that lies in a gap between two batches counts as part of the earlier batch.
        """
        low = bisect_right(self.batches, acquired[0].first, key=_first) - 1
        high = bisect_right(self.batches, acquired[-1].last, key=_first) - 1
        data = self._pieces[0] if len(self._pieces) == 1 else b"".join(self._pieces)
        return memoryview(data)[self.batches[low].start : self.batches[high].end]

    def _read_more(self, last_offset: int) -> Batch | None:
        """Read more of the log, and return the first new batch, or None if there is none.

        The read should reach `last_offset`. Its size is estimated from the record sizes seen so far.
        """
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
    """Return the end of `offsets`, capped at the end of the segment in which the range starts.

    This is needed because a share fetch reads only one segment, as a Fetch does.
    """
    start = log.reader.position_of(offsets.start) if offsets else None
    if start is None:
        return offsets.stop
    segment, _ = start
    following = log.segments.after(segment)
    return offsets.stop if following is None else min(offsets.stop, following.base_offset)


class _Aborted:
    """The aborted transactions of a log, starting at a given offset.

    They are loaded lazily: each is loaded once, when a batch that may belong to it is checked.
    """

    def __init__(self, log: PartitionLog, offset: int) -> None:
        self._later = _aborted_from(log, offset)
        self._known: defaultdict[int, deque[AbortedTxn]] = defaultdict(deque)
        """The loaded transactions by producer id, in offset order."""
        self._known_below = 0
        """The offset below which all aborted transactions are loaded. No transaction in `_later` begins below it."""

    def has(self, batch: Batch) -> bool:
        """Return whether `batch`, the next batch in offset order, belongs to an aborted transaction.

        Control batches never count as aborted, because members skip them on their own.
        """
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
    """Yield the transactions whose abort markers are at or after `offset`, in marker order."""
    segment: LogSegment | None = log.segments.floor(offset)
    while segment is not None:
        yield from segment.txn_index.since(offset)
        segment = log.segments.after(segment)


def readable_bytes(log: PartitionLog, offsets: range) -> float:
    """Return the size in bytes of the batches in `offsets`.

    As in Kafka, a range that spans several segments counts as large enough for any fetch's `min_bytes`.
    """
    start = log.reader.position_of(offsets.start)
    if start is None:
        return 0
    end = log.reader.position_of(offsets.stop) or (log.active_segment, log.active_segment.written_size)
    start_segment, start_position = start
    end_segment, end_position = end
    return end_position - start_position if end_segment is start_segment else float("inf")
