"""Makes the clean runs of `klamm explore`, and learns from them how the runs with faults can be made."""

from __future__ import annotations

import os
import threading
from collections.abc import Mapping
from concurrent.futures import ThreadPoolExecutor
from typing import Final

from klamm.explore import clean_runs
from klamm.explore.behaviour import Behaviour
from klamm.explore.clean_runs import CleanRun, combine, with_stable_names
from klamm.explore.command_feed import ALL_PARTS
from klamm.explore.command_processes import Service
from klamm.explore.command_run import CommandRun, Setup, new_run
from klamm.explore.ending import OutputParts
from klamm.explore.faults import Abilities
from klamm.explore.faults.at_requests import Aim, kill
from klamm.explore.history import now_ms, requests_of, transactional_ids
from klamm.explore.items import item_numbers
from klamm.explore.options import AUTO_COMMIT_S, ExploreError, Options
from klamm.explore.outputs import Expectation, Output
from klamm.explore.processes import title_of
from klamm.explore.rehearsal import Rehearsal, rehearse
from klamm.explore.search import Baseline
from klamm.explore.traffic import Traffic, traffic_of
from klamm.tuples import NamedTuple

_JOBS_PER_CORE: Final = 3
"""A run mostly waits, for example for the next heartbeat."""
_LIGHT_STARTUP_S: Final = 1.0
"""An application that starts this quickly, unlike a JVM, leaves room for one more run on each core."""
_JOBS_MAX: Final = 8
_NO_RESTART: Final = (
    "klamm could not confirm that a restart leaves the output unchanged, so it restarts the application only if "
    "output is missing."
)


class _StateIsShared(Exception):
    """Kafka Streams keeps its state where the other runs would find it."""


class _Result(NamedTuple):
    """A clean run, and what only a run of commands shows. The fields are those of `Setup` and `Abilities`."""

    run: CleanRun
    services: Mapping[str, Service]
    has_state: bool
    later_writes: list[str]
    traffic: dict[str, Traffic]
    first_output: Output
    """The output for the first part of the input."""


class _Repeats(NamedTuple):
    """The clean runs after the first, and the way to make runs that they have confirmed."""

    results: list[_Result]
    rehearsal: Rehearsal | None
    part_count: int
    jobs: int = 1
    do_runs_collide: bool = False


def learn(options: Options, cancelled: threading.Event) -> tuple[Setup, Baseline]:
    """Make the clean runs. Raises ExploreError if the application does not work without a fault."""
    setup, first = _first_run(options, cancelled)
    repeats = _repeat(setup, first.run, cancelled)
    second = repeats.results[0]
    behaviour, expectation = combine([first.run, *(each.run for each in repeats.results)], options)
    _check_declared_topics(options, expectation)
    notes = []
    if behaviour.ignores_sigterm:
        notes.append("The application does not exit after SIGTERM, so klamm kills it instead.")
    if repeats.do_runs_collide:
        notes.append(
            "Two instances on different clusters disturb each other, so the runs are made one at a time. They may "
            "share a port or a directory: see $KLAMM_RUN_DIR."
        )
    rehearsal = repeats.rehearsal
    if rehearsal is not None and rehearsal.is_usable(expectation, behaviour.naming):
        behaviour = behaviour._replace(samples=rehearsal.samples)
        setup = setup._replace(behaviour=behaviour, part_count=ALL_PARTS)
        parts = rehearsal.parts(expectation, behaviour.naming)
    else:
        if _can_rehearse(options, first.run):
            notes.append(_NO_RESTART)
        setup = setup._replace(behaviour=behaviour, part_count=repeats.part_count)
        first_output = with_stable_names(second.first_output, second.run.names(behaviour.naming))
        parts = OutputParts(first=expectation.found_in(first_output))
    # Only the first run rests for long enough to show all polling.
    traffic = {
        name: each._replace(is_polled=each.is_polled or first.traffic[name].is_polled)
        for name, each in second.traffic.items()
    }
    abilities = Abilities(
        is_test=False,
        can_kill=True,
        holds_back=setup.part_count > 1,
        has_last_part=setup.part_count == ALL_PARTS,
        own_inputs=behaviour.inputs,
        can_repeat_input=bool(behaviour.inputs or options.input) or _resumes_its_work(setup, cancelled),
        later_writes=second.later_writes,
        has_state=first.has_state,
        traffic=traffic,
        works_without_group=_works_without_group(behaviour, first.services, traffic),
    )
    return setup, Baseline(
        options,
        behaviour,
        expectation,
        abilities,
        notes=notes,
        observations=first.run.observations,
        jobs=repeats.jobs,
        parts=parts,
    )


def _works_without_group(behaviour: Behaviour, services: Mapping[str, Service], traffic: Mapping[str, Traffic]) -> bool:
    if not behaviour.is_member or behaviour.is_share_member:
        return True
    if len(services) > 1 and not all(each.owned for each in services.values()):
        return True
    # A consumer often has the relay of its outbox in the same process.
    return bool(behaviour.written) and any(each.is_polled for each in traffic.values())


