"""A hash table from keys to offsets that needs 20 bytes per entry, because it does not store the keys themselves.

An entry identifies its key by Python's keyed 64-bit hash and the key's CRC-32C. Two keys that agree in these 96 bits
would be treated as one key. If each pass has five million keys, this happens once in 10^16 passes.

The entries are in one buffer, and collisions are resolved by linear probing. Each function takes all keys of a batch,
and has a C twin that returns the same result and writes the same bytes.
"""

from __future__ import annotations

import mmap
import struct
import sys
from typing import Final

from klamm import native
from klamm.kproto import records
from klamm.system.calls import SYSTEM

ENTRY: Final = struct.Struct("<qqI")
"""An entry: the key's hash, its offset + 1, and its CRC. A free entry is all zeros."""
NO_OFFSET: Final = -1


def is_native() -> bool:
    """Return whether the C twins can be used."""
    return native.IS_ON and bool(native.c.HAS_FAST_CRC32C)


class OffsetTable:
    """A table with a fixed number of entries. The caller must leave at least one of them free."""

    __slots__ = ("_entries", "_get_offsets", "_put_offsets")

    def __init__(self, entry_count: int) -> None:
        try:
            # Unlike a bytearray, reserved memory costs neither time nor space until a page is used.
            self._entries = SYSTEM.reserve_memory(entry_count * ENTRY.size)
        except OSError as error:  # the cleaner would take an OSError for a failed disk
            raise MemoryError(f"no memory for the offset map; lower log.cleaner.dedupe.buffer.size: {error}") from error
        self._put_offsets = native.c.put_offsets if is_native() else put_offsets_in_python
        self._get_offsets = native.c.get_offsets if is_native() else get_offsets_in_python

    def put_all(self, keys: list[bytes | None], offsets: list[int]) -> int:
        """Set the offset of each key that is not None, and return the number of new keys."""
        return self._put_offsets(self._entries, keys, offsets)

    def get_all(self, keys: list[bytes | None]) -> list[int]:
        return self._get_offsets(self._entries, keys)


# C twin: `native_put_offsets` in native/offset_table.c.
def put_offsets_in_python(entries: mmap.mmap, keys: list[bytes | None], offsets: list[int], /) -> int:
    """Set the offset of each key that is not None, and return the number of new keys. No offset may be negative."""
    added = 0
    for key, offset in zip(keys, offsets, strict=True):
        if key is None:
            continue
        key_hash, key_crc = hash(key), records.crc32c(key)
        position, old_offset = _find(entries, key_hash, key_crc)
        if old_offset == NO_OFFSET:
            added += 1
        ENTRY.pack_into(entries, position, key_hash, offset + 1, key_crc)
    return added


# C twin: `native_get_offsets` in native/offset_table.c.
def get_offsets_in_python(entries: mmap.mmap, keys: list[bytes | None], /) -> list[int]:
    """Return the offset of each key, or NO_OFFSET if the key is None or unknown."""
    offsets = []
    for key in keys:
        offset = NO_OFFSET
        if key is not None:
            _, offset = _find(entries, hash(key), records.crc32c(key))
        offsets.append(offset)
    return offsets


# C twin: `find_place` in native/offset_table.c.
def _find(entries: mmap.mmap, key_hash: int, key_crc: int) -> tuple[int, int]:
    """Return the position and offset of a key's entry, or those of the free entry where the key belongs."""
    slot_count = len(entries) // ENTRY.size
    first_slot = slot = (key_hash & sys.maxsize) % slot_count
    while True:
        position = slot * ENTRY.size
        entry_hash, offset_plus_one, entry_crc = ENTRY.unpack_from(entries, position)
        if offset_plus_one == 0:  # a free entry
            return position, NO_OFFSET
        if entry_hash == key_hash and entry_crc == key_crc:
            return position, offset_plus_one - 1
        slot = (slot + 1) % slot_count
        if slot == first_slot:
            raise ValueError("the table has no free entry")
