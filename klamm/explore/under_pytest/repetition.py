"""Repeats a test while a function of the search runs on another thread, and keeps the two in step.

The test function begins only when the fault is in place. Once the test has done its part, it waits before it stops its
application, so that the search can let the application come to rest. The search then ends the test, whose result does
not count in a run with a fault.
"""

from __future__ import annotations

import contextlib
import sys
import threading
from collections.abc import Callable, Iterator
from concurrent.futures import Future, wait
from typing import TYPE_CHECKING, Any, Final, Generic, TypeVar

import pytest

from klamm.control.declarations import Declaration, Effect
from klamm.explore.under_pytest.first_run import Follower, Script
from klamm.explore.under_pytest.run_in_test import RunInTest
from klamm.system.interrupts import MainThreadInterrupt
from klamm.testing import ClusterError

if TYPE_CHECKING:
    from klamm.explore.behaviour import Behaviour
    from klamm.explore.options import Options
    from klamm.testing import Application, Cluster
    from klamm.testing.applications.launches import Launch

R = TypeVar("R")

_CLEAN_UP_S: Final = 2.0
"""How long a test that has done its part gets for its `finally` blocks, before klamm interrupts it."""
_TIMEOUT_FACTOR: Final = 8
"""A wait of the test may last this many times the patience, so that the judge always gives up first."""


class Repetition(Follower, Generic[R]):
    """`result` gets what `work` returns or raises. It stays undone if the test function never begins."""

    def __init__(self, options: Options, behaviour: Behaviour, script: Script, work: Callable[[RunInTest], R]) -> None:
        super().__init__()
        self._options = options
        self._behaviour = behaviour
        self._script = script
        self._work = work
        self.result = Future[R]()
        self._run: RunInTest | None = None
        self._over = threading.Event()
        self._own_calls = threading.local()
        self._thread = threading.Thread(target=self._drive, name="klamm-explore", daemon=True)
        self._interrupt: MainThreadInterrupt | None = None

    # -- for the hooks --

    def begin(self) -> None:
        if self.cluster is not None:
            self._run = RunInTest(self._options, self._behaviour, self._script, self)
            self._interrupt = MainThreadInterrupt(self._fail_test)
            self._thread.start()
            self._run.has_begun.wait()

    def end(self, *, has_passed: bool) -> None:
        self._over.set()
        # Skip the rest of a clean run whose test has failed: it may wait a minute for an application that never starts.
        if has_passed or self._behaviour.is_known:
            self._wait_for_the_search()

    def finish(self) -> None:
        self._over.set()
        if self._run is not None and self._interrupt is not None:
            self._run.processes.cancelled.set()
            self._thread.join()
            self._interrupt.close()
        super().finish()

    # -- for the cluster and the applications --

    @property
    def _active(self) -> RunInTest | None:
        """The run while the search works on it, unless the search itself is calling."""
        return None if self.result.done() or getattr(self._own_calls, "is_set", False) else self._run

    @contextlib.contextmanager
    def _as_the_search(self) -> Iterator[None]:
        self._own_calls.is_set = True
        try:
            yield
        finally:
            self._own_calls.is_set = False

    def before_control(self, cluster: Cluster, control: Declaration, arguments: dict[str, Any]) -> None:
        is_wait = control.is_wait(arguments)
        if (run := self._active) is None or cluster is not self.cluster:
            return
        if is_wait and not run.processes.stopped_by_test.issuperset(self.applications):
            self.waits += 1
        if is_wait and self._behaviour.is_known and not self._script.expects_timeout:
            arguments["timeout"] = _TIMEOUT_FACTOR * self._options.patience_s  # recovering takes longer than usual
        if "only_waits" in control.flags and self._behaviour.is_known:
            arguments["only_waits"] = True  # a duplicate must not keep the test from sending the rest of its input
        run.is_available.wait()
        if control.effect is Effect.WRITE:
            with self._as_the_search():
                run.feed.before_produce(arguments)

    def resetting(self, cluster: Cluster) -> None:
        if (run := self._active) is not None and cluster is self.cluster:
            with self._as_the_search():
                if run.feed.has_test_done_its_part and run.observer.has_connected:  # the test is cleaning up
                    self._wait_for_the_search()
                run.rules.forget()

    def was_reset(self, cluster: Cluster) -> None:
        if (run := self._active) is not None and cluster is self.cluster:
            with self._as_the_search():
                run.rules.restore()

    def restarted(self, application: Application) -> None:
        super().restarted(application)
        if (run := self._active) is not None:
            run.processes.stopped_by_test.discard(application)
            run.processes.note_start()

    def before_stop(self, application: Application) -> None:
        if (run := self._active) is not None and application._launch.can_wait():
            run.is_available.wait()
            with self._as_the_search(), contextlib.suppress(ClusterError):  # the test has stopped a node
                if run.feed.has_test_done_its_part and not self._goes_on_without(application):
                    self._wait_for_the_search()
            run.processes.stopped_by_test.add(application)

    def _goes_on_without(self, application: Application) -> bool:
        """Return whether the test will still wait for another application, such as one that takes over.

        A test that is failing will not reach its later waits.
        """
        has_others = any(each.is_running for each in self.applications if each is not application)
        return has_others and self.waits < self._script.waits and sys.exception() is None

    def restarts(self, crashed: Launch) -> bool:
        run = self._active
        with self._as_the_search():
            return run is not None and run.processes.restarts(crashed)

    def _wait_for_the_search(self) -> None:
        if self._run is not None:
            self._run.feed.is_test_waiting = True
            wait([self.result])

    # -- the thread of the search --

    def _drive(self) -> None:
        assert self._run is not None and self._interrupt is not None
        try:
            with self._as_the_search():
                self.result.set_result(self._work(self._run))
        except BaseException as error:  # such as pytest's exception for a skip
            self.result.set_exception(error)
        self._run.has_begun.set()
        # The test may wait for output that will not come, also in a loop of its own.
        pause_s = self._options.patience_s
        if self._behaviour.is_known:
            pause_s = _CLEAN_UP_S if self._run.feed.is_test_waiting else 0
        while not self._over.wait(pause_s):
            self._interrupt.send()
            pause_s = self._options.patience_s

    def _fail_test(self) -> None:
        if not self._over.is_set():
            pytest.fail("klamm has ended this repetition of the test", pytrace=False)
