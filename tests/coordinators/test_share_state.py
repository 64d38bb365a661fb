"""The share coordinator: state that survives, snapshots, and what the log keeps.

The responses to every kind of request are compared with Kafka's in `compat/kit/differential/cases/share_state.py`.
"""

from __future__ import annotations

import random
from itertools import pairwise
from typing import Any

import pytest

from klamm.coordinators.shares.state_batches import StateBatch, cut, merge
from klamm.kproto import errors
from tests.coordinators.group_harness import result
from tests.coordinators.share_harness import KEY, OTHER, ShareStateHarness

AVAILABLE, ACKNOWLEDGED, ARCHIVED = 0, 2, 4


def by_offset(batches: list[StateBatch]) -> dict[int, tuple[int, int]]:
    return {
        offset: (batch.delivery_count, batch.delivery_state)
        for batch in batches
        for offset in range(batch.first_offset, batch.last_offset + 1)
    }


@pytest.mark.parametrize("seed", range(30))
def test_merged_batches(seed: int) -> None:
    """For each offset the highest count and state wins; the list is in order and as short as possible."""
    random_ = random.Random(seed)
    batches: list[StateBatch] = []
    expected: dict[int, tuple[int, int]] = {}
    for _ in range(60):
        first = random_.randrange(60 if seed % 2 else 200)  # with more room, more batches have no neighbour
        new = StateBatch(first, first + random_.randrange(12), random_.choice([0, 2, 4]), random_.randrange(1, 4))
        merge(batches, [new])
        for offset, state in by_offset([new]).items():
            expected[offset] = max(expected.get(offset, (0, 0)), state)
        if random_.random() < 0.1:
            start = random_.randrange(20)
            cut(batches, start)
            expected = {offset: state for offset, state in expected.items() if offset >= start}
        assert by_offset(batches) == expected
        assert all(batch.first_offset <= batch.last_offset for batch in batches)
        for one, two in pairwise(batches):
            assert one.last_offset < two.first_offset
            assert one.last_offset + 1 < two.first_offset or one[2:] != two[2:]


def test_another_coordinator_continues() -> None:
    harness = ShareStateHarness()
    assert harness.initialize(state_epoch=0, start_offset=5) == errors.NONE
    harness.initialize(key=OTHER)
    harness.write((5, 9, AVAILABLE, 1), (10, 12, ACKNOWLEDGED, 2))
    harness.write((5, 6, ARCHIVED, 1), start=7, complete=3)
    harness.read(leader_epoch=4)
    harness.start()
    assert harness.write((8, 8, ACKNOWLEDGED, 1), leader_epoch=3) == errors.FENCED_LEADER_EPOCH
    read = harness.read(leader_epoch=4)
    assert (read.state_epoch, read.start_offset) == (0, 7)
    assert [tuple(batch) for batch in read.batches] == [(7, 9, AVAILABLE, 1), (10, 12, ACKNOWLEDGED, 2)]
    assert result(harness.coordinator.summarize(KEY)) == (0, 4, 7, 3)


@pytest.mark.settings("share.coordinator.snapshot.update.records.per.snapshot")
@pytest.mark.parametrize("updates", [0, 3])
def test_snapshots_after_enough_updates(updates: int) -> None:
    harness = ShareStateHarness(share_coordinator_snapshot_update_records_per_snapshot=updates)
    harness.initialize()
    for offset in range(7):
        harness.write((offset, offset, ACKNOWLEDGED, 1))
    assert harness.partition.kinds() == ("SuuuSuuu" if updates else "SSSSSSSS")
    harness.start()
    assert harness.batches() == [(0, 6, ACKNOWLEDGED, 1)]


@pytest.mark.settings("share.coordinator.cold.partition.snapshot.interval.ms")
@pytest.mark.settings("share.coordinator.state.topic.prune.interval.ms")
def test_obsolete_records_are_deleted() -> None:
    """Also if a partition without changes has its only snapshot at the begin of the log."""
    harness = ShareStateHarness(
        share_coordinator_snapshot_update_records_per_snapshot=1,
        share_coordinator_state_topic_prune_interval_ms=1000,
        share_coordinator_cold_partition_snapshot_interval_ms=5500,
    )
    harness.initialize(key=OTHER, start_offset=77)
    harness.initialize()
    for offset in range(4):
        harness.write((offset, offset, ACKNOWLEDGED, 1))
    harness.clock.advance(1000)
    assert harness.partition.log_start_offset == 0
    harness.clock.advance(4000)
    harness.write((4, 4, ACKNOWLEDGED, 1))
    harness.clock.advance(1000)
    assert harness.partition.log_start_offset > 1
    assert len(harness.partition.records()) <= 3
    harness.start()
    assert harness.batches() == [(0, 4, ACKNOWLEDGED, 1)]
    assert harness.read(key=OTHER).start_offset == 77


def test_snapshots_are_replicated_before_older_ones_are_deleted() -> None:
    harness = ShareStateHarness(
        share_coordinator_snapshot_update_records_per_snapshot=0, share_coordinator_state_topic_prune_interval_ms=1000
    )
    harness.initialize()
    harness.partition.commits = False
    harness.ask_write((0, 0, ACKNOWLEDGED, 1))
    harness.clock.advance(1000)
    assert harness.partition.log_start_offset == 0
    harness.partition.commit()
    assert harness.partition.log_start_offset == 1


