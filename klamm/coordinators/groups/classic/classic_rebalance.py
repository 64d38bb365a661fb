"""Rebalances of classic groups: the join phase, the sync phase, and member sessions.

The methods run inside a command, and add their records and timers to the command's `Changes`.
"""

from __future__ import annotations

import logging
from collections.abc import Iterable
from typing import Any

from klamm.coordinators.groups.classic.classic_group import (
    COMPLETING_REBALANCE,
    EMPTY,
    PREPARING_REBALANCE,
    STABLE,
    ClassicGroup,
    classic_group,
    join_error,
)
from klamm.coordinators.groups.classic.classic_member import ClassicMember
from klamm.coordinators.groups.classic.classic_records import group_record
from klamm.coordinators.groups.group import Groups
from klamm.coordinators.groups.group_events import GroupEvents, Holder
from klamm.coordinators.groups.group_settings import GroupSettings
from klamm.coordinators.runtime.changes import Changes
from klamm.kproto import errors
from klamm.kproto.messages.join_group import JoinGroupResponse
from klamm.log.state_machine import Decision, KeyedCommand
from klamm.runtime.clock import Clock

log = logging.getLogger(__name__)


def joined(group: ClassicGroup, member_id: str) -> JoinGroupResponse:
    """Build the JoinGroup response for a member of the current generation.

    Only the response for the group's leader lists the members.
    """
    members = []
    if group.leader_id == member_id:
        members = [
            JoinGroupResponse.JoinGroupResponseMember(
                member_id=m.member_id,
                group_instance_id=m.group_instance_id,
                metadata=m.metadata(group.protocol_name),
            )
            for m in group.members.values()
        ]
    return JoinGroupResponse(
        error_code=errors.NONE,
        generation_id=group.generation_id,
        protocol_type=group.protocol_type,
        protocol_name=group.protocol_name,
        leader=group.leader_id or "",
        member_id=member_id,
        members=members,
    )


