"""Reads a segment after a crash: finds its valid part, and rebuilds indexes, epochs and producers from the batches.

A batch is valid if it is complete, its CRC is right, and its offsets are above those of the previous batch. One pass
collects everything that recovery needs. Memory use is bounded, even if a damaged length field claims a huge batch.
"""

from __future__ import annotations

import struct
import zlib
from collections.abc import Callable
from typing import TYPE_CHECKING, Final

from klamm.kproto import records
from klamm.kproto.records import HEADER, HEADER_SIZE, LOG_OVERHEAD, MAGIC, NO_TIMESTAMP
from klamm.log.producers.producer_replay import aborted_of, take_batch
from klamm.log.segment.indexes import OffsetIndex, TimeIndex
from klamm.log.segment.segment import LogSegment, ValidPart

if TYPE_CHECKING:
    from klamm.log.disk.disk import File
    from klamm.log.partition.epoch_checkpoint import LeaderEpochs
    from klamm.log.producers.producer_state import ProducerState
    from klamm.log.segment.segment_file import BatchHeader
    from klamm.log.segment.txn_index import AbortedTxn

_LEGACY: Final = struct.Struct(">qiIbb")
"""The offset, size, CRC, magic and attributes of a message in format 0 or 1."""
_INT64: Final = struct.Struct(">q")
_LEGACY_TIMESTAMP_AT: Final = 18
_LEGACY_SIZE_MIN: Final = 14
_SIZE_MIN: Final = HEADER_SIZE - LOG_OVERHEAD
_WINDOW_BYTES: Final = 1 << 18
"""The read size. It is small enough that the data is still in the CPU cache when its CRC is computed."""
_BATCH_IN_WINDOW_MAX: Final = 1 << 22
"""The maximum size of a batch that is read at once. Larger batches are read and checked in pieces."""
_OFFSET_SPAN_MAX: Final = (1 << 31) - 1
"""The maximum distance of an offset from its segment's base offset. Segments store this distance as an int32."""


def read_valid_part(segment: LogSegment, size: int, epochs: LeaderEpochs, producers: ProducerState) -> ValidPart:
    """Validate the first `size` bytes of a segment, and return its valid prefix with rebuilt indexes.

    `epochs` and `producers` hold the state before the segment, and are updated. Raises OSError.
    """
    file, base_offset, interval = segment.file, segment.base_offset, segment.index_interval_bytes
    offset_index, time_index = OffsetIndex(base_offset), TimeIndex(base_offset)
    max_timestamp, max_timestamp_offset, first_timestamp = NO_TIMESTAMP, base_offset, None
    aborted: list[AbortedTxn] = []
    unpack, crc32c, latest_epoch = HEADER.unpack_from, _crc32c(), epochs.latest_epoch
    expected, first_offset, overflows = base_offset, None, False
    window, window_size, cursor, position, since_entry = memoryview(b""), 0, 0, 0, 0
    # Kafka reads no batch whose magic would be the last byte of the file.
    while position < size - records.MAGIC_AT - 1:
        if window_size - cursor < HEADER_SIZE:
            window = memoryview(file.pread(min(_WINDOW_BYTES, size - position), position))
            window_size, cursor = len(window), 0
        header: BatchHeader | None = unpack(window, cursor) if window_size - cursor >= HEADER_SIZE else None
        if header is None or header[3] != MAGIC:
            header = _legacy_header(file, window[cursor:], position, size)
            if header is None:
                break
            total = header[1] + LOG_OVERHEAD
        else:
            total = header[1] + LOG_OVERHEAD
            if total < HEADER_SIZE or total > size - position:
                break
            if total > window_size - cursor:
                read_bytes = min(max(total, _WINDOW_BYTES), size - position, _BATCH_IN_WINDOW_MAX)
                window = memoryview(file.pread(read_bytes, position))
                window_size, cursor = len(window), 0
            if (
                crc32c(window[cursor + records.ATTRIBUTES_AT : cursor + total]) != header[4]
                if total <= window_size - cursor
                else _piecewise(file, position + records.ATTRIBUTES_AT, position + total, crc32c) != header[4]
            ):
                break
        base, last_offset = header[0], header[0] + header[6]
        if first_offset is None:
            first_offset = base
        if base < expected or last_offset < base:
            break
        if last_offset - base_offset > _OFFSET_SPAN_MAX:
            overflows = True
            break
        if header[8] > max_timestamp:
            max_timestamp, max_timestamp_offset = header[8], last_offset
        if position == 0:
            first_timestamp = header[8]
        if since_entry > interval:
            offset_index.append(last_offset, position)
            time_index.maybe_append(max_timestamp, max_timestamp_offset)
            since_entry = 0
        since_entry += total
        if header[2] > latest_epoch:
            latest_epoch = header[2]
            epochs.confirm(latest_epoch, base, expected)
        if header[9] >= 0:
            completed = take_batch(producers, header, window[cursor : cursor + total])
            if completed is not None and completed.is_aborted:
                aborted.append(aborted_of(producers, completed))
        position += total
        cursor += total
        expected = last_offset + 1
    time_index.maybe_append(max_timestamp, max_timestamp_offset)
    indexes = offset_index, time_index, since_entry
    times = max_timestamp, max_timestamp_offset, first_timestamp
    return ValidPart(position, expected, *indexes, *times, aborted, overflows, first_offset)


def _crc32c() -> Callable[..., int]:
    """Return the real CRC-32C function.

    `records.crc32c` must be called once first, because it starts as a stub that replaces itself with the real function
    on its first call.
    """
    records.crc32c(b"")
    return records.crc32c


def _piecewise(file: File, start: int, end: int, checksum: Callable[..., int]) -> int:
    """Compute the checksum of the file's bytes from `start` to `end`, one chunk at a time."""
    value = 0
    while start < end:
        piece = file.pread(min(_WINDOW_BYTES, end - start), start)
        if not piece:
            break
        value = checksum(piece, value)
        start += len(piece)
    return value


def _legacy_header(file: File, window: memoryview, position: int, size: int) -> BatchHeader | None:
    """Return a batch header for the format 0 or 1 message at `position`, or None if there is no valid message.

    A compressed message is not decompressed, because its own offset is that of its last record, which is all that
    recovery needs.
    """
    if len(window) < _LEGACY.size:
        return None
    offset, length, stored, magic, _ = _LEGACY.unpack_from(window)
    end = position + LOG_OVERHEAD + length
    if length < _LEGACY_SIZE_MIN or magic not in (0, 1) or end > size:
        return None
    if _piecewise(file, position + records.MAGIC_AT, end, zlib.crc32) != stored:
        return None
    timestamp = NO_TIMESTAMP
    if magic and len(window) >= _LEGACY_TIMESTAMP_AT + 8 and length >= _LEGACY_SIZE_MIN + 8:
        timestamp = _INT64.unpack_from(window, _LEGACY_TIMESTAMP_AT)[0]
    return offset, length, -1, magic, stored, 0, 0, NO_TIMESTAMP, timestamp, -1, -1, -1, -1
