"""Clocks and their timers. No other module reads the time, so that simulations and tests can pass their own clock."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import Protocol

from klamm.system import real_time


class Timer(Protocol):
    """A scheduled callback. `cancel` is idempotent, and safe after the callback has run."""

    def cancel(self) -> None: ...


class Clock(Protocol):
    """A node's clock. Wall time can jump, but monotonic time never goes back."""

    def time_ms(self) -> int:
        """Return the wall time in milliseconds since 1970, for records and files."""
        ...

    def monotonic_ms(self) -> float:
        """Return milliseconds since an arbitrary point, for deadlines and durations."""
        ...

    def call_soon(self, callback: Callable[[], None]) -> Timer:
        """Run `callback` in the next event loop iteration, even if this clock is stopped."""
        ...

    def call_later(self, delay_ms: float, callback: Callable[[], None]) -> Timer:
        """Run `callback` once on the node's event loop after `delay_ms`."""
        ...


class _SystemTime:
    """Reads the real time, even if a test in this process has frozen Python's `time` module."""

    def time_ms(self) -> int:
        return real_time.time_ns() // 1_000_000

    def monotonic_ms(self) -> float:
        return real_time.monotonic() * 1000.0


class SystemClock(_SystemTime):
    """The system's clocks, and the timers of an event loop."""

    def __init__(self, loop: asyncio.AbstractEventLoop) -> None:
        self._loop = loop

    def call_soon(self, callback: Callable[[], None]) -> Timer:
        return self._loop.call_soon(callback)

    def call_later(self, delay_ms: float, callback: Callable[[], None]) -> Timer:
        return self._loop.call_later(delay_ms / 1000, callback)


class _NoTimer:
    def cancel(self) -> None:
        pass


class StoppedClock(_SystemTime):
    """The system's clocks for commands that have no event loop. Its timers never fire."""

    def call_soon(self, callback: Callable[[], None]) -> Timer:
        return _NoTimer()

    def call_later(self, delay_ms: float, callback: Callable[[], None]) -> Timer:
        return _NoTimer()
