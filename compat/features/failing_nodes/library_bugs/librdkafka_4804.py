"""confluentinc/librdkafka#4804: a partition that one Metadata response has omitted is never fetched again."""

import pytest
from confluent_kafka import OFFSET_BEGINNING, Consumer, TopicPartition

from compat.harness.waiting import wait_until


@pytest.mark.klamm(brokers=2, controllers=1)
def test_a_consumer_survives_stale_metadata(klamm_cluster):
    def has_read(value):
        record = consumer.poll(0.1)
        return record is not None and record.value() == value

    klamm_cluster.node(2, "isolate")
    klamm_cluster.create_topic("orders", replication_factor=1)  # broker 2 does not learn of it
    klamm_cluster.produce("orders", "tea")
    with klamm_cluster.fault("close", node=2, times=0, optional=True):  # so the consumer asks broker 1
        own = {"group.id": "billing", "topic.metadata.refresh.interval.ms": 500}
        consumer = Consumer(klamm_cluster.client_config | own)
        consumer.assign([TopicPartition("orders", 0, OFFSET_BEGINNING)])
        wait_until(lambda: has_read(b"tea"), "the first record")
    with klamm_cluster.fault("close", node=1, times=0):  # so it asks broker 2
        wait_until(lambda: any(each["errors"] for each in klamm_cluster.requests("Metadata", node=2, topic="orders")))
    klamm_cluster.node(2, "rejoin")
    klamm_cluster.produce("orders", "milk")
    wait_until(lambda: has_read(b"milk"), "the second record", timeout_s=15)
