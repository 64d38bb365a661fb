"""Effects of `group.*` and `offsets.*` on group members, with a whole node."""

from __future__ import annotations

from typing import Any

import pytest

from klamm.kproto import errors
from klamm.server.replication.coordinator_partition import LocalCoordinatorPartition
from tests.server.config.quiet_world import World, run
from tests.server.handlers import group_requests as r

OFFSETS = "__consumer_offsets"


async def _ready(world: World) -> None:
    """Wait until the coordinator serves."""
    await world.create_topic("t")
    await world.create_by_name(OFFSETS)
    await world.rest(200)


@pytest.mark.settings("group.max.session.timeout.ms", "group.min.session.timeout.ms")
@pytest.mark.parametrize(
    ("setting", "text", "session", "code"),
    [
        ("group.min.session.timeout.ms", "5000", 4999, errors.INVALID_SESSION_TIMEOUT),
        ("group.min.session.timeout.ms", "4999", 4999, errors.NONE),
        ("group.max.session.timeout.ms", "7000", 7001, errors.INVALID_SESSION_TIMEOUT),
        ("group.max.session.timeout.ms", "7001", 7001, errors.NONE),
    ],
)
def test_bounds_of_sessions(setting: str, text: str, session: int, code: int) -> None:
    async def scenario(world: World) -> int:
        await _ready(world)
        return int((await world.ask(r.join("g", session=session), 3)).error_code)

    assert run(scenario, {setting: text}) == code


@pytest.mark.settings("group.max.size")
@pytest.mark.parametrize(("size", "code"), [("1", errors.GROUP_MAX_SIZE_REACHED), ("2", errors.NONE)])
def test_the_size_of_a_group(size: str, code: int) -> None:
    async def scenario(world: World) -> int:
        await _ready(world)
        first = await world.ask(r.join("g", rebalance=500), 3)
        assert first.error_code == 0
        return int((await world.ask(r.join("g", rebalance=500), 3)).error_code)

    assert run(scenario, {"group.max.size": size}) == code


@pytest.mark.settings("group.initial.rebalance.delay.ms")
@pytest.mark.parametrize("delay_ms", [0, 2500])
def test_the_first_rebalance_waits(delay_ms: int) -> None:
    async def scenario(world: World) -> float:
        await _ready(world)
        since_ms = world.now_ms
        await world.ask(r.join("g"), 3)
        return world.now_ms - since_ms

    took_ms = run(scenario, {"group.initial.rebalance.delay.ms": str(delay_ms)})
    assert delay_ms <= took_ms < delay_ms + 200


async def _commit(world: World, metadata: str = "") -> int:
    answer = await world.ask(r.commit("g", offsets=[("t", 0, 1, metadata)]), 7)
    return int(answer.topics[0].partitions[0].error_code)


@pytest.mark.settings("offset.metadata.max.bytes")
@pytest.mark.parametrize(("size", "code"), [("4", errors.OFFSET_METADATA_TOO_LARGE), ("5", errors.NONE)])
def test_metadata_of_offsets(size: str, code: int) -> None:
    async def scenario(world: World) -> int:
        await _ready(world)
        return await _commit(world, "12345")

    assert run(scenario, {"offset.metadata.max.bytes": size}) == code


async def _has_offset(world: World) -> bool:
    answer = await world.ask(r.fetch("g", [("t", [0])]), 7)
    return bool(answer.topics[0].partitions[0].committed_offset == 1)


@pytest.mark.settings("offsets.retention.check.interval.ms", "offsets.retention.minutes")
@pytest.mark.parametrize(("minutes", "check_ms"), [(1, 1000), (2, 1000), (1, 100_000)])
def test_offsets_expire(minutes: int, check_ms: int) -> None:
    async def scenario(world: World) -> float:
        await _ready(world)
        assert await _commit(world) == 0
        since_ms = world.now_ms
        while await _has_offset(world):
            await world.rest(1000)
        return world.now_ms - since_ms

    settings = {"offsets.retention.minutes": str(minutes), "offsets.retention.check.interval.ms": str(check_ms)}
    took_ms = run(scenario, settings)
    assert max(minutes * 60_000, check_ms - 1000) <= took_ms <= minutes * 60_000 + check_ms + 1100


@pytest.mark.settings("offsets.topic.compression.codec")
@pytest.mark.parametrize("codec", [0, 1])
def test_compression_of_offsets(codec: int) -> None:
    async def scenario(world: World) -> Any:
        await _ready(world)
        assert await _commit(world) == 0
        logs = [log for (topic, _), log in world.node().log_dirs.logs.items() if topic == OFFSETS and log.size_bytes]
        [log] = logs
        return log.active_segment.open_or_create().pread(log.size_bytes, 0)[22] & 7

    assert run(scenario, {"offsets.topic.compression.codec": str(codec)}) == codec


@pytest.mark.settings("offsets.load.buffer.size")
def test_offsets_are_loaded_in_pieces(monkeypatch: pytest.MonkeyPatch) -> None:
    sizes = []
    usual = LocalCoordinatorPartition.read

    def read(partition: LocalCoordinatorPartition, offset: int, size: int) -> Any:
        sizes.append(size)
        return usual(partition, offset, size)

    async def scenario(world: World) -> None:
        await _ready(world)
        assert await _commit(world) == 0

    monkeypatch.setattr(LocalCoordinatorPartition, "read", read)
    monkeypatch.setattr(LocalCoordinatorPartition, "is_empty", False)  # an empty partition is not read
    run(scenario, {"offsets.load.buffer.size": "12345"})
    assert 12345 in sizes
