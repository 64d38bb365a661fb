"""ShareGroupHeartbeat, the single request with which members join, stay in and leave a share group.

A heartbeat updates the member and computes a new target assignment if the group needs one. The member gets its target
immediately: partitions are shared, so nobody has to revoke them first.
"""

from __future__ import annotations

import logging

from klamm.coordinators.groups.assignors.group_spec import Assignment, MemberSpec
from klamm.coordinators.groups.assignors.java_order import member_order, name_order
from klamm.coordinators.groups.assignors.simple_assignor import assign_shares
from klamm.coordinators.groups.epoch_group import MemberTimeouts
from klamm.coordinators.groups.group import Groups
from klamm.coordinators.groups.group_events import TOPICS_CHANGED, GroupEvents
from klamm.coordinators.groups.group_settings import GroupConfigCache, GroupTimes, ShareGroupSettings
from klamm.coordinators.groups.group_topics import GroupTopics
from klamm.coordinators.groups.member_checks import JOINS, LEAVES, check_epoch, require
from klamm.coordinators.groups.share import share_records as records
from klamm.coordinators.groups.share.share_group import ShareGroup
from klamm.coordinators.groups.share.share_member import NOTHING, ShareMember
from klamm.coordinators.groups.share.share_offsets import Offsets
from klamm.coordinators.groups.share.share_partitions import ByTopic, joined, uninitialized
from klamm.coordinators.runtime.changes import Changes
from klamm.coordinators.runtime.coordinator_record import Entry
from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from klamm.kproto.messages.share_group_heartbeat import (
    ShareGroupHeartbeatRequest,
    ShareGroupHeartbeatResponse,
    TopicPartitions,
)
from klamm.kproto.request import RequestContext
from klamm.log.state_machine import Decision
from klamm.runtime.clock import Clock
from klamm.tuples import NamedTuple

log = logging.getLogger(__name__)


class HeartbeatResult(NamedTuple):
    """The result of a share group heartbeat.

    `uninitialized` holds the start offsets of the partitions that the share coordinator must be asked to initialize.
    `state_epoch` is the state epoch to send in that initialization request. It equals the group epoch.
    """

    response: ShareGroupHeartbeatResponse
    uninitialized: Offsets | None = None
    state_epoch: int = 0


def heartbeat_error(code: int, message: str | None = None) -> HeartbeatResult:
    return HeartbeatResult(
        ShareGroupHeartbeatResponse(error_code=code, error_message=message, member_epoch=0, heartbeat_interval_ms=0)
    )


def check_request(request: ShareGroupHeartbeatRequest) -> None:
    """Run the checks that do not need the group's state. Raises INVALID_REQUEST if one fails."""
    require(request.member_id.strip(), "MemberId can't be empty.")
    require(request.group_id.strip(), "GroupId can't be empty.")
    require(request.rack_id is None or request.rack_id.strip(), "RackId can't be empty.")
    if request.member_epoch == JOINS:
        require(request.subscribed_topic_names, "SubscribedTopicNames must be set in first request.")
    require(request.member_epoch >= LEAVES, "MemberEpoch is invalid.")


