"""Limits how many segments are open or mapped for reads, because file descriptors are scarce.

When the limit is exceeded, the segment that was opened first is closed and unmapped. Views of that segment that are
still in use stay valid, and keep the mapping alive until they are released. The next read opens the segment again.
"""

from __future__ import annotations

import threading
import weakref
from typing import Final, Protocol

from klamm.system.calls import SYSTEM


class OpenSegment(Protocol):
    def release_files(self) -> None:
        """Unmap the file. Close it too, unless the segment is still being written."""
        ...


class OpenSegments:
    """The segments that are open for reads, in the order of opening. They are held by weak references."""

    def __init__(self, limit: int = 0) -> None:
        """Create an empty set that holds at most `limit` segments.

        If `limit` is 0, it is derived from the process's file descriptor limit. That happens only when the first
        segment is opened, so that the process can still raise its descriptor limit before then.
        """
        self.limit = limit
        self.may_map = True
        """Whether reads may return views of mapped files.

        This is False without uvloop, because asyncio's event loop copies outgoing data inside the process. If the disk
        failed to read a mapped page during that copy, SIGBUS would kill the process.
        """
        self._of_thread = threading.local()

    @property
    def _held(self) -> dict[int, weakref.ref[OpenSegment]]:
        """The segments that the current thread has opened.

        Each thread has its own table, because other event loops or recovery threads may still be reading the segments
        that they opened.
        """
        held: dict[int, weakref.ref[OpenSegment]] | None = getattr(self._of_thread, "held", None)
        if held is None:
            held = self._of_thread.held = {}
        return held

    def __len__(self) -> int:
        return len(self._held)

    def add(self, segment: OpenSegment) -> None:
        """Record that a segment was opened or mapped, and close the oldest one if the limit is exceeded."""
        held = self._held
        self.limit = self.limit or _limit()
        held.pop(id(segment), None)
        held[id(segment)] = weakref.ref(segment)
        if len(held) > self.limit:
            oldest = held.pop(next(iter(held)))()
            if oldest is not None:
                oldest.release_files()


def _limit() -> int:
    """Return how many segments fit into a quarter of the process's file descriptors, at two per segment.

    The other descriptors are left for connections and writes.
    """
    return max(8, min(2048, SYSTEM.descriptor_limit() // 8))


OPENED: Final = OpenSegments()
"""The only `OpenSegments` instance.

There is only one because all nodes in a process share the same file descriptor limit.
"""
