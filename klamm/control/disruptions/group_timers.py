"""The part of `advance` that shortens the timers of groups inside a broker. Live members' timers are left alone.

A member's timer has the key (kind, group id, member id), and a group's timer has the key (kind, group id).
"""

from __future__ import annotations

import math
from collections.abc import Hashable
from typing import TYPE_CHECKING, Any

from klamm.control.errors import NotYet
from klamm.control.tracking.member_tracker import SILENCE_MS, MemberKey, tracker_of
from klamm.coordinators.groups.classic.classic_group import ClassicGroup

if TYPE_CHECKING:
    from klamm.control.node_context import NodeContext
    from klamm.coordinators.groups.group_shard import GroupShard
    from klamm.coordinators.runtime.coordinator_runtime import ActiveShard
    from klamm.runtime.steps import Work


class _Shard:
    """A snapshot of the members and timers of one group coordinator shard."""

    def __init__(self, context: NodeContext, active: ActiveShard[GroupShard], known: dict[MemberKey, bool]) -> None:
        self._tracker, self._known = tracker_of(context.broker), known
        self._groups, self._loaded_ms = active.shard.groups, active.loaded_ms
        self.timers = active.driver.timers

    @property
    def members(self) -> list[MemberKey]:
        return [(group_id, member_id) for group_id, group in self._groups.items() for member_id in group.members]

    def is_alive(self, member: MemberKey) -> bool | None:
        """Return whether the member is alive.

        Returns None if that is unknown, because the member has sent no request to this coordinator.
        """
        if member in self._known:
            return self._known[member]
        group_id, member_id = member
        is_alive, group = self._tracker.is_alive(member, self._loaded_ms), self._groups.get(group_id)
        if is_alive is None and isinstance(group, ClassicGroup) and member_id in group.members:
            # The first JoinGroup of a static member, or of an old client, has no member id.
            return True if group.members[member_id].join_reply is not None else None
        return is_alive

    def ageing_timers(self) -> dict[Hashable, float]:
        """Return the remaining delays of the timers that can be shortened without removing a live member."""
        return {key: delay_ms for key, delay_ms in self.timers.delays_ms().items() if not self._is_kept(key)}

    def _is_kept(self, key: Any) -> bool:
        """Return whether a live member depends on this timer: (kind, group id) or (kind, group id, member id)."""
        kind, group_id, *member_ids = key
        if len(member_ids) == 1:
            return bool(self.is_alive((group_id, member_ids[0])))
        group = self._groups.get(group_id)
        if kind not in ("join", "sync") or not isinstance(group, ClassicGroup):
            return False
        not_joined = (member_id for member_id, member in group.members.items() if member.join_reply is None)
        missing = not_joined if kind == "join" else group.rebalance.pending_sync
        return any(self.is_alive((group.group_id, member_id)) for member_id in missing)


def _known_liveness(context: NodeContext) -> dict[MemberKey, bool]:
    """Map the members that wait for a response to True, and those that a fault rule has cut off to False."""
    tracker = tracker_of(context.broker)
    return dict.fromkeys(tracker.waiting(), True) | dict.fromkeys(tracker.cut_off(), False)


def _shards(context: NodeContext) -> list[_Shard]:
    known = _known_liveness(context)
    return [_Shard(context, active, known) for active in context.broker.groups.runtime.active if active.shard.groups]


def members(context: NodeContext) -> Work[dict[MemberKey, bool]]:
    """Return, for each member of this broker's groups, whether it is alive."""
    is_alive: dict[MemberKey, bool] = {}
    for shard in _shards(context):
        is_alive |= {member: bool(shard.is_alive(member)) for member in shard.members}
        yield
    return is_alive


def check_known(context: NodeContext, by_ms: int) -> Work[None]:
    """Raise NotYet if advancing by `by_ms` could expire a member that may still be looking for its new coordinator."""
    known, now_ms = _known_liveness(context), context.broker.clock.monotonic_ms()
    for active in context.broker.groups.runtime.active:
        if active.shard.groups and now_ms < active.loaded_ms + SILENCE_MS:
            shard = _Shard(context, active, known)
            delays_ms = shard.timers.delays_ms()
            for member in shard.members:
                if shard.is_alive(member) is None and delays_ms.get(("session", *member), 0) <= by_ms + SILENCE_MS:
                    group_id, member_id = member
                    raise NotYet(f"member {member_id} of group {group_id} has not found its new coordinator")
            yield


def next_deadline_ms(context: NodeContext) -> Work[float]:
    """Return the time until the earliest timer fires, among the timers that `age` shortens."""
    first_ms = math.inf
    for shard in _shards(context):
        first_ms = min((first_ms, *shard.ageing_timers().values()))
        yield
    return first_ms


def age(context: NodeContext, by_ms: int) -> Work[None]:
    for shard in _shards(context):
        for key in shard.ageing_timers():
            shard.timers.hasten(key, by_ms)
        yield


def check_fired(context: NodeContext) -> None:
    """Raise NotYet while a group timer is due but has not fired."""
    if any(active.driver.timers.has_due() for active in context.broker.groups.runtime.active):
        raise NotYet(f"broker {context.broker.node_id} is removing members")
