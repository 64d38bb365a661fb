"""Maps keys to partitions of a coordinator's topic.

The mapping must never change, because a node with a different mapping would look for stored groups in the wrong
partition.
"""

from __future__ import annotations

from functools import lru_cache
from operator import mul
from typing import Final

_POWERS: Final = tuple(pow(31, exponent, 1 << 32) for exponent in range(128))


def java_hash(text: str) -> int:
    """Return Java's `String.hashCode`, a signed 32-bit hash over UTF-16 code units."""
    if len(text) <= len(_POWERS) and text.isascii():
        # Fast path without a Python loop, because large groups hash every member id.
        h = sum(map(mul, text[::-1].encode(), _POWERS)) & 0xFFFFFFFF
        return h - (1 << 32) if h >> 31 else h
    units = text.encode("utf-16-be", "surrogatepass")
    h = 0
    for i in range(0, len(units), 2):
        h = (31 * h + (units[i] << 8 | units[i + 1])) & 0xFFFFFFFF
    return h - (1 << 32) if h >> 31 else h


def java_bucket(text: str) -> int:
    """Return a string's bucket in a Java `HashMap` of 16 buckets, which determines Kafka's iteration order."""
    h = java_hash(text) & 0xFFFFFFFF
    return (h ^ h >> 16) & 15


@lru_cache(maxsize=4096)
def partition_for(key: str, partition_count: int) -> int:
    """Return the partition for a group id, transactional id or share partition key."""
    h = java_hash(key)
    return 0 if h == -(1 << 31) else abs(h) % partition_count  # Kafka maps Integer.MIN_VALUE to 0
