"""Simulated share group members (KIP-932), and a shared ledger that checks that accepted records are never
redelivered.
"""

from __future__ import annotations

import asyncio
from collections.abc import Mapping
from typing import Any, Final

from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from klamm.kproto.messages.share_acknowledge import ShareAcknowledgeRequest
from klamm.kproto.messages.share_fetch import ShareFetchRequest
from klamm.kproto.messages.share_group_heartbeat import ShareGroupHeartbeatRequest
from klamm.kproto.records import batches, iter_records
from klamm.kproto.uuids import uuid_text
from tests.sim.checks.history import Key, Violation
from tests.sim.clients.client import Address, Client, Coordinator, RetriableFailure

_ACCEPT: Final = 1
_RELEASE: Final = 2


class ShareLedger:
    """By partition and offset."""

    def __init__(self) -> None:
        self.delivered: dict[Key, dict[int, bytes]] = {}
        self.accepted_ms: dict[tuple[Key, int], float] = {}
        """When a member has got the response to its acknowledgement."""

    def deliver(self, key: Key, offset: int, value: bytes, asked_ms: float) -> None:
        """`asked_ms`: when the request was sent. Raises Violation."""
        if asked_ms > self.accepted_ms.get((key, offset), asked_ms):
            raise Violation(f"S1: {value!r} at {offset} of {key} is delivered again after it was accepted")
        self.delivered.setdefault(key, {})[offset] = value

    async def await_delivery(self, committed: Mapping[Key, Mapping[int, bytes]]) -> None:
        """Wait until every committed record has been delivered."""
        while any(not rows.keys() <= self.delivered.get(key, {}).keys() for key, rows in committed.items()):
            await asyncio.sleep(0.1)

    def judge(self, committed: Mapping[Key, Mapping[int, bytes]]) -> None:
        """Raise Violation if a delivered record is not committed."""
        for key, rows in self.delivered.items():
            for offset, value in rows.items():
                if committed[key].get(offset) != value:
                    raise Violation(f"S3: {value!r} at {offset} of {key} is delivered, and not committed")


class ShareMember:
    """Reads partitions of one topic, and accepts or releases each record. It dies now and then, without a word."""

    def __init__(self, client: Client, ledger: ShareLedger, group: str, topic: str) -> None:
        self.client, self.ledger, self.group, self.topic = client, ledger, group, topic
        self._coordinator = Coordinator(client, group, is_group=True)
        self._rejoin()

    def _rejoin(self) -> None:
        self._member_id, self._epoch = uuid_text(self.client.random.uuid()), 0
        self._keys: list[Key] = []
        self._topic_id = b""
        self._sessions: dict[Address, int] = {}
        """The epoch of the next request to each broker."""

    async def run(self) -> None:
        """Until the client ends."""
        draw = self.client.random
        due_ms = 0.0
        while True:
            try:
                if self.client.cluster.loop.now_ms >= due_ms:
                    await self._heartbeat()
                    due_ms = self.client.cluster.loop.now_ms + 300
                for key in self._keys:
                    await self._work(key)
                if draw.random() < 0.01:
                    self._rejoin()
            except RetriableFailure:
                await self.client.rest()
            await self.client.rest(30)

    async def _heartbeat(self) -> None:
        request = ShareGroupHeartbeatRequest(
            group_id=self.group,
            member_id=self._member_id,
            member_epoch=self._epoch,
            subscribed_topic_names=[self.topic],
        )
        response = await self._coordinator.ask(request, 1)
        if response.error_code in (errors.UNKNOWN_MEMBER_ID, errors.FENCED_MEMBER_EPOCH):
            self._rejoin()
        if response.error_code:
            self._coordinator.forget()
            raise RetriableFailure(errors.name_of(response.error_code))
        self._epoch = response.member_epoch
        if response.assignment is not None:
            rows = response.assignment.topic_partitions
            self._topic_id = rows[0].topic_id if rows else b""
            self._keys = [(self.topic, index) for row in rows for index in row.partitions]

    async def _ask(self, address: Address, request: Any) -> Any:
        """A request within the session with a broker. Raises RetriableFailure, and ends the session."""
        epoch = request.share_session_epoch = self._sessions.get(address, 0)
        try:
            response = await self.client.ask(address, request, 1)
        except KafkaError as error:
            self._sessions.pop(address, None)
            raise RetriableFailure(str(error)) from None
        if response.error_code:
            self._sessions.pop(address, None)
            raise RetriableFailure(errors.name_of(response.error_code))
        self._sessions[address] = epoch + 1
        return response

    async def _work(self, key: Key) -> None:
        """Acquire some records and acknowledge them. Raises RetriableFailure."""
        address, asked_ms = await self.client.leader(key), self.client.cluster.loop.now_ms
        topic = ShareFetchRequest.FetchTopic
        request = ShareFetchRequest(
            group_id=self.group,
            member_id=self._member_id,
            share_session_epoch=0,
            max_wait_ms=20,
            min_bytes=1,
            max_records=20,
            batch_size=20,
            topics=[
                topic(
                    topic_id=self._topic_id,
                    partitions=[topic.FetchPartition(partition_index=key[1], acknowledgement_batches=[])],
                )
            ],
            forgotten_topics_data=[],
        )
        response = await self._ask(address, request)
        failed = errors.NONE
        for row in response.responses:
            for part in row.partitions:
                if part.error_code:
                    failed = part.error_code
                    continue
                acquired = [(found.first_offset, found.last_offset) for found in part.acquired_records]
                self._deliver((self.topic, part.partition_index), part.records, acquired, asked_ms)
                for first, last in acquired:
                    await self._acknowledge(address, (self.topic, part.partition_index), first, last)
        if failed:
            # A partition may have another leader by now: the next session begins without it.
            self._sessions.pop(address, None)
            self.client.forget_leader(key)
            raise RetriableFailure(errors.name_of(failed))

    def _deliver(self, key: Key, data: Any, acquired: list[tuple[int, int]], asked_ms: float) -> None:
        for batch in batches(memoryview(data or b"")):
            if batch.is_control:
                continue
            for record in iter_records(batch):
                if any(first <= record.offset <= last for first, last in acquired):
                    self.ledger.deliver(key, record.offset, record.value or b"", asked_ms)
                    self.client.history.counts["records shared"] += 1

    async def _acknowledge(self, address: Address, key: Key, first: int, last: int) -> None:
        """Accept most records, and release the others."""
        is_accepted = self.client.random.random() < 0.9
        topic = ShareAcknowledgeRequest.AcknowledgeTopic
        part = topic.AcknowledgePartition
        batch = part.AcknowledgementBatch(
            first_offset=first, last_offset=last, acknowledge_types=[_ACCEPT if is_accepted else _RELEASE]
        )
        request = ShareAcknowledgeRequest(
            group_id=self.group,
            member_id=self._member_id,
            share_session_epoch=0,
            topics=[
                topic(
                    topic_id=self._topic_id,
                    partitions=[part(partition_index=key[1], acknowledgement_batches=[batch])],
                )
            ],
        )
        response = await self._ask(address, request)
        (code,) = {found.error_code for row in response.responses for found in row.partitions}
        self.client.history.counts[f"acknowledged: {errors.name_of(code)}"] += 1
        if is_accepted and not code:
            now_ms = self.client.cluster.loop.now_ms
            self.ledger.accepted_ms.update({(key, offset): now_ms for offset in range(first, last + 1)})
