"""Takes a snapshot of a group's offsets, and builds the OffsetFetch response from it in steps."""

from __future__ import annotations

from collections.abc import Container, Iterable, Mapping, Set
from typing import Final

from klamm.coordinators.groups.offsets.offset_table import CommittedOffset, TopicOffsets, has_topic_id
from klamm.coordinators.runtime.uncommitted import Key
from klamm.kproto import errors
from klamm.kproto.messages.offset_fetch import OffsetFetchRequest, OffsetFetchResponse
from klamm.kproto.schema import ZERO_UUID
from klamm.runtime.steps import Work
from klamm.tuples import NamedTuple

FetchRequest = OffsetFetchRequest.OffsetFetchRequestGroup
FetchGroup = OffsetFetchResponse.OffsetFetchResponseGroup
FetchTopic = FetchGroup.OffsetFetchResponseTopics
FetchPartition = FetchTopic.OffsetFetchResponsePartitions

PARTITIONS_PER_STEP: Final = 64


class OffsetReader(NamedTuple):
    """The group and the member that an OffsetFetch names. Before version 9, the request names only the group."""

    group_id: str
    member_id: str | None = None
    epoch: int = -1


class GroupOffsets(NamedTuple):
    """A snapshot of a group's offsets, or an error.

    If the request requires stable offsets, `unstable` holds the partitions for which an open transaction has written an
    offset.
    """

    topics: TopicOffsets
    unstable: Set[tuple[str, int]] = frozenset()
    error_code: int = errors.NONE


def copy_of(topics: TopicOffsets, names: Iterable[str] | None) -> TopicOffsets:
    """Copy the offsets of the named topics, or of all topics if `names` is None."""
    if names is None:
        return {name: dict(partitions) for name, partitions in topics.items()}
    return {name: dict(topics[name]) for name in names if name in topics}


def with_changes(topics: TopicOffsets, changes: Mapping[Key, CommittedOffset | None]) -> TopicOffsets:
    """Apply `changes` to `topics` in place and return it. A value of None removes the offset."""
    for key, offset in changes.items():
        if key is None:
            continue
        name, index = key
        if offset is not None:
            topics.setdefault(name, {})[index] = offset
        elif name in topics:
            topics[name].pop(index, None)
            if not topics[name]:
                del topics[name]
    return topics


def drop_deleted(offsets: TopicOffsets, topic_ids: Container[bytes]) -> Work[None]:
    """Remove the offsets of deleted topics from a snapshot. `topic_ids` has the existing topics.

    A coordinator writes tombstones when it sees a deletion, but they are missing if it is replaced at that moment or
    cannot write. A consumer would then start a new topic of the same name at an old offset.
    """
    for number, (name, partitions) in enumerate(list(offsets.items()), 1):
        for index, offset in list(partitions.items()):
            if offset.topic_id not in topic_ids and offset.topic_id != ZERO_UUID:
                del partitions[index]
        if not partitions:
            del offsets[name]
        if number % PARTITIONS_PER_STEP == 0 or len(partitions) >= PARTITIONS_PER_STEP:
            yield


def fetched(request: FetchRequest, known: GroupOffsets) -> Work[FetchGroup]:
    """Build one group's part of the OffsetFetch response.

    If the request's topic list is null, all topics are included.
    """
    if known.error_code:
        return FetchGroup(group_id=request.group_id, topics=[], error_code=known.error_code)
    requested: Iterable[tuple[str, bytes, Iterable[int]]]
    if request.topics is None:
        requested = ((name, ZERO_UUID, partitions) for name, partitions in known.topics.items())
    else:
        requested = ((topic.name, topic.topic_id, topic.partition_indexes) for topic in request.topics)
    topics, count = [], 0
    for name, topic_id, indexes in requested:
        offsets, partitions = known.topics.get(name, {}), []
        for index in indexes:
            offset = offsets.get(index)
            if (name, index) in known.unstable:
                partitions.append(no_offset(index, errors.UNSTABLE_OFFSET_COMMIT))
            elif offset is None or not has_topic_id(offset, topic_id):
                partitions.append(no_offset(index))  # a different id belongs to a deleted topic of this name
            else:
                partitions.append(_committed(index, offset))
            count += 1
            if count % PARTITIONS_PER_STEP == 0:
                yield
        topics.append(FetchTopic(name=name, topic_id=topic_id, partitions=partitions))
    return FetchGroup(group_id=request.group_id, topics=topics)


def _committed(index: int, offset: CommittedOffset) -> FetchPartition:
    return FetchPartition(
        partition_index=index,
        committed_offset=offset.offset,
        committed_leader_epoch=offset.leader_epoch,
        metadata=offset.metadata,
        error_code=errors.NONE,
    )


def no_offset(index: int, code: int = errors.NONE) -> FetchPartition:
    """Build the response entry for a partition without a committed offset."""
    return FetchPartition(
        partition_index=index, committed_offset=-1, committed_leader_epoch=-1, metadata="", error_code=code
    )
