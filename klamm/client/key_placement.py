"""Finds out from a topic's latest records which partitioner its producers use."""

from __future__ import annotations

import math
from collections import Counter
from collections.abc import Callable, Container, Sequence
from contextlib import suppress
from itertools import islice
from typing import Final

from klamm.client.offsets import log_ranges
from klamm.client.operation import Denied, Operation, ReadClock
from klamm.client.partitioners import HASHES
from klamm.client.producing import record_size
from klamm.client.reading import Consumed, Reader
from klamm.client.routing import find_topic
from klamm.tuples import NamedTuple

AUTO: Final = "auto"
SAME: Final = "same"
"""Keeps each record's partition number."""
PARTITIONERS: Final = (AUTO, *HASHES, SAME)
_PARTITIONS_MAX: Final = 20
_RECORDS_PER_PARTITION: Final = 50
_EMPTY_READS_MAX: Final = 20
"""Ends the reading if a partition has lost its leader meanwhile."""
_EARLIER_COUNT_MAX: Final = 128
_SAMPLED_KEYS: Final = 50
KEY_BYTES_MAX: Final = 1024
"""Longer keys are ignored, because hashing them in Python would block the event loop."""
TELLING_KEYS: Final = 10
"""Fewer keys may have been placed by hand, or may fit a partitioner by chance."""
_ODDS_MIN: Final = 100
"""Keys are evidence for a partitioner if it fits them by chance at most once in this many topics."""
_ODDS_PER_EXPLAINED_KEY: Final = 4
"""Some earlier partition count explains a single key quite often, however many partitions the topic has now."""


class KeyPlacement:
    """Some keys of a topic, and how many of them each partitioner would have put elsewhere."""

    def __init__(self, topic: str, partition_count: int) -> None:
        self.topic = topic
        self.partition_count = partition_count
        self.keys: set[tuple[bytes, int]] = set()
        """Each key with each of its partitions."""
        self._indexes: dict[bytes, list[int]] = {}
        self.highest_index = 0
        self._misplaced = Counter[str]()
        self._earlier_counts = range(1, min(partition_count, _EARLIER_COUNT_MAX + 1))
        self._earlier_fits = {name: Counter[int]() for name in HASHES}
        """Partitioner -> a smaller partition count -> how many of the misplaced keys that count explains."""

    def add(self, key: bytes | None, index: int) -> None:
        """Count a key. librdkafka spreads empty keys at random, so they tell nothing."""
        self.highest_index = max(self.highest_index, index)
        if not key or len(key) > KEY_BYTES_MAX or (key, index) in self.keys:
            return
        self.keys.add((key, index))
        self._indexes.setdefault(key, []).append(index)
        for name, key_hash in HASHES.items():
            hashed = key_hash(key)
            if hashed % self.partition_count != index:
                self._misplaced[name] += 1
                self._earlier_fits[name].update(count for count in self._earlier_counts if hashed % count == index)

    @property
    def fitting(self) -> list[str]:
        """The partitioners that explain all the keys."""
        return [name for name in HASHES if not self._misplaced[name]]

    @property
    def key_count(self) -> int:
        return len(self.keys)

    @property
    def confirms_partition_count(self) -> bool:
        """Whether the keys show that they were placed among this many partitions."""
        return self.key_count >= TELLING_KEYS and bool(self.fitting)

    @property
    def repeated_count(self) -> int:
        """How many of `keys` are a further partition of a key."""
        return len(self.keys) - len(self._indexes)

    def other_partition(self, key: bytes, index: int) -> int | None:
        """Return the one partition that has the key's records, if there is one and it is not `index`."""
        indexes = self._indexes.get(key, ())
        return indexes[0] if len(indexes) == 1 and indexes[0] != index else None

    def had_fewer_partitions(self, name: str, key: bytes, index: int) -> bool:
        """Return whether a partitioner would have put the key at `index` when the topic had fewer partitions."""
        hashed = HASHES[name](key)
        return any(hashed % count == index for count in self._earlier_counts)

    def fitting_other_count(self) -> list[str]:
        """Return the partitioners that explain the first keys with another partition count, as in a dump's source.

        The one that needs the fewest partitions comes first, because among many counts, one fits a few keys by chance.
        """
        counts = [
            each for each in range(self.highest_index + 1, _EARLIER_COUNT_MAX + 1) if each != self.partition_count
        ]
        lowest = {}
        for name, key_hash in HASHES.items():
            hashed = [(key_hash(key), indexes[0]) for key, indexes in islice(self._indexes.items(), _SAMPLED_KEYS)]
            fits = (count for count in counts if all(number % count == index for number, index in hashed))
            if found := next(fits, None):
                lowest[name] = found
        return sorted(lowest, key=lowest.__getitem__)

    def contradicts(self, other: KeyPlacement) -> bool:
        """Return whether both sets of keys fit a partitioner, but not the same one, and `other` not by chance."""
        return bool(self.fitting) and other.fits_beyond_chance and set(self.fitting).isdisjoint(other.fitting)

    @property
    def fits_beyond_chance(self) -> bool:
        """Whether a partitioner fits all keys, and these are enough: 7 for two partitions, or 2 for ten."""
        odds: int = self.partition_count ** min(self.key_count, TELLING_KEYS)
        return bool(self.fitting) and odds >= _ODDS_MIN

    def favors(self, name: str, other: str) -> bool:
        """Return whether chance is ruled out as the reason why `name` explains the keys better than `other`."""
        if self.key_count >= TELLING_KEYS:
            return True
        if name in self.fitting:
            return self.fits_beyond_chance
        lead = max(self.unexplained(other) - self.unexplained(name), 0)
        odds: int = min(self.partition_count, _ODDS_PER_EXPLAINED_KEY) ** lead
        return odds >= _ODDS_MIN

    def moves_any(self, name: str, keys: Container[bytes]) -> bool:
        """Return whether a partitioner would take one of `keys` away from the partition that has its records."""
        known = (key for key in self._indexes if key in keys)
        return any(self.other_partition(key, HASHES[name](key) % self.partition_count) is not None for key in known)

    def best(self, preferred: Sequence[str] = ()) -> str:
        """Return the partitioner that explains the most keys. `preferred` ones win a tie."""
        candidates = [name for name in (*preferred, *HASHES) if name in (self.fitting or HASHES)]
        return min(candidates, key=self.unexplained)

    def misplaced(self, name: str) -> int:
        """Count the keys that a partitioner would have put elsewhere."""
        return self._misplaced[name]

    def unexplained(self, name: str) -> int:
        """Count the keys that a partitioner would have put elsewhere, even if the topic once had fewer partitions."""
        return self._misplaced[name] - max(self._earlier_fits[name].values(), default=0)


