"""The log names an address that clients cannot reach, and the variable to set. Health checks do not trigger that.

The requests are those that real clients sent to a broker whose advertised port was closed.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Sequence
from typing import NamedTuple

import pytest

from compat.harness.ports import free_port
from klamm.control.node_context import CLIENT_ID as CONTROL_CLIENT_ID
from klamm.kproto import apis
from klamm.kproto.apis import APIS
from klamm.kproto.catalog import message_class
from klamm.kproto.messages.api_versions import ApiVersionsRequest
from klamm.kproto.messages.find_coordinator import FindCoordinatorRequest
from klamm.kproto.messages.list_offsets import ListOffsetsRequest
from klamm.kproto.messages.metadata import MetadataRequest
from klamm.kproto.request import RequestContext
from klamm.kproto.schema import Message
from klamm.log.disk.memory_disk import MemoryDisk
from klamm.runtime.clock import SystemClock
from klamm.server.config.broker_config import BrokerConfig
from klamm.server.network.address_hint import AddressHint
from klamm.server.node import Node
from klamm.testing.wire import WireClient
from tests.server.config.quiet_world import run
from tests.sim.machines.cluster import BROKER, COMBINED

ADVERTISED = "localhost:29092"
VERSIONS = ApiVersionsRequest(client_software_name="x", client_software_version="1")
GROUP = FindCoordinatorRequest(coordinator_keys=["g"])
OFFSETS = ListOffsetsRequest(replica_id=-1, topics=[])


def metadata(*names: str) -> MetadataRequest:
    return MetadataRequest(topics=[MetadataRequest.MetadataRequestTopic(name=name) for name in names])


TOPIC, BROKERS, ALL_TOPICS = metadata("t"), metadata(), MetadataRequest(topics=None)
MISSING_TOPIC = metadata("missing")
MISSING_TOPIC.allow_auto_topic_creation = False


class LaterClock(SystemClock):
    """A system clock that tests can advance."""

    ahead_ms = 0.0

    def monotonic_ms(self) -> float:
        return super().monotonic_ms() + self.ahead_ms


class Served(NamedTuple):
    """A running broker whose advertised port differs from its real one."""

    port: int
    clock: LaterClock

    async def converse(
        self, pause_ms: int, rounds: int, *connections: Sequence[Message], is_kept: bool = False, client_id: str = "app"
    ) -> None:
        """Send the same requests in each round, on one connection if `is_kept` and on new ones if not."""

        def talk(client: WireClient, requests: Sequence[Message]) -> None:
            for request in requests:
                name = type(request).__name__
                version = APIS[request.__schema__.key].high
                client.ask(request, version, message_class(name.replace("Request", "Response")))

        kept = WireClient(f"127.0.0.1:{self.port}", client_id=client_id) if is_kept else None
        for _ in range(rounds):
            for requests in connections:
                client = kept or WireClient(f"127.0.0.1:{self.port}", client_id=client_id)
                await asyncio.to_thread(talk, client, requests)
                if kept is None:
                    client.close()
            self.clock.ahead_ms += pause_ms
        if kept is not None:
            kept.close()


@pytest.fixture
async def served() -> AsyncIterator[Served]:
    port = free_port()
    overrides = {"listeners": f"PLAINTEXT://127.0.0.1:{port}", "advertised.listeners": f"PLAINTEXT://{ADVERTISED}"}
    clock = LaterClock(asyncio.get_running_loop())
    node = Node(BrokerConfig.load(profile="test", overrides=overrides), disk=MemoryDisk(), clock=clock)
    await node.start()
    yield Served(port, clock)
    await node.stop()


def hints(caplog: pytest.LogCaptureFixture) -> list[str]:
    return [record.getMessage() for record in caplog.records if "KAFKA_ADVERTISED_LISTENERS" in record.getMessage()]


@pytest.mark.parametrize(
    ("pause_ms", "rounds", "requests", "is_kept"),
    [
        (1000, 9, [VERSIONS, TOPIC], True),  # Java's producer
        (500, 15, [VERSIONS, TOPIC, GROUP], True),  # its consumer
        (100, 70, [VERSIONS, BROKERS], True),  # its admin client
        (2000, 7, [VERSIONS, TOPIC], False),  # librdkafka's producer
        (100, 60, [VERSIONS, BROKERS, GROUP], False),  # its consumer
    ],
)
async def test_clients_that_never_connect_to_their_address(
    served: Served,
    caplog: pytest.LogCaptureFixture,
    pause_ms: int,
    rounds: int,
    requests: Sequence[Message],
    is_kept: bool,
) -> None:
    await served.converse(pause_ms, rounds, requests, is_kept=is_kept)
    (line,) = hints(caplog)
    assert ADVERTISED in line and "127.0.0.1" in line and "PLAINTEXT://HOST:PORT" in line
    await served.converse(pause_ms, rounds, requests, is_kept=is_kept)
    assert len(hints(caplog)) == 1  # once for each address


@pytest.mark.parametrize(
    ("pause_ms", "connections", "is_kept"),
    [
        (1000, [[VERSIONS]], False),
        (1000, [[VERSIONS, BROKERS, ALL_TOPICS]], False),  # lists topics
        (100, [[VERSIONS, ALL_TOPICS]], True),
        (1000, [[VERSIONS, BROKERS]], True),
        (100, [[TOPIC]], True),  # a probe that is no Kafka client
        (3000, [[VERSIONS, TOPIC]], False),
        (1000, [[VERSIONS, TOPIC], [VERSIONS, OFFSETS]], False),  # a new client each second that works
        (1000, [[VERSIONS, TOPIC, OFFSETS]], True),  # a client that uses one connection
        (1000, [[VERSIONS, MISSING_TOPIC]], True),  # waits for a topic
    ],
)
async def test_health_checks_and_working_clients(
    served: Served,
    caplog: pytest.LogCaptureFixture,
    pause_ms: int,
    connections: Sequence[Sequence[Message]],
    is_kept: bool,
) -> None:
    await served.converse(pause_ms, 70, *connections, is_kept=is_kept)
    assert hints(caplog) == []


@pytest.mark.parametrize("client_id", [CONTROL_CLIENT_ID, "klamm-node-test", "klamm-console"])
async def test_klamms_own_clients_that_poll_while_an_application_starts(
    served: Served, caplog: pytest.LogCaptureFixture, client_id: str
) -> None:
    await served.converse(1000, 9, [VERSIONS, TOPIC], client_id=client_id)
    assert hints(caplog) == []
    await served.converse(1000, 9, [VERSIONS, TOPIC])
    assert len(hints(caplog)) == 1


async def test_an_address_that_other_clients_of_the_host_reach(
    served: Served, caplog: pytest.LogCaptureFixture
) -> None:
    await served.converse(0, 1, [VERSIONS, OFFSETS])
    await served.converse(1000, 25, [VERSIONS, TOPIC])
    assert hints(caplog) == []


@pytest.mark.parametrize(("is_dead", "count"), [(False, 1), (True, 0)])
def test_look_ups_because_of_a_dead_broker_cause_no_hint(caplog, is_dead, count):
    async def scenario(world):
        await world.create_topic("t", partitions=3, replicas=1)
        if is_dead:
            world.cluster.machines[3].kill()
        hint = AddressHint(world.node().broker)
        context = RequestContext(apis.METADATA, 12, "app", "10.0.0.9", "PLAINTEXT", 1)
        for _ in range(40):
            hint.found_topics(context, [world.image.topics.by_name["t"]])
            await world.rest(500)

    run(scenario, {"broker.session.timeout.ms": "9000"}, {1: COMBINED, 2: BROKER, 3: BROKER})
    assert len(hints(caplog)) == count
