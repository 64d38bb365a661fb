"""StreamsGroupHeartbeat, the single request with which members join, report their tasks, and leave.

A heartbeat updates the member and the topology, computes a new target assignment if the group needs one, and reconciles
the member with its target.
"""

from __future__ import annotations

import logging
from collections.abc import Mapping
from functools import partial

from klamm.coordinators.groups.classic.classic_group import ClassicGroup
from klamm.coordinators.groups.epoch_group import MemberTimeouts
from klamm.coordinators.groups.group import Groups
from klamm.coordinators.groups.group_events import GroupEvents
from klamm.coordinators.groups.group_settings import GroupConfigCache, StreamsSettings, StreamsValues
from klamm.coordinators.groups.group_topics import GroupTopics
from klamm.coordinators.groups.member_checks import (
    JOINS,
    LEAVES,
    STATIC_LEAVE,
    check_epoch,
    check_released,
    check_static,
)
from klamm.coordinators.groups.streams import streams_records as records
from klamm.coordinators.groups.streams.configured_topology import ConfiguredTopology, configure
from klamm.coordinators.groups.streams.endpoints import endpoint_rows
from klamm.coordinators.groups.streams.streams_checks import check_size, check_tasks, owned_tasks
from klamm.coordinators.groups.streams.streams_group import StreamsGroup, TaskOffsets
from klamm.coordinators.groups.streams.streams_member import StreamsMember, UserEndpoint
from klamm.coordinators.groups.streams.streams_response import (
    StreamsResult,
    heartbeat_error,
    heartbeat_response,
    left,
    statuses,
)
from klamm.coordinators.groups.streams.task_reconciliation import TargetTasks, reconciled
from klamm.coordinators.groups.streams.task_targets import compute_targets
from klamm.coordinators.groups.streams.tasks import NO_TASKS, Tasks
from klamm.coordinators.groups.streams.topology import Topology, requested_topology
from klamm.coordinators.runtime.changes import Changes
from klamm.coordinators.runtime.coordinator_record import Entry
from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from klamm.kproto.messages.streams_group_heartbeat import StreamsGroupHeartbeatRequest
from klamm.kproto.request import RequestContext
from klamm.log.state_machine import Decision
from klamm.runtime.clock import Clock
from klamm.tuples import NamedTuple

log = logging.getLogger(__name__)


class _Application(NamedTuple):
    """A group's topology, and the result of matching it against the cluster's topics."""

    topology: Topology
    configured: ConfiguredTopology


