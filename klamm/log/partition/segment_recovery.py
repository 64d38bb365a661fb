"""Reads a segment after a crash: finds its valid part, and rebuilds indexes, epochs and producers from the batches.

A batch is valid if it is complete, its CRC is right, and its offsets are above those of the previous batch. One pass
collects everything that recovery needs. Memory use is bounded, even if a damaged length field claims a huge batch.
"""

from __future__ import annotations

import struct
import zlib
from collections.abc import Callable, Iterator
from itertools import groupby
from operator import attrgetter
from typing import TYPE_CHECKING, Final

from klamm.kproto import records
from klamm.kproto.records import (
    ATTRIBUTES_AT,
    HEADER_SIZE,
    LOG_OVERHEAD,
    MAGIC,
    NO_TIMESTAMP,
    BatchHeader,
    read_header,
)
from klamm.log.producers.producer_entry import BATCHES_KEPT
from klamm.log.producers.producer_replay import aborted_of, take_batch
from klamm.log.segment.indexes import OffsetIndex, TimeIndex
from klamm.log.segment.segment import LogSegment, ValidPart

if TYPE_CHECKING:
    from klamm.log.disk.disk import File
    from klamm.log.partition.epoch_checkpoint import LeaderEpochs
    from klamm.log.producers.producer_state import ProducerState
    from klamm.log.segment.txn_index import AbortedTxn

_LEGACY: Final = struct.Struct(">qiIbb")
"""The offset, size, CRC, magic and attributes of a message in format 0 or 1."""
_INT64: Final = struct.Struct(">q")
_LEGACY_TIMESTAMP_AT: Final = 18
_LEGACY_SIZE_MIN: Final = 14
_SIZE_MIN: Final = HEADER_SIZE - LOG_OVERHEAD
_WINDOW_BYTES: Final = 1 << 18
"""The read size. It is small enough that the data is still in the CPU cache when its CRC is computed."""
_COPIED_BYTES_MAX: Final = 512
_LENGTH: Final = attrgetter("batch_length")
_WRITER: Final = attrgetter("attributes", "producer_id", "producer_epoch")
_OFFSET_SPAN_MAX: Final = (1 << 31) - 1
"""The maximum distance of an offset from its segment's base offset. Segments store this distance as an int32."""


def read_valid_part(
    segment: LogSegment, epochs: LeaderEpochs, producers: ProducerState, known: ValidPart | None = None
) -> ValidPart:
    """Validate a segment, and return its valid prefix with rebuilt indexes. Raises OSError.

    `known` is a prefix that need not be read. `epochs` and `producers` hold the state before the first batch that is
    read, and are updated.
    """
    part = known or _empty_part(segment.base_offset)
    while headers := _intact_headers(segment.open_or_create(), part.size, segment.size):
        start = part.size
        part, count = _extended(part, headers, segment, epochs)
        part.aborted.extend(_apply_to_producers(headers[:count], segment.open_or_create(), start, producers))
        if count < len(headers):
            break
    part.time_index.maybe_append(part.max_timestamp, part.max_timestamp_offset)
    return part


def _empty_part(offset: int) -> ValidPart:
    return ValidPart(0, offset, OffsetIndex(offset), TimeIndex(offset), 0, NO_TIMESTAMP, offset, None, [], False, None)


def _intact_headers(file: File, position: int, size: int) -> list[BatchHeader]:
    """Return the headers of some batches from `position` on that are complete and have the right CRC.

    The list is empty only if the first batch is damaged, or the file ends.
    """
    if position >= size - records.MAGIC_AT - 1:
        return []  # Kafka reads no batch whose magic would be the last byte of the file
    window = file.pread(min(_WINDOW_BYTES, size - position), position)
    if len(window) < HEADER_SIZE or window[records.MAGIC_AT] != MAGIC:
        return _legacy_headers(file, memoryview(window), position, size)
    crc32c = _crc32c()
    # Copying a small batch is cheaper than creating a view of it.
    data = window if read_header(window).batch_length < _COPIED_BYTES_MAX else memoryview(window)
    headers: list[BatchHeader] = []
    window_size = len(window)
    last_start = window_size - HEADER_SIZE
    cursor = 0
    while cursor <= last_start:
        header = read_header(window, cursor)
        length = header.batch_length
        if header.magic != MAGIC or length < _SIZE_MIN:
            break
        end = cursor + length + LOG_OVERHEAD
        crc = crc32c(data[cursor + ATTRIBUTES_AT : end])
        if end > window_size:
            if position + end > size:
                break
            crc = _piecewise(file, position + window_size, position + end, crc32c, crc)
        if crc != header.crc:
            break
        headers.append(header)
        cursor = end
    return headers


