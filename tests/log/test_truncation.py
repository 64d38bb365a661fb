"""Truncation does not block: memory changes at once, the flusher truncates the files, and appends wait for it."""

from __future__ import annotations

import errno
import os
import threading
from contextlib import suppress
from pathlib import Path
from typing import Any

import pytest

from klamm.kproto import records
from klamm.log.disk import checkpoint
from klamm.log.disk.disk import RealDisk
from klamm.log.disk.log_dir import TooManyOpenFiles
from klamm.log.log_config import LogConfig
from klamm.log.partition import validation
from klamm.runtime.io_thread import LanesIo
from tests.deferred_io import DeferredIo, HalfwayIo
from tests.disk.disk_faults import PowerCut
from tests.disk.faulty_disk import FaultyDisk
from tests.log.conftest import LogHarness
from tests.log.follower_logs import fetched, offsets

ID = bytes(range(16))


@pytest.mark.parametrize("cut_to", [0, 2, 3, 5, 7])
def test_memory_at_once_and_appends_behind_the_files(harness: Any, cut_to: int) -> None:
    log = harness.open({"internal.segment.bytes": 300})
    for number in range(8):
        harness.append(log, harness.batch(producer_id=1, producer_epoch=0, base_sequence=number), epoch=number)
    log.flush()
    log.log_dir.flusher = flusher = DeferredIo()
    before = {name: harness.disk.read(f"/data/t-0/{name}") for name in harness.disk.list_directory("/data/t-0")}
    assert log.truncate_to(cut_to, wait=False)
    assert (log.log_end_offset, log.high_watermark) == (cut_to, cut_to)
    assert log.epochs.entries() == [(number, number) for number in range(cut_to)]
    assert offsets(log) == list(range(cut_to))
    assert before == {name: harness.disk.read(f"/data/t-0/{name}") for name in before}, "no file has changed"
    appended = log.append_as_follower(fetched(harness, cut_to, 20))
    assert (appended.base_offset, log.log_end_offset) == (cut_to, cut_to) and not appended.written.is_resolved
    assert log.has_pending_writes and log.last_write is appended.written
    flusher.run_all()
    assert appended.written.is_resolved and appended.written.error is None
    log.advance_high_watermark()
    assert offsets(log) == list(range(cut_to + 1)) and log.epochs.latest_epoch == 20
    for again in (harness.open(recovery_point=0), log):
        again.advance_high_watermark()
        assert offsets(again) == list(range(cut_to + 1))
        sequence = [entry.last_sequence for entry in again.producers.producers.values()]
        assert sequence == ([cut_to - 1] if cut_to else [])


def test_a_new_leader_does_not_wait_for_a_turn(harness: Any) -> None:
    log = harness.open()
    for _ in range(5):
        harness.append(log)
    log.log_dir.flusher = DeferredIo()
    log.truncate_to(4, wait=False)
    log.truncate_to(3, wait=False)
    written = log.append_as_follower(fetched(harness, 3, 1)).written
    assert harness.append(log, epoch=2).base_offset == 4 and written.is_resolved
    assert offsets(log) == [0, 1, 2, 3, 4] and not log.truncation.cuts


@pytest.mark.parametrize("is_prepared", [False, True])
def test_every_way_to_append_as_leader_comes_after_the_cut(harness: Any, is_prepared: bool) -> None:
    """Records that are written before the files are cut would be removed after they were acknowledged."""
    log = harness.open()
    for _ in range(5):
        harness.append(log)
    log.log_dir.flusher = flusher = DeferredIo()
    log.truncate_to(3, wait=False)
    now_ms = harness.clock.time_ms()
    if is_prepared:
        batch = validation.prepare(harness.batch(), validation.CLIENT, log.config, now_ms)
        appended = log.append_prepared(batch, 2, now_ms)
    else:
        appended = log.append_as_leader(harness.batch(), 2, now_ms=now_ms)
    assert appended.base_offset == 3
    flusher.run_all()
    log.advance_high_watermark()
    assert offsets(log) == [0, 1, 2, 3]


