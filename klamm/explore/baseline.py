"""The clean runs, which show what the application does and what its output should be."""

from __future__ import annotations

import os
import threading
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from typing import TYPE_CHECKING

from klamm.explore.behaviour import Behaviour, observe
from klamm.explore.options import AUTO_COMMIT_S, ExploreError, Options
from klamm.explore.outputs import Expectation, Output
from klamm.explore.run import Run, new_run
from klamm.system import real_time
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from klamm.observations.facts import Observation

_JOBS_PER_CORE, _JOBS_MAX = 3, 8
"""A run mostly waits, for example for the next heartbeat."""


class Baseline(NamedTuple):
    """The result of the clean runs. `notes` tells the user what limits the search."""

    behaviour: Behaviour
    expectation: Expectation
    holds_back: bool
    jobs: int
    notes: list[str]
    observations: list[Observation]


class _CleanRun(NamedTuple):
    behaviour: Behaviour
    output: Output
    observations: list[Observation]

    @property
    def counts(self) -> dict[str, int]:
        return {
            topic: len(records)
            for topic, records in self.output.items()
            if records and topic not in self.behaviour.internal
        }


def learn(options: Options, cancelled: threading.Event) -> Baseline:
    """Make the clean runs. Raises ExploreError if the application does not work without a fault."""
    first = _clean_run(options, None, cancelled)
    if first.behaviour.starts_at_latest:  # it has skipped the seed, so write the records once it is reading
        first = _clean_run(options, first._replace(output={}), cancelled)
        first = first._replace(behaviour=first.behaviour._replace(starts_at_latest=True))
    if not first.behaviour.inputs and not first.behaviour.written:
        seeded = ", ".join(options.seed.records) or "none"
        raise ExploreError(
            f"the application has neither written a record nor read a topic with seed records ({seeded})"
        )
    notes: list[str] = []
    if first.behaviour.ignores_sigterm:
        notes.append("The application does not exit after SIGTERM, so klamm kills it instead.")
    others, holds_back, jobs = _repeat(options, first, cancelled, notes)
    outputs = [{topic: each.output.get(topic, ()) for topic in each.counts} for each in (first, *others)]
    expectation = Expectation(outputs)
    if varying := ", ".join(expectation.varying):
        notes.append(
            f"The clean runs wrote different numbers of records to {varying}, so klamm cannot judge that. If the "
            "application keeps state between runs, put it into $KLAMM_RUN_DIR or clear it with --before."
        )
    if not expectation.topics and options.check is None:
        notes.append("klamm has no output to compare, so it cannot tell whether records are lost: use --check.")
    return Baseline(first.behaviour, expectation, holds_back, jobs, notes, first.observations)


def _repeat(
    options: Options, first: _CleanRun, cancelled: threading.Event, notes: list[str]
) -> tuple[list[_CleanRun], bool, int]:
    """Repeat the clean run as the runs with faults will be made: side by side, and with records held back.

    If that changes the output, give up first the one and then the other. Returns the runs, whether records can be held
    back, and the number of jobs.
    """
    can_split = not first.behaviour.is_batch and any(
        len(options.seed.records[each]) > 1 for each in first.behaviour.inputs
    )
    is_shared = options.port or options.check or options.before or options.registry not in (False, True)
    jobs = options.jobs or (
        1 if is_shared or options.engine != "klamm" else min(_JOBS_PER_CORE * (os.cpu_count() or 1), _JOBS_MAX)
    )

    def again(holds_back: bool) -> _CleanRun:
        return _clean_run(options, first, cancelled, holds_back=holds_back)

    if jobs > 1:
        with ThreadPoolExecutor(2) as pool:
            pair = [pool.submit(again, can_split) for _ in range(2)]
        if not any(isinstance(each.exception(), ExploreError) or each.result().counts != first.counts for each in pair):
            return [each.result() for each in pair], can_split, jobs
    second = again(can_split)
    if second.counts != first.counts and can_split:
        second, can_split = again(False), False
    elif jobs > 1 and second.counts == first.counts:
        notes.append(
            "Two instances on different clusters disturb each other, so the runs are made one at a time. They may "
            "share a port or a directory: see $KLAMM_RUN_DIR."
        )
    return [second], can_split, 1


