"""Simulates all controls while producers send continuously: `python -m tests.sim.resets --seeds 1000 --from 0`.

Each round acts like a test: it begins with `reset` or `restore`, injects a retriable error, and calls other controls.
Each record that was sent and acknowledged in the round must be stored once and in order. Records that were acknowledged
earlier must be gone, except those in the snapshot. With odd seeds, nodes also stall, and are killed and restarted.
"""

from __future__ import annotations

import asyncio
import random
import sys
from collections import Counter

from klamm.control.dispatch import run_control
from klamm.control.errors import ControlError, Warned
from klamm.control.seed import NewTopic, Seed
from klamm.control.topic_data.seeding import create_seed
from klamm.launch.control_setup import start_observing
from tests.sim.checks.history import History, Violation
from tests.sim.checks.nodes import tracebacks_fail
from tests.sim.clients.busy_producers import IdempotentProducer, TransactionalProducer
from tests.sim.clients.client import Client
from tests.sim.machines.cluster import SimCluster
from tests.sim.machines.controlled import take_control
from tests.sim.machines.loop import Stuck
from tests.sim.transactions import main
from tests.sim.world import LAYOUTS

ROUNDS = 4
TIMEOUT_S = 30
SETTINGS = {"transaction.state.log.num.partitions": "1", "offsets.topic.num.partitions": "1"}


