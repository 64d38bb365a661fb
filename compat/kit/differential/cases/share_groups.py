"""Cases for share groups (KIP-932): heartbeats, assignments, fencing and the admin APIs."""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping, Sequence
from typing import Any

from compat.kit.differential.cases import case
from compat.kit.differential.cases.consumer_groups import JOINS, LEAVES
from compat.kit.differential.cases.groups import coordinator, join_values
from compat.kit.differential.run import Run, Topic, batch
from klamm.kproto.messages.alter_share_group_offsets import AlterShareGroupOffsetsRequest
from klamm.kproto.messages.consumer_group_describe import ConsumerGroupDescribeRequest
from klamm.kproto.messages.consumer_group_heartbeat import ConsumerGroupHeartbeatRequest
from klamm.kproto.messages.create_partitions import CreatePartitionsRequest
from klamm.kproto.messages.delete_groups import DeleteGroupsRequest
from klamm.kproto.messages.delete_share_group_offsets import DeleteShareGroupOffsetsRequest
from klamm.kproto.messages.delete_topics import DeleteTopicsRequest
from klamm.kproto.messages.describe_groups import DescribeGroupsRequest
from klamm.kproto.messages.describe_share_group_offsets import DescribeShareGroupOffsetsRequest
from klamm.kproto.messages.incremental_alter_configs import IncrementalAlterConfigsRequest
from klamm.kproto.messages.join_group import JoinGroupRequest
from klamm.kproto.messages.list_groups import ListGroupsRequest
from klamm.kproto.messages.offset_commit import OffsetCommitRequest
from klamm.kproto.messages.offset_delete import OffsetDeleteRequest
from klamm.kproto.messages.offset_fetch import OffsetFetchRequest
from klamm.kproto.messages.read_share_group_state import ReadShareGroupStateRequest
from klamm.kproto.messages.share_group_describe import ShareGroupDescribeRequest
from klamm.kproto.messages.share_group_heartbeat import ShareGroupHeartbeatRequest

VERSION = 1


class ShareGroup:
    """Creates a share group, and sends heartbeats for its members.

    The group's `share.assignment.interval.ms` is 0, so that the coordinator computes assignments at once.
    """

    def __init__(self, run: Run) -> None:
        self.run = run
        self.name = coordinator(run, run.new_name("group"))
        config = {"name": "share.assignment.interval.ms", "config_operation": 0, "value": "0"}
        resource = {"resource_type": 32, "resource_name": self.name, "configs": [config]}
        run.quiet(IncrementalAlterConfigsRequest, 1, resources=[resource], validate_only=False)
        self.epochs: dict[str, int] = {}

    def ask(self, note: str, member: str, epoch: int, **more: Any) -> Any:
        values = {"group_id": self.name, "member_id": member, "member_epoch": epoch, **more}
        if self.epochs.keys() - {member}:
            values["show"] = self._sizes
        return self._keep(member, self.run.ask(ShareGroupHeartbeatRequest, VERSION, note, **values))

    def _sizes(self, answer: Any) -> Any:
        """Summarize a heartbeat response, with the number of assigned partitions in place of the assignment.

        Which member gets which partition depends on topic ids, and those differ between the compared brokers.
        """
        assignment = answer.assignment
        size = None if assignment is None else sum(len(topic.partitions) for topic in assignment.topic_partitions)
        return [answer.error_code, answer.member_epoch, answer.heartbeat_interval_ms, size]

    def _keep(self, member: str, answer: Any) -> Any:
        if answer is not None and not answer.error_code:
            self.epochs[member] = answer.member_epoch
        return answer

    def join(self, note: str, member: str, *topics: Topic, **more: Any) -> Any:
        names = [topic.name for topic in topics]
        return self.ask(note, member, JOINS, **{"subscribed_topic_names": names, **more})

    def beat(self, note: str, member: str, **more: Any) -> Any:
        return self.ask(note, member, self.epochs[member], **more)

    def initialized(self, member: str) -> None:
        """Send heartbeats until the member gets a new assignment.

        The coordinator assigns a partition only after its share state has been initialized.
        """
        for _ in self.run.attempts("no partitions for the share group"):
            values = {"group_id": self.name, "member_id": member, "member_epoch": self.epochs[member]}
            if self._keep(member, self.run.quiet(ShareGroupHeartbeatRequest, VERSION, **values)).assignment is not None:
                return

    def settle(self, note: str, *members: str) -> None:
        for number in range(2):
            for member in members:
                self.beat(f"{note} {number} {member}", member)

    def describe(self, note: str) -> None:
        groups = {"group_ids": [self.name], "include_authorized_operations": True}
        show = self._shares if len(self.epochs) > 1 else None
        self.run.ask(ShareGroupDescribeRequest, VERSION, note, show=show, **groups)

    def _shares(self, answer: Any) -> Any:
        """Summarize a ShareGroupDescribe response, counting each partition's members instead of naming them."""
        group = answer.groups[0]
        topics = [topic for member in group.members for topic in member.assignment.topic_partitions]
        shared = Counter((topic.topic_name, partition) for topic in topics for partition in topic.partitions)
        members = sorted([m.member_id, m.member_epoch, sorted(m.subscribed_topic_names)] for m in group.members)
        return [group.group_state, group.group_epoch, group.assignment_epoch, members, sorted(shared.items())]


