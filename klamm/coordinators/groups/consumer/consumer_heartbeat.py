"""ConsumerGroupHeartbeat, the single request with which members join, report their partitions, and leave.

A heartbeat updates the member, computes a new target assignment if the group needs one, and reconciles the member with
its target.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Sequence

from klamm.coordinators.groups.consumer import consumer_records as records
from klamm.coordinators.groups.consumer import heartbeat_checks as checks
from klamm.coordinators.groups.consumer.consumer_group import ConsumerGroup
from klamm.coordinators.groups.consumer.consumer_member import NOTHING, ConsumerMember, OwnedTopic
from klamm.coordinators.groups.consumer.member_removal import MemberRemoval
from klamm.coordinators.groups.consumer.pattern_refresh import PatternChange, PatternRefresh
from klamm.coordinators.groups.consumer.reconciliation import TargetAssignment, reconciled
from klamm.coordinators.groups.consumer.subscriptions import Subscriptions
from klamm.coordinators.groups.consumer.target_assignment import compute_targets
from klamm.coordinators.groups.group import Group, Groups
from klamm.coordinators.groups.group_events import TOPICS_CHANGED
from klamm.coordinators.groups.group_settings import ConsumerSettings, GroupConfigCache, GroupTimes
from klamm.coordinators.groups.group_topics import GroupTopics
from klamm.coordinators.groups.member_checks import (
    JOINS,
    LEAVES,
    STATIC_LEAVE,
    check_released,
    check_static,
)
from klamm.coordinators.runtime.changes import Changes
from klamm.coordinators.runtime.coordinator_record import Entry
from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from klamm.kproto.messages.consumer_group_heartbeat import (
    ConsumerGroupHeartbeatRequest,
    ConsumerGroupHeartbeatResponse,
    TopicPartitions,
)
from klamm.kproto.request import RequestContext
from klamm.kproto.uuids import uuid_text
from klamm.log.state_machine import Decision
from klamm.runtime.clock import Clock
from klamm.runtime.entropy import Entropy
from klamm.tuples import NamedTuple

log = logging.getLogger(__name__)

ReplaceClassic = Callable[[Changes, Group], ConsumerGroup]
"""A function that converts a group of another type to a consumer group.

