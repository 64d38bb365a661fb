"""One seed of the whole-node simulation: a cluster, its clients, its faults and the final checks."""

from __future__ import annotations

import asyncio
import random
from collections.abc import Coroutine, Mapping
from typing import Any

from tests.sim.checks.history import History, Key, Violation
from tests.sim.checks.nodes import NodeChecker, tracebacks_fail
from tests.sim.clients import admin as sim_admin
from tests.sim.clients import consumer as sim_consumer
from tests.sim.clients.admin import Admin
from tests.sim.clients.client import Client, RetriableFailure
from tests.sim.clients.consumer import Member
from tests.sim.clients.producer import Producer, all_ended
from tests.sim.faults import disruptions as sim_disruptions
from tests.sim.faults import plans as sim_faults
from tests.sim.faults.disruptions import Disruptions
from tests.sim.faults.plans import Faults
from tests.sim.faults.restarts import MissingDirectories, Voters
from tests.sim.machines.cluster import (
    BROKER,
    BROKER_PORT,
    COMBINED,
    CONTROLLER,
    DATA,
    MORE_DATA,
    Layout,
    SimCluster,
)
from tests.sim.machines.disk import small_sizes
from tests.sim.machines.loop import Stuck

CHAOS_MS = 12_000
STARTED_MS = 30_000
WRITABLE_MS = 30_000
SETTLED_MS = 60_000
IN_SYNC_MS = 40_000
GROUP = "readers"


