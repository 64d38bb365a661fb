"""Tells whether an application that was asked to stop has shut down cleanly, or has failed while doing so."""

from __future__ import annotations

import asyncio
import re
import sys
from enum import Enum, auto
from typing import Final

INTERRUPTIONS: Final = (KeyboardInterrupt, asyncio.CancelledError)
"""The exceptions with which klamm stops a function or a task."""
_CLEAN_STATUSES: Final = frozenset({0, -15, 143, 15, 241, -2, 130, 254, 0xC000013A})
"""Success; death by SIGTERM, as the system, a JVM or `sys.exit(signum)` reports it; and the same for Ctrl-C.

241 and 254 come from a wrapper's `sys.exit(child.wait())`. A program can treat SIGTERM like Ctrl-C.
The last status is Ctrl-C on Windows.
"""
_KILLED_STATUSES: Final = frozenset({1} if sys.platform == "win32" else {-9, 137})
_REPORTED_SIGNAL: Final = re.compile(
    r"^(signal: terminated|npm .* SIGTERM|(make.*)?Terminated|Aborted!|(.*\d |Error: )?context canceled)\s*$",
    re.M,
)
"""The lines in which `go run`, npm, make, Click and Go's contexts report the request to stop, before they fail.

A longer line, such as "commit failed: context canceled", reports a real failure.
"""
_UNCAUGHT: Final = re.compile(r"^(Traceback \(most recent call last\)|Exception in thread |panic: )", re.M)
_SHOWN_INTERRUPTION: Final = re.compile(r"(KeyboardInterrupt|CancelledError)\s*\Z")


class Shutdown(Enum):
    CLEAN = auto()
    DOUBTFUL = auto()
    """The application may have failed, but a correct one can end like this too."""
    FAILED = auto()


def of_command(status: int, output: str, *, is_killed: bool) -> Shutdown:
    """Judge a command by its exit status, and by the `output` that it has printed since it was asked to stop."""
    if is_killed and status in _KILLED_STATUSES:
        return Shutdown.CLEAN
    has_exception = _UNCAUGHT.search(output) and not _SHOWN_INTERRUPTION.search(output)
    if status in _CLEAN_STATUSES:
        # A JVM exits with 143 even if a shutdown hook throws, and a shell hides the status of its child.
        return Shutdown.DOUBTFUL if has_exception else Shutdown.CLEAN
    return Shutdown.DOUBTFUL if _REPORTED_SIGNAL.search(output) and not has_exception else Shutdown.FAILED


def of_function(error: BaseException) -> Shutdown:
    """Judge a function or a task by the exception that has ended it."""
    if isinstance(error, BaseExceptionGroup):
        return max(map(of_function, error.exceptions), key=lambda each: each.value)
    if isinstance(error, INTERRUPTIONS):
        return Shutdown.CLEAN
    if not isinstance(error, SystemExit):
        return Shutdown.FAILED
    if error.code is None or (isinstance(error.code, int) and error.code in _CLEAN_STATUSES):
        return Shutdown.CLEAN
    # `except KeyboardInterrupt: sys.exit(1)` only reports the interruption. Click does that by way of its `Abort`.
    is_reporting = isinstance(error.__context__, INTERRUPTIONS) or type(error.__context__).__name__ == "Abort"
    return Shutdown.DOUBTFUL if is_reporting else Shutdown.FAILED
