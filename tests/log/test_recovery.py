"""After any crash a log is a prefix of what was appended, with the indexes, epochs and producers of that prefix."""

from __future__ import annotations

import struct
from typing import Any

import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st

from klamm.kproto import errors, records
from klamm.kproto.errors import KafkaError
from klamm.kproto.records import Record, build_batch
from klamm.log.partition import partition_metadata, timestamps
from klamm.log.producers.producer_snapshot import encode
from klamm.runtime.io_thread import InlineIo
from tests.deferred_io import DeferredIo
from tests.disk.faulty_disk import FaultyDisk
from tests.log.conftest import LogHarness

SMALL = {"internal.segment.bytes": 2000, "index.interval.bytes": 300}


def everything(log: Any) -> bytes:
    parts = []
    offset = log.log_start_offset
    while offset < log.log_end_offset:
        data = bytes(log.read(offset, 1 << 30, max_offset=log.log_end_offset).data)
        parts.append(data)
        *_, last = records.batches(data)
        offset = last.next_offset
    return b"".join(parts)


def facts(log: Any) -> dict[str, Any]:
    """What must be equal in two logs of the same batches."""
    producers = log.producers.producers
    return {
        "end": log.log_end_offset,
        "bytes": everything(log),
        "epochs": log.epochs.entries(),
        "producers": {pid: encode([entry]) for pid, entry in producers.items()},
        "unstable": log.producers.first_unstable_offset,
        "segments": [(s.base_offset, s.size, s.max_timestamp) for s in log.segments],
        "offset indexes": [s.offset_index.entries() for s in log.segments],
        "time indexes": [s.time_index.entries() for s in list(log.segments)[:-1]],
    }


class Filler:
    """Append steps of (records, value size, kind) to a log. The kind selects time, epoch and producer."""

    def __init__(self, harness: Any, log: Any) -> None:
        self.harness, self.log = harness, log
        self.epoch = 0
        self.sequences: dict[int, int] = {}

    def append(self, steps: list[tuple[int, int, int]]) -> None:
        for count, size, kind in steps:
            self.harness.clock.advance(kind)
            fields: dict[str, Any] = {}
            if kind % 5 == 0:
                self.epoch += 1
            if kind % 2:
                producer_id = kind % 3 + 10 * (kind % 7 == 0)
                sequence = self.sequences.get(producer_id, 0)
                self.sequences[producer_id] = sequence + count
                fields = {"producer_id": producer_id, "producer_epoch": 0, "base_sequence": sequence}
                fields["transactional"] = producer_id >= 10
            self.harness.append(self.log, self.harness.batch(count, size=size, **fields), self.epoch)


STEPS = st.lists(st.tuples(st.integers(1, 4), st.integers(0, 300), st.integers(0, 41)), min_size=1, max_size=60)


@settings(suppress_health_check=[HealthCheck.function_scoped_fixture])
@given(
    steps=STEPS,
    flushed=st.integers(0, 60),
    cut=st.integers(0, 3000),
    tail=st.binary(max_size=100),
    lost=st.integers(0, 7),
)
def test_a_crash_leaves_a_prefix(steps: Any, flushed: int, cut: int, tail: bytes, lost: int) -> None:
    harness = LogHarness()
    log = harness.open(SMALL)
    filler = Filler(harness, log)
    filler.append(steps[:flushed])
    if flushed:
        log.flush()
    recovery_point = log.recovery_point
    synced = log.active_segment.size
    synced_base = log.active_segment.base_offset
    filler.append(steps[flushed:])
    active = log.active_segment
    # The crash: the last segment loses up to `cut` unsynced bytes, and ends with garbage.
    floor = synced if active.base_offset == synced_base else 0
    size = max(floor, active.size - cut)
    file = harness.disk.open(active.path)
    file.truncate(size)
    file.pwrite(tail, size)
    for bit, suffix in enumerate((".index", ".timeindex", ".snapshot")):
        if lost >> bit & 1:
            for segment in log.segments:
                harness.disk.remove(segment.path_of(suffix))

    recovered = harness.open(SMALL, recovery_point=recovery_point)
    end = kept = 0
    while kept < len(steps) and end + steps[kept][0] <= recovered.log_end_offset:
        end += steps[kept][0]
        kept += 1
    assert recovered.log_end_offset == end >= recovery_point
    again = LogHarness()
    model = again.open(SMALL)
    Filler(again, model).append(steps[:kept])
    got, wanted = facts(recovered), facts(model)
    # A single empty segment may be left of a roll whose first batch was lost.
    got_segments = [row for row in got.pop("segments") if row[1]]
    assert got_segments == [row for row in wanted.pop("segments") if row[1]]
    for name in ("offset indexes", "time indexes"):
        got_rows = [row for row in got.pop(name) if row]
        wanted_rows = [row for row in wanted.pop(name) if row]
        assert got_rows[: len(wanted_rows)] == wanted_rows
    assert got == wanted
    assert harness.append(recovered).base_offset == end, "appends continue"


