"""With `klamm.lenient`, a waiting fetch gives way to the next request, and a new topic is usable at once."""

from __future__ import annotations

from typing import Any

import pytest

from compat.harness.fitting import fit
from klamm.client.channel import Channel, Channels
from klamm.kproto.messages.create_partitions import CreatePartitionsRequest
from klamm.kproto.messages.create_topics import CreateTopicsRequest
from klamm.kproto.messages.fetch import FetchRequest
from klamm.kproto.messages.list_groups import ListGroupsRequest
from klamm.kproto.messages.metadata import MetadataRequest
from klamm.kproto.messages.share_fetch import ShareFetchRequest
from klamm.runtime.reply import Reply
from klamm.server.replication.replicas import Replicas
from tests.server.config.quiet_world import World, run
from tests.server.config.test_share_group_effects import join
from tests.sim.machines.cluster import BROKER_PORT, COMBINED
from tests.sim.machines.loop import SimClock

WAIT_MS = 2000
SMALL = {"offsets.topic.num.partitions": "1", "share.coordinator.state.topic.num.partitions": "1"}


def fetch(world: World, version: int = 11, **fields: Any) -> Any:
    topic_id = world.image.topics.by_name["t"].topic_id
    topics = [{"topic": "t", "topic_id": topic_id, "partitions": [{"partition": 0, "partition_max_bytes": 1000}]}]
    return fit(FetchRequest, version, **{"max_wait_ms": WAIT_MS, "min_bytes": 1, "topics": topics, **fields}), version


def share_fetch(world: World, **fields: Any) -> Any:
    topics = [{"topic_id": world.image.topics.by_name["t"].topic_id, "partitions": [{"partition_index": 0}]}]
    values = {"group_id": "g", "member_id": "A" * 22, "max_wait_ms": WAIT_MS, "min_bytes": 1, "max_records": 10}
    return fit(ShareFetchRequest, 1, **{**values, "topics": topics, **fields}), 1


def other(world: World) -> Any:
    return ListGroupsRequest(), 0


def waits_ms(*requests: Any, pause_ms: float = 100, **settings: str) -> list[int]:
    """Return when the responses to one connection's requests arrive, rounded to 100 ms."""

    async def scenario(world: World) -> list[int]:
        await world.create_topic("t")
        await world.create_by_name("__consumer_offsets")
        await world.rest(100)
        await world.ask(join(), 1)  # the share group gets its state
        await world.rest(100)
        channels = Channels(world.cluster.network.of("client"), SimClock(world.cluster.loop))
        channel = Channel(channels, "n1", BROKER_PORT, client_id="c", request_timeout_ms=30000)
        since_ms, times = world.now_ms, list[int]()
        for request in requests:
            channel.send(*request(world)).then(lambda _: times.append(int(round(world.now_ms - since_ms, -2))))
            await world.rest(pause_ms)
        await world.until(lambda: len(times) == len(requests))
        return times

    found: list[int] = run(scenario, SMALL | {name.replace("_", "."): value for name, value in settings.items()})
    return found


@pytest.mark.parametrize("waiting", [fetch, share_fetch])
def test_a_fetch_gives_way_to_another_request(waiting: Any) -> None:
    assert waits_ms(waiting, other, waiting) == [100, 100, 2200]
    assert waits_ms(waiting, other, waiting, other, waiting, pause_ms=0) == [0, 0, 0, 0, 2000]
    assert waits_ms(waiting, other, klamm_lenient="false") == [2000, 2000]
    assert waits_ms(lambda world: waiting(world, min_bytes=2), other) == [2000, 2000]
    assert waits_ms(waiting, waiting) == [2000, 4000]


@pytest.mark.parametrize("version", [7, 12, 15, 18])
def test_only_the_fetch_that_closes_a_session_ends_another(version: int) -> None:
    def first_ms(**fields: int) -> int:
        return waits_ms(fetch, lambda world: fetch(world, version, **fields))[0]

    assert first_ms(session_id=5, session_epoch=-1) == 100
    assert first_ms(session_id=5, session_epoch=1) == first_ms(session_id=0, session_epoch=-1) == 2000


@pytest.mark.settings("klamm.fetch.max.wait.ms")
@pytest.mark.parametrize("waiting", [fetch, share_fetch])
def test_the_limit_for_the_wait_of_a_fetch(waiting: Any) -> None:
    assert waits_ms(waiting, klamm_fetch_max_wait_ms="100") == [100]
    assert waits_ms(waiting, klamm_fetch_max_wait_ms="5000") == [2000]


