"""One of the two connections of a link, to the client or to the server."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import Final

from klamm.kproto.frame import SCRATCH_BYTES, Chunks, FrameReader, SpareBuffers
from klamm.proxy.lane import ignore
from klamm.system.stream import Stream

_FRAME_SIZE_MAX: Final = 0x7FFFFFFF
_SOCKET: Final = 1
"""The flag that pauses reading from a connection because the other side's socket buffer is full."""
LANE: Final = 2
"""The flag that pauses reading from a connection because the send queue to the other side has too much data."""
_OWN_SOCKET: Final = 4
"""The flag that pauses reading from a client because it does not read its responses."""


class Side(Stream):
    """A link's client or server connection.

    `peer` is the link's other connection. Reading from `peer` is paused while this socket's write buffer is full.
    """

    def __init__(
        self,
        scratch: memoryview,
        spares: SpareBuffers,
        on_data: Callable[[FrameReader, memoryview, int], None],
        on_close: Callable[[bool], None],
    ) -> None:
        """Create the protocol. The argument of `on_close` says whether it was only a half-close."""
        super().__init__()
        self.on_connect: Callable[[], None] | None = None
        self.peer: Side | None = None
        self._frames = FrameReader(scratch, _FRAME_SIZE_MAX, spares)
        self._on_data, self._on_close = on_data, on_close
        self._buffer = scratch[:SCRATCH_BYTES]

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        super().connection_made(transport)
        if self.on_connect is not None:
            self.on_connect()

    def get_buffer(self, sizehint: int) -> memoryview:
        self._buffer = self._frames.buffer()
        return self._buffer

    def buffer_updated(self, nbytes: int) -> None:
        self._on_data(self._frames, self._buffer, nbytes)

    def eof_received(self) -> bool:
        self._on_close(True)
        return True

    def connection_lost(self, exc: Exception | None) -> None:
        self.transport = None
        self._on_close(False)

    def release(self) -> None:
        """Close the connection, and drop the references to its link, which would be cycles."""
        self.on_connect = self.peer = None
        self._on_data = self._on_close = ignore
        self.close()

    def pause_writing(self) -> None:
        if self.on_connect is not None:  # a client, to which the proxy may respond without asking the server
            self.pause(_OWN_SOCKET)
        if self.peer is not None:
            self.peer.pause(_SOCKET)

    def resume_writing(self) -> None:
        self.resume(_OWN_SOCKET)
        if self.peer is not None:
            self.peer.resume(_SOCKET)

    def write(self, chunks: Chunks) -> None:
        """Send chunks, unless the connection is closed or closing."""
        if self.is_open:
            self.send(chunks)

    def finish(self) -> bool:
        """Half-close the connection. Returns False if the transport does not support that."""
        if self.transport is None or not self.transport.can_write_eof():
            return False
        self.transport.write_eof()
        return True
