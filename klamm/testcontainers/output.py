"""What a container writes to its standard output and standard error, and Docker's format for it."""

from __future__ import annotations

import struct
from collections import deque
from collections.abc import Callable
from datetime import UTC, datetime
from typing import Final

from klamm.system import real_time
from klamm.tuples import NamedTuple

STDOUT: Final = 1
STDERR: Final = 2
_LINES_MAX: Final = 50_000


class Line(NamedTuple):
    time_s: float
    stream: int
    data: bytes


class Output:
    """The latest lines of a container's log."""

    def __init__(self) -> None:
        self.lines = deque[Line](maxlen=_LINES_MAX)
        self.followers: set[Callable[[Line | None], None]] = set()
        """Each of them is called with every new line, and with None when the container stops."""

    def write(self, stream: int, data: bytes) -> None:
        for text in data.splitlines(keepends=True):
            line = Line(now_s(), stream, text)
            self.lines.append(line)
            for follower in list(self.followers):
                follower(line)

    def end(self) -> None:
        followers, self.followers = self.followers, set()
        for follower in followers:
            follower(None)


def framed(stream: int, data: bytes, *, has_tty: bool) -> bytes:
    """Encode output for a client. Without a terminal, each piece has a header with its stream and size."""
    return data.replace(b"\n", b"\r\n") if has_tty else struct.pack(">BxxxI", stream, len(data)) + data


def stream_type(has_tty: bool) -> str:
    return f"application/vnd.docker.{'raw' if has_tty else 'multiplexed'}-stream"


def now_s() -> float:
    return real_time.time_ns() / 1e9


def time_text(time_s: float) -> str:
    """Format a time as Docker does. 0 stands for an event that has not happened."""
    if not time_s:
        return "0001-01-01T00:00:00Z"
    return datetime.fromtimestamp(time_s, UTC).strftime("%Y-%m-%dT%H:%M:%S.%f000Z")
