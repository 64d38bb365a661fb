"""Simulated producers with acks=all: idempotent ones with several batches in flight, and plain ones that may write
duplicates.

A producer never drops a batch. It resends all unacknowledged batches in order until it is stopped.
"""

from __future__ import annotations

import asyncio
import struct
from typing import Any, Final, NamedTuple

from klamm.kproto import errors, records
from klamm.kproto.errors import KafkaError
from klamm.kproto.messages.init_producer_id import InitProducerIdRequest
from klamm.kproto.messages.produce import ProduceRequest
from klamm.kproto.records import Record, build_batch
from klamm.runtime.entropy import SeededEntropy
from tests.sim.checks.history import Key, Ledger
from tests.sim.clients.client import Client, RetriableFailure

_VERSION: Final = 9
_LATER: Final = {
    errors.NOT_LEADER_OR_FOLLOWER,
    errors.UNKNOWN_TOPIC_OR_PARTITION,
    errors.LEADER_NOT_AVAILABLE,
    errors.NOT_ENOUGH_REPLICAS,
    errors.NOT_ENOUGH_REPLICAS_AFTER_APPEND,
    errors.REQUEST_TIMED_OUT,
    errors.KAFKA_STORAGE_ERROR,
    errors.UNKNOWN_LEADER_EPOCH,
    errors.FENCED_LEADER_EPOCH,
    errors.NETWORK_EXCEPTION,
    errors.COORDINATOR_LOAD_IN_PROGRESS,
    errors.BROKER_NOT_AVAILABLE,
}
_LOST: Final = {
    errors.OUT_OF_ORDER_SEQUENCE_NUMBER,
    errors.UNKNOWN_PRODUCER_ID,
    errors.INVALID_PRODUCER_EPOCH,
}
_REMEMBERED_BATCHES: Final = 5
_LARGE: Final = bytes(1000)
"""The key of some records, so that large writes meet small ones."""


_REFUSED: Final = {errors.CORRUPT_MESSAGE, errors.INVALID_RECORD, errors.INVALID_TIMESTAMP}
"""What a careless batch may meet; the next one will be right."""


def _careless(batch: bytes, draw: SeededEntropy) -> bytes:
    """The same records under a header that is wrong somewhere, as some clients write it."""
    data = bytearray(batch)
    field, layout, values = (
        (records.PARTITION_LEADER_EPOCH_AT, ">i", (0, 7, 2**31 - 1)),
        (records.MAX_TIMESTAMP_AT, ">q", (-1, 0, 2**62)),
        (records.BASE_OFFSET_AT, ">q", (5, -1)),
        (records.LAST_OFFSET_DELTA_AT, ">i", (0, 9, 2**31 - 1)),
        (records.COUNT_AT, ">i", (0, 1, 9)),
    )[draw.randrange(5)]
    struct.pack_into(layout, data, field, values[draw.randrange(len(values))])
    struct.pack_into(">I", data, records.CRC_AT, records.crc32c(data[records.ATTRIBUTES_AT :]))
    return bytes(data)


class _Batch(NamedTuple):
    sequence: int
    values: list[bytes]
    number: int


