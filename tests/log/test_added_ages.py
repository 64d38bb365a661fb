"""The ages that the `advance` control adds to records count for retention, segment rolls and producer expiry."""

from __future__ import annotations

from typing import Any

from klamm.log.disk.log_ages import LogAges, Mark
from klamm.runtime.advances import Advances
from tests.deferred_io import DeferredIo

DAY_MS = 86_400_000


def add_ages(log: Any, *marks: Mark, advances: Advances | None = None) -> None:
    log.log_dir.ages = LogAges(advances or Advances(), {(log.topic_id, log.partition): marks})
    log.ages_changed()


def test_each_advance_ages_the_records_before_it(harness: Any) -> None:
    log = harness.open()
    harness.append(log, harness.batch(3))
    add_ages(log, Mark(0, 1, 100), Mark(0, 2, 20))
    assert [log.added_ms(offset) for offset in range(3)] == [120, 20, 0]


def test_records_that_replace_truncated_ones_are_not_aged(harness: Any) -> None:
    log = harness.open()
    harness.append(log, epoch=1)
    harness.append(log, harness.batch(2), epoch=2)
    add_ages(log, Mark(0, 3, 100), Mark(1, 3, 20))  # the leaders of these epochs had three records
    assert [log.added_ms(offset) for offset in range(3)] == [20, 0, 0]


def test_retention_deletes_a_segment_only_if_its_last_record_is_aged(harness: Any) -> None:
    log = harness.open({"retention.ms": DAY_MS})
    for _ in range(2):
        harness.append(log, harness.batch(2))
        log.roll()
    harness.append(log)
    for end_offset, start_offset in [(1, 0), (2, 2), (3, 2), (4, 4), (5, 5)]:
        add_ages(log, Mark(0, end_offset, 2 * DAY_MS))
        log.delete_old_segments(harness.clock.time_ms())
        assert log.log_start_offset == start_offset


def test_a_record_that_is_still_being_written_keeps_its_segment_young(harness: Any) -> None:
    harness.writer = DeferredIo()
    log = harness.open()
    harness.append(log)
    add_ages(log, Mark(0, 1, DAY_MS))
    harness.append(log, harness.batch(size=300_000))
    assert log.age_ms(log.active_segment, harness.clock.time_ms()) == 0


def test_an_aged_segment_rolls(harness: Any) -> None:
    log = harness.open({"segment.ms": DAY_MS})
    harness.append(log)
    add_ages(log, Mark(0, 1, 2 * DAY_MS))
    harness.append(log)
    assert [segment.base_offset for segment in log.segments] == [0, 1]


def test_a_segment_whose_aged_records_were_truncated_does_not_roll(harness: Any) -> None:
    log = harness.open({"segment.ms": DAY_MS})
    harness.append(log)
    log.truncate_to(0)
    add_ages(log, Mark(0, 1, 2 * DAY_MS))
    for _ in range(2):
        harness.append(log, epoch=1)
    assert [segment.base_offset for segment in log.segments] == [0]


def test_producers_expire_by_the_age_of_their_last_batch_or_marker(harness: Any) -> None:
    log, now_ms = harness.open(), harness.clock.time_ms()
    span_ms = log.log_dir.producer_id_expiration_ms
    for producer_id, timestamp in [(1, now_ms + 5), (2, now_ms - 5), (3, now_ms - 5)]:
        harness.append(
            log, harness.batch(producer_id=producer_id, producer_epoch=0, base_sequence=0, timestamp=timestamp)
        )
    log.remove_expired_producers(now_ms)
    assert set(log.producers.producers) == {1, 2, 3}

    # The advance at `now_ms` comes after the batches of 1 and 2, and after the marker of 4.
    log.producers.append_marker(4, 0, 0, 3, now_ms - 1, False)
    log.producers.append_marker(2, 0, 0, 4, now_ms + 1, False)
    add_ages(log, Mark(0, 2, span_ms), advances=Advances().with_another(now_ms, span_ms))
    log.remove_expired_producers(now_ms + 10)
    assert set(log.producers.producers) == {2, 3}
