"""`Reply`, a lightweight future. It calls its callbacks directly, without a task or another event loop iteration.

Functions that may have to wait return `R | Reply[R]`; `mapped` and `gather` accept both.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Generator, Sequence
from typing import TYPE_CHECKING, Any, Final, Generic, TypeVar

from klamm.system.collector import without_frames

if TYPE_CHECKING:
    from klamm.runtime.clock import Clock

R = TypeVar("R")
S = TypeVar("S")

_logger = logging.getLogger(__name__)
_CALLBACK_FAILED: Final = "cannot pass on the result of pending work"


class _Callbacks(list[Callable[[Any], None]]):
    """A list of callbacks that can be called as one."""

    def __call__(self, result: Any) -> None:
        for callback in self:
            try:
                callback(result)
            except Exception:
                _logger.exception(_CALLBACK_FAILED)


class Reply(Generic[R]):
    """A pending result that is resolved once, with a value or an error. An error that is never read is dropped.

    Callbacks must not raise. If one does, `resolve` logs the exception instead of raising it, because the caller of
    `resolve` often has more replies to resolve.
    """

    __slots__ = ("_callback", "_result", "is_resolved")

    def __init__(self) -> None:
        self.is_resolved = False
        self._result: R | Exception
        self._callback: Callable[[R | Exception], None] | None = None

    def resolve(self, result: R | Exception) -> None:
        """Set the result or the error. Only the first call counts."""
        if self.is_resolved:
            return
        self.is_resolved = True
        self._result = result
        callback, self._callback = self._callback, None
        if callback is not None:
            try:
                callback(result)
            except Exception:
                _logger.exception(_CALLBACK_FAILED)

    @property
    def has_callback(self) -> bool:
        """Whether the reply is pending and something waits for it."""
        return self._callback is not None

    def then(self, callback: Callable[[R | Exception], None]) -> None:
        """Call `callback(result or error)` when the reply is resolved, or immediately if it already is."""
        if self.is_resolved:
            callback(self._result)
        elif self._callback is None:
            self._callback = callback
        elif isinstance(self._callback, _Callbacks):
            self._callback.append(callback)
        else:
            self._callback = _Callbacks((self._callback, callback))

    def result(self) -> R:
        """Return the result of a resolved reply, or raise its error."""
        assert self.is_resolved, "the reply is still pending"
        if isinstance(self._result, Exception):
            raise self._result
        return self._result

    @property
    def error(self) -> Exception | None:
        """The error, or None if the reply has succeeded or is pending."""
        return self._result if self.is_resolved and isinstance(self._result, Exception) else None

    def map(self, shape: Callable[[R], S]) -> Reply[S]:
        """Return a reply that resolves with `shape(result)`, or with the error of this reply or of `shape`."""
        changed: Reply[S] = Reply()

        def resolved(result: R | Exception) -> None:
            outcome: S | Exception
            if isinstance(result, Exception):
                outcome = result
            else:
                try:
                    outcome = shape(result)
                except Exception as error:
                    outcome = without_frames(error)
            changed.resolve(outcome)

        self.then(resolved)
        return changed

    def with_timeout(self, clock: Clock, timeout_ms: float, error: Exception) -> Reply[R]:
        """Return a reply that resolves like this one, or with `error` if this one is pending after `timeout_ms`."""
        if self.is_resolved:
            return self
        limited: Reply[R] = Reply()
        timer = clock.call_later(timeout_ms, lambda: limited.resolve(error))

        def resolved(result: R | Exception) -> None:
            timer.cancel()
            limited.resolve(result)

        self.then(resolved)
        return limited

    def future(self) -> asyncio.Future[R]:
        """Return an asyncio future for the result, for use in coroutines."""
        future: asyncio.Future[R] = asyncio.get_running_loop().create_future()

        def resolved(result: R | Exception) -> None:
            if future.done():
                return
            if isinstance(result, Exception):
                future.set_exception(without_frames(result))
            else:
                future.set_result(result)

        self.then(resolved)
        return future

    def __await__(self) -> Generator[Any, None, R]:
        return self.future().__await__()


def elapsed(clock: Clock, time_ms: float) -> Reply[None]:
    """Return a reply that resolves after `time_ms`."""
    reply = Reply[None]()
    clock.call_later(time_ms, lambda: reply.resolve(None))
    return reply


def mapped(response: R | Reply[R], shape: Callable[[R], S]) -> S | Reply[S]:
    """Apply `shape` to a value now, or to a reply's result when it is resolved."""
    return response.map(shape) if isinstance(response, Reply) else shape(response)


def gather(responses: Sequence[R | Reply[R]]) -> list[R] | Reply[list[R]]:
    """Return the results of all `responses` in order. If any of them is still pending, return a `Reply` for that list.

    If several responses fail, the first one in the list determines the error.
    """
    pending = [response for response in responses if isinstance(response, Reply)]

    def results() -> list[R]:
        return [response.result() if isinstance(response, Reply) else response for response in responses]

    if not pending:
        return results()
    gathered: Reply[list[R]] = Reply()
    missing = len(pending)

    def resolved(_: R | Exception) -> None:
        nonlocal missing
        missing -= 1
        if missing:
            return
        outcome: list[R] | Exception
        try:
            outcome = results()
        except Exception as error:
            outcome = without_frames(error)
        gathered.resolve(outcome)

    for reply in pending:
        reply.then(resolved)
    return gathered