def test_deleted_share_partitions_leave_nothing() -> None:
    harness = ShareStateHarness(share_coordinator_state_topic_prune_interval_ms=1000)
    harness.initialize()
    assert result(harness.coordinator.delete(KEY)) is None
    assert result(harness.coordinator.delete(KEY)) is None
    assert harness.partition.kinds() == "Sx"
    assert harness.write((0, 0, ACKNOWLEDGED, 1)) == errors.INVALID_REQUEST
    harness.clock.advance(1000)
    assert harness.partition.records() == []


def test_the_state_of_deleted_topics() -> None:
    harness = ShareStateHarness()
    harness.initialize()
    harness.initialize(key=OTHER)
    harness.delete_topic()
    assert harness.partition.kinds() == "SSxx"


@pytest.mark.settings("share.coordinator.load.buffer.size", "share.coordinator.state.topic.compression.codec")
@pytest.mark.parametrize("codec", [0, 1])
def test_how_the_log_is_read_and_written(codec: int) -> None:
    harness = ShareStateHarness(
        share_coordinator_state_topic_compression_codec=codec, share_coordinator_load_buffer_size=300
    )
    harness.initialize()
    for offset in range(0, 40, 2):
        harness.write((offset, offset, ACKNOWLEDGED, 1))
    attributes = {int.from_bytes(harness.partition.data[21:23], "big") & 7}
    assert attributes == {codec}
    sizes: set[int] = set()
    read = harness.partition.read

    def watched(offset: int, size: int) -> Any:
        sizes.add(size)
        return read(offset, size)

    harness.partition.read = watched  # type: ignore[method-assign]
    harness.start()
    assert len(harness.batches()) == 20
    assert sizes == {300}


@pytest.mark.settings("share.coordinator.write.timeout.ms")
def test_writes_that_are_not_replicated_in_time() -> None:
    harness = ShareStateHarness(share_coordinator_write_timeout_ms=700)
    harness.initialize()
    harness.partition.commits = False
    pending = harness.ask_write((0, 0, ACKNOWLEDGED, 1))
    harness.clock.advance(699)
    assert not pending.is_resolved
    harness.clock.advance(1)
    assert pending.result().code == errors.COORDINATOR_NOT_AVAILABLE


def test_batches_that_end_before_they_begin() -> None:
    """Kafka fails with a null pointer here."""
    harness = ShareStateHarness()
    harness.initialize()
    assert harness.write((9, 5, ACKNOWLEDGED, 1)) == errors.INVALID_REQUEST
    assert harness.batches() == []


def _acknowledge_one_by_one(harness: ShareStateHarness, offsets: range) -> None:
    for offset in offsets:
        assert harness.write((offset + 5, offset + 5, ACKNOWLEDGED, 1), start=offset) == errors.NONE


def _check_logs(harness: ShareStateHarness, times: int) -> None:
    for _ in range(times):
        list(harness.coordinator.shorten_logs())


def test_a_long_history_is_replaced_by_snapshots_once_it_is_quiet() -> None:
    harness = ShareStateHarness()
    harness.initialize()
    harness.initialize(key=OTHER, start_offset=7)
    _acknowledge_one_by_one(harness, range(600))
    before = harness.read(), harness.read(key=OTHER)
    _check_logs(harness, 1)
    assert len(harness.partition.records()) == 602
    _check_logs(harness, 3)
    assert harness.partition.kinds() == "SS"
    harness.start()
    assert (harness.read(), harness.read(key=OTHER)) == before


def test_snapshots_that_are_not_committed_delete_nothing_and_are_not_repeated() -> None:
    harness = ShareStateHarness()
    harness.initialize()
    _acknowledge_one_by_one(harness, range(600))
    harness.partition.commits = False
    _check_logs(harness, 5)
    assert len(harness.partition.records()) == 602
    harness.partition.commit()
    assert harness.partition.kinds() == "S"


def test_a_longer_prune_interval_keeps_the_history() -> None:
    harness = ShareStateHarness(share_coordinator_state_topic_prune_interval_ms=3_600_000)
    harness.initialize()
    _acknowledge_one_by_one(harness, range(600))
    _check_logs(harness, 3)
    assert len(harness.partition.records()) == 601


def test_a_log_that_starts_inside_a_batch_of_snapshots() -> None:
    harness = ShareStateHarness(
        share_coordinator_snapshot_update_records_per_snapshot=0, share_coordinator_state_topic_prune_interval_ms=1000
    )
    harness.initialize()
    harness.initialize(key=OTHER)
    _acknowledge_one_by_one(harness, range(600))
    _check_logs(harness, 2)
    _acknowledge_one_by_one(harness, range(600, 601))
    harness.clock.advance(1000)
    assert harness.partition.log_start_offset == 603  # the second snapshot of the batch at offset 602
    assert harness.start().runtime.shards[0].first_needed_offset == 603
