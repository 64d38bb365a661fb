"""`expect` credits a consumer that assigns its own partitions with what it has read, and not with what others have."""

from contextlib import closing

import confluent_kafka
import pytest
from kafka import KafkaAdminClient, KafkaConsumer, KafkaProducer, OffsetAndMetadata, TopicPartition

from klamm.testing import Cluster, ExpectationError
from tests.control.members import member

ORDERS = TopicPartition("orders", 0)
AFTER_THE_ORDER = {ORDERS: OffsetAndMetadata(1, "", -1)}


@pytest.fixture
def cluster():
    with Cluster(topics=["orders", "orders-dlq"]) as cluster:
        cluster.produce("orders", "tea")
        yield cluster


def consumer_of(cluster, **settings):
    return closing(KafkaConsumer(**cluster.kafka_python_config, enable_auto_commit=False, **settings))


def read_the_order(cluster, **settings):
    with consumer_of(cluster, **settings) as consumer:
        consumer.assign([ORDERS])
        consumer.seek_to_beginning()
        assert next(consumer).value == b"tea"


def commit_in_a_transaction(cluster):
    with closing(KafkaProducer(**cluster.kafka_python_config, transactional_id="billing")) as producer:
        producer.init_transactions()
        producer.begin_transaction()
        producer.send_offsets_to_transaction(AFTER_THE_ORDER, "billing")
        producer.commit_transaction()


def admin_of(cluster, client_id):
    return closing(KafkaAdminClient(**cluster.kafka_python_config, client_id=client_id))


def assert_skipped(cluster):
    with pytest.raises(ExpectationError, match="group billing has skipped input in orders-0"):
        cluster.expect("orders-dlq", [], timeout=0.05)


@pytest.mark.parametrize("asks_first", [False, True])
def test_a_fetch_before_the_group_is_looked_up(cluster, asks_first):
    """Two clients with one id give the order that a single consumer of librdkafka has only now and then."""
    read_the_order(cluster, client_id="app")
    with consumer_of(cluster, client_id="app", group_id="billing") as consumer:
        if asks_first:
            assert consumer.committed(ORDERS) is None
        consumer.commit(AFTER_THE_ORDER)
        if not asks_first:
            assert consumer.committed(ORDERS) == consumer.end_offsets([ORDERS])[ORDERS]
    assert cluster.expect("orders-dlq", [], timeout=60) == []


def test_a_consumer_that_knows_its_coordinator_from_before_a_reset():
    settings = {"group.id": "billing", "enable.auto.commit": False, "fetch.wait.max.ms": 10, "log_level": 0}
    with (
        Cluster(topics=["orders:3", "orders-dlq"], brokers=3) as cluster,
        closing(confluent_kafka.Consumer(cluster.client_config | settings)) as consumer,
    ):
        for index in range(3):  # some broker has not seen the consumer's FindCoordinator
            cluster.produce("orders", "tea", partition=index)
            consumer.assign([confluent_kafka.TopicPartition("orders", index, 0)])
            consumer.commit(consumer.poll(60), asynchronous=False)
            assert cluster.expect("orders-dlq", [], timeout=60) == []
            consumer.unassign()
            cluster.reset()


@pytest.mark.parametrize("group_id", [None, "placeholder"])
def test_only_a_producer_commits(cluster, group_id):
    with admin_of(cluster, "monitor") as admin:
        admin.list_group_offsets("billing")
    read_the_order(cluster, client_id="app", group_id=group_id)
    commit_in_a_transaction(cluster)
    assert cluster.expect("orders-dlq", [], timeout=60) == []


@pytest.mark.parametrize("is_transactional", [False, True])
def test_an_earlier_reader_with_the_client_id_of_a_consumer_that_starts_at_the_end(cluster, is_transactional):
    read_the_order(cluster, client_id="app")
    with consumer_of(cluster, client_id="app", group_id="billing") as consumer:
        consumer.assign([ORDERS])
        assert consumer.position(ORDERS) == 1
        if is_transactional:
            commit_in_a_transaction(cluster)
        else:
            consumer.commit()
    assert_skipped(cluster)


def test_another_reader_beside_a_member_that_starts_at_an_offset_from_a_transaction(cluster):
    read_the_order(cluster, client_id="reader")
    commit_in_a_transaction(cluster)
    with member(cluster, "billing", "orders"):
        cluster.wait(group="billing", timeout=60)
        assert_skipped(cluster)


@pytest.mark.parametrize("mover", ["seek", "admin"])
def test_another_reader_beside_an_offset_that_the_test_has_set(cluster, mover):
    read_the_order(cluster, client_id="reader")
    if mover == "seek":
        cluster.seek("billing", "orders", to="latest")
    else:
        with admin_of(cluster, "admin") as admin:
            admin.alter_group_offsets("billing", AFTER_THE_ORDER)
    assert_skipped(cluster)
