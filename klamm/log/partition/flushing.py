"""Syncing a log: which part of it is on the disk, and the flushes that advance this.

Syncs and writes of indexes and epochs run on the flusher. The recovery point advances only after them, so that recovery
never trusts a file that was not synced.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from klamm.log.partition import epoch_checkpoint
from klamm.runtime.reply import Reply

if TYPE_CHECKING:
    from collections.abc import Callable

    from klamm.log.disk.disk import Disk
    from klamm.log.partition.partition_log import PartitionLog


class Flushing:
    """The flushes of one log. Those requested while one runs share the next (group commit)."""

    __slots__ = (
        "_sealing",
        "has_new_files",
        "is_running",
        "last_flush_ms",
        "required_offset",
        "synced_offset",
        "waiters",
    )

    def __init__(self, synced_offset: int, now_ms: int, *, has_new_files: bool) -> None:
        self.synced_offset = synced_offset
        """All records below are synced."""
        self.required_offset = 0
        """Records below do not count as replicated or committed before they are synced (`flush.messages`)."""
        self.last_flush_ms = now_ms
        self.is_running = False
        self.has_new_files = has_new_files
        """Whether the directory has file names that are not synced."""
        self._sealing: list[int] = []
        """Base offsets of the sealed segments whose indexes are not written yet."""
        self.waiters: list[tuple[int, Reply[None]]] = []
        """(end offset, reply) of each requested flush, finished when all records below the offset are synced."""

    @property
    def is_required(self) -> bool:
        """Whether appended records must be synced before they count."""
        return self.required_offset > self.synced_offset

    @property
    def recovery_point(self) -> int:
        """All records below are synced, with the indexes of sealed segments: recovery does not read them."""
        return min(self.synced_offset, self._sealing[0]) if self._sealing else self.synced_offset

    def flush(self, log: PartitionLog, required_offset: int = 0) -> Reply[None]:
        """Sync everything appended so far. Records below `required_offset` do not count before that."""
        if required_offset > self.required_offset:
            self.required_offset = required_offset
        reply: Reply[None] = Reply()
        self.waiters.append((log.next_offset, reply))
        self.start(log)
        return reply

    def flush_if_due(self, log: PartitionLog, now_ms: int) -> None:
        """See `PartitionLog.flush_if_due`."""
        if log.next_offset > self.synced_offset and now_ms - self.last_flush_ms >= log.config.flush_ms:
            self.flush(log)

    def start(self, log: PartitionLog) -> None:
        """Start a flush of what is written, if one is requested and none is running."""
        if self.is_running or not self.waiters:
            return
        log_dir = log.log_dir
        if log_dir.failure is not None:
            self._finish(log.next_offset, log_dir.storage_error())
            return
        target = log.log_end_offset
        if target <= self.synced_offset and self.waiters[0][0] > target:
            return  # nothing new is written yet: the end of the pending write calls this again
        self.is_running = True
        _Flush(log, target, self._job(log, target)).submit()

    def _job(self, log: PartitionLog, target: int) -> Callable[[], None]:
        disk, directory, root = log.log_dir.disk, log.directory, log.log_dir.path
        segments = [s for s in log.segments.from_offset(self.synced_offset) if s.base_offset <= target]
        paths = [segment.path for segment in segments]
        for segment in segments:
            if segment.txn_index.is_dirty:
                segment.txn_index.is_dirty = False
                paths.append(segment.txn_index.path)
        # After a crash the indexes of the segment with the recovery point are rebuilt, so they are not written.
        indexes = [w for segment in segments if segment.is_sealed and (w := segment.index_writes()) is not None]
        # A pending truncation may still write the epochs of its moment over newer ones: these are written again then.
        epochs = log.epochs.encode() if log.truncation.cuts else log.epochs.unwritten()
        has_new_files, self.has_new_files = self.has_new_files or bool(indexes), False

        def work() -> None:
            for path in paths:
                sync_file(disk, path)
            for write in indexes:
                write()
            if has_new_files:
                disk.fsync_directory(directory)
                disk.fsync_directory(root)
            if epochs is not None:
                disk.write_atomic(f"{directory}/{epoch_checkpoint.FILE}", epochs)

        return work

    def flush_ended(self, log: PartitionLog, target: int, failure: Exception | None) -> None:
        """The running flush has ended."""
        self.is_running = False
        if failure is None:
            self.synced_offset = max(self.synced_offset, min(target, log.log_end_offset))  # it may have been truncated
            self.last_flush_ms = log.log_dir.clock.time_ms()
        self._finish(target, failure)
        self.start(log)

    def _finish(self, target: int, failure: Exception | None) -> None:
        waiters = self.waiters
        while waiters and (failure is not None or waiters[0][0] <= target):
            waiters.pop(0)[1].resolve(failure)

    # -- changes of the log --

    def names_changed(self) -> None:
        """The directory has got or lost files: the next flush syncs their names."""
        self.has_new_files = True

    def segment_sealed(self, base_offset: int) -> None:
        """Keep the recovery point at or below a sealed segment until `sealed_segment_synced`.

        Later flushes may start after this segment.
        """
        self._sealing.append(base_offset)

    def sealed_segment_synced(self) -> None:
        """The indexes of the oldest sealed segment are written and synced."""
        self._sealing.pop(0)

    def truncated(self, end_offset: int) -> None:
        """The log ends at `end_offset` now."""
        self.synced_offset = min(self.synced_offset, end_offset)
        self.required_offset = min(self.required_offset, end_offset)
        self.waiters = [(min(offset, end_offset), reply) for offset, reply in self.waiters]
        self.has_new_files = True  # removed snapshots must not reappear once the log has other records

    def close(self, log: PartitionLog) -> None:
        """Write and sync all files of the log on this thread, and close them. Raises OSError."""
        active, end_offset = log.active_segment, log.log_end_offset
        is_trimmed = active.is_preallocated
        active.seal()
        is_empty = len(log.segments) == 1 and not active.size
        is_synced = self.synced_offset == end_offset and not is_trimmed
        if not is_empty and (not is_synced or self.has_new_files or log.epochs.dirty):
            self._job(log, end_offset)()
        for segment in log.segments:
            # An empty log needs index files too: after a clean shutdown, Kafka logs an error if they are missing.
            if (segment.size or segment is active) and (writes := segment.index_writes()) is not None:
                writes()
                self.has_new_files = True
            segment.close()
        if log.rolling.snapshot_offset != end_offset:
            log.rolling.write_snapshot(log)
        elif self.has_new_files and not is_empty:
            log.log_dir.disk.fsync_directory(log.directory)
        self.synced_offset = end_offset


class _Flush:
    """A running flush. An object, as a closure that submits itself again is a reference cycle."""

    __slots__ = ("_log", "_target", "_work")

    def __init__(self, log: PartitionLog, target: int, work: Callable[[], None]) -> None:
        self._log = log
        self._target = target
        self._work = work

    def submit(self) -> None:
        self._log.jobs.submit(self._work, self._done)

    def _done(self, error: Exception | None) -> None:
        log, failure = self._log, error
        if isinstance(error, OSError):
            failure = log.log_dir.fail_unless_deleted(error, log.directory)
            if failure is not None and log.log_dir.failure is None:
                # A truncation may run before the retry, which then replaces its epochs by older ones and syncs no
                # later records.
                self._target = min(self._target, log.log_end_offset)
                log.epochs.mark_unwritten()
                log.jobs.retry(self._work, self._done)
                return
        log.flushing.flush_ended(log, self._target, failure)


def sync_file(disk: Disk, path: str) -> None:
    """Sync a file through a descriptor of its own, as the log may close its one at any time.

    A segment that was deleted in the meantime needs no sync.
    """
    try:
        file = disk.open(path)
    except FileNotFoundError:
        return
    try:
        file.fsync()
    finally:
        file.close()
