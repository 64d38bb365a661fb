"""Loading log directories at startup: partitions, strays, unfinished moves and deletions, and unknown directories."""

from __future__ import annotations

import errno
import threading
from pathlib import Path
from typing import Any

import pytest

from klamm.kproto.uuids import uuid_text
from klamm.log.dirs import future_log
from klamm.log.dirs.leftovers import PartitionName, parse_name, suffixed_name
from klamm.log.dirs.log_dirs import LogDirs
from klamm.log.disk import checkpoint
from klamm.log.disk.disk import RealDisk
from klamm.log.disk.log_dir import LogDirError
from klamm.log.log_config import LogConfig
from klamm.log.partition import recovery
from klamm.runtime.entropy import SeededEntropy
from klamm.runtime.io_thread import InlineIo
from klamm.runtime.runtime import Runtime
from klamm.runtime.steps import run_to_completion
from tests.clock import FakeClock
from tests.disk.faulty_disk import FaultyDisk

ID = b"\x11" * 16
OTHER = b"\x22" * 16
HEX = "00112233445566778899aabbccddeeff"


def names(harness: Any, path: str) -> list[str]:
    return [name for name in harness.disk.list_directory(path) if harness.disk.is_directory(f"{path}/{name}")]


def make(harness: Any, path: str, topic_id: bytes | None) -> None:
    harness.disk.make_directory(path)
    if topic_id is not None:
        text = f"version: 0\ntopic_id: {uuid_text(topic_id)}"
        harness.disk.write_atomic(f"{path}/partition.metadata", text.encode())


@pytest.mark.parametrize(
    ("name", "expected"),
    [
        ("t-0", ("t", 0, "")),
        ("a-b.c_d-17", ("a-b.c_d", 17, "")),
        (f"t-3.{HEX}-delete", ("t", 3, "-delete")),
        (f"a-b-3.{HEX}-future", ("a-b", 3, "-future")),
        (f"a.b-3.{HEX}-stray", ("a.b", 3, "-stray")),
        ("lost+found", None),
        ("foo-bar", None),
        (".snapshots", None),
        ("-1", None),
        ("a-", None),
        ("t-0-delete", None),
        ("t-0-stray", None),
        ("t-٣", None),
    ],
)
def test_names(name: str, expected: tuple[str, int, str] | None) -> None:
    assert parse_name(name) == (None if expected is None else PartitionName(*expected))


def test_a_long_name_keeps_its_partition() -> None:
    name = suffixed_name("x" * 249, 12345, "-stray", SeededEntropy(1))
    assert len(name) == 255
    parsed = parse_name(name)
    assert parsed is not None and parsed[1:] == (12345, "-stray") and set(parsed.topic) == {"x"}


@pytest.mark.parametrize("name", ["lost+found", "foo-bar", ".snapshots", "t-0-delete"])
def test_strangers_are_refused(harness: Any, name: str) -> None:
    harness.started("/data").close()
    harness.disk.make_directory(f"/data/{name}")
    harness.disk.write_atomic("/data/a file", b"is nobody's business")
    dirs = harness.dirs("/data")
    dirs.open()
    with pytest.raises(LogDirError, match="is not a partition directory") as caught:
        dirs.load()
    assert f"/data/{name}" in str(caught.value) and "\n" not in str(caught.value)


def test_strays(harness: Any) -> None:
    dirs = harness.started("/data")
    for topic, topic_id in (("t", ID), ("gone", ID), ("again", ID)):
        harness.append(dirs.create(topic, 0, topic_id, LogConfig()))
    dirs.close()
    known = {"t": ID, "again": OTHER}
    asked = []

    def assigned_directory(topic: str, index: int, topic_id: bytes | None) -> bytes | None:
        asked.append((topic, index, topic_id))
        return b"d" * 16 if known.get(topic) == topic_id else None

    dirs = harness.started("/data", assigned_directory=assigned_directory)
    assert set(asked) == {("again", 0, ID), ("gone", 0, ID), ("t", 0, ID)}
    assert sorted(dirs.logs) == [("t", 0)]
    found = [parse_name(name) for name in names(harness, "/data")]
    assert found == [("again", 0, "-stray"), ("gone", 0, "-stray"), ("t", 0, "")]
    # A new partition gets the name, and the stray is kept.
    assert dirs.create("again", 0, OTHER, LogConfig()).log_end_offset == 0
    dirs.close()
    dirs = harness.started("/data", assigned_directory=assigned_directory)
    harness.clock.advance(10**9)
    assert len(names(harness, "/data")) == 4 and sorted(dirs.logs) == [("again", 0), ("t", 0)]


