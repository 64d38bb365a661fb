"""Recovery from a resume point reads little, and has the same result as reading the whole log."""

from __future__ import annotations

import random
from typing import Any

import pytest

from klamm.kproto.formats.control_records import end_of_transaction
from klamm.log.dirs.log_dirs import LogDirs
from klamm.log.log_config import LogConfig
from klamm.log.partition import resume_point, validation
from klamm.log.partition.partition_log import PartitionLog
from klamm.log.producers import producer_snapshot
from klamm.log.producers.producer_replay import replay
from klamm.log.producers.producer_state import ProducerState
from tests.counting import bytecodes
from tests.deferred_io import DeferredIo
from tests.disk.faulty_disk import FaultyDisk
from tests.log.conftest import LogHarness

CONFIG = {"index.interval.bytes": 300}


@pytest.fixture(autouse=True)
def _small_logs_resume(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(resume_point, "SKIPPED_BYTES_MIN", 0)


def start(harness: LogHarness) -> tuple[LogDirs, PartitionLog]:
    dirs = harness.started(config=CONFIG)
    return dirs, dirs.create("t", 0, b"t" * 16, LogConfig(CONFIG))


def save(dirs: LogDirs, log: PartitionLog) -> Any:
    return dirs.runtime.steps.begin(resume_point.write_resume_point(log, lambda: True))


def write(harness: LogHarness, log: PartitionLog, chance: random.Random, epoch: int = 0) -> None:
    """Append a marker, or some batches of one producer. Producers 1 and 2 are transactional."""
    log.truncation.settle()
    producer_id = chance.randrange(3)
    now_ms = harness.clock.time_ms()
    if producer_id and chance.random() < 0.4:
        marker = end_of_transaction(producer_id, 0, 0, chance.random() < 0.5, now_ms)
        harness.append(log, memoryview(bytearray(marker)), epoch, origin=validation.COORDINATOR)
        return
    for _ in range(chance.choice([1, 1, 9])):
        entry = log.producers.producers.get(producer_id)
        batch = harness.batch(
            timestamp=now_ms + chance.randrange(1000),
            producer_id=producer_id,
            producer_epoch=0,
            base_sequence=entry.last_sequence + 1 if entry else 0,
            transactional=producer_id > 0,
        )
        harness.append(log, batch, epoch)


def batches_of(producers: ProducerState) -> dict[int, object]:
    entries = producers.producers.values()
    return {e.producer_id: ([row[:3] for row in e.rows], e.current_txn_first_offset) for e in entries}


def check_against_the_batches(harness: LogHarness, log: PartitionLog) -> None:
    segment = log.active_segment
    replayed = ProducerState()
    replay(replayed, log.segments, 0)
    assert batches_of(log.producers) == batches_of(replayed)
    other = LogHarness()
    other.disk.make_directory(log.directory)
    other.disk.write_atomic(segment.path, harness.disk.read(segment.path) if segment.size else b"")
    whole = other.open(CONFIG)
    assert log.log_end_offset == whole.log_end_offset
    assert log.epochs.entries() == whole.epochs.entries()
    assert segment.txn_index.entries == whole.active_segment.txn_index.entries
    assert segment.max_timestamp == whole.active_segment.max_timestamp
    last_offsets = {position: header.last_offset for position, header in segment.headers(0, segment.size)}
    assert all(last_offsets[position] == offset for offset, position in segment.offset_index.entries())


@pytest.mark.parametrize("seed", range(40))
def test_truncations_and_crashes_at_any_step(harness: LogHarness, seed: int) -> None:
    chance = random.Random(seed)
    harness.disk = FaultyDisk(seed)
    epoch = 0
    for _ in range(5):
        harness.flusher = flusher = DeferredIo()
        dirs, log = start(harness)
        flusher.run_all()
        check_against_the_batches(harness, log)
        saving = None
        for _ in range(60):
            draw = chance.random()
            if draw < 0.35:
                write(harness, log, chance, epoch)
            elif draw < 0.38 and log.log_end_offset > 20:
                log.truncate_to(log.log_end_offset - chance.randrange(1, 20), wait=False)
                epoch += 1
            elif draw < 0.5 and log.size_bytes and not log.truncation.cuts and (saving is None or saving.is_resolved):
                saving = save(dirs, log)
            elif len(flusher):
                flusher.run_one()
        chance.choice([harness.disk.power_cut, harness.disk.process_kill])()


def killed_after(harness: LogHarness, writes: int) -> None:
    chance = random.Random(1)
    dirs, log = start(harness)
    for _ in range(2):
        for _ in range(writes):
            write(harness, log, chance)
        save(dirs, log)
        harness.clock.advance(0)
    write(harness, log, chance)
    assert sum(name.endswith(".snapshot") for name in harness.disk.list_directory(log.directory)) == 1
    dirs.release()


def test_recovery_does_not_grow_with_the_segment() -> None:
    def work(writes: int) -> int:
        harness = LogHarness()
        killed_after(harness, writes)
        return bytecodes(lambda: start(harness))

    work(10)  # for the imports
    assert work(300) < 2 * work(30)


@pytest.mark.parametrize("suffix", [".index", ".timeindex", ".txnindex", ".snapshot", "leader-epoch-checkpoint"])
@pytest.mark.parametrize("content", [b"\xff" * 24, bytes(34)], ids=["garbage", "zeros"])
def test_a_damaged_file_is_rebuilt_from_the_batches(harness: LogHarness, suffix: str, content: bytes) -> None:
    killed_after(harness, 30)
    (name,) = (name for name in harness.disk.list_directory("/data/t-0") if name.endswith(suffix))
    harness.disk.write_atomic(f"/data/t-0/{name}", content)
    check_against_the_batches(harness, start(harness)[1])


def test_a_deleted_transaction_index_is_rebuilt(harness: LogHarness) -> None:
    killed_after(harness, 30)
    (name,) = (name for name in harness.disk.list_directory("/data/t-0") if name.endswith(".txnindex"))
    harness.disk.remove(f"/data/t-0/{name}")
    check_against_the_batches(harness, start(harness)[1])


def test_no_older_snapshot_entry_outlives_the_last(harness: LogHarness) -> None:
    """Kafka and klamm 0.3 drop each expired entry on its own, and would then expect an old sequence number."""
    _, log = start(harness)
    now_ms = harness.clock.time_ms()
    for sequence, timestamp in enumerate([now_ms, now_ms - 1000]):
        harness.append(log, harness.batch(timestamp=timestamp, producer_id=1, producer_epoch=0, base_sequence=sequence))
    (stored,) = producer_snapshot.decode(producer_snapshot.encode(log.producers.producers.values()))
    assert [batch.timestamp for batch in stored.batches] == [now_ms - 1000, now_ms - 1000]


def test_each_batch_in_flight_is_a_duplicate_after_a_clean_restart(harness: LogHarness) -> None:
    def append_five(log):
        batches = [harness.batch(producer_id=1, producer_epoch=0, base_sequence=sequence) for sequence in range(5)]
        return [harness.append(log, batch).is_duplicate for batch in batches]

    dirs, log = start(harness)
    assert append_five(log) == [False] * 5
    dirs.close()
    assert append_five(start(harness)[1]) == [True] * 5


def test_many_restarts_with_few_writes_cause_no_warning(harness: LogHarness, caplog) -> None:
    for _ in range(40):
        dirs, log = start(harness)
        harness.append(log, harness.batch())
        dirs.close()
    assert [each.getMessage() for each in caplog.records if each.levelname == "WARNING"] == []


def killed_after_a_deletion(harness: LogHarness, writes: int, later_writes: int, is_flushed: bool) -> PartitionLog:
    """Delete the records up to a resume point and beyond, as the share coordinator does."""
    chance = random.Random(1)
    dirs, log = start(harness)
    for count in range(writes):
        write(harness, log, chance, epoch=count // 10)
    save(dirs, log)
    harness.clock.advance(0)
    for count in range(later_writes):
        write(harness, log, chance, epoch=(writes + count - 2) // 10)
    log.delete_records(log.log_end_offset - later_writes // 2)
    log.sync_log_start()
    if is_flushed:
        log.flush()  # the leader epochs below the log start offset are gone now
    dirs.release()
    return log


@pytest.mark.parametrize("is_flushed", [False, True])
@pytest.mark.parametrize("later_writes", [0, 1, 4])
def test_a_resume_point_still_counts_after_its_records_are_deleted(later_writes: int, is_flushed: bool) -> None:
    def work(writes: int) -> int:
        harness = LogHarness()
        before = killed_after_a_deletion(harness, writes, later_writes, is_flushed)
        logs = []
        count = bytecodes(lambda: logs.append(start(harness)[1]))
        (log,) = logs
        assert (log.log_start_offset, log.log_end_offset) == (before.log_start_offset, before.log_end_offset)
        assert log.epochs.entries() == before.epochs.entries()
        assert batches_of(log.producers) == batches_of(before.producers)
        assert log.active_segment.txn_index.entries == before.active_segment.txn_index.entries
        return count

    work(15)  # for the imports
    assert work(305) < 2 * work(35)


def test_a_failed_sync_of_a_resume_point_takes_the_directory_offline():
    harness = LogHarness()
    harness.disk = FaultyDisk()
    dirs, log = start(harness)
    harness.append(log)
    harness.disk.fail("fsync")
    save(dirs, log)
    assert log.log_dir.failure is not None
