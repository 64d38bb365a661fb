"""Serves JoinGroup, SyncGroup, Heartbeat and LeaveGroup for classic members of consumer groups.

The coordinator assigns partitions to classic members just as it does to the other members, so JoinGroup responses name
no leader. Heartbeat responses ask a member to rejoin when it must revoke partitions or can take new ones. The member
epoch serves as the generation id.
"""

from __future__ import annotations

from klamm.coordinators.groups.classic.classic_group import join_error
from klamm.coordinators.groups.classic.classic_join import protocols_of
from klamm.coordinators.groups.classic.member_requests import sync_error
from klamm.coordinators.groups.consumer import embedded_protocol as embedded
from klamm.coordinators.groups.consumer import heartbeat_checks as checks
from klamm.coordinators.groups.consumer.consumer_group import ConsumerGroup
from klamm.coordinators.groups.consumer.consumer_heartbeat import (
    ConsumerDependencies,
    MemberUpdate,
    advance,
    replace_member,
)
from klamm.coordinators.groups.consumer.consumer_member import ClassicProtocol, ConsumerMember, MemberState
from klamm.coordinators.groups.consumer.consumer_records import member_record
from klamm.coordinators.groups.consumer.downgrade import Downgrade
from klamm.coordinators.groups.consumer.pattern_refresh import PatternChange
from klamm.coordinators.groups.member_checks import check_static
from klamm.coordinators.runtime.changes import Changes
from klamm.coordinators.runtime.coordinator_record import Entry
from klamm.kproto import errors
from klamm.kproto.errors import KafkaError, ProtocolError
from klamm.kproto.messages.heartbeat import HeartbeatRequest, HeartbeatResponse
from klamm.kproto.messages.join_group import JoinGroupRequest, JoinGroupResponse
from klamm.kproto.messages.leave_group import LeaveGroupRequest, LeaveGroupResponse
from klamm.kproto.messages.sync_group import SyncGroupRequest, SyncGroupResponse
from klamm.kproto.request import RequestContext
from klamm.kproto.uuids import uuid_text
from klamm.log.state_machine import Decision

_MEMBER_ID_REQUIRED_SINCE = 4  # JoinGroup (KIP-394)


