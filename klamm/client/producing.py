"""A producer for one topic: it partitions records, builds batches, and splits batches that are too large."""

from __future__ import annotations

from collections import deque
from collections.abc import Sequence
from functools import partial
from itertools import count
from typing import Any, Final

from klamm.client.operation import ANY_BROKER, TIMEOUT_MS, Backoff, InvalidBatch, Offload, Operation, Send, check
from klamm.client.partitioners import HASHES, JAVA
from klamm.client.routing import (
    COORDINATOR_MOVED,
    LEADER_MOVED,
    NO_RESPONSE,
    LeaderRequest,
    find_topic,
    send_to_leaders,
)
from klamm.client.transactions import PRODUCE_VERSION, Transaction, add_partitions
from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from klamm.kproto.messages.init_producer_id import InitProducerIdRequest
from klamm.kproto.messages.produce import ProduceRequest
from klamm.kproto.records import NO_SEQUENCE, Headers, Record, add_sequence, build_batch
from klamm.kproto.request import TopicPartition
from klamm.tuples import NamedTuple

_BY_NAME: Final = 12
"""The last Produce version with topic names instead of ids."""
_BATCH_BYTES: Final = 256 * 1024
_BATCH_RECORDS: Final = 500
"""The maximum number of records in a batch.

Together with `_BATCH_BYTES`, it keeps a batch small enough to encode in one event loop step. A single record may exceed
`_BATCH_BYTES`.
"""
_REQUEST_BYTES: Final = 4 * 1024 * 1024
_RECORD_BYTES, _HEADER_BYTES = 20, 50
"""The estimated number of bytes that a record and a header take in a batch, in addition to their data."""
_RECORDS_PER_STEP: Final = 200
_HASHED_BYTES_PER_STEP: Final = 8192
_TOO_LARGE: Final = frozenset({errors.MESSAGE_TOO_LARGE, errors.RECORD_LIST_TOO_LARGE})
_FORGOTTEN: Final = frozenset({errors.UNKNOWN_PRODUCER_ID, errors.OUT_OF_ORDER_SEQUENCE_NUMBER})
"""Errors that mean the broker has lost an idempotent producer's state, for example after its records were deleted."""
_REFUSALS: Final = _TOO_LARGE | {
    errors.INVALID_RECORD, errors.INVALID_TIMESTAMP, errors.TOPIC_AUTHORIZATION_FAILED, errors.INVALID_TOPIC_EXCEPTION,
}  # fmt: skip
"""The errors after which a record is certainly not stored."""
_new: Final = tuple.__new__
"""Builds a named tuple in half the time of calling its class."""


class NewRecord(NamedTuple):
    """A record to produce.

    If `partition` is None, the key selects the partition. If `timestamp_ms` is None, the record gets the current time.
    """

    partition: int | None
    key: bytes | None
    value: bytes | None
    headers: Headers = ()
    timestamp_ms: int | None = None


class Appended(NamedTuple):
    partition: int
    offset: int
    timestamp_ms: int


Results = list[Appended | KafkaError]
"""One result per record, in the same order."""


class NotSent(KafkaError):
    """The result of a record that is not stored only because another one has failed.

    That is an earlier record of its partition, or an invalid record in the same batch.
    """


def cause_in(results: Sequence[object]) -> tuple[int, KafkaError]:
    """Return the index and error of the first record that has failed by itself. At least one must have failed."""
    failures = ((index, each) for index, each in enumerate(results) if isinstance(each, KafkaError))
    return min(failures, key=lambda failure: isinstance(failure[1], NotSent))


def may_be_stored(error: KafkaError) -> bool:
    """Return whether a record with this result may be in the log nevertheless, as after a lost response."""
    return not isinstance(error, NotSent) and error.code not in _REFUSALS


class _Batch:
    """A batch of records for one partition.

    `numbers` has each record's index in the list that was passed to `produce`. `now_ms` is the default timestamp.
    """

    __slots__ = ("now_ms", "numbers", "records", "size")

    def __init__(self, now_ms: int) -> None:
        self.now_ms = now_ms
        self.numbers: list[int] = []
        self.records: list[NewRecord] = []
        self.size = 0

    def timestamps(self) -> list[int]:
        return [self.now_ms if record.timestamp_ms is None else record.timestamp_ms for record in self.records]

    def rows(self) -> list[Record]:
        timestamps = self.timestamps()
        return [
            _new(Record, (offset, timestamps[offset], record.key, record.value, record.headers, NO_SEQUENCE))
            for offset, record in enumerate(self.records)
        ]

    def halves(self) -> list[_Batch]:
        middle = len(self.records) // 2
        return [self._part(0, middle), self._part(middle, len(self.records))]

    def _part(self, start: int, stop: int) -> _Batch:
        part = _Batch(self.now_ms)
        part.numbers = self.numbers[start:stop]
        part.records = self.records[start:stop]
        part.size = sum(map(record_size, part.records))
        return part


