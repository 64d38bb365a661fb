"""Log directories: locks, identity, loading, checkpoints, deletes, failures."""

from __future__ import annotations

import asyncio
import json
from collections.abc import Iterator
from contextlib import nullcontext
from pathlib import Path
from typing import Any

import pytest

from klamm.kproto import errors, records
from klamm.kproto.errors import KafkaError
from klamm.log.dirs import deleted_partitions, future_log
from klamm.log.dirs.log_dirs import LogDirs
from klamm.log.disk import checkpoint
from klamm.log.disk.disk import Disk, RealDisk
from klamm.log.disk.log_dir import LogDirError
from klamm.log.log_config import LogConfig
from klamm.log.partition import partition_log
from klamm.runtime.clock import SystemClock
from klamm.runtime.entropy import SystemEntropy
from klamm.runtime.io_thread import ThreadIo
from klamm.runtime.runtime import Runtime
from tests.deferred_io import DeferredIo
from tests.disk.faulty_disk import FaultyDisk

ID = b"\x11" * 16
OTHER = b"\x22" * 16


def crash(dirs: LogDirs) -> None:
    for directory in dirs.directories:
        directory.release()


def files_below(disk: Disk, directory: str = "/data") -> Iterator[str]:
    for name in disk.list_directory(directory):
        path = f"{directory}/{name}"
        if disk.is_directory(path):
            yield from files_below(disk, path)
        else:
            yield path


def test_first_start_formats(harness: Any) -> None:
    dirs = harness.dirs("/a", "/b")
    assert dirs.open() is None
    dirs.format("cluster", 7)
    dirs.load()
    assert len(set(dirs.directory_ids.values())) == 2 and dirs.previous_broker_epoch == -1
    dirs.close(5)
    again = harness.dirs("/a", "/b")
    properties = again.open()
    assert properties is not None and (properties.cluster_id, properties.node_id) == ("cluster", 7)
    assert again.directory_ids == dirs.directory_ids
    again.load()
    assert again.previous_broker_epoch == 5


def test_a_second_node_is_refused(harness: Any) -> None:
    dirs = harness.started("/a", "/b")
    with pytest.raises(LogDirError, match="/b is in use"):
        harness.dirs("/c", "/b").open()
    harness.dirs("/c").open()  # the locks of the refused one are released
    crash(dirs)


def test_directories_of_different_nodes_are_refused(harness: Any) -> None:
    crash(harness.started("/a"))
    other = harness.dirs("/b")
    other.open()
    other.format("cluster", 2)
    crash(other)
    with pytest.raises(LogDirError, match="belongs to node 2"):
        harness.dirs("/a", "/b").open()


def test_stop_and_start(harness: Any) -> None:
    dirs = harness.started()
    log = dirs.create("t", 0, ID, LogConfig())
    harness.append(log, harness.batch(5))
    log.delete_records(2)
    dirs.close(42)
    files = harness.disk.list_directory("/data")
    assert files == [
        ".kafka_cleanshutdown", ".lock", "log-start-offset-checkpoint", "meta.properties",
        "recovery-point-offset-checkpoint", "replication-offset-checkpoint", "t-0",
    ]  # fmt: skip
    assert json.loads(harness.disk.read("/data/.kafka_cleanshutdown")) == {"version": 0, "brokerEpoch": 42}
    assert harness.disk.read("/data/replication-offset-checkpoint") == b"0\n1\nt 0 5\n"
    assert harness.disk.read("/data/log-start-offset-checkpoint") == b"0\n1\nt 0 2\n"
    assert harness.disk.list_directory("/data/t-0") == [
        "00000000000000000000.index", "00000000000000000000.log", "00000000000000000000.timeindex",
        "00000000000000000005.snapshot", "leader-epoch-checkpoint", "partition.metadata",
    ]  # fmt: skip
    assert harness.disk.size("/data/t-0/00000000000000000000.timeindex") == 12

    dirs = harness.started()
    assert not harness.disk.exists("/data/.kafka_cleanshutdown")
    assert dirs.previous_broker_epoch == 42
    log = dirs.get("t", 0)
    assert log is not None and log.topic_id == ID
    assert (log.log_start_offset, log.high_watermark, log.log_end_offset) == (2, 5, 5)
    crash(dirs)
    dirs = harness.started()
    assert dirs.previous_broker_epoch == -1
    assert dirs.logs["t", 0].log_end_offset == 5


