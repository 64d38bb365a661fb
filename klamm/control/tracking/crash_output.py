"""Chooses the line of a crashed command's output that the report quotes.

The last line is often useless: Node prints the error's properties after its trace, and libraries warn about unclosed
clients at exit.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from typing import Final

_LINES_MAX: Final = 300
"""How far back to look. That covers a long Java trace, and an error that is further back has hardly caused the exit."""
_LINE_MAX: Final = 1000
_PYTHON_FRAME: Final = re.compile(r'([ |]*)  File ".*", line \d')  # an ExceptionGroup's traces have a margin
_FRAME: Final = re.compile(r"\s+(at \S|\.\.\. \d+ )")
"""A frame of a Java or Node trace, or the line that stands for omitted frames."""
_EXCEPTION: Final = re.compile(
    r'(?:\s*(?:Exception in thread ".*"|Caused by:|\[cause\]:) )?(?P<error>(?P<type>[\w.$]+)(?: \[\w+\])?(?:: .*)?)'
)
_GO_PANIC: Final = ("panic: ", "fatal error: ")


def quote(output: str) -> str:
    """Return a sentence with the exception line of the last stack trace in `output`, or else with its last line."""
    if error := last_error(output):
        return f"The last error in its output: {error}"
    return f"Its last output: {''.join(output.strip().splitlines()[-1:])[:_LINE_MAX].strip()}"


def last_error(output: str) -> str:
    """Return the exception line of the last stack trace in `output`, or "" if it has none."""
    lines = [line[:_LINE_MAX].rstrip() for line in output.strip().splitlines()[-_LINES_MAX:]]
    panics = [(index, line) for index, line in enumerate(lines) if line.startswith(_GO_PANIC)]
    _, last_error = max([*_python_errors(lines), *_java_and_node_errors(lines), *panics], default=(0, ""))
    return last_error


def _python_errors(lines: Sequence[str]) -> Iterator[tuple[int, str]]:
    """Yield the index and text of the first line after each traceback's frames."""
    margin, is_ignored = None, False
    for index, line in enumerate(lines):
        if line.startswith("Exception ignored "):  # a destructor has failed, often because of the real error
            is_ignored = True
        elif frame := _PYTHON_FRAME.match(line):
            margin = len(frame[1])
        elif margin is not None and line[margin : margin + 1].strip():
            if not is_ignored and _EXCEPTION.fullmatch(line[margin:]):
                yield index, line[margin:]
            margin, is_ignored = None, False


def _java_and_node_errors(lines: Sequence[str]) -> Iterator[tuple[int, str]]:
    """Yield the index and text of the exception line above each run of frames. A trace ends with its root cause."""
    above: list[re.Match[str]] = []
    for index, line in enumerate(lines):
        if not _FRAME.match(line):
            above += filter(None, [_EXCEPTION.fullmatch(line)])
        elif above:
            # A message can have further lines of the form "name: value", so prefer a name that is clearly a type.
            typed = [each for each in above if each["type"].endswith(("Error", "Exception"))]
            yield index, (typed or above)[-1]["error"]
            above = []
