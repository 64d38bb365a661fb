"""Changes and reads a cluster with librdkafka, so that the browser tests need not believe the console."""

from collections.abc import Iterable, Mapping
from concurrent.futures import Future
from contextlib import closing
from typing import Any

from confluent_kafka import Consumer, ConsumerGroupTopicPartitions, KafkaError, KafkaException, Producer, TopicPartition
from confluent_kafka import admin as kafka
from confluent_kafka.schema_registry import Schema, SchemaRegistryClient

from compat.harness.waiting import wait_until
from klamm.testing import Cluster

TIMEOUT_S = 60


def result_of(futures: Mapping[Any, Future[Any]]) -> Any:
    (future,) = futures.values()
    return future.result(TIMEOUT_S)


class Witness:
    def __init__(self, cluster: Cluster) -> None:
        self.cluster = cluster
        self.config: dict[str, Any] = {"bootstrap.servers": cluster.bootstrap_servers, "log_level": 0}
        self.admin = kafka.AdminClient(self.config)

    def create(self, topic: str, partition_count: int = 1) -> None:
        result_of(self.admin.create_topics([kafka.NewTopic(topic, partition_count)]))
        wait_until(lambda: self.partitions(topic) == partition_count)

    def recreate(self, topic: str, values: Iterable[str]) -> None:
        partition_count = self.partitions(topic)
        result_of(self.admin.delete_topics([topic]))
        self.create(topic, partition_count)
        self.produce(topic, values)

    def produce(self, topic: str, values: Iterable[str]) -> None:
        producer = Producer(self.config | {"enable.idempotence": True, "sticky.partitioning.linger.ms": 0})
        for value in values:
            producer.produce(topic, value)
        assert producer.flush(TIMEOUT_S) == 0

    def partitions(self, topic: str) -> int:
        known = self.admin.list_topics(timeout=TIMEOUT_S).topics.get(topic)
        return len(known.partitions) if known else 0

    def setting(self, topic: str, name: str) -> str:
        return str(result_of(self.admin.describe_configs([kafka.ConfigResource("topic", topic)]))[name].value)

    def records(self, topic: str) -> list[Any]:
        unfinished, records = set(range(self.partitions(topic))), []
        settings = {"group.id": "witness", "enable.partition.eof": True, "enable.auto.commit": False}
        with closing(Consumer(self.config | settings | {"fetch.wait.max.ms": 10})) as consumer:
            consumer.assign([TopicPartition(topic, index, -2) for index in unfinished])
            while unfinished:
                record: Any = consumer.poll(TIMEOUT_S)
                if record.error() is None:
                    records.append(record)
                elif record.error().code() == KafkaError._PARTITION_EOF:
                    unfinished.discard(record.partition())
        return records

    def values(self, topic: str, key: str | None = None) -> list[str]:
        return [each.value().decode() for each in self.records(topic) if key is None or each.key() == key.encode()]

    def commit(self, group: str, topic: str, offset: int) -> None:
        offsets = ConsumerGroupTopicPartitions(group, [TopicPartition(topic, 0, offset)])
        result_of(self.admin.alter_consumer_group_offsets([offsets]))

    def offsets(self, group: str) -> Any:
        listed = result_of(self.admin.list_consumer_group_offsets([ConsumerGroupTopicPartitions(group)]))
        return listed.topic_partitions

    def committed(self, group: str) -> dict[str, int]:
        try:
            return {each.topic: each.offset for each in self.offsets(group)}
        except KafkaException:
            return {}

    def acls(self) -> list[str]:
        unset: Any = None
        everything = kafka.AclBindingFilter(
            "any", unset, "any", unset, unset, kafka.AclOperation.ANY, kafka.AclPermissionType.ANY
        )
        listed = self.admin.describe_acls(everything).result(TIMEOUT_S)
        return sorted(f"{acl.principal} {acl.operation.name} {acl.name}" for acl in listed)

    def _registry(self) -> SchemaRegistryClient:
        return SchemaRegistryClient({"url": self.cluster.registry_url})

    def register(self, subject: str, schema: str) -> None:
        self._registry().register_schema(subject, Schema(schema))

    def versions(self, subject: str) -> list[int]:
        return self._registry().get_versions(subject) if subject in self._registry().get_subjects() else []

    def level(self, subject: str) -> str:
        return self._registry().get_compatibility(subject)

    def hold(self, topic: str) -> None:
        self.cluster.fault("hold", api="Produce", topic=topic)

    def release(self) -> None:
        self.cluster.clear()
