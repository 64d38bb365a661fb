"""A segment's offset index and time index. Each is a sorted list of number pairs, held in memory as two arrays.

The active segment's indexes grow only in memory. Their new entries (see `unwritten`) are written to the files when the
segment is rolled or closed. A resume point also writes them. After a crash, the entries after the resume point are
rebuilt from the segment, because the file may not match the synced data.
"""

from __future__ import annotations

import sys
from array import array
from bisect import bisect_left, bisect_right
from typing import ClassVar, Final

from klamm.kproto.records import NO_TIMESTAMP

_IS_LITTLE_ENDIAN: Final = sys.byteorder == "little"


class CorruptIndex(Exception):
    """An index file that is missing or invalid; it is rebuilt from its segment."""


class IndexEntries:
    """The sorted (key, value) entries of an index.

    A key is an int32 or an int64, and a value is an int32. In the file, both are big-endian.
    """

    __slots__ = ("_dirty_from", "_keys", "_values", "base_offset")

    key_type: ClassVar[str]
    """The array type code of the keys: i or q."""
    entry_size: ClassVar[int]
    """Bytes of an entry in the file."""

    def __init__(self, base_offset: int, data: bytes | None = None) -> None:
        """Load an index from `data`, the file's content, or start an empty one if `data` is None.

        `data` may end with the zeros that Kafka preallocates.
        """
        self.base_offset = base_offset
        self._dirty_from: int | None = 0 if data is None else None
        self._keys, self._values = array(self.key_type), array("i")
        if data:
            used = _used(data, self.entry_size)
            self._decode(data[:used])
            if used < len(data):
                self._dirty_from = len(self._keys)  # the file has to be trimmed

    def __len__(self) -> int:
        return len(self._keys)

    def _decode(self, data: bytes) -> None:
        words = array("i", data)
        width = self.entry_size // 4
        keys = array("i", bytes(len(words) // width * (width - 1) * 4))
        for n in range(width - 1):
            keys[n :: width - 1] = words[n::width]
        self._keys.frombytes(keys.tobytes())
        self._values = words[width - 1 :: width]
        if _IS_LITTLE_ENDIAN:
            self._keys.byteswap()
            self._values.byteswap()

    def _encode(self, start: int) -> bytes:
        keys, values = self._keys[start:], self._values[start:]
        if _IS_LITTLE_ENDIAN:
            keys.byteswap()
            values.byteswap()
        key_words = array("i", keys.tobytes())
        width = self.entry_size // 4
        words = array("i", bytes(len(values) * self.entry_size))
        for n in range(width - 1):
            words[n::width] = key_words[n :: width - 1]
        words[width - 1 :: width] = values
        return words.tobytes()

    # C twin: `add_entry` in native/append.c.
    def _append(self, key: int, value: int) -> None:
        if self._dirty_from is None:
            self._dirty_from = len(self._keys)
        self._keys.append(key)
        self._values.append(value)

    def _keep(self, count: int) -> None:
        """Remove all entries after the first `count`."""
        if count < len(self._keys):
            del self._keys[count:], self._values[count:]
            self._dirty_from = 0

    def check_order(self) -> None:
        """Raise CorruptIndex unless all entries are sorted."""
        for numbers in (self._keys.tolist(), self._values.tolist()):
            if numbers != sorted(numbers):
                raise CorruptIndex("the entries of the index are not sorted")

    def encode(self) -> bytes:
        """Return the content of the index file."""
        return self._encode(0)

    def clear(self) -> None:
        self._keep(0)
        self._dirty_from = 0

    def unwritten(self) -> tuple[int, bytes] | None:
        """Return (file position, bytes) of the entries that are not in the file yet, and mark them as written.

        Return None if the file is up to date. The caller must truncate the file after these bytes.
        """
        start = self._dirty_from
        if start is None:
            return None
        self._dirty_from = None
        return start * self.entry_size, self._encode(start)


def _used(data: bytes, size: int) -> int:
    """Return the length of `data` without its trailing zero entries. Only the first real entry can be all zeros."""
    count = len(data) // size
    if count < 2 or any(data[(count - 1) * size : count * size]):
        return count * size
    return -(-len(data.rstrip(b"\0")) // size) * size


class OffsetIndex(IndexEntries):
    """A segment's `.index` file, which gives the position at which the search for an offset starts.

    An entry is an offset relative to the segment's base offset, and a byte position, both int32. As in Kafka, the
    offset is the *last* offset of the batch at that position, so that a lookup of that offset finds its batch.
    """

    __slots__ = ()

    key_type = "i"
    entry_size = 8

    def check(self, segment_size: int) -> None:
        """Raise CorruptIndex if the last entry is impossible in a segment of `segment_size` bytes."""
        if self._keys:
            relative, position = self._keys[-1], self._values[-1]
            if relative < 0 or not 0 < position < segment_size:  # the first batch never has an entry
                raise CorruptIndex(f"the index ends with offset {relative} at {position} of {segment_size} bytes")

    # C twin: `count_in_indexes` in native/append.c.
    def append(self, offset: int, position: int) -> None:
        self._append(offset - self.base_offset, position)

    def entries(self) -> list[tuple[int, int]]:
        """Return all entries as (absolute offset, position)."""
        return [(self.base_offset + n, position) for n, position in zip(self._keys, self._values, strict=True)]

    def lookup(self, offset: int) -> tuple[int, int]:
        """Return the last entry (absolute offset, position) at or below `offset`, or else (base offset, 0)."""
        index = bisect_right(self._keys, offset - self.base_offset)
        if index == 0:
            return self.base_offset, 0
        return self.base_offset + self._keys[index - 1], self._values[index - 1]

    def floor_position(self, position: int) -> tuple[int, int]:
        """Return the last entry (absolute offset, position) at or before `position`, or else (base offset, 0)."""
        index = bisect_right(self._values, position)
        if index == 0:
            return self.base_offset, 0
        return self.base_offset + self._keys[index - 1], self._values[index - 1]

    def entry_from(self, position: int) -> tuple[int, int] | None:
        """Return the first entry (absolute offset, position) at or after `position`, or None."""
        index = bisect_left(self._values, position)
        if index == 0 and self._values and self._values[0] == position:
            index = 1  # Kafka's search skips the first entry if it has exactly this position
        return (self.base_offset + self._keys[index], self._values[index]) if index < len(self._values) else None

    def truncate_to(self, offset: int) -> None:
        """Remove the entries from `offset` on."""
        self._keep(bisect_left(self._keys, offset - self.base_offset))


class TimeIndex(IndexEntries):
    """A segment's `.timeindex` file, which gives the offset at which the search for a timestamp starts.

    An entry has an int64 timestamp and an int32 offset relative to the segment's base offset. It means that no record
    up to that offset has a higher timestamp. An entry is added only if its timestamp is higher than that of the
    previous entry.
    """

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

    # C twin: `count_in_indexes` in native/append.c.
    def maybe_append(self, timestamp: int, offset: int) -> None:
        """Append an entry, unless the last one has the same or a higher timestamp."""
        if timestamp > self.last_timestamp:
            self._append(timestamp, offset - self.base_offset)

    def entries(self) -> list[tuple[int, int]]:
        """Return all entries as (timestamp, absolute offset)."""
        return [(timestamp, self.base_offset + n) for timestamp, n in zip(self._keys, self._values, strict=True)]

    def last_entry(self) -> tuple[int, int]:
        """Return the last entry (timestamp, absolute offset), or (-1, base offset) if the index is empty."""
        return self._at(len(self._keys) - 1)

    def lookup(self, timestamp: int) -> tuple[int, int]:
        """Return the last entry (timestamp, absolute offset) at or below `timestamp`, or else (-1, base offset)."""
        return self._at(bisect_right(self._keys, timestamp) - 1)

    def _at(self, position: int) -> tuple[int, int]:
        if position < 0:
            return NO_TIMESTAMP, self.base_offset
        return self._keys[position], self.base_offset + self._values[position]

    def truncate_to(self, offset: int) -> None:
        """Remove the entries from `offset` on."""
        self._keep(bisect_left(self._values, offset - self.base_offset))
