"""Responses that depend on the controller wait for it a moment, but never for as long as it is unavailable.

Kafka does not wait: it responds with a retriable error, and the client retries. An available controller is usually
faster than the retry, so here the first response can succeed. But responses leave a connection in order, and a wait
delays the later ones as well. So the wait is limited, and after a wait without success there are no more waits until
the controller responds again. Without `klamm.lenient`, requests of Kafka clients do not wait either.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import TYPE_CHECKING, Any, Final, TypeVar

from klamm.runtime.reply import Reply

if TYPE_CHECKING:
    from klamm.runtime.clock import Timer
    from klamm.server.network.controller_channel import ControllerChannel

R = TypeVar("R")

WAIT_MS: Final = 2000.0
"""Enough for a busy machine, where some clients would run out of retries."""


class _Waiting:
    """A response and the missing names that it waits for."""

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
            result = error
        self.reply.resolve(result)


class ControllerWait:
    """The responses that wait for one kind of request to the controller."""

    def __init__(self, controller: ControllerChannel) -> None:
        self._controller = controller
        self._waiting: dict[_Waiting, None] = {}
        self._is_unavailable = False

    def respond(self, missing: Iterable[str], respond: Callable[[], R]) -> R | Reply[R]:
        """Call `respond()` when nothing is `missing` any more, or after a moment. Returns its result or a Reply."""
        waiting = _Waiting(set(missing), respond)
        if not waiting.missing or self._is_unavailable or self._controller.metadata.controller_id < 0:
            return respond()
        self._waiting[waiting] = None
        waiting.timer = self._controller.channels.clock.call_later(WAIT_MS, lambda: self._give_up(waiting))
        return waiting.reply

    def settle(self, is_settled: Callable[[str], bool]) -> None:
        """Some missing names exist now, or were refused: send the responses that wait for nothing else."""
        for waiting in list(self._waiting):
            waiting.missing = {name for name in waiting.missing if not is_settled(name)}
            if not waiting.missing:
                del self._waiting[waiting]
                waiting.finish()

    def set_available(self, is_available: bool) -> None:
        """Whether the controller has responded to the last request."""
        self._is_unavailable = not is_available

    def _give_up(self, waiting: _Waiting) -> None:
        self._is_unavailable = True
        del self._waiting[waiting]
        waiting.finish()
