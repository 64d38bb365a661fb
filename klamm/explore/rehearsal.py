"""The *rehearsal* is a clean run with the restart that ends each run with a fault.

Some applications lose or repeat records at any restart. klamm's own restart would then spoil the verdict on every
fault, so it is part of the ending only if the rehearsal has the right output. The faults that stop or kill the
application still report that bug.
"""

from __future__ import annotations

import threading
from collections.abc import Mapping
from typing import TYPE_CHECKING, Any

from klamm.explore import clean_runs
from klamm.explore.clean_runs import CleanRun, with_stable_names
from klamm.explore.command_feed import ALL_PARTS
from klamm.explore.command_run import CommandRun, Setup, new_run
from klamm.explore.ending import OutputParts
from klamm.explore.items import item_numbers
from klamm.explore.options import ExploreError
from klamm.explore.outputs import ROWS, Expectation, Output, record_count
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from klamm.explore.names import Naming


class Rehearsal(NamedTuple):
    """The whole run, its output after the first and the later part of the input, and the samples of `Behaviour`."""

    run: CleanRun
    after_first: Output
    after_later: Output
    samples: Mapping[str, Mapping[str, Any]]

    def is_usable(self, expectation: Expectation, naming: Naming) -> bool:
        """Return whether the output is right, and the later part causes output whose absence would show a hang."""
        output = with_stable_names(self.run.output, self.run.names(naming))
        parts = self.parts(expectation, naming)
        of_later_part = expectation.found_in(output).difference(parts.first, parts.last)
        return expectation.compare(output).is_empty and bool(of_later_part)

    def parts(self, expectation: Expectation, naming: Naming) -> OutputParts:
        names = self.run.names(naming)
        return OutputParts(
            first=expectation.found_in(with_stable_names(self.after_first, names)),
            last=expectation.compare(with_stable_names(self.after_later, names)).outstanding,
        )


def rehearse(setup: Setup, first: CleanRun, cancelled: threading.Event) -> Rehearsal | None:
    """Return None if the application fails, or does not finish its work before it has the last part of the input."""
    try:
        with new_run(setup._replace(part_count=ALL_PARTS), cancelled) as run:
            return _rehearse(run, first)
    except ExploreError:
        return None


def _rehearse(run: CommandRun, first: CleanRun) -> Rehearsal | None:
    observer = run.observer
    run.begin()
    clean_runs.settle(run)
    after_first = observer.output
    run.feed.write_later()
    run.until(lambda: run.is_settled() and _has_all_due_output(run, first))
    if run.behaviour.commits_promptly and not run.until(
        lambda: observer.has_committed, run.behaviour.commit_interval_s
    ):
        return None
    count_before_stop = record_count(observer.output)
    run.processes.stop()
    observer.look(is_final=True)
    if record_count(observer.output) > count_before_stop:
        return None
    after_later = {**observer.output, ROWS: run.read_outside_output()}
    samples = {topic: clean_runs.sample_of(run, topic) for topic in run.behaviour.inputs}
    run.restart()
    run.until(lambda: run.processes.exits or clean_runs.is_at_rest(run, first))
    if run.processes.exits:
        return None
    return Rehearsal(clean_runs.conclude(run, first), after_first, after_later, samples)


def _has_all_due_output(run: CommandRun, first: CleanRun) -> bool:
    """Return whether the application has written all but the last input's share of the output, or writes no more."""
    if run.observer.quiet_s >= run.behaviour.quiet_s(run.options):
        return True
    input_count = len(first.inputs) + len(item_numbers(run.options))
    due_count = record_count(first.output) * (input_count - 1) / input_count
    return record_count(run.observer.output) >= due_count
