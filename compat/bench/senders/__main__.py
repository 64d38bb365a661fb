"""`python -m compat.bench.senders LIBRARY ...` runs the sender for a Python client library. Setting values are JSON."""

from __future__ import annotations

import asyncio
import json
import sys
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from typing import Any, NamedTuple

from compat.bench.senders import TRANSACTIONAL_PRODUCERS

Step = Callable[[], object]
_TIMEOUT_S = 30


class Task(NamedTuple):
    bootstrap: str
    topic: str
    partitions: range
    value: bytes
    settings: dict[str, Any]


@contextmanager
def librdkafka(task: Task) -> Iterator[Step]:
    from confluent_kafka import KafkaException, Producer

    producer = Producer({"bootstrap.servers": task.bootstrap, "log_level": 4, **task.settings})
    producer.list_topics(task.topic, timeout=_TIMEOUT_S)

    def check(error: object, _: object) -> None:
        if error:
            raise KafkaException(error)

    def step() -> None:
        for partition in task.partitions:
            producer.produce(task.topic, task.value, partition=partition, on_delivery=check)
        if producer.flush(_TIMEOUT_S):
            raise TimeoutError("a record was not acknowledged")

    yield step


@contextmanager
def round_trip(task: Task) -> Iterator[Step]:
    """librdkafka: a member of a group reads each record, and commits its offset."""
    from confluent_kafka import Consumer

    settings = {"group.id": task.topic, "auto.offset.reset": "earliest", "enable.auto.commit": False}
    consumer = Consumer({"bootstrap.servers": task.bootstrap, "log_level": 4, **settings})
    consumer.subscribe([task.topic])
    with librdkafka(task) as produce:

        def step() -> None:
            produce()
            message = consumer.poll(_TIMEOUT_S)
            if message is None or message.value() != task.value:
                raise RuntimeError(f"the record did not arrive: {message and message.error()}")
            consumer.commit(message=message, asynchronous=False)

        yield step
    consumer.close()


@contextmanager
def transactions(task: Task) -> Iterator[Step]:
    """librdkafka: several producers at once each write their records in a transaction."""
    from confluent_kafka import Producer

    def start(number: int) -> Producer:
        settings = {"transactional.id": f"{task.topic}-{number}", "log_level": 3, **task.settings}
        producer = Producer({"bootstrap.servers": task.bootstrap, **settings})
        producer.init_transactions(_TIMEOUT_S)
        producer.list_topics(task.topic, timeout=_TIMEOUT_S)
        return producer

    def transact(producer: Producer) -> None:
        producer.begin_transaction()
        for partition in task.partitions:
            producer.produce(task.topic, task.value, partition=partition)
        producer.commit_transaction(_TIMEOUT_S)

    with ThreadPoolExecutor(TRANSACTIONAL_PRODUCERS) as threads:
        producers = list(threads.map(start, range(TRANSACTIONAL_PRODUCERS)))
        yield lambda: list(threads.map(transact, producers))


@contextmanager
def kafka_python(task: Task) -> Iterator[Step]:
    from kafka import KafkaProducer

    settings = {name: tuple(value) if isinstance(value, list) else value for name, value in task.settings.items()}
    producer = KafkaProducer(bootstrap_servers=task.bootstrap, **settings)

    def step() -> None:
        for sent in [producer.send(task.topic, task.value, partition=partition) for partition in task.partitions]:
            sent.get(_TIMEOUT_S)

    yield step
    producer.close()


@contextmanager
def aiokafka(task: Task) -> Iterator[Step]:
    from aiokafka import AIOKafkaProducer

    async def start() -> Any:
        producer = AIOKafkaProducer(bootstrap_servers=task.bootstrap, **task.settings)
        await producer.start()
        return producer

    async def step() -> None:
        for sent in [await producer.send(task.topic, task.value, partition=number) for number in task.partitions]:
            await sent

    loop = asyncio.new_event_loop()
    producer = loop.run_until_complete(start())
    yield lambda: loop.run_until_complete(step())
    loop.run_until_complete(producer.stop())


LIBRARIES = {
    "librdkafka": librdkafka,
    "round-trip": round_trip,
    "transactions": transactions,
    "kafka-python": kafka_python,
    "aiokafka": aiokafka,
}


def main(library: str, bootstrap: str, topic: str, partitions: str, value: str, *pairs: str) -> None:
    settings = {name: json.loads(text) for name, _, text in (pair.partition("=") for pair in pairs)}
    with LIBRARIES[library](Task(bootstrap, topic, range(int(partitions)), value.encode(), settings)) as step:
        for line in sys.stdin:
            end, count = time.monotonic() + float(line), 0
            while not count or time.monotonic() < end:
                step()
                count += 1
            print(count, flush=True)


if __name__ == "__main__":
    main(*sys.argv[1:])
