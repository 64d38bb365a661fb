"""Fake clocks that advance only when a test tells them to."""

from __future__ import annotations

import asyncio
import heapq
from collections.abc import Callable, Iterator
from contextlib import contextmanager

from klamm.runtime.clock import Clock

START_MS = 1_700_000_000_000


class FakeTimer:
    """A pending call of `FakeClock`."""

    def __init__(self, due_ms: float, callback: Callable[[], None]) -> None:
        self.due_ms, self.callback, self.is_cancelled = due_ms, callback, False

    def cancel(self) -> None:
        self.is_cancelled = True


class FakeClock:
    """`klamm.runtime.clock.Clock` for tests. `advance` runs due calls in order, each at its own time."""

    def __init__(self, now_ms: float = START_MS) -> None:
        self.now_ms = now_ms
        self._timers: list[tuple[float, int, FakeTimer]] = []
        self._count = 0

    def time_ms(self) -> int:
        return int(self.now_ms)

    def monotonic_ms(self) -> float:
        return self.now_ms - START_MS

    def call_soon(self, callback: Callable[[], None]) -> FakeTimer:
        return self.call_later(0, callback)

    def call_later(self, delay_ms: float, callback: Callable[[], None]) -> FakeTimer:
        timer = FakeTimer(self.now_ms + max(delay_ms, 0), callback)
        self._count += 1
        heapq.heappush(self._timers, (timer.due_ms, self._count, timer))
        return timer

    def advance(self, ms: float) -> None:
        end_ms = self.now_ms + ms
        while self._timers and self._timers[0][0] <= end_ms:
            due_ms, _, timer = heapq.heappop(self._timers)
            self.now_ms = max(self.now_ms, due_ms)
            if not timer.is_cancelled:
                timer.callback()
        self.now_ms = end_ms

    @property
    def pending(self) -> int:
        """The number of pending calls."""
        return sum(not timer.is_cancelled for _, _, timer in self._timers)


class ManualClock(FakeClock):
    """For a running event loop: `call_soon` works while this time stands still."""

    def call_soon(self, callback: Callable[[], None]) -> asyncio.Handle:  # type: ignore[override]
        return asyncio.get_running_loop().call_soon(callback)


@contextmanager
def frozen(real: Clock) -> Iterator[ManualClock]:
    """Stop the monotonic time of a running node's clock. It moves only when the test advances the yielded clock.

    The node's timers still run in real time. After the block, the time continues from where the test left it.
    """
    monotonic_ms = real.monotonic_ms
    manual = ManualClock(START_MS + monotonic_ms())
    real.monotonic_ms = manual.monotonic_ms
    try:
        yield manual
    finally:
        ahead_ms = manual.monotonic_ms() - monotonic_ms()
        real.monotonic_ms = lambda: monotonic_ms() + ahead_ms
