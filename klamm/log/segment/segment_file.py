"""A segment's file names, and access to its `.log` file: the descriptor, the mapping and the batch headers.

Large reads return views of the mapped file. Only the kernel may access such a view, for example in `send`. Small reads
return copies. A part of a file is never truncated while a view of that part may still be in use.
"""

from __future__ import annotations

import errno
import struct
import weakref
from collections.abc import Iterable, Iterator
from contextlib import suppress
from typing import TYPE_CHECKING, Final

from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from klamm.kproto.records import (
    BATCH_LENGTH_AT,
    HEADER_SIZE,
    LOG_OVERHEAD,
    MAGIC,
    MAGIC_AT,
    BatchHeader,
    batches,
    read_header,
)
from klamm.log.disk.disk import is_busy
from klamm.log.segment.open_segments import OPENED
from klamm.system.descriptors import is_out_of_descriptors
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from klamm.log.disk.disk import Buffer, Disk, File

ODD_BATCH_BYTES_MAX: Final = 128 * 1024 * 1024
"""The largest batch with an unknown magic that is read. In a huge file, text looks like such a batch of up to 2 GiB."""
LOG_SUFFIX: Final = ".log"
OFFSET_INDEX_SUFFIX: Final = ".index"
TIME_INDEX_SUFFIX: Final = ".timeindex"
TXN_INDEX_SUFFIX: Final = ".txnindex"
SNAPSHOT_SUFFIX: Final = ".snapshot"
DELETED_SUFFIX: Final = ".deleted"
SUFFIXES: Final = (LOG_SUFFIX, OFFSET_INDEX_SUFFIX, TIME_INDEX_SUFFIX, TXN_INDEX_SUFFIX, SNAPSHOT_SUFFIX)

_INT64: Final = struct.Struct(">q")
_INT32: Final = struct.Struct(">i")
SPAN: Final = struct.Struct(">qi4xb6xi")
"""The layout of the header fields that are needed to find a batch: base offset, batch length, magic and last offset
delta.
"""
_WINDOW_BYTES: Final = 8192
_MAP_FROM_BYTES: Final = 65536
"""The minimum size of a read that maps the file.

From this size on, mapping is faster than copying into fresh memory.
"""
MESSAGE_SIZE_MIN: Final = 26
"""The smallest batch: a message of version 0 without key and value."""


class FoundBatch(NamedTuple):
    """Where a batch is in its segment's file."""

    position: int
    size_bytes: int
    base_offset: int


def file_stem(offset: int) -> str:
    """Return the name of a segment's files without the suffix: its base offset with 20 digits."""
    return f"{offset:020d}"


