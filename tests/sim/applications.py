"""Simulates controls that act on running applications: `python -m tests.sim.applications --seeds 1000 --from 0`.

A control may leave only states that Kafka could reach, so a correct application must keep its guarantees. Idempotent
and transactional producers, exactly-once processors and a share group work on, while two tests call the writing
controls on their transactions, groups and topics. Each seed uses a random subset of the controls. With odd seeds, nodes
and links also fail.

The checks are those of `transactions.py`, `groups.py` and `shares.py`. They allow only what the controls document:

- `delete_records` and `compact` remove records.
- After `seek` has set a group back, it processes its inputs again.
- `end_transaction` commits whatever a transaction contains so far. Its producer must still never be told that an
  incomplete transaction was committed.
"""

from __future__ import annotations

import asyncio
import random
import sys
from collections.abc import Mapping, Sequence
from typing import Any

from klamm.server.topic_listing import INTERNAL_TOPICS
from tests.sim import shares
from tests.sim.checks import compacted
from tests.sim.checks.history import Key, Violation
from tests.sim.clients import admin as sim_admin
from tests.sim.clients.client import Client, RetriableFailure
from tests.sim.clients.committed import CommittedReader
from tests.sim.clients.consumer import log_end, log_start, read_all
from tests.sim.clients.producer import Producer
from tests.sim.clients.session import ABORTED, COMMITTED, UNKNOWN, Transaction
from tests.sim.clients.share_member import ShareLedger, ShareMember
from tests.sim.clients.transactions import TransactionalProducer
from tests.sim.controls import ControlledWorld, Order
from tests.sim.groups import GROUP
from tests.sim.machines.cluster import SimCluster
from tests.sim.transactions import main

PLAIN: Key = ("plain", 0)
"""The partition of the idempotent producer."""
STATE: Key = ("state", 0)
"""A compacted partition with its own transactional producer."""
SPANS_S = (0.9, 70, 1200)
"""All calls of `advance` together stay below the day after which producers expire.

An idempotent producer that retries a batch across its expiry writes that batch twice (see docs/reference/time.md).
"""
END_ATTEMPTS = 5
"""How many producers a test tries for `end_transaction`, because most of the time a producer has no transaction."""


