"""Which part of a mapped file may still be in use by reads: the file must not be cut there.

If a page is missing, sending it returns an error, but touching it ends the process.
"""

from __future__ import annotations

import weakref


class LentViews:
    """Mappings of one file that were replaced or dropped, each with the end of the part that was lent."""

    __slots__ = ("_mappings",)

    def __init__(self) -> None:
        self._mappings: list[tuple[weakref.ref[object], int]] = []

    def add(self, view: memoryview, end: int) -> None:
        """`view` is not lent any more; reads may use the part below `end`."""
        self._mappings = [held for held in self._mappings if held[0]() is not None]
        if end:
            try:
                self._mappings.append((weakref.ref(view.obj), end))
            except TypeError:
                pass  # a copy of a file in memory

    def reach_beyond(self, position: int) -> bool:
        """Whether a read may use a part after `position`."""
        return any(mapping() is not None and end > position for mapping, end in self._mappings)
