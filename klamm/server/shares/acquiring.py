"""Decides which of the fetched records a member acquires (KIP-932), and how they are grouped into delivery batches.

A delivery batch is a range of records that are first acquired together.

Compaction can leave offsets without records. As in Kafka, such offsets are skipped if they come before the first
fetched batch. If they come later, they are acquired and counted like records, and members acknowledge them as gaps.
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Iterator, Sequence
from itertools import groupby
from operator import attrgetter
from typing import Final

from klamm.server.shares.delivery import ACQUIRED, UNREAD, Delivery, DeliveryBatch, Span
from klamm.tuples import NamedTuple

_THROTTLED_COUNT_MIN: Final = 2

_first = attrgetter("first")


class FetchedBatch(NamedTuple):
    """A record batch from the log: its offset range, and its byte range in the data that was read."""

    first: int
    last: int
    start: int
    end: int
    is_aborted: bool = False
    """Whether the batch belongs to an aborted transaction. This is set only for read_committed groups."""


class AcquireLimits(NamedTuple):
    """The limits on what a member acquires in one fetch, and the deadline of its locks."""

    max_records: int
    """The maximum number of records to acquire. Unless `is_strict` is true, the last record batch may exceed it."""
    batch_size: int
    """The number of records after which a new delivery batch begins."""
    is_strict: bool
    """Whether `max_records` is a hard limit (KIP-1206)."""
    max_locks: int
    """The maximum number of records in flight. No new records are acquired once it is reached."""
    delivery_limit: int
    deadline_ms: float


class Acquired(NamedTuple):
    """An offset range that a member has acquired, with its delivery count."""

    first: int
    last: int
    delivery_count: int


def last_needed(delivery: Delivery, first_offset: int, limits: AcquireLimits) -> int:
    """Return the offset up to which the caller must read the log before it calls `acquire`.

    `first_offset` is the base offset of the first batch that was read.
    """
    room = _room(delivery, limits)
    for span in delivery.available(first_offset):
        room -= span.last - max(span.first, first_offset) + 1
        if room <= 0:
            return span.last + room if limits.is_strict or span.batch is UNREAD else span.batch.last
    if delivery.window >= limits.max_locks:
        return delivery.new_offset - 1
    return max(delivery.new_offset, first_offset) + room - 1


def acquire(delivery: Delivery, member: str, fetched: Sequence[FetchedBatch], limits: AcquireLimits) -> list[Acquired]:
    """Acquire records for a member. Records that are due for redelivery are taken before new records.

    The caller must have read `fetched` starting at `delivery.next_offset`.
    """
    delivery.archive_available(delivery.start_offset, fetched[0].first - 1)
    chosen = list(_choose(delivery, fetched, limits))
    for batch in fetched:
        # Aborted records are not delivered. Their state need not be stored, because it follows from the log.
        if batch.is_aborted and chosen:
            _, last_chosen = chosen[-1]
            delivery.archive_available(batch.first, min(batch.last, last_chosen))
    acquired: list[Acquired] = []
    last: Span | None = None
    for span in (span for offsets in chosen for span in delivery.between(*offsets) if span.is_available):
        span.state, span.member, span.deadline_ms = ACQUIRED, member, limits.deadline_ms
        span.count += 1
        if last is not None and last.batch is span.batch and last.last + 1 == span.first and last.count == span.count:
            acquired[-1] = acquired[-1]._replace(last=span.last)
        else:
            acquired.append(Acquired(span.first, span.last, span.count))
        last = span
    return acquired


def _room(delivery: Delivery, limits: AcquireLimits) -> int:
    """Return how many offsets the fetch may acquire.

    If the limit on record locks is already reached, the result is `max_records`, but the fetch may then acquire only
    redeliveries and no new records.
    """
    free = limits.max_locks - delivery.window
    return min(limits.max_records, free) if free > 0 else limits.max_records


def _choose(delivery: Delivery, fetched: Sequence[FetchedBatch], limits: AcquireLimits) -> Iterator[tuple[int, int]]:
    """Yield the (first, last) offsets of the spans to acquire, in order."""
    end, has_free_locks = fetched[-1].last, delivery.window < limits.max_locks
    room = left = _room(delivery, limits)
    available = [span for span in delivery.available(fetched[0].first) if span.first <= end]
    for batch, group in groupby(available, attrgetter("batch")):
        spans = list(group)
        if batch is UNREAD:
            for first, last in [(span.first, min(span.last, end)) for span in spans]:
                if left > 0:
                    last = _add_new(delivery, fetched, DeliveryBatch(first, last), limits, left)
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
        yield first, _add_new(delivery, fetched, DeliveryBatch(first, end), limits, left)


def _again(spans: Sequence[Span], end: int, limits: AcquireLimits, room: int) -> Iterator[tuple[int, int]]:
    """Yield the offset ranges to redeliver from one delivery batch (a range that was first acquired together).

    Normally these are all of `spans` up to offset `end`. If `limits.is_strict` is true, they cover at most `room`
    records. Records that have failed repeatedly are redelivered in ever smaller groups and finally one by one, to
    isolate a poison record.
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


def _throttle_from(limits: AcquireLimits) -> int:
    """Return the delivery count at which redelivery is throttled, which is half the delivery limit."""
    return max(_THROTTLED_COUNT_MIN, (limits.delivery_limit + 1) // 2)


def _add_new(
    delivery: Delivery, fetched: Sequence[FetchedBatch], unread: DeliveryBatch, limits: AcquireLimits, room: int
) -> int:
    """Add the first `room` offsets of `unread` to `delivery` as available records.

    The range is extended to the end of the record batch in which it ends. Returns the last offset to acquire. If
    `limits.is_strict` is true, the offsets in that extension are not acquired, and stay available for other members.
    """
    first = unread.first
    enough = min(first + room - 1, unread.last)
    high = bisect_right(fetched, enough, key=_first)
    last = min(max(enough, fetched[high - 1].last), unread.last)
    if not limits.is_strict:
        for batch in fetched[:high]:
            if batch.first - first >= max(limits.batch_size, 1):
                delivery.add(DeliveryBatch(first, batch.first - 1))
                first = batch.first
    delivery.add(DeliveryBatch(first, last))
    if limits.is_strict:
        delivery.divide(enough + 1)
        return enough
    return last
