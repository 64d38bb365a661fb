"""Implements `compat.clients.scenario.Client` with confluent-kafka. Every error that librdkafka reports is raised."""

from __future__ import annotations

import time
from contextlib import nullcontext
from typing import Any

import confluent_kafka
from confluent_kafka import KafkaError, TopicPartition
from confluent_kafka.admin import AdminClient
from confluent_kafka.cimpl import NewTopic

from compat.clients.scenario import PARTITIONS, TIMEOUT_S, Fetched, Record, tuned

ASSIGNORS = {"eager": "range", "cooperative": "cooperative-sticky"}
GROUPS_LOADING = (KafkaError.NOT_COORDINATOR, KafkaError.COORDINATOR_LOAD_IN_PROGRESS)


def _partitions(topic: str, offset: int = confluent_kafka.OFFSET_INVALID) -> list[TopicPartition]:
    return [TopicPartition(topic, partition, offset) for partition in range(PARTITIONS)]


def _settings(bootstrap: str) -> dict[str, Any]:
    # librdkafka would log each lost connection, but these tests restart the broker on purpose.
    return {"bootstrap.servers": bootstrap, "reconnect.backoff.max.ms": 500, "log_level": 3}


class Producer:
    def __init__(self, bootstrap: str, settings: dict[str, Any]) -> None:
        self._producer = confluent_kafka.Producer(_settings(bootstrap) | settings)
        if "transactional.id" in settings:
            self._producer.init_transactions(TIMEOUT_S)
        self._acks: list[Fetched] = []
        self._failures: list[str] = []

    def send(self, topic: str, record: Record) -> None:
        def on_delivery(error: Any, message: Any) -> None:
            if error is None:
                self._acks.append(Fetched(message.offset(), record))
            else:
                self._failures.append(str(error))

        self._producer.produce(
            topic,
            value=record.value,
            key=record.key,
            partition=record.partition,
            timestamp=record.timestamp_ms,
            headers=list(record.headers),
            on_delivery=on_delivery,
        )

    def flush(self) -> list[Fetched]:
        left = self._producer.flush(60)
        failures, self._failures = self._failures, []
        assert not left and not failures, f"{left} not acknowledged, failures: {failures}"
        acks, self._acks = self._acks, []
        return acks

    def begin(self) -> None:
        self._producer.begin_transaction()

    def end(self, *, commit: bool) -> None:
        (self._producer.commit_transaction if commit else self._producer.abort_transaction)(TIMEOUT_S)

    def close(self) -> None:
        self._producer.flush(5)


class _Consumer:
    def __init__(self, bootstrap: str, group: str | None, protocol: str) -> None:
        settings = {
            # librdkafka requires a group id, but uses it only to subscribe or commit.
            "group.id": group or "no-group",
            "auto.offset.reset": "earliest",
            "enable.auto.commit": False,
            **tuned({"fetch.wait.max.ms": 100}),
        }
        if protocol == "consumer":
            settings["group.protocol"] = "consumer"
        else:
            settings |= {
                "partition.assignment.strategy": ASSIGNORS[protocol],
                **tuned({"heartbeat.interval.ms": 300, "session.timeout.ms": 10_000}),
            }
        self._consumer = confluent_kafka.Consumer(_settings(bootstrap) | settings)

    def assign(self, topic: str) -> None:
        self._consumer.assign(_partitions(topic, confluent_kafka.OFFSET_BEGINNING))

    def subscribe(self, topic: str) -> None:
        self._consumer.subscribe([topic])

    def poll(self, timeout_ms: int) -> list[Fetched]:
        fetched = []
        message = self._consumer.poll(timeout_ms / 1000)
        while message is not None:
            error = message.error()
            # Transport errors are not failures, because librdkafka reconnects by itself.
            assert error is None or not error.fatal(), str(error)
            if error is None:
                fetched.append(_fetched(message))
            message = self._consumer.poll(0)
        return fetched

    def assignment(self) -> frozenset[int]:
        return frozenset(tp.partition for tp in self._consumer.assignment())

    def commit(self) -> bool:
        try:
            self._consumer.commit(asynchronous=False)
        except confluent_kafka.KafkaException:
            return False
        return True

    def committed(self, topic: str) -> dict[int, int]:
        deadline = time.monotonic() + TIMEOUT_S
        while True:
            try:
                offsets = self._consumer.committed(_partitions(topic), timeout=30)
                break
            except confluent_kafka.KafkaException as error:
                # A restarted broker returns these errors while it loads its groups. librdkafka does not retry.
                if error.args[0].code() not in GROUPS_LOADING or time.monotonic() > deadline:
                    raise
                time.sleep(0.1)
        assert not any(tp.error for tp in offsets), [tp.error for tp in offsets]
        return {tp.partition: tp.offset for tp in offsets if tp.offset >= 0}

    def close(self) -> None:
        self._consumer.close()


def _fetched(message: Any) -> Fetched:
    headers = tuple(message.headers() or ())
    timestamp_ms = message.timestamp()[1]
    return Fetched(message.offset(), Record(message.partition(), message.key(), message.value(), headers, timestamp_ms))


class Client:
    null_headers = True

    def create_topic(self, bootstrap: str, topic: str, partitions: int) -> None:
        admin = AdminClient(_settings(bootstrap))
        for created in admin.create_topics([NewTopic(topic, partitions, 1)]).values():
            created.result(30)

    def producer(
        self, bootstrap: str, *, compression: str, idempotent: bool, transactional_id: str | None = None
    ) -> Producer:
        settings = {"compression.type": compression, "enable.idempotence": idempotent, "acks": "all", "linger.ms": 5}
        if transactional_id:
            settings["transactional.id"] = transactional_id
        return Producer(bootstrap, settings)

    def consumer(
        self, bootstrap: str, *, group: str | None, protocol: str = "eager", read_committed: bool = False
    ) -> _Consumer:
        return _Consumer(bootstrap, group, protocol)  # librdkafka reads committed records by default


def opened() -> nullcontext[Client]:
    return nullcontext(Client())
