"""Chooses the log that is cleaned next: the dirtiest log that needs a pass and can be cleaned now."""

from __future__ import annotations

import logging
from collections import deque
from collections.abc import Generator, Iterator, Mapping
from typing import TYPE_CHECKING

from klamm.log.cleaner.plan import Dirtiness, dirtiness, is_due
from klamm.log.disk import checkpoint
from klamm.log.log_config import INT64_MAX
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from klamm.kproto.request import TopicPartition
    from klamm.log.cleaner.metrics import CleanerMetrics
    from klamm.log.dirs.log_dirs import LogDirs
    from klamm.log.disk.log_dir import LogDir
    from klamm.log.partition.partition_log import PartitionLog

_logger = logging.getLogger(__name__)


class _DueLog(NamedTuple):
    dirty_ratio: float
    key: TopicPartition
    log: PartitionLog


class Candidates:
    """The logs that the cleaner can choose from: all compacted logs that are neither being cleaned nor marked as
    uncleanable.
    """

    def __init__(
        self,
        log_dirs: LogDirs,
        offsets: CleanOffsets,
        in_progress: Mapping[TopicPartition, PartitionLog],
        metrics: CleanerMetrics,
    ) -> None:
        self._log_dirs = log_dirs
        self._offsets = offsets
        self._in_progress = in_progress
        self._metrics = metrics
        self.uncleanable: dict[TopicPartition, PartitionLog] = {}
        self._due: deque[tuple[TopicPartition, PartitionLog]] = deque()
        """The logs that were due at the last scan, dirtiest first."""
        self._checked_ms = -INT64_MAX
        self.forced: dict[TopicPartition, int] = {}
        """The logs for which a pass was forced, each with the offset at which its dirty range starts.

        A forced pass ignores the dirty ratio.
        """

    def check_again(self) -> None:
        """Force a new scan of all logs before the next log is chosen."""
        self._checked_ms = -INT64_MAX

    def is_cleanable(self, key: TopicPartition, log: PartitionLog) -> bool:
        """Return whether a log is compacted, still on this node, not busy, and not marked as uncleanable."""
        is_free = not self._is_busy(key) and key not in self.uncleanable
        return log.config.is_compact and is_free and self._log_dirs.logs.get(key) is log

    def _is_busy(self, key: TopicPartition) -> bool:
        """Return whether a log is being cleaned, or is moving to another directory.

        As in Kafka, a move pauses compaction. The copy could otherwise get a record, but not its tombstone.
        """
        return key in self._in_progress or key in self._log_dirs.futures

    def dirtiest(
        self, now_ms: int, backoff_ms: float
    ) -> Generator[None, None, tuple[TopicPartition, PartitionLog, Dirtiness] | None]:
        """Return the next log to clean and its dirty range, or None if no log needs a pass.

        This generator yields to the event loop between logs. Kafka scans all logs before every pass, whereas klamm
        scans them only once per `backoff_ms`.
        """
        for key in list(self.forced):
            if (forced := self._forced(key, now_ms)) is not None:
                return forced
        is_scan_fresh = 0 <= now_ms - self._checked_ms < backoff_ms
        if not self._due or not is_scan_fresh:
            yield from self._find_due(now_ms)
        while self._due:
            key, log = self._due.popleft()
            if self.is_cleanable(key, log) and (dirt := self._synced_dirtiness(key, log, now_ms)) is not None:
                return key, log, dirt
            yield
        return None

    def _forced(self, key: TopicPartition, now_ms: int) -> tuple[TopicPartition, PartitionLog, Dirtiness] | None:
        """Return the log and dirty range for the forced pass over `key`, or None if that pass cannot start now.

        If the log has nothing to clean, the request for the forced pass is dropped.
        """
        if self._is_busy(key):
            return None
        log = self._log_dirs.logs.get(key)
        if log is not None and self.is_cleanable(key, log):
            dirt = self._dirtiness(key, log, now_ms)
            if dirt is not None and dirt.cleanable_bytes:
                if log.synced_offset >= dirt.upper_bound_offset:
                    return key, log, dirt
                log.flush()
                return None
        del self.forced[key]
        return None

    def _find_due(self, now_ms: int) -> Iterator[None]:
        metrics = self._metrics
        metrics.last_run_ms = self._checked_ms = now_ms
        due: list[_DueLog] = []
        max_ratio, max_delay_ms = 0.0, 0
        for key, log in list(self._log_dirs.logs.items()):
            if not self.is_cleanable(key, log):
                continue
            yield
            dirt = self._dirtiness(key, log, now_ms)
            if dirt is None:
                continue
            max_ratio, max_delay_ms = max(max_ratio, dirt.ratio), max(max_delay_ms, dirt.delay_ms)
            if is_due(log, dirt):
                due.append(_DueLog(dirt.ratio, key, log))
        due.sort(key=lambda one: one.dirty_ratio, reverse=True)
        self._due = deque((one.key, one.log) for one in due)
        metrics.max_dirty_percent = int(100 * max_ratio)
        metrics.max_compaction_delay_secs = max_delay_ms // 1000

    def _synced_dirtiness(self, key: TopicPartition, log: PartitionLog, now_ms: int) -> Dirtiness | None:
        """Return the part of a log's dirty range that is already synced to disk, and start a flush for the rest.

        Only synced records may replace older records, because a crash could otherwise lose both the old and the new
        record of a key.
        """
        dirt = self._dirtiness(key, log, now_ms)
        if dirt is None or not is_due(log, dirt) or key in self.forced:
            return None
        if log.synced_offset >= dirt.upper_bound_offset:
            return dirt
        log.flush()
        dirt = self._dirtiness(key, log, now_ms, log.synced_offset)
        return dirt if dirt is not None and dirt.cleanable_bytes else None

    def _dirtiness(
        self, key: TopicPartition, log: PartitionLog, now_ms: int, end_offset: int = INT64_MAX
    ) -> Dirtiness | None:
        """Return a log's dirty range, or None if it has no dirty range or cannot be read.

        An unreadable log is marked as uncleanable.
        """
        if log.log_dir.failure is not None:
            return None
        try:
            return dirtiness(log, self.forced.get(key, self._offsets.get(key)), now_ms, end_offset=end_offset)
        except OSError as error:
            log.log_dir.fail(error)
        except Exception as error:
            self.give_up(key, log, error)
        return None

    # -- uncleanable logs --

    def give_up(self, key: TopicPartition, log: PartitionLog, error: Exception) -> None:
        """Mark a log as uncleanable until the next startup. Other logs are still cleaned."""
        _logger.warning("cannot compact %s-%d, skipping it until the broker restarts: %s", *key, error)
        self.uncleanable[key] = log
        self._count_uncleanable()

    def forget(self, key: TopicPartition) -> None:
        """Drop the state of a partition that is being deleted."""
        self.forced.pop(key, None)
        if self.uncleanable.pop(key, None) is not None:
            self._count_uncleanable()

    def _count_uncleanable(self) -> None:
        now_ms = self._log_dirs.runtime.kafka_clock.time_ms()
        counts: dict[str, int] = {}
        sizes: dict[str, int] = {}
        for key, log in self.uncleanable.items():
            path = log.log_dir.path
            counts[path] = counts.get(path, 0) + 1
            try:
                dirt = dirtiness(log, self._offsets.get(key), now_ms)
            except Exception:  # this may be the error for which the log was given up
                dirt = None
            sizes[path] = sizes.get(path, 0) + (dirt.cleanable_bytes if dirt is not None else 0)
        self._metrics.uncleanable_partitions_count = counts
        self._metrics.uncleanable_bytes = sizes


class CleanOffsets(dict["TopicPartition", int]):
    """The offset up to which each log is clean, as stored in `cleaner-offset-checkpoint`."""

    def __init__(self, log_dirs: LogDirs) -> None:
        super().__init__()
        self._log_dirs = log_dirs
        self._is_read = False

    def read(self) -> None:
        """Load the checkpoint files, unless they are loaded already.

        This happens on first use, not when the cleaner starts, because logs may be truncated or deleted before that.
        """
        if self._is_read:
            return
        self._is_read = True
        for directory in self._log_dirs.healthy:
            for key, offset in directory.read_checkpoint(checkpoint.CLEANER_OFFSET).items():
                log = self._log_dirs.logs.get(key)
                if log is not None and log.log_dir is directory:
                    self[key] = min(offset, log.log_end_offset)

    def of_directory(self, log_dir: LogDir) -> dict[TopicPartition, int]:
        """Return the entries for a directory's checkpoint file.

        An offset that is beyond its log's end offset is lowered first.
        """
        self.read()
        offsets = {}
        for key, offset in self.items():
            log = self._log_dirs.logs.get(key)
            if log is not None and log.log_dir is log_dir:
                offsets[key] = min(offset, log.log_end_offset)
        self.update(offsets)
        return offsets
