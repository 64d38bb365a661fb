"""The offsets of one shard's groups, both committed and pending in open transactions.

Offsets change only by applying records. A transaction marker commits or drops the transaction's pending offsets.
"""

from __future__ import annotations

from collections.abc import Iterator, Set
from typing import TYPE_CHECKING, TypeAlias

from klamm.kproto.formats.group_records import OffsetCommitKey, OffsetCommitValue
from klamm.kproto.schema import ZERO_UUID
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from klamm.coordinators.runtime.uncommitted import Uncommitted


class CommittedOffset(NamedTuple):
    """A group's offset for one partition.

    `expire_timestamp_ms` is -1 unless the commit specified a retention time (OffsetCommit versions 2 to 4). `order`
    increases with the record's position in the log.
    """

    offset: int
    leader_epoch: int
    metadata: str
    commit_timestamp_ms: int
    expire_timestamp_ms: int
    topic_id: bytes
    order: int


TopicOffsets: TypeAlias = dict[str, dict[int, CommittedOffset]]
"""Topic name -> partition -> offset."""

_NO_OFFSETS: TopicOffsets = {}


class OffsetTable:
    """All offsets of one `__consumer_offsets` partition by group."""

    def __init__(self) -> None:
        self._committed: dict[str, TopicOffsets] = {}
        self._pending: dict[int, dict[str, TopicOffsets]] = {}
        """Producer id -> group -> offsets of its open transaction."""
        self._order = 0

    def apply(self, key: OffsetCommitKey, value: OffsetCommitValue | None, producer_id: int = -1) -> None:
        """Apply one offset record. If the record has a producer id, the offset stays pending until
        `end_transaction`.
        """
        self._order += 1
        group, topic, partition = key.group, key.topic, key.partition
        if value is None:
            _remove(self._committed, group, topic, partition)
            for pending in self._pending.values():
                _remove(pending, group, topic, partition)
            return
        fields = (
            value.offset,
            value.leader_epoch,
            value.metadata,
            value.commit_timestamp,
            value.expire_timestamp,
            value.topic_id,
            self._order,
        )
        offset = tuple.__new__(CommittedOffset, fields)  # faster than the constructor
        table = self._committed if producer_id < 0 else self._pending.setdefault(producer_id, {})
        table.setdefault(group, {}).setdefault(topic, {})[partition] = offset

    def end_transaction(self, producer_id: int, commit: bool, uncommitted: Uncommitted | None = None) -> None:
        """Apply a transaction marker: commit or drop the producer's pending offsets.

        A pending offset replaces a committed offset only if its record is later in the log, because compaction keeps
        the later record too. The replaced offsets are saved in `uncommitted` until the high watermark has passed the
        marker.
        """
        pending = self._pending.pop(producer_id, None)
        if pending is None or not commit:
            return
        for group, topics in pending.items():
            for topic, partitions in topics.items():
                for partition, offset in partitions.items():
                    known = self.get(group, topic, partition)
                    if known is None or known.order < offset.order:
                        if uncommitted is not None and uncommitted.is_open:
                            uncommitted.remember(group, (topic, partition), known)
                        self._committed.setdefault(group, {}).setdefault(topic, {})[partition] = offset

    def get(self, group: str, topic: str, partition: int) -> CommittedOffset | None:
        return self._committed.get(group, _NO_OFFSETS).get(topic, {}).get(partition)

    def topics(self, group: str) -> TopicOffsets:
        """Return a group's committed offsets. The caller must not modify the result."""
        return self._committed.get(group, _NO_OFFSETS)

    def groups(self) -> set[str]:
        """Return the ids of the groups that have committed or pending offsets."""
        return {*self._committed, *(group for pending in self._pending.values() for group in pending)}

    def is_pending(self, group: str, topic: str, partition: int) -> bool:
        """Return whether an open transaction has written an offset for the partition."""
        return any(partition in pending.get(group, _NO_OFFSETS).get(topic, {}) for pending in self._pending.values())

    def has_pending(self, group: str) -> bool:
        return any(group in pending for pending in self._pending.values())

    def pending(self, group: str) -> Set[tuple[str, int]]:
        """Return the (topic, partition) pairs for which open transactions have written offsets."""
        if not self._pending:
            return frozenset()
        tables = [pending.get(group, _NO_OFFSETS) for pending in self._pending.values()]
        return {(topic, index) for topics in tables for topic, partitions in topics.items() for index in partitions}

    def partitions(self, group: str) -> Iterator[tuple[str, int]]:
        """Yield each (topic, partition) that has an offset in `group`: committed ones first, then pending ones."""
        for topic, partitions in self.topics(group).items():
            for partition in partitions:
                yield topic, partition
        seen: set[tuple[str, int]] = set()
        for pending in self._pending.values():
            for topic, partitions in pending.get(group, _NO_OFFSETS).items():
                for partition in partitions:
                    if (topic, partition) not in seen and self.get(group, topic, partition) is None:
                        seen.add((topic, partition))
                        yield topic, partition

    def topic_names(self, group: str) -> list[str]:
        """Return the topics for which `group` has a committed or pending offset."""
        if not self._pending:
            return list(self.topics(group))
        tables = (self._committed, *self._pending.values())
        return list(dict.fromkeys(topic for table in tables for topic in table.get(group, _NO_OFFSETS)))

    def partitions_of(self, group: str, topic: str, topic_ids: Set[bytes]) -> list[int]:
        """Return the partitions of `topic` for which `group` has an offset whose stored topic id is in `topic_ids`.

        Both committed and pending offsets count.
        """
        indexes: dict[int, None] = {}
        for table in (self._committed, *self._pending.values()):
            for index, offset in table.get(group, _NO_OFFSETS).get(topic, {}).items():
                if offset.topic_id in topic_ids:
                    indexes[index] = None
        return list(indexes)


def _remove(table: dict[str, TopicOffsets], group: str, topic: str, partition: int) -> None:
    """Remove one offset, and any nested dicts that become empty."""
    topics = table.get(group)
    partitions = None if topics is None else topics.get(topic)
    if topics is None or partitions is None or partitions.pop(partition, None) is None:
        return
    if not partitions:
        del topics[topic]
        if not topics:
            del table[group]


def has_topic_id(offset: CommittedOffset, topic_id: bytes) -> bool:
    """Return whether the offset belongs to the topic `topic_id`.

    Also true if either of the two topic ids is zero (unknown).
    """
    return ZERO_UUID in (offset.topic_id, topic_id) or offset.topic_id == topic_id
