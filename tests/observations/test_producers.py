"""A new producer for every message, and what merely looks like that."""

import asyncio
from contextlib import suppress

from aiokafka import AIOKafkaProducer
from confluent_kafka import KafkaException
from kafka import KafkaProducer

from klamm.observations import producers
from klamm.testing import Cluster
from tests.observations.clients import kinds, new_producer, observed, send


def send_with_aiokafka(cluster, count, **arguments):
    async def main():
        for number in range(count):
            more = {
                name: value.format(number) if isinstance(value, str) else value for name, value in arguments.items()
            }
            async with AIOKafkaProducer(bootstrap_servers=cluster.bootstrap_servers, **more) as producer:
                if "transactional_id" in arguments:
                    await producer.begin_transaction()
                await producer.send_and_wait("one", b"value")
                if "transactional_id" in arguments:
                    await producer.commit_transaction()

    asyncio.run(main())


def test_the_tenth_producer_is_reported(cluster, monkeypatch):
    for _ in range(10):
        assert observed(cluster) == []  # a few short-lived producers, or a few restarts
        send(new_producer(cluster, client_id="mailer"), "one")
    text = (
        "At least 10 producers of client mailer have connected one after another, and each has sent a single record "
        "to topic one. Create one producer at startup, and use it for all messages."
    )
    report = cluster.report()
    assert report["observations"] == [{"kind": "producer-per-message", "text": text}]
    assert f"observations:\n  - {text}\n" in report["text"]
    assert (
        observed(cluster, timeout=0) == observed(cluster, since=int(cluster.requests("Produce")[0]["time"]) + 1) == []
    )
    monkeypatch.setattr(producers, "_WITHIN_S", 0.001)  # like a job that runs now and then
    assert observed(cluster) == []


def test_numbered_client_ids_and_idempotence(cluster):
    send_with_aiokafka(cluster, 10, enable_idempotence=True)
    for _ in range(10):
        producer = KafkaProducer(bootstrap_servers=cluster.bootstrap_servers)
        producer.send("three", b"value").get(30)
        producer.close()
    clients = [text.split()[6] for _, text in observed(cluster)]
    assert clients == ["aiokafka-producer-*", "kafka-python-producer-*"]


def test_restarts_with_several_records_each(cluster):
    for _ in range(12):
        send(new_producer(cluster), "three", ["a", "b"])
    assert kinds(cluster) == []


def test_tools_transactions_and_the_produce_control(cluster):
    send_with_aiokafka(cluster, 10, client_id="console-producer")
    send_with_aiokafka(cluster, 10, transactional_id="payments-{}")
    for _ in range(12):
        cluster.produce("one", "value", key="key")
    assert kinds(cluster) == []


def test_instances_side_by_side_and_across_a_reset(cluster):
    instances = [new_producer(cluster) for _ in range(11)]
    for producer in instances:
        send(producer, "three", ["a"])
    cluster.reset()
    for producer in instances:
        send(producer, "one")
    assert kinds(cluster) == []


def test_one_producer_that_reconnects(cluster):
    producer = new_producer(cluster, reconnect_backoff_ms=1, reconnect_backoff_max_ms=1)
    for _ in range(11):
        send(producer, "one")
        with cluster.fault("lose_request", api="Metadata", times=1), suppress(KafkaException):
            producer.list_topics("one", 30)
    assert len({each["connection"] for each in cluster.requests("Produce")}) >= 10
    assert kinds(cluster) == []


def test_one_producer_and_a_broker_that_restarts(monkeypatch):
    monkeypatch.setattr(producers, "_PRODUCERS_MIN", 2)
    with Cluster(topics=["one"], process=False) as cluster:
        producer = new_producer(cluster, reconnect_backoff_ms=1, reconnect_backoff_max_ms=10)
        send(producer, "one")
        cluster.nodes[1].restart()
        producer.produce("one", b"value")
        assert producer.flush(30) == 0
        assert kinds(cluster) == []
