"""The search, for the command and pytest alike: one run for each fault, and a second run for each finding."""

from __future__ import annotations

import threading
from collections.abc import Callable, Iterator, Sequence
from typing import TYPE_CHECKING

from klamm.explore import faults
from klamm.explore.ending import Ending
from klamm.explore.findings import Outcome, outcome_of
from klamm.explore.gaps import Gap, gaps_of_clean_runs
from klamm.explore.options import ExploreError, Options
from klamm.explore.verdicts import FAILURES, FINDINGS, Verdict
from klamm.system import real_time
from klamm.testing import ClusterError
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from klamm.explore.behaviour import Behaviour
    from klamm.explore.outputs import Expectation
    from klamm.explore.run import Run
    from klamm.observations.facts import Observation


class Baseline(NamedTuple):
    """The result of the clean runs. `notes` tells the user what slows the search down, and `jobs` is its width."""

    options: Options
    behaviour: Behaviour
    expectation: Expectation
    abilities: faults.Abilities
    notes: Sequence[str] = ()
    observations: Sequence[Observation] = ()
    jobs: int = 1


def judge_run(run: Run, fault: faults.Fault, baseline: Baseline) -> Outcome:
    """Inject a fault into a run that has not begun, and return the explained verdict."""
    judge = Ending(run, baseline.behaviour, baseline.expectation, fault)
    try:
        has_struck = fault.strike(run)
    except (ExploreError, ClusterError) as error:  # for example, the topic does not allow large records
        return incomplete(fault, error)
    try:
        return outcome_of(run, fault, judge.verdict(has_struck=has_struck), baseline.expectation)
    except ClusterError as error:  # for example, a test has stopped a node. An ExploreError ends the exploration.
        return incomplete(fault, error)


def incomplete(fault: faults.Fault, error: Exception) -> Outcome:
    reason = str(error).partition("\n")[0].rstrip(".")
    return Outcome(fault.name, Verdict.NOT_REACHED, "", f"klamm could not complete the run: {reason}.")


