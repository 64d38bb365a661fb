"""Rate measurement for quotas, with Kafka's sampling windows and token bucket."""

from __future__ import annotations

import math
from collections import deque


class _Window:
    __slots__ = ("amount", "start_ms")

    def __init__(self, start_ms: float) -> None:
        self.start_ms = start_ms
        self.amount: float = 0


class Rate:
    """A rate that is measured over sampling windows, like Kafka's Rate.

    The rate is the total amount divided by the elapsed time. The elapsed time always counts as at least `window_count -
    1` windows. With the default of 11 windows, a burst within one window may therefore run at ten times the limit.
    """

    __slots__ = ("_window_count", "_window_ms", "_windows")

    def __init__(self, window_count: int, window_ms: float) -> None:
        self._window_count, self._window_ms = window_count, window_ms
        self._windows: deque[_Window] = deque()

    def add(self, now_ms: float, amount: float = 1) -> None:
        windows = self._windows
        if not windows or now_ms - windows[-1].start_ms >= self._window_ms:
            self._expire(now_ms)
            windows.append(_Window(now_ms))
        windows[-1].amount += amount

    def take_back(self, amount: float = 1) -> None:
        """Undo the last `add`."""
        self._windows[-1].amount -= amount

    def clear(self) -> None:
        self._windows.clear()

    def is_over(self, now_ms: float) -> bool:
        """Return whether all windows have expired."""
        return not self._windows or now_ms - self._windows[-1].start_ms >= self._window_count * self._window_ms

    def per_second(self, now_ms: float) -> float:
        """Return the current rate."""
        self._expire(now_ms)
        if not self._windows:
            return 0.0
        return sum(window.amount for window in self._windows) * 1000 / self._elapsed_ms(now_ms)

    def excess_ms(self, now_ms: float, rate_max: float, wait_max_ms: float = math.inf) -> float:
        """Return how long to wait until the rate drops to `rate_max` per second."""
        rate = self.per_second(now_ms)
        if rate <= max(rate_max, 0):
            return 0.0
        return min((rate - rate_max) / max(rate_max, 1e-9) * self._elapsed_ms(now_ms), wait_max_ms)

    def _elapsed_ms(self, now_ms: float) -> float:
        return max(now_ms - self._windows[0].start_ms, (self._window_count - 1) * self._window_ms, self._window_ms)

    def _expire(self, now_ms: float) -> None:
        while self._windows and now_ms - self._windows[0].start_ms >= self._window_count * self._window_ms:
            self._windows.popleft()


class TokenBucket:
    """A token bucket whose balance can become negative.

    One request may take more tokens than are left, and the following requests then wait until the bucket has refilled.
    """

    __slots__ = ("_tokens", "_updated_ms")

    def __init__(self) -> None:
        self._tokens, self._updated_ms = 0.0, -math.inf

    def refill(self, now_ms: float, rate: float, burst: float) -> None:
        """Add `rate` tokens for each second since the last refill, up to `burst` tokens."""
        self._tokens = min(burst, self._tokens + rate * (now_ms - self._updated_ms) / 1000)
        self._updated_ms = now_ms

    def wait_ms(self, now_ms: float, rate: float, burst: float) -> float:
        """Refill the bucket, and return the time until its balance is no longer negative."""
        self.refill(now_ms, rate, burst)
        return max(0.0, -self._tokens / rate * 1000)

    def take(self, amount: float) -> None:
        self._tokens -= amount
