"""Typical mistakes of a test author, each with the cause that the report must name, and no other."""

import asyncio
from contextlib import closing

import pytest
from aiokafka import AIOKafkaConsumer
from confluent_kafka import Consumer, Producer, TopicPartition

from compat.harness.waiting import wait_until
from klamm.control.call import ControlledCluster
from klamm.testing import Cluster

SOON = {"timeout": 0.1}


@pytest.fixture(autouse=True)
def complete_reports(monkeypatch):
    """Raise the report's time limits, so that a slow machine still gets a complete report.

    The factor also applies to the controls' default timeout of 10 s, so a larger one would make failures slow.
    """
    monkeypatch.setattr(ControlledCluster, "slowness", 5)


def bill(config, topic="orders", *, commits=True, **settings):
    """The application: it writes an invoice for each order."""
    own = {"group.id": "billing", "auto.offset.reset": "earliest", "enable.auto.commit": False, "log_level": 0}
    with closing(Consumer(config | own | settings)) as consumer, Producer(config) as producer:
        consumer.subscribe([topic])
        while True:
            if (order := consumer.poll(0.01)) is not None and not order.error():
                producer.produce("invoices", order.value().upper())
                producer.flush()
                if commits:
                    consumer.commit(asynchronous=False)


def application(cluster, *arguments, commits=True, **settings):
    return cluster.run(lambda: bill(cluster.client_config, *arguments, commits=commits, **settings))


def until_request(cluster, api, **filters):
    wait_until(lambda: [each for each in cluster.requests(api, **filters) if each["response"]])


def producer_with_a_mistyped_topic(cluster):
    with Producer(cluster.client_config) as producer:
        producer.produce("order", "tea")
    cluster.records("orders", count=1, **SOON)


def consumer_with_a_mistyped_topic(cluster):
    cluster.produce("orders", "tea")
    application(cluster, "ordrs")
    until_request(cluster, "Metadata", topic="ordrs")
    cluster.records("invoices", count=1, **SOON)


def mistyped_group(cluster):
    cluster.produce("orders", "tea")
    application(cluster)
    cluster.wait(group="billing", lag=0)
    cluster.wait(group="biling", lag=0, **SOON)


def consumer_at_latest(cluster):
    cluster.produce("orders", "tea")
    application(cluster, **{"auto.offset.reset": "latest", "fetch.wait.max.ms": 10})
    until_request(cluster, "Fetch")
    cluster.records("invoices", count=1, **SOON)


def transaction_without_commit(cluster):
    producer = Producer(cluster.client_config | {"transactional.id": "checkout", "log_level": 0})
    producer.init_transactions()
    producer.begin_transaction()
    producer.produce("orders", "tea")
    producer.flush()
    cluster.records("orders", count=1, **SOON)


def blocking_wait_in_an_async_test(cluster):
    async def consume(done):  # aiokafka leaks a connection if it is cancelled while it starts
        async with AIOKafkaConsumer("orders", **cluster.aiokafka_config, group_id="billing"):
            await done.wait()

    async def test():
        async with cluster.run(consume, done := asyncio.Event(), stop=done.set):
            cluster.wait(group="billing", **SOON)

    asyncio.run(test())


def producer_without_flush(cluster):
    with Producer(cluster.client_config | {"linger.ms": 100_000, "log_level": 0}) as producer:
        producer.produce("orders", "tea")
        until_request(cluster, "Metadata")
        cluster.records("orders", count=1, **SOON)


def another_address(cluster):
    with Cluster() as other:
        cluster.produce("orders", "tea")
        with application(other):
            cluster.records("invoices", count=1, **SOON)


def consumer_without_commit(cluster):
    cluster.produce("orders", "tea")
    with application(cluster, commits=False):
        cluster.records("invoices", count=1)
        cluster.wait(group="billing", lag=0, **SOON)


def ignored_delivery_error(cluster):
    cluster.create_topic("small", config={"max.message.bytes": 100})
    with Producer(cluster.client_config) as producer:
        producer.produce("small", "tea" * 100)
    cluster.records("small", count=1, **SOON)


def two_consumers_in_one_group(cluster):
    for name in ("billing", "shipping"):
        application(cluster, **{"client.id": name, "group.protocol": "consumer"})
    cluster.wait(group="billing", members=2)
    cluster.produce("orders", "tea")
    cluster.records("invoices", count=1)
    cluster.records("invoices", count=2, **SOON)


def forgotten_hold(cluster):
    cluster.produce("orders", "tea")
    with cluster.fault("hold", api="OffsetCommit", side="request") as rule:
        application(cluster)
        cluster.wait(fault=rule)
        cluster.wait(group="billing", lag=0, **SOON)


