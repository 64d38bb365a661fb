"""Moves a replica to another log directory (KIP-113).

The replica is first copied to a future log, whose directory name ends in `-future`. The current log keeps serving
requests meanwhile. Once the future log has caught up, it replaces the current log.

A future log replaces the current log only after a comparison of the two has shown that it lacks nothing. The directory
in the metadata is no such proof, because the current log takes writes until it is replaced.
"""

from __future__ import annotations

import logging
from typing import TYPE_CHECKING, Protocol

from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from klamm.log.dirs.leftovers import FUTURE_SUFFIX, suffixed_name
from klamm.log.disk import checkpoint
from klamm.log.disk.log_dir import TryLater
from klamm.log.partition import recovery
from klamm.log.partition.partition_metadata import InconsistentTopicId

if TYPE_CHECKING:
    from klamm.log.disk.log_dir import LogDir
    from klamm.log.partition.partition_log import PartitionLog

_logger = logging.getLogger(__name__)


class NodeLogs(Protocol):
    """The part of `LogDirs` that a move uses. It is a protocol in order to avoid an import cycle."""

    def settle_now(self, directory: LogDir, topic: str, partition: int) -> None: ...

    def add_future(self, log: PartitionLog) -> None: ...

    def add_promoted(self, log: PartitionLog) -> None: ...

    def discard(self, log: PartitionLog) -> None: ...


def create(log_dirs: NodeLogs, current: PartitionLog, target: LogDir) -> PartitionLog:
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
    _align(current, future)
    future.flush()  # syncs the directory's name, so that the move resumes after a power cut
    return future


def recover(log_dirs: NodeLogs, current: PartitionLog, future: PartitionLog, *, is_clean: bool) -> None:
    """Prepare an interrupted move at startup, or finish it if `future` has records that `current` has lost.

    `is_clean` says whether the directory of `current` was shut down cleanly. Raises KafkaError.
    """
    from klamm.log.dirs.copies import extends

    if future.topic_id is None:  # its records may be those of a deleted topic
        future.truncate_fully(current.log_start_offset)
    if (gap_offset := future.take_gap()) is not None:
        future.truncate_to(gap_offset)
    # After a clean shutdown, a shorter log was truncated on purpose, and those records must not come back.
    may_have_lost = not is_clean or current.log_end_offset == 0
    if may_have_lost and extends(future, current):
        _logger.warning("%s replaces %s, which has lost its last records", future.directory, current.directory)
        _replace(log_dirs, current, future)
        return
    _align(current, future)
    if current.config.is_compact and future.log_end_offset < current.log_end_offset:
        # While the target was offline, the cleaner may have removed the tombstones of records that were copied.
        future.truncate_fully(current.log_start_offset)


def copy_some(current: PartitionLog, future: PartitionLog, max_bytes: int) -> int:
    """Copy about `max_bytes` of the batches that `future` lacks from `current`, and return the number of bytes copied.

    If `current` was truncated or its log start offset has changed, that change is first applied to `future`. Records
    whose write to `current` is still pending are not copied. `future` must have no pending writes. Raises KafkaError.
    """
    _align(current, future)
    if future.log_end_offset >= current.log_end_offset:
        future.update_high_watermark(current.high_watermark)
        return 0
    data = current.read(future.log_end_offset, max_bytes, max_offset=current.log_end_offset, copied=True).data
    future.append_as_follower(data)
    future.update_high_watermark(current.high_watermark)
    return len(data)


def _align(current: PartitionLog, future: PartitionLog) -> None:
    """Make `future` a prefix of `current`, with the same log start offset and configuration."""
    future.configure(current.config)
    _follow_cuts(current, future)
    if not future.log_start_offset <= current.log_start_offset <= future.log_end_offset:
        future.truncate_fully(current.log_start_offset)
    future.increment_log_start_offset(current.log_start_offset)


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


def take_place(log_dirs: NodeLogs, current: PartitionLog, future: PartitionLog) -> PartitionLog:
    """Replace `current` with `future`, and return the new log, which now has the partition's normal directory name.

    The replacement is quick, because `future` is already synced except for its last records. If it fails with
    KAFKA_STORAGE_ERROR, `current` stays in use. As in Kafka, the new log is renamed before `current` is deleted, so
    that the partition is still served if the old directory fails in between.
    """
    if current.has_pending_writes or not is_caught_up(current, future):
        raise KafkaError(errors.KAFKA_STORAGE_ERROR, f"{future.directory} lacks records of {current.directory}")
    # Copy the epochs too: an epoch may have no records, or have lost them to compaction.
    future.epochs.replace_by(current.epochs)
    return _replace(log_dirs, current, future)


def _replace(log_dirs: NodeLogs, current: PartitionLog, future: PartitionLog) -> PartitionLog:
    key = current.topic, current.partition
    future.increment_log_start_offset(current.log_start_offset)
    future.update_high_watermark(current.high_watermark)
    log = promote(log_dirs, future)
    try:
        log_dirs.discard(current)
    except KafkaError as error:
        _logger.warning("moved %s-%d, but could not delete the old copy: %s", *key, error.message)
    for directory in (log.log_dir, current.log_dir):
        directory.checkpoints.write()  # startup finds missing partitions by their entries
    return log


def promote(log_dirs: NodeLogs, future: PartitionLog) -> PartitionLog:
    """Sync `future`, give it the partition's directory name, and serve it. Return the new log. Raises KafkaError."""
    directory = future.log_dir
    _finish_jobs(future)
    try:
        future.close()
        if future.log_start_offset > future.segments[0].base_offset:
            # Without this entry, a crash would bring deleted records back.
            directory.checkpoints.write_now([checkpoint.LOG_START_OFFSET])
        log = _reopen_as(future, f"{directory.path}/{future.topic}-{future.partition}")
    except OSError as error:
        raise directory.fail(error) from error
    finally:
        future.active_segment.unseal()  # after a transient error, the move goes on
    log_dirs.add_promoted(log)
    return log


def _finish_jobs(future: PartitionLog) -> None:
    """Wait for the log's background jobs, which use its old path. Raises KafkaError."""
    jobs = future.jobs
    retries = jobs.retries
    while jobs.running:
        jobs.drain_once()
        if jobs.retries != retries:  # waiting for a busy file could block the event loop forever
            raise TryLater(errors.KAFKA_STORAGE_ERROR, f"cannot write the files of {future.directory} yet")
    if future.is_offline:
        raise future.log_dir.storage_error()


def _reopen_as(future: PartitionLog, path: str) -> PartitionLog:
    """Rename a closed log's directory, and open it there. On OSError, the directory gets its old name back."""
    directory = future.log_dir
    directory.disk.rename(future.directory, path, wait=False)
    try:
        directory.disk.fsync_directory(directory.path)
        return recovery.open_log(
            directory,
            path,
            future.topic,
            future.partition,
            future.config,
            topic_id=future.topic_id,
            is_clean=True,
            log_start_offset=future.log_start_offset,
            high_watermark=future.high_watermark,
        )
    except OSError:
        directory.disk.rename(path, future.directory)
        raise
