"""The read path of a log: finds the batches for an offset, and the aborted transactions among them."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from klamm.log.segment.segment import LogSegment
    from klamm.log.segment.segments import Segments
    from klamm.log.segment.txn_index import AbortedTxn

_POSITIONS_KEPT: Final = 64


class FetchData(NamedTuple):
    """The result of a read: whole batches as stored in the log, starting with the batch that contains the requested
    offset.

    `data` is a view of a mapped file, or a copy. `aborted` lists the aborted transactions in `data`, if the read asked
    for them.
    """

    data: bytes | bytearray | memoryview
    aborted: list[AbortedTxn] | None = None


EMPTY: Final = FetchData(b"")


class LogReader:
    """Finds the batches for an offset.

    It caches the file positions at which reads ended, because most reads continue from there.
    """

    __slots__ = ("_positions", "_segments")

    def __init__(self, segments: Segments) -> None:
        self._segments = segments
        self._positions: dict[int, tuple[LogSegment, int]] = {}

    def read(
        self,
        active: LogSegment,
        log_end_offset: int,
        offset: int,
        max_bytes: int,
        min_one: bool,
        end_offset: int,
        aborted: bool,
        copied: bool,
        is_cut: bool,
    ) -> FetchData:
        """Implement `PartitionLog.read`. Raises OSError or KafkaError (CORRUPT_MESSAGE)."""
        start = self.position_of(offset)
        if start is None:
            return EMPTY
        segment, position = start
        end = segment.written_size
        if end_offset < log_end_offset:
            end_segment, end_position = self.position_of(end_offset) or (None, 0)
            if end_segment is segment:
                end = end_position
        limit, rest = position + max_bytes, 0
        if end > limit:
            end = segment.boundary(position, limit)
            if is_cut and end > position:
                rest = limit - end
            elif end == position:
                if not min_one:
                    return EMPTY
                end = position + segment.batch_size_at(position)
        if end <= position:
            return EMPTY
        if end < segment.written_size:
            self._remember(segment.base_offset_at(end), segment, end)
        elif segment is active:
            self._remember(log_end_offset, segment, end)
        size = end - position + rest
        data = segment.peek(position, size) if copied else segment.lend(position, size)
        if not aborted:
            return FetchData(data)
        return FetchData(data, self._aborted(log_end_offset, segment, offset, end))

    def position_of(self, offset: int) -> tuple[LogSegment, int] | None:
        """Return the segment and position of the first batch that ends at or after `offset`, or None at the log end.

        Raises KafkaError (CORRUPT_MESSAGE).
        """
        known = self._positions.get(offset)
        if known is not None:
            known_segment, position = known
            if position < known_segment.size:
                return known
        segment: LogSegment | None = self._segments.floor(offset)
        while segment is not None:
            batch = segment.find(offset, segment.written_size, is_read=True)
            following = self._segments.after(segment)
            # A batch in the next segment's offset range means that a file is misnamed. A reader that got this batch
            # would skip the batches before it.
            if batch is not None and (following is None or batch.base_offset < following.base_offset):
                self._remember(offset, segment, batch.position)
                return segment, batch.position
            segment = following
        return None

    def _remember(self, offset: int, segment: LogSegment, position: int) -> None:
        positions = self._positions
        if len(positions) >= _POSITIONS_KEPT:
            positions.clear()
        positions[offset] = (segment, position)

    def forget_positions(self) -> None:
        """Clear the position cache, after a truncation or after segments were replaced or removed."""
        self._positions.clear()

    def _aborted(self, log_end_offset: int, segment: LogSegment, offset: int, end: int) -> list[AbortedTxn]:
        """Return the aborted transactions in the data between `offset` and the byte position `end` of `segment`.

        As in Kafka, the result may also include a few transactions that begin after `end`.
        """
        upper_bound = segment.upper_bound(end)
        if upper_bound is None:
            following = self._segments.after(segment)
            upper_bound = following.base_offset if following is not None else log_end_offset
        aborted: list[AbortedTxn] = []
        current: LogSegment | None = segment
        while current is not None:
            rows, is_complete = current.txn_index.collect(offset, upper_bound)
            aborted += rows
            if is_complete:
                break
            current = self._segments.after(current)
        return aborted
