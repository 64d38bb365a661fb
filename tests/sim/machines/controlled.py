"""Adapts simulated machines to the node interface that controls use."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Sequence
from types import SimpleNamespace
from typing import Any

from klamm.control.call import ControlledCluster
from klamm.control.node_context import NodeContext
from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from tests.sim.machines.cluster import Machine, SimCluster
from tests.sim.machines.loop import SimClock


class SimNode:
    """A `klamm.control.call.ControlledNode`. `on_serving` is called after each start, whatever has caused it."""

    def __init__(self, machine: Machine, on_serving: Callable[[SimNode], None]) -> None:
        self.serving = SimpleNamespace(
            node_id=machine.node_id,
            is_broker=machine.is_broker,
            is_controller=machine.is_controller,
            cluster_id="simulated",
        )
        self._machine, self._on_serving = machine, on_serving
        self._context: NodeContext | None = None
        self._pending: dict[asyncio.Future[Any], None] = {}
        machine.on_change = self._changed

    @property
    def is_ready(self) -> bool:
        return self._machine.is_serving and not self._machine.is_stopping

    def _changed(self) -> None:
        self._context = None
        for result in self._pending:
            if not result.done():
                result.set_result(self._not_running())
        if self._machine.is_serving:
            self._on_serving(self)

    def _not_running(self) -> KafkaError:
        return KafkaError(errors.BROKER_NOT_AVAILABLE, f"node {self.serving.node_id} is not running")

    async def start(self) -> None:
        """The faults start machines."""

    async def stop(self) -> None:
        await self._machine.stop()

    async def kill(self) -> None:
        self._machine.kill()

    async def call(self, function: Callable[..., Any], arguments: Sequence[Any]) -> Any:
        """The work belongs to the life of the node: it freezes and dies with it."""
        owner, node = self._machine.owner, self._machine.node
        if owner is None or node is None or not self.is_ready:
            raise self._not_running()
        inside = self._context = self._context or NodeContext(node.broker, {})
        result: asyncio.Future[Any] = self._machine.cluster.loop.create_future()
        self._pending[result] = None
        owner.call(
            lambda: inside.execute(function, arguments).then(lambda got: result.done() or result.set_result(got))
        )
        try:
            value = await result
        finally:
            del self._pending[result]
        if isinstance(value, Exception):
            raise value
        return value


def take_control(cluster: SimCluster) -> ControlledCluster:
    """Before the machines start. They get the same time, as nodes under control share a computer."""
    harness = cluster.loop.harness

    def started(node: SimNode) -> None:
        if node.serving.is_broker:
            harness.spawn(controlled.prepare_restarted(node))

    for machine in cluster.machines.values():
        machine.clock = SimClock(cluster.loop)
    nodes = [SimNode(machine, started) for machine in cluster.machines.values()]
    controlled = ControlledCluster(nodes, SimClock(cluster.loop))
    return controlled
