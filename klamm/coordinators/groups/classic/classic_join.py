"""JoinGroup: admits members to classic groups, assigns member ids, and starts rebalances.

The checks run in Kafka's order: group size, protocols, member identity.
"""

from __future__ import annotations

from collections.abc import Callable
from sys import intern
from typing import Final

from klamm.coordinators.groups.classic.classic_group import (
    COMPLETING_REBALANCE,
    EMPTY,
    PREPARING_REBALANCE,
    STABLE,
    ClassicGroup,
    join_error,
)
from klamm.coordinators.groups.classic.classic_member import ClassicMember, Protocols
from klamm.coordinators.groups.classic.classic_rebalance import ClassicRebalance, joined
from klamm.coordinators.groups.classic.classic_records import group_record
from klamm.coordinators.groups.group import Groups
from klamm.coordinators.groups.group_settings import GroupSettings
from klamm.coordinators.runtime.changes import Changes
from klamm.coordinators.runtime.coordinator_record import Entry
from klamm.kproto import errors
from klamm.kproto.messages.join_group import JoinGroupRequest, JoinGroupResponse
from klamm.kproto.request import RequestContext
from klamm.kproto.uuids import uuid_hex
from klamm.log.state_machine import Decision
from klamm.runtime.entropy import Entropy
from klamm.runtime.reply import Reply

JoinAnswer = JoinGroupResponse | Reply[JoinGroupResponse]
JoinDecision = Decision[JoinGroupResponse, Entry]

_MEMBER_ID_REQUIRED_SINCE: Final = 4  # KIP-394
_SKIP_ASSIGNMENT_SINCE: Final = 9  # KIP-814
_KAFKA_PYTHON_DELAY_MS: Final = 150
"""The minimum initial rebalance delay of a group whose first member is kafka-python.

It applies only if `klamm.lenient` is set.

The delay avoids a bug in kafka-python, which joins before it has its topics' metadata, and requests the metadata up to
100 ms later (`retry_backoff_ms`). If the client is elected leader before it has the metadata, it assigns nothing and
rejoins. If a poll times out during that second join, kafka-python 3.0 never reads a record. Kafka's default delay of 3
s hides this bug.
"""


def protocols_of(request: JoinGroupRequest) -> Protocols:
    """Return the request's protocols by name, in order of preference. Duplicate names are ignored."""
    protocols: dict[str, bytes] = {}
    for protocol in request.protocols:
        protocols.setdefault(intern(protocol.name), protocol.metadata)
    return protocols


