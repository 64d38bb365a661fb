"""Settings of a new segment: preallocated space, and index settings that a change of the topic does not affect."""

from __future__ import annotations

from typing import Any

import pytest

from klamm.log.log_config import LogConfig
from tests.deferred_io import DeferredIo


@pytest.mark.settings("index.interval.bytes", "segment.index.bytes", of="topic")
def test_index_settings_are_those_at_the_begin_of_a_segment(harness: Any) -> None:
    log = harness.open()
    harness.append(log)
    log.configure(LogConfig({"index.interval.bytes": 0, "segment.index.bytes": 800}))
    for _ in range(5):
        harness.append(log)
    assert len(log.active_segment.offset_index) == 0
    log.roll()
    for _ in range(5):
        harness.append(log)
    assert len(log.active_segment.offset_index) == 4
    log.configure(LogConfig())
    for _ in range(5):
        harness.append(log)
    assert len(log.active_segment.offset_index) == 9


@pytest.mark.settings("preallocate", of="topic")
def test_space_is_preallocated_for_every_new_segment_and_given_back_when_it_is_sealed(harness: Any) -> None:
    log = harness.open({"preallocate": "true", "segment.bytes": 5000})
    first = log.active_segment.path
    assert harness.disk.size(first) == 5000
    harness.append(log)
    assert harness.disk.size(first) == 5000
    used = log.active_segment.size
    second = log.roll().path
    assert (harness.disk.size(first), harness.disk.size(second)) == (used, 5000)
    log.truncate_fully(7)
    third = log.active_segment.path
    assert harness.disk.size(third) == 5000
    harness.append(log)
    log.close()
    assert harness.disk.size(third) == used
    assert harness.open(is_clean=True, log_start_offset=7).log_end_offset == 8


def test_a_power_cut_undoes_the_trim_of_a_synced_segment(harness: Any) -> None:
    """The recovery point was the end of the log at its roll, so the sealed segment is not read again."""
    config = {"preallocate": "true", "segment.bytes": 5000}
    log = harness.open(config)
    harness.append(log, harness.batch(2))
    sealed = log.active_segment
    used = sealed.size
    log.roll()
    harness.disk.open(sealed.path).truncate(5000)
    again = harness.open(config, recovery_point=2)
    assert harness.disk.size(sealed.path) == used
    assert [segment.size for segment in again.segments] == [used, 0]
    assert again.log_end_offset == 2


@pytest.mark.settings("segment.bytes", of="topic")
def test_deleted_records_never_take_the_active_segment_along(harness: Any) -> None:
    log = harness.open({"segment.bytes": 300})
    for _ in range(5):
        harness.append(log, harness.batch(2, size=60))
    assert len(log.segments) == 5
    assert log.delete_records(-1) == 10
    assert log.delete_old_segments(0) == 4
    assert [segment.base_offset for segment in log.segments] == [8]
    assert (log.log_start_offset, log.log_end_offset) == (10, 10)
    log.configure(LogConfig({"segment.bytes": 300, "retention.bytes": 0}))
    assert log.delete_old_segments(0) == 1, "retention rolls the active segment and deletes it"
    assert [segment.base_offset for segment in log.segments] == [10]


def test_a_segment_that_is_deleted_before_its_indexes_are_written_leaves_none(harness: Any) -> None:
    harness.flusher = DeferredIo()
    log = harness.open({"segment.bytes": 300, "retention.bytes": 0, "index.interval.bytes": 0})
    for _ in range(4):
        harness.append(log, harness.batch(2, size=60))
    log.roll()
    log.flushing.name_synced(log.next_offset)  # otherwise the deletion waits for the jobs that write the indexes
    assert log.delete_old_segments(0) == 4
    harness.flusher.run_all()
    names = harness.disk.list_directory(log.directory)
    assert [name for name in names if name.endswith((".index", ".timeindex"))] == []
    assert len([name for name in names if name.endswith(".log.deleted")]) == 4


def test_an_index_may_go_while_its_segment_is_deleted(harness: Any, monkeypatch: pytest.MonkeyPatch) -> None:
    """The flusher removes the index again if its segment was deleted."""
    rename = harness.disk.rename

    def rename_late(source: str, target: str, *, wait: bool = True) -> None:
        if source.endswith(".index"):
            harness.disk.remove(source)
        rename(source, target)

    log = harness.open({"segment.bytes": 300, "retention.bytes": 0, "index.interval.bytes": 0})
    for _ in range(4):
        harness.append(log, harness.batch(2, size=60))
    monkeypatch.setattr(harness.disk, "rename", rename_late)
    assert log.delete_old_segments(0) == 4
    assert log.log_dir.failure is None


def test_settings_are_read_as_the_broker_validates_them() -> None:
    """`klamm log repair` passes the stored texts."""
    config = LogConfig(
        {"min.cleanable.dirty.ratio": " 0.25d", "message.timestamp.type": "LogAppendTime ", "compression.type": " lz4"}
    )
    assert (config.min_cleanable_dirty_ratio, config.is_log_append_time, config.compression_type) == (0.25, True, "lz4")
