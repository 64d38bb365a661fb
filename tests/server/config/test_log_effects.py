"""Effects of settings on the logs of a running broker: topic defaults and periodic work."""

from __future__ import annotations

import random
from typing import Any

import pytest

from klamm.kproto.messages.delete_records import DeleteRecordsRequest
from klamm.log.dirs import log_dirs
from klamm.log.dirs.loading import LogLoader
from klamm.log.disk import checkpoint
from klamm.server.config.broker_config import BrokerConfig
from tests.server.config.quiet_world import World, run

DEFAULTS: dict[str, tuple[str, str, object]] = {
    "compression.gzip.level": ("3", "compression_gzip_level", 3),
    "compression.lz4.level": ("4", "compression_lz4_level", 4),
    "compression.type": ("zstd", "compression_type", "zstd"),
    "compression.zstd.level": ("5", "compression_zstd_level", 5),
    "log.cleaner.delete.retention.ms": ("1001", "delete_retention_ms", 1001),
    "log.cleaner.max.compaction.lag.ms": ("1002", "max_compaction_lag_ms", 1002),
    "log.cleaner.min.cleanable.ratio": ("0.25", "min_cleanable_dirty_ratio", 0.25),
    "log.cleaner.min.compaction.lag.ms": ("1000", "min_compaction_lag_ms", 1000),
    "log.cleanup.policy": ("compact,delete", "cleanup_policy", {"compact", "delete"}),
    "log.flush.interval.messages": ("1003", "flush_messages", 1003),
    "log.flush.interval.ms": ("1004", "flush_ms", 1004),
    "log.index.interval.bytes": ("1005", "index_interval_bytes", 1005),
    "log.index.size.max.bytes": ("1006", "segment_index_bytes", 1006),
    "log.message.timestamp.after.max.ms": ("1007", "message_timestamp_after_max_ms", 1007),
    "log.message.timestamp.before.max.ms": ("1008", "message_timestamp_before_max_ms", 1008),
    "log.message.timestamp.type": ("LogAppendTime", "message_timestamp_type", "LogAppendTime"),
    "log.preallocate": ("true", "preallocate", True),
    "log.retention.bytes": ("1009", "retention_bytes", 1009),
    "log.retention.ms": ("1010", "retention_ms", 1010),
    "log.roll.jitter.ms": ("1011", "segment_jitter_ms", 1011),
    "log.roll.ms": ("1012", "segment_ms", 1012),
    "log.segment.bytes": ("1048577", "segment_bytes", 1048577),
    "log.segment.delete.delay.ms": ("1013", "file_delete_delay_ms", 1013),
    "max.decompressed.message.bytes": ("1015", "max_decompressed_message_bytes", 1015),
    "message.max.bytes": ("1014", "max_message_bytes", 1014),
}
"""For each broker setting, a test value and the resulting log config default, which `tests/log` tests further."""
STATIC_ONLY = {
    "log.flush.scheduler.interval.ms": ("1004", "flush_ms", 1004),
    "log.retention.hours": ("2", "retention_ms", 7_200_000),
    "log.retention.minutes": ("2", "retention_ms", 120_000),
    "log.roll.hours": ("2", "segment_ms", 7_200_000),
    "log.roll.jitter.hours": ("2", "segment_jitter_ms", 7_200_000),
}


async def _config(world: World, names: Any) -> dict[str, object]:
    await world.create_topic("t")
    return {name: getattr(world.log("t").config, attribute) for name, (_, attribute, _) in names.items()}


def test_defaults_from_the_start() -> None:
    settings = {name: text for name, (text, _, _) in DEFAULTS.items()}
    found = run(lambda world: _config(world, DEFAULTS), settings)
    assert found == {name: value for name, (_, _, value) in DEFAULTS.items()}


@pytest.mark.settings("log.retention.hours", "log.retention.minutes", "log.roll.hours", "log.roll.jitter.hours")
@pytest.mark.parametrize("name", STATIC_ONLY)
def test_defaults_in_other_units(name: str) -> None:
    text, _, value = STATIC_ONLY[name]
    settings = {"log.index.interval.bytes": "4096", name: text}
    assert run(lambda world: _config(world, {name: STATIC_ONLY[name]}), settings) == {name: value}


