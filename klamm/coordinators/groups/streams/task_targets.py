"""Computes the target assignment of a streams group: which tasks each member will have."""

from __future__ import annotations

from collections.abc import Mapping

from klamm.coordinators.groups.assignors.java_order import member_order
from klamm.coordinators.groups.streams.configured_topology import ConfiguredTopology
from klamm.coordinators.groups.streams.streams_group import StreamsGroup, TaskOffsets
from klamm.coordinators.groups.streams.streams_member import StreamsMember
from klamm.coordinators.groups.streams.task_assignor import TaskGroup, TaskMember, assign_tasks
from klamm.coordinators.groups.streams.tasks import NO_TASKS, Tasks
from klamm.coordinators.groups.streams.topology import Topology


def compute_targets(
    group: StreamsGroup,
    member: StreamsMember | None,
    topology: Topology,
    configured: ConfiguredTopology,
    standbys: int,
) -> Mapping[str, Tasks]:
    """Run the assignor for the whole group, including the new or updated `member`.

    No tasks are assigned while the topology's topics are not ready.
    """
    members = dict(group.members)
    added: tuple[str, ...] = ()
    if member is not None:
        replaced = group.static_member(member.instance_id)
        if replaced is not None and replaced.member_id != member.member_id:
            del members[replaced.member_id]
        added = () if member.member_id in members else (member.member_id,)
    order = member_order(list(members), added)
    if member is not None:
        members[member.member_id] = member
    if not configured.is_ready:
        return dict.fromkeys(order, NO_TASKS)
    nothing = TaskOffsets()
    specs = {
        member_id: TaskMember(
            members[member_id].process_id,
            members[member_id].assigned,
            group.task_offsets.get(member_id, nothing).current,
        )
        for member_id in order
    }
    stateful = {name for name, part in topology.parts.items() if part.state_changelog_topics}
    return assign_tasks(TaskGroup(specs, configured.task_counts, stateful, standbys))
