"""The search: clean runs, one run for each fault, and a second run for each finding."""

from __future__ import annotations

import threading
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor, as_completed
from functools import partial

from klamm.explore import faults
from klamm.explore.baseline import Baseline, learn
from klamm.explore.findings import Evidence, Outcome, confirmed, outcome_of
from klamm.explore.options import ExploreError, Options
from klamm.explore.run import new_run
from klamm.explore.verdicts import STUCK, Judge
from klamm.system.processes import status_text
from klamm.tuples import NamedTuple


class Exploration(NamedTuple):
    """The result of a search, with one outcome for each fault. `untried` counts those left out after Ctrl-C."""

    baseline: Baseline
    outcomes: list[Outcome]
    untried: int


def explore(options: Options, replay: Sequence[str], on_progress: Callable[[int, int], None]) -> Exploration:
    """Search for bugs, or with `replay` run only the faults with these names, once each. Raises ExploreError.

    `on_progress` gets the number of faults that are done, and their total.
    """
    cancelled = threading.Event()
    pool = ThreadPoolExecutor(1)  # so that Ctrl-C interrupts only the waiting, and each run can clean up
    try:
        baseline = pool.submit(learn, options, cancelled).result()
        planned = faults.plan(baseline.behaviour, options.engine, holds_back=baseline.holds_back)
        if replay:
            planned = [_named(planned, name) for name in replay]
        pool.shutdown()
        pool = ThreadPoolExecutor(baseline.jobs)
        runs = [partial(_once, options, baseline, fault, cancelled) for fault in planned]
        pending = [pool.submit(each if replay else partial(confirmed, each)) for each in runs]
        on_progress(0, len(pending))
        try:
            for count, done in enumerate(as_completed(pending), 1):
                done.result()
                on_progress(count, len(pending))
        except KeyboardInterrupt:
            if not any(each.done() for each in pending):
                raise
        outcomes = [each.result() for each in pending if each.done()]
        return Exploration(baseline, outcomes, len(pending) - len(outcomes))
    finally:
        cancelled.set()
        pool.shutdown(cancel_futures=True)


def _named(planned: Sequence[faults.Fault], name: str) -> faults.Fault:
    for fault in planned:
        if fault.name == name:
            return fault
    names = ", ".join(fault.name for fault in planned)
    raise ExploreError(f"--replay: there is no fault {name} for this application; its faults are {names}")


def _once(options: Options, baseline: Baseline, fault: faults.Fault, cancelled: threading.Event) -> Outcome:
    with new_run(options, baseline.behaviour, cancelled, holds_back=baseline.holds_back) as run:
        judge = Judge(run, baseline.behaviour, baseline.expectation, fault)
        verdict = judge.verdict(has_struck=fault.strike(run))
        last = run.crashes[-1] if run.crashes else run.application if verdict.name == STUCK else None
        exits = [status_text(each.result) for each in run.crashes]
        evidence = Evidence(run.cluster, exits, last.last_lines() if last else [], run.positions, run.is_crash_looping)
        return outcome_of(evidence, fault, verdict, baseline.behaviour)
