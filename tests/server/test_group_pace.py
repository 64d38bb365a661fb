"""With `klamm.lenient`, consumer, share and streams group members see changes at once, and are cheap while idle."""

from __future__ import annotations

import asyncio
from typing import Any

import pytest

from klamm.client.channel import Channel, Channels
from klamm.control.disruptions.groups import remove_members
from klamm.control.node_context import NodeContext
from klamm.coordinators.groups.group_settings import GroupConfigCache
from klamm.kproto import errors
from klamm.kproto.messages.api_versions import ApiVersionsRequest
from klamm.kproto.messages.consumer_group_heartbeat import ConsumerGroupHeartbeatRequest
from klamm.kproto.messages.delete_topics import DeleteTopicsRequest
from klamm.kproto.messages.list_groups import ListGroupsRequest
from tests.server.config import test_consumer_group_effects as consumer
from tests.server.config import test_share_group_effects as share
from tests.server.config import test_streams_group_effects as streams
from tests.server.config.quiet_world import World, run
from tests.sim.machines.cluster import BROKER_PORT
from tests.sim.machines.loop import SimClock

KINDS = {"consumer": consumer, "share": share, "streams": streams}
GROUP = 32
AT_ONCE_MS = 110
every_kind = pytest.mark.parametrize("kind", KINDS)


class Member:
    """Times heartbeats from its last request, as librdkafka does.

    Java also restarts the timer on an interval change.
    """

    def __init__(self, world: World, kind: str, name: str, *, is_java: bool = False, **fields: Any) -> None:
        self.world, self.kind, self.name, self.is_java = world, kind, name, is_java
        channels = Channels(world.cluster.network.of("client"), SimClock(world.cluster.loop))
        self.channel = Channel(channels, "n1", BROKER_PORT, client_id=name, request_timeout_ms=30000)
        self.epoch = self.interval_ms = self.code = self.overdue = 0
        self.partitions: set[int] = set()
        self.sent_ms: list[float] = []
        self.status: list[int] = []
        self.is_waiting = False
        self.task = asyncio.ensure_future(self._run(KINDS[kind].join(name, **fields)))

    async def _run(self, request: Any) -> None:
        if self.is_java:
            greeting = ApiVersionsRequest(client_software_name="apache-kafka-java", client_software_version="4")
            await self.channel.send(greeting).future()
        while True:
            since_ms, self.is_waiting = self.world.now_ms, True
            self.sent_ms.append(since_ms)
            response: Any = await self.channel.send(request).future()
            self.is_waiting, self.code = False, response.error_code
            if self.code:
                return
            self.overdue += 0 < self.interval_ms <= self.world.now_ms - since_ms
            if self.is_java and response.heartbeat_interval_ms != self.interval_ms:
                since_ms = self.world.now_ms
            self.epoch, self.interval_ms = response.member_epoch, response.heartbeat_interval_ms
            request = KINDS[self.kind].beat(self.name, self.epoch)
            if not self._acknowledge(response, request):
                await self.world.rest(since_ms + self.interval_ms - self.world.now_ms)

    def _acknowledge(self, response: Any, request: Any) -> bool:
        if self.kind == "streams":
            self.status = [status.status_code for status in response.status]
            request.endpoint_information_epoch = response.endpoint_information_epoch
            rows = request.active_tasks = response.active_tasks
            request.standby_tasks, request.warmup_tasks = response.standby_tasks, response.warmup_tasks
        else:
            rows = response.assignment and response.assignment.topic_partitions
            if self.kind == "consumer" and rows is not None:
                owned = ConsumerGroupHeartbeatRequest.TopicPartitions
                request.topic_partitions = [owned(topic_id=row.topic_id, partitions=row.partitions) for row in rows]
        if rows is not None:
            self.partitions = {index for row in rows for index in row.partitions}
        return rows is not None

    async def held(self) -> None:
        """Wait for the start of the next heartbeat's wait."""
        count = len(self.sent_ms)
        await self.world.until(lambda: len(self.sent_ms) > count)
        await self.world.rest(10)
        assert self.is_waiting


