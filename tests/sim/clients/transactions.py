"""Transactional producers: each writes to random partitions, and commits most of its transactions."""

from __future__ import annotations

from tests.sim.checks.history import Key
from tests.sim.clients.client import Client
from tests.sim.clients.session import Session, SessionLost, Transaction


class TransactionalProducer:
    """One transactional id. `transactions` has what it has written, and with what outcome."""

    def __init__(self, client: Client, keys: list[Key], name: str, *, is_new: bool, timeout_ms: int) -> None:
        self.client, self.keys, self.name = client, keys, name
        self.session = Session(client, name, is_new=is_new, timeout_ms=timeout_ms)
        self.transactions: list[Transaction] = []
        self.is_ending = False

    async def run(self) -> None:
        """Until `is_ending`."""
        session = self.session
        while not self.is_ending:
            if session.producer is None:
                await session.start()
            transaction = Transaction(f"{self.name}/{len(self.transactions)}", transactional_id=self.name)
            self.transactions.append(transaction)
            try:
                await self._write(transaction)
                await session.end(transaction, commit=self.client.random.random() < 0.75)
            except SessionLost:
                session.producer = None
            self.client.history.counts[f"transactions {transaction.outcome}"] += 1
            await self.client.rest(50)
        if session.producer is None:
            await session.start()  # aborts the open transaction

    async def _write(self, transaction: Transaction) -> None:
        draw = self.client.random
        for number in range(1 + draw.randrange(2 * len(self.keys))):
            key = self.keys[draw.randrange(len(self.keys))]
            values = [f"{transaction.name}/{number}.{n}".encode() for n in range(1 + draw.randrange(3))]
            await self.session.write(transaction, key, values)
