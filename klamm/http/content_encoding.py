"""Content codings: compression of request and response bodies (RFC 9110, 8.4 and 12.5.3)."""

from __future__ import annotations

import zlib
from collections.abc import Iterator
from typing import Final

GZIP: Final = "gzip"
CODINGS: Final = (GZIP, "deflate")
_PLAIN: Final = ("", "identity")
"""The `Content-Encoding` values that mean "not compressed"."""
_GZIP_FORMAT: Final = 16 + zlib.MAX_WBITS
_INPUT_BYTES: Final = 8192
_OUTPUT_BYTES: Final = 65536


def coding_of(header: str) -> str:
    """Normalize a `Content-Encoding` value. Returns "" for an uncompressed body."""
    names = [name.strip().removeprefix("x-") for name in header.lower().split(",")]
    return ", ".join(name for name in names if name not in _PLAIN)


def inflated(body: bytes, coding: str) -> Iterator[bytes]:
    """Decompress a body whose `coding` is one of `CODINGS`, yielding small pieces.

    Raises ValueError if it is corrupt.
    """
    # Some clients send raw deflate. A zlib header is recognized by its two bytes being a multiple of 31.
    has_header = body[0] & 0x0F == zlib.DEFLATED and int.from_bytes(body[:2]) % 31 == 0
    if coding == GZIP:
        form = _GZIP_FORMAT
    elif has_header:
        form = zlib.MAX_WBITS
    else:
        form = -zlib.MAX_WBITS
    stream, position = zlib.decompressobj(form), 0
    while True:
        data = body[position : position + _INPUT_BYTES]
        try:
            piece = stream.decompress(data, _OUTPUT_BYTES)
        except zlib.error as error:
            raise ValueError(str(error).rpartition(": ")[2]) from None
        position += len(data) - len(stream.unused_data if stream.eof else stream.unconsumed_tail)
        yield piece
        if not stream.eof:
            if not data and not piece:
                raise ValueError("it is incomplete")
        elif position == len(body):
            return
        elif coding == GZIP:  # a file can have several members
            stream = zlib.decompressobj(form)
        else:
            raise ValueError("it has data after its end")


def accepts_gzip(header: str) -> bool:
    """Return whether an `Accept-Encoding` value allows gzip."""
    weights = {}
    for part in header.lower().replace(" ", "").split(","):
        name, _, weight = part.partition(";q=")
        weights[name.removeprefix("x-")] = not weight or bool(weight.strip("0."))
    return weights.get(GZIP, weights.get("*", False))


def gzip_stream() -> zlib._Compress:
    """Create a gzip compressor with the fastest level."""
    return zlib.compressobj(zlib.Z_BEST_SPEED, wbits=_GZIP_FORMAT)
