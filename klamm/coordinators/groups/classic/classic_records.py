"""The records of classic groups."""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING, Final

from klamm.coordinators.runtime.coordinator_record import CoordinatorRecord
from klamm.kproto.formats import group_records as g

if TYPE_CHECKING:
    from klamm.coordinators.groups.classic.classic_group import ClassicGroup

_VERSION: Final = 3
"""The GroupMetadataValue version that Kafka writes."""


def empty_group_record(group_id: str, now_ms: int) -> CoordinatorRecord:
    """Build the record for a new group without members."""
    value = g.GroupMetadataValue(
        protocol_type="", generation=0, protocol=None, leader=None, current_state_timestamp=now_ms, members=[]
    )
    return CoordinatorRecord(g.GroupMetadataKey(group=group_id), value, _VERSION)


def group_record(group: ClassicGroup, assignments: Mapping[str, bytes]) -> CoordinatorRecord:
    """Build the record of the group's current generation. Members missing from `assignments` get empty bytes."""
    value = g.GroupMetadataValue(
        protocol_type=group.protocol_type or "",
        generation=group.generation_id,
        protocol=group.protocol_name,
        leader=group.leader_id,
        current_state_timestamp=-1 if group.state_timestamp_ms is None else group.state_timestamp_ms,
        members=[
            g.MemberMetadata(
                member_id=m.member_id,
                group_instance_id=m.group_instance_id,
                client_id=m.client_id,
                client_host=m.client_host,
                rebalance_timeout=m.rebalance_timeout_ms,
                session_timeout=m.session_timeout_ms,
                subscription=m.metadata(group.protocol_name),
                assignment=assignments.get(m.member_id, b""),
            )
            for m in group.members.values()
        ],
    )
    return CoordinatorRecord(g.GroupMetadataKey(group=group.group_id), value, _VERSION)
