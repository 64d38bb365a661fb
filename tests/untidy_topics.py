"""Generates untidy topics, on which the tools around the broker are judged. It works on klamm and on Kafka.

librdkafka writes and reads the records, so the expected content does not depend on klamm's own client.
"""

import random
import time
from contextlib import closing
from typing import NamedTuple

from confluent_kafka import Consumer, KafkaError, Producer, TopicPartition

FEATURES = ("skewed clocks", "aborted", "open", "gaps", "deleted", "tombstones", "empty partitions", "binary")
_TIMEOUT_S = 60
_HOUR_MS = 3_600_000
_NAMES = ["ann", "Müller", "O'Brien", "42", "a b", "東京", "x,y", '"q"']
_TEXTS = [b"text %d", b'{"n": %d, "price": 1.10}', b'{"n":%d,"name":"M\\u00fcller"}']
_BYTES = [b"", b"\0", b"\0\0\0\0\1", b"\xff\xfe", b"line\nbreak", b"\x1b[31m", b"null", b'{"base64": "AA=="}', b"\r\n"]


class Read(NamedTuple):
    """A record as a consumer gets it."""

    offset: int
    timestamp: int
    key: bytes | None
    value: bytes | None
    headers: tuple

    @property
    def content(self):
        """The fields that every route must keep."""
        return self.key, self.value, self.headers


def read_topic(cluster_config, topic, *, isolation="read_committed"):
    """Return what a real consumer reads from the beginning, as a list of `Read` for each partition."""
    config = {"group.id": "unused", "enable.auto.commit": False, "enable.partition.eof": True, "log_level": 0}
    config |= {"isolation.level": isolation, "auto.offset.reset": "earliest", "fetch.wait.max.ms": 10}
    with closing(Consumer(cluster_config | config)) as consumer:
        records = {index: [] for index in sorted(consumer.list_topics(topic, _TIMEOUT_S).topics[topic].partitions)}
        consumer.assign([TopicPartition(topic, index, -2) for index in records])
        unfinished = set(records)
        while unfinished:
            message = consumer.poll(_TIMEOUT_S)
            assert message is not None, f"{topic} did not end"
            if message.error() is None:
                fields = message.offset(), message.timestamp()[1], message.key(), message.value()
                records[message.partition()].append(Read(*fields, tuple(message.headers() or ())))
            else:
                assert message.error().code() == KafkaError._PARTITION_EOF, message.error()
                unfinished.discard(message.partition())
    return records


class UntidyTopic:
    """Creates a topic in a `Cluster`, and fills it. The seed chooses about two thirds of the `features`.

    - `features` has the chosen ones. Kafka cannot make "gaps".
    - `partitioner` is librdkafka's name for the one that has placed the keys.
    - `records` is what a read_committed consumer reads.
    - `open_producer` has the open transaction, or is None.
    """

    def __init__(self, cluster, name, seed, *, features=FEATURES, batches=12):
        self.cluster, self.name, self._random = cluster, name, random.Random(seed)
        self.features = {each for each in features if self._random.random() < 0.67}
        if cluster.engine == "kafka":
            self.features.discard("gaps")
        has_empty = "empty partitions" in self.features
        self.partition_count = self._random.choice([7, 12] if has_empty else [1, 2, 3, 6])
        self._keys = [each.encode() for each in _NAMES[: 3 if has_empty else None]]
        if "binary" in self.features:
            self._keys += self._random.sample(_BYTES[1:], 2)
        self.partitioner = self._random.choice(["murmur2_random", "consistent_random"])
        self._count = 0
        self.open_producer = None
        cluster.create_topic(name, self.partition_count)
        self._fill(batches)
        self.records = read_topic(cluster.client_config, name)

    def __repr__(self):
        return f"<{self.name}: {self.partition_count} partitions, {self.partitioner}, {sorted(self.features)}>"

    def _fill(self, batches):
        plain = [self._producer(), self._producer({"compression.type": self._random.choice(["gzip", "lz4", "zstd"])})]
        skews_ms = [0, -3 * _HOUR_MS, -40] if "skewed clocks" in self.features else [0, 0, 0]
        transactional = self._transactional("ended") if "aborted" in self.features else None
        for number in range(batches):
            if "gaps" in self.features and number % 4 == 1:
                key = self._random.choice(self._keys)
                self._send_after_gap(plain[0], key)
            if transactional is not None and number % 3 == 2:
                transactional.begin_transaction()
                self._send(transactional, skews_ms[2])
                self._send(plain[0], skews_ms[0])
                is_committed = number > 2 and self._random.random() < 0.6
                (transactional.commit_transaction if is_committed else transactional.abort_transaction)(_TIMEOUT_S)
            else:
                self._send(plain[number % 2], skews_ms[number % 2])
            if "deleted" in self.features and number == batches // 4:
                self.cluster.delete_records(self.name, self._partition_of(plain[0], self._keys[0]))
        if "open" in self.features:
            self.open_producer = self._transactional("open")
            self.open_producer.begin_transaction()
            self._send(self.open_producer, 0)
            self._send(plain[0], 0)
        self.cluster.records(self.name)  # this waits for the markers

    def _producer(self, settings=None):
        config = {"log_level": 0, "linger.ms": 1, "retry.backoff.ms": 5, "partitioner": self.partitioner}
        return Producer(self.cluster.client_config | config | (settings or {}))

    def _transactional(self, purpose):
        producer = self._producer({"transactional.id": f"{self.name}-{purpose}", "transaction.timeout.ms": 900_000})
        producer.list_topics(self.name, _TIMEOUT_S)  # otherwise librdkafka waits up to a second for a connection
        producer.init_transactions(_TIMEOUT_S)
        return producer

    def _value(self):
        self._count += 1
        if "tombstones" in self.features and self._random.random() < 0.15:
            return None
        if "binary" in self.features and self._random.random() < 0.4:
            return self._random.choice([*_BYTES, self._random.randbytes(self._random.randint(1, 20))])
        return self._random.choice(_TEXTS) % self._count

    def _headers(self):
        values = [b"web", b"", None, *(_BYTES if "binary" in self.features else ())]
        count = self._random.choice([0, 0, 1, 3])
        return [(self._random.choice("ab"), self._random.choice(values)) for _ in range(count)]

    def _deliver(self, producer, records):
        """Send records, each given as the arguments of `produce`, and return the delivered messages."""
        reports = []
        for arguments in records:
            producer.produce(self.name, **arguments, on_delivery=lambda *report: reports.append(report))
        assert producer.flush(_TIMEOUT_S) == 0
        assert not any(error for error, _ in reports), reports
        return [message for _, message in reports]

    def _send(self, producer, skew_ms):
        timestamp = int(time.time() * 1000) + skew_ms
        records = [
            {"key": self._random.choice(self._keys), "value": self._value(), "headers": self._headers()}
            for _ in range(self._random.randint(1, 8))
        ]
        self._deliver(producer, [{**each, "timestamp": timestamp} for each in records])

    def _partition_of(self, producer, key):
        """Send a record with this key, and return its partition."""
        return self._deliver(producer, [{"key": key, "value": self._value()}])[0].partition()

    def _send_after_gap(self, producer, key):
        partition = self._partition_of(producer, key)
        self.cluster.produce(self.name, b"after a gap", key=key, partition=partition, gap=self._random.randint(1, 30))
