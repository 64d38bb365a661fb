"""Assigns the tasks of a streams group, with the same results as Kafka's `sticky` assignor.

A task stays with its current member, or goes to a member that already has the task's state, as long as that member is
below its quota. The remaining tasks go to the least loaded processes. As in Kafka 4.4, tasks are not warmed up before
they move, and client tags are ignored.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence, Set

from klamm.coordinators.groups.assignors.java_order import filled_order, process_order, string_hash
from klamm.coordinators.groups.assignors.java_queue import JavaQueue
from klamm.coordinators.groups.streams.tasks import NO_TASKS, Task, Tasks
from klamm.tuples import NamedTuple


class TaskMember(NamedTuple):
    """A member as the assignor sees it. Each stream thread is a member, so a process can have several."""

    process_id: str
    assigned: Tasks = NO_TASKS
    """The member's current tasks."""
    offsets: Mapping[Task, int] = {}
    """The member's changelog offset for each task whose state it has."""


class TaskGroup(NamedTuple):
    """The input of the task assignor."""

    members: Mapping[str, TaskMember]
    """The members, in Kafka's iteration order."""
    counts: Mapping[str, int]
    """Subtopology -> the number of its tasks."""
    stateful: Set[str]
    """The ids of the stateful subtopologies."""
    standbys: int = 0
    """The number of standby replicas per stateful task."""


def assign_tasks(group: TaskGroup) -> dict[str, Tasks]:
    """Return each member's tasks. The group must have at least one member."""
    return _Assignment(group).run()