def test_a_copy_without_an_id_gives_way(harness: Any, caplog: Any) -> None:
    dirs = harness.started("/a", "/b")
    log = dirs.create("t", 0, ID, LogConfig(), dirs.directory_ids["/a"])
    harness.append(log)
    dirs.close()
    make(harness, "/b/t-0", None)
    dirs = harness.started("/a", "/b", assigned_directory=lambda *_: b"d" * 16)
    assert dirs.logs["t", 0].log_dir.path == "/a" and dirs.logs["t", 0].log_end_offset == 1
    assert [parse_name(name) for name in names(harness, "/b")] == [("t", 0, "-stray")]
    assert "/b/t-0 is a second copy of a partition" in caplog.text


def test_an_unfinished_move_is_gone_on_with(harness: Any) -> None:
    """The moving log is loaded next to the current one, with the checkpoints of its own directory."""
    dirs = harness.started("/a", "/b")
    home = dirs.directory_ids["/a"]
    log = dirs.create("t", 0, ID, LogConfig(), home)
    for _ in range(3):
        harness.append(log)
    future = future_log.create(dirs, log, dirs.directories[1])
    future_log.copy_some(log, future, 1)
    gone = dirs.create("gone", 0, OTHER, LogConfig(), home)
    future_log.create(dirs, gone, dirs.directories[1])
    dirs.close()
    assert checkpoint.read_offsets(harness.disk, f"/a/{checkpoint.RECOVERY_POINT}") == {("t", 0): 3, ("gone", 0): 0}
    assert checkpoint.read_offsets(harness.disk, f"/b/{checkpoint.RECOVERY_POINT}") == {("t", 0): 1, ("gone", 0): 0}
    dirs = harness.started("/a", "/b", assigned_directory=lambda topic, _index, _id: home if topic == "t" else None)
    assert dirs.futures.keys() == dirs.logs.keys() == {("t", 0)}
    assert dirs.futures["t", 0].directory == future.directory
    assert (dirs.futures["t", 0].log_end_offset, dirs.futures["t", 0].recovery_point) == (1, 1)
    assert [parse_name(name) for name in names(harness, "/b")] == [("gone", 0, "-stray"), ("t", 0, "-future")]
    dirs.delete_copies("t", 0)
    assert [parse_name(name) for name in names(harness, "/b")] == [("gone", 0, "-stray"), ("t", 0, "-delete")]
    dirs.close()
    assert checkpoint.read_offsets(harness.disk, f"/b/{checkpoint.RECOVERY_POINT}") == {}


def test_a_copy_whose_replica_is_not_here_is_left_alone(harness: Any) -> None:
    dirs = harness.started("/a", "/b")
    home = dirs.directory_ids["/a"]
    future_log.create(dirs, dirs.create("t", 0, ID, LogConfig(), home), dirs.directories[1])
    dirs.close()
    harness.disk.remove_tree("/a/t-0")
    dirs = harness.started("/a", "/b", assigned_directory=lambda *_: home)
    assert dirs.logs == {}
    assert [parse_name(name) for name in names(harness, "/b")] == [("t", 0, "-future")]


def test_no_further_log_once_it_is_stopped(harness: Any) -> None:
    dirs = harness.started("/data")
    for n in range(5):
        dirs.create("t", n, ID, LogConfig())
    dirs.close()
    dirs = harness.dirs("/data")
    dirs.open()
    done: list[int] = []
    loading = dirs.begin_load(
        dirs.scan_directories(), progress=lambda n, _: (done.append(n), loading.stop() if n == 2 else None)
    )
    run_to_completion(loading.run(InlineIo()))
    assert done == [1, 2] and len(loading.logs) == 2


async def test_several_threads(tmp_path: Path, monkeypatch: Any) -> None:
    def make_dirs() -> LogDirs:
        io = InlineIo()
        return LogDirs(
            [str(tmp_path / name) for name in "ab"],
            disk=RealDisk(),
            runtime=Runtime(FakeClock()),
            entropy=SeededEntropy(1),
            writer=io,
            flusher=io,
            recovery_threads_per_directory=3,
        )

    dirs = make_dirs()
    dirs.open()
    dirs.format("cluster", 1)
    dirs.load()
    for n in range(40):
        dirs.create("t", n, ID, LogConfig())
    dirs.release()
    opened = recovery.open_log
    meet = threading.Barrier(6)

    def noted(log_dir: Any, *args: Any, **kwargs: Any) -> Any:
        if threading.get_ident() not in started_by:
            started_by.add(threading.get_ident())
            meet.wait(10)  # passes only if all six run at the same time
        return opened(log_dir, *args, **kwargs)

    started_by: set[int] = set()
    monkeypatch.setattr(recovery, "open_log", noted)
    dirs = make_dirs()
    dirs.open()
    seen: list[tuple[int, int]] = []
    loading = dirs.begin_load(dirs.scan_directories(), progress=lambda done, total: seen.append((done, total)))
    threads = dirs.runtime.new_io("recovery", loading.threads)
    await dirs.runtime.steps.begin(loading.run(threads))
    threads.close()
    dirs.finish_load(loading)
    assert len(started_by) == 6 and sorted(dirs.logs) == [("t", n) for n in range(40)]
    assert seen == [(n + 1, 40) for n in range(40)]
    dirs.close()
    assert all((tmp_path / name / ".kafka_cleanshutdown").exists() for name in "ab")


