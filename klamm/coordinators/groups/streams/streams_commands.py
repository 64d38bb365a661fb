"""Assembles the objects that serve one shard's streams groups."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from klamm.coordinators.groups.streams.streams_description import StreamsDescription
from klamm.coordinators.groups.streams.streams_group import StreamsGroup
from klamm.coordinators.groups.streams.streams_heartbeat import StreamsHeartbeat
from klamm.kproto.formats.streams_group_records import StreamsGroupMetadataKey

if TYPE_CHECKING:
    from klamm.coordinators.groups.epoch_group import EpochGroup
    from klamm.coordinators.groups.shard_context import ShardContext
    from klamm.coordinators.runtime.changes import Changes
    from klamm.coordinators.runtime.coordinator_record import Entry
    from klamm.kproto.schema import Message
    from klamm.log.state_machine import Decision


class StreamsCommands:
    """The `EpochCommands` implementation for streams groups."""

    group_class: type[EpochGroup[Any]] = StreamsGroup
    group_key: type[Message] = StreamsGroupMetadataKey

    def __init__(self, shard: ShardContext) -> None:
        groups, topics, clock = shard.groups, shard.topics, shard.runtime.kafka_clock
        self.members = StreamsHeartbeat(groups, topics, shard.settings.streams, shard.times, clock, shard.events)
        self.description = StreamsDescription(groups, topics, shard.hidden_topics)

    def start_sessions(self, changes: Changes, group: StreamsGroup) -> None:
        self.members.start_sessions(changes, group)

    def expel(self, group_id: str, member_id: str, reason: str) -> Decision[None, Entry]:
        return self.members.sessions.expel(group_id, member_id, reason)
