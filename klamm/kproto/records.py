"""Splits, validates, reads and builds record batches of version 2.

Splitting a buffer into batches and validating a batch do not parse individual records, and copy no bytes. The same
functions also read versions 0 and 1, through `legacy_records.py`. Importing this module loads no compression or CRC
library.
"""

from __future__ import annotations

import struct
from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import Final

from klamm import native
from klamm.kproto import compression as codecs
from klamm.kproto.batch_header import ATTRIBUTES_AT as ATTRIBUTES_AT
from klamm.kproto.batch_header import BASE_OFFSET_AT as BASE_OFFSET_AT
from klamm.kproto.batch_header import BASE_SEQUENCE_AT as BASE_SEQUENCE_AT
from klamm.kproto.batch_header import BASE_TIMESTAMP_AT as BASE_TIMESTAMP_AT
from klamm.kproto.batch_header import BATCH_LENGTH_AT as BATCH_LENGTH_AT
from klamm.kproto.batch_header import COMPRESSION_MASK as COMPRESSION_MASK
from klamm.kproto.batch_header import CONTROL as CONTROL
from klamm.kproto.batch_header import CONTROL_ABORT as CONTROL_ABORT
from klamm.kproto.batch_header import CONTROL_COMMIT as CONTROL_COMMIT
from klamm.kproto.batch_header import CONTROL_KRAFT_VERSION as CONTROL_KRAFT_VERSION
from klamm.kproto.batch_header import CONTROL_KRAFT_VOTERS as CONTROL_KRAFT_VOTERS
from klamm.kproto.batch_header import CONTROL_LEADER_CHANGE as CONTROL_LEADER_CHANGE
from klamm.kproto.batch_header import CONTROL_NAMES as CONTROL_NAMES
from klamm.kproto.batch_header import CONTROL_SNAPSHOT_FOOTER as CONTROL_SNAPSHOT_FOOTER
from klamm.kproto.batch_header import CONTROL_SNAPSHOT_HEADER as CONTROL_SNAPSHOT_HEADER
from klamm.kproto.batch_header import COUNT_AT as COUNT_AT
from klamm.kproto.batch_header import CRC_AT as CRC_AT
from klamm.kproto.batch_header import DELETE_HORIZON as DELETE_HORIZON
from klamm.kproto.batch_header import HEADER as HEADER
from klamm.kproto.batch_header import HEADER_SIZE as HEADER_SIZE
from klamm.kproto.batch_header import LAST_OFFSET_DELTA_AT as LAST_OFFSET_DELTA_AT
from klamm.kproto.batch_header import LOG_APPEND_TIME as LOG_APPEND_TIME
from klamm.kproto.batch_header import LOG_OVERHEAD as LOG_OVERHEAD
from klamm.kproto.batch_header import MAGIC as MAGIC
from klamm.kproto.batch_header import MAGIC_AT as MAGIC_AT
from klamm.kproto.batch_header import MAX_TIMESTAMP_AT as MAX_TIMESTAMP_AT
from klamm.kproto.batch_header import NO_PARTITION_LEADER_EPOCH as NO_PARTITION_LEADER_EPOCH
from klamm.kproto.batch_header import NO_PRODUCER_EPOCH as NO_PRODUCER_EPOCH
from klamm.kproto.batch_header import NO_PRODUCER_ID as NO_PRODUCER_ID
from klamm.kproto.batch_header import PARTITION_LEADER_EPOCH_AT as PARTITION_LEADER_EPOCH_AT
from klamm.kproto.batch_header import PRODUCER_EPOCH_AT as PRODUCER_EPOCH_AT
from klamm.kproto.batch_header import PRODUCER_ID_AT as PRODUCER_ID_AT
from klamm.kproto.batch_header import TRANSACTIONAL as TRANSACTIONAL
from klamm.kproto.batch_header import Batch as Batch
from klamm.kproto.batch_header import BatchHeader as BatchHeader
from klamm.kproto.batch_header import add_sequence as add_sequence
from klamm.kproto.batch_header import complete_headers as complete_headers
from klamm.kproto.batch_header import read_header as read_header
from klamm.kproto.record_encoding import HEADERS_MAX, RecordBases, encode_records
from klamm.kproto.record_encoding import NO_SEQUENCE as NO_SEQUENCE
from klamm.kproto.record_encoding import NO_TIMESTAMP as NO_TIMESTAMP
from klamm.kproto.record_encoding import CorruptBatch as CorruptBatch
from klamm.kproto.record_encoding import Headers as Headers
from klamm.kproto.record_encoding import InvalidRecord as InvalidRecord
from klamm.kproto.record_encoding import Record as Record
from klamm.kproto.record_encoding import RecordCursor as RecordCursor
from klamm.kproto.varint import VARINT

