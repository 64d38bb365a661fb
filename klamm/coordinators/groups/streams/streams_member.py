"""A member of a streams group: an immutable value that the records of the group describe."""

from __future__ import annotations

from collections.abc import Mapping
from enum import IntEnum
from typing import Final

from klamm.coordinators.groups.streams.tasks import NO_TASKS, Task, Tasks
from klamm.tuples import NamedTuple


class MemberState(IntEnum):
    """How far a member is on the way to its target. The values are those of the records."""

    STABLE = 1
    UNREVOKED = 2
    """It has to give up tasks first."""
    UNRELEASED = 3
    """It waits for tasks that other members still have."""
    UNKNOWN = 127


NO_EPOCHS: Final[Mapping[Task, int]] = {}


class StreamsMember(NamedTuple):
    """`assigned` are the tasks that it may run, `revoking` those that it still has to give up."""

    member_id: str
    epoch: int = 0
    previous_epoch: int = 0
    state: int = MemberState.STABLE
    instance_id: str | None = None
    rack_id: str | None = None
    rebalance_timeout_ms: int = -1
    client_id: str = ""
    client_host: str = ""
    topology_epoch: int = -1
    process_id: str = ""
    endpoint: tuple[str, int] | None = None
    """Where the application serves queries of its state."""
    client_tags: tuple[tuple[str, str], ...] = ()
    """By key."""
    assigned: Tasks = NO_TASKS
    revoking: Tasks = NO_TASKS
    epochs: Mapping[Task, int] = NO_EPOCHS
    """The epochs in which it got the active tasks of both."""

    @property
    def must_revoke(self) -> bool:
        return self.state == MemberState.UNREVOKED

    def is_reconciled_to(self, epoch: int) -> bool:
        return self.state == MemberState.STABLE and self.epoch == epoch
