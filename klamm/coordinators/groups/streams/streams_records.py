"""The records of streams groups, in the versions that Kafka writes."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from sys import intern

from klamm.coordinators.groups.shared_values import shared_set
from klamm.coordinators.groups.streams.streams_member import MemberState, StreamsMember, UserEndpoint
from klamm.coordinators.groups.streams.tasks import Task, TaskRow, Tasks, TaskSet, by_subtopology, task_set
from klamm.coordinators.runtime.coordinator_record import CoordinatorRecord
from klamm.kproto.formats import streams_group_records as s
from klamm.tuples import NamedTuple

_CurrentTasks = s.StreamsGroupCurrentMemberAssignmentValue.TaskIds


class StreamsGroupMetadata(NamedTuple):
    """The fields of a StreamsGroupMetadata record other than the group epoch."""

    metadata_hash: int = 0
    validated_epoch: int = -1
    """The topology epoch that was last validated against the cluster's topics, or -1."""
    configs: tuple[tuple[str, str], ...] = ()
    """The group settings that were in effect for the last assignment, as (name, value) pairs."""
    stored_description_epoch: int = -1
    failed_description_epoch: int = -1
    """This field and `stored_description_epoch` belong to Kafka's topology description plugins (KIP-1331).

    klamm preserves both epochs, but does not use them.
    """


def group_record(group_id: str, epoch: int, facts: StreamsGroupMetadata) -> CoordinatorRecord:
    value = s.StreamsGroupMetadataValue(
        epoch=epoch,
        metadata_hash=facts.metadata_hash,
        validated_topology_epoch=facts.validated_epoch,
        last_assignment_configs=[s.LastAssignmentConfig(key=key, value=text) for key, text in facts.configs],
        stored_description_topology_epoch=facts.stored_description_epoch,
        failed_description_topology_epoch=facts.failed_description_epoch,
    )
    return CoordinatorRecord(s.StreamsGroupMetadataKey(group_id=group_id), value)


def metadata_of(value: s.StreamsGroupMetadataValue) -> StreamsGroupMetadata:
    return StreamsGroupMetadata(
        value.metadata_hash,
        value.validated_topology_epoch,
        tuple((config.key, config.value) for config in value.last_assignment_configs or ()),
        value.stored_description_topology_epoch,
        value.failed_description_topology_epoch,
    )


def topology_record(group_id: str, topology: s.StreamsGroupTopologyValue) -> CoordinatorRecord:
    return CoordinatorRecord(s.StreamsGroupTopologyKey(group_id=group_id), topology)


def member_record(group_id: str, member: StreamsMember) -> CoordinatorRecord:
    """Build the record with a member's metadata."""
    endpoint = member.endpoint
    value = s.StreamsGroupMemberMetadataValue(
        instance_id=member.instance_id,
        rack_id=member.rack_id,
        client_id=member.client_id,
        client_host=member.client_host,
        rebalance_timeout_ms=member.rebalance_timeout_ms,
        topology_epoch=member.topology_epoch,
        process_id=member.process_id,
        user_endpoint=None if endpoint is None else s.Endpoint(host=endpoint.host, port=endpoint.port),
        client_tags=[s.KeyValue(key=key, value=text) for key, text in member.client_tags],
    )
    return CoordinatorRecord(s.StreamsGroupMemberMetadataKey(group_id=group_id, member_id=member.member_id), value)


def with_metadata(member: StreamsMember, value: s.StreamsGroupMemberMetadataValue) -> StreamsMember:
    """Return `member` updated with the contents of a member metadata record."""
    endpoint = value.user_endpoint
    return member._replace(
        instance_id=value.instance_id,
        rack_id=value.rack_id,
        client_id=intern(value.client_id),
        client_host=intern(value.client_host),
        rebalance_timeout_ms=value.rebalance_timeout_ms,
        topology_epoch=value.topology_epoch,
        process_id=value.process_id,
        endpoint=None if endpoint is None else UserEndpoint(endpoint.host, endpoint.port),
        client_tags=tuple(sorted((tag.key, tag.value) for tag in value.client_tags)),
    )


def current_record(group_id: str, member: StreamsMember) -> CoordinatorRecord:
    """Build the record with a member's epoch and current tasks."""
    assigned, revoking = member.assigned, member.revoking
    value = s.StreamsGroupCurrentMemberAssignmentValue(
        member_epoch=member.epoch,
        previous_member_epoch=member.previous_epoch,
        state=member.state,
        active_tasks=_current(assigned.active, member.epochs),
        standby_tasks=_current(assigned.standby),
        warmup_tasks=_current(assigned.warmup),
        active_tasks_pending_revocation=_current(revoking.active, member.epochs),
        standby_tasks_pending_revocation=_current(revoking.standby),
        warmup_tasks_pending_revocation=_current(revoking.warmup),
    )
    key = s.StreamsGroupCurrentMemberAssignmentKey(group_id=group_id, member_id=member.member_id)
    return CoordinatorRecord(key, value)


