"""A node's cooperative scheduler. It runs long work in short steps, so that requests and heartbeats are not blocked.

`Work` is a generator. The code between two yields is a step, and should take at most about 0.2 ms. A step can yield a
Reply to wait for its result. Generators are interleaved round-robin, except that those in a `Lane` run sequentially.
"""

from __future__ import annotations

import logging
import operator
from collections import deque
from collections.abc import Callable, Generator, Iterable, Iterator
from functools import partial
from itertools import islice
from typing import TYPE_CHECKING, Any, Final, Generic, TypeVar

from klamm.runtime.reply import Reply
from klamm.system.collector import without_frames

if TYPE_CHECKING:
    from klamm.runtime.clock import Clock, Timer

R = TypeVar("R")
Work = Generator[Any, Any, R]

_logger = logging.getLogger(__name__)

MS_PER_TURN: Final = 8.0
"""The scheduler's time slice per event loop iteration."""
LANE_STEPS: Final = 32
LANE_MS: Final = 8.0
"""The maximum time for which a `Lane` runs steps in one event loop iteration.

The limit on the number of steps, `LANE_STEPS`, is not enough, because a step may block on a busy disk.
"""


class Scheduler:
    """Runs a node's `Work` generators: the first step immediately, and further steps round-robin."""

    def __init__(self, clock: Clock) -> None:
        self.clock = clock
        self._ready: deque[Callable[[], None]] = deque()
        self._next_turn: list[Callable[[], None]] = []
        self._timer: Timer | None = None
        self._is_in_turn = False
        self.is_closed = False
        self.is_paused = False
        """Whether the clock holds this scheduler's turns. Work whose reply resolves meanwhile is queued."""

    def begin(self, work: Work[R], scope: Scope | None = None) -> R | Reply[R]:
        """Start `work` by running its first step now.

        If the work finishes in that step, this returns its result or raises its exception. Otherwise it returns a
        `Reply` for the result. An exception from a later step is logged if nothing waits for that reply.
        """
        try:
            waits_for = next(work)
        except StopIteration as done:
            return done.value  # type: ignore[no-any-return]
        long = _RunningWork(self, scope, work)
        long.continue_after(waits_for)
        return long.reply

    @property
    def is_idle(self) -> bool:
        """Whether no step is ready. Work that waits for a reply does not count."""
        return not (self._ready or self._next_turn or self._is_in_turn)

    def queue(self, step: Callable[[], None]) -> None:
        """Run `step` after the steps that are already queued."""
        if not self.is_closed:
            self._ready.append(step)
            self._schedule()

    def queue_for_next_turn(self, step: Callable[[], None]) -> None:
        """Queue `step` for the next event loop iteration."""
        if not self.is_closed:
            self._next_turn.append(step)
            self._schedule()

    def close(self) -> None:
        """Abandon all work. Its replies are never resolved."""
        self.is_closed = True
        self._ready.clear()
        self._next_turn.clear()
        if self._timer is not None:
            self._timer.cancel()

    def _turn(self) -> None:
        self._timer, self._is_in_turn = None, True
        self._ready.extend(self._next_turn)
        self._next_turn.clear()
        now_ms = self.clock.monotonic_ms
        end_ms = now_ms() + MS_PER_TURN
        try:
            while self._ready:
                self._ready.popleft()()
                if now_ms() >= end_ms:
                    break
        finally:
            self._is_in_turn = False
            self._schedule()

    def _schedule(self) -> None:
        if self._timer is None and (self._ready or self._next_turn) and not self._is_in_turn:
            self._timer = self.clock.call_soon(self._turn)


class Scope:
    """A group of running work that can be abandoned together.

    It is for an owner that may stop before its node does, such as an HTTP service.
    """

    def __init__(self, steps: Scheduler) -> None:
        self._steps = steps
        self.is_closed = False

    def begin(self, work: Work[R]) -> R | Reply[R]:
        """Start work like `Scheduler.begin`, but abandon it when this scope is closed."""
        return self._steps.begin(work, self)

    def close(self) -> None:
        """Abandon the work of this scope. Its replies are never resolved."""
        self.is_closed = True


