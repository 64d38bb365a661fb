"""Appending batches from a leader, with their offsets and epochs: all batches of one fetch at once.

Invalid batches are refused before anything changes. Batches for the same segment are first counted, then written
together. If counting fails, this is undone.
"""

from __future__ import annotations

import logging
from typing import TYPE_CHECKING

from klamm.kproto import errors, records
from klamm.kproto.errors import KafkaError
from klamm.log.partition.leader_append import Appended
from klamm.log.partition.rolling import must_roll
from klamm.log.partition.truncation import take_back
from klamm.log.producers.producer_state import read_marker
from klamm.log.producers.producer_updates import note_replicated_batch

if TYPE_CHECKING:
    from klamm.log.disk.buffers import Buffer
    from klamm.log.partition.partition_log import PartitionLog
    from klamm.runtime.reply import Reply

_logger = logging.getLogger(__name__)


def append(log: PartitionLog, batches: Buffer, leader_epoch: int | None = None) -> Appended | None:
    """Append the whole batches in `batches`; see `PartitionLog.append_as_follower`. If an error is raised, nothing is
    appended.
    """
    found = _checked(log, batches, leader_epoch)
    if not found:
        return None
    if log.log_dir.failure is not None:
        raise log.log_dir.storage_error()
    if not log.truncation.cuts:
        last_offset, written = _write(log, batches, found)
    else:  # the log was truncated, but not its files
        last_offset = found[-1].last_offset
        written = log.truncation.append_when_cut(lambda: _write(log, batches, found)[1])
    return Appended(found[0].base_offset, last_offset, -1, log.log_start_offset, written)


def _write(log: PartitionLog, batches: Buffer, found: list[records.Batch]) -> tuple[int, Reply[None] | None]:
    try:
        last_offset, written = _append(log, memoryview(batches), found)
        if log.next_offset - log.flushing.synced_offset >= log.config.flush_messages:
            written = log.flushing.flush(log, required_offset=log.next_offset)
    except OSError as error:
        raise log.log_dir.fail(error) from error
    return last_offset, written


def _checked(log: PartitionLog, batches: Buffer, leader_epoch: int | None) -> list[records.Batch]:
    found = []
    expected = log.next_offset
    for batch in records.batches(batches):
        records.validate_batch(batch.view)
        if batch.base_offset < expected or batch.last_offset < batch.base_offset:
            raise KafkaError(
                errors.CORRUPT_MESSAGE,
                f"batch with offsets {batch.base_offset} to {batch.last_offset}, expected {expected}",
            )
        if leader_epoch is not None and batch.partition_leader_epoch > leader_epoch:
            # A leader that is replaced while it sends a response may include later records. This log may differ from
            # the new leader's before them, and would keep the difference forever (KAFKA-18723).
            _logger.info(
                "%s-%d: skipped batches from offset %d on, their leader epoch is %d and that of the fetch is %d",
                log.topic,
                log.partition,
                batch.base_offset,
                batch.partition_leader_epoch,
                leader_epoch,
            )
            break
        if batch.producer_id >= 0 and batch.attributes & records.CONTROL:
            read_marker(batch.view)
        expected = batch.next_offset
        found.append(batch)
    return found


def _append(log: PartitionLog, data: memoryview, found: list[records.Batch]) -> tuple[int, Reply[None] | None]:
    """Returns (last offset, reply of a pending write)."""
    now_ms = log.log_dir.clock.time_ms()
    written = None
    segment = log.active_segment
    begin = at = 0  # batches in between are counted in the segment, but not written yet
    position, first_offset, end_offset = segment.size, found[0].base_offset, log.next_offset
    _ = segment.file  # fails before anything changes if no file descriptor is free
    try:
        for batch in found:
            size, last_offset, max_timestamp = batch.size_bytes, batch.last_offset, batch.max_timestamp
            if must_roll(log, size, last_offset, max_timestamp, now_ms):
                if at > begin:
                    written = log.write(segment, position, data[begin:at], at - begin, end_offset)
                    begin, position, first_offset = at, segment.size, end_offset  # the roll may fail
                segment = log.roll(batch.base_offset)
                position, first_offset = segment.size, batch.base_offset
            if batch.partition_leader_epoch != log.epochs.latest_epoch:
                log.epochs.assign(batch.partition_leader_epoch, batch.base_offset)
            segment.append(size, last_offset, max_timestamp)
            note_replicated_batch(log, batch)
            at += size
            end_offset = batch.next_offset
        written = log.write(segment, position, data[begin:at], at - begin, end_offset) or written
    except Exception as error:
        if isinstance(error, OSError) or log.log_dir.failure is not None:
            raise
        take_back(log, first_offset, segment, position)
        if not begin:
            raise
        # The written batches stay in the log. The others are fetched again, and then fail alone.
        _logger.warning(
            "%s-%d: appended batches only up to offset %d: %r", log.topic, log.partition, log.next_offset, error
        )
        return log.next_offset - 1, written
    return end_offset - 1, written
