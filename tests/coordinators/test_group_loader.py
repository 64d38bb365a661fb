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
    harness = GroupHarness(SETTINGS._replace(load_buffer_size_bytes=1000))
    for i in range(groups):
        assert harness.commit(f"g{i}", i) == 0
    return harness


def fill_more(harness: GroupHarness, records: int) -> None:
    """One batch of many offsets."""
    value = OffsetCommitValue(offset=7, metadata="", commit_timestamp=harness.clock.time_ms())
    rows = [offset_record("many", "t", index, value) for index in range(records)]
    harness.partition.append(build_batch([Record(i, 0, r.encode_key(), r.encode_value()) for i, r in enumerate(rows)]))


async def test_a_long_log_is_loaded_between_other_work() -> None:
    harness = filled()
    fill_more(harness, 4000)
    harness.restart()
    assert harness.commit("g", 1) == errors.COORDINATOR_LOAD_IN_PROGRESS
    assert harness.member().ask_join().error_code == errors.COORDINATOR_LOAD_IN_PROGRESS
    assert harness.member().heartbeat() == 0  # as in Kafka
    assert harness.describe("g").error_code == errors.COORDINATOR_LOAD_IN_PROGRESS
    assert result(harness.coordinator.list_groups((), ())).error_code == errors.COORDINATOR_LOAD_IN_PROGRESS
    assert harness.fetch("g").error_code == errors.COORDINATOR_LOAD_IN_PROGRESS
    harness.advance(0)
    assert [harness.offsets(f"g{i}") for i in range(3)] == [{("t", 0): i} for i in range(3)]
    assert len(harness.offsets("many")) == 4000


async def test_offsets_of_a_topic_deleted_during_the_load_are_deleted() -> None:
    harness = filled()
    fill_more(harness, 4000)
    harness.restart()
    harness.delete_topics({b"\x01" * 16: "t"})
    harness.advance(0)
    assert (harness.offsets("g0"), harness.offsets("many")) == ({}, {})


async def test_offsets_do_not_go_back_when_a_new_leader_has_a_lower_high_watermark() -> None:
    harness = filled()
    harness.partition.high_watermark = 2
    harness.restart()
    fetched: Any = harness.coordinator.offsets(OffsetReader("g2"), None, require_stable=False)
    assert not fetched.is_resolved
    harness.partition.commit()
    assert fetched.result().topics["t"][0].offset == 2
    assert harness.offsets("g2") == {("t", 0): 2}


async def test_a_load_stops_with_the_leadership() -> None:
    harness = filled()
    fill_more(harness, 4000)
    harness.restart()
    harness.coordinator.on_resigned(0)
    harness.advance(0)
    assert harness.commit("g", 1) == errors.NOT_COORDINATOR
    assert harness.clock.pending == 0


async def test_leading_again_loads_again() -> None:
    harness = filled(3)
    harness.coordinator.on_leadership(0, harness.partition)
    assert harness.offsets("g2") == {("t", 0): 2}


async def test_a_damaged_log_is_not_served(caplog: pytest.LogCaptureFixture) -> None:
    """Its groups have no coordinator. As in Kafka clients look it up again, and find this broker."""
    harness = filled(3)
    sound = bytes(harness.partition.data)
    harness.partition.append(build_batch([Record(0, 0, b"\x00\x01\x00", b"\x00\x04")]))
    harness.restart()
    assert harness.commit("g", 1) == harness.fetch("g0").error_code == errors.NOT_COORDINATOR
    assert (listed := result(harness.coordinator.list_groups((), ()))).groups == [] and not listed.error_code
    assert "cannot load __consumer_offsets-0, its clients have no coordinator; retrying in 1 s" in caplog.text
    harness.delete_topics({b"\x01" * 16: "t"})
    harness.partition.data = bytearray(sound)  # it is repaired, and led again
    harness.coordinator.on_leadership(0, harness.partition)
    assert harness.offsets("g2") == {("t", 0): 2}


@pytest.mark.parametrize(
    ("key", "value"),
    [(b"\x00\x63whatever", b"\x00\x00"), (b"\x00\x63", None), (b"\x00\x03\x00\x01g", b"\x00\x00\x00\x00\x00\x01\x00")],
    ids=["unknown type", "unknown tombstone", "a consumer group"],
)
async def test_records_of_other_types_are_skipped(key: bytes, value: bytes | None) -> None:
    harness = filled(1)
    harness.partition.append(build_batch([Record(0, 0, key, value)]))
    harness.commit("after", 9)
    harness.restart()
    assert (harness.offsets("g0"), harness.offsets("after")) == ({("t", 0): 0}, {("t", 0): 9})


async def test_a_log_with_deleted_records_and_legacy_offsets() -> None:
    harness = GroupHarness()
    harness.commit("gone", 1)
    record = CoordinatorRecord(
        LegacyOffsetCommitKey(group="old", topic="t", partition=2),
        LegacyOffsetCommitValue(offset=4, metadata="x", commit_timestamp=5),
    )
    harness.partition.append(build_batch([Record(0, 0, record.encode_key(), record.encode_value())]))
    harness.partition.log_start_offset = 1
    harness.restart()
    assert (harness.offsets("gone"), harness.offsets("old")) == ({}, {("t", 2): 4})


async def test_transaction_markers_end_pending_offsets() -> None:
    from klamm.kproto.formats.group_records import OffsetCommitKey, OffsetCommitValue
    from klamm.kproto.records import control_key

    harness = GroupHarness()
    for producer, marker in ((1, 1), (2, 0)):
        record = CoordinatorRecord(
            OffsetCommitKey(group="g", topic="t", partition=producer),
            OffsetCommitValue(offset=5, metadata="", commit_timestamp=0),
            4,
        )
        fields = {"producer_id": producer, "producer_epoch": 0, "transactional": True}
        rows = [Record(0, 0, record.encode_key(), record.encode_value())]
        harness.partition.append(build_batch(rows, base_sequence=0, **fields))  # type: ignore[arg-type]
        marks = [Record(0, 0, control_key(marker), b"\x00\x00\x00\x00\x00\x00")]
        harness.partition.append(build_batch(marks, control=True, **fields))  # type: ignore[arg-type]
    harness.restart()
    assert harness.offsets("g") == {("t", 1): 5}
    assert not harness.shard.offset_table.has_pending("g")
