"""Rules of a partition's log at their boundaries: closing with unfinished work, retention, epochs and odd markers."""

import struct

import pytest

from klamm.kproto import records
from klamm.kproto.errors import KafkaError
from klamm.log.disk.disk import RealDisk
from klamm.log.producers import producer_state
from klamm.log.producers.producer_state import ProducerState, read_marker
from tests.deferred_io import DeferredIo
from tests.disk.faulty_disk import FaultyDisk
from tests.log.follower_logs import fetched, offsets


def test_a_close_finishes_a_truncation_and_the_appends_that_wait_for_it(harness):
    log = harness.open()
    for _ in range(5):
        harness.append(log)
    log.log_dir.flusher, log.log_dir.writer = DeferredIo(), DeferredIo()
    log.truncate_to(2, wait=False)
    large = records.build_batch([records.Record(2, 0, None, bytes(900_000))], base_offset=2, partition_leader_epoch=1)
    written = log.append_as_follower(memoryview(large)).written
    log.close()
    assert written.is_resolved and written.error is None
    again = harness.open(recovery_point=0)
    assert (again.log_end_offset, again.epochs.latest_epoch) == (3, 1)


def test_files_are_closed_only_after_their_writes(harness, tmp_path):
    harness.disk, harness.writer = RealDisk(), DeferredIo()
    log = harness.open(log_dir=harness.log_dir(str(tmp_path)))
    written = harness.append(log, harness.batch(size=900_000)).written
    log.close_files()
    harness.writer.run_all()
    assert written.error is None
    assert (tmp_path / f"t-0/{0:020}.log").stat().st_size > 900_000


@pytest.mark.parametrize("seed", range(4))
def test_a_flush_keeps_a_new_segment_through_a_power_cut(harness, seed):
    harness.disk = FaultyDisk(seed, is_ordered=False)
    log = harness.open()
    harness.disk.fsync_directory("/")
    harness.disk.fsync_directory("/data")
    harness.append(log)
    log.flush()
    log.roll()
    harness.append(log)
    log.flush()
    harness.disk.power_cut()
    assert harness.open(recovery_point=0).log_end_offset == 2


def test_an_epoch_begins_before_its_first_record(harness):
    log = harness.open()
    harness.append(log, epoch=1)
    log.begin_epoch(4)
    assert [log.end_offset_for_epoch(epoch) for epoch in (3, 4)] == [(1, 1), (4, 1)]


def test_the_high_watermark_advances_once(harness):
    log = harness.open()
    log.append_as_follower(fetched(harness, 0, 0))
    assert [log.advance_high_watermark(), log.advance_high_watermark()] == [True, False]


def test_a_truncation_below_the_high_watermark_lowers_the_last_stable_offset(harness):
    log = harness.open()
    for _ in range(3):
        harness.append(log)
    log.truncate_to(1)
    assert (log.last_stable_offset, offsets(log)) == (1, [0])


def test_a_truncation_of_everything_forgets_open_transactions(harness):
    log = harness.open()
    harness.append(log, harness.batch(producer_id=1, producer_epoch=0, base_sequence=0, transactional=True))
    log.truncate_fully(10)
    harness.append(log)
    assert log.last_stable_offset == 11


@pytest.mark.parametrize(("start", "deleted"), [(1, 0), (2, 1)])
def test_a_segment_goes_when_its_last_record_is_before_the_start(harness, start, deleted):
    log = harness.open()
    harness.append(log, harness.batch(2))
    log.roll()
    harness.append(log)
    log.delete_records(start)
    assert log.delete_old_segments(harness.clock.time_ms()) == deleted


def test_producers_go_back_only_as_far_as_their_steps_are_kept(monkeypatch):
    monkeypatch.setattr(producer_state, "STEPS_KEPT", 2)
    state = ProducerState()
    for offset in range(5):
        state.append(1, 0, offset, offset, offset, 0, False)
    state.prune()
    assert [state.go_back(2, -1), state.go_back(3, -1), state.producers[1].last_sequence] == [False, True, 2]


def marker(kind, value=b"\0\0\0\0\0\7", **more):
    return records.build_batch([records.Record(0, 0, records.control_key(kind), value)], control=True, **more)


def test_markers_in_other_forms():
    assert read_marker(marker(records.CONTROL_ABORT, compression=1)) == (True, 7)
    assert read_marker(marker(records.CONTROL_COMMIT, struct.pack(">hib", 1, 7, 0))) == (False, 7)
    assert read_marker(marker(2)) is None, "a change of leader ends no transaction"
    with pytest.raises(KafkaError, match="without a coordinator epoch"):
        read_marker(marker(records.CONTROL_COMMIT, b"short"))


def test_a_snapshot_replaces_all_that_was_known_of_producers():
    state = ProducerState()
    state.append(1, 0, 0, 5, 5, 0, False)
    state.append(1, 0, 1, 20, 20, 0, True)
    state.append_marker(1, 0, 0, 21, 0, False)
    state.append(2, 0, 0, 22, 22, 0, True)
    state.load([], 10)
    assert state.go_back(10, -1)
    assert (state.producers, state.first_unstable_offset) == ({}, None)


def test_a_failed_directory_is_closed_without_writing(harness):
    log = harness.open()
    harness.append(log)
    names = harness.disk.list_directory(log.directory)
    log.log_dir.fail(OSError("broken"))
    log.close()
    assert harness.disk.list_directory(log.directory) == names
