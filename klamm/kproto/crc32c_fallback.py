"""A CRC-32C implementation for platforms where the `crc32c` library is not installed.

Snappy's framing format includes each chunk's CRC-32C. Compressing the data with cramjam just to read that checksum is
many times faster than a Python loop, so the loop only handles the last few bytes.
"""

from __future__ import annotations

from typing import Final

from klamm.kproto import compression

_POLYNOMIAL: Final = 0x82F63B78
_ALL_ONES: Final = 0xFFFFFFFF
_CHUNK_BYTES_MIN: Final = 32
_CHUNK_BYTES_MAX: Final = 64 * 1024
_CHECKSUM: Final = slice(14, 18)  # after the identifier of the stream, and the type and length of the chunk
_CHECKSUM_MASK: Final = 0xA282EAD8


def _crc_of_byte(crc: int) -> int:
    for _ in range(8):
        crc = (crc >> 1) ^ (_POLYNOMIAL if crc & 1 else 0)
    return crc


_TABLE: Final = [_crc_of_byte(byte) for byte in range(256)]


def crc32c(data: bytes | bytearray | memoryview, value: int = 0) -> int:
    """Return the checksum of `data`, continuing from an earlier `value`."""
    rest, cramjam = memoryview(data), compression.library("cramjam")
    while cramjam is not None and len(rest) >= _CHUNK_BYTES_MIN:
        chunk, rest = bytearray(rest[:_CHUNK_BYTES_MAX]), rest[_CHUNK_BYTES_MAX:]
        # Continuing from a value is the same as starting with that value XORed into the first four bytes.
        chunk[:4] = (int.from_bytes(chunk[:4], "little") ^ value).to_bytes(4, "little")
        masked = int.from_bytes(bytes(cramjam.snappy.compress(chunk))[_CHECKSUM], "little")
        rotated = (masked - _CHECKSUM_MASK) & _ALL_ONES
        value = (rotated << 15 | rotated >> 17) & _ALL_ONES
    crc = value ^ _ALL_ONES
    for byte in rest:
        crc = _TABLE[(crc ^ byte) & 255] ^ (crc >> 8)
    return crc ^ _ALL_ONES
