"""Assembles the objects that serve one shard's share groups."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from klamm.coordinators.groups.share.share_description import ShareDescription
from klamm.coordinators.groups.share.share_group import ShareGroup
from klamm.coordinators.groups.share.share_heartbeat import ShareHeartbeat
from klamm.coordinators.groups.share.share_offsets import ShareOffsets
from klamm.kproto.formats.share_group_records import ShareGroupMetadataKey

if TYPE_CHECKING:
    from klamm.coordinators.groups.epoch_group import EpochGroup
    from klamm.coordinators.groups.shard_context import ShardContext
    from klamm.coordinators.runtime.changes import Changes
    from klamm.coordinators.runtime.coordinator_record import Entry
    from klamm.kproto.schema import Message
    from klamm.log.state_machine import Decision


class ShareCommands:
    """The `EpochCommands` implementation for share groups."""

    group_class: type[EpochGroup[Any]] = ShareGroup
    group_key: type[Message] = ShareGroupMetadataKey

    def __init__(self, shard: ShardContext) -> None:
        groups, topics, clock = shard.groups, shard.topics, shard.runtime.kafka_clock
        self.members = ShareHeartbeat(groups, topics, shard.settings.share, shard.times, clock, shard.events)
        self.offsets = ShareOffsets(groups, topics)
        self.description = ShareDescription(groups, topics, shard.hidden_topics)

    def start_sessions(self, changes: Changes, group: ShareGroup) -> None:
        self.members.start_sessions(changes, group)

    def expel(self, group_id: str, member_id: str, reason: str) -> Decision[None, Entry]:
        return self.members.sessions.expel(group_id, member_id, reason)
