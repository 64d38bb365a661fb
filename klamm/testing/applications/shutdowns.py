"""Judges an application that klamm has stopped: evidence of a failure fails the test, and doubt gives a warning.

An error status alone is only doubt, because many programs report the request to stop that way. So is a stack trace
alone, because the application may have handled that exception. An error status that comes with an error is evidence.

The Java, Node and Go packages have the same rule. All four are tested with `clients/go/testdata/shutdowns.json`.
"""

from __future__ import annotations

import asyncio
import re
from enum import IntEnum, auto
from typing import Final

INTERRUPTIONS: Final = (KeyboardInterrupt, asyncio.CancelledError)
"""The exceptions with which klamm stops a function or a task."""
_CLEAN_STATUSES: Final = frozenset({0, 143, 15, 241, 130, 254})
"""Success, and SIGTERM or SIGINT as a shell, `sys.exit(signum)` or a wrapper's `sys.exit(child.wait())` reports it."""
_FATAL_STATUSES: Final = frozenset({*range(132, 140), 0xC0000005, 0xC0000409})
"""Death by a signal from SIGILL to SIGSEGV, and an access violation or an abort on Windows."""
_WINDOWS_CTRL_C: Final = 0xC000013A
_EXCEPTION: Final = re.compile(
    r"^Traceback \(most recent call last\)[\s\S]*?\n(\S.*)|"
    r"^(\S.*\r?\n)[ \t]+at \S|"
    r"^((?:Exception in thread |panic: |[ +]*Exception Group Traceback).*)",
    re.MULTILINE,
)
"""Captures an exception's line: below Python's frames, above those of Java or Node, or by its own prefix."""
_ERROR: Final = re.compile(r"\b(error|failed|fatal)\b", re.IGNORECASE)
_STOP: Final = re.compile(
    r"interrupt|CancelledError|WakeupException|AbortError|Aborted!|context canceled|terminated|signal\W+SIGTERM",
    re.IGNORECASE,
)
"""An error with these words may only report the request to stop, so it is no evidence."""


class Shutdown(IntEnum):
    CLEAN = auto()
    DOUBTFUL = auto()
    """The application may have failed, but a correct one can end like this too."""
    FAILED = auto()


def of_command(status: int, expected: int | None, before: str, after: str) -> Shutdown:
    """Judge a command by its exit status, and by what it has printed `before` and `after` the request to stop."""
    status = _as_in_a_shell(status)
    if expected is not None and status != _as_in_a_shell(expected):
        return Shutdown.FAILED
    if status not in _CLEAN_STATUSES:
        exceptions = _exceptions(after)
        if exceptions and not _STOP.search(exceptions[-1]):
            return Shutdown.FAILED
        if expected is None:
            reports_error = _ERROR.search(after) and not _STOP.search(after)
            return Shutdown.FAILED if reports_error or status in _FATAL_STATUSES else Shutdown.DOUBTFUL
    return Shutdown.DOUBTFUL if printed_exception(before, after) else Shutdown.CLEAN


def printed_exception(before: str, after: str) -> str:
    """Return the first exception in a command's output that the request to stop does not explain, or ""."""
    unexplained = _exceptions(before) + [line for line in _exceptions(after) if not _STOP.search(line)]
    return unexplained[0] if unexplained else ""


def of_function(error: BaseException, expected: int | None) -> Shutdown:
    """Judge a function or a task by the exception that has ended it."""
    if isinstance(error, BaseExceptionGroup):
        return max(of_function(each, expected) for each in error.exceptions)
    if isinstance(error, INTERRUPTIONS):
        return Shutdown.CLEAN
    if not isinstance(error, SystemExit):
        return Shutdown.FAILED
    status = error.code or 0
    if status not in tuple(_CLEAN_STATUSES) and _is_failure(error.__context__):
        return Shutdown.FAILED
    if isinstance(status, int):
        return of_command(status, expected, "", "")
    return of_command(1, expected, "", str(status))  # `sys.exit("message")`


def displaced_exception(error: BaseException) -> BaseException | None:
    """Return the failure that an interruption or an exit has replaced, for example in a `finally` block."""
    earlier = error.__context__
    while earlier is not None and not _is_failure(earlier):
        earlier = earlier.__context__
    return earlier


def _is_failure(error: BaseException | None) -> bool:
    # Click and Typer turn an interruption into an exit by way of these two exceptions.
    return isinstance(error, Exception) and type(error).__name__ not in ("Abort", "Exit")


def _exceptions(output: str) -> list[str]:
    return ["".join(groups).strip() for groups in _EXCEPTION.findall(output)]


def _as_in_a_shell(status: int) -> int:
    if status == _WINDOWS_CTRL_C:
        return 130
    return 128 - status if status < 0 else status
