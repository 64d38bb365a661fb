"""Verifies with the coordinator that a partition is in a transaction before the first batch is appended (KIP-890).

The first batch waits for the result, and later batches of the same producer queue behind it. Batches of other producers
are not affected. If this broker is also the coordinator, it can usually confirm all partitions of a request at once,
and nothing waits.

A confirmation holds only for the request that asked for it. If that request's batch is rejected, the transaction can
end without a record in the partition, and the producer's next transaction may have the same epoch.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterable
from functools import partial
from typing import TYPE_CHECKING, Final

from klamm.kproto import errors, records
from klamm.kproto.errors import KafkaError
from klamm.metadata.image.image import EMPTY
from klamm.runtime.reply import Reply
from klamm.server.replication.transaction_partitions import TransactionOperation
from klamm.system.collector import without_frames
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from klamm.kproto.request import TopicPartition
    from klamm.log.partition.partition_log import Appended
    from klamm.log.producers.producer_state import Verification
    from klamm.runtime.runtime import Runtime
    from klamm.server.config.settings import Settings
    from klamm.server.replication.partition import Partition
    from klamm.server.replication.replica_index import ReplicaIndex
    from klamm.server.replication.transaction_partitions import TransactionPartitions

_ENABLE: Final = "transaction.partition.verification.enable"
_TO_RETRY: Final = frozenset(
    {
        errors.NETWORK_EXCEPTION,
        errors.COORDINATOR_LOAD_IN_PROGRESS,
        errors.COORDINATOR_NOT_AVAILABLE,
        errors.NOT_COORDINATOR,
    }
)


class NotVerified(KafkaError):
    """Raised for a batch that was rejected before it reached the log.

    As in Kafka, only some error codes come with a message for the client.
    """

    def __init__(self, code: int, client_message: str | None = None) -> None:
        super().__init__(code, client_message)
        self.client_message = client_message


class RetryLimits(NamedTuple):
    """The backoff and time limit for retries while the producer's previous transaction is still completing."""

    backoff_ms: float
    max_ms: float


class BatchProducer(NamedTuple):
    """The producer fields of a batch's header."""

    producer_id: int
    epoch: int
    first_sequence: int


def producer_of(header: records.BatchHeader) -> BatchProducer:
    return BatchProducer(header.producer_id, header.producer_epoch, header.base_sequence)


class _Waiting(NamedTuple):
    """A batch that is waiting for verification. `batch` is a copy, because the connection reuses its buffer."""

    transactional_id: str
    operation: TransactionOperation
    batch: memoryview
    acks: int
    later: Reply[Appended]

    @property
    def producer(self) -> BatchProducer:
        return producer_of(records.read_header(self.batch))


_Key = tuple[bytes, int, int]
"""A queue's key: (topic id, partition, producer id)."""


