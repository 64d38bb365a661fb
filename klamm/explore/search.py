"""The search, for the command and pytest alike: one run for each fault, and a second run for each failure."""

from __future__ import annotations

import threading
from collections.abc import Callable, Iterator, Sequence
from functools import cached_property
from typing import TYPE_CHECKING, Final

from klamm.explore import faults
from klamm.explore.ending import Ending, OutputParts
from klamm.explore.faults.fault import Kind
from klamm.explore.faults.outages import pause
from klamm.explore.faults.priority import is_quick, rank
from klamm.explore.findings import Explanation, Outcome
from klamm.explore.gaps import ITEMS, Gap, gaps_of_clean_runs
from klamm.explore.options import ExploreError, Options
from klamm.explore.verdicts import FAILURES, FINDINGS, Reason, Verdict, judge
from klamm.system import real_time
from klamm.testing import ClusterError
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from klamm.explore.behaviour import Behaviour
    from klamm.explore.outputs import Expectation
    from klamm.explore.policy import Policy
    from klamm.explore.run import Run
    from klamm.observations.facts import Observation

_SELF_EVIDENT: Final = (Verdict.REORDERED, Verdict.BLOCKED)
"""The findings that klamm has seen directly, so that they need no second run."""


class Listener(NamedTuple):
    """`on_progress` gets the number of faults that are done, and their total. `on_finding` gets each finding."""

    on_progress: Callable[[int, int], None] = lambda done, total: None
    on_finding: Callable[[faults.Fault, Outcome, Policy], None] = lambda fault, outcome, policy: None


NO_LISTENER: Final = Listener()


class Baseline(NamedTuple):
    """The result of the clean runs. `notes` are for the user, and `jobs` is the number of runs at a time."""

    options: Options
    behaviour: Behaviour
    expectation: Expectation
    abilities: faults.Abilities
    notes: Sequence[str] = ()
    observations: Sequence[Observation] = ()
    jobs: int = 1
    parts: OutputParts = OutputParts()


def judge_run(run: Run, fault: faults.Fault, baseline: Baseline) -> Outcome:
    """Inject a fault into a run that has not begun, and return the explained verdict."""
    ending = Ending(run, baseline.expectation, baseline.parts, fault)
    try:
        has_struck = fault.strike(run)
    except (ExploreError, ClusterError) as error:  # for example, the topic does not allow large records
        return incomplete(fault, error)
    try:
        ended = ending.carry_out(has_struck=has_struck)
        return Explanation(run, fault, ended, judge(ended.facts), baseline.expectation).outcome()
    except ClusterError as error:  # for example, a test has stopped a node
        return incomplete(fault, error)


def incomplete(fault: faults.Fault, error: Exception) -> Outcome:
    reason = str(error).partition("\n")[0].rstrip(".")
    effect = f"klamm could not complete the run: {reason}."
    return Outcome(fault.name, Verdict.NOT_REACHED, "", effect, "Remove that cause, or accept this gap.")


class _Task(NamedTuple):
    """A fault to try. `place` is its position in the result, and a deeper fault needs a time budget."""

    place: int
    fault: faults.Fault
    is_deeper: bool = False


