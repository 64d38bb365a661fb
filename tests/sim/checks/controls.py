"""Simulated clients that check the required and the forbidden effects of `advance` and `compact`."""

from __future__ import annotations

import math
from collections import Counter
from dataclasses import dataclass
from typing import TYPE_CHECKING

from klamm.kproto import errors
from klamm.kproto.messages.heartbeat import HeartbeatRequest
from klamm.kproto.messages.join_group import JoinGroupRequest
from klamm.kproto.messages.produce import ProduceRequest
from klamm.kproto.messages.sync_group import SyncGroupRequest
from klamm.kproto.records import Record, batches, build_batch, iter_records
from tests.sim.checks.history import Violation
from tests.sim.clients.client import Client, Coordinator, RetriableFailure

if TYPE_CHECKING:
    from klamm.log.partition.partition_log import PartitionLog

RETENTION_MS = 3_600_000
SESSION_MS = 60_000


class SteadyMember:
    """The only member of a classic group. `removals`: how often it has been removed."""

    def __init__(self, client: Client, group: str) -> None:
        self.client, self.group, self.removals = client, group, 0
        self._coordinator = Coordinator(client, group, is_group=True)
        self._member_id, self._generation = "", -1

    async def run(self) -> None:
        while True:
            try:
                code = await (self._join() if self._generation < 0 else self._beat())
            except RetriableFailure:
                code = errors.NETWORK_EXCEPTION
            if code == errors.UNKNOWN_MEMBER_ID:
                self.removals += self._generation >= 0
                self._member_id, self._generation = "", -1
            elif code in (errors.REBALANCE_IN_PROGRESS, errors.ILLEGAL_GENERATION):
                self._generation = -1
            elif code and code != errors.MEMBER_ID_REQUIRED:
                self._coordinator.forget()
            await self.client.rest(200)

    async def _join(self) -> int:
        request = JoinGroupRequest(
            group_id=self.group,
            session_timeout_ms=SESSION_MS,
            rebalance_timeout_ms=SESSION_MS,
            member_id=self._member_id,
            protocol_type="steady",
            protocols=[JoinGroupRequest.JoinGroupRequestProtocol(name="any", metadata=b"")],
        )
        joined = await self._coordinator.ask(request, 5)
        self._member_id = joined.member_id or self._member_id
        if joined.error_code:
            return int(joined.error_code)
        sync = SyncGroupRequest(
            group_id=self.group, generation_id=joined.generation_id, member_id=self._member_id, assignments=[]
        )
        if not (code := int((await self._coordinator.ask(sync, 3)).error_code)):
            self._generation = joined.generation_id
        return code

    async def _beat(self) -> int:
        request = HeartbeatRequest(group_id=self.group, generation_id=self._generation, member_id=self._member_id)
        return int((await self._coordinator.ask(request, 3)).error_code)


@dataclass
class AcknowledgedRecord:
    """An acknowledged record. The times are those of the simulation."""

    offset: int
    key: bytes
    sent_ms: float
    acknowledged_ms: float


@dataclass
class Advance:
    """A call. One that has failed may have added any part of its span, and never ends."""

    span_ms: int
    begun_ms: float
    ended_ms: float = math.inf


class Writer:
    """Writes single records with three keys to the only partition of a topic."""

    def __init__(self, client: Client, topic: str) -> None:
        self.client, self.key = client, (topic, 0)
        self.written: list[AcknowledgedRecord] = []

    async def run(self) -> None:
        while True:
            try:
                await self._write(b"%d" % self.client.random.randrange(3))
            except RetriableFailure:
                pass
            await self.client.rest(200)

    async def _write(self, key: bytes) -> None:
        cluster, topic = self.client.cluster, ProduceRequest.TopicProduceData
        address, sent_ms = await self.client.leader(self.key), cluster.loop.now_ms
        part = topic.PartitionProduceData(index=0, records=build_batch([Record(0, cluster.time_ms, key, b"v")]))
        request = ProduceRequest(acks=-1, timeout_ms=1500, topic_data=[topic(name=self.key[0], partition_data=[part])])
        (row,) = (await self.client.ask_leader(self.key, address, request, 11)).responses[0].partition_responses
        if row.error_code:
            self.client.forget_leader(self.key)
        else:
            self.written.append(AcknowledgedRecord(row.base_offset, key, sent_ms, cluster.loop.now_ms))

    def check_kept(self, log: PartitionLog, advances: list[Advance]) -> None:
        """Raises Violation if retention has deleted a record that cannot be old enough."""
        for each in self.written:
            added_ms = sum(call.span_ms for call in advances if call.ended_ms >= each.sent_ms)
            if each.offset < log.log_start_offset and added_ms + self.client.cluster.loop.now_ms <= RETENTION_MS:
                raise Violation(f"C1: offset {each.offset} of {self.key} is deleted, at most {added_ms} ms were added")

    def check_deleted(self, log: PartitionLog, advances: list[Advance]) -> None:
        """Raises Violation if a record is left that is too old. Each one has a segment of its own."""
        for each in self.written:
            ended = [call for call in advances if call.begun_ms > each.acknowledged_ms and call.ended_ms < math.inf]
            if each.offset >= log.log_start_offset and sum(call.span_ms for call in ended) > RETENTION_MS:
                raise Violation(f"C2: offset {each.offset} of {self.key} has outlived its retention")

    def check_compacted(self, log: PartitionLog, begun_ms: float) -> None:
        """Raises Violation unless each key is there once at most, among the records from before `begun_ms`."""
        end = max((each.offset for each in self.written if each.acknowledged_ms < begun_ms), default=-1)
        counts = Counter(key for offset, key in _keys(log).items() if offset <= end)
        if max(counts.values(), default=0) > 1:
            raise Violation(f"C3: {self.key} has a key {max(counts.values())} times up to offset {end}")

    def check_latest(self, log: PartitionLog) -> None:
        """Raises Violation unless each key has its last acknowledged record, or a later one."""
        latest = {key: offset for offset, key in _keys(log).items()}
        for each in self.written:
            if latest.get(each.key, -1) < each.offset:
                raise Violation(f"C4: compaction has removed the last record of {each.key!r} in {self.key}")


def _keys(log: PartitionLog) -> dict[int, bytes | None]:
    found, offset = {}, log.log_start_offset
    while data := log.read(offset, 1 << 20, max_offset=log.log_end_offset, copied=True).data:
        for batch in batches(data):
            found.update({record.offset: record.key for record in iter_records(batch)})
            offset = batch.next_offset
    return found
