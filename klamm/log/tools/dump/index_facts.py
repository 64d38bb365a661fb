"""Dumps a segment's indexes, and checks each entry against the log.

The index of a running or killed Kafka broker ends with preallocated zeros, which are not entries. The optional sanity
check is the same check that Kafka runs on an index at startup.
"""

from __future__ import annotations

import struct
from collections.abc import Iterator
from typing import TYPE_CHECKING, Final

from klamm.kproto import records
from klamm.kproto.errors import ProtocolError
from klamm.kproto.records import HEADER_SIZE, LOG_OVERHEAD, NO_TIMESTAMP
from klamm.log.segment.segment_file import LOG_SUFFIX, OFFSET_INDEX_SUFFIX, SPAN
from klamm.log.tools.dump.batch_walk import SIZE_MIN, Unreadable, records_of, walk
from klamm.log.tools.dump.data_files import OFFSET_INDEX, DataFile
from klamm.log.tools.dump.facts import DumpOptions, Fact, Facts, damage
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from klamm.log.disk.disk import Disk, File

OFFSET_ENTRY: Final = struct.Struct(">ii")
TIME_ENTRY: Final = struct.Struct(">qi")
_TXN_ENTRY: Final = struct.Struct(">bBqqqq")
"""The layout of a transaction index entry.

The int16 version is split into two bytes, because Kafka reads only the first.
"""


def index_facts(disk: Disk, file: DataFile, options: DumpOptions) -> Facts:
    """Yield the facts of an offset index or time index: its entries, their errors, and any `damage`.

    An index without entries yields an `empty` fact. If `options.index_sanity_check` is set, a `sanity` fact is yielded
    instead of the entries.
    """
    data = disk.read(file.path)
    if options.progress is not None:
        options.progress(len(data))
    entry = OFFSET_ENTRY if file.kind == OFFSET_INDEX else TIME_ENTRY
    if not data and (file.kind == OFFSET_INDEX or not options.index_sanity_check):
        yield {"fact": "empty", "file": file.path}
        return
    if options.index_sanity_check:
        reason = sanity_error(data, entry, file)
        fact: Fact = {"fact": "sanity", "file": file.path, "is_sane": reason is None}
        yield fact if reason is None else {**fact, "message": reason}
        return
    if len(data) % entry.size:
        yield damage(file.path, f"{len(data)} bytes are not a multiple of {entry.size}", size=len(data))
    if not any(data):
        yield {"fact": "empty", "file": file.path}
        return
    yield from _entries(disk, file, data, options)
    offset_at = 0 if file.kind == OFFSET_INDEX else 1
    if (position := zeros_within(data, entry, offset_at)) is not None:
        yield damage(
            file.path, f"there are bytes after the zeros at byte {position}, which mark the end", position=position
        )


def _entries(disk: Disk, file: DataFile, data: bytes, options: DumpOptions) -> Facts:
    try:
        log = disk.open(file.stem + LOG_SUFFIX + (file.pending or ""))
    except FileNotFoundError:
        log = None
        yield damage(file.path, f"the segment {file.stem + LOG_SUFFIX} is missing")
    try:
        if file.kind == OFFSET_INDEX:
            yield from _offset_entries(file, data, log, options)
        else:
            yield from _time_entries(file, data, log, _offset_index(disk, file), options)
    finally:
        if log is not None:
            log.close()


def sanity_error(data: bytes, entry: struct.Struct, file: DataFile) -> str | None:
    """Return why the index fails Kafka's sanity check at startup, or None if it passes."""
    count = len(data) // entry.size
    if count:
        last_entry = entry.unpack_from(data, (count - 1) * entry.size)
        if file.kind == OFFSET_INDEX:
            relative, _position = last_entry
        else:
            last_timestamp, relative = last_entry
            first_timestamp, _ = entry.unpack_from(data)
            if last_timestamp < first_timestamp:
                return f"the last timestamp is {last_timestamp}, less than the first, {first_timestamp}"
        if relative < 0:
            return f"the last offset is {file.offset + relative}, less than the base offset {file.offset}"
    if len(data) % entry.size:
        return f"{len(data)} bytes are not a multiple of {entry.size}"
    return None


