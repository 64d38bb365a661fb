"""The applications that a test has started with `cluster.run`, as the processes of a run."""

from __future__ import annotations

import contextlib
import threading
import traceback
from typing import TYPE_CHECKING

from klamm.explore.options import APPLICATION
from klamm.explore.processes import Processes, exit_of
from klamm.testing import ClusterError
from klamm.testing.applications.launches import CommandLaunch, Launch, ThreadLaunch

if TYPE_CHECKING:
    from klamm.explore.under_pytest.first_run import Follower, Script
    from klamm.explore.under_pytest.observing import ObserverInTest
    from klamm.testing import Application


class ApplicationsInTest(Processes):
    def __init__(self, observer: ObserverInTest, script: Script, test: Follower) -> None:
        super().__init__(observer, threading.Event())
        self._lock = observer.lock
        self._test = test
        self.stopped_by_test: set[Application] = set()
        # The test's own rule may be what holds the application up, and an application that klamm does not supervise may
        # have ended long ago.
        self.can_blame = not script.has_own_faults and script.starts > 0

    @property
    def _applications(self) -> list[Application]:
        """The applications that klamm stops and starts. If it can restart some, it leaves the others running."""
        every = [each for each in self._test.applications if each._launch.can_wait()]
        wanted = [each for each in every if each not in self.stopped_by_test]
        if not wanted:  # the test has stopped them all, so take the latest
            wanted = every[-1:]
        restartable = [each for each in wanted if _is_restartable(each)]
        if restartable:
            return restartable
        return wanted

    @property
    def launches(self) -> list[Launch]:
        return [each._launch for each in self._applications]

    @property
    def can_restart(self) -> bool:
        return bool(self._test.applications) and all(map(_is_restartable, self._test.applications))

    def start(self) -> None:
        for application in filter(_is_restartable, self._applications):
            with application._restarting:
                if not application.is_running:
                    self.note_start()
                    application._start()

    def note_start(self) -> None:
        with self._lock:
            self._observer.note_start(self._observer.groups if len(self._applications) > 1 else ())

    def terminate(self) -> None:
        for application in self._applications:
            if application.is_running and not application._is_command:
                application._request_stop()
        super().terminate()

    def restarts(self, crashed: Launch) -> bool:
        """Note a crash, and return whether the application is to be started again."""
        self._may_restart.wait()
        if crashed.is_stopping:  # the test has stopped it meanwhile
            return False
        with self._lock:
            ended = exit_of(APPLICATION, crashed)
            if crashed.error is not None and not isinstance(crashed, CommandLaunch):
                traceback.clear_frames(crashed.error.__traceback__)  # release the function's clients
                # Unlike a process, it may still have left a consumer behind that keeps its partitions.
                self.can_blame = False
            with contextlib.suppress(ClusterError):
                self._note_exit(ended)
            if not self._observer.behaviour.is_known or self.is_crash_looping:
                return False
            self.note_start()
            return True


def _is_restartable(application: Application) -> bool:
    """A task needs the test's event loop, and a `stop` function may have set a flag that stays set."""
    is_plain_function = isinstance(application._launch, ThreadLaunch) and application._ask_to_stop is None
    return application._is_command or is_plain_function