def test_checkpoints_apply_after_a_crash(harness: Any) -> None:
    dirs = harness.started()
    log = dirs.create("t", 0, ID, LogConfig())
    harness.append(log, harness.batch(5))
    dirs.checkpoint_high_watermarks()
    log.flush()
    dirs.checkpoint_recovery_points()
    harness.append(log, harness.batch(5))
    crash(dirs)
    log = harness.started().logs["t", 0]
    assert (log.log_end_offset, log.high_watermark, log.recovery_point) == (10, 5, 5)


def test_configs_and_progress(harness: Any) -> None:
    dirs = harness.started()
    for topic, partition in (("a-b", 0), ("a-b", 11), ("c", 2)):
        dirs.create(topic, partition, ID, LogConfig())
    dirs.close()
    dirs = harness.dirs()
    dirs.open()
    seen: list[tuple[int, int]] = []
    dirs.load(lambda topic: LogConfig({"retention.ms": len(topic)}), lambda done, total: seen.append((done, total)))
    assert {key: log.config.retention_ms for key, log in dirs.logs.items()} == {
        ("a-b", 0): 3,
        ("a-b", 11): 3,
        ("c", 2): 1,
    }
    assert seen == [(1, 3), (2, 3), (3, 3)]


def test_files_of_a_deleted_partition_are_removed_later(harness: Any) -> None:
    dirs = harness.started()
    harness.append(dirs.create("t", 0, ID, LogConfig()))
    dirs.delete("t", 0)
    dirs.delete("t", 0)
    assert dirs.get("t", 0) is None
    (name,) = (name for name in harness.disk.list_directory("/data") if name.startswith("t-0"))
    stem, _, rest = name.partition(".")
    assert stem == "t-0" and rest.endswith("-delete") and len(rest) == 32 + len("-delete")
    log = dirs.create("t", 0, OTHER, LogConfig())
    assert log.log_end_offset == 0 and log.topic_id == OTHER
    harness.clock.advance(60_000)
    assert [n for n in harness.disk.list_directory("/data") if n.startswith("t-0")] == ["t-0"]


def test_interrupted_deletions_are_completed(harness: Any) -> None:
    dirs = harness.started()
    dirs.create("t", 0, ID, LogConfig())
    dirs.delete("t", 0)
    dirs.close()
    dirs = harness.started()
    assert not dirs.logs
    harness.clock.advance(60_000)
    assert not [n for n in harness.disk.list_directory("/data") if n.startswith("t-0")]


def test_closing_unchanged_logs_writes_only_checkpoints(harness: Any) -> None:
    dirs = harness.started()
    harness.append(
        dirs.create("t", 0, ID, LogConfig()), harness.batch(producer_id=1, producer_epoch=0, base_sequence=0)
    )
    dirs.create("empty", 0, ID, LogConfig())
    dirs.close(1)
    harness.clock.advance(1000)
    restarted_ms = harness.clock.time_ms()
    dirs = harness.started()
    dirs.close(2)
    changed = [path for path in files_below(harness.disk) if harness.disk.modified_ms(path) >= restarted_ms]
    assert {path.rpartition("/")[2] for path in changed} == {
        ".kafka_cleanshutdown", "recovery-point-offset-checkpoint", "replication-offset-checkpoint",
        "log-start-offset-checkpoint",
    }  # fmt: skip


def test_long_names(harness: Any) -> None:
    dirs = harness.started()
    dirs.create("x" * 249, 0, ID, LogConfig())
    dirs.delete("x" * 249, 0)
    assert max(len(name) for name in harness.disk.list_directory("/data")) <= 255


def test_a_new_partition_waits_for_the_syncs_of_the_old_one(harness: Any) -> None:
    harness.flusher = flusher = DeferredIo()
    dirs = harness.started()
    log = dirs.create("t", 0, ID, LogConfig({"index.interval.bytes": 0}))
    for _ in range(3):
        harness.append(log, epoch=7)
    log.flush()
    dirs.delete("t", 0)
    assert len(flusher)
    fresh = dirs.create("t", 0, OTHER, LogConfig())
    assert harness.disk.list_directory("/data/t-0") == []
    flusher.run_all()
    assert harness.disk.list_directory("/data/t-0") == ["partition.metadata"]
    assert not dirs.directories[0].failure and not fresh.is_offline