def index_rows(data: bytes, entry: struct.Struct, offset_at: int) -> Iterator[tuple[int, int]]:
    """Yield an index's entries, without the preallocated zeros at its end.

    The zeros begin at the first entry with the relative offset 0, other than the very first entry, which may really
    have that offset.
    """
    for number, row in enumerate(entry.iter_unpack(data[: len(data) // entry.size * entry.size])):
        if number and row[offset_at] == 0:
            return
        yield row[0], row[1]


def zeros_within(data: bytes, entry: struct.Struct, offset_at: int) -> int | None:
    """Return the position of a zero entry that is followed by non-zero bytes, or None."""
    used = len(data.rstrip(b"\0"))
    for number, row in enumerate(entry.iter_unpack(data[: len(data) // entry.size * entry.size])):
        if number and row[offset_at] == 0:
            position = number * entry.size
            return position if position < used else None
    return None


def _offset_entries(file: DataFile, data: bytes, log: File | None, options: DumpOptions) -> Facts:
    size = 0 if log is None else log.size()
    for relative, position in index_rows(data, OFFSET_ENTRY, 0):
        offset = file.offset + relative
        if not options.verify_index_only:
            yield {"fact": "index_entry", "file": file.path, "offset": offset, "position": position}
        if log is None:
            continue
        last_offset = _last_offset(log, position, size)
        if last_offset is None:
            yield damage(file.path, "the entry points to no batch", offset=offset, position=position)
        elif last_offset != offset:
            yield {"fact": "index_mismatch", "file": file.path, "index_offset": offset, "log_offset": last_offset}


def _last_offset(log: File, position: int, size: int) -> int | None:
    """Return the last offset of the batch at `position`, or None if the bytes there cannot be a batch."""
    if position < 0:
        return None
    head = log.pread(SPAN.size, position)
    if len(head) < SPAN.size:
        return None
    base_offset, length, magic, delta = SPAN.unpack(head)
    if length < (HEADER_SIZE - LOG_OVERHEAD if magic >= records.MAGIC else SIZE_MIN):
        return None
    if length > size - position - LOG_OVERHEAD:
        return None
    return int(base_offset + (delta if magic >= records.MAGIC else 0))


def _offset_index(disk: Disk, file: DataFile) -> list[tuple[int, int]]:
    """Return the entries of the segment's offset index as (offset, position), for use as search hints.

    The list ends before the first entry that is out of order.
    """
    try:
        data = disk.read(file.stem + OFFSET_INDEX_SUFFIX + (file.pending or ""))
    except FileNotFoundError:
        return []
    entries: list[tuple[int, int]] = []
    for relative, position in index_rows(data, OFFSET_ENTRY, 0):
        if entries and (file.offset + relative, position) <= entries[-1]:
            break
        entries.append((file.offset + relative, position))
    return entries


class _FoundBatch(NamedTuple):
    position: int
    last_offset: int


class _Finder:
    """Finds the first batch that ends at or after an offset.

    It looks the offset up in the offset index, and then scans a few batches.
    """

    def __init__(self, log: File, index: list[tuple[int, int]]) -> None:
        self._log = log
        self._size = log.size()
        self._index = index
        self._position, self._reached = 0, -1

    def find(self, offset: int) -> _FoundBatch | None:
        """Return the first batch that reaches `offset`, or None beyond the end or where the log is unreadable."""
        from bisect import bisect_right

        count = bisect_right(self._index, (offset, 1 << 62))
        position = 0
        if count:
            _indexed_offset, position = self._index[count - 1]
        if self._reached < offset:
            position = max(position, self._position)
        while True:
            last_offset = _last_offset(self._log, position, self._size)
            if last_offset is None:
                return None
            if last_offset >= offset:
                return _FoundBatch(position, last_offset)
            self._position, self._reached = position, last_offset
            position += int.from_bytes(self._log.pread(4, position + records.BATCH_LENGTH_AT), "big") + LOG_OVERHEAD


def _time_entries(
    file: DataFile, data: bytes, log: File | None, index: list[tuple[int, int]], options: DumpOptions
) -> Facts:
    finder = None if log is None else _Finder(log, index)
    previous = NO_TIMESTAMP
    for timestamp, relative in index_rows(data, TIME_ENTRY, 1):
        offset = file.offset + relative
        if not options.verify_index_only:
            yield {"fact": "time_index_entry", "file": file.path, "timestamp": timestamp, "offset": offset}
        if finder is not None and log is not None:
            yield from _check_time(file, timestamp, offset, previous, finder.find(offset), log)
        previous = timestamp


def _check_time(
    file: DataFile, timestamp: int, offset: int, previous: int, found: _FoundBatch | None, log: File
) -> Facts:
    if found is None or found.last_offset != offset:
        yield {
            "fact": "time_index_offset_not_found",
            "file": file.path,
            "index_offset": offset,
            "log_offset": -1 if found is None else found.last_offset,
        }
        return
    step = next(iter(walk(log, found.position)))
    if isinstance(step, Unreadable):
        yield damage(file.path, step.error, position=step.position)
        return
    try:
        highest = max((record.timestamp for record in records_of(step.batch)), default=NO_TIMESTAMP)
    except ProtocolError as error:
        yield damage(file.path, str(error), position=step.position)
        return
    if highest != timestamp:
        yield {
            "fact": "time_index_mismatch",
            "file": file.path,
            "index_timestamp": timestamp,
            "log_timestamp": highest,
        }
    if previous >= timestamp:
        yield {
            "fact": "time_index_out_of_order",
            "file": file.path,
            "index_timestamp": timestamp,
            "previous_timestamp": previous,
        }


def txn_index_facts(disk: Disk, file: DataFile, options: DumpOptions) -> Facts:
    """Yield an `aborted_txn` fact for each entry of a transaction index."""
    data = disk.read(file.path)
    if options.progress is not None:
        options.progress(len(data))
    whole = len(data) // _TXN_ENTRY.size * _TXN_ENTRY.size
    for version, low_byte, producer_id, first, last, stable in _TXN_ENTRY.iter_unpack(data[:whole]):
        if version > 0:
            yield damage(file.path, f"an entry has version {version}, only version 0 is supported")
            return
        yield {
            "fact": "aborted_txn",
            "file": file.path,
            "version": version,
            "producer_id": producer_id,
            "first_offset": first,
            "last_offset": last,
            "last_stable_offset": stable,
        }
        if version or low_byte:
            yield damage(file.path, f"an entry has version {version << 8 | low_byte}, which Kafka reads as version 0")
    if whole < len(data):
        yield damage(file.path, f"{len(data)} bytes are not a multiple of {_TXN_ENTRY.size}", size=len(data))
