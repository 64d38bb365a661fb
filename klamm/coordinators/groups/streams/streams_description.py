"""StreamsGroupDescribe, for the groups of one shard."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Any, Final, TypeAlias

from klamm.coordinators.groups.epoch_group import GroupDescriber
from klamm.coordinators.groups.streams.streams_group import StreamsGroup, TaskOffsets
from klamm.coordinators.groups.streams.streams_member import StreamsMember
from klamm.coordinators.groups.streams.tasks import Task, Tasks, TaskSet, by_subtopology
from klamm.kproto.formats.streams_group_records import TopicInfo as StoredTopic
from klamm.kproto.messages.streams_group_describe import (
    Assignment,
    Endpoint,
    KeyValue,
    StreamsGroupDescribeResponse,
    TaskIds,
    TaskOffset,
    TopicInfo,
)

DescribedStreamsGroup: TypeAlias = StreamsGroupDescribeResponse.DescribedGroup
_Topology = DescribedStreamsGroup.Topology

ASSIGNOR: Final = "sticky"
"""The only streams assignor, as in Kafka."""
_NO_OFFSETS: Final = TaskOffsets()


class StreamsDescription(GroupDescriber[StreamsGroup, DescribedStreamsGroup]):
    kind, row = StreamsGroup, DescribedStreamsGroup
    without_group = {}
    refusal = "The described group uses topics that the client is not authorized to describe."

    def details(self, group: StreamsGroup) -> tuple[dict[str, Any], set[str]]:
        topics: set[str] = set()
        if group.topology is not None:
            topics = {topic for part in group.topology.parts.values() for topic in part.repartition_sink_topics}
            topics |= group.topology.topics
        members = [_member(group, member) for member in group.members.values()]
        return {"assignor_name": ASSIGNOR, "members": members, "topology": _topology(group)}, topics


def _topology(group: StreamsGroup) -> _Topology | None:
    """Describe the group's topology.

    If the topology's topics are ready, the description includes their computed partition counts.
    """
    if group.topology is None:
        return None
    partitions = group.configured.partitions if group.configured is not None and group.configured.is_ready else {}
    return _Topology(
        epoch=group.topology.epoch,
        subtopologies=[
            _Topology.Subtopology(
                subtopology_id=name,
                source_topics=sorted(part.source_topics),
                repartition_sink_topics=sorted(part.repartition_sink_topics),
                state_changelog_topics=_topics(part.state_changelog_topics, partitions),
                repartition_source_topics=_topics(part.repartition_source_topics, partitions),
            )
            for name, part in group.topology.parts.items()
        ],
    )


def _topics(topics: Iterable[StoredTopic], partitions: Mapping[str, int]) -> list[TopicInfo]:
    return [
        TopicInfo(
            name=topic.name,
            partitions=partitions.get(topic.name, topic.partitions),
            replication_factor=topic.replication_factor,
            topic_configs=[KeyValue(key=config.key, value=config.value) for config in topic.topic_configs],
        )
        for topic in topics
    ]


def _member(group: StreamsGroup, member: StreamsMember) -> DescribedStreamsGroup.Member:
    offsets = group.task_offsets.get(member.member_id, _NO_OFFSETS)
    endpoint = member.endpoint
    return DescribedStreamsGroup.Member(
        member_id=member.member_id,
        member_epoch=member.epoch,
        instance_id=member.instance_id,
        rack_id=member.rack_id,
        client_id=member.client_id,
        client_host=member.client_host,
        topology_epoch=member.topology_epoch,
        process_id=member.process_id,
        user_endpoint=None if endpoint is None else Endpoint(host=endpoint.host, port=endpoint.port),
        client_tags=[KeyValue(key=key, value=value) for key, value in member.client_tags],
        task_offsets=_offsets(offsets.current),
        task_end_offsets=_offsets(offsets.end),
        assignment=_assignment(member.assigned),
        target_assignment=_assignment(group.targets.get(member.member_id, Tasks())),
        is_classic=False,
    )


def _offsets(offsets: Mapping[Task, int]) -> list[TaskOffset]:
    return [
        TaskOffset(subtopology_id=name, partition=partition, offset=offset)
        for (name, partition), offset in sorted(offsets.items())
    ]


def _assignment(tasks: Tasks) -> Assignment:
    return Assignment(
        active_tasks=_rows(tasks.active), standby_tasks=_rows(tasks.standby), warmup_tasks=_rows(tasks.warmup)
    )


def _rows(tasks: TaskSet) -> list[TaskIds]:
    return [TaskIds(subtopology_id=name, partitions=partitions) for name, partitions in by_subtopology(tasks).items()]
