"""Interrupts a function on another thread, as Ctrl-C interrupts a program's main thread.

An exception that is raised at an arbitrary point can corrupt an event loop, and does not wake one that is idle. So if
the function runs an event loop, the interruption goes through that loop, as it does after a real Ctrl-C.
"""

from __future__ import annotations

import asyncio
import contextlib
import ctypes
import sys
import threading
from collections.abc import Callable
from functools import partial
from types import FrameType
from typing import Final

_SIGINT: Final = 2
_BLOCKED_S: Final = 1.0
"""The time after which an event loop that runs no callback counts as blocked, as by a loop that never awaits."""


def raise_in_thread(thread_id: int, kind: type[BaseException]) -> None:
    """Make a thread raise an exception as soon as it runs Python code."""
    ctypes.pythonapi.PyThreadState_SetAsyncExc(ctypes.c_ulong(thread_id), ctypes.py_object(kind))


def exception_in_thread(thread_id: int) -> Exception | None:
    """Return the exception for which a thread is running an `except` or `finally` block, or None."""
    state: object = sys._current_exceptions().get(thread_id)  # type: ignore[attr-defined, unused-ignore]
    error = state[1] if isinstance(state, tuple) else state  # Python 3.11 has the tuple of `sys.exc_info`
    return error if isinstance(error, Exception) else None


def interrupt_event_loop(thread_id: int) -> bool:
    """Interrupt the asyncio or trio loop that a thread is running. Return False if it has none, or it is blocked."""
    frames: list[FrameType] = []
    frame = sys._current_frames().get(thread_id)
    while frame is not None:
        frames.append(frame)
        frame = frame.f_back
    for frame in reversed(frames):  # the outermost first, because `asyncio.run` calls `run_forever`
        names = frame.f_locals if frame.f_code.co_name in ("run", "run_forever") else {}
        own = names.get("self")
        if isinstance(own, asyncio.Runner) and "task" in names:
            return _call_in(own.get_loop(), partial(_interrupt_main_task, own, names["task"]))
        if isinstance(own, asyncio.AbstractEventLoop):
            return _call_in(own, _raise_interruption)
        if frame.f_globals.get("__name__") == "trio._core._run" and hasattr(names.get("runner"), "deliver_ki"):
            names["runner"].deliver_ki()
            return True
    return False


def _call_in(loop: asyncio.AbstractEventLoop, interrupt: Callable[[], object]) -> bool:
    """Call `interrupt` in the loop, and return True. If the loop is blocked, never call it, and return False."""
    claim, has_run = threading.Lock(), threading.Event()

    def run() -> None:
        if claim.acquire(blocking=False):
            has_run.set()
            interrupt()

    with contextlib.suppress(RuntimeError):  # the loop is closed
        loop.call_soon_threadsafe(run)
        return has_run.wait(_BLOCKED_S) or not claim.acquire(blocking=False)
    return False


def _interrupt_main_task(runner: asyncio.Runner, task: asyncio.Task[object]) -> None:
    """Cancel the main task. The runner's own handler also makes `asyncio.run` raise KeyboardInterrupt afterwards."""
    if hasattr(runner, "_on_sigint"):
        runner._on_sigint(_SIGINT, None, task)
    else:
        task.cancel()


def _raise_interruption() -> None:
    raise KeyboardInterrupt