def test_retention_of_many_segments_comes_in_steps(harness: Any) -> None:
    """Renaming the files of a thousand segments takes 100 ms and more."""
    dirs = harness.started()
    log = dirs.create("t", 0, ID, LogConfig({"internal.segment.bytes": 100, "retention.ms": 1000}))
    for _ in range(100):
        harness.append(log)
    harness.clock.now_ms += 2000
    assert 0 < log.delete_old_segments(harness.clock.time_ms()) <= partition_log.SEGMENTS_AT_ONCE
    dirs.check_retention(harness.clock.time_ms())
    harness.clock.advance(0)
    assert (len(log.segments), log.log_start_offset) == (1, 100)


def expired_log(harness: Any) -> tuple[LogDirs, Any, DeferredIo]:
    """Return a log with three synced records that have expired, and the flusher, which has no job yet."""
    harness.flusher = flusher = DeferredIo()
    dirs = harness.started()
    log = dirs.create("t", 0, ID, LogConfig({"retention.ms": 1000}))
    harness.append(log, harness.batch(3))
    log.flush()
    flusher.run_all()
    harness.clock.now_ms += 2000
    return dirs, log, flusher


@pytest.mark.parametrize("has_rolled", [False, True])
def test_a_power_cut_after_retention_keeps_the_end_offset(harness: Any, has_rolled: bool) -> None:
    """A file system may keep the removal of the old segment and lose the name of the new one."""
    ends = set()
    for seed in range(40):
        harness.disk = FaultyDisk(seed, is_ordered=False)
        dirs, log, _ = expired_log(harness)
        if has_rolled:
            log.roll()
        dirs.check_retention(harness.clock.time_ms())
        assert log.log_start_offset == 3
        harness.disk.power_cut()
        ends.add(harness.open().log_end_offset)
    assert ends == {3}


def test_retention_deletes_files_when_the_next_segment_is_synced(harness: Any) -> None:
    dirs, log, flusher = expired_log(harness)
    path = log.active_segment.path
    dirs.check_retention(harness.clock.time_ms())
    done = dirs.rounds_done()
    harness.clock.advance(0)
    assert log.log_start_offset == 3 and harness.disk.exists(path) and not done.is_resolved
    flusher.run_all()
    harness.clock.advance(0)
    assert log.size_bytes == 0 and not harness.disk.exists(path) and done.is_resolved


def test_retention_that_waits_for_a_sync_spares_a_new_partition_of_that_name(harness: Any) -> None:
    dirs, _, flusher = expired_log(harness)
    dirs.check_retention(harness.clock.time_ms())
    dirs.delete("t", 0)
    fresh = dirs.create("t", 0, OTHER, LogConfig())
    harness.append(fresh)
    flusher.run_all()
    harness.clock.advance(0)
    assert harness.disk.exists(fresh.active_segment.path) and not fresh.is_offline


def test_create(harness: Any) -> None:
    dirs = harness.started("/a", "/b")
    logs = [dirs.create("t", n, ID, LogConfig()) for n in range(4)]
    assert sorted(log.log_dir.path for log in logs) == ["/a", "/a", "/b", "/b"]
    assert dirs.create("t", 0, ID, LogConfig()) is logs[0]
    with pytest.raises(KafkaError) as caught:
        dirs.create("t", 0, OTHER, LogConfig())
    assert caught.value.code == errors.INCONSISTENT_TOPIC_ID
    assert dirs.create("t", 9, ID, LogConfig(), dirs.directory_ids["/b"]).log_dir.path == "/b"


def test_one_directory_fails_and_the_other_serves(harness: Any) -> None:
    dirs = harness.started("/a", "/b")
    one, other = (dirs.create("t", n, ID, LogConfig()) for n in range(2))
    failed: list[Any] = []
    one.log_dir.on_failure = failed.append
    one.log_dir.fail(OSError(5, "Input/output error"))
    one.log_dir.fail(OSError(5, "again"))
    assert failed == [one.log_dir]
    with pytest.raises(KafkaError) as caught:
        harness.append(one)
    assert caught.value.code == errors.KAFKA_STORAGE_ERROR
    assert harness.append(other).base_offset == 0
    assert dirs.create("u", 0, ID, LogConfig()).log_dir is other.log_dir
    described = {d.path: d for d in dirs.describe()}
    assert described[one.log_dir.path].error == errors.KAFKA_STORAGE_ERROR
    assert described[one.log_dir.path].partitions == {}
    assert described[other.log_dir.path].partitions == {("t", 1): (other.size_bytes, 1), ("u", 0): (0, 0)}
    dirs.checkpoint_high_watermarks()
    dirs.check_retention(0)
    dirs.close(3)
    assert not harness.disk.exists(f"{one.log_dir.path}/.kafka_cleanshutdown")
    assert harness.disk.exists(f"{other.log_dir.path}/.kafka_cleanshutdown")


