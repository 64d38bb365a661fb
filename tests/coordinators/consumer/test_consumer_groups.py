"""Consumer group members join, receive and revoke partitions, and leave."""

from __future__ import annotations

import pytest

from klamm.coordinators.groups.group_settings import ConsumerSettings
from klamm.kproto import errors
from klamm.kproto.formats import group_records as g
from tests.coordinators.consumer.consumer_harness import SETTINGS, ConsumerHarness
from tests.coordinators.group_harness import result


@pytest.fixture
async def harness() -> ConsumerHarness:
    return ConsumerHarness(t=6)


async def test_a_member_gets_all_partitions_and_leaves(harness: ConsumerHarness) -> None:
    member = harness.consumer("a").join()
    assert (member.epoch, member.owned, member.answer.heartbeat_interval_ms) == (2, {"t": [0, 1, 2, 3, 4, 5]}, 5000)
    assert member.send(2) == 0
    assert member.answer.assignment is None, "only changes are sent"
    assert harness.described().group_state == "Stable"
    assert member.leave() == 0
    assert (member.answer.member_id, member.answer.member_epoch) == ("a", -1)
    described = harness.described()
    assert (described.group_state, described.group_epoch, described.members) == ("Empty", 3, [])


async def test_records_are_those_of_kafka(harness: ConsumerHarness) -> None:
    harness.consumer("a").join()
    assert [type(record.key) for record in harness.partition.records()] == [
        g.ConsumerGroupMemberMetadataKey,
        g.ConsumerGroupMetadataKey,
        g.ConsumerGroupTargetAssignmentMemberKey,
        g.ConsumerGroupTargetAssignmentMetadataKey,
        g.ConsumerGroupCurrentMemberAssignmentKey,
    ]


async def test_partitions_move_after_their_owner_has_given_them_up(harness: ConsumerHarness) -> None:
    first = harness.consumer("a").join()
    second = harness.consumer("b").join()
    assert second.owned == {}, "they still belong to the first member"
    assert harness.described().group_state == "Reconciling"
    kept = first.owned["t"]
    assert first.send(first.epoch) == 0
    half = first.owned["t"]
    assert len(half) == 3 and first.epoch == 2, "it stays in its epoch until it has given up the others"
    assert second.send(second.epoch) == 0 and second.owned == {}
    assert first.beat() == 0 and first.epoch == 3
    assert second.beat() == 0
    assert sorted(half + second.owned["t"]) == kept
    assert harness.described().group_state == "Stable"


async def test_a_member_that_keeps_partitions_is_removed(harness: ConsumerHarness) -> None:
    harness.consumer("a", rebalance_timeout_ms=10000).join()
    second = harness.consumer("b").join()
    first = harness.consumer("a")
    first.epoch = 2
    assert first.send(2) == 0
    harness.advance(9999)
    assert len(harness.described().members) == 2
    harness.advance(1)
    assert [member.member_id for member in harness.described().members] == ["b"]
    assert second.beat() == 0 and len(second.owned["t"]) == 6
    assert first.send(2) == errors.UNKNOWN_MEMBER_ID


async def test_a_member_without_heartbeats_is_removed(harness: ConsumerHarness) -> None:
    first, second = harness.consumer("a").join(), harness.consumer("b").join()
    harness.settle(first, second)
    harness.advance(40000)
    assert second.beat() == 0
    harness.advance(5000)
    assert second.beat() == 0 and len(second.owned["t"]) == 6


async def test_a_removal_that_the_log_refuses_is_tried_again(harness: ConsumerHarness) -> None:
    harness.consumer("a").join()
    harness.partition.refuse = errors.NOT_ENOUGH_REPLICAS
    harness.advance(46000)
    assert len(harness.described().members) == 1
    harness.partition.refuse = 0
    harness.advance(500)
    assert harness.described().members == []


