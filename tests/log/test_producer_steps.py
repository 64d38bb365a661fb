"""A truncation near the log end rewinds the producer state with undo steps, without replaying the log."""

from __future__ import annotations

import gc
import random
import struct
from typing import Any

import pytest

from klamm.kproto.records import CONTROL_ABORT, CONTROL_COMMIT, Record, build_batch, control_key
from klamm.log.partition.validation import COORDINATOR
from klamm.log.producers import producer_replay, producer_snapshot, producer_state
from klamm.log.producers.producer_state import ProducerState
from tests.deferred_io import DeferredIo
from tests.log.test_aborted_reads import end

PRODUCERS = 4
TRANSACTIONAL = 9


class _NoFiles:
    """There is no snapshot."""

    def load(self, producers: ProducerState, end: int, default: int) -> int:
        producers.clear()
        producers.map_end_offset = default
        return default


def state(producers: ProducerState) -> Any:
    rows = {entry.producer_id: entry for entry in producers.producers.values()}
    return rows, producers.first_unstable_offset, producers.map_end_offset


def read_whole(log: Any) -> ProducerState:
    """The state rebuilt from the whole log."""
    producers = ProducerState()
    no_files: Any = _NoFiles()
    producer_replay.load_producers(producers, list(log.segments), no_files, 0, log.log_end_offset)
    producers.on_high_watermark(log.high_watermark)
    return producers


def write(harness: Any, log: Any, batches: int) -> None:
    """Batches of plain producers, mixed with transactions of several batches."""
    entropy = random.Random(7)
    sequences = dict.fromkeys([*range(PRODUCERS), TRANSACTIONAL], 0)
    for number in range(batches):
        if number % 25 == 24:
            end(harness, log, TRANSACTIONAL, CONTROL_ABORT if number % 2 else CONTROL_COMMIT)
            continue
        producer_id = TRANSACTIONAL if number % 5 == 0 else entropy.randrange(PRODUCERS)
        batch = harness.batch(
            producer_id=producer_id,
            producer_epoch=0,
            base_sequence=sequences[producer_id],
            transactional=producer_id == TRANSACTIONAL,
        )
        sequences[producer_id] += 1
        harness.append(log, batch)
        harness.clock.advance(1)


@pytest.mark.parametrize("cuts", [[299], [290, 261, 260], [150], [3], [288, 40, 1]])
def test_the_state_is_that_of_the_whole_log(harness: Any, cuts: list[int]) -> None:
    log = harness.open()
    write(harness, log, 300)
    for cut in cuts:
        log.truncate_to(cut)
        assert log.log_end_offset == cut
        assert state(log.producers) == state(read_whole(log))
    assert harness.append(log).base_offset == cuts[-1]


def test_nothing_is_read_for_the_last_batches(harness: Any, monkeypatch: pytest.MonkeyPatch) -> None:
    taken: list[Any] = []
    take_batch = producer_replay.take_batch
    monkeypatch.setattr(producer_replay, "take_batch", lambda *one: taken.append(one) or take_batch(*one))
    log = harness.open()
    write(harness, log, 300)
    log.truncate_to(295)
    assert taken == []


def test_a_recovered_log_has_the_same_steps(harness: Any, monkeypatch: pytest.MonkeyPatch) -> None:
    write(harness, harness.open(), 300)
    log = harness.open(recovery_point=0)
    taken: list[Any] = []
    take_batch = producer_replay.take_batch
    monkeypatch.setattr(producer_replay, "take_batch", lambda *one: taken.append(one) or take_batch(*one))
    log.truncate_to(297)
    assert taken == []
    assert state(log.producers) == state(read_whole(log))


def test_steps_of_removed_records_are_not_used(harness: Any) -> None:
    log = harness.open()
    write(harness, log, 60)
    log.truncate_fully(20)
    assert log.producers.producers == {}
    for number in range(30):
        harness.append(log, harness.batch(producer_id=77, producer_epoch=0, base_sequence=number))
    log.truncate_to(45)
    assert list(log.producers.producers) == [77]
    assert log.producers.producers[77].last_sequence == 24


def test_expired_producers_are_not_restored(harness: Any) -> None:
    log = harness.open()
    expiration_ms = log.log_dir.producer_id_expiration_ms
    for number, wait_ms in enumerate((0, expiration_ms - 1)):
        harness.clock.advance(wait_ms)
        for producer_id in (5, 6):
            harness.append(log, harness.batch(producer_id=producer_id, producer_epoch=0, base_sequence=number))
    harness.clock.advance(1)
    log.truncate_to(3)
    assert list(log.producers.producers) == [5]


def test_a_transaction_with_an_unreplicated_marker_limits_reads(harness: Any) -> None:
    log = harness.open()
    harness.append(log, harness.batch(producer_id=TRANSACTIONAL, producer_epoch=0, base_sequence=0, transactional=True))
    row = Record(0, harness.clock.time_ms(), control_key(CONTROL_COMMIT), struct.pack(">hi", 0, 0))
    marker = build_batch([row], producer_id=TRANSACTIONAL, producer_epoch=0, transactional=True, control=True)
    now_ms = harness.clock.time_ms()
    log.append_as_leader(memoryview(bytearray(marker)), 0, now_ms=now_ms, origin=COORDINATOR)
    for number in range(25):
        log.append_as_leader(harness.batch(producer_id=1, producer_epoch=0, base_sequence=number), 0, now_ms=now_ms)
    log.truncate_to(25)
    assert log.producers.first_unstable_offset == 0
    assert log.last_stable_offset == 0
    log.advance_high_watermark()
    assert log.last_stable_offset == 25


def test_the_number_of_steps_is_bounded(harness: Any) -> None:
    """One state, however many producers there are, and the steps that a truncation may undo."""
    log = harness.open()

    def leads_back(count: int) -> bool:
        """Whether the steps of the last `count` batches are kept, each of one record."""
        return log.producers.go_back(log.next_offset - count, 0)

    for number in range(3000):
        log.append_as_leader(harness.batch(producer_id=number, producer_epoch=0, base_sequence=0), 0, now_ms=1 << 41)
    assert not leads_back(2 * producer_state.STEPS_KEPT + 1), "the high watermark does not advance"
    log.advance_high_watermark()
    for number in range(3000):
        harness.append(log, harness.batch(producer_id=number, producer_epoch=0, base_sequence=1))
        assert not leads_back(2 * producer_state.STEPS_KEPT + 1)
    assert not leads_back(65)


def test_the_garbage_collector_visits_producers_and_not_their_batches() -> None:
    """It stops the event loop."""
    producers = ProducerState()
    for number in range(5000):
        producers.append(number % 1000, 0, number // 1000, 5000 + number, 5000 + number, 1 << 41, False)
    gc.collect()
    gc.collect()  # the garbage collector skips objects with only such tuples from then on
    entries = producers.producers.values()
    assert not any(gc.is_tracked(row) for entry in entries for row in entry.rows)
    assert not any(gc.is_tracked(entry.rows) for entry in entries)


def test_a_snapshot_has_the_state_at_its_roll(harness: Any) -> None:
    """It is written later, on another thread, while appends continue."""
    harness.flusher = flusher = DeferredIo()
    log = harness.open()
    for number in range(5):
        harness.append(log, harness.batch(producer_id=number, producer_epoch=0, base_sequence=0))
    log.roll()
    expected = producer_snapshot.encode(log.producers.producers.values())
    for number in range(7):
        harness.append(log, harness.batch(producer_id=number, producer_epoch=1, base_sequence=0))
    flusher.run_all()
    assert harness.disk.read(log.segments[1].path_of(".snapshot")) == expected
