"""Share groups whose coordinator, share coordinators and leaders are on different brokers."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

import pytest

from compat.harness.waiting import wait_until
from klamm.kproto import errors
from klamm.kproto.messages.alter_share_group_offsets import (
    AlterShareGroupOffsetsRequest,
    AlterShareGroupOffsetsResponse,
)
from klamm.kproto.messages.describe_share_group_offsets import (
    DescribeShareGroupOffsetsRequest,
    DescribeShareGroupOffsetsResponse,
)
from klamm.kproto.messages.find_coordinator import FindCoordinatorRequest, FindCoordinatorResponse
from klamm.kproto.messages.share_group_heartbeat import ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse
from klamm.testing import Cluster
from klamm.testing.wire import WireClient
from tests.server.shares.share_member import ShareMember, produce, topic_id_of

PARTITIONS = 6
Group = DescribeShareGroupOffsetsRequest.DescribeShareGroupOffsetsRequestGroup


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    config = {"share.coordinator.state.topic.num.partitions": "6", "group.share.assignment.interval.ms": "0"}
    with Cluster(brokers=3, config=config) as running:
        yield running


@pytest.fixture
def wires(cluster: Cluster) -> Iterator[dict[int, WireClient]]:
    """A connection to each broker."""
    opened = {node_id: WireClient(node.bootstrap_servers, timeout_s=20) for node_id, node in cluster.nodes.items()}
    yield opened
    for wire in opened.values():
        wire.close()


def coordinator(wires: dict[int, WireClient], group: str) -> WireClient:
    request = FindCoordinatorRequest(key_type=0, coordinator_keys=[group])

    def found() -> int:
        answer = next(iter(wires.values())).ask(request, 4, FindCoordinatorResponse).coordinators[0]
        return answer.node_id if not answer.error_code and answer.node_id in wires else 0

    return wires[wait_until(found, lambda: "no coordinator")]


def join(wire: WireClient, group: str, topic: str) -> Any:
    request = ShareGroupHeartbeatRequest(group_id=group, member_id="a", member_epoch=0, subscribed_topic_names=[topic])
    return wire.ask(request, 1, ShareGroupHeartbeatResponse)


def assigned(wire: WireClient, group: str, topic: str) -> list[int]:
    answer = join(wire, group, topic)
    topics = [] if answer.assignment is None else answer.assignment.topic_partitions
    return [partition for found in topics for partition in found.partitions]


def described(wire: WireClient, group: str, topics: Any = None) -> Any:
    """Describe a group's offsets, for all its topics unless some are given."""
    request = DescribeShareGroupOffsetsRequest(groups=[Group(group_id=group, topics=topics)])
    return wire.ask(request, 1, DescribeShareGroupOffsetsResponse).groups[0]


def offsets(wire: WireClient, group: str) -> dict[int, tuple[int, int]]:
    """Return the start offset and lag of each partition."""
    found = described(wire, group)
    assert found.error_code == errors.NONE
    return {row.partition_index: (row.start_offset, row.lag) for topic in found.topics for row in topic.partitions}


def alter(wire: WireClient, group: str, topic: str, **starts: int) -> None:
    """Set start offsets. For example, p0=5 sets partition 0 to offset 5."""
    row = AlterShareGroupOffsetsRequest.AlterShareGroupOffsetsRequestTopic
    rows = [
        row.AlterShareGroupOffsetsRequestPartition(partition_index=int(name[1:]), start_offset=start)
        for name, start in starts.items()
    ]
    request = AlterShareGroupOffsetsRequest(group_id=group, topics=[row(topic_name=topic, partitions=rows)])
    answer = wire.ask(request, 0, AlterShareGroupOffsetsResponse)
    assert answer.error_code == errors.NONE
    assert [row.error_code for row in answer.responses[0].partitions] == [errors.NONE] * len(starts)


def test_partitions_are_initialized_on_all_brokers(cluster: Cluster, wires: dict[int, WireClient]) -> None:
    cluster.create_topic("spread", partitions=PARTITIONS)
    wire = coordinator(wires, "spread")
    wait_until(lambda: assigned(wire, "spread", "spread") == list(range(PARTITIONS)), lambda: "no partitions")
    assert offsets(wire, "spread") == dict.fromkeys(range(PARTITIONS), (-1, -1))


