"""The clean runs, which show what the application does and what its output should be."""

from __future__ import annotations

from collections.abc import Callable, Collection, Sequence
from typing import TYPE_CHECKING, Any

from klamm.explore.names import Names, naming_of, topics_in_order
from klamm.explore.options import AUTO_COMMIT_S, STREAMS_COMMIT_S, ExploreError
from klamm.explore.outputs import ROWS, Expectation, Output
from klamm.explore.run import last_output
from klamm.system import real_time
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from klamm.explore.behaviour import Behaviour
    from klamm.explore.run import Run
    from klamm.observations.facts import Observation


class CleanRun(NamedTuple):
    """The result of a clean run, with the topic names of that run. `topics` are in their order of appearance."""

    behaviour: Behaviour
    output: Output
    topics: list[str]
    observations: list[Observation]


def conclude(run: Run, earlier: CleanRun | None) -> CleanRun:
    """Stop an application that is at rest, and return what it has done. Raises ExploreError."""
    behaviour = run.observe()
    behaviour = behaviour._replace(
        startup_s=run.startup_s,
        resting_lag=max((row["lag"] for row in run.positions if row["topic"] in behaviour.committed), default=0),
        samples={topic: _sample(run, topic) for topic in behaviour.inputs},
        ignores_sigterm=not run.stop(),
    )
    run.look()
    written = run.observe().written  # it may write a last batch when it stops
    # A topic that it reads and writes is output if there is no other.
    output = {topic: run.records_of(topic) for topic in written if topic not in behaviour.internal}
    has_skipped = behaviour.starts_at_latest and earlier is None
    if not has_skipped and (check := run.failed_check()):
        raise ExploreError(f"--check fails without a fault: {check.error}")
    output[ROWS] = run.read_outside_output()
    observations = run.cluster.report()["observations"]
    return CleanRun(behaviour._replace(written=written), output, topics_in_order(run.cluster), observations)


def _sample(run: Run, topic: str) -> dict[str, Any]:
    records = run.cluster.records(topic)
    last = [each for each in records if each.partition == run.last_partitions.get(topic)] or records
    fields = ("key", "value", "headers", "partition")
    return {field: getattr(last[-1], field) for field in fields} if last else dict.fromkeys(fields)


def combine(runs: Sequence[CleanRun], items: Collection[str] = ()) -> tuple[Behaviour, Expectation]:
    """Return the behaviour and the expected output of two or more clean runs, with stable topic names."""
    naming, outputs, behaviours = naming_of(runs[0].topics, runs[1].topics), [], []
    for run in runs:
        (names := Names(naming)).add(run.topics)
        renamed = {names.stable(topic): records for topic, records in run.output.items()}
        outputs.append({topic: [each._replace(topic=topic) for each in renamed[topic]] for topic in renamed})
        behaviours.append(run.behaviour.renamed(names.stable))
    behaviour = behaviours[0]._replace(
        naming=naming,
        has_fixed_groups=all(each.groups.keys() == behaviours[0].groups.keys() for each in behaviours),
        startup_s=max(each.startup_s for each in behaviours),  # the later runs are side by side, like those with faults
    )
    return behaviour, Expectation(outputs, items, may_merge=behaviour.is_streams)


def wait(run: Run, condition: Callable[[], object]) -> None:
    """Wait in a clean run, where any crash and any wait without end is the user's error."""
    options, began_s = run.options, real_time.monotonic()
    while not run.until(lambda: run.exits or condition(), 1) and not run.has_finished:
        if (not run.has_connected or not run.has_input) and run.is_stuck and run.running_s > options.start_timeout_s:
            raise ExploreError(_why_nothing_happens(run))
        # Kafka Streams needs a commit interval for each step of its topology, and a usual one has up to three.
        limit_s = options.start_timeout_s + 2 * max(options.patience_s, options.quiet_s)
        limit_s += 3 * STREAMS_COMMIT_S * run.is_streams
        if real_time.monotonic() - began_s > limit_s:
            raise ExploreError(
                f"the application has not come to rest within {limit_s:g} s: it keeps writing or committing. If it is "
                "only slow, use a smaller seed or raise --patience. If it writes heartbeats or metrics, pass their "
                f"topic as --ignore.{_last_output(run)}"
            )
    if run.exits:
        service, how, lines, _ = run.exits[0]
        which = f"the service {service}" if len(options.services) > 1 else "it"
        output = "\n".join([". Its last output:", *lines]) if lines else ", and has printed nothing"
        raise ExploreError(f"the application fails without a fault: {which} has exited with {how}{output}")
    if run.has_finished and not run.has_connected:
        raise ExploreError(f"the application has exited before it has connected to the cluster.{_last_output(run)}")


def _why_nothing_happens(run: Run) -> str:
    if run.attempts and (last := run.attempts[-1]).error:
        return f"the command of --input keeps failing without a fault, for item {last.item}: {last.error}"
    if run.has_connected:
        return f"the command of --input does not end. It must send one item, and exit.{_last_output(run)}"
    if causes := run.cluster.report()["causes"]:  # such as a failed TLS handshake
        return f"the application has not sent a request. {' '.join(causes)}{_last_output(run)}"
    return (
        f"the application has not connected within {run.options.start_timeout_s:g} s. It must take the address from "
        "KAFKA_BOOTSTRAP_SERVERS or from {bootstrap_servers} in the command; otherwise use --port. If it starts "
        f"slowly, raise --start-timeout.{_last_output(run)}"
    )


def is_at_rest(run: Run, earlier: CleanRun | None) -> bool:
    """Return whether the application has done its work. `earlier` is the first clean run, if this is a later one."""
    options, written = run.options, sum(map(len, run.output.values()))
    if not run.has_input or (earlier is not None and earlier.behaviour.is_batch):
        return False
    if not run.has_fetched and not run.has_written:  # a service can connect at once, and then warm up for long
        return run.has_connected and run.running_s > options.start_timeout_s
    read = [*{row["topic"] for row in run.positions}]
    is_behind = not read or run.unread(read) != []
    if earlier is not None and any(earlier.output.values()) and not options.has_outside_output:
        # Only the total counts, because the topics may have other names in each run.
        if written >= sum(map(len, earlier.output.values())) and not (is_behind and earlier.behaviour.is_streams):
            return run.quiet_s >= options.quiet_s / 3
        if run.running_s < 2 * earlier.behaviour.startup_s or run.quiet_s < earlier.behaviour.quiet_s(options):
            return False  # one of several services may still be starting
    if run.is_streams and is_behind:  # its cache holds the output until the next commit
        return run.quiet_s >= STREAMS_COMMIT_S
    if earlier is None and run.has_received and not written and not any(row["offset"] for row in run.positions):
        # Its client has fetched the input, but nothing shows that the application has begun to work on it.
        return run.quiet_s >= min(options.start_timeout_s, STREAMS_COMMIT_S)
    # An application that has only committed so far may write later, for example when a window closes.
    may_write = earlier is None and run.has_received and not written and not options.has_outside_output
    return run.quiet_s >= (max(options.quiet_s, AUTO_COMMIT_S) if is_behind or may_write else options.quiet_s)


def _last_output(run: Run) -> str:
    lines = [line for each in run.launches for line in last_output(each)]
    return "\n".join(["\nIts last output:", *lines]) if lines else ""
