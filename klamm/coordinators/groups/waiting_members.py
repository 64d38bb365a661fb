"""Finds classic groups in which members are waiting for other members."""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from klamm.coordinators.groups.classic.classic_group import COMPLETING_REBALANCE, PREPARING_REBALANCE, ClassicGroup
from klamm.coordinators.groups.group import Group
from klamm.tuples import NamedTuple


class WaitingGroup(NamedTuple):
    """A classic group that is in the middle of a rebalance.

    - `waiting` holds (client id, host) for each member that waits for a response.
    - `missing` holds (member id, client id) for each member whose request has not arrived yet.
    - The wait began at `since_ms`, and times out after `timeout_ms`.
    """

    group_id: str
    is_joining: bool
    since_ms: int | None
    timeout_ms: int
    waiting: frozenset[tuple[str, str]]
    missing: tuple[tuple[str, str], ...]


def waiting_groups(groups: Iterable[Group]) -> Iterator[WaitingGroup]:
    """Yield the groups whose members wait for others to join, or for the leader's assignment."""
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
