"""A repetition of a test with a fault. The cluster gives the verdict, whether or not the test passes.

A thread watches the cluster meanwhile. It kills the application if the fault asks for that, and interrupts a test that
waits for output that will not come.
"""

from __future__ import annotations

import contextlib
import threading
import traceback
from typing import TYPE_CHECKING, Any, Final

import pytest

from klamm.explore import verdicts
from klamm.explore.findings import Evidence, Outcome, outcome_of
from klamm.explore.options import AUTO_COMMIT_S, PATIENCE_S
from klamm.explore.run import CRASHES_MAX, clean_up_after, positions_of
from klamm.explore.under_pytest.trial import CleanTrial, Trial, input_counts, output_of
from klamm.system import real_time
from klamm.system.interrupts import MainThreadInterrupt
from klamm.system.processes import status_text
from klamm.testing import ClusterError
from klamm.testing.applications.launches import CommandLaunch, Launch
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from klamm.control.results import PartitionOffset
    from klamm.explore.outputs import Difference, Expectation
    from klamm.explore.under_pytest.strikes import Strike
    from klamm.testing import Cluster, Fault

_POLL_S: Final = 0.1
_SETTLE_S: Final = 3.0
"""How long output may take to arrive after its input was committed."""
_OUTPUT_LINES: Final = 20


class _State(NamedTuple):
    """What the cluster shows. With `has_passed_input`, the test has written all input, and all of it is committed."""

    positions: list[PartitionOffset]
    difference: Difference
    lag: int
    has_passed_input: bool


