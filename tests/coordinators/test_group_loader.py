"""Loading groups from the log: incremental loading, the errors that clients get meanwhile, and corrupt logs."""

from __future__ import annotations

from typing import Any

import pytest

from klamm.coordinators.groups.group_records import offset_record
from klamm.coordinators.groups.offsets.group_offsets import OffsetReader
from klamm.coordinators.runtime.coordinator_record import CoordinatorRecord
from klamm.kproto import errors
from klamm.kproto.formats.group_records import LegacyOffsetCommitKey, LegacyOffsetCommitValue, OffsetCommitValue
from klamm.kproto.records import Record, build_batch
from tests.coordinators.group_harness import SETTINGS, GroupHarness, result


def filled(groups: int = 3) -> GroupHarness:
    lab = GroupHarness(SETTINGS._replace(load_buffer_size_bytes=1000))
    for i in range(groups):
        assert lab.commit(f"g{i}", i) == 0
    return lab


def fill_more(lab: GroupHarness, records: int) -> None:
    """One batch of many offsets."""
    value = OffsetCommitValue(offset=7, metadata="", commit_timestamp=lab.clock.time_ms())
    rows = [offset_record("many", "t", index, value) for index in range(records)]
    lab.partition.append(build_batch([Record(i, 0, r.encode_key(), r.encode_value()) for i, r in enumerate(rows)]))


async def test_a_long_log_is_loaded_between_other_work() -> None:
    lab = filled()
    fill_more(lab, 4000)
    lab.restart()
    assert lab.commit("g", 1) == errors.COORDINATOR_LOAD_IN_PROGRESS
    assert lab.member().ask_join().error_code == errors.COORDINATOR_LOAD_IN_PROGRESS
    assert lab.member().heartbeat() == 0  # as in Kafka
    assert lab.describe("g").error_code == errors.COORDINATOR_LOAD_IN_PROGRESS
    assert result(lab.coordinator.list_groups((), ())).error_code == errors.COORDINATOR_LOAD_IN_PROGRESS
    assert lab.fetch("g").error_code == errors.COORDINATOR_LOAD_IN_PROGRESS
    lab.advance(0)
    assert [lab.offsets(f"g{i}") for i in range(3)] == [{("t", 0): i} for i in range(3)]
    assert len(lab.offsets("many")) == 4000


async def test_offsets_of_a_topic_deleted_during_the_load_are_deleted() -> None:
    lab = filled()
    fill_more(lab, 4000)
    lab.restart()
    lab.delete_topics({b"\x01" * 16: "t"})
    lab.advance(0)
    assert (lab.offsets("g0"), lab.offsets("many")) == ({}, {})


async def test_offsets_do_not_go_back_when_a_new_leader_has_a_lower_high_watermark() -> None:
    lab = filled()
    lab.partition.high_watermark = 2
    lab.restart()
    fetched: Any = lab.coordinator.offsets(OffsetReader("g2"), None, require_stable=False)
    assert not fetched.is_resolved
    lab.partition.commit()
    assert fetched.result().topics["t"][0].offset == 2
    assert lab.offsets("g2") == {("t", 0): 2}


async def test_a_load_stops_with_the_leadership() -> None:
    lab = filled()
    fill_more(lab, 4000)
    lab.restart()
    lab.coordinator.on_resigned(0)
    lab.advance(0)
    assert lab.commit("g", 1) == errors.NOT_COORDINATOR
    assert lab.clock.pending == 0


async def test_leading_again_loads_again() -> None:
    lab = filled(3)
    lab.coordinator.on_leadership(0, lab.partition)
    assert lab.offsets("g2") == {("t", 0): 2}


async def test_a_damaged_log_is_not_served(caplog: pytest.LogCaptureFixture) -> None:
    """Its groups have no coordinator. As in Kafka clients look it up again, and find this broker."""
    lab = filled(3)
    sound = bytes(lab.partition.data)
    lab.partition.append(build_batch([Record(0, 0, b"\x00\x01\x00", b"\x00\x04")]))
    lab.restart()
    assert lab.commit("g", 1) == lab.fetch("g0").error_code == errors.NOT_COORDINATOR
    assert (listed := result(lab.coordinator.list_groups((), ()))).groups == [] and not listed.error_code
    assert "cannot load __consumer_offsets-0, its clients have no coordinator; retrying in 1 s" in caplog.text
    lab.delete_topics({b"\x01" * 16: "t"})
    lab.partition.data = bytearray(sound)  # it is repaired, and led again
    lab.coordinator.on_leadership(0, lab.partition)
    assert lab.offsets("g2") == {("t", 0): 2}


@pytest.mark.parametrize(
    ("key", "value"),
    [(b"\x00\x63whatever", b"\x00\x00"), (b"\x00\x63", None), (b"\x00\x03\x00\x01g", b"\x00\x00\x00\x00\x00\x01\x00")],
    ids=["unknown type", "unknown tombstone", "a consumer group"],
)
async def test_records_of_other_types_are_skipped(key: bytes, value: bytes | None) -> None:
    lab = filled(1)
    lab.partition.append(build_batch([Record(0, 0, key, value)]))
    lab.commit("after", 9)
    lab.restart()
    assert (lab.offsets("g0"), lab.offsets("after")) == ({("t", 0): 0}, {("t", 0): 9})


async def test_a_log_with_deleted_records_and_legacy_offsets() -> None:
    lab = GroupHarness()
    lab.commit("gone", 1)
    record = CoordinatorRecord(
        LegacyOffsetCommitKey(group="old", topic="t", partition=2),
        LegacyOffsetCommitValue(offset=4, metadata="x", commit_timestamp=5),
    )
    lab.partition.append(build_batch([Record(0, 0, record.encode_key(), record.encode_value())]))
    lab.partition.log_start_offset = 1
    lab.restart()
    assert (lab.offsets("gone"), lab.offsets("old")) == ({}, {("t", 2): 4})


async def test_transaction_markers_end_pending_offsets() -> None:
    from klamm.kproto.formats.group_records import OffsetCommitKey, OffsetCommitValue
    from klamm.kproto.records import control_key

    lab = GroupHarness()
    for producer, marker in ((1, 1), (2, 0)):
        record = CoordinatorRecord(
            OffsetCommitKey(group="g", topic="t", partition=producer),
            OffsetCommitValue(offset=5, metadata="", commit_timestamp=0),
            4,
        )
        fields = {"producer_id": producer, "producer_epoch": 0, "transactional": True}
        rows = [Record(0, 0, record.encode_key(), record.encode_value())]
        lab.partition.append(build_batch(rows, base_sequence=0, **fields))  # type: ignore[arg-type]
        marks = [Record(0, 0, control_key(marker), b"\x00\x00\x00\x00\x00\x00")]
        lab.partition.append(build_batch(marks, control=True, **fields))  # type: ignore[arg-type]
    lab.restart()
    assert lab.offsets("g") == {("t", 1): 5}
    assert not lab.shard.offset_table.has_pending("g")
