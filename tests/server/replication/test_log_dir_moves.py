"""Leaders and followers move between the log directories of their broker."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from types import SimpleNamespace
from typing import Any, cast
from unittest import mock

import pytest

from compat.harness.waiting import eventually
from klamm.kproto import apis, errors
from klamm.kproto.formats.metadata_records import ConfigRecord
from klamm.kproto.messages.alter_replica_log_dirs import AlterReplicaLogDirsRequest
from klamm.kproto.messages.describe_log_dirs import DescribeLogDirsRequest
from klamm.log.disk import checkpoint
from klamm.log.partition.partition_log import LARGE_WRITE_BYTES
from klamm.metadata.node_metadata import MetadataNode
from klamm.runtime.io_thread import InlineIo
from klamm.runtime.steps import run_to_completion
from klamm.server.handlers import alter_replica_log_dirs, describe_log_dirs
from klamm.server.quotas.replication_quota import ReplicationQuota
from tests.server.replication.replication_harness import TOPIC_ID, LabBroker, ReplicationHarness, batch


@pytest.fixture
async def harness() -> AsyncIterator[ReplicationHarness]:
    harness = ReplicationHarness()
    yield harness
    await harness.stop()


def move(broker: LabBroker, path: str, topic: str = "t", index: int = 0) -> int:
    row = AlterReplicaLogDirsRequest.AlterReplicaLogDir
    topics = [row.AlterReplicaLogDirTopic(name=topic, partitions=[index])]
    request = AlterReplicaLogDirsRequest(dirs=[row(path=path, topics=topics)])
    broker.broker.metadata = cast(MetadataNode, SimpleNamespace(image=broker.harness.image))
    answer = run_to_completion(
        alter_replica_log_dirs.handle(broker.broker, broker.context(apis.ALTER_REPLICA_LOG_DIRS, 2), request)
    )
    return answer.results[0].partitions[0].error_code


def other(broker: LabBroker) -> str:
    return next(path for path in broker.dirs if path != broker.log().log_dir.path)


async def test_a_leader_serves_requests_while_it_moves(harness: ReplicationHarness) -> None:
    await harness.start(2, dirs=("/a", "/b"))
    harness.create([1, 2])
    for n in range(5):
        await harness[1].produced(batch(3, first=3 * n))
    target = other(harness[1])
    before = await harness[1].fetched(0)
    assert move(harness[1], target) == errors.NONE
    await harness[1].produced(batch(2))
    await eventually(lambda: harness[1].log().log_dir.path == target)
    assert harness.partition().directory(1) == harness[1].log_dirs.directory_ids[target]
    assert harness[1].replicas.by_id(TOPIC_ID, 0).log is harness[1].log()
    after = await harness[1].fetched(0)
    assert bytes(after.records or b"").startswith(bytes(before.records or b"-"))
    assert (await harness[1].produced(batch(1))).base_offset == 17
    assert harness[1].log().epochs.entries() == [(0, 0)]
    await eventually(lambda: harness[2].log().log_end_offset == 18)


async def test_a_follower_moves_while_it_fetches(harness: ReplicationHarness) -> None:
    await harness.start(2, dirs=("/a", "/b"))
    harness.create([1, 2])
    await harness[1].produced(batch(3))
    target = other(harness[2])
    assert move(harness[2], target) == errors.NONE
    while harness[2].log().log_dir.path != target:
        assert (await harness[1].produced(batch(2, 1000))).error_code == errors.NONE
    assert (await harness[1].produced(batch(1))).error_code == errors.NONE
    assert harness[2].log().log_end_offset == harness[1].log().log_end_offset
    await harness[2].stop()
    await harness.start_broker(harness[2])
    assert harness[2].log().log_dir.path == target
    assert (await harness[1].produced(batch(1))).error_code == errors.NONE


async def test_a_truncation_applies_to_the_copy(harness: ReplicationHarness) -> None:
    await harness.start(2, dirs=("/a", "/b"))
    harness.create([1, 2])
    await harness[1].produced(batch(3))
    harness[1].is_up = False
    harness.change(leader=2, isr=[2])
    lost = harness[1].produce(batch(4), timeout_ms=100)
    await lost
    target = other(harness[1])
    harness[1].is_up = True
    told: list[bytes] = []
    harness[1].replicas.report_directory = lambda _topic_id, _index, directory_id: told.append(directory_id)
    assert move(harness[1], target) == errors.NONE
    await eventually(lambda: told)
    assert harness[1].replicas.moves.futures()[0][0].log_end_offset == 7
    harness.change(leader=2)
    await harness[2].produced(batch(1))
    harness.assign(1, 0, told[0])
    await eventually(lambda: harness[1].log().log_dir.path == target)
    await eventually(lambda: (harness[1].log().log_end_offset, harness[1].log().high_watermark) == (4, 4))
    assert harness[1].log().epochs.entries() == [(0, 0), (2, 3)]


async def test_a_move_is_described_and_cancelled(harness: ReplicationHarness) -> None:
    await harness.start(1, dirs=("/a", "/b", "/c"))
    harness.create([1])
    await harness[1].produced(batch(3))
    here = harness[1].log().log_dir.path
    first, second = (path for path in harness[1].dirs if path != here)
    assert move(harness[1], first) == errors.NONE
    answer = run_to_completion(
        describe_log_dirs.handle(
            harness[1].broker, harness[1].context(apis.DESCRIBE_LOG_DIRS, 4), DescribeLogDirsRequest(topics=None)
        )
    )
    rows = {
        row.log_dir: [(p.is_future_key, p.offset_lag) for t in row.topics for p in t.partitions]
        for row in answer.results
    }
    assert rows == {here: [(False, 0)], first: [(True, 3)], second: []}
    assert move(harness[1], second) == errors.NONE
    assert [f.log_dir.path for f, _ in harness[1].replicas.moves.futures()] == [second]
    await eventually(lambda: harness[1].log().log_dir.path == second)
    assert harness[1].replicas.moves.futures() == []


RATE = "replica.alter.log.dirs.io.max.bytes.per.second"


async def held_up(harness: ReplicationHarness) -> str:
    """Start a throttled move, which stops after the first records. Returns the target."""
    harness.publish(ConfigRecord(resource_type=4, resource_name="1", name=RATE, value="1000"))
    for n in range(5):
        await harness[1].produced(batch(1, 600_000, first=n))
    target = other(harness[1])
    assert move(harness[1], target) == errors.NONE
    moves, is_exceeded = harness[1].replicas.moves, ReplicationQuota.is_exceeded
    with mock.patch.object(ReplicationQuota, "is_exceeded", autospec=True, side_effect=is_exceeded) as checked:
        await eventually(lambda: checked.call_count > 5)  # more often than there are records
    (future, lag), *_ = moves.futures()
    assert 0 < lag < 5 and future.log_end_offset == 5 - lag
    return target


@pytest.mark.settings("replica.alter.log.dirs.io.max.bytes.per.second", of="broker-quota")
async def test_a_throttled_move_takes_its_time(harness: ReplicationHarness) -> None:
    await harness.start(1, dirs=("/a", "/b"))
    harness.create([1])
    target = await held_up(harness)
    harness.publish(ConfigRecord(resource_type=4, resource_name="1", name=RATE, value=None))
    await eventually(lambda: harness[1].log().log_dir.path == target)


@pytest.mark.parametrize("is_clean", [True, False])
async def test_an_unfinished_move_continues_after_a_restart(harness: ReplicationHarness, is_clean: bool) -> None:
    await harness.start(1, dirs=("/a", "/b"))
    harness.create([1])
    target = await held_up(harness)
    before = [name for name in harness[1].disk.list_directory(target) if name.endswith("-future")]
    await harness[1].stop(is_clean=is_clean)
    await harness.start_broker(harness[1])
    (future, lag), *_ = harness[1].replicas.moves.futures()
    assert future.log_end_offset == 5 - lag > 0, "what was copied is not copied again"
    assert future.directory == f"{target}/{before[0]}"
    harness.change(leader=1)
    assert (await harness[1].produced(batch(1))).base_offset == 5
    harness.publish(ConfigRecord(resource_type=4, resource_name="1", name=RATE, value=None))
    await eventually(lambda: harness[1].log().log_dir.path == target)
    assert harness[1].log().log_end_offset == 6
    assert harness.partition().directory(1) == harness[1].log_dirs.directory_ids[target]
    await harness[1].stop()
    await harness.start_broker(harness[1])
    assert harness[1].log().log_end_offset == 6 and harness[1].log_dirs.futures == {}


async def test_a_copy_beyond_the_log_end_after_a_crash_replaces_the_log(harness: ReplicationHarness) -> None:
    """The copy has records that the replica has lost in the crash."""
    await harness.start(2, dirs=("/a", "/b"))
    harness.create([1, 2])
    target = await held_up(harness)
    await harness[1].stop(is_clean=False)
    harness[1].disk.write_atomic(f"{harness[1].log().directory}/{0:020}.log", b"")
    harness.change(leader=2, isr=[2])
    assert (await harness[2].produced(batch(1))).base_offset == 5
    await harness.start_broker(harness[1])
    assert (harness[1].log().log_end_offset, harness[1].log().log_dir.path) == (1, target)
    harness.publish(ConfigRecord(resource_type=4, resource_name="1", name=RATE, value=None))
    await eventually(lambda: harness[1].log().log_dir.path == target)
    await eventually(lambda: harness[1].log().log_end_offset == 6)
    assert bytes(harness[1].log().read(0, 1 << 23).data) == bytes(harness[2].log().read(0, 1 << 23).data)


async def test_a_replica_that_moves_back_ignores_old_checkpoints(harness: ReplicationHarness) -> None:
    """When a replica leaves a directory, it is removed from the checkpoints there."""
    await harness.start(1, dirs=("/a", "/b"))
    harness.create([1])
    await harness[1].produced(batch(3))
    home = harness[1].log().log_dir.path
    harness[1].log().flush()
    harness[1].log_dirs.checkpoint_recovery_points()
    points = f"{home}/{checkpoint.RECOVERY_POINT}"
    assert checkpoint.read_offsets(harness[1].disk, points) == {("t", 0): 3}
    assert move(harness[1], other(harness[1])) == errors.NONE
    await eventually(lambda: harness[1].log().log_dir.path != home)
    await harness[1].stop(is_clean=False)
    await harness.start_broker(harness[1])
    assert move(harness[1], home) == errors.NONE
    assert checkpoint.read_offsets(harness[1].disk, points) == {}


async def test_a_target_that_fails_ends_the_move(harness: ReplicationHarness) -> None:
    await harness.start(1, dirs=("/a", "/b"))
    harness.create([1])
    target = await held_up(harness)
    broken = next(directory for directory in harness[1].log_dirs.directories if directory.path == target)
    broken.fail(OSError(5, "broken"))
    await eventually(lambda: harness[1].replicas.moves.futures() == [])
    assert harness[1].log_dirs.futures == {}
    assert (await harness[1].produced(batch(1))).base_offset == 5
    assert move(harness[1], target) == errors.KAFKA_STORAGE_ERROR
    harness[1].log_dirs.checkpoint_recovery_points()


async def test_refusals(harness: ReplicationHarness) -> None:
    await harness.start(1, dirs=("/a", "/b"))
    harness.create([1])
    assert move(harness[1], "/nowhere") == errors.LOG_DIR_NOT_FOUND
    assert move(harness[1], "/b/") == errors.LOG_DIR_NOT_FOUND
    assert move(harness[1], harness[1].log().log_dir.path) == errors.NONE
    assert move(harness[1], "/b", "long" * 60) == errors.INVALID_TOPIC_EXCEPTION
    assert move(harness[1], "/b", index=7) == errors.UNKNOWN_TOPIC_OR_PARTITION


async def test_a_replica_of_another_broker_is_not_available(harness: ReplicationHarness) -> None:
    await harness.start(2, dirs=("/a", "/b"))
    harness.create([2])
    assert move(harness[1], "/b") == errors.REPLICA_NOT_AVAILABLE


@pytest.mark.parametrize("path", ["/a", "/b"])
async def test_a_new_replica_is_created_in_the_requested_directory(harness: ReplicationHarness, path: str) -> None:
    await harness.start(1, dirs=("/a", "/b"))
    assert move(harness[1], path) == errors.UNKNOWN_TOPIC_OR_PARTITION  # but the directory is remembered, as in Kafka
    harness.create([1])
    assert harness[1].log().log_dir.path == path


async def test_a_move_ends_if_the_old_directory_fails(harness: ReplicationHarness) -> None:
    await harness.start(1, dirs=("/a", "/b"))
    harness.create([1])
    await harness[1].produced(batch(3))
    home, target, disk = harness[1].log().log_dir.path, other(harness[1]), harness[1].disk
    rename = disk.rename

    def fails(source: str, new: str, *, wait: bool = True) -> None:
        if source.startswith(home):
            raise OSError(5, "Input/output error", source)
        rename(source, new)

    disk.rename = fails  # type: ignore[method-assign]
    assert move(harness[1], target) == errors.NONE
    await eventually(lambda: list(harness[1].log_dirs.directory_ids) == [target])
    assert (await harness[1].produced(batch(1))).base_offset == 3
    assert harness[1].log().log_dir.path == target
    disk.rename = rename  # type: ignore[method-assign]
    await harness[1].stop()
    await harness.start_broker(harness[1])
    assert harness[1].log().log_dir.path == target and harness[1].log().log_end_offset == 4, "two copies, one counts"


class NeverDone(InlineIo):
    """The writer of a busy replica: there is always a pending large write below `home`."""

    home = ""

    def __init__(self) -> None:
        self.held: list[tuple[Any, Any]] = []

    def submit(self, work: Any, done: Any, lane: Any = None) -> None:
        if self.home and work.func.__self__.path.startswith(self.home):
            self.drain()
            self.held.append((work, done))
        else:
            super().submit(work, done)

    def drain(self) -> None:
        while self.held:
            super().submit(*self.held.pop(0))


async def test_the_move_of_a_busy_replica_ends(harness: ReplicationHarness) -> None:
    await harness.start(1, dirs=("/a", "/b"))
    await harness[1].stop()
    writer = harness[1].writer = NeverDone()
    await harness.start_broker(harness[1])
    harness.create([1])
    writer.home = harness[1].log().log_dir.path
    target, sent = other(harness[1]), [harness[1].produce(batch(1, LARGE_WRITE_BYTES))]
    assert move(harness[1], target) == errors.NONE
    while harness[1].log().log_dir.path != target:
        assert harness[1].log().has_pending_writes and len(sent) < 1000
        sent.append(harness[1].produce(batch(1, LARGE_WRITE_BYTES, first=len(sent))))
        await asyncio.sleep(0.005)
    await asyncio.gather(*sent)
    assert harness[1].log().log_end_offset == len(sent)


async def test_a_copy_that_has_caught_up_is_not_throttled(harness: ReplicationHarness) -> None:
    await harness.start(1, dirs=("/a", "/b"))
    harness.create([1])
    await harness[1].produced(batch(1, 200_000))
    target = other(harness[1])
    with mock.patch.object(ReplicationQuota, "is_exceeded", lambda _: harness[1].replicas.moves.futures()[0][1] == 0):
        assert move(harness[1], target) == errors.NONE
        await eventually(lambda: harness[1].log().log_dir.path == target)


async def test_a_reassignment_deletes_both_logs(harness: ReplicationHarness) -> None:
    await harness.start(2, dirs=("/a", "/b"))
    harness.create([1, 2])
    await held_up(harness)
    harness.change(leader=2, isr=[2], replicas=[2], directories=[harness.partition().directory(2)])
    names = [name for path in harness[1].dirs for name in harness[1].disk.list_directory(path)]
    assert [name.endswith("-delete") for name in names if name.startswith("t-0")] == [True, True]
    assert harness[1].replicas.moves.futures() == []
