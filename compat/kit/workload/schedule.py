"""Tells all load test clients the current phase: generating load, restarting the server, or finishing."""

from __future__ import annotations

import math
import threading
import time


class Cancelled(Exception):
    """Stops a load test client, because the user has interrupted the run or the server restart has failed."""


class Schedule:
    """Tells load test clients when to stop, how long to wait for the server, and whether it is being restarted."""

    def __init__(self, timeout_s: float, *, has_restart: bool) -> None:
        self.timeout_s, self.has_restart = timeout_s, has_restart
        self.is_cancelled = False
        self.load_is_over = threading.Event()
        self.load_ended_s = math.inf
        self.is_restarting = False
        """True from shortly before the restart command until the server is back."""
        self.restart_ended_s = -math.inf

    def pause(self, duration_s: float) -> None:
        """Sleep for `duration_s`, or raise Cancelled if the run has been cancelled."""
        if self.is_cancelled:
            raise Cancelled
        time.sleep(duration_s)

    def end_load(self) -> None:
        self.load_ended_s = min(self.load_ended_s, time.monotonic())
        self.load_is_over.set()

    def is_overdue(self, since_s: float) -> bool:
        """Return whether the timeout has elapsed since `since_s`.

        It never expires during a server restart, and it starts again when the restart ends.
        """
        return not self.is_restarting and time.monotonic() > max(since_s, self.restart_ended_s) + self.timeout_s

    def has_restarted_since(self, since_s: float) -> bool:
        return self.is_restarting or since_s < self.restart_ended_s

    def wait_for_restart(self) -> None:
        """Wait until the server is back, if it is being restarted."""
        while self.is_restarting:
            self.pause(0.05)
