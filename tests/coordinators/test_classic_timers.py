"""Timeouts of classic groups: sessions, joins and syncs."""

from __future__ import annotations

import pytest

from klamm.kproto import errors
from klamm.runtime.reply import Reply
from tests.coordinators.group_harness import SETTINGS, GroupHarness, result


@pytest.fixture
async def harness() -> GroupHarness:
    return GroupHarness()


async def test_heartbeats_and_commits_keep_a_member(harness: GroupHarness) -> None:
    member = harness.member(session_timeout_ms=10000)
    harness.stable(member)
    for _ in range(3):
        harness.advance(9999)
        assert member.heartbeat() == 0
        harness.advance(9999)
        assert member.commit(1) == 0
    harness.advance(10000)
    assert member.heartbeat() == errors.UNKNOWN_MEMBER_ID


async def test_an_unused_member_id_expires(harness: GroupHarness) -> None:
    member = harness.member(session_timeout_ms=10000)
    member.id = member.ask_join().member_id
    harness.advance(10000)
    assert result(member.ask_join()).error_code == errors.UNKNOWN_MEMBER_ID


async def test_the_join_phase_waits_until_an_unused_member_id_expires(harness: GroupHarness) -> None:
    first, pending = harness.member(session_timeout_ms=60000), harness.member(session_timeout_ms=6000)
    harness.stable(first)
    pending.id = pending.ask_join().member_id
    second = harness.member().join()
    first.join()
    assert first.waits and second.waits
    harness.advance(6000)
    assert first.joined().generation_id == second.joined().generation_id == 2


async def test_a_member_with_a_pending_join_does_not_expire(harness: GroupHarness) -> None:
    first, second = harness.member(session_timeout_ms=6000), harness.member(session_timeout_ms=6000)
    harness.stable(first, second)
    harness.member().join()
    first.join()
    for _ in range(4):
        harness.advance(5000)
        second.heartbeat()
    assert first.waits
    second.join()
    assert first.joined().generation_id == 2


async def test_a_new_member_waits_five_minutes_at_most(harness: GroupHarness) -> None:
    first = harness.member(session_timeout_ms=1800000, rebalance_timeout_ms=1800000)
    harness.stable(first)
    new = harness.member().join()
    harness.advance(299999)
    assert new.waits
    harness.advance(1)
    assert result(new.joining).error_code == errors.UNKNOWN_MEMBER_ID
    assert result(new.joining).member_id == ""


async def test_a_member_that_never_syncs_is_removed(harness: GroupHarness) -> None:
    first = harness.member(session_timeout_ms=60000, rebalance_timeout_ms=8000)
    second = harness.member(session_timeout_ms=60000, rebalance_timeout_ms=8000)
    first.join()
    second.join()
    harness.advance(0)
    leader, follower = (first, second) if first.joined().leader == first.id else (second, first)
    follower.joined()
    leader.ask_sync({leader.id: b"1"})
    harness.advance(7999)
    assert leader.heartbeat() == 0
    harness.advance(1)
    assert leader.heartbeat() == errors.REBALANCE_IN_PROGRESS
    assert follower.heartbeat() == errors.UNKNOWN_MEMBER_ID


async def test_no_sync_timeout_once_all_have_synced(harness: GroupHarness) -> None:
    first = harness.member(session_timeout_ms=60000, rebalance_timeout_ms=8000)
    harness.stable(first)
    harness.advance(30000)
    assert first.heartbeat() == 0


async def test_leader_that_does_not_rejoin_loses_the_lead(harness: GroupHarness) -> None:
    first, second = harness.member(rebalance_timeout_ms=5000), harness.member(rebalance_timeout_ms=5000)
    harness.stable(first, second)
    leader, other = (first, second) if harness.shard.groups["g"].leader_id == first.id else (second, first)
    third = harness.member(rebalance_timeout_ms=5000).join()
    other.join()
    harness.advance(5000)
    assert other.joined().leader in (other.id, third.joined().member_id)
    assert leader.heartbeat() == errors.UNKNOWN_MEMBER_ID


