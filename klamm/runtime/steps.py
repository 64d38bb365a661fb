"""Executes long requests in short steps, so that they do not block other requests.

`Work` is a generator. The code between two yields is a step, and should take at most about 0.2 ms. It can yield a Reply
to get its result.
"""

from __future__ import annotations

import operator
from collections import deque
from collections.abc import Callable, Generator, Iterable
from functools import partial
from itertools import islice
from typing import TYPE_CHECKING, Any, Final, Generic, TypeVar

from klamm.runtime.reply import Reply

if TYPE_CHECKING:
    from klamm.runtime.clock import Clock, Timer

R = TypeVar("R")
Work = Generator[Any, Any, R]

MS_PER_TURN: Final = 8.0
"""After this time, the next step waits for the next turn of the event loop."""


class _Long(Generic[R]):
    """Work with more than one step. `result` is passed to the next step."""

    __slots__ = ("reply", "result", "work")

    def __init__(self, work: Work[R]) -> None:
        self.work = work
        self.reply: Reply[R] = Reply()
        self.result: Any = None


class Steps:
    """Executes the work of one event loop: the first step at once, further steps of all works in turn."""

    def __init__(self, clock: Callable[[], Clock]) -> None:
        self._clock = clock
        self._ready: deque[_Long[Any]] = deque()
        self._timer: Timer | None = None
        self._is_closed = False

    def begin(self, work: Work[R]) -> R | Reply[R]:
        """Execute the first step. Returns the result if the work is done, or raises its exception; else a reply."""
        try:
            waits_for = next(work)
        except StopIteration as done:
            return done.value  # type: ignore[no-any-return]
        long = _Long(work)
        self._continue_after(long, waits_for)
        return long.reply

    def close(self) -> None:
        """Abandon all work. Its replies are never resolved."""
        self._is_closed = True
        self._ready.clear()
        if self._timer is not None:
            self._timer.cancel()

    def _turn(self) -> None:
        self._timer = None
        clock = self._clock()
        end_ms = clock.monotonic_ms() + MS_PER_TURN
        while self._ready:
            self._step(self._ready.popleft())
            if clock.monotonic_ms() >= end_ms:
                break
        self._schedule()

    def _step(self, long: _Long[Any]) -> None:
        result, long.result = long.result, None
        try:
            waits_for = long.work.throw(result) if isinstance(result, BaseException) else long.work.send(result)
        except StopIteration as done:
            long.reply.resolve(done.value)
        except Exception as error:
            long.reply.resolve(error)
        else:
            self._continue_after(long, waits_for)

    def _continue_after(self, long: _Long[Any], waits_for: Reply[Any] | None) -> None:
        if waits_for is None:
            self._queue(long, None)
        else:
            waits_for.then(partial(self._queue if waits_for.is_resolved else self._resume, long))

    def _resume(self, long: _Long[Any], result: Any) -> None:
        """Execute the step after a wait at once, like the first one."""
        if not self._is_closed:
            long.result = result
            self._step(long)

    def _queue(self, long: _Long[Any], result: Any) -> None:
        if not self._is_closed:
            long.result = result
            self._ready.append(long)
            self._schedule()

    def _schedule(self) -> None:
        if self._timer is None and self._ready:
            self._timer = self._clock().call_soon(self._turn)


class Pace:
    """Counts small pieces of work: `if pace.is_over(): yield` ends a step after `pieces`."""

    __slots__ = ("_done", "_pieces")

    def __init__(self, pieces: int = 32) -> None:
        self._pieces = pieces
        self._done = 0

    def is_over(self) -> bool:
        self._done += 1
        return not self._done % self._pieces


def in_parts(items: Iterable[R], size: int) -> Generator[list[R], None, None]:
    """Split items into lists of `size`, one for each step."""
    rest = iter(items)
    while part := list(islice(rest, size)):
        yield part


def resumed(work: Work[R], waits_for: Any, do: Callable[[Callable[[], Any]], Any] = operator.call) -> Work[R]:
    """The remaining work after a first step that yielded `waits_for`. `do(step)` executes each further step."""
    while True:
        try:
            result = yield waits_for
        except Exception as error:
            step = partial(work.throw, error)
        else:
            step = partial(work.send, result)
        try:
            waits_for = do(step)
        except StopIteration as done:
            return done.value  # type: ignore[no-any-return]


def waited(response: R | Reply[R]) -> Work[R]:
    """The response, once it is there."""
    return (yield response) if isinstance(response, Reply) else response


def do_at_once(work: Work[R]) -> R:
    """Execute all steps of work that never waits, and return the result."""
    while True:
        try:
            next(work)
        except StopIteration as done:
            return done.value  # type: ignore[no-any-return]
