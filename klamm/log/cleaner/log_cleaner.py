"""The log cleaner: schedules compaction passes on the cleaner threads, and swaps in the cleaned segments.

All decisions are made on the event loop. Each round chooses the dirtiest log, whose pass then runs step by step on a
cleaner thread. The event loop replaces old segments with their cleaned segment, unless the log or its settings have
changed since the pass was planned. If a partition is deleted, truncated or taken offline, that operation does not wait
for the running pass. The pass is aborted instead.

An in-memory broker runs the steps on the event loop. So steps are short, and a throttled pass waits on a timer.
"""

from __future__ import annotations

import logging
import weakref
from collections.abc import Callable, Generator, Iterator
from functools import partial
from typing import TYPE_CHECKING, Final

from klamm.kproto.errors import KafkaError
from klamm.log.cleaner import metrics as cleaner_metrics
from klamm.log.cleaner.candidates import Candidates, CleanOffsets
from klamm.log.cleaner.metrics import CleanerMetrics
from klamm.log.cleaner.plan import ChildEnded, CleanerSettings, Dirtiness, check_map_size, pass_settings, prepare_plan
from klamm.log.cleaner.throttle import CHECK_INTERVAL_MS, Throttle
from klamm.log.disk import checkpoint
from klamm.log.disk.disk import is_busy
from klamm.log.disk.log_dir import RETRY_MS
from klamm.log.disk.sync_group import sync_together
from klamm.log.log_config import INT64_MAX
from klamm.log.partition import swap
from klamm.runtime.io_thread import InlineIo
from klamm.runtime.steps import Lane
from klamm.system.descriptors import importing

if TYPE_CHECKING:
    from klamm.kproto.request import TopicPartition
    from klamm.log.cleaner.child import ChildPass, CleanerChild
    from klamm.log.cleaner.cleaning import CleanedGroup, CleaningPass
    from klamm.log.cleaner.offset_map import OffsetMap
    from klamm.log.cleaner.plan import CleaningPlan
    from klamm.log.dirs.log_dirs import LogDirs
    from klamm.log.disk.log_dir import LogDir
    from klamm.log.partition.partition_log import PartitionLog
    from klamm.log.segment.segment import LogSegment
    from klamm.runtime.clock import Timer
    from klamm.runtime.io_thread import IoThread

_logger = logging.getLogger(__name__)

CHILD_FROM_BYTES: Final = 2 << 20
"""The minimum total size of the segments for which a pass runs in a child process.

Smaller passes run on the cleaner thread, because starting a child process would take longer than the pass.
"""
STEP_BYTES: Final = 1 << 16
"""The amount of I/O after which a pass in this process returns to the event loop."""
_SWAP_ATTEMPTS: Final = 20
"""The maximum number of attempts to swap in a cleaned segment.

An attempt fails if another program has one of the files open.

After the last attempt, the pass is aborted, and a later pass redoes the work.
"""


class CleaningAborted(Exception):
    """A pass was aborted because its log has changed or the cleaner is stopping."""


class CleanerWorker:
    """One cleaner thread."""

    def __init__(self, thread: IoThread, lane: Lane) -> None:
        self.thread = thread
        self.lane = lane
        """Runs the worker's tasks on the event loop."""
        self.child: CleanerChild | None = None
        self.map: OffsetMap | None = None
        """The offset map, created for the worker's first pass."""
        self.cleaning: RunningPass | None = None
        self.timer: Timer | None = None
        """Fires when the worker's backoff ends."""
        self.is_stopped = False
        self.is_woken = False
        """Whether `wake` has asked for another scan of the logs before the next backoff."""
        self.has_caught_up = False
        """Whether a scan since the last `wake` has found nothing to do."""

    def stop(self) -> None:
        """Abort the running pass, and start no other."""
        self.is_stopped = True
        self.lane.close()
        if self.timer is not None:
            self.timer.cancel()
        if self.cleaning is not None:
            self.cleaning.is_aborted = True

    def close(self) -> None:
        """Join the thread and kill the child process."""
        self.thread.close()
        if self.child is not None:
            self.child.close()