def test_a_new_leader_does_not_take_what_the_last_one_still_sends(harness: Any) -> None:
    """After the start of the new epoch they would move the start of the old one, by which followers truncate."""
    log = harness.open()
    for epoch in (1, 1, 2, 3, 3):
        harness.append(log, epoch=epoch)
    log.log_dir.flusher = flusher = DeferredIo()
    log.truncate_to(4, wait=False)
    written = log.append_as_follower(fetched(harness, 4, 3)).written
    log.begin_epoch(5)
    assert written.is_resolved and written.error is not None and not log.has_pending_writes
    flusher.run_all()
    harness.append(log, epoch=5)
    assert log.epochs.entries() == [(1, 0), (2, 2), (3, 3), (5, 4)] and offsets(log) == [0, 1, 2, 3, 4]


def test_a_log_that_is_closed_ends_what_waits_for_it(harness: Any) -> None:
    """Otherwise its fetcher never sends another request."""
    log = harness.open()
    for _ in range(5):
        harness.append(log)
    log.log_dir.flusher = flusher = DeferredIo()
    log.truncate_to(2, wait=False)
    written = log.append_as_follower(fetched(harness, 2, 1)).written
    harness.disk.rename(log.directory, "/data/t-0.gone-delete")
    log.close_files()
    assert written.is_resolved and written.error is not None
    flusher.run_all()
    assert log.log_dir.failure is None


