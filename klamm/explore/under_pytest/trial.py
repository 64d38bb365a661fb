"""One repetition of a test, with or without a fault. It watches the test's cluster, and gives the verdict."""

from __future__ import annotations

import contextlib
import threading
from collections.abc import Iterable
from typing import TYPE_CHECKING, Final

from klamm.explore import faults, verdicts
from klamm.explore.findings import Evidence, Outcome, outcome_of
from klamm.explore.run import CRASHES_MAX, clean_up_after, positions_of
from klamm.explore.under_pytest.strikes import Strike, observe_test
from klamm.system import real_time
from klamm.testing import ClusterError
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from klamm.control.results import PartitionOffset
    from klamm.explore.behaviour import Behaviour
    from klamm.explore.outputs import Expectation, Output
    from klamm.testing import Application, Cluster, Fault

_POLL_S: Final = 0.05
_WAIT_MIN_S: Final = 15.0
"""The least timeout of a test's wait after a fault. Recovering takes longer than the test's author has allowed for."""
_SETTLE_S: Final = 2.0


class CleanTrial(NamedTuple):
    """What a test has done without a fault. `input_counts` has the number of records in each input topic.

    `other_topics` are the topics that the application has not written.
    """

    behaviour: Behaviour
    output: Output
    input_counts: dict[str, int]
    other_topics: set[str]
    engine: str
    has_command: bool
    expects_timeout: bool


