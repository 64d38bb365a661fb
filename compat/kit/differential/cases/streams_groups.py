"""Cases for streams groups (KIP-1071): topologies, task assignment, fencing, internal topics and offsets."""

from __future__ import annotations

import time
from collections.abc import Sequence
from typing import Any

from compat.kit.differential.cases import case
from compat.kit.differential.cases.consumer_groups import JOINS, LEAVES, LEAVES_FOR_A_WHILE
from compat.kit.differential.cases.consumer_groups import Group as ConsumerGroup
from compat.kit.differential.cases.groups import coordinator, joined
from compat.kit.differential.cases.pending_offsets import ADDS, join_transaction, offsets
from compat.kit.differential.cases.transactions import begin, end
from compat.kit.differential.run import Run
from klamm.kproto.messages.consumer_group_describe import ConsumerGroupDescribeRequest
from klamm.kproto.messages.create_topics import CreateTopicsRequest
from klamm.kproto.messages.delete_groups import DeleteGroupsRequest
from klamm.kproto.messages.delete_topics import DeleteTopicsRequest
from klamm.kproto.messages.describe_configs import DescribeConfigsRequest
from klamm.kproto.messages.describe_groups import DescribeGroupsRequest
from klamm.kproto.messages.heartbeat import HeartbeatRequest
from klamm.kproto.messages.incremental_alter_configs import IncrementalAlterConfigsRequest
from klamm.kproto.messages.leave_group import LeaveGroupRequest
from klamm.kproto.messages.list_groups import ListGroupsRequest
from klamm.kproto.messages.metadata import MetadataRequest
from klamm.kproto.messages.offset_commit import OffsetCommitRequest
from klamm.kproto.messages.offset_delete import OffsetDeleteRequest
from klamm.kproto.messages.offset_fetch import OffsetFetchRequest
from klamm.kproto.messages.streams_group_describe import StreamsGroupDescribeRequest
from klamm.kproto.messages.streams_group_heartbeat import StreamsGroupHeartbeatRequest
from klamm.kproto.messages.streams_group_topology_description_update import (
    StreamsGroupTopologyDescriptionUpdateRequest,
)
from klamm.kproto.messages.sync_group import SyncGroupRequest
from klamm.kproto.messages.txn_offset_commit import TxnOffsetCommitRequest

KINDS = ("active_tasks", "standby_tasks", "warmup_tasks")
NO_TASKS: dict[str, Any] = {kind: [] for kind in KINDS}
MISSING_INTERNAL_TOPICS = 3
GROUP_RESOURCE = 32


def internal(name: str, partitions: int = 0, **configs: str) -> dict[str, Any]:
    rows = [{"key": key.replace("_", "."), "value": value} for key, value in configs.items()]
    return {"name": name, "partitions": partitions, "replication_factor": 1, "topic_configs": rows}


def part(number: int, *sources: str, **more: Any) -> dict[str, Any]:
    """Build a subtopology for a StreamsGroupHeartbeat request, with the id `number` and the source topics `sources`."""
    empty: dict[str, Any] = {"source_topic_regex": [], "state_changelog_topics": [], "repartition_sink_topics": [],
                             "repartition_source_topics": [], "copartition_groups": []}  # fmt: skip
    return {"subtopology_id": str(number), "source_topics": list(sources), **empty, **more}


def topology(*parts: dict[str, Any], epoch: int = 0) -> dict[str, Any]:
    return {"epoch": epoch, "subtopologies": list(parts)}


