"""Appending a batch of a client or of the broker itself, with the next offsets and the leader epoch."""

from __future__ import annotations

import struct
from typing import TYPE_CHECKING, Final, NamedTuple

from klamm.kproto import errors, records
from klamm.kproto.errors import KafkaError
from klamm.kproto.record_walk import OUT_OF_ORDER, walk
from klamm.kproto.records import HEADER, HEADER_SIZE
from klamm.log.log_config import INT64_MAX
from klamm.log.partition import validation
from klamm.log.partition.record_checks import WALKED_AT_ONCE_BYTES
from klamm.log.partition.rolling import must_roll
from klamm.log.partition.truncation import take_back
from klamm.log.producers.producer_state import read_marker
from klamm.log.producers.producer_updates import note_batch

if TYPE_CHECKING:
    from klamm.log.partition.partition_log import PartitionLog
    from klamm.log.producers.producer_entry import BatchMetadata
    from klamm.log.segment.segment_file import BatchHeader
    from klamm.runtime.reply import Reply

_PACK_OFFSET: Final = struct.Struct(">q").pack_into
_PACK_EPOCH: Final = struct.Struct(">i").pack_into
_UNPACK: Final = HEADER.unpack_from


class Appended(NamedTuple):
    """The result of an append.

    `log_append_time_ms` is -1 unless the topic uses log append time or the batch is a duplicate. `written` is None if
    the bytes are in the file; otherwise the write, or a flush that the topic requires, is pending, and the response
    must wait for it. For a duplicate, the offsets are those of the original batch.
    """

    base_offset: int
    last_offset: int
    log_append_time_ms: int
    log_start_offset: int
    written: Reply[None] | None
    is_duplicate: bool = False


def append(
    log: PartitionLog, batches: memoryview, leader_epoch: int, now_ms: int, origin: int, *, at_once: bool = False
) -> Appended:
    """Append the one batch in `batches`, in place; see `PartitionLog.append_as_leader`.

    With `at_once`, raises TakesLong for a batch whose check would block the event loop. Then call `validation.prepare`
    on a thread, and `append_prepared` with its result.
    """
    config = log.config
    size = len(batches)
    try:
        header = _UNPACK(batches)
    except struct.error:
        raise validation.NotOneBatch(f"the append has {size} bytes and no record batch") from None
    base, length, _, magic, crc, attributes, delta, base_timestamp, max_timestamp, producer_id, _, sequence, count = (
        header
    )
    is_right = False
    if origin == validation.COORDINATOR:
        # The broker has built this batch itself.
        is_right = length + 12 == size <= config.max_message_bytes and not config.is_log_append_time
    elif (
        attributes & ~records.TRANSACTIONAL == 0
        and length + 12 == size <= config.max_message_bytes
        and magic == 2
        and base == 0
        and delta + 1 == count > 0
        and size <= WALKED_AT_ONCE_BYTES
        and config.is_plain
        and (producer_id < 0 or sequence >= 0)
        and origin == validation.CLIENT
        and records.crc32c(batches[21:]) == crc
    ):
        # The complete check of an ordinary batch.
        latest = now_ms + config.message_timestamp_after_max_ms
        if latest > INT64_MAX:
            latest = INT64_MAX
        verdict, _, _, highest, _ = walk(
            batches, HEADER_SIZE, 0, count, base_timestamp, now_ms - INT64_MAX, latest, False, True
        )
        is_right = verdict <= OUT_OF_ORDER and highest == max_timestamp
    if not is_right:
        batches = validation.prepare(batches, origin, config, now_ms, at_once=at_once)
        size = len(batches)
        header = _UNPACK(batches)
    try:
        return _append(log, batches, size, header, leader_epoch, now_ms, origin)
    except OSError as error:
        raise log.log_dir.fail(error) from error


