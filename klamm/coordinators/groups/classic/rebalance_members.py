"""Bookkeeping for a running rebalance. Stable groups drop it to save memory."""

from __future__ import annotations

from collections import Counter
from itertools import chain
from operator import attrgetter
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from collections.abc import Collection

    from klamm.coordinators.groups.classic.classic_member import ClassicMember

_PROTOCOLS: Final = attrgetter("protocols")


class RebalanceMembers:
    """The bookkeeping of a rebalance: which members have yet to send JoinGroup or SyncGroup.

    It also keeps member counts, so that a JoinGroup takes O(1). To keep the counts right when a member changes, call
    `remove` before the change and `add` after it.
    """

    __slots__ = ("_supporting", "joining", "members", "pending_join", "pending_sync")

    def __init__(self, members: Collection[ClassicMember]) -> None:
        self.members = len(members)
        self.joining = len([member for member in members if member.join_reply is not None])
        """The number of members with a pending JoinGroup."""
        self._supporting: dict[str, int] = dict(Counter(chain.from_iterable(map(_PROTOCOLS, members))))
        self.pending_join: dict[str, str] = {}
        """The member ids that were issued to clients, but have not been used to join yet (KIP-394).

        Each id maps to itself, so that a joining member can reuse the stored string object instead of keeping a second
        copy.
        """
        self.pending_sync: dict[str, None] = {}
        """Members of this generation that have not sent SyncGroup yet."""

    def add(self, member: ClassicMember) -> None:
        self.members += 1
        if member.join_reply is not None:
            self.joining += 1
        for name in member.protocols:
            self._supporting[name] = self._supporting.get(name, 0) + 1

    def remove(self, member: ClassicMember) -> None:
        self.members -= 1
        if member.join_reply is not None:
            self.joining -= 1
        for name in member.protocols:
            self._supporting[name] -= 1
            if not self._supporting[name]:
                del self._supporting[name]

    def is_common(self, protocol: str) -> bool:
        """Return whether every member supports `protocol`."""
        return self._supporting.get(protocol, 0) == self.members

    @property
    def is_over(self) -> bool:
        """Whether all expected JoinGroup and SyncGroup requests have arrived, and all JoinGroups have been answered."""
        return not (self.pending_join or self.pending_sync or self.joining)
