"""Generates a plan of faults from the seed, and applies it to a cluster while clients run."""

from __future__ import annotations

import asyncio
import random
from collections.abc import Callable
from typing import TYPE_CHECKING, Final, NamedTuple

if TYPE_CHECKING:
    from tests.sim.checks.history import History
    from tests.sim.machines.cluster import Machine, SimCluster

KILL, POWER, STOP, FREEZE, CUT, SLOW, DISK = "kill", "power", "stop", "freeze", "cut", "slow", "disk"
FAILING = "failing disk"
KINDS: Final = (KILL, KILL, POWER, STOP, FREEZE, CUT, CUT, SLOW, DISK, FAILING, FAILING)


class Fault(NamedTuple):
    """One thing that happens. `node_id` is whom it happens to, 0: whoever is the active controller then.

    `peers`: the hosts that a cut or slow link is to; `direction` 0 both ways, 1 only from the node, 2 only to it.
    For a failing disk 0: it is replaced while the node is down; 1: it fails, and works again after a restart;
    2: it fails and is replaced.
    """

    at_ms: float
    kind: str
    node_id: int
    lasts_ms: float
    peers: tuple[str, ...] = ()
    direction: int = 0


def plan(
    draw: random.Random, node_ids: list[int], clients: list[str], kinds: tuple[str, ...], until_ms: float
) -> list[Fault]:
    """The faults of a run, in order of time."""
    faults = []
    period_ms = draw.choice((400, 1200, 3000))
    at_ms = draw.uniform(200, 2000)
    while at_ms < until_ms:
        kind, node_id = draw.choice(kinds), draw.choice([0, *node_ids])
        others = [f"n{n}" for n in node_ids if n != node_id] + clients
        peers = tuple(sorted(draw.sample(others, draw.randint(1, len(others)))))
        lasts_ms = draw.choice((1, 50, 500, 2500, 6000)) * draw.uniform(0.5, 1.5)
        faults.append(Fault(at_ms, kind, node_id, lasts_ms, peers, draw.randrange(3)))
        at_ms += draw.uniform(0.2, 1.8) * period_ms
    return faults


class Faults:
    """Carries a plan out."""

    def __init__(self, cluster: SimCluster, history: History, *, is_synced: bool, is_whole: Callable[[], bool]) -> None:
        """`is_whole`: whether all replicas are in sync, so that a disk may be lost."""
        self.cluster, self.history, self.is_synced, self._is_whole = cluster, history, is_synced, is_whole
        self._tasks: list[asyncio.Task[None]] = []
        self._is_losing = False
        """Whether a disk is about to be lost."""

    async def run(self, faults: list[Fault]) -> None:
        for fault in faults:
            await asyncio.sleep(max(fault.at_ms / 1000 - self.cluster.loop.time(), 0))
            machine = self.cluster.machines[fault.node_id or self.cluster.controller_id()]
            self.history.counts[f"fault: {fault.kind}"] += 1
            self._tasks.append(asyncio.ensure_future(self._carry_out(fault, machine)))

    async def hold_files(self, draw: random.Random, until_ms: float) -> None:
        """Other programs open files of running nodes, each for up to two seconds."""
        while self.cluster.loop.now_ms < until_ms:
            await asyncio.sleep(0.03)
            machine = draw.choice(list(self.cluster.machines.values()))
            if machine.is_serving and machine.node is not None and not machine.is_disk_failed:
                path = draw.choice(machine.config.log_dirs)
                while machine.disk.is_directory(path) and (names := machine.disk.list_directory(path)):
                    folders = [name for name in names if machine.disk.is_directory(f"{path}/{name}")]
                    path += "/" + draw.choice(names + folders * 3)
                if not machine.disk.is_directory(path) and machine.disk.exists(path):
                    self.cluster.note("held", machine.name, path)
                    self.cluster.loop.call_later(draw.uniform(0, 2), machine.disk.open_read_only(path).close)

    async def _carry_out(self, fault: Fault, machine: Machine) -> None:
        kind, lasts_s = fault.kind, fault.lasts_ms / 1000
        if kind == FREEZE:
            machine.freeze()
            await asyncio.sleep(lasts_s)
            machine.thaw()
        elif kind == CUT:
            await self._cut(fault, machine)
        elif kind == SLOW:
            links = {(machine.name, peer) for peer in fault.peers} | {(peer, machine.name) for peer in fault.peers}
            self.cluster.note("slow", machine.name, *fault.peers)
            self.cluster.network.slow_ms.update(dict.fromkeys(links, 80.0))
            await asyncio.sleep(lasts_s)
            for link in links:
                self.cluster.network.slow_ms.pop(link, None)
        elif kind == DISK:
            usual_ms, machine.disk.delay_ms = machine.disk.delay_ms, 400.0
            await asyncio.sleep(lasts_s)
            machine.disk.delay_ms = min(usual_ms, 20.0)
        elif kind == FAILING:
            await self._fail_disk(fault, machine)
        else:
            await self.end(kind, machine)
            await asyncio.sleep(lasts_s)
            machine.start()

    async def end(self, kind: str, machine: Machine) -> None:
        """End a node by KILL, STOP or POWER."""
        if kind == KILL:
            machine.kill()
        elif kind == STOP:
            await machine.stop()
        elif machine.is_running:
            machine.cut_power()
            if len(self.cluster.machines) == 1:
                self.history.power_was_cut(is_synced=self.is_synced)

    async def _fail_disk(self, fault: Fault, machine: Machine) -> None:
        for _ in range(50):
            if self._is_whole() and not self._is_losing:
                break
            await asyncio.sleep(0.1)
        else:
            return
        if not machine.is_broker or not machine.is_serving or machine.is_disk_failed:
            return
        self.history.counts["disks lost"] += 1
        self._is_losing = True
        await self._lose_disk(fault, machine)
        self._is_losing = False

    async def _lose_disk(self, fault: Fault, machine: Machine) -> None:
        if fault.direction:
            machine.fail_disk()
            await asyncio.sleep(fault.lasts_ms / 1000)
            machine.kill()
        else:
            await machine.stop()
        if not machine.is_running:
            machine.repair_disk(is_replaced=fault.direction != 1)
            machine.start()

    async def _cut(self, fault: Fault, machine: Machine) -> None:
        links = set()
        for peer in fault.peers:
            if fault.direction != 2:
                links.add((machine.name, peer))
            if fault.direction != 1:
                links.add((peer, machine.name))
        self.cluster.note("cut", machine.name, fault.direction, *fault.peers)
        self.cluster.network.cut |= links
        await asyncio.sleep(fault.lasts_ms / 1000)
        self.cluster.network.cut -= links
        self.cluster.note("joined", machine.name, *fault.peers)

    async def heal(self) -> None:
        """No fault from now on, and every node runs; done when those that were about to stop have."""
        cluster = self.cluster
        for machine in cluster.machines.values():
            machine.thaw()
        for machine in cluster.machines.values():
            while machine.is_stopping:
                await asyncio.sleep(0.01)
        for task in self._tasks:
            task.cancel()
        cluster.note("healed")
        cluster.network.cut.clear()
        cluster.network.slow_ms.clear()
        for machine in cluster.machines.values():
            if machine.is_disk_failed:
                machine.kill()
                machine.repair_disk(is_replaced=False)
            machine.disk.heal()
            machine.disk.delay_ms = 1.0
            machine.start()
