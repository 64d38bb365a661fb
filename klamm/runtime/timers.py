"""The timers of a state machine: thousands of them need one timer of the clock."""

from __future__ import annotations

import math
from collections.abc import Callable, Hashable
from functools import partial
from heapq import heapify, heappop, heappush
from typing import TYPE_CHECKING, Any, Final, NamedTuple, TypeAlias

if TYPE_CHECKING:
    from klamm.log.machine import Decision
    from klamm.runtime.clock import Clock, Timer

_EARLY_MS: Final = 0.5
"""Clocks call a little too early, as event loops round times."""
_STALE_MIN: Final = 64
_NOWHERE: Final = math.inf
"""The place in the queue of timers that are cancelled, or have fired."""


Command: TypeAlias = "Callable[[], Decision[Any, Any]]"


class KeyedCommand(NamedTuple):
    """A command that gets the key of its timer, so that thousands of timers need one object."""

    run: Callable[[Any], Decision[Any, Any]]


class SetTimer(NamedTuple):
    """Run `command` through the driver after `delay_ms`. Replaces an earlier timer with the same key."""

    key: Hashable
    delay_ms: float
    command: Command | KeyedCommand


class CancelTimer(NamedTuple):
    """Cancel the timer with that key, if there is one."""

    key: Hashable


def bound(key: Hashable, command: Command | KeyedCommand) -> Command:
    """The command of the timer with that key."""
    return partial(command.run, key) if isinstance(command, KeyedCommand) else command


class _Entry:
    """A timer that has been set. Its place in the queue may be an earlier one: it is moved when that time comes."""

    __slots__ = ("command", "due_ms", "key", "queued_ms")

    def __init__(self, key: Hashable, command: Command | KeyedCommand) -> None:
        self.key, self.command = key, command
        self.due_ms = self.queued_ms = _NOWHERE


class Timers:
    """Calls `fire` with each key and command when their time has come, one in a turn of the event loop."""

    def __init__(self, clock: Clock, fire: Callable[[Hashable, Command], None]) -> None:
        self._clock, self._fire = clock, fire
        self._entries: dict[Hashable, _Entry] = {}
        self._queue: list[tuple[float, int, _Entry]] = []
        self._count = 0
        self._wake: Timer | None = None
        self._wake_ms = math.inf

    def set(self, timer: SetTimer) -> None:
        """A session is extended with each heartbeat, so this is cheap for a timer that is set again."""
        key, delay_ms, command = timer
        entry = self._entries.get(key)
        if entry is None:
            entry = self._entries[key] = _Entry(key, command)
        entry.due_ms, entry.command = self._clock.monotonic_ms() + max(delay_ms, 0), command
        if entry.due_ms < entry.queued_ms:
            self._enqueue(entry)
            self._wake_later()

    def cancel(self, key: Hashable) -> None:
        entry = self._entries.pop(key, None)
        if entry is None:
            return
        entry.queued_ms = _NOWHERE
        del entry.key, entry.command  # the entry may stay in the queue for long
        if not self._entries:
            self.close()
        elif len(self._queue) > 1.25 * len(self._entries) + _STALE_MIN:
            self._queue = [item for item in self._queue if _is_valid(item)]
            heapify(self._queue)

    def __len__(self) -> int:
        return len(self._entries)

    def close(self) -> None:
        """Cancel all timers."""
        self._entries.clear()
        self._queue.clear()
        if self._wake is not None:
            self._wake.cancel()
            self._wake, self._wake_ms = None, math.inf

    def _enqueue(self, entry: _Entry) -> None:
        entry.queued_ms = entry.due_ms
        self._count += 1
        heappush(self._queue, (entry.due_ms, self._count, entry))

    def _wake_later(self) -> None:
        """Have the clock call for the first timer in the queue."""
        if self._queue and self._queue[0][0] < self._wake_ms:
            if self._wake is not None:
                self._wake.cancel()
            self._wake_ms = self._queue[0][0]
            self._wake = self._clock.call_later(max(self._wake_ms - self._clock.monotonic_ms(), 0), self._woken)

    def _woken(self) -> None:
        self._wake, self._wake_ms = None, math.inf
        due_ms = self._clock.monotonic_ms() + _EARLY_MS
        while self._queue and self._queue[0][0] <= due_ms:
            item = heappop(self._queue)
            entry = item[2]
            if not _is_valid(item):
                continue
            if entry.due_ms <= due_ms:
                entry.queued_ms = _NOWHERE
                del self._entries[entry.key]
                self._wake_later()
                self._fire(entry.key, bound(entry.key, entry.command))
                return
            self._enqueue(entry)
        self._wake_later()


def _is_valid(item: tuple[float, int, _Entry]) -> bool:
    """Whether this is still the place of its timer."""
    queued_ms, _, entry = item
    return entry.queued_ms == queued_ms
