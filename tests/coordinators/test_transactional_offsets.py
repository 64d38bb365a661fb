"""Offsets committed with TxnOffsetCommit, which take effect only when the transaction commits."""

from __future__ import annotations

from typing import Any

import pytest

from klamm.coordinators.runtime.coordinator_record import EndTransaction, Producer
from klamm.kproto import errors
from klamm.kproto.messages.offset_commit import OffsetCommitRequest
from klamm.runtime.reply import Reply
from klamm.runtime.steps import run_to_completion
from tests.coordinators.group_harness import SETTINGS, GroupHarness, result

PRODUCER = Producer(5, 0)
DAY_MS = 86400000


@pytest.fixture
async def harness() -> GroupHarness:
    return GroupHarness(SETTINGS._replace(offsets_retention_ms=DAY_MS, offsets_retention_check_interval_ms=DAY_MS // 2))


def commit(harness: GroupHarness, offset: int, group: str = "g", version: int = 6, **fields: Any) -> int:
    """The error code of a commit in the transaction of PRODUCER."""
    row = OffsetCommitRequest.OffsetCommitRequestTopic
    partitions = [row.OffsetCommitRequestPartition(partition_index=0, committed_offset=offset, committed_metadata="m")]
    request = OffsetCommitRequest(group_id=group, topics=[row(name="t", partitions=partitions)], **fields)
    prepared = run_to_completion(harness.coordinator.prepare_commit(request))
    answer = harness.coordinator.commit_in_transaction(version, request, prepared, PRODUCER)
    code: int = result(answer).topics[0].partitions[0].error_code
    return code


def end(harness: GroupHarness, is_commit: bool = True, producer: Producer = PRODUCER) -> int | Reply[int]:
    return harness.coordinator.end_transaction(0, EndTransaction(producer, is_commit))


def stable(harness: GroupHarness) -> tuple[int, int]:
    """The error code and the offset for a consumer that requires stable offsets."""
    found = harness.fetch("g", {"t": [0]}, stable=True).topics[0].partitions[0]
    return found.error_code, found.committed_offset


@pytest.mark.parametrize(("is_commit", "expected"), [(True, 7), (False, 3)])
async def test_offsets_are_pending_until_the_transaction_ends(
    harness: GroupHarness, is_commit: bool, expected: int
) -> None:
    harness.commit("g", 3)
    assert commit(harness, 7) == errors.NONE
    for _ in range(2):
        assert harness.offsets("g") == {("t", 0): 3}
        assert stable(harness) == (errors.UNSTABLE_OFFSET_COMMIT, -1)
        harness.restart()
    assert end(harness, is_commit) == errors.NONE
    for _ in range(2):
        assert harness.offsets("g") == {("t", 0): expected}
        assert stable(harness) == (errors.NONE, expected)
        harness.restart()


async def test_offsets_show_when_the_marker_is_replicated(harness: GroupHarness) -> None:
    harness.commit("g", 3)
    commit(harness, 7)
    harness.partition.commits = False
    ended = end(harness)
    assert isinstance(ended, Reply) and not ended.is_resolved
    assert harness.offsets("g") == {("t", 0): 3}
    harness.partition.commit()
    assert ended.result() == errors.NONE
    assert harness.offsets("g") == {("t", 0): 7}


async def test_a_marker_for_a_partition_that_is_not_served_here(harness: GroupHarness) -> None:
    assert harness.coordinator.end_transaction(1, EndTransaction(PRODUCER, True)) == errors.NOT_COORDINATOR
    harness.partition.refuse = errors.NOT_ENOUGH_REPLICAS
    assert end(harness) == errors.COORDINATOR_NOT_AVAILABLE


async def test_who_may_commit(harness: GroupHarness) -> None:
    member = {"generation_id_or_member_epoch": 1, "member_id": "m"}
    assert commit(harness, 1, **member) == errors.GROUP_ID_NOT_FOUND
    assert commit(harness, 1, version=5, **member) == errors.ILLEGAL_GENERATION
    consumer = harness.member()
    harness.stable(consumer)
    own = {"generation_id_or_member_epoch": consumer.generation, "member_id": consumer.id}
    assert commit(harness, 1, **own) == errors.NONE
    assert commit(harness, 1, **{**own, "member_id": "m"}) == errors.UNKNOWN_MEMBER_ID
    assert commit(harness, 1, **{**own, "generation_id_or_member_epoch": 9}) == errors.ILLEGAL_GENERATION
    assert commit(harness, 1) == errors.NONE, "old producers name no member"
    assert harness.commit("g", 1) == errors.UNKNOWN_MEMBER_ID
    harness.member(instance="static").join()
    consumer.join()
    harness.advance(harness.settings.initial_rebalance_delay_ms)
    own["generation_id_or_member_epoch"] = consumer.joined().generation_id
    assert commit(harness, 1, **own) == errors.NONE, "also while the assignment is missing"
    assert consumer.commit(1) == errors.REBALANCE_IN_PROGRESS


async def test_pending_offsets_do_not_expire(harness: GroupHarness) -> None:
    harness.commit("g", 3)
    commit(harness, 7)
    harness.advance(3 * DAY_MS)
    assert harness.offsets("g") == {("t", 0): 3}
    end(harness, is_commit=False)
    harness.advance(DAY_MS)
    assert harness.offsets("g") == {}
