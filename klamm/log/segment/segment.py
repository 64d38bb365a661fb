"""One segment of a log: a `.log` file with its indexes, named after its base offset.

A segment deals in bytes and positions. The log decides what to append and when to roll. Indexes are loaded on first
use, and rebuilt from the batches if they are missing or wrong.
"""

from __future__ import annotations

import logging
from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING, Final

from klamm.kproto.records import HEADER, LOG_OVERHEAD, MAGIC, NO_TIMESTAMP, read_header
from klamm.log.segment.indexes import CorruptIndex, OffsetIndex, TimeIndex
from klamm.log.segment.segment_file import (
    OFFSET_INDEX_SUFFIX,
    SPAN,
    TIME_INDEX_SUFFIX,
    TXN_INDEX_SUFFIX,
    FoundBatch,
    SegmentFile,
)
from klamm.log.segment.txn_index import AbortedTxn, TxnIndex
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from klamm.log.disk.disk import Disk
    from klamm.log.disk.sync_group import SyncGroup
    from klamm.log.log_config import LogConfig

_logger = logging.getLogger(__name__)

_OFFSET_SPAN_MAX: Final = (1 << 31) - 1


class ValidPart(NamedTuple):
    """The valid prefix of a segment, as found by recovery, with its rebuilt indexes."""

    size: int
    next_offset: int
    """The offset after the last batch of the prefix, or the segment's base offset if the prefix is empty."""
    offset_index: OffsetIndex
    time_index: TimeIndex
    bytes_since_index_entry: int
    max_timestamp: int
    max_timestamp_offset: int
    first_timestamp: int | None
    aborted: list[AbortedTxn]
    overflows: bool
    """Whether the prefix ends only because the next batch, although valid, has an offset too far from the base offset
    to fit into an int32.
    """
    first_offset: int | None
    """The offset of the first batch with a valid CRC, even if it does not belong in this segment."""


