"""A move between log directories keeps every record, wherever a crash or a disk error interrupts it."""

from __future__ import annotations

import errno
from contextlib import suppress
from itertools import count
from typing import Any

import pytest

from klamm.kproto.errors import KafkaError
from klamm.log.dirs import future_log
from klamm.log.disk.log_dir import TryLater
from klamm.log.log_config import LogConfig
from klamm.log.partition.partition_log import PartitionLog
from tests.disk.disk_faults import PowerCut
from tests.disk.faulty_disk import FaultyDisk

ID = b"\x11" * 16
KEY = "t", 0
PATHS = "/a", "/b", "/c"


def content(log: PartitionLog) -> list[bytes]:
    offsets = range(log.log_start_offset, log.log_end_offset)
    return [bytes(log.read(offset, 1, max_offset=log.log_end_offset, copied=True).data) for offset in offsets]


class Moving:
    """A log of three segments in /a, and its complete copy in /b, which the metadata names."""

    def __init__(self, harness: Any, seed: int = 0) -> None:
        self.harness = harness
        self.disk = harness.disk = FaultyDisk(seed)
        self.dirs = harness.started(*PATHS)
        self.ids = dict(self.dirs.directory_ids)
        self.log = self.dirs.create(*KEY, ID, LogConfig({"segment.bytes": 200}), self.ids["/a"])
        self.append(6)
        self.future = future_log.create(self.dirs, self.log, self.dirs.directories[1])
        future_log.catch_up(self.log, self.future, 100)

    def append(self, records: int, epoch: int = 0) -> None:
        for _ in range(records):
            self.harness.append(self.log, epoch=epoch)

    def finish(self) -> PartitionLog:
        if (future := self.dirs.futures.get(KEY)) is not None:
            future_log.catch_up(self.log, future, 100)
            self.log = future_log.take_place(self.dirs, self.log, future)
        return self.log

    def restart(self, *, offline: str = "", assigned: str = "/b", config: Any = None) -> None:
        self.disk.process_kill()
        self.disk.heal()
        self.disk.fail("list", path=offline, times=None)
        self.dirs = self.harness.started(*PATHS, config=config, assigned_directory=lambda *_: self.ids[assigned])
        self.log = self.dirs.get(*KEY)

    def copy_to(self, path: str) -> None:
        self.disk.make_directory(path)
        for name in self.disk.list_directory("/a/t-0"):
            self.disk.write_atomic(f"{path}/{name}", self.disk.read(f"/a/t-0/{name}"))

    def assert_offline(self) -> None:
        with pytest.raises(KafkaError, match="which is offline"):
            self.dirs.create(*KEY, ID, LogConfig(), self.ids["/b"])


@pytest.mark.parametrize("seed", range(3))
def test_a_power_cut_at_every_step(harness: Any, seed: int) -> None:
    for step in count():
        moving = Moving(harness, 1000 * seed + step)
        moving.append(3)
        moving.log.flush()
        moving.log.delete_records(3)
        moving.dirs.checkpoint_log_start_offsets()
        written = content(moving.log)
        moving.disk.cut_power_after(step)
        with suppress(PowerCut):
            moving.finish()
        is_finished = moving.log.directory == "/b/t-0"
        moving.disk.power_cut()
        moving.restart()
        assert content(moving.log) == written, step
        assert content(moving.finish()) == written and moving.log.directory == "/b/t-0", step
        if is_finished:
            break
    assert step > 20


@pytest.mark.parametrize("operation", ["open", "write", "fsync", "fsync_directory", "rename"])
@pytest.mark.parametrize("failing", ["/a", "/b"])
def test_a_disk_error_at_every_step_and_then_an_offline_directory(harness: Any, operation: Any, failing: str) -> None:
    for step in count():
        moving = Moving(harness)
        moving.append(3)
        fault = moving.disk.fail(operation, path=f"{failing}*", skip=step, times=None)
        with suppress(KafkaError):
            moving.finish()
        if not fault.met:
            break
        if not moving.log.is_offline:
            moving.append(1)
        end_offset = moving.log.log_end_offset
        for offline in ("/a", "/b"):
            moving.restart(offline=offline)
            if moving.log is None:
                moving.assert_offline()
            else:
                assert moving.log.log_end_offset == end_offset, step
            moving.dirs.close()
        moving.restart()
        assert len(set(content(moving.finish()))) == end_offset, step
    assert step > 0