class ClassicRebalance:
    """Runs the rebalances of one shard's classic groups."""

    def __init__(self, groups: Groups, settings: GroupSettings, clock: Clock, events: GroupEvents) -> None:
        self._groups, self._settings, self._clock = groups, settings, clock
        self.events = events
        self._session_end = KeyedCommand(self._expire_session)

    # Rebalances

    def prepare_or_complete(self, changes: Changes, group: ClassicGroup, reason: str, delay_min_ms: int = 0) -> None:
        """Start a rebalance after a membership change.

        If the group is already in its join phase, no new rebalance starts. Instead, the join phase ends if all members
        have joined.
        """
        if group.can_rebalance:
            self.prepare(changes, group, reason, delay_min_ms)
        else:
            self.maybe_complete_join(changes, group)

    def prepare(self, changes: Changes, group: ClassicGroup, reason: str, delay_min_ms: int = 0) -> None:
        """Start the join phase. A group that was empty waits for an initial delay, so that more members can join.

        `delay_min_ms` is a lower bound for that delay.
        """
        self._note(group, "rebalance", reason)
        if group.state is COMPLETING_REBALANCE:
            self.reset_assignments(group)
        # The assignment of a stable group may not be committed yet. Members that wait for it must rejoin, too.
        self.respond_to_syncs(changes, group, errors.REBALANCE_IN_PROGRESS)
        self.end_sync_phase(changes, group)
        initial = group.state is EMPTY
        group.transition(PREPARING_REBALANCE, self._clock.time_ms())
        log.info("group %s: preparing a rebalance in generation %d: %s", group.group_id, group.generation_id, reason)
        if initial:
            delay_ms = max(self._settings.initial_rebalance_delay_ms, delay_min_ms)
            remaining_ms = max(group.rebalance_timeout_ms - delay_ms, 0)
            self._set_initial_timer(changes, group, delay_ms, remaining_ms)
        elif group.has_all_joined:
            self.complete_join(changes, group)
        else:
            self._set_join_timer(changes, group)

    def maybe_complete_join(self, changes: Changes, group: ClassicGroup) -> None:
        """End the join phase if all members have joined.

        A group that is still in its initial rebalance delay keeps waiting.
        """
        if group.state is PREPARING_REBALANCE and group.previous_state is not EMPTY and group.has_all_joined:
            self.complete_join(changes, group)

    def complete_join(self, changes: Changes, group: ClassicGroup) -> None:
        """End the join phase.

        Dynamic members that have not rejoined are removed. Then the leader and the protocol are selected, and the
        pending JoinGroups are answered.
        """
        changes.cancel_timer(("join", group.group_id))
        missing = [m.member_id for m in group.members.values() if m.join_reply is None and not m.is_static]
        for member_id in missing:
            group.remove(member_id)
            changes.cancel_timer(("session", group.group_id, member_id))
        if missing:
            log.info("group %s: removed members that did not rejoin: %s", group.group_id, ", ".join(missing))
            reason = f"did not rejoin within {group.rebalance_timeout_ms} ms"
            for member_id in missing:
                self.events.add(group.group_id, "remove", reason, member_id=member_id)
        if group.members and not group.elect_joined_leader():
            # Only static members are left, and none has rejoined. Wait until their sessions expire.
            self._set_join_timer(changes, group)
            return
        group.next_generation(self._clock.time_ms())
        if group.state is EMPTY:
            self.events.emptied(group.group_id)
            # If this write fails, a restart loads the previous generation, whose members then time out.
            changes.records.append(group_record(group, {}))
            return
        log.info("group %s: generation %d with %d members", group.group_id, group.generation_id, len(group.members))
        who = "the only member has" if len(group.members) == 1 else f"all {len(group.members)} members have"
        self.events.add(group.group_id, "generation", f"{who} joined", epoch=group.generation_id)
        for member_id, member in group.members.items():
            group.respond_to_join(member, joined(group, member_id))
            member.is_new = False
        self._keep_all_alive(changes, group, group.members.values())
        group.rebalance.pending_sync.update(dict.fromkeys(group.members))
        generation = group.generation_id
        changes.set_timer(
            ("sync", group.group_id),
            group.rebalance_timeout_ms,
            lambda: self._expire_sync(group.group_id, generation),
        )

    def _set_join_timer(self, changes: Changes, group: ClassicGroup) -> None:
        changes.set_timer(
            ("join", group.group_id), group.rebalance_timeout_ms, lambda: self._expire_join(group.group_id)
        )

    def _expire_join(self, group_id: str) -> Decision[None, Any]:
        changes = Changes()
        group = classic_group(self._groups, group_id)
        if group is not None and group.state is PREPARING_REBALANCE:
            self.complete_join(changes, group)
        return changes.decide(None)

    def _set_initial_timer(self, changes: Changes, group: ClassicGroup, delay_ms: int, remaining_ms: int) -> None:
        changes.set_timer(
            ("join", group.group_id), delay_ms, lambda: self._expire_initial(group.group_id, delay_ms, remaining_ms)
        )

    def _expire_initial(self, group_id: str, delay_ms: int, remaining_ms: int) -> Decision[None, Any]:
        """Handle the end of the initial rebalance delay.

        If a member has joined during the delay, extend the delay, at most up to the rebalance timeout. Otherwise end
        the join phase.
        """
        changes = Changes()
        group = classic_group(self._groups, group_id)
        if group is None or group.state is not PREPARING_REBALANCE:
            return changes.decide(None)
        if group.new_member_added and remaining_ms:
            group.new_member_added = False
            again_ms = min(self._settings.initial_rebalance_delay_ms, remaining_ms)
            self._set_initial_timer(changes, group, again_ms, max(remaining_ms - delay_ms, 0))
        else:
            self.complete_join(changes, group)
        return changes.decide(None)

    def _note(self, group: ClassicGroup, kind: str, text: str) -> None:
        """Record a group event that includes the members' current assignments."""
        holders = (Holder(m.member_id, m.client_id, m.assignment) for m in group.members.values() if m.assignment)
        self.events.add(group.group_id, kind, text, epoch=group.generation_id, holders=holders)

    # The sync phase

    def assigned(self, group: ClassicGroup) -> None:
        """Add an "assign" event to the group's history: the members have received this generation's assignment."""
        self._note(group, "assign", "the members have their partitions")

    def end_sync_phase(self, changes: Changes, group: ClassicGroup) -> None:
        group.rebalance.pending_sync.clear()
        changes.cancel_timer(("sync", group.group_id))

    def reset_assignments(self, group: ClassicGroup) -> None:
        for member in group.members.values():
            member.assignment = b""

    def respond_to_syncs(self, changes: Changes, group: ClassicGroup, code: int) -> None:
        """Respond to all pending SyncGroups with the assignment or an error, and restart the sessions."""
        waiting = [member for member in group.members.values() if member.sync_reply is not None]
        for member in waiting:
            if code:
                member.respond_to_sync(code)
            else:
                member.respond_to_sync(code, member.assignment, group.protocol_type, group.protocol_name)
        self._keep_all_alive(changes, group, waiting)

    def _expire_sync(self, group_id: str, generation: int) -> Decision[None, Any]:
        """Remove members that have joined this generation, but not sent SyncGroup (KAFKA-10134)."""
        changes = Changes()
        group = classic_group(self._groups, group_id)
        if (
            group is not None
            and group.generation_id == generation
            and group.state in (COMPLETING_REBALANCE, STABLE)
            and group.rebalance.pending_sync
        ):
            missing = list(group.rebalance.pending_sync)
            for member_id in missing:
                group.remove(member_id)
                changes.cancel_timer(("session", group_id, member_id))
            self.prepare(changes, group, f"members without SyncGroup: {', '.join(missing)}")
        return changes.decide(None)

    # Sessions

    def keep_alive(self, changes: Changes, group: ClassicGroup, member: ClassicMember) -> None:
        """Restart the member's session."""
        changes.set_timer(("session", group.group_id, member.member_id), member.session_timeout_ms, self._session_end)

    def _keep_all_alive(self, changes: Changes, group: ClassicGroup, members: Iterable[ClassicMember]) -> None:
        group_id, session_end = group.group_id, self._session_end
        changes.set_timers([(("session", group_id, m.member_id), m.session_timeout_ms, session_end) for m in members])

    def expect(self, changes: Changes, group_id: str, member_id: str, timeout_ms: int) -> None:
        """Set a timer that removes `member_id` from the group unless its client sends a request within `timeout_ms`.

        `member_id` may also be an id that was issued to a client but has not been used to join yet.
        """
        changes.set_timer(("session", group_id, member_id), timeout_ms, self._session_end)

    def _expire_session(self, key: tuple[str, str, str]) -> Decision[None, Any]:
        _, group_id, member_id = key
        changes = Changes()
        group = classic_group(self._groups, group_id)
        if group is None:
            return changes.decide(None)
        member = group.members.get(member_id)
        if member_id in group.rebalance.pending_join:
            group.remove(member_id)
            if group.state is PREPARING_REBALANCE and group.has_all_joined:
                self.complete_join(changes, group)
        elif member is not None and not member.is_alive_without_heartbeat:
            log.info("group %s: the session of member %s expired", group_id, member_id)
            reason = f"no heartbeat for {member.session_timeout_ms} ms"
            self.events.add(group_id, "remove", reason, member_id=member_id, client_id=member.client_id)
            self.drop(group, member)
            self.after_removal(changes, group, f"the session of member {member_id} expired")
        return changes.decide(None)

    def expel(self, group: ClassicGroup, member_id: str, reason: str) -> Decision[None, Any]:
        """Remove a member immediately, as if its session had expired."""
        if member_id in group.rebalance.pending_join:
            return self._expire_session(("session", group.group_id, member_id))
        changes, member = Changes(), group.members.get(member_id)
        if member is not None:
            self.events.add(group.group_id, "remove", reason, member_id=member_id, client_id=member.client_id)
            changes.cancel_timer(("session", group.group_id, member_id))
            self.drop(group, member)
            self.after_removal(changes, group, f"member {member_id} was {reason}")
        return changes.decide(None)

    def drop(self, group: ClassicGroup, member: ClassicMember) -> None:
        """Remove a member from the group.

        Its pending requests fail with UNKNOWN_MEMBER_ID, so its client rejoins as a new member.
        """
        group.respond_to_join(member, join_error(errors.UNKNOWN_MEMBER_ID, ""))
        member.respond_to_sync(errors.UNKNOWN_MEMBER_ID)
        group.remove(member.member_id)

    def after_removal(self, changes: Changes, group: ClassicGroup, reason: str) -> None:
        if group.state in (STABLE, COMPLETING_REBALANCE):
            self.prepare(changes, group, reason)
        elif group.state is PREPARING_REBALANCE and group.has_all_joined:
            self.complete_join(changes, group)
