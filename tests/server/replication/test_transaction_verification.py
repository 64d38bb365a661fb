"""The first batch of a transaction waits until the transaction's coordinator confirms the partition (KIP-890)."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from typing import Any

import pytest

from compat.harness.waiting import eventually
from klamm.kproto import apis, errors, records
from klamm.kproto.formats.control_records import end_of_transaction
from klamm.kproto.formats.metadata_records import RemoveTopicRecord
from klamm.kproto.messages.produce import ProduceRequest
from klamm.kproto.records import Record, build_batch
from klamm.log.partition import validation
from klamm.runtime.reply import Reply
from klamm.runtime.runtime import Runtime
from klamm.server.handlers import produce
from klamm.server.replication.transaction_partitions import TransactionOperation
from klamm.server.replication.transaction_verification import RetryLimits, TransactionVerification
from tests.server.replication.replication_harness import TOPIC, TOPIC_ID, Produced, ReplicationHarness

ABORTABLE, ADDS = 11, 12
"""The Produce versions since which clients know TRANSACTION_ABORTABLE, and since which the broker adds partitions."""


class Coordinator:
    """Records the leader's queries until the test responds to them."""

    def __init__(self) -> None:
        self.asked: list[tuple[Any, TransactionOperation, Reply[int]]] = []

    def ask(self, transactional_id: str, producer: Any, partition: Any, operation: TransactionOperation) -> Reply[int]:
        reply: Reply[int] = Reply()
        self.asked.append(((transactional_id, producer, partition), operation, reply))
        return reply

    def close(self) -> None:
        """Part of the interface."""

    def respond(self, code: int = errors.NONE) -> None:
        """Respond to the oldest request."""
        self.asked.pop(0)[2].resolve(code)


@pytest.fixture
async def harness() -> AsyncIterator[ReplicationHarness]:
    harness = ReplicationHarness()
    yield harness
    await harness.stop()


async def started(harness: ReplicationHarness, **settings: str) -> Coordinator:
    """Start one broker whose coordinator requests the test answers."""
    await harness.start(1, **settings)
    harness.create([1])
    coordinator = Coordinator()
    broker = harness[1].broker
    broker.verification = TransactionVerification(
        broker.replicas,
        coordinator,  # type: ignore[arg-type]
        broker.settings,
        Runtime(harness.clock),
        RetryLimits(
            harness[1].config.int("add.partitions.to.txn.retry.backoff.ms"),
            harness[1].config.int("add.partitions.to.txn.retry.backoff.max.ms"),
        ),
    )
    return coordinator


def send(
    harness: ReplicationHarness,
    value: bytes = b"v",
    producer: int = 5,
    sequence: int = 0,
    epoch: int = 0,
    version: int = ABORTABLE,
) -> asyncio.Future[Produced]:
    """Produce one transactional record from a buffer that is overwritten at once."""
    data = bytearray(
        build_batch(
            [Record(0, 1_700_000_000_000, b"k", value)],
            producer_id=producer,
            producer_epoch=epoch,
            base_sequence=sequence,
            transactional=True,
        )
    )
    row = ProduceRequest.TopicProduceData
    rows = [row.PartitionProduceData(index=0, records=memoryview(data))]
    request = ProduceRequest(transactional_id="x", acks=-1, timeout_ms=5000)
    request.topic_data = [row(name=TOPIC, topic_id=TOPIC_ID, partition_data=rows)]
    answer: Any = produce.handle(harness[1].broker, harness[1].context(apis.PRODUCE, version), request)
    harness[1].replicas.read_done()
    if not isinstance(answer, Reply):
        answer, response = Reply(), answer
        answer.resolve(response)
    data[:] = bytes(len(data))
    future: asyncio.Future[Produced] = answer.map(lambda r: r.responses[0].partition_responses[0]).future()
    return future


def end(harness: ReplicationHarness, producer: int = 5, epoch: int = 0) -> None:
    marker = memoryview(bytearray(end_of_transaction(producer, epoch, 0, True, 0)))
    harness[1].replicas.get(TOPIC, 0).append(marker, 0, origin=validation.COORDINATOR)


def values(harness: ReplicationHarness) -> list[bytes | None]:
    """Return all values in the log."""
    data = harness[1].log().read(0, 1 << 20, copied=True).data
    return [r.value for b in records.batches(data) if not b.is_control for r in records.iter_records(b)]


