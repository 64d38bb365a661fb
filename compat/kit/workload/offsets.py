"""Load test clients and helpers that commit group offsets, and check that the server returns the same offsets."""

from __future__ import annotations

import itertools
from collections.abc import Iterable, Mapping, Sequence
from typing import Any

from compat.history.anomalies import Kind
from compat.history.checker import check_committed
from compat.history.ledger import Transaction, now
from compat.kit.workload.connections import GROUP, Connections, Failure
from compat.kit.workload.worker import Scene, SingleTask, Worker
from klamm.kproto import errors


def check_offsets(scene: Scene, connections: Connections, group: str, ended: Transaction | None = None) -> None:
    """Fetch a group's offsets, and report an anomaly if they contradict what the clients have committed.

    `ended` is the last transaction that committed offsets for the group, if any. Once it has ended, a persistent
    UNSTABLE_OFFSET_COMMIT is reported as an anomaly too.
    """
    topic, ledger = scene.topic, scene.ledger
    promised = ledger.committed(group)
    topics = [{"name": topic.name, "partition_indexes": [*range(topic.partitions)]}]
    try:
        # Some servers return an error for a group without offsets.
        fields: dict[str, Any] = {"group_id": group, "topics": topics, "require_stable": True}
        response = connections.ask(GROUP, group, "OffsetFetch", expected=[errors.GROUP_ID_NOT_FOUND], **fields)
    except Failure as failure:
        if failure.code == errors.UNSTABLE_OFFSET_COMMIT and failure.has_lasted and ended and ended.is_ended:
            history = [*ended.events, now(f"for {scene.context.schedule.timeout_s:g} s, {failure}")]
            ledger.report(Kind.BLOCKED_READER, history.copy)
        raise
    rows = [row for each in response.topics for row in each.partitions if row.committed_offset >= 0]
    rows = [row for row in rows if not (row.error_code or response.error_code)]
    check_committed(ledger, group, promised, {row.partition_index: row.committed_offset for row in rows})


def next_offsets(scene: Scene, group: str, partitions: Iterable[int]) -> dict[int, int]:
    """Choose the next offset to commit for each partition, and register the attempt in the ledger.

    Each offset is higher than any that was sent for the group and partition before.
    """
    with scene.ledger.lock:
        offsets = {each: len(scene.ledger.attempts(group, each)) + 1 for each in partitions}
        scene.ledger.attempt_commit(group, offsets)
    return offsets


def commit(scene: Scene, connections: Connections, group: str, offsets: Mapping[int, int], **member: Any) -> None:
    """Send OffsetCommit without retrying, and raise Failure if it fails.

    If a server restart lost earlier commits, a retry would overwrite the offsets and hide the loss.
    """
    rows = [
        {"partition_index": key, "committed_offset": value, "committed_metadata": ""} for key, value in offsets.items()
    ]
    coordinator = connections.coordinator(GROUP, group)
    try:
        topics = [{"name": scene.topic.name, "partitions": rows}]
        connections.call(coordinator, "OffsetCommit", group_id=group, topics=topics, **member)
    except Failure as failure:
        if failure.is_retriable:
            scene.ledger.doubt_commit(group, offsets)
        raise
    scene.ledger.commit(group, offsets)


class Committer(Worker):
    """A consumer with manual assignment, which repeatedly checks its group's committed offsets and commits new ones."""

    def __init__(self, scene: Scene, name: str, group: str, partitions: Sequence[int], *, is_old: bool = False) -> None:
        super().__init__(scene, name, is_old=is_old)
        self._group, self._partitions = group, itertools.cycle(partitions)

    def round(self) -> None:
        check_offsets(self.scene, self._connections, self._group)
        sent = now(f"{self.name} began to commit offsets for {self._group}")
        try:
            for partition in itertools.islice(self._partitions, 2):
                commit(self.scene, self._connections, self._group, next_offsets(self.scene, self._group, [partition]))
        except Failure as failure:
            if self._was_undisturbed_since(sent.time_s):
                self._blame(failure, [sent])
            raise


class LastOffsetCheck(SingleTask):
    """A client that waits for the clients in `others` to finish, and then verifies the groups' final offsets."""

    rounds_needed = 0

    def __init__(self, scene: Scene, groups: Sequence[str], others: Sequence[Worker]) -> None:
        super().__init__(scene, "last-offset-check")
        self._groups, self._others = groups, others

    def _repeat(self) -> None:
        for other in self._others:
            other.join()
        super()._repeat()

    def round(self) -> None:
        for group in self._groups:
            check_offsets(self.scene, self._connections, group)
            if not self._ledger.committed(group):
                self.gap = "the server has acknowledged no commit"
