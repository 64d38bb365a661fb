"""The state of a streams group member. It is immutable, and is built from the group's log records."""

from __future__ import annotations

from collections.abc import Mapping
from enum import IntEnum
from typing import Final

from klamm.coordinators.groups.streams.tasks import NO_TASKS, Task, Tasks
from klamm.tuples import NamedTuple


class MemberState(IntEnum):
    """A member's progress towards its target assignment. The values are the ones stored in records."""

    STABLE = 1
    UNREVOKED = 2
    """The member must first revoke tasks."""
    UNRELEASED = 3
    """The member waits for tasks that other members still own."""
    UNKNOWN = 127


NO_EPOCHS: Final[Mapping[Task, int]] = {}


class UserEndpoint(NamedTuple):
    """The address at which an application instance answers interactive queries."""

    host: str
    port: int


class StreamsMember(NamedTuple):
    """A member's state. It may run the `assigned` tasks, and has yet to give up those in `revoking`."""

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
    endpoint: UserEndpoint | None = None
    """The host and port at which the application serves interactive queries."""
    client_tags: tuple[tuple[str, str], ...] = ()
    """(key, value) pairs, sorted by key."""
    assigned: Tasks = NO_TASKS
    revoking: Tasks = NO_TASKS
    epochs: Mapping[Task, int] = NO_EPOCHS
    """The assignment epoch of each active task in `assigned` and `revoking`."""

    @property
    def must_revoke(self) -> bool:
        return self.state == MemberState.UNREVOKED

    def is_reconciled_to(self, epoch: int) -> bool:
        return self.state == MemberState.STABLE and self.epoch == epoch
