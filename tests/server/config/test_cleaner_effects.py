"""Effects of `log.cleaner.*` on a whole node. `tests/log/cleaner` tests the cleaner itself."""

from __future__ import annotations

from typing import Any

import pytest

from klamm.kproto.records import batches, iter_records
from tests.server.config.quiet_world import World, run

SEGMENTS = {"cleanup_policy": "compact", "internal_segment_bytes": "500", "min_cleanable_dirty_ratio": "0.01"}


async def _until_compacted(world: World, within_ms: float, **configs: str) -> float | None:
    """Return the time until duplicate keys are removed, or None if they are not removed in time."""
    await world.create_topic("t", **{**SEGMENTS, **configs})
    await world.produce("t", *[b"x" * 200] * 12)
    full = world.log("t").size_bytes
    since_ms = world.now_ms
    while world.now_ms < since_ms + within_ms:
        if world.log("t").size_bytes < full / 2:
            return world.now_ms - since_ms
        await world.rest(50)
    return None


@pytest.mark.parametrize("backoff_ms", [1000, 10_000])
def test_backoff_of_the_cleaner(backoff_ms: int) -> None:
    took_ms = run(lambda world: _until_compacted(world, 20_000), {"log.cleaner.backoff.ms": str(backoff_ms)})
    assert took_ms is not None
    assert took_ms <= backoff_ms + 100
    assert backoff_ms == 1000 or took_ms > 5000


@pytest.mark.settings("log.cleaner.enable")
def test_without_a_cleaner() -> None:
    settings = {"log.cleaner.enable": "false", "log.cleaner.backoff.ms": "1000"}
    assert run(lambda world: _until_compacted(world, 5000), settings) is None


LIVE: dict[str, tuple[str, str, object]] = {
    "log.cleaner.backoff.ms": ("4321", "backoff_ms", 4321),
    "log.cleaner.dedupe.buffer.size": ("8000000", "dedupe_buffer_bytes", 8_000_000),
    "log.cleaner.io.buffer.load.factor": ("0.5", "load_factor", 0.5),
    "log.cleaner.io.buffer.size": ("100000", "io_buffer_bytes", 100_000),
    "log.cleaner.io.max.bytes.per.second": ("54321.0", "io_bytes_per_second_max", 54321.0),
    "log.cleaner.threads": ("2", "threads", 2),
}
"""For each setting, a test value and the resulting setting of the running cleaner."""


@pytest.mark.settings("log.cleaner.backoff.ms", "log.cleaner.dedupe.buffer.size", "log.cleaner.io.buffer.load.factor")
@pytest.mark.settings("log.cleaner.io.buffer.size", "log.cleaner.io.max.bytes.per.second", "log.cleaner.threads")
def test_the_cleaner_follows_its_settings() -> None:
    async def scenario(world: World) -> Any:
        for name, (text, _, _) in LIVE.items():
            assert await world.alter(name, text) == 0, name
        await world.rest(10)
        going_by = world.node().log_dirs.cleaner.settings  # type: ignore[union-attr]
        return {name: getattr(going_by, field) for name, (_, field, _) in LIVE.items()}

    assert run(scenario) == {name: value for name, (_, _, value) in LIVE.items()}


@pytest.mark.settings("delete.retention.ms", of="topic")
@pytest.mark.parametrize(("retention_ms", "left"), [("1000", 0), ("60000", 1)])
def test_how_long_a_tombstone_stays(retention_ms: str, left: int) -> None:
    async def scenario(world: World) -> int:
        await world.create_topic("t", **{**SEGMENTS, "delete.retention.ms": retention_ms})
        await world.produce("t", b"x" * 200, None)  # type: ignore[arg-type]
        for _ in range(8):
            await world.produce("t", *[b"y" * 200] * 4, key=b"other")
            await world.rest(2000)
        found = b"".join(segment.open_or_create().pread(segment.size, 0) for segment in world.log("t").segments)
        return sum(record.value is None for batch in batches(found) for record in iter_records(batch))

    assert run(scenario, {"log.cleaner.backoff.ms": "500"}) == left
