"""The slow work of one log: syncs and writes of small files, on the flusher of its log directory."""

from __future__ import annotations

from typing import TYPE_CHECKING

from klamm.runtime.reply import Reply

if TYPE_CHECKING:
    from collections.abc import Callable

    from klamm.log.disk.log_dir import LogDir


class LogJobs:
    """The jobs of one log run one after the other, in the order in which they were submitted."""

    __slots__ = ("_directory", "_log_dir", "retries", "running")

    def __init__(self, log_dir: LogDir, directory: str) -> None:
        self._log_dir = log_dir
        self._directory = directory
        self.running = 0
        """The number of jobs that have not finished."""
        self.retries = 0
        """How often a job was submitted again because no file descriptor was free."""

    def submit(self, work: Callable[[], object], done: Callable[[Exception | None], None]) -> None:
        """Run `work` on the flusher, then `done(error or None)` on the event loop."""
        self.running += 1

        def finished(error: Exception | None) -> None:
            self.running -= 1
            done(error)

        self._log_dir.flusher.submit(work, finished, self)

    def retry(self, work: Callable[[], object], done: Callable[[Exception | None], None]) -> None:
        """`submit` a job that failed although the disk is healthy: no file descriptor was free."""
        self.retries += 1
        self.submit(work, done)

    def submit_until_done(
        self,
        work: Callable[[], object],
        succeeded: Callable[[], object] | None = None,
        is_needed: Callable[[], bool] = lambda: True,
    ) -> None:
        """Run `work`, and retry it while no file descriptor is free and `is_needed()`.

        Any other OSError takes the log directory offline, unless the partition has been deleted.
        """

        self.submit(work, _Retried(self, work, succeeded, is_needed).done)

    def may_retry(self, error: OSError) -> bool:
        """Whether a job failed only because no file descriptor was free. Else takes the log directory offline."""
        return self._log_dir.fail_unless_deleted(error, self._directory) is not None and self._log_dir.failure is None

    def drain(self) -> None:
        """Wait for all jobs of this log."""
        while self.running:
            self.drain_once()

    def drain_once(self) -> None:
        """Wait for the jobs submitted so far; they may submit others."""
        self._log_dir.flusher.drain_lane(self)

    def finished(self) -> Reply[None]:
        """Done when the jobs submitted so far have finished."""
        reply: Reply[None] = Reply()
        self._log_dir.flusher.submit(_nothing, reply.resolve, self)
        return reply


class _Retried:
    """A job of `submit_until_done`. An object, as a closure that submits itself again is a reference cycle."""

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
                self._jobs.retry(self._work, self.done)
        elif error is None and self._succeeded is not None:
            self._succeeded()


def _nothing() -> None:
    pass
