"""The order in which Java iterates over its hash tables.

Kafka's assignors go over members, topics and partitions in this order, so it decides which member gets a partition.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable
from functools import lru_cache
from typing import Final, TypeVar

from klamm.coordinators.runtime.partitioner import java_hash

K = TypeVar("K")

_LOAD_FACTOR: Final = 0.75
_CAPACITY_MIN: Final = 16
_GOLDEN: Final = -7046029254386353131 & 0xFFFFFFFFFFFFFFFF
_MASK: Final = 0xFFFFFFFF


def member_order(member_ids: Collection[str], added: Iterable[str] = ()) -> list[str]:
    """Return the member ids in the order in which Kafka's assignors iterate over them.

    `member_ids` are the current members in join order. `added` are new members that are not in the group's hash table
    yet.
    """
    hashes = {member_id: string_hash(member_id) for member_id in (*member_ids, *added)}
    # Kafka's member table uses Fibonacci hashing: the slot is the upper bits of the hash times a constant.
    bits = 1
    while len(member_ids) * _LOAD_FACTOR > 1 << bits:
        bits += 1
    in_group = sorted(member_ids, key=lambda m: (_signed(hashes[m]) * _GOLDEN & 0xFFFFFFFFFFFFFFFF) >> (64 - bits))
    mask = _grown_capacity(len(hashes)) - 1
    return sorted((*in_group, *added), key=lambda m: _spread(hashes[m]) & mask)


def process_order(process_ids: Collection[str], member_count: int) -> list[str]:
    """Order process ids like a Java `HashMap` that was sized for `member_count` keys and filled by
    `computeIfAbsent`.
    """
    return _computed_order(process_ids, string_hash, 1 << (member_count - 1).bit_length())


def name_order(names: Collection[str]) -> list[str]:
    """Order topic names like a `HashSet` copied from a sorted list."""
    mask = _copied_capacity(len(names)) - 1
    return sorted(sorted(names), key=lambda name: _spread(string_hash(name)) & mask)


def topic_order(topic_ids: Collection[bytes]) -> list[bytes]:
    """Order topic ids like a `HashMap` filled one key at a time."""
    return _by_bucket(topic_ids, _grown_capacity(len(topic_ids)))


def copied_topic_order(topic_ids: Collection[bytes]) -> list[bytes]:
    """Order topic ids like a `HashSet` copied from a collection."""
    return _by_bucket(topic_ids, _copied_capacity(len(topic_ids)))


def partition_order(partitions: Collection[int]) -> list[int]:
    """Order partitions like a `HashSet` copied from a list."""
    mask = _copied_capacity(len(partitions)) - 1
    return sorted(sorted(partitions), key=lambda partition: _spread(partition) & mask)


def partition_hash(topic_id: bytes, partition: int) -> int:
    """Return the Java hash code of a topic id and partition."""
    return 31 * _uuid_hash(topic_id) + partition & _MASK


def filled_order(keys: Collection[K], hash_of: Callable[[K], int]) -> list[K]:
    """Order keys like a `HashSet` filled one key at a time."""
    mask = _grown_capacity(len(keys)) - 1
    return sorted(keys, key=lambda key: _spread(hash_of(key)) & mask)


def computed_order(keys: Collection[K], hash_of: Callable[[K], int], expected: int) -> list[K]:
    """Order keys like a `HashMap` sized for `expected` keys and filled by `computeIfAbsent`."""
    return _computed_order(keys, hash_of, 1 << int((expected + 1) / _LOAD_FACTOR).bit_length())


def _computed_order(keys: Collection[K], hash_of: Callable[[K], int], capacity: int) -> list[K]:
    """Order keys like a Java `HashMap` that starts with `capacity` buckets and is filled by `computeIfAbsent`.

    Unlike `put`, `computeIfAbsent` prepends a new key to its bucket, and it resizes the table one key later.
    """
    mask = _grown_capacity(len(keys) - 1, capacity) - 1
    newest_first = list(keys)
    newest_first.reverse()
    return sorted(newest_first, key=lambda key: _spread(hash_of(key)) & mask)


def _by_bucket(topic_ids: Collection[bytes], capacity: int) -> list[bytes]:
    mask = capacity - 1
    return sorted(topic_ids, key=lambda topic_id: _spread(_uuid_hash(topic_id)) & mask)


@lru_cache(maxsize=16384)
def string_hash(text: str) -> int:
    """Return Java's `String.hashCode`, unsigned. Cached, because each assignment hashes every member id."""
    return java_hash(text) & _MASK


def _uuid_hash(value: bytes) -> int:
    """Return Kafka's `Uuid.hashCode`, unsigned."""
    number = int.from_bytes(value[:8], "big") ^ int.from_bytes(value[8:], "big")
    return (number >> 32 ^ number) & _MASK


def _spread(hash_code: int) -> int:
    return hash_code ^ hash_code >> 16


def _signed(hash_code: int) -> int:
    return hash_code - (1 << 32) if hash_code >> 31 else hash_code


def _grown_capacity(count: int, capacity: int = _CAPACITY_MIN) -> int:
    while count > int(capacity * _LOAD_FACTOR):
        capacity *= 2
    return capacity


def _copied_capacity(count: int) -> int:
    capacity = _CAPACITY_MIN
    while int(count / _LOAD_FACTOR) + 1 > capacity:
        capacity *= 2
    return capacity