class Group:
    """Creates a streams group, and sends heartbeats for its members, tracking their epochs and tasks.

    The group is configured so that the coordinator assigns tasks at once.
    """

    def __init__(self, run: Run, version: int, **configs: str) -> None:
        self.run, self.version = run, version
        self.name = coordinator(run, run.new_name("group"))
        self.configure(streams_initial_rebalance_delay_ms="0", streams_assignment_interval_ms="0", **configs)
        self.owned: dict[str, dict[str, Any]] = {}
        self.epochs: dict[str, int] = {}
        self.more: dict[str, dict[str, Any]] = {}

    def configure(self, **configs: str) -> None:
        rows = [{"name": k.replace("_", "."), "config_operation": 0, "value": v} for k, v in configs.items()]
        resource = {"resource_type": GROUP_RESOURCE, "resource_name": self.name, "configs": rows}
        self.run.quiet(IncrementalAlterConfigsRequest, 1, resources=[resource], validate_only=False)
        self.run.settle()

    def ask(self, note: str, member: str, epoch: int, **more: Any) -> Any:
        values = {"group_id": self.name, "member_id": member, "member_epoch": epoch, "endpoint_information_epoch": -1}
        answer = self.run.ask(StreamsGroupHeartbeatRequest, self.version, note, **{**values, **more})
        self._took(member, answer)
        return answer

    def _took(self, member: str, answer: Any) -> None:
        if answer is not None and not answer.error_code:
            self.epochs[member] = answer.member_epoch
            if answer.active_tasks is not None:
                self.owned[member] = {
                    kind: [{"subtopology_id": t.subtopology_id, "partitions": t.partitions}
                           for t in getattr(answer, kind)]
                    for kind in KINDS
                }  # fmt: skip

    def join(self, note: str, member: str, of: dict[str, Any] | None, **more: Any) -> Any:
        values = {"rebalance_timeout_ms": 30000, "process_id": f"process-{member}", "client_tags": [], **NO_TASKS}
        return self.ask(note, member, JOINS, **{"topology": of, **values, **more})

    def beat(self, note: str, member: str, **more: Any) -> Any:
        """Send a heartbeat that reports the tasks that the member owns."""
        return self.ask(note, member, self.epochs[member], **{**NO_TASKS, **self.owned.get(member, {}), **more})

    def settle(self, note: str, *members: str) -> None:
        for number in range(3):
            for member in members:
                self.beat(f"{note} {number} {member}", member)

    def until_created(self, note: str, member: str) -> None:
        """Send heartbeats until the group's internal topics exist, and record the last response."""
        for _ in self.run.attempts(f"{note}: internal topics are missing"):
            values = {"group_id": self.name, "member_id": member, "member_epoch": self.epochs[member],
                      "endpoint_information_epoch": -1, **self.owned.get(member, NO_TASKS)}  # fmt: skip
            answer = self.run.quiet(StreamsGroupHeartbeatRequest, self.version, **values)
            self._took(member, answer)
            if not any(status.status_code == MISSING_INTERNAL_TOPICS for status in answer.status or ()):
                break
        self.run.record("StreamsGroupHeartbeat", self.version, note, [answer.error_code, self.owned[member]])

    def describe(self, note: str, **more: Any) -> None:
        groups = {"group_ids": [self.name], "include_authorized_operations": True, **more}
        self.run.ask(StreamsGroupDescribeRequest, self.version, note, **groups)


@case
def one_member(run: Run) -> None:
    topic = run.topic(3)
    for version in run.versions(StreamsGroupHeartbeatRequest):
        group, of = Group(run, version), topology(part(0, topic.name))
        group.join("join", "a", of)
        group.describe("joined")
        group.ask("nothing new", "a", 2)
        group.beat("with tasks", "a")
        group.ask("all fields", "a", 2, rebalance_timeout_ms=30000, process_id="process-a", client_tags=[],
                  **group.owned["a"])  # fmt: skip
        group.beat("other properties", "a", process_id="other", client_tags=[{"key": "zone", "value": "z"}],
                   rack_id="r", rebalance_timeout_ms=1000)  # fmt: skip
        group.describe("other properties", include_topology_description=True)
        group.join("join again", "a", of)
        group.ask("leave", "a", LEAVES)
        group.ask("leave again", "a", LEAVES)
        group.describe("empty")
        group.join("after the end", "b", of)
        group.settle("after the end", "b")


@case
def members_share(run: Run) -> None:
    one, two = run.topic(7), run.topic(4)
    of = topology(part(0, one.name), part(1, two.name))
    for version in run.versions(StreamsGroupHeartbeatRequest):
        group = Group(run, version)
        for member, process in (("a", "p"), ("b", "q"), ("c", "q")):
            group.join(f"{member} joins", member, of, process_id=process)
            group.describe(f"with {member}")
            group.settle(f"with {member}", *group.epochs)
        group.describe("all")
        group.ask("a leaves", "a", LEAVES)
        del group.epochs["a"]
        group.settle("without a", "b", "c")
        group.describe("without a")


@case
def slow_members(run: Run) -> None:
    """Test a streams group in which one member keeps reporting tasks that it has been told to give up."""
    topic = run.topic(4)
    group, of = Group(run, run.versions(StreamsGroupHeartbeatRequest)[-1]), topology(part(0, topic.name))
    group.join("a joins", "a", of)
    had = group.owned["a"]
    group.join("b joins", "b", of)
    group.ask("a must give up tasks", "a", group.epochs["a"], **had)
    group.describe("a has not given up")
    group.ask("a still has them", "a", group.epochs["a"], **had)
    group.ask("a says nothing", "a", group.epochs["a"])
    group.beat("b waits", "b")
    group.join("c joins", "c", of)
    group.join("d joins", "d", of)
    group.beat("a gives up the first two", "a")
    group.describe("a has given up the first two")
    group.settle("all", "a", "b", "c", "d")
    group.describe("all")
    group.ask("b leaves", "b", LEAVES)
    group.ask("a lost the response", "a", group.epochs["a"])
    group.ask("a repeats the last epoch without tasks", "a", group.epochs["a"] - 1)
    group.ask("a repeats the last epoch with wrong tasks", "a", group.epochs["a"] - 1, **had)
    group.ask("a repeats the last epoch", "a", group.epochs["a"] - 1, **NO_TASKS)


