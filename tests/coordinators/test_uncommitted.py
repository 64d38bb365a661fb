"""While a follower lags, admin requests see the committed state immediately, and other responses time out."""

from __future__ import annotations

import asyncio
import gc
import logging
from typing import Any

import pytest

from klamm.coordinators.groups.offsets.group_offsets import OffsetReader
from klamm.kproto import errors
from tests.coordinators.group_harness import SETTINGS, GroupHarness, result

TIMEOUT_MS = 5000


@pytest.fixture
async def harness() -> GroupHarness:
    return GroupHarness(SETTINGS)


def seen(harness: GroupHarness) -> dict[str, str]:
    """Group -> state, as ListGroups gives it without waiting; DescribeGroups agrees."""
    listed = {g.group_id: g.group_state for g in result(harness.coordinator.list_groups((), ())).groups}
    assert {group: harness.describe(group).group_state for group in listed} == listed
    return listed


async def test_offsets_are_read_as_they_are_committed(harness: GroupHarness) -> None:
    harness.commit("g", 1)
    harness.commit("g", 1, "u")
    harness.partition.commits = False
    harness.ask_commit("g", 2)
    harness.ask_commit("g", 3)
    harness.ask_commit("g", 3, "new")
    harness.delete_topics({b"\x01" * 16: "u"})
    assert harness.offsets("g") == {("t", 0): 1, ("u", 0): 1}
    assert [p.committed_offset for t in harness.fetch("g", {"t": [0], "new": [0]}).topics for p in t.partitions] == [
        1,
        -1,
    ]
    harness.partition.commit()
    assert harness.offsets("g") == {("t", 0): 3, ("new", 0): 3}


async def test_each_commit_shows_what_it_covers(harness: GroupHarness) -> None:
    harness.partition.commits = False
    ends = []
    for offset in range(1, 5):
        harness.ask_commit("g", offset)
        ends.append(harness.partition.end)
    for offset, end in enumerate(ends, 1):
        harness.partition.high_watermark = end
        assert harness.offsets("g") == {("t", 0): offset}
    assert not list(harness.shard.uncommitted.groups())


async def test_groups_come_and_go_with_their_commit(harness: GroupHarness) -> None:
    harness.commit("old", 1)
    harness.partition.commits = False
    harness.ask_commit("new", 1)
    harness.coordinator.delete_groups(["old"])
    assert seen(harness) == {"old": "Empty"}
    assert harness.describe("new").error_code == errors.GROUP_ID_NOT_FOUND
    assert (harness.offsets("old"), harness.offsets("new")) == ({("t", 0): 1}, {})
    harness.coordinator.delete_groups(["new"])
    assert seen(harness) == {"old": "Empty"}
    harness.partition.commit()
    assert seen(harness) == {}


async def test_a_group_is_stable_when_its_assignment_is_committed(harness: GroupHarness) -> None:
    member = harness.member()
    member.join()
    harness.advance(0)
    member.joined()
    harness.partition.commits = False
    member.ask_sync({member.id: b"1"})
    assert seen(harness) == {"g": "CompletingRebalance"}
    assert harness.describe("g").members[0].member_assignment == b""
    harness.partition.commit()
    assert seen(harness) == {"g": "Stable"}
    assert harness.describe("g").members[0].member_assignment == b"1"


async def test_stable_offsets_wait_for_earlier_commits(harness: GroupHarness) -> None:
    """Consumers continue from there."""
    harness.partition.commits = False
    harness.ask_commit("g", 7)
    fetched: Any = harness.coordinator.offsets(OffsetReader("g"), None, require_stable=True)
    assert not fetched.is_resolved
    harness.partition.commit()
    assert fetched.result().topics["t"][0].offset == 7


@pytest.mark.settings("offsets.commit.timeout.ms")
async def test_no_response_waits_longer_than_offsets_commit_timeout_ms(harness: GroupHarness) -> None:
    member = harness.member()
    member.join()
    harness.advance(0)
    member.joined()
    harness.partition.commits = False
    first = harness.ask_commit("h", 1)
    member.ask_sync({member.id: b"1"})
    harness.advance(TIMEOUT_MS - 1)
    second = harness.ask_commit("h", 2)
    assert not first.is_resolved
    harness.advance(1)
    assert result(first).topics[0].partitions[0].error_code == errors.COORDINATOR_NOT_AVAILABLE
    assert member.synced().error_code == errors.COORDINATOR_NOT_AVAILABLE
    assert not second.is_resolved
    harness.partition.commit()  # the record of the response that timed out is in the log
    assert result(second).topics[0].partitions[0].error_code == errors.NONE
    assert harness.offsets("h") == {("t", 0): 2}
    assert seen(harness)["g"] == "Stable"
    member.ask_sync()
    assert member.synced().assignment == b"1"


async def test_errors_that_are_never_read_are_not_logged(
    harness: GroupHarness, caplog: pytest.LogCaptureFixture
) -> None:
    harness.partition.commits = False
    for group in range(3):
        harness.member(group=f"g{group}").ask_join()
    harness.delete_topics({b"\x01" * 16: "t"})
    harness.advance(TIMEOUT_MS)
    harness.member(group="last").ask_join()
    harness.coordinator.close()
    del harness
    with caplog.at_level(logging.ERROR):
        gc.collect()
        await asyncio.sleep(0)
    assert "never retrieved" not in caplog.text
