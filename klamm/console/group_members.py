"""The members of groups of all types, and the partitions that they have."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final, NamedTuple

from klamm.console.errors import ConsoleError, check
from klamm.kproto.consumer_protocol import ConsumerProtocolAssignment
from klamm.kproto.errors import ProtocolError
from klamm.kproto.messages.consumer_group_describe import ConsumerGroupDescribeRequest
from klamm.kproto.messages.describe_groups import DescribeGroupsRequest
from klamm.kproto.messages.share_group_describe import ShareGroupDescribeRequest
from klamm.kproto.messages.streams_group_describe import StreamsGroupDescribeRequest

if TYPE_CHECKING:
    from collections.abc import Iterable

    from klamm.console.cluster import Cluster
    from klamm.runtime.steps import Work

Json = dict[str, Any]
Assigned = dict[str, list[int]]
"""Topic -> partitions."""


class DescribedGroup(NamedTuple):
    """`epoch`: the generation of a classic group is not known; then it is None."""

    state: str
    epoch: int | None
    assignor: str
    members: list[Json]


_REQUESTS: Final = {
    "consumer": ConsumerGroupDescribeRequest,
    "share": ShareGroupDescribeRequest,
    "streams": StreamsGroupDescribeRequest,
}


def describe_group(cluster: Cluster, group_id: str, kind: str) -> Work[DescribedGroup]:
    """Raises ConsoleError."""
    request_class = _REQUESTS.get(kind)
    if request_class is None:
        response = yield from cluster.ask_coordinator(group_id, DescribeGroupsRequest(groups=[group_id]))
    else:
        request = request_class(group_ids=[group_id], include_authorized_operations=False)
        response = yield from cluster.ask_coordinator(group_id, request)
    (group,) = response.groups
    check(group.error_code, group.error_message)
    if group.group_state == "Dead":
        raise ConsoleError(404, f"there is no group {group_id!r}")
    if request_class is None:
        members = [_member(m, m.group_instance_id, classic_assignment(m.member_assignment)) for m in group.members]
        return DescribedGroup(group.group_state, None, group.protocol_data, members)
    if kind == "streams":
        topics = _topics_of(group.topology)
        members = [_member(m, m.instance_id, _of_tasks(m.assignment.active_tasks, topics)) for m in group.members]
        return DescribedGroup(group.group_state, group.group_epoch, group.assignor_name or "", members)
    members = [
        {
            **_member(member, getattr(member, "instance_id", None), _of_topics(member.assignment)),
            "epoch": member.member_epoch,
            "subscribed": list(member.subscribed_topic_names),
        }
        for member in group.members
    ]
    return DescribedGroup(group.group_state, group.group_epoch, group.assignor_name, members)


def _member(member: Any, instance_id: str | None, assigned: Assigned) -> Json:
    return {
        "id": member.member_id,
        "instance": instance_id,
        "client": member.client_id,
        "host": member.client_host.removeprefix("/"),
        "assigned": assigned,
    }


def classic_assignment(data: bytes) -> Assigned:
    """The partitions in an assignment; none if it is not that of a consumer."""
    try:
        assignment = ConsumerProtocolAssignment.decode_from(data, 2, 0)[0] if len(data) > 2 else None
    except ProtocolError:
        return {}
    if assignment is None:
        return {}
    return {topic.topic: list(topic.partitions) for topic in assignment.assigned_partitions}


def _of_topics(assignment: Any) -> Assigned:
    return {topic.topic_name: list(topic.partitions) for topic in assignment.topic_partitions}


def _topics_of(topology: Any) -> dict[str, list[str]]:
    """Subtopology -> the topics that its tasks read."""
    subtopologies = () if topology is None else topology.subtopologies or ()
    return {
        each.subtopology_id: [*each.source_topics, *(topic.name for topic in each.repartition_source_topics)]
        for each in subtopologies
    }


def _of_tasks(tasks: Iterable[Any], topics: dict[str, list[str]]) -> Assigned:
    assigned: Assigned = {}
    for task in tasks:
        for topic in topics.get(task.subtopology_id, ()):
            assigned.setdefault(topic, []).extend(task.partitions)
    return assigned
