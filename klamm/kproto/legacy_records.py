"""Reads legacy message sets (magic 0 and 1), which Kafka 4 still reads from old segments but does not write.

Each message is represented as a `Batch`. A compressed set is a single wrapper message, which holds the inner messages
in its value and has the offset of the last one. Do not call this module directly: `records.batches`, `validate_batch`
and `iter_records` dispatch to it.
"""

from __future__ import annotations

import struct
import zlib
from collections.abc import Iterator
from typing import Final

from klamm.kproto import compression as codecs
from klamm.kproto.batch_header import (
    COMPRESSION_MASK,
    LOG_APPEND_TIME,
    LOG_OVERHEAD,
    NO_PARTITION_LEADER_EPOCH,
    NO_PRODUCER_EPOCH,
    NO_PRODUCER_ID,
    Batch,
)
from klamm.kproto.record_encoding import NO_SEQUENCE, NO_TIMESTAMP, CorruptBatch, InvalidRecord, Record

_MESSAGE: Final = struct.Struct(">qiIbb")
"""The layout of a legacy message's fixed fields: offset, size, crc, magic and attributes.

They are followed by a timestamp (only in version 1), and by the key and the value, each with an int32 length.
"""
_INT32: Final = struct.Struct(">i")
_INT64: Final = struct.Struct(">q")
_SIZE_MIN: Final = 14
_MAGIC_AT: Final = 16
_TIMESTAMP_AT: Final = 18
_UNKNOWN_COUNT: Final = -1
_PEEK_BYTES_MIN: Final = 1 << 20
_PEEK_RATIO: Final = 100


def read_batch(view: memoryview) -> Batch:
    """Read a legacy message as a batch.

    A compressed message set is decompressed, because only its first inner message has the base offset. If decompression
    fails or needs much memory, the wrapper message's offset is used instead, because splitting a buffer into batches
    must always be cheap. `iter_records` raises any error later.
    """
    offset, size, crc, magic, attributes = _MESSAGE.unpack_from(view)
    timestamp = _timestamp(view, magic)
    base_offset: int = offset
    if attributes & COMPRESSION_MASK:
        try:
            base_offset = _inner_records(view, _PEEK_BYTES_MIN + _PEEK_RATIO * len(view))[0].offset
        except (CorruptBatch, codecs.CompressionError):
            pass
    return Batch(
        base_offset=base_offset,
        batch_length=size,
        partition_leader_epoch=NO_PARTITION_LEADER_EPOCH,
        magic=magic,
        crc=crc,
        attributes=attributes & (COMPRESSION_MASK | (LOG_APPEND_TIME if magic else 0)),
        last_offset_delta=offset - base_offset,
        base_timestamp=NO_TIMESTAMP,
        max_timestamp=timestamp,
        producer_id=NO_PRODUCER_ID,
        producer_epoch=NO_PRODUCER_EPOCH,
        base_sequence=NO_SEQUENCE,
        count=_UNKNOWN_COUNT,
        view=view,
    )


def validate_batch(view: memoryview) -> Batch:
    """Check size and CRC of `view`, which holds one message. Raises CorruptBatch."""
    _check(view, "ensure-valid")
    return read_batch(view)


def iter_records(batch: Batch, size_bytes_max: int = codecs.DECOMPRESSED_SIZE_BYTES_MAX) -> Iterator[Record]:
    """Yield the records of one message. Raises CorruptBatch, InvalidRecord or CompressionError."""
    if batch.attributes & COMPRESSION_MASK:
        yield from _inner_records(batch.view, size_bytes_max)
    else:
        yield _record(batch.view, batch.base_offset, None)


def _check(view: memoryview, stage: str) -> None:
    size: int = _INT32.unpack_from(view, 8)[0]
    if size < _SIZE_MIN or size + LOG_OVERHEAD != len(view):
        raise CorruptBatch(f"message size {size} does not match its {len(view)} bytes", stage)
    stored: int = _MESSAGE.unpack_from(view)[2]
    crc = zlib.crc32(view[_MAGIC_AT:])
    if crc != stored:
        raise CorruptBatch(f"CRC mismatch: stored {stored}, computed {crc}", stage)


