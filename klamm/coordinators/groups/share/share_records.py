"""The records of share groups, in the versions that Kafka writes."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from sys import intern
from typing import Final

from klamm.coordinators.groups.assignors.group_spec import Assignment
from klamm.coordinators.groups.share.share_member import ShareMember
from klamm.coordinators.groups.share.share_partitions import ByTopic, SharePartitions
from klamm.coordinators.groups.shared_values import shared_set
from klamm.coordinators.runtime.coordinator_record import CoordinatorRecord
from klamm.kproto.formats import share_group_records as s
from klamm.metadata.image.topics import TopicsImage

_STABLE: Final = 0
_UNKNOWN_TOPIC: Final = "<UNKNOWN>"
"""The name that Kafka writes for a deleted topic."""


def group_record(group_id: str, epoch: int, metadata_hash: int) -> CoordinatorRecord:
    return CoordinatorRecord(
        s.ShareGroupMetadataKey(group_id=group_id), s.ShareGroupMetadataValue(epoch=epoch, metadata_hash=metadata_hash)
    )


def member_record(group_id: str, member: ShareMember) -> CoordinatorRecord:
    """Build the record with a member's metadata and subscription."""
    value = s.ShareGroupMemberMetadataValue(
        rack_id=member.rack_id,
        client_id=member.client_id,
        client_host=member.client_host,
        subscribed_topic_names=sorted(member.topics),
    )
    return CoordinatorRecord(s.ShareGroupMemberMetadataKey(group_id=group_id, member_id=member.member_id), value)


def with_metadata(member: ShareMember, value: s.ShareGroupMemberMetadataValue) -> ShareMember:
    """Return `member` updated with the contents of a member metadata record."""
    return member._replace(
        rack_id=value.rack_id,
        client_id=intern(value.client_id),
        client_host=intern(value.client_host),
        topics=shared_set(value.subscribed_topic_names),
    )


def current_record(group_id: str, member: ShareMember) -> CoordinatorRecord:
    """Build the record with a member's epoch and current assignment."""
    value = s.ShareGroupCurrentMemberAssignmentValue(
        member_epoch=member.epoch,
        previous_member_epoch=member.previous_epoch,
        state=_STABLE,
        assigned_partitions=[
            s.TopicPartitions(topic_id=topic_id, partitions=sorted(partitions))
            for topic_id, partitions in member.assigned.items()
        ],
    )
    return CoordinatorRecord(
        s.ShareGroupCurrentMemberAssignmentKey(group_id=group_id, member_id=member.member_id), value
    )


def with_assignment(member: ShareMember, value: s.ShareGroupCurrentMemberAssignmentValue) -> ShareMember:
    """Return `member` updated with the epoch and partitions of a current assignment record."""
    return member._replace(
        epoch=value.member_epoch,
        previous_epoch=value.previous_member_epoch,
        assigned={topic.topic_id: shared_set(topic.partitions) for topic in value.assigned_partitions},
    )


def target_record(group_id: str, member_id: str, assignment: Assignment) -> CoordinatorRecord:
    topic = s.ShareGroupTargetAssignmentMemberValue.TopicPartition
    value = s.ShareGroupTargetAssignmentMemberValue(
        topic_partitions=[
            topic(topic_id=topic_id, partitions=sorted(partitions)) for topic_id, partitions in assignment.items()
        ]
    )
    return CoordinatorRecord(s.ShareGroupTargetAssignmentMemberKey(group_id=group_id, member_id=member_id), value)


def target_epoch_record(group_id: str, epoch: int, timestamp_ms: int) -> CoordinatorRecord:
    """Build the record that stores the target assignment's epoch and creation time.

    If `timestamp_ms` is 0, the next assignment does not have to wait for the assignment interval.
    """
    return CoordinatorRecord(
        s.ShareGroupTargetAssignmentMetadataKey(group_id=group_id),
        s.ShareGroupTargetAssignmentMetadataValue(assignment_epoch=epoch, assignment_timestamp=timestamp_ms),
    )


def partitions_record(group_id: str, partitions: SharePartitions, topics: TopicsImage) -> CoordinatorRecord:
    """Build the record that stores the initialization status of the group's partitions.

    Topic names are looked up in `topics`.
    """

    def name(topic_id: bytes) -> str:
        topic = topics.by_id.get(topic_id)
        return _UNKNOWN_TOPIC if topic is None else topic.name

    def rows(by_topic: ByTopic) -> list[s.TopicPartitionsInfo]:
        return [
            s.TopicPartitionsInfo(topic_id=topic_id, topic_name=name(topic_id), partitions=sorted(indexes))
            for topic_id, indexes in by_topic.items()
        ]

    value = s.ShareGroupStatePartitionMetadataValue(
        initializing_topics=rows(partitions.initializing),
        initialized_topics=rows(partitions.initialized),
        deleting_topics=[
            s.TopicInfo(topic_id=topic_id, topic_name=name(topic_id)) for topic_id in sorted(partitions.deleting)
        ],
    )
    return CoordinatorRecord(s.ShareGroupStatePartitionMetadataKey(group_id=group_id), value)


def partitions_of(value: s.ShareGroupStatePartitionMetadataValue) -> SharePartitions:
    """Convert a ShareGroupStatePartitionMetadata record to `SharePartitions`."""
    return SharePartitions(
        {topic.topic_id: shared_set(topic.partitions) for topic in value.initializing_topics},
        {topic.topic_id: shared_set(topic.partitions) for topic in value.initialized_topics},
        shared_set(topic.topic_id for topic in value.deleting_topics),
    )


def member_tombstones(group_id: str, member_id: str) -> Iterator[CoordinatorRecord]:
    """Yield the tombstones that delete a member, in the only order that Kafka accepts."""
    yield CoordinatorRecord(s.ShareGroupCurrentMemberAssignmentKey(group_id=group_id, member_id=member_id), None)
    yield CoordinatorRecord(s.ShareGroupTargetAssignmentMemberKey(group_id=group_id, member_id=member_id), None)
    yield CoordinatorRecord(s.ShareGroupMemberMetadataKey(group_id=group_id, member_id=member_id), None)


def group_tombstones(group_id: str, member_ids: Iterable[str]) -> Iterator[CoordinatorRecord]:
    """Yield the tombstones that delete a group and its members.

    The last three tombstones must be in this order for Kafka to accept them.
    """
    for member_id in member_ids:
        yield from member_tombstones(group_id, member_id)
    yield CoordinatorRecord(s.ShareGroupTargetAssignmentMetadataKey(group_id=group_id), None)
    yield CoordinatorRecord(s.ShareGroupStatePartitionMetadataKey(group_id=group_id), None)
    yield CoordinatorRecord(s.ShareGroupMetadataKey(group_id=group_id), None)
