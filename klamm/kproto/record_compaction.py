"""Reads the keys of a batch's records, and rebuilds a batch with fewer records. The log cleaner decides which ones.

Every batch that Produce accepts (`record_walk.py`) can be read here, with the offsets, keys and null values that
consumers get. So offset deltas may be negative or out of order, and any negative length means null.

The two loops over records have C twins, which return the same result for any input, or also raise ValueError. Neither
loop parses values or headers: a record's declared length leads to the next record.
"""

from __future__ import annotations

from typing import Final

from klamm import native
from klamm.kproto import compression, records
from klamm.kproto.batch_header import (
    CONTROL,
    DELETE_HORIZON,
    HEADER_SIZE,
    LOG_APPEND_TIME,
    MAGIC,
    TRANSACTIONAL,
    Batch,
)
from klamm.kproto.record_encoding import NO_TIMESTAMP, CorruptBatch, InvalidRecord, wrap
from klamm.kproto.record_walk import with_exact_lengths
from klamm.kproto.varint import VARINT, read_varint, read_varlong, write_varint
from klamm.tuples import NamedTuple

BASE_OFFSET_MAX: Final = (1 << 63) - 1 - (1 << 31)
"""The highest base offset with which every offset in a batch, and the offset after it, fits into 64 bits."""
_KEPT_ATTRIBUTES: Final = LOG_APPEND_TIME | TRANSACTIONAL | CONTROL


class BatchKeys(NamedTuple):
    """What compaction needs to know about a batch's records. Each list has one item per record."""

    offsets: list[int]
    keys: list[bytes | None]
    is_tombstone: list[bool]
    payload: bytes
    """The decompressed records, for `with_records`. It is empty for message formats 0 and 1."""


def read_keys(batch: Batch) -> BatchKeys:
    """Decompress a batch of any format, and list its records' keys. Raises CorruptBatch or CompressionError."""
    if batch.magic != MAGIC:
        return _read_legacy_keys(batch)
    if not 0 <= batch.base_offset <= BASE_OFFSET_MAX:
        raise CorruptBatch(f"a batch has the invalid base offset {batch.base_offset}")
    try:
        if batch.compression:  # Produce does not check the declared lengths of its records
            payload = with_exact_lengths(records.payload(batch), batch.count)
        else:
            payload = batch.view[HEADER_SIZE:].tobytes()
        offsets, keys, is_tombstone = scan_keys(payload, batch.count, batch.base_offset)
    except ValueError:
        raise InvalidRecord(f"the batch at offset {batch.base_offset} has malformed records") from None
    return tuple.__new__(BatchKeys, (offsets, keys, is_tombstone, payload))  # faster than calling the class


def _read_legacy_keys(batch: Batch) -> BatchKeys:
    messages = list(records.iter_records(batch))
    return BatchKeys(
        offsets=[message.offset for message in messages],
        keys=[message.key for message in messages],
        is_tombstone=[message.value is None for message in messages],
        payload=b"",
    )


def scan_keys(data: bytes, count: int, base_offset: int) -> tuple[list[int], list[bytes | None], list[bool]]:
    """Return the offsets, keys and tombstone flags of `count` records, which must fill `data`. Raises ValueError."""
    scan = native.c.scan_keys if native.IS_ON else scan_keys_in_python
    return scan(data, count, base_offset)


def with_records(batch: Batch, payload: bytes, is_kept: list[bool], delete_horizon_ms: int | None) -> bytes:
    """Rebuild a version 2 batch with only the records for which `is_kept` is true. There must be at least one.

    `payload` comes from `read_keys`. The batch keeps its offsets, producer, sequence numbers and compression codec.
    """
    log_append_time = batch.max_timestamp if batch.is_log_append_time else None
    copy_records = native.c.copy_records if native.IS_ON else copy_records_in_python
    body, base_timestamp, max_timestamp = copy_records(
        payload, is_kept, batch.base_timestamp, log_append_time, delete_horizon_ms
    )
    codec = batch.compression
    if codec:
        body = compression.compress(codec, body)
    attributes = (batch.attributes & _KEPT_ATTRIBUTES) | codec
    if delete_horizon_ms is not None:
        attributes |= DELETE_HORIZON
    return records.rebuild_batch(
        batch,
        body,
        count=is_kept.count(True),
        attributes=attributes,
        base_timestamp=base_timestamp,
        max_timestamp=max_timestamp,
    )


