"""Follower appends accept offset gaps of any size, skip batches of later epochs, and are undone if they fail."""

from __future__ import annotations

from typing import Any

import pytest

from klamm.kproto import errors, records
from klamm.kproto.errors import KafkaError
from klamm.kproto.records import CONTROL_COMMIT, Record, build_batch, control_key
from klamm.log.partition.epoch_checkpoint import LeaderEpochs
from klamm.log.partition.partition_log import PartitionLog
from klamm.log.producers.producer_state import ProducerState
from klamm.log.segment.segment import LogSegment

GAP = 1 << 31


def fetched(harness: Any, *places: tuple[int, int], **fields: Any) -> bytes:
    """Batches of one record at (offset, leader epoch), as in a leader's log."""
    data = b""
    for number, (offset, epoch) in enumerate(places):
        producer = {"producer_id": 1, "producer_epoch": 0, "base_sequence": number} if fields.get("idempotent") else {}
        batch = harness.batch(size=fields.get("size", 20), **producer)
        records.set_offset_and_epoch(batch, offset, epoch)
        data += bytes(batch)
    return data


def found(log: Any) -> list[int]:
    offset, offsets = log.log_start_offset, []
    while data := log.read(offset, 1 << 20).data:
        offsets += [batch.base_offset for batch in records.batches(data)]
        offset = offsets[-1] + 1
    return offsets


@pytest.mark.parametrize("is_one_fetch", [True, False])
@pytest.mark.parametrize(
    ("offsets", "bases"),
    [
        ([GAP + 5, GAP + 6, GAP + 7], [0, GAP + 5]),
        ([0, GAP, GAP + 1, 2 * GAP + 1], [0, GAP, 2 * GAP + 1]),
        ([3, GAP - 1, GAP, 5 * GAP, 5 * GAP + 1], [0, GAP, 5 * GAP]),
    ],
)
def test_gaps_that_no_index_can_span(harness: Any, offsets: list[int], bases: list[int], is_one_fetch: bool) -> None:
    """Compaction leaves such gaps in partitions with many writes, as of `__consumer_offsets`."""
    log = harness.open({"index.interval.bytes": 0})
    places = [(offset, 0) for offset in offsets]
    for fetch in [places] if is_one_fetch else [[place] for place in places]:
        log.append_as_follower(fetched(harness, *fetch, idempotent=is_one_fetch))
    log.advance_high_watermark()
    assert [segment.base_offset for segment in log.segments] == bases
    assert harness.append(log).base_offset == offsets[-1] + 1
    assert found(log) == [*offsets, offsets[-1] + 1]
    crashed = harness.open(recovery_point=0)
    crashed.advance_high_watermark()
    assert found(crashed) == found(log)
    crashed.close()
    again = harness.open(is_clean=True)
    again.advance_high_watermark()
    assert found(again) == found(log)


@pytest.mark.parametrize(("epoch", "taken"), [(None, 4), (7, 4), (6, 3), (5, 3), (4, 2), (3, 0)])
def test_nothing_of_a_later_epoch_than_it_fetched_in(harness: Any, epoch: int | None, taken: int) -> None:
    log = harness.open()
    data = fetched(harness, (0, 4), (1, 4), (2, 5), (3, 7))
    appended = log.append_as_follower(data, epoch)
    assert (appended is None) == (taken == 0) and log.log_end_offset == taken
    if epoch == 4:
        assert log.append_as_follower(fetched(harness, (2, 4), (3, 4)), 5).last_offset == 3
        assert log.epochs.entries() == [(4, 0)]


@pytest.mark.parametrize("is_restarted", [False, True])
def test_an_empty_log_takes_the_batch_in_which_it_starts(harness: Any, is_restarted: bool) -> None:
    log = harness.open()
    log.truncate_fully(5)
    if is_restarted:
        log = harness.open()
    batch = harness.batch(10, producer_id=1, producer_epoch=0, base_sequence=0)
    records.set_offset_and_epoch(batch, 0, 3)
    with pytest.raises(KafkaError, match="expected 5"):
        log.append_as_follower(harness.batch(5))
    log.append_as_follower(batch)
    for each in log, harness.open(log_start_offset=5):
        assert (each.log_start_offset, each.log_end_offset) == (5, 10)
        assert each.epochs.entries() == [(3, 5)]
        assert each.producers.producers[1].last_sequence == 9
        assert each.read(5, 1000, max_offset=10).data == batch
    with pytest.raises(KafkaError, match="expected 10"):
        log.append_as_follower(harness.batch(12))