@case
def lost_responses(run: Run) -> None:
    """Simulate a lost heartbeat response: a member reports its old tasks again, and must be sent the new ones."""
    topic = run.topic(4)
    for version in run.versions(StreamsGroupHeartbeatRequest):
        group, of = Group(run, version), topology(part(0, topic.name))
        values = {"rebalance_timeout_ms": 30000, "process_id": "process-b", "client_tags": []}
        group.join("a joins", "a", of)
        group.join("b joins", "b", of)
        group.beat("a must give up tasks", "a")
        group.beat("a has given up tasks", "a")
        before = group.owned["b"], group.epochs["b"]
        group.beat("b gets tasks", "b")
        group.ask("b repeats its epoch", "b", before[1], **values, **before[0])
        group.ask("b has its tasks", "b", before[1], **values, **group.owned["b"])
        before = group.owned["b"], group.epochs["b"]
        group.ask("a leaves", "a", LEAVES)
        group.beat("b gets all", "b")
        group.ask("b repeats the last epoch", "b", before[1], **values, **before[0])
        group.ask("b repeats its tasks", "b", group.epochs["b"], **values, **before[0])
        group.ask("b has them all", "b", group.epochs["b"], **values, **group.owned["b"])


@case
def interrupted_moves(run: Run) -> None:
    """Test how tasks are reassigned if one member leaves while another has not finished revoking its tasks."""
    topic = run.topic(6)
    group, of = Group(run, run.versions(StreamsGroupHeartbeatRequest)[-1]), topology(part(0, topic.name))
    group.join("a joins", "a", of)
    had = group.owned["a"]
    group.join("b joins", "b", of)
    group.join("c joins", "c", of)
    group.describe("three")
    group.ask("a must give up tasks", "a", group.epochs["a"], **had)
    group.ask("c leaves", "c", LEAVES)
    group.beat("b", "b")
    group.describe("two")
    group.settle("two", "a", "b")
    group.describe("settled")


def _partition_counts(answer: Any) -> Any:
    return sorted((topic.error_code, topic.name, len(topic.partitions)) for topic in answer.topics)


@case
def internal_topics(run: Run) -> None:
    topic = run.topic(3)
    for version in run.versions(StreamsGroupHeartbeatRequest):
        group = Group(run, version, streams_num_standby_replicas="1")
        between, store, flexible = (f"{group.name}-{kind}" for kind in ("between-repartition", "store-changelog", "x"))
        of = topology(
            part(0, topic.name, repartition_sink_topics=[between, flexible]),
            part(1, repartition_source_topics=[internal(between, 5, retention_ms="-1", cleanup_policy="delete"),
                                               internal(flexible)],
                 state_changelog_topics=[internal(store, cleanup_policy="compact", segment_bytes="1048576")]),
        )  # fmt: skip
        group.join("join", "a", of)
        group.describe("joined")
        group.until_created("created", "a")
        group.describe("created", include_topology_description=True)
        names = [between, flexible, store]
        run.ask(MetadataRequest, 9, "topics", topics=[{"name": name} for name in names],
                allow_auto_topic_creation=False,
                show=_partition_counts)  # fmt: skip
        keys = ["cleanup.policy", "retention.ms", "segment.bytes"]
        rows = [{"resource_type": 2, "resource_name": name, "configuration_keys": keys} for name in names]
        run.ask(DescribeConfigsRequest, 4, "configs", resources=rows)
        for member in ("b", "c"):
            group.join(f"{member} joins", member, of)
            group.settle(f"with {member}", *group.epochs)
        group.describe("with standbys")
        group.configure(streams_num_standby_replicas="2")
        group.settle("two standbys", *group.epochs)
        group.describe("two standbys")
        group.ask("b leaves", "b", LEAVES)
        del group.epochs["b"]
        group.settle("without b", *group.epochs)
        group.describe("without b")


@case
def missing_topics(run: Run) -> None:
    group = Group(run, run.versions(StreamsGroupHeartbeatRequest)[-1])
    names = [f"{group.name}-source{number}" for number in range(2)]
    of = topology(part(0, names[1]), part(1, names[0]))
    group.join("no source", "a", of)
    group.describe("no source")
    group.settle("no source", "a")
    run.ask(OffsetDeleteRequest, 0, "not ready", group_id=group.name,
            topics=[{"name": names[0], "partitions": [{"partition_index": 0}]}])  # fmt: skip
    for number, name in enumerate(names):
        row = {"name": name, "num_partitions": 2, "replication_factor": 1, "assignments": [], "configs": []}
        run.quiet(CreateTopicsRequest, 7, topics=[row], timeout_ms=30000)
        run.wait_for(name, 2)
        run.settle()
        group.settle(f"source {number}", "a")
        group.describe(f"source {number}")
    run.quiet(DeleteTopicsRequest, 6, topics=[{"name": names[0]}], timeout_ms=30000)
    run.settle()
    group.settle("deleted", "a")
    group.describe("deleted")


