"""What has happened in groups lately: why they rebalanced, who joined and left, and who had which partitions."""

from __future__ import annotations

from collections import deque
from collections.abc import Iterable
from itertools import islice
from typing import TYPE_CHECKING, Any, Final

from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from klamm.runtime.clock import Clock

KEPT: Final = 2000
HOLDERS_MAX: Final = 100
"""An event of a larger group has no list of its members."""


class Holder(NamedTuple):
    """A member with its partitions, in the form of its group: an encoded assignment, or partitions by topic id."""

    member_id: str
    client_id: str
    assigned: Any


class GroupEvent(NamedTuple):
    """`kind`: join, leave, remove, rebalance, generation, or assign. `epoch`: the generation, or that of the group."""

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
    """The last events of all groups that this broker coordinates. They are few, so they are always recorded."""

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._events: deque[tuple[Any, ...]] = deque(maxlen=KEPT)
        """The fields of each `GroupEvent`: most are never read."""
        self.last = 0
        """The number of the last event."""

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
    ) -> None:
        self.last += 1
        held: tuple[Holder, ...] = ()
        if holders and len(held := tuple(islice(holders, HOLDERS_MAX + 1))) > HOLDERS_MAX:
            held = ()
        self._events.append((self.last, self._clock.time_ms(), group_id, kind, text, member_id, client_id, epoch, held))

    def clear(self) -> None:
        self._events.clear()

    def after(self, number: int, group_id: str | None = None) -> list[GroupEvent]:
        """Those after the event with that number, oldest first, of one group or of all."""
        if number >= self.last:
            return []
        return [GroupEvent(*event) for event in self._events if event[0] > number and group_id in (None, event[2])]
