"""A ledger that also measures how long a fault blocks each producer."""

from __future__ import annotations

import time

from compat.history.ledger import Ledger


class RecoveryLedger(Ledger):
    """Measures the time from `mark` until each partition has accepted a new record of a producer."""

    def __init__(self, partitions: int) -> None:
        super().__init__(partitions)
        self.marked = 0.0
        self._marks: dict[str, int] = {}
        self._went_on: dict[str, dict[int, float]] = {}

    def acknowledge(self, producer: str, number: int, partition: int, offset: int | None) -> None:
        with self.lock:
            super().acknowledge(producer, number, partition, offset)
            if offset is not None and producer in self._marks and number >= self._marks[producer]:
                self._went_on[producer].setdefault(partition, time.monotonic())

    def mark(self) -> None:
        """Begin to measure. Only records that producers send from now on count."""
        with self.lock:
            self.marked = time.monotonic()
            self._marks = {producer: len(writes) for producer, writes in self.writes.items()}
            self._went_on = {producer: {} for producer in self._marks}

    def went_on_ms(self) -> dict[str, int | None]:
        """Return the time of each producer, or None if some partition has not accepted a new record yet."""
        with self.lock:
            return {
                producer: round((max(taken.values()) - self.marked) * 1000) if len(taken) == self.partitions else None
                for producer, taken in self._went_on.items()
            }