class Producer:
    """One producer of one partition."""

    def __init__(
        self, client: Client, key: Key, name: str, *, is_idempotent: bool, window: int, pause_ms: float
    ) -> None:
        self.client, self.key, self.name = client, key, name
        self.is_idempotent, self.window, self.pause_ms = is_idempotent, window, pause_ms
        self.ledger: Ledger = client.history.ledger(key)
        if not is_idempotent:
            self.ledger.repeated.add(name)
            self.window = 1
        self.is_ending = False
        self._producer_id, self._epoch, self._sequence = -1, -1, 0
        self._count = self._batch_count = 0
        self._waiting: list[_Batch] = []
        self._has_begun = self._has_begun_late = False
        """Whether a batch of this producer id is in the log; whether one came in before those in front of it."""
        self._acknowledged_era = client.history.era
        """The era of the last acknowledgement. A loss since then may have removed all batches of this producer."""

    async def run(self) -> None:
        """Until `is_ending`, and then until all is acknowledged."""
        while self._waiting or not self.is_ending:
            try:
                if self.is_idempotent and self._producer_id < 0:
                    await self._new_producer_id()
                while self._has_room() and not self.is_ending:
                    self._add()
                await self._send()
            except RetriableFailure:
                self.client.history.counts["produce retries"] += 1
                await self.client.rest()
            if not self.is_ending:
                await self.client.rest(self.pause_ms)

    async def _new_producer_id(self) -> None:
        client = self.client
        try:
            request = InitProducerIdRequest(transactional_id=None, transaction_timeout_ms=60000, producer_epoch=-1)
            answer = await client.ask(client.any_broker(), request, 4)
        except KafkaError as error:
            raise RetriableFailure(str(error)) from None
        if answer.error_code:
            raise RetriableFailure(errors.name_of(answer.error_code))
        self._producer_id, self._epoch = answer.producer_id, answer.producer_epoch
        self._sequence = 0
        self._has_begun = self._has_begun_late = False
        client.cluster.new_producer_id(self._producer_id)
        for index, batch in enumerate(self._waiting):
            self._waiting[index] = batch._replace(sequence=self._sequence)
            self._sequence += len(batch.values)

    def _has_room(self) -> bool:
        """Return whether another batch may be sent. The leader must still recognize a retry of the oldest one."""
        since_oldest = self._batch_count - self._waiting[0].number if self._waiting else 0
        return len(self._waiting) < self.window and since_oldest < _REMEMBERED_BATCHES

    def _add(self) -> None:
        draw = self.client.random
        count = 1 + draw.randrange(4)
        values = [f"{self.name}/{self._count + n}".encode() for n in range(count)]
        self._count += count
        self._waiting.append(_Batch(self._sequence, values, self._batch_count))
        self._batch_count += 1
        self._sequence += count

    async def _send(self) -> None:
        """Send the waiting batches in order, and record the results. Raises RetriableFailure if one needs a retry."""
        client, era = self.client, self.client.history.era
        address = await client.leader(self.key)
        batches = list(self._waiting)
        for batch in batches:
            self.ledger.sent.update(batch.values)
        tasks = [client.owner.spawn(self._ask(address, batch)) for batch in batches]
        answers = [await task for task in tasks]
        problem = ""
        for batch, answer in zip(batches, answers, strict=True):
            if isinstance(answer, KafkaError):
                client.forget_leader(self.key)
                problem = problem or str(answer)
                continue
            problem = self._answered(batch, answer, era, problem) or problem
        if problem:
            raise RetriableFailure(problem)

    async def _ask(self, address: Any, batch: _Batch) -> Any:
        now_ms = self.client.cluster.time_ms
        key = _LARGE if batch.sequence % 7 == 0 else None
        rows = [Record(index, now_ms, key, value) for index, value in enumerate(batch.values)]
        data = build_batch(
            rows,
            producer_id=self._producer_id,
            producer_epoch=self._epoch,
            base_sequence=batch.sequence if self.is_idempotent else -1,
        )
        if (self._has_begun or self.window == 1) and self.client.random.random() < 0.05:
            # Not the first of several: without it a leader would take the second for the first, as Kafka's does.
            data = _careless(data, self.client.random)
        topic = ProduceRequest.TopicProduceData
        request = ProduceRequest(
            acks=-1,
            timeout_ms=1500,
            topic_data=[
                topic(
                    name=self.key[0],
                    partition_data=[topic.PartitionProduceData(index=self.key[1], records=data)],
                )
            ],
        )
        try:
            return await self.client.ask(address, request, _VERSION)
        except KafkaError as error:
            return error

    def _answered(self, batch: _Batch, answer: Any, era: int, problem: str) -> str:
        """Take one answer; gives why it is to be sent again, if it is."""
        history = self.client.history
        result = answer.responses[0].partition_responses[0]
        code = result.error_code
        if code in (errors.NONE, errors.DUPLICATE_SEQUENCE_NUMBER):
            if batch in self._waiting:
                self._waiting.remove(batch)
            if problem and self.is_idempotent and era == history.era:
                # Behind a batch that failed only a repetition of what is there already may succeed.
                history.counts["acknowledged behind a failure"] += 1
                # Of a producer that it knows nothing of a leader takes any sequence, as Kafka's does: one that has
                # refused the first batch and is let write again meanwhile begins with the next.
                may_be_unknown = not self._has_begun or era != self._acknowledged_era
                self._has_begun_late = self._has_begun_late or may_be_unknown
            self._has_begun, self._acknowledged_era = True, era
            if era == history.era and code == errors.NONE:
                self.ledger.acknowledge(result.base_offset, batch.values)
                history.counts["records acknowledged"] += len(batch.values)
            return ""
        history.counts[f"produce: {errors.name_of(code)}"] += 1
        if code in _LOST:
            if not problem:
                if self._has_begun_late:
                    history.counts["producer starts over, its first batch was refused"] += 1
                    self.ledger.repeated.add(self.name)
                elif not history.is_lossy:
                    self.ledger.fail("I4", f"{self.name} is told {errors.name_of(code)} of sequence {batch.sequence}")
                self._producer_id = -1
            return errors.name_of(code)
        if code in _REFUSED:
            return errors.name_of(code)
        if code not in _LATER:
            self.client.unexpected(f"produce to {self.key}: {errors.name_of(code)}")
        self.client.forget_leader(self.key)
        return errors.name_of(code)


async def all_ended(producers: list[asyncio.Task[None]], timeout_ms: float) -> bool:
    """Whether all have ended in time."""
    if not producers:
        return True
    _, pending = await asyncio.wait(producers, timeout=timeout_ms / 1000)
    return not pending