@case
def refused_topics(run: Run) -> None:
    """Join with a topology whose changelog topic cannot be created, because its replication factor is too high."""
    topic = run.topic(2)
    group = Group(run, run.versions(StreamsGroupHeartbeatRequest)[-1])
    name = f"{group.name}-store-changelog"
    of = topology(part(0, topic.name, state_changelog_topics=[{**internal(name), "replication_factor": 3}]))
    group.join("join", "a", of)
    time.sleep(1)
    group.beat("refused", "a")
    time.sleep(0.5)
    group.beat("refused again", "a")
    group.describe("refused")


@case
def wrong_partition_counts(run: Run) -> None:
    two, three = run.topic(2), run.topic(3)
    version = run.versions(StreamsGroupHeartbeatRequest)[-1]
    both = [{"source_topics": [0, 1], "source_topic_regex": [], "repartition_source_topics": []}]
    group = Group(run, version)
    group.join("sources differ", "a", topology(part(0, two.name, three.name, copartition_groups=both)))
    group.describe("sources differ")
    mixed = [{"source_topics": [0], "source_topic_regex": [], "repartition_source_topics": [0, 1]}]
    group = Group(run, version)
    fixed, flexible = f"{group.name}-fixed", f"{group.name}-flexible"
    sinks = part(1, two.name, repartition_sink_topics=[fixed, flexible])
    sources = {"repartition_source_topics": [internal(fixed, 4), internal(flexible)], "copartition_groups": mixed}
    group.join("fixed count", "a", topology(part(0, three.name, **sources), sinks))
    group = Group(run, version)
    fixed, other = f"{group.name}-fixed", f"{group.name}-other"
    internals = [{"source_topics": [], "source_topic_regex": [], "repartition_source_topics": [0, 1]}]
    sources = {"repartition_source_topics": [internal(fixed, 4), internal(other, 5)], "copartition_groups": internals}
    sinks = part(1, two.name, repartition_sink_topics=[fixed, other])
    group.join("two fixed counts", "a", topology(part(0, **sources), sinks))
    group = Group(run, version)
    group.join("a changelog that exists", "a",
               topology(part(0, three.name, state_changelog_topics=[internal(two.name)])))  # fmt: skip
    group.describe("a changelog that exists")
    group = Group(run, version)
    group.join("a repartition topic without a sink", "a",
               topology(part(0, three.name, repartition_source_topics=[internal(f"{group.name}-x")])))  # fmt: skip
    group = Group(run, version)
    one, of = f"{group.name}-one", [internal(f"{group.name}-one"), internal(f"{group.name}-two", 6)]
    sinks = part(1, two.name, repartition_sink_topics=[one, f"{group.name}-two"])
    group.join("one fixed count for all", "a",
               topology(part(0, repartition_source_topics=of, copartition_groups=internals), sinks))  # fmt: skip
    group.until_created("one fixed count for all", "a")


@case
def wrong_heartbeats(run: Run) -> None:
    topic = run.topic(2)
    tasks = [{"subtopology_id": "0", "partitions": [0]}]
    for version in run.versions(StreamsGroupHeartbeatRequest):
        group, of = Group(run, version), topology(part(0, topic.name))
        group.ask("no group", "a", 1)
        group.ask("leave no group", "a", LEAVES)
        group.join("no rebalance timeout", "a", of, rebalance_timeout_ms=-1)
        group.join("no topology", "a", None)
        for kind in KINDS:
            group.join(f"{kind} when joining", "a", of, **{kind: tasks})
        group.join("null tasks", "a", of, active_tasks=None, standby_tasks=None, warmup_tasks=None)
        group.ask("leaves", "a", LEAVES)
        group.join("null active tasks", "a", of, active_tasks=None)
        group.join("null process", "a", of, process_id=None)
        group.join("null tags", "n", of, client_tags=None)
        group.describe("null values")
        group.ask("leaves", "n", LEAVES)
        group.join("empty rack", "a", of, rack_id="")
        group.join("empty instance", "a", of, instance_id="  ")
        group.join("no member id", "", of)
        group.join("no group id", "a", of, group_id="")
        group.join("a pattern", "a", topology(part(0, source_topic_regex=["a.*"])))
        group.join("a changelog with partitions", "a",
                   topology(part(0, topic.name, state_changelog_topics=[internal("c", 3)])))  # fmt: skip
        group.join("an internal topic of Kafka", "a", topology(part(0, "__consumer_offsets")))
        group.join("an invalid name", "a", topology(part(0, "a b")))
        group.join("no subtopologies", "e", topology())
        group.ask("leaves", "e", LEAVES)
        group.ask("epoch -3", "a", -3)
        group.ask("no group id", "a", 1, group_id="")
        group.join("join", "a", of)
        epoch = group.epochs.get("a", 0)
        group.ask("newer epoch", "a", epoch + 1)
        group.ask("older epoch", "a", epoch - 1)
        group.ask("older epoch with tasks", "a", epoch - 1, **group.owned.get("a", NO_TASKS))
        group.ask("unknown member", "b", epoch)
        group.ask("unknown member leaves", "b", LEAVES)
        group.ask("topology later", "a", epoch, topology=of)
        group.ask("one kind of tasks", "a", epoch, active_tasks=tasks)
        group.beat("unknown subtopology", "a", active_tasks=[{"subtopology_id": "7", "partitions": [0]}])
        group.beat("unknown partition", "a", standby_tasks=[{"subtopology_id": "0", "partitions": [2]}])
        group.beat("tasks of others", "a", warmup_tasks=tasks)
        group.ask("negative timeout", "a", epoch, rebalance_timeout_ms=-5)


