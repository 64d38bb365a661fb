"""The iteration order of Java's HashMap, in which Kafka keeps the items of some requests.

klamm imitates this order because it determines which of several errors is returned, and in which order a request's
records are written.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable
from typing import Final, TypeVar

K = TypeVar("K")

DEFAULT_CAPACITY: Final = 16
"""The capacity of a Java HashMap that is created without an explicit initial capacity."""
_CHARACTERS_MAX: Final = 16384


def string_hash(text: str) -> int:
    """Return Java's `String.hashCode` as an unsigned 32-bit number."""
    code = 0
    data = text.encode("utf-16-be", "surrogatepass")
    for i in range(0, len(data), 2):
        code = (31 * code + (data[i] << 8) + data[i + 1]) & 0xFFFFFFFF
    return code


def in_hash_order(names: Iterable[str], capacity: int = DEFAULT_CAPACITY) -> list[str]:
    """Return the distinct names in the iteration order of a Java HashMap whose initial capacity is `capacity`.

    If the names are longer in total than any valid request allows, they are returned in their original order, because
    hashing them would take too long.
    """
    distinct = list(dict.fromkeys(names))
    if sum(map(len, distinct)) > _CHARACTERS_MAX:
        return distinct
    return in_bucket_order(distinct, string_hash, capacity)


def in_bucket_order(keys: Collection[K], hash_of: Callable[[K], int], capacity: int) -> list[K]:
    """Order distinct keys like a Java HashMap whose initial capacity is `capacity`. `hash_of` is unsigned."""
    buckets = 1
    while buckets < capacity:
        buckets *= 2
    while len(keys) > buckets * 3 // 4:
        buckets *= 2
    return sorted(keys, key=lambda key: _bucket(hash_of(key), buckets))


def _bucket(code: int, buckets: int) -> int:
    return (code ^ code >> 16) & (buckets - 1)
