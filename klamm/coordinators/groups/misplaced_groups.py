"""Moves groups to the `__consumer_offsets` partition in which Kafka looks for them.

A data directory can store a group in the partition `(hash & 0x7FFFFFFF) % count`, which differs from Kafka's if the
group id's hash is negative. Such a group is moved as soon as this broker leads both partitions.

Offsets that an open transaction in the target also commits stay in the source. The move is retried whenever this broker
loads a shard or a request needs the group's offsets, and finishes once the transaction has ended.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterable
from functools import partial
from typing import TYPE_CHECKING

from klamm.coordinators.groups.classic.classic_group import ClassicGroup
from klamm.coordinators.groups.classic.classic_records import group_record
from klamm.coordinators.groups.group_records import offset_record
from klamm.coordinators.runtime.coordinator_record import Entry
from klamm.coordinators.runtime.partitioner import java_hash
from klamm.kproto import errors
from klamm.kproto.formats.group_records import OffsetCommitValue
from klamm.log.state_machine import Decision
from klamm.runtime.reply import Reply

if TYPE_CHECKING:
    from klamm.coordinators.groups.group_shard import GroupShard
    from klamm.coordinators.runtime.coordinator_runtime import CoordinatorRuntime

log = logging.getLogger(__name__)


class MisplacedGroups:
    """Finds and moves the misplaced groups of one broker."""

    def __init__(
        self, runtime: Callable[[], CoordinatorRuntime[GroupShard]], partition_count: Callable[[], int]
    ) -> None:
        self._runtime = runtime
        self._partition_count = partition_count
        self.unread: set[int] = set()
        """The partitions with records that this broker leads, but has not searched for misplaced groups yet."""
        self._sources: set[int] = set()
        """The partitions in which a misplaced group has been found."""

    def bring(self, group_ids: Iterable[str], *, is_deletion: bool = False) -> bool:
        """Move the misplaced groups among `group_ids` now, and return whether a request for them can be served.

        If not, the client must retry. A consumer that was told that it has no offsets would skip or repeat records.
        A deletion must wait for the whole move, because the next attempt would copy the deleted offsets again.
        """
        if not self.unread and not self._sources:
            return True
        arrived = [self._bring(group_id, is_deletion) for group_id in group_ids]
        return all(arrived)

    def _bring(self, group_id: str, is_deletion: bool) -> bool:
        runtime = self._runtime()
        source = (java_hash(group_id) & 0x7FFFFFFF) % self._partition_count()
        target = runtime.partition_for(group_id)
        if source == target:
            return True
        if source in self.unread:
            return not runtime.is_loading  # a partition that cannot be loaded must not block other partitions' groups
        shards = {shard.index: shard for shard in runtime.shards}
        if source not in shards or group_id not in shards[source].groups:
            return True
        if target not in shards:
            return True  # the request itself fails, with the error that fits the target's state
        code = self._copy(group_id, shards[source], shards[target])
        return code == errors.NONE or (code == errors.CONCURRENT_TRANSACTIONS and not is_deletion)

    def moves(self, loaded: int) -> list[Callable[[], Decision[None, Entry]]]:
        """Return a move command for each misplaced group whose source and target partitions are both loaded.

        `loaded` is the partition that has just been loaded. It can be the source or the target.
        """
        self.unread.discard(loaded)
        runtime = self._runtime()
        shards = {shard.index: shard for shard in runtime.shards}
        moves: list[Callable[[], Decision[None, Entry]]] = []
        for source in sorted({loaded, *self._sources} & shards.keys()):
            for group_id in list(shards[source].groups):
                if (target := runtime.partition_for(group_id)) == source:
                    continue
                self._sources.add(source)
                if target in shards:
                    moves.append(partial(self._move, group_id, shards[source], shards[target]))
                else:
                    runtime.load_even_if_empty(target)
        return moves

    def _move(self, group_id: str, source: GroupShard, target: GroupShard) -> Decision[None, Entry]:
        self._copy(group_id, source, target)
        return Decision(None)

    def _copy(self, group_id: str, source: GroupShard, target: GroupShard) -> int | Reply[int]:
        """Copy the group, and delete the original once the copy is committed. Return the copy's error code."""
        runtime = self._runtime()

        def copy(shard: GroupShard) -> Decision[int, Entry]:
            # A copied offset would be later in the log than an open transaction's, and would override it. Such offsets
            # are skipped, and the original is kept.
            pending = shard.offset_table.pending(group_id)
            must_wait = any(source.offset_table.get(group_id, *key) is not None for key in pending)
            code = errors.CONCURRENT_TRANSACTIONS if must_wait else errors.NONE
            return Decision(code, _copies(group_id, source, shard), is_atomic=False)

        def copied(code: int | Exception) -> None:
            if code == errors.CONCURRENT_TRANSACTIONS:
                log.debug("group %s cannot move completely until its open transaction has ended", group_id)
                return
            if code != errors.NONE:
                log.warning("cannot move group %s to partition %d, error %s", group_id, target.index, code)
                return
            runtime.execute_at(target.index, lambda shard: shard.start_sessions([group_id]), lambda _: None)
            runtime.execute_at(source.index, lambda shard: shard.listing.forget(group_id), lambda _: None)
            log.info("moved group %s from partition %d to %d", group_id, source.index, target.index)

        result = runtime.execute_at(target.index, copy, lambda code: code)
        if isinstance(result, Reply):
            result.then(copied)
        else:
            copied(result)
        return result


def _copies(group_id: str, source: GroupShard, target: GroupShard) -> list[Entry]:
    """Build the records that recreate a group and its offsets in `target`. A classic group keeps its members.

    A client may have used the group in `target` before the move. Its members and offsets there are newer, and stay.
    """
    records: list[Entry] = []
    group = source.groups.get(group_id)
    if isinstance(group, ClassicGroup) and group.protocol_type is not None and group_id not in target.groups:
        records.append(group_record(group, {member.member_id: member.assignment for member in group.members.values()}))
    for topic, partitions in source.offset_table.topics(group_id).items():
        for index, offset in partitions.items():
            key = group_id, topic, index
            if target.offset_table.get(*key) is not None or target.offset_table.is_pending(*key):
                continue
            value = OffsetCommitValue(
                offset=offset.offset,
                leader_epoch=offset.leader_epoch,
                metadata=offset.metadata,
                commit_timestamp=offset.commit_timestamp_ms,
                expire_timestamp=offset.expire_timestamp_ms,
                topic_id=offset.topic_id,
            )
            records.append(offset_record(group_id, topic, index, value))
    return records