def _extended(
    part: ValidPart, headers: list[BatchHeader], segment: LogSegment, epochs: LeaderEpochs
) -> tuple[ValidPart, int]:
    """Add batches to the part, its indexes and `epochs` while their offsets are in order. Also return how many."""
    position = part.size
    previous = part.next_offset - 1
    max_timestamp = part.max_timestamp
    max_timestamp_offset = part.max_timestamp_offset
    interval = segment.index_interval_bytes
    entry_due = position - part.bytes_since_index_entry + interval
    offset_max = segment.base_offset + _OFFSET_SPAN_MAX
    latest_epoch = epochs.latest_epoch
    overflows = False
    remaining = iter(headers)
    count = len(headers)
    for header in remaining:
        base, last_offset = header.base_offset, header.last_offset
        if not previous < base <= last_offset <= offset_max:
            overflows = previous < base <= last_offset
            count -= 1 + len(list(remaining))
            break
        if header.max_timestamp > max_timestamp:
            max_timestamp = header.max_timestamp
            max_timestamp_offset = last_offset
        if position > entry_due:
            part.offset_index.append(last_offset, position)
            part.time_index.maybe_append(max_timestamp, max_timestamp_offset)
            entry_due = position + interval
        if header.partition_leader_epoch > latest_epoch:
            latest_epoch = header.partition_leader_epoch
            epochs.confirm(latest_epoch, base, previous + 1)
        position += header.size_bytes
        previous = last_offset
    if not part.size:
        first = headers[0]
        part = part._replace(first_offset=first.base_offset, first_timestamp=first.max_timestamp if count else None)
    part = part._replace(
        size=position,
        next_offset=previous + 1,
        bytes_since_index_entry=position - entry_due + interval,
        max_timestamp=max_timestamp,
        max_timestamp_offset=max_timestamp_offset,
        overflows=overflows,
    )
    return part, count


def _apply_to_producers(
    headers: list[BatchHeader], file: File, position: int, producers: ProducerState
) -> Iterator[AbortedTxn]:
    """Apply the batches that start at `position` to the producer state, and yield the aborted transactions."""
    for (attributes, producer_id, _), group in groupby(headers, _WRITER):
        run = list(group)
        if producer_id >= 0 and attributes & records.CONTROL:
            for header in run:
                size = header.size_bytes
                completed = take_batch(producers, header, file.pread(min(size, _WINDOW_BYTES), position))
                if completed is not None and completed.is_aborted:
                    yield aborted_of(producers, completed)
                position += size
            continue
        position += sum(map(_LENGTH, run)) + len(run) * LOG_OVERHEAD
        if producer_id < 0:
            continue
        # Of a producer's consecutive batches, the first may open a transaction, and only the last five are remembered.
        is_shortened = len(run) > BATCHES_KEPT + 1
        del run[1:-BATCHES_KEPT]
        for header in run:
            take_batch(producers, header, b"")
        if is_shortened:
            producers.drop_undo_steps()


def _crc32c() -> Callable[..., int]:
    """Return the real CRC-32C function.

    `records.crc32c` must be called once first, because it starts as a stub that replaces itself with the real function
    on its first call.
    """
    records.crc32c(b"")
    return records.crc32c


def _piecewise(file: File, start: int, end: int, checksum: Callable[..., int], value: int = 0) -> int:
    """Continue the checksum `value` over the file's bytes from `start` to `end`, one chunk at a time."""
    while start < end:
        piece = file.pread(min(_WINDOW_BYTES, end - start), start)
        if not piece:
            break
        value = checksum(piece, value)
        start += len(piece)
    return value


def _legacy_headers(file: File, window: memoryview, position: int, size: int) -> list[BatchHeader]:
    """Return headers for the valid messages in format 0 or 1 at the start of `window`."""
    headers = []
    while (header := _legacy_header(file, window, position, size)) is not None:
        headers.append(header)
        position += header.size_bytes
        window = window[header.size_bytes :]
        if len(window) < HEADER_SIZE:
            break  # the window may end within the next header
    return headers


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
    return BatchHeader(
        base_offset=offset,
        batch_length=length,
        partition_leader_epoch=records.NO_PARTITION_LEADER_EPOCH,
        magic=magic,
        crc=stored,
        attributes=0,
        last_offset_delta=0,
        base_timestamp=NO_TIMESTAMP,
        max_timestamp=timestamp,
        producer_id=records.NO_PRODUCER_ID,
        producer_epoch=records.NO_PRODUCER_EPOCH,
        base_sequence=records.NO_SEQUENCE,
        record_count=-1,
    )
