"""The requests of one transactional id: what a client library sends to write, commit offsets, and end a transaction."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Any, Final

from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from klamm.kproto.messages.add_offsets_to_txn import AddOffsetsToTxnRequest
from klamm.kproto.messages.add_partitions_to_txn import AddPartitionsToTxnRequest, AddPartitionsToTxnTopic
from klamm.kproto.messages.end_txn import EndTxnRequest
from klamm.kproto.messages.init_producer_id import InitProducerIdRequest
from klamm.kproto.messages.produce import ProduceRequest
from klamm.kproto.records import Record, build_batch
from tests.sim.checks.history import Key
from tests.sim.clients.client import Client, Coordinator, RetriableFailure

COMMITTED, ABORTED, UNKNOWN = "committed", "aborted", "unknown"

RETRIABLE: Final = {
    errors.BROKER_NOT_AVAILABLE,
    errors.CONCURRENT_TRANSACTIONS,
    errors.COORDINATOR_LOAD_IN_PROGRESS,
    errors.COORDINATOR_NOT_AVAILABLE,
    errors.FENCED_LEADER_EPOCH,
    errors.KAFKA_STORAGE_ERROR,
    errors.LEADER_NOT_AVAILABLE,
    errors.NETWORK_EXCEPTION,
    errors.NOT_COORDINATOR,
    errors.NOT_ENOUGH_REPLICAS,
    errors.NOT_ENOUGH_REPLICAS_AFTER_APPEND,
    errors.NOT_LEADER_OR_FOLLOWER,
    errors.OFFSET_NOT_AVAILABLE,
    errors.OPERATION_NOT_ATTEMPTED,
    errors.REQUEST_TIMED_OUT,
    errors.UNKNOWN_LEADER_EPOCH,
    errors.UNKNOWN_TOPIC_OR_PARTITION,
}
_LOST: Final = {
    errors.INVALID_PRODUCER_EPOCH,
    errors.INVALID_PRODUCER_ID_MAPPING,
    errors.INVALID_TXN_STATE,
    errors.OUT_OF_ORDER_SEQUENCE_NUMBER,
    errors.PRODUCER_FENCED,
    errors.TRANSACTION_ABORTABLE,
    errors.UNKNOWN_PRODUCER_ID,
}
"""The transaction has timed out, or cannot continue."""


class SessionLost(Exception):
    """The producer must initialize again."""


@dataclass
class Transaction:
    """What a producer knows of one transaction."""

    name: str
    values: dict[Key, list[bytes]] = field(default_factory=dict)
    outcome: str = ABORTED
    transactional_id: str = ""
    inputs: list[bytes] = field(default_factory=list)
    """The records whose offsets a processor commits in it."""
    may_be_forced: bool = False
    """Whether a test may have committed it in its producer's place, with whatever it contained by then."""