def _first_run(options: Options, cancelled: threading.Event) -> tuple[Setup, _Result]:
    setup = Setup(options)
    try:
        first = _clean_run(setup, None, cancelled)
    except _StateIsShared:
        setup = setup._replace(moves_java_files=True)
        first = _clean_run(setup, None, cancelled)
    if first.run.behaviour.starts_at_latest:  # it has skipped the seed, so write the records once it is reading
        skipped = first.run._replace(output={})
        behaviour = skipped.behaviour._replace(has_fixed_groups=False)  # that is not known yet
        first = _clean_run(setup._replace(behaviour=behaviour, services=first.services), skipped, cancelled)
        behaviour = first.run.behaviour._replace(starts_at_latest=True)
        first = first._replace(run=first.run._replace(behaviour=behaviour))
    return setup._replace(behaviour=first.run.behaviour, services=first.services), first


def _check_declared_topics(options: Options, expectation: Expectation) -> None:
    outputs = [*expectation.topics, *expectation.varying]
    for option, topics in ("--totals", options.totals), ("--events", options.events):
        for topic in topics:
            if topic not in outputs:
                raise ExploreError(f"{option}: {topic} is no output; the outputs are {', '.join(outputs) or 'none'}")
    for topic in options.totals:
        if topic not in expectation.merged:
            raise ExploreError(f"--totals: each record of {topic} needs a key, and each run the same keys")


def _repeat(setup: Setup, first: CleanRun, cancelled: threading.Event) -> _Repeats:
    """Repeat the clean run as the runs with faults will be made: side by side, and with input held back.

    If that changes the output, give up first the one and then the other.
    """
    options = setup.options
    part_count = min(_possible_parts(options, first), 2)
    jobs = options.jobs or _usual_jobs(options, first)

    def again(parts: int) -> _Result:
        return _clean_run(setup._replace(part_count=parts), first, cancelled)

    def is_alike(other: _Result) -> bool:
        _, expectation = combine([first, other.run], options)
        return not expectation.varying

    def rehearsal() -> Rehearsal | None:
        return rehearse(setup, first, cancelled) if _can_rehearse(options, first) else None

    if jobs > 1:
        with ThreadPoolExecutor(min(jobs, 3)) as pool:
            pair = [pool.submit(again, part_count) for _ in range(2)]
            rehearsing = pool.submit(rehearsal)
        has_failed = any(isinstance(each.exception(), ExploreError) for each in pair)
        if not has_failed and all(is_alike(each.result()) for each in pair):
            return _Repeats([each.result() for each in pair], rehearsing.result(), part_count, jobs)
    second = again(part_count)
    if is_alike(second):
        return _Repeats([second], rehearsal(), part_count, do_runs_collide=jobs > 1)
    if part_count > 1:
        second = again(1)
    return _Repeats([second], None, part_count=1)


def _possible_parts(options: Options, first: CleanRun) -> int:
    if first.behaviour.is_batch:  # a job would not wait for further input
        return 1
    counts = [len(options.seed.records[topic]) for topic in first.behaviour.inputs]
    return max(1, len(item_numbers(options)), *counts)


def _can_rehearse(options: Options, first: CleanRun) -> bool:
    """Return whether klamm could tell before the last part that output is overdue. A check needs all input for that."""
    if options.is_quick:  # the restart takes half of each run's time
        return False
    return options.check is None and any(first.output.values()) and _possible_parts(options, first) >= ALL_PARTS


def _usual_jobs(options: Options, first: CleanRun) -> int:
    has_fixed_port = options.port or options.registry not in (False, True)
    may_share_a_database = options.before or options.has_outside_output or options.dependencies
    if has_fixed_port or may_share_a_database or options.engine != "klamm":
        return 1
    per_core = _JOBS_PER_CORE
    if first.behaviour.startup_s < _LIGHT_STARTUP_S:
        per_core += 1
    return min(per_core * (os.cpu_count() or 1), _JOBS_MAX)