_PREFIX = struct.Struct(">qiibI")
_CHECKED = struct.Struct(">hiqqqhii")  # the part of the header that the CRC covers
_MARKER = struct.Struct(">B3xB2xhB2xix")  # a marker's record; its deltas, versions and header count are 0
_INT16 = struct.Struct(">h")
_INT32 = struct.Struct(">i")
_INT64 = struct.Struct(">q")
_UINT32 = struct.Struct(">I")
_CONTROL_KEY = struct.Struct(">hh")
_SIZE_MIN: Final = 14  # the smallest size that Kafka's reader accepts: an empty message of version 0

RecordBytes = bytes | bytearray | memoryview


_new = tuple.__new__


def _load_crc32c(data: RecordBytes, value: int = 0) -> int:
    global crc32c
    from klamm.kproto.crc32c_library import extension

    if (library := extension() or codecs.library("crc32c")) is None:
        from klamm.kproto.crc32c_fallback import crc32c as loaded
    else:
        loaded = library.crc32c
    crc32c = loaded
    return crc32c(data, value)


crc32c: Callable[..., int] = native.c.crc32c if native.IS_ON and native.c.HAS_FAST_CRC32C else _load_crc32c
"""Computes the CRC-32C of data, continuing from an earlier value.

Always call it as `records.crc32c` instead of importing the name. If the native extension is not used, the first call
loads the CRC library and rebinds this name.
"""


def batches(buffer: RecordBytes) -> Iterator[Batch]:
    """Yield the batches in `buffer`. An incomplete last batch is skipped, as Fetch responses can end mid-batch.

    Raises CorruptBatch for an invalid size or magic.
    """
    view = memoryview(buffer)
    end = len(view)
    position = 0
    unpack = HEADER.unpack_from
    while end - position >= LOG_OVERHEAD:
        size: int = _INT32.unpack_from(view, position + BATCH_LENGTH_AT)[0]
        if size < _SIZE_MIN:
            raise CorruptBatch(f"Record size {size} is less than the minimum record overhead ({_SIZE_MIN})", "batches")
        if end - position <= MAGIC_AT:
            return
        magic = view[position + MAGIC_AT]
        if magic > MAGIC:
            raise CorruptBatch(f"Invalid magic found in record: {magic - 256 if magic > 127 else magic}", "batches")
        after = position + LOG_OVERHEAD + size
        if after > end:
            return
        batch_view = view[position:after]
        if magic == MAGIC:
            if size < HEADER_SIZE - LOG_OVERHEAD:
                raise CorruptBatch(f"batch of {size + LOG_OVERHEAD} bytes is smaller than its header")
            yield _new(Batch, (*unpack(batch_view), batch_view))
        else:
            from klamm.kproto import legacy_records

            yield legacy_records.read_batch(batch_view)
        position = after


def first_batch_size(buffer: RecordBytes) -> int:
    """Return the size that the first batch in `buffer` declares. `buffer` needs only its first LOG_OVERHEAD bytes."""
    length: int = _INT32.unpack_from(buffer, BATCH_LENGTH_AT)[0]
    return LOG_OVERHEAD + length


def validate_batch(view: RecordBytes) -> Batch:
    """Check the size, magic and CRC of `view`, which must be exactly one batch. Raises CorruptBatch.

    Like Kafka's `ensureValid`, this does not check the rules for producers: see `validate_produced`.
    """
    view = memoryview(view)
    if len(view) < HEADER_SIZE or view[MAGIC_AT] != MAGIC:
        if len(view) >= LOG_OVERHEAD + _SIZE_MIN and view[MAGIC_AT] < MAGIC:
            from klamm.kproto import legacy_records

            return legacy_records.validate_batch(view)
        raise CorruptBatch(f"{len(view)} bytes are not a batch of a known version")
    header = read_header(view)
    if header.size_bytes != len(view):
        raise CorruptBatch(f"batch size {header.batch_length} does not match its {len(view)} bytes")
    crc = crc32c(view[ATTRIBUTES_AT:])
    if crc != header.crc:
        raise CorruptBatch(f"CRC mismatch: stored {header.crc}, computed {crc}")
    return _new(Batch, (*header, view))


