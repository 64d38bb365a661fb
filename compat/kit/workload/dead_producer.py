"""A load test client that abandons an open transaction, and checks that the server aborts it after its timeout."""

from __future__ import annotations

import time
from contextlib import suppress
from typing import Final

from compat.history.anomalies import Kind
from compat.history.ledger import Transaction, now
from compat.kit.workload.connections import Failure
from compat.kit.workload.producers import Identity
from compat.kit.workload.readers import LogReader
from compat.kit.workload.transactions import TransactionalProducer
from compat.kit.workload.worker import Scene

TIMEOUT_S: Final = 2.0
SWEEP_SETTING: Final = "transaction.abort.timed.out.transaction.cleanup.interval.ms"
KAFKA_SWEEP_S: Final = 10.0
"""Kafka's default interval between scans for expired transactions. A server with a longer one is not tested."""


class DeadProducer(TransactionalProducer):
    """A producer that abandons an open transaction, and checks that the server aborts it.

    It writes non-transactional records after the open transaction, and waits until a `read_committed` fetch returns
    them. With `dies_at_restart`, it begins just before the restart, so that the restarted server must do the abort.
    """

    def __init__(self, scene: Scene, name: str, *, dies_at_restart: bool = False) -> None:
        super().__init__(scene, name, timeout_s=TIMEOUT_S)
        self.holds_across_restart, self.rounds_needed = dies_at_restart, 0 if dies_at_restart else 1
        self.partitions = self.partitions[:2]
        self._abandoned: tuple[Identity, Transaction] | None = None

    def goes_on(self) -> bool:
        return not self.rounds

    def _repeat(self) -> None:
        while self.holds_across_restart and not self._schedule.is_restarting:
            self._schedule.pause(0.02)
        super()._repeat()
        self.is_holding = True

    def _transact(self, identity: Identity, transaction: Transaction) -> None:
        self._fill(identity, transaction, self.partitions)
        self._connections.cut()
        transaction.events.append(now(f"{self.name} died; the timeout of {transaction.name} is {TIMEOUT_S:g} s"))
        self._abandoned = identity, transaction

    def finish(self) -> None:
        assert self._abandoned is not None
        identity, transaction = self._abandoned
        self._transactional_id = None
        self._connections.retrying(self._write_plain_records)
        if self._is_released(transaction):
            transaction.events.append(now(f"a reader got past {transaction.name}, so the server has aborted it"))
            transaction.is_ended = True
            self.check_offsets()
            with suppress(Failure):
                self._end(identity, transaction, is_commit=True, is_late=True)
        self._initialize()

    def _is_released(self, transaction: Transaction) -> bool:
        reader, schedule = LogReader(self.scene, self._connections, "a reader", is_committed=True), self._schedule
        patience_s = TIMEOUT_S + self._context.sweep_s + schedule.timeout_s
        with self._ledger.lock:
            behind = [each for each in self._ledger.writes[self.name] if each.place and not each.transaction]
        while blocked := reader.checker.ahead(behind):
            asked_s = time.monotonic()
            self._connections.retrying(reader.fetch)
            # A coordinator that has just moved needs time to load its transactions.
            since_s = max(schedule.load_ended_s, self._connections.disturbed_s)
            if asked_s > since_s + patience_s and reader.checker.ahead(behind):
                history = [*transaction.events, *blocked[0].history(), reader.last_fetch(blocked[0])]
                self._ledger.report(Kind.STUCK_TRANSACTION, history.copy)
                return False
            schedule.pause(0.05)
        return True
