"""OffsetCommit, TxnOffsetCommit, OffsetFetch, OffsetDelete and offset expiry, for the groups of one shard.

The request handlers have already filled in topic names and ids, and checked that the topics exist.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Set

from klamm.coordinators.groups.group import Group, Groups
from klamm.coordinators.groups.group_records import offset_tombstone
from klamm.coordinators.groups.group_settings import GroupSettings
from klamm.coordinators.groups.offsets.group_offsets import GroupOffsets, OffsetReader, copy_of, with_changes
from klamm.coordinators.groups.offsets.offset_table import CommittedOffset, OffsetTable
from klamm.coordinators.groups.offsets.prepared_commit import PreparedCommit
from klamm.coordinators.runtime.changes import Changes
from klamm.coordinators.runtime.coordinator_record import CoordinatorRecord, Entry, Producer
from klamm.coordinators.runtime.uncommitted import Uncommitted
from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from klamm.kproto.messages.offset_commit import OffsetCommitRequest, OffsetCommitResponse
from klamm.kproto.messages.offset_delete import OffsetDeleteRequest, OffsetDeleteResponse
from klamm.log.state_machine import Decision
from klamm.runtime.runtime import KafkaClock

CommitDecision = Decision[OffsetCommitResponse, Entry]
DeleteTopic = OffsetDeleteResponse.OffsetDeleteResponseTopic

_GROUP_ID_NOT_FOUND_SINCE = 9  # OffsetCommit; older clients know ILLEGAL_GENERATION
_NEW_ERRORS_IN_TRANSACTIONS_SINCE = 6  # TxnOffsetCommit: GROUP_ID_NOT_FOUND, STALE_MEMBER_EPOCH


class OffsetCommands:
    """The offset commands for all group types. They modify `groups` and `offsets` only through records."""

    def __init__(
        self, groups: Groups, offsets: OffsetTable, uncommitted: Uncommitted, settings: GroupSettings, clock: KafkaClock
    ) -> None:
        self._groups, self._offsets, self._uncommitted = groups, offsets, uncommitted
        self._settings, self._clock = settings, clock

    # OffsetCommit

    def commit(self, api_version: int, request: OffsetCommitRequest, prepared: PreparedCommit) -> CommitDecision:
        """Store offsets. Raises KafkaError if the group refuses the member."""
        changes = Changes()
        group = self._groups.get(request.group_id)
        member_id, epoch = request.member_id, request.generation_id_or_member_epoch
        if group is not None:
            group.validate_commit(member_id, request.group_instance_id, epoch)
            group.committed(changes, member_id)
        elif epoch >= 0:
            is_known = api_version >= _GROUP_ID_NOT_FOUND_SINCE
            raise KafkaError(errors.GROUP_ID_NOT_FOUND if is_known else errors.ILLEGAL_GENERATION)
        changes.records += prepared.records
        return changes.decide(prepared.response)

    def commit_in_transaction(
        self, api_version: int, request: OffsetCommitRequest, prepared: PreparedCommit, producer: Producer
    ) -> CommitDecision:
        """Store offsets that are pending until the transaction of `producer` ends.

        Raises KafkaError if the group refuses the member.
        """
        group = self._groups.get(request.group_id)
        member_id, epoch = request.member_id, request.generation_id_or_member_epoch
        is_known = api_version >= _NEW_ERRORS_IN_TRANSACTIONS_SINCE
        if group is None and epoch >= 0:
            raise KafkaError(errors.GROUP_ID_NOT_FOUND if is_known else errors.ILLEGAL_GENERATION)
        if group is not None:
            try:
                group.validate_transactional_commit(member_id, request.group_instance_id, epoch)
                for topic in request.topics:
                    for partition in topic.partitions:
                        group.validate_partition(member_id, epoch, topic, partition.partition_index)
            except KafkaError as error:
                if error.code == errors.STALE_MEMBER_EPOCH and not is_known:
                    raise KafkaError(errors.ILLEGAL_GENERATION) from error
                raise
        changes = Changes()
        changes.records += [record.of_producer(producer) for record in prepared.records]
        return changes.decide(prepared.response)

    # OffsetFetch. A group that does not exist has no offsets.

    def latest_offsets(
        self, reader: OffsetReader, topics: Iterable[str] | None, require_stable: bool
    ) -> Decision[GroupOffsets, Entry]:
        """Return a group's latest offsets, including those that are not replicated yet.

        The response waits until they are.

        If `topics` is None, all topics are included. Raises KafkaError if the group rejects the reader.
        """
        unstable = self._offsets.pending(reader.group_id) if require_stable else frozenset()
        group = self._groups.get(reader.group_id)
        if group is None:
            return Decision(GroupOffsets({}, unstable))
        group.validate_fetch(reader.member_id, reader.epoch)
        return Decision(GroupOffsets(copy_of(self._offsets.topics(reader.group_id), topics), unstable))

    def committed_offsets(self, reader: OffsetReader, topics: Iterable[str] | None) -> GroupOffsets:
        """Return the offsets as of the high watermark. Raises KafkaError if the group rejects the reader."""
        before = self._uncommitted.before(reader.group_id)
        group: Group | None = before.get(None, self._groups.get(reader.group_id))
        if group is None:
            return GroupOffsets({})
        group.validate_fetch(reader.member_id, reader.epoch)
        offsets = copy_of(self._offsets.topics(reader.group_id), topics)
        return GroupOffsets(with_changes(offsets, before) if before else offsets)

    # OffsetDelete

    def delete(self, request: OffsetDeleteRequest) -> Decision[OffsetDeleteResponse, Entry]:
        """Handle OffsetDelete. Only the offsets of topics that no member subscribes to are deleted.

        Raises KafkaError if the group rejects the whole request.
        """
        changes = Changes(is_atomic=False)
        group = self._groups.get(request.group_id)
        if group is None:
            raise KafkaError(errors.GROUP_ID_NOT_FOUND)
        group.validate_offset_delete()
        response = OffsetDeleteResponse(error_code=errors.NONE, topics=[])
        for topic in request.topics:
            subscribed = group.is_subscribed(topic.name)
            deleted = DeleteTopic(name=topic.name, partitions=[])
            response.topics.append(deleted)
            for partition in topic.partitions:
                index = partition.partition_index
                deleted.partitions.append(
                    DeleteTopic.OffsetDeleteResponsePartition(
                        partition_index=index,
                        error_code=errors.GROUP_SUBSCRIBED_TO_TOPIC if subscribed else errors.NONE,
                    )
                )
                if not subscribed and self._has_offset(request.group_id, topic.name, index):
                    changes.records.append(offset_tombstone(request.group_id, topic.name, index))
        return changes.decide(response)

    def _has_offset(self, group_id: str, topic: str, index: int) -> bool:
        return self._offsets.get(group_id, topic, index) is not None or self._offsets.is_pending(group_id, topic, index)

    def tombstones(self, group_id: str) -> Iterator[CoordinatorRecord]:
        """Yield tombstones for all offsets of a group."""
        for topic, partition in self._offsets.partitions(group_id):
            yield offset_tombstone(group_id, topic, partition)

    # Background deletions. These generators yield tombstones, or None for a step that produces no record. The caller
    # may pause after any item once it has applied the earlier ones, because each item is based on the state at that
    # moment.

    def of_deleted_topics(self, ids: Mapping[str, Set[bytes]]) -> Iterator[CoordinatorRecord | None]:
        """Yield tombstones for the offsets of deleted topics.

        `ids` maps each deleted topic's name to the topic ids that its offsets may be stored with.
        """
        for group_id in sorted(self._offsets.groups()):
            yield None
            for name in self._offsets.topic_names(group_id):
                if name in ids:
                    for index in self._offsets.partitions_of(group_id, name, ids[name]):
                        yield offset_tombstone(group_id, name, index)

    def expired(self) -> Iterator[CoordinatorRecord | None]:
        """Yield tombstones for expired offsets, and for empty groups that have no offsets left."""
        for group_id in list(self._groups):
            yield None
            group = self._groups.get(group_id)
            deleted: dict[tuple[str, int], CommittedOffset] = {}
            for topic in list(self._offsets.topics(group_id)):
                for index in list(self._offsets.topics(group_id).get(topic, ())):
                    offset = self._offsets.get(group_id, topic, index)
                    if offset is not None and self._is_expired(group_id, topic, index, offset):
                        deleted[topic, index] = offset
                        yield offset_tombstone(group_id, topic, index)
                    else:
                        yield None
            if group is not None and group.expires and self._is_unused(group, deleted):
                yield from group.tombstones()

    def _is_unused(self, group: Group, deleted: Mapping[tuple[str, int], CommittedOffset]) -> bool:
        """Return whether the group has no members, and no offsets other than those in `deleted`.

        The offsets in `deleted` are ignored because their tombstones may not have been applied yet.
        """
        if self._groups.get(group.group_id) is not group or not group.is_empty:
            return False
        topics = self._offsets.topics(group.group_id)
        return not self._offsets.has_pending(group.group_id) and all(
            deleted.get((topic, index)) is offset
            for topic, partitions in topics.items()
            for index, offset in partitions.items()
        )

    def _is_expired(self, group_id: str, topic: str, index: int, offset: CommittedOffset) -> bool:
        group = self._groups.get(group_id)
        if group is None or group.is_subscribed(topic) or self._offsets.is_pending(group_id, topic, index):
            return False
        start_ms = group.expiry_start_ms(offset.commit_timestamp_ms)
        if start_ms is None:
            return False
        if offset.expire_timestamp_ms != -1:
            retention_ms = offset.expire_timestamp_ms - offset.commit_timestamp_ms
            return self._clock.age_ms(offset.commit_timestamp_ms) >= retention_ms
        return self._clock.age_ms(start_ms) >= self._settings.offsets_retention_ms
