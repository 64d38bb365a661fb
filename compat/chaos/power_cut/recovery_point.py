"""The workload with background syncs only: records below the recovery point must survive every power cut.

Acknowledged records may be lost here, unless they are below the recovery point that is on disk after the cut. A
consumer must never read a record that was not sent, so each value identifies its record and has a CRC.
"""

from __future__ import annotations

import random
import threading
import time
import zlib
from collections import Counter
from pathlib import Path
from typing import Any

import confluent_kafka
from confluent_kafka import TopicPartition

from compat.chaos.loop import Row
from compat.chaos.power_cut.synced import TOPIC_CONFIG
from compat.harness.connection import create_topic
from compat.harness.data_dir import checkpointed
from klamm.log.disk.checkpoint import RECOVERY_POINT

SETTINGS = {
    "log.flush.scheduler.interval.ms": "100",
    "log.flush.interval.ms": "200",
    "log.flush.offset.checkpoint.interval.ms": "150",
    "log.initial.task.delay.ms": "100",
}
TOPIC = "power-cut"
PARTITIONS = 4
TIMEOUT_S = 60.0
SILENCE_S = 2.0
_MAX_REPORTED = 20
Value = tuple[int, int, int]
"""round, partition, number."""


def make_value(round_number: int, partition: int, number: int) -> bytes:
    head = f"{round_number} {partition} {number} ".encode()
    body = head * (random.Random(number).randrange(1, 40))
    return body + b"%08x" % zlib.crc32(body)


def parse_value(value: bytes | None) -> Value | None:
    """None for what is no value of ours, or not all of it."""
    if value is None or len(value) < 8 or b"%08x" % zlib.crc32(value[:-8]) != value[-8:]:
        return None
    first, second, third = (int(word) for word in value.split(b" ", 3)[:3])
    return first, second, third


class UnsyncedLoad:
    """A producer without retries, which begins again in each round."""

    def __init__(self, bootstrap: str, data_dir: Path) -> None:
        self.violations: list[str] = []
        self._bootstrap, self._data_dir = bootstrap, data_dir
        self._sent: set[Value] = set()
        self._acknowledged: list[dict[int, Value]] = [{} for _ in range(PARTITIONS)]
        self._lock = threading.Lock()
        self._round = 0
        self._totals: Counter[str] = Counter(acknowledged=0, vouched_for=0, lost_unsynced=0)

    def start(self) -> None:
        create_topic(self._bootstrap, TOPIC, PARTITIONS, TOPIC_CONFIG)

    def await_load(self) -> None:
        self._round += 1
        self._before_round = sum(map(len, self._acknowledged))
        self._stopping = threading.Event()
        self._producer = threading.Thread(target=self._produce, args=(self._round, self._stopping), daemon=True)
        self._producer.start()

    def mark(self) -> None:
        self._stopping.set()
        self._producer.join(TIMEOUT_S)
        self._points = checkpointed(self._data_dir, RECOVERY_POINT)

    def check(self) -> Row:
        """`vouched_for`: records of this round below the recovery points. `lost`: acknowledged ones above, now gone."""
        acknowledged = sum(map(len, self._acknowledged)) - self._before_round
        vouched_for = lost = read = 0
        for partition in range(PARTITIONS):
            there, point = self._read(partition), self._points.get((TOPIC, partition), 0)
            for offset, value in self._acknowledged[partition].items():
                if offset < point:
                    vouched_for += value[0] == self._round
                    if there.get(offset) != value:
                        self._violate(
                            f"{partition}@{offset}: {value} was synced (recovery point {point}), "
                            f"there is {there.get(offset)}"
                        )
                elif there.get(offset) != value:
                    lost += 1
            # What is there now is what the next rounds build on.
            self._acknowledged[partition] = there
            read += len(there)
        self._totals.update(acknowledged=acknowledged, vouched_for=vouched_for, lost_unsynced=lost)
        return {"acknowledged": acknowledged, "vouched_for": vouched_for, "lost": lost, "read": read}

    def finish(self) -> Row:
        return dict(self._totals)

    def _violate(self, text: str) -> None:
        if len(self.violations) < _MAX_REPORTED:
            self.violations.append(text)

    def _produce(self, number: int, stopping: threading.Event) -> None:
        settings = {"acks": "all", "enable.idempotence": False, "retries": 0, "linger.ms": 2, "log_level": 0}
        settings |= {"bootstrap.servers": self._bootstrap, "message.timeout.ms": 3000}
        producer = confluent_kafka.Producer(settings)
        count = 0

        def on_delivery(value: Value) -> Any:
            def note(error: Any, message: Any) -> None:
                if error is None:
                    with self._lock:
                        self._acknowledged[message.partition()][message.offset()] = value

            return note

        while not stopping.is_set():
            for _ in range(40):
                value = number, count % PARTITIONS, count
                self._sent.add(value)
                try:
                    producer.produce(TOPIC, make_value(*value), partition=value[1], on_delivery=on_delivery(value))
                except BufferError:
                    break
                count += 1
            producer.poll(0.01)
        producer.purge()
        producer.flush(5)

    def _read(self, partition: int) -> dict[int, Value]:
        """Everything that a reader gets from the start of a partition to its end."""
        consumer = confluent_kafka.Consumer(
            {
                "bootstrap.servers": self._bootstrap,
                "group.id": "reader",
                "enable.auto.commit": False,
                "auto.offset.reset": "error",
                "check.crcs": True,
                "log_level": 0,
            }
        )
        values: dict[int, Value] = {}
        try:
            start, end = self._bounds(consumer, partition)
            consumer.assign([TopicPartition(TOPIC, partition, start)])
            # A roll may have come through the cut and what was written before it not: then nothing is at the log's end,
            # and no reader is told so. What was promised is compared by the caller.
            deadline = time.monotonic() + TIMEOUT_S
            silent_since = time.monotonic()
            while max(values, default=start - 1) < end - 1 and time.monotonic() < min(
                silent_since + SILENCE_S, deadline
            ):
                for message in consumer.consume(5000, timeout=0.1):
                    if message.error() is not None:
                        self._violate(f"{partition}: reading failed: {message.error()}")
                        return values
                    self._take(values, partition, message)
                    silent_since = time.monotonic()
        finally:
            consumer.close()
        return values

    def _bounds(self, consumer: confluent_kafka.Consumer, partition: int) -> tuple[int, int]:
        """Log start and end, when the broker has got so far that it leads the partition."""
        deadline = time.monotonic() + TIMEOUT_S
        while True:
            try:
                start, end = consumer.get_watermark_offsets(TopicPartition(TOPIC, partition), timeout=10)
                return start, end
            except confluent_kafka.KafkaException:
                if time.monotonic() > deadline:
                    raise
                time.sleep(0.1)

    def _take(self, values: dict[int, Value], partition: int, message: Any) -> None:
        offset, value = message.offset(), parse_value(message.value())
        if value is None or value not in self._sent or value[1] != partition:
            self._violate(f"{partition}@{offset}: nobody sent {message.value()!r:.60}")
            return
        if offset in values:
            self._violate(f"{partition}@{offset} was read twice")
        values[offset] = value