@settings(max_examples=60, deadline=None)
@given(steps=STEPS)
def test_a_clean_stop_leaves_everything(steps: Any) -> None:
    harness = LogHarness()
    log = harness.open(SMALL)
    Filler(harness, log).append(steps)
    before = facts(log)
    log.close()
    reopened = harness.open(SMALL, is_clean=True, high_watermark=log.high_watermark)
    assert facts(reopened) == before
    assert reopened.recovery_point == reopened.log_end_offset == reopened.high_watermark


def test_a_flipped_bit_ends_the_log_there(harness: Any) -> None:
    log = harness.open({"internal.segment.bytes": 500})
    for _ in range(20):
        harness.append(log, harness.batch(2))
    third = log.segments[2]
    data = bytearray(harness.disk.read(third.path))
    data[-1] ^= 4
    harness.disk.open(third.path).pwrite(bytes(data), 0)
    batches = len(list(third.headers(0, third.size)))
    recovered = harness.open()
    assert recovered.log_end_offset == third.base_offset + 2 * (batches - 1)
    assert len(recovered.segments) == 3
    names = harness.disk.list_directory("/data/t-0")
    assert not [name for name in names if name[:20].isdigit() and int(name[:20]) > recovered.log_end_offset]


def test_batches_out_of_order_end_the_log(harness: Any) -> None:
    log = harness.open()
    for _ in range(5):
        harness.append(log, harness.batch(2))
    data = harness.disk.read(log.active_segment.path)
    one = len(data) // 5
    file = harness.disk.open(log.active_segment.path)
    file.pwrite(data[one : 2 * one], len(data))
    recovered = harness.open()
    assert recovered.log_end_offset == 10 and recovered.size_bytes == len(data)


def test_epochs_are_those_of_the_records_that_are_left(harness: Any) -> None:
    log = harness.open()
    for epoch in range(6):
        harness.append(log, epoch=epoch)
    log.close()
    harness.disk.write_atomic("/data/t-0/leader-epoch-checkpoint", b"0\n3\n0 0\n4 4\n9 7\n")
    again = harness.open(is_clean=True, log_start_offset=2)
    assert again.epochs.entries() == [(0, 2), (4, 4)]


def test_a_kill_behind_a_truncation_leaves_the_epochs_of_the_new_records(harness: Any) -> None:
    """Otherwise a replica with the old records would find both logs equal, and keep them."""
    log = harness.open()
    for epoch in (0, 0, 0, 1, 1):
        harness.append(log, epoch=epoch)
    log.roll()
    assert b"1 3" in harness.disk.read("/data/t-0/leader-epoch-checkpoint")
    log.truncate_to(3)
    for offset in (3, 4, 5):
        batch = harness.batch()
        records.set_offset_and_epoch(batch, offset, 0 if offset < 5 else 2)
        log.append_as_follower(batch)
    assert log.epochs.entries() == [(0, 0), (2, 5)]
    killed = harness.open(recovery_point=log.recovery_point)
    assert killed.epochs.entries() == [(0, 0), (2, 5)]
    assert killed.end_offset_for_epoch(1) == (0, 5)