class LogSegment(SegmentFile):
    """A segment with its indexes."""

    __slots__ = (
        "_added_ms",
        "_end",
        "_max_timestamp",
        "_offset_index",
        "_time_index",
        "base_offset",
        "bytes_since_index_entry",
        "created_ms",
        "index_bytes_max",
        "index_interval_bytes",
        "is_index_full",
        "max_timestamp_offset",
        "roll_jitter_ms",
        "rolling_timestamp",
        "txn_index",
    )

    def __init__(self, disk: Disk, directory: str, base_offset: int, size: int, created_ms: int) -> None:
        super().__init__(disk, directory, base_offset, size)
        self.base_offset = base_offset
        self.created_ms = created_ms
        self.is_index_full = False
        self.roll_jitter_ms = 0
        """How much earlier than `segment.ms` the segment rolls."""
        self._added_ms = 0
        self.index_interval_bytes = 4096
        self.index_bytes_max = 10_485_760
        self.bytes_since_index_entry = 0
        self.rolling_timestamp: int | None = None
        """The max timestamp of the first batch, from which `segment.ms` is measured.

        None until that batch has been read.
        """
        self.max_timestamp_offset = base_offset
        self._max_timestamp: int | None = None
        self._end: tuple[int, int, int] | None = None
        """A cache for `end`: (the segment size for which it is valid, next offset, end position)."""
        self._offset_index: OffsetIndex | None = None
        self._time_index: TimeIndex | None = None
        self.txn_index = TxnIndex(disk, self.path_of(TXN_INDEX_SUFFIX))

    @classmethod
    def create(
        cls, disk: Disk, directory: str, base_offset: int, created_ms: int, preallocated_bytes: int = 0
    ) -> LogSegment:
        """Create an empty segment and its `.log` file. The index files are written on roll or close."""
        segment = cls(disk, directory, base_offset, 0, created_ms)
        file = segment._file = disk.open(segment.path, create=True)
        if file.size():
            file.truncate(0)  # truncating an empty file would make ext4 write out all of it at the close
        if preallocated_bytes:
            segment.preallocate(preallocated_bytes)
        segment.reset()
        return segment

    @classmethod
    def without_file(cls, disk: Disk, directory: str, created_ms: int) -> LogSegment:
        """Return an empty segment at offset 0, whose file the first append will create.

        A segment at a higher offset needs its file at once, because only the file's name records that offset.
        """
        segment = cls(disk, directory, 0, 0, created_ms)
        segment.has_file = False
        segment.txn_index.assume_empty()
        segment.reset()
        return segment

    # -- appending --

    # C twin: `count_in_segment` in native/append.c.
    def append(self, size: int, last_offset: int, max_timestamp: int) -> None:
        """Update the segment's size and indexes for a batch of `size` bytes that is being appended.

        The caller writes the bytes to the file.
        """
        position = self.size
        if position == 0:
            self.rolling_timestamp = max_timestamp
        if max_timestamp > self.max_timestamp:
            self._max_timestamp = max_timestamp
            self.max_timestamp_offset = last_offset
        if self.bytes_since_index_entry > self.index_interval_bytes:
            self._index(last_offset, position)
        self.bytes_since_index_entry += size
        self.size = position + size

    # C twin: `count_in_indexes` in native/append.c.
    def _index(self, last_offset: int, position: int) -> None:
        offset_index, time_index = self.offset_index, self.time_index
        offset_index.append(last_offset, position)
        time_index.maybe_append(self.max_timestamp, self.max_timestamp_offset)
        self.bytes_since_index_entry = 0
        self._note_fullness()

    # C twin: `count_in_indexes` in native/append.c, and `check_indexes` in native/follower.c.
    def _note_fullness(self) -> None:
        # The time index keeps space for the entry that a roll adds.
        self.is_index_full = (
            len(self.offset_index) >= self.index_bytes_max // 8
            or len(self.time_index) >= self.index_bytes_max // 12 - 1
        )

    def configure(self, config: LogConfig) -> None:
        """Apply the topic's configuration."""
        self.index_interval_bytes = config.index_interval_bytes
        self.index_bytes_max = config.segment_index_bytes

    # C twin: `check_segment` in native/append.c.
    def is_due(self, max_timestamp: int, now_ms: int, config: LogConfig) -> bool:
        """Return whether the segment is old enough to roll, which is after `segment.ms` minus the jitter.

        The age is the distance from the first batch's timestamp to `max_timestamp`. If the first batch has no
        timestamp, the age is the time since the segment was created.
        """
        first = self.rolling_timestamp if self.rolling_timestamp is not None else self.first_timestamp
        waited_ms = max_timestamp - first if first >= 0 else now_ms - self.created_ms
        return waited_ms > config.max_segment_ms - self.roll_jitter_ms

    def set_added_age(self, added_ms: int) -> None:
        """Set the artificial age of the first batch, which makes the segment roll earlier."""
        self.roll_jitter_ms += added_ms - self._added_ms
        self._added_ms = added_ms

    def seal(self) -> None:
        """Close the segment for appends, and add the final time index entry, as Kafka does on roll and close."""
        if self._max_timestamp is not None:  # None if nothing was appended since the indexes were loaded
            self.time_index.maybe_append(self._max_timestamp, self.max_timestamp_offset)
        self.trim()
        self.is_sealed = True

    def unseal(self) -> None:
        """Make the segment the active one again, after a truncation."""
        self.is_sealed = False

    # -- indexes --

    @property
    def offset_index(self) -> OffsetIndex:
        index = self._offset_index
        if index is None:
            self._load_indexes()
            index = self._offset_index
            assert index is not None
        return index

    @property
    def time_index(self) -> TimeIndex:
        index = self._time_index
        if index is None:
            self._load_indexes()
            index = self._time_index
            assert index is not None
        return index

    def open_files(self) -> None:
        """Open or create the `.log` file, and load the indexes. Raises OSError."""
        self.open_or_create()
        if self._time_index is None:
            self._load_indexes()

    def _load_indexes(self) -> None:
        try:
            offset_index = OffsetIndex(self.base_offset, self._read_index(OFFSET_INDEX_SUFFIX))
            offset_index.check(self.size)
            time_index = TimeIndex(self.base_offset, self._read_index(TIME_INDEX_SUFFIX))
            time_index.check()
            self.use_indexes(offset_index, time_index)
            self._check_end(time_index)
        except CorruptIndex as error:
            if self.size:  # an empty segment has none yet
                _logger.warning("%s: %s; rebuilding its indexes", self.path, error)
            self.rebuild_indexes()

    def stored_indexes(self, end_offset: int) -> tuple[OffsetIndex, TimeIndex]:
        """Read the index entries below `end_offset` from the files. Raises CorruptIndex."""
        offset_index = OffsetIndex(self.base_offset, self._read_index(OFFSET_INDEX_SUFFIX))
        time_index = TimeIndex(self.base_offset, self._read_index(TIME_INDEX_SUFFIX))
        for index in (offset_index, time_index):
            index.check_order()
            index.truncate_to(end_offset)
        offset_index.check(self.size)
        time_index.check()
        return offset_index, time_index

    def use_indexes(self, offset_index: OffsetIndex, time_index: TimeIndex) -> None:
        """Use these indexes for lookups, instead of loading the files."""
        self._offset_index = offset_index
        self._time_index = time_index

    def _check_end(self, time_index: TimeIndex) -> None:
        """Raise CorruptIndex if the last entry of the time index does not match the segment's last batches.

        That entry is checked because retention depends on it. The check reads the batches after the last offset index
        entry. It caches their end for the `end` method, so that they are read only once.
        """
        if not self.size:
            if len(time_index):
                raise CorruptIndex("the time index of an empty segment has entries")
            return
        timestamp, offset = time_index.last_entry()
        offset_index = self._offset_index
        position = self._checked(*offset_index.lookup(1 << 62)) if offset_index is not None else 0
        if self._time_index is not time_index:
            return  # the offset index was wrong, and both were rebuilt
        is_found = timestamp == NO_TIMESTAMP
        next_offset, end = self.base_offset, position
        largest = last_start = 0
        for start, header in self.headers(position, self.size):
            next_offset, end = header.next_offset, start + header.size_bytes
            largest, last_start = max(largest, end - start), start
            if header.max_timestamp > timestamp:
                found = header.max_timestamp
                raise CorruptIndex(f"the time index ends with timestamp {timestamp}, but a batch has {found}")
            is_found = is_found or (header.max_timestamp == timestamp and header.base_offset <= offset < next_offset)
        if last_start - position > 4 * self.index_interval_bytes + 2 * largest:
            # This need not be damage: as in Kafka, each restart begins a new index interval.
            _logger.info("%s: the index has no entry after byte %d; rebuilding its indexes", self.path, position)
            self.rebuild_indexes()
            return
        self._end = self.size, next_offset, end
        if not is_found and not self._has_timestamp(timestamp, offset):
            raise CorruptIndex(f"the time index ends with timestamp {timestamp}, which offset {offset} does not have")

    def _has_timestamp(self, timestamp: int, offset: int) -> bool:
        """Return whether `timestamp` is the max timestamp of the batch that contains `offset`.

        A batch whose write is pending cannot be read, so its index entry is trusted.
        """
        batch = self.find(offset, self.written_size)
        if batch is None:
            return self.has_pending_writes
        for _, header in self.headers(batch.position, self.written_size):
            return header.max_timestamp == timestamp and header.base_offset <= offset
        return False

    def time_lookup(self, timestamp: int) -> int:
        """Return the offset at which a search for `timestamp` starts. Rebuilds the index if its entry is wrong."""
        indexed_timestamp, offset = self.time_index.lookup(timestamp)
        if indexed_timestamp != NO_TIMESTAMP and not self._has_timestamp(indexed_timestamp, offset):
            _logger.warning("%s: wrong time index; rebuilding its indexes", self.path)
            self.rebuild_indexes()
            _, offset = self.time_index.lookup(timestamp)
        return offset

    def upper_bound(self, position: int) -> int | None:
        """Return an offset that is above the offsets of all batches that start before byte `position`.

        Return None if the offset index has no entry at or after `position`.
        """
        while (entry := self.offset_index.entry_from(position)) is not None:
            indexed_offset, indexed_position = entry
            if self._checked(indexed_offset, indexed_position) == indexed_position:
                return indexed_offset
        return None

    def _read_index(self, suffix: str) -> bytes:
        try:
            return self._disk.read(self._stem + suffix)
        except FileNotFoundError:
            raise CorruptIndex(f"{self._stem}{suffix} is missing") from None

    def reset(self) -> None:
        """Empty the indexes and set the size to 0, so that the caller can pass the batches to `append` again.

        The file does not change.
        """
        self._offset_index = OffsetIndex(self.base_offset)
        self._time_index = TimeIndex(self.base_offset)
        self._max_timestamp = NO_TIMESTAMP
        self.max_timestamp_offset = self.base_offset
        self.bytes_since_index_entry = 0
        self.size = 0
        self._end = None

    def take(self, part: ValidPart) -> None:
        """Reduce the segment to its valid part: truncate the file, and rebuild the transaction index."""
        file = self.open_or_create()
        if part.size < file.size():
            file.truncate(part.size)
            file.fsync()  # or a crash could restore the removed bytes
        self._view = self._end = None
        self.use_indexes(part.offset_index, part.time_index)
        self._max_timestamp, self.max_timestamp_offset = part.max_timestamp, part.max_timestamp_offset
        self.rolling_timestamp = part.first_timestamp
        self.bytes_since_index_entry = part.bytes_since_index_entry
        self.size = self.written_size = part.size
        self._note_fullness()
        self.txn_index.replace(part.aborted)

    def cut_tail(self, position: int) -> None:
        """Truncate the file at `position`, the end of the last whole batch."""
        file = self.open_or_create()
        file.truncate(position)
        file.fsync()  # or a crash could restore the removed bytes
        self.size = self.written_size = position
        self._view = self._end = None

    def rebuild_indexes(self) -> None:
        """Rebuild both indexes from the batch headers."""
        size = self.size
        # The headers of pending batches cannot be read, so the max timestamp in memory must stay.
        known_max = (self.max_timestamp, self.max_timestamp_offset) if self.has_pending_writes else None
        self.reset()
        previous = self.base_offset - 1
        for _, header in self.headers(0, self.written_size):
            last_offset = header.last_offset
            if previous < last_offset <= self.base_offset + _OFFSET_SPAN_MAX:
                previous = last_offset
                self.append(header.size_bytes, last_offset, header.max_timestamp)
            else:
                # A damaged batch that was not truncated. Lookups reach it from the batch before.
                self.size += header.size_bytes
        self.size = size
        if known_max is not None:
            self._max_timestamp, self.max_timestamp_offset = known_max
        self.time_index.maybe_append(self.max_timestamp, self.max_timestamp_offset)

    @property
    def max_timestamp(self) -> int:
        """The highest timestamp in the segment, -1 if there is none; `max_timestamp_offset` is its offset."""
        if self._max_timestamp is None:
            self._max_timestamp, self.max_timestamp_offset = self.time_index.last_entry()
        return self._max_timestamp

    @property
    def largest_timestamp(self) -> int:
        """The time from which `retention.ms` is measured. Raises OSError.

        As in Kafka, this is the segment's max timestamp, or the file's modification time if the records have no
        timestamps.
        """
        if self.max_timestamp >= 0:
            return self.max_timestamp
        return self._disk.modified_ms(self.path) or self.created_ms

    def end(self) -> tuple[int, int]:
        """Return (next offset, end position) after the last whole batch, scanning from the last index entry.

        No write may be pending.
        """
        index = self.offset_index
        if self._end is not None:
            scanned_size, offset, end = self._end
            if scanned_size == self.size:
                return offset, end
        offset, end = self.base_offset, self._checked(*index.lookup(1 << 62))
        for position, header in self.headers(end, self.size):
            offset, end = header.next_offset, position + header.size_bytes
        return offset, end

    def next_offset(self) -> int:
        """Return the offset after the last whole batch, or the base offset if the segment is empty."""
        offset, _ = self.end()
        return offset

    @property
    def first_timestamp(self) -> int:
        """The max timestamp of the first batch; -1 if there is none."""
        if self.rolling_timestamp is None:
            if self.size < HEADER.size:
                return NO_TIMESTAMP
            self.rolling_timestamp = read_header(self.peek(0, HEADER.size)).max_timestamp
        return self.rolling_timestamp

    def index_writes(self) -> Callable[[SyncGroup], None] | None:
        """Return a job that writes and syncs the index files on any thread, or None if they are up to date."""
        if not self.has_file:
            return None
        jobs: list[tuple[str, int, bytes]] = []
        if self._offset_index is not None and (rows := self._offset_index.unwritten()) is not None:
            jobs.append((self._stem + OFFSET_INDEX_SUFFIX, *rows))
        if self._time_index is not None and (rows := self._time_index.unwritten()) is not None:
            jobs.append((self._stem + TIME_INDEX_SUFFIX, *rows))
        return partial(_write_indexes, self._disk, self.path, jobs) if jobs else None

    def index_copies(self) -> Callable[[SyncGroup], None]:
        """Return a job that writes and syncs both indexes in full. Unlike `index_writes`, it needs no retry."""
        jobs = [
            (self._stem + OFFSET_INDEX_SUFFIX, 0, self.offset_index.encode()),
            (self._stem + TIME_INDEX_SUFFIX, 0, self.time_index.encode()),
        ]
        return partial(_write_indexes, self._disk, self.path, jobs)

    def find(self, offset: int, end: int, *, is_read: bool = False) -> FoundBatch | None:
        """Look up `offset` in the index, and search from there with `find_from`."""
        return self.find_from(self._checked(*self.offset_index.lookup(offset)), offset, end, is_read)

    def boundary(self, start: int, limit: int) -> int:
        """Return the last batch boundary between `start`, which is itself a boundary, and `limit`."""
        return self.boundary_from(max(start, self._checked(*self.offset_index.floor_position(limit))), limit)

    def _checked(self, offset: int, position: int) -> int:
        """Verify an offset index entry against the segment, and return its position.

        A wrong index would make reads return wrong bytes. If no batch that ends with `offset` starts at `position`, the
        indexes are rebuilt and 0 is returned. The entry of a batch whose write is pending is trusted.
        """
        if position == 0 or self.written_size <= position < self.size:
            return position
        span = self.peek(position, SPAN.size) if 0 < position < self.size else b""
        if len(span) == SPAN.size:
            base_offset, length, magic, delta = SPAN.unpack_from(span)
            if (
                base_offset + (delta if magic >= MAGIC else 0) == offset
                and 0 <= magic <= MAGIC
                and 0 < length <= self.size - position - LOG_OVERHEAD
            ):
                return position
        _logger.warning("%s: wrong offset index; rebuilding its indexes", self.path)
        self.rebuild_indexes()
        return 0

    # -- files --

    def forget(self, offset: int, position: int) -> None:
        """Remove the batches from the byte `position` on from the in-memory state. No file is changed.

        `offset` is the offset of the first batch to remove.
        """
        self.size = position
        self.written_size = min(self.written_size, position)
        self.offset_index.truncate_to(offset)
        self.time_index.truncate_to(offset)
        self.bytes_since_index_entry = 0
        self.is_index_full = False
        self._end = None
        # The time index has the highest timestamp up to the last entry of the offset index.
        self._max_timestamp, self.max_timestamp_offset = self.time_index.last_entry()
        start = self._checked(*self.offset_index.lookup(offset))
        for _, header in self.headers(start, position):
            if header.max_timestamp > self._max_timestamp:
                self._max_timestamp, self.max_timestamp_offset = header.max_timestamp, header.last_offset
        if position == 0:
            self.rolling_timestamp = None


def _write_indexes(disk: Disk, segment_path: str, jobs: list[tuple[str, int, bytes]], syncs: SyncGroup) -> None:
    """Write the (path, position, data) in `jobs` to the index files, and sync them. Safe on any thread."""
    for path, position, data in jobs:
        file = disk.open(path, create=True)
        try:
            if data or file.size():
                file.pwrite(data, position)
                file.truncate(position + len(data))
                syncs.sync_file(file)
        finally:
            file.close()
        if not disk.exists(segment_path):
            disk.remove(path)  # the segment was deleted before its index had a file
