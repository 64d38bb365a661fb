"""Clients of a listener on all interfaces learn the address that they have connected to."""

from __future__ import annotations

import asyncio
import socket
from collections.abc import Iterator
from typing import Any

import pytest

from compat.harness.ports import free_port
from klamm.kproto import errors
from klamm.kproto.messages.describe_cluster import DescribeClusterRequest, DescribeClusterResponse
from klamm.kproto.messages.fetch import FetchRequest, FetchResponse
from klamm.kproto.messages.find_coordinator import FindCoordinatorRequest, FindCoordinatorResponse
from klamm.kproto.messages.metadata import MetadataRequest, MetadataResponse
from klamm.kproto.request import ReachedAddress
from klamm.log.disk.memory_disk import MemoryDisk
from klamm.server.config.broker_config import BrokerConfig
from klamm.server.network.auto_advertise import ReachedAddresses, port_mapping_sources
from klamm.server.node import Node
from klamm.testing import Cluster
from klamm.testing.wire import WireClient


def is_local(host: str) -> bool:
    with socket.socket() as probe:
        try:
            probe.bind((host, 0))
        except OSError:
            return False
    return True


HOSTS = ["127.0.0.1", "127.0.0.2", "::1"] if is_local("127.0.0.2") else ["127.0.0.1", "::1"]
"""Linux has all of 127.0.0.0/8 on loopback, but macOS has only 127.0.0.1."""
SECOND_HOST = HOSTS[1]
"""An address that no node registers, so a response can only have it from the connection."""


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    with Cluster(config={"listeners": "PLAINTEXT://0.0.0.0:0"}) as running:
        yield running


def port_of(cluster: Cluster) -> int:
    return int(cluster.bootstrap_servers.rpartition(":")[2])


def learned(client: WireClient) -> set[tuple[str, int]]:
    """Return the broker and coordinator addresses in the responses to one client."""
    metadata = client.ask(MetadataRequest(topics=[]), 12, MetadataResponse)
    described = client.ask(
        DescribeClusterRequest(include_cluster_authorized_operations=False), 0, DescribeClusterResponse
    )
    old = client.ask(FindCoordinatorRequest(key="g"), 1, FindCoordinatorResponse)
    new = client.ask(FindCoordinatorRequest(coordinator_keys=["g", "h"]), 4, FindCoordinatorResponse)
    assert old.error_code == errors.NONE and len(new.coordinators) == 2
    return {(node.host, node.port) for node in [*metadata.brokers, *described.brokers, old, *new.coordinators]}


def test_each_client_learns_its_own_address(cluster: Cluster) -> None:
    port = port_of(cluster)
    clients = [WireClient(f"{host}:{port}") for host in HOSTS]
    for _ in range(2):  # the second responses could come from a cache filled for other clients
        for host, client in zip(HOSTS, clients, strict=True):
            assert learned(client) == {(host, port)}
    for client in clients:
        client.close()


@pytest.mark.parametrize("host", HOSTS)
def test_a_real_client_produces_and_consumes(cluster: Cluster, host: str) -> None:
    from kafka import KafkaConsumer, KafkaProducer

    address = f"[{host}]:{port_of(cluster)}" if ":" in host else f"{host}:{port_of(cluster)}"
    topic = f"t{HOSTS.index(host)}"
    producer = KafkaProducer(bootstrap_servers=address)
    producer.send(topic, b"value").get(timeout=30)
    producer.close()
    consumer = KafkaConsumer(topic, bootstrap_servers=address, group_id=topic, auto_offset_reset="earliest")
    assert next(consumer).value == b"value"
    consumer.close()


