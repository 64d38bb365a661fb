"""Reads list aborted transactions in Kafka's search range, and startup forgets expired producers."""

from __future__ import annotations

import struct
from typing import Any

import pytest

from klamm.kproto.records import CONTROL_ABORT, CONTROL_COMMIT, Record, build_batch, control_key
from klamm.log.cleaner.plan import dirtiness, prepare_plan
from klamm.log.partition.partition_log import PartitionLog
from klamm.log.partition.validation import COORDINATOR
from klamm.log.segment.txn_index import TxnIndex
from tests.counting import bytecodes
from tests.disk.faulty_disk import FaultyDisk

DAY_MS = 86_400_000


def write(harness: Any, log: PartitionLog, producer_id: int, sequence: int) -> None:
    """A batch of two records in a transaction of the producer."""
    fields = {"producer_id": producer_id, "producer_epoch": 0, "base_sequence": sequence, "transactional": True}
    harness.append(log, harness.batch(2, **fields))


def end(harness: Any, log: PartitionLog, producer_id: int, kind: int) -> None:
    row = Record(0, harness.clock.time_ms(), control_key(kind), struct.pack(">hi", 0, 0))
    marker = build_batch([row], producer_id=producer_id, producer_epoch=0, transactional=True, control=True)
    harness.append(log, memoryview(bytearray(marker)), origin=COORDINATOR)


def aborted_in(log: PartitionLog, offset: int, max_bytes: int) -> list[tuple[int, int]]:
    read = log.read(offset, max_bytes, max_offset=log.last_stable_offset, aborted=True)
    return [(txn.producer_id, txn.first_offset) for txn in read.aborted or ()]


def interleaved(harness: Any, log: PartitionLog) -> None:
    """Offsets 0-1 open forever (7), 2-3 aborted at 4 (8), 5-6 aborted at 7 (9), 8-9 committed at 10 (8)."""
    write(harness, log, 7, 0)
    for producer_id, sequence, kind in ((8, 0, CONTROL_ABORT), (9, 0, CONTROL_ABORT), (8, 2, CONTROL_COMMIT)):
        write(harness, log, producer_id, sequence)
        end(harness, log, producer_id, kind)


def test_without_an_index_entry_all_up_to_the_end_of_the_log_are_returned(harness: Any) -> None:
    log = harness.open()
    interleaved(harness, log)
    assert log.last_stable_offset == 0
    end(harness, log, 7, CONTROL_COMMIT)
    assert log.last_stable_offset == log.log_end_offset == 12
    assert aborted_in(log, 0, 1) == [(8, 2), (9, 5)], "there is no index entry after the first batch"
    assert aborted_in(log, 5, 1) == [(9, 5)]
    assert aborted_in(log, 8, 1 << 20) == []


def test_an_undecided_transaction_hides_no_aborted_one_behind_it(harness: Any) -> None:
    log = harness.open()
    write(harness, log, 6, 0)
    end(harness, log, 6, CONTROL_COMMIT)
    interleaved(harness, log)
    assert log.last_stable_offset == 3
    assert aborted_in(log, 0, 1 << 20) == [(8, 5), (9, 8)], "Kafka searches up to the log end, beyond what it reads"


def test_the_index_says_how_far_to_look(harness: Any) -> None:
    log = harness.open({"index.interval.bytes": 0})
    interleaved(harness, log)
    end(harness, log, 7, CONTROL_ABORT)
    assert log.active_segment.offset_index.entries()[0][0] == 3, "an entry for each batch except the first"
    assert aborted_in(log, 2, 1) == [(8, 2), (7, 0)]
    assert aborted_in(log, 0, 1) == [(8, 2), (7, 0)], "the first entry is skipped if the read ends there"


def test_a_plan_that_is_read_during_a_truncation_brings_no_transaction_back(
    harness: Any, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The cleaner thread reads the indexes of sealed segments, while the event loop may append to one again."""
    config = {"cleanup.policy": "compact", "min.cleanable.dirty.ratio": 0.0}
    log = harness.open(config)
    write(harness, log, 8, 0)
    end(harness, log, 8, CONTROL_ABORT)
    log.roll()
    harness.append(log)
    sealed = log.segments[0]
    sealed.txn_index = TxnIndex(harness.disk, sealed.txn_index.path)  # as after a compaction: not read yet
    now_ms, read = harness.clock.time_ms(), harness.disk.read
    dirt = dirtiness(log, None, now_ms)
    assert dirt is not None
    make = prepare_plan(log, dirt, now_ms)

    def read_slowly(path: str) -> bytes:
        data: bytes = read(path)
        monkeypatch.undo()
        log.truncate_to(2)
        return data

    monkeypatch.setattr(harness.disk, "read", read_slowly)
    assert [txn.first_offset for txn in make().aborted] == [0]
    assert log.log_end_offset == 2 and log.active_segment.txn_index.entries == []


@pytest.mark.parametrize("is_clean", [True, False])
def test_a_start_forgets_the_producers_of_old_snapshots(harness: Any, is_clean: bool) -> None:
    log = harness.open()
    now_ms = harness.clock.time_ms()
    for producer_id, age_ms in ((1, DAY_MS), (2, DAY_MS - 5000)):
        fields = {"producer_id": producer_id, "producer_epoch": 0, "base_sequence": 0}
        harness.append(log, harness.batch(timestamp=now_ms - age_ms, **fields))
    fields = {"producer_id": 3, "producer_epoch": 0, "base_sequence": 0, "transactional": True}
    harness.append(log, harness.batch(timestamp=now_ms - 2 * DAY_MS, **fields))
    log.roll()
    harness.append(log, harness.batch(timestamp=now_ms - 2 * DAY_MS, producer_id=4, producer_epoch=0, base_sequence=0))
    if is_clean:
        log.close()
    again = harness.open(is_clean=is_clean, recovery_point=3)
    assert set(again.producers.producers) == {2, 3}, "producer 3 has an open transaction"
    again.advance_high_watermark()
    assert (again.last_stable_offset, again.high_watermark) == (2, 4)


def test_a_read_does_not_go_through_the_transactions_before_it(harness: Any) -> None:
    log = harness.open({"index.interval.bytes": 0})
    for number in range(300):
        write(harness, log, 1, 2 * number)
        end(harness, log, 1, CONTROL_ABORT)
    index = log.active_segment.txn_index
    assert [txn.first_offset for txn in index.collect(890, 893)[0]] == [888, 891]
    assert bytecodes(lambda: index.collect(890, 893)) == bytecodes(lambda: index.collect(2, 5))


def test_only_the_first_abort_of_a_segment_makes_a_flush_sync_directories(harness):
    harness.disk = FaultyDisk()
    log = harness.open()
    directory_syncs = []
    for producer_id in (7, 8, 9):
        write(harness, log, producer_id, 0)
        log.flush()
        harness.disk.counts.clear()
        end(harness, log, producer_id, CONTROL_ABORT)
        log.flush()
        directory_syncs.append(harness.disk.counts["fsync_directory"])
    assert directory_syncs == [2, 0, 0]