@pytest.mark.settings("compression.gzip.level", "compression.lz4.level", "compression.type")
@pytest.mark.settings("compression.zstd.level", "log.cleaner.delete.retention.ms", "log.cleaner.max.compaction.lag.ms")
@pytest.mark.settings("log.cleaner.min.cleanable.ratio", "log.cleaner.min.compaction.lag.ms", "log.cleanup.policy")
@pytest.mark.settings("log.flush.interval.messages", "log.flush.interval.ms", "log.index.interval.bytes")
@pytest.mark.settings("log.index.size.max.bytes")
@pytest.mark.settings("log.message.timestamp.after.max.ms", "log.message.timestamp.before.max.ms")
@pytest.mark.settings("log.message.timestamp.type", "log.preallocate", "log.retention.bytes")
@pytest.mark.settings("log.retention.ms", "log.roll.jitter.ms", "log.roll.ms")
@pytest.mark.settings("log.segment.bytes", "log.segment.delete.delay.ms")
@pytest.mark.settings("max.decompressed.message.bytes", "message.max.bytes")
def test_defaults_while_the_broker_runs() -> None:
    """A change applies to open logs."""

    async def scenario(world: World) -> Any:
        before = await _config(world, DEFAULTS)
        for name, (text, _, _) in DEFAULTS.items():
            assert await world.alter(name, text) == 0, name
        after = await _config(world, DEFAULTS)
        for name in DEFAULTS:
            assert await world.alter(name, None) == 0, name
        return before, after, await _config(world, DEFAULTS)

    before, after, again = run(scenario)
    assert after == {name: value for name, (_, _, value) in DEFAULTS.items()}
    assert again == before
    assert not before.items() & after.items()


@pytest.mark.settings("compression.gzip.level", "compression.lz4.level", "compression.zstd.level", of="topic")
@pytest.mark.parametrize("level", ["compression.gzip.level", "compression.lz4.level", "compression.zstd.level"])
def test_levels_of_compression(level: str) -> None:
    """Higher levels compress better (except that 9 is the fast level of lz4, as in Kafka)."""

    async def scenario(world: World) -> list[int]:
        sizes = []
        codec = level.split(".")[1]
        draw = random.Random(1)
        words = [bytes(draw.choices(b"etaoinshrdlu", k=draw.randint(2, 9))) for _ in range(400)]
        data = b" ".join(words[int(draw.paretovariate(0.6)) % 400] for _ in range(20_000))
        for number, text in enumerate(("1", "5")):
            await world.create_topic(f"t{number}", **{"compression_type": codec, level.replace(".", "_"): text})
            assert await world.produce(f"t{number}", data) == 0
            sizes.append(world.log(f"t{number}").size_bytes)
        return sizes

    low, high = run(scenario)
    assert high < low


# -- periodic work --


def _checkpoint(world: World, name: str) -> dict[Any, int]:
    [directory] = world.node().log_dirs.directories
    return directory.read_checkpoint(name)


@pytest.mark.settings("log.flush.offset.checkpoint.interval.ms")
@pytest.mark.settings("log.flush.start.offset.checkpoint.interval.ms", "replica.high.watermark.checkpoint.interval.ms")
@pytest.mark.parametrize(
    ("setting", "name"),
    [
        ("replica.high.watermark.checkpoint.interval.ms", checkpoint.HIGH_WATERMARK),
        ("log.flush.offset.checkpoint.interval.ms", checkpoint.RECOVERY_POINT),
        ("log.flush.start.offset.checkpoint.interval.ms", checkpoint.LOG_START_OFFSET),
    ],
)
@pytest.mark.parametrize("interval_ms", [700, 7000])
def test_checkpoints(setting: str, name: str, interval_ms: int) -> None:
    async def scenario(world: World) -> float:
        await world.create_topic("t", flush_messages="1")
        await world.until(lambda: ("t", 0) in _checkpoint(world, checkpoint.HIGH_WATERMARK))  # soon after the creation
        await world.produce("t", b"1", b"2", b"3")
        world.node().broker.replicas.get("t", 0).delete_records(2)  # the request would write the checkpoint at once
        return await world.until(lambda: _checkpoint(world, name).get(("t", 0), 0) > 0)

    took_ms = run(scenario, {setting: str(interval_ms)})
    assert took_ms <= interval_ms
    assert interval_ms == 700 or took_ms > 5000


