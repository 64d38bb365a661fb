"""Follows a test while it runs as it is, and notes what its repetitions need to know."""

from __future__ import annotations

import contextlib
from typing import TYPE_CHECKING, Any

from klamm.control.declarations import Declaration, Effect
from klamm.control.errors import TIMED_OUT
from klamm.explore.history import timeline_of
from klamm.explore.under_pytest.observing import input_count, observe_test
from klamm.system import real_time
from klamm.testing import ClusterError, Watcher
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from klamm.testing import Application, Cluster
    from klamm.testing.applications.launches import Launch


class Script(NamedTuple):
    """What a test does.

    - `has_application` says whether a client reads what the test writes, or writes an output.
    - `input_count` is the number of its input records, and `starts` says how often it starts an application.
    - `waits` says how often the test function waits with a control after the last start, while an application runs.
    - `expects_timeout` says whether a wait has timed out although the test has passed.
    - `has_crashed` says whether the application has crashed, which a passing test must have expected.
    - `has_own_faults` says whether the test or its fixtures have added fault rules.
    """

    has_application: bool
    input_count: int
    starts: int
    waits: int
    engine: str
    brokers: int
    has_command: bool
    expects_timeout: bool
    has_crashed: bool
    has_own_faults: bool
    duration_s: float


class Follower(Watcher):
    """Follows the first cluster that starts during one run of a test, and the test's applications."""

    def __init__(self) -> None:
        self.cluster: Cluster | None = None
        self.applications: list[Application] = []
        self.starts = 0
        self.waits = 0

    def started(self, cluster: Cluster) -> None:
        self.cluster = self.cluster or cluster

    def launched(self, application: Application) -> None:
        self.applications.append(application)
        self.restarted(application)

    def restarted(self, application: Application) -> None:
        self.starts = self.starts + 1
        self.waits = 0

    def begin(self) -> None:
        """Call this when the fixtures have arranged their part, just before the test function."""

    def end(self, *, has_passed: bool) -> None:
        """Call this as soon as the test function has ended, unless the user has interrupted it.

        `has_passed` is False after any exception, including a skip.
        """

    def finish(self) -> None:
        """Stop the applications. Call this before the fixtures are torn down."""
        while self.applications:
            with contextlib.suppress(Exception):  # the verdict comes from the cluster
                self.applications.pop().close()


class FirstRun(Follower):
    """The run that gives the test its usual result. `script` stays None if the test has stopped its cluster."""

    def __init__(self) -> None:
        super().__init__()
        self._began_s: float | None = None
        self._has_crashed = False
        self._has_own_faults = False
        self.script: Script | None = None

    def before_control(self, cluster: Cluster, control: Declaration, arguments: dict[str, Any]) -> None:
        is_wait = control.is_wait(arguments)
        self._has_own_faults |= control.effect is Effect.ADD_RULE
        if is_wait and self._began_s is not None and any(each.is_running for each in self.applications):
            self.waits += 1

    def restarts(self, crashed: Launch) -> bool:
        self._has_crashed = True
        return False

    def begin(self) -> None:
        self._began_s = real_time.monotonic()

    def finish(self) -> None:
        """Look at the cluster. The applications are left to pytest, so that a failed shutdown still fails the test."""
        began_s = self._began_s
        self._began_s = None
        if self.cluster is not None and began_s is not None:
            with contextlib.suppress(ClusterError):  # the test has stopped its cluster
                self.script = self._script_of(self.cluster, real_time.monotonic() - began_s)

    def _script_of(self, cluster: Cluster, duration_s: float) -> Script:
        behaviour = observe_test(cluster)
        return Script(
            has_application=bool(behaviour.inputs or behaviour.written),
            input_count=input_count(cluster, behaviour.inputs),
            starts=self.starts,
            waits=self.waits,
            engine=cluster.engine,
            brokers=sum("broker" in node.roles for node in cluster.nodes.values()),
            has_command=any(application._is_command for application in self.applications),
            expects_timeout=any(entry.status == TIMED_OUT for entry in timeline_of(cluster)),
            has_crashed=self._has_crashed,
            has_own_faults=self._has_own_faults,
            duration_s=duration_s,
        )
