"""Every record of a broker by a real consumer (librdkafka), at both isolation levels."""

from __future__ import annotations

import hashlib
import time
from collections.abc import Iterable, Iterator

from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaError, Message, TopicPartition

Partition = tuple[str, int]
LEVELS = ("read_uncommitted", "read_committed")
_TIMEOUT_S = 60.0


def consume(bootstrap: str, partitions: Iterable[Partition], level: str) -> dict[Partition, tuple[int, str]]:
    """How many records a consumer of that isolation level gets of each partition, and a digest of them."""
    found = {partition: (0, hashlib.sha256()) for partition in partitions}
    for message in _messages(bootstrap, found, level):
        where = _partition(message)
        row = (message.offset(), message.timestamp(), message.key(), message.value(), message.headers())
        count, digest = found[where]
        digest.update(repr(row).encode())
        found[where] = count + 1, digest
    return {partition: (count, digest.hexdigest()[:16]) for partition, (count, digest) in found.items()}


def values(bootstrap: str, topic: str, level: str) -> list[bytes | None]:
    """The values in partition 0 of a topic, in order."""
    return [message.value() for message in _messages(bootstrap, [(topic, 0)], level)]


def _messages(bootstrap: str, partitions: Iterable[Partition], level: str) -> Iterator[Message]:
    """All records from the first to the end of each partition."""
    consumer = Consumer(
        {
            "bootstrap.servers": bootstrap,
            "group.id": "reader",
            "isolation.level": level,
            "enable.auto.commit": False,
            "enable.partition.eof": True,
            "check.crcs": True,
            "fetch.wait.max.ms": 20,
            "log_level": 0,
        }
    )
    left = set(partitions)
    consumer.assign([TopicPartition(topic, index, OFFSET_BEGINNING) for topic, index in sorted(left)])
    deadline = time.monotonic() + _TIMEOUT_S
    try:
        while left:
            assert time.monotonic() < deadline, f"{level}: no end of {sorted(left)}"
            for message in consumer.consume(500, 0.2):
                error = message.error()
                if error is None:
                    yield message
                else:
                    assert error.code() == KafkaError._PARTITION_EOF, f"{_partition(message)}: {error}"
                    left.discard(_partition(message))
    finally:
        consumer.close()


def _partition(message: Message) -> Partition:
    topic, index = message.topic(), message.partition()
    assert topic is not None and index is not None
    return topic, index
