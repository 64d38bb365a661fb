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

    def __init__(self, lab: ConsumerHarness, instance: str | None = None) -> None:
        self.member = Member(lab, instance=instance, protocols={"range": subscription("t")})
        self.owned: list[int] = []

    def join(self) -> int:
        """Join and sync. Returns the error code."""
        topic = ConsumerProtocolSubscription.TopicPartition(topic="t", partitions=self.owned)
        metadata = ConsumerProtocolSubscription(topics=["t"], owned_partitions=[topic])
        self.member.protocols = {"range": b"\0\1" + metadata.encode(1)}
        self.member.join()
        self.member.lab.advance(0)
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
async def lab() -> ConsumerHarness:
    return ConsumerHarness(t=6)


def classic_group(lab: ConsumerHarness, *clients: ClassicClient) -> None:
    """A stable classic group in which the clients share the partitions."""
    for client in clients:
        client.member.join()
    lab.advance(0)
    answers = [client.member.joined() for client in clients]
    share = 6 // len(clients)
    plan = {client.member.id: assigned(*range(n * share, (n + 1) * share)) for n, client in enumerate(clients)}
    leader = next(c for c, answer in zip(clients, answers, strict=True) if answer.leader == answer.member_id)
    leader.member.ask_sync(plan)
    for client in clients:
        assert client.sync() == 0
        assert len(client.owned) == share


def types(lab: ConsumerHarness) -> dict[str, str]:
    return {group.group_id: group.group_type for group in result(lab.coordinator.list_groups((), ())).groups}


async def test_upgrade_member_by_member(lab: ConsumerHarness) -> None:
    old, older = ClassicClient(lab), ClassicClient(lab)
    classic_group(lab, old, older)
    assert lab.commit("g", 7, member_id=old.member.id, generation_id_or_member_epoch=old.member.generation) == 0
    new = lab.consumer("new").join()
    assert types(lab) == {"g": "consumer"}
    assert new.owned == {}, "the classic members still have all partitions"
    for _ in range(4):
        for client in (old, older):
            assert client.beat() in (0, errors.REBALANCE_IN_PROGRESS)
        assert new.beat() == 0
    assert sorted(old.owned + older.owned + new.owned["t"]) == [0, 1, 2, 3, 4, 5]
    assert (len(old.owned), len(older.owned)) == (2, 2)
    described = lab.described()
    assert described.group_state == "Stable"
    assert sorted(member.member_type for member in described.members) == [0, 0, 1]
    for client in (old, older):
        assert client.member.leave().members[0].error_code == 0
        lab.settle(new)
    assert new.owned == {"t": [0, 1, 2, 3, 4, 5]}
    assert lab.offsets("g") == {("t", 0): 7}


async def test_a_topic_that_is_named_for_each_partition(lab: ConsumerHarness) -> None:
    old = ClassicClient(lab)
    old.member.join()
    lab.advance(0)
    old.member.joined()
    rows = [ConsumerProtocolAssignment.TopicPartition(topic="t", partitions=[index]) for index in range(6)]
    data = b"\0\0" + ConsumerProtocolAssignment(assigned_partitions=rows).encode(0)
    assert old.sync(**{old.member.id: data}) == 0
    assert lab.consumer("new").join().owned == {}, "the classic member still has all partitions"


async def test_downgrade_when_the_last_consumer_leaves(lab: ConsumerHarness) -> None:
    new = lab.consumer("new").join()
    old = ClassicClient(lab)
    assert old.join() == 0
    lab.settle(new)
    old.beat()
    lab.settle(new)
    old.beat()
    assert len(old.owned) == 3
    new.leave()
    lab.advance(0)
    assert types(lab) == {"g": "classic"}
    assert old.member.heartbeat() == errors.REBALANCE_IN_PROGRESS
    old.member.join()
    answer = old.member.joined()
    assert answer.leader == answer.member_id == old.member.id
    assert old.sync(**{old.member.id: assigned(0, 1, 2, 3, 4, 5)}) == 0
    assert len(old.owned) == 6