class RunningPass:
    """A running pass over a log."""

    def __init__(self, key: TopicPartition, log: PartitionLog, dirt: Dirtiness, segments: list[LogSegment]) -> None:
        self.key = key
        self.log = log
        self.dirt = dirt
        self.segments = {segment.base_offset: (segment, segment.size) for segment in segments}
        """The segments that are not replaced yet, with their sizes at the start of the pass."""
        self.run: CleaningPass | ChildPass
        self.steps: Generator[CleanedGroup | None, None, None] = _no_groups()
        self.group: CleanedGroup | None = None
        """The cleaned segment that the last step has finished, if any."""
        self.step_bytes = 0
        """The bytes that the last step has read and written."""
        self.pause: Timer | None = None
        """The timer for the next step, while the pass is between two steps."""
        self.is_finished = False
        self.is_aborted = False
        self._settings = pass_settings(log.config)

    @property
    def has_old_settings(self) -> bool:
        """Whether the topic's settings have changed, so that the pass might remove records that must now be kept."""
        return pass_settings(self.log.config) != self._settings

    @property
    def must_stop(self) -> bool:
        return self.is_aborted or self.has_old_settings

    def step(self) -> None:
        """Clean until a segment group is finished or STEP_BYTES are spent. This runs on the cleaner thread.

        After the last group, the log's directory is synced. Without that sync, a crash could undo the renames of
        segments that the cleaner checkpoint already declares clean.
        """
        self.step_bytes = 0
        for group in self.steps:
            self.group = group
            if group is not None or self.step_bytes >= STEP_BYTES:
                return
        self.log.log_dir.disk.fsync_directory(self.log.directory)
        self.is_finished = True

    def is_as_planned(self) -> bool:
        """Return whether the segments that the pass has yet to replace are still in the log, with unchanged sizes.

        The result is also False while the log is being truncated, because the truncation may be reading these segments.
        """
        log = self.log
        if log.truncation.cuts:
            return False
        current = {segment.base_offset: segment for segment in log.segments}
        return all(
            current.get(base_offset) is segment and segment.size == size and segment is not log.active_segment
            for base_offset, (segment, size) in self.segments.items()
        )


def _no_groups() -> Generator[CleanedGroup, None, None]:
    yield from ()


