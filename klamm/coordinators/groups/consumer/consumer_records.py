"""The records of consumer groups, in the versions that Kafka writes."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from sys import intern

from klamm.coordinators.groups.assignors.group_spec import Assignment
from klamm.coordinators.groups.consumer.consumer_member import ClassicProtocol, ConsumerMember, MemberState, Owned
from klamm.coordinators.groups.shared_values import shared_set
from klamm.coordinators.runtime.coordinator_record import CoordinatorRecord
from klamm.kproto.formats import group_records as g

_MemberValue = g.ConsumerGroupMemberMetadataValue
_TargetTopic = g.ConsumerGroupTargetAssignmentMemberValue.TopicPartition


def group_record(group_id: str, epoch: int, metadata_hash: int) -> CoordinatorRecord:
    return CoordinatorRecord(
        g.ConsumerGroupMetadataKey(group_id=group_id),
        g.ConsumerGroupMetadataValue(epoch=epoch, metadata_hash=metadata_hash),
    )


def member_record(group_id: str, member: ConsumerMember) -> CoordinatorRecord:
    """Build the record with a member's metadata and subscription."""
    classic = member.classic
    value = _MemberValue(
        instance_id=member.instance_id,
        rack_id=member.rack_id,
        client_id=member.client_id,
        client_host=member.client_host,
        subscribed_topic_names=sorted(member.topics),
        subscribed_topic_regex=member.pattern,
        rebalance_timeout_ms=member.rebalance_timeout_ms,
        server_assignor=member.assignor,
        classic_member_metadata=None
        if classic is None
        else _MemberValue.ClassicMemberMetadata(
            session_timeout_ms=classic.session_timeout_ms,
            supported_protocols=[
                _MemberValue.ClassicMemberMetadata.ClassicProtocol(name=name, metadata=metadata)
                for name, metadata in classic.protocols
            ],
        ),
    )
    return CoordinatorRecord(g.ConsumerGroupMemberMetadataKey(group_id=group_id, member_id=member.member_id), value)


def with_metadata(member: ConsumerMember, value: _MemberValue) -> ConsumerMember:
    """Return `member` updated with the contents of a member metadata record."""
    classic = value.classic_member_metadata
    return member._replace(
        instance_id=value.instance_id,
        rack_id=value.rack_id,
        client_id=intern(value.client_id),
        client_host=intern(value.client_host),
        topics=shared_set(value.subscribed_topic_names),
        pattern=value.subscribed_topic_regex,
        rebalance_timeout_ms=value.rebalance_timeout_ms,
        assignor=value.server_assignor,
        classic=None
        if classic is None
        else ClassicProtocol(
            classic.session_timeout_ms, tuple((p.name, bytes(p.metadata)) for p in classic.supported_protocols)
        ),
    )


def current_record(group_id: str, member: ConsumerMember) -> CoordinatorRecord:
    """Build the record with a member's epoch and current assignment."""
    value = g.ConsumerGroupCurrentMemberAssignmentValue(
        member_epoch=member.epoch,
        previous_member_epoch=member.previous_epoch,
        state=member.state,
        assigned_partitions=_topic_partitions(member.assigned),
        partitions_pending_revocation=_topic_partitions(member.revoking),
    )
    key = g.ConsumerGroupCurrentMemberAssignmentKey(group_id=group_id, member_id=member.member_id)
    return CoordinatorRecord(key, value)


def _topic_partitions(owned: Owned) -> list[g.TopicPartitions]:
    return [
        g.TopicPartitions(topic_id=topic_id, partitions=list(epochs), assignment_epochs=list(epochs.values()))
        for topic_id, epochs in owned.items()
    ]


def with_assignment(member: ConsumerMember, value: g.ConsumerGroupCurrentMemberAssignmentValue) -> ConsumerMember:
    """Return `member` updated with the epoch and partitions of a current assignment record."""
    known = value.state in (MemberState.STABLE, MemberState.UNREVOKED, MemberState.UNRELEASED)
    return member._replace(
        epoch=value.member_epoch,
        previous_epoch=value.previous_member_epoch,
        state=MemberState(value.state) if known else MemberState.UNKNOWN,
        assigned=_owned(value.assigned_partitions, value.member_epoch),
        revoking=_owned(value.partitions_pending_revocation, value.member_epoch),
    )


