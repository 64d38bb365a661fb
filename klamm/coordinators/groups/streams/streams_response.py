"""The responses to StreamsGroupHeartbeat."""

from __future__ import annotations

from collections.abc import Sequence

from klamm.coordinators.groups.group_settings import StreamsValues
from klamm.coordinators.groups.streams.configured_topology import ConfiguredTopology
from klamm.coordinators.groups.streams.streams_group import StreamsGroup
from klamm.coordinators.groups.streams.streams_member import StreamsMember
from klamm.coordinators.groups.streams.tasks import TaskSet, by_subtopology
from klamm.kproto import errors
from klamm.kproto.formats.streams_group_records import TopicInfo
from klamm.kproto.messages.streams_group_heartbeat import (
    Status,
    StreamsGroupHeartbeatRequest,
    StreamsGroupHeartbeatResponse,
    TaskIds,
)
from klamm.tuples import NamedTuple

_STALE_TOPOLOGY, _SHUTDOWN, _DELAYED, _MISSING_TAGS = 0, 4, 5, 6


class StreamsResult(NamedTuple):
    """A heartbeat response, and the `missing` internal topics that the broker must create for the group."""

    response: StreamsGroupHeartbeatResponse
    missing: tuple[TopicInfo, ...] = ()


def heartbeat_error(code: int, message: str | None = None) -> StreamsResult:
    return StreamsResult(
        StreamsGroupHeartbeatResponse(
            error_code=code,
            error_message=message,
            member_id="",
            member_epoch=0,
            heartbeat_interval_ms=0,
            task_offset_interval_ms=0,
            status=[],
            endpoint_information_epoch=0,
        )
    )


def left(request: StreamsGroupHeartbeatRequest) -> StreamsResult:
    """Build the response for a member that is leaving."""
    result = heartbeat_error(errors.NONE)
    result.response.member_id, result.response.member_epoch = request.member_id, request.member_epoch
    return result


def heartbeat_response(
    member: StreamsMember, has_new_tasks: bool, status: list[Status], interval_ms: int, values: StreamsValues
) -> StreamsGroupHeartbeatResponse:
    """Build a heartbeat response without endpoint information.

    The member's tasks are included only if `has_new_tasks` is true.
    """
    tasks = member.assigned
    return StreamsGroupHeartbeatResponse(
        error_code=errors.NONE,
        member_id=member.member_id,
        member_epoch=member.epoch,
        heartbeat_interval_ms=interval_ms,
        task_offset_interval_ms=values.offset_interval_ms,
        acceptable_recovery_lag=values.recovery_lag,
        status=status,
        active_tasks=_rows(tasks.active) if has_new_tasks else None,
        standby_tasks=_rows(tasks.standby) if has_new_tasks else None,
        warmup_tasks=_rows(tasks.warmup) if has_new_tasks else None,
        endpoint_information_epoch=0,
    )


def _rows(tasks: TaskSet) -> list[TaskIds]:
    return [TaskIds(subtopology_id=name, partitions=partitions) for name, partitions in by_subtopology(tasks).items()]


def statuses(
    group: StreamsGroup,
    member: StreamsMember,
    configured: ConfiguredTopology,
    delay: str,
    required_tags: Sequence[str],
) -> list[Status]:
    """Return the statuses that tell a member why the application cannot run, or why it is about to stop.

    `delay` names the setting that is delaying the assignment, if there is one.
    """
    problems: list[tuple[int, str]] = []
    if group.topology is not None and member.topology_epoch < group.topology.epoch:
        problems.append(
            (
                _STALE_TOPOLOGY,
                f"The member's topology epoch {member.topology_epoch} is behind the group's topology epoch "
                f"{group.topology.epoch}.",
            )
        )
    if delay:
        problems.append((_DELAYED, f"Assignment delayed due to the configured {delay}."))
    if configured.problem is not None:
        problems.append(configured.problem)
    if group.shutdown_member_id is not None:
        problems.append(
            (
                _SHUTDOWN,
                f"Streams group member {group.shutdown_member_id} encountered a fatal error and requested a shutdown "
                "for the entire application.",
            )
        )
    if missing := [tag for tag in required_tags if tag not in dict(member.client_tags)]:
        problems.append(
            (
                _MISSING_TAGS,
                f"Missing required client tags for rack-aware standby assignment: [{', '.join(missing)}]. Configure "
                "them via 'client.tag.<tagKey>' in your Streams config.",
            )
        )
    return [Status(status_code=code, status_detail=detail) for code, detail in problems]