class LogCleaner:
    """A node's log cleaner. Call `start` after the logs are loaded, and `close` before they are closed."""

    def __init__(
        self,
        log_dirs: LogDirs,
        settings: CleanerSettings,
        new_thread: Callable[[str], IoThread],
        new_child: Callable[[], CleanerChild] | None = None,
    ) -> None:
        """Create the cleaner without starting its threads.

        - `new_thread(name)` creates a cleaner thread.
        - `new_child()` creates a child process for large passes. A child process works only with the real disk.
        """
        self._log_dirs = log_dirs
        self._clock, self._kafka_clock = log_dirs.runtime.clock, log_dirs.runtime.kafka_clock
        self.settings = settings
        self._new_thread = new_thread
        self._new_child = new_child
        self.has_lagging_replica: Callable[[PartitionLog], bool] = lambda _: False
        """Returns whether a replica of the log is out of sync, and so may not have its tombstones yet."""
        self._throttle = Throttle(settings.io_bytes_per_second_max, self._clock.monotonic_ms)
        self._workers: list[CleanerWorker] = []
        self._is_running = False
        self.offsets = CleanOffsets(log_dirs)
        self.in_progress: dict[TopicPartition, PartitionLog] = {}
        self._swept_ms = -INT64_MAX
        self.metrics = CleanerMetrics()
        self._candidates = Candidates(log_dirs, self.offsets, self.in_progress, self.metrics)
        self.uncleanable = self._candidates.uncleanable
        for directory in log_dirs.directories:
            directory.checkpoints.cleaned = partial(self.offsets_of, directory)

    # -- starting and stopping --

    def start(self) -> None:
        """Start the cleaner threads."""
        self.offsets.read()
        self._is_running = True
        self._start_workers()

    def _start_workers(self) -> None:
        if not self.settings.is_enabled:
            return
        try:
            check_map_size(self.settings.map_bytes, self.settings.load_factor)
        except ValueError as error:
            _logger.error("logs are not compacted until this setting changes: %s", error)
            self.metrics.dead_thread_count = self.settings.threads
            return
        for n in range(self.settings.threads):
            worker = CleanerWorker(self._new_thread(f"klamm-cleaner-{n}"), Lane(self._log_dirs.runtime.steps))
            self._workers.append(worker)
            self._rest(worker, 0)

    def reconfigure(self, settings: CleanerSettings) -> None:
        """Apply new settings. As in Kafka, this aborts all passes and replaces all threads, including failed ones."""
        if settings == self.settings:
            return
        self.settings = settings
        if self._is_running:
            self._stop_workers()
            self.metrics.dead_thread_count = 0
            self._start_workers()
        self._throttle = Throttle(settings.io_bytes_per_second_max, self._clock.monotonic_ms)

    def close(self) -> None:
        """Abort running passes and stop the threads."""
        self._is_running = False
        self._stop_workers()

    def _stop_workers(self) -> None:
        workers, self._workers = self._workers, []
        for worker in workers:
            worker.stop()
        for worker in workers:
            worker.close()
            cleaning = worker.cleaning
            if cleaning is not None and cleaning.pause is not None:
                # Remove its unfinished files now, while the node still owns the directory.
                cleaning.pause.cancel()
                self._advance(worker, cleaning)

    # -- log changes --

    def does_retention_of(self, log: PartitionLog) -> bool:
        """Return whether retention is applied to `log` by the cleaner instead of by `LogDirs`.

        The cleaner applies it if the log is compacted or is being cleaned.
        """
        return log.config.is_compact or (log.topic, log.partition) in self.in_progress

    def forget(self, key: TopicPartition) -> None:
        """Drop the cleaner's state for a partition that is being deleted, so that a new partition with the same name
        does not inherit that state.
        """
        self._abort(key)
        self._candidates.forget(key)
        self.offsets.read()
        log = self._log_dirs.logs.get(key)
        if self.offsets.pop(key, None) is not None and log is not None and log.log_dir.failure is None:
            log.log_dir.checkpoints.write((checkpoint.CLEANER_OFFSET,))

    def offsets_of(self, log_dir: LogDir) -> dict[TopicPartition, int]:
        """Return the entries for a directory's cleaner checkpoint file.

        This also aborts the passes over logs in that directory that have been truncated.
        """
        for worker in self._workers:
            cleaning = worker.cleaning
            if cleaning is not None and cleaning.log.log_dir is log_dir and not self._is_valid(cleaning):
                cleaning.is_aborted = True
        return self.offsets.of_directory(log_dir)

    def log_was_cut(self, log_dir: LogDir) -> None:
        """Lower the cleaner checkpoint after logs in `log_dir` were truncated. Raises OSError."""
        self.offsets.read()
        before = self.offsets.copy()
        self.offsets_of(log_dir)
        if self.offsets != before:
            log_dir.checkpoints.write_now((checkpoint.CLEANER_OFFSET,))

    def _abort(self, key: TopicPartition) -> None:
        for worker in self._workers:
            if worker.cleaning is not None and worker.cleaning.key == key:
                worker.cleaning.is_aborted = True

    # -- controls --

    @property
    def has_threads(self) -> bool:
        return any(not worker.is_stopped for worker in self._workers)

    def wake(self) -> None:
        """Scan all logs now, without waiting for the backoff."""
        for worker in self._workers:
            worker.is_woken, worker.has_caught_up = True, False
            if worker.timer is not None and not worker.is_stopped:
                worker.timer.cancel()
                self._rest(worker, 0)

    @property
    def has_caught_up(self) -> bool:
        """Whether the cleaner has finished all passes that were due when `wake` was last called."""
        return all(worker.has_caught_up or worker.is_stopped for worker in self._workers)

    def force(self, key: TopicPartition) -> None:
        """Force a pass over all segments of a log except for the active segment, regardless of the log's
        dirty ratio.
        """
        if key not in self._candidates.forced:
            self._abort(key)
            self._candidates.forced[key] = 0
        self.wake()

    def is_forced(self, key: TopicPartition) -> bool:
        """Return whether a forced pass over the log is still pending or running."""
        return key in self._candidates.forced

    # -- rounds --

    def _rest(self, worker: CleanerWorker, delay_ms: float) -> None:
        worker.timer = self._kafka_clock.call_later(0 if worker.is_woken else delay_ms, lambda: self._round(worker))

    def _round(self, worker: CleanerWorker) -> None:
        """Start a pass over the dirtiest log, or wait for `log.cleaner.backoff.ms` if no log is due."""
        worker.timer = None
        if worker.is_woken:
            worker.is_woken, self._swept_ms = False, -INT64_MAX
            self._candidates.check_again()
        worker.lane.do(self._guarded(worker, self._look(worker)))

    def _guarded(self, worker: CleanerWorker, work: Iterator[None]) -> Iterator[None]:
        try:
            yield from work
        except Exception:
            _logger.exception("a log cleaner thread has failed; changing a log.cleaner setting starts a new one")
            self.metrics.dead_thread_count += 1
            worker.is_stopped = True

    def _look(self, worker: CleanerWorker) -> Iterator[None]:
        dirtiest = yield from self._candidates.dirtiest(self._kafka_clock.time_ms(), self.settings.backoff_ms)
        if dirtiest is not None:
            self._begin(worker, *dirtiest)
            return
        yield from self._delete_old_segments()
        if worker.child is not None:
            worker.child.close()
        worker.has_caught_up = not worker.is_woken
        self._rest(worker, self.settings.backoff_ms)

    def _delete_old_segments(self) -> Iterator[None]:
        """Apply retention to compacted logs.

        Segments below the log start offset are deleted. If the cleanup policy is `compact,delete`, segments are also
        deleted by age and size.
        """
        now_ms = self._kafka_clock.time_ms()
        if 0 <= now_ms - self._swept_ms < self.settings.backoff_ms:
            return
        self._swept_ms = now_ms
        for key, log in list(self._log_dirs.logs.items()):
            has_more = True
            while has_more and log.log_dir.failure is None and self._candidates.is_cleanable(key, log):
                has_more = self._apply_retention(log, now_ms)
                yield

    @staticmethod
    def _apply_retention(log: PartitionLog, now_ms: int) -> bool:
        """Delete some old segments of a log. Return whether any were deleted, in which case there may be more."""
        try:
            return log.delete_old_segments(now_ms) > 0
        except KafkaError as error:
            _logger.warning("%s-%d: %s", log.topic, log.partition, error.message)
            return False

    # -- a pass --

    def _begin(self, worker: CleanerWorker, key: TopicPartition, log: PartitionLog, dirt: Dirtiness) -> None:
        segments = [segment for segment in log.segments if segment.base_offset < dirt.upper_bound_offset]
        cleaning = worker.cleaning = RunningPass(key, log, dirt, segments)
        self.in_progress[key] = log
        for segment in segments:
            if (writes := segment.index_writes()) is not None:
                # A later write would hit the files of the cleaned segment.
                log.jobs.submit_once(partial(sync_together, log.log_dir.disk, writes))

        running = weakref.proxy(cleaning)  # it holds the run, which holds `spend`

        def spend(size: int) -> None:
            running.step_bytes += size
            if running.must_stop:
                raise CleaningAborted

        try:
            make = prepare_plan(log, dirt, self._kafka_clock.time_ms(), keeps_tombstones=self.has_lagging_replica(log))
        except Exception as error:
            self._ended(worker, cleaning, error)
            return
        cleaning.steps = self._steps(worker, cleaning, make, spend)
        log.jobs.finished().then(lambda _: self._store_recovery_point(worker, cleaning))

    def _store_recovery_point(self, worker: CleanerWorker, cleaning: RunningPass) -> None:
        """Checkpoint the recovery point, then start the pass.

        Recovery takes a gap above the stored recovery point for lost records, so the pass must not leave one there.
        """
        if cleaning.must_stop:
            self._ended(worker, cleaning, CleaningAborted())
        else:
            written = cleaning.log.log_dir.checkpoints.write((checkpoint.RECOVERY_POINT,))
            written.then(lambda _: self._advance(worker, cleaning))

    def _steps(
        self,
        worker: CleanerWorker,
        cleaning: RunningPass,
        make: Callable[[], CleaningPlan],
        spend: Callable[[int], None],
    ) -> Generator[CleanedGroup | None, None, None]:
        """Run the pass in this process or in a child process. Runs on the cleaner thread."""
        planned, now_ms = make(), self._clock.monotonic_ms
        swap.remove_cleaned(cleaning.log.log_dir.disk, planned.directory)  # leftovers that were in use earlier
        if self._new_child is not None and sum(segment.size for segment in planned.segments) >= CHILD_FROM_BYTES:
            worker.child = worker.child or self._new_child()
            cleaning.run = worker.child.run(planned, self.settings, spend, now_ms)
            yield from cleaning.run.groups()
        else:
            with importing():
                from klamm.log.cleaner.cleaning import CleaningPass
                from klamm.log.cleaner.offset_map import OffsetMap

            if worker.map is None:
                worker.map = OffsetMap(self.settings.map_bytes, self.settings.load_factor)
            disk = cleaning.log.log_dir.disk
            chunk_bytes = min(self.settings.chunk_bytes, STEP_BYTES)
            cleaning.run = CleaningPass(
                disk, planned, worker.map, chunk_bytes=chunk_bytes, checkpoint=spend, now_ms=now_ms
            )
            yield from cleaning.run.steps()

    def _advance(self, worker: CleanerWorker, cleaning: RunningPass) -> None:
        cleaning.pause = None
        if cleaning.must_stop or not self._is_current(cleaning):
            self._ended(worker, cleaning, CleaningAborted())
        elif self._throttle.delay_ms:
            self._pause(worker, cleaning)
        else:
            worker.thread.submit(cleaning.step, lambda error: self._stepped(worker, cleaning, error))

    def _pause(self, worker: CleanerWorker, cleaning: RunningPass) -> None:
        # A low rate can delay a pass for hours. It must notice sooner that it was aborted.
        delay_ms = min(self._throttle.delay_ms, CHECK_INTERVAL_MS)
        cleaning.pause = self._clock.call_later(delay_ms, lambda: self._advance(worker, cleaning))

    def _stepped(self, worker: CleanerWorker, cleaning: RunningPass, error: Exception | None) -> None:
        self._throttle.spend(cleaning.step_bytes)
        if error is not None or cleaning.is_finished:
            self._ended(worker, cleaning, error)
        elif cleaning.group is None:
            self._pause(worker, cleaning)
        else:
            self._swap(worker, cleaning, _SWAP_ATTEMPTS)

    def _swap(self, worker: CleanerWorker, cleaning: RunningPass, attempts: int) -> None:
        # The flusher must finish its writes to the old segments before they are renamed.
        cleaning.log.jobs.submit(_no_work, lambda _: self._put_in_place(worker, cleaning, attempts))

    def _swap_again(self, worker: CleanerWorker, cleaning: RunningPass, attempts: int) -> None:
        if worker.is_stopped:  # the node may have released its directories
            self._ended(worker, cleaning, CleaningAborted())
        else:
            self._swap(worker, cleaning, attempts)

    def _put_in_place(self, worker: CleanerWorker, cleaning: RunningPass, attempts: int) -> None:
        """Replace the original segments with the cleaned one, unless they have changed."""
        group, log = cleaning.group, cleaning.log
        assert group is not None
        if cleaning.must_stop or not self._is_valid(cleaning):
            self._on_thread(worker, partial(swap.remove_cleaned, log.log_dir.disk, log.directory))
            self._ended(worker, cleaning, CleaningAborted())
            return
        replaced = [cleaning.segments[planned.base_offset] for planned in group.replaced]
        old = [segment for segment, _size in replaced]
        try:
            deleted = swap.swap_in(log, group.base_offset, group.size, group.suffixes, old)
        except OSError as error:
            if is_busy(error) and attempts > 1:
                self._clock.call_later(RETRY_MS, lambda: self._swap_again(worker, cleaning, attempts - 1))
            else:
                self._ended(worker, cleaning, error)
            return
        for segment in old:
            del cleaning.segments[segment.base_offset]
        log.log_dir.delete_later(deleted, log.config.file_delete_delay_ms)
        self._pause(worker, cleaning)

    def _is_current(self, cleaning: RunningPass) -> bool:
        log = cleaning.log
        return self._log_dirs.logs.get(cleaning.key) is log and log.log_dir.failure is None

    def _is_valid(self, cleaning: RunningPass) -> bool:
        """Return whether the log is still on this node, is not moving, and is as its pass was planned."""
        is_moving = cleaning.key in self._log_dirs.futures
        return self._is_current(cleaning) and not is_moving and cleaning.is_as_planned()

    def _on_thread(self, worker: CleanerWorker, work: Callable[[], object]) -> None:
        """Run `work` on the worker's thread, or inline if the worker has stopped. Errors are ignored."""
        (InlineIo() if worker.is_stopped else worker.thread).submit(work, _nothing)

    def _ended(self, worker: CleanerWorker, cleaning: RunningPass, error: Exception | None) -> None:
        worker.cleaning = None
        key, log = cleaning.key, cleaning.log
        del self.in_progress[key]
        # Closing the generator clears the map and frees the child for the next pass, so do it explicitly.
        self._on_thread(worker, cleaning.steps.close)
        if isinstance(error, ChildEnded):
            _logger.warning("%s; a thread compacts logs from now on", error)
            self._new_child = None
            error = CleaningAborted()
        # Ignore the result, including errors, if the log has changed during the pass.
        if not cleaning.is_aborted and self._is_valid(cleaning):
            if error is None:
                self._succeeded(cleaning)
            elif isinstance(error, OSError):
                log.log_dir.fail(error)
            elif not isinstance(error, CleaningAborted):
                self._candidates.give_up(key, log, error)
        if not worker.is_stopped:
            if log.config.is_compact and self._is_current(cleaning):
                self._apply_retention(log, self._kafka_clock.time_ms())
            needs_backoff = error is not None and not cleaning.has_old_settings
            delay_ms = self.settings.backoff_ms if needs_backoff else 0
            worker.lane.do(self._guarded(worker, self._after_pass(worker, delay_ms)))

    def _after_pass(self, worker: CleanerWorker, delay_ms: float) -> Iterator[None]:
        yield from self._delete_old_segments()
        self._rest(worker, delay_ms)

    def _succeeded(self, cleaning: RunningPass) -> None:
        key, log, run = cleaning.key, cleaning.log, cleaning.run
        self.offsets[key] = run.end_offset
        if self._candidates.forced.pop(key, None) is not None and run.end_offset < cleaning.dirt.upper_bound_offset:
            self._candidates.forced[key] = run.end_offset  # the map was full
        self.metrics.ran(run.stats)
        name = f"{log.topic}-{log.partition}"
        first = cleaning.dirt.first_dirty_offset
        _logger.info("%s", cleaner_metrics.describe(name, first, run.end_offset, len(log.segments), run.stats))
        log.log_dir.checkpoints.write((checkpoint.CLEANER_OFFSET,))


def _no_work() -> None:
    pass


def _nothing(_: Exception | None) -> None:
    pass
