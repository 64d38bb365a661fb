"""Effects of `group.streams.*`, and of the settings of single streams groups, with a whole node."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

import pytest

from klamm.kproto import errors
from klamm.kproto.messages.streams_group_describe import StreamsGroupDescribeRequest
from klamm.kproto.messages.streams_group_heartbeat import KeyValue, StreamsGroupHeartbeatRequest
from klamm.kproto.messages.update_features import UpdateFeaturesRequest
from klamm.server.config.broker_config import BrokerConfig
from klamm.server.config.layers import Layers, group_values
from klamm.server.config.values import ConfigError
from tests.coordinators.streams.streams_harness import SIMPLE, Topology, changelog, part, topology
from tests.server.config.quiet_world import World, run

GROUP = 32
"""The type of the config resource."""
NO_DELAY = {"group.streams.initial.rebalance.delay.ms": "0"}
DELAYED = 5
MISSING_TAGS = 6
MISSING_INTERNAL = 3
STATEFUL = topology(part("0", "t", state_changelog_topics=[changelog("g-store-changelog")]))


def join(member: str = "a", **fields: Any) -> StreamsGroupHeartbeatRequest:
    values = {
        "rebalance_timeout_ms": 60000,
        "process_id": member,
        "topology": SIMPLE,
        "active_tasks": [],
        "standby_tasks": [],
        "warmup_tasks": [],
    }
    return StreamsGroupHeartbeatRequest(
        group_id="g", member_id=member, member_epoch=0, endpoint_information_epoch=-1, **{**values, **fields}
    )


def beat(member: str, epoch: int) -> StreamsGroupHeartbeatRequest:
    return StreamsGroupHeartbeatRequest(
        group_id="g", member_id=member, member_epoch=epoch, endpoint_information_epoch=-1
    )


async def ready(world: World) -> None:
    await world.create_topic("t")
    await world.create_by_name("__consumer_offsets")
    await world.rest(200)


async def described(world: World) -> Any:
    request = StreamsGroupDescribeRequest(group_ids=["g"], include_authorized_operations=False)
    return (await world.ask(request, 1)).groups[0]


async def session_ms(world: World, of: Topology = SIMPLE) -> float:
    """Return how long a member stays in the group without a heartbeat."""
    assert (await world.ask(join(topology=of), 1)).error_code == 0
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


@pytest.mark.settings("group.streams.session.timeout.ms")
@pytest.mark.parametrize("timeout_ms", [45000, 50000])
def test_the_session_timeout(timeout_ms: int) -> None:
    async def scenario(world: World) -> float:
        await ready(world)
        return await session_ms(world)

    assert timeout_ms <= run(scenario, {"group.streams.session.timeout.ms": str(timeout_ms)}) <= timeout_ms + 1000


@pytest.mark.settings("group.streams.assignment.interval.ms")
@pytest.mark.parametrize("interval_ms", [0, 3000])
def test_the_assignment_interval(interval_ms: int) -> None:
    async def scenario(world: World) -> float:
        await ready(world)
        assert await world.alter("group.streams.assignment.interval.ms", str(interval_ms)) == 0
        return await assignment_ms(world)

    assert interval_ms <= run(scenario, NO_DELAY) < interval_ms + 300


@pytest.mark.settings("group.streams.initial.rebalance.delay.ms")
@pytest.mark.parametrize("delay_ms", [1000, 4000])
def test_the_first_members_wait(delay_ms: int) -> None:
    async def scenario(world: World) -> tuple[list[int], float]:
        await ready(world)
        since_ms, answer = world.now_ms, await world.ask(join(), 1)
        status = [status.status_code for status in answer.status]
        while answer.member_epoch < 2:
            await world.rest(100)
            answer = await world.ask(beat("a", answer.member_epoch), 1)
        return status, world.now_ms - since_ms

    status, took_ms = run(scenario, {"group.streams.initial.rebalance.delay.ms": str(delay_ms)})
    assert status == [DELAYED]
    assert delay_ms <= took_ms < delay_ms + 300


@pytest.mark.settings("group.streams.acceptable.recovery.lag")
@pytest.mark.settings("group.streams.heartbeat.interval.ms", "group.streams.task.offset.interval.ms")
def test_values_in_responses() -> None:
    async def scenario(world: World) -> tuple[int, int, int]:
        await ready(world)
        answer = await world.ask(join(), 1)
        return answer.acceptable_recovery_lag, answer.heartbeat_interval_ms, answer.task_offset_interval_ms

    settings = {
        "group.streams.acceptable.recovery.lag": "7",
        "group.streams.heartbeat.interval.ms": "6000",
        "group.streams.task.offset.interval.ms": "16000",
    }
    assert run(scenario, settings) == (7, 6000, 16000)


@pytest.mark.settings("group.streams.max.size")
@pytest.mark.parametrize(("size", "code"), [("1", errors.GROUP_MAX_SIZE_REACHED), ("2", errors.NONE)])
def test_the_size_of_a_group(size: str, code: int) -> None:
    async def scenario(world: World) -> tuple[int, int]:
        await ready(world)
        assert (await world.ask(join("a"), 1)).error_code == 0
        return (await world.ask(join("b"), 1)).error_code, (await world.ask(join("a"), 1)).error_code

    assert run(scenario, {"group.streams.max.size": size}) == (code, errors.NONE)


async def standbys(world: World) -> int:
    """Return the number of standbys of the only task, in a group of three processes."""
    for member in ("a", "b", "c"):
        assert (await world.ask(join(member, topology=STATEFUL), 1)).error_code == 0
    await world.until(lambda: "g-store-changelog" in world.image.topics.by_name)
    epoch = (await described(world)).members[0].member_epoch
    answer = await world.ask(beat((await described(world)).members[0].member_id, epoch), 1)
    assert answer.error_code == 0
    return sum(len(member.target_assignment.standby_tasks) for member in (await described(world)).members)


@pytest.mark.settings("group.streams.num.standby.replicas")
@pytest.mark.parametrize("count", [0, 2])
def test_standbys(count: int) -> None:
    async def scenario(world: World) -> int:
        await ready(world)
        return await standbys(world)

    settings = {"group.streams.num.standby.replicas": str(count), "group.streams.assignment.interval.ms": "0"}
    assert run(scenario, {**NO_DELAY, **settings}) == count


@pytest.mark.settings("group.streams.rack.aware.assignment.tags")
def test_required_tags() -> None:
    async def scenario(world: World) -> list[str]:
        await ready(world)
        answer = await world.ask(join(client_tags=[KeyValue(key="zone", value="1")]), 1)
        return [status.status_detail for status in answer.status if status.status_code == MISSING_TAGS]

    (detail,) = run(scenario, {"group.streams.rack.aware.assignment.tags": "zone,cluster"})
    assert "[cluster]" in detail


@pytest.mark.settings("group.streams.assignors")
def test_assignors() -> None:
    async def scenario(world: World) -> str:
        await ready(world)
        await world.ask(join(), 1)
        return str((await described(world)).assignor_name)

    name = "org.apache.kafka.coordinator.group.streams.assignor.StickyTaskAssignor"
    assert run(scenario, {"group.streams.assignors": name}) == "sticky"
    with pytest.raises(ConfigError, match=r"group\.streams\.assignors"):
        BrokerConfig.load(overrides={"group.streams.assignors": "com.example.Mine"}, environ={})


@pytest.mark.settings("group.streams.max.assignment.interval.ms", "group.streams.max.heartbeat.interval.ms")
@pytest.mark.settings("group.streams.max.session.timeout.ms", "group.streams.max.standby.replicas")
@pytest.mark.settings("group.streams.min.assignment.interval.ms", "group.streams.min.heartbeat.interval.ms")
@pytest.mark.settings("group.streams.min.session.timeout.ms", "group.streams.min.task.offset.interval.ms")
@pytest.mark.parametrize(
    ("limit", "name", "value", "expected"),
    [
        ("group.streams.min.session.timeout.ms", "streams.session.timeout.ms", 50000, 50000),
        ("group.streams.max.session.timeout.ms", "streams.session.timeout.ms", 47000, 47000),
        ("group.streams.min.heartbeat.interval.ms", "streams.heartbeat.interval.ms", 9000, 9000),
        ("group.streams.max.heartbeat.interval.ms", "streams.heartbeat.interval.ms", 5000, 5000),
        ("group.streams.min.assignment.interval.ms", "streams.assignment.interval.ms", 3000, 3000),
        ("group.streams.max.assignment.interval.ms", "streams.assignment.interval.ms", 1000, 1000),
        ("group.streams.max.standby.replicas", "streams.num.standby.replicas", 1, 1),
        ("group.streams.min.task.offset.interval.ms", "streams.task.offset.interval.ms", 30000, 30000),
    ],
)
def test_limits_for_groups(limit: str, name: str, value: int, expected: int) -> None:
    """A group's value is clamped if the node's limits have changed since it was set."""
    own = {
        "streams.session.timeout.ms": "48000",
        "streams.heartbeat.interval.ms": "7000",
        "streams.assignment.interval.ms": "2000",
        "streams.num.standby.replicas": "2",
        "streams.task.offset.interval.ms": "20000",
    }
    assert group_values(Layers(static={limit: str(value)}, resource={name: own[name]}))[name] == expected


@pytest.mark.settings("streams.acceptable.recovery.lag", "streams.assignment.interval.ms", of="group")
@pytest.mark.settings("streams.heartbeat.interval.ms", "streams.initial.rebalance.delay.ms", of="group")
@pytest.mark.settings("streams.num.standby.replicas", "streams.rack.aware.assignment.tags", of="group")
@pytest.mark.settings("streams.session.timeout.ms", "streams.task.offset.interval.ms", of="group")
def test_the_settings_of_a_group() -> None:
    own: Mapping[str, str] = {
        "streams.acceptable.recovery.lag": "8",
        "streams.assignment.interval.ms": "0",
        "streams.heartbeat.interval.ms": "7000",
        "streams.initial.rebalance.delay.ms": "0",
        "streams.num.standby.replicas": "1",
        "streams.rack.aware.assignment.tags": "zone",
        "streams.session.timeout.ms": "48000",
        "streams.task.offset.interval.ms": "17000",
    }

    async def scenario(world: World) -> tuple[Any, int, float]:
        await ready(world)
        for name, value in own.items():
            assert await world.alter(name, value, GROUP, "g") == 0
        answer, count = await world.ask(join("z", topology=STATEFUL), 1), await standbys(world)
        for member in (await described(world)).members:
            await world.ask(beat(member.member_id, -1), 1)
        return answer, count, await session_ms(world, STATEFUL)

    answer, count, took_ms = run(scenario)
    assert (answer.acceptable_recovery_lag, answer.heartbeat_interval_ms) == (8, 7000)
    assert (answer.member_epoch, answer.task_offset_interval_ms, count) == (2, 17000, 1)
    assert [status.status_code for status in answer.status] == [MISSING_INTERNAL, MISSING_TAGS]
    assert 48000 <= took_ms <= 49000


def test_the_level_of_streams_version() -> None:
    """Without the feature the cluster has no streams groups."""

    async def scenario(world: World) -> list[int]:
        await ready(world)
        codes = [(await world.ask(join(), 1)).error_code]
        update = UpdateFeaturesRequest.FeatureUpdateKey(feature="streams.version", max_version_level=0, upgrade_type=2)
        assert (await world.ask(UpdateFeaturesRequest(timeout_ms=1000, feature_updates=[update]), 2)).error_code == 0
        await world.until(lambda: "streams.version" not in world.image.features)
        return [*codes, (await world.ask(join(), 1)).error_code, (await described(world)).error_code]

    assert run(scenario) == [errors.NONE, errors.UNSUPPORTED_VERSION, errors.UNSUPPORTED_VERSION]


def test_rebalance_protocols() -> None:
    async def scenario(world: World) -> int:
        await ready(world)
        return int((await world.ask(join(), 1)).error_code)

    assert run(scenario, {"group.coordinator.rebalance.protocols": "classic,consumer"}) == errors.UNSUPPORTED_VERSION
