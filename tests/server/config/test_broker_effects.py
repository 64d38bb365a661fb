"""Effects of broker settings in a cluster of whole nodes: registration, leaders, replication."""

from __future__ import annotations

from typing import Any

import pytest

from klamm.kproto import apis
from klamm.kproto.errors import KafkaError
from klamm.kproto.messages.alter_partition import AlterPartitionRequest
from klamm.kproto.messages.create_topics import CreateTopicsRequest
from klamm.kproto.messages.fetch import FetchRequest
from klamm.metadata.image.partition import PartitionRegistration
from klamm.server.config.broker_config import BrokerConfig
from klamm.server.config.settings import Settings
from klamm.server.replication.replication_context import ReplicationContext
from tests.clock import FakeClock
from tests.server.config.quiet_world import World, run
from tests.sim.machines.cluster import BROKER, COMBINED, CONTROLLER

TWO = {1: COMBINED, 2: BROKER}
THREE = {1: COMBINED, 2: BROKER, 3: BROKER}


def partition(world: World, name: str = "t", index: int = 0) -> PartitionRegistration:
    return world.image.topics.by_name[name].partitions[index]


@pytest.mark.settings("broker.id", "broker.rack", "node.id", "process.roles")
def test_identity_of_a_node() -> None:
    async def scenario(world: World) -> Any:
        broker = world.image.cluster.brokers[7]
        return world.node(2).node_id, broker.rack, sorted(world.image.cluster.brokers), world.node(2).config.roles

    own = {2: {"node.id": "7", "broker.id": "7", "broker.rack": "a", "process.roles": "broker"}}
    assert run(scenario, None, TWO, own) == (7, "a", [1, 7], {"broker"})


@pytest.mark.settings("broker.heartbeat.interval.ms")
def test_heartbeats() -> None:
    async def scenario(world: World) -> int:
        since_ms = world.now_ms
        await world.rest(20_000)
        return len(world.requests(apis.BROKER_HEARTBEAT, 2, 1, since_ms))

    name = "broker.heartbeat.interval.ms"
    counts = [run(scenario, {name: text, "broker.session.timeout.ms": "9000"}, TWO) for text in ("500", "4000")]
    assert counts[0] == pytest.approx(40, abs=2)
    assert counts[1] == pytest.approx(5, abs=1)


@pytest.mark.settings("broker.session.timeout.ms")
def test_a_session_ends() -> None:
    async def scenario(world: World) -> float:
        world.cluster.machines[2].cut_power()
        return await world.until(lambda: world.image.cluster.brokers[2].fenced)

    took_ms = [run(scenario, {"broker.session.timeout.ms": text}, TWO) for text in ("2000", "9000")]
    assert took_ms[0] < 4000
    assert 8000 < took_ms[1] < 12_000


@pytest.mark.settings("initial.broker.registration.timeout.ms")
def test_how_long_a_broker_tries_to_register() -> None:
    """The controller refuses the registration until the session of the killed broker has expired."""

    async def scenario(world: World) -> float | None:
        machine = world.cluster.machines[2]
        machine.kill()
        since_ms = world.now_ms
        machine.start()
        await world.until(lambda: world.cluster.failures or machine.is_serving)
        return world.now_ms - since_ms if world.cluster.failures else None

    session = {"broker.session.timeout.ms": "8000"}
    name = "initial.broker.registration.timeout.ms"
    given_up_ms = run(scenario, {**session, name: "3000"}, TWO)
    assert given_up_ms == pytest.approx(3000, abs=1000)
    assert run(scenario, {**session, name: "60000"}, TWO) is None


@pytest.mark.settings("controller.socket.timeout.ms")
def test_the_timeout_of_requests_to_the_controller() -> None:
    async def scenario(world: World) -> float:
        world.cluster.machines[1].freeze()
        since_ms = world.now_ms
        request = AlterPartitionRequest(broker_id=2, broker_epoch=1, topics=[])
        with pytest.raises(KafkaError):
            await world.node(2).broker.controller.send(request).future()
        return world.now_ms - since_ms

    took_ms = [run(scenario, {"controller.socket.timeout.ms": text}, TWO) for text in ("1000", "5000")]
    assert took_ms == [pytest.approx(1000, abs=300), pytest.approx(5000, abs=300)]


