"""Measures a classic group's rebalance after all members change their subscription at once.

The time runs from the first JoinGroup to the last assignment. No member waits for a heartbeat, so only the
coordinator's time is measured.
"""

from __future__ import annotations

from compat.bench.side import Side
from compat.bench.subject import Figures, Length, Subject


class Rebalance(Subject):
    name = "rebalance"
    key = "rebalance"
    members = 100

    def measure(self, side: Side, length: Length) -> Figures:
        report = side.load("rebalance", "-conns", self.members, seconds=length.seconds)
        return {f"{self.key}_p50_ms": report["latency_us"]["p50"] / 1e3}


class Rebalance1000(Rebalance):
    name = "rebalance-1000"
    key = "rebalance_1000"
    members = 1000
