"""The log of recent group events, for the `events` control, the reports and the console's page on rebalances.

| kind | meaning |
| --- | --- |
| `join`, `leave`, `remove` | A member has joined, has left, or has been removed by the coordinator. |
| `rebalance` | A classic group begins a rebalance, or a consumer, share or streams group a new epoch. |
| `generation` | All members of a classic group have joined. |
| `assign` | The members of a classic group have their partitions, or those of a consumer group's member have changed. |

Only the computation of rebalances needs the other kinds, so `GroupEvents.after` omits them:

| kind | meaning |
| --- | --- |
| `shrink` | A departure begins a new epoch of a consumer, share or streams group. |
| `progress` | A member of such a group has moved towards its target, and that is no `assign`. |
| `empty` | A rebalance has ended without members. |
| `load` | The group has been with another coordinator, so events are missing before this one. |
| `resume` | A rebalance that began at that coordinator goes on. |
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Collection, Iterable, Mapping
from itertools import islice, takewhile
from typing import TYPE_CHECKING, Any, Final

from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from klamm.runtime.clock import Clock

KEPT: Final = 2000
"""The most events that `after` returns, so that a control that reads them does not block the event loop."""
OF_GROUP_MAX: Final = 2000
TOTAL_MAX: Final = 20_000
_FEW: Final = 100
"""A group with no more events than this is dropped as a whole when room is needed, instead of losing its oldest."""
HOLDERS_MAX: Final = 100
"""The maximum number of members that an event lists. If more members own partitions, the event lists none."""
TOPICS_CHANGED: Final = "the partitions of its topics have changed"
_LISTED: Final = frozenset({"join", "leave", "remove", "rebalance", "generation", "assign"})


class Holder(NamedTuple):
    """A member and the partitions that it owns.

    In a classic group, `assigned` is the encoded assignment. In other groups, it maps topic names to partitions.
    """

    member_id: str
    client_id: str
    assigned: Any


class GroupEvent(NamedTuple):
    """An event in a group. `epoch` is the classic generation, or the group or member epoch."""

    number: int
    time_ms: int
    group_id: str
    holders: tuple[Holder, ...]
    kind: str
    text: str
    member_id: str = ""
    client_id: str = ""
    epoch: int = -1
    group_type: str = ""
    is_rejoin: bool = False
    """Whether the member of a `join` was in the classic group already."""
    size: int = 0
    """The number of members, if the event says that a member has moved towards its target."""
    has_target: bool = False
    instance_id: str | None = None


class GroupEvents:
    """The latest events in this broker's groups. Nothing is recorded before `start`."""

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._topic_name: Callable[[bytes], str | None] | None = None
        self.groups: dict[str, deque[GroupEvent]] = {}
        """Each group's events, so that a busy group does not push out the others. The latest event's group is last."""
        self.last = 0
        """The sequence number of the latest event."""
        self._count = 0
        self._cleared = self._dropped = 0
        """The numbers of the latest event that `clear` has removed, and of the latest one that is gone at all."""

    def start(self, topic_name: Callable[[bytes], str | None]) -> None:
        """Begin to record. `topic_name` returns a topic id's name, which is stored because topics get deleted."""
        self._topic_name = topic_name

    # Recording

    def add(self, group_id: str, kind: str, text: str, *, holders: Iterable[Holder] = (), **fields: Any) -> None:
        """Record an event. `fields` are further fields of `GroupEvent`."""
        if self._topic_name is None:
            return
        self.last += 1
        if len(held := tuple(islice(holders, HOLDERS_MAX + 1))) > HOLDERS_MAX:
            held = ()
        events = self.groups[group_id] = self.groups.pop(group_id) if group_id in self.groups else deque()
        events.append(GroupEvent(self.last, self._clock.time_ms(), group_id, held, kind, text, **fields))
        self._count += 1
        if len(events) > OF_GROUP_MAX:
            self._drop(group_id, 1)
        if self._count > TOTAL_MAX:
            self._make_room()

    def new_epoch(self, group: Any, text: str) -> None:
        """Record that the next epoch of a consumer, share or streams group begins."""
        self.add(group.group_id, "rebalance", text, epoch=group.epoch + 1, group_type=group.type_name)

    def shrinks(self, group: Any, leaving_count: int = 1) -> None:
        """Record that the next epoch of such a group begins because members leave it."""
        self.add(group.group_id, "shrink", "members are removed", epoch=group.epoch + 1, group_type=group.type_name)
        if leaving_count == len(group.members):
            self.emptied(group.group_id)

    def emptied(self, group_id: str) -> None:
        self.add(group_id, "empty", "no members are left")

    def moved(self, group: Any, member: Any, kind: str = "progress") -> None:
        """Record the new state of a member of such a group. The group may not have that state yet."""
        if (topic_name := self._topic_name) is None:
            return
        text, has_target, instance_id = "has its partitions", True, None
        is_known = member.member_id in group.members
        if group.type_name != "share":  # a share group's members neither wait for each other nor are static
            has_target, instance_id = member.is_reconciled_to(member.epoch), member.instance_id
            is_known = is_known or group.static_member(instance_id) is not None
            if any(member.revoking):
                text, has_target = "gives up partitions", False
            elif not has_target:
                text = "waits for partitions that others still own"
        assigned = member.assigned.by_label() if group.type_name == "streams" else _named(member.assigned, topic_name)
        self.add(
            group.group_id,
            kind,
            text,
            holders=[Holder(member.member_id, member.client_id, assigned)],
            member_id=member.member_id,
            client_id=member.client_id,
            epoch=member.epoch,
            group_type=group.type_name,
            size=len(group.members) + (not is_known),
            has_target=has_target,
            instance_id=instance_id,
        )

    def loaded(self, group_id: str, group: Any) -> None:
        """Record that this broker coordinates a group from now on, and how far its rebalance has come.

        `group` is None for a classic group, which is never loaded in the middle of a rebalance.
        """
        if group_id in self.groups:
            self.add(group_id, "load", "")
        if group is None or self._topic_name is None:
            return
        current = [member for member in group.members.values() if member.epoch == group.epoch]
        if len(current) < len(group.members) or group.state_name == "Reconciling":
            text = "continued from the group's previous coordinator"
            self.add(group_id, "resume", text, epoch=group.epoch, group_type=group.type_name)
            for member in current:
                self.moved(group, member)

    def _make_room(self) -> None:
        """Drop many events at once, because finding the largest group is O(n)."""
        largest = max(self.groups, key=lambda group_id: len(self.groups[group_id]))
        if len(self.groups[largest]) > _FEW:
            self._drop(largest, len(self.groups[largest]) // 2)
            return
        while self._count > TOTAL_MAX - _FEW:
            oldest = next(iter(self.groups))
            self._drop(oldest, len(self.groups[oldest]))

    def _drop(self, group_id: str, count: int) -> None:
        events = self.groups[group_id]
        for _ in range(count):
            self._dropped = max(self._dropped, events.popleft().number)
        if not events:
            del self.groups[group_id]
        self._count -= count

    def clear(self) -> None:
        self.groups.clear()
        self._count, self._cleared, self._dropped = 0, self.last, self.last

    # Reading

    @property
    def has_dropped(self) -> bool:
        """Whether events have been dropped since the last `clear`."""
        return self._dropped > self._cleared

    @property
    def is_full(self) -> bool:
        """Whether `after` may lack some of the events since the last `clear`."""
        return self.is_cut_after(self._cleared)

    def is_cut_after(self, number: int) -> bool:
        """Return whether `after(number)` may lack events."""
        return self._dropped > number or (self.last - number >= KEPT and len(self.after(number)) == KEPT)

    def after(self, number: int, group_id: str | None = None) -> list[GroupEvent]:
        """Return the latest `KEPT` events after event `number`, oldest first, optionally for one group only."""
        found: list[GroupEvent] = []
        for events in reversed(self.groups.values()) if group_id is None else [self.groups.get(group_id)]:
            if not events or events[-1].number <= number:
                break
            found += takewhile(lambda event: event.number > number, reversed(events))
        return sorted(event for event in found if event.kind in _LISTED)[-KEPT:]


def _named(
    assigned: Mapping[bytes, Collection[int]], topic_name: Callable[[bytes], str | None]
) -> dict[str, Collection[int]]:
    return {name: indexes for key, indexes in assigned.items() if (name := topic_name(key)) is not None}
