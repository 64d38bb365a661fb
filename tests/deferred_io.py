"""A fake I/O thread pool whose jobs run only when the test says so."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Hashable

from klamm.runtime.io_thread import Done, InlineIo, Work


class DeferredIo:
    """No thread: jobs wait for `run_one` or `run_all`, so that a test can act before a job runs."""

    def __init__(self) -> None:
        self._jobs: deque[tuple[Work, Done]] = deque()
        self._next_error: Exception | None = None

    def __len__(self) -> int:
        return len(self._jobs)

    @property
    def is_idle(self) -> bool:
        return not self._jobs

    def submit(self, work: Work, done: Done, lane: Hashable = None) -> None:
        self._jobs.append((work, done))

    def fail_next(self, error: Exception) -> None:
        """Let the next job end with `error`; its work is not done."""
        self._next_error = error

    def run_one(self) -> None:
        work, done = self._jobs.popleft()
        error, self._next_error = self._next_error, None
        if error is None:
            InlineIo().submit(work, done)
        else:
            done(error)

    def run_all(self) -> None:
        while self._jobs:
            self.run_one()

    def drain(self) -> None:
        self.run_all()

    def drain_lane(self, lane: Hashable) -> None:
        self.run_all()

    def close(self) -> None:
        self.run_all()


class HalfwayIo(DeferredIo):
    """Lets a test act between the end of a job and its report."""

    def run_one(self, between: Callable[[], object] = lambda: None) -> None:
        work, done = self._jobs.popleft()
        error: BaseException | None = None
        try:
            work()
        except OSError as caught:
            error = caught
        between()
        done(error)