async def test_fencing(harness: ConsumerHarness) -> None:
    member = harness.consumer("a").join()
    assert member.send(3) == errors.FENCED_MEMBER_EPOCH
    assert "greater member epoch (3)" in member.message
    assert member.send(1) == errors.FENCED_MEMBER_EPOCH
    assert harness.consumer("x").send(1) == errors.UNKNOWN_MEMBER_ID
    assert harness.consumer("x", group="none").send(1) == errors.GROUP_ID_NOT_FOUND
    assert harness.consumer("x", group="none").leave() == errors.GROUP_ID_NOT_FOUND


async def test_the_previous_epoch_is_accepted_if_a_response_was_lost(harness: ConsumerHarness) -> None:
    first, second = harness.consumer("a").join(), harness.consumer("b").join()
    first.beat()
    lost = first.epoch
    first.beat()
    assert first.epoch == lost + 1
    first.epoch = lost
    assert first.beat() == 0 and first.epoch == lost + 1
    assert second.beat() == 0


async def test_a_static_member_comes_back_to_its_partitions(harness: ConsumerHarness) -> None:
    first = harness.consumer("a", instance_id="one").join()
    second = harness.consumer("b", instance_id="two").join()
    harness.settle(first, second)
    had, epoch = second.owned, harness.described().group_epoch
    assert harness.consumer("c", instance_id="two").ask_join() == errors.UNRELEASED_INSTANCE_ID
    assert second.leave(-2) == 0
    back = harness.consumer("c", instance_id="two").join()
    assert (back.owned, harness.described().group_epoch) == (had, epoch)
    assert first.beat() == 0 and len(first.owned["t"]) == 3
    second.epoch = epoch
    assert second.beat() == errors.FENCED_INSTANCE_ID
    assert harness.consumer("d", instance_id="three").send(1) == errors.UNKNOWN_MEMBER_ID


async def test_a_static_member_that_stays_away_loses_its_partitions(harness: ConsumerHarness) -> None:
    first = harness.consumer("a").join()
    second = harness.consumer("b", instance_id="two").join()
    harness.settle(first, second)
    assert second.leave(-2) == 0
    harness.advance(44000)
    assert first.beat() == 0 and len(first.owned["t"]) == 3
    harness.advance(1000)
    assert first.beat() == 0 and len(first.owned["t"]) == 6


@pytest.mark.parametrize("protocol_version", [0, 1])
async def test_member_ids(harness: ConsumerHarness, protocol_version: int) -> None:
    member = harness.consumer("", version=protocol_version)
    if protocol_version:
        assert member.ask_join() == errors.INVALID_REQUEST
        assert member.message == "MemberId can't be empty."
    else:
        assert member.join().id


@pytest.mark.parametrize(
    ("fields", "message"),
    [
        ({"rebalance_timeout_ms": -1}, "RebalanceTimeoutMs must be provided in first request."),
        ({"subscribed_topic_names": None}, "Either SubscribedTopicNames or SubscribedTopicRegex must be non-null"),
        ({"rack_id": " "}, "RackId can't be empty."),
        ({"group": ""}, "GroupId can't be empty."),
        ({"instance_id": ""}, "InstanceId can't be empty."),
    ],
)
async def test_invalid_joins(harness: ConsumerHarness, fields: dict[str, object], message: str) -> None:
    member = harness.consumer("a", **fields)
    assert member.ask_join() == errors.INVALID_REQUEST
    assert member.message.startswith(message)


async def test_an_unknown_assignor(harness: ConsumerHarness) -> None:
    member = harness.consumer("a", server_assignor="sticky")
    assert member.ask_join() == errors.UNSUPPORTED_ASSIGNOR
    assert member.message == "ServerAssignor sticky is not supported. Supported assignors: uniform, range."


async def test_the_assignor_that_most_members_prefer(harness: ConsumerHarness) -> None:
    harness.consumer("a", server_assignor="range").join()
    assert harness.described().assignor_name == "range"
    harness.consumer("b").join().leave()
    assert harness.described().assignor_name == "range"


