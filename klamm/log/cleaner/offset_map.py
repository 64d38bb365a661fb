"""The offset map of a compaction pass, which stores the latest offset of each key in at most
`log.cleaner.dedupe.buffer.size` bytes.

The map holds as many keys as Kafka's map, which uses 24 bytes per key and fills up to
`log.cleaner.io.buffer.load.factor`. The keys are stored in an `OffsetTable`, which fits into the buffer.

Without the C extension, that table is slow. The map then starts as a dict, which needs about ten times as much memory
per key, and moves to the table before the dict exceeds half of the buffer.
"""

from __future__ import annotations

from typing import Final

from klamm.log.cleaner import offset_table
from klamm.log.cleaner.offset_table import NO_OFFSET, OffsetTable
from klamm.log.cleaner.plan import ENTRY_BYTES, check_map_size

_DICT_ENTRY_BYTES: Final = 176
"""The estimated memory use of one entry in a dict that has just been resized, without the bytes of its key."""


class OffsetMap:
    """Maps keys to their latest offsets, for one cleaner thread. Each call takes all keys of a batch."""

    __slots__ = ("_dict", "_key_bytes_max", "_keys_max", "_table", "capacity", "key_count", "latest_offset", "slots")

    def __init__(self, buffer_bytes: int, load_factor: float) -> None:
        """Create an empty map. Raises ValueError if the buffer is too small for a single key."""
        check_map_size(buffer_bytes, load_factor)
        self.slots = buffer_bytes // ENTRY_BYTES
        self.capacity = min(int(self.slots * load_factor), self.slots)
        """The maximum number of keys."""
        self.latest_offset = -1
        """The offset of the last record that the map covers.

        The keys of all earlier records in the dirty range are in the map.
        """
        self.key_count = 0
        self._keys_max = self.capacity
        self._dict: dict[bytes | None, int] = {}
        self._key_bytes_max = 0  # the length of the longest key in the dict
        self._table: OffsetTable | None = None

    @property
    def utilization(self) -> float:
        """The fraction of the slots that is in use."""
        return self.key_count / self.slots

    def clear(self, records_max: int | None = None) -> None:
        """Empty the map. If at most `records_max` records will be added, the map uses a smaller, faster table."""
        self._keys_max = self.capacity if records_max is None else min(self.capacity, records_max)
        self._dict = {}
        self._key_bytes_max = 0
        self._table = None
        self.key_count = 0
        self.latest_offset = -1

    def has_room_for(self, key_count: int) -> bool:
        """Return whether that many keys fit. As in Kafka, a key needs room even if it is already in the map."""
        return self.key_count + key_count <= self._keys_max

    def put_all(self, keys: list[bytes | None], offsets: list[int]) -> None:
        """Set the offset of each key that is not None. The caller has checked `has_room_for`."""
        if self._table is None and not offset_table.is_native():
            self._note_key_lengths(keys)
            if self._dict_has_room_for(len(keys)):
                self._dict.update(zip(keys, offsets, strict=True))
                self._dict.pop(None, None)
                self.key_count = len(self._dict)
                return
        if self._table is None:
            self._table = self._move_to_table()
        self.key_count += self._table.put_all(keys, offsets)

    def get_all(self, keys: list[bytes | None]) -> list[int]:
        """Return the latest offset of each key, or NO_OFFSET if the key is None or not in the map."""
        if self._table is None:
            return [self._dict.get(key, NO_OFFSET) for key in keys]
        return self._table.get_all(keys)

    def _note_key_lengths(self, keys: list[bytes | None]) -> None:
        for key in keys:
            if key is not None and len(key) > self._key_bytes_max:
                self._key_bytes_max = len(key)

    def _dict_has_room_for(self, key_count: int) -> bool:
        """Return whether the dict stays within half of the buffer with that many more keys."""
        dict_bytes = (len(self._dict) + key_count) * (_DICT_ENTRY_BYTES + self._key_bytes_max)
        return dict_bytes <= self.slots * ENTRY_BYTES // 2

    def _move_to_table(self) -> OffsetTable:
        """Create the table, and move the dict's keys into it."""
        # Linear probing is fast if a third of the entries is free. In the whole buffer, at least a sixth stays free.
        entries_in_buffer = self.slots * ENTRY_BYTES // offset_table.ENTRY.size
        table = OffsetTable(min(self._keys_max * 3 // 2, entries_in_buffer) + 1)
        table.put_all(list(self._dict), list(self._dict.values()))
        self._dict = {}
        return table