@case
def one_share_consumer(run: Run) -> None:
    topic = run.topic(3)
    group = ShareGroup(run)
    group.join("join", "a", topic, rack_id="r1")
    group.initialized("a")
    group.beat("nothing new", "a")
    group.beat("all fields", "a", subscribed_topic_names=[topic.name])
    group.describe("stable")
    group.join("join again", "a", topic)
    group.ask("previous epoch", "a", group.epochs["a"] - 1)
    group.ask("leave", "a", LEAVES)
    group.ask("leave again", "a", LEAVES)
    group.describe("empty")
    group.join("back", "a", topic)
    group.describe("back")


@case
def share_consumers_share(run: Run) -> None:
    topic = run.topic(4)
    group = ShareGroup(run)
    group.join("a joins", "a", topic)
    group.initialized("a")
    for member in ("b", "c", "d", "e", "f"):
        group.join(f"{member} joins", member, topic)
        group.settle(f"with {member}", *group.epochs)
        group.describe(f"with {member}")
    for member in ("a", "d"):
        group.ask(f"{member} leaves", member, LEAVES)
        del group.epochs[member]
        group.settle(f"without {member}", *group.epochs)


@case
def topics_of_share_consumers(run: Run) -> None:
    one, two = run.topic(3), run.topic(2)
    group = ShareGroup(run)
    group.join("both", "a", one, two)
    group.initialized("a")
    group.join("one", "b", one)
    group.settle("both and one", "a", "b")
    group.beat("the second only", "b", subscribed_topic_names=[two.name])
    group.settle("after the change", "a", "b")
    group.beat("a topic that does not exist", "b", subscribed_topic_names=["no.such.topic"])
    group.settle("without b", "a", "b")
    group.beat("no topic", "a", subscribed_topic_names=[])
    group.settle("no topic", "a", "b")
    group.describe("no topic")


@case
def topics_of_share_groups_change(run: Run) -> None:
    topic, other = run.topic(2), run.topic(1)
    group = ShareGroup(run)
    group.join("join", "a", topic, other)
    group.initialized("a")
    run.quiet(CreatePartitionsRequest, 3, topics=[{"name": topic.name, "count": 4, "assignments": None}],
              timeout_ms=10000, validate_only=False)  # fmt: skip
    run.wait_for(topic.name, 4)
    group.beat("more partitions", "a")
    group.initialized("a")
    group.beat("initialized", "a", subscribed_topic_names=[topic.name, other.name])
    run.quiet(DeleteTopicsRequest, 5, topic_names=[topic.name], timeout_ms=10000)
    run.settle()
    group.beat("a topic is deleted", "a")
    group.settle("a topic is deleted", "a")
    group.describe("a topic is deleted")


@case
def wrong_share_heartbeats(run: Run) -> None:
    topic = run.topic(2)
    group = ShareGroup(run)
    group.ask("no group", "a", 1)
    group.ask("leave no group", "a", LEAVES)
    group.join("no topics", "a")
    group.join("null topics", "a", subscribed_topic_names=None)
    group.join("empty rack", "a", topic, rack_id=" ")
    group.join("empty member id", "", topic)
    group.ask("empty member id", "", 1)
    group.ask("empty member id", "", LEAVES)
    group.join("blank member id", " ", topic)
    group.join("empty group id", "a", topic, group_id="")
    group.ask("epoch -2", "a", -2)
    group.join("join", "a", topic)
    group.initialized("a")
    group.join("join again", "a", topic)
    for epoch in (1, 2, 3, 4):
        group.ask(f"epoch {epoch}", "a", epoch)
    group.ask("unknown member", "b", 3)
    group.ask("unknown member leaves", "b", LEAVES)


