"""Classic groups when the log commits late or an append fails."""

from __future__ import annotations

import pytest

from klamm.kproto import errors
from tests.coordinators.group_harness import GroupHarness, Member, result


@pytest.fixture
async def harness() -> GroupHarness:
    return GroupHarness()


def completing(harness: GroupHarness) -> tuple[Member, Member]:
    """Two members after the join phase; the leader is the first."""
    one, two = harness.member(), harness.member()
    one.join()
    two.join()
    harness.advance(0)
    two.joined()
    return (one, two) if one.joined().leader == one.id else (two, one)


async def test_an_assignment_is_sent_once_it_is_committed(harness: GroupHarness) -> None:
    leader, follower = completing(harness)
    harness.partition.commits = False
    follower.ask_sync()
    leader.ask_sync({leader.id: b"1", follower.id: b"2"})
    late = follower.ask_sync()
    assert not follower.syncing.is_resolved and not leader.syncing.is_resolved
    harness.partition.commit()
    assert (leader.synced().assignment, follower.synced().assignment) == (b"1", b"2")
    assert result(late).assignment == b"2"


async def test_a_refused_assignment_starts_another_rebalance(harness: GroupHarness) -> None:
    leader, follower = completing(harness)
    follower.ask_sync()
    harness.partition.refuse = errors.NOT_ENOUGH_REPLICAS
    leader.ask_sync({leader.id: b"1", follower.id: b"2"})
    assert leader.synced().error_code == errors.COORDINATOR_NOT_AVAILABLE
    assert follower.synced().error_code == errors.COORDINATOR_NOT_AVAILABLE
    harness.partition.refuse = 0
    assert follower.heartbeat() == errors.REBALANCE_IN_PROGRESS
    leader.join()
    follower.join()
    assert leader.joined().generation_id == follower.joined().generation_id == 2


async def test_a_rebalance_between_append_and_commit_fails_pending_syncs(harness: GroupHarness) -> None:
    leader, follower = completing(harness)
    harness.partition.commits = False
    follower.ask_sync()
    leader.ask_sync({leader.id: b"1", follower.id: b"2"})
    harness.member(version=3).join()
    harness.partition.commit()
    assert leader.synced().error_code == follower.synced().error_code == errors.REBALANCE_IN_PROGRESS
    assert leader.heartbeat() == errors.REBALANCE_IN_PROGRESS


@pytest.mark.parametrize(
    ("refused", "expected"),
    [
        (errors.NOT_LEADER_OR_FOLLOWER, errors.NOT_COORDINATOR),
        (errors.KAFKA_STORAGE_ERROR, errors.NOT_COORDINATOR),
        (errors.NOT_ENOUGH_REPLICAS, errors.COORDINATOR_NOT_AVAILABLE),
        (errors.REQUEST_TIMED_OUT, errors.COORDINATOR_NOT_AVAILABLE),
        (errors.UNKNOWN_TOPIC_OR_PARTITION, errors.COORDINATOR_NOT_AVAILABLE),
        (errors.MESSAGE_TOO_LARGE, errors.UNKNOWN_SERVER_ERROR),
        (errors.RECORD_LIST_TOO_LARGE, errors.UNKNOWN_SERVER_ERROR),
        (errors.CORRUPT_MESSAGE, errors.CORRUPT_MESSAGE),
    ],
)
async def test_error_codes_of_refused_appends(harness: GroupHarness, refused: int, expected: int) -> None:
    harness.partition.refuse = refused
    assert harness.commit("g", 1) == expected
    assert harness.member().ask_join().error_code == expected
    harness.partition.refuse = 0
    assert result(harness.coordinator.list_groups((), ())).groups == []
    assert harness.commit("g", 2) == 0


async def test_a_static_member_keeps_its_id_if_the_new_one_cannot_be_stored(harness: GroupHarness) -> None:
    old = harness.member(instance="i", protocols={"range": b"old"})
    new = harness.member(instance="i", protocols={"range": b"new"}, session_timeout_ms=60000)
    harness.stable(old)
    harness.partition.refuse = errors.NOT_ENOUGH_REPLICAS
    assert result(new.ask_join()).error_code == errors.COORDINATOR_NOT_AVAILABLE
    harness.partition.refuse = 0
    assert old.heartbeat() == 0
    old.ask_sync()
    assert old.synced().assignment == old.id.encode()
    described = harness.describe("g").members
    assert [(m.member_id, m.member_metadata) for m in described] == [(old.id, b"old")]
    harness.advance(10000)
    assert old.heartbeat() == errors.UNKNOWN_MEMBER_ID


async def test_the_response_to_a_static_member_waits_for_the_commit_of_its_id(harness: GroupHarness) -> None:
    old, new = harness.member(instance="i"), harness.member(instance="i")
    harness.stable(old)
    harness.partition.commits = False
    new.ask_join()
    assert new.waits
    harness.partition.commit()
    assert (new.joined().generation_id, new.joined().skip_assignment) == (1, True)
    assert new.heartbeat() == 0
    harness.partition.commits = True
    harness.restart()
    assert new.heartbeat() == 0
    assert old.heartbeat() == errors.FENCED_INSTANCE_ID


async def test_lost_leadership_fails_all_pending_requests(harness: GroupHarness) -> None:
    leader, follower = completing(harness)
    follower.ask_sync()
    joining = harness.member(group="h").join()
    harness.partition.commits = False
    leader.ask_sync({})
    harness.coordinator.on_resigned(0)
    assert follower.synced().error_code == leader.synced().error_code == errors.NOT_COORDINATOR
    assert joining.joined().error_code == errors.NOT_COORDINATOR
    assert leader.heartbeat() == errors.NOT_COORDINATOR
