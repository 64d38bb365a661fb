"""The murmur2 hash, which Kafka's default partitioner applies to record keys."""

from __future__ import annotations

from typing import Final

from klamm import native

_SEED: Final = 0x9747B28C
_MULTIPLIER: Final = 0x5BD1E995
_MASK: Final = 0xFFFFFFFF


# C twin: `native_murmur2` in native/murmur2.c.
def murmur2_in_python(data: bytes, /) -> int:
    """Return the unsigned 32-bit murmur2 hash of `data`, with Kafka's seed."""
    value = _SEED ^ len(data)
    tail_at = len(data) - len(data) % 4
    for start in range(0, tail_at, 4):
        word = int.from_bytes(data[start : start + 4], "little")
        word = (word * _MULTIPLIER) & _MASK
        word = ((word ^ (word >> 24)) * _MULTIPLIER) & _MASK
        value = ((value * _MULTIPLIER) & _MASK) ^ word
    if tail_at < len(data):
        value ^= int.from_bytes(data[tail_at:], "little")
        value = (value * _MULTIPLIER) & _MASK
    value = ((value ^ (value >> 13)) * _MULTIPLIER) & _MASK
    return value ^ (value >> 15)


murmur2: Final = native.c.murmur2 if native.IS_ON else murmur2_in_python
