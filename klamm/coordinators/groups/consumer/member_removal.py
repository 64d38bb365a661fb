"""Removes members of consumer groups: those that leave, and those that miss a deadline."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Final

from klamm.coordinators.groups.consumer import consumer_records as records
from klamm.coordinators.groups.consumer.consumer_group import ConsumerGroup
from klamm.coordinators.groups.consumer.consumer_member import ConsumerMember
from klamm.coordinators.groups.consumer.downgrade import Downgrade
from klamm.coordinators.groups.consumer.subscriptions import Subscriptions
from klamm.coordinators.groups.epoch_group import MemberTimeouts
from klamm.coordinators.groups.group import Groups
from klamm.coordinators.groups.group_events import GroupEvents
from klamm.coordinators.groups.group_topics import GroupTopics
from klamm.coordinators.runtime.changes import Changes
from klamm.coordinators.runtime.coordinator_record import Entry

_TIMERS: Final = ("rebalance", "classic join", "classic sync")


class MemberRemoval(MemberTimeouts[ConsumerGroup]):
    """Tracks member deadlines and removes members, for one shard."""

    def __init__(self, groups: Groups, topics: GroupTopics, downgrade: Downgrade, events: GroupEvents) -> None:
        super().__init__(ConsumerGroup, groups, events, lambda changes, group, one: self.remove(changes, group, [one]))
        self._topics, self._downgrade = topics, downgrade

    def remove(self, changes: Changes, group: ConsumerGroup, members: Sequence[ConsumerMember]) -> None:
        """Remove members. Their partitions are reassigned on the next heartbeat of a remaining member."""
        if not members:
            return
        group_id = group.group_id
        if self._downgrade.is_due(group, members):
            self._downgrade.convert(changes, group, members)
            for member_id in group.members:
                self.cancel(changes, group_id, member_id, *_TIMERS)
            return
        after = Subscriptions(group.subscriptions)
        for member in members:
            changes.records += records.member_tombstones(group_id, member.member_id)
            after.replace(member, None)
            self.cancel(changes, group_id, member.member_id, *_TIMERS)
        changes.records += self.unused_patterns(group, after, (member.pattern for member in members))
        epoch = group.epoch + 1
        self.events.shrinks(group, len(members))
        changes.records.append(records.group_record(group_id, epoch, self._topics.combined_hash(after.topics)))
        if not after.member_count:
            # The next member need not wait for the assignment interval.
            changes.records.append(records.target_epoch_record(group_id, epoch, 0))

    def unused_patterns(
        self, group: ConsumerGroup, after: Subscriptions, patterns: Iterable[str | None]
    ) -> Iterable[Entry]:
        """Yield a tombstone for each regex in `patterns` that no member uses any more.

        `after` holds the group's subscriptions after the membership change. This method also removes the unused regexes
        from `after`.
        """
        for pattern in dict.fromkeys(patterns):
            if pattern and pattern not in after.patterns:
                after.resolve(pattern, None)
                yield records.pattern_tombstone(group.group_id, pattern)
