"""Members of classic groups whose requests wait for other members."""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from klamm.coordinators.groups.classic.classic_group import COMPLETING_REBALANCE, PREPARING_REBALANCE, ClassicGroup
from klamm.coordinators.groups.group import Group
from klamm.tuples import NamedTuple


class WaitingGroup(NamedTuple):
    """A rebalance. `waiting`: (client id, host) of those that wait, `missing`: (member id, client id) of the others.

    `timeout_ms`: how long the group waits for them, from `since_ms` on.
    """

    group_id: str
    is_joining: bool
    since_ms: int | None
    timeout_ms: int
    waiting: frozenset[tuple[str, str]]
    missing: tuple[tuple[str, str], ...]


def waiting_groups(groups: Iterable[Group]) -> Iterator[WaitingGroup]:
    """The groups in which members wait for others to join, or for the assignment of their leader."""
    for group in groups:
        if not isinstance(group, ClassicGroup) or group.state not in (PREPARING_REBALANCE, COMPLETING_REBALANCE):
            continue
        is_joining = group.state is PREPARING_REBALANCE
        waiting, missing = set(), []
        for member in group.members.values():
            if (member.join_reply if is_joining else member.sync_reply) is not None:
                waiting.add((member.client_id, member.client_host.removeprefix("/")))
            elif is_joining or member.member_id == group.leader_id:
                missing.append((member.member_id, member.client_id))
        yield WaitingGroup(
            group.group_id,
            is_joining,
            group.state_timestamp_ms,
            group.rebalance_timeout_ms,
            frozenset(waiting),
            tuple(missing),
        )
