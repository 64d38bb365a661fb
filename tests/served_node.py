"""A broker in this process with HTTP services, and clients for both of its protocols."""

from __future__ import annotations

import asyncio
import json
import os
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, closing
from typing import Any

from klamm.client.channel import Channel, Channels
from klamm.http.client import HttpClient
from klamm.http.message import Request, Response
from klamm.kproto.messages.create_topics import CreateTopicsRequest
from klamm.kproto.messages.produce import ProduceRequest
from klamm.kproto.records import Record, build_batch
from klamm.kproto.schema import Message
from klamm.launch.node import NodeInProcess
from klamm.launch.plan import plan_cluster
from klamm.launch.spec import ClusterSpec
from klamm.log.disk.disk import Disk
from klamm.runtime.clock import SystemClock
from klamm.runtime.network import TcpNetwork
from klamm.server.node import Node


class ServedNode:
    def __init__(self, node: Node, addresses: dict[str, str]) -> None:
        self.node, self.addresses = node, addresses
        clock = SystemClock(asyncio.get_running_loop())
        host, _, port = node.bootstrap_servers.rpartition(":")
        channels = Channels(TcpNetwork(), clock)
        self._kafka = Channel(channels, host, int(port), client_id="test", request_timeout_ms=30_000)
        self._http = HttpClient(TcpNetwork(), clock, 30_000)

    async def ask(self, request: Message, version: int | None = None) -> Any:
        return await self._kafka.send(request, version).future()

    async def http(
        self,
        method: str,
        target: str,
        body: Any = None,
        headers: dict[str, str] | None = None,
        service: str = "metrics",
    ) -> Response:
        """A body that is no text or bytes is sent as JSON."""
        if not isinstance(body, bytes):
            body = b"" if body is None else body.encode() if isinstance(body, str) else json.dumps(body).encode()
        path, _, query = target.partition("?")
        port = int(self.addresses[service].split("/")[2].rpartition(":")[2])
        return await self._http.send("127.0.0.1", port, Request(method, path, query, headers or {}, body)).future()

    async def create(self, topic: str, partitions: int = 1) -> None:
        row = CreateTopicsRequest.CreatableTopic(
            name=topic, num_partitions=partitions, replication_factor=1, assignments=[], configs=[]
        )
        response = await self.ask(CreateTopicsRequest(topics=[row], timeout_ms=30_000))
        assert response.topics[0].error_code == 0, response
        async with asyncio.timeout(30):
            while sum(each.topic == topic for each in self.node.broker.replicas) < partitions:
                await asyncio.sleep(0.01)

    async def produce(self, topic: str, *values: bytes, partition: int = 0, compression: int = 0) -> Any:
        rows = [Record(i, self.node.clock.time_ms(), None, value) for i, value in enumerate(values)]
        data = ProduceRequest.TopicProduceData.PartitionProduceData(
            index=partition, records=memoryview(build_batch(rows, compression=compression))
        )
        topics = [ProduceRequest.TopicProduceData(name=topic, partition_data=[data])]
        return await self.ask(ProduceRequest(acks=-1, timeout_ms=10_000, topic_data=topics), 12)

    def close(self) -> None:
        self._kafka.close()


@asynccontextmanager
async def started_node(spec: ClusterSpec, disk: Disk | None = None, **environ: str) -> AsyncIterator[NodeInProcess]:
    """The single node of a spec, on a free port, in memory unless it has a `data_dir`. `disk`: an earlier node's."""
    spec = spec._replace(memory=spec.data_dir is None, port=None if "listeners" in spec.settings else 0)
    environ |= {name: text for name, text in os.environ.items() if name.startswith("KLAMM_")}
    (plan,) = plan_cluster(spec, environ).nodes
    node = NodeInProcess(plan)
    node.disk = disk or node.disk
    await node.start()
    try:
        yield node
    finally:
        await node.stop()


@asynccontextmanager
async def served_node(*services: str, disk: Disk | None = None, **settings: str) -> AsyncIterator[ServedNode]:
    """`services`: fields of the spec to switch on, by default `http`. Each gets a free port."""
    fields = {name: True if name == "console_remote" else 0 for name in services or ["http"]}
    async with started_node(ClusterSpec(settings=settings, **fields), disk) as started:
        with closing(ServedNode(started.node, dict(started.serving.urls))) as served:
            yield served