class ApplicationWorld(ControlledWorld):
    """One seed."""

    chaos_ms = 4000
    logs_requests = True

    def __init__(self, seed: int, *, is_traced: bool = False) -> None:
        super().__init__(seed, is_traced=is_traced)
        self.watch.in_sync.ignored = {PLAIN[0], STATE[0], *INTERNAL_TOPICS}
        for client in self.clients:
            client.work_ms = self.random.choice((1, 50, 50))
        self.share_ledger = ShareLedger()
        self.arranged: list[Transaction] = []
        """What the tests have written with `produce`."""
        is_new = self.random.random() < 0.5
        self.state_writer = TransactionalProducer(self.clients[1], [STATE], "s", is_new=is_new, timeout_ms=5000)
        self.state_writer.session.key_of = compacted.key_of
        self._state_readers: list[CommittedReader] = []
        self._deleted_transactions = 0
        """How many of the state writer's first transactions `delete_records` may have reached."""
        self._deleted_before = 0
        """The offset below which `delete_records` may have deleted the idempotent producer's records."""
        self._partition_total = len(self.keys)
        self._restarting = asyncio.Lock()

    def _new_cluster(self, settings: Mapping[str, str]) -> SimCluster:
        return super()._new_cluster({**shares.SETTINGS, **settings})

    async def _create(self) -> None:
        await super()._create()
        client = self.clients[0]
        await sim_admin.create_topic(client, PLAIN[0], 1, self.replication_factor, {})
        await sim_admin.create_topic(client, STATE[0], 1, self.replication_factor, {"cleanup.policy": "compact,delete"})
        await shares.configure_group(client)
        await self._await_control()

    def _begin(self) -> list[asyncio.Task[Any]]:
        producing = super()._begin()
        idempotent = Producer(self.clients[0], PLAIN, "p", is_idempotent=True, window=3, pause_ms=50)
        self.producers = [*self.producers, idempotent, self.state_writer]
        for producer in (idempotent, self.state_writer):
            producing.append(self._spawn(producer.client, producer.run()))
        sharer = Client(self.cluster, self.history, "sharer")
        sharer.slowness = 5
        self._spawn(sharer, ShareMember(sharer, self.share_ledger, shares.GROUP, "t").run())
        return producing

    # -- the tests --

    def _orders(self) -> Sequence[Order]:
        orders = (
            self._abort,
            self._commit,
            self._expel,
            self._rebalance,
            self._seek,
            self._move,
            self._compact,
            self._delete_records,
            self._add_partitions,
            self._produce,
            self._advance,
            self._restart_node,
            self._outage,
            self._inject,
        )
        draw = random.Random(self.seed)
        return draw.sample(orders, draw.choice((2, 4, 8)))

    async def _try(self, name: str, **arguments: Any) -> Any:
        """Call a control that may fail, because the applications and the other test change the cluster meanwhile."""
        return await self._call(name, may_time_out=True, **{"timeout": 30, **arguments})

    def _of_applications(self) -> list[Transaction]:
        producers = [*self.transactional, *self.processors, self.state_writer]
        return [each for producer in producers for each in producer.transactions]

    def _transactional_id(self, draw: random.Random) -> str:
        producer = draw.choice([*self.transactional, *self.processors, self.state_writer])
        return producer.transactions[-1].transactional_id if producer.transactions else producer.name

    async def _abort(self, draw: random.Random) -> None:
        for _ in range(END_ATTEMPTS):
            if await self._try("end_transaction", transactional_id=self._transactional_id(draw), commit=False):
                return

    async def _commit(self, draw: random.Random) -> None:
        for _ in range(END_ATTEMPTS):
            if await self._try_commit(self._transactional_id(draw)):
                return

    async def _try_commit(self, name: str) -> bool:
        earlier = [each for each in self._of_applications() if each.transactional_id == name][:-1]
        self.ledger.may_be_forced |= any(name.startswith(each.name) for each in self.processors)
        result = await self._try("end_transaction", transactional_id=name, commit=True)
        for each in self._of_applications():
            if each.transactional_id == name and each not in earlier:
                each.may_be_forced = True
        return result is not None

    async def _expel(self, draw: random.Random) -> None:
        await self._try("expel", group=draw.choice((GROUP, shares.GROUP)), client_id=draw.choice(("*", "c1")))

    async def _rebalance(self, draw: random.Random) -> None:
        await self._try("rebalance", group=draw.choice((GROUP, shares.GROUP)), timeout=0.5)

    async def _seek(self, draw: random.Random) -> None:
        """Set the group back right after it was emptied, while its members return and their offsets are pending."""
        await self._try("expel", group=GROUP)
        self.ledger.may_be_rewound = True
        await self._try("seek", group=GROUP, topic="t", to=0)

    async def _move(self, draw: random.Random) -> None:
        topics = [{"topic": name} for name in ("t", "out", PLAIN[0], STATE[0])]
        coordinators = [{"group": GROUP}, {"group": shares.GROUP}, {"transactional_id": self._transactional_id(draw)}]
        await self._try("move", **draw.choice(topics + coordinators), timeout=2)

    async def _compact(self, draw: random.Random) -> None:
        topic = draw.choice((STATE[0], STATE[0], "__consumer_offsets", "__transaction_state"))
        await self._try("compact", topic=topic, timeout=2)
        await self._read_state()

    async def _delete_records(self, draw: random.Random) -> None:
        if draw.random() < 0.5:
            before = draw.choice([0, *self.history.ledger(PLAIN).acked]) + 1
            self._deleted_before = max(self._deleted_before, before)
            await self._try("delete_records", topic=PLAIN[0], before=before)
        else:
            await self._try("delete_records", topic=STATE[0])
            self._deleted_transactions = len(self.state_writer.transactions)
            await self._read_state()

    async def _add_partitions(self, draw: random.Random) -> None:
        """Make the groups rebalance. The new partitions stay empty."""
        if self._partition_total < len(self.keys) + 2:
            self._partition_total += 1
            await self._try("add_partitions", topic="t", total=self._partition_total)

    async def _produce(self, draw: random.Random) -> None:
        """Write inputs between those of the applications, and so in the middle of their transactions."""
        key, name = draw.choice(self.keys), f"test/{len(self.arranged)}"
        values = [f"{name}/{number}" for number in range(draw.choice((1, 3)))]
        written = Transaction(name, {key: [value.encode() for value in values]}, UNKNOWN)
        self.arranged.append(written)
        state = draw.choice((None, "committed", "aborted", "open"))
        arguments = {"values": values, "transaction": state, "gap": draw.choice((0, 1, 1000))}
        result = await self._try("produce", topic=key[0], partition=key[1], **arguments)
        is_commit = state != "aborted"
        if result and state == "open":
            await asyncio.sleep(draw.uniform(0, 0.5))
            is_commit = draw.random() < 0.5
            result = await self._try("end_transaction", transactional_id=result["transactional_id"], commit=is_commit)
        if not is_commit:
            written.outcome = ABORTED
        elif result:
            written.outcome = COMMITTED

    async def _advance(self, draw: random.Random) -> None:
        await self._try("advance", by=draw.choice(SPANS_S), timeout=3)

    async def _restart_node(self, draw: random.Random) -> None:
        node_id = draw.choice(list(self.layout))
        async with self._restarting:
            await self._try("node", id=node_id, do=draw.choice(("kill", "stop")))
            await asyncio.sleep(draw.uniform(0, 1))
            await self._try("end_outage")

    async def _outage(self, draw: random.Random) -> None:
        async with self._restarting:
            await self._try("outage")
            await asyncio.sleep(draw.uniform(0, 1))
            await self._try("end_outage")

    # -- the checks --

    async def _read_state(self) -> CommittedReader:
        """Read the compacted partition as a new consumer would, up to its first open transaction."""
        client = Client(self.cluster, self.history, f"restorer{len(self._state_readers)}")
        reader = CommittedReader(client, STATE, max_wait_ms=1)
        self._state_readers.append(reader)
        while True:
            try:
                reader.offset = max(reader.offset, await log_start(client, STATE))
                found = await reader.read()
                if reader.offset >= found.last_stable_offset:
                    return reader
            except RetriableFailure:
                await client.rest()

    def _transactions(self) -> list[Transaction]:
        return [*super()._transactions(), *self.arranged]

    async def _judge(self) -> None:
        await self._within(self.settled_ms, "I10: the replicas are not in sync", self.guarded(self._await_whole()))
        await self._within(self.settled_ms, "C5: a control does not return", self.guarded(self._clean_up()))
        await super()._judge()
        inputs = {key: self.rows[key] for key in self.keys}
        delivery = self.share_ledger.await_delivery(inputs)
        await self._within(self.settled_ms, "S2: not every record is delivered", delivery)
        self.share_ledger.judge(inputs)
        judge = Client(self.cluster, self.history, "second judge")
        await self._within(self.settled_ms, "the log cannot be read", self.guarded(self._judge_plain(judge)))
        await self._within(self.settled_ms, "A1: a transaction does not end", self.guarded(self._judge_state(judge)))

    async def _clean_up(self) -> None:
        """Remove the fault rules, and time out any transaction that a failed `produce` has left open."""
        await self._try("clear")
        if any(each.outcome != COMMITTED for each in self.arranged):
            await self._try("advance", by="16m")

    async def _judge_plain(self, judge: Client) -> None:
        while True:
            try:
                start = await log_start(judge, PLAIN)
                rows = await read_all(judge, PLAIN, start)
                break
            except RetriableFailure:
                await judge.rest()
        if start > self._deleted_before:
            raise Violation(f"I1: {PLAIN} starts at {start}, but only {self._deleted_before} records were deleted")
        ledger = self.history.ledger(PLAIN)
        ledger.deleted_before(start)
        ledger.judge(rows)

    async def _judge_state(self, judge: Client) -> None:
        while True:
            try:
                end = await log_end(judge, STATE)
                reader = await self._read_state()
                if reader.offset >= end:
                    break
            except RetriableFailure:
                pass
            await judge.rest()
        transactions = self.state_writer.transactions
        ever_read = {value for each in self._state_readers for value in each.rows.values()}
        compacted.check_not_aborted(STATE, transactions, ever_read)
        compacted.check_kept(STATE, transactions[self._deleted_transactions :], set(reader.rows.values()))


if __name__ == "__main__":
    sys.exit(main("applications", ApplicationWorld))
