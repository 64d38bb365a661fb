"""Judges a function or a task that klamm has stopped. `klamm/control/shutdowns.py` has the rule for commands."""

from __future__ import annotations

import ast
import asyncio
import linecache
import traceback
from enum import IntEnum, auto
from types import FrameType
from typing import Final

from klamm.control.shutdowns import CLEAN_STATUSES, has_failed, is_unexplained

INTERRUPTIONS: Final = (KeyboardInterrupt, asyncio.CancelledError)
"""The exceptions with which klamm stops a function or a task."""


class Shutdown(IntEnum):
    CLEAN = auto()
    DOUBTFUL = auto()
    """The application may have failed, but a correct one can end like this too."""
    FAILED = auto()


def of_function(error: BaseException, expected: int | None) -> Shutdown:
    """Judge a function or a task by the exception that has ended it."""
    if isinstance(error, BaseExceptionGroup):
        return max(of_function(each, expected) for each in error.exceptions)
    if isinstance(error, INTERRUPTIONS):
        return Shutdown.CLEAN if expected is None or expected in CLEAN_STATUSES else Shutdown.FAILED
    if not isinstance(error, SystemExit):
        return Shutdown.FAILED
    code = error.code or 0
    status = code if isinstance(code, int) else 1
    if status not in CLEAN_STATUSES and _is_failure(error.__context__):
        return Shutdown.FAILED
    # In `except KeyboardInterrupt: sys.exit("message")`, any message only reports the interruption.
    message = str(code) if error.__context__ is None else ""
    if has_failed(status, expected, message, message):
        return Shutdown.FAILED
    return Shutdown.DOUBTFUL if is_unexplained(status, expected) else Shutdown.CLEAN


def displaced_exception(error: BaseException) -> BaseException | None:
    """Return the uncaught failure that an interruption or an exit has replaced, as in a `finally` block."""
    earlier = error.__context__
    if earlier is None or earlier.__traceback__ is None:
        return None
    if not _is_failure(earlier):
        return displaced_exception(earlier)
    frame = earlier.__traceback__.tb_frame
    line = dict(traceback.walk_tb(error.__traceback__)).get(frame)
    return earlier if _is_outside_except(frame, line) else None


def is_uncaught(error: BaseException) -> bool:
    """Return whether an exception in flight is passing through a cleanup, rather than being in an `except` block."""
    trace = error.__traceback__
    return trace is not None and _is_outside_except(trace.tb_frame, trace.tb_frame.f_lineno)


def _is_outside_except(frame: FrameType, line: int | None) -> bool:
    """Return whether the source shows that a line is in no `except` block. At runtime, `finally` looks the same."""
    source = "".join(linecache.getlines(frame.f_code.co_filename))
    if not source or line is None:
        return False
    try:
        handlers = [node for node in ast.walk(ast.parse(source)) if isinstance(node, ast.ExceptHandler)]
    except SyntaxError:  # for example, Cython
        return False
    return not any(each.lineno <= line <= (each.end_lineno or line) for each in handlers)


def _is_failure(error: BaseException | None) -> bool:
    # Click and Typer turn an interruption into an exit by way of these two exceptions.
    return isinstance(error, Exception) and type(error).__name__ not in ("Abort", "Exit")
