"""A connection that sends recorded frames and waits for responses by correlation id."""

from __future__ import annotations

import asyncio
import struct
from typing import TYPE_CHECKING, Final, cast

from klamm.kproto import errors
from klamm.kproto.apis import APIS
from klamm.kproto.errors import KafkaError, ProtocolError
from klamm.kproto.frame import SCRATCH_BYTES, FrameReader
from klamm.kproto.messages.header import RequestHeader
from klamm.proxy.exchange import read_exchange

if TYPE_CHECKING:
    from klamm.kproto.schema import Message
    from klamm.runtime.clock import Clock

_SIZE: Final = struct.Struct(">i")
_FRAME_SIZE_MAX: Final = 0x7FFFFFFF


class ReplayConnection(asyncio.BufferedProtocol):
    """A replay's connection to the server. Responses are buffered until `response` takes them."""

    def __init__(self) -> None:
        self.is_closed = False
        self._frames = FrameReader(memoryview(bytearray(SCRATCH_BYTES)), _FRAME_SIZE_MAX)
        self._transport: asyncio.Transport | None = None
        self._responses: list[bytes] = []
        self._arrived = asyncio.Event()

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast(asyncio.Transport, transport)

    def get_buffer(self, sizehint: int) -> memoryview:
        return self._frames.buffer()

    def buffer_updated(self, nbytes: int) -> None:
        self._responses += [bytes(frame) for frame in self._frames.received(nbytes)]
        if self._frames.error is not None:
            self.close()
        self._arrived.set()

    def connection_lost(self, exc: Exception | None) -> None:
        self._transport = None
        self.is_closed = True
        self._arrived.set()

    def send(self, frame: bytes) -> None:
        """Send a frame with its size prefix."""
        if self._transport is not None:
            self._transport.write(_SIZE.pack(len(frame)) + frame)

    async def response(self, correlation_id: int, clock: Clock, timeout_ms: float) -> bytes | None:
        """Wait for the response with a correlation id. Returns None after a timeout or when the connection is lost."""
        is_late = False

        def late() -> None:
            nonlocal is_late
            is_late = True
            self._arrived.set()

        timer = clock.call_later(timeout_ms, late)
        try:
            while True:
                self._arrived.clear()
                for index, frame in enumerate(self._responses):
                    if len(frame) >= 4 and _SIZE.unpack_from(frame)[0] == correlation_id:
                        return self._responses.pop(index)
                if self.is_closed or is_late:
                    return None
                await self._arrived.wait()
        finally:
            timer.cancel()

    async def ask(self, request: Message, version: int, *, clock: Clock, timeout_ms: float) -> Message:
        """Send a request that is not from the trace, and return its response. No other request may be pending.

        Raises KafkaError if no response arrives.
        """
        api = APIS[type(request).__schema__.key]
        header = RequestHeader(
            request_api_key=api.key, request_api_version=version, correlation_id=0, client_id="klamm"
        )
        frame = header.encode(api.request_header_version(version)) + request.encode(version)
        self.send(frame)
        response = await self.response(0, clock, timeout_ms)
        try:
            return read_exchange(memoryview(frame)).decode_response(response or b"").message
        except ProtocolError:
            raise KafkaError(errors.NETWORK_EXCEPTION, f"no valid response to {api.name}") from None

    def close(self) -> None:
        if self._transport is not None:
            self._transport.close()
