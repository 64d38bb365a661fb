"""Runs a log's background I/O (syncs and small file writes) on the flusher of its log directory."""

from __future__ import annotations

from typing import TYPE_CHECKING

from klamm.log.disk.disk import is_busy
from klamm.log.disk.log_dir import TryLater
from klamm.runtime.reply import Reply

if TYPE_CHECKING:
    from collections.abc import Callable

    from klamm.log.disk.log_dir import LogDir


class LogJobs:
    """The job queue of one log. Jobs run one at a time, in submission order.

    A job that fails because a file is in use is retried after a pause, and later jobs wait behind it.
    """

    __slots__ = ("_directory", "_is_abandoned", "_log_dir", "retries", "running", "waiting")

    def __init__(self, log_dir: LogDir, directory: str) -> None:
        self._log_dir = log_dir
        self._directory = directory
        self.running = 0
        """The number of jobs that have not finished."""
        self.retries = 0
        """The total number of retries."""
        self.waiting: list[tuple[Callable[[], object], Callable[[Exception | None], None]]] | None = None
        """The jobs queued during a retry pause, or None if there is no pause."""
        self._is_abandoned = False

    def submit(self, work: Callable[[], object], done: Callable[[Exception | None], None]) -> None:
        """Run `work` on the flusher, then `done(error or None)` on the event loop."""
        self.running += 1

        def finished(error: Exception | None) -> None:
            self.running -= 1
            done(error)

        self._queue(work, finished)

    def _queue(self, work: Callable[[], object], done: Callable[[Exception | None], None]) -> None:
        if self.waiting is None:
            self._log_dir.flusher.submit(work, done, self)
        else:
            self.waiting.append((work, done))

    def retry(self, work: Callable[[], object], done: Callable[[Exception | None], None], error: Exception) -> None:
        """Resubmit a job after a transient error. If a file was in use, pause the queue first."""
        self.retries += 1
        if is_busy(error) and self.waiting is None:
            self.waiting = []
            self._log_dir.try_later(self.resume)
        self.submit(work, done)

    def resume(self) -> None:
        """End the retry pause now."""
        waiting, self.waiting = self.waiting, None
        for work, done in waiting or ():
            self._queue(work, done)

    def abandon(self) -> None:
        """Stop retrying, because the log is no longer used. Each queued job gets one last attempt."""
        self._is_abandoned = True
        self.resume()

    def submit_until_done(
        self,
        work: Callable[[], object],
        succeeded: Callable[[], object] | None = None,
        is_needed: Callable[[], bool] = lambda: True,
    ) -> None:
        """Run `work`, and retry it after a transient error as long as `is_needed()` returns True and the disk is
        healthy.

        An error that is not transient takes the log directory offline, unless the partition has been deleted.
        """

        self.submit(work, _Retried(self, work, succeeded, is_needed).done)

    def submit_once(self, work: Callable[[], object]) -> Reply[None]:
        """Run `work` without retries. A disk failure takes the log directory offline before a later job can succeed."""
        reply: Reply[None] = Reply()

        def done(error: Exception | None) -> None:
            if isinstance(error, OSError):
                error = self._log_dir.fail_unless_deleted(error, self._directory)
            reply.resolve(error)

        self.submit(work, done)
        return reply

    def may_retry(self, error: OSError) -> bool:
        """Return whether a job should be retried after `error`.

        If the error is a disk failure, this also takes the log directory offline.
        """
        return self.is_retriable(self._log_dir.fail_unless_deleted(error, self._directory))

    def is_retriable(self, failure: Exception | None) -> bool:
        """Return whether a job should be retried, given the result of `LogDir.fail_unless_deleted` for its error."""
        return isinstance(failure, TryLater) and self._log_dir.failure is None and not self._is_abandoned

    def drain(self) -> None:
        """Wait for all jobs of this log."""
        while self.running:
            self.drain_once()

    def drain_once(self) -> None:
        """Wait for the jobs that have been submitted so far.

        Jobs that those jobs submit may still be pending afterwards.
        """
        self.resume()
        self._log_dir.flusher.drain_lane(self)

    def finished(self) -> Reply[None]:
        """Return a reply that resolves when the jobs submitted so far have finished."""
        reply: Reply[None] = Reply()
        self._queue(_nothing, reply.resolve)
        return reply


class _Retried:
    """A job that `submit_until_done` retries until it succeeds.

    This is a class because a closure that resubmits itself would form a reference cycle.
    """

    __slots__ = ("_is_needed", "_jobs", "_succeeded", "_work")

    def __init__(
        self,
        jobs: LogJobs,
        work: Callable[[], object],
        succeeded: Callable[[], object] | None,
        is_needed: Callable[[], bool],
    ) -> None:
        self._jobs = jobs
        self._work = work
        self._succeeded = succeeded
        self._is_needed = is_needed

    def done(self, error: Exception | None) -> None:
        if isinstance(error, OSError):
            if self._jobs.may_retry(error) and self._is_needed():
                self._jobs.retry(self._work, self.done, error)
        elif error is None and self._succeeded is not None:
            self._succeeded()


def _nothing() -> None:
    pass