class Search:
    """Decides which runs are made, and collects their outcomes. Several threads may call `work` at the same time.

    `once` makes a run with a fault. With `replay`, only the faults with these names run, once each. The deeper faults
    are tried only until `deadline_s`. The constructor raises ExploreError.
    """

    def __init__(
        self, baseline: Baseline, once: Callable[[faults.Fault], Outcome], replay: Sequence[str], deadline_s: float = 0
    ) -> None:
        self.baseline, self._once, self.is_replay, self._deadline_s = baseline, once, bool(replay), deadline_s
        self.plan = faults.plan(baseline.behaviour, baseline.abilities, baseline.options)
        self.faults = [self._named(name) for name in replay] or self.plan.usual
        """The faults that are tried in any case."""
        # A fault that ends in `stuck` takes longest, so begin with those that most often do.
        order = sorted(range(len(self.faults)), key=lambda index: not (self.faults[index].odd_records and not replay))
        self._waiting = [(index, self.faults[index]) for index in order]
        self._waiting += enumerate(() if replay else self.plan.deeper, len(self.faults))
        self.is_interrupted = False
        self._running: list[str] = []
        self._outcomes: dict[int, Outcome] = {}
        self._skipped: list[faults.Fault] = []
        self._failed: set[str] = set()
        """The faults that have found a bug, and their bases."""
        self._changed = threading.Condition()

    def _named(self, name: str) -> faults.Fault:
        if (fault := self.plan.by_name.get(name)) is not None:
            return fault
        option, subject = ("--klamm-replay", "test") if self.baseline.abilities.is_test else ("--replay", "application")
        for gap in self.plan.gaps:
            if gap.subject == name:
                raise ExploreError(f"{option}: klamm cannot try {name}. {gap.reason} {gap.remedy}")
        names = ", ".join(fault.name for fault in self.plan.usual) or "none"
        raise ExploreError(f"{option}: there is no fault {name} for this {subject}; its faults are {names}")

    def work(self, on_progress: Callable[[], object] = bool) -> None:
        """Make runs until none is left."""
        while (taken := self._take()) is not None:
            index, fault = taken
            try:
                outcome = self._once(fault) if self.is_replay else self._confirmed(fault)
                with self._changed:
                    self._outcomes[index] = outcome
                    if outcome.verdict in FAILURES:
                        self._failed.update(filter(None, (fault.name, fault.base)))
            finally:
                with self._changed:
                    self._running.remove(fault.name)
                    self._changed.notify_all()
            on_progress()

    def _take(self) -> tuple[int, faults.Fault] | None:
        """Return the next fault. A harder form waits for its base, and is left out if that has found a bug."""
        with self._changed:
            while True:
                has_time = real_time.monotonic() < self._deadline_s
                due = [each for each in self._waiting if has_time or each[0] < len(self.faults)]
                busy = () if self.is_replay else {*self._running, *(fault.name for _, fault in due)}
                if (ready := next((each for each in due if each[1].base not in busy), None)) is None:
                    if not due:
                        return None
                    self._changed.wait()
                    continue
                self._waiting.remove(ready)
                if self.is_replay or ready[1].base not in self._failed:
                    self._running.append(ready[1].name)
                    return ready
                if ready[0] < len(self.faults):
                    self._skipped.append(ready[1])

    def _confirmed(self, fault: faults.Fault) -> Outcome:
        """Make a run, and repeat it if it has a finding. A verdict that does not come again is no finding."""
        if (first := self._once(fault)).verdict not in FINDINGS:
            return first
        if (second := self._once(fault)).verdict == first.verdict:
            return first
        effect = f"The first run's verdict was {first.verdict}, and the second's {second.verdict}."
        return first._replace(verdict=Verdict.UNCONFIRMED, effect=effect)

    @property
    def outcomes(self) -> list[Outcome]:
        with self._changed:
            return [self._outcomes[index] for index in sorted(self._outcomes)]

    @property
    def untried(self) -> list[faults.Fault]:
        """The faults that are tried in any case, and are still to come."""
        with self._changed:
            return [e for index, e in enumerate(self.faults) if index not in self._outcomes and e not in self._skipped]

    @property
    def deeper_count(self) -> int:
        """The number of further faults that a time budget would try."""
        with self._changed:
            return sum(index >= len(self.faults) and each.base not in self._failed for index, each in self._waiting)

    def gaps(self) -> Iterator[Gap]:
        """Yield what has not been tested. For a replay, that concerns only the chosen faults."""
        baseline = self.baseline
        for gap in gaps_of_clean_runs(baseline.behaviour, baseline.expectation, baseline.options):
            if not self.is_replay or gap.subject.startswith("output"):
                yield gap
        with self._changed:
            outcomes = dict(self._outcomes)
        for index, outcome in sorted(outcomes.items()):
            # How many writes a run has depends on batching, so a deeper fault is not expected to strike each time.
            if outcome.verdict in _REMEDIES and (index < len(self.faults) or outcome.verdict != Verdict.NOT_REACHED):
                remedy = _REMEDIES[outcome.verdict] if outcome.action else "Remove that cause, or accept this gap."
                if outcome.verdict == Verdict.UNFINISHED and baseline.abilities.is_test:
                    remedy += " A test should start a command with cluster.run."
                yield Gap(outcome.fault, outcome.effect, remedy)
        yield from (Gap(fault.name, *fault.obstacle) for fault in self.faults if fault.obstacle)
        for fault in self.untried:
            yield Gap(fault.name, "The search was interrupted.", "Let it run to its end.")
        for fault in self._skipped:
            yield Gap(fault.name, "A simpler form of the fault has found a bug already.", "Fix that bug first.")
        if not self.is_replay:
            yield from self.plan.gaps
            for topic in sorted({topic for each in outcomes.values() for topic in each.new_topics}):
                reason = "The application writes this topic only after a fault, so no fault has aimed at it."
                yield Gap(f"topic:{topic}", reason, "Add an input record that leads there, such as an invalid one.")
            done = {each.fault for each in outcomes.values()}
            left_out = (each for each in self.plan.deeper if not each.moment and each.name not in done)
            for topic in dict.fromkeys(each.target for each in left_out if each.base not in self._failed):
                yield Gap(
                    f"topic:{topic}",
                    "By default, only three topics of each kind get faults.",
                    "Give `klamm explore` a --budget.",
                )


_REMEDIES = {
    Verdict.NOT_REACHED: "Replay the fault to see its timeline.",
    Verdict.UNKNOWN: "Judge the output with `klamm explore --check COMMAND`.",
    Verdict.UNCONFIRMED: "Replay the fault a few times: the application may have a race.",
    Verdict.UNFINISHED: "Replay the fault to see its timeline.",
}
"""How to close the gap that a run leaves if it ends without a verdict on the application."""
