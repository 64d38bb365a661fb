"""Implements `scenario.Client` with kafka-python. It adds no retries, so that the library's own behaviour is tested."""

from __future__ import annotations

from contextlib import nullcontext
from typing import Any

from kafka import KafkaAdminClient, KafkaConsumer, KafkaProducer, TopicPartition
from kafka.admin import NewTopic
from kafka.coordinator.assignors.cooperative_sticky import CooperativeStickyAssignor
from kafka.coordinator.assignors.range import RangePartitionAssignor
from kafka.errors import KafkaError

from compat.clients.scenario import PARTITIONS, Fetched, Record, tuned

ASSIGNORS = {"eager": [RangePartitionAssignor], "cooperative": [CooperativeStickyAssignor]}


def _partitions(topic: str) -> list[TopicPartition]:
    return [TopicPartition(topic, partition) for partition in range(PARTITIONS)]


class _Producer:
    def __init__(self, bootstrap: str, compression: str, idempotent: bool, transactional_id: str | None) -> None:
        self._producer = KafkaProducer(
            bootstrap_servers=bootstrap,
            compression_type=None if compression == "none" else compression,
            enable_idempotence=idempotent,
            transactional_id=transactional_id,
            acks="all",
            linger_ms=5,
            reconnect_backoff_max_ms=500,
        )
        if transactional_id:
            self._producer.init_transactions()
        self._sent: list[tuple[Record, Any]] = []

    def send(self, topic: str, record: Record) -> None:
        future = self._producer.send(
            topic,
            value=record.value,
            key=record.key,
            headers=list(record.headers),
            partition=record.partition,
            timestamp_ms=record.timestamp_ms,
        )
        self._sent.append((record, future))

    def flush(self) -> list[Fetched]:
        sent, self._sent = self._sent, []
        return [Fetched(future.get(timeout=60).offset, record) for record, future in sent]

    def begin(self) -> None:
        self._producer.begin_transaction()

    def end(self, *, commit: bool) -> None:
        (self._producer.commit_transaction if commit else self._producer.abort_transaction)()

    def close(self) -> None:
        self._producer.close()


class _Consumer:
    def __init__(self, bootstrap: str, group: str | None, protocol: str, read_committed: bool) -> None:
        self._consumer = KafkaConsumer(
            bootstrap_servers=bootstrap,
            group_id=group,
            auto_offset_reset="earliest",
            enable_auto_commit=False,
            isolation_level="read_committed" if read_committed else "read_uncommitted",
            partition_assignment_strategy=ASSIGNORS[protocol],
            reconnect_backoff_max_ms=500,
            **tuned({"heartbeat_interval_ms": 300, "session_timeout_ms": 10_000, "fetch_max_wait_ms": 100}),
        )

    def assign(self, topic: str) -> None:
        partitions = _partitions(topic)
        self._consumer.assign(partitions)
        self._consumer.seek_to_beginning(*partitions)

    def subscribe(self, topic: str) -> None:
        self._consumer.partitions_for_topic(topic)  # avoids a hang in the first rebalance; see README.md
        self._consumer.subscribe([topic])

    def poll(self, timeout_ms: int) -> list[Fetched]:
        return [
            Fetched(item.offset, Record(item.partition, item.key, item.value, tuple(item.headers), item.timestamp))
            for items in self._consumer.poll(timeout_ms=timeout_ms).values()
            for item in items
        ]

    def assignment(self) -> frozenset[int]:
        return frozenset(tp.partition for tp in self._consumer.assignment())

    def commit(self) -> bool:
        try:
            self._consumer.commit()
        except KafkaError:
            return False
        return True

    def committed(self, topic: str) -> dict[int, int]:
        offsets = {tp.partition: self._consumer.committed(tp) for tp in _partitions(topic)}
        return {partition: offset for partition, offset in offsets.items() if offset is not None}

    def close(self) -> None:
        self._consumer.close()


class Client:
    null_headers = False

    def create_topic(self, bootstrap: str, topic: str, partitions: int) -> None:
        with KafkaAdminClient(bootstrap_servers=bootstrap) as admin:
            admin.create_topics([NewTopic(topic, partitions, 1)], wait_for_metadata=True)

    def producer(
        self, bootstrap: str, *, compression: str, idempotent: bool, transactional_id: str | None = None
    ) -> _Producer:
        return _Producer(bootstrap, compression, idempotent, transactional_id)

    def consumer(
        self, bootstrap: str, *, group: str | None, protocol: str = "eager", read_committed: bool = False
    ) -> _Consumer:
        return _Consumer(bootstrap, group, protocol, read_committed)


def opened() -> nullcontext[Client]:
    return nullcontext(Client())
