"""Simulates controls on whole nodes: `python -m tests.sim.controls --seeds 1000 --from 0`.

The workload of `groups.py` must process each input once while two tests call controls at random. With odd seeds, nodes
and links also fail, and a control may return an error. With even seeds, each control must succeed and take effect on
every replica, and live members must stay in their groups. A final reset must leave no data.
"""

from __future__ import annotations

import asyncio
import math
import random
import sys
from collections.abc import Awaitable, Callable, Iterator, Mapping, Sequence
from typing import Any

from klamm.control.dispatch import run_control
from klamm.control.disruptions.advance import ClusterAges
from klamm.control.errors import CONFLICT, NOT_FOUND, ControlError, Warned
from klamm.launch.control_setup import start_observing
from klamm.log.partition.partition_log import PartitionLog
from klamm.server.topic_listing import INTERNAL_TOPICS
from tests.sim.checks.controls import RETENTION_MS, SESSION_MS, Advance, SteadyMember, Writer
from tests.sim.checks.history import Key, Violation
from tests.sim.clients import admin as sim_admin
from tests.sim.clients.client import Client
from tests.sim.faults import plans as sim_faults
from tests.sim.groups import GROUP, GroupWorld
from tests.sim.machines.cluster import SimCluster
from tests.sim.machines.controlled import take_control
from tests.sim.transactions import main
from tests.sim.world import LAYOUTS

