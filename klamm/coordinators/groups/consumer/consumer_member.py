"""The state of a consumer group member. It is immutable, and is built from the group's log records."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from enum import IntEnum
from typing import Final, Protocol, TypeAlias

from klamm.tuples import NamedTuple

Owned: TypeAlias = Mapping[bytes, Mapping[int, int]]
"""The partitions that a member owns: topic id -> partition -> the epoch in which the partition was assigned."""
NOTHING: Final[Owned] = {}


class MemberState(IntEnum):
    """A member's progress towards its target assignment. The values are the ones stored in records."""

    STABLE = 0
    UNREVOKED = 1
    """The member must first revoke partitions."""
    UNRELEASED = 2
    """The member waits for partitions that other members still own."""
    UNKNOWN = 127


class ClassicProtocol(NamedTuple):
    """The JoinGroup parameters of a classic member. `protocols` holds (name, metadata) in order of preference."""

    session_timeout_ms: int
    protocols: tuple[tuple[str, bytes], ...]

    @property
    def preferred_name(self) -> str:
        name, _ = self.protocols[0]
        return name


class ConsumerMember(NamedTuple):
    """A member's state. It may consume the `assigned` partitions, and has yet to give up those in `revoking`."""

    member_id: str
    epoch: int = 0
    previous_epoch: int = -1
    state: int = MemberState.STABLE
    instance_id: str | None = None
    rack_id: str | None = None
    rebalance_timeout_ms: int = -1
    client_id: str = ""
    client_host: str = ""
    topics: frozenset[str] = frozenset()
    pattern: str | None = ""
    assignor: str | None = None
    assigned: Owned = NOTHING
    revoking: Owned = NOTHING
    classic: ClassicProtocol | None = None
    """The JoinGroup parameters of a member that uses the classic protocol. None if it uses the consumer protocol."""

    def moved_to(self, epoch: int, state: MemberState, assigned: Owned, revoking: Owned = NOTHING) -> ConsumerMember:
        """Return a copy with a new state and assignment. `epoch` may equal the current epoch."""
        return self._replace(epoch=epoch, previous_epoch=self.epoch, state=state, assigned=assigned, revoking=revoking)

    @property
    def must_revoke(self) -> bool:
        return self.state == MemberState.UNREVOKED

    def is_reconciled_to(self, epoch: int) -> bool:
        return self.state == MemberState.STABLE and self.epoch == epoch

    def assigned_since(self, topic_id: bytes, partition: int) -> int | None:
        """Return the epoch in which the partition was assigned to this member, or None if it is not assigned."""
        for owned in (self.assigned, self.revoking):
            epoch = owned.get(topic_id, {}).get(partition)
            if epoch is not None:
                return epoch
        return None


class OwnedTopic(Protocol):
    """The partitions of one topic that a member reports as owned."""

    @property
    def topic_id(self) -> bytes: ...

    @property
    def partitions(self) -> Iterable[int]: ...


def owns_any(owned: Iterable[OwnedTopic] | None, of: Owned) -> bool:
    """Return whether the partitions that a member reports as `owned` include at least one partition that is in `of`.

    Return True if `owned` is None, which means that the member reported nothing.
    """
    if owned is None:
        return True
    return any(partition in of.get(topic.topic_id, ()) for topic in owned for partition in topic.partitions)


def owns_only(owned: Iterable[OwnedTopic] | None, of: Owned) -> bool:
    """Return whether every partition that a member reports as `owned` is also in `of`.

    Return False if `owned` is None, which means that the member reported nothing.
    """
    if owned is None:
        return False
    return all(
        topic.topic_id in of and all(partition in of[topic.topic_id] for partition in topic.partitions)
        for topic in owned
    )
