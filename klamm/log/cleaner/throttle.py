"""Limits the bytes per second of all cleaner threads together (`log.cleaner.io.max.bytes.per.second`)."""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

CHECK_INTERVAL_MS: Final = 300.0
"""The time over which the rate is averaged, as in Kafka. An idle cleaner saves up no more allowance than that."""


class Throttle:
    """Computes how long the cleaner must pause to stay within its I/O rate. The caller does the waiting."""

    def __init__(self, bytes_per_second: float, now_ms: Callable[[], float]) -> None:
        """Create a throttle. `now_ms` is a monotonic clock."""
        # The setting accepts any number. A rate that is not positive sets no limit.
        self._bytes_per_second = max(bytes_per_second, 1.0) if bytes_per_second > 0 else float("inf")
        self._now_ms = now_ms
        self._resume_ms = now_ms() - CHECK_INTERVAL_MS

    def spend(self, size: int) -> None:
        """Count `size` bytes of I/O."""
        start_ms = max(self._resume_ms, self._now_ms() - CHECK_INTERVAL_MS)
        self._resume_ms = start_ms + size / self._bytes_per_second * 1000

    @property
    def delay_ms(self) -> int:
        """The time until the next I/O is allowed."""
        return int(max(self._resume_ms - self._now_ms(), 0))