@pytest.mark.settings("default.replication.factor", "num.partitions")
def test_defaults_of_new_topics() -> None:
    async def scenario(world: World) -> tuple[int, int]:
        row = CreateTopicsRequest.CreatableTopic(name="t", num_partitions=-1, replication_factor=-1)
        await world.ask(CreateTopicsRequest(topics=[row], timeout_ms=2000), 7)
        found = world.image.topics.by_name["t"].partitions
        return len(found), len(found[0].replicas)

    assert run(scenario, {"num.partitions": "3", "default.replication.factor": "2"}, TWO) == (3, 2)
    assert run(scenario, {"num.partitions": "1", "default.replication.factor": "1"}, TWO) == (1, 1)


INTERNAL = [
    ("__consumer_offsets", "offsets.topic.", {"segment.bytes": "2000000", "cleanup.policy": "compact"}),
    ("__transaction_state", "transaction.state.log.", {"segment.bytes": "2000000", "min.insync.replicas": "2"}),
    (
        "__share_group_state",
        "share.coordinator.state.topic.",
        {"segment.bytes": "2000000", "min.insync.replicas": "2"},
    ),
]
INTERNAL_SETTINGS = {
    "offsets.topic.num.partitions": "3",
    "offsets.topic.replication.factor": "2",
    "offsets.topic.segment.bytes": "2000000",
    "transaction.state.log.num.partitions": "3",
    "transaction.state.log.replication.factor": "2",
    "transaction.state.log.segment.bytes": "2000000",
    "transaction.state.log.min.isr": "2",
    "share.coordinator.state.topic.num.partitions": "3",
    "share.coordinator.state.topic.replication.factor": "2",
    "share.coordinator.state.topic.segment.bytes": "2000000",
    "share.coordinator.state.topic.min.isr": "2",
}


@pytest.mark.settings("offsets.topic.num.partitions", "offsets.topic.replication.factor")
@pytest.mark.settings("offsets.topic.segment.bytes")
@pytest.mark.settings("share.coordinator.state.topic.min.isr", "share.coordinator.state.topic.num.partitions")
@pytest.mark.settings("share.coordinator.state.topic.replication.factor")
@pytest.mark.settings("share.coordinator.state.topic.segment.bytes", "transaction.state.log.min.isr")
@pytest.mark.settings("transaction.state.log.num.partitions")
@pytest.mark.settings("transaction.state.log.replication.factor", "transaction.state.log.segment.bytes")
@pytest.mark.parametrize(("topic", "prefix", "configs"), INTERNAL)
def test_internal_topics(topic: str, prefix: str, configs: dict[str, str]) -> None:
    async def scenario(world: World) -> Any:
        await world.create_by_name(topic)
        found = world.image.topics.by_name[topic].partitions
        return len(found), len(found[0].replicas), world.image.config(2, topic)

    settings = {name: value for name, value in INTERNAL_SETTINGS.items() if name.startswith(prefix)}
    partitions, replicas, found = run(scenario, settings, TWO)
    assert (partitions, replicas) == (3, 2)
    assert configs.items() <= found.items()


@pytest.mark.settings("auto.leader.rebalance.enable", "leader.imbalance.check.interval.seconds")
@pytest.mark.parametrize(("is_on", "seconds"), [("true", 10), ("true", 30), ("false", 10)])
def test_leadership_returns_to_preferred_leaders(is_on: str, seconds: int) -> None:
    async def scenario(world: World) -> float:
        await world.create_topic("t", 2, 2)
        index = next(n for n in (0, 1) if partition(world, index=n).replicas[0] == 2)
        await world.cluster.machines[2].stop()
        await world.until(lambda: partition(world, index=index).leader == 1)
        world.cluster.machines[2].start()
        since_ms = world.now_ms
        while partition(world, index=index).leader == 1 and world.now_ms < since_ms + 35_000:
            await world.rest(500)
        return world.now_ms - since_ms

    settings = {"auto.leader.rebalance.enable": is_on, "leader.imbalance.check.interval.seconds": str(seconds)}
    took_ms = run(scenario, settings, TWO)
    if is_on == "true":
        assert (seconds - 5) * 1000 < took_ms <= (seconds + 1) * 1000
    else:
        assert took_ms >= 35_000


