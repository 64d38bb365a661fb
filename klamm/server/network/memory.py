"""Limits the memory that large requests use on a node (klamm/server/README.md says why).

Incomplete requests may grow until the limit is reached. Their connections are then paused and queued. To guarantee
progress, one connection at a time is "favoured": it may exceed the limit to complete its request, using an extra memory
allowance. The favoured connection is alternately the one with the fewest missing bytes and the one that has waited
longest.

A favoured client that stops sending is no longer favoured, but keeps its memory. Such clients can eventually use up the
extra allowance. From then on, a favoured client that stops sending gets a little more time and is then disconnected.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, Protocol

if TYPE_CHECKING:
    from klamm.runtime.clock import Clock, Timer

SILENCE_MS: Final = 50
"""How long the favoured client, which may exceed the memory limit, can stay silent before another is favoured."""
GIVE_UP_MS: Final = 1000
"""How long a client that was allowed to exceed the memory limit can send nothing before it is disconnected.

The client is disconnected only if it has sent more of its request since it was allowed to, and all requests together
use at least `limit_bytes + excess_bytes`.
"""
READ_BYTES: Final = 65536
"""The number of bytes that a connection reads at a time while memory is short."""


class MemoryHolder(Protocol):
    """A connection with an incomplete request."""

    def resume_reading(self) -> None:
        """Called when there is memory for more of the request."""
        ...

    def give_up(self) -> None:
        """Close the connection to release its memory.

        The implementation must call `RequestMemory.hold(self, 0)`, either now or later.
        """
        ...


class RequestMemory:
    """Accounts for the memory that a node's large requests use.

    The budget is `limit_bytes`. One request at a time may exceed it by using the allowance `excess_bytes`, which is
    enough for the largest request.
    """

    def __init__(self, limit_bytes: int, clock: Clock, excess_bytes: int = 104857600) -> None:
        self.limit_bytes = limit_bytes
        self.used_bytes = 0
        self._excess_bytes = excess_bytes
        self._clock = clock
        self._arriving: dict[MemoryHolder, int] = {}  # bytes held; the most recent receiver is last
        self._arriving_bytes = 0
        self._waiting: dict[MemoryHolder, int] = {}  # missing bytes
        self._is_smallest_next = True
        self._favoured: MemoryHolder | None = None
        self._silent_ms = 0.0  # how long the favoured connection has been silent
        self._has_grown = False  # whether the favoured request has grown since it was chosen
        self._timer: Timer | None = None

    @property
    def exhausted(self) -> bool:
        return self.used_bytes >= self.limit_bytes

    @property
    def is_short(self) -> bool:
        """Whether at least half of the memory is in use, in which case connections must read in small pieces."""
        return self.used_bytes * 2 >= self.limit_bytes

    # -- complete requests --

    def take(self, size: int) -> None:
        """Count `size` more bytes for requests that are being served."""
        self.used_bytes += size

    def give(self, size: int) -> None:
        """Count `size` bytes as released."""
        self.used_bytes -= size
        if self._waiting:
            self._resume_waiting()

    # -- incomplete requests --

    def hold(self, holder: MemoryHolder, size: int, missing: int = 0) -> bool:
        """Record that an incomplete request holds `size` bytes and needs `missing` more.

        Pass 0 for both when it is complete or its connection has closed. Returns False if `holder` must stop reading
        until `resume_reading` is called.
        """
        change = size - self._arriving.pop(holder, 0)
        self.used_bytes += change
        self._arriving_bytes += change
        if size:
            self._arriving[holder] = size
            if holder is self._favoured:
                self._silent_ms = 0
                self._has_grown = True
                return True
            if self.used_bytes < self.limit_bytes:
                return True
            self._waiting[holder] = missing
        else:
            self._waiting.pop(holder, None)
            if holder is self._favoured:
                self._favoured = None
        if self._waiting:
            self._resume_waiting()
        return holder not in self._waiting

    def _resume_waiting(self) -> None:
        """Resume the waiting connections in order, for as long as there is memory.

        Then choose one of the remaining connections to be favoured, which lets it exceed the memory limit.
        """
        waiting = self._waiting
        room = -(-(self.limit_bytes - self.used_bytes) // READ_BYTES)
        while waiting and room > 0:
            self._resume(next(iter(waiting)))
            room -= 1
        if waiting and self._favoured is None:
            self._favour_next()
        if waiting and self._timer is None:
            self._timer = self._clock.call_later(SILENCE_MS, self._check_favoured)

    def _resume(self, holder: MemoryHolder) -> None:
        del self._waiting[holder]
        holder.resume_reading()

    def _favour_next(self) -> None:
        if self._is_full and self.used_bytes - self._arriving_bytes >= self._excess_bytes:
            return  # requests being served hold most of the excess, and will release it
        waiting = self._waiting
        self._favoured = min(waiting, key=waiting.__getitem__) if self._is_smallest_next else next(iter(waiting))
        self._is_smallest_next = not self._is_smallest_next
        self._resume(self._favoured)
        self._silent_ms = 0
        self._has_grown = False

    @property
    def _is_full(self) -> bool:
        return self.used_bytes >= self.limit_bytes + self._excess_bytes

    def _check_favoured(self) -> None:
        self._timer = None
        if not self._waiting:
            return
        self._silent_ms += SILENCE_MS
        favoured = self._favoured
        if favoured is not None and self._silent_ms > SILENCE_MS:
            if not (self._has_grown and self._is_full):
                self._favoured = None
            elif self._silent_ms > GIVE_UP_MS:
                self._favoured = None
                favoured.give_up()
        self._resume_waiting()