class Search:
    """Decides which runs are made, and collects their outcomes. Several threads may call `work` at the same time.

    `once` makes a run with a fault. With `replay`, only the faults with these names run, once each. The deeper faults
    are tried only until `deadline_s`. The constructor raises ExploreError.
    """

    def __init__(
        self, baseline: Baseline, once: Callable[[faults.Fault], Outcome], replay: Sequence[str], deadline_s: float = 0
    ) -> None:
        self.baseline = baseline
        self._once = once
        self.is_replay = bool(replay)
        self._deadline_s = deadline_s
        self.plan = faults.plan(baseline.behaviour, baseline.abilities, baseline.options)
        options = baseline.options
        self.policy = options.policy
        # A transaction does not cover output outside Kafka, where a duplicate may be expected.
        if baseline.behaviour.commits_only_in_transactions and not options.has_outside_output:
            self.policy = self.policy._replace(is_exactly_once=True)
        failing = self.policy.failing
        chosen = [each for each in self.plan.usual if not options.is_quick or is_quick(each, failing)]
        self.faults = [self._named(name) for name in replay] or chosen
        """The faults that are tried in any case."""
        self._waiting = [_Task(place, fault) for place, fault in enumerate(self.faults)]
        if not replay:
            self._waiting.sort(key=lambda task: (not is_quick(task.fault, failing), rank(task.fault)))
            for fault in self.plan.deeper:
                self._waiting.append(_Task(len(self._waiting), fault, is_deeper=True))
        self.is_interrupted = False
        self._running: list[str] = []
        self._outcomes: dict[int, Outcome] = {}
        self.skipped: list[faults.Fault] = []
        """The usual faults that were left out because their base has found a bug."""
        self._failed: set[str] = set()
        """The faults that have found a bug. One with a moment, such as `@2`, counts for its base too."""
        self._changed = threading.Condition()

    def _named(self, name: str) -> faults.Fault:
        if (fault := self.plan.by_name.get(name)) is not None:
            return fault
        is_test = self.baseline.abilities.is_test
        option = "--klamm-replay" if is_test else "--replay"
        subject = "test" if is_test else "application"
        for gap in self.plan.gaps:
            if gap.subject == name:
                raise ExploreError(f"{option}: klamm cannot try {name}. {gap.reason} {gap.remedy}")
        names = ", ".join(fault.name for fault in self.plan.usual) or "none"
        raise ExploreError(f"{option}: there is no fault {name} for this {subject}; its faults are {names}")

    def work(self, listener: Listener = NO_LISTENER) -> None:
        """Make runs until none is left."""
        while (task := self._take()) is not None:
            fault = task.fault
            try:
                outcome = self._try(fault)
                with self._changed:
                    self._outcomes[task.place] = outcome
                    if outcome.verdict in FAILURES:
                        self._failed.add(fault.name)
                        if fault.moment:  # the same fault at other moments would show the same bug
                            self._failed.add(fault.base)
            finally:
                with self._changed:
                    self._running.remove(fault.name)
                    self._changed.notify_all()
            if outcome.verdict in FINDINGS and not self.is_replay:  # a replay prints all of it in a moment
                listener.on_finding(fault, outcome, self.policy)
            done = len(self.outcomes)
            listener.on_progress(done, done + len(self.untried))

    def _take(self) -> _Task | None:
        """Return the next fault. A harder form waits for its base, and is left out if that has found a bug."""
        with self._changed:
            while True:
                has_time = real_time.monotonic() < self._deadline_s
                due = [each for each in self._waiting if has_time or not each.is_deeper]
                if not due:
                    return None
                undecided = {*self._running, *(each.fault.name for each in due)}
                ready = [each for each in due if self.is_replay or each.fault.base not in undecided]
                if not ready:
                    self._changed.wait()
                    continue
                task = ready[0]
                self._waiting.remove(task)
                if self.is_replay or task.fault.base not in self._failed:
                    self._running.append(task.fault.name)
                    return task
                if not task.is_deeper:
                    self.skipped.append(task.fault)

    def _try(self, fault: faults.Fault) -> Outcome:
        """Try a fault, and then its second form unless it has failed. Returns the more telling outcome."""
        outcome = self._confirmed(fault)
        is_enough_for_quick = self.baseline.options.is_quick and outcome.verdict not in _REMEDIES
        if fault.second_form is None or self.policy.fails_for(outcome.verdict) or is_enough_for_quick:
            return outcome
        second = self._confirmed(fault.second_form)
        is_first_finding = second.verdict in FINDINGS and outcome.verdict not in FINDINGS
        return second if self.policy.fails_for(second.verdict) or is_first_finding else outcome

    def _confirmed(self, fault: faults.Fault) -> Outcome:
        """Make a run, and repeat it if it has a finding that fails. One that does not come again is no finding."""
        first = self._conclusive(fault)
        if self.is_replay or not self._needs_confirmation(first):
            return first
        second = self._repeat(fault, first)
        first = first._replace(also=[each for each in first.also if each in _SELF_EVIDENT or each in second.also])
        if second.verdict == first.verdict:
            has_hung = first.reason in (Reason.INPUT_UNREAD, Reason.NEEDED_THE_RESTART, Reason.INPUT_NOT_ACCEPTED)
            if has_hung and self._hangs_without_a_fault:
                effect = f"{first.effect} It also gets stuck without any fault, once its input pauses."
                advice = "This fault may not be the cause. Fix that hang first."
                return first._replace(effect=effect, advice=advice, is_cause_known=False)
            return first
        if second.verdict in _SELF_EVIDENT and first.verdict in second.also:
            return second
        effect = f"The first run's verdict was {first.verdict}, and the second's {second.verdict}."
        return first._replace(verdict=Verdict.UNCONFIRMED, effect=effect, advice="")

    def _repeat(self, fault: faults.Fault, first: Outcome) -> Outcome:
        """Make the second run. If the first has shown that waiting does not help, try shorter waits first."""
        if first.verdict in FAILURES and first.has_timed_out:
            second = self._once(fault._replace(expected=first.verdict))
            if second.verdict == first.verdict:
                return second
        return self._conclusive(fault)

    def _needs_confirmation(self, outcome: Outcome) -> bool:
        if outcome.verdict not in FINDINGS or outcome.verdict in _SELF_EVIDENT:
            return False
        return any(
            self.policy.fails_for(each) and each not in _SELF_EVIDENT for each in (outcome.verdict, *outcome.also)
        )

    @cached_property
    def _hangs_without_a_fault(self) -> bool:
        """The clean runs are short, so a hang that only needs time would be blamed on each slow fault."""
        if not self.baseline.abilities.holds_back:
            return False
        return self._conclusive(faults.Fault(Kind.PAUSE, "", "waited", pause)).verdict == Verdict.STUCK

    def _conclusive(self, fault: faults.Fault) -> Outcome:
        outcome = self._once(fault)
        if outcome.reason is Reason.TOO_EARLY:
            return self._once(fault._replace(is_patient=True))
        return outcome

    @property
    def outcomes(self) -> list[Outcome]:
        with self._changed:
            return [self._outcomes[index] for index in sorted(self._outcomes)]

    @property
    def untried(self) -> list[faults.Fault]:
        """The faults that are tried in any case, and are still to come."""
        with self._changed:
            undone = [each for place, each in enumerate(self.faults) if place not in self._outcomes]
            return [each for each in undone if each not in self.skipped]

    @property
    def deeper_count(self) -> int:
        """The number of further faults that a time budget would try."""
        with self._changed:
            return sum(each.is_deeper and each.fault.base not in self._failed for each in self._waiting)

    def gaps(self) -> Iterator[Gap]:
        """Yield what has not been tested. For a replay, that concerns only the chosen faults."""
        baseline = self.baseline
        for gap in gaps_of_clean_runs(baseline.behaviour, baseline.expectation, baseline.options):
            if not self.is_replay or gap.subject.startswith(("output", ITEMS)):
                yield gap
        yield from self._gaps_of_runs()
        for fault in self.untried:
            yield fault.gap("The search was interrupted.", "Let it run to its end.")
        for fault in self.skipped:
            yield fault.gap("A simpler form of the fault has found a bug already.", "Fix that bug first.")
        if not self.is_replay:
            yield from self.plan.gaps
            yield from self._topics_without_faults()
            yield from self._gaps_of_limits()

    def _gaps_of_runs(self) -> Iterator[Gap]:
        required = {fault.name for fault in self.faults}
        for outcome in self.outcomes:
            # How many writes a run has depends on batching, so a deeper fault is not expected to strike each time.
            is_harmless_miss = outcome.verdict == Verdict.NOT_REACHED and outcome.fault not in required
            if outcome.verdict not in _REMEDIES or is_harmless_miss:
                continue
            remedy = outcome.advice or _REMEDIES[outcome.verdict]
            if outcome.verdict == Verdict.UNFINISHED and self.baseline.abilities.is_test:
                remedy += " A test should start a command with cluster.run."
            yield Gap(outcome.fault, outcome.effect, remedy)

    def _topics_without_faults(self) -> Iterator[Gap]:
        for topic in sorted({topic for outcome in self.outcomes for topic in outcome.new_topics}):
            reason = f"The application writes {topic} only after a fault, so no fault has aimed at it."
            yield Gap(f"topic:{topic}", reason, "Add an input record that leads there, such as an invalid one.")

    def _gaps_of_limits(self) -> Iterator[Gap]:
        """Yield what `--quick` and the limits of the default search have left out."""
        done = {each.fault for each in self.outcomes}
        left_out = [each for each in self.plan.deeper if each.name not in done and each.base not in self._failed]
        yield from dict.fromkeys(each.limit for each in left_out if each.limit is not None)
        if not self.baseline.options.is_quick:
            return
        remedy = "Run without --quick before a release."
        for fault in self.plan.usual:
            if fault not in self.faults:
                yield Gap(fault.name, "--quick leaves these faults out.", remedy)
        reason = "With --quick, a run ends with a restart only if output is missing."
        yield Gap("restart", reason, remedy)


_REMEDIES = {
    Verdict.NOT_REACHED: "Replay the fault to see its timeline.",
    Verdict.UNKNOWN: "Judge the output with `klamm explore --check COMMAND`.",
    Verdict.UNCONFIRMED: "Replay the fault a few times: the application may have a race.",
    Verdict.UNFINISHED: "Replay the fault to see its timeline.",
}
"""How to close the gap that a run leaves if it ends without a verdict on the application."""