class StreamsHeartbeat:
    """Handles StreamsGroupHeartbeat for one shard."""

    def __init__(
        self,
        groups: Groups,
        topics: GroupTopics,
        settings: StreamsSettings,
        times: GroupConfigCache,
        clock: Clock,
        events: GroupEvents,
    ) -> None:
        self._groups, self._topics, self._settings, self._times = groups, topics, settings, times
        self._clock = clock
        self._events = events
        self.sessions = MemberTimeouts(StreamsGroup, groups, events, self._remove)
        self._delayed: set[str] = set()
        """The groups that are in their initial rebalance delay."""

    def heartbeat(
        self, context: RequestContext, request: StreamsGroupHeartbeatRequest
    ) -> Decision[StreamsResult, Entry]:
        changes = Changes()
        try:
            if request.member_epoch in (LEAVES, STATIC_LEAVE):
                return changes.decide(self._leave(changes, request))
            return changes.decide(self._beat(changes, context, request))
        except KafkaError as error:
            return Decision(heartbeat_error(error.code, error.message))

    def start_sessions(self, changes: Changes, group: StreamsGroup) -> None:
        """Start the timers of a loaded group. Each member gets one session timeout to send a heartbeat."""
        timeout_ms = self._times.of(self._topics.image, group.group_id, "streams").session_timeout_ms
        for member in group.members.values():
            self.sessions.set_session(changes, group.group_id, member.member_id, timeout_ms)
            self.sessions.set_rebalance_deadline(changes, group.group_id, member)
        for member_id in sorted(group.superseded_members()):
            self.sessions.set_session(changes, group.group_id, member_id, 0)

    # Leaving

    def _leave(self, changes: Changes, request: StreamsGroupHeartbeatRequest) -> StreamsResult:
        group = StreamsGroup.named(self._groups, request.group_id)
        if request.shutdown_application:
            group.request_shutdown(request.member_id)
        if request.instance_id is None:
            member = group.member(request.member_id)
        else:
            known = group.static_member(request.instance_id)
            member = check_static(known, request.member_id, request.instance_id)
            if request.member_epoch == STATIC_LEAVE:
                # The next member with this instance id inherits the tasks if it joins before the session expires.
                away = member._replace(
                    epoch=STATIC_LEAVE, revoking=NO_TASKS, epochs=dict.fromkeys(member.assigned.active, 0)
                )
                changes.records.append(records.current_record(group.group_id, away))
                return left(request)
        log.info("member %s has left group %s", member.member_id, group.group_id)
        self._events.add(group.group_id, "leave", "", member_id=member.member_id, client_id=member.client_id)
        self._remove(changes, group, member)
        return left(request)

    def _remove(self, changes: Changes, group: StreamsGroup, member: StreamsMember) -> None:
        """Remove a member. Its tasks are reassigned on the next heartbeat of a remaining member."""
        group_id, epoch = group.group_id, group.epoch + 1
        self._events.shrinks(group)
        changes.records += records.member_tombstones(group_id, member.member_id)
        changes.records.append(records.group_record(group_id, epoch, group.metadata))
        if len(group.members) == 1:
            # The next member need not wait for the assignment interval.
            changes.records.append(records.target_epoch_record(group_id, epoch, 0))
        self.sessions.cancel(changes, group_id, member.member_id, "rebalance")

    # Joining and staying

    def _beat(self, changes: Changes, context: RequestContext, request: StreamsGroupHeartbeatRequest) -> StreamsResult:
        group, owned = self._group(changes, request), owned_tasks(request)
        group_id = group.group_id
        if request.member_epoch == JOINS:
            check_size(group, request.member_id, request.instance_id, self._settings.max_size)
        member = self._member(changes, group, request, owned)
        updated = _updated(member, context, request)
        if updated != member:
            changes.records.append(records.member_record(group_id, updated))
        _report_offsets(group, request)
        values = self._times.of_streams(self._topics.image, group_id)
        has_new_member = updated != member and (
            request.instance_id is None or _assignment_inputs(updated) != _assignment_inputs(member)
        )
        application, epoch = self._update_group(changes, group, request, owned, values, has_new_member)
        times = self._times.of(self._topics.image, group_id, "streams")
        if group.is_empty and values.initial_delay_ms and group_id not in self._delayed:
            self._delayed.add(group_id)
            changes.set_timer(("first tasks", group_id), values.initial_delay_ms, partial(self._end_delay, group_id))
        delay = ""
        target = TargetTasks(group.target_epoch, group.target_of(updated))
        if group_id in self._delayed:
            target, delay = TargetTasks(group.target_epoch, NO_TASKS), "initial rebalance delay"
        elif group.may_assign(epoch, self._clock.time_ms(), times):
            target = TargetTasks(epoch, self._assign(changes, group, application, epoch, updated)[updated.member_id])
        elif epoch > group.target_epoch:
            delay = "assignment interval"
        moved = self._reconcile(changes, group, updated, target, owned)
        self.sessions.set_session(changes, group_id, updated.member_id, times.session_timeout_ms)
        if request.shutdown_application:
            group.request_shutdown(updated.member_id)
        status = statuses(group, moved, application.configured, delay, values.required_tags)
        has_new_tasks = request.member_epoch == JOINS or moved.assigned != member.assigned
        # Kafka does not resend the tasks of a lost response, so they would never be processed.
        is_wrong = self._settings.repeats_tasks and owned is not None and owned != moved.assigned
        response = heartbeat_response(moved, has_new_tasks or is_wrong, status, times.heartbeat_interval_ms, values)
        if moved.endpoint != member.endpoint or (moved.assigned != member.assigned and moved.endpoint is not None):
            group.endpoint_epoch += 1
        if group.endpoint_epoch != request.endpoint_information_epoch:
            response.partitions_by_user_endpoint = endpoint_rows(
                group, moved, application.topology, self._topics.image.topics
            )
        if group_id in self._groups:
            response.endpoint_information_epoch = group.endpoint_epoch
        return StreamsResult(response, application.configured.missing)

    def _group(self, changes: Changes, request: StreamsGroupHeartbeatRequest) -> StreamsGroup:
        """Return the group that the request names.

        If the member is joining, a missing group is created, and an empty classic group is replaced by a streams group
        that keeps its offsets.
        """
        group = self._groups.get(request.group_id)
        if request.member_epoch == JOINS:
            if group is None:
                return StreamsGroup(request.group_id)
            if isinstance(group, ClassicGroup) and group.is_empty:
                changes.records += group.tombstones()
                return StreamsGroup(request.group_id)
        return StreamsGroup.named(self._groups, request.group_id, "Streams group {} not found.")

    def _member(
        self, changes: Changes, group: StreamsGroup, request: StreamsGroupHeartbeatRequest, owned: Tasks | None
    ) -> StreamsMember:
        """Return the member's state before this request, or a new member if it is joining."""
        is_joining, member_id, instance_id = request.member_epoch == JOINS, request.member_id, request.instance_id
        known = group.static_member(instance_id)
        if is_joining and instance_id is not None and known is not None:
            check_released(known, member_id, instance_id)
            log.info("static member %s is back in group %s as %s", instance_id, group.group_id, member_id)
            return _replaced(changes, group, known, member_id)
        if is_joining and member_id not in group.members:
            log.info("member %s joins group %s", member_id, group.group_id)
            self._events.add(group.group_id, "join", "", member_id=member_id, epoch=group.epoch)
            return StreamsMember(member_id)
        if is_joining or instance_id is None:
            member = group.member(member_id)
        else:
            member = check_static(known, member_id, instance_id)
        has_lost_response = owned is not None and member.assigned.has_all(owned)
        check_epoch("streams", member, request.member_epoch, has_lost_response)
        return member

    def _update_group(
        self,
        changes: Changes,
        group: StreamsGroup,
        request: StreamsGroupHeartbeatRequest,
        owned: Tasks | None,
        values: StreamsValues,
        has_new_member: bool,
    ) -> tuple[_Application, int]:
        """Match the topology against the cluster's topics, and bump the group epoch if anything has changed.

        Return the matched topology and the group epoch.
        """
        topology, topics = _topology(changes, group, request), self._topics.image.topics
        configured, metadata_hash = group.configured, group.metadata_hash
        if configured is None or group.has_unchecked_topics(topics):
            metadata_hash = self._topics.combined_hash(topology.topics)
            configured = group.configured = configure(topology, topics)
        if configured.is_ready:
            check_tasks(owned, configured)
        known, epoch = group.metadata, group.epoch
        facts = known._replace(
            metadata_hash=metadata_hash,
            validated_epoch=topology.epoch if configured.is_ready else -1,
            configs=known.configs if dict(known.configs) == dict(values.configs) else values.configs,
        )
        if has_new_member or facts != known:
            epoch += 1
            changes.records.append(records.group_record(group.group_id, epoch, facts))
            reason = "a member has joined or changed" if has_new_member else "its topics or settings have changed"
            self._events.new_epoch(group, reason)
        group.checked_topics(topics, epoch)
        return _Application(topology, configured), epoch

    # Tasks

    def _assign(
        self,
        changes: Changes,
        group: StreamsGroup,
        application: _Application,
        epoch: int,
        member: StreamsMember | None = None,
    ) -> Mapping[str, Tasks]:
        """Compute and record the target assignment of all members, including the new or updated `member`."""
        standbys = self._times.of_streams(self._topics.image, group.group_id).standbys
        targets = compute_targets(group, member, application.topology, application.configured, standbys)
        for member_id, tasks in targets.items():
            if tasks != group.targets.get(member_id):
                changes.records.append(records.target_record(group.group_id, member_id, tasks))
        changes.records.append(records.target_epoch_record(group.group_id, epoch, self._clock.time_ms()))
        return targets

    def _end_delay(self, group_id: str) -> Decision[None, Entry]:
        """End the initial rebalance delay by assigning tasks to the members that have joined."""
        self._delayed.discard(group_id)
        changes, group = Changes(), self._groups.get(group_id)
        if not isinstance(group, StreamsGroup) or group.topology is None or group.configured is None:
            return changes.decide(None)  # the next heartbeat will assign them
        if group.members and group.epoch > group.target_epoch:
            self._assign(changes, group, _Application(group.topology, group.configured), group.epoch)
        return changes.decide(None)

    def _reconcile(
        self, changes: Changes, group: StreamsGroup, member: StreamsMember, target: TargetTasks, owned: Tasks | None
    ) -> StreamsMember:
        if member.is_reconciled_to(target.epoch):
            return member
        moved = reconciled(member, target, owned, group.holders)
        if moved != member:
            changes.records.append(records.current_record(group.group_id, moved))
            self.sessions.set_rebalance_deadline(changes, group.group_id, moved)
            self._events.moved(group, moved)
        return moved


