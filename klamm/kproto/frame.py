"""Splits a connection's bytes into frames and parses their headers, without doing I/O.

A frame is an int32 size followed by that many bytes: a request or response header, then the body. All connections of an
event loop share one scratch buffer. A frame that does not fit into it gets its own buffer, either a recycled one or a
new one. A new buffer grows only as bytes arrive, so a peer that merely announces 100 MiB uses little memory.
"""

from __future__ import annotations

import struct
from collections import deque
from collections.abc import Sequence
from typing import Final

from klamm.kproto.apis import APIS
from klamm.kproto.codec_reader import read_tag_count, read_uvarint
from klamm.kproto.errors import ProtocolError
from klamm.tuples import NamedTuple

Chunks = Sequence[bytes | bytearray | memoryview]
"""The bytes of a frame in pieces."""

SCRATCH_BYTES: Final = 65536
_GROWTH_START: Final = 131072
_GROWTH_STEP: Final = 65536
_SPARE_BYTES_MAX: Final = 16 * 1024 * 1024
_UNPACK_SIZE: Final = struct.Struct(">i").unpack_from
_HEADER: Final = struct.Struct(">hhih")
_HEADER_START: Final = struct.Struct(">hhi").unpack_from
_PREFIX_0: Final = struct.Struct(">ii").pack
_PREFIX_1: Final = struct.Struct(">iix").pack


class RequestHeader(NamedTuple):
    """A request header, and the position of the body."""

    api_key: int
    api_version: int
    correlation_id: int
    client_id: str | None
    body: int


def read_api(frame: memoryview) -> tuple[int, int, int]:
    """Read a request's API key, version and correlation id, which is all that is needed to reject the request.

    Raises ProtocolError if the frame is too short.
    """
    try:
        return _HEADER_START(frame)
    except struct.error:
        raise ProtocolError("the request has fewer than 8 bytes, too few for a header") from None


def read_request_header(frame: memoryview) -> RequestHeader:
    """Read a request header, whose version (1 or 2) depends on the API and its version.

    Raises ProtocolError if the header is malformed or the API is unknown.
    """
    try:
        key, version, correlation_id, size = _HEADER.unpack_from(frame)
        api = APIS.get(key)
        if api is None:
            raise ProtocolError(f"unknown API key {key}")
        position = 10
        client_id = None
        if size >= 0:
            position += size
            if position > len(frame):
                raise ProtocolError("the client id exceeds the frame")
            client_id = str(frame[10:position], "utf-8", "kafka")  # replaces malformed UTF-8 like Kafka's reader
        if api.request_header_version(version) == 2:
            count = frame[position]
            position += 1
            if count:
                position = _skip_tags(frame, position - 1)
    except (struct.error, IndexError):
        raise ProtocolError("the frame ends within its header") from None
    return RequestHeader(key, version, correlation_id, client_id, position)


def _skip_tags(frame: memoryview, position: int) -> int:
    count, position = read_tag_count(frame, position)
    for _ in range(count):
        _, position = read_uvarint(frame, position)
        size, position = read_uvarint(frame, position)
        if size < 0 or position + size > len(frame):
            raise ProtocolError("a tagged field of the header exceeds the frame")
        position += size
    return position


def response_prefix(size: int, correlation_id: int, header_version: int) -> bytes:
    """Encode the frame size and response header for a body of `size` bytes."""
    if header_version:
        return _PREFIX_1(size + 5, correlation_id)
    return _PREFIX_0(size + 4, correlation_id)


class SpareBuffers:
    """A pool of large frame buffers.

    They are reused because allocating fresh memory takes longer than reading the bytes into it.
    """

    __slots__ = ("_buffers", "_size")

    def __init__(self) -> None:
        self._buffers: deque[bytearray] = deque()
        self._size = 0

    def take(self, size: int) -> bytearray | None:
        """Take a buffer of at least `size` bytes that no memoryview refers to. Return None if there is none."""
        for index, buffer in enumerate(self._buffers):
            if len(buffer) >= size and _is_free(buffer):
                del self._buffers[index]
                self._size -= len(buffer)
                return buffer
        return None

    def put(self, buffer: bytearray) -> None:
        """Return a buffer to the pool, even if memoryviews still refer to it. A full pool drops its oldest buffers."""
        self._buffers.append(buffer)
        self._size += len(buffer)
        while self._size > _SPARE_BYTES_MAX:
            self._size -= len(self._buffers.popleft())


def _is_free(buffer: bytearray) -> bool:
    """Return whether no memoryview refers to `buffer`, by testing whether Python allows resizing it."""
    try:
        last = buffer.pop()
    except BufferError:
        return False
    buffer.append(last)
    return True


class FrameSizeError(ProtocolError):
    """A frame's size is negative or above the limit. If the peer uses another protocol, `size` is its first bytes."""

    def __init__(self, size: int, size_max: int) -> None:
        super().__init__(f"invalid frame size {size} (the limit is {size_max})")
        self.size, self.size_max = size, size_max


