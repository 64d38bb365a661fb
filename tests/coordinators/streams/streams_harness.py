"""Test harness: simulated streams group members, on the group coordinator of `ConsumerHarness`."""

from __future__ import annotations

from typing import Any

from klamm.coordinators.runtime.coordinator_record import CoordinatorRecord
from klamm.kproto.messages.streams_group_heartbeat import KeyValue, StreamsGroupHeartbeatRequest, TaskIds, TopicInfo
from klamm.kproto.record_encoding import Record
from klamm.kproto.records import build_batch
from tests.coordinators.consumer.consumer_harness import SETTINGS, ConsumerHarness
from tests.coordinators.group_harness import result

Topology = StreamsGroupHeartbeatRequest.Topology
Subtopology = Topology.Subtopology
Rows = dict[str, list[int]]


def changelog(name: str, partitions: int = 0, **configs: str) -> TopicInfo:
    """An internal topic; `cleanup_policy` stands for cleanup.policy."""
    rows = [KeyValue(key=key.replace("_", "."), value=value) for key, value in configs.items()]
    return TopicInfo(name=name, partitions=partitions, replication_factor=0, topic_configs=rows)


def part(name: str, *sources: str, **more: Any) -> Subtopology:
    """A subtopology that reads these topics."""
    empty: dict[str, Any] = {
        "source_topic_regex": [],
        "state_changelog_topics": [],
        "repartition_sink_topics": [],
        "repartition_source_topics": [],
        "copartition_groups": [],
    }
    return Subtopology(subtopology_id=name, source_topics=list(sources), **{**empty, **more})


def topology(*parts: Subtopology, epoch: int = 0) -> Topology:
    return Topology(epoch=epoch, subtopologies=list(parts))


SIMPLE = topology(part("0", "t"))


class StreamsHarness(ConsumerHarness):
    """Groups assign tasks at once unless a test changes `values`."""

    def __init__(self, settings: Any = SETTINGS, **topics: int) -> None:
        super().__init__(settings, **topics)
        self.values.update(
            {
                "streams.session.timeout.ms": 45000,
                "streams.heartbeat.interval.ms": 5000,
                "streams.assignment.interval.ms": 0,
                "streams.initial.rebalance.delay.ms": 0,
                "streams.num.standby.replicas": 0,
                "streams.rack.aware.assignment.tags": (),
                "streams.task.offset.interval.ms": 60000,
                "streams.acceptable.recovery.lag": 10000,
            }
        )

    def thread(self, member_id: str, of: Topology = SIMPLE, **fields: Any) -> StreamThread:
        return StreamThread(self, member_id, of, **fields)

    def group(self, group: str = "g") -> Any:
        """The description of a group."""
        return result(self.coordinator.describe_streams_groups(self.context(89, 1), [group]))[0]

    def append(self, record: CoordinatorRecord) -> None:
        """Append a record that another release has written, and load the log."""
        data = Record(offset=0, timestamp=0, key=record.encode_key(), value=record.encode_value())
        self.partition.append(build_batch([data]))
        self.restart()

    def run(self, *threads: StreamThread) -> None:
        """Heartbeats until nothing changes any more."""
        for _ in range(10):
            before = [(thread.epoch, thread.tasks) for thread in threads]
            for thread in threads:
                assert thread.beat() == 0, thread.answer
            if before == [(thread.epoch, thread.tasks) for thread in threads]:
                return
        raise AssertionError("the group does not settle")


class StreamThread:
    """A member: keeps its epoch and tasks as a client does, and gives up tasks at once."""

    def __init__(self, harness: StreamsHarness, member_id: str, of: Topology, group: str = "g", **fields: Any) -> None:
        self.harness, self.id, self.topology, self.group = harness, member_id, of, group
        self.instance = fields.pop("instance_id", None)
        self.fields = {"rebalance_timeout_ms": 60000, "process_id": f"process {member_id}", **fields}
        self.epoch = 0
        self.tasks: dict[str, Rows] = {"active_tasks": {}, "standby_tasks": {}, "warmup_tasks": {}}
        self.missing: list[TopicInfo] = []
        self.answer: Any = None

    def send(self, epoch: int, **fields: Any) -> int:
        """One heartbeat with these fields; its error code."""
        request = StreamsGroupHeartbeatRequest(
            group_id=self.group,
            member_id=self.id,
            member_epoch=epoch,
            instance_id=self.instance,
            endpoint_information_epoch=-1,
            **fields,
        )
        found = result(
            self.harness.coordinator.streams.heartbeat(self.harness.context(88, 1), request, lambda each: each)
        )
        self.answer, self.missing = found.response, list(found.missing)
        code: int = self.answer.error_code
        if not code:
            self.epoch = self.answer.member_epoch
            if self.answer.active_tasks is not None:
                self.tasks = {
                    role: {row.subtopology_id: row.partitions for row in getattr(self.answer, role)}
                    for role in self.tasks
                }
        return code

    def join(self) -> StreamThread:
        assert self.ask_join() == 0, self.answer
        return self

    def ask_join(self) -> int:
        self.tasks = {role: {} for role in self.tasks}
        return self.send(0, topology=self.topology, **self.rows(), **self.fields)

    def rows(self) -> dict[str, list[TaskIds]]:
        return {
            role: [TaskIds(subtopology_id=name, partitions=partitions) for name, partitions in tasks.items()]
            for role, tasks in self.tasks.items()
        }

    def beat(self, **fields: Any) -> int:
        """A heartbeat with the tasks that it has."""
        return self.send(self.epoch, **{**self.rows(), **fields})

    def leave(self, epoch: int = -1) -> int:
        return self.send(epoch)

    @property
    def active(self) -> Rows:
        return self.tasks["active_tasks"]

    @property
    def standby(self) -> Rows:
        return self.tasks["standby_tasks"]

    @property
    def status(self) -> list[int]:
        return [status.status_code for status in self.answer.status]