async def resting(world: World, kind: str, *names: str, rest_ms: float = 20_000, **options: Any) -> list[Member]:
    await world.create_topic("t", 2)
    await world.create_by_name("__consumer_offsets")
    members = [Member(world, kind, name, **options) for name in names]
    await world.until(lambda: all(member.partitions for member in members), 10_000)
    await world.rest(rest_ms)
    return members


def play(scenario: Any, **settings: str) -> Any:
    async def whole(world: World) -> Any:
        before = asyncio.all_tasks()
        try:
            return await scenario(world)
        finally:
            for task in asyncio.all_tasks() - before:
                task.cancel()
            await world.rest(1)

    small = {"offsets.topic.num.partitions": "1", "share.coordinator.state.topic.num.partitions": "1"}
    return run(whole, small | {name.replace("_", "."): value for name, value in settings.items()})


@every_kind
@pytest.mark.parametrize("is_java", [False, True])
def test_a_group_at_rest_comes_to_the_interval_of_kafka_and_still_reacts(kind: str, is_java: bool) -> None:
    async def scenario(world: World) -> None:
        (first,) = await resting(world, kind, "a", rest_ms=100_000 if is_java else 270_000, is_java=is_java)
        assert first.interval_ms == 5000
        assert first.sent_ms[-1] - first.sent_ms[-3] == pytest.approx(10_000, abs=100)
        assert len(first.sent_ms) < 110
        await first.held()
        second = Member(world, kind, "b", is_java=is_java)
        await world.until(lambda: len(first.partitions) == len(second.partitions) == 1, AT_ONCE_MS + 20)
        assert (first.interval_ms, first.overdue, second.overdue) == (100, 0, 0)

    play(scenario)


@every_kind
def test_members_learn_at_once_of_topics_and_controls(kind: str) -> None:
    async def scenario(world: World) -> None:
        first, second = members = await resting(world, kind, "a", "b")
        groups, epoch = world.node().broker.groups.runtime, first.epoch
        groups.run("g", lambda shard: shard.rebalance("g", "a test"))
        await world.until(lambda: first.epoch > epoch < second.epoch, AT_ONCE_MS)
        await world.rest(20_000)
        await world.ask(DeleteTopicsRequest(topic_names=["t"], timeout_ms=1000), 5)
        await world.until(lambda: not any(member.partitions for member in members), AT_ONCE_MS)
        await world.rest(20_000)
        await world.create_topic("t", 2)
        await world.until(lambda: all(member.partitions for member in members), 2 * AT_ONCE_MS)
        await world.rest(20_000)
        remove_members(NodeContext(world.node().broker, {}), "g", "a")
        await world.until(lambda: first.code and len(second.partitions) == 2, AT_ONCE_MS)
        assert first.code == errors.UNKNOWN_MEMBER_ID

    play(scenario)


def test_members_of_a_dissolved_group_are_unknown() -> None:
    async def scenario(world: World) -> None:
        members = await resting(world, "consumer", "a", "b")
        groups = world.node().broker.groups.runtime
        remove_members(NodeContext(world.node().broker, {}), "g")
        groups.shard("g").dissolved.add("g")
        groups.run("g", lambda shard: shard.listing.delete_groups(["g"]))
        await world.until(lambda: all(member.code == errors.UNKNOWN_MEMBER_ID for member in members), AT_ONCE_MS)

    play(scenario)


def test_a_pattern_gets_a_new_topic_at_once() -> None:
    async def scenario(world: World) -> None:
        options = {"subscribed_topic_names": [], "subscribed_topic_regex": "t.*"}
        (member,) = await resting(world, "consumer", "a", rest_ms=3000, **options)
        await world.create_topic("t2", 3)
        await world.until(lambda: 2 in member.partitions, 2 * AT_ONCE_MS)

    play(scenario)


def test_a_request_for_a_shutdown_reaches_the_others() -> None:
    async def scenario(world: World) -> None:
        first, second = await resting(world, "streams", "a", "b")
        request = streams.beat("b", second.epoch)
        request.shutdown_application = True
        await world.ask(request)
        await world.until(lambda: first.status, AT_ONCE_MS)

    play(scenario)


