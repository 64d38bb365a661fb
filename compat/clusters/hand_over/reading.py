"""Reads whole topics with a new consumer of librdkafka."""

from __future__ import annotations

import time
from collections.abc import Iterator, Mapping

from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaError, Message, TopicPartition

from compat.chaos.read_back import TIMEOUT_S


def read_all(bootstrap: str, partitions: Mapping[str, int]) -> Iterator[Message]:
    """The committed records of topics with these numbers of partitions. Raises TimeoutError after a long silence."""
    settings = {"group.id": "reader", "enable.auto.commit": False, "enable.partition.eof": True, "log_level": 0}
    consumer = Consumer(settings | {"bootstrap.servers": bootstrap, "check.crcs": True, "fetch.queue.backoff.ms": 10})
    left = {(topic, index) for topic, count in partitions.items() for index in range(count)}
    consumer.assign([TopicPartition(topic, index, OFFSET_BEGINNING) for topic, index in left])
    deadline = time.monotonic() + TIMEOUT_S
    try:
        while left:
            if time.monotonic() > deadline:
                raise TimeoutError(f"{len(left)} partitions cannot be read, among them {min(left)}")
            for message in consumer.consume(1000, 0.1):
                place, error = (message.topic() or "", message.partition() or 0), message.error()
                if place in left and error is None:
                    deadline = time.monotonic() + TIMEOUT_S
                    yield message
                elif error is not None and error.code() == KafkaError._PARTITION_EOF:
                    left.discard(place)
    finally:
        consumer.close()


def read_texts(bootstrap: str, topic: str, partitions: int) -> list[tuple[str, str | None]]:
    """Keys and values."""
    rows = [(message.key() or b"", message.value()) for message in read_all(bootstrap, {topic: partitions})]
    return [(key.decode(), None if value is None else value.decode()) for key, value in rows]
