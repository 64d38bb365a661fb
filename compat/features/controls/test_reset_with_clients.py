"""`reset()` again and again while the producers and consumers of all clients stay connected.

KLAMM_RESETS is the number of resets (default: 100).
"""

import os
import statistics
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing

import pytest

from compat.clients.client_libraries import LIBRARIES
from compat.clients.java.client import Consumer
from compat.clients.scenario import PARTITIONS, Record
from compat.harness.waiting import wait_until
from klamm.testing import Cluster

pytestmark = [
    pytest.mark.soak,
    pytest.mark.needs("java", "javac", "mvn", "go", "node", "npm"),
    pytest.mark.timeout(3600),
]

RESETS = int(os.environ.get("KLAMM_RESETS", "100"))
KINDS = [
    ("java-newest", "eager"), ("java-newest", "consumer"), ("confluent_kafka", "eager"),
    ("confluent_kafka", "consumer"), ("kafka_python", "eager"), ("aiokafka", "eager"), ("franz_go", "eager"),
    ("sarama", "eager"), ("kafkajs", "eager"),
]  # fmt: skip
NAMED_IN_THE_DOCS = {1: {"franz_go-eager"}, 3: {"franz_go-eager", "kafkajs-eager"}}
"""By the number of brokers. franz-go keeps the id of a deleted topic; kafkajs drops records when leaders change."""


class Application:
    """A producer and a consumer of one library, with a topic and a group of their own."""

    def __init__(self, name, client, protocol, servers):
        self.name, self.values, self.failure, self.is_closing = name, [], None, False
        self._producer = client.producer(servers, compression="none", idempotent=True)
        if name == "java-newest-consumer":
            settings = {"group.protocol": "consumer", "group.id": name, "auto.offset.reset": "earliest"}
            self._consumer = Consumer(
                client.driver, {"bootstrap.servers": servers, "enable.auto.commit": "false", **settings}
            )
        else:
            self._consumer = client.consumer(servers, group=name, protocol=protocol)
        self._consumer.subscribe(name)
        self._thread = threading.Thread(target=self._poll)
        self._thread.start()

    def _poll(self):
        try:
            while not self.is_closing:
                if records := self._consumer.poll(1000):
                    self._consumer.commit()
                    self.values += [each.record.value for each in records]
        except Exception as error:
            self.failure = f"its consumer has ended: {error!r}"

    def test(self, number):
        """Each test has another number of records, so that an old position would skip or repeat some."""
        values = sorted(b"%d-%d" % (number, index) for index in range(4 + number * 7 % 13))
        try:
            for index, value in enumerate(values):
                self._producer.send(self.name, Record(index % PARTITIONS, None, value, (), int(time.time() * 1000)))
            self._producer.flush()
            wait_until(lambda: self.failure or set(values) <= set(self.values), lambda: self.values, timeout_s=20)
        except Exception as error:
            self.failure = repr(error)
        return values

    def close(self):
        self.is_closing = True
        self._thread.join()
        self._consumer.close()
        self._producer.close()


@pytest.mark.parametrize("is_declared", [True, False], ids=["declared", "created"])
@pytest.mark.parametrize("brokers", [1, 3])
def test_each_reads_exactly_the_records_of_the_next_test(brokers, is_declared):
    names = [f"{library}-{protocol}" for library, protocol in KINDS]
    failures, seconds = {}, []
    with ExitStack() as stack:
        cluster = stack.enter_context(Cluster(brokers=brokers, topics=dict.fromkeys(names * is_declared, PARTITIONS)))

        def create_topics():
            for name in () if is_declared else names:
                cluster.create_topic(name, PARTITIONS)

        create_topics()
        clients = {each.name: stack.enter_context(each.opened()) for each in LIBRARIES if each.name in dict(KINDS)}
        applications = [
            stack.enter_context(
                closing(Application(name, clients[library], protocol, cluster.nodes[1].bootstrap_servers))
            )
            for name, (library, protocol) in zip(names, KINDS, strict=True)
        ]
        pool = stack.enter_context(ThreadPoolExecutor(len(applications)))
        for number in range(RESETS + 1):
            running = [each for each in applications if each.name not in failures]
            sent = list(pool.map(Application.test, running, [number] * len(running)))
            began = time.monotonic()
            cluster.reset()
            seconds.append(time.monotonic() - began)
            for application, values in zip(running, sent, strict=True):
                if application.failure or sorted(application.values) != values:
                    failures[application.name] = f"test {number}: {application.failure or sorted(application.values)}"
                    print(application.name, failures[application.name][:600])
                application.values = []
            create_topics()
        print(f"{brokers} brokers: a reset takes {statistics.median(seconds):.2f} s, at most {max(seconds):.2f} s")
    assert failures.keys() <= NAMED_IN_THE_DOCS[brokers], failures
