"""Tracks which of a share group's partitions have state at the share coordinator.

A partition is assigned to members only once its state is initialized. `SharePartitions` is immutable: each change
creates a new instance, which is written to the log as a record.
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
    """The initialization status of a group's partitions. `deleting` holds topics whose state is being deleted."""

    initializing: ByTopic = NO_PARTITIONS
    initialized: ByTopic = NO_PARTITIONS
    deleting: Set[bytes] = frozenset()

    @property
    def topic_ids(self) -> list[bytes]:
        """The topics in which any partition may have state, because an interrupted deletion can leave some behind."""
        return list(dict.fromkeys((*self.initialized, *self.initializing, *sorted(self.deleting))))

    def begin_initializing(self, partitions: ByTopic) -> SharePartitions:
        """Mark partitions as initializing. This supersedes an unfinished deletion of their topics."""
        initializing = joined(self.initializing, partitions)
        return self._replace(initializing=initializing, deleting=self.deleting - initializing.keys())

    def end_initializing(self, partitions: ByTopic) -> SharePartitions:
        """Mark partitions as initialized."""
        rest = without(self.initializing, partitions)
        return self._replace(initializing=rest, initialized=joined(self.initialized, partitions))

    def give_up_initializing(self, partitions: ByTopic) -> SharePartitions:
        """Unmark partitions whose initialization has failed, so that a later heartbeat retries it."""
        return self._replace(initializing=without(self.initializing, partitions))

    def begin_deleting(self, topic_ids: Iterable[bytes]) -> SharePartitions:
        """Mark topics as deleting."""
        ids = frozenset(topic_ids)
        return self.forget(ids)._replace(deleting=self.deleting | ids)

    def end_deleting(self, topic_ids: Iterable[bytes]) -> SharePartitions:
        """Unmark topics whose state has been deleted."""
        return self._replace(deleting=self.deleting - frozenset(topic_ids))

    def forget(self, topic_ids: Set[bytes]) -> SharePartitions:
        """Drop topics that were deleted from the cluster.

        No request is needed, because the share coordinator removes their state by itself.
        """
        return SharePartitions(
            {topic_id: indexes for topic_id, indexes in self.initializing.items() if topic_id not in topic_ids},
            {topic_id: indexes for topic_id, indexes in self.initialized.items() if topic_id not in topic_ids},
            self.deleting - topic_ids,
        )


def joined(one: ByTopic, other: ByTopic) -> ByTopic:
    """Return the union of two partition sets."""
    return {
        topic_id: frozenset((*one.get(topic_id, ()), *other.get(topic_id, ())))
        for topic_id in dict.fromkeys((*one, *other))
    }


def without(one: ByTopic, other: ByTopic) -> ByTopic:
    """Return the partitions that are in `one` but not in `other`."""
    rest = {topic_id: frozenset(indexes) - frozenset(other.get(topic_id, ())) for topic_id, indexes in one.items()}
    return {topic_id: indexes for topic_id, indexes in rest.items() if indexes}


def uninitialized(topics: TopicsImage, names: Iterable[str], known: ByTopic) -> ByTopic:
    """Return the partitions of the named topics that are not in `known`. Topics that do not exist are skipped."""
    missing = {}
    for name in names:
        topic = topics.by_name.get(name)
        # This runs on every heartbeat. All known partitions exist, so comparing the counts is enough.
        if topic is not None and len(known.get(topic.topic_id, ())) < len(topic.partitions):
            missing[topic.topic_id] = frozenset(topic.partitions) - frozenset(known.get(topic.topic_id, ()))
    return missing