def _topology(changes: Changes, group: StreamsGroup, request: StreamsGroupHeartbeatRequest) -> Topology:
    """Return the group's topology. If the group has none yet, the topology in the request is stored.

    A member whose topology epoch is older than the group's may still join.
    """
    requested = None if request.topology is None else requested_topology(request.topology)
    known = group.topology
    if known is None:
        if requested is None:
            message = f"Group {group.group_id} has no topology. The member must abandon all its tasks and rejoin."
            raise KafkaError(errors.FENCED_MEMBER_EPOCH, message)
        changes.records.append(records.topology_record(group.group_id, requested.value))
        return requested
    if requested is not None and requested.epoch >= known.epoch and not requested.is_same(known):
        raise KafkaError(errors.INVALID_REQUEST, "Topology updates are not supported yet.")
    return known


def _replaced(changes: Changes, group: StreamsGroup, known: StreamsMember, member_id: str) -> StreamsMember:
    """Move a static member's metadata and tasks to the new member id that it has rejoined with."""
    member = known._replace(member_id=member_id, epoch=0, previous_epoch=0)
    changes.records += records.member_tombstones(group.group_id, known.member_id)
    changes.records.append(records.member_record(group.group_id, member))
    target = group.targets.get(known.member_id, NO_TASKS)
    changes.records.append(records.target_record(group.group_id, member_id, target))
    changes.records.append(records.current_record(group.group_id, member))
    return member