def check_crc(batch: Batch) -> None:
    """Raise CorruptBatch if the batch does not match the CRC in its header."""
    if batch.magic != MAGIC:
        validate_batch(batch.view)
        return
    crc = crc32c(batch.view[ATTRIBUTES_AT:])
    if crc != batch.crc:
        raise CorruptBatch(f"the batch at offset {batch.base_offset} has the CRC {crc} instead of {batch.crc}")


def validate_produced(batch: Batch) -> None:
    """Check Kafka's rules for produced batches. Raises InvalidRecord.

    The batch must have at least one record, contiguous offsets and no control records. If it has a producer id, it must
    also have a sequence number.
    """
    if batch.magic != MAGIC:
        raise InvalidRecord(f"producers must use batch version {MAGIC}, not {batch.magic}")
    if batch.count <= 0:
        raise InvalidRecord(f"produced batch with {batch.count} records")
    if batch.last_offset_delta + 1 != batch.count:
        raise InvalidRecord(f"{batch.count} records, but the last offset delta is {batch.last_offset_delta}")
    if batch.attributes & CONTROL:
        raise InvalidRecord("clients must not write control records")
    if batch.producer_id >= 0 and batch.base_sequence < 0:
        raise InvalidRecord(f"invalid base sequence {batch.base_sequence} of producer {batch.producer_id}")


def set_offset_and_epoch(
    buffer: bytearray | memoryview, base_offset: int, partition_leader_epoch: int, at: int = 0
) -> None:
    """Set the base offset and leader epoch of the batch that starts at position `at` in `buffer`.

    The CRC needs no update, because it does not cover these fields.
    """
    _INT64.pack_into(buffer, at, base_offset)
    _INT32.pack_into(buffer, at + PARTITION_LEADER_EPOCH_AT, partition_leader_epoch)


def set_max_timestamp(buffer: bytearray | memoryview, timestamp: int, is_log_append_time: bool) -> None:
    """Set the max timestamp and the timestamp type of the batch in `buffer`.

    As in Kafka, the undefined attribute bits are cleared if either value changes.
    """
    (attributes,) = _INT16.unpack_from(buffer, ATTRIBUTES_AT)
    (before,) = _INT64.unpack_from(buffer, MAX_TIMESTAMP_AT)
    if before == timestamp and bool(attributes & LOG_APPEND_TIME) == is_log_append_time:
        return
    attributes &= COMPRESSION_MASK | TRANSACTIONAL | CONTROL | DELETE_HORIZON
    _INT16.pack_into(buffer, ATTRIBUTES_AT, attributes | LOG_APPEND_TIME if is_log_append_time else attributes)
    _INT64.pack_into(buffer, MAX_TIMESTAMP_AT, timestamp)
    _update_crc(buffer)


def set_producer_id(buffer: bytearray | memoryview, producer_id: int) -> None:
    """Set the producer id of the batch in `buffer`, and update the batch's CRC."""
    _INT64.pack_into(buffer, PRODUCER_ID_AT, producer_id)
    _update_crc(buffer)


def _update_crc(buffer: bytearray | memoryview) -> None:
    with memoryview(buffer) as view:
        _UINT32.pack_into(buffer, CRC_AT, crc32c(view[ATTRIBUTES_AT:]))


def payload(batch: Batch, size_bytes_max: int = codecs.DECOMPRESSED_SIZE_BYTES_MAX) -> bytes:
    """Return the decompressed record bytes of a version 2 batch. Raises CompressionError."""
    return codecs.decompress(batch.attributes & COMPRESSION_MASK, batch.view[HEADER_SIZE:], size_bytes_max)


