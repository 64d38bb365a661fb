"""Begins, ends and lists transactions.

The requests use the versions from before KIP-890, which every broker accepts whatever its `transaction.version` is.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable
from typing import TYPE_CHECKING, Any, Final

from klamm.client.operation import ANY_BROKER, Backoff, Operation, Send, check
from klamm.client.routing import COORDINATOR_MOVED, NO_RESPONSE, by_topic
from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from klamm.kproto.messages.add_partitions_to_txn import AddPartitionsToTxnRequest, AddPartitionsToTxnTopic
from klamm.kproto.messages.describe_transactions import DescribeTransactionsRequest
from klamm.kproto.messages.end_txn import EndTxnRequest
from klamm.kproto.messages.find_coordinator import FindCoordinatorRequest
from klamm.kproto.messages.init_producer_id import InitProducerIdRequest
from klamm.kproto.messages.list_transactions import ListTransactionsRequest
from klamm.kproto.messages.metadata import MetadataRequest
from klamm.kproto.request import TopicPartition
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from klamm.kproto.schema import Message

ONGOING: Final = "Ongoing"
PRODUCE_VERSION: Final = 11
_FIND_VERSION, _INIT_VERSION, _ADD_VERSION, _END_VERSION = 3, 4, 3, 4
_TRANSACTION_KEY: Final = 1
_RETRIED: Final = COORDINATOR_MOVED | NO_RESPONSE | {errors.CONCURRENT_TRANSACTIONS}


class Transaction(NamedTuple):
    """A transactional producer. `state` is the coordinator's name for the state of its latest transaction."""

    transactional_id: str
    producer_id: int
    epoch: int
    state: str = "Empty"
    partitions: Collection[TopicPartition] = ()


def new_producer(transactional_id: str, timeout_ms: int) -> Operation[Transaction]:
    """Get a producer id for a transactional id, which fences any earlier producer with that id."""
    request = InitProducerIdRequest(transactional_id=transactional_id, transaction_timeout_ms=timeout_ms)
    response = yield from _send(transactional_id, request, _INIT_VERSION)
    return Transaction(transactional_id, response.producer_id, response.producer_epoch)


def add_partitions(transaction: Transaction, partitions: Iterable[TopicPartition]) -> Operation[None]:
    """Add partitions to the producer's transaction, and begin the transaction if none is open."""
    indexes = by_topic({partition: partition[1] for partition in partitions})
    request = AddPartitionsToTxnRequest(
        v3_and_below_transactional_id=transaction.transactional_id,
        v3_and_below_producer_id=transaction.producer_id,
        v3_and_below_producer_epoch=transaction.epoch,
        v3_and_below_topics=[AddPartitionsToTxnTopic(name=name, partitions=indexes[name]) for name in indexes],
    )

    def check_partitions(response: Any) -> None:
        for topic in response.results_by_topic_v3_and_below:
            for row in topic.results_by_partition:
                if row.partition_error_code not in (errors.NONE, errors.OPERATION_NOT_ATTEMPTED):
                    raise KafkaError(row.partition_error_code)

    yield from _send(transaction.transactional_id, request, _ADD_VERSION, check_partitions)


def end(transaction: Transaction, *, is_commit: bool) -> Operation[None]:
    """Commit or abort the open transaction, and wait until its markers are written."""
    name, producer_id, epoch = transaction[:3]
    request = EndTxnRequest(transactional_id=name, producer_id=producer_id, producer_epoch=epoch, committed=is_commit)
    yield from _send(name, request, _END_VERSION)
    backoff = Backoff()
    while (yield from describe(name)).state.startswith("Prepare"):
        if not (yield backoff):
            raise KafkaError(errors.REQUEST_TIMED_OUT, f"the markers of the transaction of {name} are not written yet")


def describe(transactional_id: str) -> Operation[Transaction]:
    """Return the producer of a transactional id. Raises KafkaError, such as TRANSACTIONAL_ID_NOT_FOUND."""
    request = DescribeTransactionsRequest(transactional_ids=[transactional_id])
    response = yield from _send(transactional_id, request, None, lambda response: check(*response.transaction_states))
    (row,) = response.transaction_states
    partitions = [(topic.topic, index) for topic in row.topics for index in topic.partitions]
    return Transaction(transactional_id, row.producer_id, row.producer_epoch, row.transaction_state, partitions)


def list_ongoing() -> Operation[dict[str, int]]:
    """Return the producer ids of the transactions that have been neither committed nor aborted, by transactional id."""
    producer_ids: dict[str, int] = {}
    for broker in (yield Send(ANY_BROKER, MetadataRequest(topics=[]))).brokers:
        response = yield Send(broker.node_id, ListTransactionsRequest(state_filters=[ONGOING], producer_id_filters=[]))
        check(response)
        producer_ids |= {row.transactional_id: row.producer_id for row in response.transaction_states}
    return producer_ids


def _send(
    transactional_id: str, request: Message, newest: int | None, check_response: Callable[[Any], None] = check
) -> Operation[Any]:
    """Send a request to the transaction coordinator, with retries, and return its checked response."""
    lookup, backoff = FindCoordinatorRequest(key=transactional_id, key_type=_TRANSACTION_KEY), Backoff()
    while True:
        try:
            coordinator = yield Send(ANY_BROKER, lookup, _FIND_VERSION)
            check(coordinator)
            response = yield Send(coordinator.node_id, request, newest)
            check_response(response)
            return response
        except KafkaError as error:
            if error.code not in _RETRIED or not (yield backoff):
                raise
