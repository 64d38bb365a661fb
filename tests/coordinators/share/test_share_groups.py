"""Members of share groups: assignments, fencing, sessions, restarts."""

from __future__ import annotations

from typing import Any

import pytest

from klamm.coordinators.groups.group_settings import GroupSettings, ShareGroupSettings, group_settings
from klamm.coordinators.shares.share_state import SharePartitionKey
from klamm.kproto import errors
from klamm.server.config.broker_config import BrokerConfig
from tests.coordinators.group_harness import result
from tests.coordinators.share.share_group_harness import ShareConsumer, ShareGroupHarness


def settle(*members: ShareConsumer) -> list[dict[str, list[int]]]:
    for _ in range(3):
        for member in members:
            assert member.beat() == 0, member.answer
    return [member.owned for member in members]


async def test_a_member_gets_partitions_once_they_are_initialized() -> None:
    harness = ShareGroupHarness(t=3)
    harness.states.hold = True
    member = harness.sharer("a").join()
    assert (member.epoch, member.owned) == (2, {})
    assert member.beat() == 0 and member.answer.assignment is None
    harness.states.respond()
    assert member.beat() == 0
    assert (member.epoch, member.owned) == (3, {"t": [0, 1, 2]})
    (request,) = harness.states.requests
    (topic,) = request.topics
    assert [(row.partition, row.state_epoch, row.start_offset) for row in topic.partitions] == [
        (0, 2, -1),
        (1, 2, -1),
        (2, 2, -1),
    ]


async def test_members_share_partitions() -> None:
    harness = ShareGroupHarness(t=2)
    members = [harness.sharer(name).join() for name in "abcd"]
    owned = settle(*members)
    assert sorted(partition for each in owned for partition in each["t"]) == [0, 0, 1, 1]
    members[0].leave()
    assert {partition for each in settle(*members[1:]) for partition in each["t"]} == {0, 1}


async def test_a_refused_initialization_is_repeated() -> None:
    harness = ShareGroupHarness(t=1)
    harness.states.code = errors.COORDINATOR_NOT_AVAILABLE
    member = harness.sharer("a").join()
    harness.states.code = 0
    assert settle(member) == [{"t": [0]}]
    assert len(harness.states.requests) == 2


@pytest.mark.settings("group.share.initialize.retry.interval.ms")
async def test_an_initialization_without_a_response_is_repeated() -> None:
    overrides = {"group.share.initialize.retry.interval.ms": "20000"}
    harness = ShareGroupHarness(group_settings(BrokerConfig.load(overrides=overrides, environ={})), t=1)
    harness.states.hold = True
    member = harness.sharer("a").join()
    for _ in range(3):
        assert len(harness.states.requests) == 1
        harness.advance(6600)
        member.beat()
    harness.advance(300)
    member.beat()
    assert len(harness.states.requests) == 2
    # The first one would reset what members have acknowledged by then.
    key = SharePartitionKey("g", harness.image.topics.by_name["t"].topic_id, 0)
    assert [is_needed(key) for is_needed in harness.states.is_needed] == [False, True]
    harness.coordinator.on_resigned(0)
    assert not harness.states.is_needed[1](key)


async def test_new_and_deleted_topics() -> None:
    harness = ShareGroupHarness(t=1, u=2)
    member = harness.sharer("a", "t", "u").join()
    assert settle(member) == [{"t": [0], "u": [0, 1]}]
    harness.grow("t", 1, 3)
    assert settle(member) == [{"t": [0, 1, 2], "u": [0, 1]}]
    harness.delete("u")
    assert harness.initialized() == {"t": [0, 1, 2]}
    assert settle(member) == [{"t": [0, 1, 2]}]


async def test_the_assignment_interval() -> None:
    harness = ShareGroupHarness(t=2)
    harness.values["share.assignment.interval.ms"] = 1000
    first = harness.sharer("a").join()
    assert first.beat() == 0 and first.epoch == 2
    harness.advance(1000)
    assert settle(first) == [{"t": [0, 1]}]
    second = harness.sharer("b").join()
    assert (second.epoch, second.owned) == (3, {})
    harness.advance(1000)
    assert [len(owned["t"]) for owned in settle(first, second)] == [1, 1]


async def test_epochs_fence_members() -> None:
    harness = ShareGroupHarness(t=1)
    member = harness.sharer("a").join()
    settle(member)
    assert member.epoch == 3
    assert [member.send(epoch) for epoch in (1, 2, 3, 4)] == [
        errors.FENCED_MEMBER_EPOCH,
        errors.NONE,  # the response with the new epoch may have been lost
        errors.NONE,
        errors.FENCED_MEMBER_EPOCH,
    ]
    stranger = harness.sharer("b")
    assert [stranger.send(epoch) for epoch in (3, -1)] == [errors.UNKNOWN_MEMBER_ID] * 2