class World:
    """One seed: the cluster, its clients and its faults."""

    chaos_ms = CHAOS_MS

    def __init__(
        self,
        seed: int,
        layout: Layout | None = None,
        more_settings: Mapping[str, str] | None = None,
        *,
        is_traced: bool = False,
        is_busy: bool = False,
    ) -> None:
        draw = self.random = random.Random(seed)
        self.seed = seed
        self.layout = layout or LAYOUTS[draw.choice(DRAWN)]
        brokers = [node_id for node_id, roles in self.layout.items() if BROKER in roles]
        self.is_synced = draw.random() < 0.5
        """Whether everything is synced before it is answered, so that cuts of the power may come at any time."""
        settings = {"log.flush.interval.messages": "1"} if self.is_synced else {}
        election_ms = draw.choice((1000, 1000, 100))
        self.has_two_disks = draw.random() < 0.5
        if self.has_two_disks:
            settings["log.dirs"] = f"{DATA},{MORE_DATA}"
        settings["leader.imbalance.check.interval.seconds"] = draw.choice(("1", "1", "300"))
        settings["controller.quorum.election.timeout.ms"] = str(election_ms)
        settings["controller.quorum.fetch.timeout.ms"] = str(election_ms + 1000)
        settings["controller.quorum.election.backoff.max.ms"] = str(election_ms)
        self.cluster = self._new_cluster({**settings, **(more_settings or {})})
        self.cluster.is_traced = is_traced
        self._is_busy = is_busy
        for machine in self.cluster.machines.values():
            machine.disk.keeps_open_names = is_busy
        self.history = History()
        self.watch = NodeChecker(self.cluster)
        self.cluster.controller_id = lambda: self.watch.controller_id() or 1 + seed % len(self.layout)
        self.faults = Faults(
            self.cluster,
            self.history,
            is_synced=self.is_synced,
            is_whole=self.is_whole,
        )
        self.replication_factor = min(len(brokers), 3)
        self.keys: list[Key] = [("t", index) for index in range(draw.choice((1, 2, 3)))]
        self.clients = [Client(self.cluster, self.history, f"c{n}") for n in range(1, 3)]
        self.producers: list[Producer] = []
        self._tasks: list[asyncio.Task[Any]] = []

    def _new_cluster(self, settings: Mapping[str, str]) -> SimCluster:
        return SimCluster(self.seed, self.layout, settings)

    def run(self) -> None:
        """Raises Violation."""
        loop = self.cluster.loop
        with small_sizes(), self.watch.quorum(), tracebacks_fail(self.cluster):
            try:
                loop.run_until_complete(self._run())
            except Stuck as stuck:
                raise Violation(str(stuck)) from None
            finally:
                loop.close()

    async def _run(self) -> None:
        cluster = self.cluster
        cluster.note("seed", self.seed, "nodes", dict(self.layout), "synced", self.is_synced)
        for machine in cluster.machines.values():
            machine.start()
        disruptions = Disruptions(self) if self.seed >= sim_disruptions.FIRST_SEED else None
        if disruptions is not None:
            stalling = self.guarded(disruptions.stall_at_startup())
            await self._within(STARTED_MS, "a node does not serve after a stall at startup", stalling)
        await self._within(STARTED_MS, "the topic is not there", self.guarded(self._create()))
        producing = self._begin()
        kinds = tuple(kind for kind in sim_faults.KINDS if self._may_happen(kind))
        names = [client.name for client in self.clients]
        until_ms = cluster.loop.now_ms + self.chaos_ms
        plan = self._plan(names, kinds, until_ms)
        running = asyncio.ensure_future(self.faults.run(plan))
        if self._is_busy:
            self._tasks.append(asyncio.ensure_future(self.faults.hold_files(random.Random(self.seed), until_ms)))
        await self._watch_until(until_ms)
        running.cancel()
        await self._heal()
        if disruptions is not None:
            disrupting = self.guarded(disruptions.run(self._may_happen(sim_faults.POWER)))
            await self._within(3 * SETTLED_MS, "I10: the cluster has not recovered from a disruption", disrupting)
        self.history.is_lossy = False if self.history.era == 0 else self.history.is_lossy
        for producer in self.producers:
            producer.is_ending = True
        self.admin.is_ending = True
        await self._within(WRITABLE_MS, "I10: not everything is acknowledged", all_ended(producing, WRITABLE_MS))
        await self._judge()

    def _plan(self, clients: list[str], kinds: tuple[str, ...], until_ms: float) -> list[sim_faults.Fault]:
        return sim_faults.plan(self.random, list(self.cluster.machines), clients, kinds, until_ms)

    async def _heal(self) -> None:
        """No more faults."""
        await self.faults.heal()

    def is_whole(self) -> bool:
        """Whether all replicas are in sync. Before a new life is registered, the ISR may still have the one before."""
        is_registered = all(machine.broker_epoch >= 0 for machine in self.cluster.brokers)
        return is_registered and self.watch.missing_in_sync() is None

    def _may_happen(self, kind: str) -> bool:
        if kind == sim_faults.FAILING:
            return self.has_two_disks and self.replication_factor > 1
        # Without syncs a cut of the power may lose what was answered, if it meets all of the ISR.
        return kind != sim_faults.POWER or self.is_synced or len(self.layout) == 1

    async def _create(self) -> None:
        configs = {"retention.ms": "-1", "internal.segment.bytes": str(self.random.choice((6000, 20000, 1 << 20)))}
        await sim_admin.create_topic(self.clients[0], "t", len(self.keys), self.replication_factor, configs)

    def _begin(self) -> list[asyncio.Task[Any]]:
        """Let the clients work; gives the tasks of the producers."""
        draw = self.random
        producing = []
        for key in self.keys:
            for n in range(draw.choice((1, 2))):
                client = draw.choice(self.clients)
                producer = Producer(
                    client,
                    key,
                    f"p{n}-{key[1]}",
                    is_idempotent=draw.random() < 0.8,
                    window=draw.choice((1, 3, 5)),
                    pause_ms=draw.choice((30, 100, 300)),
                )
                self.producers.append(producer)
                producing.append(self._spawn(client, producer.run()))
            client = draw.choice(self.clients)
            self._spawn(client, sim_consumer.read_on(client, key))
        for client in self.clients:
            self._spawn(client, Member(client, GROUP, self.keys).run())
        client = draw.choice(self.clients)
        self.admin = Admin(client, self.replication_factor)
        self._spawn(client, self.admin.run())
        return producing

    def _spawn(self, client: Client, work: Coroutine[Any, Any, Any]) -> asyncio.Task[Any]:
        task = client.owner.spawn(self.guarded(work))
        self._tasks.append(task)
        return task

    async def guarded(self, work: Coroutine[Any, Any, Any]) -> Any:
        try:
            return await work
        except Violation as violation:
            self.cluster.fail(str(violation))
        except Exception as error:
            self.cluster.fail(f"a client ends with {error!r}", error)
        return None

    def _check(self) -> None:
        self.watch.look()
        cluster = self.cluster
        for error in cluster.loop.errors:
            cluster.fail(f"nobody has taken care of this: {error}")
        if cluster.failures:
            raise Violation(cluster.failures[0])

    async def _watch_until(self, until_ms: float) -> None:
        while self.cluster.loop.now_ms < until_ms:
            await asyncio.sleep(0.05)
            self._check()

    async def _within(self, ms: float, otherwise: str, work: Coroutine[Any, Any, Any]) -> None:
        task = asyncio.ensure_future(work)
        deadline_ms = self.cluster.loop.now_ms + ms
        while not task.done():
            await asyncio.sleep(0.05)
            self._check()
            if self.cluster.loop.now_ms > deadline_ms:
                raise Violation(f"{otherwise} after {ms / 1000:.0f} s")
        self._check()
        if task.result() is False:
            raise Violation(otherwise)

    # -- at the end --

    async def _judge(self) -> None:
        judge = Client(self.cluster, self.history, "judge")
        for client in self.clients:
            # A leader that was cut off until now may not know yet that it was replaced, and has less than they saw.
            judge.epochs.update({key: max(epoch, judge.epochs.get(key, -1)) for key, epoch in client.epochs.items()})
        await self._within(SETTLED_MS, "the log cannot be read", self.guarded(self._judge_logs(judge)))
        await self._within(SETTLED_MS, "metadata is not what was answered", self.guarded(self._judge_metadata(judge)))
        self.watch.compare_metadata()
        self.watch.compare_replicas()
        if self._is_busy:
            self.history.counts["refusals"] += sum(each.disk.refusals for each in self.cluster.machines.values())
        self.history.counts["snapshots of the metadata fetched"] += self.watch.snapshots_fetched
        self._check()

    async def _judge_logs(self, judge: Client) -> None:
        for key in self.keys:
            while True:
                try:
                    rows = await sim_consumer.read_all(judge, key)
                    break
                except RetriableFailure:
                    await judge.rest()
            ledger = self.history.ledger(key)
            ledger.judge(rows)
            self.history.counts["holes"] += ledger.holes
            self.history.counts["records at the end"] += len(rows)

    async def _judge_metadata(self, judge: Client) -> None:
        """Every broker comes to tell what was answered."""
        deadline_ms = self.cluster.loop.now_ms + IN_SYNC_MS
        for machine in self.cluster.brokers:
            while True:
                try:
                    difference = self.watch.missing_in_sync() or await sim_admin.judge(
                        judge, (machine.name, BROKER_PORT + machine.port_shift)
                    )
                except RetriableFailure:
                    difference = "no answer"
                if difference is None:
                    break
                if self.cluster.loop.now_ms > deadline_ms:
                    raise Violation(difference)
                await judge.rest()

    @property
    def digest(self) -> tuple[int, int, int]:
        """What two runs of one seed must have in common."""
        return self.cluster.network.digest, self.cluster.loop.steps, self.cluster.network.delivered_bytes


