"""The history of group events that the coordinator records."""

from __future__ import annotations

from klamm.coordinators.groups.group_events import HOLDERS_MAX, KEPT, GroupEvents
from klamm.coordinators.groups.holder import Holder
from tests.clock import FakeClock
from tests.coordinators.consumer.consumer_harness import ConsumerHarness
from tests.coordinators.group_harness import GroupHarness


async def test_a_rebalance_has_its_cause_and_who_had_the_partitions() -> None:
    harness = GroupHarness()
    first, second = harness.member(version=3), harness.member(version=3)
    harness.stable(first, second)
    before = harness.coordinator.events.last
    first.leave()
    events = harness.coordinator.events.after(before)
    assert [event.kind for event in events] == ["leave", "rebalance"]
    assert events[0].member_id == first.id
    assert [holder.member_id for holder in events[1].holders] == [second.id]


def test_only_the_last_events_are_kept() -> None:
    events = GroupEvents(FakeClock())
    for number in range(KEPT + 5):
        events.add("g" if number % 2 else "h", "join", str(number))
    assert len(events.after(0)) == KEPT
    assert [event.text for event in events.after(events.last - 2, "g")] == [str(KEPT + 3)]
    assert events.after(events.last) == []


def test_large_groups_are_not_listed() -> None:
    events = GroupEvents(FakeClock())
    for count in (HOLDERS_MAX, HOLDERS_MAX + 1):
        events.add("g", "rebalance", "", holders=(Holder(str(number), "", b"") for number in range(count)))
    assert [len(event.holders) for event in events.after(0)] == [HOLDERS_MAX, 0]


async def test_a_large_consumer_group_names_its_few_members_with_partitions() -> None:
    harness = ConsumerHarness(t=3)
    consumers = [harness.consumer(f"m{number}").join() for number in range(HOLDERS_MAX + 5)]
    for _ in range(2):
        harness.settle(*consumers)
        holding = [consumer for consumer in consumers if consumer.owned]
        consumers.append(harness.consumer(f"m{len(consumers)}-new").join())
        event = [event for event in harness.coordinator.events.after(0) if event.kind == "rebalance"][-1]
        assert sorted(holder.member_id for holder in event.holders) == sorted(consumer.id for consumer in holding)
        holding[0].leave()
        consumers.remove(holding[0])
        consumers.append(harness.consumer(f"{holding[0].id}-again").join())
