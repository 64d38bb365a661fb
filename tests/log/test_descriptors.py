"""Running out of file descriptors is not a disk failure: logs keep working, and failed work is retried."""

from __future__ import annotations

import errno
import os
import struct
import sys
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest

from klamm.kproto import errors, records
from klamm.log.disk.disk import RealDisk
from klamm.log.disk.log_dir import TooManyOpenFiles
from klamm.log.log_config import LogConfig
from klamm.log.partition import validation
from klamm.log.segment.open_segments import OpenSegments
from klamm.system.descriptors import DESCRIPTORS, importing
from tests.disk.faulty_disk import FaultyDisk

resource = pytest.importorskip("resource", reason="not on Windows: its limit of descriptors cannot be lowered")

LIMIT, RESERVE = 256, 6


@pytest.fixture
def use_up(monkeypatch: pytest.MonkeyPatch) -> Iterator[Callable[[], list[int]]]:
    """A function that takes all file descriptors which are not reserved, as connections may."""
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    taken: list[int] = []

    def use_up() -> list[int]:
        while True:
            try:
                taken.append(os.dup(0))
            except OSError:
                return taken

    def free() -> None:
        while taken:
            os.close(taken.pop())

    resource.setrlimit(resource.RLIMIT_NOFILE, (max(map(int, os.listdir("/dev/fd"))) + LIMIT, hard))
    DESCRIPTORS.reserve(RESERVE)
    yield use_up
    free()
    resource.setrlimit(resource.RLIMIT_NOFILE, (soft, hard))
    DESCRIPTORS.reserve()


def test_files_have_descriptors_in_reserve(tmp_path: Path, use_up: Callable[[], list[int]]) -> None:
    disk = RealDisk()
    (tmp_path / "tree/of/directories").mkdir(parents=True)
    use_up()
    for number in range(10 * RESERVE):
        disk.write_atomic(f"{tmp_path}/f", b"%d" % number)
        file = disk.open(f"{tmp_path}/g", create=True)
        file.fsync()
        file.close()
        assert disk.read(f"{tmp_path}/f") == b"%d" % number
    disk.remove_tree(f"{tmp_path}/tree")
    assert disk.list_directory(str(tmp_path)) == ["f", "g"]
    with pytest.raises(OSError, match="Too many open files"):
        os.dup(0)


def test_an_import_keeps_its_descriptor_while_others_use_files(tmp_path: Path, use_up: Callable[[], list[int]]) -> None:
    disk = RealDisk()
    use_up()
    with importing():
        disk.write_atomic(f"{tmp_path}/f", b"")  # as a thread may do; it would refill the reserve
        held = disk.open(f"{tmp_path}/f")
        os.close(os.dup(0))
        held.close()
    with pytest.raises(OSError, match="Too many open files"):
        os.dup(0)


def test_a_directory_stays_online_without_descriptors(
    harness: Any, tmp_path: Path, use_up: Callable[[], list[int]]
) -> None:
    harness.disk = RealDisk()
    dirs = harness.started(str(tmp_path))
    log = dirs.create("t", 0, b"t" * 16, LogConfig())
    harness.append(log)
    DESCRIPTORS.reserve(0)
    taken = use_up()
    with pytest.raises(TooManyOpenFiles, match="Too many open files") as caught:
        dirs.create("t", 1, b"t" * 16, LogConfig())
    assert caught.value.code == errors.KAFKA_STORAGE_ERROR
    assert dirs.directories[0].failure is None and not dirs.has_offline
    harness.append(log)
    while taken:
        os.close(taken.pop())
    harness.append(dirs.create("t", 1, b"t" * 16, LogConfig()))
    log.flush()
    assert log.synced_offset == 2
    dirs.close()


def test_how_many_segments_are_held_follows_from_the_limit_at_the_first_one(use_up: Any, harness: Any) -> None:
    held = OpenSegments()
    resource.setrlimit(resource.RLIMIT_NOFILE, (160, resource.getrlimit(resource.RLIMIT_NOFILE)[1]))
    held.add(harness.open().active_segment)
    assert held.limit == 20


def _offsets(log: Any) -> list[int]:
    log.advance_high_watermark()
    found = []
    for segment in log.segments:
        if segment.size:
            data = log.read(segment.base_offset, 1 << 20, copied=True).data
            found += [batch.base_offset for batch in records.batches(data)]
    return found


def _fetched(harness: Any, first: int, end: int) -> bytes:
    """Batches from a leader. The sequence numbers of their producer are the offsets."""
    batches = []
    for offset in range(first, end):
        batch = harness.batch(producer_id=1, producer_epoch=0, base_sequence=offset)
        records.set_offset_and_epoch(batch, offset, 0)
        batches.append(bytes(batch))
    return b"".join(batches)


