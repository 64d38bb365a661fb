"""The rebalances that the console computes from what the real coordinator records, for all four types of group."""

import struct

import pytest

from klamm.console.rebalance_history import rebalances_of
from tests.coordinators.consumer.consumer_harness import ConsumerHarness
from tests.coordinators.group_harness import GroupHarness
from tests.coordinators.share.share_group_harness import ShareGroupHarness
from tests.coordinators.streams.streams_harness import StreamsHarness


def recording(harness):
    harness.coordinator.events.start(lambda topic_id: "t")
    return lambda: list(rebalances_of(list(harness.coordinator.events.groups["g"])))


def owners(rows):
    return {row["member"]: sorted(index for each in row["assigned"].values() for index in each) for row in rows}


def beat(members):
    for _ in range(4):
        for member in members:
            member.beat()


TYPES = {
    "consumer": (ConsumerHarness, lambda harness, name: harness.consumer(name)),
    "share": (ShareGroupHarness, lambda harness, name: harness.sharer(name, "t")),
    "streams": (StreamsHarness, lambda harness, name: harness.thread(name)),
}


@pytest.mark.parametrize("group_type", TYPES)
@pytest.mark.parametrize("departure", ["leaves", "is removed"])
async def test_joins_new_partitions_and_departures(group_type, departure):
    harness_class, new_member = TYPES[group_type]
    harness = harness_class(t=4)
    history = recording(harness)

    def settle(*members):
        for _ in range(3):
            harness.advance(1500)
            beat(members)

    first = new_member(harness, "first").join()
    settle(first)
    second = new_member(harness, "second").join()
    assert history()[-1]["outcome"] == "running"
    settle(first, second)
    joined = history()[-1]
    assert (joined["type"], joined["outcome"], joined["duration_ms"]) == (group_type, "stable", 1500)
    assert joined["causes"] == ["client (…second) joins"]
    assert owners(joined["before"]) == {"first": [0, 1, 2, 3]}
    assert sorted(map(len, owners(joined["after"]).values())) == [2, 2]

    harness.grow("t", 4, 6)
    settle(first, second)
    grown = history()[-1]
    assert "partitions" in grown["causes"][0] or "topics" in grown["causes"][0]
    assert sorted(index for each in owners(grown["after"]).values() for index in each) == list(range(6))

    earlier = history()
    if departure == "leaves":
        second.leave()
    for _ in range(15):  # longer than a session
        settle(first)
    *unchanged, left = history()
    assert unchanged == earlier
    assert left["causes"][0].startswith(f"client (…second) {departure}")
    assert (left["outcome"], owners(left["after"])) == ("stable", {"first": list(range(6))})
    assert left["duration_ms"] <= 1500

    first.leave()
    assert (history()[-1]["outcome"], history()[-1]["after"]) == ("empty", [])


@pytest.mark.parametrize("group_type", TYPES)
async def test_a_rebalance_that_another_coordinator_continues(group_type):
    harness_class, new_member = TYPES[group_type]
    harness = harness_class(t=4)
    history = recording(harness)
    members = []
    for name in "first", "second":
        for _ in range(3):
            harness.advance(1500)
            beat(members)
        members.append(new_member(harness, name).join())
    harness.shard.start_sessions(["g"])  # the last step of loading
    for _ in range(3):
        harness.advance(1500)
        beat(members)
    *_, left, continued = history()
    assert (left["outcome"], left["duration_ms"]) == ("interrupted", None)
    assert (continued["outcome"], continued["before"], len(continued["after"])) == ("stable", None, 2)


def assign(harness, partitions_by_member):
    """Let all members of a classic group join, and the leader give them these partitions of the topic t."""
    members = list(partitions_by_member)
    for member in [each for each in members if not each.waits]:
        member.ask_join()
    harness.advance(100)
    encoded = {}
    for member, indexes in partitions_by_member.items():
        member.joined()
        encoded[member.id] = struct.pack(f">hih1si{len(indexes)}ii", 0, 1, 1, b"t", len(indexes), *indexes, -1)
    for member in members:
        member.ask_sync(encoded)


async def test_a_classic_group_with_cooperative_rounds_and_new_partitions():
    harness = GroupHarness()
    history = recording(harness)
    first, second = harness.member(version=3), harness.member(version=3)
    assign(harness, {first: [0, 1]})
    second.ask_join()
    assign(harness, {first: [0], second: []})
    assign(harness, {first: [0], second: [1]})
    assign(harness, {first: [0, 2], second: [1]})
    second.leave()
    assign(harness, {first: [0, 1, 2]})
    first.leave()

    found = history()
    assert [each["causes"][0].partition(") ")[2] for each in found] == [
        "joins",
        "joins",
        "rejoins: it has given up partitions, which the second round of a cooperative rebalance hands over",
        "rejoins: partitions were added to t",
        "leaves",
        "leaves",
    ]
    assert [(each["outcome"], each["duration_ms"]) for each in found] == [("stable", 100)] * 5 + [("empty", 0)]
    assert owners(found[4]["before"]) == {first.id: [0, 2], second.id: [1]}
    assert owners(found[4]["after"]) == {first.id: [0, 1, 2]}


async def test_a_change_of_subscription_names_its_member():
    harness = ConsumerHarness(t=4, u=1)
    history = recording(harness)
    member = harness.consumer("first").join()
    harness.advance(1500)
    beat([member])
    member.beat(subscribed_topic_names=["u"])
    assert history()[-1]["causes"] == ["member client subscribes to other topics"]