def _current(tasks: TaskSet, epochs: Mapping[Task, int] | None = None) -> list[_CurrentTasks]:
    if not tasks:
        return []
    return [
        _CurrentTasks(
            subtopology_id=name,
            partitions=partitions,
            assignment_epochs=[] if epochs is None else [epochs.get((name, partition), 0) for partition in partitions],
        )
        for name, partitions in by_subtopology(tasks).items()
    ]


def _stored(rows: Iterable[TaskRow]) -> TaskSet:
    return shared_set(task_set(rows))


def with_assignment(member: StreamsMember, value: s.StreamsGroupCurrentMemberAssignmentValue) -> StreamsMember:
    """Return `member` updated with the epoch and tasks of a current assignment record."""
    known = value.state in (MemberState.STABLE, MemberState.UNREVOKED, MemberState.UNRELEASED)
    epochs: dict[Task, int] = {}
    for row in (*value.active_tasks, *value.active_tasks_pending_revocation):
        # Kafka before 4.3 does not write per-task epochs.
        of_row = row.assignment_epochs or ()
        if len(of_row) != len(row.partitions):
            of_row = [max(value.member_epoch, 0)] * len(row.partitions)
        epochs.update(
            {(row.subtopology_id, partition): epoch for partition, epoch in zip(row.partitions, of_row, strict=True)}
        )
    return member._replace(
        epoch=value.member_epoch,
        previous_epoch=value.previous_member_epoch,
        state=MemberState(value.state) if known else MemberState.UNKNOWN,
        assigned=Tasks(_stored(value.active_tasks), _stored(value.standby_tasks), _stored(value.warmup_tasks)),
        revoking=Tasks(
            _stored(value.active_tasks_pending_revocation),
            _stored(value.standby_tasks_pending_revocation),
            _stored(value.warmup_tasks_pending_revocation),
        ),
        epochs=epochs,
    )


def target_record(group_id: str, member_id: str, tasks: Tasks) -> CoordinatorRecord:
    value = s.StreamsGroupTargetAssignmentMemberValue(
        active_tasks=_target(tasks.active), standby_tasks=_target(tasks.standby), warmup_tasks=_target(tasks.warmup)
    )
    return CoordinatorRecord(s.StreamsGroupTargetAssignmentMemberKey(group_id=group_id, member_id=member_id), value)


def _target(tasks: TaskSet) -> list[s.TaskIds]:
    if not tasks:
        return []  # the usual case for standby and warm-up tasks
    return [s.TaskIds(subtopology_id=name, partitions=partitions) for name, partitions in by_subtopology(tasks).items()]


def target_epoch_record(group_id: str, epoch: int, timestamp_ms: int) -> CoordinatorRecord:
    """Build the record that stores the target assignment's epoch and creation time.

    If `timestamp_ms` is 0, the next assignment does not have to wait for the assignment interval.
    """
    return CoordinatorRecord(
        s.StreamsGroupTargetAssignmentMetadataKey(group_id=group_id),
        s.StreamsGroupTargetAssignmentMetadataValue(assignment_epoch=epoch, assignment_timestamp=timestamp_ms),
    )


def member_tombstones(group_id: str, member_id: str) -> Iterator[CoordinatorRecord]:
    """Yield the tombstones that delete a member, in the only order that Kafka accepts."""
    yield CoordinatorRecord(s.StreamsGroupCurrentMemberAssignmentKey(group_id=group_id, member_id=member_id), None)
    yield CoordinatorRecord(s.StreamsGroupTargetAssignmentMemberKey(group_id=group_id, member_id=member_id), None)
    yield CoordinatorRecord(s.StreamsGroupMemberMetadataKey(group_id=group_id, member_id=member_id), None)


def group_tombstones(group_id: str, member_ids: Iterable[str]) -> Iterator[CoordinatorRecord]:
    """Yield the tombstones that delete a group, in the only order that Kafka accepts."""
    members = list(member_ids)
    for member_id in members:
        yield CoordinatorRecord(s.StreamsGroupCurrentMemberAssignmentKey(group_id=group_id, member_id=member_id), None)
    for member_id in members:
        yield CoordinatorRecord(s.StreamsGroupTargetAssignmentMemberKey(group_id=group_id, member_id=member_id), None)
    yield CoordinatorRecord(s.StreamsGroupTargetAssignmentMetadataKey(group_id=group_id), None)
    for member_id in members:
        yield CoordinatorRecord(s.StreamsGroupMemberMetadataKey(group_id=group_id, member_id=member_id), None)
    yield CoordinatorRecord(s.StreamsGroupMetadataKey(group_id=group_id), None)
    yield CoordinatorRecord(s.StreamsGroupTopologyKey(group_id=group_id), None)
