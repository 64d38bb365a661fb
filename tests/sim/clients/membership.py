"""Simulated group membership, with the consumer protocol (KIP-848) or the classic protocol.

In both classes, `positions` maps each assigned partition to its next offset, or to None until the committed offset is
known. Only `poll` changes the assignment, so a member never loses a partition unnoticed in the middle of a transaction.

As in Kafka, a coordinator that has not learned of its successor still accepts heartbeats. Those confirm no ownership.
"""

from __future__ import annotations

import asyncio
from typing import Any

from klamm.kproto import errors
from klamm.kproto.messages.consumer_group_heartbeat import ConsumerGroupHeartbeatRequest, TopicPartitions
from klamm.kproto.messages.heartbeat import HeartbeatRequest
from klamm.kproto.messages.leave_group import LeaveGroupRequest
from klamm.kproto.uuids import uuid_text
from tests.sim.checks.group_ledger import GroupLedger
from tests.sim.checks.history import Key
from tests.sim.clients.client import Client, Coordinator, RetriableFailure
from tests.sim.clients.consumer import Member
from tests.sim.clients.session import RETRIABLE

HEARTBEAT_MS = 200
_FENCED = {errors.FENCED_MEMBER_EPOCH, errors.UNKNOWN_MEMBER_ID, errors.GROUP_ID_NOT_FOUND}
"""The member has lost its partitions and must join again. The last of these: the group has become a classic one."""


class Partitions:
    """The partitions of one member, entered in the ledger."""

    def __init__(self, client: Client, ledger: GroupLedger) -> None:
        self.client, self.ledger = client, ledger
        self.positions: dict[Key, int | None] = {}
        self._holder = ""
        """The member id with which they were taken."""

    def take(self, member: str, keys: set[Key]) -> bool:
        """Have exactly these. Returns whether anything has changed."""
        lost, new = self.positions.keys() - keys, keys - self.positions.keys()
        for key in lost:
            self.ledger.released(self._holder, key)
            del self.positions[key]
        self._holder = member
        for key in sorted(new):
            self.ledger.assigned(member, key, self.client.cluster.loop.now_ms)
            self.positions[key] = None
        return bool(lost or new)

    def drop(self) -> None:
        """Another member may have them by now."""
        self.take("", set())

    def reread(self) -> None:
        """Continue from the committed offsets."""
        self.positions.update(dict.fromkeys(self.positions))


