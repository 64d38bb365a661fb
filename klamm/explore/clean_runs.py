"""The clean runs, which show what the application does and what its output should be."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING, Any

from klamm.client.producing import NewRecord
from klamm.explore.items import item_numbers
from klamm.explore.names import Names, Naming, naming_of, topics_in_order
from klamm.explore.options import AUTO_COMMIT_S, STREAMS_COMMIT_S, ExploreError, Options
from klamm.explore.outputs import ROWS, Expectation, Output, record_count
from klamm.system import real_time
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from klamm.explore.behaviour import Behaviour
    from klamm.explore.run import Run
    from klamm.observations.facts import Observation
    from klamm.schemas.record_json import DecodedRecord


class CleanRun(NamedTuple):
    """The result of a clean run, with the topic names of that run. `topics` are in their order of appearance."""

    behaviour: Behaviour
    output: Output
    topics: list[str]
    observations: list[Observation]
    inputs: list[DecodedRecord]

    def names(self, naming: Naming) -> Names:
        names = Names(naming)
        names.add(self.topics)
        return names


def conclude(run: Run, earlier: CleanRun | None) -> CleanRun:
    """Stop an application that is at rest, and return what it has done. Raises ExploreError."""
    observer = run.observer
    behaviour = run.observe()
    lags = [row["lag"] for row in observer.positions if row["topic"] in behaviour.committed]
    count_before_stop = record_count(observer.output)
    stopping_s = real_time.monotonic()
    has_exited = run.processes.stop()
    stop_s = real_time.monotonic() - stopping_s
    observer.look(is_final=True)
    behaviour = behaviour._replace(
        startup_s=observer.startup_s,
        stop_s=stop_s,
        resting_lag=max(lags, default=0),
        samples={topic: sample_of(run, topic) for topic in behaviour.inputs},
        first_values={topic: _first_value(run, topic) for topic in behaviour.inputs},
        ignores_sigterm=not has_exited,
        written=run.observe().written,  # it may write a last batch when it stops
        writes_at_stop=record_count(observer.output) > count_before_stop,
    )
    output = {topic: observer.records_of(topic) for topic in behaviour.written if topic not in behaviour.internal}
    has_skipped = behaviour.starts_at_latest and earlier is None
    if not has_skipped and (check := run.failed_check()):
        raise failure(run, f"--check fails without a fault: {check.error}")
    output[ROWS] = run.read_outside_output()
    inputs = [record for topic in behaviour.inputs for record in observer.records_of(topic)]
    partitions = Counter(topic for topic, _ in {(each.topic, each.partition) for each in inputs})
    behaviour = behaviour._replace(one_partition_inputs=[topic for topic, count in partitions.items() if count == 1])
    return CleanRun(behaviour, output, topics_in_order(run.cluster), run.cluster.report()["observations"], inputs)


def sample_of(run: Run, topic: str) -> dict[str, Any]:
    """Return the record that was written to a topic last, as arguments of `produce`."""
    fields = ("key", "value", "headers", "partition")
    records = run.cluster.records(topic)
    if not records:
        return dict.fromkeys(fields)
    candidates = [each for each in records if each.partition == run.feed.last_partitions.get(topic)] or records
    return {field: getattr(candidates[-1], field) for field in fields}


def _first_value(run: Run, topic: str) -> bytes | None:
    """Return a topic's first value. A copy of the last one could stand in for its original, and so hide a hang."""
    seeded = run.options.seed.records.get(topic, ())
    if seeded and isinstance(seeded[0], NewRecord):
        return seeded[0].value
    records = run.cluster.records(topic)
    return records[0].value if records else None


def with_stable_names(output: Output, names: Names) -> Output:
    renamed = {names.stable(topic): records for topic, records in output.items()}
    return {topic: [each._replace(topic=topic) for each in records] for topic, records in renamed.items()}


def combine(runs: Sequence[CleanRun], options: Options) -> tuple[Behaviour, Expectation]:
    """Return the behaviour and the expected output of two or more clean runs, with stable topic names."""
    naming = naming_of(runs[0].topics, runs[1].topics)
    behaviours = [each.behaviour.renamed(each.names(naming).stable) for each in runs]
    behaviour = behaviours[0]._replace(
        naming=naming,
        has_fixed_groups=all(each.groups.keys() == behaviours[0].groups.keys() for each in behaviours),
        startup_s=max(each.startup_s for each in behaviours),  # the later runs are side by side, like those with faults
        stop_s=max(each.stop_s for each in behaviours),
    )
    expectation = Expectation(
        [with_stable_names(each.output, each.names(naming)) for each in runs],
        item_numbers(options),
        may_merge=behaviour.is_streams,
        inputs=runs[0].inputs,
        totals=options.totals,
        events=options.events,
    )
    return behaviour, expectation


