"""The group coordinator's shard: all groups and offsets of one `__consumer_offsets` partition.

This module applies records and dispatches requests. The commands are implemented by the shard's `joins`, `members`,
`offsets` and `listing` objects, and by `consumers`, `shares` and `streams`, which are imported on first use.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Iterator, Sequence
from functools import cached_property, partial
from itertools import chain
from typing import TYPE_CHECKING, Any, Final, cast

from klamm.coordinators.groups.classic.classic_group import ClassicGroup, classic_group, join_error
from klamm.coordinators.groups.classic.classic_join import ClassicJoin
from klamm.coordinators.groups.classic.classic_rebalance import ClassicRebalance
from klamm.coordinators.groups.classic.classic_records import empty_group_record
from klamm.coordinators.groups.classic.member_requests import MemberRequests
from klamm.coordinators.groups.group import Group, Groups
from klamm.coordinators.groups.group_events import GroupEvents
from klamm.coordinators.groups.group_listing import GroupListing
from klamm.coordinators.groups.group_records import group_type_of
from klamm.coordinators.groups.group_settings import GroupConfigCache, GroupSettings, default_values
from klamm.coordinators.groups.group_topics import GroupTopics
from klamm.coordinators.groups.heartbeat_waiters import HeartbeatWaiters
from klamm.coordinators.groups.offsets.offset_commands import OffsetCommands
from klamm.coordinators.groups.offsets.offset_table import OffsetTable
from klamm.coordinators.groups.offsets.prepared_commit import PreparedCommit
from klamm.coordinators.runtime.changes import Changes
from klamm.coordinators.runtime.coordinator_record import CoordinatorRecord, EndTransaction, Entry
from klamm.coordinators.runtime.uncommitted import Uncommitted
from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from klamm.kproto.formats import group_records as g
from klamm.kproto.messages.heartbeat import HeartbeatRequest, HeartbeatResponse
from klamm.kproto.messages.join_group import JoinGroupRequest, JoinGroupResponse
from klamm.kproto.messages.leave_group import LeaveGroupRequest, LeaveGroupResponse
from klamm.kproto.messages.offset_commit import OffsetCommitRequest, OffsetCommitResponse
from klamm.kproto.messages.sync_group import SyncGroupRequest, SyncGroupResponse
from klamm.kproto.request import RequestContext
from klamm.kproto.schema import ZERO_UUID, Message
from klamm.log.state_machine import Decision
from klamm.runtime.entropy import Entropy
from klamm.runtime.runtime import Runtime
from klamm.runtime.steps import in_parts
from klamm.system.descriptors import importing

if TYPE_CHECKING:
    from klamm.coordinators.groups.consumer.consumer_commands import ConsumerCommands
    from klamm.coordinators.groups.consumer.consumer_group import ConsumerGroup
    from klamm.coordinators.groups.epoch_group import EpochCommands, EpochGroup, HiddenTopics
    from klamm.coordinators.groups.share.share_commands import ShareCommands
    from klamm.coordinators.groups.streams.streams_commands import StreamsCommands
    from klamm.coordinators.runtime.shard import Command
    from klamm.metadata.image.image import MetadataDelta, MetadataImage

GROUPS_PER_STEP: Final = 50
_EPOCH_TYPES: Final = frozenset({"consumer", "share", "streams"})
_GENERATED_MEMBER_ID: Final = re.compile(r"[\w+/-]{22}|(.*-)?[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}")
"""A real member's id: a UUID in base64, or one in hexadecimal after an optional client id.

