"""A consumer group: its members, their epochs, and the target assignment that the coordinator has computed.

This state is persisted in the log, and only `apply` changes it.
"""

from __future__ import annotations

from collections.abc import Hashable, Iterable, Iterator, Set
from enum import Enum
from typing import Any

from klamm.coordinators.groups.assignors.group_spec import Assignment
from klamm.coordinators.groups.committing_group import CommittingGroup
from klamm.coordinators.groups.consumer.consumer_member import NOTHING, ConsumerMember, Owned
from klamm.coordinators.groups.consumer.consumer_records import (
    group_record,
    group_tombstones,
    with_assignment,
    with_metadata,
)
from klamm.coordinators.groups.consumer.subscriptions import ResolvedPattern, Subscriptions
from klamm.coordinators.groups.epoch_group import NO_TARGET
from klamm.coordinators.groups.group import CommitTopic
from klamm.coordinators.groups.shared_values import shared_set
from klamm.coordinators.runtime.coordinator_record import CoordinatorRecord
from klamm.kproto import errors
from klamm.kproto.formats import group_records as g


class ConsumerState(Enum):
    """The state of a consumer group. The values are the names that clients see."""

    EMPTY = "Empty"
    ASSIGNING = "Assigning"
    RECONCILING = "Reconciling"
    STABLE = "Stable"


