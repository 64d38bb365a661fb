"""Lets readers that do not wait for a commit, such as admin requests and OffsetFetch, see only committed state.

Kafka uses snapshots of its timeline data structures for this. klamm keeps an undo log instead, which stores the
previous value for each change above the high watermark.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterable
from typing import Any, TypeAlias

Key: TypeAlias = tuple[str, int] | None
"""Identifies a value of a group: the (topic, partition) of one of its offsets, or None for the group itself."""


class Uncommitted:
    """An undo log of the values that uncommitted records have replaced, by group id or transactional id."""

    def __init__(self, high_watermark: Callable[[], int] = lambda: 0) -> None:
        self._high_watermark = high_watermark
        self._end_offset = 0
        self._order: deque[tuple[int, str]] = deque()
        """(end offset of the batch, group id) for each uncommitted change, oldest first."""
        self._before: dict[str, deque[tuple[Key, Any]]] = {}
        self.is_open = False
        """Whether the batch that is being applied is still uncommitted.

        Callers need to call `remember` only if this is true.
        """

    def appended(self, end_offset: int) -> None:
        """Announce the batch that is applied next. `end_offset` is the offset after its last record."""
        self._end_offset = end_offset
        self.is_open = self._forget() < end_offset

    def remember(self, group_id: str, key: Key, before: Any) -> None:
        """Save the old value `before` of something that is about to change.

        `before` is None if the change creates the value.
        """
        self._order.append((self._end_offset, group_id))
        self._before.setdefault(group_id, deque()).append((key, before))

    def before(self, group_id: str) -> dict[Key, Any]:
        """Return the committed values of a group's keys. Only keys that have uncommitted changes are included."""
        if not self._order:
            return {}
        self._forget()
        # The oldest change has the committed value, so it is put in last.
        return dict(reversed(self._before.get(group_id, ())))

    def groups(self) -> Iterable[str]:
        """Return the ids of the groups with uncommitted changes."""
        self._forget()
        return self._before

    def _forget(self) -> int:
        """Drop the changes that have been committed, and return the high watermark."""
        high_watermark, order = self._high_watermark(), self._order
        while order:
            end_offset, group_id = order[0]
            if end_offset > high_watermark:
                break
            order.popleft()
            changes = self._before[group_id]
            changes.popleft()
            if not changes:
                del self._before[group_id]
        return high_watermark
