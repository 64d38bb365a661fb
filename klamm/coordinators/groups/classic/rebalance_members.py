"""Bookkeeping for a running rebalance. Stable groups drop it to save memory."""

from __future__ import annotations

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Iterable

    from klamm.coordinators.groups.classic.classic_member import ClassicMember


class RebalanceMembers:
    """Member counts that keep JoinGroup O(1), and the members whose JoinGroup or SyncGroup is outstanding.

    To change a member, call `remove`, change it, and call `add`.
    """

    __slots__ = ("_supporting", "joining", "members", "pending_join", "pending_sync")

    def __init__(self, members: Iterable[ClassicMember]) -> None:
        self.members = 0
        self.joining = 0
        """The number of members with a pending JoinGroup."""
        self._supporting: dict[str, int] = {}
        self.pending_join: dict[str, str] = {}
        """Member ids that were issued but not yet used to join (KIP-394).

        Each maps to itself, so the string is reused.
        """
        self.pending_sync: dict[str, None] = {}
        """Members of this generation that have not sent SyncGroup yet."""
        for member in members:
            self.add(member)

    def add(self, member: ClassicMember) -> None:
        self.members += 1
        self.joining += member.join_reply is not None
        for name in member.protocols:
            self._supporting[name] = self._supporting.get(name, 0) + 1

    def remove(self, member: ClassicMember) -> None:
        self.members -= 1
        self.joining -= member.join_reply is not None
        for name in member.protocols:
            self._supporting[name] -= 1
            if not self._supporting[name]:
                del self._supporting[name]

    def is_common(self, protocol: str) -> bool:
        """Return whether every member supports `protocol`."""
        return self._supporting.get(protocol, 0) == self.members

    @property
    def is_over(self) -> bool:
        """Whether no JoinGroup or SyncGroup is outstanding and no member waits for a JoinGroup response."""
        return not (self.pending_join or self.pending_sync or self.joining)