class ConsumerGroup(CommittingGroup[ConsumerMember]):
    """A consumer group (KIP-848).

    The command that creates a group works on a temporary instance. The instance that the shard keeps is created when
    the command's records are applied.
    """

    type_name = "consumer"
    must_join: Set[str] = frozenset()
    """The ids of the classic members that must send a JoinGroup before a deadline. The set is not persisted."""

    def __init__(self, group_id: str) -> None:
        super().__init__(group_id)
        self.targets: dict[str, Assignment] = {}
        self.subscriptions = Subscriptions()
        self.has_old_topics = False
        """Whether the log still has this group's partition metadata record, an obsolete record type that Kafka 4.0
        wrote.
        """
        self._taken: dict[bytes, dict[int, int]] | None = None
        """The partitions that members own: topic id -> partition -> the number of owners.

        While a compacted log is loaded, a partition can have several owners, because the record in which one of them
        released it may be gone. The index is None until the group has a second member.
        """

    # Records

    def apply(self, key: Any, value: Any) -> None:
        match key:
            case g.ConsumerGroupMemberMetadataKey():
                self._set_instance_id(key.member_id, None if value is None else value.instance_id)
                self._apply_member(key.member_id, value)
            case g.ConsumerGroupCurrentMemberAssignmentKey():
                self._apply_current(key.member_id, value)
            case g.ConsumerGroupTargetAssignmentMemberKey():
                self.targets.pop(key.member_id, None)  # keeps the targets in the order of their records
                if value is not None:
                    self.targets[key.member_id] = {t.topic_id: shared_set(t.partitions) for t in value.topic_partitions}
            case g.ConsumerGroupTargetAssignmentMetadataKey():
                self.target_epoch = NO_TARGET if value is None else value.assignment_epoch
                self.target_timestamp_ms = 0 if value is None else value.assignment_timestamp
            case g.ConsumerGroupRegularExpressionKey():
                resolved = value and ResolvedPattern(frozenset(value.topics), value.version, value.timestamp)
                self.subscriptions.resolve(key.regular_expression, resolved)
            case g.ConsumerGroupPartitionMetadataKey():
                self.has_old_topics = value is not None
            case _:
                self.epoch, self.metadata_hash = value.epoch, value.metadata_hash

    def _apply_member(self, member_id: str, value: g.ConsumerGroupMemberMetadataValue | None) -> None:
        if value is not None:
            self._replace(member_id, with_metadata(self._member(member_id), value))
        elif member_id in self.members:
            self._replace(member_id, None)

    def _apply_current(self, member_id: str, value: g.ConsumerGroupCurrentMemberAssignmentValue | None) -> None:
        if value is not None:
            self._replace(member_id, with_assignment(self._member(member_id), value))
        elif member_id in self.members:
            member = self.members[member_id]
            self._replace(member_id, member._replace(epoch=-1, previous_epoch=-1, assigned=NOTHING, revoking=NOTHING))

    def _member(self, member_id: str) -> ConsumerMember:
        return self.members.get(member_id) or ConsumerMember(member_id)

    def _replace(self, member_id: str, member: ConsumerMember | None) -> None:
        old = self.members.get(member_id)
        if old is None and self.members and self._taken is None:
            self._taken = {}
            for other in self.members.values():
                _take(self._taken, other)
        if old is not None and self._taken is not None:
            _release(self._taken, old.assigned)
            _release(self._taken, old.revoking)
        self.subscriptions.replace(old, member)
        if member is None:
            del self.members[member_id]
            self.forget_join(member_id)
            return
        self.members[member_id] = member
        if self._taken is not None:
            _take(self._taken, member)

    def forget_join(self, member_id: str) -> None:
        """Record that the member no longer has to rejoin, because it has rejoined or was removed."""
        if isinstance(self.must_join, set):
            self.must_join.discard(member_id)

    def expect_join(self, member_id: str) -> None:
        """Record that a classic member has to rejoin."""
        if not isinstance(self.must_join, set):
            self.must_join = set()
        self.must_join.add(member_id)

    # Queries

    def is_taken(self, topic_id: bytes, partition: int) -> bool:
        """Return whether any member owns the partition, including one that is still revoking it."""
        if self._taken is not None:
            return partition in self._taken.get(topic_id, ())
        return any(member.assigned_since(topic_id, partition) is not None for member in self.members.values())

    def exclusive_targets(self) -> Iterator[tuple[str, Iterable[Hashable]]]:
        for member_id, target in self.targets.items():
            for topic_id, partitions in target.items():
                yield member_id, [(topic_id, partition) for partition in partitions]

    def static_member(self, instance_id: str | None) -> ConsumerMember | None:
        member_id = None if instance_id is None else self.static_members.get(instance_id)
        return None if member_id is None else self.members[member_id]

    def target_of(self, member: ConsumerMember) -> Assignment:
        """Return a member's target assignment. A static member's target is looked up by instance id."""
        member_id = member.member_id
        if member.instance_id is not None:
            member_id = self.static_members.get(member.instance_id, "")
        return self.targets.get(member_id, {})

    # The `Group` interface

    @property
    def state(self) -> ConsumerState:
        if not self.members:
            return ConsumerState.EMPTY
        if self.epoch > self.target_epoch:
            return ConsumerState.ASSIGNING
        if all(member.is_reconciled_to(self.target_epoch) for member in self.members.values()):
            return ConsumerState.STABLE
        return ConsumerState.RECONCILING

    @property
    def state_name(self) -> str:
        return self.state.value

    def is_subscribed(self, topic: str) -> bool:
        return self.subscriptions.reads(topic)

    def assigned_since(self, member: ConsumerMember, topic: CommitTopic, partition: int) -> int | None:
        return member.assigned_since(topic.topic_id, partition)

    def stale_code(self, member: ConsumerMember) -> int:
        return errors.STALE_MEMBER_EPOCH if member.classic is None else errors.ILLEGAL_GENERATION

    def next_epoch(self) -> CoordinatorRecord:
        return group_record(self.group_id, self.epoch + 1, self.metadata_hash)

    def tombstones(self) -> list[CoordinatorRecord]:
        return list(group_tombstones(self.group_id, self.members, self.subscriptions.resolved))


def _take(taken: dict[bytes, dict[int, int]], member: ConsumerMember) -> None:
    for owned in (member.assigned, member.revoking):
        for topic_id, partitions in owned.items():
            of_topic = taken.setdefault(topic_id, {})
            for partition in partitions:
                of_topic[partition] = of_topic.get(partition, 0) + 1


def _release(taken: dict[bytes, dict[int, int]], owned: Owned) -> None:
    for topic_id, partitions in owned.items():
        of_topic = taken.get(topic_id, {})
        for partition in partitions:
            of_topic[partition] -= 1
            if not of_topic[partition]:
                del of_topic[partition]
        if not of_topic:
            taken.pop(topic_id, None)
