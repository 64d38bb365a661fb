"""Moves a replica to another log directory (KIP-113).

The replica is first copied to a future log, whose directory name ends in `-future`. The current log keeps serving
requests meanwhile. Once the future log has caught up, it replaces the current log.
"""

from __future__ import annotations

import logging
from typing import TYPE_CHECKING

from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from klamm.log.dirs.leftovers import FUTURE_SUFFIX, suffixed_name
from klamm.log.partition import recovery
from klamm.log.partition.partition_metadata import InconsistentTopicId

if TYPE_CHECKING:
    from klamm.log.dirs.log_dirs import LogDirs
    from klamm.log.disk.log_dir import LogDir
    from klamm.log.partition.partition_log import PartitionLog

_logger = logging.getLogger(__name__)


def create(log_dirs: LogDirs, current: PartitionLog, target: LogDir) -> PartitionLog:
    """Create an empty log in `target` for the replica of `current`. Raises KafkaError (KAFKA_STORAGE_ERROR)."""
    key = current.topic, current.partition
    name = suffixed_name(*key, FUTURE_SUFFIX, target.entropy)
    try:
        log_dirs.settle_now(target, *key)
        future = recovery.open_log(
            target,
            f"{target.path}/{name}",
            current.topic,
            current.partition,
            current.config,
            topic_id=current.topic_id,
        )
    except (OSError, InconsistentTopicId) as error:
        if isinstance(error, OSError):
            raise target.fail(error) from error
        raise KafkaError(errors.KAFKA_STORAGE_ERROR, str(error)) from None
    log_dirs.add_future(future)
    if current.log_start_offset:
        future.truncate_fully(current.log_start_offset)
    return future


def copy_some(current: PartitionLog, future: PartitionLog, max_bytes: int) -> int:
    """Copy about `max_bytes` of the batches that `future` lacks from `current`, and return the number of bytes copied.

    If `current` was truncated or its log start offset has changed, that change is first applied to `future`. Records
    whose write to `current` is still pending are not copied. `future` must have no pending writes. Raises KafkaError.
    """
    if future.log_end_offset < current.log_start_offset:
        future.truncate_fully(current.log_start_offset)
    future.increment_log_start_offset(current.log_start_offset)
    _follow_cuts(current, future)
    if future.log_end_offset >= current.log_end_offset:
        future.update_high_watermark(current.high_watermark)
        return 0
    data = current.read(future.log_end_offset, max_bytes, max_offset=current.log_end_offset, copied=True).data
    future.append_as_follower(data)
    future.update_high_watermark(current.high_watermark)
    return len(data)


def _follow_cuts(current: PartitionLog, future: PartitionLog) -> None:
    """Truncate `future` to the point where it diverges from `current`, epoch by epoch (KIP-101)."""
    while future.epochs.latest_epoch >= 0:
        epoch, end_offset = current.end_offset_for_epoch(future.epochs.latest_epoch)
        if epoch == future.epochs.latest_epoch and end_offset >= future.log_end_offset:
            return
        own_epoch, own_end = future.end_offset_for_epoch(epoch)
        if epoch < 0 or own_end < 0:
            future.truncate_fully(current.log_start_offset)
            return
        future.truncate_to(min(end_offset, own_end, future.log_end_offset))
        if own_epoch == epoch:
            return
    future.truncate_to(min(future.log_end_offset, current.log_end_offset))


def is_caught_up(current: PartitionLog, future: PartitionLog) -> bool:
    """Return whether `future` has all records that `current` has written."""
    return not future.has_pending_writes and future.log_end_offset == current.log_end_offset


def catch_up(current: PartitionLog, future: PartitionLog, max_bytes: int) -> int:
    """Wait for the pending writes of `current`, and then copy all missing batches to `future`.

    Return the number of bytes copied. Raises KafkaError.
    """
    copied = 0
    current.log_dir.writer.drain()
    while more := copy_some(current, future, max_bytes):
        copied += more
        future.log_dir.writer.drain()
    return copied


def take_place(log_dirs: LogDirs, current: PartitionLog, future: PartitionLog) -> PartitionLog:
    """Replace `current` with `future`, and return the new log, which now has the partition's normal directory name.

    The replacement is quick, because `future` is already synced except for its last records. If it fails with
    KAFKA_STORAGE_ERROR, `current` stays in use. As in Kafka, the new log is renamed before `current` is deleted, so
    that the partition is still served if the old directory fails in between.
    """
    key = current.topic, current.partition
    high_watermark, log_start_offset = current.high_watermark, current.log_start_offset
    directory = future.log_dir
    # Copy the epochs too: an epoch may have no records, or have lost them to compaction.
    future.epochs.replace_by(current.epochs)
    future.close()
    path = f"{directory.path}/{current.topic}-{current.partition}"
    try:
        directory.disk.rename(future.directory, path, wait=False)
    except OSError as error:
        future.active_segment.unseal()
        raise directory.fail(error) from error
    try:
        directory.disk.fsync_directory(directory.path)
        log = recovery.open_log(
            directory,
            path,
            *key,
            current.config,
            topic_id=current.topic_id,
            is_clean=True,
            log_start_offset=log_start_offset,
            high_watermark=high_watermark,
        )
    except OSError as error:
        raise directory.fail(error) from error
    if log_dirs.cleaner is not None:
        log_dirs.cleaner.forget(key)
    del log_dirs.futures[key]
    log_dirs.add(log)
    try:
        log_dirs.discard(current)
    except KafkaError as error:
        _logger.warning("moved %s-%d to %s, but could not delete the old copy: %s", *key, directory.path, error.message)
    return log
