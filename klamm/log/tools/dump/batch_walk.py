"""Iterates over the batches of a file, valid or not, for all log tools.

The file is read in chunks and only one batch is held at a time, so memory use does not grow with the file. Damage never
raises an exception. Instead, each batch comes with the result of its CRC check, and if the iteration cannot continue,
its last item gives the position and the reason. The limits on batch sizes are those of Kafka's reader, so that both
readers stop at the same byte.
"""

from __future__ import annotations

import struct
from collections.abc import Callable, Iterator
from typing import TYPE_CHECKING, Final

from klamm.kproto import records
from klamm.kproto.records import HEADER, HEADER_SIZE, LOG_OVERHEAD, MAGIC, MAGIC_AT, Batch, CorruptBatch, Record
from klamm.log.segment.segment_file import ODD_BATCH_BYTES_MAX
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from klamm.log.disk.disk import File

_INT32: Final = struct.Struct(">i")
_WINDOW_BYTES: Final = 1 << 20
_FRAME_BYTES: Final = MAGIC_AT + 1
"""The number of bytes of a batch that must be present before Kafka's reader reads the batch's size."""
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
    """The rest of a file, from the position at which it can no longer be read.

    `is_torn` is True if a batch starts at that position, but the file ends before the batch does.
    """

    position: int
    size_bytes: int
    error: str
    is_torn: bool


def walk(
    file: File, position: int = 0, end: int | None = None, progress: Callable[[int], None] | None = None
) -> Iterator[BatchAt | Unreadable]:
    """Yield the batches between the byte positions `position` and `end`, followed by an Unreadable if the rest is
    damaged.

    A batch must start at `position`. If `end` is None, the file is read to its end, even if it grows during the walk.
    `progress` is called with the size of each batch.
    """
    size = file.size() if end is None else min(end, file.size())
    window, start = memoryview(b""), position
    while size > position:
        cursor = position - start
        if len(window) - cursor < HEADER_SIZE and start + len(window) < size:
            window, start, cursor = memoryview(file.pread(min(_WINDOW_BYTES, size - position), position)), position, 0
        framed = _frame(window[cursor:], size - position)
        if isinstance(framed, str):
            if end is None and (grown := file.size()) > size:
                size, window, start = grown, memoryview(b""), position  # an append was in progress
                continue
            yield Unreadable(position, size - position, framed, framed.startswith(_TORN))
            return
        if len(window) - cursor < framed:
            window, start, cursor = (
                memoryview(file.pread(max(framed, min(_WINDOW_BYTES, size - position)), position)),
                position,
                0,
            )
            if len(window) < framed:
                yield Unreadable(position, size - position, f"{_TORN}: the file was truncated while it was read", True)
                return
        batch = _batch(position, window[cursor : cursor + framed])
        if batch is None:
            yield Unreadable(position, size - position, f"a batch of {framed} bytes is smaller than its header", False)
            return
        yield batch
        position += framed
        if progress is not None:
            progress(framed)


_TORN: Final = "the file ends within a batch"


def _frame(window: memoryview, left: int) -> int | str:
    """Return the size of the batch at the start of `window`, or a message that says why no batch starts there.

    `left` is the number of bytes that remain in the file.
    """
    if left < _FRAME_BYTES or len(window) < _FRAME_BYTES:
        return f"{_TORN}: {left} bytes are left"
    size: int = _INT32.unpack_from(window, records.BATCH_LENGTH_AT)[0]
    if size < SIZE_MIN:
        return f"the size of the next batch is {size}, below the minimum of {SIZE_MIN}"
    if size + LOG_OVERHEAD > left:
        return f"{_TORN}: it has {size + LOG_OVERHEAD} bytes, {left} are left"
    if size > ODD_BATCH_BYTES_MAX and window[MAGIC_AT] > MAGIC:
        return f"the next batch has {size + LOG_OVERHEAD} bytes and the unknown version {window[MAGIC_AT]}"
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
    """Iterate over a batch's records. Like Kafka's reader, this treats a magic above 2 as 2.

    Raises InvalidRecord or CompressionError.
    """
    return records.iter_records(batch if batch.magic <= MAGIC else batch._replace(magic=MAGIC))


def find_batch(file: File, position: int, end: int, offset_min: int, offset_max: int) -> int | None:
    """Search byte by byte for the next valid format 2 batch whose base offset is between `offset_min` and `offset_max`.

    Return the batch's position, or None. This is used to continue reading after damaged bytes. A false match is
    practically impossible, because both the CRC and the offset must fit.
    """
    while position + HEADER_SIZE <= end:
        window = file.pread(min(_WINDOW_BYTES, end - position), position)
        magic_at = window.find(MAGIC, MAGIC_AT)
        while magic_at >= 0 and magic_at - MAGIC_AT + HEADER_SIZE <= len(window):
            begin = magic_at - MAGIC_AT
            base_offset, size = struct.unpack_from(">qi", window, begin)
            whole = size + LOG_OVERHEAD
            if (
                offset_min <= base_offset <= offset_max
                and HEADER_SIZE <= whole <= end - position - begin
                and _batch_is_sound(file, position + begin, whole)
            ):
                return position + begin
            magic_at = window.find(MAGIC, magic_at + 1)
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