def test_the_same_partition_twice_is_refused(harness: Any) -> None:
    dirs = harness.started("/a", "/b")
    dirs.create("t", 0, ID, LogConfig(), dirs.directory_ids["/a"])
    harness.disk.make_directory("/b/t-0")
    harness.disk.write_atomic("/b/t-0/partition.metadata", harness.disk.read("/a/t-0/partition.metadata"))
    crash(dirs)
    again = harness.dirs("/a", "/b")
    again.open()
    with pytest.raises(LogDirError, match=r"t-0 is in /a and in /b"):
        again.load()


def test_other_files_are_ignored(harness: Any) -> None:
    dirs = harness.started()
    future, stray = (f"t-0.00112233445566778899aabbccddeeff{n}-{kind}" for n, kind in (("00", "future"), ("", "stray")))
    for name in (future, stray, "__cluster_metadata-0", "remote-log-index-cache"):
        harness.disk.make_directory(f"/data/{name}")
    harness.disk.write_atomic("/data/file-0", b"")
    crash(dirs)
    dirs = harness.started()
    assert not dirs.logs
    harness.clock.advance(10**6)
    assert harness.disk.exists(f"/data/{stray}")


def test_the_metadata_log(harness: Any) -> None:
    dirs = harness.started()
    log = dirs.open_metadata_log(LogConfig())
    harness.append(log, harness.batch(3))
    log.flush()
    dirs.checkpoint_recovery_points()
    assert harness.disk.read("/data/recovery-point-offset-checkpoint") == b"0\n1\n__cluster_metadata 0 3\n"
    dirs.close(1)
    dirs = harness.started()
    assert not dirs.logs and dirs.open_metadata_log(LogConfig()).log_end_offset == 3


@pytest.mark.parametrize("restarts_between", [False, True])
def test_a_new_partition_ignores_checkpoints_of_an_old_one(harness: Any, restarts_between: bool) -> None:
    """A topic is deleted and created again, and the node is killed before the next checkpoints."""
    dirs = harness.started()
    old = dirs.create("t", 0, ID, LogConfig())
    for _ in range(20):
        harness.append(old)
    old.flush()
    old.delete_records(15)
    dirs.checkpoint_recovery_points()
    dirs.checkpoint_log_start_offsets()
    dirs.checkpoint_high_watermarks()
    dirs.delete("t", 0)
    if restarts_between:
        crash(dirs)
        dirs = harness.dirs()
        dirs.open()
        dirs.load()
    new = dirs.create("t", 0, OTHER, LogConfig())
    for _ in range(4):
        harness.append(new)
    crash(dirs)
    again = harness.dirs()
    again.open()
    again.load()
    log = again.get("t", 0)
    assert log is not None
    assert (log.log_start_offset, log.log_end_offset, log.recovery_point, log.high_watermark) == (0, 4, 0, 0)


