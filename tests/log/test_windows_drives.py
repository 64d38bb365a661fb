"""Logs work on Windows drives, which cannot rename or remove open or read-only files, even when mounted in Linux."""

from __future__ import annotations

import asyncio
import errno
import os
import stat

import pytest

from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from klamm.kproto.messages.delete_topics import DeleteTopicsRequest
from klamm.log.dirs import future_log
from klamm.log.disk import checkpoint
from klamm.log.disk import disk as disk_module
from klamm.log.disk.disk import RealDisk, is_busy
from klamm.log.disk.log_dir import CLEAN_SHUTDOWN, RETRY_MS, FileInUse
from klamm.log.disk.memory_disk import MEMORY_DIRECTORY
from klamm.log.log_config import LogConfig
from klamm.system.paths import absolute
from tests.disk.faulty_disk import FaultyDisk
from tests.log.cleaner.cleaned_logs import Cleaning, keys
from tests.served_node import served_node

FIRST = "/data/t-0/00000000000000000000"
SECOND = "/data/t-0/00000000000000000001"
ID, OTHER_ID = b"1" * 16, b"2" * 16


@pytest.fixture
def harness(harness):
    harness.disk = FaultyDisk()
    harness.disk.keeps_open_names = True
    return harness


def with_segments(harness, dirs, count=3, **config):
    log = dirs.create("t", 0, ID, LogConfig({"file.delete.delay.ms": 0, **config}))
    for _ in range(count):
        harness.append(log)
        log.roll()
    return log


def partitions(harness, path="/data"):
    return [name for name in harness.disk.list_directory(path) if name.startswith("t-")]


@pytest.mark.parametrize("suffix", [".log", ".index", ".timeindex", ".snapshot"])
def test_retention_stops_at_a_segment_in_use_and_goes_on_later(harness, suffix):
    dirs = harness.started()
    log = with_segments(harness, dirs, **{"retention.bytes": 0})
    files = [name for name in harness.disk.list_directory("/data/t-0") if name.startswith("00000000000000000001")]
    held = harness.disk.open(SECOND + suffix)
    assert [log.delete_old_segments(0) for _ in range(2)] == [1, 0]
    assert log.log_start_offset == 1 and log.read(1, 1000).data
    assert set(files) <= set(harness.disk.list_directory("/data/t-0"))
    held.close()
    assert log.delete_old_segments(0) == 2 and log.log_start_offset == 3 and dirs.online


def test_a_deleted_file_in_use_is_removed_later(harness):
    dirs = harness.started()
    log = with_segments(harness, dirs, **{"retention.bytes": 0})
    log.delete_old_segments(0)
    held = harness.disk.open(FIRST + ".log.deleted")
    harness.clock.advance(20_000)
    assert [name for name in harness.disk.list_directory("/data/t-0") if "deleted" in name] == [held.path[10:]]
    held.close()
    harness.clock.advance(5000)
    assert not harness.disk.exists(held.path)


def test_a_partition_in_use_is_deleted_later_and_its_name_waits(harness, caplog):
    dirs = harness.started()
    with_segments(harness, dirs)
    held = harness.disk.open(FIRST + ".log")
    dirs.delete("t", 0)
    harness.clock.advance(10 * RETRY_MS)
    assert dirs.get("t", 0) is None and partitions(harness) == ["t-0"]
    assert caplog.text.count("cannot rename or remove /data/t-0 ") == 1
    with pytest.raises(FileInUse):
        dirs.create("t", 0, OTHER_ID, LogConfig())
    dirs.create("u", 0, OTHER_ID, LogConfig())
    held.close()
    harness.clock.advance(RETRY_MS + 1)
    assert partitions(harness) == []
    assert dirs.create("t", 0, OTHER_ID, LogConfig()).log_end_offset == 0


def test_a_start_sets_a_partition_in_use_aside_later(harness):
    dirs = harness.started()
    with_segments(harness, dirs)
    dirs.close()
    held = harness.disk.open(FIRST + ".log")
    dirs = harness.started(assigned_directory=lambda *_: None)
    assert dirs.online and partitions(harness) == ["t-0"]
    held.close()
    harness.clock.advance(RETRY_MS)
    assert [name[-6:] for name in partitions(harness)] == ["-stray"]


def test_leftovers_in_use_do_not_prevent_a_start(harness):
    dirs = harness.started()
    with_segments(harness, dirs)
    dirs.close()
    for suffix in (".log.deleted", ".log.cleaned", ".snapshot.tmp"):
        harness.disk.open(FIRST + suffix, create=True)
    assert harness.started().get("t", 0).log_end_offset == 3


@pytest.mark.parametrize("name", ["00000000000000000000.log", "00000000000000000002.index"])
def test_compaction_waits_for_a_segment_in_use(harness, name):
    cleaning = Cleaning(harness, {"internal.segment.bytes": 10_000})
    log = cleaning.log()
    for text in ("ab", "ab", "c"):
        cleaning.write(log, text)
        if log.active_segment.size:
            log.roll()
    held = harness.disk.open(f"/data/t-0/{name}")
    cleaning.pass_over()
    assert keys(log) == "ababc" and cleaning.dirs.online
    assert not [name for name in harness.disk.list_directory("/data/t-0") if name.endswith((".swap", ".deleted"))]
    held.close()
    harness.clock.advance(RETRY_MS)
    assert keys(log) == "abc"


