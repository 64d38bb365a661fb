"""A member whose removal cannot be written to the log is still removed later."""

from __future__ import annotations

from typing import Any

import pytest

from klamm.kproto import errors
from tests.coordinators.consumer.consumer_harness import ConsumerHarness
from tests.coordinators.consumer.test_migration import ClassicClient, classic_group, types
from tests.coordinators.group_harness import result
from tests.coordinators.share.share_group_harness import ShareGroupHarness
from tests.coordinators.streams.streams_harness import StreamsHarness


@pytest.mark.parametrize(
    ("new_harness", "new_member"),
    [(ConsumerHarness, "consumer"), (ShareGroupHarness, "sharer"), (StreamsHarness, "thread")],
)
async def test_a_member_that_could_not_leave_expires(new_harness: Any, new_member: str) -> None:
    harness = new_harness(t=2)
    member = getattr(harness, new_member)("a").join()
    harness.partition.refuse = errors.NOT_ENOUGH_REPLICAS
    assert member.leave() == errors.COORDINATOR_NOT_AVAILABLE
    harness.partition.refuse = 0
    harness.advance(46000)
    (group,) = result(harness.coordinator.list_groups((), ())).groups
    assert group.group_state == "Empty"


async def test_a_downgrade_that_is_refused_keeps_the_sessions() -> None:
    """The member with the consumer protocol is gone, and so are the classic ones, soon after."""
    harness = ConsumerHarness(t=6)
    old, older = ClassicClient(harness), ClassicClient(harness)
    classic_group(harness, old, older)
    harness.consumer("new").join()
    harness.partition.refuse = errors.NOT_ENOUGH_REPLICAS
    harness.advance(46000)
    late = harness.consumer("late")
    assert late.ask_join() == errors.COORDINATOR_NOT_AVAILABLE
    harness.partition.refuse = 0
    late.join()
    harness.advance(11000)
    harness.settle(late)
    assert late.owned == {"t": [0, 1, 2, 3, 4, 5]}


async def test_an_upgrade_that_is_refused_keeps_the_classic_group() -> None:
    harness = ConsumerHarness(t=6)
    old, older = ClassicClient(harness), ClassicClient(harness)
    classic_group(harness, old, older)
    harness.partition.refuse = errors.NOT_ENOUGH_REPLICAS
    assert harness.consumer("new").ask_join() == errors.COORDINATOR_NOT_AVAILABLE
    harness.partition.refuse = 0
    assert types(harness) == {"g": "classic"}
    harness.advance(8000)
    assert old.beat() == 0
    harness.advance(8000)  # the other one has expired
    assert old.member.heartbeat() == errors.REBALANCE_IN_PROGRESS
