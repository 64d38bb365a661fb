"""librdkafka follows more partitions than a broker reads in one step, with and without ACLs."""

from contextlib import closing

import pytest
from confluent_kafka import Consumer, KafkaError, TopicPartition
from confluent_kafka.admin import (
    AclBinding,
    AclOperation,
    AclPermissionType,
    AdminClient,
    ResourcePatternType,
    ResourceType,
)

from klamm import native
from klamm.server.fetching import large_fetch
from klamm.server.handlers import fetch
from klamm.testing import Cluster

PARTITIONS = large_fetch.LARGE + 100
ACLS = {
    "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "allow.everyone.if.no.acl.found": "true",
}


def consumer_of(cluster, *more):
    consumer = Consumer(cluster.client_config | {"group.id": "unused", "enable.auto.commit": False, "log_level": 0})
    consumer.assign([*(TopicPartition("wide", index, 0) for index in range(PARTITIONS)), *more])
    return closing(consumer)


def assert_receives(cluster, consumer, index):
    cluster.produce("wide", b"%d" % index, partition=index)
    while (message := consumer.poll(60)).error():
        assert (message.topic(), message.error().code()) == ("secret", KafkaError.TOPIC_AUTHORIZATION_FAILED)
    assert (message.partition(), message.value()) == (index, b"%d" % index)


@pytest.mark.skipif(not native.IS_ON, reason="not applicable: klamm has no native part")
@pytest.mark.parametrize("config", [{}, ACLS], ids=["open", "acls"])
def test_python_reads_no_idle_partition(config, monkeypatch):
    with Cluster(topics={"wide": PARTITIONS}, config=config) as cluster, consumer_of(cluster) as consumer:
        for index in range(PARTITIONS - 3, PARTITIONS):  # until the consumer fetches from all partitions
            assert_receives(cluster, consumer, index)
        read_counts, read = [], fetch._ConsumerFetch.read

        def counted(reading, wants, *more):
            read_counts.append(len(wants))
            return read(reading, wants, *more)

        monkeypatch.setattr(fetch._ConsumerFetch, "read", counted)
        for index in range(0, PARTITIONS, 60):
            assert_receives(cluster, consumer, index)
        assert sum(read_counts) < PARTITIONS


def test_a_denied_topic_gets_its_error_beside_the_others():
    with Cluster(topics={"wide": PARTITIONS, "secret": 1}, config=ACLS) as cluster:
        cluster.produce("secret", b"hidden")
        topic = ResourceType.TOPIC, "secret", ResourcePatternType.LITERAL
        binding = AclBinding(*topic, "User:*", "*", AclOperation.DESCRIBE, AclPermissionType.ALLOW)
        admin = AdminClient(cluster.client_config)
        admin.create_acls([binding])[binding].result(60)
        with consumer_of(cluster, TopicPartition("secret", 0, 0)) as consumer:
            assert consumer.poll(60).error().code() == KafkaError.TOPIC_AUTHORIZATION_FAILED
            for index in range(0, PARTITIONS, 200):
                assert_receives(cluster, consumer, index)
