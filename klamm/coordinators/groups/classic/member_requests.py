"""SyncGroup, Heartbeat and LeaveGroup for classic groups.

An assignment is sent to the members only after it is committed.
"""

from __future__ import annotations

from collections.abc import Callable

from klamm.coordinators.groups.classic.classic_group import (
    COMPLETING_REBALANCE,
    EMPTY,
    PREPARING_REBALANCE,
    STABLE,
    ClassicGroup,
    classic_group,
)
from klamm.coordinators.groups.classic.classic_rebalance import ClassicRebalance
from klamm.coordinators.groups.classic.classic_records import group_record
from klamm.coordinators.groups.group import Groups
from klamm.coordinators.runtime.changes import Changes
from klamm.coordinators.runtime.coordinator_record import Entry
from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from klamm.kproto.messages.heartbeat import HeartbeatRequest, HeartbeatResponse
from klamm.kproto.messages.leave_group import LeaveGroupRequest, LeaveGroupResponse
from klamm.kproto.messages.sync_group import SyncGroupRequest, SyncGroupResponse
from klamm.log.state_machine import Decision
from klamm.runtime.reply import Reply

SyncDecision = Decision[SyncGroupResponse, Entry]
LeaveDecision = Decision[LeaveGroupResponse, Entry]
MemberIdentity = LeaveGroupRequest.MemberIdentity


def sync_error(code: int) -> SyncGroupResponse:
    return SyncGroupResponse(error_code=code, assignment=b"")


class MemberRequests:
    """Handles SyncGroup, Heartbeat and LeaveGroup for one shard."""

    def __init__(self, groups: Groups, rebalance: ClassicRebalance) -> None:
        self._groups, self._rebalance = groups, rebalance

    # SyncGroup

    def sync(self, request: SyncGroupRequest) -> SyncDecision:
        """Handle SyncGroup. The response is a pending Reply until the group's leader has sent the assignment."""
        changes = Changes()
        group = self._groups.get(request.group_id)
        if not isinstance(group, ClassicGroup) or group.state is EMPTY:
            return changes.decide(sync_error(errors.UNKNOWN_MEMBER_ID))
        if code := self._check_sync(group, request):
            return changes.decide(sync_error(code))
        if group.state is PREPARING_REBALANCE:
            return changes.decide(sync_error(errors.REBALANCE_IN_PROGRESS))
        member = group.members[request.member_id]
        if group.synced(member.member_id):
            changes.cancel_timer(("sync", group.group_id))
        if group.state is STABLE:
            return changes.decide(
                SyncGroupResponse(
                    error_code=errors.NONE,
                    protocol_type=group.protocol_type,
                    protocol_name=group.protocol_name,
                    assignment=member.assignment,
                )
            )
        if member.sync_reply is None:
            member.sync_reply = Reply()
        if group.leader_id == member.member_id:
            assignments = {a.member_id: a.assignment for a in request.assignments}
            changes.records.append(group_record(group, assignments))
            changes.settled = self._sync_settled(group, group.generation_id)
            group.is_storing = True
        return changes.decide(member.sync_reply)

    def _check_sync(self, group: ClassicGroup, request: SyncGroupRequest) -> int:
        if code := group.check_member(request.member_id, request.group_instance_id):
            return code
        if request.generation_id != group.generation_id:
            return errors.ILLEGAL_GENERATION
        if _differ(request.protocol_type, group.protocol_type) or _differ(request.protocol_name, group.protocol_name):
            return errors.INCONSISTENT_GROUP_PROTOCOL
        return errors.NONE

    def _sync_settled(self, group: ClassicGroup, generation: int) -> Callable[[int], Decision[None, Entry] | None]:
        """Return the callback that answers pending SyncGroups once the assignment is committed or the write fails.

        The callback does nothing if the group has moved to another generation.
        """

        def settled(code: int) -> Decision[None, Entry] | None:
            if group.generation_id != generation:
                return None
            group.is_storing = False
            changes = Changes()
            if code and group.state is COMPLETING_REBALANCE:
                self._rebalance.reset_assignments(group)
                self._rebalance.respond_to_syncs(changes, group, code)
                self._rebalance.prepare(changes, group, f"the assignment could not be stored, error {code}")
            elif not code and group.state is STABLE:
                self._rebalance.assigned(group)
                self._rebalance.respond_to_syncs(changes, group, errors.NONE)
            return changes.decide(None)

        return settled

    # Heartbeat

    def heartbeat(self, request: HeartbeatRequest) -> Decision[HeartbeatResponse, Entry]:
        changes = Changes()
        return changes.decide(HeartbeatResponse(error_code=self._heartbeat(changes, request)))

    def _heartbeat(self, changes: Changes, request: HeartbeatRequest) -> int:
        group = self._groups.get(request.group_id)
        if not isinstance(group, ClassicGroup):
            return errors.UNKNOWN_MEMBER_ID
        if code := group.check_member(request.member_id, request.group_instance_id):
            return code
        if request.generation_id != group.generation_id:
            return errors.ILLEGAL_GENERATION
        self._rebalance.keep_alive(changes, group, group.members[request.member_id])
        return errors.REBALANCE_IN_PROGRESS if group.state is PREPARING_REBALANCE else errors.NONE

    # LeaveGroup

    def leave(self, request: LeaveGroupRequest) -> LeaveDecision:
        """Handle LeaveGroup.

        The request names each member by its member id, or only by its instance id, as admin clients do.

        Raises KafkaError UNKNOWN_MEMBER_ID if there is no such group.
        """
        changes = Changes()
        group = classic_group(self._groups, request.group_id)
        if group is None:
            raise KafkaError(errors.UNKNOWN_MEMBER_ID)
        results = [
            LeaveGroupResponse.MemberResponse(
                member_id=identity.member_id,
                group_instance_id=identity.group_instance_id,
                error_code=self._leave(changes, group, identity),
            )
            for identity in request.members
        ]
        left = [r.member_id or str(r.group_instance_id) for r in results if r.error_code == errors.NONE]
        if left:
            reason = f"{', '.join(left)} left"
            if group.state in (STABLE, COMPLETING_REBALANCE):
                self._rebalance.prepare(changes, group, reason)
            elif group.state is PREPARING_REBALANCE:
                self._rebalance.maybe_complete_join(changes, group)
        return changes.decide(LeaveGroupResponse(error_code=errors.NONE, members=results))

    def _leave(self, changes: Changes, group: ClassicGroup, identity: MemberIdentity) -> int:
        member_id = identity.member_id
        if not member_id:
            if identity.group_instance_id not in group.static_members:
                return errors.UNKNOWN_MEMBER_ID
            member_id = group.static_members[identity.group_instance_id]
        elif member_id in group.rebalance.pending_join:
            group.remove(member_id)
            changes.cancel_timer(("session", group.group_id, member_id))
            return errors.NONE
        elif code := group.check_member(member_id, identity.group_instance_id):
            return code
        changes.cancel_timer(("session", group.group_id, member_id))
        member = group.members[member_id]
        self._rebalance.events.add(
            group.group_id, "leave", identity.reason or "", member_id=member_id, client_id=member.client_id
        )
        self._rebalance.drop(group, member)
        return errors.NONE


def _differ(requested: str | None, current: str | None) -> bool:
    """Return whether a request's protocol differs from the group's protocol.

    None never counts as different, because SyncGroup requests before version 5 do not name a protocol.
    """
    return requested != current and requested is not None and current is not None
