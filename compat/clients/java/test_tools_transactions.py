"""Tests kafka-transactions."""

from __future__ import annotations

import re
from typing import NamedTuple

import pytest

from compat.clients.java.tools import Cli
from compat.clients.scenario import free_name
from compat.harness.waiting import wait_until
from klamm.kproto import errors
from klamm.kproto.messages.add_partitions_to_txn import (
    AddPartitionsToTxnRequest,
    AddPartitionsToTxnResponse,
    AddPartitionsToTxnTopic,
)
from klamm.kproto.messages.find_coordinator import FindCoordinatorRequest, FindCoordinatorResponse
from klamm.kproto.messages.init_producer_id import InitProducerIdRequest, InitProducerIdResponse
from klamm.kproto.messages.produce import ProduceRequest, ProduceResponse
from klamm.kproto.records import Record, build_batch
from klamm.testing.wire import WireClient

pytestmark = pytest.mark.needs("java", "javac", "mvn")

TOOL = "kafka-transactions"


class Open(NamedTuple):
    """An open transaction with one record."""

    name: str
    topic: str
    producer_id: int


@pytest.fixture
def transaction(cli: Cli) -> Open:
    name, topic = free_name("transaction"), free_name("traded")
    cli.create_topic(topic)
    with WireClient(cli.bootstrap, timeout_s=20) as client:

        def begun() -> InitProducerIdResponse | None:
            client.ask(FindCoordinatorRequest(key=name, key_type=1), 3, FindCoordinatorResponse)
            request = InitProducerIdRequest(transactional_id=name, transaction_timeout_ms=60000)
            answer = client.ask(request, 4, InitProducerIdResponse)
            return None if answer.error_code else answer

        producer = wait_until(begun, "there is no coordinator")
        assert producer is not None
        request = AddPartitionsToTxnRequest(
            v3_and_below_transactional_id=name,
            v3_and_below_producer_id=producer.producer_id,
            v3_and_below_producer_epoch=producer.producer_epoch,
            v3_and_below_topics=[AddPartitionsToTxnTopic(name=topic, partitions=[0])],
        )

        def is_added() -> bool:
            answer = client.ask(request, 3, AddPartitionsToTxnResponse)
            code = answer.results_by_topic_v3_and_below[0].results_by_partition[0].partition_error_code
            assert code in (errors.NONE, errors.UNKNOWN_TOPIC_OR_PARTITION)
            return code == errors.NONE

        wait_until(is_added, "the coordinator does not know the new topic")
        batch = build_batch(
            [Record(0, 1, None, b"v")],
            producer_id=producer.producer_id,
            producer_epoch=producer.producer_epoch,
            base_sequence=0,
            transactional=True,
        )
        data = ProduceRequest.TopicProduceData
        part = data.PartitionProduceData(index=0, records=batch)
        produce = ProduceRequest(
            transactional_id=name, acks=-1, timeout_ms=5000, topic_data=[data(name=topic, partition_data=[part])]
        )

        def is_appended() -> bool:
            code = client.ask(produce, 11, ProduceResponse).responses[0].partition_responses[0].error_code
            assert code in (errors.NONE, errors.NOT_LEADER_OR_FOLLOWER)
            return code == errors.NONE

        wait_until(is_appended, "the new topic has no leader")
    return Open(name, topic, producer.producer_id)


def rows(lines: list[str]) -> list[dict[str, str]]:
    header, *found = (re.split(r"\s+", line.strip()) for line in lines)
    return [dict(zip(header, row, strict=False)) for row in found]


def state(cli: Cli, name: str) -> str:
    (row,) = rows(cli.ok(TOOL, "describe", "--transactional-id", name).lines)
    return row["TransactionState"]


def test_list_and_describe(cli: Cli, transaction: Open) -> None:
    listed = {row["TransactionalId"]: row for row in rows(cli.ok(TOOL, "list").lines)}
    assert listed[transaction.name]["ProducerId"] == str(transaction.producer_id)
    assert listed[transaction.name]["TransactionState"] == "Ongoing"
    (row,) = rows(cli.ok(TOOL, "describe", "--transactional-id", transaction.name).lines)
    assert (row["TransactionTimeoutMs"], row["TopicPartitions"]) == ("60000", f"{transaction.topic}-0")
    producers = cli.ok(TOOL, "describe-producers", "--topic", transaction.topic, "--partition", 0)
    (producer,) = rows(producers.lines)
    assert (producer["ProducerId"], producer["CurrentTransactionStartOffset"]) == (str(transaction.producer_id), "0")


def test_abort(cli: Cli, transaction: Open) -> None:
    cli.ok(TOOL, "abort", "--topic", transaction.topic, "--partition", 0, "--start-offset", 0)
    producers = cli.ok(TOOL, "describe-producers", "--topic", transaction.topic, "--partition", 0)
    (producer,) = rows(producers.lines)
    assert producer["CurrentTransactionStartOffset"] == "None"


def test_terminate(cli: Cli, transaction: Open) -> None:
    cli.ok(TOOL, "forceTerminateTransaction", "--transactionalId", transaction.name)
    wait_until(lambda: state(cli, transaction.name) in ("Empty", "CompleteAbort"), "the transaction does not end")


def test_no_transaction_hangs(cli: Cli, transaction: Open) -> None:
    """`find-hanging` must not report an open transaction that its coordinator still tracks."""
    found = cli.ok(TOOL, "find-hanging", "--topic", transaction.topic, "--max-transaction-timeout", 0)
    assert transaction.topic not in found.out
