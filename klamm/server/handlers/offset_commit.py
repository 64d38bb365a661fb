"""OffsetCommit v2-10: commit a group's offsets.

- Versions up to 4 have a retention time (KIP-211).
- v6 adds the leader epoch (KIP-320).
- v7 adds static members (KIP-345).
- v9 supports the consumer group protocol, and can return GROUP_ID_NOT_FOUND (KIP-848).
- v10 identifies topics by id instead of by name (KIP-848).
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial

from klamm.kproto import errors
from klamm.kproto.messages.offset_commit import OffsetCommitRequest, OffsetCommitResponse
from klamm.kproto.request import RequestContext
from klamm.metadata.image.topics import TopicImage, TopicsImage
from klamm.runtime.reply import Reply
from klamm.runtime.steps import Work, in_parts, waited
from klamm.server.broker import Broker

RequestedTopic = OffsetCommitRequest.OffsetCommitRequestTopic
ResponseTopic = OffsetCommitResponse.OffsetCommitResponseTopic

_TOPIC_IDS_SINCE = 10
_PARTITIONS_AT_ONCE = 128
TOPICS_PER_STEP = 64
PARTITIONS_PER_STEP = 256


def handle(
    broker: Broker, context: RequestContext, request: OffsetCommitRequest
) -> OffsetCommitResponse | Reply[OffsetCommitResponse] | Work[OffsetCommitResponse]:
    by_id = context.api_version >= _TOPIC_IDS_SINCE
    if identify(request, broker.metadata.image.topics, by_id):
        return broker.groups.commit_offsets(context, request)
    return commit_existing(broker, request, by_id, partial(_commit_in_steps, broker, context))


def identify(request: OffsetCommitRequest, topics: TopicsImage, by_id: bool) -> bool:
    """Fill in the missing name or id of each topic in the request.

    Return False if the request is large, or if it names a partition that does not exist.
    """
    budget = _PARTITIONS_AT_ONCE
    for requested in request.topics:
        topic = topics.by_id.get(requested.topic_id) if by_id else topics.by_name.get(requested.name)
        budget -= len(requested.partitions)
        if topic is None or budget < 0 or not requested.partitions:
            return False
        for partition in requested.partitions:
            if partition.partition_index not in topic.partitions:
                return False
        requested.name, requested.topic_id = topic.name, topic.topic_id
    return True


def _commit_in_steps(
    broker: Broker, context: RequestContext, request: OffsetCommitRequest
) -> Work[OffsetCommitResponse]:
    prepared = yield from broker.groups.prepare_commit(request)
    return (yield from waited(broker.groups.commit_offsets(context, request, prepared)))


def commit_existing(
    broker: Broker,
    request: OffsetCommitRequest,
    by_id: bool,
    commit: Callable[[OffsetCommitRequest], Work[OffsetCommitResponse]],
) -> Work[OffsetCommitResponse]:
    """Call `commit` with the partitions that exist, and add an error to its response for each unknown partition."""
    topics = broker.metadata.image.topics
    refused: dict[tuple[str, bytes], ResponseTopic] = {}
    accepted: list[RequestedTopic] = []
    for number, requested in enumerate(request.topics, 1):
        topic = topics.by_id.get(requested.topic_id) if by_id else topics.by_name.get(requested.name)
        failed = yield from _failed(
            requested, topic, errors.UNKNOWN_TOPIC_ID if by_id else errors.UNKNOWN_TOPIC_OR_PARTITION
        )
        if failed.partitions or topic is None:
            earlier = refused.setdefault((failed.name, failed.topic_id), failed)
            if earlier is not failed:
                earlier.partitions += failed.partitions
        if topic is not None:
            partitions = [p for p in requested.partitions if p.partition_index in topic.partitions]
            if partitions:
                accepted.append(RequestedTopic(name=topic.name, topic_id=topic.topic_id, partitions=partitions))
        if number % TOPICS_PER_STEP == 0:
            yield
    if not accepted and request.topics:
        return OffsetCommitResponse(topics=list(refused.values()))
    request.topics = accepted
    response = yield from commit(request)
    return _merged(response, list(refused.values()))


def _failed(requested: RequestedTopic, topic: TopicImage | None, unknown_code: int) -> Work[ResponseTopic]:
    """Return an error entry for each partition in `requested` that does not exist."""
    known = () if topic is None else topic.partitions
    code = unknown_code if topic is None else errors.UNKNOWN_TOPIC_OR_PARTITION
    partitions = []
    for part in in_parts(requested.partitions, PARTITIONS_PER_STEP):
        partitions += [
            ResponseTopic.OffsetCommitResponsePartition(partition_index=p.partition_index, error_code=code)
            for p in part
            if p.partition_index not in known
        ]
        if len(part) == PARTITIONS_PER_STEP:
            yield
    name = requested.name if topic is None else topic.name
    return ResponseTopic(name=name, topic_id=requested.topic_id, partitions=partitions)


def _merged(response: OffsetCommitResponse, refused: list[ResponseTopic]) -> OffsetCommitResponse:
    """Merge the rejected partitions into the response. Each topic is listed once, and rejected entries come first.

    If nothing was rejected, the response is returned unchanged, so a repeated topic keeps its separate entries, as in
    Kafka.
    """
    if not refused:
        return response
    by_name = {topic.name: topic for topic in refused}
    merged = list(refused)
    for topic in response.topics:
        if topic.name in by_name:
            by_name[topic.name].partitions += topic.partitions
        else:
            by_name[topic.name] = topic
            merged.append(topic)
    response.topics = merged
    return response
