"""Runs real nodes on virtual time without faults, to test settings that act over minutes and hours.

It uses the simulated machines, network and disks of `tests/sim`, but without faults, clock skew or slow links.
"""

from __future__ import annotations

import asyncio
import struct
from collections.abc import Awaitable, Callable, Mapping
from typing import Any

from klamm.kproto.messages.incremental_alter_configs import IncrementalAlterConfigsRequest
from klamm.kproto.messages.metadata import MetadataRequest
from klamm.kproto.messages.produce import ProduceRequest
from klamm.kproto.records import Record, build_batch
from klamm.kproto.schema import Message
from klamm.log.partition.partition_log import PartitionLog
from klamm.metadata.image.image import MetadataImage
from klamm.runtime.clock import Clock
from klamm.server.config.broker_config import BrokerConfig
from klamm.server.node import Node
from tests.sim.checks.history import History
from tests.sim.clients import admin as sim_admin
from tests.sim.clients.client import Client
from tests.sim.machines.cluster import BROKER_PORT, CLUSTER_ID, COMBINED, Layout, SimCluster
from tests.sim.machines.loop import SimClock
from tests.sim.machines.network import Factory, HostNetwork

HOUR_MS = 3_600_000
QUIET = {"metadata.max.idle.interval.ms": "0", "auto.create.topics.enable": "true"}


class World:
    """A simulated cluster and a client for it. All times are virtual."""

    def __init__(self, settings: Mapping[str, str], layout: Layout, own: Mapping[int, Mapping[str, str]]) -> None:
        self.cluster = SimCluster(1, layout, {**QUIET, **settings})
        self.cluster.network.usual_ms, self.cluster.network.is_choppy = 0.1, False
        for machine in self.cluster.machines.values():
            machine.disk.delay_ms, machine.clock = 0.1, SimClock(self.cluster.loop, late_ms=0)
            if machine.node_id in own:
                overrides = {**machine.config.static, **own[machine.node_id]}
                machine.config = BrokerConfig.load(overrides=overrides, environ={"CLUSTER_ID": CLUSTER_ID})
        self.client = Client(self.cluster, History(), "client")
        self.frames: list[tuple[float, str, str, bytes]] = []
        """All delivered bytes, as (time, source, target, data)."""
        self.attempts: list[tuple[float, str, str]] = []
        """All connection attempts, as (time, source, target)."""
        self.ports: set[tuple[str, int]] = set()
        """The targets of all connection attempts."""
        self.cluster.network.note = self._note  # type: ignore[method-assign]
        self.cluster.network.of = lambda name: _Watched(self, name)  # type: ignore[method-assign]

    def _note(self, *what: Any) -> None:
        if len(what) == 4 and isinstance(what[3], bytes):
            self.frames.append((self.now_ms, *what[1:]))

    def requests(self, api_key: int, source: int, target: int, since_ms: float = 0) -> list[bytes]:
        """Return the requests of one API from `source` to `target`, each starting at its API key."""
        return [
            frame[4:]
            for at_ms, near, far, frame in self.frames
            if at_ms >= since_ms and (near, far) == (f"n{source}", f"n{target}") and _api_key(frame) == api_key
        ]

    def leader(self) -> int:
        """Return the active controller as the running nodes know it, or -1 if there is none."""
        nodes = [machine.node for machine in self.cluster.machines.values() if machine.node is not None]
        active = [node.node_id for node in nodes if getattr(node, "metadata", None) and node.metadata.is_active]
        return active[0] if active else -1

    def node(self, node_id: int = 1) -> Node:
        node = self.cluster.machines[node_id].node
        assert node is not None
        return node

    @property
    def image(self) -> MetadataImage:
        return self.node().metadata.image

    @property
    def now_ms(self) -> float:
        return self.cluster.loop.now_ms

    async def rest(self, ms: float) -> None:
        await asyncio.sleep(ms / 1000)

    async def until(self, what: Callable[[], object], within_ms: float = HOUR_MS) -> float:
        """Wait until `what` holds. Returns the elapsed time."""
        begin_ms = self.now_ms
        while not what():
            assert self.now_ms < begin_ms + within_ms, "it has not happened"
            await self.rest(5)
        return self.now_ms - begin_ms

    async def ask(self, request: Message, version: int | None = None, node_id: int = 1) -> Any:
        return await self.client.ask((f"n{node_id}", BROKER_PORT), request, version)

    async def produce(
        self,
        topic: str,
        *values: bytes | None,
        index: int = 0,
        acks: int = -1,
        key: bytes = b"k",
        later_ms: int = 0,
        **batch: Any,
    ) -> int:
        """Produce a batch with one record for each value. Returns the last error code."""
        code = -1
        for value in values:
            records = build_batch([Record(0, self.node().clock.time_ms() + later_ms, key, value)], **batch)
            row = ProduceRequest.TopicProduceData
            data = row(name=topic, partition_data=[row.PartitionProduceData(index=index, records=records)])
            registration = self.image.topics.by_name[topic].partitions[index]
            request = ProduceRequest(acks=acks, timeout_ms=2000, topic_data=[data])
            answer = await self.ask(request, 9, registration.leader)
            code = answer.responses[0].partition_responses[0].error_code
        return code

    def log(self, topic: str, index: int = 0, node_id: int = 1) -> PartitionLog:
        found = self.node(node_id).log_dirs.get(topic, index)
        assert found is not None
        return found

    async def alter(self, name: str, value: str | None, kind: int = 4, resource: str = "", node_id: int = 1) -> int:
        """Change a setting dynamically, cluster-wide if `resource` is empty. Returns the error code."""
        row = IncrementalAlterConfigsRequest.AlterConfigsResource
        change = row.AlterableConfig(name=name, config_operation=0 if value is not None else 1, value=value)
        resources = [row(resource_type=kind, resource_name=resource, configs=[change])]
        answer = await self.ask(IncrementalAlterConfigsRequest(resources=resources, validate_only=False), 1, node_id)
        return int(answer.responses[0].error_code)

    async def create_by_name(self, topic: str) -> None:
        """Request the metadata of a missing topic, which creates it."""
        row = MetadataRequest.MetadataRequestTopic(name=topic)
        await self.ask(MetadataRequest(topics=[row], allow_auto_topic_creation=True), 12)
        await self.until(lambda: topic in self.image.topics.by_name)

    async def create_topic(self, name: str, partitions: int = 1, replicas: int = 1, **configs: str) -> None:
        named = {key.replace("_", "."): value for key, value in configs.items()}
        await sim_admin.create_topic(self.client, name, partitions, replicas, named)
        await self.until(lambda: name in self.image.topics.by_name)


