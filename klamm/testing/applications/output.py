"""What a command has printed, within a limit."""

from __future__ import annotations

import threading
from collections import deque
from typing import Final

KEPT_MAX: Final = 10_000_000
"""The number of characters that are kept in addition to the recent chunks."""
_RECENT_CHUNKS: Final = 5000
_BLOCK: Final = 8192


class Output:
    """One thread adds the chunks as they arrive, and others read. A chunk is often one line."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._recent = deque[str]()
        self._earlier = deque[str]()
        """The chunks before the recent ones, joined into blocks to save memory."""
        self._earlier_size = 0
        self.dropped = 0
        """The number of characters that are no longer kept."""

    def add(self, chunk: str) -> None:
        with self._lock:
            self._recent.append(chunk)
            if len(self._recent) <= _RECENT_CHUNKS:
                return
            oldest = self._recent.popleft()
            self._earlier_size += len(oldest)
            has_room = self._earlier and len(self._earlier[-1]) < _BLOCK
            self._earlier.append(self._earlier.pop() + oldest if has_room else oldest)
            while self._earlier_size > KEPT_MAX:
                size = len(self._earlier.popleft())
                self._earlier_size, self.dropped = self._earlier_size - size, self.dropped + size

    @property
    def recent(self) -> str:
        """The end of the output, which is enough to tell how the command has exited."""
        with self._lock:
            return "".join(self._recent)

    @property
    def text(self) -> str:
        """All that is kept. If the beginning is missing, the first line says so."""
        with self._lock:
            notice = f"[klamm has dropped the first {self.dropped:,} characters]\n" if self.dropped else ""
            return "".join([notice, *self._earlier, *self._recent])
