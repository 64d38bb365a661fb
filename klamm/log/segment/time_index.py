"""The time index of a segment (`.timeindex`): where the search for a timestamp starts.

An entry has an int64 timestamp and an int32 offset relative to the segment's base offset: no record up to that offset
has a higher timestamp. Timestamps are strictly increasing; other entries are not added.
"""

from __future__ import annotations

from bisect import bisect_left, bisect_right

from klamm.kproto.records import NO_TIMESTAMP
from klamm.log.segment.index_entries import CorruptIndex, IndexEntries


class TimeIndex(IndexEntries):
    """The entries of one time index."""

    __slots__ = ()

    key_type = "q"
    entry_size = 12

    def check(self) -> None:
        """Raise CorruptIndex if the last entries are impossible."""
        if len(self._keys) > 1 and self._keys[-2] > self._keys[-1]:
            raise CorruptIndex(f"the time index ends with timestamp {self._keys[-1]} after {self._keys[-2]}")
        if self._values and self._values[-1] < 0:
            raise CorruptIndex("the time index ends with an offset below the base offset")

    @property
    def last_timestamp(self) -> int:
        """The highest timestamp; -1 without entries."""
        return self._keys[-1] if self._keys else NO_TIMESTAMP

    def maybe_append(self, timestamp: int, offset: int) -> None:
        """Append an entry, unless the last one has the same or a higher timestamp."""
        if timestamp > self.last_timestamp:
            self._append(timestamp, offset - self.base_offset)

    def entries(self) -> list[tuple[int, int]]:
        """(timestamp, absolute offset) of every entry."""
        return [(timestamp, self.base_offset + n) for timestamp, n in zip(self._keys, self._values, strict=True)]

    def last_entry(self) -> tuple[int, int]:
        """(timestamp, absolute offset) of the last entry; (-1, base offset) if there is none."""
        return self._at(len(self._keys) - 1)

    def lookup(self, timestamp: int) -> tuple[int, int]:
        """The last entry (timestamp, absolute offset) up to `timestamp`; (-1, base offset) if there is none."""
        return self._at(bisect_right(self._keys, timestamp) - 1)

    def _at(self, position: int) -> tuple[int, int]:
        if position < 0:
            return NO_TIMESTAMP, self.base_offset
        return self._keys[position], self.base_offset + self._values[position]

    def truncate_to(self, offset: int) -> None:
        """Remove the entries from `offset` on."""
        self._keep(bisect_left(self._values, offset - self.base_offset))
