"""A background job runs some time after it was queued. What has happened meanwhile must not cost synced records."""

import errno

import pytest

from klamm.kproto import errors, records
from klamm.log.log_config import LogConfig
from klamm.log.partition.partition_log import LARGE_WRITE_BYTES
from klamm.runtime.io_thread import InlineIo
from tests.deferred_io import DeferredIo, HalfwayIo
from tests.disk.faulty_disk import FaultyDisk


@pytest.fixture
def log(harness):
    harness.disk, harness.flusher = FaultyDisk(), DeferredIo()
    opened = harness.open()
    harness.append(opened)
    harness.append(opened)
    return opened


@pytest.mark.parametrize("seed", range(12))
def test_a_segment_that_retention_deletes_before_its_sync_cannot_come_back_torn(harness, seed):
    harness.disk, harness.writer, harness.flusher = FaultyDisk(seed), DeferredIo(), HalfwayIo()
    log = harness.open()
    harness.disk.fsync_directory("/")
    harness.append(log)
    harness.append(log, harness.batch(size=LARGE_WRITE_BYTES))
    log.roll()
    harness.append(log)
    flushed = log.flush()
    for _ in range(len(harness.flusher) - 1):
        harness.flusher.run_one()
    harness.flusher.run_one(between=harness.writer.run_all)  # the roll's flush syncs before the large write
    log.advance_high_watermark()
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


def test_a_flush_keeps_the_epochs_of_records_that_are_not_cut_yet(harness, log):
    harness.append(log, epoch=1)
    log.flush()
    harness.flusher.run_all()
    log.truncate_to(2, wait=False)
    flushed = log.flush()
    segment = "/data/t-0/00000000000000000000.log"
    while harness.disk.size(segment) > log.size_bytes:
        assert b"1 2" in harness.disk.read("/data/t-0/leader-epoch-checkpoint")
        harness.flusher.run_one()
    harness.flusher.run_all()
    flushed.result()


@pytest.mark.parametrize("is_flush_running", [False, True])
@pytest.mark.parametrize("event", ["closed", "disk failure"])
def test_a_flush_fails_if_its_truncation_is_given_up(harness, log, event, is_flush_running):
    log.flush()
    if not is_flush_running:
        harness.flusher.run_all()
    harness.append(log)
    harness.append(log, epoch=1)
    log.truncate_to(3, wait=False)
    log.epochs.assign(7, log.next_offset)
    flushed = log.flush()
    if event == "closed":
        log.close_files()
    else:
        log.log_dir.fail(OSError(errno.EIO, "a disk failure"))
    harness.flusher.run_all()
    assert flushed.error.code == errors.KAFKA_STORAGE_ERROR
    assert b"7 3" not in harness.disk.read("/data/t-0/leader-epoch-checkpoint")
