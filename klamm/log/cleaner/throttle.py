"""Limits the bytes per second of all cleaner threads together (`log.cleaner.io.max.bytes.per.second`)."""

from __future__ import annotations

import threading
from collections.abc import Callable
from typing import Final

CHECK_INTERVAL_MS: Final = 300.0


class Throttle:
    """Limits the I/O rate by blocking in `spend`. Like Kafka, it checks the rate every 300 ms."""

    def __init__(self, bytes_per_second: float, now_ms: Callable[[], float], wait: Callable[[float], object]) -> None:
        """Create a throttle. `now_ms` is a monotonic clock, and `wait(seconds)` blocks the calling thread."""
        self.bytes_per_second = bytes_per_second
        """The limit, which may be changed at any time."""
        self._now_ms = now_ms
        self._wait = wait
        self._since_ms = now_ms()
        self._spent_bytes = 0
        self._lock = threading.Lock()

    def spend(self, size: int) -> None:
        """Count `size` bytes of I/O, and sleep if the rate is exceeded. Called on a cleaner thread."""
        with self._lock:
            self._spent_bytes += size
            now_ms = self._now_ms()
            elapsed_ms = now_ms - self._since_ms
            if elapsed_ms <= CHECK_INTERVAL_MS or not self._spent_bytes:
                return
            due_ms = self._spent_bytes / self.bytes_per_second * 1000
            if due_ms > elapsed_ms:
                self._wait((due_ms - elapsed_ms) / 1000)
            self._since_ms = self._now_ms()
            self._spent_bytes = 0
