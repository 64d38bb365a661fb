"""Effects of `group.consumer.*`, and of the settings of single consumer groups, with a whole node."""

from __future__ import annotations

from typing import Any

import pytest

from klamm.kproto import errors
from klamm.kproto.messages.consumer_group_describe import ConsumerGroupDescribeRequest
from klamm.kproto.messages.consumer_group_heartbeat import ConsumerGroupHeartbeatRequest
from klamm.kproto.messages.list_groups import ListGroupsRequest
from klamm.kproto.messages.update_features import UpdateFeaturesRequest
from klamm.server.config.broker_config import BrokerConfig
from klamm.server.config.layers import Layers, group_values
from klamm.server.config.values import ConfigError
from tests.server.config.quiet_world import World, run
from tests.server.handlers import group_requests as r


def join(member: str = "a", **fields: Any) -> ConsumerGroupHeartbeatRequest:
    values = {"subscribed_topic_names": ["t"], "rebalance_timeout_ms": 60000, "topic_partitions": [], **fields}
    return ConsumerGroupHeartbeatRequest(group_id="g", member_id=member, member_epoch=0, **values)


def beat(member: str, epoch: int) -> ConsumerGroupHeartbeatRequest:
    return ConsumerGroupHeartbeatRequest(group_id="g", member_id=member, member_epoch=epoch)


async def ready(world: World) -> None:
    await world.create_topic("t")
    await world.create_by_name("__consumer_offsets")
    await world.rest(200)


async def members(world: World) -> int:
    request = ConsumerGroupDescribeRequest(group_ids=["g"], include_authorized_operations=False)
    return len((await world.ask(request)).groups[0].members)


async def session_ms(world: World) -> float:
    """Return how long a member stays in the group without a heartbeat."""
    assert (await world.ask(join())).error_code == 0
    since_ms = world.now_ms
    while await members(world):
        await world.rest(500)
    return world.now_ms - since_ms


GROUP = 32
"""The type of the config resource."""


@pytest.mark.settings("group.consumer.session.timeout.ms")
@pytest.mark.parametrize("timeout_ms", [45000, 50000])
def test_the_session_timeout(timeout_ms: int) -> None:
    async def scenario(world: World) -> float:
        await ready(world)
        return await session_ms(world)

    assert timeout_ms <= run(scenario, {"group.consumer.session.timeout.ms": str(timeout_ms)}) <= timeout_ms + 1000


@pytest.mark.settings("consumer.heartbeat.interval.ms", "consumer.session.timeout.ms", of="group")
def test_the_settings_of_a_group() -> None:
    async def scenario(world: World) -> tuple[int, float]:
        await ready(world)
        for name, value in (("consumer.session.timeout.ms", "48000"), ("consumer.heartbeat.interval.ms", "7000")):
            assert await world.alter(name, value, GROUP, "g") == 0
        interval_ms = (await world.ask(join())).heartbeat_interval_ms
        return interval_ms, await session_ms(world)

    interval_ms, took_ms = run(scenario)
    assert interval_ms == 7000
    assert 48000 <= took_ms <= 49000


@pytest.mark.settings("group.consumer.max.assignment.interval.ms")
@pytest.mark.settings("group.consumer.max.heartbeat.interval.ms", "group.consumer.max.session.timeout.ms")
@pytest.mark.settings("group.consumer.min.assignment.interval.ms")
@pytest.mark.settings("group.consumer.min.heartbeat.interval.ms", "group.consumer.min.session.timeout.ms")
@pytest.mark.parametrize(
    ("limit", "value", "expected"),
    [
        ("group.consumer.min.session.timeout.ms", 50000, 50000),
        ("group.consumer.max.session.timeout.ms", 47000, 47000),
        ("group.consumer.min.heartbeat.interval.ms", 9000, 9000),
        ("group.consumer.max.heartbeat.interval.ms", 5000, 5000),
        ("group.consumer.min.assignment.interval.ms", 3000, 3000),
        ("group.consumer.max.assignment.interval.ms", 1000, 1000),
    ],
)
def test_limits_for_groups(limit: str, value: int, expected: int) -> None:
    """A group's value is clamped if the node's limits have changed since it was set."""
    name = "consumer." + limit.removeprefix("group.consumer.")[4:]
    own = {"session.timeout.ms": 48000, "heartbeat.interval.ms": 7000, "assignment.interval.ms": 2000}
    layers = Layers(static={limit: str(value)}, resource={name: str(own[name.removeprefix("consumer.")])})
    assert group_values(layers)[name] == expected


@pytest.mark.settings("group.consumer.heartbeat.interval.ms")
def test_the_heartbeat_interval() -> None:
    async def scenario(world: World) -> int:
        await ready(world)
        return int((await world.ask(join())).heartbeat_interval_ms)

    assert run(scenario, {"group.consumer.heartbeat.interval.ms": "6000"}) == 6000


async def assignment_ms(world: World) -> float:
    """Return how long the second member waits for its first target assignment."""
    await world.ask(join("a"))
    since_ms = world.now_ms
    epoch = (await world.ask(join("b"))).member_epoch
    while epoch < 3:
        await world.rest(100)
        epoch = (await world.ask(beat("b", epoch))).member_epoch
    return world.now_ms - since_ms


@pytest.mark.settings("group.consumer.assignment.interval.ms")
@pytest.mark.parametrize("interval_ms", [0, 3000])
def test_the_assignment_interval(interval_ms: int) -> None:
    async def scenario(world: World) -> float:
        await ready(world)
        assert await world.alter("group.consumer.assignment.interval.ms", str(interval_ms)) == 0
        return await assignment_ms(world)

    assert interval_ms <= run(scenario) < interval_ms + 300


