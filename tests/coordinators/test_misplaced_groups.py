"""Migration of groups that earlier klamm versions stored in the wrong partition because of a negative hash."""

from __future__ import annotations

import pytest

from compat.harness.fitting import fit
from klamm.coordinators.groups.group_coordinator import GroupCoordinator
from klamm.kproto import errors
from klamm.kproto.messages.offset_delete import OffsetDeleteRequest
from klamm.runtime.entropy import SeededEntropy
from klamm.runtime.runtime import Runtime
from tests.clock import FakeClock
from tests.coordinators.group_harness import SETTINGS, FakePartition, GroupHarness, result
from tests.coordinators.test_transactional_offsets import commit, end

NAME = "shared"  # partition 0 of 3; it was 2


async def old_log() -> tuple[GroupHarness, FakePartition]:
    """The log of partition 2, with offsets and a member."""
    harness = GroupHarness()
    member = harness.member(group=NAME)
    harness.stable(member)
    assert member.commit(7) == 0
    harness.commit("g1", 3)
    harness.coordinator.close()
    return harness, harness.partition


def coordinator(clock: FakeClock) -> GroupCoordinator:
    return GroupCoordinator(SETTINGS, Runtime(clock), SeededEntropy(1), lambda: 3)


@pytest.mark.parametrize("order", [(0, 1, 2), (2, 1, 0)])
async def test_they_move_with_their_offsets_and_members(order: tuple[int, ...]) -> None:
    harness, old = await old_log()
    partitions = {0: FakePartition(), 1: FakePartition(), 2: old}
    harness.coordinator = coordinator(harness.clock)
    for index in order:
        harness.coordinator.on_leadership(index, partitions[index])
        harness.advance(0)
    groups = {shard.index: list(shard.groups) for shard in harness.coordinator.runtime.shards}
    assert groups == {0: [NAME], 2: ["g1"]}, "the move needs no request"
    assert harness.offsets(NAME) == {("t", 0): 7}
    assert harness.offsets("g1") == {("t", 0): 3}
    assert harness.describe(NAME).group_state == "Stable"
    harness.advance(10001)
    assert harness.describe(NAME).group_state == "Empty", "its member has a session again"


async def test_an_empty_target_answers_no_offset_fetch_before_its_groups_have_arrived() -> None:
    harness = GroupHarness()
    harness.commit(NAME, 7)
    for offset in range(3000):
        harness.commit("g1", offset, partition=offset)
    harness.coordinator.close()
    harness.coordinator = coordinator(harness.clock)
    harness.coordinator.on_leadership(2, harness.partition)
    harness.coordinator.on_leadership(0, FakePartition())
    assert harness.coordinator.runtime.is_loading
    assert harness.fetch(NAME).error_code == errors.COORDINATOR_LOAD_IN_PROGRESS
    harness.advance(0)
    assert harness.offsets(NAME) == {("t", 0): 7}


async def test_a_loaded_target_does_not_deny_a_group_whose_source_is_loading() -> None:
    harness = GroupHarness()
    harness.commit(NAME, 7)
    for offset in range(3000):
        harness.commit(f"other-{offset}", offset)
    harness.coordinator.close()
    harness.coordinator = coordinator(harness.clock)
    harness.coordinator.on_leadership(0, FakePartition())
    assert harness.commit(NAME, 1, partition=1) == 0
    harness.coordinator.on_leadership(2, harness.partition)
    assert harness.fetch(NAME).error_code == errors.COORDINATOR_LOAD_IN_PROGRESS
    assert harness.describe(NAME).error_code == errors.COORDINATOR_LOAD_IN_PROGRESS
    assert result(harness.coordinator.delete_groups([NAME]))[0].error_code == errors.COORDINATOR_LOAD_IN_PROGRESS
    harness.advance(0)
    assert harness.offsets(NAME) == {("t", 0): 7, ("t", 1): 1}


