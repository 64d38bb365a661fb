"""Makes the clean runs of `klamm explore`, and learns from them how the runs with faults can be made."""

from __future__ import annotations

import os
import threading
from collections.abc import Mapping
from concurrent.futures import ThreadPoolExecutor
from typing import Final

from klamm.explore import clean_runs
from klamm.explore.clean_runs import CleanRun, combine
from klamm.explore.command_run import CommandRun, Service, Setup, new_run, title_of
from klamm.explore.faults import Abilities
from klamm.explore.faults.at_requests import Aim, kill
from klamm.explore.history import requests_of
from klamm.explore.items import item_numbers
from klamm.explore.options import AUTO_COMMIT_S, ExploreError, Options
from klamm.explore.run import transactional_ids
from klamm.explore.search import Baseline
from klamm.system import real_time
from klamm.tuples import NamedTuple

_JOBS_PER_CORE, _JOBS_MAX = 3, 8
"""A run mostly waits, for example for the next heartbeat."""
_REQUESTS_MAX: Final = 5
"""More requests to a dependency than this for each record come from polling, and not from the record."""


class _StateIsShared(Exception):
    """Kafka Streams keeps its state where the other runs would find it."""


class _Result(NamedTuple):
    """A clean run, and what only a run of commands shows. The fields are those of `Setup` and `Abilities`."""

    run: CleanRun
    services: Mapping[str, Service]
    has_state: bool
    later_writes: list[str]
    requests_per_record: dict[str, int]


def learn(options: Options, cancelled: threading.Event) -> tuple[Setup, Baseline]:
    """Make the clean runs. Raises ExploreError if the application does not work without a fault."""
    setup = Setup(options)
    try:
        first = _clean_run(setup, None, cancelled)
    except _StateIsShared:
        first = _clean_run(setup := setup._replace(moves_java_files=True), None, cancelled)
    if first.run.behaviour.starts_at_latest:  # it has skipped the seed, so write the records once it is reading
        skipped = first.run._replace(output={})
        behaviour = skipped.behaviour._replace(has_fixed_groups=False)  # that is not known yet
        first = _clean_run(setup._replace(behaviour=behaviour, services=first.services), skipped, cancelled)
        first = first._replace(run=first.run._replace(behaviour=first.run.behaviour._replace(starts_at_latest=True)))
    if not first.run.behaviour.inputs and not first.run.behaviour.written:
        seeded = ", ".join(options.seed.records) or "none"
        raise ExploreError(
            f"the application has neither written a record nor read a topic with seed records ({seeded})"
        )
    notes = ["The application does not exit after SIGTERM, so klamm kills it instead."]
    notes *= first.run.behaviour.ignores_sigterm
    setup = setup._replace(behaviour=first.run.behaviour, services=first.services)
    others, holds_back, jobs = _repeat(setup, first.run, cancelled, notes)
    behaviour, expectation = combine([first.run, *(each.run for each in others)], item_numbers(options))
    setup = setup._replace(behaviour=behaviour, holds_back=holds_back)
    abilities = Abilities(
        is_test=False,
        can_kill=True,
        holds_back=holds_back,
        own_inputs=behaviour.inputs,
        can_repeat_input=bool(behaviour.inputs or options.input) or _resumes_its_work(setup, cancelled),
        later_writes=others[0].later_writes,
        has_state=first.has_state,
        requests_per_record=others[0].requests_per_record,
    )
    return setup, Baseline(options, behaviour, expectation, abilities, notes, first.run.observations, jobs)


def _repeat(
    setup: Setup, first: CleanRun, cancelled: threading.Event, notes: list[str]
) -> tuple[list[_Result], bool, int]:
    """Repeat the clean run as the runs with faults will be made: side by side, and with records held back.

    If that changes the output, give up first the one and then the other. Returns the runs, whether records can be held
    back, and the number of jobs.
    """
    options = setup.options
    counts = [len(item_numbers(options)), *(len(options.seed.records[each]) for each in first.behaviour.inputs)]
    can_split = not first.behaviour.is_batch and max(counts) > 1
    is_shared = options.port or options.before or options.has_outside_output or options.dependencies
    is_shared = is_shared or options.registry not in (False, True) or options.engine != "klamm"
    jobs = options.jobs or (1 if is_shared else min(_JOBS_PER_CORE * (os.cpu_count() or 1), _JOBS_MAX))

    def again(holds_back: bool) -> _Result:
        return _clean_run(setup._replace(holds_back=holds_back), first, cancelled)

    def is_alike(other: _Result) -> bool:
        return not combine([first, other.run])[1].varying

    if jobs > 1:
        with ThreadPoolExecutor(2) as pool:
            pair = [pool.submit(again, can_split) for _ in range(2)]
        if all(not isinstance(each.exception(), ExploreError) and is_alike(each.result()) for each in pair):
            return [each.result() for each in pair], can_split, jobs
    second = again(can_split)
    if not is_alike(second) and can_split:
        second, can_split = again(False), False
    elif jobs > 1 and is_alike(second):
        notes.append(
            "Two instances on different clusters disturb each other, so the runs are made one at a time. They may "
            "share a port or a directory: see $KLAMM_RUN_DIR."
        )
    return [second], can_split, 1


