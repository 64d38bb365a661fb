"""A log with many segments has few open files, with and without reads."""

from __future__ import annotations

import os
import sys
import threading
from pathlib import Path
from typing import Any

import pytest

from klamm.kproto import records
from klamm.log.disk.disk import RealDisk
from klamm.log.partition.partition_log import LARGE_WRITE_BYTES
from klamm.log.segment import segment_file
from klamm.log.segment.open_segments import OpenSegments
from klamm.log.segment.segment import LogSegment
from tests.deferred_io import DeferredIo

SEGMENTS = 120
OPEN_MAX = 10


def descriptors() -> int:
    return len(os.listdir("/proc/self/fd"))


def descriptors_of(segment: LogSegment) -> int:
    """One for the open file, and one for each mapping."""
    count = 0
    for name in os.listdir("/proc/self/fd"):
        try:
            count += os.readlink(f"/proc/self/fd/{name}") == segment.path
        except FileNotFoundError:
            pass  # the one that `listdir` used
    return count


pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="reads /proc")


@pytest.fixture
def few(monkeypatch: pytest.MonkeyPatch) -> OpenSegments:
    opened = OpenSegments(OPEN_MAX)
    monkeypatch.setattr(segment_file, "OPENED", opened)
    return opened


@pytest.fixture
def log(harness: Any, tmp_path: Path) -> Any:
    harness.disk = RealDisk()
    log = harness.open({"segment.bytes": 80_000}, log_dir=harness.log_dir(str(tmp_path)))
    for _ in range(SEGMENTS):
        harness.append(log, harness.batch(2, size=35_000))
    assert len(log.segments) == SEGMENTS
    yield log
    log.close_files()


def test_sealed_segments_hold_no_descriptor(harness: Any, log: Any) -> None:
    before = descriptors()
    for _ in range(20):
        harness.append(log, harness.batch(2, size=35_000))
    assert descriptors() == before


def test_segments_that_are_read_hold_a_few(log: Any, few: OpenSegments) -> None:
    before = descriptors()
    kept = []
    for turn in range(2):
        for offset in range(0, 2 * SEGMENTS, 2):
            data = log.read(offset, 1 << 20).data
            if turn == 0 and offset < 10:
                kept.append(data)
            batch = next(records.batches(data))
            records.validate_batch(batch.view)
            assert batch.base_offset == offset
    assert len(few) == OPEN_MAX
    assert descriptors() <= before + 2 * OPEN_MAX + len(kept), "views in use, and mappings"
    assert [next(records.batches(data)).base_offset for data in kept] == [0, 2, 4, 6, 8], "views outlive their mapping"
    del kept, data, batch
    assert descriptors() <= before + 2 * OPEN_MAX


def test_views_of_deleted_segments_are_read_to_their_end(log: Any, few: OpenSegments) -> None:
    before = descriptors()
    held = [log.read(offset, 1 << 20).data for offset in (0, 2, 4)]
    log.delete_records(-1)
    while log.delete_old_segments(0):
        pass
    assert len(log.segments) == 1
    for offset, data in zip((0, 2, 4), held, strict=True):
        batch = next(records.batches(data))
        records.validate_batch(batch.view)
        assert batch.base_offset == offset
    del held, data, batch
    assert descriptors() <= before + 1, "the mappings of deleted segments are released with the last view"


def test_a_file_with_views_in_use_is_never_truncated(harness: Any, log: Any, few: OpenSegments) -> None:
    held = log.read(0, 1 << 20).data
    for offset in range(2, 40, 2):
        log.read(offset, 1 << 20)
    assert descriptors_of(log.segments[0]) == 1, "only the view in use keeps the mapping"
    whole = bytes(held)
    log.truncate_to(1)
    assert bytes(held) == whole and log.log_end_offset == 0


def test_a_sealed_segment_is_closed_after_its_last_pending_write(harness: Any, tmp_path: Path) -> None:
    harness.disk, harness.writer = RealDisk(), DeferredIo()
    log = harness.open({"segment.bytes": 3 * LARGE_WRITE_BYTES}, log_dir=harness.log_dir(str(tmp_path)))
    large = [harness.batch(1, size=LARGE_WRITE_BYTES) for _ in range(4)]
    for batch in large:
        log.append_as_leader(batch, 0, now_ms=harness.clock.time_ms())
    first, second = log.segments
    assert first.is_sealed and descriptors_of(first)
    harness.writer.run_one()
    assert descriptors_of(first), "another write is pending"
    harness.writer.run_one()
    assert not descriptors_of(first)
    harness.writer.run_all()
    assert descriptors_of(second)
    log.advance_high_watermark()
    assert [batch.base_offset for batch in records.batches(log.read(0, 1 << 30).data)] == [0, 1]


def test_no_event_loop_closes_the_segments_of_another(harness: Any, log: Any, few: OpenSegments) -> None:
    """Clusters in one process have one thread each."""
    here = [segment for segment in log.segments if segment.is_sealed]
    for segment in here[:OPEN_MAX]:
        segment.peek(0, 10)
    other = threading.Thread(target=lambda: [segment.peek(0, 10) for segment in here[OPEN_MAX : OPEN_MAX + 2]])
    other.start()
    other.join()
    assert all(descriptors_of(segment) for segment in here[:OPEN_MAX])
