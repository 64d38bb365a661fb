"""Measures transactions of real clients: librdkafka's cost for the broker, and the rate of an exactly-once loop."""

from __future__ import annotations

import time

from compat.bench.metrics import Sender
from compat.bench.senders import TRANSACTIONAL_PRODUCERS
from compat.bench.side import Side
from compat.bench.subject import Figures, Length, Subject
from compat.bench.workloads.clients import ClientSends


class LibrdkafkaTransactions(ClientSends):
    """librdkafka adds its partitions to a transaction itself, as with transaction version 1."""

    warm_least_s = 25

    def __init__(self) -> None:
        super().__init__(Sender("librdkafka_txn", "librdkafka's transactions", "transactions", partitions=10))
        self.sides = Subject.sides

    def measure(self, side: Side, length: Length) -> Figures:
        return {key: cpu_us / TRANSACTIONAL_PRODUCERS for key, cpu_us in super().measure(side, length).items()}


class ExactlyOnce(ClientSends):
    """The Java client reads records, writes them again, and commits them with their offsets (senders/Relay.java)."""

    warm_least_s = 25

    def __init__(self) -> None:
        super().__init__(Sender("exactly_once", "the exactly-once loop", "relay", partitions=10))
        self.sides = Subject.sides

    def prepare(self, side: Side, length: Length) -> None:
        super().prepare(side, length)
        side.state[self.name][1].steps(3)  # the client is a JVM too

    def measure(self, side: Side, length: Length) -> Figures:
        began, before = time.monotonic(), side.cpu_s()
        records = side.state[self.name][1].steps(length.seconds)
        return {
            "exactly_once_per_s": records / (time.monotonic() - began),
            "exactly_once_cpu_us": (side.cpu_s() - before) / records * 1e6,
        }