@case
def topologies(run: Run) -> None:
    one, two = run.topic(2), run.topic(2)
    version = run.versions(StreamsGroupHeartbeatRequest)[-1]
    group = Group(run, version)
    group.join("epoch 3", "a", topology(part(0, one.name), epoch=3))
    group.join("older", "b", topology(part(0, two.name), epoch=2))
    group.beat("stale", "b")
    group.join("same epoch, another topology", "c", topology(part(0, two.name), epoch=3))
    group.join("newer", "c", topology(part(0, two.name), epoch=4))
    group.join("newer epoch, the same topology", "c", topology(part(0, one.name), epoch=4))
    group.settle("both", "a", "b")
    group.describe("both")
    group.ask("a leaves", "a", LEAVES)
    group.ask("b leaves", "b", LEAVES)
    group.join("another topology in the empty group", "c", topology(part(0, two.name), epoch=4))
    group.describe("another topology in the empty group")
    group = Group(run, version)
    store = internal("store", segment_bytes="1048576", cleanup_policy="compact")
    group.join("several parts", "a", topology(part(0, one.name, two.name), part(1, two.name)))
    group.join("another order of topics", "b", topology(part(0, two.name, one.name), part(1, two.name)))
    group.join("another order of parts", "b", topology(part(1, two.name), part(0, one.name, two.name)))
    group.join(
        "a store more", "b", topology(part(0, one.name, two.name), part(1, two.name, state_changelog_topics=[store]))
    )
    wrong = {
        "no parts": topology(),
        "no sources": topology(part(0)),
        "a repeated part": topology(*[part(0, one.name)] * 2),
    }
    for note, of in wrong.items():
        group = Group(run, version)
        group.join(note, "a", of)
        group.describe(note)


@case
def shutdown(run: Run) -> None:
    topic = run.topic(2)
    group, of = Group(run, run.versions(StreamsGroupHeartbeatRequest)[-1]), topology(part(0, topic.name))
    group.join("a joins", "a", of)
    group.join("b joins", "b", of)
    group.beat("a requests the end", "a", shutdown_application=True)
    group.settle("after the request", "a", "b")
    group.join("c joins", "c", of)
    group.ask("a leaves with a request", "a", LEAVES, shutdown_application=True)
    group.beat("b", "b")
    group.ask("b leaves", "b", LEAVES)
    group.ask("c leaves", "c", LEAVES)
    group.join("a new start", "a", of)


@case
def endpoints(run: Run) -> None:
    topic, small = run.topic(4), run.topic(2)
    version = run.versions(StreamsGroupHeartbeatRequest)[-1]
    group = Group(run, version, streams_num_standby_replicas="1")
    store, between = internal(f"{group.name}-store-changelog"), f"{group.name}-repartition"
    of = topology(part(0, topic.name, small.name, state_changelog_topics=[store], repartition_sink_topics=[between]),
                  part(1, repartition_source_topics=[internal(between)]))  # fmt: skip
    a, b = {"host": "a.host", "port": 1}, {"host": "b.host", "port": 65535}
    group.join("a joins", "a", of, user_endpoint=a)
    group.until_created("created", "a")
    seen = {"a": -1, "b": -1, "c": -1}

    def beats(note: str, *members: str) -> None:
        for number in range(3):
            for member in members:
                answer = group.beat(f"{note} {number} {member}", member, endpoint_information_epoch=seen[member])
                seen[member] = answer.endpoint_information_epoch

    beats("a", "a")
    group.join("b joins", "b", of, user_endpoint=b)
    beats("a and b", "a", "b")
    group.join("c joins", "c", of)
    beats("all", "a", "b", "c")
    group.describe("all")
    group.ask("b leaves", "b", LEAVES)
    beats("without b", "a", "c")