async def test_batches_of_a_producer_wait_in_order_and_others_do_not(harness: ReplicationHarness) -> None:
    coordinator = await started(harness)
    waiting = [send(harness, b"%d" % n, sequence=n) for n in range(3)]
    assert (await harness[1].produced()).base_offset == 0
    await asyncio.sleep(0)
    assert not any(result.done() for result in waiting)
    assert [asked[:2] for asked in coordinator.asked] == [
        (("x", (5, 0), (TOPIC, 0)), TransactionOperation.VERIFY_OR_ABORT)
    ]
    coordinator.respond()
    assert [(await result).base_offset for result in waiting] == [1, 2, 3]
    assert (await send(harness, b"3", sequence=3)).base_offset == 4, "the transaction is open"
    assert values(harness)[1:] == [b"0", b"1", b"2", b"3"]
    end(harness)
    await_next = send(harness, sequence=4)
    assert len(coordinator.asked) == 1, "the next transaction"
    coordinator.respond()
    assert (await await_next).error_code == errors.NONE


@pytest.mark.parametrize(
    ("version", "code", "expected", "has_message"),
    [
        (10, errors.COORDINATOR_NOT_AVAILABLE, errors.NOT_ENOUGH_REPLICAS, True),
        (10, errors.CONCURRENT_TRANSACTIONS, errors.NOT_ENOUGH_REPLICAS, True),
        (ABORTABLE, errors.NETWORK_EXCEPTION, errors.NOT_ENOUGH_REPLICAS, True),
        (ABORTABLE, errors.INVALID_TXN_STATE, errors.INVALID_TXN_STATE, True),
        (ABORTABLE, errors.TRANSACTION_ABORTABLE, errors.TRANSACTION_ABORTABLE, False),
        (ADDS, errors.INVALID_PRODUCER_EPOCH, errors.INVALID_PRODUCER_EPOCH, False),
        (ADDS, errors.NOT_COORDINATOR, errors.NOT_ENOUGH_REPLICAS, True),
    ],
)
async def test_errors_of_the_coordinator(
    harness: ReplicationHarness, version: int, code: int, expected: int, has_message: bool
) -> None:
    coordinator = await started(harness)
    first, second = send(harness, version=version), send(harness, sequence=1, version=version)
    coordinator.respond(code)
    for result in (await first, await second):
        assert (result.error_code, result.base_offset, result.log_start_offset) == (expected, -1, -1)
        assert (result.error_message is not None) is has_message
    assert values(harness) == [] and not coordinator.asked


@pytest.mark.settings("add.partitions.to.txn.retry.backoff.max.ms", "add.partitions.to.txn.retry.backoff.ms")
async def test_a_batch_waits_for_the_end_of_the_transaction_before(harness: ReplicationHarness) -> None:
    """With version 2 a producer begins the next transaction while the markers of the last one are written."""
    settings = {"add_partitions_to_txn_retry_backoff_ms": "1", "add_partitions_to_txn_retry_backoff_max_ms": "60000"}
    coordinator = await started(harness, **settings)
    waiting = send(harness, version=ADDS)
    for _ in range(3):
        await eventually(lambda: bool(coordinator.asked), lambda: "the coordinator is not asked again")
        coordinator.respond(errors.CONCURRENT_TRANSACTIONS)
    await eventually(lambda: bool(coordinator.asked), lambda: "the coordinator is not asked again")
    coordinator.respond()
    assert (await waiting).error_code == errors.NONE


async def test_a_batch_does_not_wait_for_ever(harness: ReplicationHarness) -> None:
    coordinator = await started(harness, add_partitions_to_txn_retry_backoff_max_ms="0")
    waiting = send(harness, version=ADDS)
    coordinator.respond(errors.CONCURRENT_TRANSACTIONS)
    assert (await waiting).error_code == errors.CONCURRENT_TRANSACTIONS


@pytest.mark.settings("transaction.partition.verification.enable")
async def test_without_verification_nothing_is_asked(harness: ReplicationHarness) -> None:
    coordinator = await started(harness, transaction_partition_verification_enable="false")
    assert (await send(harness)).error_code == errors.NONE
    assert not coordinator.asked
    adding = send(harness, producer=6, version=ADDS)
    assert [asked[1] for asked in coordinator.asked] == [TransactionOperation.ADD], "the client relies on it"
    coordinator.respond()
    assert (await adding).error_code == errors.NONE


async def test_a_confirmation_after_the_marker_opens_no_transaction(harness: ReplicationHarness) -> None:
    coordinator = await started(harness)
    waiting = send(harness)
    end(harness)
    coordinator.respond()
    assert (await waiting).error_code == errors.INVALID_TXN_STATE


