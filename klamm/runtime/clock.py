"""Clocks and their timers. No other module reads the time, so that simulations and tests can pass their own clock."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import Protocol

from klamm.system import real_time


class Timer(Protocol):
    """A pending call; `cancel` is idempotent and safe after it has run."""

    def cancel(self) -> None: ...


class Clock(Protocol):
    """The time of one node. Wall time can jump; monotonic time never goes back."""

    def time_ms(self) -> int:
        """Wall time in milliseconds since 1970, for records and files."""
        ...

    def monotonic_ms(self) -> float:
        """Milliseconds since an arbitrary point, for deadlines and durations."""
        ...

    def call_soon(self, callback: Callable[[], None]) -> Timer:
        """Run `callback` once in the next turn of the node's event loop, also while time stands still."""
        ...

    def call_later(self, delay_ms: float, callback: Callable[[], None]) -> Timer:
        """Run `callback` once on the node's event loop after `delay_ms`."""
        ...


class _SystemTime:
    """The real time, also if a test in this process has frozen Python's."""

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


class StoppedClock(_SystemTime):
    """The system's clocks without an event loop, for commands without timers."""

    def call_soon(self, callback: Callable[[], None]) -> Timer:
        raise RuntimeError("this clock has no event loop")

    def call_later(self, delay_ms: float, callback: Callable[[], None]) -> Timer:
        raise RuntimeError("this clock has no event loop")