class Trial:
    """One repetition, as `klamm.testing.trial`. Without a `strike`, it makes a clean run."""

    def __init__(
        self, strike: Strike | None = None, clean: CleanTrial | None = None, expectation: Expectation | None = None
    ) -> None:
        self._strike, self._clean, self._expectation = strike, clean, expectation
        self._cluster: Cluster | None = None
        self._applications: list[Application] = []
        self._rule: Fault | None = None
        self._is_armed = False
        self._exits: list[str] = []
        self._output: list[str] = []
        self._over = threading.Event()
        self._killer: threading.Thread | None = None
        self.wait_min_s = _WAIT_MIN_S if clean is not None and not clean.expects_timeout else 0
        self.clean_result: CleanTrial | None = None
        self.outcome: Outcome | None = None

    # -- for the clusters --

    def started(self, cluster: Cluster) -> None:
        self._cluster = self._cluster or cluster

    def launched(self, application: Application) -> None:
        self._applications.append(application)

    def was_reset(self, cluster: Cluster) -> None:
        if self._is_armed and cluster is self._cluster and not (self._rule and self._rule.hits):
            self._add_rule()

    def restarts(self, reason: str, output: list[str]) -> bool:
        """Return whether an application that has crashed is to be restarted."""
        if self._strike is None or self._cluster is None or self._over.is_set():
            return False
        self._exits.append(reason)
        self._output = output
        with contextlib.suppress(ClusterError):
            clean_up_after(self._cluster, self._behaviour.groups)
        return len(self._exits) < CRASHES_MAX

    # -- for the hooks --

    @property
    def _behaviour(self) -> Behaviour:
        assert self._clean is not None
        return self._clean.behaviour

    def arm(self) -> None:
        """Add the fault's rule. Call this after the fixtures have arranged their part."""
        if self._strike is not None and self._cluster is not None:
            self._is_armed = True
            self._add_rule()
            if self._strike.kills:
                self._killer = threading.Thread(target=self._kill_at_hit, name="klamm-explore", daemon=True)
                self._killer.start()

    def _add_rule(self) -> None:
        assert self._strike is not None and self._cluster is not None
        self._rule = self._cluster.fault(self._strike.action, optional=True, **self._strike.keys)

    def _kill_at_hit(self) -> None:
        assert self._strike is not None and self._cluster is not None
        with contextlib.suppress(ClusterError):  # the test has stopped its cluster
            while not (self._rule and self._rule.hits):
                if self._over.wait(_POLL_S):
                    return
            deadline_s = real_time.monotonic() + faults.stall_s(self._behaviour) * (
                self._strike.fault.kind == "kill-before-write"
            )
            while real_time.monotonic() < deadline_s and not any(row["offset"] for row in self._positions()):
                self._over.wait(_POLL_S)
            for application in self._applications:
                if application.is_command and application.is_running and not self._over.is_set():
                    application.kill()
                    clean_up_after(self._cluster, self._behaviour.groups)
                    application.restart()

    def finish(self) -> None:
        """Stop the applications, and set `clean_result` or `outcome`, unless the test has stopped its cluster."""
        self._is_armed = False
        self._over.set()
        if self._killer is not None:
            self._killer.join()
        for application in reversed(self._applications):
            with contextlib.suppress(Exception):  # a crash has been counted already
                application.close()
        with contextlib.suppress(ClusterError):
            if self._cluster is not None and self._strike is None:
                self.clean_result = self._observed(self._cluster)
            elif self._cluster is not None and self._strike is not None:
                self.outcome = self._judged(self._cluster, self._strike)

    def _observed(self, cluster: Cluster) -> CleanTrial:
        behaviour = observe_test(cluster)
        has_command = any(application.is_command for application in self._applications)
        output, counts = _output(cluster, behaviour.written), _input_counts(cluster, behaviour)
        others = {*cluster.topics()}.difference(behaviour.written)
        return CleanTrial(behaviour, output, counts, others, cluster.engine, has_command, _has_timed_out(cluster))

    def _judged(self, cluster: Cluster, strike: Strike) -> Outcome:
        assert self._clean is not None and self._expectation is not None
        behaviour, deadline_s = self._behaviour, real_time.monotonic() + _SETTLE_S
        while True:  # the application may be a thread of the test's own, which is still running
            positions = self._positions()
            difference = self._expectation.compare(_output(cluster, {*cluster.topics()} - self._clean.other_topics))
            if not difference.missing or real_time.monotonic() > deadline_s:
                break
            real_time.sleep(_POLL_S)
        is_crash_looping = len(self._exits) >= CRASHES_MAX
        has_lag = any(row["lag"] for row in positions if row["topic"] in behaviour.committed)
        name = verdicts.by_output(difference, self._expectation, strike.fault, has_crashed=bool(self._exits))
        if not (self._rule and self._rule.hits):
            name = verdicts.NOT_REACHED
        elif is_crash_looping or (
            has_lag and _has_timed_out(cluster) and (name == verdicts.LOST or not behaviour.written)
        ):
            name = verdicts.STUCK
        elif name == verdicts.LOST and not self._can_tell_loss(cluster, has_lag=has_lag):
            name = verdicts.UNKNOWN
        evidence = Evidence(cluster, self._exits, self._output, positions, is_crash_looping)
        return outcome_of(evidence, strike.fault, verdicts.Verdict(name, difference), behaviour)

    def _can_tell_loss(self, cluster: Cluster, *, has_lag: bool) -> bool:
        """Return whether the test has arranged all its input, and the application has committed all of it."""
        assert self._clean is not None
        return (
            bool(self._behaviour.committed)
            and not has_lag
            and _input_counts(cluster, self._behaviour) == self._clean.input_counts
        )

    def _positions(self) -> list[PartitionOffset]:
        assert self._cluster is not None
        return positions_of(self._cluster, self._behaviour.groups)


def _output(cluster: Cluster, topics: Iterable[str]) -> Output:
    return {topic: cluster.records(topic, decode="json") for topic in {*topics}.intersection(cluster.topics())}


def _input_counts(cluster: Cluster, behaviour: Behaviour) -> dict[str, int]:
    records = _output(cluster, behaviour.inputs)
    return {topic: sum(each.key != faults.ODD_KEY.encode() for each in records[topic]) for topic in records}


def _has_timed_out(cluster: Cluster) -> bool:
    return any("timed out after" in row["text"] for row in cluster.report(timeout=0)["timeline"])