@case
def static_members(run: Run) -> None:
    topic = run.topic(4)
    for version in run.versions(StreamsGroupHeartbeatRequest):
        group, of = Group(run, version), topology(part(0, topic.name))
        for member in ("a", "b"):
            group.join(f"{member} joins", member, of, instance_id=f"static-{member}")
        for number in range(3):
            for member in ("a", "b"):
                if member in group.epochs:
                    group.beat(f"settle {number} {member}", member, instance_id=f"static-{member}")
        epoch = group.epochs.get("a", 1)
        group.join("instance in use", "c", of, instance_id="static-b")
        group.ask("wrong member", "a", epoch, instance_id="static-b")
        group.ask("unknown instance", "a", epoch, instance_id="static-x")
        group.ask("without its instance", "a", epoch)
        group.ask("leaves for a while", "b", LEAVES_FOR_A_WHILE, instance_id="static-b")
        group.describe("away")
        group.join("back with the same properties", "b2", of, instance_id="static-b", process_id="process-b")
        group.ask("leaves for a while again", "b2", LEAVES_FOR_A_WHILE, instance_id="static-b")
        group.join("back as c", "c", of, instance_id="static-b")
        group.describe("back")
        if "c" in group.epochs:
            group.beat("c", "c", instance_id="static-b")
        group.ask("old member id", "b", epoch, instance_id="static-b")
        group.ask("leaves with a wrong id", "b", LEAVES, instance_id="static-b")
        group.ask("leaves", "c", LEAVES, instance_id="static-b")
        group.ask("a while without an instance", "a", LEAVES_FOR_A_WHILE)
        if "a" in group.epochs:
            group.beat("alone", "a", instance_id="static-a")
        group.ask("a leaves for a while", "a", LEAVES_FOR_A_WHILE, instance_id="static-a")
        group.join("back with another topology", "d", topology(part(0, topic.name), epoch=1), instance_id="static-a")
        group.join("back with other properties", "d", of, instance_id="static-a", rack_id="r", process_id="other")
        group.describe("end")


@case
def task_offsets(run: Run) -> None:
    topic = run.topic(4)
    group = Group(run, run.versions(StreamsGroupHeartbeatRequest)[-1], streams_num_warmup_replicas="1")
    of = topology(part(0, topic.name, state_changelog_topics=[internal(f"{group.name}-store-changelog")]))

    def at(*values: int) -> list[dict[str, Any]]:
        return [{"subtopology_id": "0", "partition": index, "offset": value} for index, value in enumerate(values)]

    group.join("join", "a", of, task_offsets=at(9, 8), task_end_offsets=at(10, 10))
    group.describe("joined")
    group.until_created("created", "a")
    group.beat("offsets", "a", task_offsets=at(10, 10, 50000, 7), task_end_offsets=at(10, 10, 50000, 7))
    group.beat("wrong offsets", "a", task_offsets=at(1, 2, 3, 4, 5), task_end_offsets=[])
    group.beat("unknown subtopology", "a", task_offsets=[{"subtopology_id": "9", "partition": 0, "offset": 1}])
    group.beat("end offsets", "a", task_end_offsets=at(7))
    group.describe("end offsets")
    group.beat("nothing", "a")
    group.join("b joins", "b", of, task_offsets=at(0, 0, 50000, 0))
    group.settle("both", "a", "b")
    group.describe("both")
    group.join("c joins", "c", of)
    group.settle("all", "a", "b", "c")
    state = [{"subtopology_id": "0", "partition": index, "offset": 1} for index in range(4)]
    group.beat("c has some state", "c", task_offsets=state)
    group.ask("b leaves", "b", LEAVES)
    group.settle("without b", "a", "c")


@case
def offsets_of_members(run: Run) -> None:
    topic = run.topic(4)
    group, of = Group(run, run.versions(StreamsGroupHeartbeatRequest)[-1]), topology(part(0, topic.name))
    group.join("a joins", "a", of)
    group.join("b joins", "b", of)
    group.settle("both", "a", "b")
    epoch = group.epochs["a"]
    for version in run.versions(OffsetCommitRequest):
        for note, member, sent in (("right", "a", epoch), ("older", "a", epoch - 1), ("newer", "a", epoch + 1),
                                   ("unknown", "x", epoch), ("no member", "", -1), ("epoch -1", "a", -1)):  # fmt: skip
            for partition in (0, 3):
                rows = [{"partition_index": partition, "committed_offset": 5, "committed_metadata": ""}]
                topics = [{"name": topic.name, "topic_id": topic.topic_id, "partitions": rows}]
                run.ask(OffsetCommitRequest, version, f"{note} {partition}", group_id=group.name, member_id=member,
                        generation_id_or_member_epoch=sent, topics=topics)  # fmt: skip
    for version in run.versions(OffsetFetchRequest, low=8):
        for note, fetching, sent in (("right", "a", epoch), ("older", "a", epoch - 1), ("unknown", "x", epoch),
                                     ("none", None, -1)):  # fmt: skip
            wanted = [{"name": topic.name, "topic_id": topic.topic_id, "partition_indexes": [0, 1]}]
            groups = [{"group_id": group.name, "member_id": fetching, "member_epoch": sent, "topics": wanted}]
            run.ask(OffsetFetchRequest, version, note, groups=groups, require_stable=True)
    deletion = {"group_id": group.name, "topics": [{"name": topic.name, "partitions": [{"partition_index": 0}]}]}
    run.ask(OffsetDeleteRequest, 0, "subscribed", **deletion)
    group.ask("a leaves", "a", LEAVES)
    group.ask("b leaves", "b", LEAVES)
    run.ask(OffsetDeleteRequest, 0, "empty", **deletion)


