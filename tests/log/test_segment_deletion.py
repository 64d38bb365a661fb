"""Deleting segments and closing a log while the disk is slow or fails."""

from __future__ import annotations

import errno
from typing import Any

import pytest

from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from tests.deferred_io import DeferredIo
from tests.disk.faulty_disk import FaultyDisk


def test_a_segment_stays_until_the_name_of_the_next_one_is_synced(harness: Any) -> None:
    harness.flusher = flusher = DeferredIo()
    log = harness.open({"retention.ms": 1000})
    for _ in range(2):
        flusher.run_all()
        harness.append(log)
        log.roll()
    assert not log.is_deletion_waiting

    assert log.delete_old_segments(harness.clock.time_ms() + 2000) == 1
    assert [segment.base_offset for segment in log.segments] == [1, 2]
    assert log.is_deletion_waiting and log.log_start_offset == 2

    flusher.run_all()
    assert log.delete_segments_below_start() == 1


def test_a_disk_error_during_a_deletion_is_raised(harness: Any) -> None:
    harness.disk = disk = FaultyDisk()
    log = harness.open({"retention.ms": 1000})
    harness.append(log)
    log.roll()
    disk.fail("rename", errno.EIO)
    with pytest.raises(KafkaError) as raised:
        log.delete_old_segments(harness.clock.time_ms() + 2000)
    assert raised.value.code == errors.KAFKA_STORAGE_ERROR


def test_a_closed_log_does_not_retry_its_jobs(harness: Any) -> None:
    """A late retry could write into the directory of a new partition with the same name."""
    harness.flusher = flusher = DeferredIo()
    log = harness.open()
    harness.append(log)
    log.roll()
    log.close_files()
    assert not flusher.is_idle
    for _ in range(len(flusher)):
        flusher.fail_next(OSError(errno.EMFILE, "Too many open files"))
        flusher.run_one()
    assert flusher.is_idle
