"""Judges a command that has ended, for all languages: evidence of a failure fails the test, and doubt gives a warning.

A stopped command fails if it exits with an error status, and its last report is an error rather than the request to
stop. An error status alone is only doubt, because many programs answer that request with one. So is an uncaught error
without an error status. A logged stack trace alone means nothing, because the application may have handled it.
"""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Final

from klamm.findings import Finding, Kind
from klamm.proxy.secrets import redact

if TYPE_CHECKING:
    from klamm.control import results
    from klamm.control.call import ControlCall
    from klamm.runtime.steps import Work

_JUDGED_MAX: Final = 50_000
"""How many of the last characters the control judges in full. It blocks the event loop while it does so."""
CLEAN_STATUSES: Final = frozenset({0, 143, 15, 241, 130, 254})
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


async def judge_shutdown(
    call: ControlCall,
    *,
    status: int | None,
    stop_status: int | None,
    before: str | None,
    after: str | None,
    left_group: str | None,
    option: str,
) -> results.Shutdown:
    from klamm.control.requests.listing import run_in_turns

    before = await run_in_turns(call.cluster.clock, _shortened(before or ""))
    after = await run_in_turns(call.cluster.clock, _shortened(after or ""))
    finding = judge_command(status, stop_status, before, after, left_group or "", option)
    return {"has_failed": bool(finding and finding.kind.stops), "reason": finding.text if finding else ""}


def judge_command(
    status: int | None, expected: int | None, before: str, after: str, left_group: str, option: str = "stop_status"
) -> Finding | None:
    """Judge a command by what it has printed `before` and `after` the request to stop.

    `status` is its answer to that request. It is None if the command has ended by itself with 0, or was killed.
    `left_group` is a group that has lost a consumer, or "". `option` is the user's name for the `expected` status.
    """
    if status is not None and has_failed(status, expected, before + after, after):
        return Finding(Kind.FAILED_SHUTDOWN, "it has failed while it was stopped")
    doubt = _doubt_about_output(before + after, left_group)
    if not doubt and status is not None:
        doubt = _doubt_about_stop(status, expected, after, option)
    return Finding(Kind.DOUBTFUL_SHUTDOWN, redact(doubt[:2000])[:1000]) if doubt else None


def _shortened(output: str) -> Work[str]:
    """Return the output's end, preceded by as much of the earlier evidence, and by the first uncaught error."""
    kept: list[str] = []
    uncaught: list[str] = []
    size = 0
    for whole in reversed(output.split("\n")):
        line = whole[:_JUDGED_MAX]
        if size < _JUDGED_MAX or (size < 2 * _JUDGED_MAX and _is_evidence(line)):
            kept.append(line)
            size += len(line) + 1
        elif _is_uncaught_error(line):
            uncaught = [line]
        yield
    return "\n".join(uncaught + kept[::-1])


def _is_evidence(line: str) -> bool:
    is_marked = any(mark.search(line) for mark in (_STOP, _ONLY_STOP, _CRASH, _UNCAUGHT))
    # Python's frame counts as a trace only if the exception's line follows.
    return is_marked or _ends_in_error(line) or bool(_TRACE.match(f"\n{line}\nError"))


def _is_uncaught_error(line: str) -> bool:
    return bool(_UNCAUGHT.search(line)) and not _names_stop(line)


def has_failed(status: int, expected: int | None, output: str, after: str) -> bool:
    """Judge a stopped command. `after` is the part of its `output` that follows the request to stop."""
    status = _as_in_a_shell(status)
    if expected is not None and status != _as_in_a_shell(expected):
        return True
    if status in CLEAN_STATUSES:
        return False
    if expected is not None:
        return bool(_TRACE.search(after) and _ends_in_error(after))
    if status in _FATAL_STATUSES:
        return True
    if _ONLY_STOP.search(after) and not _CRASH.search(after):
        return False
    # A dying process may have printed its trace just before the request.
    return _ends_in_error(output if _FINAL_TRACE.search(output.rstrip()) else after)


def _doubt_about_stop(status: int, expected: int | None, after: str, option: str) -> str:
    """Return why a stopped command that has not clearly failed may have done so, or ""."""
    if is_unexplained(status, expected):
        return f"it has exited with an error status. If its code does so on purpose when stopped, set {option}"
    # A shell or a JVM reports the signal, whatever has happened since. Only the last line can then tell.
    is_status_hidden = status != 0 and expected is None
    if is_status_hidden and _ends_in_error(after.rstrip().rpartition("\n")[2]):
        return "its last line reports an error"
    if "Traceback (" in after and _ends_in_error(after):
        return "it has printed a traceback during its shutdown"
    return ""


def _doubt_about_output(output: str, left_group: str) -> str:
    """Return why a part of a command may have died, or "". `left_group` is a group that has lost a consumer, or ""."""
    for line in output.split("\n"):
        if _is_uncaught_error(line):
            return f"it has printed an uncaught error: {line}"
    if left_group and _TRACE.search(output):
        return f"it has printed a stack trace, and some consumer had left group {left_group} before the stop"
    return ""


def is_unexplained(status: int, expected: int | None) -> bool:
    return expected is None and _as_in_a_shell(status) not in CLEAN_STATUSES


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
