"""What the members of a consumer group are subscribed to, counted, with the topics of their patterns."""

from __future__ import annotations

from collections import Counter
from typing import Final

from klamm.coordinators.groups.consumer.consumer_member import ConsumerMember
from klamm.coordinators.runtime.partitioner import java_bucket
from klamm.tuples import NamedTuple


class ResolvedPattern(NamedTuple):
    """The topics that match a pattern, at a version of the metadata."""

    topics: frozenset[str]
    version: int = 0
    timestamp_ms: int = 0


_NOTHING: Final[Counter[str]] = Counter()
_UNRESOLVED: Final[dict[str, ResolvedPattern]] = {}
"""What most groups have: neither patterns nor preferred assignors. Never changed."""


class Subscriptions:
    """`names`, `patterns` and `assignors` have the number of members for each."""

    def __init__(self, other: Subscriptions | None = None) -> None:
        """A copy of `other`, to see the effect of changes that are not appended yet."""
        self.member_count: int = 0 if other is None else other.member_count
        self.names: Counter[str] = Counter(None if other is None else other.names)
        self.patterns: Counter[str] = _NOTHING if other is None else _copy(other.patterns)
        self.assignors: Counter[str] = _NOTHING if other is None else _copy(other.assignors)
        self.resolved: dict[str, ResolvedPattern] = _UNRESOLVED if other is None else dict(other.resolved)

    def replace(self, old: ConsumerMember | None, new: ConsumerMember | None) -> None:
        """A member has changed; None if it was not there before, or is gone."""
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
        """The topics of a pattern are known, or with None no longer needed."""
        if self.resolved is _UNRESOLVED:
            self.resolved = {}
        self.resolved.pop(pattern, None)
        if resolved is not None:
            self.resolved[pattern] = resolved

    @property
    def topics(self) -> set[str]:
        """All topics that a member reads, whether they exist or not."""
        return {*self.names, *(name for resolved in self.resolved.values() for name in resolved.topics)}

    def reads(self, topic: str) -> bool:
        return topic in self.names or any(topic in resolved.topics for resolved in self.resolved.values())

    def topics_of(self, member: ConsumerMember) -> frozenset[str]:
        """The topics of one member. A pattern that is not resolved yet matches none."""
        if not member.pattern or member.pattern not in self.resolved:
            return member.topics
        return member.topics | self.resolved[member.pattern].topics

    @property
    def is_homogeneous(self) -> bool:
        """Whether all members are known to read the same topics. Kafka does not compare the topics of patterns."""
        if not self.patterns:
            return all(self.names[name] == self.member_count for name in self.topics)
        if next(iter(self.patterns.values())) != self.member_count or self.names:
            return False
        found = Counter(name for resolved in self.resolved.values() for name in resolved.topics)
        return all(count == 1 for count in found.values())

    def preferred_assignor(self, default: str) -> str:
        """The one that most members prefer."""
        if not self.assignors:
            return default
        # Of several with the same count Kafka takes the first in the order of a Java `HashMap`.
        return min(self.assignors, key=lambda name: (-self.assignors[name], java_bucket(name)))


def _copy(counts: Counter[str]) -> Counter[str]:
    return Counter(counts) if counts else _NOTHING


def _own(counts: Counter[str]) -> Counter[str]:
    """One that can be changed."""
    return Counter() if counts is _NOTHING else counts


def _add(counts: Counter[str], name: str, change: int) -> None:
    counts[name] += change
    if not counts[name]:
        del counts[name]
