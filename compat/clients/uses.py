"""Runs short scenarios with a real client library, for the table of clients in the compatibility report.

Each scenario tests one feature, such as producing or consuming in a group. The code calls a scenario a "use".

`python -m compat.clients.uses ORDER` runs one library's scenarios in parallel. ORDER is an `Order` as JSON. The process
prints a JSON line when a scenario begins a step, and one with each scenario's outcome. Each library gets its own
process, so that a hang or a crash cannot take down the whole run.

The kit creates the topics in advance, and writes the records that the consumers read. This keeps the scenarios
independent: for example, a consumer can pass although its library's producer fails.
"""

from __future__ import annotations

import json
import os
import sys
import threading
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from typing import Any, Final, NamedTuple

from compat.clients import scenario
from compat.clients.client_libraries import Library
from compat.clients.scenario import PARTITIONS, Client, Fetched, Ledger, Member, Record
from compat.harness.waiting import wait_until

PRODUCE: Final = "produce"
GROUP: Final = "consume in a group"
TRANSACTIONS: Final = "transactions"
KIP_848: Final = "KIP-848 groups"
USES: Final = (PRODUCE, GROUP, TRANSACTIONS, KIP_848)

PASSED: Final = "passed"
FAILED: Final = "failed"
TIMED_OUT: Final = "timed out"
NOT_RUN: Final = "not run"
TIMEOUT_STATUS: Final = 124
"""The exit status with which this process ends itself when it runs out of time."""

_ALL_PARTITIONS: Final = frozenset(range(PARTITIONS))
_ORPHAN_S: Final = 60.0
"""This process exits by itself after this many seconds, in case its parent has died and cannot kill it."""
_printing = threading.Lock()


class Order(NamedTuple):
    """The input of a child process that tests one client library: the library, the server and the scenarios to run."""

    folder: str
    options: Mapping[str, str]
    """The options for opening the client library in `folder`, such as its version."""
    bootstrap: str
    is_idempotent: bool
    """Whether the library's producer is idempotent by default."""
    topics: Mapping[str, str]
    """Maps the name of each scenario to run, such as producing, to the topic that it uses."""
    timestamp_ms: int
    """The timestamp of all records."""


def sample_records(label: str, timestamp_ms: int) -> list[Record]:
    """Return three records for each partition except the last. That one stays empty, as is common in real topics."""
    return [
        Record(partition, b"key", f"{label} {partition}.{number}".encode(), (("header", b"1"),), timestamp_ms)
        for partition in range(PARTITIONS - 1)
        for number in range(3)
    ]


def stored_records(timestamp_ms: int) -> list[Record]:
    """Return the records that the kit writes in advance, for the consumer group scenarios to read."""
    return sample_records("stored", timestamp_ms)