@case
def offsets_in_transactions(run: Run) -> None:
    topic = run.topic(4)
    group, of = Group(run, run.versions(StreamsGroupHeartbeatRequest)[-1]), topology(part(0, topic.name))
    group.join("a joins", "a", of)
    group.join("b joins", "b", of)
    group.settle("both", "a", "b")
    epoch = group.epochs["a"]
    for version in run.versions(TxnOffsetCommitRequest, low=3):
        producer = begin(run)
        if version < ADDS:
            join_transaction(run, producer, group.name)
        for note, member, sent, instance in (
            ("right", "a", epoch, None), ("older", "a", epoch - 1, None), ("newer", "a", epoch + 1, None),
            ("unknown", "x", epoch, None), ("no member", "", -1, None), ("epoch -1", "a", -1, None),
            ("an instance", "a", epoch, "i"), ("only an instance", "", -1, "i"),
        ):  # fmt: skip
            for partition in (0, 3):
                offsets(run, version, f"{note} {partition}", producer, group.name, (topic, [partition]),
                        member_id=member, generation_id_or_member_epoch=sent, group_instance_id=instance)  # fmt: skip
        end(run, "ends", producer, True, 4 if version < ADDS else 5)


def _listed(run: Run, note: str, name: str, states: Sequence[str] = (), types: Sequence[str] = ()) -> None:
    def show(answer: Any) -> Any:
        return [(g.group_type, g.protocol_type, g.group_state) for g in answer.groups if g.group_id == name]

    run.ask(ListGroupsRequest, 5, note, states_filter=list(states), types_filter=list(types), show=show)


@case
def administration(run: Run) -> None:
    topic = run.topic(2)
    group = Group(run, run.versions(StreamsGroupHeartbeatRequest)[-1])
    group.join("join", "a", topology(part(0, topic.name)))
    for version in (5, 6):
        run.ask(DescribeGroupsRequest, version, "as a classic group", groups=[group.name])
    run.ask(ConsumerGroupDescribeRequest, 1, "as a consumer group", group_ids=[group.name],
            include_authorized_operations=False)  # fmt: skip
    _listed(run, "all", group.name)
    _listed(run, "by type and state", group.name, ["stable"], ["Streams"])
    _listed(run, "another state", group.name, ["Empty", "NotReady"])
    _listed(run, "another type", group.name, [], ["consumer"])
    run.ask(DeleteGroupsRequest, 2, "with a member", groups_names=[group.name])
    group.ask("leave", "a", LEAVES)
    _listed(run, "empty", group.name, ["empty"])
    run.ask(DeleteGroupsRequest, 2, "empty", groups_names=[group.name])
    group.describe("deleted")
    group.join("no source", "a", topology(part(0, f"{group.name}-missing")))
    for state in ("NotReady", "not_ready", "Not Ready"):
        _listed(run, f"state {state}", group.name, [state])
    consumers = ConsumerGroup(run, 1)
    consumers.join("a consumer group", "a", topic)
    for version in run.versions(StreamsGroupDescribeRequest):
        ids = ["", "no.such.group", consumers.name]
        run.ask(StreamsGroupDescribeRequest, version, "unknown", group_ids=ids, include_authorized_operations=False)


@case
def other_types(run: Run) -> None:
    topic = run.topic(2)
    version, of = run.versions(StreamsGroupHeartbeatRequest)[-1], topology(part(0, topic.name))
    group = Group(run, version)
    member = joined(run.client, 9, group.name)
    group.join("a classic group with a member", "a", of)
    run.quiet(LeaveGroupRequest, 5, group_id=group.name, members=[{"member_id": getattr(member, "member_id", "")}])
    _listed(run, "classic", group.name)
    group.join("an empty classic group", "a", of)
    _listed(run, "streams", group.name)
    consumers = ConsumerGroup(run, 1)
    consumers.name = group.name
    consumers.join("a consumer", "c", topic)
    joined(run.client, 9, group.name)
    run.ask(HeartbeatRequest, 4, "classic heartbeat", group_id=group.name, generation_id=2, member_id="a")
    run.ask(SyncGroupRequest, 5, "classic sync", group_id=group.name, generation_id=2, member_id="a",
            protocol_type="consumer", protocol_name="range", assignments=[])  # fmt: skip
    run.ask(LeaveGroupRequest, 5, "classic leave", group_id=group.name, members=[{"member_id": "a"}])
    group.ask("leave", "a", LEAVES)
    consumers.join("a consumer in the empty group", "c", topic)
    _listed(run, "after the consumer", group.name)
    group.join("a consumer group with a member", "a", of)
    consumers.ask("the consumer leaves", "c", LEAVES)
    group.ask("leave", "a", LEAVES)
    joined(run.client, 9, group.name)
    _listed(run, "after the classic member", group.name)
    consumers = ConsumerGroup(run, 1)
    group = Group(run, version)
    group.name = consumers.name
    consumers.join("a consumer joins", "c", topic)
    group.join("a consumer group", "a", of)
    consumers.ask("the consumer leaves", "c", LEAVES)
    group.join("an empty consumer group", "a", of)
    _listed(run, "after the consumer group", group.name)


