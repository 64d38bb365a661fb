"""Streams group members: tasks, epochs, timeouts, and reloading the group from the log."""

from __future__ import annotations

import pytest

from klamm.coordinators.groups.group_settings import GroupSettings, StreamsSettings
from klamm.coordinators.runtime.coordinator_record import CoordinatorRecord
from klamm.kproto import errors
from klamm.kproto.formats import streams_group_records as s
from klamm.kproto.formats.metadata_records import TopicRecord
from klamm.kproto.messages.delete_groups import DeleteGroupsResponse
from klamm.kproto.messages.streams_group_heartbeat import Endpoint, KeyValue, TaskIds
from tests.coordinators.group_harness import result
from tests.coordinators.streams.streams_harness import StreamsHarness, changelog, part, topology

MISSING_SOURCES, MISSING_INTERNAL, SHUTDOWN = 1, 3, 4


def test_members_share_the_tasks() -> None:
    harness = StreamsHarness(t=4)
    one, two = harness.thread("a").join(), harness.thread("b").join()
    assert one.active == {"0": [0, 1, 2, 3]}
    assert two.active == {}
    harness.run(one, two)
    assert sorted(one.active["0"] + two.active["0"]) == [0, 1, 2, 3]
    assert len(one.active["0"]) == 2
    assert harness.group().group_state == "Stable"
    assert two.leave() == 0
    harness.run(one)
    assert one.active == {"0": [0, 1, 2, 3]}


def test_a_task_has_one_owner_at_any_time() -> None:
    """A member that does not give up its tasks keeps others from getting them."""
    harness = StreamsHarness(t=2)
    slow, other = harness.thread("a").join(), harness.thread("b").join()
    had = slow.rows()
    assert slow.beat(**had) == 0
    assert len(slow.active["0"]) == 1
    for _ in range(3):
        assert slow.beat(**had) == other.beat() == 0
        assert other.active == {}
    harness.run(slow, other)
    assert len(other.active["0"]) == 1


def test_lost_responses_are_repeated() -> None:
    """Whether the member would have got another epoch with its tasks or not."""
    harness = StreamsHarness(GroupSettings(streams=StreamsSettings(repeats_tasks=True)), t=4)
    one, two = harness.thread("a").join(), harness.thread("b").join()
    assert one.beat() == one.beat() == 0
    for partitions in ([2, 3], [0, 1, 2, 3]):
        before = two.epoch, two.tasks
        assert two.beat() == 0
        assert two.active == {"0": partitions}
        two.epoch, two.tasks = before
        assert two.beat() == 0
        assert two.active == {"0": partitions}
        assert two.beat() == 0
        assert two.answer.active_tasks is None
        one.leave()


def test_a_member_that_keeps_its_tasks_is_removed() -> None:
    harness = StreamsHarness(t=2)
    slow, other = harness.thread("a", rebalance_timeout_ms=10000).join(), harness.thread("b").join()
    had = slow.rows()
    for _ in range(3):
        slow.beat(**had)
        other.beat()
        harness.clock.advance(4000)
    assert slow.beat(**had) == errors.UNKNOWN_MEMBER_ID
    harness.run(other)
    assert other.active == {"0": [0, 1]}


def test_sessions_end() -> None:
    harness = StreamsHarness(t=2)
    silent, other = harness.thread("a").join(), harness.thread("b").join()
    harness.clock.advance(30000)
    harness.run(other)
    harness.clock.advance(16000)
    harness.run(other)
    assert other.active == {"0": [0, 1]}
    assert silent.beat() == errors.UNKNOWN_MEMBER_ID


def test_another_coordinator_continues() -> None:
    harness = StreamsHarness(t=4)
    harness.values["streams.num.standby.replicas"] = 1
    stateful = topology(part("0", "t", state_changelog_topics=[changelog("c", cleanup_policy="compact")]), epoch=3)
    harness.create("c", 4)
    endpoint = Endpoint(host="h", port=1)
    one = harness.thread("a", stateful, rack_id="r", user_endpoint=endpoint).join()
    two = harness.thread("b", stateful, instance_id="i").join()
    harness.run(one, two)
    before = harness.group()
    harness.restart()
    assert harness.group().members == before.members
    tasks = one.tasks, two.tasks
    harness.run(one, two)
    assert (one.tasks, two.tasks) == tasks
    assert harness.group() == before
    harness.clock.advance(46000)
    assert harness.group().group_state == "Empty"


