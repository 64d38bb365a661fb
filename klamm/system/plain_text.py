"""Escapes control characters, so that text from clients, records and files cannot steer a terminal or forge a line.

The escapes are JSON's, such as `\\u001b`. So an escaped line of JSON still has the same value.
"""

from __future__ import annotations

import re
import sys
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from typing import Any, Final, Literal, TextIO

_CONTROLS: Final = "\0-\x08\x0b-\x1f\x7f-\x9f\u2028-\u202e\u2066-\u2069\udc80-\udc9f"
"""The C0 and C1 controls except tab and line feed, Unicode's line separators, and the bidirectional overrides.

The surrogates stand for undecodable bytes, which a stream may write as C1 controls.
"""
_IN_A_LINE: Final = re.compile(f"[\t\n{_CONTROLS}]")
_IN_LINES: Final = re.compile(f"[{_CONTROLS}]")


def plain(text: str) -> str:
    """Escape all control characters, so that the text stays on one line."""
    return _IN_A_LINE.sub(_escape, text)


def plain_lines(text: str) -> str:
    """Escape the control characters of a text that has a layout of its own. Tabs and line feeds stay."""
    return _IN_LINES.sub(_escape, text)


def plain_message(text: str) -> str:
    """Escape a message that may have several lines. Further lines are indented, so none can pass for a new message."""
    return re.sub(r"\n(?=[^ \n])", "\n  ", plain_lines(text))


def _escape(match: re.Match[str]) -> str:
    return f"\\u{ord(match[0]):04x}"


class _Terminal:
    """A text stream that escapes what is written to it. Bytes that are written to its `buffer` pass unchanged."""

    def __init__(self, stream: TextIO) -> None:
        self._stream = stream

    def write(self, text: str) -> int:
        self._stream.write(plain_lines(text))
        return len(text)

    def writelines(self, lines: Iterable[str]) -> None:
        self._stream.writelines(map(plain_lines, lines))

    def __getattr__(self, name: str) -> Any:
        return getattr(self._stream, name)


@contextmanager
def plain_terminal(name: Literal["stdout", "stderr"]) -> Iterator[None]:
    """Escape all text that is printed to a standard stream, if that is a terminal. A pipe or file gets it unchanged."""
    stream = getattr(sys, name)
    if stream is not None and stream.isatty():
        setattr(sys, name, _Terminal(stream))
    try:
        yield
    finally:
        setattr(sys, name, stream)
