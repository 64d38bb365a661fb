"""Transactional producers for the load tests, which commit, abort, retry a commit, or get fenced by a new producer."""

from __future__ import annotations

import time
from collections.abc import Sequence
from contextlib import suppress
from typing import Any, Final

from compat.history.anomalies import Kind
from compat.history.ledger import Transaction, now
from compat.kit.workload.connections import GROUP, TRANSACTION, Failure
from compat.kit.workload.offsets import check_offsets
from compat.kit.workload.producers import Identity, Producer
from compat.kit.workload.worker import Scene, Worker

LONG_TIMEOUT_S: Final = 60.0
"""The default transaction timeout of producers in load tests. Most client libraries have the same default."""
_FIRST_PROTOCOL: Final = {"Produce": 11}
_SECOND_PROTOCOL: Final = {"Produce": 12, "EndTxn": 5, "TxnOffsetCommit": 5}
"""The API versions that enable KIP-890 transactions, in which the broker adds partitions to a transaction itself."""


class TransactionalProducer(Producer):
    """A producer whose transactions each write to several partitions and commit a group offset.

    It cycles through four endings: commit, abort, commit twice, and being fenced by a new producer.
    """

    def __init__(
        self, scene: Scene, name: str, *, is_old: bool = False, is_new: bool = False, timeout_s: float = LONG_TIMEOUT_S
    ) -> None:
        """Set up a transactional producer. With `is_new`, it uses the KIP-890 protocol if the server supports that."""
        super().__init__(scene, name, is_old=is_old)
        self.group = f"{scene.topic.name}-{name}"
        self._transactional_id, self._timeout_s = self.group, timeout_s
        self._is_second_protocol = is_new and scene.context.has_second_transaction_protocol
        self._versions = _SECOND_PROTOCOL if self._is_second_protocol else {} if is_old else _FIRST_PROTOCOL
        self._produce_version = self._versions.get("Produce")
        self._has_offsets = all(map(scene.context.supports, ("AddOffsetsToTxn", "TxnOffsetCommit", "OffsetFetch")))
        self._identity: Identity | None = None
        """The producer id and epoch. None if InitProducerId must be sent first, which ends any open transaction."""
        self._transactions: list[Transaction] = []

    def round(self) -> None:
        if self._is_full():
            return
        identity, self._identity = self._identity or self._initialize(), None
        self.check_offsets()
        transaction, began_s = self._begin(), time.monotonic()
        try:
            self._transact(identity, transaction)
        except Failure as failure:
            if self._was_undisturbed_since(began_s) and time.monotonic() - began_s < self._timeout_s / 2:
                self._blame(failure, transaction.events)
            raise
        # A request that has timed out may still arrive, and in the first protocol it could end the next transaction.
        if not self._was_undisturbed_since(began_s):
            self._identity = None

    def _transact(self, identity: Identity, transaction: Transaction) -> None:
        count = self._random.randint(min(2, len(self.partitions)), len(self.partitions))
        partitions, turn = self._random.sample(self.partitions, count), self.rounds % 4
        self._fill(identity, transaction, partitions)
        if turn == 3:
            self._be_replaced(identity, transaction, partitions)
            return
        self._identity = None
        following = self._end(identity, transaction, is_commit=turn != 1)
        if turn == 2:
            self._connections.cut()
            transaction.events.append(now(f"{self.name} acted as if the response had been lost"))
            self._end(identity, transaction, is_commit=True)
        self._identity = following

    def finish(self) -> None:
        if self._identity is None:
            self._initialize()
        self.check_offsets()

    def check_offsets(self) -> None:
        """Verify the group offsets that earlier transactions committed.

        This is skipped without OffsetFetch v7, because older versions cannot wait for pending transactional offsets
        (`require_stable`).
        """
        if self._has_offsets and self._transactions and self._context.supports("OffsetFetch", 7):
            check_offsets(self.scene, self._connections, self.group, self._transactions[-1])

    def _ask(self, api: str, **fields: Any) -> Any:
        kind = GROUP if api == "TxnOffsetCommit" else TRANSACTION
        return self._connections.ask(kind, self.group, api, self._versions.get(api), **fields)

    def _initialize(self) -> Identity:
        timeout_ms = int(self._timeout_s * 1000)
        response = self._ask("InitProducerId", transactional_id=self.group, transaction_timeout_ms=timeout_ms)
        for transaction in (each for each in self._transactions[-1:] if not each.is_ended):
            transaction.events.append(now(f"a new producer took over the transactional id of {transaction.name}"))
            transaction.is_ended = True
        return Identity(response.producer_id, response.producer_epoch)

    def _begin(self) -> Transaction:
        self._transactions.append(self._ledger.begin(self.name))
        return self._transactions[-1]

    def _fill(self, identity: Identity, transaction: Transaction, partitions: Sequence[int]) -> None:
        fields = {"transactional_id": self.group, **identity.fields}
        if not self._is_second_protocol:
            added = {**fields, "topics": [{"name": self._topic.name, "partitions": partitions}]}
            self._ask("AddPartitionsToTxn", **{f"v3_and_below_{name}": value for name, value in added.items()})
        # The first batch goes alone, because Kafka accepts any sequence number from a new producer.
        self._deliver(self._window(partitions, 1, identity, transaction))
        self._deliver(self._window(partitions, self._random.randint(0, 2), identity, transaction))
        if self._has_offsets:
            if not self._is_second_protocol:
                self._ask("AddOffsetsToTxn", group_id=self.group, **fields)
            offset = len(self._transactions)
            self._ledger.attempt_commit(self.group, {self.partitions[0]: offset}, transaction)
            rows = [{"partition_index": self.partitions[0], "committed_offset": offset, "committed_metadata": ""}]
            topics = [{"name": self._topic.name, "partitions": rows}]
            self._ask("TxnOffsetCommit", group_id=self.group, topics=topics, **fields)

    def _end(self, identity: Identity, transaction: Transaction, *, is_commit: bool, is_late: bool = False) -> Identity:
        """Send EndTxn, and return the producer id and epoch for the next transaction.

        With `is_late`, the server should already have aborted the transaction, so success is reported as an anomaly.
        """
        end = "commit" if is_commit else "abort"
        with self._ledger.lock:
            transaction.events.append(now(f"{self.name} asked to {end} {transaction.name}"))
            transaction.may_be_visible = is_commit and not is_late
        response = self._ask("EndTxn", transactional_id=self.group, committed=is_commit, **identity.fields)
        acknowledged = now(f"the server acknowledged the {end} of {transaction.name}")
        if is_late:
            self._ledger.report(Kind.UNFENCED_PRODUCER, [*transaction.events, acknowledged].copy)
        elif is_commit:
            self._ledger.promise(transaction, acknowledged)
        else:
            transaction.events.append(acknowledged)
        transaction.is_ended = True
        return Identity(response.producer_id, response.producer_epoch) if self._is_second_protocol else identity

    def _be_replaced(self, zombie: Identity, transaction: Transaction, partitions: Sequence[int]) -> None:
        """Fence this producer by initializing a successor, and then write and commit with the old epoch.

        The server must reject that commit.
        """
        self._connections.cut()
        successor = self._initialize()
        self._send(self._window(partitions[:1], 1, zombie, transaction))
        with suppress(Failure):
            self._end(zombie, transaction, is_commit=True, is_late=True)
        self._identity = successor


