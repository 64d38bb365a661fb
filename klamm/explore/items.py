"""Sends the items of `--input`, and keeps track of those that the application has acknowledged."""

from __future__ import annotations

import contextlib
import threading
from collections import deque
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor, as_completed
from typing import TYPE_CHECKING, Final

from klamm.explore.options import Cancelled, ExploreError, Options
from klamm.explore.outputs import Doubts
from klamm.system import real_time
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from klamm.testing.applications.launches import CommandLaunch

_FIRST_NUMBER: Final = 900_001
"""Large enough to be unlike the amounts and counters in an output record, and small enough for an int column."""
_RETRY_S: Final = 0.3
"""Short enough to notice a restart soon, and long enough to leave the processor to a service that is starting."""
_HANG_S: Final = 5.0
"""A service that sheds load fails a call at once. A call that fails after this time has had no response."""
_AT_ONCE_MAX: Final = 20
"""Each item that is on its way has its own process."""


def item_numbers(options: Options) -> list[str]:
    if options.input is None:
        return []
    return [str(_FIRST_NUMBER + index) for index in range(options.items)]


class Attempt(NamedTuple):
    """A call of the command for one item. `time_ms` is when it has ended, and `error` is "" after a success."""

    time_ms: float
    item: str
    error: str


class Sender:
    """Sends items one after another, on its own thread. `send` runs the user's command for an item.

    An item that fails is sent again, as a real caller would do, because the service may just be starting.
    """

    def __init__(self, send: Callable[[str], CommandLaunch]) -> None:
        self._send = send
        self.attempts: list[Attempt] = []
        self.pending = deque[str]()
        """The items that are still to be acknowledged. The first one may be on its way."""
        self.keeps_order = True
        """Whether a failed item is repeated before the next one. That keeps the runs alike while the service starts."""
        self.hung: list[str] = []
        """The items that were sent side by side, and whose call has failed only after a long time."""
        self._at_once: list[str] = []
        self._has_work = threading.Event()
        self._is_closed = threading.Event()
        threading.Thread(target=self._work, name="klamm-explore", daemon=True).start()

    def add(self, items: list[str]) -> None:
        self.pending.extend(items)
        self._has_work.set()

    def send_at_once(self, items: list[str]) -> None:
        """Send the items side by side, and then repeat those that have failed. No other item may be pending."""
        self._at_once = items
        self.add(items)

    def close(self) -> None:
        self._is_closed.set()
        self._has_work.set()

    @property
    def acknowledged(self) -> list[str]:
        return [each.item for each in self.attempts if not each.error]

    def doubts(self, items: list[str], starts_ms: Sequence[float], writes_ms: Sequence[float]) -> Doubts:
        """Return which items may be missing or repeated, given the times of the application's starts and writes.

        An attempt had no effect if it failed while the application was starting: before any success or write.
        """
        signs_of_work_ms = [*writes_ms, *(each.time_ms for each in self.attempts if not each.error)]
        repeated = set()
        for attempt in self.attempts:
            started_ms = max(each for each in starts_ms if each <= attempt.time_ms)
            if attempt.error and any(started_ms <= each <= attempt.time_ms for each in signs_of_work_ms):
                repeated.add(attempt.item)
        return Doubts(set(items).difference(self.acknowledged), repeated)

    def _work(self) -> None:
        with contextlib.suppress(Cancelled):
            while self._has_work.wait() and not self._is_closed.is_set():
                self._has_work.clear()
                while self.pending and not self._is_closed.is_set():
                    if self._at_once:
                        self._attempt_at_once()
                    else:
                        self._attempt(self.pending[0])

    def _call(self, item: str) -> Attempt:
        try:
            error = str(self._send(item).error or "")
        except ExploreError as problem:  # the command has not ended
            error = str(problem)
        return Attempt(real_time.time_ns() / 1e6, item, error)

    def _attempt_at_once(self) -> None:
        items = self._at_once
        self._at_once = []

        def timed(item: str) -> Attempt:
            began_s = real_time.monotonic()
            attempt = self._call(item)
            if attempt.error and real_time.monotonic() - began_s >= _HANG_S:
                self.hung.append(item)
            return attempt

        with ThreadPoolExecutor(min(len(items), _AT_ONCE_MAX)) as pool:
            for call in as_completed([pool.submit(timed, item) for item in items]):
                attempt = call.result()
                self.attempts.append(attempt)
                if not attempt.error:
                    self.pending.remove(attempt.item)

    def _attempt(self, item: str) -> None:
        attempt = self._call(item)
        error = attempt.error
        # The service works, but has refused this item twice, for example with "409 Conflict". A caller gives up then.
        earlier = [each.item for each in self.attempts if each.item == item or not each.error]
        is_refused = item in earlier and earlier[-1] != item
        self.attempts.append(attempt)
        if not error or is_refused:
            self.pending.popleft()
        elif not self.keeps_order or self.acknowledged:
            self.pending.rotate(-1)
        if error:
            self._is_closed.wait(_RETRY_S)
