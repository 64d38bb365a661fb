"""The events of each group in more detail, for the console's page on rebalances. Only a broker with a console has them.

Besides the kinds of `GroupEvent`, a history has these:

| kind | meaning |
| --- | --- |
| `rejoin` | A known member of a classic group has sent JoinGroup. |
| `loaded` | The group has been with another coordinator, so events are missing before this one. |
| `empty` | A rebalance has ended without members. |
| `revoke` | A member of a consumer, share or streams group must give up partitions. |
| `wait` | Such a member waits for partitions that others still own. |
| `reach` | Such a member has all partitions of its target. |

These groups have a `rebalance` for every new epoch, including those that a departure causes, and no `assign`.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Collection, Mapping
from typing import TYPE_CHECKING, Any, Final

from klamm.coordinators.groups.holder import Holder
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from klamm.runtime.clock import Clock

OF_GROUP_MAX: Final = 2000
TOTAL_MAX: Final = 20_000
_FEW: Final = 100
"""A group with no more events than this is dropped as a whole when room is needed, instead of losing its oldest."""


class Change(NamedTuple):
    """An event in a history. `size` is the number of members, if the event says that a member has moved."""

    number: int
    time_ms: int
    kind: str
    text: str = ""
    member_id: str = ""
    client_id: str = ""
    epoch: int = -1
    holders: tuple[Holder, ...] = ()
    group_type: str = ""
    size: int = 0
    instance_id: str | None = None


class GroupHistory:
    """Keeps each group's events apart, so that a busy group does not push out those of the others.

    `topic_name` returns the name for a topic id, or None. Names are looked up at once, because topics get deleted.
    """

    def __init__(self, clock: Clock, topic_name: Callable[[bytes], str | None]) -> None:
        self._clock, self._topic_name = clock, topic_name
        self.groups: dict[str, deque[Change]] = {}
        """The events by group id. The group with the latest event is last."""
        self.last = 0
        self.has_dropped = False
        self._count = 0

    def new_epoch(self, group: Any, text: str, member: Any = None, leaving_count: int = 0) -> None:
        """Record that the group's next epoch begins. If there is a `member`, `text` says what it has done."""
        who = ("", "") if member is None else (member.member_id, member.client_id)
        self.add(group.group_id, "rebalance", text, *who, group.epoch + 1, (), group.type_name)
        if leaving_count and leaving_count == len(group.members):
            self.add(group.group_id, "empty", "no members are left")

    def moved(self, group: Any, member: Any) -> None:
        """Record the new state of a member of a consumer, share or streams group, which may not have it yet."""
        kind, instance_id, is_known = "reach", None, member.member_id in group.members
        if group.type_name != "share":  # a share group's members neither wait for each other nor are static
            kind = "revoke" if any(member.revoking) else "reach" if member.is_reconciled_to(member.epoch) else "wait"
            instance_id = member.instance_id
            is_known = is_known or group.static_member(instance_id) is not None
        assigned = member.assigned.by_label() if group.type_name == "streams" else self._named(member.assigned)
        holder, size = Holder(member.member_id, member.client_id, assigned), len(group.members) + (not is_known)
        self.add(group.group_id, kind, "", *holder[:2], member.epoch, (holder,), group.type_name, size, instance_id)

    def loaded(self, group_id: str, group: Any) -> None:
        """Record that this broker coordinates a group from now on, and how far its rebalance has come.

        `group` is None for a classic group, which is never loaded in the middle of a rebalance.
        """
        if group_id in self.groups:
            self.add(group_id, "loaded")
        if group is None:
            return
        current = [member for member in group.members.values() if member.epoch == group.epoch]
        if len(current) < len(group.members) or group.state_name == "Reconciling":
            text = "continued from the group's previous coordinator"
            self.add(group_id, "rebalance", text, "", "", group.epoch, (), group.type_name)
            for member in current:
                self.moved(group, member)

    def _named(self, assigned: Mapping[bytes, Collection[int]]) -> dict[str, Collection[int]]:
        return {name: indexes for key, indexes in assigned.items() if (name := self._topic_name(key)) is not None}

    def add(self, group_id: str, *fields: Any) -> None:
        """Record an event with the fields of `Change` from `kind` on."""
        self.last += 1
        changes = self.groups[group_id] = self.groups.pop(group_id) if group_id in self.groups else deque()
        changes.append(Change(self.last, self._clock.time_ms(), *fields))
        self._count += 1
        if len(changes) > OF_GROUP_MAX:
            self._drop(group_id, 1)
        if self._count > TOTAL_MAX:
            self._make_room()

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
        changes = self.groups[group_id]
        for _ in range(count):
            changes.popleft()
        if not changes:
            del self.groups[group_id]
        self._count -= count
        self.has_dropped = True

    def clear(self) -> None:
        self.groups.clear()
        self._count, self.has_dropped = 0, False
