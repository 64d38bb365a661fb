"""Long work on the event loop, in short slices, so that requests and heartbeats are served in between."""

from __future__ import annotations

from collections import deque
from collections.abc import Iterator
from typing import TYPE_CHECKING, Final

from klamm.runtime.io_thread import Completion

if TYPE_CHECKING:
    from klamm.runtime.clock import Clock, Timer

STEPS_PER_TURN: Final = 32
MS_PER_TURN: Final = 10.0
"""A turn starts no further step after that: each may wait for a busy disk."""


class InTurns:
    """Runs works one by one, in order. A work is an iterator, and what it does until it yields is a step.

    A work of at most `STEPS_PER_TURN` steps and `MS_PER_TURN` is done at once, unless earlier work is unfinished. One
    that yields a completion continues when that is done.
    """

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._works: deque[Iterator[Completion | None]] = deque()
        self._timer: Timer | None = None
        self._is_active = False
        """A turn is running or scheduled."""

    @property
    def is_idle(self) -> bool:
        """Whether everything is done."""
        return not self._works

    def do(self, work: Iterator[Completion | None]) -> None:
        self._works.append(work)
        if not self._is_active:
            self._turn()

    def _turn(self) -> None:
        self._timer = None
        self._is_active = bool(self._works)
        if not self._works:
            return
        waits_for: Completion | None = None
        try:
            waits_for = self._steps()
        except BaseException:
            if self._works:
                self._works.popleft()  # the others continue
            raise
        finally:
            if not self._works:
                self._is_active = False
            elif waits_for is None:
                self._schedule()
            else:
                waits_for.add_done_callback(lambda _: self._schedule())

    def _steps(self) -> Completion | None:
        """Run the steps of one turn; returns the completion that the next one waits for."""
        end_ms = self._clock.monotonic_ms() + MS_PER_TURN
        for _ in range(STEPS_PER_TURN):
            while (step := next(self._works[0], self)) is self:
                self._works.popleft()
                if not self._works:
                    return None
            if isinstance(step, Completion) and not step.done():
                return step
            if self._clock.monotonic_ms() >= end_ms:
                break
        return None

    def _schedule(self) -> None:
        self._timer = self._clock.call_soon(self._turn)

    def close(self) -> None:
        """Drop all unfinished work."""
        self._works.clear()
        if self._timer is not None:
            self._timer.cancel()
