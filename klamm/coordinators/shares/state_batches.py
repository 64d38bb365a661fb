"""Defines state batches, and merges new state batches into existing ones.

A state batch is an offset range whose records have the same delivery state. Where two batches overlap, the one with the
higher delivery count wins. If the counts are equal, the higher state wins. This rule makes duplicate writes harmless.
"""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Iterable
from typing import Final

from klamm.tuples import NamedTuple

AVAILABLE: Final = 0
ACKNOWLEDGED: Final = 2
ARCHIVING: Final = 3
"""The delivery state of a record that is being moved to a dead-letter topic."""
ARCHIVED: Final = 4


class StateBatch(NamedTuple):
    """The delivery state of the records from `first_offset` to `last_offset`, inclusive."""

    first_offset: int
    last_offset: int
    delivery_state: int
    delivery_count: int


def merge(batches: list[StateBatch], new: Iterable[StateBatch]) -> None:
    """Merge `new` into `batches` in place. `batches` must be sorted and must not overlap.

    Adjacent batches with the same state and delivery count are joined.
    """
    for batch in new:
        low = bisect_left(batches, batch.first_offset - 1, key=_last_offset)
        high = low
        while high < len(batches) and batches[high].first_offset <= batch.last_offset + 1:
            high += 1
        batches[low:high] = _joined(_overlaid(batches[low:high], batch))


def cut(batches: list[StateBatch], start_offset: int) -> None:
    """Trim `batches` in place so that they begin no earlier than `start_offset`."""
    passed = bisect_left(batches, start_offset, key=_last_offset)
    del batches[:passed]
    if batches and batches[0].first_offset < start_offset:
        batches[0] = batches[0]._replace(first_offset=start_offset)


def _last_offset(batch: StateBatch) -> int:
    return batch.last_offset


def _overlaid(old: list[StateBatch], new: StateBatch) -> Iterable[StateBatch]:
    """Yield the state batches that result from merging `new` into `old`, in offset order.

    Where two batches overlap, the one with the higher delivery count wins. If the counts are equal, the higher state
    wins.
    """
    offset = new.first_offset
    """The first offset of `new` that has not been yielded yet."""
    for batch in old:
        if batch.last_offset < new.first_offset or batch.first_offset > new.last_offset:
            if batch.first_offset > new.last_offset and offset <= new.last_offset:
                yield new._replace(first_offset=offset)
                offset = new.last_offset + 1
            yield batch
            continue
        if offset < batch.first_offset:
            yield new._replace(first_offset=offset, last_offset=batch.first_offset - 1)
        first, last = max(batch.first_offset, new.first_offset), min(batch.last_offset, new.last_offset)
        if _rank(batch) >= _rank(new):
            yield batch
        else:
            if batch.first_offset < first:
                yield batch._replace(last_offset=first - 1)
            yield new._replace(first_offset=first, last_offset=last)
            if last < batch.last_offset:
                yield batch._replace(first_offset=last + 1)
        offset = last + 1
    if offset <= new.last_offset:
        yield new._replace(first_offset=offset)


def _rank(batch: StateBatch) -> tuple[int, int]:
    return batch.delivery_count, batch.delivery_state


def _joined(batches: Iterable[StateBatch]) -> list[StateBatch]:
    joined: list[StateBatch] = []
    for batch in batches:
        if joined and joined[-1].last_offset + 1 == batch.first_offset and joined[-1][2:] == batch[2:]:
            joined[-1] = joined[-1]._replace(last_offset=batch.last_offset)
        else:
            joined.append(batch)
    return joined
