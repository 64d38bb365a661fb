"""A segment's index of aborted transactions (`.txnindex`), for `read_committed` consumers.

An entry has 34 bytes. It begins with the version 0 (int16). Four int64 fields follow: the producer id, the
transaction's first offset, the offset of its abort marker, and the last stable offset at the time of the abort. The
entry belongs to the segment that holds the abort marker. Most segments have no such file.
"""

from __future__ import annotations

import struct
from bisect import bisect_left
from collections.abc import Callable, Iterator
from operator import attrgetter
from typing import TYPE_CHECKING, Final

from klamm.log.segment.indexes import CorruptIndex
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from klamm.log.disk.disk import Disk

_ENTRY: Final = struct.Struct(">hqqqq")


class AbortedTxn(NamedTuple):
    """One aborted transaction of this partition. Both offsets are inclusive; the last one is the marker's."""

    producer_id: int
    first_offset: int
    last_offset: int
    last_stable_offset: int


def encode(entries: list[AbortedTxn]) -> bytes:
    """Encode entries as the content of a `.txnindex` file."""
    return b"".join(_ENTRY.pack(0, *aborted) for aborted in entries)


class CorruptTxnIndex(CorruptIndex):
    """A transaction index cannot be parsed. `problem` is the message without the path."""

    def __init__(self, path: str, problem: str) -> None:
        super().__init__(f"{path} {problem}")
        self.problem = f"the transaction index {problem}"


class TxnIndex:
    """The aborted transactions of one segment, oldest marker first.

    New entries are written to the file immediately, because they are rare.
    """

    __slots__ = ("_disk", "_entries", "_path", "is_dirty", "is_name_synced")

    def __init__(self, disk: Disk, path: str) -> None:
        self._disk = disk
        self._path = path
        self._entries: list[AbortedTxn] | None = None
        self.is_dirty = False
        """Whether the file has unsynced entries. The code that syncs the file resets this."""
        self.is_name_synced = False
        """Whether a flush has synced the directory since the file was created. That flush sets this."""

    @property
    def entries(self) -> list[AbortedTxn]:
        """All entries. Raises CorruptIndex."""
        return self.load()

    def load(self) -> list[AbortedTxn]:
        """Read the file unless that is done already, and return all entries. Raises CorruptIndex."""
        if self._entries is None:
            self._entries = self._read()
        return self._entries

    def assume_empty(self) -> None:
        """Note that there is no file, so that the first read_committed fetch need not look for one."""
        self._entries = []

    def reader(self) -> Callable[[], list[AbortedTxn]]:
        """Return a function that another thread can call to get all entries. It never modifies this object."""
        known = self._entries
        return self._read if known is None else known.copy

    def _read(self) -> list[AbortedTxn]:
        try:
            data = self._disk.read(self._path)
        except FileNotFoundError:
            data = b""
        if len(data) % _ENTRY.size:
            raise CorruptTxnIndex(self._path, f"has {len(data)} bytes, which is not a multiple of {_ENTRY.size}")
        entries = []
        for version, *fields in _ENTRY.iter_unpack(data):
            if version != 0:
                raise CorruptTxnIndex(self._path, "has an entry with an unknown version")
            entries.append(AbortedTxn(*fields))
        return entries

    def append(self, aborted: AbortedTxn) -> None:
        entries = self.entries
        file = self._disk.open(self._path, create=True)
        try:
            file.pwrite(_ENTRY.pack(0, *aborted), len(entries) * _ENTRY.size)
        finally:
            file.close()
        entries.append(aborted)
        self.is_dirty = True

    @property
    def path(self) -> str:
        return self._path

    def create(self) -> None:
        """Create the file, even if there is no entry."""
        self._disk.open(self._path, create=True).close()

    def exists(self) -> bool:
        return self._disk.exists(self._path)

    def since(self, offset: int) -> Iterator[AbortedTxn]:
        """Iterate over the transactions whose markers are at `offset` or later, in marker order."""
        entries = self.entries
        start = bisect_left(entries, offset, key=attrgetter("last_offset"))
        return map(entries.__getitem__, range(start, len(entries)))

    def collect(self, fetch_offset: int, upper_bound: int) -> tuple[list[AbortedTxn], bool]:
        """Return the aborted transactions that overlap the offsets [fetch_offset, upper_bound), and whether that list
        is complete.

        If it is not complete, the caller must also search the next segment.
        """
        overlapping: list[AbortedTxn] = []
        if not self.entries:  # as in most segments
            return overlapping, False
        for aborted in self.since(fetch_offset):
            if aborted.first_offset < upper_bound:
                overlapping.append(aborted)
            if aborted.last_stable_offset >= upper_bound:
                return overlapping, True
        return overlapping, False

    def truncate_to(self, offset: int) -> tuple[str, bytes] | None:
        """Drop the transactions whose marker is at or after `offset`.

        Return the file's path and new content, or None if nothing was dropped.
        """
        keep = [aborted for aborted in self.entries if aborted.last_offset < offset]
        if len(keep) == len(self.entries):
            return None
        self._entries = keep
        return self._path, encode(keep)

    def replace(self, entries: list[AbortedTxn]) -> None:
        """Replace all entries, both in memory and in the file. A file that loses all its entries is removed."""
        self._entries = list(entries)
        if entries:
            self._disk.write_atomic(self._path, encode(entries))
        elif self.exists() and self._disk.size(self._path):
            self._disk.remove(self._path)
            self.is_name_synced = False
