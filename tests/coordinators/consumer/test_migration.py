"""Online migration between the classic and consumer protocols, one member at a time."""

from __future__ import annotations

from typing import Any

import pytest

from klamm.coordinators.groups.group_settings import ConsumerSettings
from klamm.kproto import errors
from klamm.kproto.formats.consumer_protocol import ConsumerProtocolAssignment, ConsumerProtocolSubscription
from tests.coordinators.consumer.consumer_harness import SETTINGS, ConsumerHarness
from tests.coordinators.group_harness import Member, result, subscription


def assigned(*partitions: int) -> bytes:
    """The assignment that a classic leader sends."""
    topic = ConsumerProtocolAssignment.TopicPartition(topic="t", partitions=list(partitions))
    return b"\0\0" + ConsumerProtocolAssignment(assigned_partitions=[topic]).encode(0)


def partitions(data: bytes) -> list[int]:
    topics = ConsumerProtocolAssignment.decode(data[2:], 0).assigned_partitions
    return [partition for topic in topics for partition in topic.partitions]


class ClassicClient:
    """A classic consumer: it reports its partitions, and joins again when the coordinator requests it."""

    def __init__(self, harness: ConsumerHarness, instance: str | None = None) -> None:
        self.member = Member(harness, instance=instance, protocols={"range": subscription("t")})
        self.owned: list[int] = []

    def join(self) -> int:
        """Join and sync. Returns the error code."""
        topic = ConsumerProtocolSubscription.TopicPartition(topic="t", partitions=self.owned)
        metadata = ConsumerProtocolSubscription(topics=["t"], owned_partitions=[topic])
        self.member.protocols = {"range": b"\0\1" + metadata.encode(1)}
        self.member.join()
        self.member.harness.advance(0)
        code: int = self.member.joined().error_code
        return code or self.sync()

    def sync(self, **assignments: bytes) -> int:
        answer = result(self.member.ask_sync(assignments))
        if not answer.error_code:
            self.owned = partitions(answer.assignment)
        code: int = answer.error_code
        return code

    def beat(self) -> int:
        """A heartbeat, and a rebalance if it is requested. Returns the code of the heartbeat."""
        code = self.member.heartbeat()
        if code == errors.REBALANCE_IN_PROGRESS:
            self.join()
        return code


@pytest.fixture
async def harness() -> ConsumerHarness:
    return ConsumerHarness(t=6)


def classic_group(harness: ConsumerHarness, *clients: ClassicClient) -> None:
    """A stable classic group in which the clients share the partitions."""
    for client in clients:
        client.member.join()
    harness.advance(0)
    answers = [client.member.joined() for client in clients]
    share = 6 // len(clients)
    plan = {client.member.id: assigned(*range(n * share, (n + 1) * share)) for n, client in enumerate(clients)}
    leader = next(c for c, answer in zip(clients, answers, strict=True) if answer.leader == answer.member_id)
    leader.member.ask_sync(plan)
    for client in clients:
        assert client.sync() == 0
        assert len(client.owned) == share


def types(harness: ConsumerHarness) -> dict[str, str]:
    return {group.group_id: group.group_type for group in result(harness.coordinator.list_groups((), ())).groups}


async def test_upgrade_member_by_member(harness: ConsumerHarness) -> None:
    old, older = ClassicClient(harness), ClassicClient(harness)
    classic_group(harness, old, older)
    assert harness.commit("g", 7, member_id=old.member.id, generation_id_or_member_epoch=old.member.generation) == 0
    new = harness.consumer("new").join()
    assert types(harness) == {"g": "consumer"}
    assert new.owned == {}, "the classic members still have all partitions"
    for _ in range(4):
        for client in (old, older):
            assert client.beat() in (0, errors.REBALANCE_IN_PROGRESS)
        assert new.beat() == 0
    assert sorted(old.owned + older.owned + new.owned["t"]) == [0, 1, 2, 3, 4, 5]
    assert (len(old.owned), len(older.owned)) == (2, 2)
    described = harness.described()
    assert described.group_state == "Stable"
    assert sorted(member.member_type for member in described.members) == [0, 0, 1]
    for client in (old, older):
        assert client.member.leave().members[0].error_code == 0
        harness.settle(new)
    assert new.owned == {"t": [0, 1, 2, 3, 4, 5]}
    assert harness.offsets("g") == {("t", 0): 7}


async def test_a_classic_member_of_a_consumer_group_has_its_join_and_departure_listed(harness: ConsumerHarness) -> None:
    harness.consumer("new").join()
    harness.coordinator.events.start(str)
    old = ClassicClient(harness)
    for _ in range(2):
        old.join()
    old.member.leave()
    own = [event.kind for event in harness.coordinator.events.after(0) if event.member_id == old.member.id]
    assert [kind for kind in own if kind != "assign"] == ["join", "leave"]


async def test_a_topic_that_is_named_for_each_partition(harness: ConsumerHarness) -> None:
    old = ClassicClient(harness)
    old.member.join()
    harness.advance(0)
    old.member.joined()
    rows = [ConsumerProtocolAssignment.TopicPartition(topic="t", partitions=[index]) for index in range(6)]
    data = b"\0\0" + ConsumerProtocolAssignment(assigned_partitions=rows).encode(0)
    assert old.sync(**{old.member.id: data}) == 0
    assert harness.consumer("new").join().owned == {}, "the classic member still has all partitions"