def test_a_member_that_must_give_up_tasks_is_loaded_so() -> None:
    harness = StreamsHarness(t=4)
    one, two = harness.thread("a").join(), harness.thread("b").join()
    one.beat()
    harness.restart()
    assert two.beat() == 0
    assert two.active == {}
    harness.run(one, two)
    assert len(two.active["0"]) == 2


def test_internal_topics_are_requested_until_they_exist() -> None:
    harness = StreamsHarness(t=3)
    store, between = changelog("store", cleanup_policy="compact"), changelog("between")
    member = harness.thread(
        "a",
        topology(
            part("0", "t", repartition_sink_topics=["between"]),
            part("1", repartition_source_topics=[between], state_changelog_topics=[store]),
        ),
    ).join()
    assert member.status == [MISSING_INTERNAL]
    assert {topic.name: topic.partitions for topic in member.missing} == {"between": 3, "store": 3}
    (config,) = next(topic.topic_configs for topic in member.missing if topic.name == "store")
    assert (config.key, config.value) == ("cleanup.policy", "compact")
    harness.create("between", 3)
    assert member.beat() == 0
    assert [topic.name for topic in member.missing] == ["store"]
    assert harness.group().group_state == "NotReady"
    harness.create("store", 3)
    harness.run(member)
    assert (member.status, member.missing) == ([], [])
    assert member.active == {"0": [0, 1, 2], "1": [0, 1, 2]}


def test_tasks_follow_the_partitions_of_a_topic() -> None:
    harness = StreamsHarness(t=1)
    member = harness.thread("a").join()
    harness.grow("t", 1, 3)
    harness.run(member)
    assert member.active == {"0": [0, 1, 2]}
    harness.delete("t")
    harness.run(member)
    assert (member.active, member.status) == ({}, [MISSING_SOURCES])


def test_a_standby_becomes_active_without_a_break() -> None:
    harness = StreamsHarness(t=2, c=2)
    harness.values["streams.num.standby.replicas"] = 1
    stateful = topology(part("0", "t", state_changelog_topics=[changelog("c")]))
    one, two = harness.thread("a", stateful).join(), harness.thread("b", stateful).join()
    harness.run(one, two)
    assert two.standby == one.active
    assert one.leave() == 0
    assert two.beat() == 0
    assert (two.active, two.standby) == ({"0": [0, 1]}, {})


def test_members_of_a_process_are_no_standbys_of_each_other() -> None:
    harness = StreamsHarness(t=4, c=4)
    harness.values["streams.num.standby.replicas"] = 1
    stateful = topology(part("0", "t", state_changelog_topics=[changelog("c")]))
    threads = [harness.thread(name, stateful, process_id="p").join() for name in ("a", "b")]
    harness.run(*threads)
    assert all(thread.standby == {} for thread in threads)
    other = harness.thread("c", stateful, process_id="q").join()
    harness.run(*threads, other)
    held = [task for thread in threads for role in (thread.active, thread.standby) for task in role.get("0", [])]
    assert len(held) == len(set(held))


def test_a_shutdown_is_passed_on_to_all_members() -> None:
    harness = StreamsHarness(t=2)
    one, two = harness.thread("a").join(), harness.thread("b").join()
    assert one.beat(shutdown_application=True) == 0
    assert two.beat() == 0
    assert two.status == [SHUTDOWN]
    assert one.leave() == two.leave() == 0
    assert harness.thread("c").join().status == []


def test_the_log_refuses_a_heartbeat() -> None:
    """The next one makes up for it."""
    harness = StreamsHarness(t=2)
    one = harness.thread("a").join()
    two = harness.thread("b")
    harness.partition.refuse = errors.NOT_LEADER_OR_FOLLOWER
    assert two.ask_join() != 0
    harness.grow("t", 2, 4)
    assert one.beat() != 0
    harness.partition.refuse = 0
    two.join()
    harness.run(one, two)
    assert sorted(one.active["0"] + two.active["0"]) == [0, 1, 2, 3]


def test_deleted_groups_leave_nothing() -> None:
    harness = StreamsHarness(t=2)
    member = harness.thread("a").join()
    assert _delete(harness) == errors.NON_EMPTY_GROUP
    assert member.leave() == 0
    assert _delete(harness) == errors.NONE
    latest = {repr(record.key): record.value for record in harness.partition.records()}
    assert set(latest.values()) == {None}
    assert harness.group().error_code == errors.GROUP_ID_NOT_FOUND
    harness.restart()
    assert harness.group().error_code == errors.GROUP_ID_NOT_FOUND


