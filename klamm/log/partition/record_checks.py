"""Validates the records of a produced batch and converts it for storage, with the results of Kafka's LogValidator.

Every record is checked (`kproto/record_walk.py`). A header that does not match the records is corrected, because some
clients leave out the max timestamp.
"""

from __future__ import annotations

import mmap
from itertools import islice
from typing import TYPE_CHECKING, Final

from klamm import native
from klamm.kproto import compression, errors, record_walk, records
from klamm.kproto.errors import KafkaError
from klamm.kproto.record_encoding import Record
from klamm.kproto.record_walk import BROKEN, OUT_OF_ORDER, OUT_OF_TIME, SOUND, walk
from klamm.kproto.records import ATTRIBUTES_AT, HEADER_SIZE, NO_TIMESTAMP, Batch
from klamm.log.log_config import INT64_MAX, LogConfig
from klamm.system.calls import SYSTEM

if TYPE_CHECKING:
    from klamm.kproto.records import BatchHeader
    from klamm.kproto.schema import RecordBytes

INT64_MIN: Final = -INT64_MAX - 1

WALKED_AT_ONCE_BYTES: Final = 1 << 22 if native.IS_ON else 1 << 17
"""The maximum size of record data that is validated on the event loop.

Validating this much data takes a few milliseconds, even if the records are tiny.
"""
DECOMPRESSED_AT_ONCE_BYTES: Final = min(1 << 20, WALKED_AT_ONCE_BYTES)
"""The maximum size of data that is decompressed on the event loop. Decompressing this much takes a few milliseconds."""
SMALL_BYTES: Final = 1 << 17
"""The maximum decompressed size of a batch that is decompressed in a single call."""
REBUILT_AT_ONCE_BYTES: Final = 1 << 14
RECORD_ERRORS_MAX: Final = 1000
"""The maximum number of record errors in a Produce response. Kafka has no such limit, and may list a million errors."""
_WITHOUT_KEY: Final = "Compacted topic cannot accept message without key"


class TakesLong(Exception):
    """Validating the batch would block the event loop, so the caller must do it on a thread."""


class InvalidRecords(KafkaError):
    """A batch is rejected because some of its records are invalid.

    `record_errors` holds (index in the batch, reason) for each invalid record.
    """

    def __init__(self, code: int, record_errors: list[tuple[int, str]]) -> None:
        _, first_message = record_errors[0]
        super().__init__(code, first_message)
        self.record_errors = record_errors

    def in_response(self, partition: str) -> tuple[str, list[tuple[int, str]]]:
        """Return Kafka's error message and record errors for a Produce response. `partition` is like `topic-0`."""
        rows = [
            (index, f"{why} in topic partition {partition}" if why == _WITHOUT_KEY else why)
            for index, why in self.record_errors
        ]
        start = "One or more records have been rejected due to"
        if self.code == errors.INVALID_TIMESTAMP:
            return f"{start} invalid timestamp", rows
        first = ", ".join(f"RecordError(batchIndex={index}, message='{why}')" for index, why in rows[:3])
        count = f"{len(rows)} record errors in total, and only showing the first three errors at most"
        return f"{start} {count}: [{first}]", rows


class DecompressedBatchTooLarge(KafkaError):
    """A compressed batch is larger than the limit for decompressed data. Some producers then split it and retry."""

    def __init__(self) -> None:
        limit = compression.DECOMPRESSED_SIZE_BYTES_MAX
        super().__init__(errors.MESSAGE_TOO_LARGE, f"the records of the batch decompress to more than {limit} bytes")


def too_large(size: int, config: LogConfig) -> KafkaError:
    return KafkaError(
        errors.MESSAGE_TOO_LARGE,
        f"the record batch has {size} bytes, max.message.bytes is {config.max_message_bytes}",
    )


def takes_long(size: int, codec: int, config: LogConfig) -> bool:
    """Return whether a batch is so large that validating it would block the event loop."""
    if config.target_codec not in (None, codec):
        return size > REBUILT_AT_ONCE_BYTES
    return size > (DECOMPRESSED_AT_ONCE_BYTES if codec else WALKED_AT_ONCE_BYTES)