def append_prepared(log: PartitionLog, batch: memoryview, leader_epoch: int, now_ms: int) -> Appended:
    """Append a client's batch that `validation.prepare` has returned. Raises KafkaError."""
    try:
        return _append(log, batch, len(batch), _UNPACK(batch), leader_epoch, now_ms, validation.CLIENT)
    except OSError as error:
        raise log.log_dir.fail(error) from error


def _append(
    log: PartitionLog, batch: memoryview, size: int, header: BatchHeader, leader_epoch: int, now_ms: int, origin: int
) -> Appended:
    """Append a valid batch, after checking its producer."""
    config = log.config
    attributes, delta, _, max_timestamp, producer_id, epoch, sequence = header[5:12]
    if log.log_dir.failure is not None:
        raise log.log_dir.storage_error()
    if log.truncation.cuts:
        log.truncation.settle(log)  # this replica was a follower until now, and the batch needs its offsets
    if size > config.segment_bytes:
        raise KafkaError(
            errors.RECORD_LIST_TOO_LARGE,
            f"the record batch has {size} bytes, segment.bytes allows {config.segment_bytes}",
        )
    first_offset = log.next_offset
    last_offset = first_offset + delta
    if producer_id >= 0:
        duplicate = _check_producer(log, batch, attributes, producer_id, epoch, sequence, delta, origin)
        if duplicate is not None:
            return _duplicate(log, duplicate)
    is_full = must_roll(log, size, last_offset, max_timestamp, now_ms)
    segment = log.roll() if is_full else log.active_segment
    position = segment.size
    _ = segment.file  # fails before anything changes if no file descriptor is free
    _PACK_OFFSET(batch, 0, first_offset)
    _PACK_EPOCH(batch, 12, leader_epoch)
    try:
        if leader_epoch != log.epochs.latest_epoch:
            log.epochs.assign(leader_epoch, first_offset)
        if producer_id >= 0:  # first, as it may need a file descriptor, and nothing is counted yet
            note_batch(log, batch, attributes, producer_id, epoch, sequence, first_offset, last_offset, max_timestamp)
        segment.append(size, last_offset, max_timestamp)
        written = log.write(segment, position, batch, size, last_offset + 1)
    except Exception as error:
        if not isinstance(error, OSError) and log.log_dir.failure is None:
            take_back(log, first_offset, segment, position)
        raise
    if last_offset - log.flushing.synced_offset >= config.flush_messages - 1:
        written = log.flushing.flush(log, required_offset=last_offset + 1)
    append_time = now_ms if config.is_log_append_time else -1
    return Appended(first_offset, last_offset, append_time, log.log_start_offset, written)


def _check_producer(
    log: PartitionLog,
    batches: memoryview,
    attributes: int,
    producer_id: int,
    epoch: int,
    sequence: int,
    delta: int,
    origin: int,
) -> BatchMetadata | None:
    """The original batch if this one is a duplicate. Raises KafkaError if the producer must not append it."""
    transactional = attributes & records.TRANSACTIONAL != 0
    if origin == validation.CLIENT:
        return log.producers.check(producer_id, epoch, sequence, (sequence + delta) & 0x7FFFFFFF, transactional)
    if not attributes & records.CONTROL:
        log.producers.check_epoch(producer_id, epoch, transactional)
    elif (marker := read_marker(batches)) is not None:
        log.producers.check_marker(producer_id, epoch, marker[1])
    return None


def _duplicate(log: PartitionLog, batch: BatchMetadata) -> Appended:
    written = log.last_write
    if batch.last_offset - log.flushing.synced_offset >= log.config.flush_messages - 1:
        written = log.flushing.flush(
            log, required_offset=batch.last_offset + 1
        )  # the batch that it repeats waits for its sync, or was found by a restart
    # Kafka returns a duplicate's highest timestamp as its log append time, whatever the topic's timestamp type is.
    return Appended(batch.first_offset, batch.last_offset, batch.timestamp, log.log_start_offset, written, True)
