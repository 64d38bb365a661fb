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
async def lab() -> GroupHarness:
    return GroupHarness(SETTINGS)


def seen(lab: GroupHarness) -> dict[str, str]:
    """Group -> state, as ListGroups gives it without waiting; DescribeGroups agrees."""
    listed = {g.group_id: g.group_state for g in result(lab.coordinator.list_groups((), ())).groups}
    assert {group: lab.describe(group).group_state for group in listed} == listed
    return listed


async def test_offsets_are_read_as_they_are_committed(lab: GroupHarness) -> None:
    lab.commit("g", 1)
    lab.commit("g", 1, "u")
    lab.partition.commits = False
    lab.ask_commit("g", 2)
    lab.ask_commit("g", 3)
    lab.ask_commit("g", 3, "new")
    lab.delete_topics({b"\x01" * 16: "u"})
    assert lab.offsets("g") == {("t", 0): 1, ("u", 0): 1}
    assert [p.committed_offset for t in lab.fetch("g", {"t": [0], "new": [0]}).topics for p in t.partitions] == [1, -1]
    lab.partition.commit()
    assert lab.offsets("g") == {("t", 0): 3, ("new", 0): 3}


async def test_each_commit_shows_what_it_covers(lab: GroupHarness) -> None:
    lab.partition.commits = False
    ends = []
    for offset in range(1, 5):
        lab.ask_commit("g", offset)
        ends.append(lab.partition.end)
    for offset, end in enumerate(ends, 1):
        lab.partition.high_watermark = end
        assert lab.offsets("g") == {("t", 0): offset}
    assert not list(lab.shard.uncommitted.groups())


async def test_groups_come_and_go_with_their_commit(lab: GroupHarness) -> None:
    lab.commit("old", 1)
    lab.partition.commits = False
    lab.ask_commit("new", 1)
    lab.coordinator.delete_groups(["old"])
    assert seen(lab) == {"old": "Empty"}
    assert lab.describe("new").error_code == errors.GROUP_ID_NOT_FOUND
    assert (lab.offsets("old"), lab.offsets("new")) == ({("t", 0): 1}, {})
    lab.coordinator.delete_groups(["new"])
    assert seen(lab) == {"old": "Empty"}
    lab.partition.commit()
    assert seen(lab) == {}


async def test_a_group_is_stable_when_its_assignment_is_committed(lab: GroupHarness) -> None:
    member = lab.member()
    member.join()
    lab.advance(0)
    member.joined()
    lab.partition.commits = False
    member.ask_sync({member.id: b"1"})
    assert seen(lab) == {"g": "CompletingRebalance"}
    assert lab.describe("g").members[0].member_assignment == b""
    lab.partition.commit()
    assert seen(lab) == {"g": "Stable"}
    assert lab.describe("g").members[0].member_assignment == b"1"


async def test_stable_offsets_wait_for_earlier_commits(lab: GroupHarness) -> None:
    """Consumers continue from there."""
    lab.partition.commits = False
    lab.ask_commit("g", 7)
    fetched: Any = lab.coordinator.offsets(OffsetReader("g"), None, require_stable=True)
    assert not fetched.is_resolved
    lab.partition.commit()
    assert fetched.result().topics["t"][0].offset == 7


@pytest.mark.settings("offsets.commit.timeout.ms")
async def test_no_response_waits_longer_than_offsets_commit_timeout_ms(lab: GroupHarness) -> None:
    member = lab.member()
    member.join()
    lab.advance(0)
    member.joined()
    lab.partition.commits = False
    first = lab.ask_commit("h", 1)
    member.ask_sync({member.id: b"1"})
    lab.advance(TIMEOUT_MS - 1)
    second = lab.ask_commit("h", 2)
    assert not first.is_resolved
    lab.advance(1)
    assert result(first).topics[0].partitions[0].error_code == errors.COORDINATOR_NOT_AVAILABLE
    assert member.synced().error_code == errors.COORDINATOR_NOT_AVAILABLE
    assert not second.is_resolved
    lab.partition.commit()  # the record of the response that timed out is in the log
    assert result(second).topics[0].partitions[0].error_code == errors.NONE
    assert lab.offsets("h") == {("t", 0): 2}
    assert seen(lab)["g"] == "Stable"
    member.ask_sync()
    assert member.synced().assignment == b"1"


async def test_errors_that_are_never_read_are_not_logged(lab: GroupHarness, caplog: pytest.LogCaptureFixture) -> None:
    lab.partition.commits = False
    for group in range(3):
        lab.member(group=f"g{group}").ask_join()
    lab.delete_topics({b"\x01" * 16: "t"})
    lab.advance(TIMEOUT_MS)
    lab.member(group="last").ask_join()
    lab.coordinator.close()
    del lab
    with caplog.at_level(logging.ERROR):
        gc.collect()
        await asyncio.sleep(0)
    assert "never retrieved" not in caplog.text
