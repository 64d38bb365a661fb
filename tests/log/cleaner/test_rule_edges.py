"""Rare cases of the cleaner's rules, in each of which a mistake would lose records or hide damage."""

from __future__ import annotations

import pytest

from klamm.kproto import records
from klamm.kproto.records import CONTROL_ABORT, CONTROL_COMMIT, CorruptBatch, Record, build_batch, control_key
from klamm.log.cleaner.plan import LastRecord
from klamm.log.segment.txn_index import AbortedTxn
from klamm.runtime.advances import Advances
from tests.log.cleaner.cleaned_batches import NOW, RETENTION, Cleaner, batch, clean, legacy_message, marker

PRODUCER = {"producer_id": 7, "producer_epoch": 0, "base_sequence": 0}


def _flipped(data: bytes) -> bytes:
    return data[:-2] + bytes([data[-2] ^ 1]) + data[-1:]


def _horizons(result) -> list[int | None]:
    return [one.delete_horizon_ms for one in result.batches]


@pytest.mark.parametrize("first_dirty_offset", [0, 1])
@pytest.mark.parametrize(
    "sound",
    [batch((0, "a", "11")), marker(0, CONTROL_COMMIT), legacy_message(0, b"a", b"11")],
    ids=["data", "marker", "legacy"],
)
def test_damage_is_found_in_every_kind_of_batch_whether_dirty_or_clean(sound, first_dirty_offset):
    with pytest.raises(CorruptBatch, match="CRC"):
        Cleaner([_flipped(sound)], [batch((1, "a", "2"))]).clean(first_dirty_offset=first_dirty_offset)


@pytest.mark.parametrize("first_dirty_offset", [0, 1])
def test_a_batch_whose_damaged_count_is_zero_is_not_removed_as_empty(first_dirty_offset):
    damaged = bytearray(batch((0, "a", "1")))
    damaged[records.HEADER_SIZE - 1] ^= 1
    with pytest.raises(CorruptBatch, match="CRC"):
        Cleaner([bytes(damaged)], [batch((1, "b", "2"))]).clean(first_dirty_offset=first_dirty_offset)


def test_a_damaged_message_replaces_nothing_in_an_earlier_segment():
    cleaner = Cleaner([legacy_message(0, b"a", b"11")], [_flipped(legacy_message(1, b"a", b"22"))])
    with pytest.raises(CorruptBatch, match="CRC"):
        cleaner.clean(segment_bytes=1)
    assert not [name for name in cleaner.disk.list_directory("/t-0") if name.endswith(".cleaned")]


def test_an_empty_batch_is_not_decompressed():
    header = records.validate_batch(batch((0, "a", "1")))
    empty = records.rebuild_batch(header, b"", count=0, attributes=1, base_timestamp=-1, max_timestamp=NOW)
    assert clean(empty).batches == []


def test_a_legacy_message_replaces_an_earlier_one():
    result = clean(legacy_message(0, b"a", b"1"), legacy_message(1, b"a", b"2"))
    assert result.rows == [(1, "a", "2")]
    stats = result.run.stats
    assert (stats.map_messages_read, stats.messages_read, stats.messages_written) == (2, 2, 1)


def test_everything_after_the_end_of_the_map_is_kept():
    rest = batch((2, "c", None), (3, None, "1"), delete_horizon_ms=NOW - 1)
    result = clean(batch((0, "a", "1"), (1, "b", "1")), rest, buffer_bytes=72)
    assert result.end_offset == 2
    assert result.rows[2:] == [(2, "c", None), (3, None, "1")]


def test_only_dirty_records_with_keys_take_room_in_the_map():
    result = clean(batch((0, "a", "1"), (1, "b", "1"), (2, "c", "1")), first_dirty_offset=2, upper_bound_offset=9)
    assert result.run.stats.buffer_utilization == 1 / ((1 << 20) // 24)
    assert clean(batch((0, "a", "1"), (1, "b", "1"), (2, None, "1")), buffer_bytes=72).end_offset == 4


def test_a_tombstone_outlasts_its_horizon_if_a_replica_may_lack_it():
    expired = batch((0, "a", None), delete_horizon_ms=NOW - 1)
    assert clean(expired, keeps_tombstones=True).rows == [(0, "a", None)]


def test_a_removed_tombstone_sets_no_horizon():
    assert _horizons(clean(batch((0, "a", None), (1, "a", "1")))) == [None]


def test_a_batch_that_loses_nothing_is_not_compressed_again():
    whole = batch(*[(n, f"k{n}", "abc" * n) for n in range(50)], compression=1, compression_level=1)
    assert bytes(clean(whole).batches[0].view) == whole


def test_a_batch_outside_of_the_transaction_is_not_aborted_with_it():
    aborted = batch((1, "b", "1"), transactional=True, **PRODUCER)
    log = batch((0, "a", "1")), aborted, batch((2, "a", "2"), **PRODUCER), marker(3, CONTROL_ABORT)
    result = clean(*log, aborted=[AbortedTxn(7, 1, 3, 4)])
    assert result.rows == [(2, "a", "2")]
    assert _horizons(result) == [None, None], "this pass has still seen a batch of the transaction"
    assert result.run.stats.messages_read == 3


def test_an_aborted_last_batch_of_a_producer_counts_as_read():
    log = batch((0, "b", "1"), transactional=True, **PRODUCER), marker(1, CONTROL_ABORT)
    result = clean(*log, aborted=[AbortedTxn(7, 0, 1, 2)], producers={7: LastRecord(0, 0)})
    assert [one.count for one in result.batches] == [0, 1]
    assert result.run.stats.messages_read == 2


def test_a_marker_outlasts_its_horizon_while_its_transaction_has_records():
    data = batch((0, "a", "1"), transactional=True, **PRODUCER)
    result = clean(data, marker(1, CONTROL_COMMIT, delete_horizon_ms=NOW - 1), marker(2, CONTROL_COMMIT))
    assert _horizons(result) == [None, NOW - 1, NOW + RETENTION]


@pytest.mark.parametrize(("producer_epoch", "counts"), [(0, [0]), (1, [])])
def test_an_empty_marker_is_kept_only_for_its_producers_last_epoch(producer_epoch, counts):
    empty = build_batch([], base_offset=0, last_offset=0, transactional=True, control=True, **PRODUCER)
    result = clean(empty, producers={7: LastRecord(None, producer_epoch)})
    assert [one.count for one in result.batches] == counts


@pytest.mark.parametrize(("value", "horizon_ms"), [(b"v", None), (None, NOW + RETENTION)])
def test_another_control_record_is_always_kept(value, horizon_ms):
    control = build_batch([Record(0, NOW, control_key(records.CONTROL_LEADER_CHANGE), value)], control=True)
    cleaner = Cleaner([control])
    assert _horizons(cleaner.clean()) == [horizon_ms]
    assert [one.count for one in cleaner.clean(NOW + RETENTION).batches] == [1]


@pytest.mark.parametrize(("advanced_at_ms", "rows"), [(NOW - 11, [(0, "a", None)]), (NOW - 10, [])])
def test_only_time_skipped_after_a_horizon_was_set_counts(advanced_at_ms, rows):
    tombstone = batch((0, "a", None), delete_horizon_ms=NOW - 10 + RETENTION)
    assert clean(tombstone, advances=Advances().with_another(advanced_at_ms, RETENTION)).rows == rows
