"""Defines the MirrorMaker suite, which copies a topic and a group's offsets from klamm to the broker under test.

MirrorMaker is killed and restarted midway. The target topic must still have each record exactly once.
"""

from __future__ import annotations

import tempfile
from pathlib import Path
from typing import NamedTuple

import confluent_kafka
from confluent_kafka import TopicPartition
from confluent_kafka.admin import AdminClient, ConfigResource, NewTopic

from compat.apps.connect.worker import ConnectProcess
from compat.clients.scripted import Outcomes, Script
from compat.harness.ports import free_port
from compat.harness.targets import KlammTarget
from compat.harness.waiting import wait_until

HERE = Path(__file__).resolve().parent
VERSION = "4.3.2"
PARTITIONS = 2
FIRST, ALL = 100, 20_000
"""How many records the consumer group reads before mirroring starts, and how many are produced in all."""
TIMESTAMP_MS = 1_700_000_000_000


def _settings(source: str, target: str, name: str) -> dict[str, str]:
    """Return the properties for connect-mirror-maker. The source cluster is called `name`."""
    internal = {
        f"{topic}.replication.factor": "1"
        for topic in ("checkpoints.topic", "offset-syncs.topic", "offset.storage", "status.storage", "config.storage")
    }
    # Run MirrorMaker's periodic tasks every second.
    intervals = {
        f"{what}.interval.seconds": "1"
        for what in ("refresh.topics", "refresh.groups", "emit.checkpoints", "sync.group.offsets")
    }
    return {
        **internal,
        **intervals,
        "clusters": f"{name}, target",
        "plugin.discovery": "service_load",
        "target.plugin.discovery": "service_load",
        f"{name}.bootstrap.servers": source,
        "target.bootstrap.servers": target,
        f"{name}->target.enabled": "true",
        f"{name}->target.topics": "orders",
        f"{name}->target.groups": name,
        "emit.heartbeats.enabled": "false",
        "replication.factor": "1",
        "offset.lag.max": "0",
        "sync.group.offsets.enabled": "true",
        f"{name}.consumer.isolation.level": "read_committed",
        "target.exactly.once.source.support": "enabled",
        "dedicated.mode.enable.internal.rest": "true",
        "listeners": f"http://127.0.0.1:{free_port()}",
        # Use the shortest session timeout that Kafka allows, so that a killed process soon leaves its group.
        "target.session.timeout.ms": "6000",
        "target.heartbeat.interval.ms": "1000",
        "target.scheduled.rebalance.max.delay.ms": "0",
    }


class Record(NamedTuple):
    partition: int
    key: bytes | None
    value: bytes | None
    headers: list[tuple[str, str | bytes | None]] | None
    timestamp_ms: int


def _record(number: int) -> Record:
    headers: list[tuple[str, str | bytes | None]] = [("number", str(number).encode()), ("null", None)]
    key, value = f"key {number}".encode(), f"order {number}".encode()
    return Record(number % PARTITIONS, key, value, headers, TIMESTAMP_MS + number)


def _produce(producer: confluent_kafka.Producer, first: int, last: int) -> None:
    """Begin a transaction and produce records in it. The caller ends the transaction."""
    producer.begin_transaction()
    for number in range(first, last):
        one = _record(number)
        producer.produce("orders", one.value, one.key, one.partition, timestamp=one.timestamp_ms, headers=one.headers)
        producer.poll(0)


class Reader:
    """A consumer that keeps the records it reads.

    It starts at the beginning of the topic, or, if `continues` is true, at its group's committed offsets.
    """

    def __init__(
        self, bootstrap: str, topic: str, group: str = "", *, continues: bool = False, isolation: str = "read_committed"
    ) -> None:
        self.messages: list[confluent_kafka.Message] = []
        settings = {"bootstrap.servers": bootstrap, "group.id": group or "none", "isolation.level": isolation}
        self.consumer = confluent_kafka.Consumer(
            {**settings, "enable.auto.commit": False, "auto.offset.reset": "earliest", "fetch.wait.max.ms": 100}
        )
        start = confluent_kafka.OFFSET_STORED if continues else confluent_kafka.OFFSET_BEGINNING
        self.consumer.assign([TopicPartition(topic, partition, start) for partition in range(PARTITIONS)])

    def has(self, count: int) -> bool:
        """Poll for more records, and return whether at least `count` have been read."""
        self.messages += [message for message in self.consumer.consume(10_000, 0.1) if not message.error()]
        return len(self.messages) >= count

    def summary(self, first: int = 0) -> str:
        """Describe how many records were read, and whether they are exactly the produced ones from `first` on."""
        found = [(m.partition(), m.key(), m.value(), m.headers(), m.timestamp()[1]) for m in self.messages]
        expected = [_record(number) for number in range(first, first + len(found))]
        are_equal = all(
            [one for one in found if one[0] == partition] == [one for one in expected if one[0] == partition]
            for partition in range(PARTITIONS)
        )
        return f"{len(found)} records, {'in order' if are_equal else 'NOT in order'}"

    def ends(self) -> list[int]:
        """Return the offset after the last record read from each partition."""
        return [max(m.offset() or 0 for m in self.messages if m.partition() == p) + 1 for p in range(PARTITIONS)]

    def committed(self) -> list[int]:
        partitions = self.consumer.assignment()
        return [one.offset for one in sorted(self.consumer.committed(partitions, 30), key=lambda one: one.partition)]