class FaultTrial(Trial):
    """A repetition with the fault `strike`. `outcome` stays None if the test has stopped its cluster."""

    def __init__(self, strike: Strike, clean: CleanTrial, expectation: Expectation) -> None:
        super().__init__()
        self._strike, self._clean, self._behaviour, self._expectation = strike, clean, clean.behaviour, expectation
        self._patience_s = PATIENCE_S + clean.duration_s
        self._rule: Fault | None = None
        self._was_hit = self._has_stalled = False
        self._exits: list[str] = []
        self._last_output: list[str] = []
        self._over = threading.Event()
        self._watching: threading.Thread | None = None
        self._interrupt: MainThreadInterrupt | None = None
        self.outcome: Outcome | None = None

    def was_reset(self, cluster: Cluster) -> None:
        if self._rule is not None and cluster is self._cluster and not self._was_hit and not self._over.is_set():
            self._add_rule(cluster)

    def before_control(self, cluster: Cluster, name: str, arguments: dict[str, Any], *, is_wait: bool) -> None:
        if is_wait and not self._clean.expects_timeout:  # recovering takes longer than the test's author allows for
            arguments["timeout"] = 4 * self._patience_s
        fault = self._strike.fault
        is_input = name == "produce" and arguments.get("topic") == fault.topic and cluster is self._cluster
        # No rule matches a control, so write the odd record here, before the test's own records.
        if is_input and fault.odd_records and self._rule is not None and not (self._was_hit or self._rule.clear()):
            self._was_hit = True
            cluster.control("produce", **self._strike.odd_record)

    def restarts(self, crashed: Launch) -> bool:
        if self._cluster is None or self._over.is_set() or (error := crashed.error) is None:
            return False
        if isinstance(crashed, CommandLaunch):
            self._exits.append(status_text(crashed.result))
            self._last_output = crashed.last_lines()
        else:
            self._exits.append(type(error).__name__)
            self._last_output = "".join(traceback.format_exception(error)).splitlines()[-_OUTPUT_LINES:]
            traceback.clear_frames(error.__traceback__)  # release the clients of the function that has crashed
        with contextlib.suppress(ClusterError):
            clean_up_after(self._cluster, self._behaviour.groups)
        return len(self._exits) < CRASHES_MAX

    def begin(self) -> None:
        super().begin()
        if self._cluster is not None:
            self._add_rule(self._cluster)
            self._interrupt = MainThreadInterrupt(self._fail_test)
            self._watching = threading.Thread(
                target=self._watch, args=[self._cluster], name="klamm-explore", daemon=True
            )
            self._watching.start()

    def end(self) -> None:
        self._over.set()

    def finish(self) -> None:
        self._over.set()
        if self._watching is not None:
            self._watching.join()
        if self._interrupt is not None:
            self._interrupt.close()
        super().finish()

    def _add_rule(self, cluster: Cluster) -> None:
        self._rule = cluster.fault(self._strike.action, optional=True, **self._strike.keys)

    # -- the watching thread --

    def _watch(self, cluster: Cluster) -> None:
        seen: object = None
        changed_s = real_time.monotonic()
        while not self._over.wait(_POLL_S):
            with contextlib.suppress(ClusterError):  # the test has stopped a node, or is resetting the cluster
                if not self._was_hit and self._is_hit() and self._strike.kills:
                    self._kill(cluster)
                state = self._state(cluster)
                if (current := (state, self._was_hit, len(self._exits))) != seen:
                    seen, changed_s = current, real_time.monotonic()
                if self._is_lost(state) and real_time.monotonic() - changed_s > _SETTLE_S:
                    self._end_test()
            if len(self._exits) >= CRASHES_MAX:
                self._end_test()
            elif real_time.monotonic() - changed_s > self._patience_s:
                self._has_stalled = any(application.is_running for application in self._applications)
                self._end_test()

    def _is_hit(self) -> bool:
        self._was_hit = self._was_hit or bool(self._rule and self._rule.hits)
        return self._was_hit

    def _kill(self, cluster: Cluster) -> None:
        # A test is often over before the first automatic commit, so its clean run does not show how long that takes.
        stalls = self._strike.fault.kind == "kill-before-write" and self._behaviour.groups
        deadline_s = real_time.monotonic() + (AUTO_COMMIT_S if stalls else 0)
        while real_time.monotonic() < deadline_s and not any(row["offset"] for row in self._state(cluster).positions):
            if self._over.wait(_POLL_S):
                return
        for application in self._applications:
            if application._is_command and application.is_running and not self._over.is_set():
                application._kill_and_start(lambda: clean_up_after(cluster, self._behaviour.groups))

    def _end_test(self) -> None:
        """End the test function, which may be in a loop of its own. This is repeated if the test goes on."""
        assert self._interrupt is not None
        self._interrupt.send()
        self._over.wait(self._patience_s)  # the test's `finally` blocks stop the application meanwhile

    def _fail_test(self) -> None:
        if not self._over.is_set():
            pytest.fail("klamm has ended this repetition of the test", pytrace=False)

    # -- the verdict --

    def _state(self, cluster: Cluster) -> _State:
        # The positions come first: an application writes before it commits, so the output is at least as new.
        positions = positions_of(cluster, self._behaviour.groups)
        lag = sum(row["lag"] for row in positions if row["topic"] in self._behaviour.committed)
        has_input = input_counts(cluster, self._behaviour) == self._clean.input_counts
        has_commits = any(row["offset"] for row in positions)
        difference = self._expectation.compare(output_of(cluster, {*cluster.topics()} - self._clean.other_topics))
        return _State(positions, difference, lag, has_input and has_commits and not lag)

    def _is_lost(self, state: _State) -> bool:
        return state.has_passed_input and bool(verdicts.shortage(state.difference, self._strike.fault))

    def _conclude(self, cluster: Cluster, duration_s: float) -> None:
        deadline_s = real_time.monotonic() + (0 if self._applications else _SETTLE_S)
        while self._is_lost(state := self._state(cluster)) and real_time.monotonic() < deadline_s:
            real_time.sleep(_POLL_S)  # the application may be a thread of the test's own, which is still running
        verdict = verdicts.Verdict(self._verdict(state), state.difference)
        evidence = Evidence(cluster, self._exits, self._last_output, state.positions, len(self._exits) >= CRASHES_MAX)
        self.outcome = outcome_of(evidence, self._strike.fault, verdict, self._behaviour)

    def _verdict(self, state: _State) -> str:
        fault = self._strike.fault
        name = verdicts.by_output(state.difference, self._expectation, fault, has_crashed=bool(self._exits))
        if not self._is_hit():
            return verdicts.NOT_REACHED
        if len(self._exits) >= CRASHES_MAX:
            return verdicts.STUCK
        if name == verdicts.LOST and state.has_passed_input:
            return verdicts.LOST
        if name == verdicts.CRASHED and fault.odd_records and state.lag:  # it may have gone on crashing
            return verdicts.UNFINISHED
        is_behind = state.lag > fault.odd_records
        if not (name == verdicts.LOST or (is_behind and not self._behaviour.written)):
            return name
        # A function that has crashed may have left a consumer behind that keeps its partitions, unlike a process.
        may_have_zombie = bool(self._exits) and not self._clean.has_command
        if may_have_zombie or self._clean.has_own_faults:  # the test's own rule may be what holds the application up
            return verdicts.UNFINISHED
        return verdicts.STUCK if self._has_stalled and is_behind else verdicts.UNFINISHED
