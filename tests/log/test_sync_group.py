"""New partitions share their full syncs on macOS, and the real disk makes the system calls that this relies on."""

from __future__ import annotations

import errno
import os
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from pathlib import Path

import pytest

from klamm.log.dirs.log_dirs import LogDirs
from klamm.log.disk.disk import RealDisk
from klamm.log.disk.sync_group import SyncGroup
from klamm.log.log_config import LogConfig
from klamm.log.partition.partition_metadata import read_topic_id
from klamm.system.calls import SYSTEM
from tests.deferred_io import DeferredIo
from tests.disk.disk_faults import PowerCut
from tests.disk.faulty_disk import FaultyDisk
from tests.log.conftest import LogHarness

OLD_ID, NEW_ID = b"o" * 16, b"n" * 16


def create_three(harness: LogHarness, seed: int = 0) -> LogDirs:
    """Create three partitions, whose jobs have not run yet. The last one is on another device."""
    harness.disk, harness.flusher = FaultyDisk(seed), DeferredIo()
    harness.disk.imitate_macos(["/data/t-2"])
    dirs = harness.started()
    for index in range(3):
        dirs.create("t", index, OLD_ID, LogConfig())
    harness.disk.fsync_directory("/data")
    return dirs


def stored_ids(harness: LogHarness) -> list[bytes | None]:
    return [read_topic_id(harness.disk, f"/data/t-{index}/partition.metadata") for index in range(3)]


def test_a_power_cut_leaves_a_whole_topic_id_or_none() -> None:
    outcomes = set()
    for seed in range(200):
        harness = LogHarness()
        create_three(harness, seed)
        harness.disk.cut_power_after(seed % 40)
        is_finished = False
        with suppress(PowerCut):
            harness.flusher.drain()
            is_finished = True
        harness.disk.power_cut()
        outcomes.update((is_finished, topic_id) for topic_id in stored_ids(harness))
    assert outcomes == {(False, None), (False, OLD_ID), (True, OLD_ID)}


@pytest.mark.parametrize("deleted", range(3))
def test_a_recreated_partition_does_not_disturb_the_others(harness: LogHarness, deleted: int) -> None:
    dirs = create_three(harness)
    dirs.delete("t", deleted)
    dirs.create("t", deleted, NEW_ID, LogConfig())
    harness.flusher.drain()
    harness.disk.fsync_directory("/data")
    harness.disk.power_cut()
    assert stored_ids(harness) == [NEW_ID if index == deleted else OLD_ID for index in range(3)]
    assert not dirs.failed


@pytest.mark.parametrize("skip", [0, 1], ids=["plain", "full"])
def test_a_failed_sync_takes_the_directory_offline(harness: LogHarness, skip: int) -> None:
    dirs = create_three(harness)
    harness.disk.fail("fsync", errno.EIO, path="/data/t-2/*", skip=skip)
    harness.flusher.drain()
    assert dirs.failed


