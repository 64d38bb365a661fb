"""The interface of all group types. Offset handling, listing and deletion use only this interface."""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Mapping
from typing import TYPE_CHECKING, Any, ClassVar, Protocol

from klamm.coordinators.runtime.coordinator_record import CoordinatorRecord
from klamm.kproto.messages.describe_groups import DescribeGroupsResponse

if TYPE_CHECKING:
    from klamm.coordinators.runtime.changes import Changes
    from klamm.kproto.messages.offset_commit import OffsetCommitRequest

DescribedGroup = DescribeGroupsResponse.DescribedGroup


class CommitTopic(Protocol):
    """A topic in an OffsetCommit request."""

    @property
    def name(self) -> str: ...

    @property
    def topic_id(self) -> bytes: ...


class Group(ABC):
    """The base class of all groups. The `validate_` methods raise KafkaError to reject a request."""

    __slots__ = ("group_id",)

    type_name: ClassVar[str]
    """The type that ListGroups shows."""
    expires: ClassVar[bool] = True
    """Whether the group is deleted once it has neither members nor offsets."""

    members: Mapping[str, Any]
    """The members by member id."""

    def __init__(self, group_id: str) -> None:
        self.group_id = group_id

    @property
    @abstractmethod
    def state_name(self) -> str:
        """The name of the group's committed state, for example "Stable", as clients see it."""

    @property
    def state_filter(self) -> str:
        """The lower-case state name that the ListGroups filter matches."""
        return self.state_name.lower()

    @property
    @abstractmethod
    def is_empty(self) -> bool:
        """Whether the group has no members."""

    @property
    @abstractmethod
    def listed_protocol_type(self) -> str:
        """The protocol type that ListGroups shows."""

    @abstractmethod
    def describe(self) -> DescribedGroup:
        """Build the group's DescribeGroups entry. Raises KafkaError if its type has a separate describe API."""

    @abstractmethod
    def is_subscribed(self, topic: str) -> bool:
        """Return whether a member may be consuming `topic`, in which case its offsets must not be deleted."""

    @abstractmethod
    def validate_commit(self, member_id: str, instance_id: str | None, epoch: int) -> None:
        """Check an OffsetCommit. `epoch` is the generation id, or the member epoch of KIP-848."""

    def validate_partition(self, member_id: str, epoch: int, topic: CommitTopic, partition: int) -> None:
        """Check one partition of a commit that `validate_commit` has accepted.

        A member may commit with an older epoch, but only for partitions that it already owned in that epoch.
        """
        return

    def validate_offset_commit(self, api_version: int, request: OffsetCommitRequest) -> None:
        """Check the parts of an OffsetCommit that `validate_commit` does not cover: its API version and each of its
        partitions.
        """
        return

    def validate_transactional_commit(self, member_id: str, instance_id: str | None, epoch: int) -> None:
        """Check a TxnOffsetCommit. Before version 3, the request does not identify a member."""
        if epoch >= 0 or member_id or instance_id is not None:
            self.validate_commit(member_id, instance_id, epoch)

    @abstractmethod
    def committed(self, changes: Changes, member_id: str) -> None:
        """Notify the group that a member has committed offsets, which may count as a heartbeat."""

    @abstractmethod
    def validate_fetch(self, member_id: str | None, epoch: int) -> None:
        """Check an OffsetFetch. Before version 9, the request does not identify a member."""

    @abstractmethod
    def validate_offset_delete(self) -> None:
        """Check an OffsetDelete."""

    @abstractmethod
    def validate_delete(self) -> None:
        """Check a DeleteGroups."""

    @abstractmethod
    def tombstones(self) -> list[CoordinatorRecord]:
        """Return the tombstones that delete the group, excluding those for its offsets."""

    @abstractmethod
    def unloaded(self, code: int) -> None:
        """Fail all pending replies with `code`, because this broker no longer coordinates the group."""

    @abstractmethod
    def expiry_start_ms(self, commit_ms: int) -> int | None:
        """Return when an offset's retention period starts (KIP-211), or None if the offset cannot expire now."""


Groups = dict[str, Group]