def state(log: Any) -> Any:
    producers = {
        entry.producer_id: (entry.producer_epoch, entry.last_sequence, entry.last_offset)
        for entry in log.producers.producers.values()
    }
    offsets = log.next_offset, log.log_end_offset, log.log_start_offset
    segment = log.active_segment
    return producers, offsets, log.epochs.entries(), segment.size, segment.max_timestamp, segment.max_timestamp_offset


@pytest.mark.parametrize(
    ("target", "name"),
    [(LogSegment, "append"), (ProducerState, "append"), (LeaderEpochs, "assign"), (PartitionLog, "_write")],
)
@pytest.mark.parametrize("passes", [0, 1])
def test_a_failed_append_leaves_nothing(
    harness: Any, monkeypatch: pytest.MonkeyPatch, target: Any, name: str, passes: int
) -> None:
    if name == "_write" and passes:
        pytest.skip("not applicable: there is one write")
    log = harness.open()
    log.append_as_follower(fetched(harness, (0, 1), (1, 1), idempotent=True))
    harness.clock.advance(5)
    before, usual, calls = state(log), getattr(target, name), []

    def fail(*args: Any) -> Any:
        calls.append(1)
        if len(calls) > passes:
            raise OverflowError("signed integer is greater than maximum")
        return usual(*args)

    data = fetched(harness, (2, 2), (3, 3), (4, 4), idempotent=True)
    with monkeypatch.context() as patched, pytest.raises(OverflowError):
        patched.setattr(target, name, fail)
        log.append_as_follower(data)
    assert state(log) == before and log.log_dir.failure is None
    log.append_as_follower(data)
    log.advance_high_watermark()
    assert found(log) == [0, 1, 2, 3, 4] == found_after_a_crash(harness)


def found_after_a_crash(harness: Any) -> list[int]:
    log = harness.open(recovery_point=0)
    log.advance_high_watermark()
    return found(log)


def test_what_fails_behind_a_roll_fails_alone(harness: Any, monkeypatch: pytest.MonkeyPatch) -> None:
    """Otherwise the follower would request the same batches forever."""
    log = harness.open({"internal.segment.bytes": 200})
    usual = LogSegment.append

    def fail(self: LogSegment, size: int, last_offset: int, max_timestamp: int) -> None:
        if last_offset == 3:
            raise ValueError
        usual(self, size, last_offset, max_timestamp)

    monkeypatch.setattr(LogSegment, "append", fail)
    appended = log.append_as_follower(fetched(harness, (0, 0), (1, 0), (2, 0), (3, 0)))
    assert (appended.last_offset, log.log_end_offset) == (1, 2)
    with pytest.raises(ValueError):
        log.append_as_follower(fetched(harness, (2, 0), (3, 0)))
    assert log.log_end_offset == 2


@pytest.mark.parametrize("value", [b"", b"\0\0\0", None])
def test_a_marker_that_cannot_be_read_is_refused_whole(harness: Any, value: bytes | None) -> None:
    log = harness.open()
    good = fetched(harness, (0, 0), idempotent=True)
    row = Record(1, 0, control_key(CONTROL_COMMIT), value)
    marker = build_batch([row], base_offset=1, producer_id=1, producer_epoch=0, transactional=True, control=True)
    before = state(log)
    with pytest.raises(KafkaError) as caught:
        log.append_as_follower(good + marker)
    assert caught.value.code == errors.INVALID_RECORD and state(log) == before
    log.append_as_follower(good + fetched(harness, (1, 0)))
    log.advance_high_watermark()
    assert found(log) == [0, 1]


@pytest.mark.parametrize("offsets", [[0, 10, 20, 30], [0, 10, 2 * GAP, 2 * GAP + 10]])
def test_a_killed_follower_does_not_take_its_leaders_gaps_for_lost_records(harness: Any, offsets: list[int]) -> None:
    log = harness.open({"internal.segment.bytes": 100})
    log.append_as_follower(fetched(harness, *[(offset, 0) for offset in offsets]))
    assert len(log.segments) == 4
    killed = harness.open()
    killed.advance_high_watermark()
    assert (found(killed), killed.take_gap()) == (offsets, None)
    harness.disk.open(log.segments[0].path).truncate(0)
    assert harness.open().take_gap() == 0