class WaitingProducer(TransactionalProducer):
    """A producer that keeps a transaction open while the server restarts.

    Afterwards it commits the transaction, or aborts it if `is_commit` is false.
    """

    holds_across_restart = True

    def __init__(self, scene: Scene, name: str, *, is_commit: bool) -> None:
        super().__init__(scene, name)
        self._is_commit = is_commit

    def _transact(self, identity: Identity, transaction: Transaction) -> None:
        self._fill(identity, transaction, self.partitions)
        self._schedule.pause(0.1)
        is_across_restart = self._schedule.is_restarting
        if is_across_restart:
            self._hold_until_restart()
        self._identity = self._end(identity, transaction, is_commit=self._is_commit or not is_across_restart)


class LiveProducer(TransactionalProducer):
    """A healthy producer that checks that the server does not abort transactions before their timeout.

    It commits each transaction in time, and keeps running until the client `beside` finishes.
    """

    rounds_needed = 0

    def __init__(self, scene: Scene, name: str, beside: Worker, partition: int, timeout_s: float) -> None:
        super().__init__(scene, name, timeout_s=timeout_s)
        self._beside, self.partitions = beside, [partition]

    def goes_on(self) -> bool:
        return self._beside.is_alive()

    def _transact(self, identity: Identity, transaction: Transaction) -> None:
        self._fill(identity, transaction, self.partitions)
        transaction.events.append(now(f"the timeout of {transaction.name} is {self._timeout_s:g} s"))
        self._beside.join(self._timeout_s / 4)
        self._identity = self._end(identity, transaction, is_commit=True)
