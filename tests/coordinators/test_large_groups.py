"""A member's requests cost the same in large and small groups. Cost is counted in bytecodes, not in time."""

from __future__ import annotations

import pytest

from tests.coordinators.consumer.consumer_harness import Consumer, ConsumerHarness
from tests.coordinators.group_harness import GroupHarness, Member
from tests.counting import bytecodes


def rejoining(size: int) -> tuple[GroupHarness, list[Member]]:
    """A stable group in which all members but the last have joined the next generation."""
    harness = GroupHarness()
    members = [harness.member(version=3) for _ in range(size)]
    harness.stable(*members)
    for member in members[:-1]:
        member.ask_join()
    return harness, members


async def test_a_join_does_not_iterate_over_all_members() -> None:
    def costs(size: int) -> list[int]:
        harness, members = rejoining(size)
        return [bytecodes(members[0].ask_join), bytecodes(harness.member(version=3).ask_join)]

    for small, large in zip(costs(20), costs(200), strict=True):
        assert large < small + 180, "less than one more for each member"


async def test_nor_do_the_other_requests_of_classic_members() -> None:
    def costs(size: int) -> list[int]:
        harness = GroupHarness()
        members = [harness.member() for _ in range(size)]
        harness.stable(*members)
        members[1].commit(0)
        at_rest = [
            bytecodes(call) for call in (members[1].heartbeat, members[1].ask_sync, lambda: members[1].commit(1))
        ]
        members[0].ask_join()
        return [*at_rest, bytecodes(members[1].leave)]

    for small, large in zip(costs(20), costs(200), strict=True):
        assert large < small + 180


def joined(members: int, partitions: int, assignor: str = "uniform") -> tuple[ConsumerHarness, list[Consumer]]:
    """A consumer group with the intervals of `klamm.lenient`, whose members have joined at 10,000 a second."""
    harness = ConsumerHarness(t=partitions, other=1)
    harness.values["consumer.max.assignment.interval.ms"] = 1000
    consumers = []
    for number in range(members):
        topics = ["t", "other"] if assignor == "uneven" and number % 2 else ["t"]
        name = "range" if assignor == "range" else "uniform"
        consumers.append(
            harness.consumer(f"member-{number}", server_assignor=name, subscribed_topic_names=topics).join()
        )
        harness.advance(0.1)
    return harness, consumers


@pytest.mark.parametrize("has_idle_members", [False, True])
async def test_requests_of_consumers_do_not_iterate_over_all_members(has_idle_members: bool) -> None:
    def costs(size: int) -> list[int]:
        harness, consumers = joined(size, 12 if has_idle_members else size)
        harness.advance(1000)
        harness.settle(*consumers)
        harness.consumer("first").join()  # the next assignment is not due yet
        return [bytecodes(harness.consumer("second").join), bytecodes(consumers[0].beat), bytecodes(consumers[0].leave)]

    for small, large in zip(costs(110), costs(500), strict=True):
        assert large < small + 390, "less than one more for each member"


async def test_ten_times_the_joins_are_assigned_at_most_twelve_times_the_members() -> None:
    def assigned(size: int) -> int:
        """The sum of the group's sizes at its assignments."""
        records = joined(size, 12)[0].partition.records()
        return sum(r.value.assignment_epoch for r in records if hasattr(r.value, "assignment_epoch"))

    assert assigned(1000) <= 12 * assigned(100)


async def test_a_small_group_is_assigned_with_each_join() -> None:
    harness, _ = joined(32, 12)
    assert harness.described().assignment_epoch == harness.described().group_epoch


@pytest.mark.parametrize("assignor", ["uniform", "uneven", "range"])
@pytest.mark.parametrize("sizes", [((20, 40), (200, 400)), ((3, 100), (3, 1000))], ids=["members", "partitions"])
async def test_ten_times_the_size_of_an_assignment(assignor: str, sizes: tuple[tuple[int, int], ...]) -> None:
    def cost(members: int, partitions: int) -> int:
        harness, consumers = joined(members, partitions, assignor)
        harness.grow("t", partitions, 2 * partitions)
        harness.advance(1000)
        count = bytecodes(consumers[0].beat)
        assert harness.described().assignment_epoch == harness.described().group_epoch
        return count

    assert cost(*sizes[1]) <= 12 * cost(*sizes[0])
