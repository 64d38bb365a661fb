"""Clients of all kinds that live longer than a broker: members of each kind of group, and transactional producers."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final, Protocol

from compat.harness.connection import Connection
from compat.kit.differential.run import batch
from compat.storage.shared_directory.classic_group import ClassicGroup
from compat.storage.shared_directory.consumer_group import ConsumerGroup
from compat.storage.shared_directory.share_group import ShareGroup
from compat.storage.shared_directory.streams_group import StreamsGroup
from compat.storage.shared_directory.transactions import EXPIRING, Transactions

SETTINGS: Final = {
    "group.coordinator.rebalance.protocols": "classic,consumer,streams",
    "group.streams.initial.rebalance.delay.ms": "0",
    "group.streams.assignment.interval.ms": "0",
    "group.streams.num.standby.replicas": "1",
    # The members send nothing while brokers start and stop, which takes long on a busy machine.
    **{f"group.{kind}.max.session.timeout.ms": "600000" for kind in ("consumer", "share", "streams")},
    **{f"group.{kind}.session.timeout.ms": "600000" for kind in ("consumer", "share", "streams")},
}
_ORDERS, _PAYMENTS = "orders", "payments"
TOPICS: Final = {_ORDERS: 3, "empty": 2, _PAYMENTS: 1, EXPIRING: 1}
"""Partitions by name."""


class Clients(Protocol):
    """Clients of one kind."""

    def begin(self, connection: Connection) -> None:
        """Set up everything, with the first broker."""

    def advance(self, connection: Connection) -> None:
        """Find everything as it was left, and continue."""


def all_clients() -> list[Clients]:
    groups: list[Clients] = [kind(_ORDERS) for kind in (ClassicGroup, ConsumerGroup, ShareGroup, StreamsGroup)]
    return [*groups, Transactions(_PAYMENTS)]


def begin_all(clients: Sequence[Clients], connection: Connection) -> None:
    """Start the clients on a broker that leads all `TOPICS`."""
    for _ in range(4):
        assert connection.produce(_ORDERS, batch(*[b"order"] * 5)).error == "NONE"
    for client in clients:
        client.begin(connection)


def advance_all(clients: Sequence[Clients], connection: Connection) -> None:
    for client in clients:
        client.advance(connection)
