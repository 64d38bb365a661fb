"""Counts the subscriptions of a consumer group's members, and holds the topics that their regexes match."""

from __future__ import annotations

from collections import Counter
from typing import Final

from klamm.coordinators.groups.consumer.consumer_member import ConsumerMember
from klamm.coordinators.runtime.partitioner import java_bucket
from klamm.tuples import NamedTuple


class ResolvedPattern(NamedTuple):
    """The topics that matched a regex, and the metadata version at which they were matched."""

    topics: frozenset[str]
    version: int = 0
    timestamp_ms: int = 0


_NOTHING: Final[Counter[str]] = Counter()
_UNRESOLVED: Final[dict[str, ResolvedPattern]] = {}
"""The empty `resolved` dict that all groups without a regex share, to save memory. It is never modified.

`_NOTHING` is shared in the same way by the groups without a regex or a preferred assignor.
"""


class Subscriptions:
    """The subscriptions of a group's members.

    `names`, `patterns` and `assignors` count how many members use each topic name, each regex and each assignor.
    """

    def __init__(self, other: Subscriptions | None = None) -> None:
        """Create empty subscriptions, or a copy of `other`.

        A copy is used to preview changes that are not in the log yet.
        """
        self.member_count: int = 0 if other is None else other.member_count
        self.names: Counter[str] = Counter(None if other is None else other.names)
        self.patterns: Counter[str] = _NOTHING if other is None else _copy(other.patterns)
        self.assignors: Counter[str] = _NOTHING if other is None else _copy(other.assignors)
        self.resolved: dict[str, ResolvedPattern] = _UNRESOLVED if other is None else dict(other.resolved)

    def replace(self, old: ConsumerMember | None, new: ConsumerMember | None) -> None:
        """Update the counts for a changed member. `old` is None for a join, and `new` is None for a removal."""
        for member, change in ((old, -1), (new, 1)):
            if member is not None:
                self.member_count += change
                for name in member.topics:
                    _add(self.names, name, change)
                if member.pattern:
                    self.patterns = _own(self.patterns)
                    _add(self.patterns, member.pattern, change)
                if member.assignor is not None:
                    self.assignors = _own(self.assignors)
                    _add(self.assignors, member.assignor, change)

    def resolve(self, pattern: str, resolved: ResolvedPattern | None) -> None:
        """Store the topics that match `pattern`, or forget the pattern if `resolved` is None."""
        if self.resolved is _UNRESOLVED:
            self.resolved = {}
        self.resolved.pop(pattern, None)
        if resolved is not None:
            self.resolved[pattern] = resolved

    @property
    def topics(self) -> set[str]:
        """All subscribed topic names, including topics that do not exist."""
        return {*self.names, *(name for resolved in self.resolved.values() for name in resolved.topics)}

    def reads(self, topic: str) -> bool:
        return topic in self.names or any(topic in resolved.topics for resolved in self.resolved.values())

    def topics_of(self, member: ConsumerMember) -> frozenset[str]:
        """Return the topics that a member subscribes to. An unresolved regex matches nothing."""
        if not member.pattern or member.pattern not in self.resolved:
            return member.topics
        return member.topics | self.resolved[member.pattern].topics

    @property
    def is_homogeneous(self) -> bool:
        """Whether all members are known to subscribe to the same topics.

        As in Kafka, two different regexes count as different subscriptions, even if they match the same topics.
        """
        if not self.patterns:
            return all(self.names[name] == self.member_count for name in self.topics)
        if next(iter(self.patterns.values())) != self.member_count or self.names:
            return False
        pattern_counts = Counter(name for resolved in self.resolved.values() for name in resolved.topics)
        return all(count == 1 for count in pattern_counts.values())

    def preferred_assignor(self, default: str) -> str:
        """Return the assignor that most members prefer, or `default` if no member names one."""
        if not self.assignors:
            return default
        # Kafka breaks ties by the iteration order of a Java `HashMap`.
        return min(self.assignors, key=lambda name: (-self.assignors[name], java_bucket(name)))


def _copy(counts: Counter[str]) -> Counter[str]:
    return Counter(counts) if counts else _NOTHING


def _own(counts: Counter[str]) -> Counter[str]:
    """Return a counter that is safe to modify: a new one if `counts` is the shared empty counter, and otherwise
    `counts` itself.
    """
    return Counter() if counts is _NOTHING else counts


def _add(counts: Counter[str], name: str, change: int) -> None:
    counts[name] += change
    if not counts[name]:
        del counts[name]
