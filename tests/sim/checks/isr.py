"""Checks that every in-sync replica always has the same bytes for all that the leader has committed.

The check runs whenever that could change: when a leader commits, a replica joins the ISR, or a log is truncated.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from typing import TYPE_CHECKING, Any
from unittest import mock

from klamm.kproto.records import batches, iter_records
from klamm.log.partition.partition_log import PartitionLog
from klamm.server.replication.partition import Partition

if TYPE_CHECKING:
    from klamm.metadata.image.image import MetadataImage
    from tests.sim.machines.cluster import Machine, SimCluster

Key = tuple[bytes, int]
"""Topic id and partition."""


class IsrChecker:
    """Partitions with one replica only are not looked at."""

    def __init__(self, cluster: SimCluster) -> None:
        self.cluster = cluster
        self._committed: dict[Key, dict[int, bytes]] = {}
        """What leaders have committed: base offset to batch."""
        self.ignored: set[str] = set()
        """Topics whose replicas differ, as each deletes or compacts records in its own time."""
        self._ends: dict[Key, int] = {}
        self._isrs: dict[Key, frozenset[int]] = {}

    @contextmanager
    def watching(self) -> Iterator[None]:
        usual_advance = Partition.advance

        def advance(partition: Partition) -> None:
            before = partition.log.high_watermark
            usual_advance(partition)
            if partition.log.high_watermark > before:
                self._on_commit(partition, before)

        with ExitStack() as stack:
            stack.enter_context(mock.patch.object(Partition, "advance", advance))
            for name in ("truncate_to", "truncate_fully"):
                stack.enter_context(mock.patch.object(PartitionLog, name, self._checked(getattr(PartitionLog, name))))
            yield

    def _checked(self, truncate: Any) -> Any:
        def checked(log: PartitionLog, offset: int, *rest: Any, **more: Any) -> Any:
            self._on_truncation(log, offset)
            return truncate(log, offset, *rest, **more)

        return checked

    def _on_commit(self, partition: Partition, before: int) -> None:
        if self.cluster.machines[partition.leader_id].is_lost(partition.log) or partition.topic in self.ignored:
            return
        key = partition.topic_id, partition.index
        rows = batches_of(partition.log, before, partition.log.high_watermark)
        committed = self._committed.setdefault(key, {})
        leader = f"n{partition.leader_id}"
        for offset, data in rows.items():
            if committed.setdefault(offset, data) != data:
                self._fail(partition.log, f"{leader} commits another batch at {offset} than was committed there")
            if not partition.topic.startswith("__") and not has_max_timestamp(data):
                self._fail(partition.log, f"the header at {offset} has another highest timestamp than its records")
        self._ends[key] = max(self._ends.get(key, 0), partition.log.high_watermark)
        end = partition.log.high_watermark
        for machine, log in self._in_sync(key):
            if log is not partition.log and batches_of(log, before, end) != rows:
                what = f"{leader} commits {before} to {end}, {machine.name} is in sync and ends at {log.log_end_offset}"
                self._fail(log, what)

    def _on_truncation(self, log: PartitionLog, offset: int) -> None:
        if log.topic_id is None:
            return
        key = log.topic_id, log.partition
        if offset < self._ends.get(key, 0) and offset < log.log_end_offset:
            for machine, known in self._in_sync(key):
                if known is log:
                    self._fail(log, f"{machine.name} is in sync and truncates its log to {offset} of {self._ends[key]}")

    def look(self, image: MetadataImage) -> None:
        """Compare all that is committed with the logs of replicas that have come in."""
        for topic in image.topics.by_id.values():
            for index, partition in topic.partitions.items():
                key, isr = (topic.topic_id, index), frozenset(partition.isr)
                joined = isr - self._isrs.get(key, isr)
                self._isrs[key] = isr
                if not joined or key not in self._committed or topic.name.startswith("__"):
                    continue  # compaction changes the internal topics' batches
                for machine, log in self._in_sync(key):
                    if machine.node_id in joined:
                        self._compare(key, machine, log)

    def _compare(self, key: Key, machine: Machine, log: PartitionLog) -> None:
        has = batches_of(log, log.log_start_offset, self._ends[key])
        for offset, data in self._committed[key].items():
            if offset >= log.log_start_offset and has.get(offset) != data:
                self._fail(log, f"{machine.name} has come in without what is committed at {offset}")
                return

    def _in_sync(self, key: Key) -> list[tuple[Machine, PartitionLog]]:
        """The replicas that the newest metadata has in sync, and that run as the brokers it means."""
        nodes = [machine.node for machine in self.cluster.machines.values() if machine.node is not None]
        image = max((node.metadata.image for node in nodes), key=lambda image: image.offset)
        partition = image.topics.partition(*key)
        found = []
        for machine in self.cluster.brokers if partition is not None else ():
            registered = image.cluster.brokers.get(machine.node_id)
            if partition is None or machine.node_id not in partition.isr or registered is None:
                continue
            node = machine.node
            if node is None or not machine.is_serving or machine.broker_epoch != registered.broker_epoch:
                continue
            own = node.log_dirs.get(image.topics.by_id[key[0]].name, key[1])
            if own is not None and own.topic_id == key[0] and not machine.is_lost(own):
                found.append((machine, own))
        return found

    def _fail(self, log: PartitionLog, what: str) -> None:
        self.cluster.fail(f"I3: {log.topic}-{log.partition}: {what}")


def has_max_timestamp(data: bytes) -> bool:
    """Whether a batch's header has the highest timestamp of its records: retention and searches by time rest on it."""
    (batch,) = batches(data)
    if batch.is_control or batch.count == 0:  # the `gap` of the `produce` control is an empty batch
        return True
    return batch.max_timestamp == max(record.timestamp for record in iter_records(batch))


def batches_of(log: PartitionLog, start: int, end: int) -> dict[int, bytes]:
    """The batches of a log from `start` on and below `end`, by their base offsets."""
    rows: dict[int, bytes] = {}
    offset = max(start, log.log_start_offset)
    while offset < min(end, log.log_end_offset):
        data = memoryview(bytes(log.read(offset, 1 << 20, min_one=True, max_offset=end).data))
        if not data:
            break
        for batch in batches(data):
            if batch.next_offset <= end:
                rows[batch.base_offset] = bytes(batch.view)
            offset = batch.next_offset
    return rows
