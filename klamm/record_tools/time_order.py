"""Puts the records of several partitions in the order of their timestamps, for a copy whose keys are in several."""

from __future__ import annotations

import heapq
from collections import deque
from collections.abc import Iterable, Mapping, Sequence
from typing import TYPE_CHECKING, Final

from klamm.client.reading import SHORT_STEP, Consumed, Reader

if TYPE_CHECKING:
    from klamm.client.operation import Operation
    from klamm.kproto.request import TopicPartition

_TRACKED_KEYS: Final = 20_000


class MergingReader:
    """Reads committed records like a `Reader`, but always takes the oldest of the partitions' next records."""

    def __init__(self, positions: Mapping[TopicPartition, int], ends: Mapping[TopicPartition, int]) -> None:
        self._readers = {
            each: Reader({each: offset}, ends, is_committed=True, reset=None) for each, offset in positions.items()
        }
        self._waiting: dict[TopicPartition, deque[Consumed]] = {each: deque() for each in positions}

    @property
    def positions(self) -> dict[TopicPartition, int]:
        return {
            each: records[0].record.offset if records else self._readers[each].positions[each]
            for each, records in self._waiting.items()
        }

    @property
    def is_done(self) -> bool:
        return not any(self._waiting.values()) and all(reader.is_done for reader in self._readers.values())

    def read(self, wait_ms: int, limit: int) -> Operation[list[Consumed]]:
        for partition, reader in self._readers.items():
            while not self._waiting[partition] and not reader.is_done:
                self._waiting[partition] += yield from reader.read(wait_ms)
        heads = [(records[0].record.timestamp, each) for each, records in self._waiting.items() if records]
        heapq.heapify(heads)
        merged: list[Consumed] = []
        while heads and len(merged) < min(limit, SHORT_STEP.records):
            _, partition = heads[0]
            records = self._waiting[partition]
            merged.append(records.popleft())
            if not records:  # its next record may be the oldest
                break
            heapq.heapreplace(heads, (records[0].record.timestamp, partition))
        return merged

    def put_back(self, consumed: Sequence[Consumed]) -> None:
        for each in reversed(consumed):
            self._waiting[each.partition].appendleft(each)


class KeyTimes:
    """Checks that a key's records from different partitions have ascending timestamps. It knows the first keys only."""

    def __init__(self) -> None:
        self.is_in_order = True
        self._latest: dict[int, tuple[int, int]] = {}
        """A key's hash -> its highest timestamp, and its last partition."""

    def add(self, records: Iterable[Consumed]) -> None:
        """Add the next records. Equal timestamps do not tell which value is newer, so they are not in order."""
        for (_, index), record, _ in records:
            if not record.key:
                continue
            latest_ms, last_index = self._latest.get(hashed := hash(record.key), (record.timestamp, index))
            if last_index != index and record.timestamp <= latest_ms:
                self.is_in_order = False
            if hashed in self._latest or len(self._latest) < _TRACKED_KEYS:
                self._latest[hashed] = max(latest_ms, record.timestamp), index
