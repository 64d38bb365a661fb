"""Test harness: a transaction coordinator on an in-memory partition, and fake leaders that receive its markers."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any

from klamm.coordinators.runtime.coordinator_record import CoordinatorRecord, decode_record
from klamm.coordinators.transactions.transaction import TRANSACTION_RECORD_TYPES, InitializedProducer, ProducerEpoch
from klamm.coordinators.transactions.transaction_coordinator import (
    CoordinatorDependencies,
    TransactionCoordinator,
)
from klamm.coordinators.transactions.transaction_settings import TransactionSettings
from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from klamm.kproto.formats.metadata_records import FeatureLevelRecord, PartitionRecord, RemoveTopicRecord, TopicRecord
from klamm.kproto.messages.write_txn_markers import WriteTxnMarkersRequest, WriteTxnMarkersResponse
from klamm.kproto.records import batches, iter_records
from klamm.metadata.image.image import EMPTY, MetadataDelta, MetadataImage
from klamm.runtime.reply import Reply
from klamm.runtime.runtime import Runtime
from tests.clock import FakeClock
from tests.coordinators.group_harness import FakePartition, result

Marker = WriteTxnMarkersRequest.WritableTxnMarker
Result = WriteTxnMarkersResponse.WritableTxnMarkerResult
TOPIC_IDS = {"t": b"\x01" * 16, "u": b"\x02" * 16}


class Leader:
    """A broker that writes markers. With `is_slow` it responds when `respond` is called."""

    def __init__(self) -> None:
        self.markers: list[Marker] = []
        self.requests = 0
        self.codes: dict[tuple[str, int], int] = {}
        """Errors of partitions."""
        self.failure: KafkaError | None = None
        """The error of the connection."""
        self.is_slow = False
        self._waiting: list[tuple[Reply[Any], Any]] = []

    def send(self, request: Any) -> Reply[Any]:
        self.requests += 1
        reply: Reply[Any] = Reply()
        outcome: Any = self.failure
        if outcome is None:
            self.markers += request.markers
            outcome = WriteTxnMarkersResponse(markers=[self._result(marker) for marker in request.markers])
        if self.is_slow:
            self._waiting.append((reply, outcome))
        else:
            reply.resolve(outcome)
        return reply

    def respond(self) -> None:
        waiting, self._waiting = self._waiting, []
        for reply, outcome in waiting:
            reply.resolve(outcome)

    def close(self) -> None:
        pass

    def _result(self, marker: Marker) -> Result:
        topic = Result.WritableTxnMarkerTopicResult
        row = topic.WritableTxnMarkerPartitionResult
        return Result(
            producer_id=marker.producer_id,
            topics=[
                topic(
                    name=t.name,
                    partitions=[
                        row(partition_index=i, error_code=self.codes.get((t.name, i), errors.NONE))
                        for i in t.partition_indexes
                    ],
                )
                for t in marker.topics
            ],
        )


class TransactionPartition(FakePartition):
    """A partition of `__transaction_state`."""

    def records(self) -> list[CoordinatorRecord]:
        decoded = [
            decode_record(TRANSACTION_RECORD_TYPES, record.key, record.value)
            for batch in batches(bytes(self.data))
            for record in iter_records(batch)
        ]
        return [record for record in decoded if record is not None]


class TransactionHarness:
    """Topics t and u have two partitions each: broker 1 leads the first, broker 2 the second."""

    def __init__(self, version: int = 2, settings: TransactionSettings | None = None) -> None:
        self.clock = FakeClock()
        self.leaders = {1: Leader(), 2: Leader()}
        self.partition = TransactionPartition()
        self._settings = settings or TransactionSettings()
        self._next_id = 1000
        self.no_ids = False
        delta = MetadataDelta(EMPTY)
        delta.apply(FeatureLevelRecord(name="transaction.version", feature_level=version))
        for name, topic_id in TOPIC_IDS.items():
            delta.apply(TopicRecord(name=name, topic_id=topic_id))
            for index in (0, 1):
                delta.apply(_partition(topic_id, index, index + 1))
        self.image: MetadataImage = delta.build(0, 0)
        self.coordinator = self.start()

    def start(self) -> TransactionCoordinator:
        """Another coordinator takes over the partition."""
        ports = CoordinatorDependencies(lambda: 1, lambda: self.image, self.new_id, self.leaders.__getitem__)
        self.coordinator = TransactionCoordinator(self._settings, Runtime(self.clock), ports)
        self.coordinator.on_leadership(0, self.partition)
        return self.coordinator

    def new_id(self) -> int:
        if self.no_ids:
            raise KafkaError(errors.COORDINATOR_LOAD_IN_PROGRESS)
        self._next_id += 1
        return self._next_id - 1

    def change(self, *records: Any) -> None:
        """Change the metadata."""
        delta = MetadataDelta(self.image)
        for record in records:
            delta.apply(record)
        self.image = delta.build(1, 0)

    def lead(self, topic: str, index: int, leader: int) -> None:
        self.change(_partition(TOPIC_IDS[topic], index, leader))

    def delete(self, topic: str) -> None:
        self.change(RemoveTopicRecord(topic_id=TOPIC_IDS[topic]))

    # Requests

    def ask_init(self, known: ProducerEpoch | None = None, name: str = "x", **options: Any) -> Any:
        return self.coordinator.init_producer(name, options.pop("timeout_ms", 60000), known, **options)

    def init(self, known: ProducerEpoch | None = None, name: str = "x", **options: Any) -> ProducerEpoch:
        """InitProducerId, which must succeed."""
        initialized: InitializedProducer = result(self.ask_init(known, name, **options))
        assert initialized.error_code == errors.NONE
        return initialized.producer

    def init_code(self, known: ProducerEpoch | None = None, name: str = "x", **options: Any) -> int:
        return int(result(self.ask_init(known, name, **options)).error_code)

    def add(
        self, producer: ProducerEpoch, *partitions: tuple[str, int], name: str = "x", client_version: int = 2
    ) -> int:
        """AddPartitionsToTxn; the error code that all partitions have."""
        named = frozenset(partitions or [("t", 0)])
        codes = result(self.coordinator.add_partitions(name, producer, named, client_version))
        assert codes.keys() == named
        (code,) = set(codes.values())
        return int(code)

    def ask_end(self, producer: ProducerEpoch, commit: bool = True, name: str = "x", client_version: int = 2) -> Any:
        return self.coordinator.end(name, producer, commit, client_version)

    def end(self, producer: ProducerEpoch, commit: bool = True, **options: Any) -> ProducerEpoch:
        """EndTxn, which must succeed."""
        ended: InitializedProducer = result(self.ask_end(producer, commit, **options))
        assert ended.error_code == errors.NONE
        return ended.producer

    def end_code(self, producer: ProducerEpoch, commit: bool = True, **options: Any) -> int:
        return int(result(self.ask_end(producer, commit, **options)).error_code)

    def state(self, name: str = "x") -> str:
        return self.coordinator.describe(name).transaction_state

    # What brokers have received

    def markers(self) -> list[tuple[str, int, bool]]:
        """Topic, partition and outcome of all markers."""
        return sorted(
            (topic.name, index, marker.transaction_result)
            for marker in self.all_markers()
            for topic in marker.topics
            for index in topic.partition_indexes
        )

    def all_markers(self) -> Iterable[Marker]:
        return [marker for leader in self.leaders.values() for marker in leader.markers]


def _partition(topic_id: bytes, index: int, leader: int) -> PartitionRecord:
    return PartitionRecord(
        partition_id=index,
        topic_id=topic_id,
        replicas=[1, 2],
        isr=[1, 2],
        removing_replicas=[],
        adding_replicas=[],
        leader=leader,
        leader_epoch=0,
        partition_epoch=0,
    )