@pytest.mark.parametrize(
    ("stored", "batches", "expected"),
    [
        # Compaction has removed the first batches of epoch 3 and all of epoch 4: only the file has them.
        ([(0, 0), (3, 10), (4, 14), (5, 20)], [(0, 0), (0, 9), (3, 12), (5, 22)], [(0, 0), (3, 10), (4, 14), (5, 20)]),
        # The file is older than the batches.
        ([(0, 0)], [(0, 0), (2, 1), (3, 2)], [(0, 0), (2, 1), (3, 2)]),
        # It is from before a truncation to 1.
        ([(0, 0), (1, 1), (4, 3)], [(0, 0), (0, 1), (0, 2), (3, 3), (5, 4)], [(0, 0), (3, 3), (5, 4)]),
        ([(0, 0), (4, 2)], [(0, 0), (3, 1), (4, 2)], [(0, 0), (3, 1), (4, 2)]),
    ],
)
def test_epochs_of_the_file_count_where_the_batches_agree(
    harness: Any, stored: Any, batches: Any, expected: Any
) -> None:
    log = harness.open()
    for epoch, offset in batches:
        batch = harness.batch()
        records.set_offset_and_epoch(batch, offset, epoch)
        log.append_as_follower(batch)
    lines = "".join(f"{epoch} {offset}\n" for epoch, offset in stored)
    harness.disk.write_atomic("/data/t-0/leader-epoch-checkpoint", f"0\n{len(stored)}\n{lines}".encode())
    assert harness.open(recovery_point=0).epochs.entries() == expected


def test_a_crash_after_a_roll_keeps_the_time_of_what_was_sealed(harness: Any) -> None:
    log = harness.open({"internal.segment.bytes": 250})
    harness.append(log, harness.batch(timestamp=7))
    harness.append(log, harness.batch(timestamp=5))
    log.flush()
    log.roll()
    again = harness.open(recovery_point=log.recovery_point)
    assert [segment.max_timestamp for segment in again.segments] == [7, -1]


def test_below_the_recovery_point_nothing_is_read_again(harness: Any) -> None:
    log = harness.open({"internal.segment.bytes": 500})
    for _ in range(20):
        harness.append(log, harness.batch(2))
    first = log.segments[0]
    harness.disk.open(first.path).pwrite(b"\xff", first.size - 1)
    assert harness.open(recovery_point=log.log_end_offset).log_end_offset == 40
    assert harness.open(recovery_point=0).log_end_offset < 40


@pytest.mark.parametrize("damage", ["missing", "garbage", "cut", "zeros"])
def test_indexes_are_rebuilt_when_first_used(harness: Any, damage: str) -> None:
    config = {"internal.segment.bytes": 3000, "index.interval.bytes": 200}
    log = harness.open(config)
    for _ in range(60):
        harness.append(log, harness.batch(2))
    before = facts(log)
    log.close()
    for segment in log.segments:
        for suffix in (".index", ".timeindex"):
            path = segment.path_of(suffix)
            data = harness.disk.read(path)
            if damage == "missing":
                harness.disk.remove(path)
            elif damage == "garbage":
                harness.disk.write_atomic(path, data[:-4] + b"\xff\xff\xff\xff")
            elif damage == "cut":
                harness.disk.write_atomic(path, b"")
            else:
                harness.disk.write_atomic(path, data + bytes(1000))
    reopened = harness.open(config, is_clean=True)
    assert everything(reopened) == before["bytes"]
    if damage in ("missing", "garbage", "zeros"):
        assert facts(reopened) == before


