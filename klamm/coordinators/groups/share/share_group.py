"""A share group: its members, their assignments, and which partitions the share coordinator has initialized.

This state is persisted in the log, and only `apply` changes it.
"""

from __future__ import annotations

from collections import Counter
from typing import Any

from klamm.coordinators.groups.assignors.group_spec import Assignment
from klamm.coordinators.groups.epoch_group import NO_TARGET, EpochGroup
from klamm.coordinators.groups.share.share_member import NOTHING, ShareMember
from klamm.coordinators.groups.share.share_partitions import SharePartitions
from klamm.coordinators.groups.share.share_records import (
    group_record,
    group_tombstones,
    partitions_of,
    with_assignment,
    with_metadata,
)
from klamm.coordinators.groups.shared_values import shared_set
from klamm.coordinators.runtime.coordinator_record import CoordinatorRecord
from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from klamm.kproto.formats import share_group_records as s
from klamm.metadata.image.topics import TopicsImage


class ShareGroup(EpochGroup[ShareMember]):
    """A share group (KIP-932).

    The command that creates a group works on a temporary instance. The instance that the shard keeps is created when
    the command's records are applied.
    """

    type_name = "share"
    expires = False

    def __init__(self, group_id: str) -> None:
        super().__init__(group_id)
        self.targets: dict[str, Assignment] = {}
        self.topic_counts: Counter[str] = Counter()
        """The number of subscribers of each topic."""
        self.partitions = SharePartitions()
        self._has_unassigned: bool | None = None

    # Records

    def apply(self, key: Any, value: Any) -> None:
        if not isinstance(key, s.ShareGroupCurrentMemberAssignmentKey):
            self._has_unassigned = None
        match key:
            case s.ShareGroupMemberMetadataKey():
                member = self.members.get(key.member_id, ShareMember(key.member_id))
                self._replace(key.member_id, None if value is None else with_metadata(member, value))
            case s.ShareGroupCurrentMemberAssignmentKey():
                member = self.members.get(key.member_id, ShareMember(key.member_id))
                if value is not None:
                    self._replace(key.member_id, with_assignment(member, value))
                elif key.member_id in self.members:
                    self._replace(key.member_id, member._replace(epoch=-1, previous_epoch=-1, assigned=NOTHING))
            case s.ShareGroupTargetAssignmentMemberKey():
                if value is None:
                    self.targets.pop(key.member_id, None)
                else:
                    self.targets[key.member_id] = {t.topic_id: shared_set(t.partitions) for t in value.topic_partitions}
            case s.ShareGroupTargetAssignmentMetadataKey():
                self.target_epoch = NO_TARGET if value is None else value.assignment_epoch
                self.target_timestamp_ms = 0 if value is None else value.assignment_timestamp
            case s.ShareGroupStatePartitionMetadataKey():
                self.partitions = SharePartitions() if value is None else partitions_of(value)
            case _:
                self.epoch, self.metadata_hash = value.epoch, value.metadata_hash

    def _replace(self, member_id: str, member: ShareMember | None) -> None:
        old = self.members.pop(member_id, None) if member is None else self.members.get(member_id)
        self.topic_counts = self.counts_with(old, member)
        if member is not None:
            self.members[member_id] = member

    # Queries

    def counts_with(self, old: ShareMember | None, new: ShareMember | None) -> Counter[str]:
        """Return what `topic_counts` would be if member `old` were replaced by `new`.

        `old` is None for a join, and `new` is None for a removal.
        """
        old_topics = frozenset[str]() if old is None else old.topics
        new_topics = frozenset[str]() if new is None else new.topics
        if old_topics == new_topics:
            return self.topic_counts
        counts = self.topic_counts.copy()
        counts.update(new_topics)
        counts.subtract(old_topics)
        return +counts

    def has_unassigned(self, topics: TopicsImage) -> bool:
        """Return whether partitions were initialized that the target assignment does not cover yet."""
        if self._has_unassigned is None:
            self._has_unassigned = bool(self.members) and any(
                self._assigned(topic_id) != partitions
                for topic_id, partitions in self.partitions.initialized.items()
                if topic_id in topics.by_id and topics.by_id[topic_id].name in self.topic_counts
            )
        return self._has_unassigned

    def _assigned(self, topic_id: bytes) -> frozenset[int]:
        return frozenset(index for target in self.targets.values() for index in target.get(topic_id, ()))

    # The `Group` interface

    @property
    def state_name(self) -> str:
        return "Stable" if self.members else "Empty"

    def is_subscribed(self, topic: str) -> bool:
        return topic in self.topic_counts

    def validate_commit(self, member_id: str, instance_id: str | None, epoch: int) -> None:
        raise self._no_offsets()

    def validate_fetch(self, member_id: str | None, epoch: int) -> None:
        """Accept every OffsetFetch.

        A share group has no offsets, so the response is the same as for an unknown group, as in Kafka.
        """

    def validate_offset_delete(self) -> None:
        raise self._no_offsets()

    def _no_offsets(self) -> KafkaError:
        return KafkaError(errors.GROUP_ID_NOT_FOUND, f"Group {self.group_id} is not a consumer group.")

    def next_epoch(self) -> CoordinatorRecord:
        return group_record(self.group_id, self.epoch + 1, self.metadata_hash)

    def tombstones(self) -> list[CoordinatorRecord]:
        return list(group_tombstones(self.group_id, self.members))
