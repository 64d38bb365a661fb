"""`until`: waits for a condition of the application's own state. The condition runs where the test runs."""

from __future__ import annotations

import inspect
import threading
from functools import partial
from typing import TYPE_CHECKING, Any, Final

from klamm import testing
from klamm.control.arguments import duration_ms
from klamm.control.declarations import Declaration
from klamm.control.dispatch import TIMEOUT_S
from klamm.control.errors import TIMED_OUT, ClusterError, ControlTimeoutError
from klamm.control.tracking.timeline import ENDED_INTRO
from klamm.control.units import doubt_about_seconds
from klamm.findings import Kind
from klamm.system import real_time
from klamm.testing import calls
from klamm.testing.doubts import warn
from klamm.testing.threads import in_background, on_cancel

if TYPE_CHECKING:
    from collections.abc import Callable

    from klamm.control.declarations import Duration
    from klamm.testing import Cluster

_PAUSE_FIRST_S, _PAUSE_MAX_S = 0.001, 0.05


def until(cluster: Cluster, condition: Callable[[], object], timeout: Duration | None) -> Any:
    __tracebackhide__ = True
    waiting = _Waiting(cluster, condition, timeout)
    while not (result := _checked(condition())):
        waiting.pause(result)
    waiting.raise_crash()
    return result


async def until_async(cluster: Cluster, condition: Callable[[], object], *, timeout: Duration | None = None) -> Any:
    """Like `Cluster.until`, but the condition runs in the test's event loop, and may be an async function."""
    __tracebackhide__ = True
    waiting = await in_background(partial(_Waiting, cluster, condition, timeout))
    while True:
        result = condition()
        if result := _checked(await result if inspect.isawaitable(result) else result):
            waiting.raise_crash()
            return result
        await in_background(partial(waiting.pause, result))


_UNTIL: Final = Declaration(until, "", awaits=lambda _: True)
"""For the watchers, which treat it like the controls that wait."""


def _checked(result: object) -> object:
    __tracebackhide__ = True
    if inspect.iscoroutine(result):
        result.close()
        raise TypeError("an async condition needs `await cluster.aio.until(...)`")
    if inspect.isgenerator(result):
        raise TypeError("the condition has returned a generator, which is always true: pass it to any(...) or all(...)")
    return result


class _Waiting:
    def __init__(self, cluster: Cluster, condition: object, timeout: Duration | None) -> None:
        __tracebackhide__ = True
        if not callable(condition):
            raise TypeError(f"until needs a function, as in until(lambda: orders.count() == 1), not {condition!r:.80}")
        cluster._running()
        if doubt := doubt_about_seconds("timeout", timeout):
            warn(Kind.TIME_UNIT, f"until: {doubt}")
        arguments = {"timeout": TIMEOUT_S if timeout is None else timeout}
        for watcher in testing.hook.watchers:
            watcher.before_control(cluster, _UNTIL, arguments)
        self._cluster, self._pause_s = cluster, _PAUSE_FIRST_S
        self._timeout_s = duration_ms("timeout", arguments["timeout"]) / 1000
        self._deadline_s = real_time.monotonic() + self._timeout_s

    def raise_crash(self) -> None:
        __tracebackhide__ = True
        if self._cluster._supervisor is not None:
            self._cluster._supervisor.raise_crash()

    def pause(self, result: object) -> None:
        """Wait before the next attempt. Raises an application's crash, or ControlTimeoutError."""
        __tracebackhide__ = True
        sleep, supervisor = partial(self._sleep, result), self._cluster._supervisor
        if supervisor is None:
            sleep()
        else:
            supervisor.guard(sleep)

    def _sleep(self, result: object) -> None:
        __tracebackhide__ = True
        if (left_s := self._deadline_s - real_time.monotonic()) <= 0:
            message = f"until timed out after {self._timeout_s:g} s: the condition has last returned {result!r:.200}"
            if ended := calls.send(self._cluster, "note", text=message, is_timeout=True).get("ended"):
                message += ENDED_INTRO + ended
            raise ControlTimeoutError(TIMED_OUT, message)
        cancelled = threading.Event()
        on_cancel(cancelled.set)
        if cancelled.wait(min(self._pause_s, left_s)):
            raise ClusterError("the wait was cancelled")
        self._pause_s = min(2 * self._pause_s, _PAUSE_MAX_S)
