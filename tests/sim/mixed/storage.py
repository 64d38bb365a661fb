"""Checks what clients cannot see of the brokers' storage."""

import logging
from collections import defaultdict
from contextlib import contextmanager
from unittest import mock

from klamm.coordinators.shares import SHARE_STATE_TOPIC
from klamm.kproto.errors import KafkaError
from klamm.log.dirs.leftovers import FUTURE_SUFFIX
from klamm.log.partition import swap
from klamm.log.partition.partition_log import PartitionLog
from klamm.server.replication.coordinator_partition import LocalCoordinatorPartition
from tests.sim.mixed.operations.table import all_partitions

_DAMAGE_LOGGERS = ("klamm.log.partition", "klamm.log.segment", "klamm.log.producers", "klamm.log.cleaner")


class StorageChecker(logging.Handler):
    def __init__(self, world):
        super().__init__(logging.WARNING)
        self._world = world
        self.damaged = set()
        """The ids of the nodes whose files may be incomplete, for example after a power cut."""
        self.swaps = 0
        """How often a compacted segment has replaced others."""
        self.compacted_below = {}
        """The offset below which compaction may have rewritten a log, by node id, topic id and partition."""
        self.refused_batches = defaultdict(list)
        """The batches that a coordinator could not append, by log."""
        self._sealing = set()
        """The node id and path of each rolled segment whose indexes are not written yet, so a kill can lose them."""

    def emit(self, record):
        """Fail if a node reports damaged files although nothing has damaged them."""
        cluster = self._world.cluster
        machine = cluster.current_machine
        if machine is None:
            return
        cluster.log.append(f"@{cluster.loop.time():.3f} {machine.name} warns: {record.getMessage()}")
        reports_damage = record.name.startswith(_DAMAGE_LOGGERS) or "has a gap" in record.msg
        path, _, problem = record.getMessage().partition(": ")
        is_interrupted_roll = (machine.node_id, path) in self._sealing and "; rebuilding" in problem
        # Startup can rebuild the same indexes twice, so the excuse is not used up by its first warning.
        if reports_damage and machine.node_id not in self.damaged and not is_interrupted_roll:
            cluster.fail(f"{machine.name} reports damage without a cause: {record.getMessage()}")

    @contextmanager
    def watching(self):
        usual_swap = swap.swap_in

        def swap_in(log, *arguments):
            self.swaps += 1
            if (machine := self._world.cluster.current_machine) is not None:
                self.compacted_below[machine.node_id, log.topic_id, log.partition] = log.active_segment.base_offset
            if not log.config.is_compact:
                self._world.cluster.fail(f"{log.directory} is compacted, although its policy no longer allows that")
            return usual_swap(log, *arguments)

        usual_sealing_job = PartitionLog._sealing_job

        def sealing_job(log, sealed, *arguments):
            segment = (self._world.cluster.current_machine.node_id, sealed.path)
            self._sealing.add(segment)
            job = usual_sealing_job(log, sealed, *arguments)

            def run():
                job()
                self._sealing.discard(segment)

            return run

        usual_increment = PartitionLog.increment_log_start_offset

        def increment_log_start_offset(log, offset):
            is_unsynced = offset > max(log.log_start_offset, log.synced_offset)
            # The copy of a move is synced before it serves. It replaces an existing replica only if it lacks nothing.
            is_served = log.topic == SHARE_STATE_TOPIC and not log.directory.endswith(FUTURE_SUFFIX)
            if is_served and is_unsynced and self._world.cluster.current_machine is not None:
                self._world.cluster.fail(f"{log.directory} deletes share state before its snapshots are synced")
            usual_increment(log, offset)

        usual_append = LocalCoordinatorPartition.append

        def append(partition, batch):
            try:
                return usual_append(partition, batch)
            except KafkaError:
                self.refused_batches[partition._partition.log].append(bytes(batch))
                raise

        logger = logging.getLogger("klamm")
        usual_level = logger.level
        logger.setLevel(min(logger.getEffectiveLevel(), logging.WARNING))
        logger.addHandler(self)
        try:
            with (
                mock.patch.object(swap, "swap_in", swap_in),
                mock.patch.object(PartitionLog, "_sealing_job", sealing_job),
                mock.patch.object(PartitionLog, "increment_log_start_offset", increment_log_start_offset),
                mock.patch.object(LocalCoordinatorPartition, "append", append),
            ):
                yield
        finally:
            logger.removeHandler(self)
            logger.setLevel(usual_level)

    def unfinished_work(self):
        """Return what keeps the cluster from being settled, or None."""
        world = self._world
        for machine in world.cluster.machines.values():
            if not machine.is_serving or machine.is_stopping:
                return f"{machine.name} does not serve"
            if machine.is_broker and machine.node_id not in world.image.cluster.unfenced:
                return f"{machine.name} is fenced"
            if machine.node.log_dirs.futures:
                return f"{machine.name} is moving {min(machine.node.log_dirs.futures)} to another directory"
        return next(filter(None, map(self._unfinished_in, all_partitions(world))), None)

    def _unfinished_in(self, partition):
        state = self._world.state(partition)
        if not state.has_leader:
            return f"{partition} has no leader"
        if set(state.isr) != set(state.replicas):
            return f"the ISR of {partition} is {state.isr}, but its replicas are {state.replicas}"
        if state.adding_replicas or state.removing_replicas:
            return f"{partition} is being reassigned"
        nodes = {node_id: self._world.cluster.machines[node_id].node for node_id in state.replicas}
        logs = {node_id: node.log_dirs.get(partition.topic, partition.index) for node_id, node in nodes.items()}
        if None in logs.values():
            return f"a replica of {partition} has no log"
        leader = logs[state.leader]
        for node_id, log in logs.items():
            if not log.log_end_offset == log.high_watermark == leader.log_end_offset:
                ends = f"{log.high_watermark} of {log.log_end_offset}"
                return f"n{node_id} has committed {ends} of {partition}, whose leader ends at {leader.log_end_offset}"
            if log.log_start_offset < leader.log_start_offset:
                return f"n{node_id} does not know that {partition} starts at {leader.log_start_offset}"
            actual = nodes[node_id].log_dirs.directory_id_of(partition.topic, partition.index)
            if self._world.has_two_disks and state.directory(node_id) != actual:
                return f"the metadata has the wrong directory for {partition} on n{node_id}"
        return None