class _Watched(HostNetwork):
    """A network that records attempts to connect."""

    def __init__(self, world: World, name: str) -> None:
        super().__init__(world.cluster.network, world.cluster.network.host(name))
        self._world, self._name = world, name

    async def connect(self, factory: Factory, host: str, port: int) -> None:
        self._world.attempts.append((self._world.now_ms, self._name, host))
        self._world.ports.add((host, port))
        await super().connect(factory, host, port)


def _api_key(frame: bytes) -> int:
    return int(struct.unpack_from(">h", frame, 4)[0]) if len(frame) >= 8 else -1


def run(
    scenario: Callable[[World], Awaitable[Any]],
    settings: Mapping[str, str] | None = None,
    layout: Layout | None = None,
    own: Mapping[int, Mapping[str, str]] | None = None,
    *,
    is_started: bool = True,
    kafka_clock: Clock | None = None,
) -> Any:
    """Run `scenario` once all nodes are serving, and return its result. With `is_started` false, do not wait for them.

    `own` holds the settings of individual nodes.
    """
    world = World(settings or {}, layout or {1: COMBINED}, own or {})
    loop = world.cluster.loop

    async def play() -> Any:
        for machine in world.cluster.machines.values():
            machine.kafka_clock = kafka_clock
            machine.start()
        if is_started:
            await world.until(lambda: all(m.is_serving for m in world.cluster.machines.values()))
        return await scenario(world)

    try:
        return loop.run_until_complete(play())
    finally:
        loop.close()
