"""The offset index of a segment (`.index`): where the search for an offset starts.

An entry has the offset relative to the segment's base offset, and the byte position, both int32. As in Kafka it has the
*last* offset of the batch at the position, so that a lookup of that offset finds its batch.
"""

from __future__ import annotations

from bisect import bisect_left, bisect_right

from klamm.log.segment.index_entries import CorruptIndex, IndexEntries


class OffsetIndex(IndexEntries):
    """The entries of one offset index."""

    __slots__ = ()

    key_type = "i"
    entry_size = 8

    def check(self, segment_size: int) -> None:
        """Raise CorruptIndex if the last entry is impossible in a segment of `segment_size` bytes."""
        if self._keys:
            relative, position = self._keys[-1], self._values[-1]
            if relative < 0 or not 0 < position < segment_size:  # the first batch never has an entry
                raise CorruptIndex(f"the index ends with offset {relative} at {position} of {segment_size} bytes")

    def append(self, offset: int, position: int) -> None:
        self._append(offset - self.base_offset, position)

    def entries(self) -> list[tuple[int, int]]:
        """(absolute offset, position) of every entry."""
        return [(self.base_offset + n, position) for n, position in zip(self._keys, self._values, strict=True)]

    def lookup(self, offset: int) -> tuple[int, int]:
        """The last entry (absolute offset, position) up to `offset`; (base offset, 0) if there is none."""
        found = bisect_right(self._keys, offset - self.base_offset)
        if found == 0:
            return self.base_offset, 0
        return self.base_offset + self._keys[found - 1], self._values[found - 1]

    def floor_position(self, position: int) -> tuple[int, int]:
        """The last entry (absolute offset, position) up to `position`; (base offset, 0) if there is none."""
        found = bisect_right(self._values, position)
        if found == 0:
            return self.base_offset, 0
        return self.base_offset + self._keys[found - 1], self._values[found - 1]

    def entry_from(self, position: int) -> tuple[int, int] | None:
        """The first entry (absolute offset, position) from `position` on; None if there is none."""
        found = bisect_left(self._values, position)
        if found == 0 and self._values and self._values[0] == position:
            found = 1  # Kafka's search skips the first entry if it has exactly this position
        return (self.base_offset + self._keys[found], self._values[found]) if found < len(self._values) else None

    def truncate_to(self, offset: int) -> None:
        """Remove the entries from `offset` on."""
        self._keep(bisect_left(self._keys, offset - self.base_offset))