def _prepare(bootstrap: str, name: str) -> confluent_kafka.Producer:
    """Create and fill the source topic. It starts with aborted records, so that the copy has different offsets."""
    admin = AdminClient({"bootstrap.servers": bootstrap})
    admin.create_topics([NewTopic("orders", PARTITIONS, 1, config={"retention.ms": "-1"})])["orders"].result(30)
    producer = confluent_kafka.Producer({"bootstrap.servers": bootstrap, "transactional.id": name, "linger.ms": 5})
    producer.init_transactions(60)
    _produce(producer, 0, 10)
    producer.flush(30)
    producer.abort_transaction(30)
    _produce(producer, 0, FIRST)
    producer.commit_transaction(30)
    return producer


def _described(bootstrap: str, topic: str) -> list[object]:
    admin = AdminClient({"bootstrap.servers": bootstrap})
    config = admin.describe_configs([ConfigResource(ConfigResource.Type.TOPIC, topic)])
    retention = next(iter(config.values())).result(30)["retention.ms"].value
    return [len(admin.list_topics(topic, 30).topics[topic].partitions), f"retention.ms={retention}"]


def _run(bootstrap: str, name: str) -> Outcomes:
    with KlammTarget() as source, tempfile.TemporaryDirectory(prefix="compat-mirror-") as folder:
        producer = _prepare(source.bootstrap, name)
        group = Reader(source.bootstrap, "orders", name)
        wait_until(lambda: group.has(FIRST), "the records of the source")
        group.consumer.commit(
            offsets=[TopicPartition("orders", partition, end) for partition, end in enumerate(group.ends())],
            asynchronous=False,
        )
        files = [_settings(source.bootstrap, bootstrap, name)]
        with ConnectProcess("mirror.MirrorMaker", f"kafka-mirror-{VERSION}", Path(folder), files) as mirror_maker:
            return _steps(mirror_maker, producer, bootstrap, name)


def _steps(mirror_maker: ConnectProcess, producer: confluent_kafka.Producer, bootstrap: str, name: str) -> Outcomes:
    steps: Outcomes = {}
    topic = f"{name}.orders"
    admin = AdminClient({"bootstrap.servers": bootstrap})
    mirror_maker.launch()
    mirror_maker.await_(f"the topic {topic}", lambda: topic in admin.list_topics(timeout=30).topics)
    copy = Reader(bootstrap, topic)
    mirror_maker.await_("the first records", lambda: copy.has(FIRST))
    steps["copied"] = copy.summary()
    steps["topic"] = _described(bootstrap, topic)

    ends = copy.ends()
    translated = Reader(bootstrap, topic, name)
    mirror_maker.await_(f"the group's offsets {ends}", lambda: translated.committed() == ends)
    translated.consumer.close()
    group = Reader(bootstrap, topic, name, continues=True)
    steps["offsets"] = "translated"

    _produce(producer, FIRST, ALL)
    producer.commit_transaction(60)
    uncommitted = Reader(bootstrap, topic, isolation="read_uncommitted")
    mirror_maker.await_("a record after them", lambda: uncommitted.has(FIRST + 1))
    mirror_maker.kill()
    mirror_maker.launch()
    mirror_maker.await_("all records", lambda: copy.has(ALL))
    steps["after-kill"] = copy.summary()
    mirror_maker.await_("the other records in the group", lambda: group.has(ALL - FIRST))
    steps["group-continues"] = group.summary(FIRST)
    steps["stopped"] = mirror_maker.stop()
    return steps


SCRIPTS = [Script("mirror_maker", VERSION, HERE, _run, ("java", "mvn"))]
SUITES = [script.suite() for script in SCRIPTS]
