"""Tracks a share partition's in-flight records: their state, their owner and their delivery count.

In-flight records lie between the start offset and the first offset never acquired. They are stored as spans of offsets
with the same state, so the cost does not depend on the number of records. A state change takes effect only once the
share coordinator has stored it (`settle`). Until then, the records still belong to their member.
"""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Iterable, Iterator, Sequence
from itertools import islice
from operator import attrgetter
from typing import Final

from klamm.coordinators.shares.state_batches import ACKNOWLEDGED, ARCHIVED, ARCHIVING, AVAILABLE, StateBatch
from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from klamm.tuples import NamedTuple

ACQUIRED: Final = 1
_FINAL: Final = frozenset({ACKNOWLEDGED, ARCHIVED})

GAP, ACCEPT, RELEASE, REJECT, RENEW = range(5)
"""The acknowledgement types."""

_first = attrgetter("first")
_last = attrgetter("last")


class DeliveryBatch(NamedTuple):
    """A delivery batch, which is a range of records that were first acquired together.

    Its size determines how many records are redelivered at a time after repeated failures.
    """

    first: int
    last: int


UNREAD: Final = DeliveryBatch(-1, -1)
"""The placeholder delivery batch for offsets that are missing from the state stored by the share coordinator.

If the log has these offsets, they are acquired like new records.
"""


class Span:
    """Records from `first` to `last` with the same state."""

    __slots__ = ("batch", "count", "deadline_ms", "first", "last", "member", "state", "target")

    def __init__(self, batch: DeliveryBatch, first: int, last: int, state: int = AVAILABLE, count: int = 0) -> None:
        self.batch, self.first, self.last, self.state, self.count = batch, first, last, state, count
        self.member = ""
        """The member that has acquired the records. Its lock expires at `deadline_ms`."""
        self.deadline_ms = 0.0
        self.target: int | None = None
        """The pending state that is being written to the share coordinator, or None."""

    @property
    def size(self) -> int:
        return self.last - self.first + 1

    @property
    def is_available(self) -> bool:
        return self.state == AVAILABLE and self.target is None

    @property
    def is_held(self) -> bool:
        return self.state == ACQUIRED and self.target is None


class Acknowledgement(NamedTuple):
    """An acknowledgement of one type for an offset range."""

    first: int
    last: int
    type: int


