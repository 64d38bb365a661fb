"""Explores one test that has passed: two clean runs, and then the search."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterable, Sequence
from itertools import pairwise
from typing import TYPE_CHECKING, Final

from klamm.explore import clean_runs
from klamm.explore.behaviour import NOT_YET_KNOWN
from klamm.explore.clean_runs import CleanRun
from klamm.explore.faults import Abilities, Fault
from klamm.explore.findings import Outcome
from klamm.explore.options import AUTO_COMMIT_S, Cancelled, ExploreError, Options
from klamm.explore.search import Baseline, judge_run
from klamm.explore.under_pytest.repetition import Repetition
from klamm.explore.verdicts import Verdict

if TYPE_CHECKING:
    from klamm.explore.policy import Policy
    from klamm.explore.under_pytest.first_run import Follower, Script
    from klamm.explore.under_pytest.run_in_test import RunInTest

_CLEAN_RUNS: Final = 2
"""Two runs show which words of the output and which topic names change."""
_LOOKS: Final = 3
"""A topic with heartbeats grows in both intervals between the looks, and a late result appears in only one."""
_LATER_WRITES_MIN: Final = 3
"""With fewer writes in the clean runs, batching may leave a run without a second one."""


class _KeepsWriting(Exception):
    """The application writes to these topics although it has finished its input, as with heartbeats."""

    def __init__(self, topics: Iterable[str]) -> None:
        self.topics = tuple(topics)
        super().__init__(*self.topics)


class Exploration:
    """`repeat` runs the test once with a follower, and returns its failure, or "" if it has passed."""

    def __init__(self, script: Script, policy: Policy, repeat: Callable[[Follower], str]) -> None:
        self._script = script
        self._repeat = repeat
        # The test's own pauses are no sign that the application is stuck.
        patience_s = Options().patience_s + script.duration_s
        self._options = Options(engine=script.engine, patience_s=patience_s, policy=policy)

    def learn(self) -> Baseline:
        """Make the clean runs. Raises ExploreError."""
        runs: list[CleanRun] = []
        own_inputs: Sequence[str] = ()
        while len(runs) < _CLEAN_RUNS:
            repetition = Repetition(self._options, NOT_YET_KNOWN, self._script, lambda run: _clean_run(run, runs))
            failure = self._repeat(repetition)
            error = repetition.result.exception() if repetition.result.done() else None
            if isinstance(error, _KeepsWriting):  # repeat the run, and ignore those topics
                self._options = self._options._replace(ignored=error.topics)
                continue
            if failure or not repetition.result.done() or isinstance(error, Cancelled):
                raise ExploreError(f"it fails when it is repeated without a fault: {failure or 'it has ended early'}")
            run, own_inputs = repetition.result.result()
            runs.append(run)
        behaviour, expectation = clean_runs.combine(runs, self._options)
        names = runs[-1].names(behaviour.naming)
        abilities = Abilities(
            is_test=True,
            can_kill=self._script.has_command,
            holds_back=False,
            own_inputs={*map(names.stable, own_inputs)},
            can_repeat_input=bool(behaviour.inputs),
            later_writes=[topic for topic, count in behaviour.write_counts.items() if count >= _LATER_WRITES_MIN],
            works_without_group=not behaviour.is_member or behaviour.is_share_member,
            brokers=self._script.brokers,
        )
        return Baseline(self._options, behaviour, expectation, abilities)

    def once(self, baseline: Baseline, fault: Fault) -> Outcome:
        """Repeat the test with a fault."""
        repetition = Repetition(
            self._options, baseline.behaviour, self._script, lambda run: judge_run(run, fault, baseline)
        )
        self._repeat(repetition)
        if not repetition.result.done():
            return Outcome(fault.name, Verdict.NOT_REACHED, "", "A fixture of the test has failed.", "Fix that first.")
        return repetition.result.result()


def _clean_run(run: RunInTest, earlier: Sequence[CleanRun]) -> tuple[CleanRun, Sequence[str]]:
    """Return the result of a clean run, and the topics whose input klamm could write in place of the test."""
    first = next(iter(earlier), None)
    run.begin()
    while not run.feed.is_test_waiting:
        run.until(lambda: run.feed.is_test_waiting, 1)
        run.sleep(0)
    if first is None and not run.options.ignored and (topics := _endless_topics(run)):
        raise _KeepsWriting(topics)
    if run.observer.is_working or not run.options.ignored:  # otherwise it only writes what klamm ignores
        clean_runs.wait(run, lambda: clean_runs.is_at_rest(run, first))
    return clean_runs.conclude(run, first), [*run.feed.own_inputs]


def _endless_topics(run: RunInTest) -> list[str]:
    """Return the topics that still grow long after the test. A test has no `--ignore` to name them."""

    def has_ended() -> bool:
        return bool(run.processes.exits) or run.has_finished or clean_runs.is_at_rest(run, None)

    counts = []
    for _ in range(_LOOKS):
        if run.until(has_ended, AUTO_COMMIT_S) or run.observer.unread([row["topic"] for row in run.observer.positions]):
            return []
        counts.append(Counter({topic: len(records) for topic, records in run.observer.output.items()}))
    return [topic for topic in run.observer.output if all(one[topic] < other[topic] for one, other in pairwise(counts))]