class SegmentFile:
    """A file of whole batches.

    `size` includes the batches whose write is still pending, whereas `written_size` does not.
    """

    __slots__ = (
        "__weakref__",
        "_disk",
        "_file",
        "_lent_end",
        "_lent_views",
        "_stem",
        "_view",
        "has_file",
        "is_preallocated",
        "is_sealed",
        "size",
        "written_size",
    )

    def __init__(self, disk: Disk, directory: str, base_offset: int, size: int) -> None:
        self._disk = disk
        self._stem = f"{directory}/{file_stem(base_offset)}"
        self.size = self.written_size = size
        self.is_sealed = False
        self.is_preallocated = False
        self.has_file = True
        """Whether the `.log` file exists. A new log has none until `file` is first used."""
        self._file: File | None = None
        self._view: memoryview | None = None
        """A view of the mapped file. It covers the size that the file had when it was mapped."""
        self._lent_end = 0
        """The highest end position of any slice of `_view` that a read has returned."""
        self._lent_views: list[tuple[weakref.ref[object], int]] = []
        """Earlier mappings of the file that may still be in use, each with the highest end position that a read has
        returned from it.
        """

    @property
    def path(self) -> str:
        return self._stem + LOG_SUFFIX

    @property
    def has_pending_writes(self) -> bool:
        return self.written_size < self.size

    def path_of(self, suffix: str) -> str:
        """Return the path of the segment's file with this suffix."""
        return self._stem + suffix

    def open_or_create(self) -> File:
        """Return the `.log` file. Open it if it is closed, and create it if it does not exist yet. Raises OSError."""
        file = self._file
        if file is None:
            file = self._file = self._disk.open(self.path, create=not self.has_file)
            self.has_file = True
            if self.is_sealed:
                OPENED.add(self)
        return file

    # -- reading --

    # C twin: `read_records` in native/fetch.c.
    def peek(self, position: int, size: int) -> bytes:
        """Return a copy of up to `size` bytes at `position`.

        Unlike the result of `lend`, it is safe to read from Python. Raises OSError.
        """
        return self.open_or_create().pread(size, position)

    def lend(self, position: int, size: int) -> Buffer:
        """Return `size` bytes at `position` for sending: a view of the mapped file, or a copy if the read is small.

        A view may be passed to system calls, but Python code must not read it. If the disk cannot read a page, `send`
        merely fails, whereas an access from Python would kill the process. Raises OSError.
        """
        if self._disk.is_memory:
            # A view of a file in memory copies all of it.
            if not self.is_sealed or self.has_pending_writes:
                return self.peek(position, size)
        elif size < _MAP_FROM_BYTES or not OPENED.may_map:
            return self.peek(position, size)
        end = position + size
        view = self._view
        if view is None or end > len(view):
            self._drop_view()
            try:
                view = self._view = self.open_or_create().view()
            except OSError as error:
                # A mapping has its own file descriptor, and the shared folders of virtual machines have no mappings.
                if is_out_of_descriptors(error) or error.errno in (errno.EINVAL, errno.ENODEV):
                    return self.peek(position, size)
                raise
            if not self._disk.is_memory:
                OPENED.add(self)
        if end > self._lent_end:
            self._lent_end = end
        return view[position:end]

    def _drop_view(self) -> None:
        """Drop the mapping, so that the next read makes a new one. It is unmapped when its last view is released."""
        view, self._view = self._view, None
        if view is not None:
            self._lent_views = [(mapping, end) for mapping, end in self._lent_views if mapping() is not None]
            if self._lent_end:
                with suppress(TypeError):  # a copy of a file in memory
                    self._lent_views.append((weakref.ref(view.obj), self._lent_end))
        self._lent_end = 0

    def is_lent_beyond(self, position: int) -> bool:
        """Return whether a view that reaches beyond `position` may still be in use."""
        self._drop_view()
        return any(mapping() is not None and end > position for mapping, end in self._lent_views)

    def headers(self, position: int, end: int) -> Iterator[tuple[int, BatchHeader]]:
        """Yield (position, header) for each batch between the byte positions `position` and `end`.

        A batch must start at `position`. The iteration stops at the first incomplete batch.
        """
        window, start = b"", position
        while position + MESSAGE_SIZE_MIN <= end:
            cursor = position - start
            if cursor + HEADER_SIZE > len(window):
                start, cursor = position, 0
                window = self.peek(position, min(65536, end - position))
                if len(window) < MESSAGE_SIZE_MIN:
                    return
            if window[cursor + MAGIC_AT] < MAGIC:
                size = self.batch_size_at(position)
                if size < MESSAGE_SIZE_MIN or position + size > end:
                    return
                header = _legacy_header(self.peek(position, size))
            elif len(window) - cursor < HEADER_SIZE:
                return
            else:
                header = read_header(window, cursor)
                size = header.size_bytes
                if size < HEADER_SIZE or position + size > end:
                    return
                if size > ODD_BATCH_BYTES_MAX and window[cursor + MAGIC_AT] > MAGIC:
                    return
            yield position, header
            position += size

    def batch_size_at(self, position: int) -> int:
        """Return the size of the batch at `position`."""
        (length,) = _INT32.unpack_from(self.peek(position, LOG_OVERHEAD), BATCH_LENGTH_AT)
        return int(length) + LOG_OVERHEAD

    def base_offset_at(self, position: int) -> int:
        """Return the base offset of the batch at `position`."""
        (base_offset,) = _INT64.unpack_from(self.peek(position, _INT64.size))
        return int(base_offset)

    def find_from(self, position: int, offset: int, end: int, is_read: bool) -> FoundBatch | None:
        """Find the first batch that ends at or after `offset`, by scanning the bytes from `position` to `end`.

        A batch must start at `position`. If `is_read` is true, an invalid batch raises KafkaError (CORRUPT_MESSAGE), so
        that a consumer does not silently skip it.
        """
        unpack = SPAN.unpack_from
        while position < end:
            window = self.peek(position, _WINDOW_BYTES)
            stop = len(window) - SPAN.size
            cursor = 0
            while cursor <= stop:
                base_offset, length, magic, delta = unpack(window, cursor)
                if magic < MAGIC:
                    delta = 0
                if length < MESSAGE_SIZE_MIN - LOG_OVERHEAD:
                    if is_read and position + cursor < end:
                        raise KafkaError(
                            errors.CORRUPT_MESSAGE, f"{self.path} has a batch of length {length} at {position + cursor}"
                        )
                    return None
                if base_offset + delta >= offset:
                    if position + cursor >= end:
                        return None
                    return FoundBatch(position + cursor, length + LOG_OVERHEAD, base_offset)
                cursor += length + LOG_OVERHEAD
            if cursor == 0:
                return None
            position += cursor
        return None

    def boundary_from(self, position: int, limit: int) -> int:
        """Return the last batch boundary at or before the byte position `limit`.

        The scan begins at `position`, where a batch must start.
        """
        unpack = SPAN.unpack_from
        while True:
            window = self.peek(position, _WINDOW_BYTES)
            stop = len(window) - SPAN.size
            cursor = 0
            while cursor <= stop:
                _, length, _, _ = unpack(window, cursor)
                after = cursor + length + LOG_OVERHEAD
                if position + after > limit or after <= cursor:
                    return position + cursor
                cursor = after
            if cursor == 0 or position + cursor >= self.size:
                return position + cursor
            position += cursor

    # -- files --

    def preallocate(self, size: int) -> None:
        """Reserve `size` bytes for the file, as the topic config `preallocate` asks.

        `trim` later releases the unused space.
        """
        self.open_or_create().preallocate(size)
        self.is_preallocated = True

    def trim(self) -> None:
        if self.is_preallocated:
            self._drop_view()  # the mapping reaches beyond the new end, but no lent view does
            self.open_or_create().truncate(self.size)
            self.is_preallocated = False

    def renames_to_deleted(self, suffixes: Iterable[str] = SUFFIXES) -> list[tuple[str, str]]:
        """Return the (source, target) paths with which `rename_all` adds `.deleted` to the segment's file names.

        Mapped files stay readable after the rename.
        """
        return [(self._stem + suffix, self._stem + suffix + DELETED_SUFFIX) for suffix in suffixes]

    def close_and_unmap(self) -> None:
        """Close and unmap the file, so that Windows allows renaming it. Views in use still keep it open."""
        self._drop_view()
        self.close()

    def release_files(self) -> None:
        """Unmap the file. Close it too, unless the segment is still being written."""
        self._drop_view()
        if self.is_sealed and self.written_size == self.size:
            self.close()

    def close(self) -> None:
        """Close the file descriptor; the next use opens the file again."""
        file, self._file = self._file, None
        if file is not None:
            file.close()


