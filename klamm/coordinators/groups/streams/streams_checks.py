"""Validates StreamsGroupHeartbeat requests. The error messages are Kafka's, because clients show them."""

from __future__ import annotations

from typing import Final

from klamm.coordinators.groups.member_checks import JOINS, STATIC_LEAVE, require
from klamm.coordinators.groups.streams.configured_topology import ConfiguredTopology
from klamm.coordinators.groups.streams.streams_group import StreamsGroup
from klamm.coordinators.groups.streams.tasks import Tasks, task_set
from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from klamm.kproto.messages.streams_group_heartbeat import StreamsGroupHeartbeatRequest

_ROLES: Final = ("active_tasks", "ActiveTasks"), ("standby_tasks", "StandbyTasks"), ("warmup_tasks", "WarmupTasks")


def check_request(request: StreamsGroupHeartbeatRequest) -> None:
    """Run the checks that do not need the group's state. Raises KafkaError if one fails."""
    epoch, topology = request.member_epoch, request.topology
    parts = [] if topology is None else topology.subtopologies
    has_patterns = any(part.source_topic_regex for part in parts)
    require(not has_patterns, "Regular expressions for source topics are not supported yet.")
    require(request.member_id.strip(), "MemberId can't be empty.")
    require(request.group_id.strip(), "GroupId can't be empty.")
    require(request.instance_id is None or request.instance_id.strip(), "InstanceId can't be empty.")
    require(request.rack_id is None or request.rack_id.strip(), "RackId can't be empty.")
    if epoch == JOINS:
        require(request.rebalance_timeout_ms != -1, "RebalanceTimeoutMs must be provided in first request.")
        for field, name in _ROLES:
            require(getattr(request, field) == [], f"{name} must be empty when (re-)joining.")
        require(topology is not None, "Topology must be non-null when (re-)joining.")
        for changelog in (topic for part in parts for topic in part.state_changelog_topics):
            if changelog.partitions:
                raise KafkaError(
                    errors.STREAMS_INVALID_TOPOLOGY,
                    f"Changelog topic {changelog.name} must have an undefined partition count, but it is set to "
                    f"{changelog.partitions}.",
                )
    elif epoch == STATIC_LEAVE:
        require(request.instance_id is not None, "InstanceId can't be null.")
    else:
        require(epoch > STATIC_LEAVE, f"MemberEpoch is {epoch}, but must be greater than or equal to -2.")
    is_set = [getattr(request, field) is not None for field, _ in _ROLES]
    require(all(is_set) or not any(is_set), "If one task-type is non-null, all must be non-null.")
    require(epoch == JOINS or topology is None, "Topology can only be provided when (re-)joining.")


def owned_tasks(request: StreamsGroupHeartbeatRequest) -> Tasks | None:
    """Return the tasks that the member reports as owned, or None if the request omits them."""
    if request.active_tasks is None or request.standby_tasks is None or request.warmup_tasks is None:
        return None
    return Tasks(task_set(request.active_tasks), task_set(request.standby_tasks), task_set(request.warmup_tasks))


def check_size(group: StreamsGroup, member_id: str, instance_id: str | None, size_max: int) -> None:
    """Raise GROUP_MAX_SIZE_REACHED if the member is new and the group is full."""
    if instance_id in group.static_members or member_id in group.members or len(group.members) < size_max:
        return
    message = f"The streams group has reached its maximum capacity of {size_max} members."
    raise KafkaError(errors.GROUP_MAX_SIZE_REACHED, message)


def check_tasks(owned: Tasks | None, configured: ConfiguredTopology) -> None:
    """Raise INVALID_REQUEST if an owned task does not exist in the topology."""
    if owned is None:
        return
    all_tasks = [task for tasks_of_role in owned for task in tasks_of_role]
    for name, partition in sorted(all_tasks):
        count = configured.task_counts.get(name)
        if count is None:
            raise KafkaError(errors.INVALID_REQUEST, f"Subtopology {name} does not exist in the topology.")
        if not 0 <= partition < count:
            raise KafkaError(
                errors.INVALID_REQUEST,
                f"Task {partition} for subtopology {name} is invalid. Number of tasks for this subtopology: {count}",
            )
