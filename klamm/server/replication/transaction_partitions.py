"""Asks transaction coordinators to verify or add a partition in a transaction (AddPartitionsToTxn, KIP-890).

Each coordinator gets one request at a time. Queries made in the meantime, or in the same event loop iteration, are
batched into the next request.
"""

from __future__ import annotations

import logging
from collections.abc import Callable
from enum import Enum, auto
from typing import TYPE_CHECKING, Final

from klamm.coordinators.runtime.partitioner import partition_for
from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from klamm.kproto.messages.add_partitions_to_txn import (
    AddPartitionsToTxnRequest,
    AddPartitionsToTxnResponse,
    AddPartitionsToTxnTopic,
)
from klamm.runtime.reply import Reply
from klamm.runtime.steps import Pace

if TYPE_CHECKING:
    from klamm.kproto.schema import Message
    from klamm.metadata.image.image import MetadataImage
    from klamm.runtime.steps import Scheduler, Work
    from klamm.server.network.broker_channels import BrokerChannel, BrokerChannels

log = logging.getLogger(__name__)

TRANSACTION_STATE_TOPIC: Final = "__transaction_state"
_CLIENT_ID: Final = "klamm-node-transactions"
_PARTITIONS_PER_STEP: Final = 64
"""How many results of a response are delivered in one step. Each may append a batch and create a segment file."""


class TransactionOperation(Enum):
    """What the broker asks the coordinator to do, which depends on the version of the client's request."""

    VERIFY = auto()
    """Only verify that the partition is in the transaction.

    This is for clients that add their partitions themselves, and do not know the error TRANSACTION_ABORTABLE.
    """
    VERIFY_OR_ABORT = auto()
    """Only verify that the partition is in the transaction, for a client that knows TRANSACTION_ABORTABLE."""
    ADD = auto()
    """Add the partition to the transaction on the client's behalf. This is used with transaction version 2."""


class _Transaction:
    """The queued queries to verify or add the partitions of one transaction. Each reply resolves with an error code."""

    __slots__ = ("operation", "partitions", "producer")

    def __init__(self, producer: tuple[int, int], operation: TransactionOperation) -> None:
        self.producer, self.operation = producer, operation
        self.partitions: dict[tuple[str, int], Reply[int]] = {}

    def fail(self, code: int) -> None:
        for reply in self.partitions.values():
            reply.resolve(code)

    def row(self, transactional_id: str) -> AddPartitionsToTxnRequest.AddPartitionsToTxnTransaction:
        topics: dict[str, AddPartitionsToTxnTopic] = {}
        for name, index in self.partitions:
            topics.setdefault(name, AddPartitionsToTxnTopic(name=name, partitions=[])).partitions.append(index)
        producer_id, epoch = self.producer
        return AddPartitionsToTxnRequest.AddPartitionsToTxnTransaction(
            transactional_id=transactional_id,
            producer_id=producer_id,
            producer_epoch=epoch,
            verify_only=self.operation is not TransactionOperation.ADD,
            topics=list(topics.values()),
        )


_Transactions = dict[str, _Transaction]
"""Queued queries by transactional id."""


class _Coordinator:
    """The channel to one transaction coordinator, and the queries waiting to be sent to it."""

    def __init__(self, channel: BrokerChannel) -> None:
        self.channel = channel
        self.unsent: _Transactions = {}
        self.is_busy = False
        """Whether a request is scheduled or in flight, or its results are still being delivered."""


