"""Zigzag varints, for lengths, deltas and counts in records of version 2.

The read functions return (value, next position). They raise IndexError at the end of the data, and ValueError for a
varint that is too long, so that a single `try` around a loop can catch both. The unsigned varints of flexible messages
are handled in `codec_reader.py` and `codec_writer.py`.
"""

from __future__ import annotations

from collections.abc import Mapping

from klamm.kproto.schema import RecordBytes

ONE_BYTE: tuple[int, ...] = tuple((n >> 1) ^ -(n & 1) for n in range(128))
"""The decoded value of each one-byte varint, indexed by the byte.

Hot loops use this table, and call `read_varint` only for longer varints.
"""
_FORMS: tuple[bytes, ...] = tuple(bytes((n,)) for n in range(128))


def read_varint(data: RecordBytes, position: int) -> tuple[int, int]:
    """Read a 32-bit number of at most five bytes. Like Kafka's reader, it ignores extra high bits."""
    value = data[position]
    if value < 128:
        return ONE_BYTE[value], position + 1
    if (byte := data[position + 1]) < 128:  # two bytes
        value += (byte << 7) - 128
        return (value >> 1) ^ -(value & 1), position + 2
    value = shift = 0
    while True:
        byte = data[position]
        position += 1
        value |= (byte & 127) << shift
        if byte < 128:
            value &= 0xFFFFFFFF
            return (value >> 1) ^ -(value & 1), position
        shift += 7
        if shift > 28:
            raise ValueError("varint is longer than five bytes")


def read_varlong(data: RecordBytes, position: int) -> tuple[int, int]:
    """Read a 64-bit number of at most ten bytes. Ignores extra high bits."""
    value = data[position]
    if value < 128:
        return ONE_BYTE[value], position + 1
    if (byte := data[position + 1]) < 128:
        value += (byte << 7) - 128
        return (value >> 1) ^ -(value & 1), position + 2
    value = shift = 0
    while True:
        byte = data[position]
        position += 1
        value |= (byte & 127) << shift
        if byte < 128:
            value &= 0xFFFFFFFFFFFFFFFF
            return (value >> 1) ^ -(value & 1), position
        shift += 7
        if shift > 63:
            raise ValueError("varlong is longer than ten bytes")


def write_varint(value: int) -> bytes:
    """Encode a signed number of up to 64 bits. 32-bit numbers take at most five bytes."""
    value = (value << 1) ^ (value >> 63)
    if value < 128:
        return _FORMS[value]
    if value < 16384:
        return bytes((value & 127 | 128, value >> 7))
    out = bytearray()
    while value > 127:
        out.append(value & 127 | 128)
        value >>= 7
    out.append(value)
    return bytes(out)


class _Varints(dict[int, bytes]):
    __slots__ = ()

    def __missing__(self, value: int) -> bytes:
        encoded = write_varint(value)
        if -1 <= value < 512:
            self[value] = encoded
        return encoded


VARINT: Mapping[int, bytes] = _Varints()
"""A lookup table that maps a number to the result of `write_varint`.

Hot loops use it to avoid a function call for small numbers.
"""
