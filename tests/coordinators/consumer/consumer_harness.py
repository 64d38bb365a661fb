"""Test harness: a group coordinator with topics, and simulated members that use the consumer protocol."""

from __future__ import annotations

from typing import Any

from klamm.coordinators.groups.group_coordinator import GroupCoordinator
from klamm.coordinators.groups.group_settings import GroupSettings
from klamm.kproto.formats.metadata_records import PartitionRecord, RemoveTopicRecord, TopicRecord
from klamm.kproto.messages.consumer_group_heartbeat import ConsumerGroupHeartbeatRequest
from klamm.metadata.image.image import EMPTY, MetadataDelta
from klamm.runtime.reply import Reply
from klamm.runtime.runtime import Runtime
from tests.coordinators.group_harness import GroupHarness, result

OwnedTopic = ConsumerGroupHeartbeatRequest.TopicPartitions
SETTINGS = GroupSettings(initial_rebalance_delay_ms=0)


class ConsumerHarness(GroupHarness):
    """Topics are created with `create`; the assignment interval is 0 unless a test changes it."""

    def __init__(self, settings: GroupSettings = SETTINGS, **topics: int) -> None:
        self.image = EMPTY
        self.values = {
            "consumer.session.timeout.ms": 45000,
            "consumer.heartbeat.interval.ms": 5000,
            "consumer.assignment.interval.ms": 0,
        }
        self.hidden: set[str] = set()
        super().__init__(settings)
        self.restart()
        for name, count in topics.items():
            self.create(name, count)

    def restart(self) -> None:
        self.coordinator.close()
        self.coordinator = GroupCoordinator(
            self.settings,
            Runtime(self.clock),
            self.entropy,
            lambda: 1,
            lambda: self.image,
            lambda image, group_id: self.values,
            lambda context, names: self.hidden.intersection(names),
        )
        self.coordinator.on_leadership(0, self.partition)

    def change(self, *records: Any) -> None:
        """Metadata changes."""
        delta = MetadataDelta(self.image)
        for record in records:
            delta.apply(record)
        self.image = delta.build(self.image.offset + 1, 1)
        self.coordinator.on_image(delta, self.image)

    def create(self, name: str, count: int) -> None:
        topic_id = name.encode().ljust(16, b"\1")
        self.change(TopicRecord(name=name, topic_id=topic_id))
        self.grow(name, 0, count)

    def grow(self, name: str, start: int, end: int) -> None:
        topic_id = self.image.topics.by_name[name].topic_id
        self.change(
            *[
                PartitionRecord(partition_id=index, topic_id=topic_id, replicas=[1], isr=[1], leader=1)
                for index in range(start, end)
            ]
        )

    def delete(self, name: str) -> None:
        self.change(RemoveTopicRecord(topic_id=self.image.topics.by_name[name].topic_id))

    def consumer(self, member_id: str = "", **fields: Any) -> Consumer:
        return Consumer(self, member_id, **fields)

    def described(self, group: str = "g") -> Any:
        return result(self.coordinator.describe_consumer_groups(self.context(69, 1), [group]))[0]

    def settle(self, *consumers: Consumer) -> None:
        """Heartbeats until nothing changes any more."""
        for _ in range(10):
            before = [(consumer.epoch, consumer.owned) for consumer in consumers]
            for consumer in consumers:
                assert consumer.beat() == 0
            if before == [(consumer.epoch, consumer.owned) for consumer in consumers]:
                return
        raise AssertionError("the group does not settle")


class Consumer:
    """Keeps its epoch and partitions as a client does, and gives up partitions at once."""

    def __init__(
        self, harness: ConsumerHarness, member_id: str, group: str = "g", version: int = 1, **fields: Any
    ) -> None:
        self.harness, self.id, self.group, self.version = harness, member_id, group, version
        self.instance = fields.pop("instance_id", None)
        self.fields = {"rebalance_timeout_ms": 60000, "subscribed_topic_names": ["t"], **fields}
        self.epoch = 0
        self.owned: dict[str, list[int]] = {}
        self.answer: Any = None

    def send(self, epoch: int, **fields: Any) -> int:
        """One heartbeat with these fields; its error code."""
        request = ConsumerGroupHeartbeatRequest(
            group_id=self.group, member_id=self.id, member_epoch=epoch, instance_id=self.instance, **fields
        )
        context = self.harness.context(68, self.version)
        answer = self.harness.coordinator.consumers.heartbeat(context, request)
        if isinstance(answer, Reply) and not answer.is_resolved:
            self.harness.advance(0)  # a long pattern is checked in steps
        self.answer = result(answer)
        code: int = self.answer.error_code
        if not code:
            self.id, self.epoch = self.answer.member_id, self.answer.member_epoch
            if self.answer.assignment is not None:
                names = self.harness.image.topics.by_id
                self.owned = {
                    names[topic.topic_id].name: topic.partitions for topic in self.answer.assignment.topic_partitions
                }
        return code

    def join(self) -> Consumer:
        assert self.ask_join() == 0, self.answer
        return self

    def ask_join(self) -> int:
        self.owned = {}
        return self.send(0, topic_partitions=[], **self.fields)

    def beat(self, **fields: Any) -> int:
        """A heartbeat with the partitions that it has."""
        topics = self.harness.image.topics.by_name
        owned = [
            OwnedTopic(topic_id=topics[name].topic_id, partitions=partitions)
            for name, partitions in self.owned.items()
            if name in topics
        ]
        return self.send(self.epoch, topic_partitions=owned, **fields)

    def leave(self, epoch: int = -1) -> int:
        return self.send(epoch)

    @property
    def message(self) -> str:
        text: str = self.answer.error_message
        return text