def _owned(topics: Iterable[g.TopicPartitions], member_epoch: int) -> Owned:
    # Kafka before 4.3 does not write per-partition epochs.
    return {
        topic.topic_id: dict(zip(topic.partitions, topic.assignment_epochs, strict=True))
        if topic.assignment_epochs and len(topic.assignment_epochs) == len(topic.partitions)
        else dict.fromkeys(topic.partitions, max(member_epoch, 0))
        for topic in topics
    }


def target_record(group_id: str, member_id: str, assignment: Assignment) -> CoordinatorRecord:
    value = g.ConsumerGroupTargetAssignmentMemberValue(
        topic_partitions=[
            _TargetTopic(topic_id=topic_id, partitions=sorted(partitions))
            for topic_id, partitions in assignment.items()
        ]
    )
    return CoordinatorRecord(g.ConsumerGroupTargetAssignmentMemberKey(group_id=group_id, member_id=member_id), value)


def target_epoch_record(group_id: str, epoch: int, timestamp_ms: int) -> CoordinatorRecord:
    """Build the record that stores the target assignment's epoch and creation time.

    If `timestamp_ms` is 0, the next assignment does not have to wait for the assignment interval.
    """
    return CoordinatorRecord(
        g.ConsumerGroupTargetAssignmentMetadataKey(group_id=group_id),
        g.ConsumerGroupTargetAssignmentMetadataValue(assignment_epoch=epoch, assignment_timestamp=timestamp_ms),
    )


def pattern_record(
    group_id: str, pattern: str, topics: Iterable[str], version: int, timestamp_ms: int
) -> CoordinatorRecord:
    """Build the record that stores which topics match a regex.

    `version` is the metadata offset at which they were matched.
    """
    return CoordinatorRecord(
        g.ConsumerGroupRegularExpressionKey(group_id=group_id, regular_expression=pattern),
        g.ConsumerGroupRegularExpressionValue(topics=sorted(topics), version=version, timestamp=timestamp_ms),
    )


def pattern_tombstone(group_id: str, pattern: str) -> CoordinatorRecord:
    return CoordinatorRecord(g.ConsumerGroupRegularExpressionKey(group_id=group_id, regular_expression=pattern), None)


def old_topics_tombstone(group_id: str) -> CoordinatorRecord:
    """Build the tombstone for the partition metadata record, which Kafka 4.0 wrote instead of a metadata hash."""
    return CoordinatorRecord(g.ConsumerGroupPartitionMetadataKey(group_id=group_id), None)


def member_tombstones(group_id: str, member_id: str) -> Iterator[CoordinatorRecord]:
    """Yield the tombstones that delete a member, in the only order that Kafka accepts."""
    yield CoordinatorRecord(g.ConsumerGroupCurrentMemberAssignmentKey(group_id=group_id, member_id=member_id), None)
    yield CoordinatorRecord(g.ConsumerGroupTargetAssignmentMemberKey(group_id=group_id, member_id=member_id), None)
    yield CoordinatorRecord(g.ConsumerGroupMemberMetadataKey(group_id=group_id, member_id=member_id), None)


def group_tombstones(group_id: str, member_ids: Iterable[str], patterns: Iterable[str]) -> Iterator[CoordinatorRecord]:
    """Yield the tombstones that delete a group, in the only order that Kafka accepts."""
    members = list(member_ids)
    for member_id in members:
        yield CoordinatorRecord(g.ConsumerGroupCurrentMemberAssignmentKey(group_id=group_id, member_id=member_id), None)
    for member_id in members:
        yield CoordinatorRecord(g.ConsumerGroupTargetAssignmentMemberKey(group_id=group_id, member_id=member_id), None)
    yield CoordinatorRecord(g.ConsumerGroupTargetAssignmentMetadataKey(group_id=group_id), None)
    for member_id in members:
        yield CoordinatorRecord(g.ConsumerGroupMemberMetadataKey(group_id=group_id, member_id=member_id), None)
    for pattern in patterns:
        yield pattern_tombstone(group_id, pattern)
    yield old_topics_tombstone(group_id)
    yield CoordinatorRecord(g.ConsumerGroupMetadataKey(group_id=group_id), None)
