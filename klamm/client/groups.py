"""Lists, describes and deletes groups of all types, and reads and changes their offsets."""

from __future__ import annotations

from collections.abc import Collection, Container, Iterable, Mapping, Sequence
from typing import Any, Final

from klamm.client.completeness import partition_names, warn_of_offline_coordinators, warn_of_unread
from klamm.client.offsets import Position, find_positions, log_ranges
from klamm.client.operation import (
    Backoff,
    FindCoordinator,
    FindCoordinators,
    FindLeaders,
    Operation,
    Send,
    check,
    error_of,
    naming,
)
from klamm.client.positions import check_offsets, refuse_unreachable
from klamm.client.routing import COORDINATOR_MOVED, LEADER_MOVED, NO_RESPONSE, by_topic, no_leader, send_to_coordinator
from klamm.kproto import errors
from klamm.kproto.catalog import message_class
from klamm.kproto.errors import KafkaError, ProtocolError
from klamm.kproto.formats.consumer_protocol import ConsumerProtocolAssignment
from klamm.kproto.messages.alter_share_group_offsets import AlterShareGroupOffsetsRequest
from klamm.kproto.messages.delete_groups import DeleteGroupsRequest
from klamm.kproto.messages.delete_share_group_offsets import DeleteShareGroupOffsetsRequest
from klamm.kproto.messages.describe_groups import DescribeGroupsRequest
from klamm.kproto.messages.describe_share_group_offsets import DescribeShareGroupOffsetsRequest
from klamm.kproto.messages.list_groups import ListGroupsRequest
from klamm.kproto.messages.offset_commit import OffsetCommitRequest
from klamm.kproto.messages.offset_delete import OffsetDeleteRequest
from klamm.kproto.messages.offset_fetch import OffsetFetchRequest
from klamm.kproto.request import TopicPartition
from klamm.tuples import NamedTuple

CLASSIC, CONSUMER, SHARE, STREAMS = "classic", "consumer", "share", "streams"
"""The group types. CONSUMER is also the protocol type of classic consumer groups."""
_OFFSETS_TOPIC: Final = "__consumer_offsets"
SHARE_STATE_TOPIC: Final = "__share_group_state"
TYPES: Final = (CONSUMER, CLASSIC, SHARE, STREAMS)
HAS_MEMBERS: Final = frozenset(
    {errors.UNKNOWN_MEMBER_ID, errors.NON_EMPTY_GROUP, errors.GROUP_SUBSCRIBED_TO_TOPIC, errors.STALE_MEMBER_EPOCH}
)
"""The errors with which a coordinator rejects changes to a group that has active members."""
_FETCH_ONE_GROUP: Final = 7
_COMMIT_BY_NAME: Final = 9
"""The newest OffsetCommit version that identifies topics by name instead of by id."""
_ROWS_PER_STEP: Final = 250


class ListedGroup(NamedTuple):
    """A group in a ListGroups response. `state` is empty for brokers before Kafka 2.6."""

    group_id: str
    type: str
    state: str
    protocol_type: str


class Member(NamedTuple):
    """A group member. `epoch` and `subscribed` are only set in consumer and share groups."""

    member_id: str
    instance_id: str | None
    client_id: str
    host: str
    partitions: list[TopicPartition]
    epoch: int | None = None
    subscribed: list[str] | None = None


class Group(NamedTuple):
    """A described group. `epoch` is None for a classic group, because brokers do not report its generation."""

    group_id: str
    type: str
    state: str
    epoch: int | None
    assignor: str
    coordinator: int
    members: list[Member]
    assignment_epoch: int | None = None


class Committed(NamedTuple):
    """A committed offset. For a share group, `offset` is the start offset and `lag` is computed by the broker."""

    offset: int
    metadata: str = ""
    lag: int | None = None
    leader_epoch: int = -1
    """Set only for a share group."""


class PartitionLag(NamedTuple):
    """A group's progress in one partition.

    `committed` is None if the group has no committed offset, and `member` is None if no member is assigned. `start` and
    `end` are None if the log offsets cannot be read.
    """

    partition: TopicPartition
    committed: Committed | None
    start: int | None
    end: int | None
    member: Member | None

    @property
    def topic(self) -> str:
        name, _ = self.partition
        return name

    @property
    def partition_index(self) -> int:
        _, index = self.partition
        return index

    @property
    def lag(self) -> int | None:
        """The lag as Kafka's tools show it: the log end offset minus the committed offset.

        Deleted records count too.
        """
        if self.committed is None or self.end is None:
            return None
        return self.end - self.committed.offset if self.committed.lag is None else self.committed.lag

    @property
    def unread(self) -> int | None:
        """The lag without the records that have already been deleted from the log."""
        lag = self.lag
        if lag is None or lag < 0 or self.end is None:  # a consumer resets an offset that is beyond the end
            return None
        return min(lag, self.end - (self.start or 0))

    @property
    def is_unknown(self) -> bool:
        """Whether the partition may have unread records that `lag` does not count."""
        is_empty = self.end is not None and self.start == self.end
        return self.unread is None and not is_empty


