"""The listeners of a node follow their settings, also when these change while it runs."""

from __future__ import annotations

import asyncio
import socket
import struct
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import NamedTuple

import pytest

from compat.harness.ports import free_port
from compat.harness.waiting import eventually
from klamm.kproto import apis, errors
from klamm.kproto.formats import metadata_records as m
from klamm.kproto.messages.incremental_alter_configs import (
    IncrementalAlterConfigsRequest,
    IncrementalAlterConfigsResponse,
)
from klamm.launch.spec import ClusterSpec
from klamm.log.disk.memory_disk import MemoryDisk
from klamm.metadata.controller.config_changes import DELETE, SET
from klamm.metadata.image.image import BROKER_RESOURCE, EMPTY, MetadataDelta
from klamm.runtime.reply import Reply
from klamm.server.config.broker_config import BrokerConfig
from klamm.server.config.settings import Settings
from klamm.server.node import Node
from klamm.server.quotas.connection_limits import connection_limits
from klamm.server.quotas.connection_quotas import UNLIMITED, ConnectionLimit, ConnectionLimits
from tests.served_node import started_node

API_VERSIONS = struct.pack(">ihhih", 10, apis.API_VERSIONS, 0, 1, -1)


@asynccontextmanager
async def running(disk: MemoryDisk | None = None, **overrides: str) -> AsyncIterator[Node]:
    settings = {
        "listeners": "PLAINTEXT://127.0.0.1:0",
        "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,EXTRA:PLAINTEXT",
        **{name.replace("_", "."): value for name, value in overrides.items()},
    }
    async with started_node(ClusterSpec(settings=settings), disk) as started:
        yield started.node


async def alter(node: Node, name: str, value: str | None, broker: str | None = None) -> None:
    row = IncrementalAlterConfigsRequest.AlterConfigsResource
    change = row.AlterableConfig(name=name, config_operation=DELETE if value is None else SET, value=value)
    resource_name = str(node.node_id) if broker is None else broker
    resource = row(resource_type=BROKER_RESOURCE, resource_name=resource_name, configs=[change])
    answer = node.metadata.submit(IncrementalAlterConfigsRequest(resources=[resource]))
    if isinstance(answer, Reply):
        answer = await answer.future()
    assert isinstance(answer, IncrementalAlterConfigsResponse) and answer.responses[0].error_code == errors.NONE


@pytest.mark.parametrize("host", ["", "0.0.0.0", "[::]"])
async def test_a_listener_on_all_interfaces_is_advertised_as_localhost(host: str) -> None:
    async with running(listeners=f"PLAINTEXT://{host}:0") as node:
        endpoint = node.metadata.image.cluster.brokers[node.node_id].listeners["PLAINTEXT"]
        assert endpoint.host == "localhost"
        assert node.bootstrap_servers == f"localhost:{endpoint.port}"


