"""Cleanup of more offsets than fit in one batch or one event loop iteration."""

from __future__ import annotations

from typing import Any

import pytest

from klamm.coordinators.runtime.chunked_append import STEPS
from klamm.kproto import errors
from klamm.kproto.formats.group_records import OffsetCommitKey
from klamm.kproto.messages.offset_commit import OffsetCommitRequest
from tests.coordinators.group_harness import SETTINGS, GroupHarness, committed_offsets, result

DAY_MS = 86_400_000
OLD, NEW = b"\x01" * 16, b"\x02" * 16
Topic = OffsetCommitRequest.OffsetCommitRequestTopic


@pytest.fixture
async def harness() -> GroupHarness:
    return GroupHarness(SETTINGS._replace(offsets_retention_ms=DAY_MS, offsets_retention_check_interval_ms=DAY_MS // 2))


def fill(harness: GroupHarness, groups: int, offsets: int, topic: str = "a-topic-with-a-name") -> None:
    """Each group commits offsets for that many partitions of a topic with id OLD."""
    for group in range(groups):
        partitions = [
            Topic.OffsetCommitRequestPartition(partition_index=i, committed_offset=1, committed_metadata="")
            for i in range(offsets)
        ]
        request = OffsetCommitRequest(
            group_id=f"group-{group}", topics=[Topic(name=topic, topic_id=OLD, partitions=partitions)]
        )
        answer: Any = result(harness.coordinator.commit_offsets(harness.context(8, 9), request))
        assert {p.error_code for p in answer.topics[0].partitions} == {0}


def left(harness: GroupHarness) -> tuple[int, int]:
    """The numbers of groups and offsets after a restart."""
    harness.restart()
    harness.advance(0)
    return len(harness.shard.groups), len(committed_offsets(harness.shard))


@pytest.mark.parametrize("why", ["expired", "deleted"])
async def test_more_tombstones_than_a_batch_holds(harness: GroupHarness, why: str) -> None:
    fill(harness, 20, 100)
    harness.partition.batch_bytes_max = 20000  # all 2,000 together have 100,000 bytes
    if why == "deleted":
        harness.delete_topics({OLD: "a-topic-with-a-name"})
        harness.advance(0)
        assert left(harness) == (20, 0)
    else:
        harness.advance(DAY_MS)
        assert left(harness) == (0, 0)


async def test_portions_fit_a_small_limit_of_the_log(harness: GroupHarness) -> None:
    fill(harness, 1, 300)
    harness.partition.batch_bytes_max = 500
    harness.delete_topics({OLD: "a-topic-with-a-name"})
    harness.advance(0)
    assert left(harness) == (1, 0)


async def test_a_group_with_more_offsets_than_a_batch_holds_can_be_deleted(harness: GroupHarness) -> None:
    fill(harness, 1, 300)
    harness.partition.batch_bytes_max = 500
    assert result(harness.coordinator.delete_groups(["group-0"]))[0].error_code == errors.NONE
    assert left(harness) == (0, 0)


async def test_a_topic_that_was_created_again_keeps_its_own_offsets(harness: GroupHarness) -> None:
    for group, topic_id in (("old", OLD), ("new", NEW), ("unknown", bytes(16))):
        harness.commit(group, 1, topic_id=topic_id)
    harness.commit("old", 2, "u", topic_id=NEW)
    harness.delete_topics({OLD: "t"})
    assert [harness.offsets(group) for group in ("old", "new", "unknown")] == [{("u", 0): 2}, {("t", 0): 1}, {}]


async def test_cleanup_gives_way_to_requests_and_sees_their_changes(harness: GroupHarness) -> None:
    fill(harness, 100, 100)
    for step in (DAY_MS // 2, DAY_MS // 2 - 1):
        harness.advance(step)
    batches = harness.partition.batches
    turns: list[int] = []
    later = harness.clock.call_later

    def call_later(delay_ms: float, callback: Any) -> Any:
        turns.append(harness.partition.batches)
        if len(turns) == 1:
            harness.commit("group-99", 5, "a-topic-with-a-name")  # in use again before it is cleaned up
        return later(delay_ms, callback)

    harness.clock.call_later = call_later  # type: ignore[method-assign]
    harness.advance(1)
    harness.clock.call_later = later  # type: ignore[method-assign]
    assert harness.partition.batches - batches > 10000 // STEPS
    assert len(turns) > 1, "all in one turn of the event loop"
    assert harness.offsets("group-99") == {("a-topic-with-a-name", 0): 5}
    assert left(harness) == (1, 1)


async def test_cleanup_ends_with_the_leadership(harness: GroupHarness) -> None:
    fill(harness, 100, 100)
    harness.delete_topics({OLD: "a-topic-with-a-name"})
    written = harness.partition.batches
    harness.coordinator.on_resigned(0)
    harness.advance(0)
    assert harness.partition.batches == written
    assert harness.clock.pending == 0


async def test_a_refused_tombstone_is_a_warning(harness: GroupHarness, caplog: pytest.LogCaptureFixture) -> None:
    fill(harness, 1, 3)
    harness.partition.refuse = errors.NOT_ENOUGH_REPLICAS
    harness.delete_topics({OLD: "a-topic-with-a-name"})
    assert "cannot append cleanup records to __consumer_offsets-0" in caplog.text


async def test_tombstones_are_for_offsets_alone(harness: GroupHarness) -> None:
    fill(harness, 1, 3)
    harness.delete_topics({OLD: "a-topic-with-a-name"})
    gone = [
        r.key.partition for r in harness.partition.records() if r.value is None and isinstance(r.key, OffsetCommitKey)
    ]
    assert gone == [0, 1, 2]