class GroupLag(NamedTuple):
    """A group's progress in its topics.

    `partitions` has those with a member or a committed offset, even an unreadable one. `others` has the remaining
    partitions of their topics, and those that a share group lists without an offset.
    """

    partitions: list[PartitionLag]
    others: list[PartitionLag]

    def in_topic(self, name: str) -> GroupLag:
        partitions = [each for each in self.partitions if each.topic == name]
        return GroupLag(partitions, [each for each in self.others if each.topic == name])

    @property
    def unknown_count(self) -> int:
        """The number of partitions whose lag is unknown, and so is missing in `total`."""
        return sum(each.is_unknown for each in self.partitions + self.others)

    def total(self, *, counts_deleted: bool) -> int | None:
        """Return the sum of the known lags, or None if there are only unknown ones. Without partitions, it is 0."""
        known = [each for each in self.partitions if each.unread is not None]
        if not known and self.unknown_count:
            return None
        lags = [each.lag if counts_deleted else each.unread for each in known]
        return sum(lag for lag in lags if lag is not None)


class _Offsets(NamedTuple):
    """A coordinator's response about a group's offsets.

    `failures` has the partitions with an error. `unset` has those that a share group lists without an offset.
    """

    committed: dict[TopicPartition, Committed]
    failures: dict[TopicPartition, KafkaError]
    unset: list[TopicPartition]


class Seek(NamedTuple):
    """A planned change of a group's offsets, with the warnings to show before `set_offsets` makes it."""

    group_type: str
    before: dict[TopicPartition, int]
    after: dict[TopicPartition, int]
    warnings: list[str]


def can_join(client_type: str, group_type: str) -> bool:
    """Return whether a client of `client_type` can join an empty group of `group_type`, and keep its offsets.

    An empty classic group is converted to a consumer or streams group, and the reverse.
    """
    conversions = {(CONSUMER, CLASSIC), (CLASSIC, CONSUMER), (STREAMS, CLASSIC), (CLASSIC, STREAMS)}
    return client_type == group_type or (client_type, group_type) in conversions


def list_groups() -> Operation[list[ListedGroup]]:
    """Return the groups of all brokers, sorted by id. Warns if a coordinator is missing."""
    backoff = Backoff()
    while True:
        groups = {}
        try:
            for broker_id in (yield FindCoordinators()):
                response = yield Send(broker_id, ListGroupsRequest())
                check(response)
                for row in response.groups:
                    group_type = row.group_type.lower() or CLASSIC
                    groups[row.group_id] = ListedGroup(row.group_id, group_type, row.group_state, row.protocol_type)
            yield from warn_of_offline_coordinators(_OFFSETS_TOPIC, "groups may be missing")
            return sorted(groups.values())
        except KafkaError as error:
            if error.code not in COORDINATOR_MOVED or not (yield backoff):
                raise


def describe_group(group_id: str, types: Sequence[str] = TYPES) -> Operation[Group]:
    """Return a group's state and members. Raises GROUP_ID_NOT_FOUND unless the group has one of `types`."""
    for group_type in types:
        request: Any = DescribeGroupsRequest(groups=[group_id])
        if group_type != CLASSIC:
            request_class: Any = message_class(f"{group_type.capitalize()}GroupDescribeRequest")
            request = request_class(group_ids=[group_id], include_authorized_operations=False)
        try:
            (row,) = (yield from send_to_coordinator(group_id, request, lambda response: response.groups)).groups
        except KafkaError as error:
            if error.code not in (errors.GROUP_ID_NOT_FOUND, errors.UNSUPPORTED_VERSION):
                raise
            if error.code == errors.GROUP_ID_NOT_FOUND and len(types) == 1:
                raise  # its message tells a missing group from one of another type
            continue
        if row.group_state != "Dead":
            epoch, assignor = (
                (None, row.protocol_data) if group_type == CLASSIC else (row.group_epoch, row.assignor_name)
            )
            members = []
            for member in row.members:
                members.append(_member(group_type, row, member))
                yield
            coordinator = yield FindCoordinator(group_id)
            group = Group(group_id, group_type, row.group_state, epoch, assignor or "", coordinator, members)
            return group if group_type == CLASSIC else group._replace(assignment_epoch=row.assignment_epoch)
    raise KafkaError(errors.GROUP_ID_NOT_FOUND, f"Group {group_id} not found.")


