"""The history of group events that the coordinator records."""

from __future__ import annotations

import pytest

from klamm.coordinators.groups.group_events import HOLDERS_MAX, KEPT, TOTAL_MAX, GroupEvents, Holder
from tests.clock import FakeClock
from tests.coordinators.consumer.consumer_harness import ConsumerHarness
from tests.coordinators.group_harness import GroupHarness


def started() -> GroupEvents:
    events = GroupEvents(FakeClock())
    events.start(str)
    return events


async def test_a_rebalance_has_its_cause_and_who_had_the_partitions() -> None:
    harness = GroupHarness()
    harness.coordinator.events.start(str)
    first, second = harness.member(version=3), harness.member(version=3)
    harness.stable(first, second)
    before = harness.coordinator.events.last
    first.leave()
    events = harness.coordinator.events.after(before)
    assert [event.kind for event in events] == ["leave", "rebalance"]
    assert events[0].member_id == first.id
    assert [holder.member_id for holder in events[1].holders] == [second.id]


def test_only_the_last_events_are_kept() -> None:
    events = started()
    for number in range(KEPT + 5):
        events.add("g" if number % 2 else "h", "join", str(number))
    assert len(events.after(0)) == KEPT
    assert [event.text for event in events.after(events.last - 2, "g")] == [str(KEPT + 3)]
    assert events.after(events.last) == []
    assert events.is_full and not events.is_cut_after(events.last - 2)
    events.clear()
    assert not events.is_full and events.is_cut_after(events.last - 2)


def test_large_groups_are_not_listed() -> None:
    events = started()
    for count in (HOLDERS_MAX, HOLDERS_MAX + 1):
        events.add("g", "rebalance", "", holders=(Holder(str(number), "", b"") for number in range(count)))
    assert [len(event.holders) for event in events.after(0)] == [HOLDERS_MAX, 0]


def test_a_busy_group_does_not_push_out_a_quiet_one() -> None:
    events = started()
    events.add("quiet", "join", "")
    for number in range(3 * TOTAL_MAX):
        events.add(f"busy {number % 20}", "join", "")
    assert len(events.after(0, "quiet")) == 1 and events.has_dropped
    assert sum(map(len, events.groups.values())) <= TOTAL_MAX


@pytest.mark.parametrize("is_started", [True, False])
async def test_a_consumer_group_lists_a_departure_without_its_rebalance(is_started: bool) -> None:
    harness = ConsumerHarness(t=3)
    events = harness.coordinator.events
    if is_started:
        events.start(str)
    consumer = harness.consumer("m").join()
    consumer.leave()
    expected = ["join", "rebalance", "assign", "leave"] if is_started else []
    assert [event.kind for event in events.after(0)] == expected
    assert bool(events.groups) == is_started