def without_records(batch: Batch) -> bytes:
    """Rebuild a version 2 batch as an empty one, which keeps its offsets, producer and sequence numbers."""
    return records.rebuild_batch(
        batch,
        b"",
        count=0,
        attributes=batch.attributes & _KEPT_ATTRIBUTES,
        base_timestamp=NO_TIMESTAMP,
        max_timestamp=batch.max_timestamp,
    )


# C twin: `native_scan_keys` in native/record_compaction.c.
def scan_keys_in_python(data: bytes, count: int, base_offset: int) -> tuple[list[int], list[bytes | None], list[bool]]:
    offsets: list[int] = []
    keys: list[bytes | None] = []
    is_tombstone: list[bool] = []
    end = 0
    try:
        for _ in range(count):
            length, attributes_at = read_varint(data, end)
            end = attributes_at + length
            _timestamp_delta, position = read_varlong(data, attributes_at + 1)
            offset_delta, position = read_varint(data, position)
            key_length, position = read_varint(data, position)
            key = None
            if key_length >= 0:
                key = data[position : position + key_length]
                position += key_length
            value_length, position = read_varint(data, position)
            if position > end:
                raise ValueError("malformed record")
            offsets.append(base_offset + offset_delta)
            keys.append(key)
            is_tombstone.append(value_length < 0)
    except (IndexError, ValueError):  # also from a varint that is cut off or too long
        raise ValueError("malformed record") from None
    if end != len(data):
        raise ValueError("malformed record")
    return offsets, keys, is_tombstone


# C twin: `native_copy_records` in native/record_compaction.c.
def copy_records_in_python(
    data: bytes, is_kept: list[bool], base_timestamp: int, log_append_time: int | None, delete_horizon_ms: int | None
) -> tuple[bytes, int, int]:
    """Copy the kept records for a new batch. Return them, and that batch's base timestamp and max timestamp.

    As in Kafka, the new base timestamp is the delete horizon (KIP-534) if there is one, and otherwise the first kept
    record's timestamp. Each record's timestamp delta is adjusted to it. `log_append_time`, if set, is the timestamp of
    all records. Raises ValueError if a record is malformed, or if none is kept.
    """
    new_base_timestamp = delete_horizon_ms
    max_timestamp = NO_TIMESTAMP
    parts: list[bytes] = []
    end = 0
    try:
        for keeps_record in is_kept:
            start = end
            length, attributes_at = read_varint(data, start)
            end = attributes_at + length
            if length < 1 or end > len(data):
                raise ValueError("malformed record")
            if not keeps_record:
                continue
            delta, after_delta = read_varlong(data, attributes_at + 1)
            if after_delta > end:
                raise ValueError("malformed record")
            timestamp = wrap(base_timestamp + delta) if log_append_time is None else log_append_time
            if new_base_timestamp is None:
                new_base_timestamp = timestamp
            if timestamp > max_timestamp:
                max_timestamp = timestamp
            new_delta = wrap(timestamp - new_base_timestamp)
            if new_delta == delta:
                parts.append(data[start:end])
            else:
                record = data[attributes_at : attributes_at + 1] + write_varint(new_delta) + data[after_delta:end]
                length_prefix = VARINT[len(record)]
                parts.append(length_prefix + record)
    except (IndexError, ValueError):  # also from a varint that is cut off or too long
        raise ValueError("malformed record") from None
    if not parts or new_base_timestamp is None:
        raise ValueError("no record is kept")
    return b"".join(parts), new_base_timestamp, max_timestamp