def _member(group_type: str, group: Any, row: Any) -> Member:
    instance_id = row.group_instance_id if group_type == CLASSIC else getattr(row, "instance_id", None)
    identity = row.member_id, instance_id, row.client_id, row.client_host
    if group_type == CLASSIC:
        return Member(*identity, assigned_partitions(row.member_assignment))
    if group_type == STREAMS:
        return Member(*identity, _read_by_tasks(row.assignment.active_tasks, group.topology))
    partitions = [(topic.topic_name, index) for topic in row.assignment.topic_partitions for index in topic.partitions]
    return Member(*identity, partitions, row.member_epoch, list(row.subscribed_topic_names))


def assigned_partitions(assignment: bytes) -> list[TopicPartition]:
    """Decode a classic member's assignment. Returns [] if the member is not a consumer, such as a Connect worker."""
    try:
        decoded = ConsumerProtocolAssignment.decode_from(assignment, 2, 0)[0] if len(assignment) > 2 else None
    except ProtocolError:
        return []
    return [(row.topic, index) for row in decoded.assigned_partitions for index in row.partitions] if decoded else []


def _read_by_tasks(tasks: Iterable[Any], topology: Any) -> list[TopicPartition]:
    if topology is None or topology.subtopologies is None:
        return []
    topics = {
        each.subtopology_id: [*each.source_topics, *(topic.name for topic in each.repartition_source_topics)]
        for each in topology.subtopologies
    }
    return [
        (name, index) for task in tasks for name in topics.get(task.subtopology_id, ()) for index in task.partitions
    ]


def delete_group(group_id: str) -> Operation[None]:
    """Delete a group without members, and its offsets."""
    yield from send_to_coordinator(group_id, DeleteGroupsRequest(groups_names=[group_id]), lambda reply: reply.results)


def committed_offsets(
    group_id: str, group_type: str = CLASSIC, partitions: Container[TopicPartition] | None = None
) -> Operation[dict[TopicPartition, Committed]]:
    """Return a group's committed offsets. Raises KafkaError if one of `partitions`, by default any, is unreadable.

    Pass SHARE as `group_type` for a share group. All other types are treated alike.
    """
    backoff = Backoff()
    while True:
        offsets = yield from _read_offsets(group_id, group_type)
        failed = [partition for partition in offsets.failures if partitions is None or partition in partitions]
        if not failed:
            return offsets.committed
        error = offsets.failures[min(failed)]
        if error.code not in LEADER_MOVED | COORDINATOR_MOVED | NO_RESPONSE or not (yield backoff):
            reason = f"the offsets of group {group_id} in {partition_names(failed)} cannot be read: {error.message}"
            raise KafkaError(error.code, reason)


def committed_partitions(group_id: str, group_type: str) -> Operation[list[TopicPartition]]:
    """Return the partitions in which a group has an offset, even if that cannot be read at the moment."""
    offsets = yield from _read_offsets(group_id, group_type)
    return [*offsets.committed, *offsets.failures]


def _read_offsets(group_id: str, group_type: str) -> Operation[_Offsets]:
    if group_type == SHARE:
        return (yield from _read_share_offsets(group_id))
    offsets = _Offsets({}, {}, [])
    fetch = OffsetFetchRequest(group_id=group_id, topics=None)
    response = yield from send_to_coordinator(group_id, fetch, newest=_FETCH_ONE_GROUP)
    for topic in response.topics:
        for row in topic.partitions:
            if row.error_code:
                offsets.failures[topic.name, row.partition_index] = error_of(row)
            elif row.committed_offset >= 0:
                offsets.committed[topic.name, row.partition_index] = Committed(row.committed_offset, row.metadata or "")
    return offsets


def _read_share_offsets(group_id: str) -> Operation[_Offsets]:
    offsets = _Offsets({}, {}, [])
    shared = DescribeShareGroupOffsetsRequest.DescribeShareGroupOffsetsRequestGroup(group_id=group_id, topics=None)
    request = DescribeShareGroupOffsetsRequest(groups=[shared])
    (group,) = (yield from send_to_coordinator(group_id, request, lambda response: response.groups)).groups
    for topic in group.topics:
        for row in topic.partitions:
            partition = topic.topic_name, row.partition_index
            if row.error_code == errors.LEADER_NOT_AVAILABLE:  # Kafka's message claims that an election is running
                offsets.failures[partition] = no_leader(*partition)
            elif row.error_code:  # such a row has the start offset 0
                offsets.failures[partition] = error_of(row)
            elif row.start_offset >= 0:
                lag = row.lag if row.lag >= 0 else None
                offsets.committed[partition] = Committed(row.start_offset, "", lag, row.leader_epoch)
            else:
                offsets.unset.append(partition)
    if offsets.unset:  # Kafka also reports a failed read of the share state like this, without an error code
        consequence = f"offsets of group {group_id} may be missing in {partition_names(offsets.unset)}"
        yield from warn_of_offline_coordinators(SHARE_STATE_TOPIC, consequence)
    return offsets