@pytest.mark.parametrize("shift", [1, -1, 40, 1 << 24])
def test_an_index_that_points_elsewhere_is_not_trusted(harness: Any, shift: int) -> None:
    config = {"internal.segment.bytes": 3000, "index.interval.bytes": 200}
    log = harness.open(config)
    for _ in range(60):
        harness.append(log, harness.batch(2))
    before = everything(log)
    one = len(harness.batch(2))
    log.close()
    for segment in log.segments:
        path = segment.path_of(".index")
        rows = list(struct.iter_unpack(">ii", harness.disk.read(path)))
        wrong = [(offset, max(0, position + shift)) for offset, position in rows[:-1]] + rows[-1:]
        harness.disk.write_atomic(path, b"".join(struct.pack(">ii", *row) for row in wrong))
    for read_first in (0, 50):
        reopened = harness.open(config, is_clean=True, high_watermark=log.high_watermark)
        for offset in range(read_first, log.log_end_offset):
            data = bytes(reopened.read(offset, 3 * one).data)
            batches = list(records.batches(data))
            assert batches[0].base_offset <= offset <= batches[0].last_offset
            assert sum(batch.size_bytes for batch in batches) == len(data)
        assert everything(reopened) == before


def test_damage_below_the_recovery_point_ends_no_loop(harness: Any) -> None:
    log = harness.open()
    for _ in range(5):
        harness.append(log, harness.batch(2))
    one = log.size_bytes // 5
    harness.disk.open(log.active_segment.path).pwrite(struct.pack(">i", -12), one + 8)
    log.reader.forget_positions()
    with pytest.raises(KafkaError) as caught:
        log.read(6, 1000)
    assert caught.value.code == errors.CORRUPT_MESSAGE
    assert len(log.read(0, 4 * one).data) == one


def test_log_start_beyond_the_end(harness: Any) -> None:
    log = harness.open()
    harness.append(log, harness.batch(5))
    again = harness.open(log_start_offset=50)
    assert (again.log_start_offset, again.log_end_offset, again.high_watermark) == (50, 50, 50)
    assert harness.append(again).base_offset == 50


@pytest.mark.parametrize("is_cleaned", [False, True])
def test_segments_that_lost_their_records_end_the_log(harness: Any, is_cleaned: bool) -> None:
    """After a power cut the first of three segments has a part of its records, and the others have none."""
    config = {**SMALL, "cleanup.policy": "compact"}
    log = harness.open(config)
    while len(log.segments) < 3:
        harness.append(log, harness.batch(2, size=300, key=b"k"))
    first, second, third = log.segments
    *_, last = records.batches(bytes(first.open_or_create().pread(first.size, 0)))
    first.open_or_create().truncate(first.size - last.size_bytes)
    second.open_or_create().truncate(0)
    third.open_or_create().truncate(0)
    again = harness.open(config, cleaned_offset=third.base_offset if is_cleaned else last.base_offset)
    if is_cleaned:  # compaction may have left the gap
        assert (len(again.segments), again.log_end_offset) == (3, third.base_offset)
        return
    assert (len(again.segments), again.log_end_offset) == (1, last.base_offset)
    assert [batch.next_offset for batch in records.batches(everything(again))][-1] == last.base_offset
    assert harness.append(again, harness.batch(2, size=300)).base_offset == last.base_offset
    names = harness.disk.list_directory(again.directory)
    assert [name for name in names if name.endswith(".log")] == [f"{0:020d}.log"]


def test_leftovers_are_removed(harness: Any) -> None:
    log = harness.open()
    harness.append(log, harness.batch(5))
    for name in ("00000000000000000009.log.deleted", "00000000000000000009.log.cleaned", "leader-epoch-checkpoint.tmp",
                 "00000000000000000009.index"):  # fmt: skip
        harness.disk.write_atomic(f"/data/t-0/{name}", b"x")
    harness.open()
    names = harness.disk.list_directory("/data/t-0")
    assert "00000000000000000000.log" in names and not [name for name in names if "9" in name or "tmp" in name]