class FrameReader:
    """Splits the bytes of one connection into frames.

    Read n bytes into `buffer()`, then call `received(n)` to get the complete frames. The frames are views that are
    valid only until the next call to `buffer()`. The exception is a frame with its own buffer, which stays valid; the
    attribute `owned` is then true.

    Only readers on the same event loop may share `scratch` and `spares`, because another thread could overwrite the
    buffer between the read and the call to `received`.
    """

    __slots__ = ("_big", "_have", "_need", "_scratch", "_spares", "error", "is_large", "owned", "size_max", "tail")

    def __init__(self, scratch: memoryview, size_max: int, spares: SpareBuffers | None = None) -> None:
        self._scratch = scratch
        self._spares = spares or SpareBuffers()
        self.size_max = size_max
        self.tail = b""
        """The bytes received so far of an incomplete frame that is small enough for the scratch buffer."""
        self._big: bytearray | None = None
        self.is_large = False
        """Whether the incomplete frame has its own buffer."""
        self._have = self._need = 0
        self.owned = False
        self.error: ProtocolError | None = None
        """The error for a frame size that is negative or above the limit, or None.

        Frames before the error are valid.
        """

    @property
    def pending_bytes(self) -> int:
        """The number of bytes received so far of the incomplete frame."""
        return self._have if self._big is not None else len(self.tail)

    @property
    def missing_bytes(self) -> int:
        """The number of bytes still missing from a frame that has its own buffer."""
        return self._need - self._have

    @property
    def buffer_bytes(self) -> int:
        """The memory held for the incomplete frame, which can exceed the bytes received."""
        return len(self.tail) if self._big is None else min(len(self._big), self._need)

    def buffer(self) -> memoryview:
        """Return the buffer to read the next bytes into. It is never empty."""
        if self._big is None:
            return self._scratch[len(self.tail) :] if self.tail else self._scratch
        if self._have == len(self._big):
            self._big = self._big + bytes(min(_rounded(self._need), self._have * 4) - self._have)
        return memoryview(self._big)[self._have : self._need]

    def small_buffer(self, size: int) -> memoryview:
        """Return a read buffer of at most `size` bytes. Use this instead of `buffer` when memory is low.

        It makes the frame's own buffer grow in smaller steps.
        """
        if self._big is not None and self._have == len(self._big):
            growth = max(size, self._have // 4)
            self._big = self._big + bytes(min(_rounded(self._need) - self._have, growth))
        return self.buffer()[:size]

    def received(self, count: int) -> list[memoryview]:
        """Process `count` new bytes and return the complete frames, without size prefixes. Check `error` afterwards."""
        if self._big is not None:
            return self._received_big(count)
        return self.split(0, self.join(count) if self.tail else count)

    def join(self, count: int) -> int:
        """Move the saved tail in front of the `count` new bytes, and return the end of the data in the scratch buffer.

        This is the first half of `received`, and must not be called if `is_large`.
        """
        held = len(self.tail)
        self._scratch[:held] = self.tail
        self.tail = b""
        return held + count

    def split(self, position: int, end: int) -> list[memoryview]:
        """Return the complete frames between `position` and `end` in the scratch buffer, and save the remainder.

        This is the second half of `received`. The caller has already served the frames before `position`.
        """
        data = self._scratch
        self.owned = False
        after_size = end - position - 4
        if 0 < after_size <= self.size_max:
            (size,) = _UNPACK_SIZE(data, position)
            if size == after_size:  # the usual case: exactly one frame
                return [data[position + 4 : end]]
        frames: list[memoryview] = []
        while end - position >= 4:
            (size,) = _UNPACK_SIZE(data, position)
            if size < 0 or size > self.size_max:
                self.error = FrameSizeError(size, self.size_max)
                return frames
            stop = position + 4 + size
            if stop > end:
                if size + 4 > len(data):
                    self._start_big(size, data[position + 4 : end])
                    return frames
                break
            frames.append(data[position + 4 : stop])
            position = stop
        if position < end:
            self.tail = bytes(data[position:end])
        return frames

    def _start_big(self, size: int, start: memoryview) -> None:
        self._need, self.is_large = size, True
        self._have = len(start)
        self._big = self._spares.take(size) or bytearray(min(_rounded(size), max(_GROWTH_START, self._have)))
        self._big[: self._have] = start

    def _received_big(self, count: int) -> list[memoryview]:
        self._have += count
        if self._have < self._need:
            return []
        assert self._big is not None
        frame = memoryview(self._big)[: self._need]
        self._spares.put(self._big)
        self._big, self.is_large = None, False
        self.owned = True
        return [frame]


def _rounded(size: int) -> int:
    """Round up, so that buffers can be reused for frames of similar sizes."""
    return -(-size // _GROWTH_STEP) * _GROWTH_STEP
