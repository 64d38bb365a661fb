"""The segments of one log, ordered by base offset.

There is always at least one; the last is the active one.
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Iterator
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from klamm.log.segment.segment import LogSegment


class Segments:
    """A sorted list of segments, searched by offset."""

    __slots__ = ("_base_offsets", "_segments")

    def __init__(self, segments: list[LogSegment]) -> None:
        self._segments = segments
        self._base_offsets = [segment.base_offset for segment in segments]

    def __len__(self) -> int:
        return len(self._segments)

    def __iter__(self) -> Iterator[LogSegment]:
        return iter(self._segments)

    def __getitem__(self, index: int) -> LogSegment:
        return self._segments[index]

    @property
    def last(self) -> LogSegment:
        return self._segments[-1]

    def floor(self, offset: int) -> LogSegment:
        """Return the segment whose range contains `offset`, or the first segment for a lower offset."""
        return self._segments[max(0, bisect_right(self._base_offsets, offset) - 1)]

    def after(self, segment: LogSegment) -> LogSegment | None:
        """Return the segment after `segment`, or None for the active segment."""
        index = bisect_right(self._base_offsets, segment.base_offset)
        return self._segments[index] if index < len(self._segments) else None

    def from_offset(self, offset: int) -> list[LogSegment]:
        """Return the segment whose range contains `offset`, and all later ones."""
        return self._segments[max(0, bisect_right(self._base_offsets, offset) - 1) :]

    def add(self, segment: LogSegment) -> None:
        """Append a segment; its base offset is higher than all others."""
        self._segments.append(segment)
        self._base_offsets.append(segment.base_offset)

    def close(self) -> None:
        """Close and unmap the files of all segments."""
        for segment in self._segments:
            segment.close_and_unmap()

    def remove(self, segments: list[LogSegment]) -> None:
        gone = {segment.base_offset for segment in segments}
        self._segments = [segment for segment in self._segments if segment.base_offset not in gone]
        self._base_offsets = [segment.base_offset for segment in self._segments]

    def replace(self, old: list[LogSegment], new: LogSegment) -> None:
        """Replace the neighbouring segments `old` by `new`."""
        gone = {segment.base_offset for segment in old}
        kept = [segment for segment in self._segments if segment.base_offset not in gone]
        self._segments = sorted([*kept, new], key=lambda segment: segment.base_offset)
        self._base_offsets = [segment.base_offset for segment in self._segments]
