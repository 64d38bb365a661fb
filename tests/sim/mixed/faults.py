"""The faults of the mixed workload: those of `faults/plans.py`, and some that aim at background work."""

import asyncio
import random
from contextlib import contextmanager, suppress

from tests.sim.clients.client import RetriableFailure
from tests.sim.faults.plans import CUT, DISK, FAILING, FREEZE, KILL, POWER, SLOW, STOP, Faults
from tests.sim.faults.restarts import until
from tests.sim.mixed.missing_partitions import start_without_partitions
from tests.sim.mixed.operations.placement import move_leader
from tests.sim.mixed.operations.table import all_partitions
from tests.sim.mixed.worker import Worker

ISOLATION = "isolation"
LEADER_CHANGE = "leader change"
KILL_IN_DISK_WORK = "kill during disk work"
POWER_IN_DISK_WORK = "power cut during disk work"
DATA_LOSS = "data loss"
MISSING_PARTITIONS = "missing partitions"
KINDS = (
    *(STOP, KILL, POWER, FREEZE, CUT, SLOW, DISK, FAILING),
    *(ISOLATION, LEADER_CHANGE, KILL_IN_DISK_WORK, POWER_IN_DISK_WORK, DATA_LOSS, MISSING_PARTITIONS),
)
_ENDING = (STOP, KILL, POWER, FAILING, KILL_IN_DISK_WORK, POWER_IN_DISK_WORK)
DISK_CHANGES = ("create", "write", "truncate", "fsync", "fsync_directory", "rename", "remove", "make_directory")


def possible_kinds(world):
    """Return the faults after which Kafka's guarantees still hold in this cluster."""
    kinds = [STOP, KILL, FREEZE, CUT, SLOW]
    if len(world.cluster.brokers) > 1:
        kinds += [ISOLATION, LEADER_CHANGE]
    if world.choices.is_in_memory:
        return kinds
    kinds += [DISK, KILL_IN_DISK_WORK]
    if world.is_synced:
        kinds += [POWER, POWER_IN_DISK_WORK]
    if world.has_two_disks:
        kinds.append(FAILING)
    if world.choices.replication_factors == [3]:
        kinds.append(DATA_LOSS)
    return kinds


