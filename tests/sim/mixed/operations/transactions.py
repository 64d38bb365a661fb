"""Runs transactions one request at a time, so that they stay open during other operations and faults."""

from dataclasses import dataclass, field

from tests.sim.checks.history import Violation
from tests.sim.clients.client import RetriableFailure
from tests.sim.mixed.model.partition import Transaction
from tests.sim.mixed.operations.offsets import GROUP_ERRORS, MEMBERLESS, new_commit, offset_key
from tests.sim.mixed.operations.records import (
    LATEST,
    SEQUENCE_ERRORS,
    list_offset,
    new_records,
    produce_by_control,
    send,
)
from tests.sim.mixed.operations.table import all_partitions, brokers, operation, partitions
from tests.sim.mixed.worker import OFFSETS, TRANSACTIONS, request

IDS = ("x0", "x1", "x2")
_FENCED = (
    *SEQUENCE_ERRORS,
    "INVALID_PRODUCER_ID_MAPPING",
    "INVALID_TXN_STATE",
    "PRODUCER_FENCED",
    "TRANSACTION_ABORTABLE",
)
_RETRIES = 5


@dataclass
class Producer:
    name: str
    producer_id: int
    epoch: int
    has_new_protocol: bool
    """Whether it uses the protocol of KIP-890, in which each transaction has its own epoch."""
    transaction: Transaction | None = None
    sequences: dict = field(default_factory=dict)
    offsets: dict = field(default_factory=dict)
    began: int = 0

    @property
    def fields(self):
        return {"transactional_id": self.name, "producer_id": self.producer_id, "producer_epoch": self.epoch}


def idle_ids(world):
    return [name for name in IDS if name not in world.busy]


@operation(
    "InitProducerId",
    "AddPartitionsToTxn",
    "AddOffsetsToTxn",
    "TxnOffsetCommit",
    "EndTxn",
    on=idle_ids,
    weight=8,
)
async def continue_transaction(worker, name):
    """Send a producer's next request. After a failure, a new producer takes over the transactional id."""
    world = worker.world
    with world.using(name):
        producer = world.sessions.pop(name, None)
        if producer is None or worker.chance(0.05):
            producer = await initialize(worker, name)
        elif producer.transaction is not None and worker.chance(0.35):
            await _end(worker, producer, is_commit=worker.chance(0.6))
        elif targets := partitions(world):
            if producer.transaction is None:
                producer.transaction = Transaction()
                producer.began = worker.model.tick()
            write = _write_records if worker.chance(0.7) else _write_offset
            await write(worker, producer, worker.draw.choice(targets))
        world.sessions[name] = producer


async def _retrying(worker, producer, attempt):
    """Repeat a request as a client library does.

    In the old protocol, a delayed copy can become part of the next transaction (KAFKA-17754). So an old producer
    repeats only what the broker has certainly refused.
    """
    for _ in range(_RETRIES):
        try:
            return await attempt()
        except RetriableFailure as failure:
            if not producer.has_new_protocol and "CONCURRENT_TRANSACTIONS" not in str(failure):
                raise
            await worker.client.rest()
    return await attempt()


async def _ask_coordinator(worker, producer, message):
    return await _retrying(
        worker, producer, lambda: worker.ask_coordinator(TRANSACTIONS, producer.name, message, refusals=_FENCED)
    )


async def initialize(worker, name):
    """Get a new producer epoch, which aborts an open transaction."""
    has_new_protocol = worker.chance(0.5)
    timeout_ms = worker.draw.choice((1500, 600_000, 600_000))
    message = request(
        "InitProducerId", 5 if has_new_protocol else 4, transactional_id=name, transaction_timeout_ms=timeout_ms
    )
    with worker.model.writing({("transactional id", name): True}):
        response = await worker.ask_coordinator(TRANSACTIONS, name, message)
    return Producer(name, response.producer_id, response.producer_epoch, has_new_protocol)


async def _write_records(worker, producer, partition):
    if not producer.has_new_protocol:
        fields = {**producer.fields, "topics": [{"name": partition.topic, "partitions": [partition.index]}]}
        old_fields = {f"v3_and_below_{name}": value for name, value in fields.items()}
        await _ask_coordinator(worker, producer, request("AddPartitionsToTxn", 3, **old_fields))
    batch = new_records(worker, partition, producer.transaction)
    sequence = producer.sequences.get(partition, 0)
    options = {"version": 13 if producer.has_new_protocol else 11, "base_sequence": sequence, "refusals": _FENCED}
    await _retrying(worker, producer, lambda: send(worker, partition, batch, **options, **producer.fields))
    producer.sequences[partition] = sequence + len(batch)


