"""Which of the fetched records a member gets (KIP-932), and in which portions.

As in Kafka, offsets that compaction has removed before the first fetched batch are skipped. Later ones are acquired and
counted like records; members acknowledge them as gaps.
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Iterator, Sequence
from itertools import groupby
from operator import attrgetter
from typing import Final

from klamm.server.shares.delivery import ACQUIRED, UNREAD, Batch, Delivery, Span
from klamm.tuples import NamedTuple

_THROTTLED_COUNT_MIN: Final = 2

_first = attrgetter("first")


class FetchedBatch(NamedTuple):
    """A record batch of the log, with its place in what was read."""

    first: int
    last: int
    start: int
    end: int
    is_aborted: bool = False
    """Part of an aborted transaction, for a group that reads committed records only."""


class Limits(NamedTuple):
    """What a member gets at most, and for how long."""

    max_records: int
    """The last record batch may exceed it, unless `is_strict`."""
    batch_size: int
    """The number of records from which on a new portion begins."""
    is_strict: bool
    """KIP-1206."""
    max_locks: int
    """No new records are acquired while so many are being delivered."""
    delivery_limit: int
    deadline_ms: float


class Acquired(NamedTuple):
    """Records that a member has now, with the number of their deliveries."""

    first: int
    last: int
    delivery_count: int


def last_needed(delivery: Delivery, first_offset: int, limits: Limits) -> int:
    """The offset up to which `acquire` needs batches, if the first one begins at `first_offset`."""
    room = _room(delivery, limits)
    for span in delivery.available(first_offset):
        room -= span.last - max(span.first, first_offset) + 1
        if room <= 0:
            return span.last + room if limits.is_strict or span.batch is UNREAD else span.batch.last
    if delivery.window >= limits.max_locks:
        return delivery.new_offset - 1
    return max(delivery.new_offset, first_offset) + room - 1


def acquire(delivery: Delivery, member: str, fetched: Sequence[FetchedBatch], limits: Limits) -> list[Acquired]:
    """Give available records, then new ones, to a member. `fetched` was read from the next offset of `delivery`."""
    delivery.archive_available(delivery.start_offset, fetched[0].first - 1)
    chosen = list(_choose(delivery, fetched, limits))
    for batch in fetched:
        # Records of aborted transactions are not delivered. Their state need not be stored: the log has it.
        if batch.is_aborted and chosen:
            delivery.archive_available(batch.first, min(batch.last, chosen[-1][1]))
    found: list[Acquired] = []
    last: Span | None = None
    for span in (span for offsets in chosen for span in delivery.between(*offsets) if span.is_available):
        span.state, span.member, span.deadline_ms = ACQUIRED, member, limits.deadline_ms
        span.count += 1
        if last is not None and last.batch is span.batch and last.last + 1 == span.first and last.count == span.count:
            found[-1] = found[-1]._replace(last=span.last)
        else:
            found.append(Acquired(span.first, span.last, span.count))
        last = span
    return found


def _room(delivery: Delivery, limits: Limits) -> int:
    """The number of offsets to acquire. If no lock is free, that is for available records only."""
    free = limits.max_locks - delivery.window
    return min(limits.max_records, free) if free > 0 else limits.max_records


def _choose(delivery: Delivery, fetched: Sequence[FetchedBatch], limits: Limits) -> Iterator[tuple[int, int]]:
    """The first and last offsets of the spans to acquire, in order."""
    end, has_free_locks = fetched[-1].last, delivery.window < limits.max_locks
    room = left = _room(delivery, limits)
    available = [span for span in delivery.available(fetched[0].first) if span.first <= end]
    for batch, same in groupby(available, attrgetter("batch")):
        spans = list(same)
        if batch is UNREAD:
            for first, last in [(span.first, min(span.last, end)) for span in spans]:
                if left > 0:
                    last = _add_new(delivery, fetched, Batch(first, last), limits, left)
                    left -= last - first + 1
                    yield first, last
        else:
            is_throttled = max(span.count for span in spans) >= _throttle_from(limits)
            if is_throttled and left < room:
                return
            for first, last in _again(spans, end, limits, left):
                delivery.divide(last + 1)
                left -= last - first + 1
                yield first, last
            if is_throttled:
                return
        if left <= 0:
            return
    first = max(delivery.new_offset, fetched[0].first)
    if has_free_locks and first <= end:
        yield first, _add_new(delivery, fetched, Batch(first, end), limits, left)


def _again(spans: Sequence[Span], end: int, limits: Limits, room: int) -> Iterator[tuple[int, int]]:
    """The available records of one portion to deliver again: all up to `end`, unless the limit is strict.

    Records that have failed often are delivered in ever smaller numbers, and alone at last: one of them may be the
    reason.
    """
    taken, most, is_throttled = 0, room if limits.is_strict else end + 1, False
    for span in spans:
        if span.count >= max(limits.delivery_limit - 1, _THROTTLED_COUNT_MIN):
            if not taken:
                yield span.first, span.first
            return
        if not is_throttled and span.count >= _throttle_from(limits):
            is_throttled = True
            size = max(1, (span.batch.last - span.batch.first + 1) >> (span.count - _throttle_from(limits) + 1))
            if size > taken:
                most = min(most, size)
        last = min(span.last, end, span.first + most - taken - 1)
        taken += last - span.first + 1
        yield span.first, last
        if taken == most:
            return


def _throttle_from(limits: Limits) -> int:
    """The number of deliveries from which on records are throttled: half of the limit."""
    return max(_THROTTLED_COUNT_MIN, (limits.delivery_limit + 1) // 2)


def _add_new(delivery: Delivery, fetched: Sequence[FetchedBatch], unread: Batch, limits: Limits, room: int) -> int:
    """Add `room` offsets from the start of `unread`, and the rest of their last record batch, as available portions.

    Returns the last offset to acquire. What exceeds a strict limit is left to others.
    """
    first = unread.first
    enough = min(first + room - 1, unread.last)
    high = bisect_right(fetched, enough, key=_first)
    last = min(max(enough, fetched[high - 1].last), unread.last)
    if not limits.is_strict:
        for batch in fetched[:high]:
            if batch.first - first >= max(limits.batch_size, 1):
                delivery.add(Batch(first, batch.first - 1))
                first = batch.first
    delivery.add(Batch(first, last))
    if limits.is_strict:
        delivery.divide(enough + 1)
        return enough
    return last
