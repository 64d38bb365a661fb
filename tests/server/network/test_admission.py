"""A broker binds its port before it registers, but accepts clients only when it is unfenced."""

from __future__ import annotations

import asyncio
from typing import Any

import pytest

from klamm.log.disk.memory_disk import MemoryDisk
from klamm.runtime.network import Listening, TcpNetwork
from klamm.server.config.broker_config import BrokerConfig
from klamm.server.node import Node


class WatchedNetwork(TcpNetwork):
    """Tries to connect to bound addresses, and records whether the broker was fenced."""

    def __init__(self) -> None:
        self.node: Node
        self.was_fenced: list[bool] = []

    async def listen(self, *arguments: Any, **options: Any) -> Listening:
        listening = await super().listen(*arguments, **options)
        if not options.get("is_serving", True):
            with pytest.raises(ConnectionRefusedError):
                await self.connect(asyncio.Protocol, arguments[1], listening.port)
        return _Watched(self, listening)


class _Watched:
    def __init__(self, network: WatchedNetwork, listening: Listening) -> None:
        self._network, self._listening = network, listening
        self.port, self.close = listening.port, listening.close
        self.pause, self.resume = listening.pause, listening.resume

    async def serve(self) -> None:
        node = self._network.node
        self._network.was_fenced.append(node.metadata.image.cluster.brokers[node.node_id].fenced)
        await self._listening.serve()


async def test_clients_are_refused_until_the_broker_is_unfenced() -> None:
    network = WatchedNetwork()
    settings = {"listeners": "PLAINTEXT://127.0.0.1:0"}
    node = network.node = Node(
        BrokerConfig.load(profile="test", overrides=settings), disk=MemoryDisk(), network=network
    )
    await node.start()
    try:
        assert network.was_fenced == [False]
        host, _, port = node.bootstrap_servers.rpartition(":")
        await network.connect(asyncio.Protocol, host, int(port))
    finally:
        await node.stop()
