"""Effects of `group.share.*` on members, and of the settings of single share groups, with a whole node."""

from __future__ import annotations

from typing import Any

import pytest

from klamm.kproto import errors
from klamm.kproto.messages.share_group_describe import ShareGroupDescribeRequest
from klamm.kproto.messages.share_group_heartbeat import ShareGroupHeartbeatRequest
from klamm.kproto.messages.update_features import UpdateFeaturesRequest
from klamm.server.config.broker_config import BrokerConfig
from klamm.server.config.layers import Layers, group_values
from klamm.server.config.values import ConfigError
from tests.server.config.quiet_world import World, run

GROUP = 32
"""The type of the config resource."""


def join(member: str = "a") -> ShareGroupHeartbeatRequest:
    return ShareGroupHeartbeatRequest(group_id="g", member_id=member, member_epoch=0, subscribed_topic_names=["t"])


def beat(member: str, epoch: int) -> ShareGroupHeartbeatRequest:
    return ShareGroupHeartbeatRequest(group_id="g", member_id=member, member_epoch=epoch)


async def ready(world: World) -> None:
    await world.create_topic("t")
    await world.create_by_name("__consumer_offsets")
    await world.rest(200)


async def described(world: World) -> Any:
    request = ShareGroupDescribeRequest(group_ids=["g"], include_authorized_operations=False)
    return (await world.ask(request, 1)).groups[0]


async def session_ms(world: World) -> float:
    """Return how long a member stays in the group without a heartbeat."""
    assert (await world.ask(join(), 1)).error_code == 0
    since_ms = world.now_ms
    while (await described(world)).members:
        await world.rest(500)
    return world.now_ms - since_ms


async def assignment_ms(world: World) -> float:
    """Return how long the second member waits for the epoch of its first target assignment."""
    await world.ask(join("a"), 1)
    since_ms = world.now_ms
    epoch = (await world.ask(join("b"), 1)).member_epoch
    while epoch < 3:
        await world.rest(100)
        epoch = (await world.ask(beat("b", epoch), 1)).member_epoch
    return world.now_ms - since_ms


@pytest.mark.settings("group.share.session.timeout.ms")
@pytest.mark.parametrize("timeout_ms", [45000, 50000])
def test_the_session_timeout(timeout_ms: int) -> None:
    async def scenario(world: World) -> float:
        await ready(world)
        return await session_ms(world)

    assert timeout_ms <= run(scenario, {"group.share.session.timeout.ms": str(timeout_ms)}) <= timeout_ms + 1000


@pytest.mark.settings("share.assignment.interval.ms", "share.heartbeat.interval.ms", of="group")
@pytest.mark.settings("share.session.timeout.ms", of="group")
def test_the_settings_of_a_group() -> None:
    async def scenario(world: World) -> tuple[int, float, float]:
        await ready(world)
        values = {
            "share.session.timeout.ms": "48000",
            "share.heartbeat.interval.ms": "7000",
            "share.assignment.interval.ms": "4000",
        }
        for name, value in values.items():
            assert await world.alter(name, value, GROUP, "g") == 0
        took_ms = await assignment_ms(world)
        interval_ms = (await world.ask(join(), 1)).heartbeat_interval_ms
        return interval_ms, took_ms, await session_ms(world)

    interval_ms, assigned_ms, left_ms = run(scenario)
    assert interval_ms == 7000
    assert 4000 <= assigned_ms < 4300
    assert 48000 <= left_ms <= 49000


@pytest.mark.settings("group.share.max.assignment.interval.ms")
@pytest.mark.settings("group.share.max.heartbeat.interval.ms", "group.share.max.session.timeout.ms")
@pytest.mark.settings("group.share.min.assignment.interval.ms")
@pytest.mark.settings("group.share.min.heartbeat.interval.ms", "group.share.min.session.timeout.ms")
@pytest.mark.parametrize(
    ("limit", "value", "expected"),
    [
        ("group.share.min.session.timeout.ms", 50000, 50000),
        ("group.share.max.session.timeout.ms", 47000, 47000),
        ("group.share.min.heartbeat.interval.ms", 9000, 9000),
        ("group.share.max.heartbeat.interval.ms", 5000, 5000),
        ("group.share.min.assignment.interval.ms", 3000, 3000),
        ("group.share.max.assignment.interval.ms", 1000, 1000),
    ],
)
def test_limits_for_groups(limit: str, value: int, expected: int) -> None:
    """A group's value is clamped if the node's limits have changed since it was set."""
    name = "share." + limit.removeprefix("group.share.")[4:]
    own = {"session.timeout.ms": 48000, "heartbeat.interval.ms": 7000, "assignment.interval.ms": 2000}
    layers = Layers(static={limit: str(value)}, resource={name: str(own[name.removeprefix("share.")])})
    assert group_values(layers)[name] == expected


@pytest.mark.settings("group.share.heartbeat.interval.ms")
def test_the_heartbeat_interval() -> None:
    async def scenario(world: World) -> int:
        await ready(world)
        return int((await world.ask(join(), 1)).heartbeat_interval_ms)

    assert run(scenario, {"group.share.heartbeat.interval.ms": "6000"}) == 6000


@pytest.mark.settings("group.share.assignment.interval.ms")
def test_the_assignment_interval() -> None:
    async def scenario(world: World) -> float:
        await ready(world)
        assert await world.alter("group.share.assignment.interval.ms", "3000") == 0
        return await assignment_ms(world)

    assert 3000 <= run(scenario) < 3300


@pytest.mark.settings("group.share.max.size")
@pytest.mark.parametrize(("size", "code"), [("1", errors.GROUP_MAX_SIZE_REACHED), ("2", errors.NONE)])
def test_the_size_of_a_group(size: str, code: int) -> None:
    async def scenario(world: World) -> int:
        await ready(world)
        assert (await world.ask(join("a"), 1)).error_code == 0
        return int((await world.ask(join("b"), 1)).error_code)

    assert run(scenario, {"group.share.max.size": size}) == code


@pytest.mark.settings("group.share.assignors")
@pytest.mark.parametrize("name", ["simple", "org.apache.kafka.coordinator.group.assignor.SimpleAssignor"])
def test_the_assignor(name: str) -> None:
    BrokerConfig.load(overrides={"group.share.assignors": name}, environ={})
    with pytest.raises(ConfigError, match=r"group\.share\.assignors"):
        BrokerConfig.load(overrides={"group.share.assignors": "com.example.Mine"}, environ={})


def test_the_level_of_share_version() -> None:
    """Without the feature the cluster has no share groups."""

    async def scenario(world: World) -> list[int]:
        await ready(world)
        codes = [(await world.ask(join(), 1)).error_code]
        update = UpdateFeaturesRequest.FeatureUpdateKey(feature="share.version", max_version_level=0, upgrade_type=2)
        assert (await world.ask(UpdateFeaturesRequest(timeout_ms=1000, feature_updates=[update]), 2)).error_code == 0
        await world.until(lambda: "share.version" not in world.image.features)
        return [*codes, (await world.ask(join(), 1)).error_code, (await described(world)).error_code]

    assert run(scenario) == [errors.NONE, errors.UNSUPPORTED_VERSION, errors.UNSUPPORTED_VERSION]
