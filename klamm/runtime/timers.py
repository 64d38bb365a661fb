"""A heap of keyed timers, which multiplexes thousands of timers onto a single clock timer."""

from __future__ import annotations

import math
from collections.abc import Callable, Hashable
from heapq import heapify, heappop, heappush
from typing import TYPE_CHECKING, Final, Generic, TypeVar

if TYPE_CHECKING:
    from klamm.runtime.clock import Clock, Timer

K = TypeVar("K", bound=Hashable)
V = TypeVar("V")

_EARLY_MS: Final = 0.5
"""How much earlier than its due time a timer may fire.

This tolerance is needed because event loops round times, so their callbacks can run slightly early.
"""
_STALE_MIN: Final = 64
_NOWHERE: Final = math.inf
"""The value of `_Entry.queued_ms` for a timer that is not in the queue, because it was cancelled or has fired."""


class _Entry(Generic[K, V]):
    """One timer.

    `queued_ms` is the time under which the timer is stored in the heap. If the timer was postponed, that is earlier
    than its due time, `due_ms`, and the timer is requeued when `queued_ms` is reached.
    """

    __slots__ = ("due_ms", "key", "queued_ms", "value")

    def __init__(self, key: K, value: V) -> None:
        self.key, self.value = key, value
        self.due_ms = self.queued_ms = _NOWHERE


class Timers(Generic[K, V]):
    """A set of timers with keys.

    It calls `fire(key, value)` for each timer that is due, one timer per event loop iteration.
    """

    def __init__(self, clock: Clock, fire: Callable[[K, V], None]) -> None:
        self._clock, self._fire = clock, fire
        self._entries: dict[K, _Entry[K, V]] = {}
        self._queue: list[tuple[float, int, _Entry[K, V]]] = []
        self._count = 0
        self._wake: Timer | None = None
        self._wake_ms = math.inf

    def set(self, key: K, delay_ms: float, value: V) -> None:
        """Set or replace the timer for `key`.

        Postponing a timer is O(1), which matters because each heartbeat extends a session.
        """
        entry = self._entries.get(key)
        if entry is None:
            entry = self._entries[key] = _Entry(key, value)
        entry.due_ms, entry.value = self._clock.monotonic_ms() + max(delay_ms, 0), value
        if entry.due_ms < entry.queued_ms:
            self._enqueue(entry)
            self._wake_later()

    def cancel(self, key: K) -> None:
        entry = self._entries.pop(key, None)
        if entry is None:
            return
        entry.queued_ms = _NOWHERE
        del entry.key, entry.value  # the entry may stay in the queue for long
        if not self._entries:
            self._clear()
        elif len(self._queue) > 1.25 * len(self._entries) + _STALE_MIN:
            self._queue = [item for item in self._queue if item[2].queued_ms == item[0]]
            heapify(self._queue)

    def delays_ms(self) -> dict[K, float]:
        """Return the time until each timer is due."""
        now_ms = self._clock.monotonic_ms()
        return {key: entry.due_ms - now_ms for key, entry in self._entries.items()}

    def hasten(self, key: K, by_ms: float) -> None:
        """Make a timer due `by_ms` earlier, if it is set. Timers that become overdue keep their order."""
        if (entry := self._entries.get(key)) is not None:
            entry.due_ms -= by_ms
            if entry.due_ms < entry.queued_ms:
                self._enqueue(entry)
                self._wake_later()

    def __len__(self) -> int:
        return len(self._entries)

    def has_due(self) -> bool:
        """Return whether a timer is due and has not fired yet."""
        due_ms, queue = self._clock.monotonic_ms() + _EARLY_MS, self._queue
        while queue and queue[0][0] <= due_ms:
            queued_ms, _, entry = queue[0]
            is_valid = entry.queued_ms == queued_ms
            if is_valid and entry.due_ms <= due_ms:
                return True
            heappop(queue)
            if is_valid:
                self._enqueue(entry)
        return False

    def take_due(self) -> list[K]:
        """Remove all due timers without firing them, and return their keys.

        A `fire` callback can call this to handle all due timers at once.
        """
        keys = []
        while self.has_due():
            keys.append(self._take_first().key)
        return keys

    def close(self) -> None:
        """Cancel all timers for good."""
        self._clear()
        self._fire = lambda key, value: None  # the owner's method would be a reference cycle

    def _clear(self) -> None:
        self._entries.clear()
        self._queue.clear()
        if self._wake is not None:
            self._wake.cancel()
            self._wake, self._wake_ms = None, math.inf

    def _enqueue(self, entry: _Entry[K, V]) -> None:
        entry.queued_ms = entry.due_ms
        self._count += 1
        heappush(self._queue, (entry.due_ms, self._count, entry))

    def _take_first(self) -> _Entry[K, V]:
        entry = heappop(self._queue)[2]
        entry.queued_ms = _NOWHERE
        del self._entries[entry.key]
        return entry

    def _wake_later(self) -> None:
        """Schedule the clock timer for the first entry in the queue."""
        if self._queue and self._queue[0][0] < self._wake_ms:
            if self._wake is not None:
                self._wake.cancel()
            self._wake_ms = self._queue[0][0]
            clock = self._clock
            delay_ms = self._wake_ms - clock.monotonic_ms()
            self._wake = clock.call_later(delay_ms, self._woken) if delay_ms > 0 else clock.call_soon(self._woken)

    def _woken(self) -> None:
        self._wake, self._wake_ms = None, math.inf
        entry = self._take_first() if self.has_due() else None
        self._wake_later()
        if entry is not None:
            self._fire(entry.key, entry.value)
