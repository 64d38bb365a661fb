"""A clock that does not count the time during which the event loop is stalled, for nodes that share an event loop.

A stall stops all of these nodes at once. If the stall counted, a node could wrongly conclude that another node has
timed out.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from klamm.runtime.clock import Clock, Timer

_TICK_MS: Final = 50.0
STALL_MS: Final = 100.0
"""The maximum time that counts between two clock readings. Any time beyond it is treated as a stall."""


class RunningClock:
    """A `Clock` whose monotonic time and timers exclude the time during which its event loop was stalled."""

    def __init__(self, real: Clock) -> None:
        self._real = real
        self.time_ms, self.call_soon = real.time_ms, real.call_soon
        self._last = real.monotonic_ms(), 0.0
        """The last reading of the real clock, and the total stalled time.

        They are stored as one tuple, so that other threads always read a consistent pair.
        """
        self._tick()

    def monotonic_ms(self) -> float:
        read_ms, stalled_ms = self._last
        now_ms = self._real.monotonic_ms()
        stalled_ms += max(now_ms - read_ms - STALL_MS, 0)
        self._last = now_ms, stalled_ms
        return now_ms - stalled_ms

    def call_later(self, delay_ms: float, callback: Callable[[], None]) -> Timer:
        return _Timer(self, self._real, delay_ms, callback)

    def _tick(self) -> None:
        self.monotonic_ms()
        self._real.call_later(_TICK_MS, self._tick)


class _Timer:
    __slots__ = ("_callback", "_clock", "_due_ms", "_real", "_timer")

    def __init__(self, clock: Clock, real: Clock, delay_ms: float, callback: Callable[[], None]) -> None:
        self._clock, self._real, self._callback = clock, real, callback
        self._due_ms = clock.monotonic_ms() + delay_ms
        self._timer = real.call_later(delay_ms, self._fire)

    def cancel(self) -> None:
        self._timer.cancel()
        self._callback = _nothing  # its owner usually holds this timer, which would be a reference cycle

    def _fire(self) -> None:
        left_ms = self._due_ms - self._clock.monotonic_ms()
        if left_ms > 2:  # event loops round to milliseconds
            self._timer = self._real.call_later(left_ms, self._fire)
        else:
            callback = self._callback
            self.cancel()  # so that the event loop's handle drops `_fire`
            callback()


def _nothing() -> None:
    pass
