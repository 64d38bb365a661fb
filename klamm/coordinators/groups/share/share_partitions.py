"""Which partitions of a share group have a state at the share coordinator.

A member gets a partition once its state is initialized. Values are immutable; each change is a record.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Set
from typing import Final, TypeAlias

from klamm.metadata.image.topics import TopicsImage
from klamm.tuples import NamedTuple

ByTopic: TypeAlias = Mapping[bytes, Set[int]]
"""Topic id -> partitions."""

NO_PARTITIONS: Final[ByTopic] = {}


class SharePartitions(NamedTuple):
    """`deleting`: topics whose state is being deleted."""

    initializing: ByTopic = NO_PARTITIONS
    initialized: ByTopic = NO_PARTITIONS
    deleting: Set[bytes] = frozenset()

    def begin_initializing(self, partitions: ByTopic) -> SharePartitions:
        """Their initialization has been decided. It replaces a deletion that has not ended."""
        initializing = joined(self.initializing, partitions)
        return self._replace(initializing=initializing, deleting=self.deleting - initializing.keys())

    def end_initializing(self, partitions: ByTopic) -> SharePartitions:
        """They have a state now."""
        rest = without(self.initializing, partitions)
        return self._replace(initializing=rest, initialized=joined(self.initialized, partitions))

    def give_up_initializing(self, partitions: ByTopic) -> SharePartitions:
        """The share coordinator has refused them. A later heartbeat tries again."""
        return self._replace(initializing=without(self.initializing, partitions))

    def begin_deleting(self, topic_ids: Iterable[bytes]) -> SharePartitions:
        """The deletion of all state in these topics has been decided."""
        ids = frozenset(topic_ids)
        initialized = {topic_id: found for topic_id, found in self.initialized.items() if topic_id not in ids}
        return self._replace(initialized=initialized, deleting=self.deleting | ids)

    def end_deleting(self, topic_ids: Iterable[bytes]) -> SharePartitions:
        """These topics have no state any more."""
        return self._replace(deleting=self.deleting - frozenset(topic_ids))

    def forget(self, topic_ids: Set[bytes]) -> SharePartitions:
        """The topics do not exist any more. The share coordinator deletes their state itself."""
        return SharePartitions(
            {topic_id: found for topic_id, found in self.initializing.items() if topic_id not in topic_ids},
            {topic_id: found for topic_id, found in self.initialized.items() if topic_id not in topic_ids},
            self.deleting - topic_ids,
        )


def joined(one: ByTopic, other: ByTopic) -> ByTopic:
    """The partitions of both."""
    return {
        topic_id: frozenset((*one.get(topic_id, ()), *other.get(topic_id, ())))
        for topic_id in dict.fromkeys((*one, *other))
    }


def without(one: ByTopic, other: ByTopic) -> ByTopic:
    """The partitions that only `one` has."""
    rest = {topic_id: frozenset(found) - frozenset(other.get(topic_id, ())) for topic_id, found in one.items()}
    return {topic_id: found for topic_id, found in rest.items() if found}


def uninitialized(topics: TopicsImage, names: Iterable[str], known: ByTopic) -> ByTopic:
    """The partitions of the existing topics among `names` that are not in `known`."""
    found = {}
    for name in names:
        topic = topics.by_name.get(name)
        # All known partitions exist, so it is enough to compare the numbers. This runs with each heartbeat.
        if topic is not None and len(known.get(topic.topic_id, ())) < len(topic.partitions):
            found[topic.topic_id] = frozenset(topic.partitions) - frozenset(known.get(topic.topic_id, ()))
    return found
