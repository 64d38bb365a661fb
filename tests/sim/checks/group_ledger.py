"""The shared record of one group's members: who owned each partition when, and which offsets are committed."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Mapping
from dataclasses import dataclass

from tests.sim.checks.history import Key, Violation


@dataclass
class _Possession:
    """A member certainly has a partition from `start_ms`, when it was assigned, to `end_ms`, when it sent the last
    heartbeat with a successful response. After that the group may have removed it without its knowledge."""

    member: str
    start_ms: float
    end_ms: float


class GroupLedger:
    """Offsets are committed in transactions only, by members that begin where the last transaction has ended."""

    def __init__(self) -> None:
        self._had: dict[Key, list[_Possession]] = defaultdict(list)
        self._has: dict[tuple[str, Key], _Possession] = {}
        self._committing: dict[Key, set[int]] = defaultdict(lambda: {0})
        self._committed: dict[Key, int] = defaultdict(int)
        self._visible: dict[Key, int] = defaultdict(int)
        self.may_be_rewound = False
        """Whether a test may have set the offsets back."""
        self.may_be_forced = False
        """Whether a test may have committed a member's transaction in its place."""

    # Partitions

    def assigned(self, member: str, key: Key, now_ms: float) -> None:
        possession = self._has[member, key] = _Possession(member, now_ms, now_ms)
        self._had[key].append(possession)

    def released(self, member: str, key: Key) -> None:
        self._has.pop((member, key), None)

    def confirmed(self, member: str, keys: Iterable[Key], sent_ms: float) -> None:
        """The group has accepted a heartbeat from a member with these partitions. Raises Violation."""
        for key in keys:
            mine = self._has.get((member, key))
            if mine is None:
                continue
            mine.end_ms = max(mine.end_ms, sent_ms)
            for other in self._had[key]:
                if other.member != member and max(mine.start_ms, other.start_ms) < min(mine.end_ms, other.end_ms):
                    raise Violation(f"G1: {key} has two owners at {sent_ms:.0f} ms: {other.member}, {member}")

    # Offsets

    def committing(self, offsets: Mapping[Key, int]) -> None:
        """A member is about to commit its transaction with these offsets."""
        for key, offset in offsets.items():
            self._committing[key].add(offset)

    def committed(self, offsets: Mapping[Key, int]) -> None:
        for key, offset in offsets.items():
            self._committed[key] = max(self._committed[key], offset)

    def least(self, key: Key, *, is_stable: bool) -> int:
        """What a request from now on must find at least.

        EndTxn has a response before the markers are written. Until then only requests for stable offsets wait.
        """
        return max(self._committed[key], self._visible[key]) if is_stable else self._visible[key]

    def fetched(self, key: Key, offset: int, least: int) -> None:
        """`least`: as it was when the request was sent. Raises Violation."""
        if offset < least and not self.may_be_rewound:
            raise Violation(f"G2: the offset of {key} goes back from {least} to {offset}")
        if offset not in self._committing[key] and not self.may_be_forced:
            raise Violation(f"G3: offset {offset} of {key} is visible, and no transaction with it was committed")
        self._visible[key] = max(self._visible[key], offset)