class Delivery:
    """The state, owner and delivery count of one share partition's in-flight records.

    This class has no clock, so callers pass in the current time.
    """

    def __init__(self, start_offset: int, batches: Iterable[StateBatch] = ()) -> None:
        """Restore the state stored by the share coordinator.

        Offsets that the state does not cover count as undelivered.
        """
        self.start_offset = self.new_offset = start_offset
        """The first in-flight offset (`start_offset`), and the first offset never acquired (`new_offset`)."""
        self.spans: list[Span] = []
        self.delivered = 0
        """The number of records after the start offset that are acknowledged or archived."""
        self.failed_state = ARCHIVED
        """The state that records enter when they are rejected or reach the delivery limit.

        It is ARCHIVING if the group has a dead-letter topic, and otherwise ARCHIVED.
        """
        for batch in batches:
            if batch.first_offset > self.new_offset:
                self._append(Span(UNREAD, self.new_offset, batch.first_offset - 1))
            first, last = max(batch.first_offset, start_offset), batch.last_offset
            self._append(Span(DeliveryBatch(first, last), first, last, batch.delivery_state, batch.delivery_count))
        self._may_have_available = True
        self._advance()

    def _append(self, span: Span) -> None:
        self.spans.append(span)
        self.new_offset = span.last + 1
        if span.state in _FINAL:
            self.delivered += span.size

    def add(self, batch: DeliveryBatch) -> None:
        """Add a batch of available records.

        The records must either be new, or lie within one span whose batch is `UNREAD`. A batch of new records may begin
        after `new_offset` if the log does not have the offsets in between.
        """
        if batch.first < self.new_offset:
            (span,) = self._cut_out(*batch)
            span.batch = batch
        else:
            if not self.spans:
                self.start_offset = batch.first
            self._append(Span(batch, *batch))
        self._may_have_available = True

    def available(self, offset: int) -> Iterator[Span]:
        """Yield the available spans that end at or after `offset`."""
        if self._may_have_available:
            later = islice(self.spans, bisect_left(self.spans, offset, key=_last), None)
            yield from (span for span in later if span.is_available)

    @property
    def next_offset(self) -> int:
        """The offset at which the next fetch reads: the first available record, or else the first new one."""
        span = next(self.available(self.start_offset), None)
        self._may_have_available = span is not None
        return self.new_offset if span is None else span.first

    @property
    def window(self) -> int:
        """The number of in-flight offsets, which `share.partition.max.record.locks` limits."""
        return self.new_offset - self.start_offset

    def delivered_with(self, changed: Iterable[StateBatch]) -> int:
        """Return the number of acknowledged or archived records once the states in `changed` take effect."""
        return self.delivered + sum(b.last_offset - b.first_offset + 1 for b in changed if b.delivery_state in _FINAL)

    # -- changes by members

    def acknowledge(
        self, member: str, acknowledgements: Iterable[Acknowledgement], limit: int, renewed_until_ms: float
    ) -> list[StateBatch]:
        """Start the state changes for a member's acknowledgements. Either all of them are started or none.

        Return the new states, which the caller must store and then pass to `settle`. A record that is released after
        `limit` deliveries is archived instead.

        Raises KafkaError with INVALID_REQUEST for offsets that were never acquired, and with INVALID_RECORD_STATE if
        the member does not hold the records.
        """
        changed: list[StateBatch] = []
        renewed: list[Span] = []
        try:
            for first, last, kind in acknowledgements:
                if last >= self.new_offset:
                    which = "first" if first >= self.new_offset else "last"
                    message = f"Batch record not found. The {which} offset in request is past acquired records."
                    raise KafkaError(errors.INVALID_REQUEST, message)
                for span in self._cut_out(max(first, self.start_offset), last):
                    if not span.is_held:
                        raise KafkaError(errors.INVALID_RECORD_STATE, _not_acquired(span))
                    if span.member != member:
                        raise KafkaError(errors.INVALID_RECORD_STATE, "Member is not the owner of batch record")
                    if kind == RENEW:
                        renewed.append(span)
                    else:
                        changed.append(_begin(span, self._target(span, kind, limit)))
        except KafkaError:
            self.settle(changed, is_stored=False)
            raise
        for span in renewed:
            span.deadline_ms = renewed_until_ms
        return changed

    def release(self, member: str, limit: int) -> list[StateBatch]:
        """Start releasing all records that a member holds."""
        return self._begin_release([span for span in self.spans if span.is_held and span.member == member], limit)

    def expire(self, now_ms: float, limit: int) -> list[StateBatch]:
        """Release the records whose locks have expired, without waiting for the share coordinator."""
        changed = self._begin_release([s for s in self.spans if s.is_held and s.deadline_ms <= now_ms], limit)
        self.settle(changed, is_stored=True)
        return changed

    @property
    def next_deadline_ms(self) -> float | None:
        """The time at which the next lock expires, or None."""
        return min((span.deadline_ms for span in self.spans if span.is_held), default=None)

    def _begin_release(self, spans: Sequence[Span], limit: int) -> list[StateBatch]:
        return [_begin(span, self._target(span, RELEASE, limit)) for span in spans]

    def _target(self, span: Span, kind: int, limit: int) -> int:
        if kind == ACCEPT:
            return ACKNOWLEDGED
        if kind == GAP:
            return ARCHIVED
        return AVAILABLE if kind == RELEASE and span.count < limit else self.failed_state

    def archive(self, first: int, last: int) -> list[StateBatch]:
        """Start archiving records that have been written to the dead-letter topic."""
        return [
            _begin(span, ARCHIVED)
            for span in self.between(first, last)
            if span.state == ARCHIVING and span.target is None
        ]

    @property
    def archiving(self) -> list[StateBatch]:
        """The records that still have to be written to the dead-letter topic."""
        return [StateBatch(s.first, s.last, s.state, s.count) for s in self.spans if s.state == ARCHIVING]

    def settle(self, changed: Sequence[StateBatch], *, is_stored: bool) -> None:
        """Complete a pending state change if the share coordinator has stored it, and otherwise roll it back."""
        for batch in changed:
            # The spans may have been split in the meantime.
            for span in self.between(batch.first_offset, batch.last_offset):
                target, span.target = span.target, None
                if target is not None and is_stored:
                    self._set(span, target)
        self._advance()

    def _set(self, span: Span, state: int) -> None:
        span.state = state
        if state == AVAILABLE:
            span.member = ""
            self._may_have_available = True
        elif state in _FINAL:
            self.delivered += span.size

    def archive_available(self, first: int, last: int) -> None:
        """Archive the available records in an offset range, so that they are not delivered."""
        for span in self._cut_out(max(first, self.start_offset), last):
            if span.is_available:
                self._set(span, ARCHIVED)
        self._advance()

    # -- the start offset

    def skip_to(self, offset: int) -> None:
        """Advance the start offset, because the log no longer has records below `offset`."""
        if offset <= self.start_offset:
            return
        self._cut_out(self.start_offset, offset - 1)
        self._drop(bisect_left(self.spans, offset, key=_last))
        self.start_offset, self.new_offset = offset, max(self.new_offset, offset)
        self._advance()

    def _advance(self) -> None:
        """Advance the start offset past the leading spans that are acknowledged or archived."""
        count = next((i for i, span in enumerate(self.spans) if span.state not in _FINAL), len(self.spans))
        if count:
            self._drop(count)
            self.start_offset = self.spans[0].first if self.spans else self.new_offset

    def _drop(self, count: int) -> None:
        self.delivered -= sum(span.size for span in self.spans[:count] if span.state in _FINAL)
        del self.spans[:count]

    # -- spans

    def between(self, first: int, last: int) -> list[Span]:
        """Return the spans that lie entirely within `first` to `last`."""
        low = bisect_left(self.spans, first, key=_first)
        high = low
        while high < len(self.spans) and self.spans[high].last <= last:
            high += 1
        return self.spans[low:high]

    def _cut_out(self, first: int, last: int) -> list[Span]:
        """Return the spans that cover `first` to `last`, splitting those that cross either boundary."""
        if first > last:
            return []
        low = self.divide(first)
        return self.spans[low : self.divide(last + 1)]

    def divide(self, offset: int) -> int:
        """Split the span that contains `offset`, so that a span begins at `offset`.

        Return the index of the first span that begins at or after `offset`.
        """
        index = bisect_left(self.spans, offset, key=_last)
        if index == len(self.spans) or self.spans[index].first >= offset:
            return index
        left = self.spans[index]
        right = Span(left.batch, offset, left.last, left.state, left.count)
        right.member, right.deadline_ms, right.target = left.member, left.deadline_ms, left.target
        left.last = offset - 1
        self.spans.insert(index + 1, right)
        return index + 1


def _not_acquired(span: Span) -> str:
    """Return Kafka's error message for acknowledging records that are not acquired.

    The wording depends on whether `span` still covers its whole delivery batch.
    """
    if (span.first, span.last) == span.batch:
        return "The batch cannot be acknowledged. The batch is not in the acquired state."
    return "The offset cannot be acknowledged. The offset is not acquired."


def _begin(span: Span, target: int) -> StateBatch:
    """Mark a whole span as changing to `target`, and return the state to store."""
    span.target = target
    return StateBatch(span.first, span.last, target, span.count)
