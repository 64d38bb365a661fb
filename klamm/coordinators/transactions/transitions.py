"""The transaction state machine, as pure functions from one state to the next.

Each function returns the new state, or None if the request is a retry that has already taken effect. It raises
KafkaError to reject the request. The `new_id` argument is a callback that allocates a producer id.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from klamm.coordinators.transactions.transaction import (
    EPOCH_BUMP_SINCE,
    NO_PARTITIONS,
    ProducerEpoch,
    Transaction,
    TransactionState,
)
from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from klamm.kproto.request import TopicPartition

_EPOCH_MAX: Final = 32767
"""The highest producer epoch.

It is never given to a client, so that every producer can still be fenced by an epoch bump.
"""
_COMPLETE: Final = (TransactionState.COMPLETE_COMMIT, TransactionState.COMPLETE_ABORT)


def _is_exhausted(epoch: int) -> bool:
    return epoch >= _EPOCH_MAX - 1


def begin_producer(
    old: Transaction, timeout_ms: int, known: ProducerEpoch | None, now_ms: int, new_id: Callable[[], int]
) -> Transaction:
    """Apply InitProducerId to a transactional id that has no open transaction.

    This bumps the epoch, which fences earlier producers.

    If the producer is recovering from an error, `known` is its previous id and epoch (KIP-360). If it retries the
    request because the response was lost, it gets the same epoch as in that response.
    """
    new = old._replace(
        timeout_ms=timeout_ms,
        state=TransactionState.EMPTY,
        partitions=NO_PARTITIONS,
        start_ms=-1,
        update_ms=now_ms,
        previous_producer_id=old.producer_id,
    )
    epoch = old.producer_epoch
    if _is_exhausted(epoch) and (known is None or known.epoch == epoch):
        return new._replace(
            producer_id=new_id(), producer_epoch=0, last_producer_epoch=-1 if known is None else old.producer_epoch
        )
    if known is None or epoch == -1 or known.epoch == epoch:
        return new._replace(producer_epoch=epoch + 1, last_producer_epoch=-1 if known is None else epoch)
    if known.epoch == old.last_producer_epoch:
        return new
    raise KafkaError(errors.PRODUCER_FENCED)


def check_known(old: Transaction, known: ProducerEpoch | None) -> None:
    """Raise PRODUCER_FENCED if the producer id in `known` belongs to a producer that has been replaced.

    The epoch in `known` is checked later, by `begin_producer`.
    """
    if (
        known is not None
        and old.producer_epoch != -1
        and known.id != old.producer_id
        # The response with the new id may have been lost.
        and not (known.id == old.previous_producer_id and _is_exhausted(known.epoch))
    ):
        raise KafkaError(errors.PRODUCER_FENCED)


def fence(old: Transaction, version: int, now_ms: int, new_id: Callable[[], int]) -> Transaction:
    """Abort an open transaction whose producer was replaced or timed out. `version` is the transaction.version."""
    if version >= EPOCH_BUMP_SINCE:
        return _prepare(old, TransactionState.PREPARE_ABORT, version, now_ms, new_id)
    epoch = min(old.producer_epoch + 1, _EPOCH_MAX)
    fenced = old._replace(producer_epoch=epoch, last_producer_epoch=-1)
    return _prepare(fenced, TransactionState.PREPARE_ABORT, 0, now_ms, new_id)


def add_partitions(
    old: Transaction, producer: ProducerEpoch, partitions: frozenset[TopicPartition], client_version: int, now_ms: int
) -> Transaction | None:
    """Apply AddPartitionsToTxn or AddOffsetsToTxn. Adding the first partition starts the transaction."""
    if old.is_ending:
        raise KafkaError(errors.CONCURRENT_TRANSACTIONS)
    _check_producer(old, producer)
    is_open = old.state is TransactionState.ONGOING
    if is_open and partitions <= old.partitions:
        return None
    return old._replace(
        state=TransactionState.ONGOING,
        partitions=old.partitions | partitions,
        start_ms=old.start_ms if is_open else now_ms,
        update_ms=now_ms,
        previous_producer_id=old.producer_id,
        client_version=client_version,
    )


def check_open(old: Transaction, producer: ProducerEpoch) -> None:
    """Raise KafkaError if `producer` may not write in this transaction."""
    _check_producer(old, producer)
    if old.is_ending:
        raise KafkaError(errors.CONCURRENT_TRANSACTIONS)


def _check_producer(old: Transaction, producer: ProducerEpoch) -> None:
    if producer.id != old.producer_id:
        raise KafkaError(errors.INVALID_PRODUCER_ID_MAPPING)
    if producer.epoch != old.producer_epoch:
        raise KafkaError(errors.PRODUCER_FENCED)


def end(
    old: Transaction,
    producer: ProducerEpoch,
    is_commit: bool,
    client_version: int,
    now_ms: int,
    new_id: Callable[[], int],
) -> Transaction | None:
    """Apply EndTxn, which moves the transaction to PrepareCommit or PrepareAbort."""
    if client_version >= EPOCH_BUMP_SINCE:
        return _end_with_bump(old, producer, is_commit, client_version, now_ms, new_id)
    _check_producer(old, producer)
    if old.is_ending:  # also for the opposite outcome: in Kafka, the transition to Complete is pending all this time
        raise KafkaError(errors.CONCURRENT_TRANSACTIONS)
    if old.state is TransactionState.ONGOING:
        return _prepare(old, _outcome(is_commit), 0, now_ms, new_id)
    _check_repeated(old, is_commit)
    return None


def _end_with_bump(
    old: Transaction,
    producer: ProducerEpoch,
    is_commit: bool,
    client_version: int,
    now_ms: int,
    new_id: Callable[[], int],
) -> Transaction | None:
    if old.is_ending:
        raise KafkaError(errors.CONCURRENT_TRANSACTIONS)
    is_repeated = _is_repeated_end(old, producer)
    if producer.id != old.producer_id and not is_repeated:
        raise KafkaError(errors.INVALID_PRODUCER_ID_MAPPING)
    if producer.epoch != old.producer_epoch and not (is_repeated and old.state in _COMPLETE):
        raise KafkaError(errors.PRODUCER_FENCED)
    if old.state is TransactionState.ONGOING:
        return _prepare(old, _outcome(is_commit), client_version, now_ms, new_id)
    if is_repeated:
        _check_repeated(old, is_commit)
        return None
    if is_commit:
        raise KafkaError(errors.INVALID_TXN_STATE)
    # The producer may have begun a transaction that has not reached the coordinator. The new epoch fences its writes.
    return _prepare(old._replace(start_ms=now_ms), TransactionState.PREPARE_ABORT, client_version, now_ms, new_id)


def _outcome(is_commit: bool) -> TransactionState:
    return TransactionState.PREPARE_COMMIT if is_commit else TransactionState.PREPARE_ABORT


def _check_repeated(old: Transaction, is_commit: bool) -> None:
    if old.state is not (TransactionState.COMPLETE_COMMIT if is_commit else TransactionState.COMPLETE_ABORT):
        raise KafkaError(errors.INVALID_TXN_STATE)


def _is_repeated_end(old: Transaction, producer: ProducerEpoch) -> bool:
    """Return whether this EndTxn is a retry, in which the producer still uses its epoch from before the last bump."""
    if producer.id == old.producer_id:
        return producer.epoch + 1 == old.producer_epoch
    return producer.id == old.previous_producer_id and producer.epoch == _EPOCH_MAX - 1 and old.producer_epoch == 0


def _prepare(
    old: Transaction, state: TransactionState, version: int, now_ms: int, new_id: Callable[[], int]
) -> Transaction:
    new = old._replace(
        state=state,
        update_ms=now_ms,
        previous_producer_id=old.producer_id,
        next_producer_id=-1,
        client_version=version,
    )
    if version < EPOCH_BUMP_SINCE:
        return new
    return new._replace(
        producer_epoch=min(old.producer_epoch + 1, _EPOCH_MAX),
        last_producer_epoch=old.producer_epoch,
        next_producer_id=new_id() if _is_exhausted(old.producer_epoch) else -1,
    )


def complete(old: Transaction, now_ms: int) -> Transaction:
    """Move a transaction to CompleteCommit or CompleteAbort once all its markers are written."""
    new = old._replace(
        state=TransactionState.COMPLETE_COMMIT
        if old.state is TransactionState.PREPARE_COMMIT
        else TransactionState.COMPLETE_ABORT,
        partitions=NO_PARTITIONS,
        update_ms=now_ms,
        previous_producer_id=old.producer_id,
        next_producer_id=-1,
    )
    if old.client_version >= EPOCH_BUMP_SINCE and old.next_producer_id != -1:
        return new._replace(producer_id=old.next_producer_id, producer_epoch=0)
    return new