class _Quota:
    """The maximum number of tasks that a member may get.

    Whenever a member reaches this quota, the quota for the remaining members is recomputed from the remaining tasks.
    """

    def __init__(self, tasks: int, members: int) -> None:
        self._tasks, self._members = tasks, members
        self.size = self._compute()

    def _compute(self) -> int:
        return -(-self._tasks // self._members) if self._members else 0

    def has(self, count: int) -> None:
        """Record that a member now has `count` tasks. If the member has thus reached the quota, recompute the quota."""
        if count == self.size:
            self._tasks -= count
            self._members -= 1
            self.size = self._compute()


class _Process:
    """The members of one process. They share state stores, so a process can hold each task only once."""

    def __init__(self) -> None:
        self.counts: dict[str, int] = {}
        """Member -> the number of its tasks."""
        self.tasks: set[Task] = set()
        self._by_count: JavaQueue[str] | None = None

    @property
    def load(self) -> float:
        return len(self.tasks) / len(self.counts)

    def add(self, member_id: str, task: Task) -> None:
        self._by_count = None
        self._add(member_id, task)

    def add_to_least_loaded(self, task: Task) -> str:
        """Assign the task to the process's least loaded member, and return that member's id."""
        if len(self.counts) == 1:
            (member_id,) = self.counts
            self._add(member_id, task)
            return member_id
        if self._by_count is None:
            self._by_count = JavaQueue(self.counts.__getitem__, filled_order(self.counts, string_hash))
        member_id = self._by_count.take()
        self._add(member_id, task)
        self._by_count.add(member_id)
        return member_id

    def _add(self, member_id: str, task: Task) -> None:
        self.tasks.add(task)
        self.counts[member_id] += 1


class _Assignment:
    def __init__(self, group: TaskGroup) -> None:
        self._group = group
        members = group.members
        self._all = [(name, index) for name, count in group.counts.items() for index in range(count)]
        self._stateful = [(name, index) for name, index in self._all if name in group.stateful]
        self._active_share = _Quota(len(self._all), len(members))
        self._share = _Quota(len(self._all) + len(self._stateful) * group.standbys, len(members))
        processes: dict[str, _Process] = {}
        for member_id, member in members.items():
            processes.setdefault(member.process_id, _Process()).counts[member_id] = 0
        self._processes = {name: processes[name] for name in process_order(processes, len(members))}
        self._process_of = {member_id: self._processes[member.process_id] for member_id, member in members.items()}
        self._owners = {task: member_id for member_id, member in members.items() for task in member.assigned.active}
        self._with_state = _with_state(members)
        self._active: dict[str, list[Task]] = {member_id: [] for member_id in members}
        self._standby: dict[str, list[Task]] = {member_id: [] for member_id in members}

    def run(self) -> dict[str, Tasks]:
        self._assign_active()
        if self._group.standbys:
            self._assign_standbys()
        return {
            member_id: Tasks(frozenset(active), frozenset(self._standby[member_id]))
            for member_id, active in self._active.items()
        }

    def _has_room(self, member_id: str | None, share: _Quota) -> bool:
        return member_id is not None and self._process_of[member_id].counts[member_id] < share.size

    # Active tasks

    def _assign_active(self) -> None:
        left = self._keep(sorted(self._all, key=_by_partition), self._owners.get)
        left = self._keep(left, lambda task: self._least_loaded(self._with_state.get(task, ())))
        by_load = JavaQueue(lambda process: process.load, self._processes.values())
        for task in sorted(left):
            process = by_load.take()
            self._has_active(process.add_to_least_loaded(task), task)
            by_load.add(process)

    def _keep(self, tasks: Iterable[Task], choose: Callable[[Task], str | None]) -> list[Task]:
        """Assign each task to the member that `choose` picks, if that member has room. Return the unassigned tasks."""
        left = []
        for task in tasks:
            member_id = choose(task)
            if member_id is None or not self._has_room(member_id, self._active_share):
                left.append(task)
            else:
                self._process_of[member_id].add(member_id, task)
                self._has_active(member_id, task)
        return left

    def _has_active(self, member_id: str, task: Task) -> None:
        self._active[member_id].append(task)
        count = self._process_of[member_id].counts[member_id]
        self._active_share.has(count)
        self._share.has(count)

    def _least_loaded(self, member_ids: Iterable[str], standby: Task | None = None) -> str | None:
        """Return the least loaded member among `member_ids`.

        If a `standby` task is given, skip the members whose process already has that task. A member counts as less
        loaded than the best one so far only if both its own load and its process's load are lower.
        """
        best, best_process_load, best_task_count = None, 0.0, 0
        for member_id in member_ids:
            process = self._process_of[member_id]
            if standby not in process.tasks:
                process_load, task_count = process.load, process.counts[member_id]
                if best is None or (process_load < best_process_load and task_count < best_task_count):
                    best, best_process_load, best_task_count = member_id, process_load, task_count
        return best

    # Standbys

    def _assign_standbys(self) -> None:
        missing: list[tuple[Task, int]] = []
        for task in sorted(self._stateful, key=_by_partition, reverse=True):
            for number in range(self._group.standbys):
                member_id = self._known_standby(task)
                if member_id is None:
                    missing.append((task, self._group.standbys - number))
                    break
                self._process_of[member_id].add(member_id, task)
                self._has_standby(member_id, task)
        by_load = JavaQueue(lambda process: process.load, self._processes.values())
        for task, number in sorted(missing, reverse=True):
            for _ in range(number):
                if not self._assign_standby(task, by_load):
                    break

    def _known_standby(self, task: Task) -> str | None:
        """Return a member that has run `task` or has its state, and can take it as a standby.

        Return None if there is no such member.
        """
        owner = self._owners.get(task)
        if owner is not None and task not in self._process_of[owner].tasks and self._has_room(owner, self._share):
            return owner
        known = self._least_loaded(self._with_state.get(task, ()), task)
        return known if self._has_room(known, self._share) else None

    def _assign_standby(self, task: Task, by_load: JavaQueue[_Process]) -> bool:
        """Assign `task` as a standby to the least loaded process that does not have the task yet, if there is such a
        process.
        """
        taken: list[_Process] = []
        is_assigned = False
        while by_load and not is_assigned:
            process = by_load.take()
            taken.append(process)
            if task not in process.tasks:
                self._has_standby(process.add_to_least_loaded(task), task)
                is_assigned = True
        for process in reversed(taken):
            by_load.add(process)
        return is_assigned

    def _has_standby(self, member_id: str, task: Task) -> None:
        self._standby[member_id].append(task)
        self._share.has(self._process_of[member_id].counts[member_id])


def _with_state(members: Mapping[str, TaskMember]) -> dict[Task, Sequence[str]]:
    """Map each task to the members that have some of the task's state.

    Members that have the task as a standby come first. Members that only report changelog offsets for it follow.
    """
    ranks: dict[Task, dict[str, tuple[bool, int]]] = {}
    for member_id, member in members.items():
        standbys = member.assigned.standby | member.assigned.warmup
        for task in standbys:
            ranks.setdefault(task, {})[member_id] = False, -member.offsets.get(task, 0)
        for task, offset in member.offsets.items():
            if task not in standbys:
                ranks.setdefault(task, {})[member_id] = True, -offset
    return {task: sorted(rank_of, key=rank_of.__getitem__) for task, rank_of in ranks.items()}


def _by_partition(task: Task) -> tuple[int, str]:
    subtopology, partition = task
    return partition, subtopology
