"""Effects of `controller.quorum.*` and `metadata.*` on whole nodes."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

import pytest

from klamm.kproto import apis
from klamm.kproto.messages.incremental_alter_configs import IncrementalAlterConfigsRequest
from klamm.metadata.raft import elections
from klamm.metadata.raft.messages import EndQuorumEpochRequest
from klamm.metadata.raft.roles import Follower
from klamm.metadata.snapshot_file import find_snapshots
from tests.server.config.quiet_world import World, run
from tests.sim.machines.cluster import BROKER, COMBINED, CONTROLLER

THREE = {1: COMBINED, 2: CONTROLLER, 3: CONTROLLER}
PATIENT = {"controller.quorum.fetch.timeout.ms": "1000000"}


async def _first_leader(world: World) -> float:
    return await world.until(lambda: world.leader() > 0)


def _controllers(world: World, node_id: int) -> Mapping[int, object]:
    """Return the registered controllers as one node knows them."""
    return world.node(node_id).metadata.image.cluster.controllers


async def _next_leader(world: World, gone: int) -> float:
    return await world.until(lambda: world.leader() not in (-1, gone))


@pytest.mark.settings("controller.quorum.election.timeout.ms")
def test_election_timeout() -> None:
    took_ms = [
        run(_first_leader, {"controller.quorum.election.timeout.ms": text}, THREE, is_started=False)
        for text in ("100", "2000")
    ]
    assert took_ms[0] < 1000
    assert took_ms[1] > 1999


@pytest.mark.parametrize(("lenient", "is_early"), [("true", True), ("false", False)])
def test_the_first_election_comes_early_only_in_lenient_mode(lenient, is_early):
    assert (run(_first_leader, {"klamm.lenient": lenient}, THREE, is_started=False) < 1000) == is_early


@pytest.mark.settings("controller.quorum.fetch.timeout.ms")
def test_fetch_timeout() -> None:
    async def scenario(world: World) -> float:
        gone = world.leader()
        world.cluster.machines[gone].cut_power()
        return await _next_leader(world, gone)

    took_ms = [run(scenario, {"controller.quorum.fetch.timeout.ms": text}, THREE) for text in ("500", "7000")]
    assert took_ms[0] < 2000
    assert 6999 < took_ms[1] < 10000


@pytest.mark.settings("controller.quorum.election.backoff.max.ms")
def test_election_backoff() -> None:
    """The leader resigns and names successors; the second of them waits half of the maximum backoff."""

    async def scenario(world: World) -> float:
        leader = world.leader()
        first, second = (n for n in world.cluster.machines if n != leader)
        node = world.node(second)
        raft, now_ms = node.metadata.log.raft, node.clock.monotonic_ms()
        successors = (world.node(first).metadata.log.raft.key, raft.key)
        elections.handle_end_quorum_epoch(
            raft, EndQuorumEpochRequest(leader, raft.epoch, successors), "CONTROLLER", now_ms
        )
        assert isinstance(raft.state, Follower)
        return raft.state.fetch_deadline_ms - now_ms

    name = "controller.quorum.election.backoff.max.ms"
    assert [run(scenario, {**PATIENT, name: text}, THREE) for text in ("0", "8000")] == [0, 4000]


@pytest.mark.settings("controller.quorum.request.timeout.ms")
def test_request_timeout() -> None:
    """A request to a frozen leader is sent again after the timeout."""

    async def scenario(world: World) -> int:
        leader = world.leader()
        follower = next(n for n in world.cluster.machines if n != leader)
        world.cluster.machines[leader].freeze()
        world.frames.clear()
        await world.rest(10_000)
        voters = [n for n in world.cluster.machines if n != follower]
        return sum(len(world.requests(apis.FETCH, follower, other)) for other in voters)

    name = "controller.quorum.request.timeout.ms"
    asked = [run(scenario, {**PATIENT, name: text}, THREE) for text in ("1000", "100000")]
    assert asked[0] >= 3
    assert asked[1] <= 1


@pytest.mark.settings("controller.quorum.retry.backoff.ms")
def test_retry_backoff() -> None:
    """A stopped leader refuses connections. Measures the time until the next attempt."""

    async def scenario(world: World) -> int:
        await world.until(lambda: all(len(_controllers(world, node)) == len(THREE) for node in THREE))
        leader = world.leader()
        world.cluster.machines[leader].kill()
        world.attempts.clear()
        await world.rest(10_000)
        return len(world.attempts)

    name = "controller.quorum.retry.backoff.ms"
    attempts = [run(scenario, {**PATIENT, name: text}, THREE) for text in ("50", "5000")]
    assert attempts[0] > 10 * attempts[1] > 0


async def _grow(world: World, changes: int, resources: int = 1, size: int = 1000) -> None:
    """Append changes to the metadata, each with `resources` records of `size` bytes."""
    row = IncrementalAlterConfigsRequest.AlterConfigsResource
    for number in range(changes):
        value = row.AlterableConfig(name="metrics", config_operation=0, value=str(number % 10) * size)
        rows = [row(resource_type=16, resource_name=f"m{n}", configs=[value]) for n in range(resources)]
        answer = await world.ask(IncrementalAlterConfigsRequest(resources=rows, validate_only=False), 1)
        assert [result.error_code for result in answer.responses] == [0] * resources
        await world.rest(10)


def _one_to_stop(world: World) -> int:
    """Return a dedicated controller that is not the leader."""
    return next(n for n in world.cluster.machines if n not in (1, world.leader()))


@pytest.mark.settings("controller.quorum.fetch.max.bytes")
def test_fetch_max_bytes() -> None:
    async def scenario(world: World) -> int:
        leader = world.leader()
        behind = _one_to_stop(world)
        world.cluster.machines[behind].kill()
        await _grow(world, 30)
        world.frames.clear()
        world.cluster.machines[behind].start()
        await world.until(lambda: world.cluster.machines[behind].is_serving)
        await world.until(lambda: world.node(behind).metadata.image.offset == world.node(leader).metadata.image.offset)
        return max(len(frame) for _, near, far, frame in world.frames if (near, far) == (f"n{leader}", f"n{behind}"))

    name = "controller.quorum.fetch.max.bytes"
    largest = [run(scenario, {**PATIENT, name: text}, THREE) for text in ("3000", "1000000")]
    assert largest[0] < 4000
    assert largest[1] > 30_000


@pytest.mark.settings("controller.quorum.fetch.snapshot.max.bytes")
def test_snapshots_are_fetched_in_pieces() -> None:
    async def scenario(world: World) -> int:
        leader = world.leader()
        behind = _one_to_stop(world)
        machine = world.cluster.machines[behind]
        machine.kill()
        await _grow(world, 20, 10)
        world.frames.clear()
        machine.start()
        await world.until(lambda: machine.is_serving)
        await world.until(lambda: world.node(behind).metadata.image.offset == world.node(leader).metadata.image.offset)
        return len(world.requests(apis.FETCH_SNAPSHOT, behind, leader))

    settings = {
        **PATIENT,
        "metadata.log.max.record.bytes.between.snapshots": "5000",
        "metadata.log.segment.ms": "50",
        "metadata.max.retention.bytes": "1",
    }
    name = "controller.quorum.fetch.snapshot.max.bytes"
    pieces = [run(scenario, {**settings, name: text}, THREE) for text in ("1000", "1000000")]
    assert pieces[0] >= 7
    assert pieces[1] == 1


@pytest.mark.settings("controller.quorum.auto.join.enable")
@pytest.mark.parametrize("joins", [True, False])
def test_auto_join(joins: bool) -> None:
    async def scenario(world: World) -> list[int]:
        await world.rest(10_000)
        return sorted(world.node(1).metadata.log.raft.voters.ids)

    quorum = {"controller.quorum.voters": "", "controller.quorum.bootstrap.servers": "n1:9093"}
    second = {
        "listeners": "CONTROLLER://n2:9094",
        "controller.quorum.auto.join.enable": str(joins).lower(),
    }
    assert run(scenario, quorum, {1: COMBINED, 2: CONTROLLER}, {2: second}) == ([1, 2] if joins else [1])


@pytest.mark.settings("controller.quorum.bootstrap.servers", "controller.quorum.voters")
@pytest.mark.parametrize(
    "quorum",
    [
        {"controller.quorum.voters": "1@n1:9093", "controller.quorum.bootstrap.servers": ""},
        {"controller.quorum.voters": "", "controller.quorum.bootstrap.servers": "n1:9093"},
    ],
)
def test_a_broker_finds_the_quorum(quorum: dict[str, str]) -> None:
    async def scenario(world: World) -> list[int]:
        return sorted(world.node(2).metadata.image.cluster.brokers)

    assert run(scenario, quorum, {1: COMBINED, 2: BROKER}) == [1, 2]


# -- the metadata log --


def _snapshots(world: World) -> list[Any]:
    log = world.node().metadata.log.log
    return find_snapshots(log.log_dir.disk, log.directory)


@pytest.mark.settings("metadata.max.idle.interval.ms")
def test_idle_interval() -> None:
    async def scenario(world: World) -> int:
        before = world.image.offset
        await world.rest(10_000)
        return world.image.offset - before

    name = "metadata.max.idle.interval.ms"
    assert 9 <= run(scenario, {name: "1000"}) <= 11
    assert run(scenario, {name: "0"}) == 0


@pytest.mark.settings("metadata.log.segment.ms")
def test_segments_of_the_metadata_log_by_time() -> None:
    async def scenario(world: World) -> int:
        await _grow(world, 20)
        return len(world.node().metadata.log.log.segments)

    assert run(scenario, {"metadata.log.segment.ms": "20"}) > 3
    assert run(scenario, {"metadata.log.segment.ms": "100000"}) == 1


@pytest.mark.settings("metadata.log.segment.bytes")
def test_segments_of_the_metadata_log_by_size() -> None:
    async def scenario(world: World) -> int:
        await _grow(world, 5, 64, 32000)
        return len(world.node().metadata.log.log.segments)

    assert run(scenario, {"metadata.log.segment.bytes": str(8 << 20)}) == 2
    assert run(scenario, {"metadata.log.segment.bytes": str(16 << 20)}) == 1


@pytest.mark.settings("metadata.log.max.record.bytes.between.snapshots", "metadata.log.max.snapshot.interval.ms")
def test_snapshots_by_size_and_by_time() -> None:
    async def scenario(world: World) -> int:
        await _grow(world, 30)
        return len(_snapshots(world))

    by_size, by_time = "metadata.log.max.record.bytes.between.snapshots", "metadata.log.max.snapshot.interval.ms"
    assert run(scenario, {by_size: "10000", by_time: "0"}) >= 2
    assert run(scenario, {by_time: "50"}) >= 2
    assert run(scenario, {by_time: "0"}) == 1


@pytest.mark.settings("metadata.max.retention.bytes", "metadata.max.retention.ms")
def test_snapshots_are_deleted_by_size_and_age() -> None:
    async def scenario(world: World) -> int:
        await _grow(world, 60)
        return len(_snapshots(world))

    often = {"metadata.log.max.record.bytes.between.snapshots": "10000"}
    kept = run(scenario, often)
    assert kept >= 4
    assert run(scenario, {**often, "metadata.max.retention.bytes": "20000"}) < kept
    assert run(scenario, {**often, "metadata.max.retention.ms": "20"}) < kept
