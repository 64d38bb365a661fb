"""A command's standard streams, and the exceptions with which it leaves a loop, a function or the shell."""

from __future__ import annotations

import asyncio
import sys
from collections.abc import AsyncIterator, Callable
from typing import Final, TypeAlias

from klamm.tuples import NamedTuple

Write: TypeAlias = Callable[[bytes], object]
_KILLED_BY_SIGPIPE: Final = 141


class Jump(Exception):
    """Leaves a part of a script with a status. At the latest, the end of a subshell catches it."""

    def __init__(self, status: int = 0) -> None:
        super().__init__(status)
        self.status = status


class Exit(Jump):
    """Ends the current shell."""


class Return(Jump):
    """Ends the current function or sourced file."""


class Break(Jump):
    """Ends the innermost loop."""


class Continue(Jump):
    """Ends the current round of the innermost loop."""


class Streams(NamedTuple):
    """The standard streams of a command. The input may never end, so only a program that needs it may wait for it."""

    stdin: bytes | asyncio.StreamReader
    out: Write
    err: Write

    def reader(self) -> asyncio.StreamReader:
        if isinstance(self.stdin, bytes):
            return reader_of(self.stdin)
        return self.stdin

    async def chunks(self) -> AsyncIterator[bytes]:
        """Yield the input as it arrives."""
        reader = self.reader()
        while chunk := await reader.read(65536):
            yield chunk


def reader_of(content: bytes) -> asyncio.StreamReader:
    reader = asyncio.StreamReader(sys.maxsize)
    reader.feed_data(content)
    reader.feed_eof()
    return reader


async def read_line(reader: asyncio.StreamReader) -> bytes:
    """Return the next line with its line end, even if it is longer than the reader's limit."""
    line = b""
    while True:
        try:
            return line + await reader.readuntil(b"\n")
        except asyncio.IncompleteReadError as end:
            return line + end.partial
        except asyncio.LimitOverrunError as overrun:
            line += await reader.readexactly(overrun.consumed)


class Pipe:
    """Connects two commands. Either one closes it when it exits, and a write after that ends the writer."""

    def __init__(self) -> None:
        self.reader = asyncio.StreamReader(sys.maxsize)
        self._is_closed = False

    def write(self, data: bytes) -> None:
        if self._is_closed:
            raise Exit(_KILLED_BY_SIGPIPE)
        self.reader.feed_data(data)

    def close(self) -> None:
        self._is_closed = True
        self.reader.feed_eof()