def test_a_switch_without_file_descriptors_is_repeated(harness: Any) -> None:
    moving = Moving(harness)
    moving.disk.fail("list", errno.EMFILE, path="/b/t-0")
    with pytest.raises(TryLater):
        moving.finish()
    moving.append(3)
    assert content(moving.log) == content(moving.finish())


def test_a_copy_that_is_behind_is_refused(harness: Any) -> None:
    moving = Moving(harness)
    moving.append(1)
    with pytest.raises(KafkaError, match="lacks records"):
        future_log.take_place(moving.dirs, moving.log, moving.future)


@pytest.mark.parametrize("damage", ["source's end", "source's id", "copy's middle", "copy's id"])
def test_one_log_makes_up_for_what_the_other_has_lost(harness: Any, damage: str) -> None:
    moving = Moving(harness)
    written = content(moving.log)
    files = {
        "source's end": moving.log.active_segment.path,
        "source's id": "/a/t-0/partition.metadata",
        "copy's middle": moving.future.segments[1].path,
        "copy's id": f"{moving.future.directory}/partition.metadata",
    }
    moving.disk.remove(files[damage])
    moving.restart()
    assert content(moving.finish()) == written and moving.log.directory == "/b/t-0"


@pytest.mark.parametrize("is_clean", [True, False])
def test_truncated_records_do_not_come_back_from_the_copy(harness: Any, is_clean: bool) -> None:
    moving = Moving(harness)
    moving.log.truncate_to(3)
    if not is_clean:
        moving.append(1, epoch=1)
    written = content(moving.log)
    if is_clean:
        moving.dirs.close()
    moving.restart()
    assert content(moving.finish()) == written


def test_an_empty_copy_follows_a_lower_log_start(harness: Any) -> None:
    moving = Moving(harness)
    moving.log.truncate_fully(8)
    future_log.copy_some(moving.log, moving.future, 100)
    moving.log.truncate_fully(2)
    moving.append(9, epoch=1)
    assert content(moving.log) == content(moving.finish())


def test_an_incomplete_copy_of_a_compacted_log_starts_over(harness: Any) -> None:
    moving = Moving(harness)
    moving.append(1)
    moving.restart(config={"cleanup.policy": ["compact"]})
    assert moving.dirs.futures[KEY].log_end_offset == 0


@pytest.mark.parametrize("stale", ["/c/t-0", "/b/t-0", f"/c/t-0.{'0' * 32}-future", f"/a/t-0.{'0' * 32}-future"])
def test_a_stale_third_copy_gives_way(harness: Any, stale: str) -> None:
    moving = Moving(harness)
    moving.copy_to(stale)
    moving.append(2)
    written = content(moving.log)
    moving.restart()
    assert content(moving.finish()) == written and moving.log.directory == "/b/t-0"
    assert stale == "/b/t-0" or not moving.disk.exists(stale)


def test_a_longer_copy_without_a_topic_id_gives_way(harness: Any) -> None:
    moving = Moving(harness)
    moving.dirs.delete_copies(*KEY)
    moving.copy_to("/c/t-0")
    moving.disk.remove("/c/t-0/partition.metadata")
    moving.log.truncate_to(3)
    moving.restart(assigned="/a")
    assert moving.log.directory == "/a/t-0"


@pytest.mark.parametrize("is_new_move", [True, False])
def test_a_log_that_starts_inside_a_batch_moves(harness: Any, is_new_move: bool) -> None:
    moving = Moving(harness)
    harness.append(moving.log, harness.batch(3))
    moving.log.delete_records(7)
    written = content(moving.log)
    if is_new_move:
        moving.dirs.delete_copies(*KEY)
        future_log.create(moving.dirs, moving.log, moving.dirs.directories[1])
    assert content(moving.finish()) == written
    moving.restart()
    assert content(moving.log) == written and moving.log.log_start_offset == 7


def test_no_empty_log_is_created_where_a_move_was_cancelled(harness: Any) -> None:
    moving = Moving(harness)
    moving.dirs.delete_copies(*KEY)
    moving.restart(offline="/a")
    moving.assert_offline()


@pytest.mark.parametrize(("offline", "online"), [("/a", "/b"), ("/b", "/a")])
def test_a_replica_in_doubt_can_be_deleted_and_created_again(harness: Any, offline: str, online: str) -> None:
    moving = Moving(harness)
    moving.restart(offline=offline)
    moving.dirs.delete_copies(*KEY)
    assert moving.dirs.create(*KEY, b"\x22" * 16, LogConfig(), moving.ids[online]).log_end_offset == 0
