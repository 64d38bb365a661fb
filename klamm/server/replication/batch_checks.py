"""A thread for checks of produced batches that would block the event loop."""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING, Any, TypeVar

if TYPE_CHECKING:
    from klamm.runtime.io_thread import IoThread

T = TypeVar("T")


class BatchChecks:
    """Runs one check at a time, in the order of submission, so that only one needs memory."""

    def __init__(self, thread: IoThread) -> None:
        """`thread` must run its jobs in order. It starts with the first job."""
        self._thread = thread
        self._is_closed = False

    def submit(self, check: Callable[[], T], done: Callable[[T | Exception], None]) -> None:
        """Run `check` on the thread, then `done(result or error)` on the event loop."""
        result: list[Any] = []

        def work() -> None:
            if not self._is_closed:
                result.append(check())

        def finished(error: BaseException | None) -> None:
            if not self._is_closed:
                done(result[0] if error is None else error)  # type: ignore[arg-type]  # threads catch Exception only

        self._thread.submit(work, finished)

    def close(self) -> None:
        """Wait for the running check, and drop its result and all others: the logs are closed next."""
        self._is_closed = True
        self._thread.close()