@case
def settings_of_share_groups(run: Run) -> None:
    topic = run.topic(1)
    group = ShareGroup(run)
    for name, value in (("share.heartbeat.interval.ms", "7000"), ("share.session.timeout.ms", "50000"),
                        ("share.heartbeat.interval.ms", "1"), ("share.session.timeout.ms", "1"),
                        ("share.session.timeout.ms", "6000000"), ("share.assignment.interval.ms", "-1")):  # fmt: skip
        config = {"name": name, "config_operation": 0, "value": value}
        resource = {"resource_type": 32, "resource_name": group.name, "configs": [config]}
        run.ask(IncrementalAlterConfigsRequest, 1, f"{name}={value}", resources=[resource], validate_only=False)
    run.settle()
    group.join("join", "a", topic)


def _listed(group: ShareGroup) -> Any:
    def show(answer: Any) -> Any:
        found = [g for g in answer.groups if g.group_id == group.name]
        return [answer.error_code, [(g.group_type, g.group_state, g.protocol_type) for g in found]]

    return show


@case
def administration_of_share_groups(run: Run) -> None:
    topic = run.topic(2)
    group = ShareGroup(run)
    group.join("join", "a", topic)
    group.initialized("a")
    for states, types in (
        (["Stable"], ["share"]),
        ([], ["Share"]),
        (["stable"], []),
        ([], ["consumer"]),
        (["Empty"], []),
    ):
        run.ask(ListGroupsRequest, 5, f"{states} {types}", states_filter=states, types_filter=types,
                show=_listed(group))  # fmt: skip
    run.ask(DescribeGroupsRequest, 6, "as a classic group", groups=[group.name])
    run.ask(DescribeGroupsRequest, 5, "as a classic group", groups=[group.name])
    groups = {"group_ids": [group.name], "include_authorized_operations": False}
    run.ask(ConsumerGroupDescribeRequest, 1, "as a consumer group", **groups)
    run.ask(DeleteGroupsRequest, 2, "with a member", groups_names=[group.name])
    group.ask("leave", "a", LEAVES)
    run.ask(ListGroupsRequest, 5, "empty", states_filter=["Empty"], types_filter=[], show=_listed(group))
    run.ask(DeleteGroupsRequest, 2, "empty", groups_names=[group.name, "no.such.group"])
    group.describe("deleted")
    run.ask(ListGroupsRequest, 5, "deleted", states_filter=[], types_filter=[], show=_listed(group))
    ids = ["", "no.such.group"]
    run.ask(ShareGroupDescribeRequest, VERSION, "unknown", group_ids=ids, include_authorized_operations=False)


@case
def other_protocols_in_share_groups(run: Run) -> None:
    topic = run.topic(1)
    group = ShareGroup(run)
    group.join("join", "a", topic)
    group.initialized("a")
    run.ask(JoinGroupRequest, 9, "classic member", **join_values(group.name))
    consumer = {"group_id": group.name, "member_id": "b", "member_epoch": 0, "subscribed_topic_names": [topic.name],
                "rebalance_timeout_ms": 10000, "topic_partitions": []}  # fmt: skip
    run.ask(ConsumerGroupHeartbeatRequest, 1, "consumer", **consumer)
    rows = [{"partition_index": 0, "committed_offset": 5, "committed_metadata": ""}]
    topics = [{"name": topic.name, "topic_id": topic.topic_id, "partitions": rows}]
    for version in run.versions(OffsetCommitRequest):
        for member, epoch in (("", -1), ("a", 3)):
            run.ask(OffsetCommitRequest, version, f"commit {member}", group_id=group.name, member_id=member,
                    generation_id_or_member_epoch=epoch, topics=topics)  # fmt: skip
    wanted = [{"name": topic.name, "topic_id": topic.topic_id, "partition_indexes": [0]}]
    for version in run.versions(OffsetFetchRequest, low=8):
        for stable in (True, False):
            groups = [{"group_id": group.name, "member_id": None, "member_epoch": -1, "topics": wanted}]
            run.ask(OffsetFetchRequest, version, f"stable {stable}", groups=groups, require_stable=stable)
    deleted = [{"name": topic.name, "partitions": [{"partition_index": 0}]}]
    run.ask(OffsetDeleteRequest, 0, "delete offsets", group_id=group.name, topics=deleted)
    consumers = coordinator(run, run.new_name("group"))
    run.quiet(ConsumerGroupHeartbeatRequest, 1, **{**consumer, "group_id": consumers})
    values = {"member_id": "a", "member_epoch": 0, "subscribed_topic_names": [topic.name]}
    run.ask(ShareGroupHeartbeatRequest, VERSION, "joins a consumer group", group_id=consumers, **values)
    run.ask(ShareGroupDescribeRequest, VERSION, "a consumer group", group_ids=[consumers],
            include_authorized_operations=False)  # fmt: skip


