"""A producer that never pauses: `python busy_producer.py LIBRARY BOOTSTRAP TOPIC idempotent|transactional`.

Each value is "NUMBER:MICROSECONDS", with the time of its send. The program prints "acked VALUE" for each record that is
acknowledged or committed, "failed REASON" for each error, and "restarted" when it replaces a transactional producer.
An idempotent producer is never replaced. src/BusyProducer.java does the same with the Java client.
"""

from __future__ import annotations

import asyncio
import contextlib
import itertools
import logging
import os
import sys
import threading
import time
from collections.abc import Callable
from functools import partial
from typing import Any

WINDOW = 12
"""The records in flight, or in one transaction."""
PARTITIONS = 2

_numbers = itertools.count()


def _next_record() -> tuple[bytes, int]:
    """Return a value and its partition."""
    number = next(_numbers)
    return f"{number}:{time.time_ns() // 1000}".encode(), number % PARTITIONS


def _say(*lines: str) -> None:
    os.write(1, "".join(f"{line}\n" for line in lines).encode())


def _report(value: bytes, error: object) -> None:
    _say(f"acked {value.decode()}" if error is None else f"failed {error!r:.200}")


def librdkafka(bootstrap: str, topic: str, is_transactional: bool) -> None:
    from confluent_kafka import Producer

    settings = {"bootstrap.servers": bootstrap, "log_level": 0, "linger.ms": 0, "batch.num.messages": 2}
    # With several requests in flight, a retriable error makes librdkafka's commit time out, also with Kafka.
    transactional = {"transactional.id": topic, "max.in.flight": 1}
    producer = Producer(settings | (transactional if is_transactional else {"enable.idempotence": True}))
    if is_transactional:
        producer.init_transactions(60)
    while is_transactional:
        producer.begin_transaction()
        records = [_next_record() for _ in range(WINDOW)]
        for value, partition in records:
            producer.produce(topic, value, partition=partition)
        producer.commit_transaction(60)
        _say(*(f"acked {value.decode()}" for value, _ in records))
    while True:
        while len(producer) >= WINDOW:
            producer.poll(0.01)
        value, partition = _next_record()
        producer.produce(topic, value, partition=partition, on_delivery=partial(_delivered, value))


def _delivered(value: bytes, error: object, _: object) -> None:
    _report(value, error)


def kafka_python(bootstrap: str, topic: str, is_transactional: bool) -> None:
    from kafka import KafkaProducer

    producer = KafkaProducer(
        bootstrap_servers=bootstrap,
        enable_idempotence=True,
        batch_size=100,
        transactional_id=topic if is_transactional else None,
    )
    try:
        if is_transactional:
            producer.init_transactions()
        while is_transactional:
            producer.begin_transaction()
            records = [_next_record() for _ in range(WINDOW)]
            for value, partition in records:
                producer.send(topic, value, partition=partition)
            producer.commit_transaction()
            _say(*(f"acked {value.decode()}" for value, _ in records))
        window = threading.Semaphore(WINDOW)
        while window.acquire():
            value, partition = _next_record()
            sent = producer.send(topic, value, partition=partition)
            sent.add_callback(partial(_delivered, value, None)).add_errback(partial(_report, value))
            sent.add_both(lambda _: window.release())
    finally:
        producer.close(0)


def aiokafka(bootstrap: str, topic: str, is_transactional: bool) -> None:
    from aiokafka import AIOKafkaProducer

    async def send(producer: Any) -> bytes:
        value, partition = _next_record()
        await producer.send_and_wait(topic, value, partition=partition)
        return value

    async def run() -> None:
        name = topic if is_transactional else None
        async with AIOKafkaProducer(bootstrap_servers=bootstrap, enable_idempotence=True, transactional_id=name) as own:
            while True:
                async with own.transaction() if is_transactional else contextlib.nullcontext():
                    values = await asyncio.gather(*(send(own) for _ in range(WINDOW)))
                _say(*(f"acked {value.decode()}" for value in values))

    asyncio.run(run())


LIBRARIES: dict[str, Callable[[str, str, bool], None]] = {
    each.__name__: each for each in (librdkafka, kafka_python, aiokafka)
}


def _exit_with_stdin() -> None:
    sys.stdin.read()
    os._exit(0)


def main() -> None:
    library, bootstrap, topic, kind = sys.argv[1:]
    logging.disable()
    threading.Thread(target=_exit_with_stdin, daemon=True).start()
    while True:
        try:
            LIBRARIES[library](bootstrap, topic, kind == "transactional")
        except Exception as error:
            _report(b"", error)
            if kind != "transactional":
                return
            _say("restarted")


if __name__ == "__main__":
    main()