@pytest.mark.parametrize("refusal", [errors.NONE, errors.NOT_ENOUGH_REPLICAS])
async def test_offset_fetch_is_retried_until_the_copy_is_committed(refusal: int) -> None:
    harness, old = await old_log()
    new = FakePartition()
    new.commits = False
    new.refuse = refusal
    harness.coordinator = coordinator(harness.clock)
    harness.coordinator.on_leadership(0, new)
    harness.coordinator.on_leadership(2, old)
    harness.advance(0)
    assert harness.fetch(NAME).error_code == errors.COORDINATOR_LOAD_IN_PROGRESS
    new.commits = True
    new.refuse = errors.NONE
    new.commit()
    assert harness.offsets(NAME) == {("t", 0): 7}


async def test_newer_offsets_are_kept() -> None:
    harness, old = await old_log()
    new = FakePartition()
    harness.coordinator = coordinator(harness.clock)
    harness.coordinator.on_leadership(0, new)
    assert harness.commit(NAME, 9) == 0
    harness.coordinator.on_leadership(2, old)
    harness.advance(0)
    assert harness.offsets(NAME) == {("t", 0): 9}


async def test_a_member_that_joins_before_the_move_gets_the_offsets_afterwards() -> None:
    harness, old = await old_log()
    harness.coordinator = coordinator(harness.clock)
    harness.coordinator.on_leadership(0, FakePartition())
    member = harness.member(group=NAME)
    harness.stable(member)
    harness.coordinator.on_leadership(2, old)
    harness.advance(0)
    assert harness.offsets(NAME) == {("t", 0): 7}
    assert member.commit(8) == 0


@pytest.mark.parametrize(("is_commit", "offset"), [(True, 9), (False, 7)])
async def test_a_move_waits_for_an_open_transaction_in_the_target(is_commit: bool, offset: int) -> None:
    harness = GroupHarness()
    assert [harness.commit(NAME, 7), harness.commit(NAME, 5, partition=1)] == [0, 0]
    harness.coordinator.close()
    old = harness.partition
    harness.coordinator = coordinator(harness.clock)
    harness.coordinator.on_leadership(0, FakePartition())
    assert commit(harness, 9, group=NAME) == 0
    harness.coordinator.on_leadership(2, old)
    harness.advance(0)
    assert harness.offsets(NAME) == {("t", 1): 5}
    assert end(harness, is_commit) == 0
    harness.coordinator.on_leadership(2, old)
    harness.advance(0)
    assert harness.offsets(NAME) == {("t", 0): offset, ("t", 1): 5}


async def test_the_original_stays_until_the_copy_is_committed() -> None:
    harness, old = await old_log()
    new = FakePartition()
    new.refuse = errors.NOT_ENOUGH_REPLICAS
    harness.coordinator = coordinator(harness.clock)
    for index, partition in ((0, new), (2, old)):
        harness.coordinator.on_leadership(index, partition)
    harness.advance(0)
    harness.coordinator.close()
    new.refuse = 0
    harness.coordinator = coordinator(harness.clock)
    for index, partition in ((0, new), (2, old)):
        harness.coordinator.on_leadership(index, partition)
    harness.advance(0)
    assert harness.offsets(NAME) == {("t", 0): 7}


async def test_a_deletion_waits_until_the_original_cannot_be_copied_again() -> None:
    harness = GroupHarness()
    assert [harness.commit(NAME, 7), harness.commit(NAME, 5, partition=1)] == [0, 0]
    harness.coordinator.close()
    harness.coordinator = coordinator(harness.clock)
    harness.coordinator.on_leadership(0, FakePartition())
    assert commit(harness, 9, group=NAME) == 0
    harness.coordinator.on_leadership(2, harness.partition)
    harness.advance(0)
    request = fit(OffsetDeleteRequest, 0, group_id=NAME, topics=[{"name": "t", "partitions": [{"partition_index": 1}]}])
    assert result(harness.coordinator.delete_offsets(request)).error_code == errors.COORDINATOR_LOAD_IN_PROGRESS
    assert result(harness.coordinator.delete_groups([NAME]))[0].error_code == errors.COORDINATOR_LOAD_IN_PROGRESS
    assert end(harness, True) == 0
    assert result(harness.coordinator.delete_offsets(request)).error_code == errors.NONE
    assert harness.offsets(NAME) == {("t", 0): 9}