@pytest.mark.parametrize("is_follower", [False, True])
@pytest.mark.parametrize("first", [0, 3])
def test_an_append_without_a_descriptor_has_not_happened(harness: Any, is_follower: bool, first: int) -> None:
    """Otherwise it leaves a gap, and a producer that retries is told that its records are in the log."""
    harness.disk = disk = FaultyDisk()
    log = harness.open()
    for number in range(first):
        harness.append(log, harness.batch(producer_id=1, producer_epoch=0, base_sequence=number))
    log = harness.open()
    disk.fail("open" if first else "create", errno.EMFILE)
    with pytest.raises(TooManyOpenFiles):
        if is_follower:
            log.append_as_follower(_fetched(harness, first, first + 2))
        else:
            harness.append(log, harness.batch(producer_id=1, producer_epoch=0, base_sequence=first))
    for number in range(first, first + 2):
        batch = harness.batch(producer_id=1, producer_epoch=0, base_sequence=number)
        assert not harness.append(log, batch).is_duplicate
    assert _offsets(log) == list(range(first + 2))


def test_a_follower_keeps_what_it_wrote_before_a_roll_that_fails(harness: Any) -> None:
    harness.disk = disk = FaultyDisk()
    log = harness.open({"internal.segment.bytes": 300})
    harness.append(log)
    disk.fail("create", errno.EMFILE)
    appended = log.append_as_follower(_fetched(harness, 1, 8))
    assert 1 <= appended.last_offset < 7 and log.log_end_offset == appended.last_offset + 1
    log.append_as_follower(_fetched(harness, log.log_end_offset, 8))
    assert _offsets(log) == list(range(8))


@pytest.mark.parametrize("times", [1, 2])
@pytest.mark.parametrize("operation", ["open", "create"])
def test_a_marker_is_in_the_log_and_in_the_index_or_in_neither(harness: Any, operation: Any, times: int) -> None:
    harness.disk = disk = FaultyDisk()
    log = harness.open()
    harness.append(log, harness.batch(producer_id=1, producer_epoch=0, base_sequence=0, transactional=True))
    key, value = records.control_key(records.CONTROL_ABORT), struct.pack(">hi", 0, 0)
    row = records.Record(0, harness.clock.time_ms(), key, value)
    marker = records.build_batch([row], producer_id=1, producer_epoch=0, transactional=True, control=True)
    log.active_segment.txn_index._entries = None  # unread, as after a restart
    fault = disk.fail(operation, errno.EMFILE, times=times)
    while log.producers.has_open_transaction(1, 0):
        try:
            harness.append(log, memoryview(bytearray(marker)), origin=validation.COORDINATOR)
        except TooManyOpenFiles:
            assert log.last_stable_offset == 0 and _offsets(log) == [0]
    assert fault.met and _offsets(log) == [0, 1]
    assert [aborted[:3] for aborted in log.active_segment.txn_index.entries] == [(1, 0, 1)]


@pytest.mark.parametrize(("operation", "path"), [("open", "*"), ("create", "*checkpoint*")])
def test_a_truncation_without_a_descriptor_is_done_whole_or_not_at_all(harness: Any, operation: Any, path: str) -> None:
    harness.disk = disk = FaultyDisk()
    log = harness.started().create("t", 0, b"t" * 16, LogConfig())
    for _ in range(5):
        harness.append(log)
    log.flush()
    log.active_segment.txn_index._entries = None  # unread, as after a restart
    disk.fail(operation, errno.EMFILE, path=path)
    with pytest.raises(TooManyOpenFiles):
        log.truncate_to(2)
    end = log.log_end_offset
    assert end in (2, 5) and harness.append(log).base_offset == end and not log.truncation.cuts
    assert _offsets(log) == list(range(end + 1))


def test_any_import_works_without_a_free_descriptor(tmp_path: Path, use_up: Any, monkeypatch: Any) -> None:
    (tmp_path / "imported_late.py").write_text("VALUE = 7")
    monkeypatch.syspath_prepend(tmp_path)
    use_up()
    assert __import__("imported_late").VALUE == 7
    DESCRIPTORS.reserve(0)
    assert DESCRIPTORS not in sys.meta_path


def test_no_file_takes_the_descriptors_of_a_running_import(tmp_path: Path, use_up: Any, monkeypatch: Any) -> None:
    class UsesAFile:
        """Does what another thread may do after the reserve was freed, and before the module is read."""

        @staticmethod
        def find_spec(*_: object) -> None:
            DESCRIPTORS.use(lambda: os.close(os.dup(0)))

    (tmp_path / "imported_beside_a_thread.py").write_text("VALUE = 7")
    monkeypatch.syspath_prepend(tmp_path)
    sys.meta_path.insert(1, UsesAFile)
    try:
        use_up()
        assert __import__("imported_beside_a_thread").VALUE == 7
    finally:
        sys.meta_path.remove(UsesAFile)


def test_a_last_attempt_to_flush_is_reported_once(harness: Any, caplog: pytest.LogCaptureFixture) -> None:
    harness.disk = FaultyDisk()
    log = harness.open()
    harness.append(log)
    log.jobs.abandon()
    harness.disk.fail("open", errno.EMFILE)
    assert isinstance(log.flush().error, TooManyOpenFiles)
    assert caplog.text.count("cannot open a file in log directory") == 1


def test_dropping_the_reserve_does_not_disturb_an_import(use_up: Any) -> None:
    """A cluster can stop on its thread while the test's thread iterates over `sys.meta_path`."""
    finders = iter(sys.meta_path)
    expected = sys.meta_path[1:]
    assert next(finders) is DESCRIPTORS
    DESCRIPTORS.reserve(0)
    assert list(finders) == expected == sys.meta_path
