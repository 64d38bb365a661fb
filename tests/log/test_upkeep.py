"""Segment rolls, flushes, retention and truncation of a log."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest

from klamm.kproto import errors, records
from klamm.kproto.errors import KafkaError
from klamm.log.disk.disk import RealDisk
from klamm.log.log_config import INT64_MAX
from tests.deferred_io import DeferredIo
from tests.disk.faulty_disk import FaultyDisk

HOUR = 3_600_000


def bases(log: Any) -> list[int]:
    return [segment.base_offset for segment in log.segments]


def fill(harness: Any, log: Any, batches: int, step_ms: int = 0) -> None:
    for _ in range(batches):
        harness.append(log)
        harness.clock.advance(step_ms)


SIZE = 89  # of the batch of one record that `fill` appends


def test_size_of_the_batch(harness: Any) -> None:
    assert len(harness.batch()) == SIZE


class TestRoll:
    def test_by_size(self, harness: Any) -> None:
        log = harness.open({"internal.segment.bytes": 3 * SIZE})
        fill(harness, log, 7)
        assert bases(log) == [0, 3, 6]
        assert [segment.size for segment in log.segments] == [3 * SIZE, 3 * SIZE, SIZE]

    def test_by_record_time(self, harness: Any) -> None:
        log = harness.open({"segment.ms": 1000, "message.timestamp.after.max.ms": INT64_MAX})
        start = harness.clock.time_ms()
        for late in (0, 1000, 1001, 500, 2001, 2002):
            harness.append(log, harness.batch(timestamp=start + late))
        assert bases(log) == [0, 2, 5]

    def test_by_the_clock_without_timestamps(self, harness: Any) -> None:
        log = harness.open({"segment.ms": 1000})
        harness.append(log, harness.batch(timestamp=-1))
        harness.clock.advance(1000)
        harness.append(log, harness.batch(timestamp=-1))
        harness.clock.advance(1)
        harness.append(log, harness.batch(timestamp=-1))
        assert bases(log) == [0, 2]

    def test_an_empty_segment_does_not_roll(self, harness: Any) -> None:
        log = harness.open({"segment.ms": 1000})
        harness.clock.advance(HOUR)
        harness.append(log)
        assert bases(log) == [0]

    def test_jitter_brings_it_forward(self, harness: Any) -> None:
        log = harness.open({"segment.ms": 1000, "segment.jitter.ms": 900, "message.timestamp.after.max.ms": INT64_MAX})
        log.roll()
        jitter = log.active_segment.roll_jitter_ms
        assert 0 < jitter < 900
        start = harness.clock.time_ms()
        for late in (0, 1000 - jitter, 1001 - jitter):
            harness.append(log, harness.batch(timestamp=start + late))
        assert log.active_segment.base_offset == 2

    def test_by_a_full_index(self, harness: Any) -> None:
        log = harness.open({"index.interval.bytes": 0, "segment.index.bytes": 3 * 12})
        fill(harness, log, 6, step_ms=1)
        # The second and third batch are indexed. The time index keeps space for its last entry.
        assert bases(log) == [0, 3]
        assert len(log.segments[0].time_index) == 2

    def test_by_offset_overflow(self, harness: Any) -> None:
        log = harness.open()
        harness.append(log)
        follower_batch = bytearray(harness.batch())
        records.set_offset_and_epoch(follower_batch, 0x7FFFFFFF, 0)
        log.append_as_follower(bytes(follower_batch))
        assert bases(log) == [0]
        records.set_offset_and_epoch(follower_batch, 0x80000000, 0)
        log.append_as_follower(bytes(follower_batch))
        assert bases(log) == [0, 0x80000000]

    def test_preallocation_is_trimmed(self, harness: Any) -> None:
        log = harness.open({"internal.segment.bytes": 3 * SIZE, "preallocate": "true"})
        fill(harness, log, 4)
        assert harness.disk.size(log.segments[1].path) == 3 * SIZE
        fill(harness, log, 2)
        log.close()
        assert harness.disk.size(log.segments[1].path) == 3 * SIZE
        fill(harness, log, 1)
        log.close()
        assert harness.disk.size(log.segments[2].path) == SIZE

    def test_a_mapping_of_preallocated_space_is_dropped_with_it(self, harness: Any, tmp_path: Path) -> None:
        harness.disk = RealDisk()
        place = harness.log_dir(str(tmp_path))
        log = harness.open({"internal.segment.bytes": 1 << 20, "preallocate": "true"}, log_dir=place)
        log.roll()
        for _ in range(5):
            harness.append(log, harness.batch(size=30_000))
        view = log.read(0, 1 << 20).data
        log.roll()
        harness.append(log)
        # Reading beyond the last batch would touch pages that the file no longer has.
        assert [len(log.read(offset, 1 << 20).data) // 30_000 for offset in range(6)] == [5, 4, 3, 2, 1, 0]
        assert len(list(records.batches(view))) == 5
        log.close()

    def test_files_of_a_roll(self, harness: Any) -> None:
        log = harness.open({"internal.segment.bytes": 3 * SIZE})
        fill(harness, log, 4)
        assert harness.disk.list_directory("/data/t-0") == [
            "00000000000000000000.index",
            "00000000000000000000.log",
            "00000000000000000000.timeindex",
            "00000000000000000003.log",
            "00000000000000000003.snapshot",
            "leader-epoch-checkpoint",
        ]
        assert log.segments[0].time_index.entries() == [(harness.clock.time_ms(), 0)]

    def test_no_space_for_the_next_segment_takes_the_directory_offline(self, harness: Any) -> None:
        harness.disk = disk = FaultyDisk()
        log = harness.open({"internal.segment.bytes": 3 * SIZE, "preallocate": True})
        disk.capacity_bytes = disk.used_bytes + 10
        fill(harness, log, 3)
        with pytest.raises(KafkaError) as caught:
            harness.append(log)
        assert caught.value.code == errors.KAFKA_STORAGE_ERROR and log.is_offline

    def test_the_trimmed_size_of_a_sealed_segment_is_synced(self, harness: Any) -> None:
        """Otherwise a crash restores the zeros of the reserved space, and they are read as batches."""
        harness.disk = disk = FaultyDisk()
        log = harness.open({"internal.segment.bytes": 4 * SIZE, "preallocate": True})
        fill(harness, log, 3)
        log.flush()
        harness.append(log, harness.batch(2))
        assert disk.is_synced(log.segments[0].path) and disk.size(log.segments[0].path) == 3 * SIZE
        log.close()
        assert disk.is_synced(log.segments[1].path)


class TestFlush:
    def test_flush_messages(self, harness: Any) -> None:
        log = harness.open({"flush.messages": 3})
        fill(harness, log, 2)
        assert log.recovery_point == 0
        fill(harness, log, 1)
        assert log.recovery_point == 3
        fill(harness, log, 2)
        assert log.recovery_point == 3

    def test_one_sync_covers_all_records_appended_meanwhile(self, harness: Any) -> None:
        harness.flusher = flusher = DeferredIo()
        log = harness.open({"flush.messages": 1})
        written = [log.append_as_leader(harness.batch(), 0, now_ms=harness.clock.time_ms()).written for _ in range(5)]
        assert len(flusher) == 1 and not any(w.is_resolved for w in written)
        flusher.run_one()
        assert [w.is_resolved for w in written] == [True, False, False, False, False]
        assert len(flusher) == 1
        flusher.run_one()
        assert all(w.is_resolved for w in written) and not len(flusher) and log.recovery_point == 5

    def test_records_are_not_readable_before_their_sync(self, harness: Any) -> None:
        """As in Kafka, where an append returns after the sync, and the high watermark advances after that."""
        harness.flusher = flusher = DeferredIo()
        log = harness.open({"flush.messages": 2})
        seen = []
        for _ in range(4):
            appended = harness.append(log)
            seen.append((appended.written is not None, log.high_watermark))
        assert seen == [(False, 1), (True, 1), (True, 1), (True, 1)]
        flusher.run_one()
        assert (log.advance_high_watermark(), log.high_watermark, log.log_end_offset) == (True, 2, 4)
        flusher.run_one()
        assert (log.advance_high_watermark(), log.high_watermark) == (True, 4)
        harness.append(log)
        assert log.high_watermark == 5 and not len(flusher)

    def test_appends_do_not_wait_for_a_roll(self, harness: Any) -> None:
        harness.flusher = DeferredIo()
        log = harness.open({"internal.segment.bytes": 3 * SIZE})
        fill(harness, log, 4)
        assert log.high_watermark == 4 and log.synced_offset == 0

    def test_a_duplicate_waits_for_the_sync_of_the_original(self, harness: Any) -> None:
        harness.flusher = flusher = DeferredIo()
        log = harness.open({"flush.messages": 1})
        batch = {"producer_id": 1, "producer_epoch": 0, "base_sequence": 0}
        first, again = harness.append(log, harness.batch(**batch)), harness.append(log, harness.batch(**batch))
        assert again.is_duplicate and again.base_offset == 0
        assert not first.written.is_resolved and not again.written.is_resolved
        flusher.run_all()
        assert first.written.is_resolved and again.written.is_resolved
        later = harness.append(log, harness.batch(**batch))
        assert later.is_duplicate and later.written is None

    def test_a_failed_write_fails_requests_that_wait_for_its_sync(self, harness: Any) -> None:
        harness.writer, harness.flusher = writer, flusher = DeferredIo(), DeferredIo()
        log = harness.open({"flush.messages": 1})
        written = log.append_as_leader(harness.batch(size=300_000), 0, now_ms=harness.clock.time_ms()).written
        writer.fail_next(OSError(5, "Input/output error"))
        writer.run_all()
        flusher.run_all()
        assert written.is_resolved and written.error.code == errors.KAFKA_STORAGE_ERROR

    def test_the_recovery_point_waits_for_the_indexes_of_sealed_segments(self, harness: Any) -> None:
        harness.flusher = flusher = DeferredIo()
        log = harness.open({"internal.segment.bytes": 3 * SIZE})
        fill(harness, log, 3)
        log.flush()
        flusher.run_all()
        assert log.recovery_point == 3
        fill(harness, log, 1)
        assert (log.synced_offset, log.recovery_point) == (3, 0), "segment 0 is sealed, but its index is not written"
        flusher.run_one()
        assert log.recovery_point == 3 and harness.disk.exists(log.segments[0].path_of(".index"))
        flusher.run_all()
        log.flush()
        flusher.run_all()
        assert log.recovery_point == 4

    def test_a_partition_deleted_after_its_roll_causes_no_error(self, harness: Any) -> None:
        harness.flusher = flusher = DeferredIo()
        log = harness.open({"internal.segment.bytes": 3 * SIZE})
        fill(harness, log, 4)
        harness.disk.rename(log.directory, "/data/t-0.gone-delete")
        log.close_files()
        flusher.run_all()
        assert log.log_dir.failure is None

    def test_a_flush_waits_for_the_write(self, harness: Any) -> None:
        harness.writer, harness.flusher = writer, flusher = DeferredIo(), DeferredIo()
        log = harness.open({"flush.messages": 1})
        written = log.append_as_leader(harness.batch(size=300_000), 0, now_ms=harness.clock.time_ms()).written
        assert not len(flusher)
        writer.run_all()
        assert not written.is_resolved and log.log_end_offset == 1 and log.recovery_point == 0
        flusher.run_all()
        assert written.is_resolved and log.recovery_point == 1

    def test_flush_ms(self, harness: Any) -> None:
        log = harness.open({"flush.ms": 1000})
        fill(harness, log, 1)
        log.flush_if_due(harness.clock.time_ms() + 999)
        assert log.recovery_point == 0
        harness.clock.advance(1000)
        log.flush_if_due(harness.clock.time_ms())
        assert log.recovery_point == 1 and log.flushing.last_flush_ms == harness.clock.time_ms()

    def test_a_failed_sync_stops_the_directory(self, harness: Any, monkeypatch: pytest.MonkeyPatch) -> None:
        log = harness.open({"flush.messages": 2})
        fill(harness, log, 1)
        calls = []

        def fail(self: Any) -> None:
            calls.append(1)
            raise OSError(5, "Input/output error")

        monkeypatch.setattr(type(log.active_segment.open_or_create()), "fsync", fail)
        written = log.append_as_leader(harness.batch(), 0, now_ms=harness.clock.time_ms()).written
        assert written.error.code == errors.KAFKA_STORAGE_ERROR
        assert log.is_offline and log.recovery_point == 0
        assert log.flush().error.code == errors.KAFKA_STORAGE_ERROR
        assert len(calls) == 1, "a failed fsync is never retried"
        with pytest.raises(KafkaError):
            harness.append(log)


class TestRetention:
    def test_by_time(self, harness: Any) -> None:
        log = harness.open({"internal.segment.bytes": 3 * SIZE, "retention.ms": HOUR})
        fill(harness, log, 9, step_ms=60_000)
        newest_of_first = harness.clock.time_ms() - 7 * 60_000
        assert log.delete_old_segments(newest_of_first + HOUR) == 0
        assert log.delete_old_segments(newest_of_first + HOUR + 1) == 1
        assert bases(log) == [3, 6] and log.log_start_offset == 3

    def test_all_segments_expire(self, harness: Any) -> None:
        log = harness.open({"internal.segment.bytes": 3 * SIZE, "retention.ms": HOUR})
        fill(harness, log, 7)
        assert log.delete_old_segments(harness.clock.time_ms() + HOUR + 1) == 3
        assert bases(log) == [7] and log.log_start_offset == log.log_end_offset == 7
        assert log.delete_old_segments(harness.clock.time_ms() + 9 * HOUR) == 0
        assert harness.append(log).base_offset == 7

    def test_by_size(self, harness: Any) -> None:
        log = harness.open({"internal.segment.bytes": 3 * SIZE, "retention.bytes": 4 * SIZE, "retention.ms": -1})
        fill(harness, log, 10)  # segments of 3, 3, 3, 1
        assert log.delete_old_segments(harness.clock.time_ms()) == 2
        assert bases(log) == [6, 9]
        assert log.delete_old_segments(harness.clock.time_ms()) == 0

    def test_nothing_above_the_high_watermark(self, harness: Any) -> None:
        log = harness.open({"internal.segment.bytes": 3 * SIZE, "retention.ms": 0})
        for _ in range(7):
            log.append_as_leader(harness.batch(), 0, now_ms=harness.clock.time_ms())
        log.update_high_watermark(5)
        assert log.delete_old_segments(harness.clock.time_ms() + 1) == 1
        assert bases(log) == [3, 6]

    @pytest.mark.parametrize("config", [{"retention.bytes": 900_000, "retention.ms": -1}, {"retention.ms": HOUR}])
    def test_with_a_write_always_pending(self, harness: Any, config: dict[str, int]) -> None:
        """Under load a large batch is always pending. Old segments are deleted nevertheless, and no others."""
        harness.writer = writer = DeferredIo()
        log = harness.open({"internal.segment.bytes": 700_000, **config})
        for _ in range(12):
            log.append_as_leader(harness.batch(size=300_000), 0, now_ms=harness.clock.time_ms())
            if len(writer) > 3:
                writer.run_one()
            log.advance_high_watermark()
        old = HOUR + 1 if "retention.bytes" not in config else 0
        assert log.has_pending_writes and log.high_watermark == 9
        assert log.delete_old_segments(harness.clock.time_ms() + old) == 4
        assert bases(log) == [8, 10]
        writer.run_all()
        log.advance_high_watermark()
        assert log.log_dir.failure is None
        assert [len(log.read(offset, 1).data) > 300_000 for offset in range(8, 12)] == [True] * 4

    @pytest.mark.parametrize("disk", ["memory", "real"])
    def test_without_timestamps_by_the_last_write(self, harness: Any, tmp_path: Path, disk: str) -> None:
        """Not by the age of the segment, whose last record may be much younger, nor by that of the process."""
        harness.disk = RealDisk() if disk == "real" else harness.disk
        place = harness.log_dir(str(tmp_path) if disk == "real" else "/data")
        config = {"retention.ms": 24 * HOUR, "segment.ms": 1000 * HOUR}

        def write(log: Any) -> None:
            harness.append(log, harness.batch(timestamp=-1))
            if disk == "real":
                harness.disk.set_modified_ms(log.active_segment.path, harness.clock.time_ms())

        log = harness.open(config, log_dir=place)
        write(log)
        harness.clock.advance(25 * HOUR)
        write(log)
        assert log.delete_old_segments(harness.clock.time_ms() + 24 * HOUR) == 0
        harness.clock.advance(20 * HOUR)
        log.close()
        log = harness.open(config, log_dir=place, is_clean=True)
        log.advance_high_watermark()
        harness.clock.advance(4 * HOUR)
        assert log.delete_old_segments(harness.clock.time_ms()) == 0
        harness.clock.advance(1)
        assert log.delete_old_segments(harness.clock.time_ms()) == 1

    @pytest.mark.parametrize("policy", ["compact", ""])
    def test_other_policies_keep(self, harness: Any, policy: str) -> None:
        log = harness.open({"internal.segment.bytes": 3 * SIZE, "retention.ms": 0, "cleanup.policy": policy})
        fill(harness, log, 7)
        assert log.delete_old_segments(harness.clock.time_ms() + HOUR) == 0

    def test_files_are_removed_later_and_views_stay_valid(self, harness: Any) -> None:
        log = harness.open({"internal.segment.bytes": 3 * SIZE, "retention.ms": HOUR, "file.delete.delay.ms": 60_000})
        fill(harness, log, 4)
        view = log.read(0, 1 << 20).data
        before = bytes(view)
        log.delete_old_segments(harness.clock.time_ms() + HOUR + 1)
        names = harness.disk.list_directory("/data/t-0")
        assert "00000000000000000000.log.deleted" in names and "00000000000000000000.log" not in names
        harness.clock.advance(59_999)
        assert "00000000000000000000.log.deleted" in harness.disk.list_directory("/data/t-0")
        harness.clock.advance(1)
        assert not [n for n in harness.disk.list_directory("/data/t-0") if "deleted" in n]
        assert bytes(view) == before
        with pytest.raises(KafkaError) as caught:
            log.read(0, 100)
        assert caught.value.code == errors.OFFSET_OUT_OF_RANGE

    def test_delete_records(self, harness: Any) -> None:
        log = harness.open({"internal.segment.bytes": 3 * SIZE})
        for epoch in range(8):
            harness.append(log, epoch=epoch)
        assert log.delete_records(4) == 4
        assert log.epochs.entries()[0] == (4, 4)
        with pytest.raises(KafkaError):
            log.read(3, 100)
        assert log.delete_records(2) == 4
        assert log.delete_old_segments(harness.clock.time_ms()) == 1
        assert bases(log) == [3, 6] and log.log_start_offset == 4
        with pytest.raises(KafkaError) as caught:
            log.delete_records(9)
        assert caught.value.code == errors.OFFSET_OUT_OF_RANGE
        assert log.delete_records(-1) == 8

    def test_delete_records_of_a_compacted_topic(self, harness: Any) -> None:
        log = harness.open({"cleanup.policy": "compact"})
        with pytest.raises(KafkaError) as caught:
            log.delete_records(0)
        assert caught.value.code == errors.POLICY_VIOLATION


class TestTruncate:
    @pytest.mark.parametrize("offset", range(13))
    def test_to_any_offset(self, harness: Any, offset: int) -> None:
        log = harness.open({"internal.segment.bytes": 400, "index.interval.bytes": 100})
        whole = []
        for n in range(6):
            batch = harness.batch(2, producer_id=3, producer_epoch=0, base_sequence=2 * n)
            harness.append(log, batch, epoch=n)
            whole.append(bytes(batch))
        log.segments[0].peek(0, 10)  # the first segment is mapped by now
        log.flush()
        assert log.truncate_to(offset) == (offset < 12)
        end = offset // 2 * 2 if offset < 12 else 12
        assert log.log_end_offset == log.next_offset == end
        assert log.recovery_point <= end and log.high_watermark <= end
        assert log.epochs.entries() == [(n, 2 * n) for n in range(end // 2)]
        sequence = log.producers.producers[3].last_sequence if end else None
        assert sequence == (end - 1 if end else None)
        log.advance_high_watermark()
        got = b"".join(bytes(log.read(s.base_offset, 1 << 20).data) for s in log.segments if s.size)
        assert got == b"".join(whole[: end // 2])
        assert harness.append(log, epoch=9).base_offset == end
        again = harness.open({"internal.segment.bytes": 400}, recovery_point=log.recovery_point)
        assert again.log_end_offset == end + 1

    def test_running_jobs_for_removed_records_end_first(self, harness: Any) -> None:
        """Otherwise a snapshot of their producers appears after the truncation, and a sync counts later records."""
        harness.flusher = flusher = DeferredIo()
        log = harness.open({"internal.segment.bytes": 3 * SIZE})
        fill(harness, log, 7)
        log.flush()
        assert len(flusher) and not harness.disk.exists(log.segments[1].path_of(".snapshot"))
        log.truncate_to(2)
        assert not len(flusher) and log.synced_offset == 2 and log.flushing.has_new_files
        assert [name for name in harness.disk.list_directory("/data/t-0") if name.endswith(".snapshot")] == []
        fill(harness, log, 3)
        flusher.run_one()
        assert log.synced_offset <= 5

    def test_the_highest_timestamp_is_that_of_the_remaining_records(self, harness: Any) -> None:
        log = harness.open({"message.timestamp.after.max.ms": INT64_MAX})
        for timestamp in (5, 9, 7, 30):
            harness.append(log, harness.batch(timestamp=timestamp))
        log.truncate_to(3)
        assert (log.active_segment.max_timestamp, log.active_segment.max_timestamp_offset) == (9, 1)

    def test_views_of_removed_records_stay_valid(self, harness: Any) -> None:
        log = harness.open({"internal.segment.bytes": 3 * SIZE})
        fill(harness, log, 4)
        view = log.read(0, 1 << 20).data
        before = bytes(view)
        log.truncate_to(1)
        fill(harness, log, 5)
        assert bytes(view) == before

    def test_cached_positions_are_dropped(self, harness: Any) -> None:
        log = harness.open()
        for _ in range(5):
            harness.append(log, harness.batch(2))
        for offset in range(0, 10, 2):
            log.read(offset, 1)
        log.truncate_to(4)
        for size in (1, 300, 5):
            harness.append(log, harness.batch(2, size=size))
        assert [next(records.batches(log.read(n, 1).data)).base_offset for n in (4, 6, 8)] == [4, 6, 8]

    def test_snapshots_of_old_records_are_not_used_again(self, harness: Any) -> None:
        log = harness.open({"internal.segment.bytes": 3 * SIZE})
        for n in range(6):
            harness.append(log, harness.batch(producer_id=1, producer_epoch=0, base_sequence=n))
        log.truncate_fully(50)
        assert not log.producers.producers
        log.close()
        assert not harness.open(is_clean=True).producers.producers

    def test_fully(self, harness: Any) -> None:
        log = harness.open()
        fill(harness, log, 4)
        log.truncate_fully(100)
        assert (log.log_start_offset, log.log_end_offset, log.high_watermark) == (100, 100, 100)
        assert harness.append(log, epoch=4).base_offset == 100
        assert log.epochs.entries() == [(4, 100)]

    def test_not_with_a_pending_write(self, harness: Any) -> None:
        harness.writer = DeferredIo()
        log = harness.open()
        log.append_as_leader(harness.batch(size=300_000), 0, now_ms=harness.clock.time_ms())
        with pytest.raises(RuntimeError):
            log.truncate_to(0)


def test_retention_by_size_leaves_a_compacted_log_alone(harness: Any) -> None:
    log = harness.open({"cleanup.policy": "compact", "retention.bytes": 0})
    harness.append(log)
    log.roll()
    assert (log.delete_old_segments(harness.clock.time_ms()), log.log_start_offset) == (0, 0)
