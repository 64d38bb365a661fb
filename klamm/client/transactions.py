"""Begins, ends and lists transactions.

The requests use the versions from before KIP-890, which every broker accepts whatever its `transaction.version` is.
Only `end_and_fence` needs a later one.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Mapping
from typing import TYPE_CHECKING, Any, Final

from klamm.client.operation import ANY_BROKER, Backoff, Operation, Send, check
from klamm.client.routing import (
    COORDINATOR_MOVED,
    NO_RESPONSE,
    LeaderRequest,
    NoSuchPartition,
    by_topic,
    checked,
    send_to_leaders,
)
from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from klamm.kproto.messages.add_partitions_to_txn import AddPartitionsToTxnRequest, AddPartitionsToTxnTopic
from klamm.kproto.messages.api_versions import ApiVersionsRequest
from klamm.kproto.messages.describe_producers import DescribeProducersRequest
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
ENDING: Final = ("PrepareCommit", "PrepareAbort")
"""The states in which the outcome is decided, and the markers are being written."""
_STATE_TOPIC: Final = "__transaction_state"
PRODUCE_VERSION: Final = 11
_FIND_VERSION, _INIT_VERSION, _ADD_VERSION, _END_VERSION = 3, 4, 3, 4
_FENCING_END_VERSION: Final = 5
"""The first version of EndTxn that bumps the producer epoch (KIP-890)."""
_UNUSED_TIMEOUT_MS: Final = 1
"""The transaction timeout of a producer that only fences another one. Every broker allows it."""
_TRANSACTION_KEY: Final = 1
_RETRIED: Final = COORDINATOR_MOVED | NO_RESPONSE | {errors.CONCURRENT_TRANSACTIONS}


class Transaction(NamedTuple):
    """A transactional producer. `state` is the coordinator's name for the state of its latest transaction."""

    transactional_id: str
    producer_id: int
    epoch: int
    state: str = "Empty"
    partitions: Collection[TopicPartition] = ()


class OpenTransaction(NamedTuple):
    """A transaction as a partition sees it. The coordinator may have ended it already."""

    partition: TopicPartition
    producer_id: int
    first_offset: int


class ProducerStates(NamedTuple):
    """The transactions' states by producer id. Some may be missing, if a coordinator is loading or unreachable."""

    states: Mapping[int, str]
    is_loading: bool
    has_unreachable_coordinator: bool


def new_producer(transactional_id: str, timeout_ms: int) -> Operation[Transaction]:
    """Get a producer id for a transactional id, which fences any earlier producer with that id."""
    request = InitProducerIdRequest(transactional_id=transactional_id, transaction_timeout_ms=timeout_ms)
    response = yield from _send(transactional_id, request, _INIT_VERSION)
    return Transaction(transactional_id, response.producer_id, response.producer_epoch)


def add_partitions(transaction: Transaction, partitions: Iterable[TopicPartition]) -> Operation[None]:
    """Add partitions to the producer's transaction, and begin the transaction if none is open."""
    indexes = by_topic({(name, index): index for name, index in partitions})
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
    """Commit or abort the caller's own transaction, and wait until its markers are written."""
    return _end(transaction, is_commit, _END_VERSION)


def end_and_fence(transaction: Transaction, *, is_commit: bool) -> Operation[None]:
    """Commit or abort another producer's transaction, fence that producer, and wait until the markers are written.

    Without the fence, the producer's next write would begin a new transaction unnoticed, and its commit would succeed
    with only that part. So one request ends the transaction and bumps the epoch, as a transaction timeout does. Unlike
    InitProducerId, that request names the epoch, and so cannot fence a producer that has been restarted meanwhile.
    """
    if (yield from _transaction_version()) > 0:
        yield from _end(transaction, is_commit, _FENCING_END_VERSION)
        return
    # At transaction.version 0, Kafka cannot store the result of that request, and then blocks the transactional id.
    # InitProducerId aborts and fences in one step too, but a commit has to come before it.
    if is_commit:
        yield from _end(transaction, is_commit, _END_VERSION)
    yield from new_producer(transaction.transactional_id, _UNUSED_TIMEOUT_MS)


def _transaction_version() -> Operation[int]:
    response = yield Send(ANY_BROKER, ApiVersionsRequest(client_software_name="klamm", client_software_version="1"))
    check(response)
    levels: dict[str, int] = {row.name: row.max_version_level for row in response.finalized_features}
    return levels.get("transaction.version", 0)


def _end(transaction: Transaction, is_commit: bool, newest: int) -> Operation[None]:
    name, producer_id, epoch = transaction[:3]
    request = EndTxnRequest(transactional_id=name, producer_id=producer_id, producer_epoch=epoch, committed=is_commit)
    yield from _send(name, request, newest)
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


def list_open(partitions: Collection[TopicPartition]) -> Operation[set[OpenTransaction]]:
    """Return the transactions that have records in the partitions, but no marker there yet."""
    topic = DescribeProducersRequest.TopicRequest
    plan = LeaderRequest(
        lambda _, index: index,
        lambda rows: DescribeProducersRequest(topics=[topic(name=name, partition_indexes=rows[name]) for name in rows]),
        lambda response: (((one.name, row.partition_index), row) for one in response.topics for row in one.partitions),
    )
    return {
        OpenTransaction(partition, producer.producer_id, producer.current_txn_start_offset)
        for partition, row in checked((yield from send_to_leaders(partitions, plan))).items()
        for producer in row.active_producers
        if producer.current_txn_start_offset >= 0
    }


def list_states(producer_ids: Collection[int], skipped: Collection[int]) -> Operation[ProducerStates]:
    """Ask the coordinators for the states of some producers' transactions, except for the brokers in `skipped`."""
    from klamm.client.topics import list_topics  # imported late: a producer does not need it

    try:
        (topic,) = yield from list_topics([_STATE_TOPIC])
    except NoSuchPartition:
        return ProducerStates({}, is_loading=False, has_unreachable_coordinator=False)
    coordinators = {partition.leader_id for partition in topic.partitions}
    asked = sorted(node_id for node_id in coordinators if node_id >= 0 and node_id not in skipped)
    request = ListTransactionsRequest(state_filters=[], producer_id_filters=sorted(producer_ids))
    states: dict[int, str] = {}
    is_loading, has_unreachable = False, len(asked) < len(coordinators)
    for response in (yield [Send(node_id, request) for node_id in asked]):
        if isinstance(response, KafkaError):
            has_unreachable = True
        elif response.error_code:
            is_loading = True
        else:
            states |= {row.producer_id: row.transaction_state for row in response.transaction_states}
    return ProducerStates(states, is_loading, has_unreachable)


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
