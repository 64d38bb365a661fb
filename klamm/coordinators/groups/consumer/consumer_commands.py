"""Assembles the objects that serve one shard's consumer groups."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from klamm.coordinators.groups.consumer.classic_members import ClassicMembers
from klamm.coordinators.groups.consumer.consumer_description import ConsumerDescription
from klamm.coordinators.groups.consumer.consumer_group import ConsumerGroup
from klamm.coordinators.groups.consumer.consumer_heartbeat import ConsumerDependencies, ConsumerHeartbeat
from klamm.coordinators.groups.consumer.downgrade import Downgrade
from klamm.coordinators.groups.consumer.member_removal import MemberRemoval
from klamm.coordinators.groups.consumer.pattern_refresh import PatternRefresh
from klamm.coordinators.groups.consumer.upgrade import Upgrade
from klamm.kproto.formats.group_records import ConsumerGroupMetadataKey

if TYPE_CHECKING:
    from klamm.coordinators.groups.epoch_group import EpochGroup
    from klamm.coordinators.groups.shard_context import ShardContext
    from klamm.coordinators.runtime.changes import Changes
    from klamm.coordinators.runtime.coordinator_record import Entry
    from klamm.kproto.schema import Message
    from klamm.log.state_machine import Decision


class ConsumerCommands:
    """The `EpochCommands` implementation for consumer groups."""

    group_class: type[EpochGroup[Any]] = ConsumerGroup
    group_key: type[Message] = ConsumerGroupMetadataKey

    def __init__(self, shard: ShardContext) -> None:
        groups, topics, clock = shard.groups, shard.topics, shard.runtime.kafka_clock
        settings = shard.settings.consumer
        downgrade = Downgrade(groups, shard.rebalances, topics, shard.settings, clock)
        removal = self._removal = MemberRemoval(groups, topics, downgrade, shard.events)
        patterns = PatternRefresh(groups, topics, settings, shard.runtime, shard.hidden_topics, shard.events)
        parts = ConsumerDependencies(groups, topics, settings, shard.times, removal, patterns, clock, shard.entropy)
        self.members = ConsumerHeartbeat(parts, Upgrade(topics, settings, removal).replace)
        self.classic_members = ClassicMembers(parts, downgrade)
        self.description = ConsumerDescription(groups, topics, settings.assignors[0], shard.hidden_topics)

    def start_sessions(self, changes: Changes, group: ConsumerGroup) -> None:
        self.members.start_sessions(changes, group)

    def expel(self, group_id: str, member_id: str, reason: str) -> Decision[None, Entry]:
        return self._removal.expel(group_id, member_id, reason)
