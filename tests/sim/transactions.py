"""Simulates transactions on whole nodes: `python -m tests.sim.transactions --seeds 1000 --from 0`.

Coordinators, leaders and links fail while producers commit and abort. At the end, each transaction must be in the logs
completely or not at all, matching the response that its producer got. Readers with read_committed must have seen only
committed transactions.
"""

from __future__ import annotations

import argparse
import asyncio
import gc
import logging
import sys
from collections import Counter
from collections.abc import Callable, Iterable, Mapping
from contextlib import nullcontext
from types import SimpleNamespace
from typing import Any

from compat.harness.counts import at_least_one
from tests.sim.bugs.transactions import INJECTED_BUGS, injected_bug
from tests.sim.checks.history import Key, Violation
from tests.sim.clients.client import Client, RetriableFailure
from tests.sim.clients.committed import CommittedReader, committed_rows
from tests.sim.clients.session import ABORTED, COMMITTED, Transaction
from tests.sim.clients.transactions import TransactionalProducer
from tests.sim.world import LAYOUTS, SETTLED_MS, World

NewWorld = Callable[..., "TransactionWorld"]

SETTINGS = {
    "transaction.state.log.num.partitions": "2",
    "transaction.state.log.replication.factor": "3",
    "transaction.state.log.min.isr": "2",
    "transaction.abort.timed.out.transaction.cleanup.interval.ms": "700",
}


class TransactionWorld(World):
    """One seed."""

    settled_ms = SETTLED_MS
    producer_counts: tuple[int, ...] = (1, 2, 4)

    def __init__(self, seed: int, settings: Mapping[str, str] | None = None, *, is_traced: bool = False) -> None:
        super().__init__(seed, LAYOUTS["3"], {**SETTINGS, **(settings or {})}, is_traced=is_traced)
        self.readers: list[CommittedReader] = []
        self.transactional: list[TransactionalProducer] = []
        self.rows: dict[Key, dict[int, bytes]] = {}
        """The committed records of each partition, at the end."""

    def _begin(self) -> list[asyncio.Task[Any]]:
        draw = self.random
        self.admin = SimpleNamespace(is_ending=False)  # type: ignore[assignment]
        producing = []
        for n in range(draw.choice(self.producer_counts)):
            client = draw.choice(self.clients)
            producer = TransactionalProducer(
                client, self.keys, f"x{n}", is_new=draw.random() < 0.5, timeout_ms=draw.choice((1500, 5000, 60000))
            )
            self.transactional.append(producer)
            producing.append(self._spawn(client, producer.run()))
        self.producers = self.transactional  # type: ignore[assignment]
        for key in self.keys:
            self._add_reader(key)
        return producing

    def _add_reader(self, key: Key) -> None:
        # With its own connections: requests behind a Fetch wait for its response.
        client = Client(self.cluster, self.history, f"r{len(self.readers)}")
        self.readers.append(CommittedReader(client, key))
        self._spawn(client, self.readers[-1].run())

    async def _judge(self) -> None:
        judge = Client(self.cluster, self.history, "judge")
        await self._read_committed(judge, self.keys)
        self._judge_transactions([each for producer in self.transactional for each in producer.transactions])
        self.watch.compare_metadata()
        self._check()

    async def _read_committed(self, judge: Client, keys: Iterable[Key]) -> None:
        """Fill `rows`."""
        for key in keys:
            task = asyncio.ensure_future(self.guarded(self._ended(judge, key)))
            await self._within(self.settled_ms, f"A1: a transaction in {key} does not end", _done(task))
            self.rows[key] = task.result()

    def _judge_transactions(self, transactions: Iterable[Transaction]) -> None:
        """Compare `rows` with what producers and readers know. Raises Violation."""
        rows = self.rows
        for reader in self.readers:
            for offset, value in reader.rows.items():
                if rows[reader.key].get(offset) != value:
                    raise Violation(f"A2: a reader saw {value!r} at {offset} of {reader.key}, which is not committed")
        known = {value for each in transactions for values in each.values.values() for value in values}
        for key, found in rows.items():
            if len(set(found.values())) != len(found) or not known.issuperset(found.values()):
                raise Violation(f"A3: {key} has records twice, or such that nobody sent")
        for each in transactions:
            judge_transaction(each, rows)

    async def _ended(self, judge: Client, key: Key) -> dict[int, bytes]:
        while True:
            try:
                rows = await committed_rows(judge, key)
                if rows is not None:
                    return rows
            except RetriableFailure:
                pass
            await judge.rest()


async def _done(task: asyncio.Task[Any]) -> None:
    await task


def judge_transaction(transaction: Transaction, rows: dict[Key, dict[int, bytes]]) -> None:
    """Raises Violation if a transaction is there in part, or not as its producer was told."""
    name, outcome = transaction.name, transaction.outcome
    sent = [(key, value) for key, values in transaction.values.items() for value in values]
    there = [(key, value) for key, value in sent if value in rows[key].values()]
    if outcome == COMMITTED and there != sent:
        raise Violation(f"A4: {name} was committed, and {len(sent) - len(there)} of {len(sent)} records are missing")
    if transaction.may_be_forced:
        return
    if outcome == ABORTED and there:
        raise Violation(f"A5: {name} was not committed, and {len(there)} of {len(sent)} records are there")
    if there and there != sent:
        raise Violation(f"A6: {name} is there in part, with {len(there)} of {len(sent)} records")
    for key, values in transaction.values.items():
        found = [value for _, value in sorted(rows[key].items()) if value in values]
        if there and found != values:
            raise Violation(f"A7: {name} is out of order in {key}")


def run(seed: int, new_world: NewWorld = TransactionWorld, *, is_traced: bool = False) -> TransactionWorld:
    """One history. Raises Violation."""
    was_enabled = gc.isenabled()
    gc.disable()
    try:
        world = new_world(seed, is_traced=is_traced)
        world.run()
        return world
    finally:
        if was_enabled:
            gc.enable()


def main(program: str, new_world: NewWorld) -> int:
    """The command that runs worlds of one kind."""
    parser = argparse.ArgumentParser(prog=f"python -m tests.sim.{program}", description=f"simulate {program}")
    parser.add_argument("--seeds", type=at_least_one, default=20)
    parser.add_argument("--from", type=int, default=0, dest="first")
    parser.add_argument(
        "--plant", choices=sorted(INJECTED_BUGS), help="break the nodes on purpose: it must be found out"
    )
    parser.add_argument("--trace", action="store_true", help="print what happens, and what the nodes log")
    options = parser.parse_args()
    logging.basicConfig(format="%(name)s %(message)s", level=logging.INFO if options.trace else logging.CRITICAL + 1)
    if not options.trace:
        logging.getLogger("klamm").propagate = False
    with injected_bug(options.plant) if options.plant else nullcontext():
        failed = _run_all(options, new_world)
    print(f"{failed} of {options.seeds} seeds failed")
    return 1 if failed else 0


def _run_all(options: argparse.Namespace, new_world: NewWorld) -> int:
    """Run the seeds, and print what has happened in them. Returns how many have failed."""
    counts: Counter[str] = Counter()
    failed = 0
    for seed in range(options.first, options.first + options.seeds):
        try:
            counts += run(seed, new_world, is_traced=options.trace).history.counts
        except Violation as error:
            failed += 1
            print(f"seed {seed}: {error}", flush=True)
        gc.collect()
    for what, count in sorted(counts.items()):
        print(f"{count:8}  {what}")
    return failed


if __name__ == "__main__":
    sys.exit(main("transactions", TransactionWorld))