def find_placement(topic: str) -> Operation[KeyPlacement]:
    leaders = (yield from find_topic(topic)).leaders
    placement = KeyPlacement(topic, len(leaders))
    if len(leaders) == 1:
        return placement
    with suppress(Denied):  # without READ, there is no evidence
        yield from read_recent(topic, len(leaders), lambda each: placement.add(each.record.key, each.partition_index))
    return placement


class ReadLimit(NamedTuple):
    """When to stop reading: after this many bytes of records, or after this time."""

    size_bytes: float = math.inf
    time_ms: float = math.inf


_NO_LIMIT: Final = ReadLimit()


def read_recent(
    topic: str, partition_count: int, visit: Callable[[Consumed], object], limit: ReadLimit = _NO_LIMIT
) -> Operation[None]:
    """Call `visit` with the last records of some partitions. Raises KafkaError."""
    ranges = yield from log_ranges([(topic, index) for index in range(partition_count)], is_partial=True)
    filled = [partition for partition, (start, end) in ranges.items() if start < end][:_PARTITIONS_MAX]
    starts, ends = {}, {}
    for partition in filled:
        start, end = ranges[partition]
        starts[partition] = max(start, end - _RECORDS_PER_PARTITION)
        ends[partition] = end
    reader = Reader(starts, ends)
    empty_reads = size_bytes = 0
    deadline_ms = math.inf if limit is _NO_LIMIT else (yield ReadClock()) + limit.time_ms
    while not reader.is_done and empty_reads < _EMPTY_READS_MAX:
        records = yield from reader.read(wait_ms=100)
        empty_reads = 0 if records else empty_reads + 1
        for each in records:
            visit(each)
            size_bytes += record_size(each.record)
            yield
        if limit is not _NO_LIMIT and (size_bytes >= limit.size_bytes or (yield ReadClock()) >= deadline_ms):
            return