def rename_all(disk: Disk, renames: Iterable[tuple[str, str]]) -> list[str]:
    """Rename each (source, target) pair in order, and return the new `.deleted` paths. Raises OSError.

    If a file is in use, the earlier renames are undone, so nothing has changed.
    """
    done: list[tuple[str, str]] = []
    for source, target in renames:
        try:
            disk.rename(source, target, wait=False)
        except OSError as error:
            if isinstance(error, FileNotFoundError) and target.endswith(DELETED_SUFFIX):
                continue  # never written, or just removed by the job of `index_writes`
            if is_busy(error) and done:
                _undo(disk, done)
            raise
        done.append((source, target))
    return [target for _, target in done if target.endswith(DELETED_SUFFIX)]


def _undo(disk: Disk, renames: list[tuple[str, str]]) -> None:
    try:
        for source, target in reversed(renames):
            disk.rename(target, source)
        first_source, _ = renames[0]
        disk.fsync_directory(first_source.rpartition("/")[0])  # or a power cut could keep only the first renames
    except OSError as error:
        # Do not report EBUSY: the files are in a crash-like state, which only the next startup can recover.
        raise OSError(errno.EIO, f"cannot undo a rename: {error.strerror}", error.filename) from error


def _legacy_header(message: Buffer) -> BatchHeader:
    """Return a batch header for a message in format 0 or 1."""
    return next(batches(message)).header
