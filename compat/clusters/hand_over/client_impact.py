"""Tracks the impact of a hand-over on applications: their errors, and how long they stall."""

from __future__ import annotations

import threading
import time
from collections import Counter

from compat.chaos.loop import Row


class ClientImpact:
    """Thread-safe. A pause is the time between two successes of a client on one partition."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._last: dict[tuple[str, int], float] = {}
        self._pauses: dict[str, float] = {}
        self._errors: Counter[str] = Counter()

    def succeeded(self, client: str, partition: int = 0) -> None:
        with self._lock:
            now = time.monotonic()
            pause = now - self._last.get((client, partition), now)
            self._pauses[client] = max(self._pauses.get(client, 0.0), pause)
            self._last[client, partition] = now

    def failed(self, client: str, error: str) -> None:
        with self._lock:
            self._errors[f"{client}: {error}"] += 1

    def rest(self, client: str) -> None:
        """A client stops on purpose."""
        with self._lock:
            self._last = {key: moment for key, moment in self._last.items() if key[0] != client}

    def stalled(self, since: float) -> set[str]:
        """The clients that have a partition without a success after that moment."""
        with self._lock:
            return {client for (client, _), moment in self._last.items() if moment <= since}

    def clients(self) -> set[str]:
        with self._lock:
            return {client for client, _ in self._last}

    def take(self) -> Row:
        """The longest pause of each client and the errors since the last call."""
        with self._lock:
            pauses = {client: round(pause, 1) for client, pause in sorted(self._pauses.items())}
            row = {"pauses_s": pauses, "errors": dict(sorted(self._errors.items()))}
            self._pauses, self._errors = {}, Counter()
            return row