def test_producers_that_are_not_known_any_more_are_read_beside_the_loop(harness: Any) -> None:
    log = harness.open({"internal.segment.bytes": 2000})
    for number in range(200):
        harness.append(log, harness.batch(producer_id=number % 7, producer_epoch=0, base_sequence=number // 7))
    expected = {n: (100 - n + 6) // 7 - 1 for n in range(7)}
    log.log_dir.flusher = flusher = DeferredIo()
    log.truncate_to(100, wait=False)
    flusher.run_all()
    assert {entry.producer_id: entry.last_sequence for entry in log.producers.producers.values()} == expected


def test_one_checkpoint_for_many_logs(harness: Any, monkeypatch: pytest.MonkeyPatch) -> None:
    dirs = harness.started()
    logs = [dirs.create("t", number, ID, LogConfig()) for number in range(50)]
    for log in logs:
        for _ in range(3):
            harness.append(log)
        log.flush()
    flusher = DeferredIo()
    for directory in dirs.directories:
        directory.flusher = flusher
    written: list[str] = []
    usual = checkpoint.write_offsets
    monkeypatch.setattr(checkpoint, "write_offsets", lambda *args: written.append(args[1]) or usual(*args))
    for log in logs:
        log.truncate_to(1, wait=False)
    assert not written
    flusher.run_all()
    assert 1 <= len(written) <= 2, "one for the first log, and one for all others"
    stored = checkpoint.read_offsets(harness.disk, "/data/recovery-point-offset-checkpoint")
    assert set(stored.values()) == {1} and all(offsets(log) == [0] for log in logs)


def test_nobody_waits_for_the_jobs_of_other_partitions(harness: Any) -> None:
    log = harness.open()
    for _ in range(3):
        harness.append(log)
    log.log_dir.flusher = io = LanesIo("test-io", lambda _: None, 2)
    release = threading.Event()
    io.submit(lambda: release.wait(60), lambda _: None, "another partition")
    log.flush()
    assert log.truncate_to(1)
    assert not release.is_set() and offsets(log) == [0]
    release.set()
    io.close()


@pytest.mark.parametrize(("read_to", "is_in_place"), [(5, True), (20, False), (None, True)])
@pytest.mark.posix("files are not mapped")
def test_a_file_is_cut_in_place_unless_a_reader_has_what_goes(
    harness: Any, tmp_path: Path, read_to: int | None, is_in_place: bool
) -> None:
    """Consumers only have records below the high watermark, which are not truncated."""
    harness.disk = RealDisk()
    log = harness.open(log_dir=harness.log_dir(str(tmp_path)))
    for _ in range(20):
        harness.append(log, harness.batch(size=30_000))
    path = log.active_segment.path
    before = os.stat(path).st_ino
    if read_to is None:
        log.read(0, 1 << 20)  # no replica has it any more
    held = None if read_to is None else log.read(0, 1 << 20, max_offset=read_to).data
    log.truncate_to(6)
    assert (os.stat(path).st_ino == before) == is_in_place
    assert os.stat(path).st_size == log.active_segment.size
    for _ in range(20):
        harness.append(log, harness.batch(size=20_000))
    if held is not None:
        assert [batch.base_offset for batch in records.batches(bytes(held))] == list(range(read_to or 0))
    assert offsets(log)[:8] == list(range(8))
    log.close()


@pytest.mark.parametrize("operation", ["open", "fsync", "fsync_directory"])
def test_what_fails_on_a_sound_disk_is_done_again(harness: Any, operation: Any) -> None:
    """For a moment the process has no free file descriptor: no pending write may be lost."""
    harness.disk = disk = FaultyDisk()
    log = harness.open({"internal.segment.bytes": 300})
    for number in range(7):
        harness.append(log, epoch=number)
    log.log_dir.flusher = flusher = DeferredIo()
    written = log.flush()
    disk.fail(operation, errno.EMFILE, times=1)
    flusher.run_all()
    assert written.is_resolved and written.error is None and log.synced_offset == 7
    log.truncate_to(4, wait=False)
    appended = log.append_as_follower(fetched(harness, 4, 9))
    disk.fail(operation, errno.EMFILE, times=1)
    flusher.run_all()
    log.advance_high_watermark()
    assert appended.written.error is None and offsets(log) == [0, 1, 2, 3, 4]
    assert disk.read("/data/t-0/leader-epoch-checkpoint") == b"0\n4\n0 0\n1 1\n2 2\n3 3\n"


def test_a_reader_does_not_see_what_was_cut_behind_its_back(harness: Any, tmp_path: Path) -> None:
    """The file is mapped again while a shorter copy is about to replace it. The old file must not be read later."""
    harness.disk = RealDisk()
    log = harness.open(log_dir=harness.log_dir(str(tmp_path)))
    for _ in range(20):
        harness.append(log, harness.batch(size=30_000))
    held = log.read(0, 1 << 20, max_offset=20).data
    log.log_dir.flusher = flusher = DeferredIo()
    log.truncate_to(6, wait=False)
    assert len(log.read(0, 1 << 20).data) < len(held)
    flusher.run_all()
    for _ in range(10):
        harness.append(log, harness.batch(size=30_000), epoch=7)
    found = records.batches(bytes(log.read(0, 1 << 20).data))
    assert [batch.partition_leader_epoch for batch in found] == [0] * 6 + [7] * 10


def test_retention_does_not_take_what_waits_for_a_cut(harness: Any) -> None:
    log = harness.open({"retention.ms": 1000, "internal.segment.bytes": 300})
    for _ in range(8):
        harness.append(log)
    log.log_dir.flusher = flusher = DeferredIo()
    log.truncate_to(7, wait=False)
    harness.clock.advance(5000)
    log.append_as_follower(fetched(harness, 7, 1))
    assert log.delete_old_segments(harness.clock.time_ms()) == 0
    flusher.run_all()
    log.advance_high_watermark()
    assert offsets(log) == list(range(8))
    assert log.delete_old_segments(harness.clock.time_ms()) > 0 and offsets(log)[-1] == 7


def test_retention_leaves_what_a_cut_reads(harness: Any) -> None:
    log = harness.open({"internal.segment.bytes": 2000})
    for number in range(200):
        harness.append(log, harness.batch(producer_id=number % 7, producer_epoch=0, base_sequence=number // 7))
    for name in harness.disk.list_directory(log.directory):
        if name.endswith(".snapshot"):
            harness.disk.remove(f"{log.directory}/{name}")
    log.log_dir.flusher = flusher = DeferredIo()
    log.truncate_to(100, wait=False)
    log.increment_log_start_offset(60)
    log.delete_old_segments(harness.clock.time_ms())
    flusher.run_all()
    assert log.log_dir.failure is None and len(log.producers.producers) == 7


def test_an_epoch_that_begins_before_the_files_are_cut_is_written(harness: Any) -> None:
    dirs = harness.started()
    log = dirs.create("t", 0, ID, LogConfig())
    for number in range(8):
        harness.append(log, epoch=number)
    log.flush()
    log.log_dir.flusher = flusher = DeferredIo()
    log.truncate_to(2, wait=False)
    log.epochs.assign(12, 2)
    log.flush()
    flusher.run_all()
    log.close()
    assert harness.disk.read("/data/t-0/leader-epoch-checkpoint") == b"0\n3\n0 0\n1 1\n12 2\n"


def test_a_flush_that_is_done_again_leaves_no_older_epochs(harness: Any) -> None:
    harness.disk = disk = FaultyDisk()
    log = harness.open()
    for number in range(4):
        harness.append(log, epoch=number)
    log.log_dir.flusher = flusher = DeferredIo()
    log.flush()
    log.truncate_to(2, wait=False)
    log.append_as_follower(fetched(harness, 2, 1))
    disk.fail("open", errno.EMFILE)
    flusher.run_all()
    log.close()
    assert disk.read("/data/t-0/leader-epoch-checkpoint") == b"0\n2\n0 0\n1 1\n"


def test_a_flush_that_is_done_again_vouches_for_no_new_records(harness: Any) -> None:
    """Records that are written while it runs may not be on the disk."""
    harness.disk = disk = FaultyDisk()
    log = harness.open()
    for _ in range(5):
        harness.append(log)
    log.log_dir.flusher = flusher = HalfwayIo()
    log.flush()
    log.truncate_to(3, wait=False)
    disk.fail("open", errno.EMFILE)
    flusher.run_one()
    while log.truncation.cuts:
        flusher.run_one()
    flusher.run_one(between=lambda: harness.append(log))
    assert (log.log_end_offset, log.synced_offset) == (4, 3)


def test_a_snapshot_that_is_written_again_does_not_outlive_a_truncation(harness: Any) -> None:
    harness.disk = disk = FaultyDisk()
    log = harness.open()
    for number in range(4):
        harness.append(log, harness.batch(producer_id=1, producer_epoch=0, base_sequence=number))
    log.log_dir.flusher = flusher = DeferredIo()
    log.take_snapshot(4)
    log.truncate_to(2, wait=False)
    disk.fail("create", errno.EMFILE, path="*.snapshot*")
    flusher.run_all()
    assert not [name for name in disk.list_directory("/data/t-0") if name.endswith(".snapshot")]


@pytest.mark.parametrize("times", [1, None])
def test_a_new_leader_does_not_wait_for_descriptors(harness: Any, times: int | None) -> None:
    """Its event loop may be the one that has to close connections."""
    harness.disk = disk = FaultyDisk()
    log = harness.open()
    for _ in range(5):
        harness.append(log)
    log.log_dir.flusher = io = LanesIo("test-io", lambda _: None, 1)
    has_failure = threading.Event()
    io.submit(has_failure.wait, lambda _: None)  # otherwise the thread could finish the cut first
    log.truncate_to(3, wait=False)
    disk.fail("open", errno.EMFILE, times=times)
    has_failure.set()
    if times is None:
        with pytest.raises(TooManyOpenFiles):
            harness.append(log)
        disk.heal()
    while log.truncation.cuts:
        io.drain()
    assert harness.append(log).base_offset == 3 and offsets(log) == [0, 1, 2, 3]
    io.close()


def test_a_new_leader_does_not_wait_for_the_descriptors_of_checkpoints(harness: Any) -> None:
    """All truncated logs of a directory share them, and each of the others retries."""
    harness.disk = disk = FaultyDisk()
    dirs = harness.started()
    log, other = (dirs.create("t", number, ID, LogConfig()) for number in range(2))
    io = LanesIo("test-io", lambda _: None, 1)
    for one in (log, other):
        for _ in range(5):
            harness.append(one)
        one.flush()
    log.log_dir.flusher = io
    disk.fail("create", errno.EMFILE, path="*checkpoint*", times=None)
    for one in (other, log):
        one.truncate_to(3, wait=False)
    with pytest.raises(TooManyOpenFiles):
        harness.append(log)
    disk.heal()
    while log.truncation.cuts or other.truncation.cuts:
        io.drain()
    assert harness.append(log).base_offset == 3 and offsets(log) == [0, 1, 2, 3]
    io.close()


@pytest.mark.parametrize("cut_to", [0, 3])
def test_a_kill_during_a_truncation_leaves_a_start_of_the_log(cut_to: int) -> None:
    ends = set()
    for operations in range(80):
        harness = LogHarness()
        harness.disk = FaultyDisk()
        log = harness.open({"internal.segment.bytes": 300})
        for _ in range(12):
            harness.append(log, harness.batch(1))
        harness.disk.cut_power_after(operations)
        with suppress(PowerCut):
            log.truncate_to(cut_to)
        harness.disk.cut_power_after(10**6)
        harness.disk.process_kill()
        reopened = harness.open()
        reopened.advance_high_watermark()
        assert offsets(reopened) == list(range(reopened.log_end_offset))
        ends.add(reopened.log_end_offset)
    assert {cut_to, 12} < ends
