"""Cases for KIP-848 consumer groups: heartbeats, assignments, fencing, offsets and migration from classic groups."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from compat.kit.differential.cases import case
from compat.kit.differential.cases.groups import coordinator, join_values, joined
from compat.kit.differential.cases.pending_offsets import ADDS, join_transaction, offsets
from compat.kit.differential.cases.transactions import begin, end
from compat.kit.differential.run import Run, Topic
from klamm.kproto import errors
from klamm.kproto.formats.consumer_protocol import ConsumerProtocolAssignment, ConsumerProtocolSubscription
from klamm.kproto.messages.consumer_group_describe import ConsumerGroupDescribeRequest
from klamm.kproto.messages.consumer_group_heartbeat import ConsumerGroupHeartbeatRequest
from klamm.kproto.messages.delete_groups import DeleteGroupsRequest
from klamm.kproto.messages.describe_groups import DescribeGroupsRequest
from klamm.kproto.messages.heartbeat import HeartbeatRequest
from klamm.kproto.messages.incremental_alter_configs import IncrementalAlterConfigsRequest
from klamm.kproto.messages.join_group import JoinGroupRequest
from klamm.kproto.messages.leave_group import LeaveGroupRequest
from klamm.kproto.messages.list_groups import ListGroupsRequest
from klamm.kproto.messages.offset_commit import OffsetCommitRequest
from klamm.kproto.messages.offset_fetch import OffsetFetchRequest
from klamm.kproto.messages.sync_group import SyncGroupRequest
from klamm.kproto.messages.txn_offset_commit import TxnOffsetCommitRequest

JOINS, LEAVES, LEAVES_FOR_A_WHILE = 0, -1, -2


class Group:
    """Creates a KIP-848 consumer group, and sends heartbeats for its members, tracking their epochs and partitions.

    The group's `consumer.assignment.interval.ms` is 0, so that the coordinator computes assignments at once.
    """

    def __init__(self, run: Run, version: int) -> None:
        self.run, self.version = run, version
        self.name = coordinator(run, run.new_name("group"))
        config = {"name": "consumer.assignment.interval.ms", "config_operation": 0, "value": "0"}
        resource = {"resource_type": 32, "resource_name": self.name, "configs": [config]}
        run.quiet(IncrementalAlterConfigsRequest, 1, resources=[resource], validate_only=False)
        self.owned: dict[str, list[dict[str, Any]]] = {}
        self.epochs: dict[str, int] = {}

    def ask(self, note: str, member: str, epoch: int, **more: Any) -> Any:
        values = {"group_id": self.name, "member_id": member, "member_epoch": epoch, **more}
        answer = self.run.ask(ConsumerGroupHeartbeatRequest, self.version, note, **values)
        if answer is not None and not answer.error_code:
            self.epochs[member] = answer.member_epoch
            if answer.assignment is not None:
                topics = answer.assignment.topic_partitions
                self.owned[member] = [{"topic_id": t.topic_id, "partitions": t.partitions} for t in topics]
        return answer

    def join(self, note: str, member: str, *topics: Topic, **more: Any) -> Any:
        names = [topic.name for topic in topics]
        values = {"rebalance_timeout_ms": 30000, "subscribed_topic_names": names, "topic_partitions": [], **more}
        return self.ask(note, member, JOINS, **values)

    def beat(self, note: str, member: str, **more: Any) -> Any:
        """Send a heartbeat that reports the partitions that the member owns."""
        return self.ask(note, member, self.epochs[member], topic_partitions=self.owned.get(member, []), **more)

    def settle(self, note: str, *members: str) -> None:
        for number in range(3):
            for member in members:
                self.beat(f"{note} {number} {member}", member)

    def describe(self, note: str) -> None:
        groups = {"group_ids": [self.name], "include_authorized_operations": True}
        self.run.ask(ConsumerGroupDescribeRequest, self.version, note, **groups)


@case
def one_consumer(run: Run) -> None:
    topic = run.topic(3)
    for version in run.versions(ConsumerGroupHeartbeatRequest):
        group = Group(run, version)
        group.join("join", "a", topic)
        group.ask("nothing new", "a", 2)
        group.beat("all partitions", "a")
        group.ask("all fields", "a", 2, rebalance_timeout_ms=30000, subscribed_topic_names=[topic.name],
                  topic_partitions=group.owned["a"])  # fmt: skip
        group.describe("stable")
        group.join("join again", "a", topic)
        group.ask("leave", "a", LEAVES)
        group.ask("leave again", "a", LEAVES)
        group.describe("empty")


@case
def members_share(run: Run) -> None:
    topic = run.topic(7)
    for version in run.versions(ConsumerGroupHeartbeatRequest):
        for assignor in ("uniform", "range"):
            group = Group(run, version)
            for member in ("a", "b", "c"):
                group.join(f"{assignor}: {member} joins", member, topic, server_assignor=assignor)
                group.describe(f"{assignor}: with {member}")
                group.settle(f"{assignor}: with {member}", *group.epochs)
            group.ask(f"{assignor}: a leaves", "a", LEAVES)
            del group.epochs["a"]
            group.settle(f"{assignor}: without a", "b", "c")
            group.describe(f"{assignor}: without a")


@case
def different_topics(run: Run) -> None:
    one, two = run.topic(4), run.topic(2)
    version = run.versions(ConsumerGroupHeartbeatRequest)[-1]
    group = Group(run, version)
    group.join("both", "a", one, two, server_assignor="range")
    group.join("one", "b", one)
    group.settle("both and one", "a", "b")
    group.beat("the second only", "b", subscribed_topic_names=[two.name])
    group.settle("after the change", "a", "b")
    group.beat("a topic that does not exist", "b", subscribed_topic_names=["no.such.topic"])
    group.settle("without b", "a", "b")
    group.beat("no topic", "a", subscribed_topic_names=[])
    group.settle("no topic", "a", "b")


@case
def static_consumers(run: Run) -> None:
    topic = run.topic(4)
    for version in run.versions(ConsumerGroupHeartbeatRequest):
        group = Group(run, version)
        for member in ("a", "b"):
            group.join(f"{member} joins", member, topic, instance_id=f"static-{member}")
        for number in range(3):
            for member in ("a", "b"):
                group.beat(f"settle {number} {member}", member, instance_id=f"static-{member}")
        group.join("instance in use", "c", topic, instance_id="static-b")
        group.ask("wrong member", "a", 3, instance_id="static-b")
        group.ask("unknown instance", "a", 3, instance_id="static-x")
        group.ask("leaves for a while", "b", LEAVES_FOR_A_WHILE, instance_id="static-b")
        group.describe("away")
        group.join("back as c", "c", topic, instance_id="static-b")
        group.beat("the other member", "a", instance_id="static-a")
        group.describe("back")
        group.ask("old member id", "b", 3, instance_id="static-b")
        group.ask("leaves with a wrong id", "b", LEAVES, instance_id="static-b")
        group.ask("leaves", "c", LEAVES, instance_id="static-b")
        group.ask("a while without an instance", "a", LEAVES_FOR_A_WHILE)
        group.beat("alone", "a", instance_id="static-a")


@case
def wrong_heartbeats(run: Run) -> None:
    topic = run.topic(2)
    for version in run.versions(ConsumerGroupHeartbeatRequest):
        group = Group(run, version)
        group.ask("no group", "a", 1)
        group.ask("leave no group", "a", LEAVES)
        group.join("no rebalance timeout", "a", topic, rebalance_timeout_ms=-1)
        group.join("no topics", "a", topic, subscribed_topic_names=None)
        group.join("null partitions", "a", topic, topic_partitions=None)
        group.join("partitions", "a", topic, topic_partitions=[{"topic_id": topic.topic_id, "partitions": [0]}])
        group.join("unknown assignor", "a", topic, server_assignor="sticky")
        group.join("empty rack", "a", topic, rack_id="")
        group.join("empty instance", "a", topic, instance_id="  ")
        group.ask("epoch -3", "a", -3)
        group.ask("no member id", "", 1)
        group.ask("leave without a member id", "", LEAVES)
        group.ask("no group id", "a", 1, group_id="")
        group.join("join", "a", topic)
        group.ask("newer epoch", "a", 3)
        group.ask("older epoch", "a", 1)
        group.ask("unknown member", "b", 2)
        group.ask("unknown member leaves", "b", LEAVES)
        group.ask("negative timeout", "a", 2, rebalance_timeout_ms=-5)


@case
def patterns(run: Run) -> None:
    topic = run.topic(2)
    for version in run.versions(ConsumerGroupHeartbeatRequest, low=1):
        group = Group(run, version)
        for pattern in ("a(?=b)", "(a)\\1", "[a", "a{1001}", "*", "\\"):
            group.join(f"invalid {pattern}", "a", subscribed_topic_names=None, subscribed_topic_regex=pattern)
        pattern = topic.name[:-1] + "[" + topic.name[-1] + "]"
        show: Mapping[str, Any] = {"subscribed_topic_names": None, "subscribed_topic_regex": pattern}
        answer = group.join("join", "a", **show)
        for _ in run.attempts("no topics for the pattern"):
            values = {"group_id": group.name, "member_id": "a", "member_epoch": answer.member_epoch}
            answer = run.quiet(ConsumerGroupHeartbeatRequest, version, **values)
            if answer.assignment is not None:
                break
        group.epochs["a"] = answer.member_epoch
        group.ask("resolved", "a", answer.member_epoch)
        group.describe("resolved")
        group.beat("by name", "a", subscribed_topic_regex="", subscribed_topic_names=[])
        group.settle("by name", "a")


@case
def offsets_of_consumers(run: Run) -> None:
    topic = run.topic(4)
    group = Group(run, run.versions(ConsumerGroupHeartbeatRequest)[-1])
    group.join("a joins", "a", topic)
    group.join("b joins", "b", topic)
    group.settle("both", "a", "b")
    for version in run.versions(OffsetCommitRequest):
        for note, member, epoch in (("right", "a", 3), ("older", "a", 2), ("newer", "a", 4), ("unknown", "x", 3),
                                    ("no member", "", -1), ("epoch -1", "a", -1)):  # fmt: skip
            for partition in (0, 3):
                rows = [{"partition_index": partition, "committed_offset": 5, "committed_metadata": ""}]
                topics = [{"name": topic.name, "topic_id": topic.topic_id, "partitions": rows}]
                run.ask(OffsetCommitRequest, version, f"{note} {partition}", group_id=group.name, member_id=member,
                        generation_id_or_member_epoch=epoch, topics=topics)  # fmt: skip
    for version in run.versions(OffsetFetchRequest, low=8):
        for note, fetching, epoch in (("right", "a", 3), ("older", "a", 2), ("unknown", "x", 3), ("none", None, -1)):
            wanted = [{"name": topic.name, "topic_id": topic.topic_id, "partition_indexes": [0, 1]}]
            groups = [{"group_id": group.name, "member_id": fetching, "member_epoch": epoch, "topics": wanted}]
            run.ask(OffsetFetchRequest, version, note, groups=groups, require_stable=True)


@case
def offsets_in_transactions(run: Run) -> None:
    topic = run.topic(4)
    group = Group(run, run.versions(ConsumerGroupHeartbeatRequest)[-1])
    group.join("a joins", "a", topic)
    group.join("b joins", "b", topic, instance_id="i")
    group.settle("both", "a", "b")
    for version in run.versions(TxnOffsetCommitRequest, low=3):
        producer = begin(run)
        if version < ADDS:
            join_transaction(run, producer, group.name)
        for note, member, epoch, instance in (
            ("right", "a", 3, None), ("older", "a", 2, None), ("newer", "a", 4, None), ("unknown", "x", 3, None),
            ("no member", "", -1, None), ("epoch -1", "a", -1, None), ("static", "b", 3, "i"),
            ("another instance", "a", 3, "i"), ("only an instance", "", -1, "i"),
        ):  # fmt: skip
            for partition in (0, 3):
                offsets(run, version, f"{note} {partition}", producer, group.name, (topic, [partition]),
                        member_id=member, generation_id_or_member_epoch=epoch, group_instance_id=instance)  # fmt: skip
        end(run, "ends", producer, True, 4 if version < ADDS else 5)


@case
def administration(run: Run) -> None:
    topic = run.topic(2)
    group = Group(run, run.versions(ConsumerGroupHeartbeatRequest)[-1])
    group.join("join", "a", topic)
    run.ask(DescribeGroupsRequest, 6, "as a classic group", groups=[group.name])
    run.ask(DescribeGroupsRequest, 5, "as a classic group", groups=[group.name])
    run.ask(ListGroupsRequest, 5, "by type and state", states_filter=["Stable"], types_filter=["consumer"],
            show=lambda answer: [g.group_state for g in answer.groups if g.group_id == group.name])  # fmt: skip
    run.ask(DeleteGroupsRequest, 2, "with a member", groups_names=[group.name])
    group.ask("leave", "a", LEAVES)
    run.ask(DeleteGroupsRequest, 2, "empty", groups_names=[group.name])
    group.describe("deleted")
    for version in run.versions(ConsumerGroupDescribeRequest):
        ids = ["", "no.such.group"]
        run.ask(ConsumerGroupDescribeRequest, version, "unknown", group_ids=ids, include_authorized_operations=False)


class ClassicMember:
    """A classic protocol member in a group that also has consumer protocol members."""

    def __init__(self, group: Group, topic: Topic, instance: str | None = None) -> None:
        self.group, self.topic, self.instance = group, topic, instance
        self.id, self.generation, self.owned = "", -1, list[int]()

    def _values(self) -> dict[str, Any]:
        return {"group_id": self.group.name, "member_id": self.id, "group_instance_id": self.instance}

    def join(self, note: str) -> Any:
        owned = [ConsumerProtocolSubscription.TopicPartition(topic=self.topic.name, partitions=self.owned)]
        metadata = b"\0\1" + ConsumerProtocolSubscription(topics=[self.topic.name], owned_partitions=owned).encode(1)
        for attempt in ("", " again"):
            protocols = [{"name": "range", "metadata": metadata}]
            values = {**self._values(), "session_timeout_ms": 10000, "rebalance_timeout_ms": 10000,
                      "protocol_type": "consumer", "protocols": protocols}  # fmt: skip
            answer = self.group.run.ask(JoinGroupRequest, 9, f"{note}{attempt}", show=_joined, **values)
            self.id = answer.member_id or self.id
            if answer.error_code != errors.MEMBER_ID_REQUIRED:
                break
        self.generation = answer.generation_id
        return answer

    def sync(self, note: str, *assigned: int) -> None:
        rows = []
        if assigned:
            topic = ConsumerProtocolAssignment.TopicPartition(topic=self.topic.name, partitions=list(assigned))
            data = b"\0\1" + ConsumerProtocolAssignment(assigned_partitions=[topic]).encode(1)
            rows = [{"member_id": self.id, "assignment": data}]
        values = {**self._values(), "generation_id": self.generation, "protocol_type": "consumer",
                  "protocol_name": "range", "assignments": rows}  # fmt: skip
        answer = self.group.run.ask(SyncGroupRequest, 5, note, **values)
        if not answer.error_code and answer.assignment:
            topics = ConsumerProtocolAssignment.decode(answer.assignment[2:], 1).assigned_partitions
            self.owned = [partition for topic in topics for partition in topic.partitions]

    def beat(self, note: str) -> None:
        """Send a heartbeat, and rejoin if the response announces a rebalance."""
        values = {**self._values(), "generation_id": self.generation}
        if self.group.run.ask(HeartbeatRequest, 4, note, **values).error_code == errors.REBALANCE_IN_PROGRESS:
            self.join(f"{note}: join")
            self.sync(f"{note}: sync")


def _joined(answer: Any) -> Any:
    return [answer.error_code, answer.generation_id, answer.protocol_type, answer.protocol_name,
            bool(answer.leader), len(answer.members)]  # fmt: skip


def _type(run: Run, group: Group, note: str) -> None:
    def show(answer: Any) -> Any:
        return [(found.group_type, found.group_state) for found in answer.groups if found.group_id == group.name]

    run.ask(ListGroupsRequest, 5, note, states_filter=[], types_filter=[], show=show)


@case
def upgrade(run: Run) -> None:
    topic = run.topic(4)
    group = Group(run, run.versions(ConsumerGroupHeartbeatRequest)[-1])
    old = ClassicMember(group, topic)
    old.join("classic joins")
    old.sync("classic sync", 0, 1, 2, 3)
    _type(run, group, "before")
    group.join("consumer joins", "a", topic)
    _type(run, group, "after")
    for number in range(4):
        old.beat(f"classic {number}")
        group.beat(f"consumer {number}", "a")
    values = {"group_id": group.name, "members": [{"member_id": old.id}]}
    run.ask(LeaveGroupRequest, 5, "classic leaves", show=lambda answer: answer.error_code, **values)
    group.settle("alone", "a")
    _type(run, group, "alone")


@case
def downgrade(run: Run) -> None:
    topic = run.topic(4)
    group = Group(run, run.versions(ConsumerGroupHeartbeatRequest)[-1])
    group.join("consumer joins", "a", topic)
    old = ClassicMember(group, topic)
    old.join("classic joins")
    old.sync("classic sync")
    for number in range(4):
        group.beat(f"consumer {number}", "a")
        old.beat(f"classic {number}")
    group.ask("consumer leaves", "a", LEAVES)
    _type(run, group, "after")
    run.ask(HeartbeatRequest, 4, "classic heartbeat", group_id=group.name, generation_id=old.generation,
            member_id=old.id)  # fmt: skip
    old.join("classic joins as the leader")
    old.sync("classic sync as the leader", 0, 1, 2, 3)
    group.ask("heartbeat of the consumer", "a", 3)


@case
def static_migration(run: Run) -> None:
    topic = run.topic(4)
    group = Group(run, run.versions(ConsumerGroupHeartbeatRequest)[-1])
    old = ClassicMember(group, topic, "static")
    old.join("classic joins")
    old.sync("classic sync", 0, 1, 2, 3)
    group.join("consumer takes over", "a", topic, instance_id="static")
    group.beat("consumer", "a", instance_id="static")
    run.ask(HeartbeatRequest, 4, "fenced", group_id=group.name, generation_id=old.generation, member_id=old.id,
            group_instance_id="static")  # fmt: skip
    group.ask("consumer leaves for a while", "a", LEAVES_FOR_A_WHILE, instance_id="static")
    back = ClassicMember(group, topic, "static")
    back.join("classic takes over")
    back.sync("classic has the partitions")
    _type(run, group, "after")


@case
def refused_migration(run: Run) -> None:
    topic = run.topic(1)
    group = Group(run, run.versions(ConsumerGroupHeartbeatRequest)[-1])
    joined(run.client, 9, group.name)
    group.join("invalid metadata", "a", topic)
    group = Group(run, group.version)
    joined(run.client, 9, group.name, protocol_type="connect")
    group.join("a group of workers", "a", topic)
    group = Group(run, group.version)
    group.join("join", "a", topic)
    for note, more in (("worker", {"protocol_type": "connect"}), ("no protocols", {"protocols": []})):
        run.ask(JoinGroupRequest, 9, note, show=_joined, **join_values(group.name, "b", **more))
    rows = [{"member_id": "a"}, {"member_id": "x"}]
    run.ask(HeartbeatRequest, 4, "classic heartbeat of a consumer", group_id=group.name, generation_id=2, member_id="a")
    run.ask(SyncGroupRequest, 5, "sync of a consumer", group_id=group.name, generation_id=2, member_id="a",
            protocol_type="consumer", protocol_name="range", assignments=[])  # fmt: skip
    run.ask(LeaveGroupRequest, 5, "a consumer leaves", group_id=group.name, members=rows)