class Producer:
    """Produces to one topic, with at most one batch per partition in flight to preserve the order.

    Records without a key or partition are placed as by Kafka's sticky partitioner: one `produce` call sends them all to
    the same partition, and the next call uses the next partition. The first call uses `first_partition` modulo the
    partition count.

    With a `transaction`, all records become part of it. The caller must end it.

    With `stops_at_failure`, a partition gets no further records of a `produce` call once one has failed. The caller can
    then send the rest later without changing their order.
    """

    def __init__(
        self,
        topic: str,
        first_partition: int,
        *,
        acks: int = -1,
        compression: int = 0,
        transaction: Transaction | None = None,
        partitioner: str = JAVA,
        stops_at_failure: bool = False,
    ) -> None:
        self._stops_at_failure = stops_at_failure
        self.partitioner = partitioner
        """A name in HASHES. A caller that learns it from the topic may set it until the first key is sent."""
        self._topic, self._acks, self._compression = topic, acks, compression
        self._any_partition = first_partition
        self._transaction = transaction
        self._producer_id, self._epoch = (-1, -1) if transaction is None else transaction[1:3]
        self._owns_id = transaction is None
        """Whether it may replace its producer id after an error."""
        self._sequences: dict[TopicPartition, int] = {}

    def share_id(self, producer_id: int) -> None:
        """Use the id of other producers that write the same batches, so that brokers store each batch only once.

        A producer that falls more than five batches behind gets OUT_OF_ORDER_SEQUENCE_NUMBER.
        """
        self._producer_id, self._epoch, self._owns_id = producer_id, 0, False

    def make_idempotent(self) -> Operation[None]:
        """Get a producer id, so that brokers drop duplicates and a batch without a response can be retried.

        If the cluster refuses, the producer continues without idempotence.
        """
        self._producer_id = self._epoch = -1
        self._sequences.clear()
        backoff = Backoff()
        while self._producer_id < 0:
            try:
                request = InitProducerIdRequest(transactional_id=None, transaction_timeout_ms=TIMEOUT_MS)
                response = yield Send(ANY_BROKER, request)
                check(response)
                self._producer_id, self._epoch = response.producer_id, response.producer_epoch
            except KafkaError as error:
                if error.code not in COORDINATOR_MOVED or not (yield backoff):
                    return

    def partitions_for(self, records: Sequence[NewRecord]) -> Operation[list[TopicPartition]]:
        """Return the partitions to which the next `produce` call would write these records."""
        any_partition = self._any_partition
        indexes = yield from self.place(records)
        self._any_partition = any_partition
        return [(self._topic, index) for index in dict.fromkeys(indexes)]

    def first_batch_times(self, records: Sequence[NewRecord], now_ms: int) -> Operation[dict[TopicPartition, int]]:
        """Return the highest timestamp of each partition's first batch, if `produce` were called instead."""
        queues = yield from self._batches(records, now_ms)
        return {partition: max(queue[0].timestamps()) for partition, queue in queues.items()}

    def place(self, records: Sequence[NewRecord]) -> Operation[list[int]]:
        """Choose each record's partition, as one `produce` call does."""
        leaders = (yield from find_topic(self._topic)).leaders
        available = [index for index, leader in leaders.items() if leader >= 0] or list(leaders)
        any_partition = available[self._any_partition % len(available)]
        self._any_partition += 1
        partition_count, hash_of = len(leaders), HASHES[self.partitioner]
        indexes = []
        hashed_bytes = 0
        for start in range(0, len(records), _RECORDS_PER_STEP):
            part = records[start : start + _RECORDS_PER_STEP]
            for record in part:
                if record.partition is not None:
                    indexes.append(record.partition)
                elif record.key is None:
                    indexes.append(any_partition)
                elif len(record.key) >= _HASHED_BYTES_PER_STEP:
                    key_hash = yield Offload(partial(hash_of, record.key))
                    indexes.append(key_hash % partition_count)
                else:
                    indexes.append(hash_of(record.key) % partition_count)
                    hashed_bytes += len(record.key)
                    if hashed_bytes >= _HASHED_BYTES_PER_STEP:
                        hashed_bytes = 0
                        yield
            if len(part) == _RECORDS_PER_STEP:
                yield
        return indexes

    def produce(self, records: Sequence[NewRecord], now_ms: int) -> Operation[Results]:
        """Produce records, and return an `Appended` or a KafkaError for each.

        KafkaError is raised only if the topic lookup fails.
        """
        queues = yield from self._batches(records, now_ms)
        if self._transaction is not None:
            yield from add_partitions(self._transaction, queues)
        results: Results = [KafkaError(errors.UNKNOWN_SERVER_ERROR)] * len(records)
        while queues:
            batches, size = {}, 0
            for partition, queue in queues.items():
                batches[partition] = queue.popleft()
                if (size := size + batches[partition].size) >= _REQUEST_BYTES:
                    break
            needs_new_id = False
            for partition, row in (yield from self._append(batches)).items():
                needs_new_id |= self._settle(partition, batches[partition], row, queues[partition], results)
                yield
            if needs_new_id and self._producer_id >= 0 and self._owns_id:
                yield from self.make_idempotent()
            queues = {partition: queue for partition, queue in queues.items() if queue}
        return results

    def _settle(
        self, partition: TopicPartition, batch: _Batch, row: Any, queue: deque[_Batch], results: Results
    ) -> bool:
        """Handle the response for one batch: store its records' results in `results`, or queue the batch again.

        Returns whether the partition's next sequence number is now unknown.
        """
        if not isinstance(row, KafkaError):
            self._sequences[partition] = add_sequence(self._sequences.get(partition, 0), len(batch.records))
            _, index = partition
            timestamps = batch.timestamps()
            if row.log_append_time_ms >= 0:
                timestamps = [row.log_append_time_ms] * len(timestamps)
            for number, offset, timestamp_ms in zip(batch.numbers, count(row.base_offset), timestamps):
                results[number] = _new(Appended, (index, offset, timestamp_ms))
            return False
        if row.code in _TOO_LARGE and len(batch.records) > 1:  # smaller batches may be accepted
            queue.extendleft(reversed(batch.halves()))
        elif row.code in _FORGOTTEN and partition in self._sequences and self._owns_id:
            queue.appendleft(batch)
        else:
            numbers = batch.numbers
            while queue and self._stops_at_failure:
                not_sent = NotSent(row.code, row.message)
                for number in queue.pop().numbers:
                    results[number] = not_sent
            while queue and row.code in LEADER_MOVED | NO_RESPONSE:  # fail queued batches, which would time out too
                numbers += queue.pop().numbers
            for position, number in enumerate(numbers):
                results[number] = _result_in_batch(row, position) if isinstance(row, InvalidBatch) else row
        return row.code not in _TOO_LARGE

    def _batches(self, records: Sequence[NewRecord], now_ms: int) -> Operation[dict[TopicPartition, deque[_Batch]]]:
        indexes = yield from self.place(records)
        queues: dict[TopicPartition, deque[_Batch]] = {}
        last_batches: dict[int, _Batch] = {}
        for number, record in enumerate(records):
            index = indexes[number]
            size = record_size(record)
            batch = last_batches.get(index)
            if batch is None or batch.size + size > _BATCH_BYTES or len(batch.records) == _BATCH_RECORDS:
                batch = last_batches[index] = _Batch(now_ms)
                queues.setdefault((self._topic, index), deque()).append(batch)
            batch.records.append(record)
            batch.numbers.append(number)
            batch.size += size
            if not (number + 1) % _RECORDS_PER_STEP:
                yield
        return queues

    def _append(self, batches: dict[TopicPartition, _Batch]) -> Operation[dict[TopicPartition, Any]]:
        """Send one batch to each partition, and return each partition's response entry or KafkaError."""
        is_idempotent = self._producer_id >= 0
        encoded = {}
        for partition, batch in batches.items():
            sequence = self._sequences.get(partition, 0) if is_idempotent else NO_SEQUENCE
            encode = partial(self._encode, batch, sequence)
            encoded[partition] = encode() if batch.size <= _BATCH_BYTES else (yield Offload(encode))
            yield
        topic = ProduceRequest.TopicProduceData

        def row(name: str, index: int) -> ProduceRequest.TopicProduceData.PartitionProduceData:
            # Each attempt needs its own copy, because a broker in this process writes the base offset into it.
            return topic.PartitionProduceData(index=index, records=memoryview(bytearray(encoded[name, index])))

        plan = LeaderRequest(
            row,
            lambda rows: ProduceRequest(
                transactional_id=None if self._transaction is None else self._transaction.transactional_id,
                acks=self._acks,
                timeout_ms=TIMEOUT_MS,
                topic_data=[topic(name=self._topic, partition_data=rows[self._topic])],
            ),
            lambda response: (((self._topic, row.index), row) for row in response.responses[0].partition_responses),
            _BY_NAME if self._transaction is None else PRODUCE_VERSION,
        )
        retried = LEADER_MOVED | NO_RESPONSE if is_idempotent else LEADER_MOVED
        return (yield from send_to_leaders(batches, plan, retried))

    def _encode(self, batch: _Batch, sequence: int) -> bytes:
        return build_batch(
            batch.rows(),
            compression=self._compression,
            producer_id=self._producer_id,
            producer_epoch=self._epoch,
            base_sequence=sequence,
            transactional=self._transaction is not None,
        )


def _result_in_batch(error: InvalidBatch, position: int) -> KafkaError:
    if position in error.reasons:
        return KafkaError(error.code, error.reasons[position])
    return NotSent(error.code, "The record is not stored, because another record of its batch is invalid.")


def record_size(record: Record | NewRecord) -> int:
    """Estimate the bytes that a record takes in a batch."""
    size = _RECORD_BYTES + len(record.key or b"") + len(record.value or b"")
    for name, value in record.headers:
        size += _HEADER_BYTES + len(name) + len(value or b"")
    return size