def test_a_truncation_waits_for_a_segment_in_use_and_appends_wait_for_it(harness):
    dirs = harness.started()
    log = with_segments(harness, dirs)
    batch = bytes(log.read(1, 1).data)
    held = harness.disk.open(SECOND + ".log")
    log.truncate_to(1, wait=False)
    appended = log.append_as_follower(batch)
    harness.clock.advance(10 * RETRY_MS)
    assert not appended.written.is_resolved and log.log_end_offset == 1
    held.close()
    harness.clock.advance(RETRY_MS)
    assert appended.written.result() is None and log.log_end_offset == 2


def test_a_stop_during_such_a_truncation_is_not_a_clean_one(harness):
    dirs = harness.started()
    log = with_segments(harness, dirs)
    harness.disk.open(SECOND + ".log")
    log.truncate_to(1, wait=False)
    dirs.close()
    assert not harness.disk.exists(f"/data/{CLEAN_SHUTDOWN}")


def test_a_checkpoint_in_use_is_written_the_next_time(harness):
    dirs = harness.started()
    with_segments(harness, dirs)
    path = f"/data/{checkpoint.HIGH_WATERMARK}"
    held = harness.disk.open(path, create=True)
    dirs.checkpoint_high_watermarks()
    held.close()
    dirs.checkpoint_high_watermarks()
    assert checkpoint.read_offsets(harness.disk, path) == {("t", 0): 3}


def test_a_move_to_another_directory_can_end_later(harness):
    dirs = harness.started("/data", "/more")
    log = with_segments(harness, dirs)
    future = future_log.create(dirs, log, dirs.directories[1])
    future_log.catch_up(log, future, 1000)
    held = harness.disk.open(future.active_segment.path)
    with pytest.raises(FileInUse):
        future_log.take_place(dirs, log, future)
    harness.append(log)
    held.close()
    future_log.catch_up(log, future, 1000)
    assert future_log.take_place(dirs, log, future).log_end_offset == 4 and partitions(harness, "/more") == ["t-0"]


@pytest.mark.parametrize("number", [errno.EINVAL, errno.ENAMETOOLONG])
def test_a_name_that_the_file_system_refuses_fails_alone(harness, number):
    dirs = harness.started()
    harness.disk.fail("make_directory", number, path="*/aux.*", times=None)
    with pytest.raises(KafkaError, match="cannot have a directory of that name"):
        dirs.create("aux.events", 0, ID, LogConfig())
    assert dirs.create("t", 0, ID, LogConfig()).log_dir.failure is None


@pytest.mark.parametrize("name", ["t-0/00000000000000000000.log", checkpoint.HIGH_WATERMARK])
async def test_a_topic_is_created_again_when_the_file_is_closed_and_others_do_not_wait(harness, name, monkeypatch):
    monkeypatch.setattr("klamm.server.replication.replicas._RETRY_MS", 10.0)
    async with served_node("metrics", disk=harness.disk) as served:
        await served.create("t")
        await served.produce("t", b"old")
        held = harness.disk.open(f"{absolute(MEMORY_DIRECTORY)}/{name}", create=True)
        await served.ask(DeleteTopicsRequest(topic_names=["t"], timeout_ms=30_000), 4)
        again = asyncio.ensure_future(served.create("t"))
        async with asyncio.timeout(30):
            while harness.disk.refusals < 3:
                await asyncio.sleep(0.01)
        await served.create("other")
        assert not again.done()
        held.close()
        await again
        (row,) = (await served.produce("t", b"new")).responses[0].partition_responses
        assert (row.error_code, row.base_offset) == (errors.NONE, 0)


# -- the real disk --


@pytest.fixture
def refusals(monkeypatch):
    """The errors of the next calls of os.replace."""
    numbers = []

    def replace(source, target, usual=os.replace):
        if numbers:
            raise OSError(numbers.pop(), "refused", source)
        usual(source, target)

    monkeypatch.setattr(os, "replace", replace)
    monkeypatch.setattr(disk_module, "_PAUSES_S", (0, 0, 0))
    return numbers


@pytest.mark.parametrize("number", [errno.EACCES, errno.EPERM, errno.EBUSY, errno.ETXTBSY])
def test_the_real_disk_waits_a_moment(tmp_path, refusals, number):
    disk, path = RealDisk(), f"{tmp_path}/file"
    refusals += [number] * 3
    disk.write_atomic(path, b"a")
    for count, wait in ((4, True), (1, False)):
        refusals += [number] * count
        with pytest.raises(OSError) as caught:
            disk.rename(path, f"{path}2", wait=wait)
        assert is_busy(caught.value) and caught.value.filename == path and disk.read(path) == b"a"


def test_a_failed_disk_and_a_missing_permission_are_not_waited_for(tmp_path, refusals, monkeypatch):
    monkeypatch.setattr(os, "access", lambda path, mode: False)
    for number in (errno.EIO, errno.EACCES):
        refusals.append(number)
        with pytest.raises(OSError) as caught:
            RealDisk().write_atomic(f"{tmp_path}/file", b"a")
        assert caught.value.errno == number


def test_a_read_only_file_is_replaced_and_removed(tmp_path, monkeypatch):
    def refusing(usual):
        def call(*paths):
            if os.path.exists(paths[-1]) and not os.stat(paths[-1]).st_mode & stat.S_IWUSR:
                raise PermissionError(errno.EACCES, os.strerror(errno.EACCES), paths[0])
            usual(*paths)

        return call

    disk, path = RealDisk(), f"{tmp_path}/snapshot"
    with monkeypatch.context() as patched:
        patched.setattr(os, "unlink", refusing(os.unlink))
        patched.setattr(os, "replace", refusing(os.replace))
        for data in (b"a", b"b"):
            disk.write_atomic(path, data)
            os.chmod(path, 0o400)
        assert disk.read(path) == b"b"
        disk.remove(path)
    assert not disk.exists(path)