async def test_static_members_are_kept_through_a_rebalance_they_miss(harness: GroupHarness) -> None:
    first = harness.member(instance="i1", rebalance_timeout_ms=5000, session_timeout_ms=60000)
    second = harness.member(instance="i2", rebalance_timeout_ms=5000, session_timeout_ms=60000)
    harness.stable(first, second)
    first.protocols = {"range": b"changed"}
    first.join()
    harness.advance(5000)
    assert {m.group_instance_id for m in first.joined().members} == {"i1", "i2"}
    assert second.heartbeat() == errors.ILLEGAL_GENERATION


async def test_a_rebalance_that_no_static_member_joins_goes_on_until_they_expire(harness: GroupHarness) -> None:
    first = harness.member(instance="i1", rebalance_timeout_ms=5000, session_timeout_ms=12000)
    second = harness.member(instance="i2", rebalance_timeout_ms=5000, session_timeout_ms=12000)
    harness.stable(first, second)
    second.leave()
    assert harness.describe("g").group_state == "PreparingRebalance"
    harness.advance(11999)
    assert harness.describe("g").group_state == "PreparingRebalance"
    harness.advance(1)
    assert harness.describe("g").group_state == "Empty"


async def test_initial_delay_of_zero_still_waits_for_those_who_come_together() -> None:
    harness = GroupHarness(SETTINGS._replace(initial_rebalance_delay_ms=0))
    first, second = harness.member().join(), harness.member().join()
    assert isinstance(first.joining, Reply) and first.waits and second.waits
    harness.advance(0)
    assert first.joined().generation_id == second.joined().generation_id == 1


async def test_loaded_members_have_one_session_timeout_for_a_heartbeat(harness: GroupHarness) -> None:
    first, second = harness.member(session_timeout_ms=10000), harness.member(session_timeout_ms=20000)
    harness.stable(first, second)
    harness.advance(9000)
    harness.restart()
    harness.advance(9999)
    assert harness.describe("g").group_state == "Stable"
    harness.advance(1)
    assert harness.describe("g").group_state == "PreparingRebalance"
    harness.advance(10000)
    assert harness.describe("g").group_state == "Empty"


async def test_removed_members_have_no_timers(harness: GroupHarness) -> None:
    first, second = harness.member(rebalance_timeout_ms=5000), harness.member(rebalance_timeout_ms=5000)
    before = harness.timers
    harness.stable(first, second)
    harness.advance(6000)
    first.heartbeat()
    second.heartbeat()
    assert harness.timers == before + 2  # two sessions
    first.protocols = {"range": b"changed"}
    first.join()
    harness.advance(5000)
    assert first.joined().generation_id == 2
    assert harness.timers == before + 2  # one session, and the sync phase
    first.leave()
    assert harness.timers == before


async def test_a_static_member_that_restarts_before_its_sync_is_not_awaited(harness: GroupHarness) -> None:
    one = harness.member(instance="i1", rebalance_timeout_ms=5000, session_timeout_ms=60000)
    two = harness.member(instance="i2", rebalance_timeout_ms=5000, session_timeout_ms=60000)
    one.join()
    two.join()
    harness.advance(0)
    leader, other = (one, two) if one.joined().leader == one.id else (two, one)
    leader.ask_sync({other.joined().member_id: b"2"})
    again = harness.member(instance=other.instance, rebalance_timeout_ms=5000, session_timeout_ms=60000).join()
    assert again.joined().generation_id == 1
    harness.advance(5000)
    assert leader.heartbeat() == again.heartbeat() == 0


async def test_no_request_is_pending_when_the_broker_has_stopped(harness: GroupHarness) -> None:
    harness.stable(harness.member(), harness.member())
    harness.member(group="h").join()
    harness.coordinator.close()
    assert harness.clock.pending == 0
