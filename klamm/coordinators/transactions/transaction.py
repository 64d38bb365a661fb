"""The state of one transactional id, and its record in `__transaction_state`."""

from __future__ import annotations

import struct
from collections.abc import Sequence
from enum import IntEnum
from functools import lru_cache
from itertools import groupby
from operator import itemgetter
from typing import Final

from klamm.coordinators.runtime.coordinator_record import CoordinatorRecord, record_types
from klamm.kproto.codec_writer import write_uvarint
from klamm.kproto.formats.transaction_records import TransactionLogKey, TransactionLogValue
from klamm.kproto.request import TopicPartition
from klamm.tuples import NamedTuple

TRANSACTION_RECORD_TYPES: Final = record_types([(TransactionLogKey, TransactionLogValue)])

EPOCH_BUMP_SINCE: Final = 2
"""The first transaction.version in which every commit or abort bumps the producer epoch (KIP-890)."""
NO_PARTITIONS: Final[frozenset[TopicPartition]] = frozenset()
_TOPIC: Final = itemgetter(0)
_INDEX: Final = itemgetter(1)
_HEAD: Final = struct.Struct(">hqhib").pack
_TIMES: Final = struct.Struct(">qqB").pack  # and the number of tagged fields
_LONG_TAG: Final = struct.Struct(">BBq").pack
_SHORT_TAG: Final = struct.Struct(">BBh").pack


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


_EMPTY: Final = TransactionState.EMPTY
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
    """A record that this coordinator has built. It has only `as_bytes` and the state that they encode.

    That state includes `last_producer_epoch`, which stays in memory and is not persisted. `value` is None although the
    record is no tombstone, so read it with `transaction_of`, and do not encode it again.
    """

    transaction: Transaction


def record_of(transactional_id: str, transaction: Transaction, transaction_version: int) -> TransactionRecord:
    """Build the record for a transaction's new state. `transaction_version` is the cluster's feature level."""
    if transaction.state is _EMPTY:
        transaction = transaction._replace(partitions=NO_PARTITIONS)
    if transaction_version >= 1:
        version, value = 1, _encode(transaction)
    else:
        transaction = transaction._replace(previous_producer_id=-1, next_producer_id=-1, client_version=0)
        version, value = 0, b"\0\0" + log_value(transaction).encode(0)
    key, encoded_key = _key(transactional_id)
    record = tuple.__new__(TransactionRecord, (key, None, version, None, (encoded_key, value)))
    record.transaction = transaction
    return record


def log_value(transaction: Transaction) -> TransactionLogValue:
    """Convert a state to the value of its record."""
    topics = [
        TransactionLogValue.PartitionsSchema(topic=topic, partition_ids=indexes)
        for topic, indexes in by_topic(sorted(transaction.partitions))
    ]
    return TransactionLogValue(
        producer_id=transaction.producer_id,
        previous_producer_id=transaction.previous_producer_id,
        next_producer_id=transaction.next_producer_id,
        producer_epoch=transaction.producer_epoch,
        transaction_timeout_ms=transaction.timeout_ms,
        transaction_status=transaction.state,
        transaction_partitions=None if transaction.state is _EMPTY else topics,
        transaction_last_update_timestamp_ms=transaction.update_ms,
        transaction_start_timestamp_ms=transaction.start_ms,
        client_transaction_version=transaction.client_version,
    )


def by_topic(partitions: Sequence[TopicPartition]) -> list[tuple[str, list[int]]]:
    """Group sorted partitions into (topic, partition indexes)."""
    return [(topic, list(map(_INDEX, rows))) for topic, rows in groupby(partitions, _TOPIC)]


def _encode(transaction: Transaction) -> bytes:
    """Return the bytes of `log_value(transaction)` in version 1, including the version prefix.

    Each transaction has at least three records, and this is four times as fast as building and encoding a message.
    """
    producer_id, epoch, timeout_ms, state, partitions, start_ms, update_ms, previous_id, next_id, _, client = (
        transaction
    )
    tags = []
    if previous_id != -1:
        tags.append(_LONG_TAG(0, 8, previous_id))
    if next_id != -1:
        tags.append(_LONG_TAG(1, 8, next_id))
    if client:
        tags.append(_SHORT_TAG(2, 2, client))
    topics = b"\0" if state is _EMPTY else _encode_partitions(partitions)
    head = _HEAD(1, producer_id, epoch, timeout_ms, state)
    return b"".join((head, topics, _TIMES(update_ms, start_ms, len(tags)), *tags))


@lru_cache(maxsize=64)  # most transactions have the same partitions as their producer's previous one
def _encode_partitions(partitions: frozenset[TopicPartition]) -> bytes:
    topics = by_topic(sorted(partitions))
    parts = [write_uvarint(len(topics) + 1)]
    for topic, indexes in topics:
        name = topic.encode()
        numbers = struct.pack(f">{len(indexes)}i", *indexes)
        parts += write_uvarint(len(name) + 1), name, write_uvarint(len(indexes) + 1), numbers, b"\0"
    return b"".join(parts)


@lru_cache(maxsize=256)
def _key(transactional_id: str) -> tuple[TransactionLogKey, bytes]:
    key = TransactionLogKey(transactional_id=transactional_id)
    return key, CoordinatorRecord(key, None).encode_key()


def transaction_of(record: CoordinatorRecord) -> Transaction | None:
    """Convert a record to a `Transaction`. Return None for a tombstone."""
    if isinstance(record, TransactionRecord):
        return record.transaction
    value = record.value
    if value is None:
        return None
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