def with_payload(batch: Batch, data: RecordBytes, compression: int, compression_level: int | None = None) -> bytearray:
    """Return a copy of `batch` whose records are replaced by `data`, compressed with the codec `compression`.

    The caller must ensure that `data` matches the batch's header, for example its record count.
    """
    body = codecs.compress(compression, data, compression_level)
    built = bytearray(batch.view[:HEADER_SIZE]) + body
    _INT32.pack_into(built, BATCH_LENGTH_AT, len(built) - LOG_OVERHEAD)
    _INT16.pack_into(built, ATTRIBUTES_AT, compression | batch.attributes & TRANSACTIONAL)
    _update_crc(built)
    return built


def iter_records(
    batch: Batch, size_bytes_max: int = codecs.DECOMPRESSED_SIZE_BYTES_MAX, headers_max: int = HEADERS_MAX
) -> Iterator[Record]:
    """Yield the records of `batch`, including control records, with absolute offsets and effective timestamps.

    The batch is decompressed when the first record is requested. Corruption raises InvalidRecord or CompressionError.
    For an uncompressed batch, the intact records are yielded before the error. For a compressed batch, the error is
    raised before the first record.
    """
    if batch.magic != MAGIC:
        from klamm.kproto import legacy_records

        yield from legacy_records.iter_records(batch, size_bytes_max)
        return
    if batch.count < 0:
        raise InvalidRecord(f"invalid number of records: {batch.count}")
    if batch.count == 0:
        return
    cursor = cursor_over(batch, payload(batch, size_bytes_max))
    cursor.headers_max = headers_max
    if batch.compression:
        yield from list(cursor)
    else:
        yield from cursor


def cursor_over(batch: Batch, data: bytes) -> RecordCursor:
    """Return a cursor over the records of a version 2 batch, whose `payload` is `data`."""
    log_append_time = batch.max_timestamp if batch.is_log_append_time else None
    bases = RecordBases(batch.base_offset, batch.base_timestamp, batch.base_sequence, log_append_time)
    return RecordCursor(data, batch.count, bases)


def control_type(key: bytes | None) -> int:
    """Return the type id from a control record's key (int16 version, int16 type). Raises InvalidRecord.

    As in Kafka, higher key versions are read as version 0.
    """
    if key is None or len(key) < _CONTROL_KEY.size:
        raise InvalidRecord(f"invalid key of a control record: {0 if key is None else len(key)} bytes")
    version, type_id = _CONTROL_KEY.unpack_from(key)
    if version < 0:
        raise InvalidRecord(f"invalid version {version} of a control record")
    return int(type_id)


def control_name(type_id: int) -> str:
    """Return the name of a control record type, or "UNKNOWN"."""
    return CONTROL_NAMES[type_id] if 0 <= type_id < len(CONTROL_NAMES) else "UNKNOWN"


def control_key(type_id: int) -> bytes:
    """Encode the key of a control record of this type."""
    return _CONTROL_KEY.pack(0, type_id)


def build_batch(
    records: Iterable[Record],
    *,
    base_offset: int | None = None,
    last_offset: int | None = None,
    compression: int = codecs.NONE,
    compression_level: int | None = None,
    log_append_time: int | None = None,
    producer_id: int = NO_PRODUCER_ID,
    producer_epoch: int = NO_PRODUCER_EPOCH,
    base_sequence: int = NO_SEQUENCE,
    transactional: bool = False,
    control: bool = False,
    partition_leader_epoch: int = NO_PARTITION_LEADER_EPOCH,
    delete_horizon_ms: int | None = None,
    max_timestamp: int | None = None,
) -> bytes:
    """Build a version 2 batch from `records`. Their absolute offsets must ascend, and their `sequence` is ignored.

    `base_offset` and `last_offset` default to the offsets of the first and last record. Compaction passes the original
    batch's offsets instead. Both are required for an empty batch, which compaction keeps to preserve a producer's
    state. If `log_append_time` is given, it is the timestamp of all records.

    Raises ValueError for input that Kafka's builder rejects.
    """
    rows = records if isinstance(records, list) else list(records)
    if base_offset is None:
        if not rows:
            raise ValueError("an empty batch requires base_offset")
        base_offset = rows[0].offset
    if transactional and producer_id < 0:
        raise ValueError("a transactional batch requires producer_id")
    if producer_id >= 0 and (producer_epoch < 0 or (base_sequence < 0 and not control)):
        raise ValueError(
            f"producer {producer_id} requires an epoch and a sequence, not {producer_epoch} and {base_sequence}"
        )
    base_timestamp = rows[0].timestamp if rows else NO_TIMESTAMP
    if delete_horizon_ms is not None:
        base_timestamp = delete_horizon_ms
    body = encode_records(rows, base_offset, base_timestamp)
    if compression and rows:
        body = codecs.compress(compression, body, compression_level)
    attributes = compression if rows else 0
    if log_append_time is not None:
        attributes |= LOG_APPEND_TIME
        max_timestamp = log_append_time
    elif max_timestamp is None:
        max_timestamp = max([row.timestamp for row in rows], default=NO_TIMESTAMP)
    if transactional:
        attributes |= TRANSACTIONAL
    if control:
        attributes |= CONTROL
    if delete_horizon_ms is not None:
        attributes |= DELETE_HORIZON
    if last_offset is None:
        last_offset = rows[-1].offset if rows else base_offset - 1
    if not base_offset <= last_offset <= base_offset + 0x7FFFFFFF or (rows and rows[-1].offset > last_offset):
        raise ValueError(f"invalid offset range for a batch: {base_offset} to {last_offset}")
    checked = _CHECKED.pack(
        attributes,
        last_offset - base_offset,
        base_timestamp,
        max_timestamp,
        producer_id,
        producer_epoch,
        base_sequence,
        len(rows),
    )
    return _framed(base_offset, partition_leader_epoch, checked, body)


