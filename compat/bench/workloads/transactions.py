"""Measures transactions with one record per partition, and the cost of `read_committed` for a consumer.

A producer waits for each response and begins the next transaction immediately, as with transaction version 2.
"""

from __future__ import annotations

from typing import Any, Final

from compat.bench.side import Side
from compat.bench.subject import SHORT, Figures, Length, Subject

PARTITIONS: Final = (10, 1)
"""The rate with the first number shows whether a JVM is warm."""
PRODUCERS: Final = 10
_READ_BYTES: Final = 16_384
"""Of a batch that is read; a transaction has one."""


class Transactions(Subject):
    """One producer for the latency, ten for the rate."""

    name = "transactions"
    prefix = "txn"

    def prepare(self, side: Side, length: Length) -> None:
        topics = side.state[self.name] = {count: side.create(count) for count in PARTITIONS}
        for count, topic in topics.items():
            _transact(side, topic, count, 1, 0.2)  # creates the coordinator's topic

    def measure(self, side: Side, length: Length) -> Figures:
        figures = {}
        for count, topic in side.state[self.name].items():
            alone = _transact(side, topic, count, 1, length.seconds)
            together = _transact(side, topic, count, PRODUCERS, length.seconds)
            key = f"{self.prefix}_{count}"
            figures[f"{key}_per_s"] = together["requests_per_s"]
            figures[f"{key}_cpu_us"] = together["cpu_s"] / together["requests"] * 1e6
            figures[f"{key}_p50_ms"] = alone["latency_us"]["p50"] / 1e3
            figures[f"{key}_commit_p50_ms"] = alone["commit_latency_us"]["p50"] / 1e3
            figures[f"{key}_commit_p99_ms"] = alone["commit_latency_us"]["p99"] / 1e3
        return figures

    def clean(self, side: Side) -> None:
        for topic in side.state[self.name].values():
            side.delete(topic)


class ReplicatedTransactions(Transactions):
    """Three nodes: the leaders and the coordinators are spread over them."""

    prefix = "replicated_txn"


def _transact(side: Side, topic: str, partitions: int, producers: int, seconds: float) -> dict[str, Any]:
    return side.load("transactions", "-topic", topic, "-partitions", partitions, "-conns", producers, seconds=seconds)


class ReadCommitted(Subject):
    """Both isolation levels, on a topic of committed transactions and on one where each second is aborted."""

    name = "read-committed"

    def prepare(self, side: Side, length: Length) -> None:
        count = 500 if length is SHORT else 2000
        topics = side.state[self.name] = {"committed": side.create(), "aborted": side.create()}
        for kind, topic in topics.items():
            options = ("-total", count // PRODUCERS, "-conns", PRODUCERS, "-batch-bytes", _READ_BYTES)
            side.load(
                "transactions", "-topic", topic, *options, "-abort-every", 2 if kind == "aborted" else 0, seconds=60
            )

    def measure(self, side: Side, length: Length) -> Figures:
        figures = {}
        for kind, topic in side.state[self.name].items():
            for level, options in {"uncommitted": (), "committed": ("-committed",)}.items():
                report = side.load("fetch", "-topic", topic, *options, seconds=length.seconds)
                figures[f"read_{level}_{kind}_mb_s"] = report["mb_per_s"]
                figures[f"read_{level}_{kind}_cpu"] = report["cpu_s"] / (report["bytes"] / 1e9)
        return figures

    def clean(self, side: Side) -> None:
        for topic in side.state[self.name].values():
            side.delete(topic)
