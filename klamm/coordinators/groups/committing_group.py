"""Groups whose members commit offsets with their member epoch."""

from __future__ import annotations

from abc import abstractmethod
from typing import Final, TypeVar

from klamm.coordinators.groups.epoch_group import EpochGroup
from klamm.coordinators.groups.group import CommitTopic
from klamm.coordinators.groups.member_checks import EpochMember
from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from klamm.kproto.messages.offset_commit import OffsetCommitRequest

M = TypeVar("M", bound=EpochMember)

_MEMBER_EPOCHS_SINCE: Final = 9  # OffsetCommit


class CommittingGroup(EpochGroup[M]):
    """A group that validates offset commits against member epochs.

    A member may commit with an older epoch, but only for partitions that it already owned in that epoch.
    """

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