def test_an_unreadable_snapshot_is_passed_over(harness: Any) -> None:
    log = harness.open({"internal.segment.bytes": 500})
    for n in range(20):
        harness.append(log, harness.batch(1, producer_id=5, producer_epoch=0, base_sequence=n))
    log.close()
    newest = f"/data/t-0/{log.log_end_offset:020d}.snapshot"
    harness.disk.write_atomic(newest, b"x" * 56)
    again = harness.open(is_clean=True)
    assert again.producers.producers[5].last_sequence == 19
    assert not harness.disk.exists(newest)


def test_malformed_epochs_do_not_stop_the_start(harness: Any) -> None:
    log = harness.open()
    harness.append(log, epoch=3)
    log.close()
    harness.disk.write_atomic("/data/t-0/leader-epoch-checkpoint", b"nonsense")
    assert harness.open().epochs.entries() == [(3, 0)]


def test_topic_ids(harness: Any) -> None:
    one, other = b"1" * 16, b"2" * 16
    log = harness.open(topic_id=one)
    assert log.topic_id == one and harness.open().topic_id == one
    with pytest.raises(partition_metadata.InconsistentTopicId):
        harness.open(topic_id=other)


def legacy_message(offset: int, magic: int, value: bytes) -> bytes:
    import zlib

    timestamp = struct.pack(">q", 1000 + offset) if magic else b""
    body = struct.pack(">bb", magic, 0) + timestamp + struct.pack(">ii", -1, len(value)) + value
    return struct.pack(">qiI", offset, len(body) + 4, zlib.crc32(body)) + body


def test_segments_with_messages_of_old_versions(harness: Any) -> None:
    harness.disk.make_directory("/data/t-0")
    old = [legacy_message(0, 0, b""), legacy_message(1, 1, b"one"), legacy_message(2, 1, b"two" * 100)]
    new = build_batch([Record(3, 2000, b"k", b"v")], base_offset=3)
    data = b"".join(old) + new
    harness.disk.write_atomic("/data/t-0/00000000000000000000.log", data + legacy_message(4, 1, b"x")[:-1])
    log = harness.open()
    assert (log.log_end_offset, log.size_bytes) == (4, len(data))
    assert everything(log) == data
    log.close()
    log = harness.open(is_clean=True, high_watermark=4)
    assert log.log_end_offset == 4
    assert bytes(log.read(2, 1 << 20).data) == old[2] + new


def test_a_segment_under_a_wrong_name_leads_no_reader_past_others(harness: Any) -> None:
    """Nothing is read below the recovery point, so a segment there may have the wrong file."""
    log = harness.open(SMALL)
    while len(log.segments) < 4:
        harness.clock.advance(10)
        harness.append(log, harness.batch(2, size=100))
    bases = [segment.base_offset for segment in log.segments]
    first_times = [segment.first_timestamp for segment in log.segments]
    stable, end = bases[2] + 1, log.log_end_offset
    log.close()
    harness.disk.write_atomic(f"/data/t-0/{0:020d}.log", harness.disk.read(f"/data/t-0/{bases[2]:020d}.log"))
    log = harness.open(SMALL, is_clean=True)
    log.update_high_watermark(end)
    assert next(iter(records.batches(log.read(0, 1 << 20).data))).base_offset == bases[1]
    read = records.batches(log.read(0, 1 << 20, max_offset=stable).data)
    assert all(batch.base_offset < bases[2] for batch in read), "the first entry must not lead to later batches"
    found = timestamps.offset_for_timestamp(log, 0)
    assert found is not None and (found.offset, found.timestamp) == (bases[1], first_times[1] - 1)


@pytest.mark.parametrize("recovery_point", [0, 2])
def test_a_segment_that_overlaps_the_one_before_is_removed(harness: Any, recovery_point: int) -> None:
    """A truncation to offset 2 had removed it, and a power cut has brought it back."""
    log = harness.open()
    harness.append(log, harness.batch(2))
    log.roll()
    harness.append(log, harness.batch(3, key=b"old"))
    path = log.active_segment.path
    old = harness.disk.read(path)
    log.truncate_to(2)
    harness.append(log, harness.batch(2, key=b"new"), epoch=1)
    harness.disk.write_atomic(path, old)
    recovered = harness.open(recovery_point=recovery_point, high_watermark=5)
    (batch,) = records.batches(bytes(recovered.read(2, 1 << 20).data))
    assert [record.key for record in records.iter_records(batch)] == [b"new", b"new"]
    assert (recovered.log_end_offset, recovered.epochs.epoch_for(3), harness.disk.exists(path)) == (4, 1, False)


