"""The offset map of a compaction pass, which stores the latest offset of each key in at most
`log.cleaner.dedupe.buffer.size` bytes.

The map holds as many keys as Kafka's map, which uses 24 bytes per key and fills up to
`log.cleaner.io.buffer.load.factor`. klamm's map starts as a dict, which is fast but needs about ten times as much
memory per key. When the dict reaches half of the buffer size, it is replaced by a slower hash table. That table needs
20 bytes per key, so it never exceeds the buffer.
"""

from __future__ import annotations

from array import array
from collections.abc import Callable
from hashlib import blake2b
from typing import Final
from zlib import crc32

from klamm.log.cleaner.plan import ENTRY_BYTES, check_map_size

_DICT_ENTRY_BYTES: Final = 240
"""The estimated memory use of one dict entry.

The estimate assumes a key of 64 bytes, and a dict that has just been resized.
"""
KEY_BYTES_MAX: Final = 63
"""The maximum length of a key that is stored unchanged. Longer keys are stored as a digest of 64 bytes."""
_SCATTERED_PROBES: Final = 64


def long_key(key: bytes) -> bytes:
    """Return the digest that is stored for a key longer than KEY_BYTES_MAX."""
    return blake2b(key).digest()


def map_key(key: bytes) -> bytes:
    """Return the form in which the map stores `key`: the key itself, or its digest if it is long."""
    return key if len(key) <= KEY_BYTES_MAX else long_key(key)


class OffsetMap:
    """Maps keys to offsets, for one cleaner thread. Callers pass keys as returned by `map_key`."""

    __slots__ = ("_table", "capacity", "latest_offset", "offsets", "slots")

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
        self.offsets: dict[bytes, int] = {}
        """Key -> latest offset.

        The entries are kept in this dict until `room` reaches 0. After that, they are kept in the more compact hash
        table.
        """
        self._table: _Table | None = None

    def __len__(self) -> int:
        return len(self.offsets) if self._table is None else self._table.count

    @property
    def room(self) -> int:
        """The number of keys that a caller may still insert directly into the `offsets` dict."""
        if self._table is not None:
            return 0
        return min(self.capacity, self.slots * ENTRY_BYTES // 2 // _DICT_ENTRY_BYTES) - len(self.offsets)

    @property
    def utilization(self) -> float:
        """The fraction of the slots that is in use."""
        return len(self) / self.slots

    @property
    def lookup(self) -> Callable[[bytes, int], int]:
        """The function `lookup(key, default)`, which returns the latest offset of a key."""
        return self.offsets.get if self._table is None else self._table.get

    def put(self, key: bytes, offset: int) -> bool:
        """Set the offset of a key, and return whether that succeeded.

        As in Kafka, it fails if the map is full, even if the key is already in the map.
        """
        if len(self) >= self.capacity:
            return False
        if self._table is None:
            if key in self.offsets or self.room > 0:
                self.offsets[key] = offset
                return True
            self._table = _Table(self.slots)
            while self.offsets:
                moved = dict(self.offsets.popitem() for _ in range(min(len(self.offsets), 1000)))
                self._table.put_all(moved)
            self.offsets = {}
        self._table.put_all({key: offset})
        return True

    def put_all(self, found: dict[bytes, int]) -> None:
        """Set the offsets of several keys. The map must have space for all of them, even if all are new."""
        if self._table is None and self.room >= len(found):
            self.offsets.update(found)
        elif self._table is None:
            for key, offset in found.items():
                self.put(key, offset)
        else:
            self._table.put_all(found)

    def clear(self) -> None:
        self.offsets = {}
        self._table = None
        self.latest_offset = -1


class _Table:
    """An open-addressing hash table that does not store the keys themselves.

    For each key, three arrays hold Python's keyed 64-bit hash, the CRC, and the offset. Two keys with the same hash and
    CRC (96 bits) would be treated as one key. If each pass has five million keys, this happens once in 10^16 passes.
    """

    __slots__ = ("_crcs", "_hashes", "_offsets", "_slots", "count")

    def __init__(self, slots: int) -> None:
        self._slots = slots
        self._hashes = array("q", bytes(slots * 8))
        self._crcs = array("I", bytes(slots * 4))
        self._offsets = array("q", bytes(slots * 8))  # offset + 1; 0 if the slot is free
        self.count = 0

    def put_all(self, found: dict[bytes, int]) -> None:
        slots, hashes, crcs, offsets = self._slots, self._hashes, self._crcs, self._offsets
        count = self.count
        for key, offset in found.items():
            code, crc = hash(key), crc32(key)
            slot = code % slots
            if offsets[slot] and (hashes[slot] != code or crcs[slot] != crc):
                slot = self._find(code, crc)
            if not offsets[slot]:
                hashes[slot], crcs[slot] = code, crc
                count += 1
            offsets[slot] = offset + 1
        self.count = count

    def _find(self, code: int, crc: int) -> int:
        """Probe for a key after a collision. Return its slot, or a free slot for it, or -1 if the table is full."""
        slots, hashes, crcs, offsets = self._slots, self._hashes, self._crcs, self._offsets
        slot, step = code % slots, (code >> 20) % slots or 1
        for probe in range(slots + _SCATTERED_PROBES):
            # After the scattered probes, fall back to linear probing, which reaches every slot.
            slot = (slot + (step if probe < _SCATTERED_PROBES else 1)) % slots
            if not offsets[slot] or (hashes[slot] == code and crcs[slot] == crc):
                return slot
        return -1

    def get(self, key: bytes, default: int) -> int:
        code, crc = hash(key), crc32(key)
        slot = code % self._slots
        offset = self._offsets[slot]
        if offset and (self._hashes[slot] != code or self._crcs[slot] != crc):
            slot = self._find(code, crc)
            offset = self._offsets[slot] if slot >= 0 else 0
        return offset - 1 if offset else default
