"""A log without records has no segment file, until it gets a record or a higher start offset."""

from __future__ import annotations

import errno

import pytest

from klamm.kproto.errors import KafkaError
from klamm.log.log_config import LogConfig
from tests.disk.faulty_disk import FaultyDisk

ID = b"\x11" * 16
FIRST = "00000000000000000000"


def restarted(harness, dirs, is_killed):
    if is_killed:
        dirs.release()
    else:
        dirs.close(1)
    return harness.started()


@pytest.mark.parametrize("is_killed", [False, True])
def test_the_first_record_creates_the_segment(harness, is_killed):
    dirs = harness.started()
    dirs.create("t", 0, ID, LogConfig())
    for _ in range(2):
        dirs.check_retention(harness.clock.time_ms())
        harness.clock.advance(0)
        dirs = restarted(harness, dirs, is_killed)
        assert harness.disk.list_directory("/data/t-0") == ["partition.metadata"]
    assert dirs.get("t", 0).topic_id == ID
    harness.append(dirs.get("t", 0), harness.batch(3))
    assert harness.disk.list_directory("/data/t-0") == [f"{FIRST}.log", "partition.metadata"]
    assert restarted(harness, dirs, is_killed).get("t", 0).log_end_offset == 3


@pytest.mark.parametrize("is_killed", [False, True])
def test_an_empty_segment_file_gets_the_indexes_that_kafka_expects(harness, is_killed):
    dirs = harness.started()
    dirs.create("t", 0, ID, LogConfig())
    harness.disk.open(f"/data/t-0/{FIRST}.log", create=True).close()
    restarted(harness, dirs, is_killed).close(1)
    names = [f"{FIRST}.index", f"{FIRST}.log", f"{FIRST}.timeindex", "partition.metadata"]
    assert harness.disk.list_directory("/data/t-0") == names


@pytest.mark.parametrize("seed", range(4))
def test_a_flush_of_the_empty_log_does_not_replace_the_sync_of_the_segments_name(harness, seed):
    harness.disk = FaultyDisk(seed)
    log = harness.open({"flush.messages": 1}, topic_id=ID)
    harness.disk.fsync_directory("/")
    log.begin_epoch(0)  # otherwise the first record's flush would write the epochs, which syncs the directory
    log.flush()
    harness.append(log)
    assert log.high_watermark == 1
    harness.disk.power_cut()
    assert harness.open().log_end_offset == 1


@pytest.mark.parametrize("seed", range(4))
@pytest.mark.parametrize("other_files", [[], ["unknown"]])
def test_a_higher_start_offset_is_kept_in_a_synced_file_name(harness, seed, other_files):
    harness.disk = FaultyDisk(seed)
    harness.open(topic_id=ID)
    for name in other_files:
        harness.disk.write_atomic(f"/data/t-0/{name}", b"")
    for path in ("/", "/data"):
        harness.disk.fsync_directory(path)
    harness.open(log_start_offset=7)
    harness.disk.power_cut()
    assert harness.open().log_end_offset == 7


@pytest.mark.parametrize(("suffix", "is_lost"), [(".swap", False), (".deleted", False), (".quarantine", True)])
def test_an_interrupted_compaction_or_truncation_is_no_loss(harness, suffix, is_lost):
    dirs = harness.started()
    harness.append(dirs.create("t", 0, ID, LogConfig()))
    dirs.close(1)
    harness.disk.remove("/data/.kafka_cleanshutdown")
    harness.disk.rename(f"/data/t-0/{FIRST}.log", f"/data/t-0/{FIRST}.log{suffix}")
    assert (harness.started().get("t", 0) is None) == is_lost


def test_a_follower_can_start_at_a_higher_offset(harness):
    log = harness.open(topic_id=ID)
    log.truncate_fully(7)
    assert harness.append(log).base_offset == 7
    assert [name for name in harness.disk.list_directory("/data/t-0") if ".log" in name] == ["00000000000000000007.log"]


def test_a_segment_that_cannot_be_created_fails_the_append(harness):
    harness.disk = FaultyDisk()
    log = harness.open(topic_id=ID)
    harness.disk.fail("create", errno.ENOSPC)
    with pytest.raises(KafkaError, match="KAFKA_STORAGE_ERROR"):
        harness.append(log)
    assert (log.next_offset, log.is_offline) == (0, True)
