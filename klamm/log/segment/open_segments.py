"""Limits how many segments are open or mapped for reads, as file descriptors are scarce.

Above the limit, the segment that was opened first is closed and unmapped. Views in use stay valid, and keep its mapping
until they are released. The next read opens the segment again.
"""

from __future__ import annotations

import threading
import weakref
from typing import Final, Protocol

from klamm.system.calls import SYSTEM


class OpenSegment(Protocol):
    def release_files(self) -> None:
        """Unmap the file, and close it unless it still grows."""
        ...


class OpenSegments:
    """The segments that are open for reads, in the order of opening. It does not keep them alive."""

    def __init__(self, limit: int = 0) -> None:
        """`limit` 0 derives it from the process's limit of file descriptors when the first segment is opened; until
        then that limit may be raised.
        """
        self.limit = limit
        self.may_map = True
        """Whether views of mapped files may be lent. Not if the event loop copies the data that it sends: a page that
        the disk cannot read would end the process.
        """
        self._of_thread = threading.local()

    @property
    def _held(self) -> dict[int, weakref.ref[OpenSegment]]:
        """The segments of this thread. Another event loop, or another recovery thread, may be reading the others."""
        held: dict[int, weakref.ref[OpenSegment]] | None = getattr(self._of_thread, "held", None)
        if held is None:
            held = self._of_thread.held = {}
        return held

    def __len__(self) -> int:
        return len(self._held)

    def add(self, segment: OpenSegment) -> None:
        """A segment was opened or mapped, maybe again."""
        held = self._held
        self.limit = self.limit or _limit()
        held.pop(id(segment), None)
        held[id(segment)] = weakref.ref(segment)
        if len(held) > self.limit:
            oldest = held.pop(next(iter(held)))()
            if oldest is not None:
                oldest.release_files()


def _limit() -> int:
    """A quarter of the process's file descriptors, with two for each segment; the others are for connections and
    writes.
    """
    return max(8, min(2048, SYSTEM.descriptor_limit() // 8))


OPENED: Final = OpenSegments()
"""One per process, as the limit of file descriptors applies to the process, with all the nodes in it."""
