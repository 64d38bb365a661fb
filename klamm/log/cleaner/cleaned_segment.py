"""Writes the output segment of a compaction pass, as `.cleaned` files next to the segments it will replace.

Nothing reads the segment before it is complete. `finish` writes the indexes and syncs the files. It also gives the
files the old segments' modification time, because time-based retention uses that time. As in Kafka, an index entry is
added at the first batch after every `index.interval.bytes`.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from klamm.kproto.records import NO_TIMESTAMP
from klamm.log.partition.swap import CLEANED_SUFFIX
from klamm.log.segment.indexes import OffsetIndex, TimeIndex
from klamm.log.segment.segment_file import (
    LOG_SUFFIX,
    OFFSET_INDEX_SUFFIX,
    TIME_INDEX_SUFFIX,
    TXN_INDEX_SUFFIX,
    file_stem,
)
from klamm.log.segment.txn_index import encode

if TYPE_CHECKING:
    from klamm.log.disk.disk import Disk
    from klamm.log.segment.txn_index import AbortedTxn

SIZE_BYTES_MAX: Final = (1 << 31) - 1
_WRITE_BYTES: Final = 1 << 20


class CleanedTooLarge(Exception):
    """The cleaned segment has become too large for the 32-bit positions in its index.

    This can happen because recompressed batches may be larger than the originals.
    """


class CleanedSegment:
    """A cleaned segment that is being written. `size` is the total size of the batches added so far."""

    __slots__ = (
        "_buffer",
        "_bytes_since_entry",
        "_disk",
        "_file",
        "_interval_bytes",
        "_max_timestamp",
        "_max_timestamp_offset",
        "_offset_index",
        "_stem",
        "_suffixes",
        "_time_index",
        "_written_bytes",
        "base_offset",
        "size",
    )

    def __init__(self, disk: Disk, directory: str, base_offset: int, index_interval_bytes: int) -> None:
        self._disk = disk
        self._stem = f"{directory}/{file_stem(base_offset)}"
        self._interval_bytes = index_interval_bytes
        self._offset_index = OffsetIndex(base_offset)
        self._time_index = TimeIndex(base_offset)
        self._bytes_since_entry = 0
        self._max_timestamp = NO_TIMESTAMP
        self._max_timestamp_offset = base_offset
        self._buffer = bytearray()
        self._written_bytes = 0
        self._suffixes: list[str] = []
        self.base_offset = base_offset
        self.size = 0
        self._file = disk.open(self._path(LOG_SUFFIX), create=True)
        self._suffixes.append(LOG_SUFFIX)
        self._file.truncate(0)

    def _path(self, suffix: str) -> str:
        return self._stem + suffix + CLEANED_SUFFIX

    def append(self, batch: bytes | memoryview, last_offset: int, max_timestamp: int) -> None:
        """Add a batch to the segment and its indexes. Raises CleanedTooLarge."""
        if max_timestamp > self._max_timestamp:
            self._max_timestamp, self._max_timestamp_offset = max_timestamp, last_offset
        if self._bytes_since_entry > self._interval_bytes:
            self._offset_index.append(last_offset, self.size)
            self._time_index.maybe_append(self._max_timestamp, self._max_timestamp_offset)
            self._bytes_since_entry = 0
        self._bytes_since_entry += len(batch)
        self.size += len(batch)
        if self.size > SIZE_BYTES_MAX:
            raise CleanedTooLarge(f"{self._stem}: the cleaned segment exceeds {SIZE_BYTES_MAX} bytes")
        self._buffer += batch
        if len(self._buffer) >= _WRITE_BYTES:
            self._flush()

    def _flush(self) -> None:
        if self._buffer:
            self._file.pwrite(self._buffer, self._written_bytes)
            self._written_bytes += len(self._buffer)
            self._buffer = bytearray()

    def finish(self, aborted: list[AbortedTxn], modified_ms: int) -> list[str]:
        """Write the indexes and sync all files. Return the suffixes of the segment's files, without `.cleaned`."""
        self._flush()
        self._file.fsync()
        self._file.close()
        self._time_index.maybe_append(self._max_timestamp, self._max_timestamp_offset)
        for suffix, index in ((OFFSET_INDEX_SUFFIX, self._offset_index), (TIME_INDEX_SUFFIX, self._time_index)):
            _, rows = index.unwritten() or (0, b"")
            self._write_file(suffix, rows)
        if aborted:
            self._write_file(TXN_INDEX_SUFFIX, encode(aborted))
        for suffix in (LOG_SUFFIX, OFFSET_INDEX_SUFFIX, TIME_INDEX_SUFFIX):
            self._disk.set_modified_ms(self._path(suffix), modified_ms)
        self._disk.fsync_directory(self._stem.rpartition("/")[0])
        return self._suffixes

    def _write_file(self, suffix: str, data: bytes) -> None:
        self._suffixes.append(suffix)
        file = self._disk.open(self._path(suffix), create=True)
        try:
            file.pwrite(data, 0)
            file.truncate(len(data))
            file.fsync()
        finally:
            file.close()

    def remove(self) -> None:
        """Delete the files of an unfinished segment."""
        self._file.close()
        for suffix in self._suffixes:
            self._disk.remove(self._path(suffix))
