"""A history of recent group events: rebalances and their causes, joins, departures and assignments."""

from __future__ import annotations

from collections import deque
from collections.abc import Iterable
from itertools import islice
from typing import TYPE_CHECKING, Any, Final

from klamm.coordinators.groups.holder import Holder
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from klamm.coordinators.groups.group_history import GroupHistory
    from klamm.runtime.clock import Clock

KEPT: Final = 2000
HOLDERS_MAX: Final = 100
"""The maximum number of members that an event lists. If more members own partitions, the event lists none."""
TOPICS_CHANGED: Final = "the partitions of its topics have changed"


class GroupEvent(NamedTuple):
    """An event in a group.

    `kind` is "join", "leave", "remove", "rebalance", "generation" or "assign". `epoch` is the classic generation, or
    the group or member epoch.
    """

    number: int
    time_ms: int
    group_id: str
    kind: str
    text: str
    member_id: str
    client_id: str
    epoch: int
    holders: tuple[Holder, ...]


class GroupEvents:
    """A ring buffer of the latest events in this broker's groups. Events are rare, so recording is always on."""

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self.history: GroupHistory | None = None
        """Gets more detail, if the broker has a console."""
        self._events: deque[tuple[Any, ...]] = deque(maxlen=KEPT)
        """The events, as plain tuples of the `GroupEvent` fields.

        Tuples are used because they are cheaper to create and most events are never read.
        """
        self.last = 0
        """The sequence number of the latest event."""

    def add(
        self,
        group_id: str,
        kind: str,
        text: str,
        *,
        member_id: str = "",
        client_id: str = "",
        epoch: int = -1,
        holders: Iterable[Holder] = (),
        in_history: str | None = "",
    ) -> None:
        """Record an event. `in_history` is its kind in the history if that differs, or None to leave it out there."""
        self.last += 1
        held: tuple[Holder, ...] = ()
        if holders and len(held := tuple(islice(holders, HOLDERS_MAX + 1))) > HOLDERS_MAX:
            held = ()
        self._events.append((self.last, self._clock.time_ms(), group_id, kind, text, member_id, client_id, epoch, held))
        if self.history is not None and in_history is not None:
            self.history.add(group_id, in_history or kind, text, member_id, client_id, epoch, held)

    @property
    def is_full(self) -> bool:
        return len(self._events) == self._events.maxlen

    def clear(self) -> None:
        self._events.clear()
        if self.history is not None:
            self.history.clear()

    def after(self, number: int, group_id: str | None = None) -> list[GroupEvent]:
        """Return the events after event `number`, oldest first, optionally for one group only."""
        if number >= self.last:
            return []
        events = []
        for fields in self._events:
            event_number, _, event_group_id = fields[:3]
            if event_number > number and group_id in (None, event_group_id):
                events.append(GroupEvent(*fields))
        return events
