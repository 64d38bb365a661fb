"""Deadlines after which a member is removed. If the log refuses the records, the removal is tried again."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import Final, NamedTuple, TypeAlias

from klamm.coordinators.groups.member_checks import EpochMember
from klamm.coordinators.runtime.changes import Changes
from klamm.coordinators.runtime.coordinator_record import Entry
from klamm.log.machine import Decision, KeyedCommand

RETRY_MS: Final = 500

Key: TypeAlias = tuple[str, str, str]
"""The kind of a deadline, the group and the member."""


class Cause(NamedTuple):
    """Why a member is removed."""

    reason: str
    epoch: int | None = None
    """The member stays if it has left this epoch by then."""

    def holds(self, member: EpochMember) -> bool:
        return self.epoch is None or member.epoch == self.epoch


SESSION_EXPIRED: Final = Cause("the member session expired")

Remove: TypeAlias = Callable[[Changes, Key, Cause], None]


def stuck_in(epoch: int, timeout_ms: int) -> Cause:
    """The member has not given up what it must in time."""
    return Cause(f"it failed to transition from epoch {epoch} within {timeout_ms}ms", epoch)


def deadline(remove: Remove, cause: Cause) -> KeyedCommand:
    """The command of timers after which `remove` is called with the timer's key and `cause`."""

    def expire(key: Key) -> Decision[None, Entry]:
        changes = Changes()
        remove(changes, key, cause)
        if changes.records:
            changes.settled = partial(settled, key)
        return changes.decide(None)

    def settled(key: Key, code: int) -> Decision[None, Entry] | None:
        if not code:
            return None
        again = Changes()
        again.set_timer(key, RETRY_MS, deadline(remove, cause))
        return again.decide(None)

    return KeyedCommand(expire)