def _clean_run(
    options: Options, earlier: _CleanRun | None, cancelled: threading.Event, *, holds_back: bool = False
) -> _CleanRun:
    with new_run(options, earlier and earlier.behaviour, cancelled, holds_back=holds_back) as run:
        run.begin()
        if holds_back:
            _wait(run, lambda: run.has_fetched)
            run.write_later()
        _wait(run, lambda: _is_at_rest(run, earlier))
        is_batch = run.has_finished
        behaviour = observe(run.cluster, options.seed.records, is_batch=is_batch, ignored=options.ignored)
        behaviour = behaviour._replace(
            resting_lag=max((row["lag"] for row in run.positions if row["topic"] in behaviour.committed), default=0),
            last_partitions=run.last_partitions,
            ignores_sigterm=not run.stop(),
        )
        run.look()
        has_skipped = behaviour.starts_at_latest and earlier is None
        if options.check and not has_skipped and (check := run.launcher.run_shell("--check", options.check)).error:
            raise ExploreError(f"--check fails without a fault: {check.error}")
        written = observe(run.cluster, (), is_batch=is_batch, ignored=options.ignored).written
        return _CleanRun(behaviour._replace(written=written), run.output, run.cluster.report()["observations"])


def _wait(run: Run, condition: Callable[[], bool]) -> None:
    """Wait in a clean run, where any crash and any wait without end is the user's error."""
    options, began_s = run.options, real_time.monotonic()
    limit_s = options.start_timeout_s + 2 * max(options.patience_s, options.quiet_s)
    while not run.until(lambda: run.crashes or condition(), 1) and not run.has_finished:
        if not run.has_connected and run.is_stuck:
            if causes := run.cluster.report()["causes"]:  # such as a failed TLS handshake
                raise ExploreError(f"the application has not sent a request. {' '.join(causes)}{_last_output(run)}")
            raise ExploreError(
                f"the application has not connected within {options.start_timeout_s:g} s. It must take the address "
                "from KAFKA_BOOTSTRAP_SERVERS or from {bootstrap_servers} in the command; otherwise use --port. If it "
                f"starts slowly, raise --start-timeout.{_last_output(run)}"
            )
        if real_time.monotonic() - began_s > limit_s:
            raise ExploreError(
                f"the application has not come to rest within {limit_s:g} s: it keeps writing or committing. If it is "
                "only slow, use a smaller seed or raise --patience. If it writes heartbeats or metrics, pass their "
                f"topic as --ignore.{_last_output(run)}"
            )
    if run.crashes:
        raise ExploreError(f"the application fails without a fault: {run.crashes[0].error or 'it has exited'}")
    if run.has_finished and not run.has_connected:
        raise ExploreError(f"the application has exited before it has connected to the cluster.{_last_output(run)}")


def _is_at_rest(run: Run, earlier: _CleanRun | None) -> bool:
    quiet_s, written = run.options.quiet_s, sum(map(len, run.output.values()))
    if earlier is not None and earlier.behaviour.is_batch:
        return False
    if not run.has_fetched and not written:
        return run.quiet_s > run.options.patience_s
    counts = {} if earlier is None or run.options.check else earlier.counts
    if counts and all(len(run.output.get(topic, ())) >= count for topic, count in counts.items()):
        return run.quiet_s >= quiet_s / 3
    read = [*{row["topic"] for row in run.positions} & run.options.seed.records.keys()]
    return run.quiet_s >= (quiet_s if read and run.unread(read) == [] else max(quiet_s, AUTO_COMMIT_S))


def _last_output(run: Run) -> str:
    lines = [] if run.application is None else run.application.last_lines()
    return "\n".join(["\nIts last output:", *lines]) if lines else ""
