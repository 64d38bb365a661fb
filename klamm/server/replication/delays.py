"""A queue of items with a delay each, on a single timer."""

from __future__ import annotations

import heapq
from collections.abc import Callable
from typing import TYPE_CHECKING, Generic, TypeVar

if TYPE_CHECKING:
    from klamm.runtime.clock import Clock, Timer

T = TypeVar("T")


class Delays(Generic[T]):
    """Calls `expired(items)` with the items whose delay is over."""

    def __init__(self, clock: Clock, expired: Callable[[list[T]], None]) -> None:
        self._clock = clock
        self._expired = expired
        self._queue: list[tuple[float, int, T]] = []
        self._count = 0
        self._timer: Timer | None = None
        self._timer_due_ms = 0.0

    def add(self, item: T, delay_ms: float) -> None:
        self._count += 1
        heapq.heappush(self._queue, (self._clock.monotonic_ms() + delay_ms, self._count, item))
        self._set_timer()

    def close(self) -> None:
        """Drop all items."""
        self._queue.clear()
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None

    def _set_timer(self) -> None:
        due_ms = self._queue[0][0]
        if self._timer is not None:
            if self._timer_due_ms <= due_ms:
                return
            self._timer.cancel()
        self._timer_due_ms = due_ms
        self._timer = self._clock.call_later(max(due_ms - self._clock.monotonic_ms(), 0), self._expire)

    def _expire(self) -> None:
        self._timer = None
        now_ms, queue, items = self._clock.monotonic_ms(), self._queue, []
        while queue and queue[0][0] <= now_ms:
            items.append(heapq.heappop(queue)[2])
        if queue:
            self._set_timer()
        if items:
            self._expired(items)
