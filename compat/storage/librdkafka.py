"""The real producer and the real consumer with which these suites write and read records."""

from __future__ import annotations

import hashlib
import time
from collections.abc import Iterable, Iterator
from typing import Any

import confluent_kafka
from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaError, Message, TopicPartition

Partition = tuple[str, int]
LEVELS = ("read_uncommitted", "read_committed")
CODECS = ("none", "gzip", "snappy", "lz4", "zstd")
_TIMEOUT_S = 90.0


def client_settings(bootstrap: str, **settings: Any) -> dict[str, Any]:
    """The settings of a client. `linger_ms` stands for linger.ms."""
    return {"bootstrap.servers": bootstrap, "log_level": 0} | {k.replace("_", "."): v for k, v in settings.items()}


class Producer(confluent_kafka.Producer):
    """With a `transactional_id` it is ready to begin a transaction."""

    def __init__(self, bootstrap: str, **settings: Any) -> None:
        errors: list[KafkaError] = []
        self._errors = errors

        def on_delivery(error: KafkaError | None, _: Message) -> None:
            if error is not None:
                errors.append(error)

        super().__init__(client_settings(bootstrap, **settings) | {"on_delivery": on_delivery})
        if "transactional_id" in settings:
            self.init_transactions(_TIMEOUT_S)

    def await_acknowledgements(self) -> None:
        """Raises RuntimeError unless all records so far are acknowledged."""
        if (left := self.flush(_TIMEOUT_S)) or self._errors:
            raise RuntimeError(f"records were not written: {left} are left, errors: {self._errors[:3]}")

    def end_transaction(self, *, commit: bool) -> None:
        (self.commit_transaction if commit else self.abort_transaction)(_TIMEOUT_S)


def consume(bootstrap: str, partitions: Iterable[Partition], level: str) -> dict[Partition, tuple[int, str]]:
    """How many records a consumer of that isolation level gets of each partition, and a digest of them."""
    read = {partition: (0, hashlib.sha256()) for partition in partitions}
    for message in messages(bootstrap, read, level):
        where = _partition(message)
        row = (message.offset(), message.timestamp(), message.key(), message.value(), message.headers())
        count, digest = read[where]
        digest.update(repr(row).encode())
        read[where] = count + 1, digest
    return {partition: (count, digest.hexdigest()[:16]) for partition, (count, digest) in read.items()}


def values(bootstrap: str, topic: str, level: str) -> list[bytes | None]:
    """The values in partition 0 of a topic, in order."""
    return [message.value() for message in messages(bootstrap, [(topic, 0)], level)]


def messages(bootstrap: str, partitions: Iterable[Partition], level: str = "read_committed") -> Iterator[Message]:
    """All records from the first to the end of each partition."""
    settings = {"enable_auto_commit": False, "enable_partition_eof": True, "check_crcs": True, "fetch_wait_max_ms": 20}
    consumer = Consumer(client_settings(bootstrap, group_id="reader", isolation_level=level, **settings))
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
