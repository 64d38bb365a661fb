"""Simulates exactly-once processing on whole nodes: `python -m tests.sim.groups --seeds 1000 --from 0`.

Transactional producers write the inputs. Members of one group, with the consumer protocol, the classic one or both,
write an output for each input and commit their offsets in the same transaction. Nodes, links and members fail
meanwhile. In the end there must be one committed output for each committed input.
"""

from __future__ import annotations

import asyncio
import sys
from typing import Any

from tests.sim.checks.group_ledger import GroupLedger
from tests.sim.checks.history import Key, Violation
from tests.sim.clients import admin as sim_admin
from tests.sim.clients.client import Client, Coordinator, RetriableFailure
from tests.sim.clients.membership import ClassicMembership, ConsumerMembership
from tests.sim.clients.processor import Membership, Processor, committed_offsets
from tests.sim.clients.session import Transaction
from tests.sim.transactions import TransactionWorld, main

GROUP = "processors"
SETTINGS = {
    "group.consumer.min.session.timeout.ms": "1000",
    "group.consumer.session.timeout.ms": "1000",
    "group.consumer.min.heartbeat.interval.ms": "100",
    "group.consumer.heartbeat.interval.ms": "200",
    "group.consumer.min.assignment.interval.ms": "0",
    "group.consumer.assignment.interval.ms": "0",
    "group.consumer.migration.policy": "bidirectional",
}


class GroupWorld(TransactionWorld):
    """One seed."""

    settled_ms = 150_000
    """The transaction of a dead member times out late when the clock of the new coordinator is 70 s behind."""

    def __init__(self, seed: int, *, is_traced: bool = False) -> None:
        super().__init__(seed, SETTINGS, is_traced=is_traced)
        self.keys = [("t", index) for index in range(self.random.choice((1, 3, 5)))]
        self.outputs: list[Key] = [("out", index) for index in range(self.random.choice((1, 2)))]
        self.ledger = GroupLedger()
        self.processors: list[Processor] = []

    async def _create(self) -> None:
        await super()._create()
        await sim_admin.create_topic(self.clients[0], "out", len(self.outputs), self.replication_factor, {})

    def _begin(self) -> list[asyncio.Task[Any]]:
        producing, draw = super()._begin(), self.random
        protocols = draw.choice(((ConsumerMembership,), (ClassicMembership,), (ConsumerMembership, ClassicMembership)))
        for n in range(draw.choice((1, 2, 3))):
            self._add_processor(n, protocols)
        for key in self.outputs:
            self._add_reader(key)
        self._spawn(self.clients[0], self._watch_offsets(self.clients[0]))
        self._pauses = asyncio.ensure_future(self._pause_clients())
        return producing

    async def _pause_clients(self) -> None:
        """A client that stands still loses its partitions and its transaction without its knowledge."""
        while True:
            await asyncio.sleep(self.random.uniform(0.2, 4))
            owner = self.random.choice(self.clients).owner
            owner.freeze()
            await asyncio.sleep(self.random.uniform(0.1, 3))
            owner.thaw()

    def _add_processor(self, number: int, protocols: tuple[type[Membership], ...]) -> None:
        client = self.random.choice(self.clients)

        def new_membership() -> Membership:
            if protocols[client.random.randrange(len(protocols))] is ClassicMembership:
                return ClassicMembership(client, self.ledger, GROUP, self.keys)
            return ConsumerMembership(client, self.ledger, GROUP, "t")

        is_new = self.random.random() < 0.5
        processor = Processor(client, f"y{number}", GROUP, len(self.outputs), new_membership, is_new=is_new)
        self.processors.append(processor)
        self._spawn(client, processor.run())

    async def _watch_offsets(self, client: Client) -> None:
        """What an administrator sees: no offset of an open transaction, and none that goes back."""
        coordinator = Coordinator(client, GROUP, is_group=True)
        while True:
            try:
                await committed_offsets(coordinator, GROUP, self.keys, self.ledger, None)
            except RetriableFailure:
                pass
            await client.rest(100)

    async def _heal(self) -> None:
        self._pauses.cancel()
        for client in self.clients:
            client.owner.thaw()
        await super()._heal()

    async def _judge(self) -> None:
        judge = Client(self.cluster, self.history, "judge")
        for processor in self.processors:
            processor.is_calm = True
        await self._read_committed(judge, self.keys)
        await self._within(self.settled_ms, "G4: not every input is processed", self.guarded(self._finish(judge)))
        await self._read_committed(judge, self.outputs)
        self._judge_transactions(self._transactions())
        self._judge_outputs()
        self.watch.compare_metadata()
        self._check()

    def _transactions(self) -> list[Transaction]:
        """Return the transactions that have written inputs or outputs."""
        producers = [*self.transactional, *self.processors]
        return [each for producer in producers for each in producer.transactions]

    async def _finish(self, judge: Client) -> None:
        """The group has committed all inputs, and its members have ended."""
        coordinator = Coordinator(judge, GROUP, is_group=True)
        ends = {key: max(self.rows[key], default=-1) + 1 for key in self.keys}
        while True:
            try:
                offsets = await committed_offsets(coordinator, GROUP, self.keys, self.ledger, None)
                if all(offsets[key] >= end for key, end in ends.items()):
                    break
            except RetriableFailure:
                pass
            await judge.rest()
        for processor in self.processors:
            processor.is_ending = True

    def _judge_outputs(self) -> None:
        """Raises Violation unless each input has one output. Outputs have the input, and the transaction behind it."""
        outputs = [value.rpartition(b"|")[0] for key in self.outputs for value in self.rows[key].values()]
        inputs = [value for key in self.keys for value in self.rows[key].values()]
        forced = {value for each in self._transactions() if each.may_be_forced for value in each.inputs}
        outputs = [value for value in outputs if value not in forced]
        inputs = [value for value in inputs if value not in forced]
        if len(set(outputs)) != len(outputs) and not self.ledger.may_be_rewound:
            raise Violation(f"G5: {len(outputs) - len(set(outputs))} inputs are processed more than once")
        if set(outputs) != set(inputs):
            raise Violation(f"G6: {len(set(inputs) - set(outputs))} of {len(inputs)} inputs are not processed")
        self.history.counts["inputs processed"] += len(inputs)


if __name__ == "__main__":
    sys.exit(main("groups", GroupWorld))