@pytest.mark.parametrize("seed", range(8))
def test_a_segment_that_was_gone_at_an_unclean_start_stays_gone(harness: Any, seed: int) -> None:
    harness.disk = FaultyDisk(seed)
    log = harness.open()
    harness.disk.fsync_directory("/")
    harness.append(log)
    log.roll()
    harness.append(log)
    log.flush()
    path = log.active_segment.path
    harness.disk.rename(path, f"{path}.deleted")  # the first step of a truncation
    harness.disk.process_kill()
    assert harness.open().log_end_offset == 1
    harness.disk.power_cut()
    assert harness.open().log_end_offset == 1


@pytest.mark.parametrize("stray", ["empty", "misnamed"])
def test_a_segment_that_overlaps_only_by_its_name_costs_no_records(harness: Any, stray: str) -> None:
    log = harness.open()
    harness.append(log, harness.batch(3))
    log.roll()
    harness.append(log, harness.batch(3))
    path = f"/data/t-0/{1:020}.log"
    if stray == "empty":
        harness.disk.write_atomic(path, b"")
    else:
        harness.disk.rename(log.active_segment.path, path)
    recovered = harness.open()
    assert (recovered.log_end_offset, recovered.size_bytes, len(recovered.segments)) == (6, log.size_bytes, 2)


@pytest.mark.parametrize(("cleaned_offset", "gap_offset"), [(0, 1), (2, None)])
def test_a_gap_between_unsynced_segments_is_reported_once(harness: Any, cleaned_offset: int, gap_offset: Any) -> None:
    log = harness.open()
    harness.append(log)
    path, size = log.active_segment.path, log.active_segment.size
    harness.append(log)
    log.roll()
    harness.append(log)
    assert harness.open().take_gap() is None
    harness.disk.open(path).truncate(size)
    recovered = harness.open(cleaned_offset=cleaned_offset)
    assert (recovered.log_end_offset, recovered.take_gap(), recovered.take_gap()) == (3, gap_offset, None)


def test_a_new_log_tries_to_read_no_file(monkeypatch: pytest.MonkeyPatch) -> None:
    harness = LogHarness()
    monkeypatch.setattr(harness.disk, "read", pytest.fail)
    assert harness.open().log_end_offset == 0


@pytest.mark.parametrize("seed", range(10))
def test_a_torn_segment_below_the_log_start_does_not_cost_synced_records(harness, seed):
    harness.disk = disk = FaultyDisk(seed)
    harness.flusher = DeferredIo()  # the process is killed before it syncs anything
    log = harness.open()
    disk.fsync_directory("/")
    for _ in range(2):
        harness.append(log, harness.batch(size=3000))
        log.roll()
    disk.process_kill()

    harness.flusher = InlineIo()
    log = harness.open(log_start_offset=2)
    harness.append(log)
    log.flush()
    disk.power_cut()

    assert harness.open(log_start_offset=2).log_end_offset == 3


@pytest.mark.parametrize("seed", range(10))
def test_segments_stay_removed_if_a_killed_truncation_has_removed_them_all(harness, seed):
    harness.disk = disk = FaultyDisk(seed)
    log = harness.open()
    disk.fsync_directory("/")
    harness.append(log, harness.batch(5))
    log.roll()
    harness.append(log)
    log.flush()
    for name in disk.list_directory(log.directory):
        if name.startswith("0"):
            disk.rename(f"{log.directory}/{name}", f"{log.directory}/{name}.deleted")
    disk.process_kill()

    harness.append(harness.open())
    disk.power_cut()

    assert not disk.exists(log.active_segment.path)