async def test_a_static_member_changes_the_protocol_and_keeps_its_partitions(lab: ConsumerHarness) -> None:
    old = ClassicClient(lab, "i")
    classic_group(lab, old)
    new = lab.consumer("new", instance_id="i").join()
    assert new.owned == {"t": [0, 1, 2, 3, 4, 5]}
    new.leave(-2)
    back = ClassicClient(lab, "i")
    assert back.join() == 0
    assert types(lab) == {"g": "classic"}
    assert back.owned == [0, 1, 2, 3, 4, 5]
    assert back.beat() == 0


async def test_restart_between(lab: ConsumerHarness) -> None:
    old = ClassicClient(lab)
    classic_group(lab, old)
    new = lab.consumer("new").join()
    before = lab.described()
    lab.restart()
    assert lab.described() == before
    for _ in range(4):
        old.beat()
        assert new.beat() == 0
    assert (len(old.owned), len(new.owned["t"])) == (3, 3)
    new.leave()
    lab.restart()
    assert types(lab) == {"g": "classic"}


async def test_a_classic_member_that_does_not_join_again(lab: ConsumerHarness) -> None:
    old = ClassicClient(lab)
    classic_group(lab, old)
    new = lab.consumer("new").join()
    lab.advance(5000)
    for _ in range(5):
        assert old.member.heartbeat() == errors.REBALANCE_IN_PROGRESS
        lab.advance(6000)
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
    lab: ConsumerHarness, metadata: Any, assignment: bytes, reason: str
) -> None:
    member = lab.member(protocols={"range": metadata or subscription("t")})
    member.join()
    lab.advance(0)
    member.joined()
    member.ask_sync({member.id: assignment})
    new = lab.consumer("new")
    assert new.ask_join() == errors.GROUP_ID_NOT_FOUND
    assert reason in new.message
    assert member.heartbeat() == 0, "it goes on"


async def test_other_protocol_types(lab: ConsumerHarness) -> None:
    connect = lab.member(protocol_type="connect")
    connect.join()
    lab.advance(0)
    assert lab.consumer("new").ask_join() == errors.GROUP_ID_NOT_FOUND
    lab.consumer("a", group="h").join()
    assert result(lab.member(group="h", protocol_type="connect").ask_join()).error_code == (
        errors.INCONSISTENT_GROUP_PROTOCOL
    )


async def test_without_migration() -> None:
    settings = ConsumerSettings(allows_upgrade=False, allows_downgrade=False)
    lab = ConsumerHarness(SETTINGS._replace(consumer=settings), t=1)
    lab.consumer("a").join()
    assert result(lab.member().ask_join()).error_code == errors.INCONSISTENT_GROUP_PROTOCOL


async def test_a_classic_member_syncs_while_the_next_assignment_waits(lab: ConsumerHarness) -> None:
    lab.values["consumer.assignment.interval.ms"] = 3000
    modern, classic = lab.consumer("new").join(), ClassicClient(lab)
    assert classic.join() == errors.NONE
    assert (classic.owned, classic.beat()) == ([], errors.NONE)
    lab.advance(3000)
    modern.beat()
    assert classic.sync() == errors.REBALANCE_IN_PROGRESS


async def test_a_refused_join_has_no_member_id(lab: ConsumerHarness) -> None:
    lab.consumer("new").join()
    classic = ClassicClient(lab, instance="i")
    assert classic.join() == errors.NONE
    classic.member.protocols = {"other": subscription("t")}
    refused = result(classic.member.ask_join())
    assert (refused.error_code, refused.member_id) == (errors.INCONSISTENT_GROUP_PROTOCOL, "")


async def test_a_removed_member_leaves_no_deadline_behind(lab: ConsumerHarness) -> None:
    lab.consumer("new").join()
    classic = ClassicClient(lab)
    classic.join()
    lab.consumer("third").join()
    assert classic.member.heartbeat() == errors.REBALANCE_IN_PROGRESS
    group: Any = lab.coordinator.runtime.shard("g").groups["g"]
    assert len(group.must_join) == 1
    classic.member.leave()
    assert not group.must_join
