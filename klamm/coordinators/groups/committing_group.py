"""Groups whose members commit offsets with their member epoch."""

from __future__ import annotations

from abc import abstractmethod
from collections.abc import Hashable, Iterable, Iterator
from typing import Final, Protocol, TypeVar

from klamm.coordinators.groups.epoch_group import EpochGroup
from klamm.coordinators.groups.group import CommitTopic
from klamm.coordinators.groups.member_checks import EpochMember
from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from klamm.kproto.messages.offset_commit import OffsetCommitRequest


class CommittingMember(EpochMember, Protocol):
    """A member of a consumer or streams group, which may be static."""

    @property
    def instance_id(self) -> str | None: ...


M = TypeVar("M", bound=CommittingMember)

_MEMBER_EPOCHS_SINCE: Final = 9  # OffsetCommit


class CommittingGroup(EpochGroup[M]):
    """A group that validates offset commits against member epochs.

    A member may commit with an older epoch, but only for partitions that it already owned in that epoch.
    """

    def __init__(self, group_id: str) -> None:
        super().__init__(group_id)
        self.static_members: dict[str, str] = {}
        """Instance id -> member id."""

    def _set_instance_id(self, member_id: str, instance_id: str | None) -> None:
        """Update `static_members` before a member's metadata record is applied.

        In a compacted log, a replaced member may still be there. The latest record then has the instance id.
        """
        old = self.members.get(member_id)
        if old is not None and old.instance_id is not None and self.static_members.get(old.instance_id) == member_id:
            del self.static_members[old.instance_id]
        if instance_id is not None:
            self.static_members[instance_id] = member_id

    def superseded_members(self) -> set[str]:
        """Return the ids of the members whose target overlaps one that was written later.

        These members have left, but compaction removed their tombstones before this replica could fetch them. They
        must go before the next assignment, because the uniform assignor would keep the overlap forever.
        """
        owners: dict[Hashable, str] = {}
        superseded = set()
        for member_id, target in self.exclusive_targets():
            for each in target:
                if each in owners:
                    superseded.add(owners[each])
                owners[each] = member_id
        return superseded

    @abstractmethod
    def exclusive_targets(self) -> Iterator[tuple[str, Iterable[Hashable]]]:
        """Yield member ids with the partitions or active tasks of their targets, in the order of their records."""

    @abstractmethod
    def assigned_since(self, member: M, topic: CommitTopic, partition: int) -> int | None:
        """Return the epoch in which the partition was assigned to the member, or None if it is not assigned."""

    def stale_code(self, member: M) -> int:
        """Return the error code for a request with the wrong epoch."""
        return errors.STALE_MEMBER_EPOCH

    def validate_commit(self, member_id: str, instance_id: str | None, epoch: int) -> None:
        if epoch < 0 and not self.members:
            return  # an administrator
        member = self.member(member_id)
        if epoch > member.epoch:
            raise KafkaError(self.stale_code(member))

    def validate_partition(self, member_id: str, epoch: int, topic: CommitTopic, partition: int) -> None:
        member = self.members.get(member_id)
        if member is None or epoch == member.epoch:
            return
        # The member sent this commit before it learned its new epoch.
        since = self.assigned_since(member, topic, partition)
        if since is None or epoch < since:
            raise KafkaError(self.stale_code(member))

    def validate_offset_commit(self, api_version: int, request: OffsetCommitRequest) -> None:
        member_id, epoch = request.member_id, request.generation_id_or_member_epoch
        if epoch < 0 and not self.members:
            return
        member = self.member(member_id)
        if api_version < _MEMBER_EPOCHS_SINCE and self.stale_code(member) == errors.STALE_MEMBER_EPOCH:
            raise KafkaError(errors.UNSUPPORTED_VERSION)
        if epoch < member.epoch:
            for topic in request.topics:
                for partition in topic.partitions:
                    self.validate_partition(member_id, epoch, topic, partition.partition_index)

    def validate_fetch(self, member_id: str | None, epoch: int) -> None:
        if member_id is None and epoch < 0:
            return
        member = self.member(member_id or "")
        if epoch != member.epoch:
            raise KafkaError(self.stale_code(member))

    def validate_offset_delete(self) -> None:
        """Accept every OffsetDelete.

        The caller still refuses to delete the offsets of topics that a member subscribes to.
        """