@pytest.mark.parametrize(
    ("fields", "message"),
    [
        ({"member_id": " "}, "MemberId can't be empty."),
        ({"group_id": ""}, "GroupId can't be empty."),
        ({"rack_id": ""}, "RackId can't be empty."),
        ({"subscribed_topic_names": []}, "SubscribedTopicNames must be set in first request."),
        ({"member_epoch": -2}, "MemberEpoch is invalid."),
    ],
)
async def test_invalid_heartbeats(fields: dict[str, Any], message: str) -> None:
    member = ShareGroupHarness(t=1).sharer("a")
    assert member.send(0, **{"subscribed_topic_names": ["t"], **fields}) == errors.INVALID_REQUEST
    assert member.answer.error_message == message


async def test_the_session_ends_without_heartbeats() -> None:
    harness = ShareGroupHarness(t=2)
    silent, living = harness.sharer("a").join(), harness.sharer("b").join()
    harness.advance(44000)
    assert living.beat() == 0
    harness.advance(2000)
    assert silent.beat() == errors.UNKNOWN_MEMBER_ID
    assert settle(living) == [{"t": [0, 1]}]


async def test_a_refused_removal_is_repeated() -> None:
    harness = ShareGroupHarness(t=1)
    harness.sharer("a").join()
    harness.partition.refuse = errors.NOT_ENOUGH_REPLICAS
    harness.advance(45000)
    harness.partition.refuse = 0
    assert harness.described().group_state == "Stable"
    harness.advance(500)
    assert harness.described().group_state == "Empty"


async def test_a_full_group() -> None:
    harness = ShareGroupHarness(GroupSettings(share=ShareGroupSettings(max_size=1)), t=1)
    member = harness.sharer("a").join()
    assert harness.sharer("b").ask_join() == errors.GROUP_MAX_SIZE_REACHED
    assert member.join().beat() == 0


async def test_members_go_on_after_a_restart() -> None:
    harness = ShareGroupHarness(t=4, u=1)
    members = [harness.sharer("a").join(), harness.sharer("b", "t", "u").join()]
    owned, before = settle(*members), harness.described()
    harness.restart()
    assert harness.described() == before
    assert settle(*members) == owned
    harness.advance(46000)
    assert harness.described().members == []


async def test_hidden_topics() -> None:
    harness = ShareGroupHarness(t=1)
    settle(harness.sharer("a").join())
    harness.hidden.add("t")
    assert harness.described().error_code == errors.TOPIC_AUTHORIZATION_FAILED


async def test_other_members_cannot_join() -> None:
    harness = ShareGroupHarness(t=1)
    harness.sharer("a").join()
    assert harness.consumer("b").ask_join() == errors.GROUP_ID_NOT_FOUND
    assert result(harness.member().ask_join()).error_code == errors.INCONSISTENT_GROUP_PROTOCOL
    assert harness.commit("g", 5) == errors.GROUP_ID_NOT_FOUND
    assert harness.offsets("g") == {}
    harness.consumer("c", group="h").join()
    assert harness.sharer("a", group="h").ask_join() == errors.GROUP_ID_NOT_FOUND


@pytest.mark.parametrize("is_initializing", [False, True])
async def test_added_partitions_are_read_from_their_start(is_initializing: bool) -> None:
    """A topic that is new to the group starts at -1, which means share.auto.offset.reset."""
    harness = ShareGroupHarness(t=1, u=1)
    harness.states.hold = is_initializing
    member = harness.sharer("a").join()
    member.beat()
    harness.grow("t", 1, 3)
    member.beat(subscribed_topic_names=["t", "u"])
    names = harness.image.topics.by_id
    starts = {
        names[topic.topic_id].name: [(row.partition, row.start_offset) for row in topic.partitions]
        for topic in harness.states.requests[-1].topics
    }
    assert starts == {"t": [(1, 0), (2, 0)], "u": [(0, -1)]}


async def test_the_message_for_an_old_epoch_names_the_previous_one() -> None:
    harness = ShareGroupHarness(t=1)
    member = harness.sharer("a").join()
    member.beat()
    assert member.send(1) == errors.FENCED_MEMBER_EPOCH
    assert "(3), and it does not match the previous member epoch (2)." in member.answer.error_message


async def test_a_repeated_initialization_has_the_same_start_offsets() -> None:
    """Otherwise a group that starts with the latest records would get all old ones."""
    harness = ShareGroupHarness(t=1)
    harness.states.hold = True
    member = harness.sharer("a").join()
    harness.grow("t", 1, 2)
    member.beat()
    harness.advance(31000)
    member.beat()
    starts = [[row.start_offset for row in request.topics[0].partitions] for request in harness.states.requests]
    assert starts == [[-1], [0], [-1, 0]]