def _timestamp(view: memoryview, magic: int) -> int:
    """Return a message's timestamp, or NO_TIMESTAMP. If the message is too short, `_field` raises an error later."""
    if magic == 0 or len(view) < _TIMESTAMP_AT + 8:
        return NO_TIMESTAMP
    timestamp: int = _INT64.unpack_from(view, _TIMESTAMP_AT)[0]
    return timestamp


def _field(view: memoryview, position: int) -> tuple[memoryview | None, int]:
    """Read the key or value at `position`: an int32 length, negative for null. Returns it and the next position."""
    if len(view) - position < 4:
        raise InvalidRecord(f"message of {len(view)} bytes is too short for its fields")
    size: int = _INT32.unpack_from(view, position)[0]
    position += 4
    if size < 0:
        return None, position
    if size > len(view) - position:
        raise InvalidRecord(f"field of {size} bytes, but only {len(view) - position} are left")
    return view[position : position + size], position + size


def _record(view: memoryview, offset: int, append_time: int | None) -> Record:
    """Convert an uncompressed message to a record."""
    magic = view[_MAGIC_AT]
    key, position = _field(view, _TIMESTAMP_AT + 8 * magic)
    value, _ = _field(view, position)
    timestamp = append_time if append_time is not None and magic else _timestamp(view, magic)
    return Record(offset, timestamp, None if key is None else bytes(key), None if value is None else bytes(value))


def _inner_records(view: memoryview, size_bytes_max: int) -> list[Record]:
    """Return the records of the compressed message set in `view`, which must contain at least one record.

    With magic 0, the inner messages have absolute offsets. With magic 1, their offsets are relative to the first
    message, and the wrapper has the absolute offset of the last message. Some producers leave the wrapper's offset at
    0, in which case the inner offsets are absolute.
    """
    offset, _, _, magic, attributes = _MESSAGE.unpack_from(view)
    codec = attributes & COMPRESSION_MASK
    if codec == codecs.ZSTD:
        raise InvalidRecord(f"version {magic} does not support zstd")
    _, position = _field(view, _TIMESTAMP_AT + 8 * magic)
    value, _ = _field(view, position)
    if value is None:
        raise InvalidRecord("compressed message set without a value")
    data = memoryview(codecs.decompress(codec, value, size_bytes_max, ignore_lz4_header_checksum=magic == 0))
    append_time = _timestamp(view, magic) if magic and attributes & LOG_APPEND_TIME else None
    records: list[Record] = []
    position = 0
    while len(data) - position >= LOG_OVERHEAD:
        size: int = _INT32.unpack_from(data, position + 8)[0]
        if size < _SIZE_MIN:
            raise CorruptBatch(f"message size {size} is below the minimum of {_SIZE_MIN}", "records")
        after = position + LOG_OVERHEAD + size
        if after > len(data):
            break
        message = data[position:after]
        _check(message, "records")
        inner_offset, _, _, inner_magic, inner_attributes = _MESSAGE.unpack_from(message)
        if inner_magic not in (0, 1):
            raise InvalidRecord(f"message of version {inner_magic} in a set of version {magic}")
        if inner_attributes & COMPRESSION_MASK:
            raise InvalidRecord("compressed message in a compressed message set")
        records.append(_record(message, inner_offset, append_time))
        position = after
    if not records:
        raise InvalidRecord("compressed message set without messages")
    if magic == 0 or offset == 0:
        return records
    base = offset - records[-1].offset
    if base < 0:
        raise InvalidRecord(
            f"offset {offset} of the message set is below that of its last message, {records[-1].offset}"
        )
    return [record._replace(offset=base + record.offset) for record in records]
