"""Runs test cases concurrently, without putting more load on a server than a single case does.

Each case has a thread, but the threads take turns sending. A request goes out only when the previous one has been
answered, or has been pending for `_TURN_S`. So a slow server gets no burst of requests, and after a crash the kit knows
which request was the first to go unanswered.
"""

from __future__ import annotations

import threading
import time
from collections import deque
from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import FIRST_COMPLETED, Future, ThreadPoolExecutor, wait
from contextlib import contextmanager
from typing import Final, NamedTuple, TypeVar

T = TypeVar("T")

_TURN_S: Final = 0.05
"""How long an unanswered request keeps other cases from sending.

A request that takes longer is probably waiting, as a JoinGroup does for other members.
"""
_MAY_WAIT: Final = ("JoinGroup", "SyncGroup", "Fetch", "ShareFetch")
"""APIs that can block by design, so a late response does not suggest that the server has crashed."""
_IDLE_S: Final = 0.15
"""A running test case that has recorded no response for this long counts as idle, which lets another case start."""
_BUSY_MAX: Final = 3
"""The number of busy test cases at which the kit stops starting new ones.

A case is busy if it has started, or recorded a response, in the last `_IDLE_S` seconds. The limit is above one, so that
the kit can process a response while the server handles the next request.
"""
_CASES_MAX: Final = 64
_POLL_S: Final = 0.02


class Request(NamedTuple):
    """A request that has had its turn. `number` counts all requests to one server."""

    number: int
    case: str
    api: str
    version: int


class Turns:
    """Makes concurrent test cases take turns sending requests to one server, in first-come, first-served order."""

    def __init__(self) -> None:
        self._changed = threading.Condition()
        self.queue: deque[object] = deque()
        self._count, self._free_at = 0, 0.0
        self._unanswered: deque[Request] = deque()
        """The requests sent after the last one that got a response."""

    @contextmanager
    def take(self, case: str, api: str, version: int, *, awaits_response: bool = True) -> Iterator[int]:
        """Wait until it is this case's turn to send a request, and yield the request's number.

        The `with` block must send exactly one request, and must raise an exception if the response does not arrive.
        """
        with self._changed:
            self.queue.append(ticket := object())
            while (remaining_s := self._free_at - time.monotonic()) > 0 or self.queue[0] is not ticket:
                self._changed.wait(remaining_s if self.queue[0] is ticket else None)
            self.queue.popleft()
            if self._free_at and self._unanswered[-1].api in _MAY_WAIT:  # the previous turn has expired
                self._unanswered.pop()
            number = self._count = self._count + 1
            self._free_at = time.monotonic() + _TURN_S
            self._unanswered.append(Request(number, case, api, version))
            self._changed.notify_all()
        is_answered = False
        try:
            yield number
            is_answered = awaits_response
        finally:
            with self._changed:
                if is_answered:
                    self.note_response(number)
                if number == self._count:
                    self._free_at = 0.0
                    self._changed.notify_all()

    def note_response(self, number: int) -> None:
        """Record that a request got its response, so that neither it nor an earlier one is blamed for a crash."""
        with self._changed:
            while self._unanswered and self._unanswered[0].number <= number:
                self._unanswered.popleft()

    def unanswered(self) -> list[Request]:
        """Return the requests that were sent after the most recent answered one, oldest first.

        If the server has crashed, the first one is the likely cause.
        """
        return list(self._unanswered)


class Overlap:
    """Runs a batch of cases concurrently, each in its own thread."""

    def __init__(self) -> None:
        self._turns: dict[int, Turns] = {}
        self._last_steps: dict[str, float] = {}
        self.is_stopped = False
        """Set this to stop the run: no more test cases start, and the running ones end at their next request."""

    def turns(self, server: object) -> Turns:
        return self._turns.setdefault(id(server), Turns())

    def note_step(self, case: str) -> None:
        self._last_steps[case] = time.monotonic()

    def run(self, cases: Iterable[str], function: Callable[[str], T], results: Callable[[T], None]) -> None:
        """Call `function` for each case in its own thread.

        The calling thread passes each result to `results` as soon as it is ready.
        """
        unstarted = deque(cases)
        running: dict[Future[T], str] = {}
        with ThreadPoolExecutor(_CASES_MAX) as pool:
            try:
                while running or (unstarted and not self.is_stopped):
                    if unstarted and not self.is_stopped and self._has_room(list(running.values())):
                        self.note_step(case := unstarted.popleft())
                        running[pool.submit(function, case)] = case
                    for future in wait(running, _POLL_S, FIRST_COMPLETED).done:
                        del running[future]
                        results(future.result())
            except BaseException:
                self.is_stopped = True
                raise

    def _has_room(self, running: list[str]) -> bool:
        busy = sum(time.monotonic() - self._last_steps[case] < _IDLE_S for case in running)
        # On a slow server every case seems to wait, but then the requests queue up.
        queued = sum(len(turns.queue) for turns in list(self._turns.values()))
        return busy < _BUSY_MAX and queued < _BUSY_MAX - 1 and len(running) < _CASES_MAX
