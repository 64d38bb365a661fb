"""Adapts simulated machines to the node interface that controls use."""

from __future__ import annotations

import asyncio
from collections import defaultdict
from collections.abc import Callable, Sequence
from contextlib import contextmanager
from types import SimpleNamespace
from typing import Any

from klamm.control.call import ControlledCluster
from klamm.control.node_context import NodeContext
from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from klamm.server.network.injected_fault import hold_clients
from klamm.server.network.request_log import BrokerRecorder
from tests.sim.machines.cluster import Machine, SimCluster
from tests.sim.machines.disk import SimMemoryDisk
from tests.sim.machines.loop import SimClock


class SimNode:
    """A `ControlledNode`. `on_serving` is called after each start that no control has made."""

    def __init__(self, machine: Machine, on_serving: Callable[[SimNode], None]) -> None:
        self.serving = SimpleNamespace(
            node_id=machine.node_id,
            is_broker=machine.is_broker,
            is_controller=machine.is_controller,
            cluster_id="simulated",
            address=machine.name,
        )
        self._machine, self._on_serving = machine, on_serving
        self._context: NodeContext | None = None
        self._pending: dict[asyncio.Future[Any], None] = {}
        self._is_starting = False
        self.node = None
        """The node that served last. A restore reads its metadata after it has killed it."""
        machine.on_change = self._changed

    @property
    def disk(self):
        return self._machine.disk

    @disk.setter
    def disk(self, disk):
        disk.__class__ = SimMemoryDisk
        self._machine.disk = disk

    @property
    def is_ready(self) -> bool:
        return self._machine.is_serving and not self._machine.is_stopping

    def _changed(self) -> None:
        self._context = None
        for result in self._pending:
            if not result.done():
                result.set_result(self._not_running())
        if self._machine.is_serving:
            self.node = self._machine.node
            if not self._is_starting:
                self._on_serving(self)

    def _not_running(self) -> KafkaError:
        return KafkaError(errors.BROKER_NOT_AVAILABLE, f"node {self.serving.node_id} is not running")

    async def start(self) -> None:
        self._is_starting = True
        try:
            while not self.is_ready:
                self._machine.start()
                await asyncio.sleep(0.005)
        finally:
            self._is_starting = False

    async def stop(self) -> None:
        await asyncio.shield(self._machine.cluster.loop.harness.spawn(self._machine.stop()))  # it outlasts a timeout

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


class SimPlans:
    """A `klamm.control.controlled_nodes.NodePlans`. The simulation has no TLS."""

    certificate_files = None

    def __init__(self, cluster: SimCluster) -> None:
        self._cluster = cluster

    @contextmanager
    def relocating(self, node_id: int):
        self._cluster.machines[node_id].relocate()
        yield


def take_control(cluster: SimCluster, *, is_in_memory: bool = False, logs_requests: bool = False) -> ControlledCluster:
    """Before the machines start. They get the same time, as nodes under control share a computer."""
    harness = cluster.loop.harness

    def started(node: SimNode) -> None:
        harness.spawn(controlled.prepare_restarted(node))

    def prepare_broker(broker, _):
        if logs_requests:
            recorders[broker.node_id].attach(broker)
        if controlled.holds_restarted:
            hold_clients(broker)
        return []

    recorders = defaultdict(BrokerRecorder)
    cluster.optional_services, cluster.can_pause = prepare_broker, True
    for machine in cluster.machines.values():
        machine.clock = SimClock(cluster.loop)
        if is_in_memory:
            machine.disk = SimMemoryDisk(machine.clock)
    nodes = [SimNode(machine, started) for machine in cluster.machines.values()]
    controlled = ControlledCluster(nodes, SimClock(cluster.loop))
    controlled.plans = lambda: SimPlans(cluster)
    controlled.addresses = lambda: {"bootstrap_servers": ",".join(f"{host}:{port}" for host, port in cluster.addresses)}
    return controlled
