"""Wakes held heartbeats when their group changes.

A heartbeat is held when its response is delayed, as in a long poll.
"""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING

from klamm.runtime.reply import Reply

if TYPE_CHECKING:
    from klamm.runtime.steps import Scheduler


class HeartbeatWaiters:
    """The heartbeats of one shard whose responses are delayed until their group changes.

    A heartbeat is not woken by the command that changes its group. Each one is woken afterwards, in a separate step of
    the event loop.
    """

    def __init__(self, steps: Scheduler) -> None:
        self._steps = steps
        self._waiting: dict[str, dict[Reply[None], None]] = {}
        self.version = 0
        """A counter of the changes that may affect all groups."""

    def watch(self, group_id: str) -> Reply[None]:
        """Return a reply that is resolved when the group next changes.

        The caller may resolve it earlier to stop waiting.
        """
        reply: Reply[None] = Reply()
        self._waiting.setdefault(group_id, {})[reply] = None
        reply.then(lambda _: self._forget(group_id, reply))
        return reply

    def wake(self, group_id: str) -> None:
        for reply in self._waiting.pop(group_id, ()):
            self._steps.queue(partial(reply.resolve, None))

    def wake_all(self) -> None:
        self.version += 1
        for group_id in list(self._waiting):
            self.wake(group_id)

    def _forget(self, group_id: str, reply: Reply[None]) -> None:
        waiting = self._waiting.get(group_id)
        if waiting is not None:
            waiting.pop(reply, None)
            if not waiting:
                del self._waiting[group_id]