STEADY = "steady"
SPANS_MS = (0, 900, 70_000, RETENTION_MS // 3, 2 * RETENTION_MS)
LONG_CALLS_MAX = 10
"""All calls together stay below the day after which producers expire."""
RULES: tuple[dict[str, Any], ...] = (
    {"do": "lose_response", "api": "Produce"},
    {"do": "lose_response", "api": ["EndTxn", "TxnOffsetCommit"]},
    {"do": "lose_request", "api": "*Heartbeat"},
    {"do": "error", "api": "Produce", "topic": "out", "partition": 0, "error": "NOT_LEADER_OR_FOLLOWER"},
    {"do": "error", "api": "TxnOffsetCommit", "error": "COORDINATOR_LOAD_IN_PROGRESS"},
    {"do": "delay", "api": "Produce", "ms": 300},
    {"do": "hold", "api": ["Fetch", "EndTxn"]},
)


Order = Callable[[random.Random], Awaitable[object]]


class ControlledWorld(GroupWorld):
    """The workload of `groups.py`, and two tests that call controls at random. Subclasses choose the controls."""

    chaos_ms = 2000
    producer_counts = (1,)
    logs_requests = False

    def __init__(self, seed: int, *, is_traced: bool = False) -> None:
        super().__init__(seed, is_traced=is_traced)
        self.replication_factor = len(self.layout)
        self.is_calm = seed % 2 == 0
        self.controlled = take_control(self.cluster, logs_requests=self.logs_requests)
        self.keys, self.outputs = self.keys[:2], self.outputs[:1]
        for client in self.clients:
            client.slowness = 3
        self._is_ordering = True

    def _new_cluster(self, settings: Mapping[str, str]) -> SimCluster:
        """Half of the seeds have one node, as most tests do."""
        if self.seed % 4 < 2:
            return super()._new_cluster(settings)
        self.layout = LAYOUTS["1"]
        alone = {name: "1" for name in settings if name.endswith((".replication.factor", ".min.isr"))}
        return super()._new_cluster({**settings, **alone})

    def _may_happen(self, kind: str) -> bool:
        if kind == sim_faults.POWER and len(self.layout) == 1:
            return False  # committed transactions may be lost
        return kind != sim_faults.FAILING and super()._may_happen(kind)  # the checks read logs from outside

    def _plan(self, clients: list[str], kinds: tuple[str, ...], until_ms: float) -> list[sim_faults.Fault]:
        """The start of the nodes takes a large part of this short world, and is left alone."""
        plan = [] if self.is_calm else super()._plan(clients, kinds, self.chaos_ms)
        return [fault._replace(at_ms=self._now_ms + fault.at_ms) for fault in plan]

    async def _await_control(self) -> None:
        while not all(node.is_ready for node in self.controlled.nodes.values()):
            await asyncio.sleep(0.05)
        await start_observing(self.controlled)

    def _begin(self) -> list[asyncio.Task[Any]]:
        draws = (random.Random(self.seed * 2 + number) for number in range(2))
        self._tests = [asyncio.ensure_future(self.guarded(self._order_all(draw))) for draw in draws]
        return super()._begin()

    async def _heal(self) -> None:
        self._is_ordering = False
        await super()._heal()
        await self._within(self.settled_ms, "C5: a control does not return", asyncio.wait(self._tests))

    def _orders(self) -> Sequence[Order]:
        """Return the steps from which the tests choose."""
        raise NotImplementedError

    async def _order_all(self, draw: random.Random) -> None:
        orders = self._orders()
        while self._is_ordering:
            await asyncio.sleep(draw.uniform(0.1, 0.6))
            await draw.choice(orders)(draw)

    async def _call(self, name: str, *, may_time_out: bool = False, **arguments: Any) -> Any:
        """The result, or None after an error that the state of the cluster explains."""
        self.cluster.note("control", name, arguments)
        try:
            result = await run_control(self.controlled, name, {"timeout": 10 if self.is_calm else 3, **arguments})
        except ControlError as error:
            self.cluster.note("control", name, "fails:", error)
            self.history.counts[f"{name}: status {error.status}"] += 1
            is_early = error.status == NOT_FOUND or (error.status == CONFLICT and "no members" in error.message)
            if self.is_calm and not is_early and not may_time_out:
                raise Violation(f"C6: {error}") from None
            return None
        self.cluster.note("control", name, "returns", result)
        self.history.counts[name] += 1
        if isinstance(result, Warned):
            result = result.result
        for what, count in result.items() if name in ("advance", "compact") else ():
            self.history.counts[f"{name}: {what}"] += count
        return result

    async def _inject(self, draw: random.Random) -> None:
        if rule := await self._call("fault", **draw.choice(RULES), times=draw.choice((1, 3)), client_id="c?"):
            await self._call("wait", fault=rule["id"], may_time_out=True, timeout=0.5)
            await self._call("clear", id=rule["id"])

    @property
    def _now_ms(self) -> float:
        return self.cluster.loop.now_ms

    async def _await_whole(self) -> None:
        while not (all(node.is_ready for node in self.controlled.nodes.values()) and self.is_whole()):
            await asyncio.sleep(0.05)


class ControlWorld(ControlledWorld):
    """One seed."""

    def __init__(self, seed: int, *, is_traced: bool = False) -> None:
        super().__init__(seed, is_traced=is_traced)
        self.advances: list[Advance] = []
        bystander = self._bystander = Client(self.cluster, self.history, "bystander")
        self.aged, self.state = Writer(bystander, "aged"), Writer(bystander, "state")
        self.steady = SteadyMember(bystander, STEADY)
        bystander.slowness = 1.5
        self.watch.in_sync.ignored = {"aged", "state", *INTERNAL_TOPICS}
        self._deaths = 0
        self._moving = asyncio.Lock()

    async def _create(self) -> None:
        await super()._create()
        aged = {"retention.ms": str(RETENTION_MS), "segment.ms": "1"}
        for name, config in (("aged", aged), ("state", {"cleanup.policy": "compact"})):
            await sim_admin.create_topic(self.clients[0], name, 1, self.replication_factor, config)
        await self._await_control()

    def _add_reader(self, key: Key) -> None:
        """The processors read enough."""

    def _begin(self) -> list[asyncio.Task[Any]]:
        for each in (self.aged, self.state, self.steady):
            self._spawn(self._bystander, each.run())
        return super()._begin()

    # -- the tests --

    def _orders(self) -> Sequence[Order]:
        return (
            self._advance,
            self._advance,
            self._compact,
            self._move,
            self._disturb_group,
            self._inject,
            self._let_a_member_die,
        )

    async def _advance(self, draw: random.Random, span_ms: int = 0) -> bool:
        """Returns whether it has succeeded."""
        span_ms = span_ms or draw.choice(SPANS_MS if len(self.advances) < LONG_CALLS_MAX else SPANS_MS[:3])
        advance = Advance(span_ms, self.cluster.loop.now_ms)
        self.advances.append(advance)
        if await self._call("advance", by=span_ms / 1000) is not None:
            advance.ended_ms = self.cluster.loop.now_ms
        for log in self._logs(self.aged.key):
            self.aged.check_kept(log, self.advances)
            if self.is_calm:
                self.aged.check_deleted(log, self.advances)
        return advance.ended_ms < math.inf

    async def _let_a_member_die(self, draw: random.Random) -> None:
        self._deaths += 1
        client = Client(self.cluster, self.history, f"mortal{self._deaths}")
        self._spawn(client, SteadyMember(client, client.name).run())
        await asyncio.sleep(draw.uniform(0.1, 0.7))
        self._end_process(client)
        await asyncio.sleep(0.2)  # its last request arrives
        if await self._advance(draw, SESSION_MS + 1000) and self.is_calm:
            for machine in self.cluster.brokers:
                assert machine.node is not None
                groups = [shard.groups.get(client.name) for shard in machine.node.broker.groups.runtime.shards]
                if any(group is not None and group.members for group in groups):
                    raise Violation(f"C9: the dead member of group {client.name} has outlived its session")

    def _end_process(self, client: Client) -> None:
        client.owner.die()
        self.cluster.network.process_ended(self.cluster.network.host(client.name))

    async def _compact(self, draw: random.Random) -> None:
        topic, begun_ms = draw.choice(("state", "state", "__consumer_offsets", "__transaction_state")), self._now_ms
        if await self._call("compact", topic=topic) is not None and topic == "state" and self.is_calm:
            for log in self._logs(self.state.key):
                self.state.check_compacted(log, begun_ms)

    async def _move(self, draw: random.Random) -> None:
        """One at a time: two moves of a partition would undo each other."""
        if len(self.layout) == 1:
            return
        async with self._moving:
            topics = [{"topic": name} for name in ("t", "out", "aged", "state")]
            await self._call(
                "move", **draw.choice((*topics, {"group": GROUP}, {"group": STEADY}, {"transactional_id": "y0"}))
            )

    async def _disturb_group(self, draw: random.Random) -> None:
        if draw.random() < 0.5:
            await self._call("expel", group=GROUP, client_id=draw.choice(("*", "c1")))
        else:  # members die and stand still all the time
            await self._call("rebalance", group=GROUP, may_time_out=True, timeout=1)

    def _logs(self, key: Key) -> Iterator[PartitionLog]:
        for machine in self.cluster.brokers:
            if machine.is_serving and machine.node is not None and (log := machine.node.log_dirs.get(*key)) is not None:
                yield log

    # -- at the end --

    async def _judge(self) -> None:
        await self._within(self.settled_ms, "I10: the replicas are not in sync", self.guarded(self._await_whole()))
        was_calm, self.is_calm = self.is_calm, True
        await self._within(self.settled_ms, "C5: clear does not return", self.guarded(self._call("clear")))
        await super()._judge()
        if was_calm and self.steady.removals:
            raise Violation("C7: a member that is alive has been removed")
        await self._within(self.settled_ms, "C5: a control does not return", self.guarded(self._judge_controls()))

    async def _judge_controls(self) -> None:
        """Every node has the age of all calls that have succeeded, whatever has happened to it since."""
        expected = self.controlled.singleton(ClusterAges).ages
        for machine in self.cluster.brokers:
            if machine.node is not None and any(each.ages != expected for each in machine.node.log_dirs.directories):
                raise Violation(f"C10: {machine.name} lacks the age of the cluster")
        await self._call("advance", by=0)
        await self._call("compact", topic="state")
        for log in self._logs(self.aged.key):
            self.aged.check_kept(log, self.advances)
            self.aged.check_deleted(log, self.advances)
        for client in (*self.clients, self._bystander):
            self._end_process(client)
        await asyncio.sleep(0.3)
        for log in self._logs(self.state.key):
            self.state.check_latest(log)
        await self._call("reset")
        for machine in self.cluster.brokers:
            assert machine.node is not None
            broker = machine.node.broker
            groups = [group_id for shard in broker.groups.runtime.shards for group_id in shard.groups]
            if left := [*(broker.metadata.image.topics.by_name.keys() - INTERNAL_TOPICS), *groups]:
                raise Violation(f"C8: {machine.name} has {sorted(left)} after a reset")


if __name__ == "__main__":
    sys.exit(main("controls", ControlWorld))