@pytest.mark.settings("consumer.assignment.interval.ms", of="group")
def test_the_assignment_interval_of_a_group() -> None:
    async def scenario(world: World) -> float:
        await ready(world)
        assert await world.alter("consumer.assignment.interval.ms", "4000", GROUP, "g") == 0
        return await assignment_ms(world)

    assert 4000 <= run(scenario) < 4300


@pytest.mark.settings("group.consumer.max.size")
@pytest.mark.parametrize(("size", "code"), [("1", errors.GROUP_MAX_SIZE_REACHED), ("2", errors.NONE)])
def test_the_size_of_a_group(size: str, code: int) -> None:
    async def scenario(world: World) -> int:
        await ready(world)
        assert (await world.ask(join("a"))).error_code == 0
        return int((await world.ask(join("b"))).error_code)

    assert run(scenario, {"group.consumer.max.size": size}) == code


@pytest.mark.settings("group.consumer.assignors")
@pytest.mark.parametrize(
    ("assignors", "name"),
    [("range,uniform", "range"), ("org.apache.kafka.coordinator.group.assignor.UniformAssignor", "uniform")],
)
def test_assignors(assignors: str, name: str) -> None:
    async def scenario(world: World) -> tuple[str, int]:
        await ready(world)
        await world.ask(join())
        request = ConsumerGroupDescribeRequest(group_ids=["g"], include_authorized_operations=False)
        described = (await world.ask(request)).groups[0].assignor_name
        return described, (await world.ask(join("b", server_assignor="range"))).error_code

    code = errors.NONE if "range" in assignors else errors.UNSUPPORTED_ASSIGNOR
    assert run(scenario, {"group.consumer.assignors": assignors}) == (name, code)


def test_an_assignor_that_is_not_available() -> None:
    with pytest.raises(ConfigError, match=r"group\.consumer\.assignors"):
        BrokerConfig.load(overrides={"group.consumer.assignors": "uniform,com.example.Mine"}, environ={})


@pytest.mark.settings("group.consumer.migration.policy")
@pytest.mark.parametrize(
    ("policy", "upgrade", "downgrade"),
    [
        ("disabled", errors.GROUP_ID_NOT_FOUND, None),
        ("Upgrade", errors.NONE, "consumer"),
        ("BIDIRECTIONAL", errors.NONE, "classic"),
        ("downgrade", errors.GROUP_ID_NOT_FOUND, None),
    ],
)
def test_migration(policy: str, upgrade: int, downgrade: str | None) -> None:
    """A consumer joins a classic group, and leaves it."""

    async def scenario(world: World) -> tuple[int, str | None]:
        await ready(world)
        assert (await world.ask(r.join("g"), 3)).error_code == 0
        answer = await world.ask(join())
        if answer.error_code:
            return answer.error_code, None
        await world.ask(beat("a", -1))
        await world.rest(10)
        return 0, (await world.ask(ListGroupsRequest(states_filter=[], types_filter=[]), 5)).groups[0].group_type

    settings = {"group.consumer.migration.policy": policy, "group.initial.rebalance.delay.ms": "0"}
    assert run(scenario, settings) == (upgrade, downgrade)


@pytest.mark.settings("group.coordinator.rebalance.protocols")
def test_rebalance_protocols() -> None:
    async def scenario(world: World) -> int:
        await ready(world)
        return int((await world.ask(join())).error_code)

    assert run(scenario, {"group.coordinator.rebalance.protocols": "classic"}) == errors.UNSUPPORTED_VERSION


@pytest.mark.settings("group.consumer.regex.refresh.interval.ms")
@pytest.mark.parametrize("interval_ms", [20000, 30000])
def test_how_often_patterns_are_matched(interval_ms: int) -> None:
    async def scenario(world: World) -> float:
        await ready(world)
        epoch = (await world.ask(join(subscribed_topic_names=None, subscribed_topic_regex="t|u"))).member_epoch
        since_ms = world.now_ms
        for _ in range(4):
            epoch = (await world.ask(beat("a", epoch))).member_epoch
            await world.rest(500)
        size = world.log("__consumer_offsets").size_bytes
        while world.log("__consumer_offsets").size_bytes == size:
            await world.rest(500)
            await world.ask(beat("a", epoch))
        return world.now_ms - since_ms

    settings = {"group.consumer.regex.refresh.interval.ms": str(interval_ms), "offsets.topic.num.partitions": "1"}
    assert interval_ms <= run(scenario, settings) <= interval_ms + 1500


def test_the_level_of_group_version() -> None:
    """Without the feature the cluster has classic groups only."""

    async def scenario(world: World) -> list[int]:
        await ready(world)
        codes = [(await world.ask(join())).error_code]
        update = UpdateFeaturesRequest.FeatureUpdateKey(feature="group.version", max_version_level=0, upgrade_type=2)
        assert (await world.ask(UpdateFeaturesRequest(timeout_ms=1000, feature_updates=[update]), 2)).error_code == 0
        await world.until(lambda: "group.version" not in world.image.features)
        request = ConsumerGroupDescribeRequest(group_ids=["g"], include_authorized_operations=False)
        return [*codes, (await world.ask(join())).error_code, (await world.ask(request)).groups[0].error_code]

    assert run(scenario) == [errors.NONE, errors.UNSUPPORTED_VERSION, errors.UNSUPPORTED_VERSION]
