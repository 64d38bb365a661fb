"""Effects of settings for listeners, connections and requests on clients of whole nodes."""

from __future__ import annotations

import socket
import struct
from typing import Any

import pytest

from klamm.kproto.errors import KafkaError
from klamm.kproto.messages.api_versions import ApiVersionsRequest
from klamm.kproto.messages.describe_topic_partitions import DescribeTopicPartitionsRequest
from klamm.kproto.messages.fetch import FetchRequest
from klamm.kproto.messages.metadata import MetadataRequest
from klamm.server.network import node_listeners
from klamm.server.network.memory import RequestMemory
from klamm.server.quotas.connection_quotas import ConnectionLimit, ConnectionLimits, ConnectionQuotas
from klamm.testing import Cluster
from tests.server.config.quiet_world import World, run
from tests.sim.clients.client import Client
from tests.sim.machines.cluster import BROKER, BROKER_PORT, COMBINED

TWO = {1: COMBINED, 2: BROKER}
ADDRESS = ("n1", BROKER_PORT)


@pytest.mark.settings("advertised.listeners")
def test_advertised_listeners() -> None:
    async def scenario(world: World) -> Any:
        answer = await world.ask(MetadataRequest(topics=[]), 12)
        return answer.brokers[0].host, answer.brokers[0].port

    assert run(scenario, {"advertised.listeners": "PLAINTEXT://elsewhere:19092"}) == ("elsewhere", 19092)


@pytest.mark.settings("controller.listener.names", "inter.broker.listener.name", "listener.security.protocol.map")
def test_listeners_for_clients_and_brokers() -> None:
    """Followers fetch through the inter-broker listener; Metadata responses name the listener of the request."""

    async def scenario(world: World) -> Any:
        await world.create_topic("t", 2, 2)
        await world.rest(1000)
        answer = await world.ask(MetadataRequest(topics=[]), 12)
        return {port for host, port in world.ports if host == "n2"}, {b.port for b in answer.brokers}

    common = {
        "listener.security.protocol.map": "OUT:PLAINTEXT,IN:PLAINTEXT,CTL:PLAINTEXT",
        "inter.broker.listener.name": "IN",
        "controller.listener.names": "CTL",
    }
    own = {
        1: {**common, "listeners": "OUT://n1:9092,IN://n1:9192,CTL://n1:9093"},
        2: {**common, "listeners": "OUT://n2:9092,IN://n2:9192"},
    }
    assert run(scenario, None, TWO, own) == ({9192}, {9092})


async def _ping(client: Client) -> bool:
    """Return whether the client is served."""
    request = ApiVersionsRequest(client_software_name="c", client_software_version="1")
    try:
        await client.ask(ADDRESS, request, 3)
    except KafkaError:
        return False
    return True


@pytest.mark.settings("connections.max.idle.ms")
@pytest.mark.parametrize("idle_ms", [2000, 20_000])
def test_idle_connections_are_closed(idle_ms: int) -> None:
    async def scenario(world: World) -> int:
        assert await _ping(world.client)
        await world.rest(10_000)
        return len(world.cluster.network.host("client").ends)

    assert run(scenario, {"connections.max.idle.ms": str(idle_ms)}) == (0 if idle_ms == 2000 else 1)


class Peer:
    """A client with one request, over a real socket."""

    def __init__(self, address: str) -> None:
        host, _, port = address.rpartition(":")
        self._socket = socket.create_connection((host, int(port)), 10)
        self._socket.sendall(struct.pack(">ihhih", 10, 18, 0, 7, -1))

    def is_served(self, within_s: float = 10) -> bool | None:
        """Return whether the request gets a response, or None if the connection is still waiting for one."""
        self._socket.settimeout(within_s)
        try:
            return bool(self._socket.recv(4))
        except ConnectionError:
            return False
        except TimeoutError:
            return None

    def close(self) -> None:
        self._socket.close()


def test_a_full_broker_lets_clients_wait() -> None:
    with Cluster(config={"max.connections": "2"}) as cluster:
        peers = [Peer(cluster.bootstrap_servers) for _ in range(2)]
        assert [peer.is_served() for peer in peers] == [True, True]
        third = Peer(cluster.bootstrap_servers)
        assert third.is_served(0.2) is None
        peers[0].close()
        assert third.is_served()


