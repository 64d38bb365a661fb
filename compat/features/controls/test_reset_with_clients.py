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
    pytest.mark.soak("many rounds with every client library"),
    pytest.mark.needs("java", "javac", "mvn", "go", "node", "npm"),
    pytest.mark.timeout(3600),
]

RESETS = int(os.environ.get("KLAMM_RESETS", "100"))
KINDS = [
    ("java-newest", "eager"), ("java-newest", "consumer"), ("confluent_kafka", "eager"),
    ("confluent_kafka", "consumer"), ("kafka_python", "eager"), ("aiokafka", "eager"), ("franz_go", "eager"),
    ("sarama", "eager"), ("kafkajs", "eager"),
]  # fmt: skip
NAMES = [f"{library}-{protocol}" for library, protocol in KINDS]
MISS_NEW_LEADERS = {1: set(), 3: {"kafkajs-eager", "aiokafka-eager"}}
"""By the number of brokers. docs/reference/reset.md has their reasons."""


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


class Applications:
    """One of each kind. `failures`: why some have dropped out, by name. `may_repeat`: who may read records twice."""

    def __init__(self, stack, cluster, may_repeat=()):
        self._may_repeat = may_repeat
        clients = {each.name: stack.enter_context(each.opened()) for each in LIBRARIES if each.name in dict(KINDS)}
        servers = cluster.nodes[1].bootstrap_servers
        self._running = [
            stack.enter_context(closing(Application(name, clients[library], protocol, servers)))
            for name, (library, protocol) in zip(NAMES, KINDS, strict=True)
        ]
        self._pool = stack.enter_context(ThreadPoolExecutor(len(KINDS)))
        self._sent = {name: [] for name in NAMES}
        self.failures, self.seconds = {}, []

    def test(self, number):
        for application, values in zip(
            self._running, self._pool.map(lambda each: each.test(number), self._running), strict=True
        ):
            self._sent[application.name] += values

    def end_test(self, number, control):
        """Each must have read what it has sent, and nothing more, apart from the repeats that `may_repeat` allows."""
        began = time.monotonic()
        control()
        self.seconds.append(time.monotonic() - began)
        for application in self._running:
            if application.name in self._may_repeat:
                application.values = list(set(application.values))
            if application.failure or sorted(application.values) != sorted(self._sent[application.name]):
                self.failures[application.name] = f"test {number}: {application.failure or sorted(application.values)}"
                print(application.name, self.failures[application.name][:600])
            application.values, self._sent[application.name] = [], []
        self._running = [each for each in self._running if each.name not in self.failures]

    def times(self):
        return f"{statistics.median(self.seconds):.2f} s, at most {max(self.seconds):.2f} s"


@pytest.mark.parametrize("is_declared", [True, False], ids=["declared", "created"])
@pytest.mark.parametrize("brokers", [1, 3])
def test_each_reads_exactly_the_records_of_the_next_test(brokers, is_declared):
    with ExitStack() as stack:
        cluster = stack.enter_context(Cluster(brokers=brokers, topics=dict.fromkeys(NAMES * is_declared, PARTITIONS)))

        def create_topics():
            for name in () if is_declared else NAMES:
                cluster.create_topic(name, PARTITIONS)

        create_topics()
        # kafkajs sends no heartbeats while its topic is missing, as docs/reference/reset.md explains.
        applications = Applications(stack, cluster, may_repeat=() if is_declared else ["kafkajs-eager"])
        for number in range(RESETS + 1):
            applications.test(number)
            applications.end_test(number, cluster.reset)
            create_topics()
        print(f"{brokers} brokers: a reset takes {applications.times()}")
    keeps_topic_ids = {"franz_go-eager"}
    assert applications.failures.keys() <= keeps_topic_ids | MISS_NEW_LEADERS[brokers], applications.failures