@pytest.mark.parametrize("brokers", [1, 3])
def test_new_partitions_are_served_when_their_creation_returns(brokers: int) -> None:
    count = 10 * brokers

    async def scenario(world: World) -> None:
        def led(name: str) -> int:
            nodes = [world.node(node_id) for node_id in world.cluster.machines]
            return sum(partition.topic == name for node in nodes for partition in node.broker.replicas)

        since_ms = world.now_ms
        topic = {"name": "t", "num_partitions": count, "replication_factor": 1}
        await world.ask(fit(CreateTopicsRequest, 7, topics=[topic], validate_only=True), 7)
        await world.ask(fit(CreateTopicsRequest, 7, topics=[topic, {**topic, "name": "?"}]), 7)
        assert led("t") == count
        await world.ask(
            fit(CreatePartitionsRequest, 3, topics=[{"name": "t", "count": 2 * count, "assignments": None}]), 3
        )
        assert led("t") == 2 * count
        await world.ask(fit(MetadataRequest, 12, topics=[{"name": "auto"}], allow_auto_topic_creation=True), 12)
        assert led("auto") == count
        assert world.now_ms - since_ms < WAIT_MS

    def slowly(self: Replicas, *arguments: Any) -> Any:
        yield self._log_dirs.runtime.in_thread(lambda: None, "slow")
        yield from update(self, *arguments)

    update = Replicas._update
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(Replicas, "_update", slowly)
        settings = {"num.partitions": str(count), "default.replication.factor": "1"}
        run(scenario, settings, dict.fromkeys(range(1, brokers + 1), COMBINED))


def test_a_setting_of_a_group_touches_no_topic(monkeypatch: pytest.MonkeyPatch) -> None:
    touched: list[str] = []
    monkeypatch.setattr(Replicas, "_reconfigure", lambda self, image, topic: touched.append(topic))

    async def scenario(world: World) -> None:
        await world.create_topic("t")
        assert await world.alter("share.auto.offset.reset", "earliest", 32, "g") == 0
        await world.rest(100)
        assert touched == []
        assert await world.alter("log.retention.ms", "100000") == 0
        await world.until(lambda: touched == ["t"], 100)

    run(scenario)


def test_an_idle_quorum_with_a_short_fetch_timeout_keeps_its_leader() -> None:
    async def scenario(world: World) -> bool:
        await world.rest(1000)
        epoch = world.node().metadata.log.raft.epoch
        await world.rest(3000)
        return bool(world.node().metadata.log.raft.epoch == epoch)

    assert run(scenario, {"controller.quorum.fetch.timeout.ms": "400"}, dict.fromkeys((1, 2, 3), COMBINED))


@pytest.mark.parametrize(("lenient", "is_quick"), [("true", True), ("false", False)])
@pytest.mark.parametrize("late_node_id", [None, 1, 2])
def test_followers_fetch_a_new_partition_without_waiting_for_their_last_fetch(lenient, is_quick, late_node_id):
    """Node 1 leads. It may learn of the partition after its follower, which it then refuses at first."""

    async def scenario(world: World) -> float:
        async def follow(name: str) -> None:
            assignments = [{"partition_index": 0, "broker_ids": [1, 2, 3]}]
            topic = {"name": name, "num_partitions": -1, "replication_factor": -1, "assignments": assignments}
            await world.ask(fit(CreateTopicsRequest, 7, topics=[topic], timeout_ms=30_000), 7)
            await world.until(lambda: len(fetching_ids(name)) == 2)

        def fetching_ids(name: str) -> list[object]:
            partitions = [each for each in world.node(1).broker.replicas if each.topic == name]
            return [follower for partition in partitions for follower in partition.followers]

        await follow("old")
        await world.rest(100)
        since_ms = world.now_ms
        await follow("new")
        return world.now_ms - since_ms

    def lagging(self: Replicas, *arguments: Any) -> Any:
        if self._node_id == late_node_id:
            late = Reply[None]()
            self._log_dirs.runtime.clock.call_later(30, lambda: late.resolve(None))
            yield late
        yield from update(self, *arguments)

    update = Replicas._update
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(Replicas, "_update", lagging)
        settings = {"klamm.lenient": lenient, "replica.fetch.wait.max.ms": str(WAIT_MS)}
        took_ms = run(scenario, settings, dict.fromkeys((1, 2, 3), COMBINED))
    assert (took_ms < 500) == is_quick
