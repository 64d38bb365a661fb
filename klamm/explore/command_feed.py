"""The input of `klamm explore`: the seed's records and the items of `--input`, each divided into parts."""

from __future__ import annotations

import math
from collections.abc import Collection, Sequence
from typing import TYPE_CHECKING, Any, Final, Generic, TypeVar

from klamm.explore.feed import Feed
from klamm.explore.history import requests_of
from klamm.explore.items import Sender, item_numbers
from klamm.explore.outputs import Doubts

if TYPE_CHECKING:
    from klamm.explore.observer import Observer

T = TypeVar("T")

_LATER_SHARE: Final = 3
"""One in this many input records belongs to the later part."""
ALL_PARTS: Final = 3


class Parts(Generic[T]):
    """The records of one topic, or the items, that are still to be sent. They are divided into up to `count` parts."""

    def __init__(self, values: Sequence[T], count: int) -> None:
        self.first = list(values)
        self.later: list[T] = []
        self.last: list[T] = []
        count = min(count, len(values))
        if count == ALL_PARTS:
            self.last.append(self.first.pop())
        if count > 1:
            self.hold_back(max(len(values) // _LATER_SHARE, 1))

    def hold_back(self, count: int) -> None:
        """Divide the first and later parts anew, so that the later one has `count` values."""
        values = self.first + self.later
        self.first = values[: len(values) - count]
        self.later = values[len(values) - count :]


def _take(values: list[T], share: float = 1) -> list[T]:
    """Remove a share of the values from the front of the list, and return them."""
    taken = values[: math.ceil(share * len(values))]
    del values[: len(taken)]
    return taken


def _take_all_but_one(values: list[T]) -> list[T]:
    """Remove all but the last value from the list, and return them. A single value is taken too."""
    taken = values[: max(len(values) - 1, 1)]
    del values[: len(taken)]
    return taken


class CommandFeed(Feed):
    def __init__(self, observer: Observer, sender: Sender, part_count: int) -> None:
        super().__init__(observer)
        self.sender = sender
        self.attempts = sender.attempts
        self.hung_items = sender.hung
        self.items = Parts(item_numbers(observer.options), part_count)
        self._records: dict[str, Parts[Any]] = {}
        for topic, records in observer.options.seed.records.items():
            is_read = topic in observer.behaviour.inputs
            self._records[topic] = Parts(records, part_count if is_read else 1)
        self._all: list[Parts[Any]] = [self.items, *self._records.values()]
        self.restarted_ms: float | None = None
        """When the ending has restarted the application."""

    @property
    def later_count(self) -> int:
        return sum(len(each.later) for each in self._all)

    @property
    def has_later_part(self) -> bool:
        return self.later_count > 0

    @property
    def has_last_part(self) -> bool:
        return any(each.last for each in self._all)

    def hold_back(self, topic: str, count: int) -> None:
        self._records[topic].hold_back(count)

    def write_first_records(self, *, skipped: Collection[str] = ()) -> None:
        for topic, parts in self._records.items():
            if topic not in skipped:
                self._write(topic, _take(parts.first))

    def write_first(self) -> None:
        self.write_first_records()
        self._send(_take(self.items.first))

    def write_later(self, share: float = 1) -> None:
        for topic, parts in self._records.items():
            self._write(topic, _take(parts.later, share))
        self.sender.keeps_order = False
        self._send(_take(self.items.later, share))

    def reserve_for_the_fault(self) -> None:
        for parts in self._all:
            if parts.later and len(parts.first) > 1:
                parts.hold_back(len(parts.later) + 1)

    def write_for_the_fault(self) -> None:
        for topic, parts in self._records.items():
            self._write(topic, _take_all_but_one(parts.later))
        self.sender.keeps_order = False
        self._send(_take_all_but_one(self.items.later))

    def write_last(self) -> None:
        for parts in self._all:
            parts.later += _take(parts.last)
        self.write_later()

    def send_items_at_once(self) -> None:
        """Send the items that are left side by side."""
        self.sender.send_at_once(_take(self.items.later) + _take(self.items.last))

    def _write(self, topic: str, records: Sequence[Any]) -> None:
        if not records:
            return
        if topic in self.writers:
            self.writers[topic](records)
        else:
            self.produce(topic, records=records)

    def _send(self, items: list[str]) -> None:
        if items:
            self.sender.add(items)
            self._observer.restart_timers()

    @property
    def is_delivered(self) -> bool:
        return not self.sender.pending

    @property
    def lacks_one_item(self) -> bool:
        return len(self.sender.pending) == 1

    @property
    def is_refused(self) -> bool:
        if self.restarted_ms is not None:  # the restart is followed by a single item
            return bool(self.sender.pending)
        return len(self.sender.pending) > 1

    def doubts(self) -> Doubts:
        sent = [item for item in item_numbers(self._observer.options) if item not in self.items.last]
        if not sent:
            return Doubts()
        starts_ms = [0.0] if self.restarted_ms is None else [0.0, self.restarted_ms]
        writes_ms = [each.time for each in requests_of(self._observer.cluster, "Produce")]
        return self.sender.doubts(sent, starts_ms, writes_ms)