class ShareOffsets:
    """Changes a share group's start offsets, and describes them after each change."""

    def __init__(self, run: Run) -> None:
        self.run = run
        self.group = coordinator(run, run.new_name("group"))

    def alter(self, note: str, *topics: tuple[str, Mapping[int, int]], group: str | None = None) -> None:
        rows = [
            {
                "topic_name": name,
                "partitions": [{"partition_index": index, "start_offset": offset} for index, offset in offsets.items()],
            }
            for name, offsets in topics
        ]
        group = self.group if group is None else group
        self.run.ask(AlterShareGroupOffsetsRequest, 0, f"alter: {note}", group_id=group, topics=rows)
        self.describe(note)

    def delete(self, note: str, *topics: str, group: str | None = None) -> None:
        rows = [{"topic_name": name} for name in topics]
        group = self.group if group is None else group
        self.run.ask(DeleteShareGroupOffsetsRequest, 0, f"delete: {note}", group_id=group, topics=rows)
        self.describe(note)

    def describe(self, note: str, *topics: tuple[str, Sequence[int]], group: str | None = None) -> None:
        """Describe the offsets of the given topics, or by default of all topics."""
        rows = [{"topic_name": name, "partitions": list(partitions)} for name, partitions in topics]
        groups = [{"group_id": self.group if group is None else group, "topics": rows or None}]
        for version in self.run.versions(DescribeShareGroupOffsetsRequest):
            self.run.ask(DescribeShareGroupOffsetsRequest, version, f"describe: {note}", groups=groups)

    def state(self, note: str, topic: Topic) -> None:
        """Read the group's share state for partition 0 of `topic`, and save it for comparing the servers."""
        topics = [{"topic_id": topic.topic_id, "partitions": [{"partition": 0, "leader_epoch": -1}]}]
        self.run.ask(ReadShareGroupStateRequest, 0, f"state: {note}", group_id=self.group, topics=topics)


@case
def offsets_of_share_groups(run: Run) -> None:
    one, two = run.topic(3), run.topic(1)
    run.produce(one, *[batch(b"record")] * 10)
    offsets = ShareOffsets(run)
    offsets.describe("no group")
    offsets.delete("no group", one.name)
    offsets.alter("new group", (one.name, {0: 4, 1: 0, 9: 1}), ("no.such.topic", {0: 1}))
    run.ask(ListGroupsRequest, 5, "new group", states_filter=[], types_filter=["share"],
            show=lambda answer: [g.group_state for g in answer.groups if g.group_id == offsets.group])  # fmt: skip
    offsets.state("new group", one)
    offsets.describe("some partitions", (one.name, [0, 2]), ("no.such.topic", [0]), (two.name, [0]))
    offsets.alter("back", (one.name, {0: 2}))
    offsets.alter("unknown start", (one.name, {0: -1, 2: 100}))
    offsets.alter("no topics")
    offsets.alter("two topics", (one.name, {1: 3}), (two.name, {0: 3}))
    offsets.alter("no group id", (one.name, {0: 1}), group="")
    offsets.delete("one topic", one.name, "no.such.topic")
    offsets.delete("again", one.name)
    offsets.delete("no topics")
    offsets.delete("no group id", one.name, group="")
    run.ask(DeleteGroupsRequest, 2, "with offsets", groups_names=[offsets.group])
    offsets.describe("deleted group")


@case
def offsets_of_busy_share_groups(run: Run) -> None:
    topic = run.topic(1)
    group = ShareGroup(run)
    group.join("join", "a", topic)
    group.initialized("a")
    offsets = ShareOffsets(run)
    offsets.group = group.name
    offsets.state("with a member", topic)
    offsets.alter("with a member", (topic.name, {0: 1}))
    offsets.delete("with a member", topic.name)
    group.ask("leave", "a", LEAVES)
    offsets.alter("without members", (topic.name, {0: 1}))
    offsets.state("without members", topic)
    offsets.delete("without members", topic.name)
    group.join("join", "a", topic)
    group.initialized("a")
    offsets.describe("initialized again")
    offsets.state("initialized again", topic)
    consumers = coordinator(run, run.new_name("group"))
    run.quiet(ConsumerGroupHeartbeatRequest, 1, group_id=consumers, member_id="a", member_epoch=0,
              subscribed_topic_names=[topic.name], rebalance_timeout_ms=10000, topic_partitions=[])  # fmt: skip
    offsets.group = consumers
    offsets.alter("a consumer group", (topic.name, {0: 1}))
    offsets.delete("a consumer group", topic.name)