async def test_brokers_on_other_machines_get_the_name_of_this_one(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("socket.getfqdn", lambda: "kafka-1.example.com")
    disk = MemoryDisk()
    async with running(disk, listeners="PLAINTEXT://:0"):  # formats the directory: this node is the only voter
        pass
    elsewhere = f"127.0.0.2:{free_port()},127.0.0.3:{free_port()}"
    chosen = {"advertised.listeners": "PLAINTEXT://localhost:9092"}
    for host, more, registered in (
        ("127.0.0.1", {}, "127.0.0.1"),
        ("", {}, "kafka-1.example.com"),
        ("", chosen, "localhost"),
    ):
        settings = {"listeners": f"PLAINTEXT://{host}:0", "controller.quorum.bootstrap.servers": elsewhere, **more}
        async with running(disk, **settings) as node:
            assert node.metadata.image.cluster.brokers[1].listeners["PLAINTEXT"].host == registered


@pytest.mark.parametrize(
    ("canonical", "resolves", "expected"),
    [("one.example.com", True, "one.example.com"), ("localhost", True, "one"), ("one", False, "localhost")],
)
async def test_a_first_controller_on_all_interfaces_registers_its_machine(monkeypatch, canonical, resolves, expected):
    """Nodes that join later connect to the voter's address, and replicate from the broker's address."""
    real = socket.getaddrinfo

    def getaddrinfo(host, *more, **named):
        if str(host).startswith("one") and not resolves:
            raise socket.gaierror
        return real("127.0.0.1" if str(host).startswith("one") else host, *more, **named)

    monkeypatch.setattr("socket.getfqdn", lambda: canonical)
    monkeypatch.setattr("socket.gethostname", lambda: "one")
    monkeypatch.setattr("socket.getaddrinfo", getaddrinfo)
    monkeypatch.setattr("klamm.server.network.auto_advertise.port_mapping_sources", lambda disk: None)
    port = free_port()
    settings = {
        "listeners": f"PLAINTEXT://:0,CONTROLLER://:{port}",
        "controller.quorum.bootstrap.servers": f"one:{port}",
    }
    async with running(**settings) as node:
        assert [endpoint.host for endpoint in node.metadata.log.raft.voters.endpoints(1)] == [expected]
        assert node.metadata.image.cluster.brokers[1].listeners["PLAINTEXT"].host == expected


async def test_an_ipv6_address_is_written_in_brackets() -> None:
    async with running(listeners="PLAINTEXT://[::1]:0") as node:
        assert node.bootstrap_servers.startswith("[::1]:")
        _, writer = await asyncio.open_connection("::1", int(node.bootstrap_servers.rpartition(":")[2]))
        writer.close()


def port_of(node: Node) -> int:
    return int(node.bootstrap_servers.rpartition(":")[2])


class Client(NamedTuple):
    reader: asyncio.StreamReader
    writer: asyncio.StreamWriter

    async def is_served(self) -> bool:
        try:
            self.writer.write(API_VERSIONS)
            size = int.from_bytes(await self.reader.readexactly(4), "big")
            return len(await self.reader.readexactly(size)) == size
        except (ConnectionError, asyncio.IncompleteReadError):
            return False

    def has_ended(self) -> bool:
        return self.reader.at_eof() or self.reader.exception() is not None


async def connect(port: int) -> Client:
    return Client(*await asyncio.open_connection("127.0.0.1", port))


async def served(port: int, count: int) -> list[Client]:
    """Open `count` connections, and return those that are not rejected."""
    clients = [await connect(port) for _ in range(count)]
    return [client for client in clients if await client.is_served() or client.writer.close()]


async def test_changed_connection_limits_apply_to_addresses() -> None:
    async with running(max_connections_per_ip="3") as node:
        port = port_of(node)
        clients = await served(port, 5)
        assert len(clients) == 3
        await alter(node, "max.connections.per.ip", "4", "")
        clients += await served(port, 2)
        assert len(clients) == 4
        await alter(node, "max.connections.per.ip.overrides", "10.0.0.1:1,127.0.0.1:6")
        clients += await served(port, 3)
        assert len(clients) == 6
        for client in clients:
            client.writer.close()


async def test_fewer_connections_for_a_running_broker_close_idle_ones() -> None:
    async with running() as node:
        clients = await served(port_of(node), 5)
        loop = asyncio.get_running_loop()
        last_s = loop.time()
        await eventually(lambda: loop.time() > last_s)  # uvloop counts in milliseconds
        assert await clients[1].is_served()
        await alter(node, "max.connections", "2")
        await eventually(lambda: sum(client.has_ended() for client in clients) == 3)
        assert await clients[1].is_served() and await clients[4].is_served()
        for client in clients:
            client.writer.close()


@pytest.mark.settings("listeners")
async def test_listeners_open_and_close_while_the_broker_runs() -> None:
    unused_port = free_port()
    async with running() as node:
        own = port_of(node)
        listeners = ",".join(node.config.strings("listeners"))
        await alter(node, "listeners", f"{listeners},EXTRA://127.0.0.1:{unused_port}")
        client = None
        async with asyncio.timeout(20):
            while client is None:
                try:
                    client = await connect(unused_port)
                except ConnectionRefusedError:
                    await asyncio.sleep(0.002)
        assert await client.is_served()
        await alter(node, "listeners", None)
        await eventually(client.has_ended)
        client.writer.close()
        with pytest.raises(ConnectionRefusedError):
            await connect(unused_port)
        first = await connect(own)
        assert await first.is_served()
        first.writer.close()


@pytest.mark.parametrize("name", ["PLAINTEXT", "OTHER"])
async def test_stored_listeners_do_not_replace_those_of_a_later_start(name: str) -> None:
    disk, old, new, extra = MemoryDisk(), free_port(), free_port(), free_port()
    protocols = {"listener_security_protocol_map": "PLAINTEXT:PLAINTEXT,EXTRA:PLAINTEXT,OTHER:PLAINTEXT"}
    async with running(disk, listeners=f"PLAINTEXT://127.0.0.1:{old}", **protocols) as node:
        await alter(node, "listeners", f"{','.join(node.config.strings('listeners'))},EXTRA://127.0.0.1:{extra}")
    async with running(disk, listeners=f"{name}://127.0.0.1:{new}", **protocols) as node:
        await eventually(lambda: "EXTRA" in [listener.name for listener in node.broker.listeners.all])
        await alter(node, "max.connections", "100")
        for port in (new, extra):
            client = await connect(port)
            assert await client.is_served()
            client.writer.close()


async def test_a_listener_that_requires_protection_is_not_opened(
    caplog: pytest.LogCaptureFixture,
) -> None:
    unused_port = free_port()
    async with running() as node:
        listeners = ",".join(node.config.strings("listeners"))
        node.config.listeners.security_protocols["EXTRA"] = "SASL_SSL"
        await alter(node, "listeners", f"{listeners},EXTRA://127.0.0.1:{unused_port}")
        await eventually(lambda: "cannot open listener EXTRA" in caplog.text)
        with pytest.raises(ConnectionRefusedError):
            await connect(unused_port)


@pytest.mark.settings("fetch.max.bytes", "socket.listen.backlog.size")
async def test_limits_at_the_start(monkeypatch: pytest.MonkeyPatch) -> None:
    settings = {
        "socket.request.max.bytes": "1000000",
        "connections.max.idle.ms": "200",
        "connection.failed.authentication.delay.ms": "100",
        "socket.listen.backlog.size": "9",
        "fetch.max.bytes": "2000",
    }
    backlogs: list[int] = []
    listen = socket.socket.listen

    def noted(listening: socket.socket, backlog: int) -> None:
        backlogs.append(backlog)
        listen(listening, backlog)

    monkeypatch.setattr(socket.socket, "listen", noted)
    async with running(**settings) as node:
        assert set(backlogs) == {9}
        assert node.broker.fetch_max_bytes == 2000
        reader, writer = await asyncio.open_connection("127.0.0.1", port_of(node))
        writer.write(struct.pack(">i", 1_000_001))
        assert await reader.read() == b""
        writer.close()
        idle = await connect(port_of(node))
        await eventually(idle.has_ended)
        idle.writer.close()


@pytest.mark.settings("connection_creation_rate", of="client-quota")
def test_the_nearest_setting_counts() -> None:
    """Precedence: the listener, this broker, all brokers, the static configuration."""
    overrides = {
        "max.connections": "10",
        "max.connections.per.ip": "5",
        "listener.name.extra.max.connections": "7",
        "node.id": "3",
    }
    config = BrokerConfig.load(profile="test", overrides=overrides)
    delta = MetadataDelta(EMPTY)
    for broker, name, value in (
        ("", "max.connections", "20"),
        ("", "max.connection.creation.rate", "100"),
        ("3", "listener.name.plaintext.max.connection.creation.rate", "50"),
        ("3", "max.connections.per.ip.overrides", "127.0.0.1:9"),
        ("4", "max.connections", "1"),
    ):
        delta.apply(m.ConfigRecord(resource_type=BROKER_RESOURCE, resource_name=broker, name=name, value=value))
    for address, rate in ((None, 40.0), ("127.0.0.1", 30.0)):
        entity = [m.ClientQuotaRecord.EntityData(entity_type="ip", entity_name=address)]
        delta.apply(m.ClientQuotaRecord(entity=entity, key="connection_creation_rate", value=rate, remove=False))
    found = connection_limits(Settings(config, 3), delta.build(1, 1), ["PLAINTEXT", "EXTRA"])
    listeners = {"PLAINTEXT": ConnectionLimit(20, 50), "EXTRA": ConnectionLimit(7, 100)}
    assert found == ConnectionLimits(
        ConnectionLimit(20, 100), listeners, 5, {"127.0.0.1": 9}, {"": 40, "127.0.0.1": 30}
    )
    nothing = connection_limits(Settings(BrokerConfig.load(profile="test"), 1), EMPTY, [])
    assert nothing == ConnectionLimits(ConnectionLimit(UNLIMITED, UNLIMITED), {}, UNLIMITED, {})