def _clean_run(setup: Setup, earlier: CleanRun | None, cancelled: threading.Event) -> _Result:
    with new_run(setup, cancelled) as run:
        if setup.behaviour is None:
            known = _start_one_by_one(run)
        else:
            known = setup.services
            run.begin()
        records = sum(map(len, (run.later if setup.holds_back else setup.options.seed.records).values()))
        records += len(run.later_items if setup.holds_back else run.items)
        if setup.holds_back:
            clean_runs.wait(run, lambda: run.has_input and (run.has_fetched or run.has_written))
            run.settle(or_until=lambda: run.exits)
        later_ms = real_time.time_ns() // 1_000_000 if setup.holds_back else 0
        run.write_later()
        services = _services(run, known, earlier)
        if unacknowledged := run.doubts().unacknowledged:
            failed = next(each for each in reversed(run.attempts) if each.item in unacknowledged)
            raise ExploreError(f"the command of --input fails without a fault, for item {failed.item}: {failed.error}")
        run.startup_s = max(run.startup_s, *(each.startup_s for each in services.values()))
        result = clean_runs.conclude(run, earlier)
        written = {name for each in requests_of(run.cluster, "Produce", since=later_ms) for name in each.topics}
        requests = {
            name: [each.time_ms >= later_ms for each in relay.exchanges() if each.response_ms is not None]
            for name, relay in run.relays.items()
        }
        per_record = {
            name: max(min(round(sum(each) / max(records, 1)), _REQUESTS_MAX), bool(each))
            for name, each in requests.items()
        }
        return _Result(result, services, run.has_state, sorted(written) if later_ms else [], per_record)


def _services(run: CommandRun, known: Mapping[str, Service], earlier: CleanRun | None) -> dict[str, Service]:
    """Wait until the application is at rest, and return what each service is like."""
    clean_runs.wait(run, lambda: _check_state(run) and clean_runs.is_at_rest(run, earlier))
    return {
        name: known.get(name, Service())._replace(
            finishes=launch.ended.is_set(), process_count=launch.processes.shell_child_count()
        )
        for name, launch in zip(run.options.services, run.launches, strict=True)
    }


def _check_state(run: CommandRun) -> bool:
    if run.is_streams and not run.setup.moves_java_files:
        raise _StateIsShared
    return True


def _start_one_by_one(run: CommandRun) -> Mapping[str, Service]:
    """Start the services one after another, and return the startup time, groups and transactional ids of each."""
    run.write_first()
    if len(run.options.services) == 1:
        run.start()
        return {}
    services = {}
    for service in run.options.services:
        known = {each.connection for each in requests_of(run.cluster, "*")}
        names = run.groups | transactional_ids(run.cluster)
        run.start_service(service)
        startup_s = _await_service(run, service, known, names)
        services[service] = Service((run.groups | transactional_ids(run.cluster)) - names, startup_s=startup_s)
    return services


def _await_service(run: CommandRun, service: str, connections: set[tuple[int, int]], names: set[str]) -> float:
    """Wait until a new service has joined a group or has turned out to need none, and return its startup time."""

    def has_connected() -> bool:
        return any(each.connection not in connections for each in requests_of(run.cluster, "Metadata|ApiVersions"))

    def is_over() -> bool:
        return run.launches[-1].ended.is_set() or run.running_s > run.options.start_timeout_s

    while not (run.exits or is_over() or has_connected() or (run.sender.acknowledged and len(run.launches) == 1)):
        run.until(has_connected, 1)
    if not run.exits and run.running_s > run.options.start_timeout_s:
        raise ExploreError(
            f"{title_of(service)} has not connected within {run.options.start_timeout_s:g} s. It must take the address "
            "from KAFKA_BOOTSTRAP_SERVERS. List the service that gets the items of --input first. A server that has "
            "no Kafka client is a --dependency"
        )
    startup_s = run.running_s
    if run.until(lambda: run.exits or run.groups - names, AUTO_COMMIT_S):  # a framework connects first, and joins later
        startup_s = run.running_s
    run.until(lambda: run.exits or run.quiet_s > run.options.quiet_s, AUTO_COMMIT_S)
    return startup_s


def _resumes_its_work(setup: Setup, cancelled: threading.Event) -> bool:
    """Return whether an application without any input from klamm goes on after a kill, as an outbox does.

    Its source is then durable, so all its output must arrive. A service that gets its input from callers does not go
    on, and may rightly pass an error on to them.
    """
    assert setup.behaviour is not None
    with new_run(setup, cancelled) as run:
        if not kill("request", Aim({"api": "Produce", "topic": setup.behaviour.written[0]}), run):
            return False
        return run.until(lambda: run.has_written, 2 * setup.behaviour.startup_s + AUTO_COMMIT_S)
