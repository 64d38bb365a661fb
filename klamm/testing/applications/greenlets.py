"""Runs a function as the application when gevent or eventlet has replaced threads with greenlets.

The function normally runs on a greenlet, so that it can use the test's sockets. But the test cannot run while a
greenlet does not yield, and librdkafka never yields. A function that uses librdkafka therefore gets a real thread, and
any other one that does not yield is ended with an error.
"""

from __future__ import annotations

import contextlib
import inspect
import sys
import time
from collections.abc import Callable
from functools import partial
from typing import Any, Final

from klamm.control.errors import ApplicationError
from klamm.testing.applications.interrupts import raise_in_thread
from klamm.testing.applications.launches import Launch, OnEnd, ThreadLaunch

_POLL_S: Final = 0.01
_HOG_S: Final = 10.0
"""How long a greenlet may run without yielding. That is the default timeout of the waits that it holds up."""


class _Hogging(BaseException):
    """Ends a function that does not yield. The function's `except Exception` must not catch it."""


def launch_function(function: partial[object], on_end: OnEnd) -> Launch:
    """Start a function in a process whose threads are greenlets."""
    return (_RealThreadLaunch if _uses_librdkafka(function) else _GreenletLaunch)(function, on_end)


def _uses_librdkafka(function: Any) -> bool:
    """Return whether a function is given a client of confluent-kafka, or names one or its class in its own code."""
    values: list[object] = []
    while isinstance(function, partial):
        values += [*function.args, *function.keywords.values()]
        function = function.func
    if inspect.ismethod(function):
        values += getattr(function.__self__, "__dict__", {}).values()
        function = function.__func__
    if inspect.isfunction(function):
        names = function.__code__.co_names
        values += [function.__globals__.get(name) for name in names]
        with contextlib.suppress(ValueError):  # a variable has no value yet
            values += [cell.cell_contents for cell in function.__closure__ or ()]
        if "confluent_kafka" in names and any(name.endswith("Consumer") for name in names):
            return True
    classes = [each if isinstance(each, type) else type(each) for each in values]
    return any(base.__module__ == "cimpl" and hasattr(base, "poll") for each in classes for base in each.__mro__)


def _original(module: str, name: str) -> Any:
    """Return a name of the standard library as it was before the patches."""
    if "gevent.monkey" in sys.modules:
        return sys.modules["gevent.monkey"].get_original(module, name)
    return getattr(sys.modules["eventlet.patcher"].original(module), name)


class _GreenletLaunch(ThreadLaunch):
    def _run(self, function: Callable[[], object]) -> None:
        self._greenlet = sys.modules["greenlet"].getcurrent()
        self._is_hogging = True
        self._note_yield()
        _original("_thread", "start_new_thread")(self._watch, (_original("_thread", "get_ident")(),))
        super()._run(function)

    def interrupt(self) -> None:
        _call_later(0, self._throw)

    def _throw(self) -> None:
        if self._is_interruptible:
            self._greenlet.throw(KeyboardInterrupt)

    def _note_yield(self) -> None:
        self._is_hogging = False
        if self._is_interruptible:
            _call_later(_HOG_S / 10, self._note_yield)

    def _watch(self, thread_id: int) -> None:
        while self._is_interruptible:
            self._is_hogging = True
            _original("time", "sleep")(_HOG_S)
            # A greenlet has no frame while it is running. Otherwise the test itself has not yielded.
            if self._is_hogging and self._is_interruptible and self._greenlet.gr_frame is None:
                raise_in_thread(thread_id, _Hogging)
                return

    def _fail(self, error: BaseException) -> None:
        if isinstance(error, _Hogging):
            reason = f"the function has not yielded to other greenlets for {_HOG_S:g} s, so the test could not run"
            error = ApplicationError(f"{reason}: run it as a command").with_traceback(error.__traceback__)
        super()._fail(error)


def _call_later(delay_s: float, callback: Callable[[], object]) -> None:
    """Call a function in the hub, which is the greenlet that schedules the others."""
    if "gevent.monkey" in sys.modules:
        timer = sys.modules["gevent"].get_hub().loop.timer(delay_s)
        timer.start(lambda: (timer.close(), callback()))
    else:
        sys.modules["eventlet.hubs"].get_hub().schedule_call_global(delay_s, callback)


class _RealThreadLaunch(ThreadLaunch):
    """A greenlet waits for the real thread, because the cluster's locks and pipes work only on the test's thread."""

    def _run(self, function: Callable[[], object]) -> None:
        self._lock = _original("_thread", "allocate_lock")()
        began: list[bool] = []
        returned: list[bool] = []

        def run() -> None:
            self._call(function, partial(began.append, True))
            returned.append(True)

        self._thread_id = _original("_thread", "start_new_thread")(run, ())
        while not began:
            time.sleep(_POLL_S)
        self._has_begun.set()
        while not returned:
            time.sleep(_POLL_S)
        self._end()