def _delete(harness: StreamsHarness) -> int:
    (deleted,) = result(harness.coordinator.delete_groups(["g"]))
    assert isinstance(deleted, DeleteGroupsResponse.DeletableGroupResult)
    return deleted.error_code


def test_the_size_of_a_group() -> None:
    harness = StreamsHarness(GroupSettings(streams=StreamsSettings(max_size=1)), t=1)
    harness.thread("a").join()
    other = harness.thread("b")
    assert other.ask_join() == errors.GROUP_MAX_SIZE_REACHED
    assert other.answer.error_message == "The streams group has reached its maximum capacity of 1 members."
    harness.thread("a").join()


@pytest.mark.parametrize(
    ("of", "message"),
    [
        (topology(part("0", "t"), part("0", "t")), "id of its own"),
        (topology(part("0", "t"), part("1")), "No source topics"),
        (
            topology(
                part("0", repartition_source_topics=[changelog("x")], repartition_sink_topics=["y"]),
                part("1", repartition_source_topics=[changelog("y")], repartition_sink_topics=["x"]),
            ),
            "loops",
        ),
    ],
)
def test_invalid_topologies(of: object, message: str) -> None:
    harness = StreamsHarness(t=1)
    member = harness.thread("a", of)  # type: ignore[arg-type]
    assert member.ask_join() == errors.STREAMS_INVALID_TOPOLOGY
    assert message in member.answer.error_message
    assert harness.group().error_code == errors.GROUP_ID_NOT_FOUND


def test_a_state_of_a_later_release() -> None:
    """The member has to join again without tasks."""
    harness = StreamsHarness(t=2)
    member = harness.thread("a").join()
    key = s.StreamsGroupCurrentMemberAssignmentKey(group_id="g", member_id="a")
    value = next(record.value for record in reversed(harness.partition.records()) if record.key == key)
    assert isinstance(value, s.StreamsGroupCurrentMemberAssignmentValue)
    value.state = 9
    harness.append(CoordinatorRecord(key, value))
    assert member.beat() == errors.FENCED_MEMBER_EPOCH
    assert member.beat(active_tasks=[], standby_tasks=[], warmup_tasks=[]) == 0
    harness.run(member)
    assert member.active == {"0": [0, 1]}


def test_tasks_of_another_topology_are_refused() -> None:
    harness = StreamsHarness(t=2)
    member = harness.thread("a").join()
    assert member.beat(active_tasks=[TaskIds(subtopology_id="1", partitions=[0])]) == errors.INVALID_REQUEST


def test_other_topics_do_not_matter() -> None:
    harness = StreamsHarness(t=2)
    member = harness.thread("a").join()
    epoch = member.epoch
    harness.change(TopicRecord(name="u", topic_id=b"u" * 16))
    harness.run(member)
    assert member.epoch == epoch


@pytest.mark.parametrize("host", ["new", None])
async def test_a_static_member_that_comes_back_has_only_its_new_endpoint(host: str | None) -> None:
    harness = StreamsHarness(t=2)
    first = harness.thread("a", instance_id="i", user_endpoint=Endpoint(host="old", port=1)).join()
    first.beat()
    epoch = first.answer.endpoint_information_epoch
    first.leave(-2)
    answer = harness.thread("b", instance_id="i", user_endpoint=host and Endpoint(host=host, port=1)).join().answer
    assert [row.user_endpoint.host for row in answer.partitions_by_user_endpoint] == ([host] if host else [])
    assert answer.endpoint_information_epoch == epoch + 1


@pytest.mark.parametrize(
    ("fields", "rise"),
    [
        ({"rebalance_timeout_ms": 50000}, 0),
        ({"user_endpoint": Endpoint(host="new", port=1)}, 0),
        ({"rack_id": "other"}, 1),
        ({"process_id": "other"}, 1),
        ({"client_tags": [KeyValue(key="zone", value="1")]}, 1),
    ],
)
async def test_which_changes_of_a_static_member_cause_an_assignment(fields: dict[str, object], rise: int) -> None:
    harness = StreamsHarness(t=2)
    first = harness.thread("a", instance_id="i", process_id="p").join()
    epoch = first.epoch
    first.leave(-2)
    assert harness.thread("b", instance_id="i", **{"process_id": "p", **fields}).join().epoch == epoch + rise


async def test_the_first_member_that_requests_a_shutdown_is_named() -> None:
    harness = StreamsHarness(t=2)
    first, second = harness.thread("a").join(), harness.thread("b").join()
    first.beat(shutdown_application=True)
    second.beat(shutdown_application=True)
    assert [status.status_detail.split()[3] for status in second.answer.status] == ["a"]