class Session:
    """`is_new`: brokers add the partitions, and each transaction has its own producer epoch (KIP-890)."""

    def __init__(self, client: Client, name: str, *, is_new: bool, timeout_ms: int) -> None:
        self.client, self.name, self.is_new, self.timeout_ms = client, name, is_new, timeout_ms
        self.producer: tuple[int, int] | None = None
        """Producer id and epoch; None before `start`."""
        self.coordinator = Coordinator(client, name, is_group=False)
        self.key_of: Callable[[bytes], bytes | None] = lambda value: None
        """Returns the record key for a value."""
        self._sequences: dict[Key, int] = {}

    async def start(self) -> None:
        """Get a producer epoch. It aborts the transaction that an earlier producer has left open."""
        request = InitProducerIdRequest(transactional_id=self.name, transaction_timeout_ms=self.timeout_ms)
        response = await self._insist(request, 5 if self.is_new else 4)
        if response.error_code:
            self.client.unexpected(f"no producer for {self.name}: {errors.name_of(response.error_code)}")
        self._use(response.producer_id, response.producer_epoch)

    def _use(self, producer_id: int, epoch: int) -> None:
        if self.producer != (producer_id, epoch):
            self.producer, self._sequences = (producer_id, epoch), {}

    async def write(self, transaction: Transaction, key: Key, values: list[bytes]) -> None:
        """Append records in the transaction. Raises SessionLost."""
        if not self.is_new and key not in transaction.values:
            await self._add(key)
        transaction.values.setdefault(key, []).extend(values)
        await self._produce(key, values)
        if self.client.work_ms:
            await self.client.rest(self.client.work_ms)

    async def _add(self, key: Key) -> None:
        producer_id, epoch = self.producer or (-1, -1)
        request = AddPartitionsToTxnRequest(
            v3_and_below_transactional_id=self.name,
            v3_and_below_producer_id=producer_id,
            v3_and_below_producer_epoch=epoch,
            v3_and_below_topics=[AddPartitionsToTxnTopic(name=key[0], partitions=[key[1]])],
        )
        while True:
            response = await self._insist(request, 3)
            code = response.results_by_topic_v3_and_below[0].results_by_partition[0].partition_error_code
            if code not in RETRIABLE:
                break
            await self._rest()
        self.check("add", code)

    async def add_group(self, group: str) -> None:
        """AddOffsetsToTxn, which new clients leave to the broker. Raises SessionLost."""
        if self.is_new:
            return
        producer_id, epoch = self.producer or (-1, -1)
        request = AddOffsetsToTxnRequest(
            transactional_id=self.name, producer_id=producer_id, producer_epoch=epoch, group_id=group
        )
        self.check("add group", (await self._insist(request, 3)).error_code)

    async def _produce(self, key: Key, values: list[bytes]) -> None:
        producer_id, epoch = self.producer or (-1, -1)
        sequence = self._sequences.get(key, 0)
        self._sequences[key] = sequence + len(values)
        rows = [Record(n, self.client.cluster.time_ms, self.key_of(value), value) for n, value in enumerate(values)]
        data = build_batch(
            rows, producer_id=producer_id, producer_epoch=epoch, base_sequence=sequence, transactional=True
        )
        topic = ProduceRequest.TopicProduceData
        part = topic.PartitionProduceData(index=key[1], records=data)
        request = ProduceRequest(
            transactional_id=self.name, acks=-1, timeout_ms=1500, topic_data=[topic(name=key[0], partition_data=[part])]
        )
        while True:
            try:
                response = await self.client.ask(await self.client.leader(key), request, 12 if self.is_new else 11)
                code = response.responses[0].partition_responses[0].error_code
            except (KafkaError, RetriableFailure):
                code = errors.NETWORK_EXCEPTION
            if code == errors.DUPLICATE_SEQUENCE_NUMBER:
                return
            if code not in RETRIABLE:
                break
            self.client.forget_leader(key)
            await self._rest()
        self.check("produce", code)

    async def end(self, transaction: Transaction, *, commit: bool) -> None:
        """Commit or abort, and set the transaction's outcome. Raises SessionLost."""
        producer_id, epoch = self.producer or (-1, -1)
        request = EndTxnRequest(
            transactional_id=self.name, producer_id=producer_id, producer_epoch=epoch, committed=commit
        )
        may_be_decided = False
        if commit:
            transaction.outcome = UNKNOWN  # also if the client dies meanwhile
        while True:
            try:
                response = await self.coordinator.ask(request, 5 if self.is_new else 3)
            except RetriableFailure:
                may_be_decided = True
            else:
                code = response.error_code
                if code not in RETRIABLE:
                    break
                # The decision may be in the log, but not replicated in time.
                may_be_decided = may_be_decided or code == errors.COORDINATOR_NOT_AVAILABLE
            await self._rest()
        if code in _LOST and not may_be_decided:
            transaction.outcome = ABORTED
        self.check("end", code)
        if commit:
            transaction.outcome = COMMITTED
        if self.is_new:
            self._use(response.producer_id, response.producer_epoch)

    def check(self, what: str, code: int) -> None:
        """Raises Lost if the producer must initialize again; any other error is a failure of the run."""
        if code in _LOST:
            self.client.history.counts[f"{what}: {errors.name_of(code)}"] += 1
            raise SessionLost
        if code:
            self.client.unexpected(f"{self.name}, {what}: {errors.name_of(code)}")

    async def _insist(self, request: Any, version: int) -> Any:
        """The coordinator's first response that is no reason to retry."""
        while True:
            try:
                response = await self.coordinator.ask(request, version)
                if getattr(response, "error_code", errors.NONE) not in RETRIABLE:
                    return response
            except RetriableFailure:
                pass
            await self._rest()

    async def _rest(self) -> None:
        self.coordinator.forget()
        await self.client.rest()
