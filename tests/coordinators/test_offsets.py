"""Committed offsets: commits, retention and deletion."""

from __future__ import annotations

from typing import Any

import pytest

from klamm.coordinators.groups.offsets.offset_table import OffsetTable
from klamm.coordinators.runtime.coordinator_record import CoordinatorRecord, EndTransaction, Producer
from klamm.kproto import errors
from klamm.kproto.formats.group_records import OffsetCommitKey, OffsetCommitValue
from tests.coordinators.group_harness import SETTINGS, GroupHarness, subscription

HOUR_MS = 3600000
DAY_MS = 24 * HOUR_MS


@pytest.fixture
async def harness() -> GroupHarness:
    return GroupHarness(SETTINGS._replace(offsets_retention_ms=DAY_MS, offsets_retention_check_interval_ms=HOUR_MS))


def value(offset: int, **fields: Any) -> OffsetCommitValue:
    return OffsetCommitValue(offset=offset, metadata="", commit_timestamp=0, **fields)


def key(partition: int = 0, group: str = "g", topic: str = "t") -> OffsetCommitKey:
    return OffsetCommitKey(group=group, topic=topic, partition=partition)


@pytest.mark.parametrize(
    ("metadata", "code"),
    [
        ("x" * 4096, 0),
        ("x" * 4097, errors.OFFSET_METADATA_TOO_LARGE),
        ("ü" * 4096, 0),
        ("\U0001f600" * 2048, 0),
        ("\U0001f600" * 2049, errors.OFFSET_METADATA_TOO_LARGE),
        (None, 0),
    ],
)
async def test_metadata_is_limited_by_its_length_in_java(
    harness: GroupHarness, metadata: str | None, code: int
) -> None:
    assert harness.commit("g", 1, metadata=metadata) == code


async def test_offsets_of_a_group_without_members_age_from_their_commit(harness: GroupHarness) -> None:
    harness.commit("g", 1, partition=0)
    harness.advance(12 * HOUR_MS)
    harness.commit("g", 2, partition=1)
    harness.advance(12 * HOUR_MS)
    assert harness.offsets("g") == {("t", 1): 2}
    harness.advance(12 * HOUR_MS)
    assert harness.offsets("g") == {}
    assert harness.describe("g").error_code == errors.GROUP_ID_NOT_FOUND
    harness.restart()
    assert harness.describe("g").error_code == errors.GROUP_ID_NOT_FOUND


async def test_offsets_of_a_living_group_stay_as_long_as_it_reads_them(harness: GroupHarness) -> None:
    member = harness.member(session_timeout_ms=1800000)
    harness.stable(member)
    member.commit(1, "t")
    member.commit(2, "other")
    for _ in range(100):
        harness.advance(HOUR_MS / 4)
        assert member.heartbeat() == 0
    assert harness.offsets("g") == {("t", 0): 1}


async def test_offsets_of_a_group_that_became_empty_age_from_then(harness: GroupHarness) -> None:
    member = harness.member(session_timeout_ms=1800000)
    harness.stable(member)
    member.commit(1)
    for _ in range(100):
        harness.advance(HOUR_MS / 4)
        member.heartbeat()
    member.leave()
    harness.advance(23 * HOUR_MS)
    assert harness.offsets("g") == {("t", 0): 1}
    harness.restart()
    assert harness.offsets("g") == {("t", 0): 1}
    harness.advance(2 * HOUR_MS)
    assert harness.offsets("g") == {}
    assert harness.describe("g").error_code == errors.GROUP_ID_NOT_FOUND


async def test_offsets_of_another_protocol_type_stay_while_it_has_members(harness: GroupHarness) -> None:
    member = harness.member(session_timeout_ms=1800000, protocol_type="connect", protocols={"default": b""})
    harness.stable(member)
    member.commit(1)
    for _ in range(150):
        harness.advance(HOUR_MS / 4)
        assert member.heartbeat() == 0
    assert harness.offsets("g") == {("t", 0): 1}


async def test_the_retention_of_a_commit_has_priority(harness: GroupHarness) -> None:
    harness.commit("short", 1, version=4, retention_time_ms=90 * 60000)
    harness.commit("long", 1, version=4, retention_time_ms=3 * DAY_MS)
    harness.advance(2 * HOUR_MS)
    assert harness.offsets("short") == {}
    harness.advance(2 * DAY_MS)
    assert harness.offsets("long") == {("t", 0): 1}
    expiring = [r for r in harness.partition.records() if isinstance(r.value, OffsetCommitValue)]
    assert [r.version for r in expiring] == [1, 1]


