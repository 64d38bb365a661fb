"""Converts a consumer group to a classic group when the last member that uses the consumer protocol is gone."""

from __future__ import annotations

import logging
from collections.abc import Collection, Mapping
from functools import partial

from klamm.coordinators.groups.classic.classic_group import STABLE, ClassicGroup, classic_group
from klamm.coordinators.groups.classic.classic_member import ClassicMember
from klamm.coordinators.groups.classic.classic_rebalance import ClassicRebalance
from klamm.coordinators.groups.classic.classic_records import group_record
from klamm.coordinators.groups.consumer import embedded_protocol as embedded
from klamm.coordinators.groups.consumer.consumer_group import ConsumerGroup
from klamm.coordinators.groups.consumer.consumer_member import ConsumerMember
from klamm.coordinators.groups.consumer.consumer_records import group_tombstones
from klamm.coordinators.groups.group import Groups
from klamm.coordinators.groups.group_settings import GroupSettings
from klamm.coordinators.groups.group_topics import GroupTopics
from klamm.coordinators.runtime.changes import Changes
from klamm.coordinators.runtime.coordinator_record import Entry
from klamm.log.state_machine import Decision
from klamm.runtime.clock import Clock

log = logging.getLogger(__name__)


class Downgrade:
    """Converts one shard's consumer groups to classic groups."""

    def __init__(
        self, groups: Groups, rebalance: ClassicRebalance, topics: GroupTopics, settings: GroupSettings, clock: Clock
    ) -> None:
        self._groups, self._rebalance, self._topics = groups, rebalance, topics
        self._settings, self._clock = settings, clock

    def is_due(self, group: ConsumerGroup, without: Collection[ConsumerMember], joining: int = 0) -> bool:
        """Return whether the group should become a classic group once the members in `without` have been removed.

        `joining` is the number of classic members that are about to join.
        """
        gone = {member.member_id for member in without}
        count = len(group.members) - sum(member_id in group.members for member_id in gone) + joining
        return (
            self._settings.consumer.allows_downgrade
            and 0 < count <= self._settings.max_size
            and all(member.classic is not None or member.member_id in gone for member in group.members.values())
        )

    def convert(
        self,
        changes: Changes,
        group: ConsumerGroup,
        without: Collection[ConsumerMember],
        joining: ConsumerMember | None = None,
        needs_rebalance: bool = True,
    ) -> None:
        """Convert the consumer group to a classic group that does not include the members in `without`.

        `joining` is a classic member that replaces a member of the group. If it is given, `without` must hold only the
        replaced member, and `joining` inherits that member's target assignment.
        """
        gone = {member.member_id for member in without}
        targets = dict(group.targets)
        members = [member for member in group.members.values() if member.member_id not in gone]
        stored = list(group.members)
        if joining is not None:
            (replaced,) = gone
            targets[joining.member_id] = targets.get(replaced, {})
            members.append(joining)
            stored = [joining.member_id if member_id == replaced else member_id for member_id in stored]
        changes.records += group_tombstones(group.group_id, stored, group.subscriptions.resolved)
        new = ClassicGroup(group.group_id, self._clock.time_ms(), self._rebalance)
        new.transition(STABLE, self._clock.time_ms())
        new.generation_id = group.epoch
        protocols = {}
        for member in members:
            assert member.classic is not None
            protocols[member.member_id] = dict(member.classic.protocols)
            new.add(
                ClassicMember(
                    member.member_id,
                    member.instance_id,
                    member.client_id,
                    member.client_host,
                    member.rebalance_timeout_ms,
                    member.classic.session_timeout_ms,
                    embedded.CONSUMER,
                    protocols[member.member_id],
                )
            )
        new.protocol_name = new.select_protocol()
        assignments = {
            member.member_id: embedded.assignment_data(
                targets.get(member.member_id, {}), member.classic, new.protocol_name, self._topics.image.topics
            )
            for member in members
            if member.classic is not None
        }
        changes.records.append(group_record(new, assignments))
        # The record stores only the selected protocol, so a follow-up command restores each member's full list.
        follow_up = partial(self._begin, group.group_id, new.generation_id, protocols, needs_rebalance)
        changes.set_timer(("downgrade", group.group_id), 0, follow_up)

    def _begin(
        self, group_id: str, generation: int, protocols: Mapping[str, Mapping[str, bytes]], needs_rebalance: bool
    ) -> Decision[None, Entry]:
        """Restore the members' protocols, start their sessions, and rebalance the new classic group if needed."""
        changes = Changes()
        group = classic_group(self._groups, group_id)
        if group is None or group.generation_id != generation:
            return changes.decide(None)
        log.info("group %s is now a classic group", group_id)
        for member_id, member in group.members.items():
            if member_id in protocols:
                group.update(member, protocols[member_id])
            self._rebalance.keep_alive(changes, group, member)
        if needs_rebalance and group.state is STABLE:
            self._rebalance.prepare(changes, group, "the group was a consumer group")
        return changes.decide(None)
