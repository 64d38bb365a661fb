"""The state of one transactional id, and its record in `__transaction_state`."""

from __future__ import annotations

from enum import IntEnum
from itertools import groupby
from operator import itemgetter
from typing import Final

from klamm.coordinators.runtime.coordinator_record import CoordinatorRecord, record_types
from klamm.kproto.formats.transaction_records import TransactionLogKey, TransactionLogValue
from klamm.kproto.request import TopicPartition
from klamm.tuples import NamedTuple

TRANSACTION_RECORD_TYPES: Final = record_types([(TransactionLogKey, TransactionLogValue)])

EPOCH_BUMP_SINCE: Final = 2
"""The first transaction.version in which every commit or abort bumps the producer epoch (KIP-890)."""
NO_PARTITIONS: Final[frozenset[TopicPartition]] = frozenset()
_TOPIC: Final = itemgetter(0)
_INDEX: Final = itemgetter(1)


class TransactionState(IntEnum):
    """A transaction's state, with Kafka's numeric codes. DEAD and PREPARE_EPOCH_FENCE are never persisted."""

    EMPTY = 0
    ONGOING = 1
    PREPARE_COMMIT = 2
    PREPARE_ABORT = 3
    COMPLETE_COMMIT = 4
    COMPLETE_ABORT = 5
    DEAD = 6
    PREPARE_EPOCH_FENCE = 7

    @property
    def text(self) -> str:
        """The name in responses, such as PrepareCommit."""
        return _TEXTS[self]


_TEXTS: Final = {state: state.name.title().replace("_", "") for state in TransactionState}
STATES: Final = {text: state for state, text in _TEXTS.items()}


class ProducerEpoch(NamedTuple):
    """A producer id and epoch."""

    id: int
    epoch: int


class InitializedProducer(NamedTuple):
    """A producer id and epoch, or an error."""

    error_code: int
    producer: ProducerEpoch = ProducerEpoch(-1, -1)


class Transaction(NamedTuple):
    """The current or last transaction of a transactional id.

    Timestamps are in ms since 1970, and are -1 if they are not set.
    """

    producer_id: int
    producer_epoch: int = -1
    timeout_ms: int = 0
    state: TransactionState = TransactionState.EMPTY
    partitions: frozenset[TopicPartition] = NO_PARTITIONS
    start_ms: int = -1
    update_ms: int = -1
    previous_producer_id: int = -1
    next_producer_id: int = -1
    """The producer id for the next transaction.

    It is set if ending this transaction uses up the last epoch of the current producer id.
    """
    last_producer_epoch: int = -1
    """The producer epoch before the last epoch bump. It is not persisted, so it is lost on failover."""
    client_version: int = 0
    """The transaction.version whose rules applied when the transaction was begun or ended."""

    @property
    def is_ending(self) -> bool:
        """Whether the outcome is decided, and some partitions may not have their markers yet."""
        return self.state in (TransactionState.PREPARE_COMMIT, TransactionState.PREPARE_ABORT)


class TransactionRecord(CoordinatorRecord):
    """A record that this coordinator has built.

    `transaction` is the state that it stores, which saves converting it back. That state includes
    `last_producer_epoch`, which stays in memory and is not persisted.
    """

    transaction: Transaction


def record_of(transactional_id: str, transaction: Transaction, transaction_version: int) -> TransactionRecord:
    """Build the record for a transaction's new state. `transaction_version` is the cluster's feature level."""
    version = 1 if transaction_version >= 1 else 0
    if not version:  # version 0 lacks these fields
        transaction = transaction._replace(previous_producer_id=-1, next_producer_id=-1, client_version=0)
    is_empty = transaction.state is TransactionState.EMPTY
    if is_empty:
        transaction = transaction._replace(partitions=NO_PARTITIONS)
    value = TransactionLogValue(
        producer_id=transaction.producer_id,
        previous_producer_id=transaction.previous_producer_id,
        next_producer_id=transaction.next_producer_id,
        producer_epoch=transaction.producer_epoch,
        transaction_timeout_ms=transaction.timeout_ms,
        transaction_status=transaction.state,
        transaction_partitions=None if is_empty else _by_topic(transaction.partitions),
        transaction_last_update_timestamp_ms=transaction.update_ms,
        transaction_start_timestamp_ms=transaction.start_ms,
        client_transaction_version=transaction.client_version,
    )
    record = TransactionRecord(TransactionLogKey(transactional_id=transactional_id), value, version)
    record.transaction = transaction
    return record


def _by_topic(partitions: frozenset[TopicPartition]) -> list[TransactionLogValue.PartitionsSchema]:
    return [
        TransactionLogValue.PartitionsSchema(topic=topic, partition_ids=list(map(_INDEX, rows)))
        for topic, rows in groupby(sorted(partitions), _TOPIC)
    ]


def transaction_of(record: CoordinatorRecord) -> Transaction:
    """Convert a record, which must not be a tombstone, to a `Transaction`."""
    if isinstance(record, TransactionRecord):
        return record.transaction
    value = record.value
    assert isinstance(value, TransactionLogValue)
    return Transaction(
        producer_id=value.producer_id,
        producer_epoch=value.producer_epoch,
        timeout_ms=value.transaction_timeout_ms,
        state=TransactionState(value.transaction_status),
        partitions=frozenset((t.topic, index) for t in value.transaction_partitions or () for index in t.partition_ids),
        start_ms=value.transaction_start_timestamp_ms,
        update_ms=value.transaction_last_update_timestamp_ms,
        previous_producer_id=value.previous_producer_id,
        next_producer_id=value.next_producer_id,
        client_version=value.client_transaction_version,
    )
