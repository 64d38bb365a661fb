"""A simulated exactly-once processor, which reads, writes and commits its offsets in one transaction (KIP-447).

It can crash at any point. It restarts with the same transactional id, or with a new one, in which case the open
transaction has to time out.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterable
from typing import Any

from klamm.kproto import errors
from klamm.kproto.messages.offset_fetch import OffsetFetchRequest
from klamm.kproto.messages.txn_offset_commit import TxnOffsetCommitRequest
from tests.sim.checks.group_ledger import GroupLedger
from tests.sim.checks.history import Key
from tests.sim.clients.client import Client, Coordinator, RetriableFailure
from tests.sim.clients.committed import CommittedReader
from tests.sim.clients.membership import ClassicMembership, ConsumerMembership
from tests.sim.clients.session import COMMITTED, RETRIABLE, Session, SessionLost, Transaction

Membership = ConsumerMembership | ClassicMembership

_REFUSED = {
    errors.FENCED_MEMBER_EPOCH,
    errors.GROUP_ID_NOT_FOUND,
    errors.ILLEGAL_GENERATION,
    errors.REBALANCE_IN_PROGRESS,
    errors.STALE_MEMBER_EPOCH,
    errors.UNKNOWN_MEMBER_ID,
}
"""The member no longer has the partitions, or has them in another epoch: the transaction is aborted."""


async def committed_offsets(
    coordinator: Coordinator,
    group: str,
    keys: Iterable[Key],
    ledger: GroupLedger,
    member: tuple[str | None, int] | None,
) -> dict[Key, int]:
    """The offsets from which `member` continues; None: those that are visible, also while others are pending.

    Raises RetriableFailure. A coordinator that is cut off responds with old offsets until it knows that it is
    replaced, as in Kafka. A member can meet that too, because its producer finds the coordinator by itself.
    """
    least = {key: ledger.least(key, is_stable=member is not None) for key in keys}
    rows = OffsetFetchRequest.OffsetFetchRequestGroup
    topics = [rows.OffsetFetchRequestTopics(name=name, partition_indexes=[index]) for name, index in least]
    member_id, epoch = member or (None, -1)
    request = OffsetFetchRequest(
        groups=[rows(group_id=group, member_id=member_id, member_epoch=epoch, topics=topics)],
        require_stable=member is not None,
    )
    response = await coordinator.ask(request, 9)
    found = response.groups[0]
    codes = [found.error_code, *(part.error_code for topic in found.topics for part in topic.partitions)]
    if any(codes):
        if errors.UNSTABLE_OFFSET_COMMIT not in codes:
            coordinator.forget()
        raise RetriableFailure(", ".join(map(errors.name_of, codes)))
    offsets = {
        (topic.name, part.partition_index): max(part.committed_offset, 0)
        for topic in found.topics
        for part in topic.partitions
    }
    if any(offset < least[key] for key, offset in offsets.items()) and coordinator.is_replaced():
        coordinator.forget()
        raise RetriableFailure("the coordinator has been replaced")
    for key, offset in offsets.items():
        ledger.fetched(key, offset, least[key])
    return offsets


class Processor:
    """`new_membership`: a member of the group that it reads with, for each of its lives."""

    def __init__(
        self,
        client: Client,
        name: str,
        group: str,
        outputs: int,
        new_membership: Callable[[], Membership],
        *,
        is_new: bool,
    ) -> None:
        self.client, self.name, self.group, self.outputs = client, name, group, outputs
        self.transactions: list[Transaction] = []
        self.is_calm = self.is_ending = False
        """Whether it no longer dies; whether it ends."""
        self._new_membership, self._is_new = new_membership, is_new
        self._lives = 0
        self._membership = new_membership()
        self._session: Session
        self._group = Coordinator(client, group, is_group=True)

    async def run(self) -> None:
        """All lives, until `is_ending`."""
        draw, spawn = self.client.random, self.client.owner.spawn
        transactional_id = self.name
        while not self.is_ending:
            self._lives += 1
            self._session = Session(
                self.client, transactional_id, is_new=self._is_new, timeout_ms=1000 + draw.randrange(2000)
            )
            tasks = [spawn(self._work()), spawn(self._membership.beat())]
            lasts_ms = (500, 3000, 10000)[draw.randrange(3)]
            while lasts_ms > 0 and not self.is_ending and not any(task.done() for task in tasks):
                await asyncio.sleep(0.05)
                lasts_ms -= 0 if self.is_calm else 50
            for task in tasks:
                if task.done():
                    task.result()  # raises what has ended it
                task.cancel()
            if draw.random() < 0.5:
                await self._membership.leave()
            self._membership.drop()
            self._membership = self._new_membership()
            if draw.random() < 0.3:
                transactional_id = f"{self.name}-{self._lives}"
            self.client.history.counts["processors died"] += 1

    async def _work(self) -> None:
        while True:
            try:
                if self._session.producer is None:
                    await self._session.start()
                await self._membership.poll()
                await self._find_positions()
                if not await self._process():
                    await self.client.rest(50)
            except SessionLost:
                self._session.producer = None
            except RetriableFailure:
                await self.client.rest(50)

    def _note(self, *what: object) -> None:
        self.client.cluster.note(self._membership.member_id, self._membership.epoch, *what)

    async def _find_positions(self) -> None:
        positions = self._membership.positions
        unknown = [key for key, position in positions.items() if position is None]
        if unknown:
            membership = self._membership
            coordinator, member = membership.coordinator, membership.fetch_as
            positions.update(await committed_offsets(coordinator, self.group, unknown, membership.ledger, member))
            self._note("continues from", positions)

    async def _process(self) -> bool:
        """One transaction, if there is anything to read. Raises RetriableFailure and SessionLost."""
        inputs: dict[Key, list[bytes]] = {}
        offsets = {}
        positions = self._membership.positions
        for key, position in positions.items():
            reader = CommittedReader(self.client, key, position or 0, max_wait_ms=20)
            await reader.read()
            positions[key] = position if reader.rows else reader.offset
            if reader.rows:
                rows = list(reader.rows.items())[: 1 + self.client.random.randrange(12)]
                inputs[key] = [value for _, value in rows]
                offsets[key] = reader.offset if len(rows) == len(reader.rows) else rows[-1][0] + 1
        if not inputs:
            return False
        transaction = Transaction(f"{self.name}.{self._lives}/{len(self.transactions)}")
        transaction.transactional_id = self._session.name
        transaction.inputs = [value for values in inputs.values() for value in values]
        self.transactions.append(transaction)
        try:
            await self._transact(transaction, inputs, offsets)
        finally:
            self.client.history.counts[f"processed: {transaction.outcome}"] += 1
            self._note(transaction.name, "to", offsets, transaction.outcome)
            if transaction.outcome == COMMITTED:
                self._membership.ledger.committed(offsets)
                self._membership.positions.update(offsets)
            if transaction.outcome != COMMITTED or self.client.random.random() < 0.2:
                self._membership.reread()
        return True

    async def _transact(
        self, transaction: Transaction, inputs: dict[Key, list[bytes]], offsets: dict[Key, int]
    ) -> None:
        draw = self.client.random
        is_early = draw.random() < 0.3
        is_accepted = await self._commit_offsets(offsets) if is_early else True
        if is_accepted:
            for (_, index), values in inputs.items():
                target = "out", (index + draw.randrange(2)) % self.outputs
                await self._session.write(
                    transaction, target, [b"%b|%b" % (v, transaction.name.encode()) for v in values]
                )
            is_accepted = is_early or await self._commit_offsets(offsets)
        commit = is_accepted and draw.random() < 0.9
        if commit:
            self._membership.ledger.committing(offsets)
        await self._session.end(transaction, commit=commit)

    async def _commit_offsets(self, offsets: dict[Key, int]) -> bool:
        """Whether the group accepts them from this member. Raises SessionLost."""
        session, membership = self._session, self._membership
        await session.add_group(self.group)
        producer_id, epoch = session.producer or (-1, -1)
        topic = TxnOffsetCommitRequest.TxnOffsetCommitRequestTopic
        part = topic.TxnOffsetCommitRequestPartition
        request = TxnOffsetCommitRequest(
            transactional_id=session.name,
            group_id=self.group,
            producer_id=producer_id,
            producer_epoch=epoch,
            generation_id_or_member_epoch=membership.epoch,
            member_id=membership.member_id,
            topics=[
                topic(
                    name=name,
                    partitions=[part(partition_index=index, committed_offset=offset, committed_metadata="")],
                )
                for (name, index), offset in offsets.items()
            ],
        )
        while True:
            code = await self._code(request)
            if code not in RETRIABLE:
                break
            self._group.forget()
            await self.client.rest()
        if code in _REFUSED:
            self.client.history.counts[f"commit of offsets: {errors.name_of(code)}"] += 1
            return False
        session.check("commit of offsets", code)
        return True

    async def _code(self, request: Any) -> int:
        try:
            response = await self._group.ask(request, 5 if self._is_new else 4)
        except RetriableFailure:
            return errors.NETWORK_EXCEPTION
        return max(part.error_code for topic in response.topics for part in topic.partitions)
