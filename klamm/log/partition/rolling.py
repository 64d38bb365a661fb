"""Rolling a log: the active segment is sealed, and a new one begins at the next offset.

Each segment begins with a snapshot of the producers' state, from which recovery continues.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from klamm.log.partition import flushing
from klamm.log.producers import producer_snapshot
from klamm.log.segment.segment import LogSegment
from klamm.log.segment.segment_names import SNAPSHOT_SUFFIX, file_stem

if TYPE_CHECKING:
    from collections.abc import Callable

    from klamm.log.partition.partition_log import PartitionLog

_INT32_MAX: Final = (1 << 31) - 1


class Rolling:
    """The rolls and producer snapshots of one log."""

    __slots__ = ("snapshot_offset",)

    def __init__(self, snapshot_offset: int) -> None:
        self.snapshot_offset = snapshot_offset
        """The newest offset that has a snapshot file; -1 if that is not known."""

    def roll(self, log: PartitionLog, first_offset: int) -> LogSegment:
        """See `PartitionLog.roll`."""
        if log.truncation.cuts:
            log.truncation.settle(log)
        log_dir, config = log.log_dir, log.config
        sealed = log.active_segment
        is_trimmed = sealed.is_preallocated
        base_offset = max(first_offset, log.next_offset)
        try:
            # `seal` needs them, and must not lack a file descriptor once there is a new segment.
            _ = sealed.file, sealed.time_index
            segment = LogSegment.create(
                log_dir.disk, log.directory, base_offset, log_dir.clock.time_ms(), config.preallocated_bytes
            )
            sealed.seal()
            if not log.has_pending_writes:
                sealed.release_files()  # a log may have many segments; reads reopen them
        except OSError as error:
            raise log_dir.fail(error) from error
        if config.segment_jitter_ms:
            segment.roll_jitter_ms = log_dir.entropy.randrange(min(config.segment_jitter_ms, config.segment_ms))
        log.flushing.segment_sealed(sealed.base_offset)
        log.jobs.submit_until_done(_sealing_job(log, sealed, is_trimmed), log.flushing.sealed_segment_synced)
        log.add_segment(segment)
        self.take_snapshot(log, base_offset)
        log.flush()
        return segment

    def take_snapshot(self, log: PartitionLog, offset: int) -> None:
        """Write the producers' state at `offset`, that of the next batch, on the flusher."""
        disk, entries = log.log_dir.disk, list(log.producers.producers.values())
        path = _snapshot_path(log, offset)
        self.snapshot_offset = offset
        log.jobs.submit_until_done(
            lambda: disk.write_atomic(path, producer_snapshot.encode(entries)),
            # A truncation below removes the snapshot, and other records follow there.
            is_needed=lambda: offset <= log.next_offset,
        )

    def write_snapshot(self, log: PartitionLog) -> None:
        """Write the producers' state at the end of the log, on this thread. Raises OSError."""
        path, entries = _snapshot_path(log, log.log_end_offset), log.producers.producers.values()
        log.log_dir.disk.write_atomic(path, producer_snapshot.encode(entries))

    def snapshots_removed(self) -> None:
        """A truncation removes the newest snapshots."""
        self.snapshot_offset = -1


def must_roll(log: PartitionLog, size: int, last_offset: int, max_timestamp: int, now_ms: int) -> bool:
    """Whether a batch needs a new segment: it does not fit the active one, or `segment.ms` has passed."""
    segment, config = log.active_segment, log.config
    position = segment.size
    return last_offset - segment.base_offset > _INT32_MAX or (
        position > 0
        and (
            position + size > config.segment_bytes
            or segment.is_index_full
            or segment.is_due(max_timestamp, now_ms, config)
        )
    )


def _sealing_job(log: PartitionLog, sealed: LogSegment, is_trimmed: bool) -> Callable[[], None]:
    disk, path, writes = log.log_dir.disk, sealed.path, sealed.index_writes()

    def work() -> None:
        if is_trimmed:
            flushing.sync_file(disk, path)
        if writes is not None:
            writes()

    return work


def _snapshot_path(log: PartitionLog, offset: int) -> str:
    return f"{log.directory}/{file_stem(offset)}{SNAPSHOT_SUFFIX}"