class ConsumerMembership(Partitions):
    """The broker assigns. `beat` runs beside the work of the member, as the background thread of Java's consumer."""

    def __init__(self, client: Client, ledger: GroupLedger, group: str, topic: str) -> None:
        super().__init__(client, ledger)
        self.group, self.topic = group, topic
        self.member_id, self.epoch = uuid_text(client.random.uuid()), 0
        self.coordinator = Coordinator(client, group, is_group=True)
        self._target: set[Key] = set()
        self._is_fenced = self._has_changed = self._is_asking = False
        self._is_known = False
        """Whether the coordinator has accepted the last request, so that the next one can have only what is new."""

    @property
    def fetch_as(self) -> tuple[str | None, int]:
        """The member that an OffsetFetch names."""
        return self.member_id, self.epoch

    async def poll(self) -> None:
        """Give up and take over partitions, as the last response has them. Raises RetriableFailure before the first."""
        if self._is_fenced:
            self.drop()
            self._target, self.epoch, self._is_fenced, self._is_known = set(), 0, False, False
        if self.epoch == 0:
            raise RetriableFailure("not a member yet")
        # While a heartbeat is on its way, the group may take away what the member is about to take over.
        if not self._is_asking and self.take(self.member_id, self._target):
            self._has_changed = True

    async def beat(self) -> None:
        while True:
            if not self._is_fenced:
                self._is_asking = True
                try:
                    await self._heartbeat()
                except RetriableFailure:
                    self._is_known = False
                self._is_asking = False
            await self.client.rest(HEARTBEAT_MS)

    async def _heartbeat(self) -> None:
        owned, sent_ms = set(self.positions), self.client.cluster.loop.now_ms
        is_full, self._has_changed = not self._is_known or self._has_changed, False
        request = ConsumerGroupHeartbeatRequest(
            group_id=self.group,
            member_id=self.member_id,
            member_epoch=self.epoch,
            rebalance_timeout_ms=-1 if self._is_known else 3000,
            subscribed_topic_names=None if self._is_known else [self.topic],
            topic_partitions=await self._by_id(owned) if is_full else None,
        )
        response = await self.coordinator.ask(request, 1)
        code = response.error_code
        if code in _FENCED:
            self.client.history.counts[f"heartbeat: {errors.name_of(code)}"] += 1
            self._is_fenced = True
            return
        if code:
            self.coordinator.forget()
            if code not in RETRIABLE:
                self.client.unexpected(f"heartbeat of {self.member_id}: {errors.name_of(code)}")
            raise RetriableFailure(errors.name_of(code))
        self.epoch, self._is_known = response.member_epoch, True
        if not self.coordinator.is_replaced():
            self.ledger.confirmed(self.member_id, owned, sent_ms)
        if response.assignment is not None:
            self.client.history.counts["assignments"] += 1
            self._target = {
                (await self._name(row.topic_id), index)
                for row in response.assignment.topic_partitions
                for index in row.partitions
            }

    async def leave(self) -> None:
        """Say so, once."""
        request = ConsumerGroupHeartbeatRequest(group_id=self.group, member_id=self.member_id, member_epoch=-1)
        try:
            await self.coordinator.ask(request, 1)
        except RetriableFailure:
            pass

    async def _by_id(self, keys: set[Key]) -> list[TopicPartitions]:
        if not keys:
            return []
        await self._name(None)
        ids = {name: topic_id for topic_id, name in self.client.topic_names.items()}
        return [TopicPartitions(topic_id=ids[self.topic], partitions=sorted(index for _, index in keys))]

    async def _name(self, topic_id: bytes | None) -> str:
        names = self.client.topic_names
        if topic_id not in names and self.topic not in names.values():
            await self.client.refresh(self.topic)
        return self.topic if topic_id is None else names[topic_id]


class ClassicMembership(Member, Partitions):
    """A member assigns in a classic group, the broker in a consumer group. Each rebalance takes all partitions away."""

    session_timeout_ms = 1000

    def __init__(self, client: Client, ledger: GroupLedger, group: str, keys: list[Key]) -> None:
        Member.__init__(self, client, group, keys)
        Partitions.__init__(self, client, ledger)
        self._address: Any = None
        self.coordinator = Coordinator(client, group, is_group=True)
        """The one that it has joined."""

    @property
    def member_id(self) -> str:
        return self._member_id

    @property
    def epoch(self) -> int:
        return self._generation

    @property
    def fetch_as(self) -> tuple[str | None, int]:
        return None, -1

    async def poll(self) -> None:
        """Stay in the group, or join it. Raises RetriableFailure."""
        try:
            if self._address is not None:
                await self._heartbeat()
                return
        except RetriableFailure:
            self.drop()
        self._address = None
        address = await self.client.coordinator(self.group)
        keys = await self._join(address)
        self._address = address
        self.coordinator = Coordinator(self.client, self.group, is_group=True, address=address)
        self.take(self._member_id, set(keys))

    async def _heartbeat(self) -> None:
        sent_ms = self.client.cluster.loop.now_ms
        request = HeartbeatRequest(group_id=self.group, generation_id=self._generation, member_id=self._member_id)
        asked = Coordinator(self.client, self.group, is_group=True, address=self._address)
        asked.note_sending()
        response = await self._ask(self._address, request, 3)
        self._check(response.error_code)
        if not asked.is_replaced():
            self.ledger.confirmed(self._member_id, self.positions, sent_ms)

    async def beat(self) -> None:
        """`poll` does it."""
        await asyncio.Future()

    async def leave(self) -> None:
        """Say so, once."""
        row = LeaveGroupRequest.MemberIdentity(member_id=self._member_id)
        try:
            if self._address is not None:
                await self._ask(self._address, LeaveGroupRequest(group_id=self.group, members=[row]), 3)
        except RetriableFailure:
            pass