class _RunningWork(Generic[R]):
    """A `Work` generator that needs more than one step."""

    __slots__ = ("keep_alive", "reply", "scope", "steps", "work")

    def __init__(self, steps: Scheduler, scope: Scope | None, work: Work[R]) -> None:
        self.steps, self.scope, self.work = steps, scope, work
        self.reply: Reply[R] = Reply()
        self.keep_alive: object = None
        """Refers to this object while it waits, so that abandoned work lives while the garbage collector closes its
        generators. Otherwise, closing an inner generator can free the outer one: "generator already executing"."""

    def step(self, result: Any = None) -> None:
        self.keep_alive = None
        if self.steps.is_closed or (self.scope is not None and self.scope.is_closed):
            return
        if self.steps.is_paused:
            self.steps.queue(partial(self.step, result))
            return
        try:
            waits_for = self._throw(result) if isinstance(result, BaseException) else self.work.send(result)
        except StopIteration as done:
            self.reply.resolve(done.value)
        except Exception as error:
            if not self.reply.has_callback:
                _logger.error("background work has failed", exc_info=error)
            self.reply.resolve(error)
            without_frames(error)  # only now, because a callback may have raised it again
        else:
            self.continue_after(waits_for)

    def _throw(self, error: BaseException) -> Any:
        try:
            return self.work.throw(error)
        finally:
            without_frames(error)

    def continue_after(self, waits_for: Reply[Any] | None) -> None:
        if waits_for is None:
            self.steps.queue(self.step)
        elif waits_for.is_resolved:
            waits_for.then(lambda result: self.steps.queue(partial(self.step, result)))
        else:
            self.keep_alive = self
            waits_for.then(self.step)  # the step after a wait runs immediately, like the first one


class Lane:
    """Runs generators one after another, for example to apply metadata changes in order. The generators have no result.

    If the lane is idle, a new generator starts immediately, and completes at once unless it needs more than
    `LANE_STEPS` steps or `LANE_MS`. If a generator yields a reply, the lane waits for that reply. A generator's
    exception propagates to the caller or the event loop, and later generators still run.
    """

    def __init__(self, steps: Scheduler) -> None:
        self._steps = steps
        self._works: deque[Iterator[Reply[None] | None]] = deque()
        self._is_active = False
        """Whether steps are running, queued, or waiting for a reply."""

    @property
    def is_idle(self) -> bool:
        """Whether all work in the lane has finished."""
        return not self._works

    def do(self, work: Iterator[Reply[None] | None]) -> None:
        self._works.append(work)
        if not self._is_active:
            self._run()

    def drained(self) -> Reply[None]:
        """Return a reply that resolves when the work that is now in the lane has finished."""
        reply: Reply[None] = Reply()

        def work() -> Iterator[None]:
            self._steps.queue(partial(reply.resolve, None))
            yield from ()

        self.do(work())
        return reply

    def close(self) -> None:
        """Drop all unfinished work."""
        self._works.clear()

    def _run(self) -> None:
        self._is_active = True
        waits_for = None
        try:
            waits_for = self._run_steps()
        except BaseException:
            if self._works:
                self._works.popleft()
            raise
        finally:
            if not self._works:
                self._is_active = False
            elif waits_for is None:
                self._steps.queue_for_next_turn(self._run)
            else:
                waits_for.then(lambda _: self._steps.queue_for_next_turn(self._run))

    def _run_steps(self) -> Reply[None] | None:
        """Run steps up to the lane's limits. Returns the reply that the next step waits for, if any."""
        works, now_ms = self._works, self._steps.clock.monotonic_ms
        end_ms = now_ms() + LANE_MS
        for _ in range(LANE_STEPS):
            while works and (step := next(works[0], self)) is self:
                if works:  # unless the step has closed the lane
                    works.popleft()
            if not works:
                break
            if isinstance(step, Reply) and not step.is_resolved:
                return step
            if now_ms() >= end_ms:
                break
        return None


class Pace:
    """Tells a loop when to yield: `if pace.is_over(): yield` ends a step every `pieces` iterations."""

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
    """Continue `work` after a first step that yielded `waits_for`. Each further step runs through `do(step)`."""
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
        finally:
            del step  # it can hold the error that it has raised


def waited(response: R | Reply[R]) -> Work[R]:
    """Return a value directly, or wait for a reply's result. Use it with `yield from`."""
    return (yield response) if isinstance(response, Reply) else response


def run_to_completion(work: Work[R]) -> R:
    """Execute all steps of work that never waits, and return the result."""
    while True:
        try:
            next(work)
        except StopIteration as done:
            return done.value  # type: ignore[no-any-return]