def build_plain_batch(
    pairs: Sequence[tuple[bytes, bytes | None]], timestamp: int, compression: int, producer: tuple[int, int] | None
) -> bytes:
    """Build a batch from (key, value) pairs. All records get the same `timestamp`, and the base offset is 0.

    Coordinators use this function because it needs no `Record` objects. `producer` is the (id, epoch) of a
    transactional batch, or None. As in Kafka, the base sequence is 0 even if there is no producer.
    """
    parts: list[bytes] = []
    for delta, (key, value) in enumerate(pairs):
        length = VARINT[-1 if value is None else len(value)]
        record = b"".join((b"\0\0", VARINT[delta], VARINT[len(key)], key, length, value or b"", b"\0"))
        parts += VARINT[len(record)], record
    body = b"".join(parts)
    if compression:
        body = codecs.compress(compression, body, None)
    attributes = compression if producer is None else compression | TRANSACTIONAL
    producer_id, epoch = producer or (NO_PRODUCER_ID, NO_PRODUCER_EPOCH)
    checked = _CHECKED.pack(attributes, len(pairs) - 1, timestamp, timestamp, producer_id, epoch, 0, len(pairs))
    return _framed(0, NO_PARTITION_LEADER_EPOCH, checked, body)


def build_marker(type_id: int, coordinator_epoch: int, timestamp: int, producer_id: int, producer_epoch: int) -> bytes:
    """Build the control batch that ends a transaction. `type_id` is CONTROL_COMMIT or CONTROL_ABORT."""
    attributes = TRANSACTIONAL | CONTROL
    checked = _CHECKED.pack(attributes, 0, timestamp, timestamp, producer_id, producer_epoch, NO_SEQUENCE, 1)
    # The lengths of the record, key and value are 16, 4 and 6, as varints.
    return _framed(0, NO_PARTITION_LEADER_EPOCH, checked, _MARKER.pack(0x20, 0x08, type_id, 0x0C, coordinator_epoch))


def rebuild_batch(
    batch: Batch, body: bytes, *, count: int, attributes: int, base_timestamp: int, max_timestamp: int
) -> bytes:
    """Build a batch with the offsets, leader epoch, producer and sequence numbers of `batch`, and other records.

    `body` holds the `count` encoded records, compressed with the codec that `attributes` names.
    """
    checked = _CHECKED.pack(
        attributes,
        batch.last_offset_delta,
        base_timestamp,
        max_timestamp,
        batch.producer_id,
        batch.producer_epoch,
        batch.base_sequence,
        count,
    )
    return _framed(batch.base_offset, batch.partition_leader_epoch, checked, body)


def _framed(base_offset: int, leader_epoch: int, checked: bytes, body: bytes) -> bytes:
    crc = crc32c(body, crc32c(checked))
    length = HEADER_SIZE - LOG_OVERHEAD + len(body)
    return b"".join((_PREFIX.pack(base_offset, length, leader_epoch, MAGIC, crc), checked, body))
