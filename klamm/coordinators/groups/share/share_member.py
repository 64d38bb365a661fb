"""The state of a share group member. It is immutable, and is built from the group's log records."""

from __future__ import annotations

from typing import Final

from klamm.coordinators.groups.assignors.group_spec import Assignment
from klamm.tuples import NamedTuple

NOTHING: Final[Assignment] = {}


class ShareMember(NamedTuple):
    """A member's state. It may consume the `assigned` partitions, which other members may have too."""

    member_id: str
    epoch: int = 0
    previous_epoch: int = -1
    rack_id: str | None = None
    client_id: str = ""
    client_host: str = ""
    topics: frozenset[str] = frozenset()
    assigned: Assignment = NOTHING
