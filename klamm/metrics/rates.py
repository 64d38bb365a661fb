"""Computes per-second rates of counters over a window of about one minute."""

from __future__ import annotations

from collections import deque
from typing import TYPE_CHECKING, Final

from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from klamm.runtime.clock import Clock

_WINDOW_MS: Final = 60_000.0
QUANTILES: Final = (("0.50", 0.5), ("0.75", 0.75), ("0.95", 0.95), ("0.98", 0.98), ("0.99", 0.99), ("0.999", 0.999))
"""The quantiles that Kafka reports, as (label, number)."""


class _Sample(NamedTuple):
    time_ms: float
    value: float


class Rates:
    """Computes rates from the values seen by earlier scrapes, so no timer has to run between scrapes."""

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._start_ms = clock.monotonic_ms()
        self._known: dict[str, deque[_Sample]] = {}

    def per_second(self, name: str, value: float) -> float:
        """Record a counter's current value, and return its rate per second. Counters must be 0 at startup."""
        now_ms = self._clock.monotonic_ms()
        known = self._known.setdefault(name, deque([_Sample(self._start_ms, 0.0)]))
        while len(known) > 1 and known[1].time_ms <= now_ms - _WINDOW_MS:
            known.popleft()
        before_ms, before = known[0]
        if now_ms - known[-1].time_ms >= 1000:
            known.append(_Sample(now_ms, value))
        return max(value - before, 0.0) * 1000 / max(now_ms - before_ms, 1.0)


def quantile(ordered: list[float], share: float) -> float:
    """Return the `share` quantile (0 to 1) of a sorted list, or 0 if the list is empty."""
    return ordered[min(int(len(ordered) * share), len(ordered) - 1)] if ordered else 0.0
