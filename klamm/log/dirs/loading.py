"""Loads the partitions of all log directories at startup, in parallel and with progress reports.

The loader threads touch only files and their own results. `LogDirs` then takes over the results on the event loop.
"""

from __future__ import annotations

import logging
import threading
from collections import deque
from collections.abc import Callable, Collection, Sequence
from functools import partial
from typing import TYPE_CHECKING, Final

from klamm.log.dirs.leftovers import PartitionName, topic_id_of
from klamm.log.disk import checkpoint
from klamm.log.partition import recovery
from klamm.runtime.reply import Reply
from klamm.system.collector import collector_paused

if TYPE_CHECKING:
    from klamm.kproto.request import TopicPartition
    from klamm.log.dirs.scan import AssignedDirectory, DirectoryPlan
    from klamm.log.disk.log_dir import LogDir
    from klamm.log.log_config import LogConfig
    from klamm.log.partition.partition_log import PartitionLog
    from klamm.runtime.clock import Clock
    from klamm.runtime.io_thread import IoThread
    from klamm.runtime.steps import Work

_logger = logging.getLogger(__name__)

_REPORT_INTERVAL_MS: Final = 5000

Progress = Callable[[int, int], None]


class LogLoader:
    """Opens the logs of some directories. Call `run` once; the results are in the attributes."""

    def __init__(
        self,
        plans: Sequence[DirectoryPlan],
        config_of: Callable[[str], LogConfig],
        assigned_directory: AssignedDirectory | None,
        clock: Clock,
        *,
        moved: Collection[TopicPartition],
        threads_per_directory: int,
        progress: Progress | None,
    ) -> None:
        self.logs: list[PartitionLog] = []
        self.futures: list[PartitionLog] = []
        """The future logs of unfinished moves between directories."""
        self.failures: list[tuple[LogDir, OSError]] = []
        self.strays: list[tuple[LogDir, str, PartitionName]] = []
        self.start_error: Exception | None = None
        """An error that makes startup fail."""
        self.plans = plans
        self.moved = moved
        """See `DirectoryScan.moved`."""
        self._config_of = config_of
        self._assigned_directory = assigned_directory
        self._clock = clock
        # Loading clean logs is CPU work, which threads do not speed up. Recovery reads and checks files.
        self._threads = [min(len(plan.names), 1 if plan.is_clean else threads_per_directory) for plan in plans]
        self._progress = progress
        self._total = sum(len(plan.names) for plan in plans)
        self._done = 0
        self._lock = threading.Lock()
        self._is_stopped = False
        self._began_ms = self._reported_ms = clock.monotonic_ms()

    def assigned_directory_of(self, log: PartitionLog) -> bytes | None:
        """Return the id of the log directory that the metadata assigns to this replica, or None."""
        return (
            None
            if self._assigned_directory is None
            else self._assigned_directory(log.topic, log.partition, log.topic_id)
        )

    def stop(self) -> None:
        """Stop after the logs that are currently loading."""
        self._is_stopped = True

    @property
    def threads(self) -> int:
        """How many threads `run` can use."""
        return max(sum(self._threads), 1)

    def run(self, io: IoThread) -> Work[None]:
        """Open all logs on the threads of `io`. If a log cannot be opened, its error is stored instead of raised."""
        with collector_paused():
            ends: list[Reply[None]] = []
            for plan, threads in zip(self.plans, self._threads, strict=True):
                waiting, path = deque(plan.names), plan.directory.path
                if waiting and not plan.is_clean:
                    _logger.info("recovering %d logs in %s after an unclean shutdown", len(waiting), path)
                for _ in range(threads):
                    end: Reply[None] = Reply()
                    ends.append(end)
                    io.submit(partial(self._work, plan, waiting), end.resolve, lane=end)
            for end in ends:
                if not end.is_resolved:
                    yield end
                end.result()
        if self._total:
            took_ms = self._clock.monotonic_ms() - self._began_ms
            _logger.info("loaded %d logs in %.0f ms", len(self.logs), took_ms)

    def _work(self, plan: DirectoryPlan, waiting: deque[tuple[str, PartitionName]]) -> None:
        while waiting and not self._is_stopped:
            try:
                name, parsed = waiting.popleft()
            except IndexError:
                return  # another thread has taken the last one
            try:
                self._load(plan, name, parsed)
            except OSError as error:
                with self._lock:
                    self.failures.append((plan.directory, error))
                return
            except Exception as error:
                self.start_error = self.start_error or error
                self._is_stopped = True
                return
            self._report()

    def _load(self, plan: DirectoryPlan, name: str, parsed: PartitionName) -> None:
        directory, key = plan.directory, (parsed.topic, parsed.partition)
        path = f"{directory.path}/{name}"
        topic_id = None if self._assigned_directory is None else topic_id_of(directory.disk, path)
        if self._assigned_directory is not None and self._assigned_directory(*key, topic_id) is None:
            with self._lock:
                self.strays.append((directory, name, parsed))
            return
        is_checked = key not in plan.unchecked
        was_closed = plan.is_clean and not _was_put_back(plan, key)
        if plan.is_clean and not was_closed and is_checked:
            _logger.info("recovering %s, because the last clean shutdown has not seen it", path)
        log = recovery.open_log(
            directory,
            path,
            *key,
            self._config_of(parsed.topic),
            stored_topic_id=topic_id,
            is_clean=was_closed and is_checked,
            recovery_point=plan.recovery_points.get(key, 0) if is_checked else 0,
            log_start_offset=plan.log_starts.get(key, 0) if is_checked else 0,
            high_watermark=plan.high_watermarks.get(key, 0),
            cleaned_offset=plan.cleaned.get(key, 0),
        )
        if (committed := plan.high_watermarks.get(key, 0)) > log.log_end_offset:
            message = "%s ends at offset %d, below its high watermark %d, as after a power failure or a deleted file"
            _logger.warning(message, path, log.log_end_offset, committed)
        is_changed = plan.is_clean and log.log_end_offset != plan.recovery_points.get(key)
        if is_changed or key not in plan.high_watermarks:  # the checkpoints describe another log, or none
            log.note_restored()
        (self.futures if parsed.suffix else self.logs).append(log)

    def _report(self) -> None:
        with self._lock:
            self._done += 1
            done = self._done
            if self._progress is not None:
                self._progress(done, self._total)
            now_ms = self._clock.monotonic_ms()
            if now_ms - self._reported_ms >= _REPORT_INTERVAL_MS and done < self._total:
                self._reported_ms = now_ms
                _logger.info("loaded %d of %d logs", done, self._total)


def _was_put_back(plan: DirectoryPlan, key: TopicPartition) -> bool:
    """Return whether a partition was missing at the last clean shutdown, so that its files may come from a crash.

    A lost checkpoint file is no evidence of that. Recovering every log for it would cut each at its first damage.
    """
    directory = plan.directory
    path = f"{directory.path}/{checkpoint.RECOVERY_POINT}"
    return key not in plan.recovery_points and checkpoint.is_complete(directory.disk, path)