class RestartWorld(World):
    """Half as long a time of faults, in which the voters change. Then come the restarts of `faults/restarts.py`."""

    chaos_ms = CHAOS_MS // 2

    def _new_cluster(self, settings: Mapping[str, str]) -> SimCluster:
        controllers = sum(CONTROLLER in roles for roles in self.layout.values())
        self._has_dynamic_voters = controllers > 1 and self.random.random() < 0.7
        return SimCluster(self.seed, self.layout, settings, has_dynamic_voters=self._has_dynamic_voters)

    def _begin(self) -> list[asyncio.Task[Any]]:
        if self._has_dynamic_voters:
            self._voters = Voters(self.cluster, self.history, random.Random(self.seed ^ 0x707E))
            self._changing = asyncio.ensure_future(self.guarded(self._voters.change_all_the_time()))
        return super()._begin()

    async def _heal(self) -> None:
        await super()._heal()
        if self._has_dynamic_voters:
            self._changing.cancel()
            await self._within(SETTLED_MS, "the voters do not change", self.guarded(self._voters.change_and_restart()))
        missing = MissingDirectories(self, self.random)
        await self._within(3 * SETTLED_MS, "I10: the replicas are not in sync", self.guarded(missing.run()))


LAYOUTS: dict[str, Layout] = {
    "1": {1: COMBINED},
    "3": dict.fromkeys((1, 2, 3), COMBINED),
    "1+3": {1: CONTROLLER, 2: BROKER, 3: BROKER, 4: BROKER},
    "5+1": {**dict.fromkeys((1, 2, 3, 4, 5), CONTROLLER), 6: BROKER},
    "3+2": {1: CONTROLLER, 2: CONTROLLER, 3: CONTROLLER, 4: BROKER, 5: BROKER},
}
"""Combined nodes, or controllers + brokers."""
DRAWN = ("1", "3", "3", "1+3", "3+2", "5+1")
"""What a seed takes one of."""


SNAPSHOTS = {
    "metadata.log.max.record.bytes.between.snapshots": "3000",
    "metadata.max.retention.bytes": "6000",
    "controller.quorum.fetch.snapshot.max.bytes": "1500",
}
"""Snapshots of the metadata all the time, and hardly a log behind them: who was away gets one, in pieces."""
