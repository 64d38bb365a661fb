"""A wait for lag does not pass if the group has no lag only because it has read nothing."""

import re
from contextlib import closing

import pytest
from confluent_kafka import Consumer, ConsumerGroupTopicPartitions, TopicPartition
from confluent_kafka.admin import AdminClient, OffsetSpec
from kafka import KafkaConsumer

from compat.harness.waiting import wait_until
from klamm.testing import Cluster, ControlError
from tests.control.members import member, produce


@pytest.fixture
def cluster():
    with Cluster(topics={"orders": 1, "refunds": 1, "prices": {"records": ["350"]}}) as cluster:
        yield cluster


def finding(cluster, **arguments):
    """Wait for the lag, and return the kind of finding that fails that, or ""."""
    cluster.wait(group="g", lag=0, allow=["unread-input", "skipped-input"], **arguments)
    try:
        cluster.wait(group="g", lag=0, timeout=0, **arguments)
    except ControlError as error:
        return re.search(r'allow=\["(.*)"\]', str(error))[1]
    return ""


def test_a_group_that_reads_another_topic(cluster):
    with member(cluster, topic="refunds"):
        assert finding(cluster) == ""  # declared records do not count
        cluster.produce("orders", "aborted", transaction="aborted")
        assert finding(cluster) == ""
        cluster.produce("orders", "tea")
        cluster.wait(topic="orders")  # counting is not reading
        assert finding(cluster) == "unread-input"
        assert finding(cluster, topic="refunds") == ""
        cluster.produce("refunds", "tea")
        assert finding(cluster) == ""  # the orders may be reference data


@pytest.mark.parametrize("reader", ["group", "control", "reset", "delete_records"])
def test_an_input_that_someone_else_has_handled(cluster, reader):
    cluster.produce("orders", "tea")
    if reader == "group":
        with member(cluster, "other", "orders") as other:
            wait_until(lambda: other.values)
    elif reader == "reset":
        cluster.reset()
    else:
        cluster.control("records" if reader == "control" else reader, topic="orders")
    with member(cluster, topic="refunds"):
        assert finding(cluster) == ""


@pytest.mark.parametrize("topic", [None, "orders"])
def test_an_input_that_has_expired(cluster, topic):
    cluster.produce("orders", "tea")
    cluster.advance("8d")
    with closing(
        KafkaConsumer("orders", group_id="g", auto_offset_reset="earliest", **cluster.kafka_python_config)
    ) as own:
        wait_until(lambda: (own.poll(10), own.assignment())[1])
        assert own.position(*own.assignment()) == 1
        own.commit()
    assert finding(cluster, topic=topic) == "unread-input"


@pytest.mark.parametrize("mover", ["seek", "admin"])
def test_a_group_that_the_test_has_moved_to_the_end(cluster, mover):
    cluster.produce("orders", "tea")
    admin, partition = AdminClient(cluster.client_config), TopicPartition("orders", 0)
    end = admin.list_offsets({partition: OffsetSpec.latest()})[partition].result(30).offset
    if mover == "seek":
        cluster.seek("g", "orders", to="latest")
    else:
        offsets = ConsumerGroupTopicPartitions("g", [TopicPartition("orders", 0, end)])
        admin.alter_consumer_group_offsets([offsets])["g"].result(30)
    assert finding(cluster) == ""


def test_another_consumers_fetch_does_not_hide_skipped_records(cluster):
    produce(cluster, "orders", "tea")
    with closing(KafkaConsumer("orders", auto_offset_reset="earliest", **cluster.kafka_python_config)) as reader:
        assert next(reader).value == b"tea"  # both consumers have the same client id
    with closing(KafkaConsumer("orders", group_id="g", **cluster.kafka_python_config)) as skipper:
        wait_until(lambda: (skipper.poll(10), skipper.assignment())[1])
        skipper.position(*skipper.assignment())
        skipper.commit()
    assert finding(cluster) == "skipped-input"


def test_a_group_may_skip_the_records_of_an_earlier_test(cluster):
    produce(cluster, "orders", "tea")
    scope = cluster.control("begin_scope")["scope"]
    with closing(KafkaConsumer("orders", group_id="g", **cluster.kafka_python_config)) as skipper:
        wait_until(lambda: (skipper.poll(10), skipper.assignment())[1])
        skipper.position(*skipper.assignment())
        skipper.commit()
    assert cluster.control("wait", group="g", lag=0, scope=scope)["lag"] == 0


def test_a_similar_topic_that_is_empty_or_is_read_is_no_mistake(cluster):
    cluster.create_topic("order")
    with member(cluster, topic="order"):
        assert finding(cluster) == ""
        produce(cluster, "orders", "tea")
        with member(cluster, "other", "orders") as other:
            wait_until(lambda: other.values)
        assert finding(cluster) == ""


def test_a_timeout_tells_a_group_that_does_not_commit_from_one_that_does_not_read(cluster):
    cluster.produce("orders", "tea")
    settings = {"group.id": "g", "auto.offset.reset": "earliest", "auto.commit.interval.ms": 600_000}
    with closing(Consumer(cluster.client_config | settings)) as consumer:
        consumer.subscribe(["orders"])
        wait_until(lambda: consumer.poll(0.01) is not None)
        with pytest.raises(ControlError, match="has fetched records of orders-0, but has not committed") as raised:
            cluster.wait(group="g", lag=0, timeout=0.05)
    assert "latest" not in str(raised.value)