def test_connections_of_one_address() -> None:
    settings = {"max.connections.per.ip": "1"}
    with Cluster(config=settings) as cluster:
        peers = [Peer(cluster.bootstrap_servers) for _ in range(2)]
        assert [peer.is_served() for peer in peers] == [True, False]
    with Cluster(config={**settings, "max.connections.per.ip.overrides": "127.0.0.1:2"}) as cluster:
        peers = [Peer(cluster.bootstrap_servers) for _ in range(3)]
        assert [peer.is_served() for peer in peers] == [True, True, False]


@pytest.mark.settings("max.connection.creation.rate", "max.connections", "max.connections.per.ip")
@pytest.mark.settings("max.connections.per.ip.overrides", "quota.window.num", "quota.window.size.seconds")
def test_limits_of_connections_while_the_broker_runs(monkeypatch: pytest.MonkeyPatch) -> None:
    """The settings and their changes apply; `tests/server/quotas/test_connection_quotas.py` tests the effect."""
    seen: list[Any] = []

    class Quotas(ConnectionQuotas):
        def __init__(self, *rest: Any, **windows: Any) -> None:
            seen.append((windows["window_count"], windows["window_ms"]))
            super().__init__(*rest, **windows)

        def reconfigure(self, limits: ConnectionLimits) -> None:
            seen.append(limits)
            super().reconfigure(limits)

    changes = {
        "max.connections": "1001",
        "max.connection.creation.rate": "1002",
        "max.connections.per.ip": "1003",
        "max.connections.per.ip.overrides": "10.0.0.9:7",
    }

    async def scenario(world: World) -> None:
        for name, text in changes.items():
            assert await world.alter(name, text) == 0, name

    monkeypatch.setattr(node_listeners, "ConnectionQuotas", Quotas)
    run(scenario, {"quota.window.num": "4", "quota.window.size.seconds": "5"})
    assert seen[0] == (4, 5000)
    assert seen[-1].broker == ConnectionLimit(1001, 1002)
    assert (seen[-1].per_address, seen[-1].overrides) == (1003, {"10.0.0.9": 7})


@pytest.mark.settings("max.request.partition.size.limit")
def test_pages_of_partitions() -> None:
    async def scenario(world: World) -> int:
        await world.create_topic("t", 5)
        row = DescribeTopicPartitionsRequest.TopicRequest(name="t")
        answer = await world.ask(DescribeTopicPartitionsRequest(topics=[row], response_partition_limit=2000), 0)
        return sum(len(topic.partitions) for topic in answer.topics)

    assert run(scenario, {"max.request.partition.size.limit": "2"}) == 2
    assert run(scenario, {"max.request.partition.size.limit": "2000"}) == 5


@pytest.mark.settings("max.incremental.fetch.session.cache.slots")
@pytest.mark.parametrize("slots", [0, 10])
def test_sessions_have_slots(slots: int) -> None:
    async def scenario(world: World) -> int:
        await world.create_topic("t")
        row = FetchRequest.FetchTopic
        topic = row(topic="t", partitions=[row.FetchPartition(partition=0, fetch_offset=0, partition_max_bytes=99)])
        fetch = FetchRequest(max_wait_ms=0, min_bytes=0, topics=[topic], session_epoch=0)
        return sum([bool((await world.ask(fetch, 12)).session_id) for _ in range(slots + 2)])

    assert run(scenario, {"max.incremental.fetch.session.cache.slots": str(slots)}) == slots


@pytest.mark.settings("socket.request.max.bytes")
def test_the_size_of_a_request() -> None:
    async def scenario(world: World) -> Any:
        await world.create_topic("t")
        assert await world.produce("t", b"x" * 1000) == 0
        with pytest.raises(KafkaError):
            await world.produce("t", b"x" * 3000)

    run(scenario, {"socket.request.max.bytes": "2000"})


@pytest.mark.settings("queued.max.request.bytes")
def test_the_memory_of_requests(monkeypatch: pytest.MonkeyPatch) -> None:
    """The setting applies; `tests/server/network/test_memory.py` tests its effect."""
    limits: list[int] = []

    class Memory(RequestMemory):
        def __init__(self, limit: int, *rest: Any) -> None:
            limits.append(limit)
            super().__init__(limit, *rest)

    async def scenario(world: World) -> None:
        pass

    monkeypatch.setattr(node_listeners, "RequestMemory", Memory)
    run(scenario, {"queued.max.request.bytes": "7000000", "socket.request.max.bytes": "1000000"})
    assert limits == [7_000_000]