async def test_the_marker_of_the_transaction_before_does_not_end_the_verification(harness: ReplicationHarness) -> None:
    """With version 2 the marker raises the epoch to that of the next transaction, whose first batch may wait for it."""
    coordinator = await started(harness)
    first = send(harness, b"first", version=ADDS)
    coordinator.respond()
    assert (await first).error_code == errors.NONE
    second = send(harness, b"second", epoch=1, version=ADDS)
    end(harness, epoch=1)
    coordinator.respond()
    assert (await second).error_code == errors.NONE
    late = send(harness, b"late", epoch=1, sequence=1, version=ADDS)
    end(harness, epoch=2)
    assert (await late).error_code == errors.NONE, "its transaction was open"
    too_late = send(harness, b"too late", epoch=1, sequence=2, version=ADDS)
    coordinator.respond()
    assert (await too_late).error_code == errors.INVALID_PRODUCER_EPOCH
    assert values(harness) == [b"first", b"second", b"late"]


async def test_the_leader_changes_while_a_batch_waits(harness: ReplicationHarness) -> None:
    coordinator = await started(harness)
    waiting = send(harness)
    harness.change(leader=2, replicas=[1, 2], isr=[1, 2], directories=[bytes(15) + b"\1"] * 2)
    coordinator.respond()
    assert (await waiting).error_code == errors.NOT_LEADER_OR_FOLLOWER


async def test_the_topic_is_deleted_while_a_batch_waits(harness: ReplicationHarness) -> None:
    """Clients that use topic names do not know UNKNOWN_TOPIC_ID, and would not retry."""
    coordinator = await started(harness)
    waiting = send(harness)
    harness.publish(RemoveTopicRecord(topic_id=TOPIC_ID))
    coordinator.respond()
    assert (await waiting).error_code == errors.UNKNOWN_TOPIC_OR_PARTITION


async def test_each_epoch_is_confirmed_on_its_own(harness: ReplicationHarness) -> None:
    coordinator = await started(harness)
    old, new = send(harness, b"old"), send(harness, b"new", epoch=1)
    coordinator.respond(errors.INVALID_PRODUCER_EPOCH)
    assert (await old).error_code == errors.INVALID_PRODUCER_EPOCH
    assert [asked[0][1] for asked in coordinator.asked] == [(5, 1)]
    coordinator.respond()
    assert (await new).error_code == errors.NONE
    late = send(harness, b"late", epoch=0, sequence=1)
    coordinator.respond()
    assert (await late).error_code == errors.INVALID_PRODUCER_EPOCH
    assert values(harness) == [b"new"]


async def test_a_producer_of_version_2_begins_with_sequence_0(harness: ReplicationHarness) -> None:
    coordinator = await started(harness)
    waiting = send(harness, sequence=1, version=ADDS)
    coordinator.respond()
    assert (await waiting).error_code == errors.OUT_OF_ORDER_SEQUENCE_NUMBER


async def test_a_request_has_one_transactional_producer(harness: ReplicationHarness) -> None:
    coordinator = await started(harness)
    row = ProduceRequest.TopicProduceData
    rows = []
    for index in range(2):
        fields = {"producer_id": 5 + index, "producer_epoch": 0, "base_sequence": 0, "transactional": True}
        data = build_batch([Record(0, 1_700_000_000_000, b"k", b"v")], **fields)
        rows.append(row.PartitionProduceData(index=index, records=memoryview(bytearray(data))))
    request = ProduceRequest(transactional_id="x", acks=-1, timeout_ms=5000)
    request.topic_data = [row(name=TOPIC, partition_data=rows)]
    answer: Any = produce.handle(harness[1].broker, harness[1].context(apis.PRODUCE, ABORTABLE), request)
    codes = [result.error_code for result in answer.responses[0].partition_responses]
    assert codes == [errors.INVALID_PRODUCER_ID_MAPPING] * 2 and not coordinator.asked


async def test_the_local_coordinator_confirms_at_once_unless_a_batch_is_queued(harness: ReplicationHarness) -> None:
    coordinator = await started(harness)
    verification, partition = harness[1].broker.verification, harness[1].replicas.get(TOPIC, 0)
    queued = send(harness, b"queued")
    asked: list[Any] = []
    verification.confirms_here = lambda *arguments: not asked.append(arguments)
    assert not verification.verify_now("x", TransactionOperation.VERIFY, [(partition, (5, 0, 1))])
    assert (await send(harness, b"other", producer=6, version=ADDS)).error_code == errors.NONE
    assert (await send(harness, b"open", producer=6, sequence=1, version=ADDS)).error_code == errors.NONE
    assert (asked, len(coordinator.asked)) == ([("x", (6, 0), {(TOPIC, 0)}, True)], 1)
    coordinator.respond()
    assert (await queued).error_code == errors.NONE
    assert values(harness) == [b"other", b"open", b"queued"]