def _assignment_inputs(member: StreamsMember) -> tuple[object, ...]:
    """Return the member fields that affect the assignment.

    If a static member changes only other fields, no new assignment is computed (KAFKA-20169).
    """
    return member.topology_epoch, member.rack_id, member.client_tags, member.process_id


def _report_offsets(group: StreamsGroup, request: StreamsGroupHeartbeatRequest) -> None:
    if request.task_offsets is None and request.task_end_offsets is None:
        return
    offsets = group.task_offsets.setdefault(request.member_id, TaskOffsets())
    if request.task_offsets is not None:
        offsets.current = {(row.subtopology_id, row.partition): row.offset for row in request.task_offsets}
    if request.task_end_offsets is not None:
        offsets.end = {(row.subtopology_id, row.partition): row.offset for row in request.task_end_offsets}


def _updated(member: StreamsMember, context: RequestContext, request: StreamsGroupHeartbeatRequest) -> StreamsMember:
    """Return the member updated with the request's fields. A field that is null or -1 is unchanged."""
    timeout_ms, endpoint, tags = request.rebalance_timeout_ms, request.user_endpoint, request.client_tags
    known_endpoint = None if request.member_epoch == JOINS else member.endpoint
    return member._replace(
        instance_id=member.instance_id if request.instance_id is None else request.instance_id,
        rack_id=member.rack_id if request.rack_id is None else request.rack_id,
        rebalance_timeout_ms=member.rebalance_timeout_ms if timeout_ms == -1 else timeout_ms,
        topology_epoch=member.topology_epoch if request.topology is None else request.topology.epoch,
        process_id=member.process_id if request.process_id is None else request.process_id,
        endpoint=known_endpoint if endpoint is None else UserEndpoint(endpoint.host, endpoint.port),
        client_tags=member.client_tags if tags is None else tuple(sorted({tag.key: tag.value for tag in tags}.items())),
        client_id=context.client_id or "",
        client_host=f"/{context.client_host}",  # as Java formats addresses
    )
