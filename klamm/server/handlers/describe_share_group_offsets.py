"""DescribeShareGroupOffsets v0-1 (KIP-932): return the start offsets of share groups.

The start offsets are read from the share coordinators, and are -1 for partitions that have no start offset. v1 adds
each partition's lag (KIP-1226).
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any, Final

from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from klamm.kproto.messages.describe_share_group_offsets import (
    DescribeShareGroupOffsetsRequest,
    DescribeShareGroupOffsetsResponse,
)
from klamm.kproto.messages.read_share_group_state_summary import (
    ReadShareGroupStateSummaryRequest,
    ReadShareGroupStateSummaryResponse,
)
from klamm.kproto.request import RequestContext
from klamm.kproto.schema import ZERO_UUID
from klamm.metadata.image.topics import TopicsImage
from klamm.runtime.steps import Pace, Work
from klamm.server.broker import Broker

RequestedGroup = DescribeShareGroupOffsetsRequest.DescribeShareGroupOffsetsRequestGroup
RequestedTopic = RequestedGroup.DescribeShareGroupOffsetsRequestTopic
Group = DescribeShareGroupOffsetsResponse.DescribeShareGroupOffsetsResponseGroup
Topic = Group.DescribeShareGroupOffsetsResponseTopic
Partition = Topic.DescribeShareGroupOffsetsResponsePartition
_State = ReadShareGroupStateSummaryRequest.ReadStateSummaryData
Summary = ReadShareGroupStateSummaryResponse.ReadStateSummaryResult.PartitionResult

_UNKNOWN: Final = -1


def handle(
    broker: Broker, context: RequestContext, request: DescribeShareGroupOffsetsRequest
) -> Work[DescribeShareGroupOffsetsResponse]:
    groups = []
    for group in request.groups:
        try:
            if not broker.groups.serves_share_groups:
                raise KafkaError(errors.UNSUPPORTED_VERSION)
            topics = yield from _describe(broker, group)
        except KafkaError as error:
            code, message = error.code, error.message
            groups.append(Group(group_id=group.group_id, topics=[], error_code=code, error_message=message))
        else:
            groups.append(Group(group_id=group.group_id, topics=topics, error_code=errors.NONE))
    return DescribeShareGroupOffsetsResponse(groups=groups)


def _describe(broker: Broker, group: RequestedGroup) -> Work[list[Topic]]:
    """Return a group's offsets.

    Raises KafkaError if all topics are requested and this broker is not the coordinator.
    """
    image = broker.metadata.image.topics
    requested = _all(broker, image, group.group_id) if group.topics is None else group.topics
    summaries = yield from _summaries(broker, image, group.group_id, requested)
    ends = yield from broker.end_offsets(
        key for key, summary in summaries.items() if summary.delivery_complete_count >= 0 and summary.start_offset != -1
    )
    topics, pace = [], Pace()
    for topic in requested:
        known = image.by_name.get(topic.topic_name)
        topic_id = ZERO_UUID if known is None else known.topic_id
        topics.append(Topic(topic_name=topic.topic_name, topic_id=topic_id, partitions=[]))
        for index in topic.partitions:
            if pace.is_over():
                yield
            key = topic.topic_name, index
            topics[-1].partitions.append(_row(index, summaries.get(key), ends.get(key)))
    return topics


def _all(broker: Broker, image: TopicsImage, group_id: str) -> list[RequestedTopic]:
    return [
        RequestedTopic(topic_name=image.by_id[topic_id].name, partitions=sorted(partitions))
        for topic_id, partitions in broker.groups.shares.initialized(group_id).items()
        if topic_id in image.by_id
    ]


def _summaries(
    broker: Broker, image: TopicsImage, group_id: str, requested: Iterable[RequestedTopic]
) -> Work[dict[tuple[str, int], Summary]]:
    """Fetch the state summaries from the share coordinators, and return them by (topic, partition)."""
    states, pace = [], Pace()
    for topic in requested:
        if pace.is_over():
            yield
        known = image.by_name.get(topic.topic_name)
        indexes = [] if known is None else [index for index in topic.partitions if index in known.partitions]
        if known is not None and indexes:
            rows = [_State.PartitionData(partition=index, leader_epoch=_UNKNOWN) for index in indexes]
            states.append(_State(topic_id=known.topic_id, partitions=rows))
    if not group_id or not states:
        return {}
    response = yield broker.share_states.send(ReadShareGroupStateSummaryRequest(group_id=group_id, topics=states))
    return {
        (image.by_id[topic.topic_id].name, row.partition): row
        for topic in response.results
        for row in topic.partitions
        if not row.error_code
    }


def _row(index: int, summary: Summary | None, end: Any) -> Partition:
    if summary is None:
        return Partition(partition_index=index, start_offset=_UNKNOWN, leader_epoch=0, error_code=errors.NONE)
    if end is not None and end.error_code:
        message = errors.info(end.error_code).message
        return Partition(
            partition_index=index, start_offset=0, leader_epoch=0, error_code=end.error_code, error_message=message
        )
    lag = _UNKNOWN if end is None else end.offset - summary.start_offset - summary.delivery_complete_count
    return Partition(
        partition_index=index,
        start_offset=summary.start_offset,
        leader_epoch=summary.leader_epoch,
        lag=lag,
        error_code=errors.NONE,
    )