It raises GROUP_ID_NOT_FOUND if that is not possible.
"""


def heartbeat_error(code: int, message: str | None = None) -> ConsumerGroupHeartbeatResponse:
    return ConsumerGroupHeartbeatResponse(
        error_code=code, error_message=message, member_epoch=0, heartbeat_interval_ms=0
    )


class ConsumerDependencies(NamedTuple):
    """The per-shard dependencies of the consumer group commands."""

    groups: Groups
    topics: GroupTopics
    settings: ConsumerSettings
    times: GroupConfigCache
    removal: MemberRemoval
    patterns: PatternRefresh
    clock: Clock
    entropy: Entropy


class ConsumerHeartbeat:
    """Handles ConsumerGroupHeartbeat for one shard."""

    def __init__(self, parts: ConsumerDependencies, replace_classic: ReplaceClassic) -> None:
        self._parts, self._replace_classic = parts, replace_classic

    def heartbeat(
        self, context: RequestContext, request: ConsumerGroupHeartbeatRequest, pattern_error: KafkaError | None = None
    ) -> Decision[ConsumerGroupHeartbeatResponse, Entry]:
        """Handle a heartbeat.

        `pattern_error` is the error to report if the request's regex is invalid. As in Kafka, it is reported only after
        the member has passed its own checks.
        """
        changes = Changes()
        try:
            if request.member_epoch in (LEAVES, STATIC_LEAVE):
                return changes.decide(self._leave(changes, request))
            return changes.decide(self._beat(changes, context, request, pattern_error))
        except KafkaError as error:
            return Decision(heartbeat_error(error.code, error.message))

    def start_sessions(self, changes: Changes, group: ConsumerGroup) -> None:
        """Start the timers of a loaded group. Each member gets one session timeout to send a heartbeat."""
        parts, group_id = self._parts, group.group_id
        timeout_ms = parts.times.of(parts.topics.image, group_id).session_timeout_ms
        for member in group.members.values():
            parts.removal.set_session(changes, group_id, member.member_id, timeout_ms)
            parts.removal.set_rebalance_deadline(changes, group_id, member)
        for member_id in sorted(group.superseded_members()):
            parts.removal.set_session(changes, group_id, member_id, 0)

    # Leaving

    def _leave(self, changes: Changes, request: ConsumerGroupHeartbeatRequest) -> ConsumerGroupHeartbeatResponse:
        group = _existing(self._parts.groups, request.group_id, f"Group {request.group_id} not found.")
        if request.instance_id is None:
            member = group.member(request.member_id)
        else:
            known = group.static_member(request.instance_id)
            member = check_static(known, request.member_id, request.instance_id)
            if request.member_epoch == STATIC_LEAVE:
                # The next member with this instance id inherits the partitions if it joins before the session expires.
                left = member._replace(
                    epoch=STATIC_LEAVE,
                    revoking=NOTHING,
                    assigned={topic_id: dict.fromkeys(parts, 0) for topic_id, parts in member.assigned.items()},
                )
                changes.records.append(records.current_record(group.group_id, left))
                return _left(request)
        log.info("member %s has left group %s", member.member_id, group.group_id)
        self._parts.removal.events.add(
            group.group_id, "leave", "", member_id=member.member_id, client_id=member.client_id
        )
        self._parts.removal.remove(changes, group, [member])
        return _left(request)

    # Joining and staying

    def _beat(
        self,
        changes: Changes,
        context: RequestContext,
        request: ConsumerGroupHeartbeatRequest,
        pattern_error: KafkaError | None,
    ) -> ConsumerGroupHeartbeatResponse:
        parts = self._parts
        group = self._group(changes, request)
        checks.check_size(group, request.member_id, request.instance_id, parts.settings.max_size)
        member_id = request.member_id or uuid_text(parts.entropy.uuid())
        member = self._member(changes, group, member_id, request)
        updated = _updated(member, context, request)
        if pattern_error is not None and updated.pattern not in group.subscriptions.patterns:
            raise KafkaError(pattern_error.code, pattern_error.message)  # a copy, or its traceback would hold it
        if request.member_epoch == JOINS:
            text = "" if request.instance_id is None else f"as {request.instance_id}"
            parts.removal.events.add(
                group.group_id, "join", text, member_id=member_id, client_id=updated.client_id, epoch=group.epoch
            )
        times = parts.times.of(parts.topics.image, group.group_id)
        if updated == member and _is_up_to_date(group, member, parts.topics):
            reconciled_member = member
        else:
            if updated != member:
                changes.records.append(records.member_record(group.group_id, updated))
            pattern_change = parts.patterns.change(changes, group, member, updated)
            has_new_topics = updated.topics != member.topics
            update = MemberUpdate(
                member,
                updated,
                needs_target=has_new_topics or pattern_change is PatternChange.RESOLVED,
                has_new_topics=has_new_topics or pattern_change is not PatternChange.NONE,
                owned=request.topic_partitions,
            )
            reconciled_member = advance(parts, changes, group, update, times)
        parts.patterns.refresh(changes, context, group, member, updated)
        parts.removal.set_session(changes, group.group_id, member_id, times.session_timeout_ms)
        return _response(request, member, reconciled_member, times.heartbeat_interval_ms)

    def _group(self, changes: Changes, request: ConsumerGroupHeartbeatRequest) -> ConsumerGroup:
        group = self._parts.groups.get(request.group_id)
        if isinstance(group, ConsumerGroup):
            return group
        if request.member_epoch != JOINS:
            return _existing(self._parts.groups, request.group_id, f"Consumer group {request.group_id} not found.")
        return ConsumerGroup(request.group_id) if group is None else self._replace_classic(changes, group)

    def _member(
        self, changes: Changes, group: ConsumerGroup, member_id: str, request: ConsumerGroupHeartbeatRequest
    ) -> ConsumerMember:
        """Return the member's state before this request, or a new member if it is joining."""
        is_joining, instance_id = request.member_epoch == JOINS, request.instance_id
        if instance_id is None:
            if is_joining and member_id not in group.members:
                log.info("member %s joins group %s", member_id, group.group_id)
                return ConsumerMember(member_id)
            member = group.member(member_id)
            checks.check_epoch(member, request)
            return member
        known = group.static_member(instance_id)
        if not is_joining:
            member = check_static(known, member_id, instance_id)
            checks.check_epoch(member, request)
            return member
        log.info("static member %s joins group %s as %s", instance_id, group.group_id, member_id)
        if known is None:
            return group.members.get(member_id) or ConsumerMember(member_id)
        if known.classic is None:
            check_released(known, member_id, instance_id)
        return replace_member(changes, group, known, member_id)