async def test_the_leader_in_a_fetch_response() -> None:
    """A client with an old leader epoch learns the leader and its address (KIP-951)."""
    port, disk = free_port(), MemoryDisk()
    config = BrokerConfig.load(profile="test", overrides={"listeners": f"PLAINTEXT://:{port}"})

    def fetch() -> FetchResponse:
        with WireClient(f"{SECOND_HOST}:{port}") as client:
            named = MetadataRequest.MetadataRequestTopic(name="t")
            (topic,) = client.ask(MetadataRequest(topics=[named]), 12, MetadataResponse).topics
            old = FetchRequest.FetchTopic.FetchPartition(partition=0, current_leader_epoch=0, fetch_offset=0)
            requested = FetchRequest.FetchTopic(topic_id=topic.topic_id, partitions=[old])
            return client.ask(FetchRequest(max_wait_ms=0, min_bytes=0, topics=[requested]), 16, FetchResponse)

    for code in (errors.NONE, errors.FENCED_LEADER_EPOCH):  # a restart begins a new epoch
        node = Node(config, disk=disk)
        await node.start()
        try:
            response = await asyncio.to_thread(fetch)
        finally:
            await node.stop()
        assert response.responses[0].partitions[0].error_code == code
    assert [(node.host, node.port) for node in response.node_endpoints] == [(SECOND_HOST, port)]


def test_a_controller_listener() -> None:
    """Admin clients that bootstrap from controllers use only DescribeCluster (KIP-919)."""
    port = free_port()
    request = DescribeClusterRequest(include_cluster_authorized_operations=False, endpoint_type=2)
    with (
        Cluster(config={"listeners": f"PLAINTEXT://127.0.0.1:0,CONTROLLER://:{port}"}),
        WireClient(f"{SECOND_HOST}:{port}") as client,
    ):
        (node,) = client.ask(request, 1, DescribeClusterResponse).brokers
    assert (node.host, node.port) == (SECOND_HOST, port)


def test_other_listeners_have_their_address_for_all_clients() -> None:
    """One listener has an entry in advertised.listeners, and the other does not."""
    fixed, open_to_all = free_port(), free_port()
    config = {
        "listeners": f"FIXED://0.0.0.0:{fixed},OPEN://0.0.0.0:{open_to_all}",
        "advertised.listeners": "FIXED://broker.example:29092",
        "listener.security.protocol.map": "FIXED:PLAINTEXT,OPEN:PLAINTEXT,CONTROLLER:PLAINTEXT",
        "inter.broker.listener.name": "FIXED",
    }
    with Cluster(config=config):
        for port, expected in ((fixed, ("broker.example", 29092)), (open_to_all, (SECOND_HOST, open_to_all))):
            with WireClient(f"{SECOND_HOST}:{port}") as client:
                assert learned(client) == {expected}


class Transport:
    """One side of a connection, as asyncio describes it."""

    def __init__(self, local: Any, peer: Any = ("192.0.2.9", 40000)) -> None:
        self._info = {"sockname": local, "peername": peer}

    def get_extra_info(self, name: str) -> Any:
        return self._info[name]


def host_for(local: Any, peer: Any = ("192.0.2.9", 40000), mapped_from: frozenset[str] | None = None) -> str | None:
    reached = ReachedAddresses(1, mapped_from).of(Transport(local, peer))  # type: ignore[arg-type]
    return None if reached is None else reached.host


def test_forms_of_addresses() -> None:
    assert host_for(("192.0.2.1", 9092)) == "192.0.2.1"
    assert host_for(("2001:db8:0::1", 9092, 0, 0)) == "2001:db8::1"
    assert host_for(("::ffff:192.0.2.1", 9092, 0, 0)) == "192.0.2.1"
    interface = socket.if_indextoname(1)
    assert host_for(("fe80::1", 9092, 0, 1)) == f"fe80::1%{interface}"
    assert host_for(None) is None  # the connection has just been lost


