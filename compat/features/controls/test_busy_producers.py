"""Tests `reset` and `restore` while producers send continuously. After each call, every producer gets one retriable
error.

KLAMM_RESETS is the number of rounds of the soak test (default: 100).
"""

import os
import signal
import subprocess
import sys
import threading
import time
from collections import Counter
from contextlib import ExitStack, closing, contextmanager
from pathlib import Path

import pytest

from compat.clients.java.jvm import compiled
from compat.features.controls import busy_producer
from compat.harness import kafka_jars
from compat.harness.waiting import wait_until
from klamm.testing import Cluster

ROUNDS = int(os.environ.get("KLAMM_RESETS", "100"))
KINDS = [(library, kind) for library in ("java", *busy_producer.LIBRARIES) for kind in ("idempotent", "transactional")]
ERROR = {"api": "Produce", "error": "NOT_ENOUGH_REPLICAS", "times": 1}
LATENCY = {"api": "Produce", "ms": 40, "times": 0}
"""Limits the rate as a slow network would. The producers still always have requests in flight."""
CONFIG = {"offsets.topic.num.partitions": 3, "transaction.state.log.num.partitions": 3}


def sent_us(value):
    return int(value.partition(":")[2])


class BusyProducer:
    """A process with a topic of its own."""

    def __init__(self, library, kind, servers):
        self.topic, self.is_transactional = f"{library}-{kind}", kind == "transactional"
        self.acked, self.failures, self.restarts = [], Counter(), 0
        command = [sys.executable, busy_producer.__file__, library]
        if library == "java":
            classes = compiled("BusyProducer", kafka_jars.KAFKA, Path(__file__).parent / "src")
            options = ["-Xmx128m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1"]
            command = ["java", *options, "-cp", kafka_jars.classpath(kafka_jars.KAFKA, classes), "BusyProducer"]
        self._command = [*command, servers, self.topic, kind]
        self._start()

    def _start(self):
        pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "stderr": subprocess.DEVNULL}
        self.process = subprocess.Popen(self._command, text=True, **pipes)
        self._reader = threading.Thread(target=self._read)
        self._reader.start()

    def _read(self):
        for line in self.process.stdout:
            word, _, rest = line.strip().partition(" ")
            if word == "acked":
                self.acked.append(rest)
            elif word == "failed":
                self.failures[rest] += 1
            elif word == "restarted":
                self.restarts += 1

    def acked_since(self, time_us, last=None):
        return [value for value in self.acked[-last if last else 0 :] if sent_us(value) >= time_us]

    def await_acks(self, time_us):
        """Wait for the acknowledgement of a record that was sent at that time or later."""
        wait_until(
            lambda: self.acked_since(time_us, busy_producer.WINDOW),
            lambda: f"acknowledgements for {self.topic}, whose errors are {self.failures}",
            timeout_s=60,
        )

    def check(self, cluster, time_us):
        """Return how many records were sent and acknowledged since `time_us`. Each must be stored once."""
        acked = self.acked_since(time_us)
        self.acked.clear()
        stored = Counter()

        def is_complete():  # a commit is acknowledged before its markers are written
            stored.clear()
            stored.update(record.value.decode() for record in cluster.records(self.topic, timeout=60))
            return stored.keys() >= set(acked)

        wait_until(is_complete, lambda: f"{self.topic} has lost {sorted(set(acked) - stored.keys())}", timeout_s=10)
        assert [value for value, count in stored.items() if count > 1] == [], self.topic
        return len(acked)

    def restart(self):
        self.close()
        self.restarts += 1
        self._start()

    def close(self):
        self.process.kill()
        self._reader.join()
        self.process.communicate()


def await_new_records(producers):
    now_us = time.time_ns() // 1000
    for producer in producers:
        producer.await_acks(now_us)


@contextmanager
def stopped(producers):
    """Stop the processes while their topics are read, or these would grow faster than that. Then await new records."""
    for producer in producers:
        producer.process.send_signal(signal.SIGSTOP)
    yield
    for producer in producers:
        producer.process.send_signal(signal.SIGCONT)
    await_new_records(producers)


def reset(cluster, producers):
    """Reset, and restart the producers that this has fenced: kafka-python can hang in its commit after that."""
    aborted = cluster.reset(timeout=60)["text"].partition("has aborted")[2]
    for producer in producers:
        if producer.topic in aborted:
            producer.restart()


def rule_text(do, **keys):
    return ",".join(f"{key}={value}" for key, value in {"do": do, **keys}.items())


def run_rounds(control, brokers, rounds, kinds=KINDS):
    topics = {f"{library}-{kind}": busy_producer.PARTITIONS for library, kind in kinds}
    # A reset brings back the rules of the startup, so the error strikes the very first batch after it.
    rules = [rule_text("error", topic=topic, **ERROR) for topic in topics]
    with ExitStack() as stack:
        cluster = Cluster(brokers=brokers, topics=topics, config=CONFIG, faults=[*rules, rule_text("delay", **LATENCY)])
        stack.enter_context(cluster)
        producers = []
        for each in kinds:
            producers.append(stack.enter_context(closing(BusyProducer(*each, cluster.bootstrap_servers))))
            producers[-1].await_acks(0)
        reset(cluster, producers)  # keeps the snapshot small
        snapshot, checked = cluster.snapshot(timeout=60), 0
        await_new_records(producers)
        restarts_before = [each.restarts for each in producers]
        for _ in range(rounds):
            if control == "reset":
                reset(cluster, producers)
            else:
                cluster.restore(snapshot, timeout=60)
            returned_us = time.time_ns() // 1000
            faults = range(1, len(topics) + 1)
            if control == "restore":
                cluster.clear()
                faults = [cluster.fault("error", topic=topic, **ERROR).id for topic in topics]
                cluster.fault("delay", **LATENCY)
            for fault in faults:
                cluster.wait(fault=fault, timeout=60)
            await_new_records(producers)
            with stopped(producers):
                checked += sum(producer.check(cluster, returned_us) for producer in producers)
        restarts = {
            each.topic: (each.restarts, dict(each.failures)) for each in producers if each.failures or each.restarts
        }
        print(f"{rounds} of {control} on {brokers} brokers: {checked} records stored once; errors: {restarts}")
        assert not [each.failures for each in producers if each.failures and not each.is_transactional]
        # A reset fences a transaction that takes over a second, as on a busy machine. A restore waits for it.
        assert control == "reset" or [each.restarts for each in producers] == restarts_before


@pytest.mark.parametrize("control", ["reset", "restore"])
def test_a_few_rounds(control):
    run_rounds(control, 1, 3, [("librdkafka", "idempotent"), ("aiokafka", "idempotent"), ("aiokafka", "transactional")])


@pytest.mark.soak("a slower variant of a case that CI runs")
@pytest.mark.needs("java", "javac", "mvn")
@pytest.mark.timeout(3600)
@pytest.mark.parametrize("brokers", [1, 3])
@pytest.mark.parametrize("control", ["reset", "restore"])
def test_many_rounds(control, brokers):
    run_rounds(control, brokers, ROUNDS)
