"""Runs the blocking methods of a cluster for async tests, and passes a task's cancellation on to them."""

from __future__ import annotations

import asyncio
import contextlib
import sys
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextvars import ContextVar, copy_context
from functools import partial
from typing import Any, Final, TypeVar

R = TypeVar("R")


class Cancellation:
    """Lets one thread cancel the work that another thread waits for.

    It uses no lock, because gevent may replace locks.
    """

    def __init__(self) -> None:
        self._callbacks: list[Callable[[], object]] = []
        self._is_cancelled = False

    def run(self, function: Callable[[], R]) -> R:
        """Call `function`, and return its result.

        Any callback that it registers with `on_cancel` is added to this object.
        """
        __tracebackhide__ = True
        token = _CURRENT.set(self)
        try:
            return function()
        finally:
            _CURRENT.reset(token)

    def add(self, callback: Callable[[], object]) -> None:
        self._callbacks.append(callback)
        if self._is_cancelled:
            self.cancel()

    def cancel(self) -> None:
        """Call each callback once, including those that are added later."""
        self._is_cancelled = True
        while True:
            try:
                callback = self._callbacks.pop()
            except IndexError:
                return
            callback()


_CURRENT: Final = ContextVar[Cancellation | None]("klamm_cancellation", default=None)


def on_cancel(callback: Callable[[], object]) -> None:
    """Register `callback` to be called if the task that awaits the current `in_background` call is cancelled.

    Outside such a call, this does nothing.
    """
    if (cancellation := _CURRENT.get()) is not None:
        cancellation.add(callback)


async def in_background(function: Callable[[], R], *, is_cleanup: bool = False) -> R:
    """Call a blocking function on a thread under asyncio or trio, and directly under any other event loop.

    If the task is cancelled, the function's `on_cancel` callbacks run. With `is_cleanup`, the function runs to
    completion even if the task is being cancelled.
    """
    __tracebackhide__ = True
    cancellation = Cancellation()
    try:
        if _is_in_asyncio():
            return await _on_own_thread(function if is_cleanup else partial(cancellation.run, function), is_cleanup)
        if (trio := _running_trio()) is None:
            return function()
        with trio.CancelScope(shield=is_cleanup):
            # trio 0.23 renamed the argument.
            name = "abandon_on_cancel" if hasattr(trio.from_thread, "check_cancelled") else "cancellable"
            limiter = trio.CapacityLimiter(1)  # the default one is the application's
            result: R = await trio.to_thread.run_sync(cancellation.run, function, limiter=limiter, **{name: True})
        return result
    except BaseException as error:
        if not isinstance(error, Exception):
            cancellation.cancel()
        raise


async def _on_own_thread(function: Callable[[], R], is_shielded: bool) -> R:
    """Like `asyncio.to_thread`, but leave the few threads of the loop's default executor to the application."""
    __tracebackhide__ = True
    loop, executor = asyncio.get_running_loop(), ThreadPoolExecutor(1, "klamm-aio")
    result = loop.run_in_executor(executor, copy_context().run, function)
    executor.shutdown(wait=False)
    try:
        return await (asyncio.shield(result) if is_shielded else result)
    except asyncio.CancelledError:
        # `asyncio.run` waits for the default executor, and must not return while a cluster is still stopping.
        with contextlib.suppress(RuntimeError):  # that executor has been shut down
            loop.run_in_executor(None, executor.shutdown)
        raise


def patched_by_greenlets() -> set[str]:
    """Return the names of the standard modules that gevent or eventlet has monkey-patched."""
    by_gevent = getattr(sys.modules.get("gevent.monkey"), "saved", ())
    return {*by_gevent, *getattr(sys.modules.get("eventlet.patcher"), "already_patched", ())}


def is_in_event_loop() -> bool:
    """Return whether the calling thread is running an asyncio or trio task."""
    return _is_in_asyncio() or _running_trio() is not None


def _is_in_asyncio() -> bool:
    with contextlib.suppress(RuntimeError):
        return bool(asyncio.get_running_loop())
    return False


def _running_trio() -> Any:
    """Return the module `trio` if the caller is one of its tasks, else None."""
    if (trio := sys.modules.get("trio")) is not None:
        with contextlib.suppress(RuntimeError):
            trio.lowlevel.current_task()
            return trio
    return None