def test_a_held_heartbeat_gives_way_to_the_next_request_and_ends_with_its_coordinator() -> None:
    async def scenario(world: World) -> None:
        (member,) = await resting(world, "consumer", "a")
        await member.held()
        listed = member.channel.send(ListGroupsRequest())
        await world.until(lambda: listed.is_resolved, 10)
        await world.rest(20_000)
        await member.held()
        world.node().broker.groups.on_resigned(0)
        await world.until(lambda: member.code == errors.NOT_COORDINATOR, 10)

    play(scenario)


def test_members_that_lose_their_connections_slow_the_pace_for_a_while() -> None:
    async def scenario(world: World) -> list[int]:
        await consumer.ready(world)
        epoch, intervals = (await world.ask(consumer.join())).member_epoch, []
        for number, pause_ms in enumerate((0, 100, *[1000] * 6, 0)):
            await world.rest(pause_ms)
            response = await world.client.ask(("n1", BROKER_PORT), consumer.beat("a", epoch), own=number)
            intervals.append(response.heartbeat_interval_ms)
        for name, pause_ms in (("b", 21_000), ("c", 100_000)):
            await world.rest(pause_ms)
            intervals.append((await world.ask(consumer.join(name))).heartbeat_interval_ms)
        return intervals

    assert play(scenario) == [200, 200, 400, 800, 1600, 3200, 5000, 5000, 5000, 3200, 100]


def test_a_heartbeat_before_its_time_is_not_held() -> None:
    async def scenario(world: World) -> float:
        await consumer.ready(world)
        epoch, since_ms = (await world.ask(consumer.join())).member_epoch, world.now_ms
        for _ in range(10):
            await world.ask(consumer.beat("a", epoch))
        return world.now_ms - since_ms

    assert play(scenario) < 20


@every_kind
def test_the_session_counts_from_the_arrival_of_a_held_heartbeat(kind: str) -> None:
    async def scenario(world: World) -> float:
        (member,) = await resting(world, kind, "a", rest_ms=100_000)
        await member.held()
        member.task.cancel()
        await world.rest(2000)
        await world.create_topic("other")  # the heartbeat runs again
        group = world.node().broker.groups.runtime.shard("g").groups["g"]
        await world.until(lambda: group.is_empty)
        return world.now_ms - member.sent_ms[-1]

    assert play(scenario) == pytest.approx(45_000, abs=100)


@every_kind
@pytest.mark.parametrize("source", ["broker", "minimum", "group", "not lenient"])
def test_intervals_that_a_user_has_set_stay(kind: str, source: str) -> None:
    async def scenario(world: World) -> None:
        if source == "group":
            assert await world.alter(f"{kind}.heartbeat.interval.ms", "5000", GROUP, "g") == 0
        (member,) = await resting(world, kind, "a", rest_ms=1000)
        assert member.interval_ms == 5000
        await world.rest(12_000)
        await world.until(lambda: not member.is_waiting, 10)

    settings = {
        "broker": {f"group_{kind}_heartbeat_interval_ms": "5000"},
        "minimum": {f"group_{kind}_min_heartbeat_interval_ms": "5000"},
        "not lenient": {"klamm_lenient": "false"},
    }
    play(scenario, **settings.get(source, {}))


@pytest.mark.parametrize(
    ("settings", "intervals_ms"),
    [
        ({}, [0, 100, 1000]),
        ({"group_consumer_assignment_interval_ms": "0"}, [0, 0, 0]),
        ({"group_consumer_min_assignment_interval_ms": "200"}, [200, 200, 1000]),
        ({"klamm_lenient": "false"}, [1000, 1000, 1000]),
    ],
)
def test_large_groups_are_assigned_less_often(settings: dict[str, str], intervals_ms: list[int]) -> None:
    async def scenario(world: World) -> list[int]:
        broker = world.node().broker
        times = GroupConfigCache(broker.settings.group).of(broker.metadata.image, "g")
        return [times.assignment_interval_of(members) for members in (32, 1000, 100_000)]

    assert play(scenario, **settings) == intervals_ms
