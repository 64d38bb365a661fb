"""Types for the tasks of a streams group. A task is a subtopology id and a partition number."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Final, Protocol, TypeAlias

from klamm.tuples import NamedTuple

Task: TypeAlias = tuple[str, int]
"""Subtopology and partition."""
TaskSet: TypeAlias = frozenset[Task]
NONE: Final[TaskSet] = frozenset()


class Tasks(NamedTuple):
    """The tasks of a member by their role. A process runs a task in one role only."""

    active: TaskSet = NONE
    standby: TaskSet = NONE
    warmup: TaskSet = NONE

    @property
    def is_empty(self) -> bool:
        return not any(self)

    def shares(self, other: Tasks) -> bool:
        """Return whether `self` and `other` contain the same task in the same role."""
        return any(own & theirs for own, theirs in zip(self, other, strict=True))

    def by_label(self) -> dict[str, list[int]]:
        """Return the partitions by labels such as `subtopology 0` and `standby of subtopology 0`."""
        labelled: dict[str, list[int]] = {}
        for role, tasks in zip(("", "standby of ", "warm-up of "), self, strict=True):
            for name, index in tasks:
                labelled.setdefault(f"{role}subtopology {name}", []).append(index)
        return labelled

    def has_all(self, other: Tasks) -> bool:
        return all(own >= theirs for own, theirs in zip(self, other, strict=True))


NO_TASKS: Final = Tasks()
ACTIVE, STANDBY, WARMUP = range(3)
"""The roles, as indexes of `Tasks`."""


class TaskHolders:
    """An index of the processes that own each task. A process that is still revoking a task counts as an owner.

    A process is listed once for each of its members that owns the task. There can be several while a compacted log is
    loaded, because the record in which one of them released the task may be gone.
    """

    __slots__ = ("_processes",)

    def __init__(self) -> None:
        self._processes: tuple[dict[Task, list[str]], ...] = {}, {}, {}

    def of(self, role: int, task: Task) -> Sequence[str]:
        return self._processes[role].get(task, ())

    def add(self, tasks: Tasks, process_id: str) -> None:
        for held, role_tasks in zip(self._processes, tasks, strict=True):
            for task in role_tasks:
                held.setdefault(task, []).append(process_id)

    def remove(self, tasks: Tasks, process_id: str) -> None:
        for held, role_tasks in zip(self._processes, tasks, strict=True):
            for task in role_tasks:
                processes = held[task]
                processes.remove(process_id)
                if not processes:
                    del held[task]


class TaskRow(Protocol):
    """The tasks of one subtopology, as messages and records list them."""

    @property
    def subtopology_id(self) -> str: ...

    @property
    def partitions(self) -> Iterable[int]: ...


def task_set(rows: Iterable[TaskRow]) -> TaskSet:
    tasks = [(row.subtopology_id, partition) for row in rows for partition in row.partitions]
    return frozenset(tasks) if tasks else NONE  # even an empty frozenset takes 216 bytes


def by_subtopology(tasks: Iterable[Task]) -> dict[str, list[int]]:
    """Return the tasks as a dict from subtopology id to partitions. Both the ids and the partitions are sorted."""
    grouped: dict[str, list[int]] = {}
    for name, partition in sorted(tasks):
        grouped.setdefault(name, []).append(partition)
    return grouped