async def test_downgrade_when_the_last_consumer_leaves(harness: ConsumerHarness) -> None:
    new = harness.consumer("new").join()
    old = ClassicClient(harness)
    assert old.join() == 0
    harness.settle(new)
    old.beat()
    harness.settle(new)
    old.beat()
    assert len(old.owned) == 3
    new.leave()
    harness.advance(0)
    assert types(harness) == {"g": "classic"}
    assert old.member.heartbeat() == errors.REBALANCE_IN_PROGRESS
    old.member.join()
    answer = old.member.joined()
    assert answer.leader == answer.member_id == old.member.id
    assert old.sync(**{old.member.id: assigned(0, 1, 2, 3, 4, 5)}) == 0
    assert len(old.owned) == 6


async def test_a_static_member_changes_the_protocol_and_keeps_its_partitions(harness: ConsumerHarness) -> None:
    old = ClassicClient(harness, "i")
    classic_group(harness, old)
    new = harness.consumer("new", instance_id="i").join()
    assert new.owned == {"t": [0, 1, 2, 3, 4, 5]}
    new.leave(-2)
    back = ClassicClient(harness, "i")
    assert back.join() == 0
    assert types(harness) == {"g": "classic"}
    assert back.owned == [0, 1, 2, 3, 4, 5]
    assert back.beat() == 0


async def test_restart_between(harness: ConsumerHarness) -> None:
    old = ClassicClient(harness)
    classic_group(harness, old)
    new = harness.consumer("new").join()
    before = harness.described()
    harness.restart()
    assert harness.described() == before
    for _ in range(4):
        old.beat()
        assert new.beat() == 0
    assert (len(old.owned), len(new.owned["t"])) == (3, 3)
    new.leave()
    harness.restart()
    assert types(harness) == {"g": "classic"}


async def test_a_classic_member_that_does_not_join_again(harness: ConsumerHarness) -> None:
    old = ClassicClient(harness)
    classic_group(harness, old)
    new = harness.consumer("new").join()
    harness.advance(5000)
    for _ in range(5):
        assert old.member.heartbeat() == errors.REBALANCE_IN_PROGRESS
        harness.advance(6000)
        assert new.beat() == 0
    assert old.member.heartbeat() == errors.UNKNOWN_MEMBER_ID
    assert new.beat() == 0 and len(new.owned["t"]) == 6


@pytest.mark.parametrize(
    ("metadata", "assignment", "reason"),
    [
        (b"\0", b"", "the embedded consumer protocol is malformed"),
        (None, assigned(0)[:-4] + b"\0\0\0\1x", "an unsupported custom assignor is in use"),
    ],
)
async def test_groups_that_cannot_be_upgraded(
    harness: ConsumerHarness, metadata: Any, assignment: bytes, reason: str
) -> None:
    member = harness.member(protocols={"range": metadata or subscription("t")})
    member.join()
    harness.advance(0)
    member.joined()
    member.ask_sync({member.id: assignment})
    new = harness.consumer("new")
    assert new.ask_join() == errors.GROUP_ID_NOT_FOUND
    assert reason in new.message
    assert member.heartbeat() == 0, "it goes on"


async def test_other_protocol_types(harness: ConsumerHarness) -> None:
    connect = harness.member(protocol_type="connect")
    connect.join()
    harness.advance(0)
    assert harness.consumer("new").ask_join() == errors.GROUP_ID_NOT_FOUND
    harness.consumer("a", group="h").join()
    assert result(harness.member(group="h", protocol_type="connect").ask_join()).error_code == (
        errors.INCONSISTENT_GROUP_PROTOCOL
    )


async def test_without_migration() -> None:
    settings = ConsumerSettings(allows_upgrade=False, allows_downgrade=False)
    harness = ConsumerHarness(SETTINGS._replace(consumer=settings), t=1)
    harness.consumer("a").join()
    assert result(harness.member().ask_join()).error_code == errors.INCONSISTENT_GROUP_PROTOCOL


async def test_a_classic_member_syncs_while_the_next_assignment_waits(harness: ConsumerHarness) -> None:
    harness.values["consumer.assignment.interval.ms"] = 3000
    modern, classic = harness.consumer("new").join(), ClassicClient(harness)
    assert classic.join() == errors.NONE
    assert (classic.owned, classic.beat()) == ([], errors.NONE)
    harness.advance(3000)
    modern.beat()
    assert classic.sync() == errors.REBALANCE_IN_PROGRESS


async def test_a_refused_join_has_no_member_id(harness: ConsumerHarness) -> None:
    harness.consumer("new").join()
    classic = ClassicClient(harness, instance="i")
    assert classic.join() == errors.NONE
    classic.member.protocols = {"other": subscription("t")}
    refused = result(classic.member.ask_join())
    assert (refused.error_code, refused.member_id) == (errors.INCONSISTENT_GROUP_PROTOCOL, "")


async def test_a_removed_member_leaves_no_deadline_behind(harness: ConsumerHarness) -> None:
    harness.consumer("new").join()
    classic = ClassicClient(harness)
    classic.join()
    harness.consumer("third").join()
    assert classic.member.heartbeat() == errors.REBALANCE_IN_PROGRESS
    group: Any = harness.coordinator.runtime.shard("g").groups["g"]
    assert len(group.must_join) == 1
    classic.member.leave()
    assert not group.must_join


async def test_a_classic_member_has_only_partitions_that_no_longer_exist() -> None:
    harness = ConsumerHarness(t=3)
    clients = [ClassicClient(harness), ClassicClient(harness)]
    classic_group(harness, *clients)
    new = harness.consumer("new").join()
    for _ in range(4):
        for client in clients:
            client.beat()
        assert new.beat() == 0
    assert sorted(clients[0].owned + clients[1].owned + new.owned["t"]) == [0, 1, 2]