async def _write_offset(worker, producer, partition):
    group = worker.draw.choice(MEMBERLESS)
    if offset_key(group, partition) in producer.offsets:
        return  # a delayed copy of the first request could overtake this one
    await worker.ask_any(request("FindCoordinator", coordinator_keys=[group]))
    if not producer.has_new_protocol:
        await _ask_coordinator(worker, producer, request("AddOffsetsToTxn", 3, group_id=group, **producer.fields))
    offset, topics = new_commit(worker, partition)
    is_by_name = not producer.has_new_protocol
    if is_by_name and worker.world.is_predecessor_known(partition):
        worker.model.maybe_for_predecessor.add(offset)
    worker.note(producer.name, "commits", offset, "for", group, partition)
    message = request(
        "TxnOffsetCommit", 6 if producer.has_new_protocol else 4, group_id=group, topics=topics, **producer.fields
    )
    refusals = (*_FENCED, *GROUP_ERRORS)
    await _retrying(worker, producer, lambda: worker.ask_coordinator(OFFSETS, group, message, refusals=refusals))
    producer.offsets[offset_key(group, partition)] = offset


async def _end(worker, producer, *, is_commit):
    transaction = producer.transaction
    transaction.may_commit = is_commit
    worker.note(producer.name, "commits" if is_commit else "aborts", producer.fields)
    message = request("EndTxn", 5 if producer.has_new_protocol else 3, committed=is_commit, **producer.fields)
    with worker.model.writing(producer.offsets if is_commit else {}, began=producer.began):
        response = await _ask_coordinator(worker, producer, message)
    transaction.resolve(is_commit, producer.name)
    producer.transaction = None
    producer.offsets = {}
    if producer.has_new_protocol:
        producer.producer_id = response.producer_id
        producer.epoch = response.producer_epoch
        producer.sequences = {}


@operation("produce", on=partitions)
async def produce_in_transaction(worker, partition):
    state = worker.draw.choice(("committed", "aborted", "open"))
    transaction = Transaction(may_commit=state == "committed")
    name = (await produce_by_control(worker, partition, transaction, state))["transactional_id"]
    if state == "open":
        worker.world.sessions[name] = transaction
    else:
        transaction.resolve(state == "committed", name)


def opened_by_control(world):
    return [name for name, session in world.sessions.items() if isinstance(session, Transaction)]


@operation("end_transaction", on=opened_by_control)
async def end_transaction(worker, name):
    transaction = worker.world.sessions.pop(name)
    transaction.may_commit = worker.chance(0.5)
    await worker.control(
        "end_transaction", transactional_id=name, commit=transaction.may_commit, allow=["partial-commit"]
    )
    transaction.resolve(transaction.may_commit, name)


async def abort_all(worker):
    """Abort the open transactions. Fails until none is left."""
    if TRANSACTIONS not in worker.world.image.topics.by_name:
        return
    states = ["Ongoing", "PrepareCommit", "PrepareAbort", "PrepareEpochFence"]
    message = request("ListTransactions", state_filters=states, producer_id_filters=[])
    for node_id in brokers(worker.world):
        for row in (await worker.ask(node_id, message)).transaction_states:
            await initialize(worker, row.transactional_id)
            raise RetriableFailure(f"the transaction of {row.transactional_id} has not ended")


def known_ids(world):
    return IDS if TRANSACTIONS in world.image.topics.by_name else []


@operation("DescribeTransactions", on=known_ids, is_read=True)
async def describe_transaction(worker, name):
    began = worker.model.tick()
    producer = worker.world.sessions.get(name)
    known = (-1, -1) if producer is None else (producer.producer_id, producer.epoch)
    message = request("DescribeTransactions", transactional_ids=[name])
    response = await worker.ask_coordinator(
        TRANSACTIONS, name, message, is_read=True, expected=["TRANSACTIONAL_ID_NOT_FOUND"]
    )
    (row,) = response.transaction_states
    worker.model.check(("transactional id", name), None if row.error_code else True, began)
    if not row.error_code and row.producer_id == known[0] and row.producer_epoch < known[1]:
        raise Violation(f"the epoch of {name} goes back from {known[1]} to {row.producer_epoch}")


@operation("ListTransactions", on=known_ids, is_read=True)
async def list_transactions(worker, name):
    began = worker.model.tick()
    message = request("ListTransactions", state_filters=[], producer_id_filters=[])
    response = await worker.ask_coordinator(TRANSACTIONS, name, message, is_read=True)
    listed = {row.transactional_id: True for row in response.transaction_states}
    worker.model.check(("transactional id", name), listed.get(name), began)


@operation("DescribeProducers", on=all_partitions, is_read=True)
async def describe_producers(worker, partition):
    """Check that no transaction hangs in a partition after the coordinators have ended all of them."""
    message = request("DescribeProducers", topics=[{"name": partition.topic, "partition_indexes": [partition.index]}])
    response = await worker.ask_leader(partition, message, is_read=True)
    if worker.world.has_open_transactions:
        return
    for row in response.topics[0].partitions[0].active_producers:
        if row.current_txn_start_offset >= 0:
            await abort_all(worker)  # a listing misses a transaction whose coordinator moves meanwhile
            raise RetriableFailure(f"a transaction hangs in {partition}: {row}")
    end = (await list_offset(worker, partition, LATEST)).offset
    if (await list_offset(worker, partition, LATEST, 1)).offset < end:
        raise RetriableFailure(f"the last stable offset of {partition} stays below its end")
