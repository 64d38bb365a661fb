"""Finds out from a topic's latest records which partitioner its producers use."""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from typing import Final

from klamm.client.offsets import log_ranges
from klamm.client.operation import Denied, Operation
from klamm.client.partitioners import HASHES
from klamm.client.reading import Reader
from klamm.client.routing import find_topic

AUTO: Final = "auto"
SAME: Final = "same"
"""Keeps each record's partition number."""
PARTITIONERS: Final = (AUTO, *HASHES, SAME)
_PARTITIONS_MAX: Final = 20
_RECORDS_PER_PARTITION: Final = 50
_EARLIER_COUNT_MAX: Final = 128
_KEY_BYTES_MAX: Final = 1024
"""Longer keys are ignored, because hashing them in Python would block the event loop."""
_TELLING_KEYS: Final = 10
"""Fewer keys may have been placed by hand, or may fit a partitioner by chance."""


class KeyPlacement:
    """Some keys of a topic, and how many of them each partitioner would have put elsewhere."""

    def __init__(self, topic: str, partition_count: int) -> None:
        self.topic = topic
        self.partition_count = partition_count
        self.is_readable = True
        self._keys: set[tuple[bytes, int]] = set()
        self._highest_index = 0
        self._misplaced = Counter[str]()
        self._earlier_counts = range(1, min(partition_count, _EARLIER_COUNT_MAX + 1))
        self._earlier_fits = {name: Counter[int]() for name in HASHES}
        """Partitioner -> a smaller partition count -> how many of the misplaced keys that count explains."""

    def add(self, key: bytes | None, index: int) -> None:
        """Count a key. librdkafka spreads empty keys at random, so they tell nothing."""
        self._highest_index = max(self._highest_index, index)
        if not key or len(key) > _KEY_BYTES_MAX or (key, index) in self._keys:
            return
        self._keys.add((key, index))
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
        return len(self._keys)

    @property
    def confirms_partition_count(self) -> bool:
        """Whether the keys show that they were placed among this many partitions."""
        return self.key_count >= _TELLING_KEYS and bool(self.fitting)

    def may_split_keys(self, *, counts_unused: bool) -> bool:
        """Return whether the keys, which come from another topic, may be where this topic's producers do not put them.

        With `counts_unused`, an unused last partition is enough for a doubt, unless the keys confirm the count. Set it
        only once all keys are added.
        """
        if not self._keys or self.confirms_partition_count:
            return False
        source_may_be_smaller = self._highest_index + 1 < self.partition_count
        if self.fitting:
            return counts_unused and source_may_be_smaller
        return source_may_be_smaller or self.key_count >= _TELLING_KEYS

    def contradicts(self, other: KeyPlacement) -> bool:
        """Return whether both sets of keys fit a partitioner, but not the same one."""
        return bool(self.fitting and other.fitting) and set(self.fitting).isdisjoint(other.fitting)

    def check(self, key: bytes | None, index: int) -> str:
        """Count the key of a new record whose partition is given, and return a warning or ""."""
        self.add(key, index)
        if self.fitting:
            return ""
        return (
            f"the records keep their partitions, but no usual partitioner fits both their keys and those in "
            f"{self.topic}, so a key may be in two partitions"
        )

    def choose(self, wanted: str, preferred: Sequence[str] = ()) -> tuple[str, str]:
        """Return the partitioner to use for the user's choice, and a warning or "". `preferred` ones win a tie."""
        candidates = [name for name in (*preferred, *HASHES) if name in (self.fitting or HASHES)]
        best = min(candidates, key=self._unexplained)
        name = best if wanted == AUTO else wanted
        if name == SAME or self.partition_count == 1:
            return name, ""
        if not self.is_readable:
            return name, f"without READ on {self.topic}, klamm cannot check that the partitioner {name} fits"
        possible = [each for each in HASHES if not self._unexplained(each)]
        if self._misplaced[name]:
            share = f"{self._misplaced[name]} of {len(self._keys)} recent keys in {self.topic}"
            other = "no partitioner of klamm fits all of them"
            if self.fitting:
                other = f"{best} fits all of them"
            elif possible == [best]:
                other = f"{best} fits all of them if the topic once had fewer partitions"
            return name, f"{share} are not where the partitioner {name} puts them; {other}"
        if wanted == AUTO and len(possible) > 1:
            return name, f"{self.topic} has too few keys to show its partitioner; choose one if {name} is wrong"
        return name, ""

    def _unexplained(self, name: str) -> int:
        """Count the keys that a partitioner would have put elsewhere, even if the topic once had fewer partitions."""
        return self._misplaced[name] - max(self._earlier_fits[name].values(), default=0)


def find_placement(topic: str) -> Operation[KeyPlacement]:
    leaders = (yield from find_topic(topic)).leaders
    placement = KeyPlacement(topic, len(leaders))
    if len(leaders) == 1:
        return placement
    ranges = yield from log_ranges([(topic, index) for index in leaders], is_partial=True)
    filled = [partition for partition, (start, end) in ranges.items() if start < end][:_PARTITIONS_MAX]
    starts, ends = {}, {}
    for partition in filled:
        start, end = ranges[partition]
        starts[partition] = max(start, end - _RECORDS_PER_PARTITION)
        ends[partition] = end
    reader = Reader(starts, ends)
    try:
        while not reader.is_done:
            for each in (yield from reader.read(wait_ms=100)):
                placement.add(each.record.key, each.partition_index)
                yield
    except Denied:
        placement.is_readable = False
    return placement