@pytest.mark.settings("unclean.leader.election.enable", "unclean.leader.election.interval.ms")
@pytest.mark.settings("unclean.leader.election.enable", of="topic")
@pytest.mark.parametrize("interval_ms", [3000, 20_000])
def test_unclean_elections(interval_ms: int) -> None:
    """Without in-sync replicas, another replica is elected at the next check after it is allowed."""

    async def scenario(world: World) -> float:
        await world.create_topic("t", 1, 2)
        await world.rest(100)  # a replica that was never created would count as lost
        first, second = partition(world).replicas
        machines = world.cluster.machines
        machines[first].kill()
        await world.until(lambda: list(partition(world).isr) == [second])
        machines[second].kill()
        await world.until(lambda: partition(world).leader == -1)
        machines[first].start()
        await world.until(lambda: machines[first].is_serving)
        await world.rest(1000)
        assert partition(world).leader == -1
        assert await world.alter("unclean.leader.election.enable", "true", node_id=first) == 0
        return await world.until(lambda: partition(world).leader == first, 40_000)

    settings = {"unclean.leader.election.interval.ms": str(interval_ms), "broker.session.timeout.ms": "1000"}
    took_ms = run(scenario, settings, {1: CONTROLLER, 2: BROKER, 3: BROKER})
    assert took_ms <= interval_ms
    assert interval_ms == 3000 or took_ms > 3000


FETCHES = {
    "replica.fetch.wait.max.ms": ("max_wait_ms", 123),
    "replica.fetch.min.bytes": ("min_bytes", 7),
    "replica.fetch.response.max.bytes": ("max_bytes", 54321),
}


@pytest.mark.settings("replica.fetch.max.bytes", "replica.fetch.min.bytes")
@pytest.mark.settings("replica.fetch.response.max.bytes", "replica.fetch.wait.max.ms")
def test_fetches_of_followers() -> None:
    async def scenario(world: World) -> Any:
        await world.create_topic("t", 1, 2)
        await world.rest(1000)
        leader = partition(world).leader
        frames = world.requests(apis.FETCH, 3 - leader, leader)
        fetches = [_fetch(frame) for frame in frames]
        found = [f for f in fetches if f.replica_state.replica_id == 3 - leader and f.topics and f.max_bytes == 54321]
        [row] = found[0].topics[0].partitions
        return [getattr(found[0], field) for field, _ in FETCHES.values()], row.partition_max_bytes

    settings = {name: str(value) for name, (_, value) in FETCHES.items()}
    asked, partition_max_bytes = run(scenario, {**settings, "replica.fetch.max.bytes": "4321"}, TWO)
    assert asked == [value for _, value in FETCHES.values()]
    assert partition_max_bytes == 4321


@pytest.mark.settings("replica.socket.timeout.ms")
@pytest.mark.parametrize("wait_ms", [1000, 20_000])
def test_fetches_to_a_frozen_leader_time_out(wait_ms: int) -> None:
    async def scenario(world: World) -> int:
        await world.create_topic("t", 2, 2)
        await world.rest(1000)
        world.cluster.machines[2].freeze()
        since_ms = world.now_ms
        await world.rest(10_000)
        return len(world.requests(apis.FETCH, 1, 2, since_ms))

    settings = {"replica.socket.timeout.ms": str(wait_ms), "broker.session.timeout.ms": "60000"}
    asked = run(scenario, settings, TWO)
    assert asked > 3 if wait_ms == 1000 else asked <= 1