class MixedFaults(Faults):
    def __init__(self, world):
        super().__init__(world.cluster, world.history, is_synced=world.is_synced, is_whole=world.is_whole)
        self._world = world
        self._draw = random.Random(f"{world.seed} faults")
        self._operator = Worker(world, "operator")
        self._ending_count = 0
        self.is_losing_data = False
        """Whether a broker has lost data and is not in sync again. No other broker may crash meanwhile."""

    @contextmanager
    def ending_nodes(self):
        self._ending_count += 1
        try:
            yield
        finally:
            self._ending_count -= 1

    async def _carry_out(self, fault, machine):
        await self._world.guarded(self._inject(fault, machine))

    async def _inject(self, fault, machine):
        if fault.kind == DATA_LOSS:
            await self._lose_data(machine)
        elif fault.kind not in _ENDING:
            with self._world.coverage.fault(fault.kind):
                await self._disturb(fault, machine)
        elif not self.is_losing_data and machine.is_running:
            with self.ending_nodes():
                await self._end_for_a_while(fault, machine)
            if self._draw.random() < 0.5:
                await until(lambda: machine.is_serving)
                await self._make_leader(machine)

    async def _disturb(self, fault, machine):
        if fault.kind == LEADER_CHANGE:
            await self._make_leader(machine)
        elif fault.kind == ISOLATION:
            others = tuple(each.name for each in self.cluster.machines.values() if each is not machine)
            await self._cut(fault._replace(peers=others, direction=0), machine)
        else:
            await super()._carry_out(fault, machine)

    async def _make_leader(self, machine):
        world = self._world

        async def move(partition):
            with suppress(RetriableFailure):
                await move_leader(self._operator, partition, machine.node_id)

        own = [each for each in all_partitions(world) if machine.node_id in world.state(each).replicas]
        if len(self.cluster.brokers) > 1:
            await asyncio.gather(*map(move, own))

    async def _end_for_a_while(self, fault, machine):
        kind = fault.kind
        if kind in (KILL_IN_DISK_WORK, POWER_IN_DISK_WORK):
            await self._crash_in_disk_work(machine, is_power_cut=kind == POWER_IN_DISK_WORK)
        if kind in (POWER, FAILING):
            self._world.storage.damaged.add(machine.node_id)
        with self._world.coverage.fault(kind):
            if kind == FAILING:
                await self._fail_directory(fault, machine)
                return
            if kind in (STOP, KILL, POWER):
                await self.end(kind, machine)
            await asyncio.sleep(fault.lasts_ms / 1000)
        machine.start()

    async def _fail_directory(self, fault, machine):
        """Let a directory fail for a while. The broker may restart meanwhile, and may then refuse to start."""
        if not machine.is_broker or machine.is_disk_failed:
            return
        machine.fail_disk()
        await asyncio.sleep(fault.lasts_ms / 1000)
        if fault.direction:
            await machine.stop()
        machine.kill()
        machine.repair_disk(is_replaced=False)
        machine.start()

    async def _crash_in_disk_work(self, machine, *, is_power_cut):
        """Crash a few disk operations after the next one of a random kind in a partition's directory."""
        disk = machine.disk
        trigger = self._draw.choice(DISK_CHANGES)
        left = self._draw.randint(1, 8)
        is_counting = False
        crashed = self.cluster.loop.create_future()

        def count(operation, path):
            nonlocal left, is_counting
            if self.cluster.current_machine is not machine or operation not in DISK_CHANGES:
                return
            is_counting |= operation == trigger and "checkpoint" not in path
            if is_counting:
                left -= 1
            if not left:
                disk.before_operation = None
                self.cluster.note(machine.name, "crashes before", operation, path)
                self._world.storage.damaged.add(machine.node_id)
                if "__cluster_metadata" in path and disk.votes:
                    del disk.votes[max(disk.votes)]  # the node may neither have stored nor sent its last vote
                machine.crash_inside_call(is_power_cut=is_power_cut)
                crashed.set_result(None)

        disk.before_operation = count
        try:
            await crashed
        finally:
            disk.before_operation = None

    async def _lose_data(self, machine):
        """Let one broker lose its unsynced data or a whole disk, while the others are healthy."""
        world = self._world
        if self._ending_count or self.is_losing_data or not machine.is_broker or not self._is_healthy():
            return
        self.is_losing_data = True
        world.storage.damaged.add(machine.node_id)
        with world.coverage.fault(DATA_LOSS):
            machine.cut_power()
            if world.has_two_disks and self._draw.random() < 0.5:
                machine.repair_disk(is_replaced=True)
            machine.start()
            await until(self._is_healthy)
        self.is_losing_data = False

    async def remove_partitions(self, within_ms):
        """In some seeds, take partition directories away for one start, at a time when no other fault ends a node."""
        world = self._world
        draw = random.Random(f"{world.seed} removal")
        if world.choices.is_in_memory or draw.random() > 0.25:
            return
        deadline_ms = self.cluster.loop.now_ms + within_ms
        await asyncio.sleep(draw.uniform(0.1, 0.6) * within_ms / 1000)
        while self._ending_count or self.is_losing_data:
            if self.cluster.loop.now_ms > deadline_ms:
                return
            await asyncio.sleep(0.1)
        self.is_losing_data = True
        with world.coverage.fault(MISSING_PARTITIONS):
            await start_without_partitions(world, draw)
        self.is_losing_data = False

    def _is_healthy(self):
        return all(machine.is_serving for machine in self.cluster.machines.values()) and self._is_whole()

    async def heal(self):
        for machine in self.cluster.machines.values():
            machine.disk.before_operation = None
        await super().heal()
