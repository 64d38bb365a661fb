"""The hash functions with which the common clients choose a key's partition by default."""

from __future__ import annotations

import zlib
from collections.abc import Callable, Mapping
from typing import Final

from klamm.client.murmur2 import murmur2

JAVA: Final = "java"
LIBRDKAFKA: Final = "librdkafka"
SARAMA: Final = "sarama"


def _positive_murmur2(key: bytes) -> int:
    return murmur2(key) & 0x7FFFFFFF


def _fnv1a(key: bytes) -> int:
    """Return the absolute value of the key's signed FNV-1a hash, as sarama uses it."""
    value = 0x811C9DC5
    for byte in key:
        value = (value ^ byte) * 0x01000193 & 0xFFFFFFFF
    return min(value, 2**32 - value)


HASHES: Final[Mapping[str, Callable[[bytes], int]]] = {JAVA: _positive_murmur2, LIBRDKAFKA: zlib.crc32, SARAMA: _fnv1a}
"""A key's partition is its hash modulo the partition count."""
