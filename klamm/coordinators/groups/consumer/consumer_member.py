"""A member of a consumer group: an immutable value that the records of the group describe."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from enum import IntEnum
from typing import Final, Protocol, TypeAlias

from klamm.tuples import NamedTuple

Owned: TypeAlias = Mapping[bytes, Mapping[int, int]]
"""Topic id -> partition -> epoch in which it was assigned."""
NOTHING: Final[Owned] = {}


class MemberState(IntEnum):
    """How far a member is on the way to its target assignment. The values are those of the records."""

    STABLE = 0
    UNREVOKED = 1
    """It has to give up partitions first."""
    UNRELEASED = 2
    """It waits for partitions that other members still have."""
    UNKNOWN = 127


class ClassicProtocol(NamedTuple):
    """What a member that uses the classic protocol has joined with: names and metadata in order of preference."""

    session_timeout_ms: int
    protocols: tuple[tuple[str, bytes], ...]


class ConsumerMember(NamedTuple):
    """`assigned` are the partitions that it may read, `revoking` those that it still has to give up."""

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
    """None for a member that uses the consumer protocol."""

    def moved_to(self, epoch: int, state: MemberState, assigned: Owned, revoking: Owned = NOTHING) -> ConsumerMember:
        """The member in its next epoch, which may be the same."""
        return self._replace(epoch=epoch, previous_epoch=self.epoch, state=state, assigned=assigned, revoking=revoking)

    @property
    def must_revoke(self) -> bool:
        return self.state == MemberState.UNREVOKED

    def is_reconciled_to(self, epoch: int) -> bool:
        return self.state == MemberState.STABLE and self.epoch == epoch

    def assigned_since(self, topic_id: bytes, partition: int) -> int | None:
        """The epoch in which it got a partition; None if it does not have it."""
        for owned in (self.assigned, self.revoking):
            epoch = owned.get(topic_id, {}).get(partition)
            if epoch is not None:
                return epoch
        return None


class OwnedTopic(Protocol):
    """Partitions that a member says it has."""

    @property
    def topic_id(self) -> bytes: ...

    @property
    def partitions(self) -> Iterable[int]: ...


def owns_any(owned: Iterable[OwnedTopic] | None, of: Owned) -> bool:
    """Whether the member still has one of these partitions. It does if it says nothing."""
    if owned is None:
        return True
    return any(partition in of.get(topic.topic_id, ()) for topic in owned for partition in topic.partitions)


def owns_only(owned: Iterable[OwnedTopic] | None, of: Owned) -> bool:
    """Whether the member says that it has none but these partitions."""
    if owned is None:
        return False
    return all(
        topic.topic_id in of and all(partition in of[topic.topic_id] for partition in topic.partitions)
        for topic in owned
    )
