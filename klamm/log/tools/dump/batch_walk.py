"""Walks over the batches of a file, valid or not; all log tools use this.

It reads a window at a time and holds one batch, so that memory does not grow with the file. Damage raises nothing: a
batch has the result of its CRC check, and a walk that cannot continue ends with the position and reason. The limits are
those of Kafka's reader, so that both stop at the same byte.
"""

from __future__ import annotations

import struct
from collections.abc import Callable, Iterator
from typing import TYPE_CHECKING, Final

from klamm.kproto import records
from klamm.kproto.records import HEADER, HEADER_SIZE, LOG_OVERHEAD, MAGIC, MAGIC_AT, Batch, CorruptBatch, Record
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from klamm.log.disk.disk import File

_INT32: Final = struct.Struct(">i")
_WINDOW_BYTES: Final = 1 << 20
_FRAME_BYTES: Final = MAGIC_AT + 1
"""The bytes that Kafka's reader requires before it reads a batch's size."""
SIZE_MIN: Final = 14
"""The smallest value of the size field that Kafka's reader accepts."""


class BatchAt(NamedTuple):
    """A batch and its position. `error` says what is wrong with its size or CRC; None if it is valid."""

    position: int
    batch: Batch
    error: str | None

    @property
    def end(self) -> int:
        """The position after the batch."""
        return self.position + self.batch.size_bytes


class Unreadable(NamedTuple):
    """The rest of a file without batches. `is_torn`: a batch starts there, and the file ends within it."""

    position: int
    size_bytes: int
    error: str
    is_torn: bool


def walk(
    file: File, position: int = 0, end: int | None = None, progress: Callable[[int], None] | None = None
) -> Iterator[BatchAt | Unreadable]:
    """The batches from `position`, a boundary, to `end` (None: the end of the file); at most one Unreadable, last.

    Without `end`, a file that grows meanwhile is read to its new end. `progress` is called with the number of read
    bytes.
    """
    size = file.size() if end is None else min(end, file.size())
    window, start = memoryview(b""), position
    while size > position:
        at = position - start
        if len(window) - at < HEADER_SIZE and start + len(window) < size:
            window, start, at = memoryview(file.pread(min(_WINDOW_BYTES, size - position), position)), position, 0
        found = _frame(window[at:], size - position)
        if isinstance(found, str):
            if end is None and (grown := file.size()) > size:
                size, window, start = grown, memoryview(b""), position  # an append was in progress
                continue
            yield Unreadable(position, size - position, found, found.startswith(_TORN))
            return
        if len(window) - at < found:
            window, start, at = (
                memoryview(file.pread(max(found, min(_WINDOW_BYTES, size - position)), position)),
                position,
                0,
            )
            if len(window) < found:
                yield Unreadable(position, size - position, f"{_TORN}: the file was truncated while it was read", True)
                return
        one = _batch(position, window[at : at + found])
        if one is None:
            yield Unreadable(position, size - position, f"a batch of {found} bytes is smaller than its header", False)
            return
        yield one
        position += found
        if progress is not None:
            progress(found)


_TORN: Final = "the file ends within a batch"


def _frame(window: memoryview, left: int) -> int | str:
    """The size of the batch that starts here, with `left` bytes in the file, or the reason why there is none."""
    if left < _FRAME_BYTES or len(window) < _FRAME_BYTES:
        return f"{_TORN}: {left} bytes are left"
    size: int = _INT32.unpack_from(window, records.BATCH_LENGTH_AT)[0]
    if size < SIZE_MIN:
        return f"the size of the next batch is {size}, below the minimum of {SIZE_MIN}"
    if size + LOG_OVERHEAD > left:
        return f"{_TORN}: it has {size + LOG_OVERHEAD} bytes, {left} are left"
    return size + LOG_OVERHEAD


def _batch(position: int, view: memoryview) -> BatchAt | None:
    if view[MAGIC_AT] < MAGIC:
        from klamm.kproto import legacy_records

        try:
            return BatchAt(position, legacy_records.validate_batch(view), None)
        except CorruptBatch as error:
            return BatchAt(position, legacy_records.read_batch(view), error.message)
    if len(view) < HEADER_SIZE:
        return None
    batch: Batch = tuple.__new__(Batch, (*HEADER.unpack_from(view), view))
    try:
        records.validate_batch(view)
    except CorruptBatch as error:
        return BatchAt(position, batch, error.message)
    return BatchAt(position, batch, None)


def records_of(batch: Batch) -> Iterator[Record]:
    """The records of a batch. Like Kafka's reader, it reads a version above 2 as version 2.

    Raises InvalidRecord, CompressionError.
    """
    return records.iter_records(batch if batch.magic <= MAGIC else batch._replace(magic=MAGIC))


def find_batch(file: File, position: int, end: int, offset_min: int, offset_max: int) -> int | None:
    """The first position from `position` on with a valid batch of version 2 whose base offset is in the range.

    For continuing after damage. With a CRC and a matching offset, a wrong result is practically impossible.
    """
    while position + HEADER_SIZE <= end:
        window = file.pread(min(_WINDOW_BYTES, end - position), position)
        at = window.find(MAGIC, MAGIC_AT)
        while at >= 0 and at - MAGIC_AT + HEADER_SIZE <= len(window):
            begin = at - MAGIC_AT
            base_offset, size = struct.unpack_from(">qi", window, begin)
            whole = size + LOG_OVERHEAD
            if (
                offset_min <= base_offset <= offset_max
                and HEADER_SIZE <= whole <= end - position - begin
                and _batch_is_sound(file, position + begin, whole)
            ):
                return position + begin
            at = window.find(MAGIC, at + 1)
        if position + len(window) >= end or len(window) < HEADER_SIZE:
            return None
        position += len(window) - HEADER_SIZE + 1
    return None


def _batch_is_sound(file: File, position: int, size: int) -> bool:
    try:
        records.validate_batch(file.pread(size, position))
    except CorruptBatch:
        return False
    return True