async def delete_records(world: World, topic: str, offset: int) -> None:
    row = DeleteRecordsRequest.DeleteRecordsTopic
    asked = row(name=topic, partitions=[row.DeleteRecordsPartition(partition_index=0, offset=offset)])
    answer = await world.ask(DeleteRecordsRequest(topics=[asked], timeout_ms=1000), 2)
    assert answer.topics[0].partitions[0].error_code == 0


@pytest.mark.settings("log.retention.check.interval.ms")
@pytest.mark.parametrize("interval_ms", [1000, 10_000])
def test_retention_is_checked(interval_ms: int) -> None:
    async def scenario(world: World) -> float:
        await world.create_topic("t", retention_ms="1")
        await world.produce("t", b"1")
        return await world.until(lambda: world.log("t").log_start_offset == 1)

    took_ms = run(scenario, {"log.retention.check.interval.ms": str(interval_ms)})
    assert took_ms <= interval_ms
    assert interval_ms == 1000 or took_ms > 5000


@pytest.mark.settings("log.initial.task.delay.ms")
@pytest.mark.parametrize("delay_ms", [1000, 10_000, 70_000])
def test_the_delay_of_the_first_run(delay_ms: int) -> None:
    async def scenario(world: World) -> float:
        await world.create_topic("t", retention_ms="1")
        await world.produce("t", b"1")
        return await world.until(lambda: world.log("t").log_start_offset == 1)

    settings = {"log.initial.task.delay.ms": str(delay_ms), "log.retention.check.interval.ms": "50000"}
    took_ms = run(scenario, settings)
    assert delay_ms / 2 < took_ms <= delay_ms


@pytest.mark.settings("log.flush.scheduler.interval.ms")
@pytest.mark.parametrize("interval_ms", [500, 5000])
def test_flushes_by_time(interval_ms: int) -> None:
    async def scenario(world: World) -> float:
        await world.create_topic("t", flush_ms="1")
        await world.produce("t", b"1")
        return await world.until(lambda: world.log("t").recovery_point == 1)

    took_ms = run(scenario, {"log.flush.scheduler.interval.ms": str(interval_ms)})
    assert took_ms <= interval_ms + 5
    assert interval_ms == 500 or took_ms > 3000


@pytest.mark.settings("producer.id.expiration.check.interval.ms", "producer.id.expiration.ms")
@pytest.mark.parametrize(("expiration_ms", "check_ms"), [(1000, 500), (10_000, 500), (1000, 10_000)])
def test_producers_are_forgotten(expiration_ms: int, check_ms: int) -> None:
    async def scenario(world: World) -> float:
        await world.create_topic("t")
        await world.produce("t", b"1", producer_id=5, producer_epoch=0, base_sequence=0)
        assert len(world.log("t").producers.producers) == 1
        return await world.until(lambda: not world.log("t").producers.producers)

    settings = {
        "producer.id.expiration.ms": str(expiration_ms),
        "producer.id.expiration.check.interval.ms": str(check_ms),
    }
    took_ms = run(scenario, settings)
    assert max(expiration_ms, check_ms) * 0.8 < took_ms <= expiration_ms + check_ms


@pytest.mark.settings("metadata.log.dir", "log.dir", "log.dirs")
@pytest.mark.posix("a path in memory would get a drive")
def test_where_the_data_is() -> None:
    async def scenario(world: World) -> Any:
        await world.create_topic("t")
        disk = world.cluster.machines[1].disk
        return disk.exists("/one/t-0"), disk.exists("/two/__cluster_metadata-0")

    assert run(scenario, {"log.dirs": "/one", "metadata.log.dir": "/two"}) == (True, True)
    assert BrokerConfig.load(overrides={"log.dir": "/a"}).log_dirs == ("/a",)


@pytest.mark.settings("num.recovery.threads.per.data.dir")
def test_threads_of_a_recovery(monkeypatch: pytest.MonkeyPatch) -> None:
    """The setting applies; `tests/log/test_log_dirs_loading.py` tests its effect."""
    threads: list[int] = []

    class Recorded(LogLoader):
        def __init__(self, *rest: Any, threads_per_directory: int, **more: Any) -> None:
            threads.append(threads_per_directory)
            super().__init__(*rest, threads_per_directory=threads_per_directory, **more)

    async def scenario(world: World) -> None:
        pass

    monkeypatch.setattr(log_dirs, "LogLoader", Recorded)
    run(scenario, {"num.recovery.threads.per.data.dir": "5"})
    assert threads == [5]