class ClassicMembers:
    """Handles classic-protocol requests to the consumer groups of one shard."""

    def __init__(self, parts: ConsumerDependencies, downgrade: Downgrade) -> None:
        self._parts, self._downgrade = parts, downgrade

    # JoinGroup

    def join(
        self, context: RequestContext, group: ConsumerGroup, request: JoinGroupRequest
    ) -> Decision[JoinGroupResponse, Entry]:
        changes = Changes()
        member_id = request.member_id or uuid_text(self._parts.entropy.uuid())
        try:
            self._check_join(group, request)
            is_dynamic = request.group_instance_id is None
            if not request.member_id and is_dynamic and context.api_version >= _MEMBER_ID_REQUIRED_SINCE:
                return Decision(join_error(errors.MEMBER_ID_REQUIRED, member_id))
            member = self._join(changes, context, group, request, member_id)
        except KafkaError as error:
            return Decision(join_error(error.code, ""))
        except ProtocolError:
            return Decision(join_error(errors.INCONSISTENT_GROUP_PROTOCOL, ""))
        assert member.classic is not None
        return changes.decide(
            JoinGroupResponse(
                error_code=errors.NONE,
                generation_id=member.epoch,
                protocol_type=embedded.CONSUMER,
                protocol_name=member.classic.preferred_name,
                leader="",
                member_id=member_id,
                members=[],
            )
        )

    def _check_join(self, group: ConsumerGroup, request: JoinGroupRequest) -> None:
        settings = self._parts.settings
        if not settings.allows_upgrade and not settings.allows_downgrade:
            raise KafkaError(errors.INCONSISTENT_GROUP_PROTOCOL)
        checks.check_size(group, request.member_id, request.group_instance_id, settings.max_size)
        names = {protocol.name for protocol in request.protocols}
        for member in group.members.values():
            if member.classic is not None:
                names &= {name for name, _ in member.classic.protocols}
        if request.protocol_type != embedded.CONSUMER or not names:
            raise KafkaError(errors.INCONSISTENT_GROUP_PROTOCOL)

    def _join(
        self,
        changes: Changes,
        context: RequestContext,
        group: ConsumerGroup,
        request: JoinGroupRequest,
        member_id: str,
    ) -> ConsumerMember:
        parts, instance_id = self._parts, request.group_instance_id
        replaced = group.static_member(instance_id)
        if instance_id is None or (replaced is None and not request.member_id):
            member = group.members.get(member_id) or ConsumerMember(member_id)
        elif request.member_id or replaced is None:
            member = check_static(replaced, member_id, instance_id)
        else:
            member = replace_member(changes, group, replaced, member_id)
        protocols = tuple(protocols_of(request).items())
        _, preferred_metadata = protocols[0]
        subscription = embedded.subscription(preferred_metadata)
        updated = member._replace(
            instance_id=instance_id or member.instance_id,
            rack_id=subscription.rack_id or member.rack_id,
            rebalance_timeout_ms=request.rebalance_timeout_ms,
            topics=frozenset(subscription.topics),
            pattern="",
            client_id=context.client_id or "",
            client_host=f"/{context.client_host}",
            classic=ClassicProtocol(request.session_timeout_ms, protocols),
        )
        if member_id not in group.members:
            parts.removal.events.add(group.group_id, "join", "", member_id=member_id, client_id=updated.client_id)
        if updated != member:
            changes.records.append(member_record(group.group_id, updated))
        pattern_change = parts.patterns.change(changes, group, member, updated)
        has_new_topics = updated.topics != member.topics or pattern_change is not PatternChange.NONE
        owned = embedded.owned_partitions(subscription, parts.topics.image.topics)
        update = MemberUpdate(member, updated, has_new_topics, has_new_topics, owned)
        group.forget_join(member_id)
        changes.cancel_timer(("classic join", group.group_id, member_id))
        times = parts.times.of(parts.topics.image, group.group_id)
        if replaced is not None and replaced.classic is None and self._downgrade.is_due(group, [replaced], joining=1):
            needs_rebalance = has_new_topics or group.target_epoch < group.epoch
            joined = updated if needs_rebalance else advance(parts, changes, group, update, times)
            self._downgrade.convert(changes, group, [replaced], joined, needs_rebalance)
            return joined
        joined = advance(parts, changes, group, update, times)
        parts.removal.set_session(changes, group.group_id, member_id, request.session_timeout_ms)
        parts.removal.set_deadline(
            changes,
            "classic sync",
            group.group_id,
            member_id,
            request.rebalance_timeout_ms,
            "the member failed to sync within timeout",
        )
        return joined

    # SyncGroup and Heartbeat

    def sync(self, group: ConsumerGroup, request: SyncGroupRequest) -> Decision[SyncGroupResponse, Entry]:
        changes = Changes()
        try:
            member, classic = self._member(group, request)
        except KafkaError as error:
            return changes.decide(sync_error(error.code))
        protocol = classic.preferred_name
        if request.protocol_type not in (None, embedded.CONSUMER) or request.protocol_name not in (None, protocol):
            return changes.decide(sync_error(errors.INCONSISTENT_GROUP_PROTOCOL))
        if group.target_epoch > member.epoch and member.state != MemberState.UNREVOKED:
            self._expect_join(changes, group, member)
            return changes.decide(sync_error(errors.REBALANCE_IN_PROGRESS))
        changes.cancel_timer(("classic sync", group.group_id, member.member_id))
        self._parts.removal.set_session(changes, group.group_id, member.member_id, classic.session_timeout_ms)
        topics = self._parts.topics.image.topics
        return changes.decide(
            SyncGroupResponse(
                error_code=errors.NONE,
                protocol_type=request.protocol_type,
                protocol_name=request.protocol_name,
                assignment=embedded.assignment_data(member.assigned, classic, protocol, topics),
            )
        )

    def heartbeat(self, group: ConsumerGroup, request: HeartbeatRequest) -> Decision[HeartbeatResponse, Entry]:
        changes = Changes()
        try:
            member, classic = self._member(group, request)
        except KafkaError as error:
            return changes.decide(HeartbeatResponse(error_code=error.code))
        self._parts.removal.set_session(changes, group.group_id, member.member_id, classic.session_timeout_ms)
        if (
            member.epoch < group.target_epoch
            or member.state == MemberState.UNREVOKED
            or (member.state == MemberState.UNRELEASED and not _waits(group, member))
        ):
            self._expect_join(changes, group, member)
            return changes.decide(HeartbeatResponse(error_code=errors.REBALANCE_IN_PROGRESS))
        return changes.decide(HeartbeatResponse(error_code=errors.NONE))

    def _member(
        self, group: ConsumerGroup, request: SyncGroupRequest | HeartbeatRequest
    ) -> tuple[ConsumerMember, ClassicProtocol]:
        """Return the member that sent the request, and that member's `ClassicProtocol`.

        Raises KafkaError if the member id or the epoch in the request is wrong.
        """
        if request.group_instance_id is None:
            member = group.member(request.member_id)
        else:
            known = group.static_member(request.group_instance_id)
            member = check_static(known, request.member_id, request.group_instance_id)
        if member.classic is None:
            raise KafkaError(errors.UNKNOWN_MEMBER_ID)
        if member.epoch != request.generation_id:
            raise KafkaError(errors.ILLEGAL_GENERATION)
        return member, member.classic

    def _expect_join(self, changes: Changes, group: ConsumerGroup, member: ConsumerMember) -> None:
        """Require the member to rejoin within its rebalance timeout. Later heartbeats do not extend the deadline."""
        if member.member_id not in group.must_join:
            group.expect_join(member.member_id)
            key = group.group_id, member.member_id
            reason = "the classic member failed to join within the rebalance timeout"
            self._parts.removal.set_deadline(changes, "classic join", *key, member.rebalance_timeout_ms, reason)

    # LeaveGroup

    def leave(self, group: ConsumerGroup, request: LeaveGroupRequest) -> Decision[LeaveGroupResponse, Entry]:
        changes = Changes()
        left: dict[str, ConsumerMember] = {}
        results = []
        for identity in request.members:
            code = errors.NONE
            try:
                if identity.group_instance_id is None:
                    member = group.member(identity.member_id)
                else:
                    known = group.static_member(identity.group_instance_id)
                    member_id = identity.member_id or ("" if known is None else known.member_id)
                    member = check_static(known, member_id, identity.group_instance_id)
                left[member.member_id] = member
            except KafkaError as error:
                code = error.code
            results.append(
                LeaveGroupResponse.MemberResponse(
                    member_id=identity.member_id, group_instance_id=identity.group_instance_id, error_code=code
                )
            )
        for member_id, member in left.items():
            self._parts.removal.events.add(group.group_id, "leave", "", member_id=member_id, client_id=member.client_id)
        self._parts.removal.remove(changes, group, list(left.values()))
        return changes.decide(LeaveGroupResponse(error_code=errors.NONE, members=results))


def _waits(group: ConsumerGroup, member: ConsumerMember) -> bool:
    """Return whether another member still owns a partition in this member's target assignment."""
    return any(
        partition not in member.assigned.get(topic_id, ()) and group.is_taken(topic_id, partition)
        for topic_id, partitions in group.targets.get(member.member_id, {}).items()
        for partition in partitions
    )
