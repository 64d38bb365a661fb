"""Polls a condition in tests: `wait_until` in synchronous code, and `eventually` in a coroutine.

Both call the condition until it returns a true value, and return that value. On timeout they raise TimeoutError. Its
message includes the `what` argument, or the condition's source code if `what` is omitted.
"""

from __future__ import annotations

import asyncio
import inspect
import json
import subprocess
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any, TypeVar

TIMEOUT_S = 30.0
_PAUSE_S = 0.01
_TURNS = 20
"""The number of event loop iterations after which `eventually` begins to sleep between its checks."""

T = TypeVar("T")


def wait_until(
    condition: Callable[[], T | None],
    what: str | Callable[[], object] = "",
    *,
    timeout_s: float = TIMEOUT_S,
    pause_s: float = _PAUSE_S,
) -> T:
    """Call `condition` until it returns a true value, and return that value.

    `what` is the text for the TimeoutError. It can be a function, which is called on timeout to describe the state.
    """
    deadline = time.monotonic() + timeout_s
    while not (value := condition()):
        if time.monotonic() > deadline:
            raise _failure(condition, what, timeout_s)
        time.sleep(pause_s)
    return value


async def eventually(
    condition: Callable[[], T], what: str | Callable[[], object] = "", *, timeout_s: float = TIMEOUT_S
) -> T:
    """Poll a condition like `wait_until`, without blocking the event loop."""
    loop = asyncio.get_running_loop()
    deadline, turns = loop.time() + timeout_s, 0
    while not (value := condition()):
        if loop.time() > deadline:
            raise _failure(condition, what, timeout_s)
        turns += 1
        await asyncio.sleep(0 if turns < _TURNS else _PAUSE_S / 4)
    return value


def wait_until_ready(process: subprocess.Popen[Any], ready_file: Path, *, timeout_s: float = TIMEOUT_S) -> Any:
    """Wait for a `klamm` process's ready file, and return its content. Fail at once if the process exits."""

    def is_ready() -> bool:
        if process.poll() is not None:
            errors = process.stderr.read() if process.stderr else ""
            raise AssertionError(f"the process ended with status {process.returncode}: {errors}")
        return ready_file.exists()

    wait_until(is_ready, f"the ready file {ready_file}", timeout_s=timeout_s)
    return json.loads(ready_file.read_text(encoding="utf-8"))


def _failure(condition: Callable[[], object], what: str | Callable[[], object], timeout_s: float) -> TimeoutError:
    shown = what if isinstance(what, str) else str(what())
    return TimeoutError(f"not within {timeout_s:g} s: {shown or _source(condition)}")


def _source(condition: Callable[[], object]) -> str:
    try:
        return " ".join(inspect.getsource(condition).split())
    except (OSError, TypeError):
        return repr(condition)
