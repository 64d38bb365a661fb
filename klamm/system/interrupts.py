"""Lets one thread interrupt the main thread, even while that is blocked in a system call."""

from __future__ import annotations

import signal
import sys
import threading
from collections.abc import Callable
from typing import Any


class MainThreadInterrupt:
    """Calls `handler` in the main thread whenever another thread calls `send`. The handler may raise.

    It does nothing on Windows, or if it was not created in the main thread.
    """

    def __init__(self, handler: Callable[[], object]) -> None:
        self._former_handler: Any = None
        if sys.platform != "win32" and threading.current_thread() is threading.main_thread():
            self._former_handler = signal.signal(signal.SIGUSR2, lambda *_: handler()) or signal.SIG_DFL

    def send(self) -> None:
        if sys.platform != "win32" and self._former_handler is not None:
            signal.pthread_kill(threading.main_thread().ident or 0, signal.SIGUSR2)

    def close(self) -> None:
        """Restore the signal's former handler. Call this in the main thread, after the last `send`."""
        if sys.platform != "win32" and self._former_handler is not None:
            signal.signal(signal.SIGUSR2, self._former_handler)
            self._former_handler = None
