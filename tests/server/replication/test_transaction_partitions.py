"""The leader's requests to transaction coordinators."""

from __future__ import annotations

from typing import Any

import pytest

from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from klamm.kproto.formats import metadata_records as m
from klamm.kproto.messages.add_partitions_to_txn import (
    AddPartitionsToTxnPartitionResult,
    AddPartitionsToTxnRequest,
    AddPartitionsToTxnResponse,
    AddPartitionsToTxnTopicResult,
)
from klamm.metadata.image.image import EMPTY, MetadataDelta
from klamm.runtime.reply import Reply
from klamm.runtime.steps import Scheduler
from klamm.server.replication.transaction_partitions import TransactionOperation, TransactionPartitions
from tests.clock import FakeClock
from tests.server.handlers.group_broker import topic_records

PRODUCER = (5, 1)


class Channels:
    """Broker 1 is the only one, and coordinates all transactions."""

    def __init__(self) -> None:
        self.clock = FakeClock()
        self.sent: list[tuple[AddPartitionsToTxnRequest, Reply[Any]]] = []
        delta = MetadataDelta(EMPTY)
        for record in topic_records("__transaction_state", 3):
            delta.apply(record)
        self.image = delta.build(0, 0)
        self.partitions = TransactionPartitions(self, Scheduler(self.clock), lambda: self.image, 1000)  # type: ignore[arg-type]

    def endpoint(self, broker_id: int) -> object:
        return object() if broker_id == 1 else None

    def open(self, *_: object) -> Channels:
        return self

    def send(self, request: AddPartitionsToTxnRequest) -> Reply[Any]:
        reply: Reply[Any] = Reply()
        self.sent.append((AddPartitionsToTxnRequest.decode(request.encode(5), 5), reply))
        return reply

    def ask(
        self,
        index: int,
        name: str = "x",
        producer: tuple[int, int] = PRODUCER,
        by: TransactionOperation = TransactionOperation.VERIFY,
    ) -> Reply[int]:
        return self.partitions.ask(name, producer, ("t", index), by)

    def next(self) -> AddPartitionsToTxnRequest:
        """Return the request in flight. There is only one at a time."""
        self.clock.advance(0)
        assert len(self.sent) == 1
        return self.sent[0][0]

    def respond(self, *codes: int, code: int = errors.NONE) -> None:
        """Respond with the error code of each partition."""
        request, reply = self.sent.pop()
        left = list(codes)
        row = AddPartitionsToTxnResponse.AddPartitionsToTxnResult
        rows = [
            row(
                transactional_id=transaction.transactional_id,
                topic_results=[
                    AddPartitionsToTxnTopicResult(
                        name=topic.name,
                        results_by_partition=[
                            AddPartitionsToTxnPartitionResult(partition_index=index, partition_error_code=left.pop(0))
                            for index in topic.partitions
                        ],
                    )
                    for topic in transaction.topics
                ],
            )
            for transaction in (request.transactions if codes else ())
        ]
        reply.resolve(AddPartitionsToTxnResponse(error_code=code, results_by_transaction=rows))


@pytest.fixture
def channels() -> Channels:
    return Channels()


def test_many_results_are_delivered_in_steps(channels: Channels) -> None:
    replies = [channels.ask(index) for index in range(300)]
    channels.next()
    channels.respond(*[errors.NONE] * 300)
    channels.ask(300)
    assert sum(reply.is_resolved for reply in replies) == 64
    assert [row.topics[0].partitions for row in channels.next().transactions] == [[300]]
    assert [reply.result() for reply in replies] == [errors.NONE] * 300


def test_what_is_asked_together_is_one_request(channels: Channels) -> None:
    first, second, other = channels.ask(0), channels.ask(1), channels.ask(0, "y", by=TransactionOperation.ADD)
    rows = channels.next().transactions
    assert [(row.transactional_id, row.verify_only, row.topics[0].partitions) for row in rows] == [
        ("x", True, [0, 1]),
        ("y", False, [0]),
    ]
    later = channels.ask(2)
    assert len(channels.next().transactions) == 2, "one request at a time"
    channels.respond(errors.NONE, errors.INVALID_TXN_STATE, errors.NONE)
    assert [reply.result() for reply in (first, second, other)] == [errors.NONE, errors.INVALID_TXN_STATE, errors.NONE]
    assert [row.topics[0].partitions for row in channels.next().transactions] == [[2]]
    channels.respond(errors.NONE)
    assert later.result() == errors.NONE


@pytest.mark.parametrize(
    ("operation", "code", "expected"),
    [
        (TransactionOperation.VERIFY, errors.TRANSACTION_ABORTABLE, errors.INVALID_TXN_STATE),
        (TransactionOperation.VERIFY_OR_ABORT, errors.TRANSACTION_ABORTABLE, errors.TRANSACTION_ABORTABLE),
        (TransactionOperation.ADD, errors.PRODUCER_FENCED, errors.INVALID_PRODUCER_EPOCH),
        (TransactionOperation.ADD, errors.CONCURRENT_TRANSACTIONS, errors.CONCURRENT_TRANSACTIONS),
    ],
)
def test_errors_that_producers_expect(
    channels: Channels, operation: TransactionOperation, code: int, expected: int
) -> None:
    reply = channels.ask(0, by=operation)
    channels.next()
    channels.respond(code)
    assert reply.result() == expected


def test_a_request_that_fails_as_a_whole(channels: Channels) -> None:
    replies = [channels.ask(0), channels.ask(0, "y")]
    channels.next()
    channels.respond(code=errors.CLUSTER_AUTHORIZATION_FAILED)
    assert [reply.result() for reply in replies] == [errors.INVALID_TXN_STATE] * 2
    lost = channels.ask(0)
    channels.next()
    channels.sent.pop()[1].resolve(KafkaError(errors.NETWORK_EXCEPTION))
    assert lost.result() == errors.NETWORK_EXCEPTION
    forgotten = channels.ask(0)
    channels.next()
    channels.respond()
    assert forgotten.result() == errors.NETWORK_EXCEPTION


def test_the_newest_epoch_of_a_transactional_id_counts(channels: Channels) -> None:
    old, new = channels.ask(0), channels.ask(0, producer=(5, 2))
    assert old.result() == errors.INVALID_PRODUCER_EPOCH
    assert channels.ask(0).result() == errors.INVALID_PRODUCER_EPOCH
    assert [row.producer_epoch for row in channels.next().transactions] == [2]
    channels.respond(errors.NONE)
    assert new.result() == errors.NONE


def test_without_a_coordinator(channels: Channels) -> None:
    delta = MetadataDelta(channels.image)
    delta.apply(m.RemoveTopicRecord(topic_id=channels.image.topics.by_name["__transaction_state"].topic_id))
    channels.image = delta.build(1, 0)
    assert channels.ask(0).result() == errors.COORDINATOR_NOT_AVAILABLE