def test_a_clean_start_has_nothing_to_complain_of(harness: Any, caplog: Any) -> None:
    dirs = harness.started("/a", "/b")
    for n in range(4):
        log = dirs.create("t", n, ID, LogConfig())
        for _ in range(n):
            harness.append(log, harness.batch(3))
    dirs.close(7)
    caplog.clear()
    assert [log.log_end_offset for _, log in sorted(harness.started("/a", "/b").logs.items())] == [0, 3, 6, 9]
    assert [r.message for r in caplog.records if r.levelname != "INFO"] == []


def test_a_partition_that_a_clean_shutdown_has_not_seen_is_recovered(harness: Any) -> None:
    dirs = harness.started()
    log = dirs.create("t", 0, ID, LogConfig())
    harness.append(log, harness.batch(2))
    dirs.close(7)
    dirs = harness.started()
    harness.append(dirs.logs["t", 0], harness.batch(1), epoch=1)
    dirs.release()  # a crash, before the new epoch is in its checkpoint file
    harness.disk.rename("/data/t-0", "/t-0")
    harness.started().close(8)
    harness.disk.rename("/t-0", "/data/t-0")
    assert harness.started().logs["t", 0].end_offset_for_epoch(0) == (0, 2)


@pytest.mark.parametrize("content", [None, b"garbage", b"", b"0\n"])
def test_a_lost_recovery_point_checkpoint_does_not_cut_a_clean_log(harness: Any, content: bytes | None) -> None:
    harness.disk = disk = FaultyDisk()
    dirs = harness.started()
    log = dirs.create("t", 0, ID, LogConfig())
    for _ in range(3):
        harness.append(log, harness.batch(1))
    dirs.close(7)
    disk.flip_bit("/data/t-0/00000000000000000000.log", 8 * 40)
    disk.remove("/data/recovery-point-offset-checkpoint")
    if content is not None:
        disk.write_atomic("/data/recovery-point-offset-checkpoint", content)
    assert harness.started().logs["t", 0].log_end_offset == 3


def test_a_start_without_descriptors_changes_nothing(harness: Any) -> None:
    """Partitions that were not loaded would start empty, and records that were deleted from them would be back."""
    harness.disk = disk = FaultyDisk()
    dirs = harness.started()
    for number in range(3):
        log = dirs.create("t", number, ID, LogConfig())
        for _ in range(5):
            harness.append(log)
        log.delete_records(3)
    dirs.close()
    dirs = harness.dirs()
    dirs.open()
    disk.fail("open", errno.EMFILE, path="/data/t-1/*", times=None)
    with pytest.raises(LogDirError, match=r"could not load the logs in /data: .* Too many open files"):
        dirs.load()
    dirs.close()
    disk.heal()
    dirs = harness.dirs()
    dirs.open()
    dirs.load()
    assert [dirs.create("t", number, ID, LogConfig()).log_start_offset for number in range(3)] == [3, 3, 3]


def test_a_metadata_log_that_is_cut_first_leaves_the_checkpoints_of_others(harness: Any) -> None:
    """A node of a quorum catches up with the metadata before it loads its partitions."""
    dirs = harness.started(load=False)
    metadata = dirs.open_metadata_log(LogConfig())
    dirs.load()
    partition = dirs.create("t", 0, ID, LogConfig())
    for log in (metadata, partition):
        for _ in range(5):
            harness.append(log)
        log.flush()
    partition.delete_records(2)
    dirs.checkpoint_recovery_points()
    dirs.checkpoint_log_start_offsets()
    dirs.release()
    again = harness.dirs()
    again.open()
    log = again.open_metadata_log(LogConfig())
    log.truncate_to(3)
    log.truncate_fully(1)
    log.increment_log_start_offset(1)
    log.truncate_fully(0)
    points = harness.log_dir().read_checkpoint(checkpoint.RECOVERY_POINT)
    assert points == {("__cluster_metadata", 0): 0, ("t", 0): 5}
    again.load()
    found = again.get("t", 0)
    assert found is not None and (found.log_start_offset, found.log_end_offset) == (2, 5)
