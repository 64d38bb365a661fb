"""Background tasks whose failure is always noticed."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Coroutine
from typing import Any, TypeVar

R = TypeVar("R")

_logger = logging.getLogger(__name__)


def spawn(
    work: Coroutine[Any, Any, R], purpose: str, on_failure: Callable[[Exception], object] | None = None
) -> asyncio.Task[R]:
    """Start a task that nobody awaits. The caller must keep a reference to it, and cancel it on shutdown.

    If `work` raises, the error is logged as "cannot PURPOSE", and `on_failure(error)` is called so that it can fail
    whatever depends on the task. A cancellation is not a failure. For example:

        self._connecting = spawn(self._connect(), "connect to the controller", reply.resolve)
    """

    def report(task: asyncio.Task[R]) -> None:
        if not task.cancelled() and isinstance(error := task.exception(), Exception):
            _logger.error("cannot %s", purpose, exc_info=error)
            if on_failure is not None:
                on_failure(error)

    task = asyncio.ensure_future(work)
    task.add_done_callback(report)
    return task
