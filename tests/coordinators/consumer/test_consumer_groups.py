"""Consumer group members join, receive and revoke partitions, and leave."""

from __future__ import annotations

import pytest

from klamm.coordinators.groups.group_settings import ConsumerSettings
from klamm.kproto import errors
from klamm.kproto.formats import group_records as g
from tests.coordinators.consumer.consumer_harness import SETTINGS, ConsumerHarness
from tests.coordinators.group_harness import result


@pytest.fixture
async def lab() -> ConsumerHarness:
    return ConsumerHarness(t=6)


async def test_a_member_gets_all_partitions_and_leaves(lab: ConsumerHarness) -> None:
    member = lab.consumer("a").join()
    assert (member.epoch, member.owned, member.answer.heartbeat_interval_ms) == (2, {"t": [0, 1, 2, 3, 4, 5]}, 5000)
    assert member.send(2) == 0
    assert member.answer.assignment is None, "only changes are sent"
    assert lab.described().group_state == "Stable"
    assert member.leave() == 0
    assert (member.answer.member_id, member.answer.member_epoch) == ("a", -1)
    described = lab.described()
    assert (described.group_state, described.group_epoch, described.members) == ("Empty", 3, [])


async def test_records_are_those_of_kafka(lab: ConsumerHarness) -> None:
    lab.consumer("a").join()
    assert [type(record.key) for record in lab.partition.records()] == [
        g.ConsumerGroupMemberMetadataKey,
        g.ConsumerGroupMetadataKey,
        g.ConsumerGroupTargetAssignmentMemberKey,
        g.ConsumerGroupTargetAssignmentMetadataKey,
        g.ConsumerGroupCurrentMemberAssignmentKey,
    ]


async def test_partitions_move_after_their_owner_has_given_them_up(lab: ConsumerHarness) -> None:
    first = lab.consumer("a").join()
    second = lab.consumer("b").join()
    assert second.owned == {}, "they still belong to the first member"
    assert lab.described().group_state == "Reconciling"
    kept = first.owned["t"]
    assert first.send(first.epoch) == 0
    half = first.owned["t"]
    assert len(half) == 3 and first.epoch == 2, "it stays in its epoch until it has given up the others"
    assert second.send(second.epoch) == 0 and second.owned == {}
    assert first.beat() == 0 and first.epoch == 3
    assert second.beat() == 0
    assert sorted(half + second.owned["t"]) == kept
    assert lab.described().group_state == "Stable"


async def test_a_member_that_keeps_partitions_is_removed(lab: ConsumerHarness) -> None:
    lab.consumer("a", rebalance_timeout_ms=10000).join()
    second = lab.consumer("b").join()
    first = lab.consumer("a")
    first.epoch = 2
    assert first.send(2) == 0
    lab.advance(9999)
    assert len(lab.described().members) == 2
    lab.advance(1)
    assert [member.member_id for member in lab.described().members] == ["b"]
    assert second.beat() == 0 and len(second.owned["t"]) == 6
    assert first.send(2) == errors.UNKNOWN_MEMBER_ID


async def test_a_member_without_heartbeats_is_removed(lab: ConsumerHarness) -> None:
    first, second = lab.consumer("a").join(), lab.consumer("b").join()
    lab.settle(first, second)
    lab.advance(40000)
    assert second.beat() == 0
    lab.advance(5000)
    assert second.beat() == 0 and len(second.owned["t"]) == 6


async def test_a_removal_that_the_log_refuses_is_tried_again(lab: ConsumerHarness) -> None:
    lab.consumer("a").join()
    lab.partition.refuse = errors.NOT_ENOUGH_REPLICAS
    lab.advance(46000)
    assert len(lab.described().members) == 1
    lab.partition.refuse = 0
    lab.advance(500)
    assert lab.described().members == []


async def test_fencing(lab: ConsumerHarness) -> None:
    member = lab.consumer("a").join()
    assert member.send(3) == errors.FENCED_MEMBER_EPOCH
    assert "greater member epoch (3)" in member.message
    assert member.send(1) == errors.FENCED_MEMBER_EPOCH
    assert lab.consumer("x").send(1) == errors.UNKNOWN_MEMBER_ID
    assert lab.consumer("x", group="none").send(1) == errors.GROUP_ID_NOT_FOUND
    assert lab.consumer("x", group="none").leave() == errors.GROUP_ID_NOT_FOUND


async def test_the_previous_epoch_is_accepted_if_a_response_was_lost(lab: ConsumerHarness) -> None:
    first, second = lab.consumer("a").join(), lab.consumer("b").join()
    first.beat()
    lost = first.epoch
    first.beat()
    assert first.epoch == lost + 1
    first.epoch = lost
    assert first.beat() == 0 and first.epoch == lost + 1
    assert second.beat() == 0


async def test_a_static_member_comes_back_to_its_partitions(lab: ConsumerHarness) -> None:
    first = lab.consumer("a", instance_id="one").join()
    second = lab.consumer("b", instance_id="two").join()
    lab.settle(first, second)
    had, epoch = second.owned, lab.described().group_epoch
    assert lab.consumer("c", instance_id="two").ask_join() == errors.UNRELEASED_INSTANCE_ID
    assert second.leave(-2) == 0
    back = lab.consumer("c", instance_id="two").join()
    assert (back.owned, lab.described().group_epoch) == (had, epoch)
    assert first.beat() == 0 and len(first.owned["t"]) == 3
    second.epoch = epoch
    assert second.beat() == errors.FENCED_INSTANCE_ID
    assert lab.consumer("d", instance_id="three").send(1) == errors.UNKNOWN_MEMBER_ID


