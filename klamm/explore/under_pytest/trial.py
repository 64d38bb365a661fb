"""A repetition of a test without a fault, which shows what the test's application does."""

from __future__ import annotations

import contextlib
from collections.abc import Iterable
from typing import TYPE_CHECKING, Any

from klamm.control.errors import TIMED_OUT
from klamm.explore import faults
from klamm.explore.history import timeline_of
from klamm.explore.under_pytest.strikes import observe_test
from klamm.system import real_time
from klamm.testing import ClusterError, Watcher
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from klamm.explore.behaviour import Behaviour
    from klamm.explore.outputs import Output
    from klamm.testing import Application, Cluster
    from klamm.testing.applications.launches import Launch


class CleanTrial(NamedTuple):
    """What a test has done without a fault.

    - `input_counts` has the number of records in each input topic.
    - `other_topics` are the topics that the application has not written.
    - `expects_timeout` says whether a wait has timed out although the test has passed.
    - `has_crashed` says whether the application has crashed, which a passing test must have expected.
    - `has_own_faults` says whether the test or its fixtures have added fault rules.
    """

    behaviour: Behaviour
    output: Output
    input_counts: dict[str, int]
    other_topics: set[str]
    engine: str
    has_command: bool
    expects_timeout: bool
    has_crashed: bool
    has_own_faults: bool
    duration_s: float


class Trial(Watcher):
    """One repetition of a test. It follows the first cluster that starts."""

    def __init__(self) -> None:
        self._cluster: Cluster | None = None
        self._applications: list[Application] = []
        self._began_s: float | None = None
        self._has_crashed = self._has_own_faults = False
        self.result: CleanTrial | None = None

    # -- for the clusters and applications --

    def started(self, cluster: Cluster) -> None:
        self._cluster = self._cluster or cluster

    def launched(self, application: Application) -> None:
        self._applications.append(application)

    def before_control(self, cluster: Cluster, name: str, arguments: dict[str, Any], *, is_wait: bool) -> None:
        self._has_own_faults |= name == "fault"

    def restarts(self, crashed: Launch) -> bool:
        self._has_crashed = True
        return False

    # -- for the hooks --

    def begin(self) -> None:
        """Call this when the fixtures have arranged their part, just before the test function."""
        self._began_s = real_time.monotonic()

    def end(self) -> None:
        """Call this as soon as the test function has ended."""

    def finish(self) -> None:
        """Stop the applications, and look at the cluster. Call this before the fixtures are torn down."""
        for application in reversed(self._applications):
            with contextlib.suppress(Exception):  # the verdict comes from the cluster
                application.close()
        if self._cluster is not None and self._began_s is not None:
            with contextlib.suppress(ClusterError):  # the test has stopped its cluster
                self._conclude(self._cluster, real_time.monotonic() - self._began_s)

    def _conclude(self, cluster: Cluster, duration_s: float) -> None:
        behaviour = observe_test(cluster)
        self.result = CleanTrial(
            behaviour=behaviour,
            output=output_of(cluster, behaviour.written),
            input_counts=input_counts(cluster, behaviour),
            other_topics={*cluster.topics()}.difference(behaviour.written),
            engine=cluster.engine,
            has_command=any(application._is_command for application in self._applications),
            expects_timeout=any(entry.status == TIMED_OUT for entry in timeline_of(cluster)),
            has_crashed=self._has_crashed,
            has_own_faults=self._has_own_faults,
            duration_s=duration_s,
        )


def output_of(cluster: Cluster, topics: Iterable[str]) -> Output:
    return {topic: cluster.records(topic, decode="json") for topic in {*topics}.intersection(cluster.topics())}


def input_counts(cluster: Cluster, behaviour: Behaviour) -> dict[str, int]:
    """Return the number of records that the test has written to each input."""
    records = output_of(cluster, behaviour.inputs)
    return {topic: sum(each.key != faults.ODD_KEY.encode() for each in records[topic]) for topic in records}