def endless_retry_of_a_poison_record(cluster):
    def retry(config):
        with closing(Consumer(config | {"group.id": "billing", "fetch.wait.max.ms": 1})) as consumer:
            consumer.assign([start := TopicPartition("orders", 0, 0)])
            while True:
                if consumer.poll(0.01) is not None:
                    consumer.seek(start)

    cluster.produce("orders", "{oops")
    with cluster.run(retry, cluster.client_config):
        wait_until(lambda: len(cluster.requests("Fetch")) > 15)
        cluster.records("invoices", count=1, **SOON)


def application_that_crashes(cluster):
    cluster.produce("orders", None, key="alice")
    application(cluster)
    cluster.records("invoices", count=1)


MISTAKES = {
    producer_with_a_mistyped_topic: "Topic order was created automatically, and has 1 record. The similar topic orders",
    consumer_with_a_mistyped_topic: "Client rdkafka has asked for topic ordrs, which does not exist. It may be a typo",
    mistyped_group: 'does not exist. Consumers use the id billing. Either "biling" or "billing" may be a typo.',
    consumer_at_latest: "Consumer rdkafka has started at the end of orders-0",
    transaction_without_commit: "The transaction of checkout is still open in orders-0",
    blocking_wait_in_an_async_test: "The blocking call cluster.wait(...) in an async test",
    producer_without_flush: "No client has sent a record to any topic.",
    another_address: "No client has sent a request to this cluster.",
    consumer_without_commit: "The members of group billing have fetched records, but have not sent a commit",
    ignored_delivery_error: "for topic small, from client rdkafka, failed with MESSAGE_TOO_LARGE",
    two_consumers_in_one_group: "Group billing has 2 members, and ",
    forgotten_hold: "Fault 1 (do=hold api=OffsetCommit side=request) holds a request",
    endless_retry_of_a_poison_record: "Consumer rdkafka has fetched offset 0 of orders-0",
    application_that_crashes: "has crashed: AttributeError",
}


def report_of(mistake):
    with Cluster(topics=["orders", "invoices"]) as cluster:
        with pytest.raises((TimeoutError, AttributeError)):
            mistake(cluster)
        return cluster.report()


@pytest.mark.parametrize("mistake", MISTAKES)
def test_the_report_names_the_cause(mistake):
    report = report_of(mistake)
    assert [MISTAKES[mistake] in cause for cause in report["causes"]] == [True], report["text"]
    assert "MEMBER_ID_REQUIRED" not in report["text"]


def test_causes_end_when_the_test_moves_on():
    with Cluster(topics=["orders"]) as cluster:
        with pytest.raises(TimeoutError):
            transaction_without_commit(cluster)
        cluster.reset()
        assert "is still open" in cluster.report(since=1)["causes"][0]  # as a test plugin asks
        assert cluster.report()["causes"] == []
        cluster.produce("orders", "tea")
        assert cluster.report(since=1)["causes"] == []


def test_a_wait_of_an_earlier_test_does_not_hide_a_cause():
    with Cluster(topics=["orders"]) as cluster, Producer(cluster.client_config) as producer:
        with pytest.raises(TimeoutError):
            cluster.wait(topic="orders", timeout=0.2)
        (failed,) = cluster.report()["timeline"]
        producer.produce("order", "tea")
        producer.flush()
        assert "may be a typo" in cluster.report(since=failed["time"] - 10)["causes"][0]


def test_a_healthy_test_has_no_cause():
    with Cluster(topics=["orders"]) as cluster:
        cluster.produce("orders", "tea")
        for _ in range(2):  # the second consumer resumes at the end of the log
            with application(cluster, **{"fetch.wait.max.ms": 10, "enable.partition.eof": True}):
                cluster.wait(group="billing", members=1)
                cluster.wait(group="billing", lag=0)
        report = cluster.report()
    assert (report["causes"], report["errors"]) == ([], []), report["text"]
    assert report["topics"] == [
        {"topic": "invoices", "partitions": 1, "records": 1, "is_automatic": True},
        {"topic": "orders", "partitions": 1, "records": 1, "is_automatic": False},
    ]
    assert "billing: Empty, 0 members, lag 0; orders-0 at offset 1, ends at 1" in report["text"]


def test_topics_that_differ_on_purpose_are_not_typos():
    with Cluster(topics=["orders-dlq", "customers-1"]) as cluster:
        for topic in ("orders", "customers-2"):
            cluster.produce(topic, "tea")
        assert cluster.report()["causes"] == []