class MemberUpdate(NamedTuple):
    """A member before and after a request."""

    before: ConsumerMember
    after: ConsumerMember
    needs_target: bool
    """Whether the change requires a new target assignment."""
    has_new_topics: bool
    owned: Sequence[OwnedTopic] | None
    """The partitions that the member reports as owned."""


def replace_member(changes: Changes, group: ConsumerGroup, known: ConsumerMember, member_id: str) -> ConsumerMember:
    """Move a static member's subscription and assignment to the new member id that it has rejoined with."""
    member = known._replace(member_id=member_id, epoch=0, previous_epoch=0)
    changes.records += records.member_tombstones(group.group_id, known.member_id)
    changes.records.append(records.member_record(group.group_id, member))
    changes.records.append(records.target_record(group.group_id, member_id, group.targets.get(known.member_id, {})))
    changes.records.append(records.current_record(group.group_id, member))
    return member


def advance(
    parts: ConsumerDependencies, changes: Changes, group: ConsumerGroup, update: MemberUpdate, times: GroupTimes
) -> ConsumerMember:
    """Bump the group epoch and compute new targets if needed, then reconcile the member and return its new state."""
    before, after, topics = update.before, update.after, parts.topics
    subscriptions, epoch = group.subscriptions, group.epoch
    default = parts.settings.assignors[0]
    if before != after:
        subscriptions = _with_member(group, update)
    assignor = subscriptions.preferred_assignor(default)
    needs_epoch = update.needs_target or assignor != group.subscriptions.preferred_assignor(default)
    if needs_epoch or group.has_unchecked_topics(topics.image.topics):
        metadata_hash = topics.combined_hash(subscriptions.topics)
        if needs_epoch or metadata_hash != group.metadata_hash:
            epoch += 1
            changes.records.append(records.group_record(group.group_id, epoch, metadata_hash))
            parts.removal.events.new_epoch(group, _reason(update) if needs_epoch else TOPICS_CHANGED)
        group.checked_topics(topics.image.topics, epoch)
        if group.has_old_topics:
            changes.records.append(records.old_topics_tombstone(group.group_id))
    target = TargetAssignment(group.target_epoch, group.target_of(after))
    now_ms = parts.clock.time_ms()
    if group.may_assign(epoch, now_ms, times):
        targets = compute_targets(group, after, subscriptions, assignor, topics)
        for member_id, assignment in targets.changed.items():
            changes.records.append(records.target_record(group.group_id, member_id, assignment))
        changes.records.append(records.target_epoch_record(group.group_id, epoch, now_ms))
        target = TargetAssignment(epoch, targets.own)
    if not update.has_new_topics and after.is_reconciled_to(target.epoch):
        return after
    topic_ids = topics.ids(group.subscriptions.topics_of(after)).keys()
    moved = reconciled(after, target, topic_ids, update.owned, group.is_taken, update.has_new_topics)
    if moved != after:
        changes.records.append(records.current_record(group.group_id, moved))
        has_other_partitions = moved.assigned != after.assigned or moved.revoking != after.revoking
        parts.removal.events.moved(group, moved, "assign" if has_other_partitions else "progress")
        if moved.classic is None:
            parts.removal.set_rebalance_deadline(changes, group.group_id, moved)
    return moved


def _is_up_to_date(group: ConsumerGroup, member: ConsumerMember, topics: GroupTopics) -> bool:
    """Return whether the group and an unchanged member are both up to date, so that `advance` can be skipped."""
    return (
        group.epoch == group.target_epoch
        and member.is_reconciled_to(group.epoch)
        and not group.has_unchecked_topics(topics.image.topics)
    )