class TransactionVerification:
    """Verifies transactional batches on one broker, and queues them while it waits for the coordinator.

    `confirms_here` is `TransactionCoordinator.confirms_now` of this broker's coordinator.
    """

    def __init__(
        self,
        replicas: ReplicaIndex,
        partitions: TransactionPartitions,
        settings: Settings,
        runtime: Runtime,
        retries: RetryLimits,
        confirms_here: Callable[[str, tuple[int, int], frozenset[TopicPartition], bool], bool] = lambda *_: False,
    ) -> None:
        self._replicas, self._partitions, self._settings = replicas, partitions, settings
        self._runtime, self._clock = runtime, runtime.clock
        self._retries, self.confirms_here = retries, confirms_here
        self._queues: dict[_Key, deque[_Waiting]] = {}

    @property
    def has_queued(self) -> bool:
        """Whether any batch is waiting for its verification."""
        return bool(self._queues)

    def close(self) -> None:
        self._partitions.close()

    def verify_now(
        self,
        transactional_id: str,
        operation: TransactionOperation,
        writes: Iterable[tuple[Partition, tuple[int, int, int]]],
    ) -> bool:
        """Verify one producer's writes together, if that needs no waiting. Return whether all may be appended now.

        A write is a partition and the producer's (id, epoch, first sequence number). If the result is False, use
        `verify` or `produce` for each write, which report the errors.
        """
        adds, now_ms = operation is TransactionOperation.ADD, self._runtime.kafka_clock.time_ms()
        queues = self._queues
        unverified: dict[TopicPartition, Verification] = {}
        for partition, (producer_id, epoch, sequence) in writes:
            if producer_id < 0 or (queues and (partition.topic_id, partition.index, producer_id) in queues):
                return False
            state = partition.log.producers.begin_verification(
                producer_id, epoch, sequence, now_ms, begins_at_zero=adds
            )
            if state is not None:
                unverified[partition.topic, partition.index] = state
        if unverified and not self.confirms_here(transactional_id, (producer_id, epoch), frozenset(unverified), adds):
            return False
        for state in unverified.values():
            state.verified_epoch = epoch
        return True

    def verify(
        self,
        partition: Partition,
        transactional_id: str,
        producer: tuple[int, int, int],
        operation: TransactionOperation,
    ) -> Reply[int] | None:
        """Verify that `producer` (id, epoch, first sequence number) may begin a transaction in a partition.

        Returns None if the producer may append now, and otherwise a reply that resolves with an error code.
        """
        producer_id, epoch, sequence = producer
        adds = operation is TransactionOperation.ADD
        state = partition.log.producers.begin_verification(
            producer_id, epoch, sequence, self._runtime.kafka_clock.time_ms(), begins_at_zero=adds
        )
        if state is None:
            return None
        if not adds and not self._settings.broker(self._replicas.image or EMPTY, _ENABLE):
            state.verified_epoch = epoch
            return None

        def confirmed(code: int) -> int:
            if code == errors.NONE:
                state.verified_epoch = epoch
            return code

        topic_partition = (partition.topic, partition.index)
        return self._partitions.ask(transactional_id, (producer_id, epoch), topic_partition, operation).map(confirmed)

    def produce(
        self,
        partition: Partition,
        transactional_id: str,
        operation: TransactionOperation,
        batch: memoryview,
        acks: int,
    ) -> Appended | Reply[Appended]:
        """Verify a client's transactional batch, and then append it with `Partition.produce`.

        An error is a KafkaError, such as NotVerified. It is either raised, or delivered through the returned reply.
        """
        producer = producer_of(records.read_header(batch))
        key = partition.topic_id, partition.index, producer.producer_id
        queue = self._queues.get(key)
        asked = None
        if producer.producer_id >= 0 and queue is None:
            asked = self.verify(partition, transactional_id, producer, operation)
        if queue is None and asked is None:
            return partition.produce(batch, self._runtime.kafka_clock.time_ms(), acks, self._runtime)
        waiting = _Waiting(transactional_id, operation, memoryview(bytearray(batch)), acks, Reply())
        if queue is not None:
            queue.append(waiting)
        if asked is not None:
            self._queues[key] = deque((waiting,))
            self._await(key, producer.epoch, asked, self._clock.monotonic_ms())
        return waiting.later

    def _await(self, key: _Key, epoch: int, asked: Reply[int], begun_ms: float) -> None:
        asked.then(partial(self._verified, key, epoch, begun_ms))

    def _verified(self, key: _Key, epoch: int, begun_ms: float, result: int | Exception) -> None:
        """Append or reject the waiting batches with this epoch, in order, now that the verification has a result."""
        queue = self._queues[key]
        is_late = self._clock.monotonic_ms() - begun_ms >= self._retries.max_ms
        if result == errors.CONCURRENT_TRANSACTIONS and queue[0].operation is TransactionOperation.ADD and not is_late:
            self._clock.call_later(self._retries.backoff_ms, partial(self._ask_again, key, begun_ms))
            return
        while queue:  # further batches may arrive meanwhile
            waiting = queue[0]
            if waiting.producer.epoch != epoch:
                self._ask_again(key, self._clock.monotonic_ms())
                return
            if result == errors.NONE:
                self._append(key, waiting)
            else:
                waiting.later.resolve(result if isinstance(result, Exception) else _refusal(result, waiting.operation))
            queue.popleft()
        del self._queues[key]

    def _ask_again(self, key: _Key, begun_ms: float) -> None:
        """Ask the coordinator again to verify the first batch in the queue `key`.

        The batch may then have to wait again.
        """
        first = self._queues[key][0]
        epoch = first.producer.epoch
        try:
            partition = self._partition(key)
            asked = self.verify(partition, first.transactional_id, first.producer, first.operation)
        except KafkaError as error:
            self._verified(key, epoch, begun_ms, without_frames(error))
            return
        if asked is None:
            self._verified(key, epoch, begun_ms, errors.NONE)
        else:
            self._await(key, epoch, asked, begun_ms)

    def _partition(self, key: _Key) -> Partition:
        """Look up the partition of a waiting batch again. Raises KafkaError."""
        topic_id, index, _ = key
        try:
            return self._replicas.by_id(topic_id, index)
        except KafkaError as error:
            if error.code == errors.UNKNOWN_TOPIC_ID:  # clients that use topic names do not know this error
                raise KafkaError(errors.UNKNOWN_TOPIC_OR_PARTITION) from None
            raise

    def _append(self, key: _Key, waiting: _Waiting) -> None:
        try:
            partition = self._partition(key)  # the leader may have changed
            appended = partition.produce(
                waiting.batch, self._runtime.kafka_clock.time_ms(), waiting.acks, self._runtime
            )
        except Exception as error:
            waiting.later.resolve(without_frames(error))
            return
        if isinstance(appended, Reply):
            appended.then(waiting.later.resolve)
        else:
            waiting.later.resolve(appended)


def _refusal(code: int, operation: TransactionOperation) -> NotVerified:
    """Translate a transaction coordinator's error for a Produce response.

    Retriable coordinator errors become NOT_ENOUGH_REPLICAS, because old clients do not retry all of them.
    """
    if code == errors.INVALID_TXN_STATE:
        return NotVerified(code, "Partition was not added to the transaction")
    if code in _TO_RETRY or (code == errors.CONCURRENT_TRANSACTIONS and operation is not TransactionOperation.ADD):
        reason = f"the transaction cannot be verified: {errors.name_of(code)}"
        return NotVerified(errors.NOT_ENOUGH_REPLICAS, reason)
    return NotVerified(code)