@case
def group_with_offsets(run: Run) -> None:
    """Join a group that has committed offsets but no members, as after `kafka-streams-groups --reset-offsets`."""
    topic = run.topic(2)
    group = Group(run, run.versions(StreamsGroupHeartbeatRequest)[-1])
    rows = [{"partition_index": 0, "committed_offset": 5, "committed_metadata": ""}]
    commit = {"group_id": group.name, "member_id": "", "generation_id_or_member_epoch": -1,
              "topics": [{"name": topic.name, "partitions": rows}]}  # fmt: skip
    fetch = {"require_stable": True,
             "groups": [{"group_id": group.name, "member_id": None, "member_epoch": -1, "topics": None}]}  # fmt: skip
    run.ask(OffsetCommitRequest, 9, "no group", **commit)
    _listed(run, "offsets only", group.name)
    group.join("join", "a", topology(part(0, topic.name)))
    run.ask(OffsetFetchRequest, 9, "with a member", **fetch)
    run.ask(OffsetCommitRequest, 9, "with a member", **commit)
    group.ask("leave", "a", LEAVES)
    run.ask(OffsetCommitRequest, 9, "empty", **commit)
    run.ask(DeleteGroupsRequest, 2, "delete", groups_names=[group.name])
    run.ask(OffsetFetchRequest, 9, "deleted", **fetch)


@case
def client_tags(run: Run) -> None:
    topic = run.topic(4)
    group = Group(run, run.versions(StreamsGroupHeartbeatRequest)[-1], streams_num_standby_replicas="1",
                  streams_rack_aware_assignment_tags="zone,cluster")  # fmt: skip
    of = topology(part(0, topic.name, state_changelog_topics=[internal(f"{group.name}-store-changelog")]))
    group.join("no tags", "a", of)
    group.until_created("created", "a")
    group.join("one tag", "b", of, client_tags=[{"key": "zone", "value": "1"}])
    group.join("all tags", "c", of, client_tags=[{"key": "zone", "value": "2"}, {"key": "cluster", "value": "1"}])
    group.settle("tags", "a", "b", "c")
    group.describe("tags")
    group.beat("several problems", "b", shutdown_application=True)
    group.configure(streams_num_standby_replicas="0")
    group.settle("without standbys", "a", "b", "c")
    group.configure(streams_rack_aware_assignment_tags="")
    group.settle("without tags", "a", "b", "c")


@case
def delays(run: Run) -> None:
    """Check that a streams group's initial rebalance delay and assignment interval postpone the assignment of tasks."""
    topic = run.topic(4)
    group, of = Group(run, run.versions(StreamsGroupHeartbeatRequest)[-1]), topology(part(0, topic.name))
    group.configure(streams_initial_rebalance_delay_ms="5000", streams_heartbeat_interval_ms="6000")
    group.join("a joins", "a", of)
    group.describe("a waits")
    group.beat("a waits", "a")
    group.join("b joins", "b", of)
    time.sleep(5.5)
    group.describe("after the delay")
    group.settle("both", "a", "b")
    group.describe("both")
    group.configure(streams_assignment_interval_ms="15000")
    group.join("c joins", "c", of)
    group.join("d joins", "d", of)
    group.describe("d waits")
    group.configure(streams_assignment_interval_ms="1000")
    time.sleep(1)
    group.settle("all", "a", "b", "c", "d")
    group.describe("all")


@case
def topology_descriptions(run: Run) -> None:
    topic = run.topic(1)
    group = Group(run, run.versions(StreamsGroupHeartbeatRequest)[-1])
    group.join("join", "a", topology(part(0, topic.name)))
    for version in run.versions(StreamsGroupTopologyDescriptionUpdateRequest):
        for note, name in (("no plugin", group.name), ("no group id", "")):
            run.ask(StreamsGroupTopologyDescriptionUpdateRequest, version, note, group_id=name, member_id="a",
                    topology_epoch=0, topology_description={"subtopologies": [], "global_stores": []})  # fmt: skip
