"""Judges an application that klamm has stopped: evidence of a failure fails the test, and doubt gives a warning.

A command fails if it exits with an error status, and its last report is an error rather than the request to stop. An
error status alone is only doubt, because many programs answer that request with one. So is an uncaught error without an
error status. A logged stack trace alone means nothing, because the application may have handled that exception.

The Java, Node and Go packages have the same rule. All four are tested with `clients/go/testdata/shutdowns.json`.
"""

from __future__ import annotations

import ast
import asyncio
import linecache
import re
import traceback
from enum import IntEnum, auto
from types import FrameType
from typing import Final

INTERRUPTIONS: Final = (KeyboardInterrupt, asyncio.CancelledError)
"""The exceptions with which klamm stops a function or a task."""
_CLEAN_STATUSES: Final = frozenset({0, 143, 15, 241, 130, 254})
"""Success, and SIGTERM or SIGINT as a shell, `sys.exit(signum)` or a wrapper's `sys.exit(child.wait())` reports it."""
_FATAL_STATUSES: Final = frozenset({*range(132, 140), 0xC0000005, 0xC0000409})
"""Death by a signal from SIGILL to SIGSEGV, and an access violation or an abort on Windows."""
_WINDOWS_CTRL_C: Final = 0xC000013A
_ERROR: Final = re.compile(
    r"(error|exception)\b|\b(traceback|panic|fatal|failed|cannot|could not|unable to|no such|denied|refused)\b",
    re.IGNORECASE,
)
"""Words that report an error, including those of common system errors."""
_NO_REPORT: Final = re.compile(
    r"^.*(: |\] )(terminated|interrupt(ed)?)\W*$|"
    r"^(\t|\s\s)\s*[^\s+|].*|(^ ?|=|[\d\]] +)(info|debug|warn|warning) .*|\berror\W{1,3}(null[,}]|\x22\x22)|"
    r"^(npm|make)\b.*|\b(0|no|without) (error|failed)|\b\w+=(0|null|none|<nil>)|failed: 0\b",
    re.IGNORECASE,
)
"""Where such words mean nothing: an interruption, frames, routine log lines, a wrapper's echo, empty values."""
_STOP: Final = re.compile(
    r"KeyboardInterrupt|CancelledError|(Interrupt\w*|Wakeup)Exception|AbortError|Aborted!|context canceled|"
    r"signal\W+SIGTERM|(Error|exit code) 143|"
    r"(cancell?ed|interrupted) by user",
    re.IGNORECASE,
)
"""The ways in which runtimes and wrappers name the request to stop."""
_FRAME_OR_PANIC: Final = re.compile(r"^(\s+at |panic: )")
_ONLY_STOP: Final = re.compile(
    r"^(signal: terminated|npm .* SIGTERM|(make.*)?Terminated|Aborted!|(.*\d |Error: )?context canceled)\s*$",
    re.MULTILINE,
)
"""A line that reports only the request to stop. It explains an error status, unless the runtime reports a crash."""
_CRASH: Final = re.compile(r"^(Traceback \(|Exception in thread |panic: |Node\.js v\d)", re.MULTILINE)
_UNCAUGHT: Final = re.compile(
    r"^(Exception in thread |panic: )|Task exception was never retrieved|"
    r"\b(unhandledRejection|uncaughtException)($|[^\w ]| at\b| \w*Error)"
)
"""A runtime's own mark of an error that nothing has caught."""
_TRACE: Final = re.compile(r"\n([ \t]+(at |\.\.\. \d|\S+\.go:\d)|Node\.js v\d| {2}File .*\r?\n( {4}.*\r?\n)*\S).*")
"""The end of a stack trace of Java, Go, Node or Python."""
_FINAL_TRACE: Final = re.compile(_TRACE.pattern + "$")


class Shutdown(IntEnum):
    CLEAN = auto()
    DOUBTFUL = auto()
    """The application may have failed, but a correct one can end like this too."""
    FAILED = auto()


def has_failed(status: int, expected: int | None, output: str, after: str) -> bool:
    """Judge a stopped command. `after` is the part of its `output` that follows the request to stop."""
    status = _as_in_a_shell(status)
    if expected is not None and status != _as_in_a_shell(expected):
        return True
    if status in _CLEAN_STATUSES:
        return False
    if expected is not None:
        return bool(_TRACE.search(after) and _ends_in_error(after))
    if status in _FATAL_STATUSES:
        return True
    if _ONLY_STOP.search(after) and not _CRASH.search(after):
        return False
    # A dying process may have printed its trace just before the request.
    return _ends_in_error(output if _FINAL_TRACE.search(output.rstrip()) else after)


def doubt_about_stop(status: int, expected: int | None, after: str) -> str:
    """Return why a stopped command that has not clearly failed may have done so, or ""."""
    if _is_unexplained(status, expected):
        return "it has exited with an error status. If its code does so on purpose when stopped, pass stop_status"
    # A shell or a JVM reports the signal, whatever has happened since. Only the last line can then tell.
    is_status_hidden = status != 0 and expected is None
    if is_status_hidden and _ends_in_error(after.rstrip().rpartition("\n")[2]):
        return "its last line reports an error"
    if "Traceback (" in after and _ends_in_error(after):
        return "it has printed a traceback during its shutdown"
    return ""


def doubt_about_output(output: str, left_group: str) -> str:
    """Return why a part of a command may have died, or "". `left_group` is a group that has lost a consumer, or ""."""
    for line in output.split("\n"):
        if _UNCAUGHT.search(line) and not _names_stop(line):
            return f"it has printed an uncaught error: {line}"
    if left_group and _TRACE.search(output):
        return f"it has printed a stack trace, and some consumer had left group {left_group} before the stop"
    return ""


def of_function(error: BaseException, expected: int | None) -> Shutdown:
    """Judge a function or a task by the exception that has ended it."""
    if isinstance(error, BaseExceptionGroup):
        return max(of_function(each, expected) for each in error.exceptions)
    if isinstance(error, INTERRUPTIONS):
        return Shutdown.CLEAN if expected is None or expected in _CLEAN_STATUSES else Shutdown.FAILED
    if not isinstance(error, SystemExit):
        return Shutdown.FAILED
    code = error.code or 0
    status = code if isinstance(code, int) else 1
    if status not in _CLEAN_STATUSES and _is_failure(error.__context__):
        return Shutdown.FAILED
    # In `except KeyboardInterrupt: sys.exit("message")`, any message only reports the interruption.
    message = str(code) if error.__context__ is None else ""
    if has_failed(status, expected, message, message):
        return Shutdown.FAILED
    return Shutdown.DOUBTFUL if _is_unexplained(status, expected) else Shutdown.CLEAN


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


def _is_unexplained(status: int, expected: int | None) -> bool:
    return expected is None and _as_in_a_shell(status) not in _CLEAN_STATUSES


def _ends_in_error(output: str) -> bool:
    """Return whether a line reports an error, and neither it nor a later one names the request to stop."""
    for line in reversed(output.split("\n")):
        if _names_stop(line):
            return False
        if _ERROR.search(_NO_REPORT.sub("", line)):
            return True
    return False


def _names_stop(line: str) -> bool:
    # A frame can have any name, and a panic is a crash whatever its cause.
    return bool(_STOP.search(line)) and not _FRAME_OR_PANIC.match(line)


def _as_in_a_shell(status: int) -> int:
    if status == _WINDOWS_CTRL_C:
        return 130
    return 128 - status if status < 0 else status
