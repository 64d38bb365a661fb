"""Creates and checks the data that must survive a hand-over: records, offsets, ACLs, users, quotas and configs."""

from __future__ import annotations

import random
import time
import zlib
from collections.abc import Iterator
from typing import Any

from confluent_kafka import KafkaError, Message, Producer

from compat.clusters.hand_over.nodes import PATIENCE_S
from compat.clusters.hand_over.reading import read_all
from compat.harness.connection import alter, create_topic, run_operation
from compat.harness.waiting import wait_until
from klamm.client import acls, configs, groups, quotas, topics, users
from klamm.client.offsets import log_ranges
from klamm.client.operation import Operation
from klamm.server.config.authorizer_settings import STANDARD_AUTHORIZER

SETTINGS = {
    "log.retention.ms": "-1",
    "log.retention.check.interval.ms": "2000",
    "log.cleaner.backoff.ms": "2000",
    "authorizer.class.name": STANDARD_AUTHORIZER,
    "allow.everyone.if.no.acl.found": "true",
}
"""Static settings of the first nodes. The command has to carry them over."""
CLOSED, COMPACTED, OLD = "closed", "compacted", "month-old"
_IDLE_GROUP = "idle"
_RECORD_BYTES = 10_000
_TOPIC_PARTITIONS = 50
_OLD_RECORDS = 100
_DAY_MS = 86_400_000

Digest = tuple[int, int]
"""The number of records in a partition, and a checksum of their offsets, timestamps and values."""


class ExistingData:
    """Creates all of it."""

    def __init__(self, bootstrap: str, megabytes: int, partitions: int, violations: list[str]) -> None:
        self._bootstrap, self._violations = bootstrap, violations
        self._topics = {
            f"bulk-{first // _TOPIC_PARTITIONS}": min(_TOPIC_PARTITIONS, partitions - first)
            for first in range(0, partitions, _TOPIC_PARTITIONS)
        }
        places = [(topic, index) for topic, count in self._topics.items() for index in range(count)]
        self._topics |= {OLD: 1, CLOSED: 1}
        for topic, count in self._topics.items():
            create_topic(bootstrap, topic, count)
        often = {"segment.ms": "3000", "min.cleanable.dirty.ratio": "0.01"}
        create_topic(bootstrap, COMPACTED, 2, {"cleanup.policy": "compact", **often})
        self._digests: dict[tuple[str, int], Digest] = {}
        self._produce(_bulk(places, megabytes * 1_000_000 // _RECORD_BYTES))
        self._produce(_month_old(OLD))
        alter(bootstrap, "", {"message.max.bytes": "2000000"}, configs.BROKER)
        run_operation(bootstrap, _administer())
        self._state = wait_until(self._settled_state, "the administrative state")
        self._expiring = 0

    def _produce(self, records: Iterator[tuple[str, int, int, bytes]]) -> None:
        def delivered(error: KafkaError | None, message: Message) -> None:
            if error is None:
                _add(self._digests, message)
            else:
                self._violations.append(f"a record for {message.topic()} was given up: {error}")

        settings = {"enable.idempotence": True, "linger.ms": 100, "queue.buffering.max.kbytes": 100_000}
        producer = Producer(settings | {"bootstrap.servers": self._bootstrap, "log_level": 0})
        for topic, index, timestamp_ms, value in records:
            while True:
                try:
                    producer.produce(topic, value, partition=index, timestamp=timestamp_ms, on_delivery=delivered)
                    break
                except BufferError:
                    producer.poll(0.05)
        if left := producer.flush(PATIENCE_S):
            raise TimeoutError(f"{left} records were not acknowledged")

    def _settled_state(self) -> dict[str, Any] | None:
        state = run_operation(self._bootstrap, _state())
        return state if all(state.values()) else None

    def check(self, when: str) -> None:
        self._await_retention()
        digests: dict[tuple[str, int], Digest] = {}
        for message in read_all(self._bootstrap, self._topics):
            _add(digests, message)
        for place in sorted(digests.keys() | {place for place in self._digests if place[0] in self._topics}):
            if (actual := digests.get(place)) != (due := self._digests.get(place)):
                self._violations.append(f"{when}: {place} has (records, checksum) {actual}, not {due}")
        for name, actual in run_operation(self._bootstrap, _state()).items():
            if actual != self._state[name]:
                self._violations.append(f"{when}: {name} are {actual}, not {self._state[name]}")

    def _await_retention(self) -> None:
        """Old records prove nothing until the leader of theirs has deleted others."""
        self._expiring += 1
        name = f"expiring-{self._expiring}"
        (old,) = run_operation(self._bootstrap, topics.list_topics([OLD]))
        (partition,) = old.partitions
        replicas = sorted(partition.replicas, key=lambda node_id: node_id != partition.leader_id)
        create_topic(self._bootstrap, name, config={"retention.ms": str(_DAY_MS)}, assignments=[replicas])
        self._produce(_month_old(name))
        wait_until(
            lambda: run_operation(self._bootstrap, log_ranges([(name, 0)]))[name, 0][0] == _OLD_RECORDS,
            "retention",
            timeout_s=PATIENCE_S,
            pause_s=0.5,
        )


def _bulk(places: list[tuple[str, int]], count: int) -> Iterator[tuple[str, int, int, bytes]]:
    noise, now_ms = random.Random(0).randbytes(_RECORD_BYTES * 100), int(time.time() * 1000)
    for number in range(count):
        start = number * 7919 % (len(noise) - _RECORD_BYTES)
        yield *places[number % len(places)], now_ms, noise[start : start + _RECORD_BYTES]


def _month_old(topic: str) -> Iterator[tuple[str, int, int, bytes]]:
    timestamp_ms = int(time.time() * 1000) - 30 * _DAY_MS
    return ((topic, 0, timestamp_ms, b"%d" % number) for number in range(_OLD_RECORDS))


def _add(digests: dict[tuple[str, int], Digest], message: Message) -> None:
    place = (message.topic() or "", message.partition() or 0)
    count, checksum = digests.get(place, (0, 0))
    checksum = zlib.crc32(f"{message.offset()} {message.timestamp()[1]}".encode(), checksum)
    digests[place] = (count + 1, zlib.crc32(message.value() or b"", checksum))


def _administer() -> Operation[None]:
    rule = acls.Acl("TOPIC", CLOSED, "LITERAL", "User:*", "*", "ALL", "ALLOW")
    yield from acls.create_acls([rule, rule._replace(operation="WRITE", permission="DENY")])
    yield from users.set_password("alice", "SCRAM-SHA-256", b"secret", b"salt" * 4, 4096)
    yield from quotas.alter_quotas({"user": "alice"}, {"producer_byte_rate": 1e6})
    yield from groups.commit_offsets(_IDLE_GROUP, {(OLD, 0): 42})


def _state() -> Operation[dict[str, Any]]:
    described = yield from configs.describe_configs(configs.TOPIC, [OLD, COMPACTED])
    names = ("retention.ms", "max.message.bytes", "cleanup.policy", "segment.ms")
    return {
        "ACLs": sorted((yield from acls.list_acls([acls.Acl()]))),
        "users": (yield from users.list_users()),
        "quotas": (yield from quotas.list_quotas({}, ["user"])),
        "offsets": (yield from groups.committed_offsets(_IDLE_GROUP)),
        "settings": {
            (topic, row.name): row.value for topic in described for row in described[topic] if row.name in names
        },
    }
