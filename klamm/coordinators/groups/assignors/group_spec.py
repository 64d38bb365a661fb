"""The input and output types of assignors."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Set
from typing import TypeAlias

from klamm.tuples import NamedTuple

Assignment: TypeAlias = Mapping[bytes, Set[int]]
"""Topic id -> partitions. A topic without partitions is left out."""


class MemberSpec(NamedTuple):
    """A member's subscribed topics and previous target assignment."""

    topic_ids: Set[bytes]
    assignment: Assignment
    instance_id: str | None = None


class GroupSpec(NamedTuple):
    """The input of an assignor. `members` must be in Kafka's iteration order (`java_order.member_order`)."""

    members: Mapping[str, MemberSpec]
    partition_counts: Mapping[bytes, int]
    """Topic id -> number of partitions, for every topic that a member subscribes to."""
    is_homogeneous: bool
    """Whether all members are subscribed to the same topics."""


Assignor: TypeAlias = Callable[[GroupSpec], dict[str, Assignment]]
"""A function that returns each member's new assignment. It may omit members without partitions."""
