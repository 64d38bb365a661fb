"""Keeps the work of the next startup proportional to the live state, however long the node has run.

Once a second, the node looks for logs that have grown. It compacts the coordinators' topics early, writes a snapshot
of the metadata, and gives logs a resume point for crash recovery. A log is quiet if it has hardly grown since the last
check. Busy logs have higher thresholds, so that this work does not slow their writes. klamm/server/README.md has
an overview.
"""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING, Final

from klamm.coordinators.groups import GROUP_METADATA_TOPIC
from klamm.coordinators.transactions import TRANSACTION_STATE_TOPIC
from klamm.kproto.errors import KafkaError
from klamm.log.cleaner.log_cleaner import LogCleaner
from klamm.log.cleaner.plan import CleanerSettings
from klamm.log.partition.resume_point import write_resume_point
from klamm.log.producers.producer_snapshot import PRODUCER_BYTES_MAX
from klamm.runtime.steps import Work, in_parts

if TYPE_CHECKING:
    from klamm.log.dirs.log_dirs import LogDirs
    from klamm.log.partition.partition_log import PartitionLog

QUIET_GROWTH_BYTES: Final = 1 << 14
"""The most that a quiet log grows between two checks. Idle consumers commit far less."""
QUIET_BYTES: Final = 1 << 18
"""The new bytes after which a quiet log is compacted or gets a resume point. Startup reads them in milliseconds."""
BUSY_RESUME_BYTES: Final = 1 << 21
"""The new bytes after which a busy log with small batches gets a resume point."""
BUSY_COMPACTION_BYTES: Final = 1 << 24
"""The new bytes after which a busy log is compacted. They are worth starting the cleaner's child process."""
SMALL_BATCH_BYTES: Final = 2048
LARGE_BATCH_QUIET_CHECKS: Final = 30
"""How long a log with larger batches must be quiet before it gets a resume point.

Such a log is quick to recover but may have gigabytes to sync. After 30 s, Linux writes them to the disk anyway.
"""
_LOGS_PER_CHECK: Final = 8
"""The most logs that one check syncs, so that thousands of partitions do not keep the disk busy."""
_LOGS_PER_STEP: Final = 1000


class _Growth:
    """Follows the size of a log's active segment from check to check."""

    __slots__ = ("base_offset", "quiet_checks", "resume_position", "size")

    def __init__(self, base_offset: int) -> None:
        self.base_offset = base_offset
        self.size = 0
        self.quiet_checks = 0
        self.resume_position = 0

    def observe(self, size: int) -> None:
        if size - self.size > QUIET_GROWTH_BYTES:
            self.quiet_checks = 0
        else:
            self.quiet_checks += 1
        if size < self.resume_position:  # a truncation has removed the resume point
            self.resume_position = 0
        self.size = size

    @property
    def new_bytes(self) -> int:
        return self.size - self.resume_position


class RestartPreparation:
    """Compacts a node's coordinator logs early, and writes the resume points of all its logs."""

    def __init__(self, log_dirs: LogDirs) -> None:
        self._log_dirs = log_dirs
        self._growths: dict[tuple[str, bytes | None], _Growth] = {}
        """The logs with a large active segment, by directory and topic id."""

    def check(self) -> Work[None]:
        """Do the work that has become due, beginning with the logs that have grown most."""
        grown = yield from self._observe()
        grown.sort(key=lambda pair: pair[1].new_bytes, reverse=True)
        synced = 0
        for log, growth in grown:
            is_unchanged = (
                log.active_segment.base_offset == growth.base_offset and log.active_segment.size >= growth.size
            )
            if not is_unchanged or log.truncation.cuts or not self._is_served(log):
                continue
            try:
                if (yield from self._prepare(log, growth)):
                    synced += 1
            except OSError as error:
                if self._is_served(log):
                    log.log_dir.fail_unless_deleted(error, log.directory)
            except KafkaError:
                pass  # the log directory has reported it, and the next check retries after a transient error
            if synced == _LOGS_PER_CHECK:
                return
            yield None

    def _observe(self) -> Work[list[tuple[PartitionLog, _Growth]]]:
        logs = list(self._log_dirs.logs.values())
        if self._log_dirs.metadata_log is not None:
            logs.append(self._log_dirs.metadata_log)
        previous = self._growths
        self._growths = {}
        grown = []
        for part in in_parts(logs, _LOGS_PER_STEP):
            for log in part:
                segment = log.active_segment
                if segment.size < QUIET_BYTES:
                    continue
                growth = previous.get((log.directory, log.topic_id))
                if growth is None or growth.base_offset != segment.base_offset:
                    growth = _Growth(segment.base_offset)
                growth.observe(segment.size)
                self._growths[log.directory, log.topic_id] = growth
                grown.append((log, growth))
            yield None
        return grown

    def _prepare(self, log: PartitionLog, growth: _Growth) -> Work[bool]:
        """Roll the log for the cleaner, or write a resume point. Return False if neither is due."""
        cleaner = self._log_dirs.cleaner
        if isinstance(cleaner, LogCleaner) and cleaner.has_threads and _needs_compaction(log, growth):
            log.roll()
            yield log.flush()
            # Waking the cleaner affects all topics, so it must not cut short a backoff that the user has raised.
            if cleaner.settings.backoff_ms <= CleanerSettings().backoff_ms:
                cleaner.wake()
            return True
        if _needs_resume_point(log, growth):
            position = log.active_segment.size
            yield from write_resume_point(log, partial(self._is_served, log))
            growth.resume_position = position
            return True
        return False

    def _is_served(self, log: PartitionLog) -> bool:
        is_current = log is self._log_dirs.metadata_log or log is self._log_dirs.get(log.topic, log.partition)
        return is_current and not log.is_offline


def _needs_compaction(log: PartitionLog, growth: _Growth) -> bool:
    if log.topic not in (GROUP_METADATA_TOPIC, TRANSACTION_STATE_TOPIC) or not log.config.is_compact:
        return False
    # A pass rewrites all sealed segments. Waiting until the log has doubled keeps the total work linear, also if the
    # live state is large, or if an open transaction keeps the cleaner from making progress.
    has_doubled = growth.size > log.size_bytes - log.active_segment.size
    return has_doubled and (growth.quiet_checks > 0 or growth.size >= BUSY_COMPACTION_BYTES)


def _needs_resume_point(log: PartitionLog, growth: _Growth) -> bool:
    # With very many producers, the snapshot would be larger than the batches that it saves reading.
    snapshot_bytes = len(log.producers.producers) * PRODUCER_BYTES_MAX
    if growth.new_bytes < max(QUIET_BYTES, snapshot_bytes):
        return False
    if growth.quiet_checks >= LARGE_BATCH_QUIET_CHECKS:
        return True
    if not growth.quiet_checks and growth.new_bytes < BUSY_RESUME_BYTES:
        return False
    return _has_small_batches(log)


def _has_small_batches(log: PartitionLog) -> bool:
    """Judge the batch size by the offset index, whose entries are at most an interval plus one batch apart."""
    segment = log.active_segment
    spacing_bytes = segment.size // (len(segment.offset_index) + 1)
    return spacing_bytes <= segment.index_interval_bytes + SMALL_BATCH_BYTES
