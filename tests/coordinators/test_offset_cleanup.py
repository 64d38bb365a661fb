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
async def lab() -> GroupHarness:
    return GroupHarness(SETTINGS._replace(offsets_retention_ms=DAY_MS, offsets_retention_check_interval_ms=DAY_MS // 2))


def fill(lab: GroupHarness, groups: int, offsets: int, topic: str = "a-topic-with-a-name") -> None:
    """Each group commits offsets for that many partitions of a topic with id OLD."""
    for group in range(groups):
        partitions = [
            Topic.OffsetCommitRequestPartition(partition_index=i, committed_offset=1, committed_metadata="")
            for i in range(offsets)
        ]
        request = OffsetCommitRequest(
            group_id=f"group-{group}", topics=[Topic(name=topic, topic_id=OLD, partitions=partitions)]
        )
        answer: Any = result(lab.coordinator.commit_offsets(lab.context(8, 9), request))
        assert {p.error_code for p in answer.topics[0].partitions} == {0}


def left(lab: GroupHarness) -> tuple[int, int]:
    """The numbers of groups and offsets after a restart."""
    lab.restart()
    lab.advance(0)
    return len(lab.shard.groups), len(committed_offsets(lab.shard))


@pytest.mark.parametrize("why", ["expired", "deleted"])
async def test_more_tombstones_than_a_batch_holds(lab: GroupHarness, why: str) -> None:
    fill(lab, 20, 100)
    lab.partition.batch_bytes_max = 20000  # all 2,000 together have 100,000 bytes
    if why == "deleted":
        lab.delete_topics({OLD: "a-topic-with-a-name"})
        lab.advance(0)
        assert left(lab) == (20, 0)
    else:
        lab.advance(DAY_MS)
        assert left(lab) == (0, 0)


async def test_portions_fit_a_small_limit_of_the_log(lab: GroupHarness) -> None:
    fill(lab, 1, 300)
    lab.partition.batch_bytes_max = 500
    lab.delete_topics({OLD: "a-topic-with-a-name"})
    lab.advance(0)
    assert left(lab) == (1, 0)


async def test_a_group_with_more_offsets_than_a_batch_holds_can_be_deleted(lab: GroupHarness) -> None:
    fill(lab, 1, 300)
    lab.partition.batch_bytes_max = 500
    assert result(lab.coordinator.delete_groups(["group-0"]))[0].error_code == errors.NONE
    assert left(lab) == (0, 0)


async def test_a_topic_that_was_created_again_keeps_its_own_offsets(lab: GroupHarness) -> None:
    for group, topic_id in (("old", OLD), ("new", NEW), ("unknown", bytes(16))):
        lab.commit(group, 1, topic_id=topic_id)
    lab.commit("old", 2, "u", topic_id=NEW)
    lab.delete_topics({OLD: "t"})
    assert [lab.offsets(group) for group in ("old", "new", "unknown")] == [{("u", 0): 2}, {("t", 0): 1}, {}]


async def test_cleanup_gives_way_to_requests_and_sees_their_changes(lab: GroupHarness) -> None:
    fill(lab, 100, 100)
    for step in (DAY_MS // 2, DAY_MS // 2 - 1):
        lab.advance(step)
    batches = lab.partition.batches
    turns: list[int] = []
    later = lab.clock.call_later

    def call_later(delay_ms: float, callback: Any) -> Any:
        turns.append(lab.partition.batches)
        if len(turns) == 1:
            lab.commit("group-99", 5, "a-topic-with-a-name")  # in use again before it is cleaned up
        return later(delay_ms, callback)

    lab.clock.call_later = call_later  # type: ignore[method-assign]
    lab.advance(1)
    lab.clock.call_later = later  # type: ignore[method-assign]
    assert lab.partition.batches - batches > 10000 // STEPS
    assert len(turns) > 1, "all in one turn of the event loop"
    assert lab.offsets("group-99") == {("a-topic-with-a-name", 0): 5}
    assert left(lab) == (1, 1)


async def test_cleanup_ends_with_the_leadership(lab: GroupHarness) -> None:
    fill(lab, 100, 100)
    lab.delete_topics({OLD: "a-topic-with-a-name"})
    written = lab.partition.batches
    lab.coordinator.on_resigned(0)
    lab.advance(0)
    assert lab.partition.batches == written
    assert lab.clock.pending == 0


async def test_a_refused_tombstone_is_a_warning(lab: GroupHarness, caplog: pytest.LogCaptureFixture) -> None:
    fill(lab, 1, 3)
    lab.partition.refuse = errors.NOT_ENOUGH_REPLICAS
    lab.delete_topics({OLD: "a-topic-with-a-name"})
    assert "cannot append cleanup records to __consumer_offsets-0" in caplog.text


async def test_tombstones_are_for_offsets_alone(lab: GroupHarness) -> None:
    fill(lab, 1, 3)
    lab.delete_topics({OLD: "a-topic-with-a-name"})
    gone = [r.key.partition for r in lab.partition.records() if r.value is None and isinstance(r.key, OffsetCommitKey)]
    assert gone == [0, 1, 2]