# C twin: `check_records` in native/append.c.
def is_ordinary(batch: memoryview, header: BatchHeader, config: LogConfig, now_ms: int) -> bool:
    """Fast path: return True if a client's batch is valid and can be stored unchanged.

    False means that the batch needs the full check in `validation.prepare`, not that it is invalid.
    """
    size, count, base_ms = len(batch), header.record_count, header.base_timestamp
    codec = header.attributes & ~records.TRANSACTIONAL  # with any other flag, this is no valid codec
    is_well_formed = (
        header.size_bytes == size
        and header.magic == records.MAGIC
        and header.base_offset == 0
        and 0 <= codec <= compression.ZSTD
        and count > 0
        and header.last_offset_delta == count - 1
        and (header.producer_id < 0 or header.base_sequence >= 0)
    )
    is_small = size <= config.max_message_bytes and size <= WALKED_AT_ONCE_BYTES
    stays_unchanged = config.target_codec in (None, codec) and not config.is_log_append_time
    if not (is_well_formed and is_small and stays_unchanged):
        return False
    if records.crc32c(batch[ATTRIBUTES_AT:]) != header.crc:
        return False
    earliest = now_ms - config.message_timestamp_before_max_ms
    latest = min(now_ms + config.message_timestamp_after_max_ms, INT64_MAX)
    needs_keys, is_exact = config.is_compact, not codec  # `stored_form` explains `is_exact`
    if not codec:
        result = walk(batch, HEADER_SIZE, 0, count, base_ms, earliest, latest, needs_keys, is_exact)
    elif size <= SMALL_BYTES and (data := open_small(codec, batch[HEADER_SIZE:])) is not None:
        length_max = config.max_decompressed_message_bytes
        result = walk(data, 0, 0, count, base_ms, earliest, latest, needs_keys, is_exact, length_max)
    else:
        return False
    verdict, _, _, highest_timestamp, _ = result
    return verdict == SOUND and highest_timestamp == header.max_timestamp


def open_small(codec: int, payload: RecordBytes) -> bytes | None:
    """Decompress a batch's records. Return None if they are damaged or larger than SMALL_BYTES."""
    return compression.decompress_small(codec, payload, SMALL_BYTES)


def stored_form(batch: Batch, view: memoryview, config: LogConfig, now_ms: int, *, at_once: bool) -> memoryview:
    """Validate the records of `batch`, and return the bytes to store: either `view` with a corrected header, or a new
    batch.

    Raises InvalidRecords for invalid records, and KafkaError for other errors. If `at_once` is true, raises TakesLong
    for a batch that would block the event loop.
    """
    codec = batch.compression
    target = codec if config.target_codec is None else config.target_codec
    if codec:
        data, position = _open(batch, at_once, is_rebuilt=codec != target), 0
    else:
        data, position = view, HEADER_SIZE
    # Kafka does not compare the lengths of records with their fields if it stores a compressed batch unchanged.
    is_exact = codec == compression.NONE or codec != target
    is_in_order, highest = _check(batch, data, position, config, now_ms, is_exact)
    if codec != target:
        view = _rebuild(batch, data, position, target, config, is_in_order)
        if len(view) > config.max_message_bytes:
            raise too_large(len(view), config)
    elif codec and not is_in_order:
        raise _unexpected("the offsets of the records in a compressed batch are not consecutive from 0")
    records.set_max_timestamp(view, now_ms if config.is_log_append_time else highest, config.is_log_append_time)
    return view


def _unexpected(message: str) -> KafkaError:
    """Return UNKNOWN_SERVER_ERROR, for input on which Kafka's broker throws an unexpected exception."""
    return KafkaError(errors.UNKNOWN_SERVER_ERROR, message)


def _open(batch: Batch, at_once: bool, is_rebuilt: bool) -> memoryview:
    """Decompress the batch's records. Raises KafkaError or TakesLong."""
    if at_once:
        limit = limit_of_codec = REBUILT_AT_ONCE_BYTES if is_rebuilt else DECOMPRESSED_AT_ONCE_BYTES
        if batch.compression == compression.ZSTD:  # it decompresses in tiny steps if its limit is low
            limit_of_codec = compression.DECOMPRESSED_SIZE_BYTES_MAX
        buffer: bytearray | mmap.mmap = bytearray()
    else:
        limit = limit_of_codec = compression.DECOMPRESSED_SIZE_BYTES_MAX
        # Only pages that are written to use memory. Freeing a large bytes object would block other threads.
        buffer = SYSTEM.reserve_memory(limit)
    size = 0
    try:
        for part in compression.decompressed(batch.compression, batch.view[HEADER_SIZE:], limit_of_codec):
            begin, size = size, size + len(part)
            if size > limit:
                raise TakesLong
            buffer[begin:size] = part
    except compression.DecompressedTooLarge:
        if at_once:
            raise TakesLong from None
        raise DecompressedBatchTooLarge from None
    return memoryview(buffer)[:size]


