"""Gives a stable name to each topic whose name changes from run to run, such as `orders-*` for `orders-3f9a`.

The topics of two runs are matched by the beginning of their names, and then by the order in which they first appear.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Collection, Sequence
from typing import TYPE_CHECKING

from klamm.explore.history import requests_of, timeline_of
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from klamm.testing import Cluster


class Naming(NamedTuple):
    """The topics that keep their name, and the stable names of the others in their order of appearance."""

    fixed: Collection[str] = ()
    changing: Sequence[str] = ()


def naming_of(first: Sequence[str], second: Sequence[str]) -> Naming:
    """Compare the topics of two runs, each in their order of appearance."""
    fixed = {*first}.intersection(second)
    ones, others = ([name for name in topics if name not in fixed] for topics in (first, second))
    if len(ones) != len(others):  # the runs have done different things, so no pair is certain
        return Naming()
    counts = Counter[str]()
    changing = []
    for one in ones:
        prefixes = [_common_prefix(one, other) for other in others]
        prefix = max(prefixes, key=len)
        counts[prefix] += 1
        del others[prefixes.index(prefix)]
        changing.append(f"{prefix}*{counts[prefix] if counts[prefix] > 1 else ''}")
    return Naming(fixed, changing)


def _common_prefix(one: str, other: str) -> str:
    """Return the words with which both names begin. A word with a digit ends them, because it may be today's date."""
    pairs = zip(*(re.findall(r"[^._-]*[._-]", name) for name in (one, other)), strict=False)
    prefix = ""
    for word, other_word in pairs:
        if word != other_word or not word[:-1].isalpha():
            break
        prefix += word
    return prefix


class Names:
    """Translates between the topic names in one run and their stable names."""

    def __init__(self, naming: Naming) -> None:
        self._naming = naming
        self._stable = dict[str, str]()

    def is_new(self, topic: str) -> bool:
        """Return whether a topic may be one of the changing ones that has not appeared yet."""
        is_known = topic in self._naming.fixed or topic in self._stable
        return not is_known and len(self._stable) < len(self._naming.changing)

    def add(self, topics: Sequence[str]) -> None:
        """Match this run's topics, which must be in their order of appearance."""
        for topic in topics:
            free = (name for name in self._naming.changing if name not in self._stable.values())
            fitting = [name for name in free if topic.startswith(name.partition("*")[0])]
            if self.is_new(topic) and fitting:  # orders-dead-3f9a fits `orders-dead-*` better than `orders-*`
                self._stable[topic] = max(fitting, key=lambda name: name.index("*"))

    def stable(self, topic: str) -> str:
        return self._stable.get(topic, topic)

    def actual(self, name: str) -> str | None:
        """Return a topic's name in this run, or None if that topic has not appeared yet."""
        if name not in self._naming.changing:
            return name
        return next((topic for topic, stable in self._stable.copy().items() if stable == name), None)


def topics_in_order(cluster: Cluster) -> list[str]:
    """Return a cluster's topics, in the order in which a control or a client has first named them."""
    mentions: list[tuple[float, str]] = [(each.time, each.topic) for each in timeline_of(cluster) if each.topic]
    mentions += [(each.time, name) for each in requests_of(cluster, "CreateTopics|Metadata") for name in each.topics]
    existing = cluster.topics()
    named = dict.fromkeys(name for _, name in sorted(mentions, key=lambda pair: pair[0]) if name in existing)
    return [*(name for name in existing if name not in named), *named]