def _clean_run(setup: Setup, earlier: CleanRun | None, cancelled: threading.Event) -> _Result:
    with new_run(setup, cancelled) as run:
        known = setup.services
        if setup.behaviour.is_known:
            run.begin()
        else:
            known = _start_one_by_one(run)
        later_count = run.feed.later_count
        later_ms = 0
        first_output: Output = {}
        if later_count:
            clean_runs.settle(run)
            later_ms = now_ms()
            first_output = run.observer.output
        run.feed.write_later()
        services = _services(run, known, earlier)
        run.observer.startup_s = max(run.observer.startup_s, *(each.startup_s for each in services.values()))
        _check_items(run)
        seeded_count = sum(len(setup.options.seed.records[topic]) for topic in run.observe().inputs)
        traffic = _traffic(run, later_ms, later_count or seeded_count + len(item_numbers(setup.options)))
        result = clean_runs.conclude(run, earlier)
        if not result.behaviour.inputs and not result.behaviour.written:
            seeded = ", ".join(setup.options.seed.records) or "none"
            text = f"the application has neither written a record nor read a topic with seed records ({seeded})."
            if result.behaviour.empty_inputs:
                text += f" It reads {', '.join(result.behaviour.empty_inputs)}."
            raise clean_runs.failure(run, text)
        later_writes = set()
        if later_count:
            later_writes = {
                name for each in requests_of(run.cluster, "Produce", since=later_ms) for name in each.topics
            }
        return _Result(result, services, run.workspace.has_state, sorted(later_writes), traffic, first_output)


def _check_items(run: CommandRun) -> None:
    unacknowledged = run.feed.doubts().unacknowledged
    for attempt in reversed(run.feed.attempts):
        if attempt.item in unacknowledged:
            text = f"the command of --input fails without a fault, for item {attempt.item}: {attempt.error}"
            raise clean_runs.failure(run, text)


def _traffic(run: CommandRun, since_ms: int, records: int) -> dict[str, Traffic]:
    """Return how an application at rest has used each dependency for this many records."""
    progressed_ms = now_ms() - 1000 * run.observer.quiet_s
    return {
        name: traffic_of(relay.exchanges(), since_ms=since_ms, records=records, progressed_ms=progressed_ms)
        for name, relay in run.relays.items()
    }


def _services(run: CommandRun, known: Mapping[str, Service], earlier: CleanRun | None) -> dict[str, Service]:
    """Wait until the application is at rest, and return what each service is like."""

    def is_at_rest() -> bool:
        if run.observer.is_streams and not run.setup.moves_java_files:
            raise _StateIsShared
        return clean_runs.is_at_rest(run, earlier)

    clean_runs.wait(run, is_at_rest)
    services = {}
    for name, launch in zip(run.options.services, run.processes.launches, strict=True):
        service = known.get(name, Service())
        services[name] = service._replace(
            finishes=launch.ended.is_set(), process_count=launch.processes.shell_child_count()
        )
    return services


def _start_one_by_one(run: CommandRun) -> Mapping[str, Service]:
    """Start the services one after another, and return the startup time, groups and transactional ids of each."""
    run.feed.write_first()
    if len(run.options.services) == 1:
        run.processes.start()
        return {}
    services = {}
    for service in run.options.services:
        known = {each.connection for each in requests_of(run.cluster, "*")}
        names = run.observer.groups | transactional_ids(run.cluster)
        run.processes.start_service(service)
        startup_s = _await_service(run, service, known, names)
        services[service] = Service((run.observer.groups | transactional_ids(run.cluster)) - names, startup_s=startup_s)
    return services


def _await_service(run: CommandRun, service: str, connections: set[tuple[int, int]], names: set[str]) -> float:
    """Wait until a new service has joined a group or has turned out to need none, and return its startup time."""

    def has_connected() -> bool:
        return any(each.connection not in connections for each in requests_of(run.cluster, "Metadata|ApiVersions"))

    def has_started() -> bool:
        launches = run.processes.launches
        has_acknowledged = len(launches) == 1 and bool(run.feed.sender.acknowledged)  # it may connect only later
        return bool(run.processes.exits) or launches[-1].ended.is_set() or has_acknowledged or has_connected()

    while not has_started() and run.observer.running_s <= run.options.start_timeout_s:
        run.until(has_connected, 1)
    if not has_started():
        raise clean_runs.failure(
            run,
            f"{title_of(service)} has not connected within {run.options.start_timeout_s:g} s. It must take the address "
            "from KAFKA_BOOTSTRAP_SERVERS. List the service that gets the items of --input first. A server that has "
            "no Kafka client is a --dependency",
        )
    startup_s = run.observer.running_s
    # A framework connects first, and joins later.
    if run.until(lambda: run.processes.exits or run.observer.groups - names, AUTO_COMMIT_S):
        startup_s = run.observer.running_s
    run.until(lambda: run.processes.exits or run.observer.quiet_s > run.options.quiet_s, AUTO_COMMIT_S)
    return startup_s


def _resumes_its_work(setup: Setup, cancelled: threading.Event) -> bool:
    """Return whether an application without any input from klamm goes on after a kill, as an outbox does.

    Its source is then durable, so all its output must arrive. A service that gets its input from callers does not go
    on, and may rightly pass an error on to them.
    """
    with new_run(setup, cancelled) as run:
        if not kill("request", Aim({"api": "Produce", "topic": setup.behaviour.written[0]}), run):
            return False
        return run.until(lambda: run.observer.has_written, 2 * setup.behaviour.startup_s + AUTO_COMMIT_S)
