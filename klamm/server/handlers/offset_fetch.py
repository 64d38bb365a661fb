"""OffsetFetch v1-10: return a group's committed offsets.

- v2 adds a top-level error, and accepts a null topic list to mean all topics.
- v5 adds the leader epoch (KIP-320).
- v7 adds `require_stable` (KIP-447).
- v8 can request several groups at once (KIP-709).
- v9 identifies the requesting member (KIP-848).
- v10 identifies topics by id instead of by name (KIP-848).
"""

from __future__ import annotations

from collections.abc import Sequence

from klamm.coordinators.groups.offsets.group_offsets import OffsetReader, drop_deleted, fetched, no_offset
from klamm.kproto import errors
from klamm.kproto.messages.offset_fetch import OffsetFetchRequest, OffsetFetchResponse
from klamm.kproto.request import RequestContext
from klamm.metadata.image.topics import TopicsImage
from klamm.runtime.reply import Reply, elapsed
from klamm.runtime.steps import Work, in_parts
from klamm.server.broker import Broker

RequestedGroup = OffsetFetchRequest.OffsetFetchRequestGroup
RequestedTopic = RequestedGroup.OffsetFetchRequestTopics
Group = OffsetFetchResponse.OffsetFetchResponseGroup
Topic = Group.OffsetFetchResponseTopics
OldTopic = OffsetFetchResponse.OffsetFetchResponseTopic

_TOP_LEVEL_ERROR_SINCE = 2
_GROUPS_SINCE = 8
_TOPIC_IDS_SINCE = 10
TOPICS_PER_STEP = 64
PARTITIONS_PER_STEP = 256
_LIBRDKAFKA_DELAY_MS = 3
"""How long librdkafka waits for its offsets if `klamm.lenient` is set.

librdkafka asks for them in `assign()`, and drops a `pause()` during which the response arrives. Applications such as
Quix Streams make both calls in a row, and only an unusually quick response arrives that early.
"""


def handle(broker: Broker, context: RequestContext, request: OffsetFetchRequest) -> Work[OffsetFetchResponse]:
    if context.long_poll and context.long_poll.library == "librdkafka":
        yield elapsed(broker.clock, _LIBRDKAFKA_DELAY_MS)
    version, topics = context.api_version, broker.metadata.image.topics
    requested = [_one_group(request)] if version < _GROUPS_SINCE else request.groups
    unknown: dict[int, list[Topic]] = {}
    for number, group in enumerate(requested):
        if version >= _TOPIC_IDS_SINCE:
            unknown[number] = yield from _find_names(topics, group)
        elif version >= _GROUPS_SINCE:
            yield from _find_ids(topics, group)
    # Start all lookups before waiting for any, because each may have to wait for earlier commits.
    lookups = [
        broker.groups.offsets(
            OffsetReader(group.group_id, group.member_id, group.member_epoch),
            None if group.topics is None else [t.name for t in group.topics],
            request.require_stable,
        )
        for group in requested
    ]
    groups = []
    for number, lookup in enumerate(lookups):
        offsets = (yield lookup) if isinstance(lookup, Reply) else lookup
        yield from drop_deleted(offsets.topics, broker.metadata.image.topics.by_id)
        response = yield from fetched(requested[number], offsets)
        if version >= _TOPIC_IDS_SINCE and not response.error_code:
            if requested[number].topics is None:
                _add_ids(topics, response)
            response.topics += unknown[number]
        groups.append(response)
    if version < _GROUPS_SINCE:
        return _old_form(version, requested[0], groups[0])
    return OffsetFetchResponse(groups=groups)


def _find_ids(topics: TopicsImage, group: RequestedGroup) -> Work[None]:
    for part in in_parts(group.topics or (), TOPICS_PER_STEP):
        for topic in part:
            known = topics.by_name.get(topic.name)
            if known is not None:
                topic.topic_id = known.topic_id
        if len(part) == TOPICS_PER_STEP:
            yield


def _find_names(topics: TopicsImage, group: RequestedGroup) -> Work[list[Topic]]:
    """Fill in the name of each topic that the request identifies by id, because the coordinator needs the names.

    Topics with an unknown id are removed from the request, and returned as error entries.
    """
    known, unknown = [], []
    for part in in_parts(group.topics or (), TOPICS_PER_STEP):
        for topic in part:
            topic_image = topics.by_id.get(topic.topic_id)
            if topic_image is None:
                unknown.append((yield from _unknown(topic)))
            else:
                topic.name = topic_image.name
                known.append(topic)
        if len(part) == TOPICS_PER_STEP:
            yield
    if group.topics is not None:
        group.topics = known
    return unknown


def _unknown(topic: RequestedTopic) -> Work[Topic]:
    partitions = []
    for part in in_parts(topic.partition_indexes, PARTITIONS_PER_STEP):
        partitions += [no_offset(index, errors.UNKNOWN_TOPIC_ID) for index in part]
        if len(part) == PARTITIONS_PER_STEP:
            yield
    return Topic(topic_id=topic.topic_id, partitions=partitions)


def _add_ids(topics: TopicsImage, group: Group) -> None:
    """Fill in the topic ids in a response that lists all of a group's offsets.

    Deleted topics are left out, because they have no id.
    """
    existing = []
    for topic in group.topics:
        known = topics.by_name.get(topic.name)
        if known is not None:
            topic.topic_id = known.topic_id
            existing.append(topic)
    group.topics = existing


def _one_group(request: OffsetFetchRequest) -> RequestedGroup:
    topics: Sequence[OffsetFetchRequest.OffsetFetchRequestTopic] | None = request.topics
    return RequestedGroup(
        group_id=request.group_id,
        topics=None
        if topics is None
        else [RequestedTopic(name=t.name, partition_indexes=t.partition_indexes) for t in topics],
    )


def _old_form(version: int, requested: RequestedGroup, group: Group) -> OffsetFetchResponse:
    if group.error_code and version < _TOP_LEVEL_ERROR_SINCE:
        # Version 1 has no top-level error, so report it on each requested partition.
        topics = [
            Topic(name=t.name, partitions=[no_offset(i, group.error_code) for i in t.partition_indexes])
            for t in requested.topics or ()
        ]
    else:
        topics = group.topics
    return OffsetFetchResponse(
        error_code=group.error_code,
        topics=[
            OldTopic(
                name=topic.name,
                partitions=[
                    OldTopic.OffsetFetchResponsePartition(
                        partition_index=p.partition_index,
                        committed_offset=p.committed_offset,
                        committed_leader_epoch=p.committed_leader_epoch,
                        metadata=p.metadata,
                        error_code=p.error_code,
                    )
                    for p in topic.partitions
                ],
            )
            for topic in topics
        ],
    )
