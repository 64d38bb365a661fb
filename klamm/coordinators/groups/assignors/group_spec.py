"""What an assignor gets, and what it returns."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Set
from typing import TypeAlias

from klamm.tuples import NamedTuple

Assignment: TypeAlias = Mapping[bytes, Set[int]]
"""Topic id -> partitions. A topic without partitions is left out."""


class MemberSpec(NamedTuple):
    """A member with the topics that it is subscribed to, and its last target assignment."""

    topic_ids: Set[bytes]
    assignment: Assignment
    instance_id: str | None = None


class GroupSpec(NamedTuple):
    """`members` are in Kafka's order: see `java_order.member_order`."""

    members: Mapping[str, MemberSpec]
    partition_counts: Mapping[bytes, int]
    """Topic id -> number of partitions, for all topics of the members."""
    is_homogeneous: bool
    """Whether all members are subscribed to the same topics."""


Assignor: TypeAlias = Callable[[GroupSpec], dict[str, Assignment]]
"""Returns the new assignment of every member. Members without partitions may be left out."""
