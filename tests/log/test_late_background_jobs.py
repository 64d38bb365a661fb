"""A background job runs some time after it was queued. What has happened meanwhile must not cost synced records."""

import errno

import pytest

from klamm.kproto import errors, records
from klamm.log.disk.faulty_disk import FaultyDisk
from klamm.log.log_config import LogConfig
from klamm.log.partition.partition_log import LARGE_WRITE_BYTES
from klamm.runtime.io_thread import InlineIo
from tests.deferred_io import DeferredIo


@pytest.fixture
def log(harness):
    harness.disk, harness.flusher = FaultyDisk(), DeferredIo()
    opened = harness.open()
    harness.append(opened)
    harness.append(opened)
    return opened


@pytest.mark.parametrize("seed", range(12))
def test_a_segment_that_retention_deletes_before_its_sync_cannot_come_back_torn(harness, seed):
    harness.disk, harness.writer, harness.flusher = FaultyDisk(seed), DeferredIo(), DeferredIo()
    log = harness.open()
    harness.disk.fsync_directory("/")
    harness.append(log)
    harness.append(log, harness.batch(size=LARGE_WRITE_BYTES))
    log.roll()
    harness.append(log)
    for _ in range(len(harness.flusher)):  # the roll's syncs, before the large write
        harness.flusher.run_one()
    harness.writer.run_all()
    log.advance_high_watermark()
    flushed = log.flush()
    log.configure(LogConfig({"retention.bytes": 1}))
    assert log.delete_old_segments(harness.clock.time_ms()) == 1
    harness.flusher.run_all()
    flushed.result()

    harness.disk.power_cut()
    harness.writer = harness.flusher = InlineIo()
    assert harness.open().log_end_offset == 3


def test_a_flush_fails_after_an_earlier_job_has_failed_to_sync(harness, log):
    harness.disk.fail("fsync", errno.EIO)
    log.jobs.submit_once(log.active_segment.open_or_create().fsync)
    flushed = log.flush()
    harness.flusher.run_all()
    assert flushed.error.code == errors.KAFKA_STORAGE_ERROR
    assert log.synced_offset == 0


def test_an_append_behind_a_truncation_fails_if_the_directory_has_failed(harness, log):
    log.truncate_to(1, wait=False)
    batch = harness.batch()
    records.set_offset_and_epoch(batch, 1, 0)
    written = log.append_as_follower(batch).written
    log.log_dir.fail(OSError(errno.EIO, "Input/output error"))
    harness.flusher.run_all()
    assert written.error.code == errors.KAFKA_STORAGE_ERROR
    assert log.log_end_offset == 1


def test_the_recovery_point_waits_for_a_retried_sealing_job(harness, log):
    log.roll()
    harness.append(log)
    log.roll()
    harness.flusher.fail_next(OSError(errno.EMFILE, "Too many open files"))
    while not harness.disk.exists("/data/t-0/00000000000000000000.index"):
        assert log.recovery_point == 0
        harness.flusher.run_one()
    harness.flusher.run_all()
    assert log.recovery_point == 3