class TransactionPartitions:
    """A client for all transaction coordinators, like Kafka's AddPartitionsToTxnManager.

    `image` is a function that returns the current metadata image.
    """

    def __init__(
        self,
        channels: BrokerChannels,
        steps: Scheduler,
        image: Callable[[], MetadataImage | None],
        request_timeout_ms: float,
    ) -> None:
        self._steps = steps
        self._channels, self._image, self._request_timeout_ms = channels, image, request_timeout_ms
        self._coordinators: dict[int, _Coordinator] = {}

    def ask(
        self,
        transactional_id: str,
        producer: tuple[int, int],
        partition: tuple[str, int],
        operation: TransactionOperation,
    ) -> Reply[int]:
        """Verify or add a partition in a transaction. `producer` is (producer id, epoch).

        The reply resolves with an error code, which is NONE if the partition is in the transaction.
        """
        coordinator = self._coordinator(transactional_id)
        if coordinator is None:
            return _resolved(errors.COORDINATOR_NOT_AVAILABLE)
        queued = coordinator.unsent.get(transactional_id)
        if queued is not None and (queued.producer, queued.operation) != (producer, operation):
            _, queued_epoch = queued.producer
            _, epoch = producer
            if queued_epoch > epoch:
                return _resolved(errors.INVALID_PRODUCER_EPOCH)
            # As in Kafka, the same epoch means that the producer is retrying, so the older query gets a retriable
            # error.
            is_fenced = queued_epoch < epoch
            queued.fail(errors.INVALID_PRODUCER_EPOCH if is_fenced else errors.NETWORK_EXCEPTION)
            queued = None
        if queued is None:
            queued = coordinator.unsent[transactional_id] = _Transaction(producer, operation)
        reply = queued.partitions.setdefault(partition, Reply())
        if not coordinator.is_busy:
            coordinator.is_busy = True
            self._channels.clock.call_soon(lambda: self._send(coordinator))
        return reply

    def close(self) -> None:
        """Close all channels at shutdown, which fails the pending requests."""
        for coordinator in self._coordinators.values():
            coordinator.channel.close()

    def _coordinator(self, transactional_id: str) -> _Coordinator | None:
        image = self._image()
        topic = None if image is None else image.topics.by_name.get(TRANSACTION_STATE_TOPIC)
        if topic is None:
            return None
        leader_id = topic.partitions[partition_for(transactional_id, len(topic.partitions))].leader
        if leader_id < 0 or self._channels.endpoint(leader_id) is None:
            return None
        coordinator = self._coordinators.get(leader_id)
        if coordinator is None:
            channel = self._channels.open(leader_id, _CLIENT_ID, self._request_timeout_ms)
            coordinator = self._coordinators[leader_id] = _Coordinator(channel)
        return coordinator

    def _send(self, coordinator: _Coordinator) -> None:
        sent, coordinator.unsent = coordinator.unsent, {}
        coordinator.is_busy = bool(sent)
        if sent:
            request = AddPartitionsToTxnRequest(
                transactions=[transaction.row(name) for name, transaction in sent.items()]
            )
            coordinator.channel.send(request).then(lambda result: self._responded(coordinator, sent, result))

    def _responded(self, coordinator: _Coordinator, sent: _Transactions, result: Message | Exception) -> None:
        self._steps.begin(self._deliver(coordinator, sent, result))

    def _deliver(self, coordinator: _Coordinator, sent: _Transactions, result: Message | Exception) -> Work[None]:
        code = _code_of_all(result)
        if code:
            for transaction in sent.values():
                transaction.fail(code)
        else:
            assert isinstance(result, AddPartitionsToTxnResponse)
            pace = Pace(_PARTITIONS_PER_STEP)
            for row in result.results_by_transaction:
                if row.transactional_id in sent:
                    yield from _resolve(sent[row.transactional_id], row, pace)
            for transaction in sent.values():
                transaction.fail(errors.NETWORK_EXCEPTION)  # fails only the partitions missing from the response
        self._send(coordinator)


def _resolved(code: int) -> Reply[int]:
    reply: Reply[int] = Reply()
    reply.resolve(code)
    return reply


def _code_of_all(result: Message | Exception) -> int:
    """Return the error code that applies to the whole response, or NONE."""
    if isinstance(result, KafkaError):
        log.warning("AddPartitionsToTxn to a transaction coordinator failed: %s", result)
        return errors.NETWORK_EXCEPTION
    if isinstance(result, Exception):
        raise result
    assert isinstance(result, AddPartitionsToTxnResponse)
    # It is the broker that lacks the permission, so do not pass that error on to the client.
    is_refused = result.error_code == errors.CLUSTER_AUTHORIZATION_FAILED
    return errors.INVALID_TXN_STATE if is_refused else result.error_code


def _resolve(
    transaction: _Transaction, row: AddPartitionsToTxnResponse.AddPartitionsToTxnResult, pace: Pace
) -> Work[None]:
    for topic in row.topic_results:
        for result in topic.results_by_partition:
            code = result.partition_error_code
            if code == errors.PRODUCER_FENCED:
                code = errors.INVALID_PRODUCER_EPOCH  # the code that producers expect
            elif code == errors.TRANSACTION_ABORTABLE and transaction.operation is TransactionOperation.VERIFY:
                code = errors.INVALID_TXN_STATE
            reply = transaction.partitions.get((topic.name, result.partition_index))
            if reply is not None:
                reply.resolve(code)
            if pace.is_over():
                yield
