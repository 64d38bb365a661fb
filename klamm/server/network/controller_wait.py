"""Lets a response wait briefly for the controller, for example to auto-create a topic or allocate producer ids.

Kafka does not wait: it responds with a retriable error. But a healthy controller is usually faster than the client's
retry, so waiting lets the first response succeed. Requests from Kafka clients wait only if `klamm.lenient` is on.

The wait has a timeout, because it also delays later responses on the same connection. After a timeout, no response
waits until the controller has responded again.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import TYPE_CHECKING, Any, Final, TypeVar

from klamm.runtime.reply import Reply
from klamm.system.collector import without_frames

if TYPE_CHECKING:
    from klamm.runtime.clock import Timer
    from klamm.server.network.controller_channel import ControllerChannel

R = TypeVar("R")

WAIT_MS: Final = 2000.0
"""The maximum time that a response waits for the controller.

It is long enough for a busy machine, on which some clients would otherwise run out of retries.
"""


class _Waiting:
    """A delayed response, and the names of what it is still waiting for, such as topics to be created."""

    __slots__ = ("missing", "reply", "respond", "timer")

    def __init__(self, missing: set[str], respond: Callable[[], Any]) -> None:
        self.missing = missing
        self.respond = respond
        self.reply: Reply[Any] = Reply()
        self.timer: Timer | None = None

    def finish(self) -> None:
        if self.timer is not None:
            self.timer.cancel()
        try:
            result = self.respond()
        except Exception as error:
            result = without_frames(error)
        self.reply.resolve(result)


class ControllerWait:
    """Tracks the client responses that are delayed until the controller has answered, such as for a topic creation."""

    def __init__(self, controller: ControllerChannel) -> None:
        self._controller = controller
        self._waiting: dict[_Waiting, None] = {}
        self._is_unavailable = False

    def respond(self, missing: Iterable[str], respond: Callable[[], R]) -> R | Reply[R]:
        """Call `respond()` once `settle` has been called for all names in `missing`, or after `WAIT_MS`.

        Return the result of `respond()` if there is no need to wait, and otherwise a Reply for that result.
        """
        waiting = _Waiting(set(missing), respond)
        if not waiting.missing or self._is_unavailable or self._controller.metadata.controller_id < 0:
            return respond()
        self._waiting[waiting] = None
        waiting.timer = self._controller.channels.clock.call_later(WAIT_MS, lambda: self._give_up(waiting))
        return waiting.reply

    def settle(self, is_settled: Callable[[str], bool]) -> None:
        """Stop waiting for each name for which `is_settled` returns true, such as a topic that was created or rejected.

        Responses that have nothing left to wait for are sent.
        """
        settled = []
        for waiting in list(self._waiting):
            waiting.missing = {name for name in waiting.missing if not is_settled(name)}
            if not waiting.missing:
                del self._waiting[waiting]
                settled.append(waiting)
        for waiting in settled:  # only now, because a response can ask the controller, and so call this method again
            waiting.finish()

    def set_available(self, is_available: bool) -> None:
        """Record whether the controller answered the last request."""
        self._is_unavailable = not is_available

    def _give_up(self, waiting: _Waiting) -> None:
        self._is_unavailable = True
        del self._waiting[waiting]
        waiting.finish()