def wait(run: Run, condition: Callable[[], object]) -> None:
    """Wait in a clean run, where any crash and any wait without end is the user's error."""
    options = run.options
    observer = run.observer
    exits = run.processes.exits
    began_s = real_time.monotonic()
    while not run.until(lambda: exits or condition(), 1) and not run.has_finished:
        has_started = observer.has_connected and run.feed.is_delivered
        if not has_started and run.is_stuck and observer.running_s > options.start_timeout_s:
            raise failure(run, _why_nothing_happens(run))
        limit_s = options.start_timeout_s + 2 * max(options.patience_s, options.quiet_s)
        if observer.is_streams:  # each step of a topology needs a commit interval, and a usual one has up to three
            limit_s += 3 * STREAMS_COMMIT_S
        if real_time.monotonic() - began_s > limit_s:
            raise failure(
                run,
                f"the application has not come to rest within {limit_s:g} s: it keeps writing or committing. If it is "
                "only slow, use a smaller seed or raise --patience. If it writes heartbeats or metrics, pass their "
                "topic as --ignore.",
            )
    if exits:
        which = f"the service {exits[0].service}" if len(options.services) > 1 else "it"
        text = f"the application fails without a fault: {which} has exited with {exits[0].how}."
        raise failure(run, text, exits[0].lines)
    if run.has_finished and not observer.has_connected:
        raise failure(run, "the application has exited before it has connected to the cluster.")


def settle(run: Run) -> None:
    """Wait until the application seems to be done with its input so far. Raises ExploreError."""
    wait(run, lambda: run.feed.is_delivered and run.observer.is_working)
    run.until(lambda: run.processes.exits or run.is_settled())


def failure(run: Run, text: str, output: Sequence[str] | None = None) -> ExploreError:
    """Return the error for a clean run, with the causes that the cluster has seen and the application's output."""
    if output is None:
        output = run.processes.last_output()
    lines = [text, *run.cluster.report()["causes"]]
    if output:
        lines += ["The application's last output:", *output]
    return ExploreError("\n".join(lines))


def _why_nothing_happens(run: Run) -> str:
    attempts = run.feed.attempts
    if attempts and attempts[-1].error:
        return (
            f"the command of --input keeps failing without a fault, for item {attempts[-1].item}: {attempts[-1].error}"
        )
    if run.observer.has_connected:
        return "the command of --input does not end. It must send one item, and exit."
    if run.cluster.report()["causes"]:  # such as a failed TLS handshake
        return "the application has not sent a request."
    return (
        f"the application has not connected within {run.options.start_timeout_s:g} s. It must take the address from "
        "KAFKA_BOOTSTRAP_SERVERS or from {bootstrap_servers} in the command; otherwise use --port. If it starts "
        "slowly, raise --start-timeout."
    )


def is_at_rest(run: Run, earlier: CleanRun | None) -> bool:
    """Return whether the application has done its work. `earlier` is the first clean run, if this is a later one."""
    observer = run.observer
    if not run.feed.is_delivered:
        return False
    if earlier is not None and earlier.behaviour.is_batch:
        return False
    if not observer.is_working:  # a service can connect at once, and then warm up for long
        return observer.has_connected and observer.running_s > run.options.start_timeout_s
    if earlier is None:
        return observer.quiet_s >= _first_quiet_s(run)
    if not any(earlier.output.values()) or run.options.has_outside_output:
        return observer.quiet_s >= _usual_quiet_s(run)
    # Only the total counts, because the topics may have other names in each run.
    is_complete = record_count(observer.output) >= record_count(earlier.output)
    may_have_cached_output = earlier.behaviour.is_streams and _is_behind(run)
    if is_complete and not may_have_cached_output:
        return observer.quiet_s >= run.options.quiet_s / 3
    if observer.running_s < 2 * earlier.behaviour.startup_s:  # one of several services may still be starting
        return False
    return observer.quiet_s >= max(earlier.behaviour.quiet_s(run.options), _usual_quiet_s(run))


def _first_quiet_s(run: Run) -> float:
    """Return how long the application must be quiet while nothing is known about its output."""
    observer = run.observer
    usual_s = _usual_quiet_s(run)
    if not observer.has_received or any(observer.output.values()):
        return usual_s
    if not any(row["offset"] for row in observer.positions):
        # Its client has fetched the input, but nothing shows that the application has begun to work on it.
        return max(usual_s, min(run.options.start_timeout_s, STREAMS_COMMIT_S))
    if run.options.has_outside_output:
        return usual_s
    # An application that has only committed so far may write later, for example when a window closes.
    return max(usual_s, AUTO_COMMIT_S, run.options.patience_s)


def _usual_quiet_s(run: Run) -> float:
    if not _is_behind(run):
        return run.options.quiet_s
    # The cache of Kafka Streams holds the output until the next commit.
    return max(run.options.quiet_s, STREAMS_COMMIT_S if run.observer.is_streams else AUTO_COMMIT_S)


def _is_behind(run: Run) -> bool:
    read = [row["topic"] for row in run.observer.positions]
    return not read or run.observer.unread(read) != []
