"""A TCP connection with flow control, for the server's connections and the proxy.

Reading can be paused for several reasons at once. Each reason is a bit flag, and reading resumes when no flag is left.
Small chunks are joined before they are written.
"""

from __future__ import annotations

import asyncio
import os
from collections.abc import Sequence
from itertools import groupby
from os import write as _write
from typing import TYPE_CHECKING, Final, cast

if TYPE_CHECKING:
    from klamm.kproto.schema import RecordBytes

WRITE_BUFFER_BYTES: Final = 4 * 1024 * 1024
_JOIN_BELOW_BYTES: Final = 65536
_CHUNKS_MAX: Final = 256
"""The maximum number of chunks to write at once.

It stays below two limits: one system call accepts 1,024 chunks, and uvloop closes a connection that is given more than
2^20 chunks.
"""
_SMALL_CHUNK_BYTES: Final = 4096


class Stream(asyncio.BufferedProtocol):
    """A connection's protocol. `transport` is None before the connection is made and after it is lost."""

    def __init__(self) -> None:
        self.transport: asyncio.Transport | None = None
        self._reasons = 0
        self.fd = -1
        """The socket's file descriptor if code may write to it directly, bypassing the transport.

        Otherwise it is -1.
        """

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        # uvloop's transports do not derive from asyncio's.
        self.transport = cast(asyncio.Transport, transport)
        self.transport.set_write_buffer_limits(high=WRITE_BUFFER_BYTES)
        own = transport.get_extra_info("socket")
        if own is not None and transport.get_extra_info("sslcontext") is None and os.name == "posix":
            self.fd = own.fileno()

    @property
    def is_open(self) -> bool:
        return self.transport is not None and not self.transport.is_closing()

    @property
    def is_paused(self) -> bool:
        return self._reasons != 0

    def is_paused_for(self, reason: int) -> bool:
        return bool(self._reasons & reason)

    def pause(self, reason: int) -> None:
        """Stop reading because of `reason`, a bit flag.

        Reading continues once `resume` has been called for every reason.
        """
        if not self._reasons and self.transport is not None and not self.transport.is_closing():
            self.transport.pause_reading()
        self._reasons |= reason

    def resume(self, reason: int) -> None:
        """Clear the flag `reason`, and resume reading if there is no other reason to pause."""
        if not self._reasons & reason:
            return
        self._reasons &= ~reason
        if not self._reasons and self.transport is not None and not self.transport.is_closing():
            self.transport.resume_reading()

    # C twin: `can_send_directly` in native/produce.c.
    def send_one(self, data: RecordBytes) -> None:
        """Write one chunk. Does nothing if the connection is closed."""
        transport = self.transport
        if transport is None:
            return
        # Write directly. uvloop would defer the write to the end of the iteration, which doubles a small request's
        # cost.
        if self.fd >= 0 and not transport.get_write_buffer_size() and not transport.is_closing():
            try:
                sent = _write(self.fd, data)
            except OSError:  # let the transport handle the error or the full buffer
                sent = 0
            if sent == len(data):
                return
            data = memoryview(data)[sent:]
        transport.write(data)

    def send(self, chunks: Sequence[RecordBytes]) -> None:
        """Write chunks. Does nothing if the connection is closed.

        This bypasses an override of `send_one`, so that a subclass that overrides both methods sees each byte once.
        """
        if self.transport is None:
            return
        if len(chunks) == 1:
            Stream.send_one(self, chunks[0])
        elif sum(map(len, chunks)) < _JOIN_BELOW_BYTES:
            Stream.send_one(self, b"".join(chunks))
        else:
            self.transport.writelines(chunks if len(chunks) <= _CHUNKS_MAX else _merged(chunks))

    def close(self) -> None:
        """Close the connection once all written data is sent."""
        if self.transport is not None:
            self.transport.close()

    def abort(self) -> None:
        """Close at once and discard unsent data."""
        if self.transport is not None:
            self.transport.abort()


def _merged(chunks: Sequence[RecordBytes]) -> list[RecordBytes]:
    """Join adjacent small chunks. Large ones, which can be mapped files, are not copied."""
    merged: list[RecordBytes] = []
    for start in range(0, len(chunks), _CHUNKS_MAX):
        block = chunks[start : start + _CHUNKS_MAX]
        if max(map(len, block)) < _SMALL_CHUNK_BYTES:
            merged.append(b"".join(block))
            continue
        for is_small, run in groupby(block, lambda chunk: len(chunk) < _SMALL_CHUNK_BYTES):
            if is_small:
                merged.append(b"".join(run))
            else:
                merged.extend(run)
    return merged
