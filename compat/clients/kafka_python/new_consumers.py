"""Checks that new consumers read their first record on a busy machine, and measures how long that takes.

    python -m compat.clients.kafka_python.new_consumers                  # 500 of kafka-python, 50 of each other client
    python -m compat.clients.kafka_python.new_consumers --klamm ../other/.venv/bin/klamm

Each consumer has a new group and a new topic with one record, and polls for 50 ms at a time. Two background processes
keep the CPU busy. The exit status is 1 if any consumer reads nothing in 10 s.
"""

from __future__ import annotations

import argparse
import asyncio
import json
import statistics
import subprocess
import sys
import time
from collections.abc import Callable
from contextlib import ExitStack

import aiokafka
import confluent_kafka
import kafka

from compat.harness.counts import at_least_one

POLL_S, GIVE_UP_S = 0.05, 10.0
_BUSY = "import select\nwhile not select.select([0], [], [], 0)[0]: sum(range(100_000))"
"""A busy loop. It exits when its standard input closes, so it never outlives this process."""


def _seconds_until(began: float, poll: Callable[[], object]) -> float | None:
    while time.monotonic() < began + GIVE_UP_S:
        if poll():
            return time.monotonic() - began
    return None


def with_kafka_python(address: str, name: str) -> float | None:
    began = time.monotonic()
    consumer = kafka.KafkaConsumer(bootstrap_servers=address, group_id=name, auto_offset_reset="earliest")
    try:
        consumer.subscribe([name])
        return _seconds_until(began, lambda: consumer.poll(POLL_S * 1000))
    finally:
        consumer.close()


def with_librdkafka(address: str, name: str) -> float | None:
    began = time.monotonic()
    consumer = confluent_kafka.Consumer(
        {"bootstrap.servers": address, "group.id": name, "auto.offset.reset": "earliest"}
    )
    try:
        consumer.subscribe([name])
        return _seconds_until(began, lambda: (message := consumer.poll(POLL_S)) is not None and not message.error())
    finally:
        consumer.close()


def with_aiokafka(address: str, name: str) -> float | None:
    async def created() -> aiokafka.AIOKafkaConsumer:
        return aiokafka.AIOKafkaConsumer(name, bootstrap_servers=address, group_id=name, auto_offset_reset="earliest")

    began = time.monotonic()
    with asyncio.Runner() as runner:
        consumer = runner.run(created())
        try:
            runner.run(consumer.start())
            return _seconds_until(began, lambda: runner.run(consumer.getmany(timeout_ms=POLL_S * 1000)))
        finally:
            runner.run(consumer.stop())


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--consumers", type=at_least_one, default=500, help="of kafka-python (default: %(default)s)")
    parser.add_argument("--others", type=at_least_one, default=50, help="of each other client (default: %(default)s)")
    parser.add_argument("--klamm", metavar="COMMAND", help="the klamm command of another installation")
    options = parser.parse_args()
    klamm = [options.klamm] if options.klamm else [sys.executable, "-m", "klamm"]
    start = ["start", "--memory", "--port", "0", "--ready-file", "-", "--stop-on-stdin-close", "--log-level", "warning"]
    clients = {
        "kafka-python": (with_kafka_python, options.consumers),
        "librdkafka": (with_librdkafka, options.others),
        "aiokafka": (with_aiokafka, options.others),
    }
    stuck = 0
    with ExitStack() as processes:
        server = processes.enter_context(
            subprocess.Popen([*klamm, *start], stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        )
        assert server.stdout is not None
        address = json.loads(server.stdout.readline())["bootstrap_servers"]
        for _ in range(2):
            processes.enter_context(subprocess.Popen([sys.executable, "-c", _BUSY], stdin=subprocess.PIPE))
        producer = confluent_kafka.Producer({"bootstrap.servers": address, "log_level": 0})
        for client, (first_record_s, count) in clients.items():
            names = [f"{client}-{number}" for number in range(count)]
            for name in names:
                producer.produce(name, b"first")
            assert producer.flush(60) == 0
            times_ms = [took_s * 1000 for name in names if (took_s := first_record_s(address, name)) is not None]
            stuck += count - len(times_ms)
            after = (
                f", after {statistics.median(times_ms):.0f} ms (median; at most {max(times_ms):.0f})"
                if times_ms
                else ""
            )
            print(f"{client}: {len(times_ms)} of {count} read their first record{after}", flush=True)
    return int(stuck > 0)


if __name__ == "__main__":
    sys.exit(main())
