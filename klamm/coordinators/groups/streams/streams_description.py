"""StreamsGroupDescribe, for the groups of one shard."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Final, TypeAlias

from klamm.coordinators.groups.group import Groups
from klamm.coordinators.groups.hidden_topics import HiddenTopics
from klamm.coordinators.groups.streams.streams_group import StreamsGroup, TaskOffsets, streams_group
from klamm.coordinators.groups.streams.streams_member import StreamsMember
from klamm.coordinators.groups.streams.tasks import Task, Tasks, TaskSet, by_subtopology
from klamm.coordinators.runtime.coordinator_record import Entry
from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from klamm.kproto.messages.streams_group_describe import (
    Assignment,
    Endpoint,
    KeyValue,
    StreamsGroupDescribeResponse,
    TaskIds,
    TaskOffset,
    TopicInfo,
)
from klamm.kproto.request import RequestContext
from klamm.kproto.streams_group_records import TopicInfo as StoredTopic
from klamm.log.machine import Decision

DescribedStreamsGroup: TypeAlias = StreamsGroupDescribeResponse.DescribedGroup
_Topology = DescribedStreamsGroup.Topology

ASSIGNOR: Final = "sticky"
"""The only one that Kafka has."""
_NO_OFFSETS: Final = TaskOffsets()


def description_error(group_id: str, code: int, message: str | None = None) -> DescribedStreamsGroup:
    return DescribedStreamsGroup(
        error_code=code,
        error_message=message,
        group_id=group_id,
        group_state="",
        group_epoch=0,
        assignment_epoch=0,
        members=[],
    )


class StreamsDescription:
    """Responses wait for the commit of what they show."""

    def __init__(self, groups: Groups, hidden_topics: HiddenTopics) -> None:
        self._groups, self._hidden_topics = groups, hidden_topics

    def describe(
        self, context: RequestContext, group_ids: Iterable[str]
    ) -> Decision[list[DescribedStreamsGroup], Entry]:
        return Decision([self._describe(context, group_id) for group_id in group_ids])

    def _describe(self, context: RequestContext, group_id: str) -> DescribedStreamsGroup:
        try:
            group = streams_group(self._groups, group_id)
            self._check_visible(context, group)
        except KafkaError as error:
            return description_error(group_id, error.code, error.message)
        return DescribedStreamsGroup(
            error_code=errors.NONE,
            group_id=group_id,
            group_state=group.state_name,
            group_epoch=group.epoch,
            assignment_epoch=group.target_epoch,
            topology=_topology(group),
            members=[_member(group, member) for member in group.members.values()],
            assignor_name=ASSIGNOR,
        )

    def _check_visible(self, context: RequestContext, group: StreamsGroup) -> None:
        """Raises TOPIC_AUTHORIZATION_FAILED if the client may not see one of the topics."""
        if group.topology is None:
            return
        sinks = {topic for part in group.topology.parts.values() for topic in part.repartition_sink_topics}
        if self._hidden_topics(context, group.topology.topics | sinks):
            message = "The described group uses topics that the client is not authorized to describe."
            raise KafkaError(errors.TOPIC_AUTHORIZATION_FAILED, message)


def _topology(group: StreamsGroup) -> _Topology | None:
    """The topology with the partition counts that the broker has decided on, once it has."""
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
        user_endpoint=None if endpoint is None else Endpoint(host=endpoint[0], port=endpoint[1]),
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
    return [TaskIds(subtopology_id=name, partitions=found) for name, found in by_subtopology(tasks).items()]
