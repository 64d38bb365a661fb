"""Large reads of a real file are views of its mapping, which stay valid after appends, rolls and truncations."""

from __future__ import annotations

import errno
import mmap
import os
from pathlib import Path
from typing import Any

import pytest

from klamm.kproto import errors, records
from klamm.kproto.errors import KafkaError
from klamm.log.dirs import future_log
from klamm.log.disk.disk import RealDisk, RealFile
from klamm.log.log_config import LogConfig
from klamm.log.partition.partition_log import PartitionLog
from klamm.metadata.log_replay import log_batches


@pytest.fixture
def log(harness: Any, tmp_path: Path) -> PartitionLog:
    harness.disk = RealDisk()
    log: PartitionLog = harness.open({"segment.bytes": 1 << 20}, log_dir=harness.log_dir(str(tmp_path)))
    for _ in range(20):
        append(harness, log)
    return log


def append(harness: Any, log: PartitionLog) -> None:
    harness.append(log, harness.batch(1, size=30_000))


def offsets(data: Any) -> list[int]:
    found = list(records.batches(data))
    for batch in found:
        records.validate_batch(batch.view)
    return [batch.base_offset for batch in found]


def read(log: PartitionLog, offset: int) -> memoryview:
    data = log.read(offset, 1 << 20).data
    assert isinstance(data, memoryview), "a copy"
    return data


@pytest.mark.posix("files are not mapped")
def test_the_active_segment_is_mapped_as_far_as_it_is_written(harness: Any, log: PartitionLog) -> None:
    first = read(log, 0)
    append(harness, log)
    assert offsets(first) == list(range(20))
    assert offsets(read(log, 0)) == list(range(21))
    assert isinstance(log.read(18, 91_000).data, memoryview), "within the mapping"
    append(harness, log)
    assert offsets(log.read(21, 40_000).data) == [21], "after the mapping, and small"


def test_what_is_small_is_a_copy(log: PartitionLog) -> None:
    """It may be joined with other small responses, and only the kernel may touch mapped pages."""
    assert isinstance(log.read(0, 40_000).data, bytes)


def test_a_copy_for_readers_in_the_process(log: PartitionLog) -> None:
    data = log.read(0, 1 << 20, copied=True).data
    assert isinstance(data, bytes) and offsets(data) == list(range(20))


@pytest.mark.posix("files are not mapped")
def test_nothing_of_a_mapping_is_looked_at(harness: Any, log: PartitionLog, monkeypatch: pytest.MonkeyPatch) -> None:
    """A page that the disk cannot read would end the process. The test uses a mapping without read access."""
    while len(log.segments) < 3:
        append(harness, log)
    unreadable: list[mmap.mmap] = []

    def view(file: RealFile) -> memoryview:
        unreadable.append(mmap.mmap(-1, file.size(), prot=0))
        return memoryview(unreadable[-1])

    monkeypatch.setattr(RealFile, "view", view)
    for offset in range(log.log_end_offset):
        for max_bytes in (1, 40_000, 100_000, 300_000, 1 << 20):
            log.read(offset, max_bytes)
    assert len(unreadable) == 2


@pytest.mark.posix("files are not mapped")
def test_a_segment_that_was_mapped_while_active_is_read_whole_when_sealed(harness: Any, log: PartitionLog) -> None:
    read(log, 0)
    while len(log.segments) == 1:
        append(harness, log)
    rolled_at = log.segments.last.base_offset
    assert rolled_at > 20
    assert offsets(read(log, 15)) == list(range(15, rolled_at))


@pytest.mark.posix("files are not mapped")
def test_what_was_read_stays_when_the_log_is_cut_below_it(harness: Any, log: PartitionLog) -> None:
    held = read(log, 0)
    log.truncate_to(5)
    # The pages after the new end are still there: a shortened file would end the process here.
    assert offsets(held) == list(range(20))
    append(harness, log)
    assert offsets(read(log, 0)) == list(range(6))
    assert Path(log.active_segment.path).stat().st_size == log.active_segment.size


# -- reads in this process --


@pytest.fixture
def no_views(monkeypatch: pytest.MonkeyPatch) -> None:
    """Touching a page that the disk cannot read would end the process, so these reads must not use a mapping."""

    def view(file: RealFile) -> memoryview:
        raise AssertionError(f"{file.path} is mapped for a read in this process")

    monkeypatch.setattr(RealFile, "view", view)


@pytest.fixture
def unreadable(monkeypatch: pytest.MonkeyPatch) -> set[str]:
    """Paths below which reads of log files fail."""
    paths: set[str] = set()
    pread = RealFile.pread

    def fail(file: RealFile, size: int, position: int) -> bytes:
        if file.path.endswith(".log") and any(file.path.startswith(path) for path in paths):
            raise OSError(errno.EIO, os.strerror(errno.EIO), file.path)
        return pread(file, size, position)

    monkeypatch.setattr(RealFile, "pread", fail)
    return paths


def test_a_move_between_directories_reads_copies(
    harness: Any, tmp_path: Path, no_views: None, unreadable: set[str], caplog: pytest.LogCaptureFixture
) -> None:
    harness.disk = RealDisk()
    dirs = harness.started(*(str(tmp_path / name) for name in "ab"))
    current = dirs.create("t", 0, b"t" * 16, LogConfig())
    for _ in range(10):
        append(harness, current)
    future = future_log.create(dirs, current, next(d for d in dirs.directories if d is not current.log_dir))
    assert future_log.copy_some(current, future, 200_000) > 100_000
    unreadable.add(current.directory)
    with pytest.raises(KafkaError) as caught:
        future_log.copy_some(current, future, 200_000)
    assert caught.value.code == errors.KAFKA_STORAGE_ERROR
    assert current.is_offline and not future.is_offline and "Input/output error" in caplog.text
    dirs.release()


def test_the_metadata_log_is_replayed_from_copies(log: PartitionLog, no_views: None, unreadable: set[str]) -> None:
    assert [batch.base_offset for batch in log_batches(log, 0)] == list(range(20))
    unreadable.add(log.directory)
    with pytest.raises(KafkaError, match="is offline"):
        next(iter(log_batches(log, 0)))


def test_a_file_system_without_mappings(log: PartitionLog, monkeypatch: pytest.MonkeyPatch) -> None:
    def refuse(*_: object, **__: object) -> None:
        raise OSError(errno.EINVAL, os.strerror(errno.EINVAL))

    monkeypatch.setattr(mmap, "mmap", refuse)
    assert offsets(log.read(0, 1 << 20).data) == list(range(20))
