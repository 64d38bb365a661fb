"""Tests Java consumers with `group.protocol=consumer` (KIP-848): alone, together, and as static members."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import ExitStack

import pytest

from compat.clients import scenario
from compat.clients.java.client import Client, Consumer, opened
from compat.clients.scenario import Fetched, Record, free_name
from compat.harness.waiting import wait_until

pytestmark = pytest.mark.needs("java", "javac", "mvn")

PARTITIONS = 6


@pytest.fixture(scope="module")
def java() -> Iterator[Client]:
    """The newest Java clients, because the older ones do not support KIP-848."""
    with opened("newest") as client:
        yield client


def _topic(java: Client, bootstrap: str) -> str:
    """Create a topic with ten records in each partition."""
    name = free_name("consumer-protocol")
    java.create_topic(bootstrap, name, PARTITIONS)
    producer = java.producer(bootstrap, compression="none", idempotent=False)
    for number in range(10 * PARTITIONS):
        producer.send(name, Record(number % PARTITIONS, None, b"v%d" % number, (), 1000 + number))
    producer.flush()
    producer.close()
    return name


def _consumer(
    java: Client, bootstrap: str, topic: str, group: str, instance: str = "", protocol: str = "consumer"
) -> Consumer:
    settings = {
        "bootstrap.servers": bootstrap,
        "group.id": group,
        "group.protocol": protocol,
        "auto.offset.reset": "earliest",
        "enable.auto.commit": "false",
        "fetch.max.wait.ms": "100",
    }
    consumer = Consumer(java.driver, {**settings, "group.instance.id": instance} if instance else settings)
    consumer.subscribe(topic)
    return consumer


def _poll_until_they_have(counts: dict[Consumer, int]) -> list[Fetched]:
    """Poll until each consumer owns as many partitions as `counts` says. Return the records polled meanwhile."""
    records: list[Fetched] = []

    def is_done() -> bool:
        for consumer in counts:
            records.extend(consumer.poll(100))
        return all(len(consumer.assignment()) == count for consumer, count in counts.items())

    wait_until(is_done, lambda: f"{[sorted(consumer.assignment()) for consumer in counts]}")
    return records


def test_consumers_read_commit_and_share(target: scenario.Broker, java: Client) -> None:
    bootstrap = target.bootstrap
    topic, group = _topic(java, bootstrap), free_name("group")
    with ExitStack() as stack:
        first = stack.enter_context(_consumer(java, bootstrap, topic, group))
        records = _poll_until_they_have({first: PARTITIONS})
        while len(records) < 10 * PARTITIONS:
            more = first.poll(20000)
            assert more, f"only {len(records)} records"
            records += more
        assert first.commit()
        second = stack.enter_context(_consumer(java, bootstrap, topic, group))
        again = _poll_until_they_have({first: PARTITIONS // 2, second: PARTITIONS // 2})
        assert first.assignment().isdisjoint(second.assignment())
        first.close()
        again += _poll_until_they_have({second: PARTITIONS})
        assert again == [], "all records were committed"
        assert second.committed(topic) == dict.fromkeys(range(PARTITIONS), 10)


def test_a_static_member_gets_its_partitions_back(target: scenario.Broker, java: Client) -> None:
    bootstrap = target.bootstrap
    topic, group = _topic(java, bootstrap), free_name("static")
    with ExitStack() as stack:
        first = stack.enter_context(_consumer(java, bootstrap, topic, group, "a"))
        second = stack.enter_context(_consumer(java, bootstrap, topic, group, "b"))
        _poll_until_they_have({first: PARTITIONS // 2, second: PARTITIONS // 2})
        had = second.assignment()
        second.close()
        back = stack.enter_context(_consumer(java, bootstrap, topic, group, "b"))
        _poll_until_they_have({first: PARTITIONS // 2, back: PARTITIONS // 2})
        assert back.assignment() == had


def test_clients_change_the_protocol_one_by_one(target: scenario.Broker, java: Client) -> None:
    bootstrap = target.bootstrap
    topic, group = _topic(java, bootstrap), free_name("migration")
    with ExitStack() as stack:

        def joins(protocol: str) -> Consumer:
            return stack.enter_context(_consumer(java, bootstrap, topic, group, protocol=protocol))

        old = [joins("classic"), joins("classic")]
        _poll_until_they_have(dict.fromkeys(old, PARTITIONS // 2))
        new = [joins("consumer")]
        _poll_until_they_have(dict.fromkeys([*old, *new], PARTITIONS // 3))
        old.pop().close()
        _poll_until_they_have(dict.fromkeys([*old, *new], PARTITIONS // 2))
        old.pop().close()
        _poll_until_they_have({new[0]: PARTITIONS})
        back = joins("classic")
        _poll_until_they_have(dict.fromkeys([back, *new], PARTITIONS // 2))
        new.pop().close()
        _poll_until_they_have({back: PARTITIONS})