class ResetWorld:
    """One seed."""

    def __init__(self, seed, *, is_traced=False):
        draw = self.random = random.Random(seed)
        self.has_outages = seed % 2 == 1
        layout = LAYOUTS[draw.choice(("1", "1", "3", "1+3"))]
        self.replicas = min(len(layout), 3)
        replication = {
            "transaction.state.log.replication.factor": str(self.replicas),
            "transaction.state.log.min.isr": str(min(self.replicas, 2)),
        }
        self.cluster, self.history = SimCluster(seed, layout, SETTINGS | replication), History()
        self.cluster.is_traced = is_traced
        self.controlled = take_control(self.cluster, is_in_memory=True, logs_requests=True)
        clients = [Client(self.cluster, self.history, f"c{number}") for number in range(3)]
        self.producers = [
            IdempotentProducer(clients[0], "pipelined", 5),
            IdempotentProducer(clients[1], "single", draw.choice((1, 2))),
            TransactionalProducer(clients[2], "transactional", is_new=draw.random() < 0.5),
        ]
        self._snapshots = {}
        """Id -> the time at which the snapshot returned."""

    def run(self):
        """Raises Violation."""
        loop = self.cluster.loop
        with tracebacks_fail(self.cluster):
            try:
                loop.run_until_complete(self._watched())
            except Stuck as stuck:
                raise Violation(str(stuck)) from None
            finally:
                loop.close()

    async def _watched(self):
        rounds = asyncio.ensure_future(self._rounds())
        while not rounds.done():
            await asyncio.sleep(0.05)
            if failures := self.cluster.failures + self.cluster.loop.errors:
                raise Violation(failures[0])
        rounds.result()

    async def _start(self):
        controlled = self.controlled
        await asyncio.gather(*(node.start() for node in controlled.nodes.values()))
        await start_observing(controlled)
        controlled.holds_restarted = True
        config = {"cleanup.policy": "compact"}
        topics = [
            NewTopic(each.topic, 1, self.replicas, config if each.topic == "single" else {}) for each in self.producers
        ]
        controlled.seed = Seed(topics)
        await create_seed(controlled.seed, controlled.new_call(TIMEOUT_S))
        for producer in self.producers:
            producer.client.owner.spawn(self.guarded(producer.run()))

    async def guarded(self, work):
        try:
            await work
        except Violation as violation:
            self.cluster.fail(str(violation))

    async def _rounds(self):
        await self._start()
        await self._await_progress()
        await self._snapshot()
        for _ in range(ROUNDS):
            earlier = {value for each in self.producers for value in each.acked}
            kept_ms = await self._return()
            returned_ms = self._now_ms
            await self._call("fault", do="error", api="Produce", topic="pipelined", error="NOT_ENOUGH_REPLICAS")
            for _ in range(self.random.randrange(3)):
                await self._disturb()
            await self._await_progress()
            for producer in self.producers:
                await self._check(
                    producer, returned_ms, {each for each in earlier if producer.acked.get(each, 0) > kept_ms}
                )
        if not self.has_outages and self.producers[-1].losses:
            raise Violation("R2: a control has fenced a producer whose transactions are short")

    async def _return(self):
        """Reset or restore. Returns the time up to which sent records may have survived."""
        draw = self.random
        snapshot_id = draw.choice((None, *self._snapshots)) if draw.random() < 0.7 else None
        has_outage = self.has_outages and draw.random() < 0.3
        if snapshot_id is None:
            await asyncio.gather(self._call("reset"), *([self._stall()] if has_outage else []))
            return 0
        if has_outage:
            await self._node(draw.choice(list(self.controlled.nodes)), "kill")
        await self._call("restore", id=snapshot_id)
        return self._snapshots[snapshot_id]

    async def _disturb(self):
        draw = self.random
        await asyncio.sleep(draw.uniform(0, 0.1))
        kind = draw.choice(("advance", "compact", "move", "lose", "snapshot", *("restart", "stall") * self.has_outages))
        if kind == "advance":
            await self._call("advance", by=draw.choice((0, 5)))
        elif kind == "compact":
            await self._call("compact", topic="single")
        elif kind == "move" and self.replicas > 1:
            await self._call("move", **draw.choice(({"topic": "pipelined"}, {"transactional_id": "transactional"})))
        elif kind == "lose":
            await self._call("fault", do="lose_response", api="Produce", nth=draw.choice((1, 20, 50)), optional=True)
        elif kind == "snapshot":
            await self._snapshot()
        elif kind == "restart":
            node_id = draw.choice(list(self.controlled.nodes))
            await self._node(node_id, draw.choice(("kill", "stop")))
            await self._node(node_id, "start")
            await self._await_progress()
        elif kind == "stall":
            await self._stall()

    async def _stall(self):
        machine = self.random.choice(list(self.cluster.machines.values()))
        await asyncio.sleep(self.random.uniform(0, 0.1))
        machine.freeze()
        await asyncio.sleep(self.random.choice((0.1, 1, 4)))
        machine.thaw()

    async def _node(self, node_id, do):
        for producer in self.producers:
            producer.outages += 1
        await self._call("node", id=node_id, do=do)

    async def _snapshot(self):
        snapshot = await self._call("snapshot")
        self._snapshots[snapshot["id"]] = self._now_ms

    async def _call(self, name, **arguments):
        self.cluster.note("control", name, arguments)
        self.history.counts[name] += 1
        try:
            result = await run_control(self.controlled, name, {"timeout": TIMEOUT_S, **arguments})
        except ControlError as error:
            raise Violation(f"R3: {error}") from None
        return result.result if isinstance(result, Warned) else result

    async def _await_progress(self):
        """Wait until each producer has a record acknowledged that it sends from now on."""
        since_ms = self._now_ms
        for producer in self.producers:
            while max(producer.acked.values(), default=0) <= since_ms:
                if self._now_ms > since_ms + 1000 * TIMEOUT_S:
                    raise Violation(f"R4: the producer of {producer.topic} is stuck")
                await asyncio.sleep(0.02)

    async def _check(self, producer, returned_ms, deleted):
        expected = [value for value, sent_ms in producer.acked.items() if sent_ms >= returned_ms]
        for _ in range(100):  # a commit is acknowledged before its markers are written
            stored = [record.value for record in await self._call("records", topic=producer.topic)]
            if set(expected) <= set(stored):
                break
            await asyncio.sleep(0.1)
        self.history.counts["records checked"] += len(expected)
        problems = {
            "lost": set(expected) - set(stored),
            "stored twice": {value for value, count in Counter(stored).items() if count > 1},
            "not deleted": deleted & set(stored),
            "aborted, but visible": producer.refused & set(stored),
        }
        for problem, values in problems.items():
            if values:
                raise Violation(f"R5: {sorted(values)[:3]} are {problem}")
        numbers = [int(value.partition(b"/")[2]) for value in stored if value in set(expected)]
        if numbers != sorted(numbers):
            raise Violation(f"R6: the records of {producer.topic} are out of order")

    @property
    def _now_ms(self):
        return self.cluster.loop.now_ms


if __name__ == "__main__":
    sys.exit(main("resets", ResetWorld))