def test_lags_come_from_the_leaders(cluster: Cluster, wires: dict[int, WireClient]) -> None:
    cluster.create_topic("lag", partitions=PARTITIONS)
    wire = coordinator(wires, "lag")
    alter(wire, "lag", "lag", p0=0, p1=2, p5=3)
    assert offsets(wire, "lag") == {0: (0, 0), 1: (2, -2), 5: (3, -3)}


def test_partitions_that_do_not_exist_have_no_start_offset(cluster: Cluster, wires: dict[int, WireClient]) -> None:
    """Kafka does the same for a missing topic. For a missing partition, Kafka does not respond."""
    cluster.create_topic("known")
    wire = coordinator(wires, "asks")
    wait_until(lambda: not described(wire, "asks").error_code, "the coordinator is loaded")
    alter(wire, "asks", "known", p0=0)
    topic = Group.DescribeShareGroupOffsetsRequestTopic
    topics = [topic(topic_name="known", partitions=[0, 7]), topic(topic_name="unknown", partitions=[0])]
    found = described(wire, "asks", topics)
    rows = [(t.topic_name, p.partition_index, p.start_offset, p.error_code) for t in found.topics for p in t.partitions]
    assert rows == [("known", 0, 0, errors.NONE), ("known", 7, -1, errors.NONE), ("unknown", 0, -1, errors.NONE)]


def test_altered_offsets_are_read_by_the_next_member(cluster: Cluster, wires: dict[int, WireClient]) -> None:
    cluster.create_topic("again")
    topic_id = topic_id_of(wires[1], "again")
    leader = next(wire for wire in wires.values() if leads(wire, "again"))
    produce(leader, "again", 5)
    wire = coordinator(wires, "again")
    for start in (3, 1):
        alter(wire, "again", "again", p0=start)
        assert offsets(wire, "again") == {0: (start, 5 - start)}
        member = ShareMember(leader, "again", topic_id)
        assert member.fetch() == [(start, 4, 1)]
        assert member.acknowledge(start, 4) == errors.NONE
        assert offsets(wire, "again")[0][1] == 0
        member.leave()


def test_groups_survive_the_end_of_a_broker(cluster: Cluster, wires: dict[int, WireClient]) -> None:
    """The stopped broker coordinates the group and some of its share partitions."""
    cluster.create_topic("moved", partitions=PARTITIONS, replication_factor=3)
    wire = coordinator(wires, "moved")
    alter(wire, "moved", "moved", **{f"p{index}": index for index in range(PARTITIONS)})
    wait_until(lambda: assigned(wire, "moved", "moved") == list(range(PARTITIONS)), lambda: "no partitions")
    before = join(wire, "moved", "moved")
    stopped = next(node_id for node_id, found in wires.items() if found is wire)
    cluster.nodes[stopped].kill()
    try:
        left = {node_id: found for node_id, found in wires.items() if node_id != stopped}

        def joined() -> Any:
            answer = join(coordinator(left, "moved"), "moved", "moved")
            return None if answer.error_code else answer

        after = wait_until(joined, lambda: "no new coordinator")
        # The heartbeat interval is left out, because it grows with the time since the group's last change.
        assert (after.member_epoch, after.assignment) == (before.member_epoch, before.assignment)
        starts = {index: start for index, (start, _) in offsets(coordinator(left, "moved"), "moved").items()}
        assert starts == {index: index for index in range(PARTITIONS)}
    finally:
        cluster.nodes[stopped].start()


def leads(wire: WireClient, topic: str) -> bool:
    from klamm.kproto.messages.list_offsets import ListOffsetsRequest, ListOffsetsResponse

    row = ListOffsetsRequest.ListOffsetsTopic
    rows = [row(name=topic, partitions=[row.ListOffsetsPartition(partition_index=0, timestamp=-1)])]
    answer = wire.ask(ListOffsetsRequest(replica_id=-1, topics=rows), 5, ListOffsetsResponse)
    return not answer.topics[0].partitions[0].error_code
