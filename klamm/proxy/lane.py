"""The send queue for one direction of a connection. Chunks stay in order, even if some are delayed."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from klamm.kproto.frame import Chunks
    from klamm.runtime.clock import Clock

LANE_BYTES_MAX: Final = 4 * 1024 * 1024
"""The number of queued bytes in a lane above which reading from its source is paused."""
_TICK_MS: Final = 20.0


def ignore(*_: object) -> None:
    """Stand in for the callbacks of a link that has ended."""


class QueueSlot:
    """A reserved slot in a lane's queue. `data` may change until `Lane.ready` is called."""

    __slots__ = ("bytes_per_s", "close_after", "data", "is_ready")

    def __init__(self) -> None:
        self.data: Chunks = ()
        self.is_ready = False
        self.close_after = False
        self.bytes_per_s = 0


class Lane:
    """An ordered send queue whose entries can be held, delayed or throttled.

    It calls `write(chunks)` to send, `close()` after an entry that closes the connection, and `drained()` when the
    queue becomes empty.
    """

    def __init__(
        self, clock: Clock, write: Callable[[Chunks], None], close: Callable[[], None], drained: Callable[[], None]
    ) -> None:
        self._clock, self._write, self._close, self._drained = clock, write, close, drained
        self._queue: deque[QueueSlot] = deque()
        self._out: list[bytes | bytearray | memoryview] = []
        self._is_ticking = False
        self.is_closed = False
        """Whether the lane has stopped sending."""

    @property
    def held_bytes(self) -> int:
        return sum(len(chunk) for held in self._queue for chunk in held.data)

    @property
    def is_idle(self) -> bool:
        """Whether the queue is empty."""
        return not self._queue

    def put(self, *chunks: bytes | bytearray | memoryview) -> None:
        """Add chunks. They are sent by the next `flush`, after any held entries."""
        if not self._queue:
            self._out += chunks
            return
        held = QueueSlot()
        held.data, held.is_ready = chunks, True
        self._queue.append(held)

    def hold(self) -> QueueSlot:
        """Reserve a slot in the queue. Set its `data` later, then call `ready`."""
        held = QueueSlot()
        self._queue.append(held)
        return held

    def ready(self, held: QueueSlot) -> None:
        """Mark a slot as ready. It is sent once all earlier slots have been sent."""
        held.is_ready = True
        self.flush()

    def ready_after(self, held: QueueSlot, delay_ms: float) -> None:
        """Call `ready` after a delay."""
        self._clock.call_later(delay_ms, lambda: self.ready(held))

    def flush(self) -> None:
        """Send everything that does not have to wait."""
        queue = self._queue
        waited = bool(queue)
        while queue and queue[0].is_ready and not self._is_ticking:
            if queue[0].bytes_per_s:
                self._trickle()
                break
            held = queue.popleft()
            self._out += held.data
            if held.close_after:
                self.end()
                return
        if self._out:
            out, self._out = self._out, []
            if not self.is_closed:
                self._write(out)
        if waited and not queue:
            self._drained()

    def end(self) -> None:
        """Send the chunks that `flush` has collected so far, and close the connection."""
        out, self._out = self._out, []
        if not self.is_closed:
            if out:
                self._write(out)
            self.is_closed = True
            self._queue.clear()
            self._close()

    def drop(self) -> None:
        """Discard everything in the queue, because the connection is closed."""
        self.is_closed = True
        self._queue.clear()
        self._out.clear()
        self._write = self._close = self._drained = ignore  # the link's methods would be reference cycles

    def _trickle(self) -> None:
        """Send the next part of a throttled entry, and schedule the following part for `_TICK_MS` later."""
        held = self._queue[0]
        part_bytes = max(1, int(held.bytes_per_s * _TICK_MS / 1000))
        data = memoryview(held.data[0] if len(held.data) == 1 else b"".join(held.data))
        self._out.append(data[:part_bytes])
        held.data = [data[part_bytes:]]
        if len(data) <= part_bytes:
            held.bytes_per_s = 0
        self._is_ticking = True
        self._clock.call_later(_TICK_MS, self._tick)

    def _tick(self) -> None:
        self._is_ticking = False
        if not self.is_closed:
            self.flush()