async def test_expiry_that_the_log_refuses_is_tried_again(harness: GroupHarness) -> None:
    harness.commit("g", 1)
    harness.partition.refuse = errors.NOT_LEADER_OR_FOLLOWER
    harness.advance(DAY_MS)
    harness.partition.refuse = 0
    assert harness.offsets("g") == {("t", 0): 1}
    harness.advance(HOUR_MS)
    assert harness.offsets("g") == {}


async def test_offsets_of_deleted_topics_are_deleted(harness: GroupHarness) -> None:
    harness.commit("g", 1, "t")
    harness.commit("g", 2, "u")
    harness.commit("h", 3, "t", 4)
    harness.delete_topics({b"\x01" * 16: "t", b"\x02" * 16: "never seen"})
    harness.restart()
    assert (harness.offsets("g"), harness.offsets("h")) == ({("u", 0): 2}, {})


async def test_an_offset_of_a_deleted_topic_with_the_same_name_is_not_returned(harness: GroupHarness) -> None:
    from klamm.kproto.messages.offset_fetch import OffsetFetchRequest

    Group = OffsetFetchRequest.OffsetFetchRequestGroup
    harness.commit("g", 5, topic_id=b"\x01" * 16)
    found = []
    for topic_id in (b"\x01" * 16, b"\x02" * 16, bytes(16)):
        asked = Group.OffsetFetchRequestTopics(name="t", topic_id=topic_id, partition_indexes=[0])
        answer: Any = harness.fetched(Group(group_id="g", topics=[asked]), False)
        found.append(answer.topics[0].partitions[0].committed_offset)
    assert found == [5, -1, 5]


async def test_pending_offsets_of_a_transaction(harness: GroupHarness) -> None:
    """As in the log of a broker that serves transactions."""
    harness.commit("g", 1)
    table = harness.shard.offset_table
    table.apply(key(), value(2), producer_id=77)
    stable, plain = (harness.fetch("g", {"t": [0, 1]}, stable=s).topics[0].partitions for s in (True, False))
    assert [(p.committed_offset, p.error_code) for p in stable] == [(-1, errors.UNSTABLE_OFFSET_COMMIT), (-1, 0)]
    assert [(p.committed_offset, p.error_code) for p in plain] == [(1, 0), (-1, 0)]
    table.end_transaction(77, commit=True)
    assert harness.fetch("g", {"t": [0]}, stable=True).topics[0].partitions[0].committed_offset == 2


@pytest.mark.parametrize(("commit", "expected"), [(True, {0: 10, 1: 99, 2: 12}), (False, {0: 1, 1: 99})])
def test_a_transaction_ends(commit: bool, expected: dict[int, int]) -> None:
    """An offset that was committed after the one of the transaction is newer, whenever the marker follows."""
    table = OffsetTable()
    table.apply(key(0), value(1))
    for partition in (0, 1, 2):
        table.apply(key(partition), value(10 + partition), producer_id=5)
    table.apply(key(1), value(99))
    table.end_transaction(5, commit)
    table.end_transaction(5, commit)
    assert {p: o.offset for p, o in table.topics("g")["t"].items()} == expected
    assert not table.has_pending("g")


def test_a_tombstone_deletes_pending_offsets() -> None:
    table = OffsetTable()
    table.apply(key(), value(1), producer_id=5)
    table.apply(key(), None)
    table.end_transaction(5, commit=True)
    assert table.groups() == set()


async def test_transactions_are_replayed_from_the_log(harness: GroupHarness) -> None:
    shard = harness.shard
    shard.apply(CoordinatorRecord(key(), value(3), 4, Producer(5, 0)))
    assert "g" in shard.groups and harness.offsets("g") == {}
    shard.apply(EndTransaction(Producer(5, 0), True))
    assert harness.offsets("g") == {("t", 0): 3}


async def test_a_group_with_pending_offsets_is_kept_and_deleted_with_them(harness: GroupHarness) -> None:
    shard = harness.shard
    shard.apply(CoordinatorRecord(key(), value(3), 4, Producer(5, 0)))
    harness.advance(3 * DAY_MS)
    assert harness.describe("g").error_code == 0
    assert harness.coordinator.delete_groups(["g"])[0].error_code == 0  # type: ignore[index]
    assert not shard.offset_table.has_pending("g")


async def test_a_subscription_that_cannot_be_read_protects_all_topics(harness: GroupHarness) -> None:
    from tests.server.handlers.group_requests import forget

    member = harness.member(protocols={"range": subscription("t")[:5]})
    harness.stable(member)
    member.commit(1, "u")
    answer: Any = harness.coordinator.delete_offsets(forget("g", [("u", (0,))]))
    assert answer.topics[0].partitions[0].error_code == errors.GROUP_SUBSCRIBED_TO_TOPIC
