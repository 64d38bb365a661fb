"""What group events and the group history record about an owner of partitions."""

from __future__ import annotations

from typing import Any

from klamm.tuples import NamedTuple


class Holder(NamedTuple):
    """A member and the partitions that it owns.

    In a classic group, `assigned` is the encoded assignment. In other groups, it maps topic ids to partitions.
    """

    member_id: str
    client_id: str
    assigned: Any