@pytest.mark.posix("it has no F_FULLFSYNC")
def test_the_system_calls_of_a_group(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    import fcntl

    calls = []
    monkeypatch.setattr(fcntl, "F_FULLFSYNC", 51, raising=False)
    monkeypatch.setattr(fcntl, "fcntl", lambda fd, command: calls.append("full"))
    monkeypatch.setattr(os, "fsync", lambda fd: calls.append("plain"))
    replace = os.replace
    monkeypatch.setattr(os, "replace", lambda *paths: (calls.append("rename"), replace(*paths)))
    syncs = SyncGroup(RealDisk())
    for name in "ab":
        syncs.write_atomic(f"{tmp_path}/{name}", name.encode())
    syncs.finish()
    assert calls == ["plain", "plain", "full", "rename", "rename", "plain", "full"]
    assert {path.name: path.read_text() for path in tmp_path.iterdir()} == {"a": "a", "b": "b"}


@pytest.mark.parametrize("seed", range(10))
@pytest.mark.parametrize(("old", "new", "path"), [("/d/a", "/d/b", "/d/b"), ("/d", "/e", "/e/a")])
def test_a_file_is_synced_although_it_has_moved_since_it_was_sent(seed, old, new, path):
    disk = FaultyDisk(seed)
    disk.imitate_macos()
    disk.make_directory("/d")
    file = disk.open("/d/a", create=True)
    disk.fsync_directory("/")
    disk.fsync_directory("/d")
    file.pwrite(b"x" * 2000, 0)
    group = SyncGroup(disk)
    group.sync_path("/d/a")
    disk.rename(old, new)
    group.finish()
    disk.power_cut()
    assert disk.read(path if disk.exists(path) else "/d/a") == b"x" * 2000


def test_a_file_can_be_replaced_twice_in_one_group():
    disk = FaultyDisk(0)
    disk.imitate_macos()
    group = SyncGroup(disk)
    group.write_atomic("/a", b"old")
    group.write_atomic("/a", b"new")
    group.finish()
    disk.power_cut()
    assert disk.read("/a") == b"new"


def test_a_group_fails_if_another_full_sync_has_lost_its_data():
    lost = set()
    for seed in range(20):
        disk = FaultyDisk(seed)
        disk.imitate_macos(["/other"])
        disk.make_directory("/other")
        groups = {path: SyncGroup(disk) for path in ("/a", "/other/a")}
        for path, group in groups.items():
            file = disk.open(path, create=True)
            disk.fsync_directory(os.path.dirname(path))
            file.pwrite(b"x" * 2000, 0)
            group.sync_file(file)
        disk.fail("fsync", errno.EIO, path="/b")
        with pytest.raises(OSError, match="Input/output error"):
            disk.open("/b", create=True).fsync()
        with pytest.raises(OSError, match="another file's full sync"):
            groups["/a"].finish()
        groups["/other/a"].finish()
        disk.power_cut()
        lost.update(path for path in groups if disk.read(path) != b"x" * 2000)
    assert lost == {"/a"}


@pytest.mark.posix("it has no F_FULLFSYNC")
@pytest.mark.parametrize("number", [errno.EIO, errno.ENOSPC], ids=errno.errorcode.get)
def test_only_an_io_error_of_a_real_full_sync_fails_a_waiting_group(tmp_path, monkeypatch, number):
    import fcntl

    errors = [OSError(number, "injected")]

    def full_sync(fd, command):
        if errors:
            raise errors.pop()

    monkeypatch.setattr(fcntl, "F_FULLFSYNC", 51, raising=False)
    monkeypatch.setattr(fcntl, "fcntl", full_sync)
    disk = RealDisk()
    waiting = SyncGroup(disk)
    waiting.write_atomic(f"{tmp_path}/a", b"a")
    with pytest.raises(OSError, match="injected"):
        disk.write_atomic(f"{tmp_path}/b", b"b")
    with suppress(OSError):
        waiting.finish()
    assert (tmp_path / "a").exists() == (number == errno.ENOSPC)
    later = SyncGroup(disk)
    later.write_atomic(f"{tmp_path}/c", b"c")
    later.finish()
    assert (tmp_path / "c").read_bytes() == b"c"


@pytest.mark.posix("it has no F_FULLFSYNC")
def test_a_group_waits_for_the_result_of_an_overlapping_full_sync(tmp_path, monkeypatch):
    import fcntl

    has_begun, may_fail = threading.Event(), threading.Event()

    def full_sync(fd, command):
        if not has_begun.is_set():
            has_begun.set()
            may_fail.wait(30)
            raise OSError(errno.EIO, "injected")

    monkeypatch.setattr(fcntl, "F_FULLFSYNC", 51, raising=False)
    monkeypatch.setattr(fcntl, "fcntl", full_sync)
    wait = SYSTEM.wait_for_full_syncs
    monkeypatch.setattr(SYSTEM, "wait_for_full_syncs", lambda: (may_fail.set(), wait()))
    disk = RealDisk()
    group = SyncGroup(disk)
    group.write_atomic(f"{tmp_path}/a", b"a")
    with ThreadPoolExecutor() as pool:
        pool.submit(disk.write_atomic, f"{tmp_path}/b", b"b")
        assert has_begun.wait(30)
        with pytest.raises(OSError, match="another file's full sync"):
            group.finish()