class _Use:
    """Runs one scenario with one library. A scenario fails by raising an exception."""

    def __init__(self, client: Client, order: Order, name: str) -> None:
        self._client, self._order, self._name, self._topic = client, order, name, order.topics[name]
        self._closers: list[Callable[[], None]] = []

    def run(self) -> None:
        """Run the scenario and print its outcome."""
        scenarios = {
            PRODUCE: self._produce,
            GROUP: self._share_a_group,
            TRANSACTIONS: self._commit_and_abort,
            KIP_848: lambda: self._read_and_commit(scenario.free_name("group"), "consumer"),
        }
        try:
            scenarios[self._name]()
        except Exception as error:
            kind = "" if isinstance(error, AssertionError) else f"{type(error).__name__}: "
            is_timeout = isinstance(error, TimeoutError) or isinstance(error.__cause__, TimeoutError)
            _print(use=self._name, outcome=TIMED_OUT if is_timeout else FAILED, detail=f"{kind}{error}")
            return
        _print(use=self._name, outcome=PASSED, detail="")
        for close in self._closers:  # members must leave, so that the cleanup can delete their groups
            with suppress(Exception):
                close()

    def _step(self, step: str) -> None:
        _print(use=self._name, step=step)

    def _produce(self) -> None:
        self._step("producing")
        order, ledger = self._order, Ledger()
        producer = self._client.producer(order.bootstrap, compression="none", idempotent=order.is_idempotent)
        for label in ("first", "second"):
            scenario.send(producer, self._topic, sample_records(label, order.timestamp_ms), ledger)

    def _commit_and_abort(self) -> None:
        self._step("initializing transactions")
        order, name = self._order, scenario.free_name("transaction")
        producer = self._client.producer(order.bootstrap, compression="none", idempotent=True, transactional_id=name)
        committed = []
        for label, commit in (("first", True), ("aborted", False), ("last", True)):
            self._step(f"running the {label} transaction")
            producer.begin()
            for record in sample_records(label, order.timestamp_ms):
                producer.send(self._topic, record)
            acknowledged = producer.flush()
            producer.end(commit=commit)
            committed += acknowledged if commit else []
        self._step("reading with read_committed")
        consumer = self._client.consumer(order.bootstrap, group=None, read_committed=True)
        self._closers.append(consumer.close)
        consumer.assign(self._topic)
        scenario.assert_same(_by_place(committed), scenario.read(consumer, len(committed)))

    def _join(self, group: str, protocol: str) -> Member:
        member = Member(self._client.consumer(self._order.bootstrap, group=group, protocol=protocol), self._topic)
        self._closers.append(member.leave)
        return member

    def _read_and_commit(self, group: str, protocol: str) -> Member:
        stored = stored_records(self._order.timestamp_ms)
        self._step("joining a group")
        member = self._join(group, protocol)
        wait_until(lambda: member.assignment == _ALL_PARTITIONS)
        self._step("reading")
        wait_until(lambda: member.assignment is not None and len(member.records) >= len(stored))  # raises on failure
        scenario.assert_same(_by_place(_with_offsets(stored)), member.records)
        self._step("committing")
        wait_until(lambda: member.assignment is not None and not member.uncommitted)
        return member

    def _share_a_group(self) -> None:
        group = scenario.free_name("group")
        first = self._read_and_commit(group, "eager")
        self._step("rebalancing for a second member")
        second = self._join(group, "eager")
        wait_until(lambda: len(first.assignment) == len(second.assignment) == PARTITIONS // 2)
        assert first.assignment | second.assignment == _ALL_PARTITIONS, "two members own the same partition"
        self._step("reading the committed offsets")
        reader = self._client.consumer(self._order.bootstrap, group=group)
        self._closers.append(reader.close)
        ends = Ledger(_by_place(first.records)).end_offsets()
        committed = {partition: offset for partition, offset in reader.committed(self._topic).items() if offset > 0}
        assert committed == ends, f"the committed offsets are {committed} instead of {ends}"


def _with_offsets(records: Sequence[Record]) -> list[Fetched]:
    """Return records with the offsets that they get in an empty topic."""
    partitions = [record.partition for record in records]
    return [Fetched(partitions[:index].count(record.partition), record) for index, record in enumerate(records)]


def _by_place(fetched: Sequence[Fetched]) -> dict[tuple[int, int], Record]:
    return {(one.record.partition, one.offset): one.record for one in fetched}


def _print(**event: Any) -> None:
    with _printing:
        print(json.dumps(event), flush=True)


def main() -> None:
    order = Order(**json.loads(sys.argv[1]))
    timer = threading.Timer(_ORPHAN_S, os._exit, [TIMEOUT_STATUS])
    timer.daemon = True
    timer.start()
    with Library(order.folder, (), options=order.options).opened() as client:
        threads = [threading.Thread(target=_Use(client, order, name).run) for name in order.topics]
        for thread in threads:
            thread.start()
        for thread in threads:
            thread.join()
        os._exit(0)  # an orderly shutdown can take seconds, and the kit kills whatever is left


if __name__ == "__main__":
    main()