def share_offsets(group_id: str) -> Operation[dict[TopicPartition, Committed | None]]:
    """Return a share group's start offsets. One that is not set yet, or that cannot be read, is None."""
    offsets = yield from _read_share_offsets(group_id)
    yield from warn_of_unread(f"the offsets of group {group_id}", offsets.failures)
    return {**dict.fromkeys([*offsets.unset, *offsets.failures]), **offsets.committed}


def group_lag(group: Group) -> Operation[list[PartitionLag]]:
    """Return the lag of each partition that has a committed offset or an assigned member, sorted by partition."""
    return (yield from lag_in_topics(group, with_others=False)).partitions


def lag_in_topics(group: Group, *, with_others: bool = True) -> Operation[GroupLag]:
    """Return the lag in all partitions of the topics in which a group has a committed offset or an assigned member."""
    offsets = yield from _read_offsets(group.group_id, group.type)
    yield from warn_of_unread(f"the offsets of group {group.group_id}", offsets.failures)
    owners = {partition: member for member in group.members for partition in member.partitions}
    used = offsets.committed.keys() | offsets.failures.keys() | owners.keys()
    partitions = set(used)
    if with_others:
        partitions.update(offsets.unset)
        for name, topic in (yield FindLeaders(sorted({name for name, _ in partitions}))).items():
            if not isinstance(topic, KafkaError):
                partitions.update((name, index) for index in topic.leaders)
    # The warning above has named these partitions, and their log offsets would only cause a second one.
    offline = {partition for partition, error in offsets.failures.items() if error.code == errors.LEADER_NOT_AVAILABLE}
    ranges = yield from log_ranges(partitions - offline, is_partial=True)
    lag = GroupLag([], [])
    for count, partition in enumerate(sorted(partitions), 1):
        start, end = ranges.get(partition, (None, None))
        rows = lag.partitions if partition in used else lag.others
        rows.append(PartitionLag(partition, offsets.committed.get(partition), start, end, owners.get(partition)))
        if not count % _ROWS_PER_STEP:
            yield
    return lag


def commit_offsets(
    group_id: str, offsets: Mapping[TopicPartition, int], member_id: str = "", generation: int = -1
) -> Operation[None]:
    """Commit offsets as the member `member_id`. Without a `member_id`, the group must be empty or not exist yet."""
    topic = OffsetCommitRequest.OffsetCommitRequestTopic
    row = topic.OffsetCommitRequestPartition
    rows = {
        (name, index): row(partition_index=index, committed_offset=offset, committed_metadata="")
        for (name, index), offset in offsets.items()
    }
    topics = [topic(name=name, partitions=partitions) for name, partitions in by_topic(rows).items()]
    request = OffsetCommitRequest(
        group_id=group_id, generation_id_or_member_epoch=generation, member_id=member_id, topics=topics
    )
    if topics:
        yield from send_to_coordinator(
            group_id, request, lambda response: _partitions(response.topics), _COMMIT_BY_NAME, is_creating=True
        )


def reset_offsets(
    group_id: str, positions: Mapping[TopicPartition, Position], *, is_preview: bool = False
) -> Operation[dict[TopicPartition, tuple[int | None, int]]]:
    """Reset the offsets of an empty group, creating it if needed. Returns each partition's old and new offset."""
    group_type, before = yield from _type_and_offsets(group_id, positions)
    after = yield from find_positions(positions, before)
    if not is_preview:
        yield from set_offsets(group_id, group_type, after)
    return {partition: (before.get(partition), offset) for partition, offset in after.items()}


