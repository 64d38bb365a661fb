"""Effects of topic settings and their changes on a whole node."""

from __future__ import annotations

from typing import Any

import pytest

from klamm.kproto import errors
from tests.server.config.quiet_world import World, run
from tests.sim.machines.cluster import BROKER, COMBINED

TOPIC = 2


async def _change(world: World, name: str, value: str) -> None:
    assert await world.alter(name, value, TOPIC, "t") == 0
    await world.rest(10)


@pytest.mark.settings("retention.bytes", "retention.ms", of="topic")
def test_retention() -> None:
    async def scenario(world: World) -> Any:
        await world.create_topic("t", internal_segment_bytes="300")
        await world.produce("t", *[b"x" * 200] * 6)
        kept = [world.log("t").log_start_offset]
        for name, value in (("retention.bytes", "700"), ("retention.ms", "1")):
            await _change(world, name, value)
            await world.rest(1100)
            kept.append(world.log("t").log_start_offset)
        return kept

    kept = run(scenario, {"log.retention.check.interval.ms": "1000"})
    assert kept[0] == 0 < kept[1] < kept[2] == 6


@pytest.mark.settings("file.delete.delay.ms", of="topic")
def test_deleted_files_stay_a_while() -> None:
    async def scenario(world: World) -> Any:
        await world.create_topic("t", internal_segment_bytes="300", file_delete_delay_ms="5000", retention_ms="1")
        await world.produce("t", *[b"x" * 200] * 4)
        disk, directory = world.cluster.machines[1].disk, world.log("t").directory

        def deleted() -> int:
            return sum(name.endswith(".deleted") for name in disk.list_directory(directory))

        await world.until(deleted)
        return await world.until(lambda: not deleted())

    assert run(scenario, {"log.retention.check.interval.ms": "1000"}) == pytest.approx(5000, abs=200)


@pytest.mark.settings("flush.messages", "flush.ms", of="topic")
def test_flushes() -> None:
    async def scenario(world: World) -> Any:
        await world.create_topic("t")
        await world.produce("t", b"1", b"2")
        flushed = [world.log("t").recovery_point]
        await _change(world, "flush.messages", "1")
        await world.produce("t", b"3")
        await world.rest(10)
        flushed.append(world.log("t").recovery_point)
        await _change(world, "flush.messages", "1000")
        await world.produce("t", b"4")
        await _change(world, "flush.ms", "1")
        await world.rest(1100)
        return [*flushed, world.log("t").recovery_point]

    assert run(scenario, {"log.flush.scheduler.interval.ms": "1000", "log.flush.interval.ms": "1000000"}) == [0, 3, 4]


@pytest.mark.settings("message.timestamp.after.max.ms", of="topic")
def test_bounds_of_timestamps() -> None:
    async def scenario(world: World) -> Any:
        await world.create_topic("t")
        world.node().clock = world.cluster.machines[1].clock
        codes = []
        for value in ("3600000", "1000"):
            await _change(world, "message.timestamp.after.max.ms", value)
            codes.append(await world.produce("t", b"x", later_ms=60_000))
        return codes

    assert run(scenario) == [errors.NONE, errors.INVALID_TIMESTAMP]


@pytest.mark.settings("min.insync.replicas")
@pytest.mark.settings("min.insync.replicas", of="topic")
def test_too_few_in_sync() -> None:
    """min.insync.replicas applies both as a topic config and as a cluster-wide default."""

    async def scenario(world: World) -> Any:
        await world.create_topic("t", 1, 2)
        world.cluster.machines[2].kill()
        await world.until(lambda: list(world.image.topics.by_name["t"].partitions[0].isr) == [1])
        codes = [await world.produce("t", b"x")]
        await _change(world, "min.insync.replicas", "2")
        codes.append(await world.produce("t", b"x"))
        assert await world.alter("min.insync.replicas", None, TOPIC, "t") == 0
        assert await world.alter("min.insync.replicas", "2") == 0
        codes.append(await world.produce("t", b"x"))
        return codes

    settings = {"min.insync.replicas": "1", "broker.session.timeout.ms": "1000"}
    codes = run(scenario, settings, {1: COMBINED, 2: BROKER})
    assert codes == [errors.NONE, errors.NOT_ENOUGH_REPLICAS, errors.NOT_ENOUGH_REPLICAS]


@pytest.mark.settings("segment.jitter.ms", "segment.ms", of="topic")
def test_segments_by_time() -> None:
    async def scenario(world: World) -> Any:
        await world.create_topic("t")
        counts = []
        for name, value in (("segment.ms", "600000"), ("segment.ms", "1000"), ("segment.jitter.ms", "900")):
            await _change(world, name, value)
            await world.produce("t", b"1")
            await world.rest(1100)
            await world.produce("t", b"2")
            counts.append(len(world.log("t").segments))
        return counts, world.log("t").active_segment.roll_jitter_ms

    counts, jitter_ms = run(scenario)
    assert counts[0] == 1 < counts[1] < counts[2]
    assert 0 < jitter_ms < 900