def _check(
    batch: Batch, data: memoryview, position: int, config: LogConfig, now_ms: int, is_exact: bool
) -> tuple[bool, int]:
    """Validate every record. Return (whether the offsets count up from 0, max timestamp). Raises KafkaError."""
    earliest = now_ms - config.message_timestamp_before_max_ms
    latest = min(now_ms + config.message_timestamp_after_max_ms, INT64_MAX)
    bounds = (earliest, latest)
    if config.is_log_append_time or batch.is_log_append_time:
        bounds = (INT64_MIN, INT64_MAX)
    needs_keys, index, code = config.is_compact, 0, errors.INVALID_RECORD
    length_max = config.max_decompressed_message_bytes if batch.compression else record_walk.LENGTH_MAX
    refused: list[tuple[int, str]] = []
    while True:
        verdict, index, position, timestamp, offset = walk(
            data, position, index, batch.count, batch.base_timestamp, *bounds, needs_keys, is_exact, length_max
        )
        if verdict in (SOUND, OUT_OF_ORDER):
            break
        if verdict == BROKEN:
            raise records.InvalidRecord(f"record {index} of {batch.count} is malformed, or bytes follow the last one")
        if verdict == record_walk.TOO_LONG:
            raise KafkaError(
                errors.INVALID_RECORD,
                f"record {index} has more than {length_max} bytes, see max.decompressed.message.bytes",
            )
        if verdict == record_walk.OVERLONG:
            if batch.compression:
                raise records.InvalidRecord(f"the length of record {index} has more than five bytes")
            raise _unexpected(f"the length of record {index} has more than five bytes")
        if verdict == OUT_OF_TIME:
            code = errors.INVALID_TIMESTAMP  # a single wrong timestamp decides the error code, whatever else is wrong
            why = _out_of_range(timestamp, offset, config, now_ms)
        else:
            why = _WITHOUT_KEY
        refused.append((index, why))
        if len(refused) >= RECORD_ERRORS_MAX:  # from here on, check only the framing
            needs_keys, bounds = False, (INT64_MIN, INT64_MAX)
        index += 1
    if batch.is_log_append_time:
        timestamp = batch.max_timestamp  # it applies to all records
        is_claimed = config.is_log_append_time or timestamp == NO_TIMESTAMP
        # Otherwise Kafka treats the timestamp as a create time.
        if (is_claimed or not earliest <= timestamp <= latest) and len(refused) < batch.count:
            code = errors.INVALID_TIMESTAMP
            without_key = dict(refused)
            refused = []
            for index, record in enumerate(islice(records.iter_records(batch), RECORD_ERRORS_MAX)):
                if index in without_key:
                    why = without_key[index]
                elif is_claimed:
                    why = _claimed(record, is_exact)
                else:
                    why = _out_of_range(timestamp, record.offset, config, now_ms)
                refused.append((index, why))
    if refused:
        raise InvalidRecords(code, refused)
    return verdict == SOUND, timestamp


def _out_of_range(timestamp: int, offset: int, config: LogConfig, now_ms: int) -> str:
    earliest = now_ms - config.message_timestamp_before_max_ms
    latest = (now_ms + config.message_timestamp_after_max_ms - INT64_MIN) % (1 << 64) + INT64_MIN  # overflows in Java
    return (
        f"Timestamp {timestamp} of message with offset {offset} is out of range. The timestamp should be within "
        f"[{earliest}, {latest}]"
    )


def _claimed(record: Record, is_exact: bool) -> str:
    """Return Kafka's error message for a record whose producer has set the timestamp type to LogAppendTime.

    The message includes the name of Kafka's Java record class.
    """
    kind, null_size = ("DefaultRecord", 0) if is_exact else ("PartialDefaultRecord", -1)
    key, value = (null_size if part is None else len(part) for part in (record.key, record.value))
    return (
        f"Invalid timestamp type in message {kind}(offset={record.offset}, timestamp={record.timestamp}, key={key} "
        f"bytes, value={value} bytes). Producer should not set timestamp type to LogAppendTime."
    )


def _rebuild(
    batch: Batch, data: memoryview, position: int, codec: int, config: LogConfig, is_in_order: bool
) -> memoryview:
    """Recompress the batch with the codec of the topic's `compression.type`."""
    has_append_time, producer_id = batch.is_log_append_time, batch.producer_id
    if not has_append_time:
        needs_keys, is_exact = False, True
        verdict, *_ = walk(
            data, position, 0, batch.count, batch.base_timestamp, NO_TIMESTAMP, INT64_MAX, needs_keys, is_exact
        )
        if verdict == OUT_OF_TIME:
            raise _unexpected("cannot recompress a record with a negative timestamp")
    level = config.compression_level(codec)
    has_valid_producer_fields = not batch.is_transactional
    if producer_id >= 0:
        has_valid_producer_fields = batch.producer_epoch >= 0
    if is_in_order and has_valid_producer_fields and not has_append_time and _begins_with_its_base(data, position):
        return memoryview(records.with_payload(batch, data[position:], codec, level))
    rows = [row._replace(offset=index) for index, row in enumerate(records.iter_records(batch))]
    try:
        built = records.build_batch(
            rows,
            base_offset=batch.base_offset,
            compression=codec,
            compression_level=level,
            producer_id=producer_id,
            producer_epoch=batch.producer_epoch,
            base_sequence=batch.base_sequence,
            transactional=batch.is_transactional,
        )
    except ValueError as error:
        raise _unexpected(str(error)) from None
    return memoryview(bytearray(built))


def _begins_with_its_base(data: memoryview, position: int) -> bool:
    """Return whether the first record's timestamp delta is 0. All clients write batches that way, but a handmade batch
    may differ.
    """
    while data[position] > 127:
        position += 1
    return data[position + 2] == 0  # after the length and the attributes