class ShareHeartbeat:
    """Handles ShareGroupHeartbeat for one shard."""

    def __init__(
        self,
        groups: Groups,
        topics: GroupTopics,
        settings: ShareGroupSettings,
        times: GroupConfigCache,
        clock: Clock,
        events: GroupEvents,
    ) -> None:
        self._groups, self._topics, self._settings = groups, topics, settings
        self._times, self._clock, self._events = times, clock, events
        self.sessions = MemberTimeouts(ShareGroup, groups, events, self._remove)
        self._requested_ms: dict[str, dict[bytes, int]] = {}
        """Group id -> topic id -> when initialization was last requested from the share coordinator."""

    def heartbeat(
        self, context: RequestContext, request: ShareGroupHeartbeatRequest
    ) -> Decision[HeartbeatResult, Entry]:
        changes = Changes()
        try:
            beat = self._leave if request.member_epoch == LEAVES else self._beat
            return changes.decide(beat(changes, context, request))
        except KafkaError as error:
            return Decision(heartbeat_error(error.code, error.message))

    def start_sessions(self, changes: Changes, group: ShareGroup) -> None:
        """Start the sessions of a loaded group. Each member gets one session timeout to send a heartbeat."""
        timeout_ms = self._times_of(group.group_id).session_timeout_ms
        for member_id in group.members:
            self.sessions.set_session(changes, group.group_id, member_id, timeout_ms)

    def _times_of(self, group_id: str) -> GroupTimes:
        return self._times.of(self._topics.image, group_id, "share")

    # Leaving

    def _leave(self, changes: Changes, context: RequestContext, request: ShareGroupHeartbeatRequest) -> HeartbeatResult:
        group = ShareGroup.named(self._groups, request.group_id)
        member = group.member(request.member_id)
        log.info("member %s has left group %s", request.member_id, group.group_id)
        self._events.add(group.group_id, "leave", "", member_id=request.member_id, client_id=context.client_id or "")
        self._remove(changes, group, member)
        return HeartbeatResult(
            ShareGroupHeartbeatResponse(
                error_code=errors.NONE,
                member_id=request.member_id,
                member_epoch=request.member_epoch,
                heartbeat_interval_ms=0,
            )
        )

    def _remove(self, changes: Changes, group: ShareGroup, member: ShareMember) -> None:
        group_id, epoch = group.group_id, group.epoch + 1
        self._events.shrinks(group)
        changes.records += records.member_tombstones(group_id, member.member_id)
        metadata_hash = self._topics.combined_hash(group.counts_with(member, None))
        changes.records.append(records.group_record(group_id, epoch, metadata_hash))
        if len(group.members) == 1:
            self._requested_ms.pop(group_id, None)
            # The next member need not wait for the assignment interval.
            changes.records.append(records.target_epoch_record(group_id, epoch, 0))
        self.sessions.cancel(changes, group_id, member.member_id)

    # Joining and staying

    def _beat(self, changes: Changes, context: RequestContext, request: ShareGroupHeartbeatRequest) -> HeartbeatResult:
        group, member_id = self._group(request), request.member_id
        member = self._member(group, request)
        names = request.subscribed_topic_names
        updated = member._replace(
            rack_id=member.rack_id if request.rack_id is None else request.rack_id,
            topics=member.topics if names is None else frozenset(names),
            client_id=context.client_id or "",
            client_host=f"/{context.client_host}",  # as Java formats addresses
        )
        if updated != member or member_id not in group.members:
            changes.records.append(records.member_record(group.group_id, updated))
        times = self._times_of(group.group_id)
        epoch = self._update_epoch(changes, group, member, updated)
        placed = self._place(changes, group, updated, epoch, times)
        self.sessions.set_session(changes, group.group_id, member_id, times.session_timeout_ms)
        response = ShareGroupHeartbeatResponse(
            error_code=errors.NONE,
            member_id=member_id,
            member_epoch=placed.epoch,
            heartbeat_interval_ms=times.heartbeat_interval_ms,
        )
        if request.member_epoch == JOINS or names is not None or placed.assigned != member.assigned:
            response.assignment = ShareGroupHeartbeatResponse.Assignment(
                topic_partitions=[
                    TopicPartitions(topic_id=topic_id, partitions=sorted(partitions))
                    for topic_id, partitions in placed.assigned.items()
                ]
            )
        return HeartbeatResult(response, self._begin_initializing(changes, group, member, updated), epoch)

    def _group(self, request: ShareGroupHeartbeatRequest) -> ShareGroup:
        group_id, size_max = request.group_id, self._settings.max_size
        known = self._groups.get(group_id)
        if known is None and request.member_epoch != JOINS:
            raise KafkaError(errors.GROUP_ID_NOT_FOUND, f"Share group {group_id} not found.")
        group = ShareGroup(group_id) if known is None else ShareGroup.named(self._groups, group_id)
        if request.member_id not in group.members and len(group.members) >= size_max:
            message = f"The share group has reached its maximum capacity of {size_max} members."
            raise KafkaError(errors.GROUP_MAX_SIZE_REACHED, message)
        return group

    def _member(self, group: ShareGroup, request: ShareGroupHeartbeatRequest) -> ShareMember:
        """Return the member's state before this request, or a new member if it is joining."""
        if request.member_epoch == JOINS and request.member_id not in group.members:
            log.info("member %s joins group %s", request.member_id, group.group_id)
            self._events.add(group.group_id, "join", "", member_id=request.member_id, epoch=group.epoch)
            return ShareMember(request.member_id)
        member = group.member(request.member_id)
        check_epoch("share", member, request.member_epoch, has_lost_response=True)
        return member

    def _update_epoch(self, changes: Changes, group: ShareGroup, before: ShareMember, after: ShareMember) -> int:
        """Bump the group epoch if a new target assignment is needed. Return the resulting epoch."""
        topics, epoch = self._topics, group.epoch
        is_due = before.topics != after.topics or (
            epoch <= group.target_epoch and group.has_unassigned(topics.image.topics)
        )
        if is_due or group.has_unchecked_topics(topics.image.topics):
            metadata_hash = topics.combined_hash(group.counts_with(before, after))
            if is_due or metadata_hash != group.metadata_hash:
                epoch += 1
                changes.records.append(records.group_record(group.group_id, epoch, metadata_hash))
                reason = "new partitions are ready to be shared" if is_due else TOPICS_CHANGED
                has_subscribed = before.topics != after.topics
                self._events.new_epoch(group, f"{after.member_id} has subscribed" if has_subscribed else reason)
            group.checked_topics(topics.image.topics, epoch)
        return epoch

    def _place(
        self, changes: Changes, group: ShareGroup, member: ShareMember, epoch: int, times: GroupTimes
    ) -> ShareMember:
        """Compute a new target assignment if one is due.

        Return the member, updated so that its assignment equals its target.
        """
        target_epoch, target, now_ms = group.target_epoch, group.targets.get(member.member_id), self._clock.time_ms()
        if group.may_assign(epoch, now_ms, times):
            target_epoch, targets = epoch, self._targets(group, member)
            for member_id, new in targets.items():
                if new != group.targets.get(member_id):
                    changes.records.append(records.target_record(group.group_id, member_id, new))
            target = targets[member.member_id]
            changes.records.append(records.target_epoch_record(group.group_id, epoch, now_ms))
        if target_epoch == member.epoch and epoch == group.epoch:
            return member
        # The target may be older than the subscription.
        topic_ids = self._topics.ids(member.topics)
        assigned = {topic_id: indexes for topic_id, indexes in (target or NOTHING).items() if topic_id in topic_ids}
        placed = member._replace(assigned=assigned)
        if target_epoch != member.epoch:
            placed = placed._replace(epoch=target_epoch, previous_epoch=member.epoch)
        if placed != member:
            changes.records.append(records.current_record(group.group_id, placed))
            self._events.moved(group, placed)
        return placed

    def _targets(self, group: ShareGroup, member: ShareMember) -> dict[str, Assignment]:
        """Run the assignor for the whole group, including the new or updated `member`."""
        members = {**group.members, member.member_id: member}
        added = () if member.member_id in group.members else (member.member_id,)
        topic_ids: dict[frozenset[str], dict[bytes, None]] = {}
        specs = {}
        for member_id in member_order(list(group.members), added):
            names = members[member_id].topics
            if names not in topic_ids:
                topic_ids[names] = self._topics.ids(name_order(names))
            specs[member_id] = MemberSpec(topic_ids[names].keys(), group.targets.get(member_id, NOTHING))
        by_id = self._topics.image.topics.by_id
        partitions = {
            topic_id: sorted(index for index in indexes if index in by_id[topic_id].partitions)
            for topic_id, indexes in group.partitions.initialized.items()
            if topic_id in by_id
        }
        return assign_shares(specs, partitions, is_homogeneous=len(topic_ids) == 1)

    def _begin_initializing(
        self, changes: Changes, group: ShareGroup, before: ShareMember, after: ShareMember
    ) -> Offsets:
        """Mark the subscribed partitions that have no share state as initializing, and return their start offsets.

        The share coordinator is asked to initialize these partitions once the record with the mark is committed. If a
        topic is new to the group, its start offsets are -1, which means that `share.auto.offset.reset` decides. If
        partitions were added to a known topic, they start at 0, because all their records are newer than the
        subscription (KAFKA-20742).
        """
        topics, group_id = self._topics.image.topics, group.group_id
        missing = uninitialized(topics, group.counts_with(before, after), self._known_partitions(group))
        if missing:
            now_ms = self._clock.time_ms()
            self._requested_ms.setdefault(group_id, {}).update(dict.fromkeys(missing, now_ms))
            partitions = group.partitions.begin_initializing(missing)
            changes.records.append(records.partitions_record(group_id, partitions, topics))
        initializing, initialized, _ = group.partitions
        return {
            topic_id: dict.fromkeys(sorted(indexes), 0 if topic_id in initialized or topic_id in initializing else -1)
            for topic_id, indexes in missing.items()
        }

    def _known_partitions(self, group: ShareGroup) -> ByTopic:
        """Return the partitions that need no initialization request now.

        These are the initialized partitions, and those whose last request is too recent to be retried.
        """
        partitions = group.partitions
        if not partitions.initializing:
            self._requested_ms.pop(group.group_id, None)
            return partitions.initialized
        since_ms = self._clock.time_ms() - self._settings.initialize_retry_interval_ms
        requested_ms = self._requested_ms.get(group.group_id, {})
        recent = {
            topic_id: indexes
            for topic_id, indexes in partitions.initializing.items()
            if requested_ms.get(topic_id, since_ms) > since_ms
        }
        return joined(partitions.initialized, recent)
