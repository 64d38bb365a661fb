"""Defines `Subject`, the base class of a benchmark: it prepares once per broker, measures in each round,
and cleans up.
"""

from __future__ import annotations

from dataclasses import dataclass

from compat.bench.brokers import ON_DISK
from compat.bench.side import Side


@dataclass(frozen=True)
class Length:
    """How long one measurement takes."""

    seconds: float
    records: int
    """Records of 1,000 bytes for the clients that count records instead of time."""


FULL = Length(seconds=3.0, records=300_000)
SHORT = Length(seconds=1.0, records=60_000)
TURN = Length(seconds=0.6, records=60_000)
"""For runs with many sides: short turns and more rounds keep the sides close in time."""
PUBLISHED_TURN = Length(seconds=0.4, records=60_000)
"""A machine's speed changes from turn to turn, so many short turns give a steadier result than a few long ones."""

Figures = dict[str, float]
"""Metric key (metrics.py) -> value, in the metric's unit."""


class Subject:
    """One thing that is measured. Subclasses say what; a subject keeps nothing of a broker but in `Side.state`."""

    name: str
    sides: tuple[str, ...] = (*ON_DISK, "kafka")
    """Those that it can measure."""
    has_own_brokers = False
    """Whether it starts the brokers that it measures. The broker of its side need not run then."""
    protection: str | None = None
    """What the brokers of its sides need (protection.py)."""
    rounds_min: int | None = None
    """Lowers the minimum number of rounds, for figures that hardly vary. A thorough run may still add rounds."""
    warms_itself = False
    """Whether its first round does not count, although it starts its own brokers."""
    warm_least_s = 10.0
    """More for a slow load, under which a JVM looks warm before it has compiled the code."""
    needs_warming = True
    """False if it restarts its brokers, or measures no time."""

    @property
    def is_warmed(self) -> bool:
        return self.needs_warming and not self.has_own_brokers

    def prepare(self, side: Side, length: Length) -> None:
        """Before the first round."""

    def measure(self, side: Side, length: Length) -> Figures:
        """One round. The first figure shows whether a JVM is warm."""
        raise NotImplementedError

    def clean(self, side: Side) -> None:
        """After the last round."""