A request with an invented id, such as "m" in a protocol test, comes from no earlier cluster and gets Kafka's error.
"""


class GroupShard:
    """The `Shard` implementation for groups.

    The `high_watermark` callback returns the high watermark of the shard's partition.
    """

    overwritten_type = g.OffsetCommitKey.__schema__.key

    def __init__(
        self,
        settings: GroupSettings,
        runtime: Runtime,
        entropy: Entropy,
        high_watermark: Callable[[], int] = lambda: 0,
        times: GroupConfigCache | None = None,
        hidden_topics: HiddenTopics = lambda context, names: (),
        index: int = 0,
        moves: Callable[[], Iterable[Command]] = tuple,
        events: GroupEvents | None = None,
        dissolved: set[str] | None = None,
    ) -> None:
        """Create an empty shard.

        - `index` is the number of the `__consumer_offsets` partition.
        - `moves` returns the commands that move misplaced groups (see `MisplacedGroups`). They run after loading.
        - `events` is the event history that all shards of the broker share.
        """
        clock = runtime.kafka_clock
        events = events or GroupEvents(clock)
        self.index, self._moves = index, moves
        self.settings, self.runtime, self.entropy, self._clock = settings, runtime, entropy, clock
        self.times, self.hidden_topics, self.events = times or GroupConfigCache(default_values), hidden_topics, events
        self.uncommitted = Uncommitted(high_watermark)
        self.groups: Groups = {}
        self.dissolved = set() if dissolved is None else dissolved
        """The ids of the groups that klamm's control API has force-deleted while they still had members.

        All shards of a broker share this set.
        """
        self.heartbeat_waiters = HeartbeatWaiters(runtime.steps)
        self.offset_table = OffsetTable()
        self.rebalances = ClassicRebalance(self.groups, settings, clock, events)
        self.joins = ClassicJoin(self.groups, self.rebalances, settings, entropy)
        self.members = MemberRequests(self.groups, self.rebalances)
        self.offsets = OffsetCommands(self.groups, self.offset_table, self.uncommitted, settings, clock)
        self.listing = GroupListing(self.groups, self.uncommitted, self.offsets)
        self.topics = GroupTopics()
        self._appliers: dict[type[Message], Callable[[Any, Any, int], None]] = {
            g.LegacyOffsetCommitKey: self._apply_legacy_offset,
            g.OffsetCommitKey: self._apply_offset,
            g.GroupMetadataKey: self._apply_group,
        }

    # Consumer, share and streams groups

    @cached_property
    def consumers(self) -> ConsumerCommands:
        with importing():
            from klamm.coordinators.groups.consumer.consumer_commands import ConsumerCommands

        return ConsumerCommands(self)

    @cached_property
    def shares(self) -> ShareCommands:
        with importing():
            from klamm.coordinators.groups.share.share_commands import ShareCommands

        return ShareCommands(self)

    @cached_property
    def streams(self) -> StreamsCommands:
        with importing():
            from klamm.coordinators.groups.streams.streams_commands import StreamsCommands

        return StreamsCommands(self)

    def _commands(self, type_name: str) -> EpochCommands:
        if type_name == "consumer":
            return self.consumers
        if type_name == "share":
            return self.shares
        return self.streams

    def epoch_group(self, group_id: str) -> EpochGroup[Any] | None:
        """Return the group with this id if it is a consumer, share or streams group, otherwise None."""
        group = self.groups.get(group_id)
        return cast("EpochGroup[Any]", group) if group is not None and group.type_name in _EPOCH_TYPES else None

    # Records

    def begin_batch(self, base_offset: int, next_offset: int) -> None:
        self.uncommitted.appended(next_offset)

    def apply(self, record: Entry) -> None:
        if isinstance(record, EndTransaction):
            self.offset_table.end_transaction(record.producer.id, record.is_commit, self.uncommitted)
        else:
            producer_id = -1 if record.producer is None else record.producer.id
            key = record.key
            (self._appliers.get(type(key)) or self._new_applier(type(key)))(key, record.value, producer_id)

    def _new_applier(self, key_class: type[Message]) -> Callable[[Any, Any, int], None]:
        commands = self._commands(group_type_of(key_class.__schema__.key))
        applier = self._appliers[key_class] = partial(self._apply_to, commands.group_class, commands.group_key)
        return applier

    def _apply_offset(self, key: g.OffsetCommitKey, value: g.OffsetCommitValue | None, producer_id: int) -> None:
        if value is not None and key.group not in self.groups:
            # Consumers that assign partitions manually commit offsets to a group without members.
            self._create(key.group)
        if producer_id < 0 and self.uncommitted.is_open:
            before = self.offset_table.get(key.group, key.topic, key.partition)
            self.uncommitted.remember(key.group, (key.topic, key.partition), before)
        self.offset_table.apply(key, value, producer_id)

    def _apply_legacy_offset(
        self, key: g.LegacyOffsetCommitKey, value: g.LegacyOffsetCommitValue | None, producer_id: int
    ) -> None:
        """Apply a legacy offset record (type 0).

        Kafka wrote this type before 0.9, and it has fewer fields than the current type.
        """
        self._apply_offset(
            g.OffsetCommitKey(group=key.group, topic=key.topic, partition=key.partition),
            None
            if value is None
            else g.OffsetCommitValue(
                offset=value.offset, metadata=value.metadata, commit_timestamp=value.commit_timestamp
            ),
            producer_id,
        )

    def _apply_group(self, key: g.GroupMetadataKey, value: g.GroupMetadataValue | None, producer_id: int) -> None:
        group = classic_group(self.groups, key.group)
        if value is not None:
            (group or self._create(key.group)).restore(value)
        elif group is not None:
            del self.groups[key.group]
            if self.uncommitted.is_open:
                self.uncommitted.remember(key.group, None, group)

    def _create(self, group_id: str) -> ClassicGroup:
        group = ClassicGroup(group_id, self._clock.time_ms(), self.rebalances)
        self._add(group)
        return group

    def _add(self, group: Group) -> None:
        if self.uncommitted.is_open:
            self.uncommitted.remember(group.group_id, None, self.groups.get(group.group_id))
        self.groups[group.group_id] = group

    def _apply_to(
        self, kind: type[EpochGroup[Any]], last: type[Message], key: Any, value: Message | None, producer_id: int
    ) -> None:
        """Apply a record to a group of class `kind`.

        `last` is the key class of the group's main record. A tombstone with such a key removes the group.
        """
        group_id: str = key.group_id
        group = self.groups.get(group_id)
        if not isinstance(group, kind):
            if value is None:
                return  # compaction has already removed the group's records
            group = kind(group_id)
            self._add(group)
        if value is None and isinstance(key, last):
            del self.groups[group_id]
            if self.uncommitted.is_open:
                self.uncommitted.remember(group_id, None, group)
        else:
            group.apply(key, value)
        self.changed(group_id)

    def changed(self, group_id: str) -> None:
        """Increment the change counter of a consumer, share or streams group, and wake the heartbeats that are waiting
        for the group to change.
        """
        if (group := self.epoch_group(group_id)) is not None:
            group.changes += 1
        self.heartbeat_waiters.wake(group_id)

    # Life cycle

    def loaded(self, image: MetadataImage) -> Iterator[Command]:
        self.topics.update(image, has_new_topics=True)
        # Find the moves before the first yield, so that an empty target partition counts as loading from now on.
        moves = self._moves()
        for group_ids in in_parts(list(self.groups), GROUPS_PER_STEP):
            yield partial(self.start_sessions, group_ids)
        yield from moves

    def start_sessions(self, group_ids: Sequence[str]) -> Decision[None, Entry]:
        """Start the sessions of loaded groups. Each member gets one session timeout to send a heartbeat."""
        changes = Changes()
        for group_id in group_ids:
            if (newer := self.epoch_group(group_id)) is not None:
                self._commands(newer.type_name).start_sessions(changes, newer)
            self.events.loaded(group_id, newer)
            group = classic_group(self.groups, group_id)
            if group is None:
                continue
            for member in list(group.members.values()):
                self.rebalances.keep_alive(changes, group, member)
            if len(group.members) > self.settings.max_size:
                reason = f"loaded with {len(group.members)} members, group.max.size is {self.settings.max_size}"
                self.rebalances.prepare(changes, group, reason)
        return changes.decide(None)

    def on_image(self, delta: MetadataDelta, image: MetadataImage) -> Iterable[CoordinatorRecord | None]:
        """Apply a metadata change. Return records that remove the offsets and share partitions of deleted topics."""
        changed = {} if delta.topics is None else delta.topics.changed_topics
        self.topics.update(image, any(topic_id not in delta.image.topics.by_id for topic_id in changed))
        if delta.topics is not None or delta.configs:
            self.heartbeat_waiters.wake_all()
        if delta.topics is None or not delta.topics.deleted_topics:
            return ()
        ids: dict[str, set[bytes]] = {}
        for topic in delta.topics.deleted_topics.values():
            ids.setdefault(topic.name, {ZERO_UUID}).add(topic.topic_id)  # offsets from old logs have no id
        deleted_ids = frozenset(delta.topics.deleted_topics)
        return chain(self.offsets.of_deleted_topics(ids), self._forget_share_partitions(deleted_ids))

    def _forget_share_partitions(self, topic_ids: frozenset[bytes]) -> Iterator[CoordinatorRecord | None]:
        if "shares" in vars(self):
            yield from self.shares.offsets.of_deleted_topics(topic_ids)

    def clean_up(self) -> Iterable[CoordinatorRecord | None]:
        """Return tombstones for the offsets and empty groups that have outlived offsets.retention.minutes."""
        return self.offsets.expired()

    def unloaded(self, code: int) -> None:
        for group in self.groups.values():
            group.unloaded(code)
        self.heartbeat_waiters.wake_all()

    def commit_offsets(
        self, api_version: int, request: OffsetCommitRequest, prepared: PreparedCommit
    ) -> Decision[OffsetCommitResponse, Entry]:
        """Handle OffsetCommit. Raises KafkaError if the group rejects it."""
        group = self.groups.get(request.group_id)
        if self.dissolved or self.settings.expects_former_members:
            self.check_dissolved(request.group_id, request.member_id, request.generation_id_or_member_epoch)
        if group is not None:
            group.validate_offset_commit(api_version, request)
        return self.offsets.commit(api_version, request, prepared)

    # Controls

    def expel(self, group_id: str, member_id: str, reason: str) -> Decision[None, Entry]:
        """Remove a member immediately, as if its session had expired. Unknown members are ignored."""
        group = self.groups.get(group_id)
        if isinstance(group, ClassicGroup):
            return self.rebalances.expel(group, member_id, reason)
        return Decision(None) if group is None else self._commands(group.type_name).expel(group_id, member_id, reason)

    def rebalance(self, group_id: str, reason: str) -> Decision[None, Entry]:
        """Trigger a rebalance of a non-empty group, unless it is a classic group that is already in its join phase."""
        changes, group = Changes(), self.groups[group_id]
        if isinstance(group, ClassicGroup):
            self.rebalances.prepare_or_complete(changes, group, reason)
        elif (newer := self.epoch_group(group_id)) is not None:
            self.events.new_epoch(newer, reason)
            changes.records.append(newer.next_epoch())
        return changes.decide(None)

    def check_dissolved(self, group_id: str, member_id: str, epoch: int) -> GroupShard:
        """Check that a request does not come from a former member of a force-deleted group, and return this shard.

        Raises UNKNOWN_MEMBER_ID for such a member. That error makes clients rejoin, whereas GROUP_ID_NOT_FOUND would be
        fatal for them. A group that was lost with an earlier cluster counts as force-deleted.
        """
        if epoch <= 0 or (group_id in self.groups and not self.groups[group_id].is_empty):
            return self
        is_from_earlier_cluster = self.settings.expects_former_members and _GENERATED_MEMBER_ID.fullmatch(member_id)
        if group_id in self.dissolved or is_from_earlier_cluster:
            raise KafkaError(errors.UNKNOWN_MEMBER_ID)
        return self

    # Classic-protocol requests, which consumer groups also accept

    def join(self, context: RequestContext, request: JoinGroupRequest) -> Decision[JoinGroupResponse, Entry]:
        group = self.groups.get(request.group_id)
        if group is not None and group.type_name in _EPOCH_TYPES:
            if group.type_name != "consumer":
                return Decision(join_error(errors.INCONSISTENT_GROUP_PROTOCOL, ""))
            if group.members:
                return self.consumers.classic_members.join(context, cast("ConsumerGroup", group), request)
        return self.joins.join(context, request)

    def sync(self, request: SyncGroupRequest) -> Decision[SyncGroupResponse, Entry]:
        group = self.groups.get(request.group_id)
        if group is not None and group.type_name == "consumer":
            return self.consumers.classic_members.sync(cast("ConsumerGroup", group), request)
        return self.members.sync(request)

    def heartbeat(self, request: HeartbeatRequest) -> Decision[HeartbeatResponse, Entry]:
        group = self.groups.get(request.group_id)
        if group is not None and group.type_name == "consumer":
            return self.consumers.classic_members.heartbeat(cast("ConsumerGroup", group), request)
        return self.members.heartbeat(request)

    def leave(self, request: LeaveGroupRequest) -> Decision[LeaveGroupResponse, Entry]:
        group = self.groups.get(request.group_id)
        if group is not None and group.type_name == "consumer":
            return self.consumers.classic_members.leave(cast("ConsumerGroup", group), request)
        return self.members.leave(request)

    def create_group(self, group_id: str) -> Decision[None, Entry]:
        """Create a classic group before its first JoinGroup. It may replace an empty consumer or streams group."""
        group = self.groups.get(group_id)
        new = empty_group_record(group_id, self._clock.time_ms())
        if group is None:
            return Decision(None, [new])
        if group.type_name in ("consumer", "streams") and group.is_empty:
            return Decision(None, [*group.tombstones(), new])
        return Decision(None)
