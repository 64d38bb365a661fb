"""Rates of values that only grow, over about a minute."""

from __future__ import annotations

from collections import deque
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from klamm.runtime.clock import Clock

_WINDOW_MS: Final = 60_000.0
QUANTILES: Final = (("0.50", 0.5), ("0.75", 0.75), ("0.95", 0.95), ("0.98", 0.98), ("0.99", 0.99), ("0.999", 0.999))
"""Those of Kafka, as labels and as numbers."""


class Rates:
    """Remembers the values of former scrapes, so that nothing has to run between them."""

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._start_ms = clock.monotonic_ms()
        self._known: dict[str, deque[tuple[float, float]]] = {}

    def per_second(self, name: str, value: float) -> float:
        """The growth of a value that was 0 at the start."""
        now_ms = self._clock.monotonic_ms()
        known = self._known.setdefault(name, deque([(self._start_ms, 0.0)]))
        while len(known) > 1 and known[1][0] <= now_ms - _WINDOW_MS:
            known.popleft()
        before_ms, before = known[0]
        if now_ms - known[-1][0] >= 1000:
            known.append((now_ms, value))
        return max(value - before, 0.0) * 1000 / max(now_ms - before_ms, 1.0)


def quantile(ordered: list[float], share: float) -> float:
    """The smallest value that is not below `share` of all; 0 if there are none."""
    return ordered[min(int(len(ordered) * share), len(ordered) - 1)] if ordered else 0.0