async def test_a_static_member_that_stays_away_loses_its_partitions(lab: ConsumerHarness) -> None:
    first = lab.consumer("a").join()
    second = lab.consumer("b", instance_id="two").join()
    lab.settle(first, second)
    assert second.leave(-2) == 0
    lab.advance(44000)
    assert first.beat() == 0 and len(first.owned["t"]) == 3
    lab.advance(1000)
    assert first.beat() == 0 and len(first.owned["t"]) == 6


@pytest.mark.parametrize("protocol_version", [0, 1])
async def test_member_ids(lab: ConsumerHarness, protocol_version: int) -> None:
    member = lab.consumer("", version=protocol_version)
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
async def test_invalid_joins(lab: ConsumerHarness, fields: dict[str, object], message: str) -> None:
    member = lab.consumer("a", **fields)
    assert member.ask_join() == errors.INVALID_REQUEST
    assert member.message.startswith(message)


async def test_an_unknown_assignor(lab: ConsumerHarness) -> None:
    member = lab.consumer("a", server_assignor="sticky")
    assert member.ask_join() == errors.UNSUPPORTED_ASSIGNOR
    assert member.message == "ServerAssignor sticky is not supported. Supported assignors: uniform, range."


async def test_the_assignor_that_most_members_prefer(lab: ConsumerHarness) -> None:
    lab.consumer("a", server_assignor="range").join()
    assert lab.described().assignor_name == "range"
    lab.consumer("b").join().leave()
    assert lab.described().assignor_name == "range"


async def test_a_tie_between_assignors_does_not_raise_the_epoch(lab: ConsumerHarness) -> None:
    members = [lab.consumer(name, server_assignor=name).join() for name in ("range", "uniform")]
    epoch = lab.described().group_epoch
    for member in members * 2:
        member.beat()
    assert lab.described().group_epoch == epoch


async def test_the_size_of_a_group() -> None:
    lab = ConsumerHarness(SETTINGS._replace(consumer=ConsumerSettings(max_size=1)), t=1)
    member = lab.consumer("a").join()
    assert lab.consumer("b").ask_join() == errors.GROUP_MAX_SIZE_REACHED
    assert member.ask_join() == 0


async def test_topics_that_change(lab: ConsumerHarness) -> None:
    member = lab.consumer("a", subscribed_topic_names=["t", "later"]).join()
    lab.grow("t", 6, 8)
    assert member.beat() == 0 and len(member.owned["t"]) == 8
    lab.create("later", 1)
    assert member.beat() == 0 and member.owned["later"] == [0]
    lab.delete("t")
    assert member.beat() == 0 and member.owned == {"later": [0]}
    epoch = lab.described().group_epoch
    lab.create("other", 1)
    assert member.beat() == 0 and lab.described().group_epoch == epoch


async def test_a_new_subscription(lab: ConsumerHarness) -> None:
    lab.create("u", 2)
    member = lab.consumer("a").join()
    assert member.beat(subscribed_topic_names=["u"]) == 0
    assert member.owned == {}
    assert member.beat() == 0 and member.owned == {"u": [0, 1]}


async def test_assignments_wait_for_the_interval(lab: ConsumerHarness) -> None:
    lab.values["consumer.assignment.interval.ms"] = 1000
    lab.restart()
    first = lab.consumer("a").join()
    second = lab.consumer("b").join()
    assert lab.described().group_state == "Assigning"
    assert first.beat() == 0 and len(first.owned["t"]) == 6
    lab.advance(1000)
    lab.settle(first, second)
    assert (len(first.owned["t"]), len(second.owned["t"])) == (3, 3)


async def test_groups_survive_a_restart(lab: ConsumerHarness) -> None:
    first, second = lab.consumer("a", instance_id="i").join(), lab.consumer("b").join()
    lab.settle(first, second)
    before = lab.described()
    lab.restart()
    assert lab.described() == before
    records = lab.partition.end
    assert (first.beat(), second.beat()) == (0, 0)
    assert lab.partition.end == records, "nothing has changed"
    lab.advance(45001)
    assert lab.described().group_state == "Empty"


async def test_deletion(lab: ConsumerHarness) -> None:
    member = lab.consumer("a").join()
    assert result(lab.coordinator.delete_groups(["g"]))[0].error_code == errors.NON_EMPTY_GROUP
    member.leave()
    assert result(lab.coordinator.delete_groups(["g"]))[0].error_code == 0
    assert lab.described().error_code == errors.GROUP_ID_NOT_FOUND
    lab.restart()
    assert lab.described().error_code == errors.GROUP_ID_NOT_FOUND


async def test_listings(lab: ConsumerHarness) -> None:
    lab.consumer("a").join()
    (listed,) = result(lab.coordinator.list_groups(["stable"], ["consumer"])).groups
    assert (listed.group_id, listed.protocol_type, listed.group_state) == ("g", "consumer", "Stable")
    classic = lab.describe("g")
    assert (classic.error_code, classic.error_message) == (
        errors.GROUP_ID_NOT_FOUND,
        "Group g is not a classic group.",
    )


async def test_an_empty_group_can_change_its_protocol(lab: ConsumerHarness) -> None:
    lab.commit("g", 5)
    lab.consumer("a").join().leave()
    assert lab.offsets("g") == {("t", 0): 5}
    classic = lab.member()
    classic.join()
    lab.advance(0)
    assert classic.joined().error_code == 0
    assert classic.leave().error_code == 0
    assert lab.consumer("a").join().owned
    assert lab.offsets("g") == {("t", 0): 5}
