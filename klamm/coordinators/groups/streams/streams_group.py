"""A streams group: its members and their epochs, the application's topology, and the target task assignment."""

from __future__ import annotations

from collections.abc import Hashable, Iterable, Iterator, Mapping
from typing import Any, Final

from klamm.coordinators.groups.committing_group import CommittingGroup
from klamm.coordinators.groups.epoch_group import NO_TARGET
from klamm.coordinators.groups.group import CommitTopic
from klamm.coordinators.groups.streams.configured_topology import ConfiguredTopology
from klamm.coordinators.groups.streams.streams_member import NO_EPOCHS, StreamsMember
from klamm.coordinators.groups.streams.streams_records import (
    StreamsGroupMetadata,
    group_record,
    group_tombstones,
    metadata_of,
    with_assignment,
    with_metadata,
)
from klamm.coordinators.groups.streams.tasks import NO_TASKS, Task, TaskHolders, Tasks, task_set
from klamm.coordinators.groups.streams.topology import Topology
from klamm.coordinators.runtime.coordinator_record import CoordinatorRecord
from klamm.kproto.formats import streams_group_records as s

NOT_READY: Final = "NotReady"


class TaskOffsets:
    """The changelog offsets and end offsets that a member has reported for its tasks."""

    def __init__(self) -> None:
        self.current: Mapping[Task, int] = {}
        self.end: Mapping[Task, int] = {}


class StreamsGroup(CommittingGroup[StreamsMember]):
    """A streams group (KIP-1071).

    The command that creates a group works on a temporary instance. The instance that the shard keeps is created when
    the command's records are applied.
    """

    type_name = "streams"

    def __init__(self, group_id: str) -> None:
        super().__init__(group_id)
        self.metadata = StreamsGroupMetadata()
        self.topology: Topology | None = None
        self.targets: dict[str, Tasks] = {}
        self._holders: TaskHolders | None = None
        """An index of the processes that own each task. It is None until the group has a second member."""
        # The following is not persisted. A new coordinator rebuilds it from the next heartbeats.
        self.configured: ConfiguredTopology | None = None
        self.shutdown_member_id: str | None = None
        """The member that has requested an application shutdown."""
        self.endpoint_epoch = 0
        """The version of the group's endpoint information.

        It is bumped when a member's endpoint changes, or when a member with an endpoint gets different tasks.
        """
        self.task_offsets: dict[str, TaskOffsets] = {}

    # Records

    def apply(self, key: Any, value: Any) -> None:
        match key:
            case s.StreamsGroupMemberMetadataKey():
                self._set_instance_id(key.member_id, None if value is None else value.instance_id)
                if value is not None:
                    self._replace(key.member_id, with_metadata(self._member(key.member_id), value))
                elif key.member_id in self.members:
                    self._replace(key.member_id, None)
            case s.StreamsGroupCurrentMemberAssignmentKey():
                self._apply_current(key.member_id, value)
            case s.StreamsGroupTargetAssignmentMemberKey():
                self.targets.pop(key.member_id, None)  # keeps the targets in the order of their records
                if value is not None:
                    rows = value.active_tasks, value.standby_tasks, value.warmup_tasks
                    self.targets[key.member_id] = Tasks(*map(task_set, rows))
            case s.StreamsGroupTargetAssignmentMetadataKey():
                self.target_epoch = NO_TARGET if value is None else value.assignment_epoch
                self.target_timestamp_ms = 0 if value is None else value.assignment_timestamp
            case s.StreamsGroupTopologyKey():
                self.topology, self.configured = value and Topology(value), None
            case _:
                self.epoch, self.metadata = value.epoch, metadata_of(value)
                self.metadata_hash = value.metadata_hash

    def _apply_current(self, member_id: str, value: s.StreamsGroupCurrentMemberAssignmentValue | None) -> None:
        if value is not None:
            self._replace(member_id, with_assignment(self._member(member_id), value))
        elif member_id in self.members:
            member = self.members[member_id]
            left = member._replace(epoch=-1, previous_epoch=-1, assigned=NO_TASKS, revoking=NO_TASKS, epochs=NO_EPOCHS)
            self._replace(member_id, left)

    def _member(self, member_id: str) -> StreamsMember:
        return self.members.get(member_id) or StreamsMember(member_id)

    def _replace(self, member_id: str, member: StreamsMember | None) -> None:
        old = self.members.get(member_id)
        if old is None and self.members and self._holders is None:
            self._holders = self.holders
        if old is not None and self._holders is not None:
            self._holders.remove(old.assigned, old.process_id)
            self._holders.remove(old.revoking, old.process_id)
        if member is None:
            del self.members[member_id]
            self.task_offsets.pop(member_id, None)
            if not self.members:
                self.shutdown_member_id = None
            return
        self.members[member_id] = member
        if self._holders is not None:
            _hold(self._holders, member)

    def request_shutdown(self, member_id: str) -> None:
        """Record that a member has asked for the application to shut down.

        Only the first such member is recorded, because it is the one that hit the original error.
        """
        if self.shutdown_member_id is None:
            self.shutdown_member_id = member_id

    # Queries

    @property
    def holders(self) -> TaskHolders:
        """The processes that own each task."""
        if self._holders is not None:
            return self._holders
        holders = TaskHolders()
        for member in self.members.values():
            _hold(holders, member)
        return holders

    def exclusive_targets(self) -> Iterator[tuple[str, Iterable[Hashable]]]:
        for member_id, target in self.targets.items():
            yield member_id, target.active

    def static_member(self, instance_id: str | None) -> StreamsMember | None:
        member_id = None if instance_id is None else self.static_members.get(instance_id)
        return None if member_id is None else self.members[member_id]

    def target_of(self, member: StreamsMember) -> Tasks:
        """Return a member's target assignment. A static member's target is looked up by instance id."""
        member_id = member.member_id
        if member.instance_id is not None:
            member_id = self.static_members.get(member.instance_id, member_id)
        return self.targets.get(member_id, NO_TASKS)

    # The `Group` interface

    @property
    def state_name(self) -> str:
        if not self.members:
            return "Empty"
        if self.topology is None or self.topology.epoch != self.metadata.validated_epoch:
            return NOT_READY
        if self.epoch > self.target_epoch:
            return "Assigning"
        if all(member.is_reconciled_to(self.target_epoch) for member in self.members.values()):
            return "Stable"
        return "Reconciling"

    @property
    def state_filter(self) -> str:
        # As in Kafka, the filter matches "not_ready" but not "NotReady".
        state = self.state_name
        return "not_ready" if state == NOT_READY else state.lower()

    def is_subscribed(self, topic: str) -> bool:
        return bool(self.members) and self.topology is not None and topic in self.topology.readers

    def assigned_since(self, member: StreamsMember, topic: CommitTopic, partition: int) -> int | None:
        readers = () if self.topology is None else self.topology.readers.get(topic.name, ())
        return next((member.epochs[name, partition] for name in readers if (name, partition) in member.epochs), None)

    def next_epoch(self) -> CoordinatorRecord:
        return group_record(self.group_id, self.epoch + 1, self.metadata)

    def tombstones(self) -> list[CoordinatorRecord]:
        return list(group_tombstones(self.group_id, self.members))


def _hold(holders: TaskHolders, member: StreamsMember) -> None:
    holders.add(member.assigned, member.process_id)
    holders.add(member.revoking, member.process_id)
