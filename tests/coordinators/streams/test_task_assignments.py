"""Compares task assignments with results recorded from Kafka's assignor (tests/data/groups)."""

from __future__ import annotations

import gzip
import json
from collections.abc import Iterable, Mapping
from pathlib import Path

from klamm.coordinators.groups.streams.task_assignor import TaskGroup, TaskMember, assign_tasks
from klamm.coordinators.groups.streams.tasks import NO_TASKS, Tasks, TaskSet

FILE = Path(__file__).parents[2] / "data" / "groups" / "task_assignments.jsonl.gz"


def tasks(rows: Mapping[str, Iterable[int]]) -> TaskSet:
    return frozenset((name, partition) for name, partitions in rows.items() for partition in partitions)


def test_assignments() -> None:
    checked = 0
    for line in gzip.decompress(FILE.read_bytes()).splitlines():
        group = json.loads(line)
        assigned: dict[str, Tasks] = {}
        for step in group["steps"]:
            members = {
                member_id: TaskMember(
                    process_id,
                    assigned.get(member_id, NO_TASKS),
                    {(name, int(index)): offset for name, row in offsets.items() for index, offset in row.items()},
                )
                for member_id, process_id, _, offsets, _, _ in step
            }
            found = assign_tasks(
                TaskGroup(members, group["subtopologies"], frozenset(group["stateful"]), group["standbys"])
            )
            assigned = {member_id: Tasks(tasks(active), tasks(standby)) for member_id, *_, active, standby in step}
            assert found == assigned
            checked += 1
    assert checked > 500