def test_checkpoints_forget_deleted_partitions_in_time(harness: Any, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(deleted_partitions, "_STALE_MAX", 3)
    dirs = harness.started()
    for n in range(4):
        dirs.create("t", n, ID, LogConfig())
    dirs.checkpoint_recovery_points()
    for n in range(4):
        assert b"t 3" in harness.disk.read("/data/recovery-point-offset-checkpoint")
        dirs.delete("t", n)
    assert harness.disk.read("/data/recovery-point-offset-checkpoint") == b"0\n0\n"


def test_a_new_partition_waits_for_jobs_of_an_old_one(harness: Any) -> None:
    """The event loop waits neither for the syncs of the deleted partition nor for the checkpoints."""
    harness.flusher = io = DeferredIo()
    dirs = harness.started()
    harness.append(old := dirs.create("t", 0, ID, LogConfig()))
    dirs.checkpoint_recovery_points()
    io.run_all()
    old.flush()
    assert len(io) == 1
    dirs.delete("t", 0)
    assert dirs.settling("t", 1) is None
    steps = 0
    while (left := dirs.settling("t", 0)) is not None:
        assert dirs.settling("t", 1) is None and not left.is_resolved
        while not left.is_resolved:
            io.run_one()
        steps += 1
    assert steps == 2 and len(io) == 0
    assert harness.disk.read("/data/recovery-point-offset-checkpoint") == b"0\n0\n"
    io.drain = None  # type: ignore[assignment, method-assign]
    assert dirs.create("t", 0, OTHER, LogConfig()).log_end_offset == 0


@pytest.mark.parametrize("waits", [False, True])
def test_a_write_pending_at_the_deletion_does_not_reach_the_new_partition(harness: Any, waits: bool) -> None:
    """A sync follows it, and would write leader epochs to a path that the new partition has by then."""
    harness.writer = writer = DeferredIo()
    dirs = harness.started()
    old = dirs.create("t", 0, ID, LogConfig())
    harness.append(old, harness.batch(size=300_000), epoch=7)
    old.flush()
    dirs.delete("t", 0)
    while waits and (left := dirs.settling("t", 0)) is not None:
        if not left.is_resolved:
            writer.run_one()
    new = dirs.create("t", 0, OTHER, LogConfig())
    writer.run_all()
    new.close()
    assert not harness.disk.exists("/data/t-0/leader-epoch-checkpoint")


class LanedIo(DeferredIo):
    """Each lane waits only for itself, as in the flusher."""

    def __init__(self) -> None:
        super().__init__()
        self.lanes: dict[Any, DeferredIo] = {}

    def submit(self, work: Any, done: Any, lane: Any = None) -> None:
        self.lanes.setdefault(lane, DeferredIo()).submit(work, done)

    def drain_lane(self, lane: Any) -> None:
        self.lanes.get(lane, DeferredIo()).run_all()

    def run_all(self) -> None:
        while any(map(len, self.lanes.values())):
            for lane in list(self.lanes):
                self.drain_lane(lane)


def test_a_new_partition_waits_for_the_old_one_and_for_its_copy(harness: Any) -> None:
    """A partition is deleted while it moves to another directory."""
    harness.flusher = io = LanedIo()
    dirs = harness.started("/a", "/b")
    old = dirs.create("t", 0, ID, LogConfig(), dirs.directory_ids["/a"])
    copy = future_log.create(dirs, old, dirs.directories[1])
    io.run_all()
    for log in (old, copy):
        harness.append(log, epoch=7)
        log.flush()
    dirs.delete("t", 0)
    dirs.delete_copies("t", 0)
    new = dirs.create("t", 0, OTHER, LogConfig(), dirs.directory_ids["/a"])
    io.run_all()
    assert not harness.disk.exists(f"{new.directory}/leader-epoch-checkpoint")


def test_checkpoints_share_writes_and_none_overtakes_another(harness: Any) -> None:
    harness.flusher = io = DeferredIo()
    dirs = harness.started()
    log = dirs.create("t", 0, ID, LogConfig())
    io.run_all()
    path = "/data/replication-offset-checkpoint"
    checkpoints = log.log_dir.checkpoints
    first = checkpoints.write()
    harness.append(log, harness.batch(3))
    later = [checkpoints.write([checkpoint.HIGH_WATERMARK]) for _ in range(5)]
    assert len(io) == 1
    io.run_one()
    assert first.is_resolved and harness.disk.read(path).endswith(b"t 0 0\n") and len(io) == 1
    harness.append(log, harness.batch(3))
    io.run_one()
    assert all(each.is_resolved for each in later) and harness.disk.read(path).endswith(b"t 0 3\n") and len(io) == 0


def test_the_cleaners_offsets_are_checkpointed(harness: Any) -> None:
    dirs = harness.started()
    path, checkpoints = "/data/cleaner-offset-checkpoint", dirs.directories[0].checkpoints
    checkpoints.write([checkpoint.CLEANER_OFFSET])
    assert not harness.disk.exists(path), "it is not known which directory is clean"
    checkpoints.cleaned = lambda: {("t", 0): 7}
    checkpoints.write([checkpoint.CLEANER_OFFSET])
    assert harness.disk.read(path) == b"0\n1\nt 0 7\n"


def test_a_lower_start_offset_is_checkpointed_at_once(harness: Any) -> None:
    """After an unclean election, the log of a follower may end below its old start."""
    dirs = harness.started()
    log = dirs.create("t", 0, ID, LogConfig())
    log.truncate_fully(100)
    for _ in range(10):
        harness.append(log)
    log.delete_records(105)
    dirs.checkpoint_log_start_offsets()
    log.truncate_to(50)
    for _ in range(10):
        harness.append(log)
    log.flush()
    crash(dirs)
    again = harness.dirs()
    again.open()
    again.load()
    log = again.logs["t", 0]
    assert (log.log_start_offset, log.log_end_offset) == (50, 60)


def test_a_truncation_lowers_the_checkpoint_at_once(harness: Any) -> None:
    dirs = harness.started()
    log = dirs.create("t", 0, ID, LogConfig())
    for _ in range(4):
        harness.append(log)
    log.flush()
    dirs.checkpoint_recovery_points()
    log.truncate_to(2)
    assert harness.disk.read("/data/recovery-point-offset-checkpoint") == b"0\n1\nt 0 2\n"


def test_a_log_that_ends_below_its_recovery_point_lowers_it(harness: Any) -> None:
    """Otherwise later records would count as synced after the next crash, because earlier ones were."""
    dirs = harness.started()
    log = dirs.create("t", 0, ID, LogConfig())
    other = dirs.create("u", 0, ID, LogConfig())
    for each in (log, other):
        for _ in range(4):
            harness.append(each)
        each.flush()
    dirs.checkpoint_recovery_points()
    size = log.active_segment.size
    harness.disk.open(log.active_segment.path).truncate(size // 2 + 1)
    dirs.release()
    again = harness.dirs()
    again.open()
    again.load()
    assert harness.disk.read("/data/recovery-point-offset-checkpoint") == b"0\n2\nt 0 2\nu 0 4\n"


async def test_real_files_and_threads(tmp_path: Path) -> None:
    loop = asyncio.get_running_loop()
    writer, flusher = (ThreadIo(name, loop.call_soon_threadsafe) for name in ("test-writer", "test-flusher"))
    config = LogConfig({"internal.segment.bytes": 300_000})

    def make() -> LogDirs:
        return LogDirs(
            [str(tmp_path / "data")],
            disk=RealDisk(),
            runtime=Runtime(SystemClock(loop)),
            entropy=SystemEntropy(),
            writer=writer,
            flusher=flusher,
            default_config=config,
        )

    dirs = make()
    dirs.open()
    dirs.format("cluster", 1)
    dirs.load()
    log = dirs.create("t", 0, ID, config)
    now_ms = dirs.runtime.clock.time_ms()
    rows = [records.Record(0, now_ms, b"k", bytes([n % 251]) * (90_000 if n % 3 else 10)) for n in range(60)]
    completions = []
    for row in rows:
        batch = memoryview(bytearray(records.build_batch([row])))
        completions.append(log.append_as_leader(batch, 0, now_ms=now_ms).written)
    for completion in completions:
        if completion is not None:
            await asyncio.wait_for(_done(completion), 10)
    assert log.log_end_offset == 60 and len(log.segments) > 10
    log.advance_high_watermark()

    def values(log: Any) -> list[bytes | None]:
        found: list[bytes | None] = []
        while len(found) < log.log_end_offset:
            for batch in records.batches(log.read(len(found), 1 << 20).data):
                found += [record.value for record in records.iter_records(batch)]
        return found

    assert values(log) == [row.value for row in rows]
    dirs.close(1)
    dirs = make()
    dirs.open()
    dirs.load()
    assert values(dirs.logs["t", 0]) == [row.value for row in rows]
    dirs.close(1)


async def _done(completion: Any) -> None:
    await completion


@pytest.mark.parametrize(("removed", "is_online"), [("/data/t-0", True), ("/data", False)])
def test_deleting_a_partition_whose_directory_the_user_has_removed(harness: Any, removed: str, is_online: bool) -> None:
    dirs = harness.started()
    dirs.create("t", 0, b"t" * 16, LogConfig())
    harness.disk.remove_tree(removed)
    with nullcontext() if is_online else pytest.raises(KafkaError):
        dirs.delete("t", 0)
    assert (dirs.get("t", 0), dirs.directories[0].failure is None) == (None, is_online)