def test_a_port_mapping_of_a_container_keeps_the_registered_address() -> None:
    inside, gateway = ("172.17.0.2", 9092), frozenset({"172.17.0.1"})
    assert host_for(inside, ("172.17.0.1", 40000), gateway) is None
    assert host_for(inside, ("172.17.0.2", 40000), gateway) is None  # a rootless container
    assert host_for(inside, ("172.17.0.3", 40000), gateway) == "172.17.0.2"  # another container
    assert host_for(("127.0.0.1", 9092), ("127.0.0.1", 40000), gateway) == "127.0.0.1"
    assert host_for(inside, ("172.17.0.1", 40000), None) == "172.17.0.2"  # a machine whose router connects


IPV4_ROUTES = b"""Iface\tDestination\tGateway \tFlags\tRefCnt\tUse\tMetric\tMask\t\tMTU\tWindow\tIRTT
eth0\t00000000\t010011AC\t0003\t0\t0\t0\t00000000\t0\t0\t0
eth0\t000011AC\t00000000\t0001\t0\t0\t0\t0000FFFF\t0\t0\t0
"""
IPV6_ROUTES = b"""fd000000000000000000000000000000 40 00000000000000000000000000000000 00 \
00000000000000000000000000000000 00000100 00000001 00000000 00000001     eth0
00000000000000000000000000000000 00 00000000000000000000000000000000 00 \
fd000000000000000000000000000001 00000400 00000003 00000000 00000003     eth0
"""


@pytest.mark.parametrize("mark", ["/.dockerenv", "/run/.containerenv"])
def test_the_host_of_a_container_is_its_default_gateway(mark: str) -> None:
    disk = MemoryDisk()
    disk.make_directory("/run")
    disk.make_directory("/proc/net")
    disk.write_atomic("/proc/net/route", IPV4_ROUTES)
    assert port_mapping_sources(disk) is None
    disk.write_atomic(mark, b"")
    assert port_mapping_sources(disk) == {"172.17.0.1"}
    disk.write_atomic("/proc/net/ipv6_route", IPV6_ROUTES)
    assert port_mapping_sources(disk) == {"172.17.0.1", "fd00::1"}


def test_nodes_registered_as_localhost_are_on_the_same_machine() -> None:
    reached = ReachedAddress(1, "192.0.2.1", 9092)
    assert reached.locate(1, "localhost", 9092) == ("192.0.2.1", 9092)
    assert reached.locate(2, "localhost", 9093) == ("192.0.2.1", 9093)
    assert reached.locate(2, "broker-2", 9093) == ("broker-2", 9093)
    assert reached.locate(2, "localhost", 9092) == ("localhost", 9092)  # with the same port it is another machine


async def test_all_nodes_of_a_cluster_name_the_same_addresses() -> None:
    """Otherwise clients would reconnect whenever they ask another node."""
    controller = f"127.0.0.1:{free_port()}"
    ports = [free_port(), free_port()]
    roles = [
        {"listeners": f"PLAINTEXT://0.0.0.0:{ports[0]},CONTROLLER://{controller}"},
        {
            "process.roles": "broker",
            "node.id": "2",
            "listeners": f"PLAINTEXT://0.0.0.0:{ports[1]}",
            "controller.listener.names": "CONTROLLER",
            "controller.quorum.bootstrap.servers": controller,
        },
    ]

    def brokers(address: str) -> list[tuple[str, int]]:
        with WireClient(address) as client:
            response = client.ask(MetadataRequest(topics=[]), 12, MetadataResponse)
        return [(broker.host, broker.port) for broker in response.brokers]

    nodes = []
    try:
        for overrides in roles:
            environ = {"CLUSTER_ID": "AAAAAAAAAAAAAAAAAAAAAQ"}
            config = BrokerConfig.load(profile="test", environ=environ, overrides=overrides)
            nodes.append(Node(config, disk=MemoryDisk()))
            await nodes[-1].start()
        for host in HOSTS:
            for port in ports:
                learned = await asyncio.to_thread(brokers, f"{host}:{port}")
                assert learned == [(host, other) for other in ports]
    finally:
        for node in reversed(nodes):
            await node.stop()
