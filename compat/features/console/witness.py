"""Changes and reads a cluster with librdkafka, so that the browser tests need not believe the console."""

from contextlib import closing

from confluent_kafka import Consumer, ConsumerGroupTopicPartitions, KafkaError, KafkaException, Producer, TopicPartition
from confluent_kafka import admin as kafka
from confluent_kafka.schema_registry import Schema, SchemaRegistryClient

from compat.harness.waiting import wait_until

TIMEOUT_S = 60


def result_of(futures):
    (future,) = futures.values()
    return future.result(TIMEOUT_S)


class Witness:
    def __init__(self, cluster):
        self.cluster = cluster
        self.config = {"bootstrap.servers": cluster.bootstrap_servers, "log_level": 0}
        self.admin = kafka.AdminClient(self.config)

    def create(self, topic, partition_count=1):
        result_of(self.admin.create_topics([kafka.NewTopic(topic, partition_count)]))
        wait_until(lambda: self.partitions(topic) == partition_count)

    def recreate(self, topic, values):
        partition_count = self.partitions(topic)
        result_of(self.admin.delete_topics([topic]))
        self.create(topic, partition_count)
        self.produce(topic, values)

    def produce(self, topic, values):
        producer = Producer(self.config | {"enable.idempotence": True, "sticky.partitioning.linger.ms": 0})
        for value in values:
            producer.produce(topic, value)
        assert producer.flush(TIMEOUT_S) == 0

    def partitions(self, topic):
        known = self.admin.list_topics(timeout=TIMEOUT_S).topics.get(topic)
        return len(known.partitions) if known else 0

    def setting(self, topic, name):
        return result_of(self.admin.describe_configs([kafka.ConfigResource("topic", topic)]))[name].value

    def records(self, topic):
        unfinished, records = set(range(self.partitions(topic))), []
        settings = {"group.id": "witness", "enable.partition.eof": True, "enable.auto.commit": False}
        with closing(Consumer(self.config | settings | {"fetch.wait.max.ms": 10})) as consumer:
            consumer.assign([TopicPartition(topic, index, -2) for index in unfinished])
            while unfinished:
                record = consumer.poll(TIMEOUT_S)
                if record.error() is None:
                    records.append(record)
                elif record.error().code() == KafkaError._PARTITION_EOF:
                    unfinished.discard(record.partition())
        return records

    def values(self, topic, key=None):
        return [each.value().decode() for each in self.records(topic) if key is None or each.key() == key.encode()]

    def commit(self, group, topic, offset):
        offsets = ConsumerGroupTopicPartitions(group, [TopicPartition(topic, 0, offset)])
        result_of(self.admin.alter_consumer_group_offsets([offsets]))

    def offsets(self, group):
        listed = result_of(self.admin.list_consumer_group_offsets([ConsumerGroupTopicPartitions(group)]))
        return listed.topic_partitions

    def committed(self, group):
        try:
            return {each.topic: each.offset for each in self.offsets(group)}
        except KafkaException:
            return {}

    def acls(self):
        everything = kafka.AclBindingFilter(
            "any", None, "any", None, None, kafka.AclOperation.ANY, kafka.AclPermissionType.ANY
        )
        listed = self.admin.describe_acls(everything).result(TIMEOUT_S)
        return sorted(f"{acl.principal} {acl.operation.name} {acl.name}" for acl in listed)

    def _registry(self):
        return SchemaRegistryClient({"url": self.cluster.registry_url})

    def register(self, subject, schema):
        self._registry().register_schema(subject, Schema(schema))

    def versions(self, subject):
        return self._registry().get_versions(subject) if subject in self._registry().get_subjects() else []

    def level(self, subject):
        return self._registry().get_compatibility(subject)

    def hold(self, topic):
        self.cluster.fault("hold", api="Produce", topic=topic)

    def release(self):
        self.cluster.clear()