class ClassicJoin:
    """Handles JoinGroup for the classic groups of one shard."""

    def __init__(self, groups: Groups, rebalance: ClassicRebalance, settings: GroupSettings, entropy: Entropy) -> None:
        self._groups, self._rebalance, self._settings, self._entropy = groups, rebalance, settings, entropy

    def join(self, context: RequestContext, request: JoinGroupRequest) -> JoinDecision:
        """Handle JoinGroup by adding the member to its group.

        If the group is new, the caller must have created it already.

        The response is a pending Reply while the group waits for its other members.
        """
        changes = Changes()
        group = self._groups.get(request.group_id)
        if not isinstance(group, ClassicGroup):
            return changes.decide(join_error(errors.UNKNOWN_MEMBER_ID, request.member_id))
        if len(group.members) >= self._settings.max_size and not self._has_room(group, request.member_id):
            group.remove(request.member_id)
            return changes.decide(join_error(errors.GROUP_MAX_SIZE_REACHED, ""))
        protocols = protocols_of(request)
        if not group.supports(request.protocol_type, protocols):
            return changes.decide(join_error(errors.INCONSISTENT_GROUP_PROTOCOL, request.member_id))
        if request.member_id:
            return changes.decide(self._join_again(changes, context, request, group, protocols))
        return changes.decide(self._join_new(changes, context, request, group, protocols))

    def _has_room(self, group: ClassicGroup, member_id: str) -> bool:
        """Return whether the member may join without exceeding group.max.size.

        During the join phase, only the members that have already rejoined count towards the limit.
        """
        member = group.members.get(member_id)
        if group.state is PREPARING_REBALANCE:
            has_joined = member is not None and member.join_reply is not None
            return has_joined or group.joining_count < self._settings.max_size
        if group.state in (COMPLETING_REBALANCE, STABLE):
            return member is not None or len(group.members) < self._settings.max_size
        return True

    def _join_new(
        self,
        changes: Changes,
        context: RequestContext,
        request: JoinGroupRequest,
        group: ClassicGroup,
        protocols: Protocols,
    ) -> JoinAnswer:
        instance_id = request.group_instance_id
        prefix = (context.client_id or "") if instance_id is None else instance_id
        member_id = f"{prefix}-{uuid_hex(self._entropy.uuid())}"
        if instance_id is not None:
            if instance_id in group.static_members:
                return self._replace_static(changes, context, request, group, member_id, protocols)
        elif context.api_version >= _MEMBER_ID_REQUIRED_SINCE:
            # The client must join again with this id. It maps to itself, so that `_join_again` can reuse the string.
            group.rebalance.pending_join[member_id] = member_id
            self._rebalance.expect(changes, group.group_id, member_id, request.session_timeout_ms)
            return join_error(errors.MEMBER_ID_REQUIRED, member_id)
        return self._add(changes, context, request, group, member_id, protocols)

    def _join_again(
        self,
        changes: Changes,
        context: RequestContext,
        request: JoinGroupRequest,
        group: ClassicGroup,
        protocols: Protocols,
    ) -> JoinAnswer:
        member_id = request.member_id
        if member_id in group.rebalance.pending_join:
            if request.group_instance_id is not None:
                # Only dynamic members get pending ids. Kafka fails an internal check here.
                return join_error(errors.UNKNOWN_SERVER_ERROR, "")
            stored_id = group.rebalance.pending_join[member_id]  # equal to `member_id`, but saves a copy of the string
            return self._add(changes, context, request, group, stored_id, protocols)
        if code := group.check_member(member_id, request.group_instance_id):
            return join_error(code, member_id)
        member = group.members[member_id]
        if group.state is EMPTY:
            return join_error(errors.UNKNOWN_MEMBER_ID, member_id)
        # An unchanged JoinGroup is a retry or comes from a follower, so it needs no rebalance. The leader of a stable
        # group is the exception: it rejoins to trigger a rebalance for reasons that its metadata does not show.
        if (
            group.state is COMPLETING_REBALANCE or (group.state is STABLE and group.leader_id != member_id)
        ) and member.has_protocols(protocols):
            return joined(group, member_id)
        joining = self._update(request, group, member, protocols)
        self._note(group, member, request, is_rejoin=True)
        if group.state is PREPARING_REBALANCE:
            self._rebalance.maybe_complete_join(changes, group)
        else:
            reason = f"member {member_id} joins during {group.state.value}{_reason(request)}"
            self._rebalance.prepare(changes, group, reason)
        return joining

    def _add(
        self,
        changes: Changes,
        context: RequestContext,
        request: JoinGroupRequest,
        group: ClassicGroup,
        member_id: str,
        protocols: Protocols,
    ) -> JoinAnswer:
        member = ClassicMember(
            member_id,
            request.group_instance_id,
            context.client_id or "",
            f"/{context.client_host}",  # as Java formats addresses; tools expect it
            _rebalance_timeout_ms(request),
            request.session_timeout_ms,
            request.protocol_type,
            protocols,
        )
        member.is_new = True
        if group.state is PREPARING_REBALANCE and group.previous_state is EMPTY:
            group.new_member_added = True
        joining = member.join_reply = Reply()
        group.add(member)
        self._note(group, member, request, is_rejoin=False)
        # The client cannot send heartbeats before it knows its member id, and may time out and join as another member.
        # Limit how long this member can stay.
        self._rebalance.expect(changes, group.group_id, member_id, self._settings.new_member_join_timeout_ms)
        instance = f", instance {request.group_instance_id}" if request.group_instance_id else ""
        self._rebalance.prepare_or_complete(
            changes,
            group,
            f"new member {member_id}{instance}{_reason(request)}",
            _KAFKA_PYTHON_DELAY_MS if context.long_poll and context.long_poll.library == "kafka-python" else 0,
        )
        return joining

    def _note(self, group: ClassicGroup, member: ClassicMember, request: JoinGroupRequest, *, is_rejoin: bool) -> None:
        self._rebalance.events.add(
            group.group_id,
            "join",
            request.reason or "",
            member_id=member.member_id,
            client_id=member.client_id,
            is_rejoin=is_rejoin,
        )

    def _update(
        self, request: JoinGroupRequest, group: ClassicGroup, member: ClassicMember, protocols: Protocols
    ) -> Reply[JoinGroupResponse]:
        group.update(member, protocols)
        member.rebalance_timeout_ms = _rebalance_timeout_ms(request)
        member.session_timeout_ms = request.session_timeout_ms
        return group.await_join(member)

    def _replace_static(
        self,
        changes: Changes,
        context: RequestContext,
        request: JoinGroupRequest,
        group: ClassicGroup,
        member_id: str,
        protocols: Protocols,
    ) -> JoinAnswer:
        """Replace a static member that has restarted and joins without a member id (KIP-345).

        If the group is stable and its protocol stays the same, the new id is persisted without a rebalance.
        """
        instance_id = request.group_instance_id
        assert instance_id is not None
        old_id = group.static_members[instance_id]
        leader_before = group.leader_id
        old = group.members[old_id]
        member = group.replace_static(instance_id, member_id)
        self._rebalance.keep_alive(changes, group, member)
        joining = self._update(request, group, member, protocols)
        reason = f"static member {instance_id} rejoined as {member_id}{_reason(request)}"
        if group.state is COMPLETING_REBALANCE:
            # The leader may already have computed an assignment for the old member id.
            self._rebalance.prepare(changes, group, reason)
        elif group.state is not STABLE:
            self._rebalance.maybe_complete_join(changes, group)
        elif group.select_protocol() != group.protocol_name:
            self._rebalance.prepare_or_complete(changes, group, f"{reason}; the protocol changes")
        else:
            changes.records.append(group_record(group, {m.member_id: m.assignment for m in group.members.values()}))
            changes.settled = self._static_settled(context.api_version, group, old, member, leader_before, joining)
        return joining

    def _static_settled(
        self,
        api_version: int,
        group: ClassicGroup,
        old: ClassicMember,
        new: ClassicMember,
        leader_before: str | None,
        joining: Reply[JoinGroupResponse],
    ) -> Callable[[int], Decision[None, Entry] | None]:
        """Return the callback that responds once the static member's new id is committed or the write fails."""

        def settled(code: int) -> Decision[None, Entry] | None:
            if code:
                changes = Changes()
                group.respond_to_join(new, None)
                group.restore_static(old)
                self._rebalance.keep_alive(changes, group, old)
                joining.resolve(join_error(code, ""))
                return changes.decide(None)
            if group.state is not STABLE or group.members.get(new.member_id) is not new:
                return None  # a rebalance has begun, and will respond
            group.respond_to_join(new, None)
            if not joining.is_resolved:
                response = joined(group, new.member_id)
                if api_version >= _SKIP_ASSIGNMENT_SINCE:
                    response.skip_assignment = group.leader_id == new.member_id
                else:
                    # An old client that is told it leads would compute an assignment, although no rebalance is running.
                    response.leader, response.members = leader_before or "", []
                joining.resolve(response)
            return None

        return settled


def _rebalance_timeout_ms(request: JoinGroupRequest) -> int:
    """Return the request's rebalance timeout. JoinGroup version 0 has no such field, so its session timeout is used."""
    return request.session_timeout_ms if request.rebalance_timeout_ms == -1 else request.rebalance_timeout_ms


def _reason(request: JoinGroupRequest) -> str:
    """Return the client's reason for joining as the end of a sentence, or "" if it has given none."""
    return f"; reason: {request.reason}" if request.reason else ""
