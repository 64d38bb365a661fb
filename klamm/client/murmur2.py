"""The murmur2 hash, which Kafka's default partitioner applies to record keys."""

from __future__ import annotations


def murmur2(data: bytes) -> int:
    """Return the unsigned 32-bit murmur2 hash of `data`, with Kafka's seed."""
    mask, m = 0xFFFFFFFF, 0x5BD1E995
    value = 0x9747B28C ^ len(data)
    end = len(data) & ~3
    for start in range(0, end, 4):
        k = int.from_bytes(data[start : start + 4], "little") * m & mask
        value = (value * m & mask) ^ ((k ^ (k >> 24)) * m & mask)
    if end < len(data):
        value = (value ^ int.from_bytes(data[end:], "little")) * m & mask
    value = (value ^ (value >> 13)) * m & mask
    return value ^ (value >> 15)
