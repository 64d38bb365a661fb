"""AddPartitionsToTxn v0-5 (KIP-98): add partitions to a transaction.

v2 can return PRODUCER_FENCED (KIP-588). v4 and later are sent by brokers and can cover several transactions (KIP-890).
Such a request either adds the partitions that are being written to, or only verifies that they are in the transaction.
v5 can return TRANSACTION_ABORTABLE.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING, Final

from klamm.coordinators.transactions.transaction import EPOCH_BUMP_SINCE, ProducerEpoch
from klamm.kproto import errors
from klamm.kproto.messages.add_partitions_to_txn import (
    AddPartitionsToTxnPartitionResult,
    AddPartitionsToTxnRequest,
    AddPartitionsToTxnResponse,
    AddPartitionsToTxnTopic,
    AddPartitionsToTxnTopicResult,
)
from klamm.kproto.request import RequestContext, TopicPartition
from klamm.runtime.reply import Reply
from klamm.runtime.steps import Pace, Work
from klamm.server.broker import Broker

if TYPE_CHECKING:
    from klamm.coordinators.transactions.transaction_coordinator import Codes

Transaction = AddPartitionsToTxnRequest.AddPartitionsToTxnTransaction
Result = AddPartitionsToTxnResponse.AddPartitionsToTxnResult

_FENCED_SINCE: Final = 2
_BROKERS_SINCE: Final = 4


def handle(
    broker: Broker, context: RequestContext, request: AddPartitionsToTxnRequest
) -> Work[AddPartitionsToTxnResponse]:
    version = context.api_version
    if version >= _BROKERS_SINCE:
        added, rows = [], []
        for transaction in request.transactions:
            adding = yield from _add(broker, transaction, EPOCH_BUMP_SINCE)
            added.append(adding)
        for transaction, adding in zip(request.transactions, added, strict=True):
            codes = (yield adding) if isinstance(adding, Reply) else adding
            results = yield from _results(transaction.topics, codes)
            rows.append(Result(transactional_id=transaction.transactional_id, topic_results=results))
        return AddPartitionsToTxnResponse(results_by_transaction=rows)
    topics = request.v3_and_below_topics
    if request.v3_and_below_transactional_id is None:  # authorization failed for one of the topics
        codes = dict.fromkeys((yield from _partitions(topics)), errors.OPERATION_NOT_ATTEMPTED)
        return AddPartitionsToTxnResponse(results_by_topic_v3_and_below=(yield from _results(topics, codes)))
    transaction = Transaction(
        transactional_id=request.v3_and_below_transactional_id,
        producer_id=request.v3_and_below_producer_id,
        producer_epoch=request.v3_and_below_producer_epoch,
        topics=topics,
    )
    adding = yield from _add(broker, transaction, 0)
    codes = (yield adding) if isinstance(adding, Reply) else adding
    if version < _FENCED_SINCE and errors.PRODUCER_FENCED in codes.values():  # all partitions have the same code
        codes = dict.fromkeys(codes, errors.INVALID_PRODUCER_EPOCH)
    return AddPartitionsToTxnResponse(results_by_topic_v3_and_below=(yield from _results(topics, codes)))


def _partitions(topics: Sequence[AddPartitionsToTxnTopic]) -> Work[frozenset[TopicPartition]]:
    partitions, pace = set(), Pace(256)
    for topic in topics:
        for index in topic.partitions:
            partitions.add((topic.name, index))
            if pace.is_over():
                yield
    return frozenset(partitions)


def _add(broker: Broker, transaction: Transaction, client_version: int) -> Work[Codes | Reply[Codes]]:
    """Add or verify a transaction's partitions. If any of them does not exist, none is added or verified."""
    partitions = yield from _partitions(transaction.topics)
    topics, missing, pace = broker.metadata.image.topics.by_name, set(), Pace(256)
    for name, index in partitions:
        if name not in topics or index not in topics[name].partitions:
            missing.add((name, index))
        if pace.is_over():
            yield
    if missing:
        return dict.fromkeys(partitions, errors.OPERATION_NOT_ATTEMPTED) | dict.fromkeys(
            missing, errors.UNKNOWN_TOPIC_OR_PARTITION
        )
    coordinator, transactional_id = broker.transactions, transaction.transactional_id
    producer = ProducerEpoch(transaction.producer_id, transaction.producer_epoch)
    if transaction.verify_only:
        return coordinator.verify_partitions(transactional_id, producer, partitions)
    return coordinator.add_partitions(transactional_id, producer, partitions, client_version)


def _results(topics: Sequence[AddPartitionsToTxnTopic], codes: Codes) -> Work[list[AddPartitionsToTxnTopicResult]]:
    """Build the response entries, listing each partition once."""
    results: dict[str, dict[int, AddPartitionsToTxnPartitionResult]] = {}
    pace = Pace()
    for topic in topics:
        rows = results.setdefault(topic.name, {})
        for index in topic.partitions:
            rows[index] = AddPartitionsToTxnPartitionResult(
                partition_index=index, partition_error_code=codes[topic.name, index]
            )
            if pace.is_over():
                yield
    return [
        AddPartitionsToTxnTopicResult(name=name, results_by_partition=list(rows.values()))
        for name, rows in results.items()
    ]