def _reason(update: MemberUpdate) -> str:
    """Describe why the group needs a new assignment, for the rebalance event."""
    before, after = update.before, update.after
    if not before.topics and not before.pattern:
        return f"new member {after.member_id}"
    change = "subscribes to other topics" if update.has_new_topics else "prefers another assignor"
    return f"member {after.member_id} {change}"


def _with_member(group: ConsumerGroup, update: MemberUpdate) -> Subscriptions:
    """Return a copy of the group's subscriptions with the member's update applied."""
    before, after = update.before, update.after
    subscriptions = Subscriptions(group.subscriptions)
    replaced = group.static_member(after.instance_id)
    known = group.members.get(before.member_id, replaced)
    subscriptions.replace(known, after)
    if known is not None and known.pattern and known.pattern not in subscriptions.patterns:
        subscriptions.resolve(known.pattern, None)
    return subscriptions


def _existing(groups: Groups, group_id: str, message: str) -> ConsumerGroup:
    group = groups.get(group_id)
    if isinstance(group, ConsumerGroup):
        return group
    raise KafkaError(
        errors.GROUP_ID_NOT_FOUND, message if group is None else f"Group {group_id} is not a consumer group."
    )


def _updated(member: ConsumerMember, context: RequestContext, request: ConsumerGroupHeartbeatRequest) -> ConsumerMember:
    """Return the member updated with the request's fields. A field that is null or -1 is unchanged."""
    names, pattern, timeout_ms = (
        request.subscribed_topic_names,
        request.subscribed_topic_regex,
        request.rebalance_timeout_ms,
    )
    if (
        (names, pattern, request.rack_id, request.server_assignor, timeout_ms) == (None, None, None, None, -1)
        and member.classic is None
        and request.instance_id in (None, member.instance_id)
        and (context.client_id, f"/{context.client_host}") == (member.client_id, member.client_host)
    ):
        return member  # most heartbeats
    return member._replace(
        instance_id=member.instance_id if request.instance_id is None else request.instance_id,
        rack_id=member.rack_id if request.rack_id is None else request.rack_id,
        rebalance_timeout_ms=member.rebalance_timeout_ms if timeout_ms == -1 else timeout_ms,
        assignor=member.assignor if request.server_assignor is None else request.server_assignor,
        topics=member.topics if names is None else frozenset(names),
        pattern=member.pattern if pattern is None else pattern,
        client_id=context.client_id or "",
        client_host=f"/{context.client_host}",  # as Java formats addresses
        classic=None,
    )


def _left(request: ConsumerGroupHeartbeatRequest) -> ConsumerGroupHeartbeatResponse:
    return ConsumerGroupHeartbeatResponse(
        error_code=errors.NONE,
        member_id=request.member_id,
        member_epoch=request.member_epoch,
        heartbeat_interval_ms=0,
    )


def _response(
    request: ConsumerGroupHeartbeatRequest, before: ConsumerMember, member: ConsumerMember, interval_ms: int
) -> ConsumerGroupHeartbeatResponse:
    """Build the heartbeat response.

    The response includes the assignment only in these cases:

    - The assignment has changed.
    - The member is joining.
    - The request has all fields set. Clients send such a request after an error.
    """
    is_full = (
        request.rebalance_timeout_ms != -1
        and (request.subscribed_topic_names is not None or request.subscribed_topic_regex is not None)
        and request.topic_partitions is not None
    )
    assignment = None
    if is_full or request.member_epoch == JOINS or member.assigned != before.assigned:
        assignment = ConsumerGroupHeartbeatResponse.Assignment(
            topic_partitions=[
                TopicPartitions(topic_id=topic_id, partitions=sorted(partitions))
                for topic_id, partitions in member.assigned.items()
            ]
        )
    return ConsumerGroupHeartbeatResponse(
        error_code=errors.NONE,
        member_id=member.member_id,
        member_epoch=member.epoch,
        heartbeat_interval_ms=interval_ms,
        assignment=assignment,
    )