@pytest.mark.settings("replica.fetch.backoff.ms")
@pytest.mark.parametrize("backoff_ms", [200, 5000])
def test_followers_wait_after_a_failed_fetch(backoff_ms: int) -> None:
    async def scenario(world: World) -> int:
        await world.create_topic("t", 2, 2)
        world.cluster.machines[2].kill()
        world.attempts.clear()
        await world.rest(10_000)
        return len([1 for _, source, target in world.attempts if (source, target) == ("n1", "n2")])

    settings = {"replica.fetch.backoff.ms": str(backoff_ms), "broker.session.timeout.ms": "60000"}
    attempts = run(scenario, settings, TWO)
    assert attempts > 20 if backoff_ms == 200 else 0 < attempts < 5


@pytest.mark.settings("replica.lag.time.max.ms")
@pytest.mark.parametrize("lag_ms", [2000, 10_000])
def test_how_long_a_follower_may_lag(lag_ms: int) -> None:
    async def scenario(world: World) -> float:
        await world.create_topic("t", 2, 2)
        index = next(n for n in (0, 1) if partition(world, index=n).leader == 1)
        await world.rest(500)
        world.cluster.machines[2].freeze()
        await world.produce("t", b"x", index=index, acks=1)
        return await world.until(lambda: list(partition(world, index=index).isr) == [1])

    took_ms = run(scenario, {"replica.lag.time.max.ms": str(lag_ms), "broker.session.timeout.ms": "60000"}, TWO)
    assert lag_ms * 0.7 < took_ms <= lag_ms * 1.5 + 100


@pytest.mark.settings("replica.selector.class")
@pytest.mark.parametrize("selector", ["org.apache.kafka.common.replica.RackAwareReplicaSelector", None])
def test_consumers_read_in_their_rack(selector: str | None) -> None:
    async def scenario(world: World) -> int:
        await world.create_topic("t", 2, 2)
        index = next(n for n in (0, 1) if partition(world, index=n).leader == 1)
        await world.produce("t", b"x", index=index)
        await world.rest(1000)
        row = FetchRequest.FetchTopic
        asked = row(topic="t", partitions=[row.FetchPartition(partition=index, fetch_offset=0, partition_max_bytes=99)])
        answer = await world.ask(FetchRequest(max_wait_ms=0, min_bytes=0, topics=[asked], rack_id="b"), 12)
        return int(answer.responses[0].partitions[0].preferred_read_replica)

    settings = {} if selector is None else {"replica.selector.class": selector}
    found = run(scenario, settings, TWO, {1: {"broker.rack": "a"}, 2: {"broker.rack": "b"}})
    assert found == (-1 if selector is None else 2)


@pytest.mark.settings("alter.log.dirs.replication.quota.window.num")
@pytest.mark.settings("alter.log.dirs.replication.quota.window.size.seconds")
@pytest.mark.settings("replication.quota.window.num", "replication.quota.window.size.seconds")
@pytest.mark.parametrize(
    ("prefix", "quota"),
    [("replication.quota", "leader_quota"), ("alter.log.dirs.replication.quota", "moving_quota")],
)
def test_the_window_of_throttles(prefix: str, quota: str) -> None:
    """The average rate of a single burst: over 4 windows of 5 s, 1/15,000 of the bytes per ms."""
    names = {
        "replication.quota.window.num": "4",
        "replication.quota.window.size.seconds": "5",
        "alter.log.dirs.replication.quota.window.num": "4",
        "alter.log.dirs.replication.quota.window.size.seconds": "5",
    }
    settings = {name: value for name, value in names.items() if name.startswith(prefix)}
    found = []
    for overrides in ({}, settings):
        around = ReplicationContext(1, Settings(BrokerConfig.load(overrides=overrides), 1), FakeClock(), None)
        throttle = getattr(around, quota)
        throttle.record(30_000)
        found.append(throttle.rate)
    assert found == [3000, 2000]


def _fetch(frame: bytes) -> FetchRequest:
    """Decode the request in a frame, skipping its header: key, version, correlation id, client id and empty tags."""
    version = int.from_bytes(frame[2:4], "big")
    return FetchRequest.decode(frame[10 + int.from_bytes(frame[8:10], "big") + 1 :], version)
