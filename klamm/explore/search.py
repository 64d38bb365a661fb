"""The search: clean runs, one run for each fault, and a second run for each finding."""

from __future__ import annotations

import threading
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor, as_completed
from typing import Final

from klamm.explore import faults
from klamm.explore.baseline import Baseline, learn
from klamm.explore.findings import Outcome, outcome_of
from klamm.explore.options import ExploreError, Options
from klamm.explore.run import new_run
from klamm.explore.verdicts import FINDINGS, Judge
from klamm.tuples import NamedTuple

UNCONFIRMED: Final = "unconfirmed"


class Exploration(NamedTuple):
    """The result of a search, with one outcome for each fault."""

    baseline: Baseline
    outcomes: list[Outcome]


def explore(options: Options, replay: Sequence[str], on_progress: Callable[[int, int], None]) -> Exploration:
    """Search for bugs, or with `replay` run only the faults with these names, once each. Raises ExploreError.

    `on_progress` gets the number of faults that are done, and their total.
    """
    cancelled = threading.Event()
    pool = ThreadPoolExecutor(1)  # so that Ctrl-C interrupts only the waiting, and each run can clean up
    try:
        baseline = pool.submit(learn, options, cancelled).result()
        planned = faults.plan(baseline.behaviour, options, holds_back=baseline.holds_back)
        if replay:
            planned = [_named(planned, name) for name in replay]
        pool.shutdown()
        pool = ThreadPoolExecutor(baseline.jobs)
        attempt = _once if replay else _confirmed
        pending = [pool.submit(attempt, options, baseline, fault, cancelled) for fault in planned]
        on_progress(0, len(pending))
        for count, done in enumerate(as_completed(pending), 1):
            done.result()
            on_progress(count, len(pending))
        return Exploration(baseline, [each.result() for each in pending])
    finally:
        cancelled.set()
        pool.shutdown(cancel_futures=True)


def _named(planned: Sequence[faults.Fault], name: str) -> faults.Fault:
    for fault in planned:
        if fault.name == name:
            return fault
    names = ", ".join(fault.name for fault in planned)
    raise ExploreError(f"--replay: there is no fault {name} for this application; its faults are {names}")


def _confirmed(options: Options, baseline: Baseline, fault: faults.Fault, cancelled: threading.Event) -> Outcome:
    """Run a fault, and repeat a finding. A verdict that does not come again is not reported as a finding."""
    first = _once(options, baseline, fault, cancelled)
    if first.verdict not in FINDINGS or (second := _once(options, baseline, fault, cancelled)).verdict == first.verdict:
        return first
    return first._replace(
        verdict=UNCONFIRMED, effect=f"The first run's verdict was {first.verdict}, and the second's {second.verdict}."
    )


def _once(options: Options, baseline: Baseline, fault: faults.Fault, cancelled: threading.Event) -> Outcome:
    with new_run(options, baseline.behaviour, cancelled, holds_back=baseline.holds_back) as run:
        judge = Judge(run, baseline.behaviour, baseline.expectation, fault)
        return outcome_of(run, fault, judge.verdict(has_struck=fault.strike(run)), baseline.behaviour)
