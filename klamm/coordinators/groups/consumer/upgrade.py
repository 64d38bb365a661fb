"""Converts a classic group to a consumer group when the first member with the consumer protocol joins.

The existing members keep using the classic protocol (`classic_members.py`) until their clients are upgraded.
"""

from __future__ import annotations

import logging
from collections.abc import Iterator

from klamm.coordinators.groups.classic.classic_group import ClassicGroup, join_error
from klamm.coordinators.groups.classic.classic_member import ClassicMember
from klamm.coordinators.groups.consumer import consumer_records as records
from klamm.coordinators.groups.consumer import embedded_protocol as embedded
from klamm.coordinators.groups.consumer.consumer_group import ConsumerGroup
from klamm.coordinators.groups.consumer.consumer_member import ClassicProtocol, ConsumerMember
from klamm.coordinators.groups.consumer.member_removal import MemberRemoval
from klamm.coordinators.groups.group import Group
from klamm.coordinators.groups.group_settings import ConsumerSettings
from klamm.coordinators.groups.group_topics import GroupTopics
from klamm.coordinators.runtime.changes import Changes
from klamm.coordinators.runtime.coordinator_record import CoordinatorRecord
from klamm.kproto import errors
from klamm.kproto.errors import KafkaError, ProtocolError

log = logging.getLogger(__name__)


class Upgrade:
    """Converts one shard's classic groups to consumer groups."""

    def __init__(self, topics: GroupTopics, settings: ConsumerSettings, removal: MemberRemoval) -> None:
        self._topics, self._settings, self._removal = topics, settings, removal

    def replace(self, changes: Changes, group: Group) -> ConsumerGroup:
        """Return the consumer group that replaces `group`. Raises GROUP_ID_NOT_FOUND if it cannot be converted."""
        if not isinstance(group, ClassicGroup):
            raise KafkaError(errors.GROUP_ID_NOT_FOUND, f"Group {group.group_id} is not a consumer group.")
        new = ConsumerGroup(group.group_id)
        changes.records += group.tombstones()
        if group.is_empty:
            return new
        members = self._members(group)
        for record in self._records(group, members):
            changes.records.append(record)
            new.apply(record.key, record.value)
        self._end(changes, group)
        log.info("group %s is now a consumer group", group.group_id)
        return new

    def _members(self, group: ClassicGroup) -> list[ConsumerMember]:
        if not self._settings.allows_upgrade:
            raise _refused(group, "online upgrade is disabled")
        if group.protocol_type != embedded.CONSUMER:
            raise _refused(group, "the group does not use the consumer embedded protocol")
        if len(group.members) > self._settings.max_size:
            raise _refused(group, "the group size exceeds the consumer group maximum size")
        try:
            return [self._member(group, member) for member in group.members.values()]
        except ProtocolError:
            raise _refused(group, "the embedded consumer protocol is malformed") from None

    def _member(self, group: ClassicGroup, member: ClassicMember) -> ConsumerMember:
        """Convert a classic member, keeping its partitions. Raises ProtocolError if its metadata is malformed."""
        protocol = group.protocol_name or next(iter(member.protocols))
        subscription = embedded.subscription(member.metadata(protocol))
        assignment = embedded.assignment(member.assignment)
        if assignment.user_data:
            raise _refused(
                group,
                "an unsupported custom assignor is in use. Please refer to the documentation or switch to a default "
                "assignor before re-attempting the upgrade",
            )
        epoch, by_name = group.generation_id, self._topics.image.topics.by_name
        assigned: dict[bytes, dict[int, int]] = {}
        for topic in assignment.assigned_partitions:  # some clients name a topic once for each partition
            if topic.topic in by_name:
                assigned.setdefault(by_name[topic.topic].topic_id, {}).update(dict.fromkeys(topic.partitions, epoch))
        return ConsumerMember(
            member.member_id,
            epoch=epoch,
            previous_epoch=epoch,
            instance_id=member.group_instance_id,
            rack_id=subscription.rack_id or None,
            rebalance_timeout_ms=member.rebalance_timeout_ms,
            client_id=member.client_id,
            client_host=member.client_host,
            topics=frozenset(subscription.topics),
            assigned=assigned,
            classic=ClassicProtocol(member.session_timeout_ms, tuple(member.protocols.items())),
        )

    def _records(self, group: ClassicGroup, members: list[ConsumerMember]) -> Iterator[CoordinatorRecord]:
        group_id, epoch = group.group_id, group.generation_id
        topics = {name for member in members for name in member.topics}
        for member in members:
            yield records.member_record(group_id, member)
        yield records.group_record(group_id, epoch, self._topics.combined_hash(topics))
        for member in members:
            target = {topic_id: frozenset(partitions) for topic_id, partitions in member.assigned.items()}
            yield records.target_record(group_id, member.member_id, target)
        yield records.target_epoch_record(group_id, epoch, 0)
        for member in members:
            yield records.current_record(group_id, member)

    def _end(self, changes: Changes, group: ClassicGroup) -> None:
        """Stop the classic group's rebalance, tell waiting members to rejoin, and restart the sessions."""
        for phase in ("join", "sync"):
            changes.cancel_timer((phase, group.group_id), if_appended=True)
        for member in group.members.values():
            group.respond_to_join(member, join_error(errors.REBALANCE_IN_PROGRESS, member.member_id))
            member.respond_to_sync(errors.REBALANCE_IN_PROGRESS)
            timeout_ms = member.session_timeout_ms
            self._removal.set_session(changes, group.group_id, member.member_id, timeout_ms, if_appended=True)


def _refused(group: ClassicGroup, reason: str) -> KafkaError:
    message = f"Cannot upgrade classic group {group.group_id} to consumer group because {reason}."
    log.info("%s", message)
    return KafkaError(errors.GROUP_ID_NOT_FOUND, message)
