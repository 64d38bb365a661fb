"""Producers that never pause and stay connected over `reset` and `restore`. Each notes when it sent each record."""

from __future__ import annotations

from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from klamm.kproto.messages.init_producer_id import InitProducerIdRequest
from klamm.kproto.messages.produce import ProduceRequest
from klamm.kproto.records import Record, build_batch
from tests.sim.checks.history import Violation
from tests.sim.clients.client import RetriableFailure
from tests.sim.clients.session import ABORTED, COMMITTED, RETRIABLE, Session, SessionLost, Transaction

PAUSE_MS = 40
"""Between two rounds of requests. Shorter pauses only make a seed slower."""


class IdempotentProducer:
    """Keeps up to `window` batches of one record in flight, and resends those that are not acknowledged, in order.

    `acked` has the time of the first send of each acknowledged value.
    """

    def __init__(self, client, topic, window):
        self.client, self.topic, self.window = client, topic, window
        self.acked, self.refused = {}, set()
        self.outages = 0
        """Counts node restarts, after which a sequence error is not a failure."""
        self._count = 0

    async def run(self):
        while True:
            try:
                request = InitProducerIdRequest(transactional_id=None, transaction_timeout_ms=60000, producer_epoch=-1)
                response = await self.client.ask(self.client.any_broker(), request, 4)
                if not response.error_code:
                    self.client.cluster.new_producer_id(response.producer_id)
                    await self._produce(response.producer_id)
            except KafkaError:
                pass
            await self.client.rest()

    async def _produce(self, producer_id):
        """Return if an outage has made the sequence numbers unusable."""
        waiting, sequence, window, outages = {}, 0, 1, self.outages  # any broker lets a batch overtake the first one
        while True:
            if not waiting:
                outages = self.outages
            while len(waiting) < window and sequence - min(waiting, default=sequence) < window:
                waiting[sequence] = f"{self.topic}/{self._count}".encode(), self.client.cluster.loop.now_ms
                sequence, self._count = sequence + 1, self._count + 1
            leader = await self._leader()
            sends = {key: self._send(leader, producer_id, key, value) for key, (value, _) in waiting.items()}
            tasks = {key: self.client.owner.spawn(send) for key, send in sends.items()}
            for key, task in tasks.items():
                code = await task
                if code in (errors.NONE, errors.DUPLICATE_SEQUENCE_NUMBER):
                    value, sent_ms = waiting.pop(key)
                    self.acked[value] = sent_ms
                    window = self.window
                elif code in RETRIABLE:
                    self.client.forget_leader((self.topic, 0))
                elif code != errors.OUT_OF_ORDER_SEQUENCE_NUMBER or key == min(waiting):
                    if outages == self.outages:
                        raise Violation(f"R1: sequence {key} of {self.topic} gets {errors.name_of(code)}")
                    return
            await self.client.rest(PAUSE_MS)

    async def _leader(self):
        while True:
            try:
                return await self.client.leader((self.topic, 0))
            except RetriableFailure:
                await self.client.rest()

    async def _send(self, leader, producer_id, sequence, value):
        """Return the error code."""
        record = Record(0, self.client.cluster.time_ms, value, value)
        batch = build_batch([record], producer_id=producer_id, producer_epoch=0, base_sequence=sequence)
        topic = ProduceRequest.TopicProduceData
        data = [topic(name=self.topic, partition_data=[topic.PartitionProduceData(index=0, records=batch)])]
        try:
            response = await self.client.ask(leader, ProduceRequest(acks=-1, timeout_ms=1500, topic_data=data), 9)
        except KafkaError:
            return errors.NETWORK_EXCEPTION
        return response.responses[0].partition_responses[0].error_code


class TransactionalProducer:
    """`acked` has the time at which the transaction of each committed value began; `refused` has the aborted values."""

    def __init__(self, client, topic, *, is_new):
        self.client, self.topic = client, topic
        self.acked, self.refused = {}, set()
        self.outages = self.losses = 0
        """`losses` counts how often it had to initialize again, for example because it was fenced."""
        self._session = Session(client, topic, is_new=is_new, timeout_ms=60_000)

    async def run(self):
        session, count = self._session, 0
        while True:
            if session.producer is None:
                await session.start()
            transaction, begun_ms, values = Transaction(self.topic), self.client.cluster.loop.now_ms, []
            try:
                for _ in range(1 + self.client.random.randrange(2)):
                    count += 1
                    values.append(f"{self.topic}/{count}".encode())
                    await session.write(transaction, (self.topic, 0), values[-1:])
                await session.end(transaction, commit=self.client.random.random() < 0.8)
            except SessionLost:
                session.producer, self.losses = None, self.losses + 1
            if transaction.outcome == COMMITTED:
                self.acked.update(dict.fromkeys(values, begun_ms))
            elif transaction.outcome == ABORTED:
                self.refused.update(values)
            await self.client.rest(PAUSE_MS)
