"""Pauses one node of several that share an event loop, as SIGSTOP would pause its process.

A node's code runs only from timers, from the results of its threads, and from socket events. `Pause` holds the first
two until it ends, and `sockets.py` holds the third. Time goes on, so the held timers are overdue afterwards.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING

from klamm.runtime.steps import Scheduler

if TYPE_CHECKING:
    from klamm.runtime.clock import Clock, Timer


class Pause:
    """Holds a node's callbacks from `begin` until `end`."""

    def __init__(self, clock: Clock) -> None:
        self.is_on = False
        self.steps = Scheduler(clock)
        """A scheduler that is never paused, so that controls can inspect and resume a paused node."""
        self._clock = clock
        self._held: list[Callable[[], None]] = []

    def run(self, callback: Callable[[], None]) -> None:
        """Run `callback` now, or after the pause."""
        if self.is_on:
            self._held.append(callback)
        else:
            callback()

    def begin(self) -> None:
        self.is_on = True

    def end(self) -> None:
        """Run the held callbacks in their order, in the next event loop iteration."""
        self.is_on = False
        held, self._held = self._held, []
        for callback in held:
            self._clock.call_soon(partial(self.run, callback))


class PausableClock:
    """A `Clock` whose timers do not fire during a pause."""

    def __init__(self, source: Clock, pause: Pause) -> None:
        self.time_ms, self.monotonic_ms = source.time_ms, source.monotonic_ms
        self._source, self._pause = source, pause

    def call_soon(self, callback: Callable[[], None]) -> Timer:
        timer = _PausableTimer(self._pause, callback)
        timer.source_timer = self._source.call_soon(timer.fire)
        return timer

    def call_later(self, delay_ms: float, callback: Callable[[], None]) -> Timer:
        timer = _PausableTimer(self._pause, callback)
        timer.source_timer = self._source.call_later(delay_ms, timer.fire)
        return timer


class _PausableTimer:
    """A timer that can still be cancelled while it is held. It drops its references when it ends, to avoid cycles."""

    __slots__ = ("_callback", "_pause", "source_timer")

    def __init__(self, pause: Pause, callback: Callable[[], None]) -> None:
        self._pause = pause
        self._callback: Callable[[], None] | None = callback
        self.source_timer: Timer | None = None

    def fire(self) -> None:
        self.source_timer = None
        if self._pause.is_on:
            self._pause.run(self.fire)
        elif (callback := self._callback) is not None:
            self._callback = None
            callback()

    def cancel(self) -> None:
        self._callback = None
        if self.source_timer is not None:
            self.source_timer.cancel()
            self.source_timer = None