def plan_seek(
    group_id: str, partitions: Collection[TopicPartition], position: Position, now_ms: int
) -> Operation[Seek]:
    """Return where a position that a user has typed would move a group. Raises ValueError if it cannot be meant.

    A shift leaves out the partitions in which the group has no offset. If that is all of them, a shift of -N counts
    from the end, which is how a new group starts at the last offsets.
    """
    group_type, before = yield from _type_and_offsets(group_id, set(partitions))
    moved, warnings = list(partitions), []
    unshiftable = [partition for partition in partitions if partition not in before]
    if position.kind == "shift" and unshiftable:
        name, index = min(unshiftable)
        more = f" and {len(unshiftable) - 1} more" if len(unshiftable) > 1 else ""
        reason = f"group {group_id} has no offset to shift in partition {name}-{index}{more}"
        if committed := [partition for partition in partitions if partition in before]:
            moved = committed
            warnings.append(f"{reason}, so nothing changes there")
        elif position.value < 0:
            warnings.append(f"{reason}, so {position.value} counts from the end")
        else:
            raise ValueError(f"{reason}: give an offset or a time")
    after = yield from find_positions(dict.fromkeys(moved, position), before)
    refuse_unreachable(position, after)
    located = yield from check_offsets(position, after, now_ms)
    return Seek(group_type, before, located.offsets, warnings + located.warnings)


def _type_and_offsets(
    group_id: str, partitions: Container[TopicPartition]
) -> Operation[tuple[str, dict[TopicPartition, int]]]:
    """Return a group's type and committed offsets. A missing group counts as a classic one without offsets."""
    try:
        group_type = (yield from describe_group(group_id)).type
        committed = yield from committed_offsets(group_id, group_type, partitions)
    except KafkaError as error:
        if error.code != errors.GROUP_ID_NOT_FOUND:
            raise
        return CLASSIC, {}
    return group_type, {partition: row.offset for partition, row in committed.items()}


def set_offsets(group_id: str, group_type: str, offsets: Mapping[TopicPartition, int]) -> Operation[None]:
    """Set the offsets of an empty group, creating it if needed. For a share group, they are its start offsets."""
    return (_alter_share_offsets if group_type == SHARE else commit_offsets)(group_id, offsets)


def _alter_share_offsets(group_id: str, offsets: Mapping[TopicPartition, int]) -> Operation[None]:
    topic = AlterShareGroupOffsetsRequest.AlterShareGroupOffsetsRequestTopic
    row = topic.AlterShareGroupOffsetsRequestPartition
    rows = by_topic(
        {(name, index): row(partition_index=index, start_offset=offset) for (name, index), offset in offsets.items()}
    )
    topics = [topic(topic_name=name, partitions=partitions) for name, partitions in rows.items()]
    request = AlterShareGroupOffsetsRequest(group_id=group_id, topics=topics)
    yield from send_to_coordinator(
        group_id, request, lambda response: [response, *_partitions(response.responses)], is_creating=True
    )


def delete_offsets(
    group_id: str, partitions: Collection[TopicPartition]
) -> Operation[dict[TopicPartition, KafkaError]]:
    """Delete committed offsets, and return the errors by partition. This does not work for share groups."""
    topic = OffsetDeleteRequest.OffsetDeleteRequestTopic
    row = topic.OffsetDeleteRequestPartition
    rows = by_topic({(name, index): row(partition_index=index) for name, index in partitions})
    request = OffsetDeleteRequest(group_id=group_id, topics=[topic(name=name, partitions=rows[name]) for name in rows])
    response = yield from send_to_coordinator(group_id, request)
    return {
        (one.name, row.partition_index): error_of(row)
        for one in response.topics
        for row in one.partitions
        if row.error_code
    }


def delete_share_offsets(group_id: str, topics: Iterable[str]) -> Operation[dict[str, KafkaError]]:
    """Delete the offsets of an empty share group in topics, and return the errors by topic."""
    rows = [DeleteShareGroupOffsetsRequest.DeleteShareGroupOffsetsRequestTopic(topic_name=name) for name in topics]
    request = DeleteShareGroupOffsetsRequest(group_id=group_id, topics=rows)
    response = yield from send_to_coordinator(group_id, request, _moved_parts)
    return {row.topic_name: naming(error_of(row), topic=row.topic_name) for row in response.responses if row.error_code}


def _moved_parts(response: Any) -> list[Any]:
    """Return a response and those of its topics whose error is worth a retry."""
    return [response, *(row for row in response.responses if row.error_code in COORDINATOR_MOVED | NO_RESPONSE)]


def forget_topic(group: Group, name: str) -> Operation[None]:
    """Delete all offsets of a group in a topic."""
    if group.type == SHARE:
        for error in (yield from delete_share_offsets(group.group_id, [name])).values():
            raise error
        return
    committed = yield from committed_partitions(group.group_id, group.type)
    partitions = [partition for partition in committed if partition[0] == name]
    for error in (yield from delete_offsets(group.group_id, partitions)).values():
        raise error


def _partitions(topics: Iterable[Any]) -> list[Any]:
    return [row for topic in topics for row in topic.partitions]