async def test_a_tie_between_assignors_does_not_raise_the_epoch(harness: ConsumerHarness) -> None:
    members = [harness.consumer(name, server_assignor=name).join() for name in ("range", "uniform")]
    epoch = harness.described().group_epoch
    for member in members * 2:
        member.beat()
    assert harness.described().group_epoch == epoch


async def test_the_size_of_a_group() -> None:
    harness = ConsumerHarness(SETTINGS._replace(consumer=ConsumerSettings(max_size=1)), t=1)
    member = harness.consumer("a").join()
    assert harness.consumer("b").ask_join() == errors.GROUP_MAX_SIZE_REACHED
    assert member.ask_join() == 0


async def test_topics_that_change(harness: ConsumerHarness) -> None:
    member = harness.consumer("a", subscribed_topic_names=["t", "later"]).join()
    harness.grow("t", 6, 8)
    assert member.beat() == 0 and len(member.owned["t"]) == 8
    harness.create("later", 1)
    assert member.beat() == 0 and member.owned["later"] == [0]
    harness.delete("t")
    assert member.beat() == 0 and member.owned == {"later": [0]}
    epoch = harness.described().group_epoch
    harness.create("other", 1)
    assert member.beat() == 0 and harness.described().group_epoch == epoch


async def test_a_new_subscription(harness: ConsumerHarness) -> None:
    harness.create("u", 2)
    member = harness.consumer("a").join()
    assert member.beat(subscribed_topic_names=["u"]) == 0
    assert member.owned == {}
    assert member.beat() == 0 and member.owned == {"u": [0, 1]}


async def test_assignments_wait_for_the_interval(harness: ConsumerHarness) -> None:
    harness.values["consumer.assignment.interval.ms"] = 1000
    harness.restart()
    first = harness.consumer("a").join()
    second = harness.consumer("b").join()
    assert harness.described().group_state == "Assigning"
    assert first.beat() == 0 and len(first.owned["t"]) == 6
    harness.advance(1000)
    harness.settle(first, second)
    assert (len(first.owned["t"]), len(second.owned["t"])) == (3, 3)


async def test_groups_survive_a_restart(harness: ConsumerHarness) -> None:
    first, second = harness.consumer("a", instance_id="i").join(), harness.consumer("b").join()
    harness.settle(first, second)
    before = harness.described()
    harness.restart()
    assert harness.described() == before
    records = harness.partition.end
    assert (first.beat(), second.beat()) == (0, 0)
    assert harness.partition.end == records, "nothing has changed"
    harness.advance(45001)
    assert harness.described().group_state == "Empty"


async def test_deletion(harness: ConsumerHarness) -> None:
    member = harness.consumer("a").join()
    assert result(harness.coordinator.delete_groups(["g"]))[0].error_code == errors.NON_EMPTY_GROUP
    member.leave()
    assert result(harness.coordinator.delete_groups(["g"]))[0].error_code == 0
    assert harness.described().error_code == errors.GROUP_ID_NOT_FOUND
    harness.restart()
    assert harness.described().error_code == errors.GROUP_ID_NOT_FOUND


async def test_listings(harness: ConsumerHarness) -> None:
    harness.consumer("a").join()
    (listed,) = result(harness.coordinator.list_groups(["stable"], ["consumer"])).groups
    assert (listed.group_id, listed.protocol_type, listed.group_state) == ("g", "consumer", "Stable")
    classic = harness.describe("g")
    assert (classic.error_code, classic.error_message) == (
        errors.GROUP_ID_NOT_FOUND,
        "Group g is not a classic group.",
    )


async def test_an_empty_group_can_change_its_protocol(harness: ConsumerHarness) -> None:
    harness.commit("g", 5)
    harness.consumer("a").join().leave()
    assert harness.offsets("g") == {("t", 0): 5}
    classic = harness.member()
    classic.join()
    harness.advance(0)
    assert classic.joined().error_code == 0
    assert classic.leave().error_code == 0
    assert harness.consumer("a").join().owned
    assert harness.offsets("g") == {("t", 0): 5}
