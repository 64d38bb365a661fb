"""A disk that quarantines all segment data before recovery truncates or removes it.

The repair quarantines the damage that it knows of before it runs recovery. This disk is a safety net in case recovery
finds more damage.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from klamm.log.disk.disk import RealDisk, RealFile
from klamm.log.segment.segment_file import LOG_SUFFIX

if TYPE_CHECKING:
    from klamm.log.tools.repair.actions import Actions

_PIECE_BYTES = 1 << 20


class GuardedDisk(RealDisk):
    """A `RealDisk` that quarantines segments instead of removing them."""

    def __init__(self, actions: Actions) -> None:
        self._actions = actions

    def open(self, path: str, *, create: bool = False) -> RealFile:
        file = super().open(path, create=create)
        return _GuardedFile(file, self._actions) if path.endswith(LOG_SUFFIX) else file

    def remove(self, path: str, *, wait: bool = True) -> None:
        if path.endswith(LOG_SUFFIX) and self.exists(path) and self.size(path):
            self._actions.move_file(path, "recovery does not use it")
        else:
            super().remove(path, wait=wait)


class _GuardedFile(RealFile):
    """A segment whose bytes are copied before they are truncated."""

    __slots__ = ("_actions",)

    def __init__(self, file: RealFile, actions: Actions) -> None:
        super().__init__(file.path, file._fd)
        file._fd = -1  # this object owns the descriptor now
        self._actions = actions

    def truncate(self, size: int) -> None:
        end = self.size()
        if size < end and self._has_data(size, end):
            self._actions.move_bytes(self.path, size, end, "recovery truncates it")
        super().truncate(size)

    def _has_data(self, position: int, end: int) -> bool:
        """Return whether the range has any non-zero byte. Zeros are only preallocated space."""
        while position < end:
            data = self.pread(min(_PIECE_BYTES, end - position), position)
            if any(data):
                return True
            position += len(data) or end
        return False
