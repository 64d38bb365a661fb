"""Runs the clients of the selected checks concurrently, and optionally restarts the server halfway through."""

from __future__ import annotations

import time
from collections.abc import Callable, Collection, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Final, NamedTuple

from compat.harness.external import ExternalTarget
from compat.history.ledger import Ledger, now
from compat.kit.guard.rules import Refused, new_prefix
from compat.kit.workload.checks import CHECKS, Check
from compat.kit.workload.connections import Context, Failure
from compat.kit.workload.dead_producer import KAFKA_SWEEP_S, SWEEP_SETTING
from compat.kit.workload.preparation import await_leaders, context_of, create_topics
from compat.kit.workload.restart import RestartFailed, restart
from compat.kit.workload.schedule import Schedule
from compat.kit.workload.worker import Scene, Worker
from klamm.kproto.errors import KafkaError, ProtocolError

_LOAD_S: Final = 5.0
"""The minimum time for which the clients generate load.

The load goes on for longer if a client has not yet completed its minimum number of iterations (`rounds_needed`).
"""
_END_S: Final = 40.0
"""The time that clients get to finish after the load, chosen to exceed the longest session timeout (30 s).

`run` adds three times `--timeout` to it.
"""
NO_RESTART: Final = "pass --restart COMMAND to test this"


@dataclass
class CheckRun:
    """The state of one load test, which checks one of Kafka's guarantees with its own topic and clients.

    `ledger` records what those clients wrote and read, and is None if the test never started. `gap` says why the test
    could not be completed, or is empty.
    """

    ledger: Ledger | None = None
    workers: Sequence[Worker] = ()
    gap: str = ""


@dataclass
class Outcome:
    """The result of a workload run.

    `restarted` is the number of brokers that the `--restart` command restarted. `restart_error` has the reason if that
    command failed, or if a check could not be completed after the restart.
    """

    checks: dict[str, CheckRun] = field(default_factory=dict)
    restarted: int = 0
    restart_error: str = ""
    is_server_gone: bool = False
    topic_settings: dict[str, str] = field(default_factory=dict)


class Options(NamedTuple):
    """The settings of a workload run.

    `restart` is the shell command from `--restart`, or empty. `faulty_versions` lists the (API, version) pairs in which
    earlier test cases found serious bugs, so that the workload can avoid them.
    """

    timeout_s: float
    restart: str = ""
    faulty_versions: Collection[tuple[str, int]] = ()


def run(target: ExternalTarget, names: Sequence[str], options: Options, note: Callable[[str], None]) -> Outcome:
    """Run the named checks and return their outcome. The caller must have called `target.start` and `probe_topics`."""
    schedule = Schedule(options.timeout_s, has_restart=bool(options.restart))
    outcome = Outcome({name: CheckRun() for name in names})
    try:
        scenes = _prepare(target, context_of(target, schedule, options.faulty_versions), outcome)
    except (Failure, Refused, OSError, ProtocolError, KafkaError) as error:
        scenes = []
        for each in outcome.checks.values():
            each.gap = each.gap or f"its topic could not be created: {error}"
    if not scenes:
        return outcome
    workers = [worker for each in outcome.checks.values() for worker in each.workers]
    try:
        for worker in workers:
            worker.start()
        note("the workload is running")
        _await_rounds(workers, schedule, _LOAD_S / 2 if options.restart else _LOAD_S)
        if options.restart:
            note("the server is being restarted")
            _restart(options.restart, scenes, outcome)
            _await_rounds(workers, schedule, _LOAD_S / 2)
        schedule.end_load()
        note("the workload waits for the timeouts of dead clients, and reads everything back")
        deadline_s = time.monotonic() + _END_S + 3 * options.timeout_s
        for worker in workers:
            worker.join(max(deadline_s - time.monotonic(), 0))
            if worker.is_alive():
                worker.gap = worker.gap or f"{worker.name} did not finish; a slow server needs a longer --timeout"
    finally:
        schedule.is_cancelled = True
    for each in outcome.checks.values():
        each.gap = each.gap or next((worker.gap for worker in each.workers if worker.gap), "")
    for name, each in outcome.checks.items():
        broken = next((worker.gap for worker in each.workers if worker.is_broken_by_restart), "")
        if broken and each.ledger and not each.ledger.anomalies and not outcome.restart_error:
            outcome.restart_error = f"{name} worked before the restart, but could not be completed after it: {broken}"
    return outcome


def _prepare(target: ExternalTarget, context: Context, outcome: Outcome) -> list[Scene]:
    for name, each in outcome.checks.items():
        each.gap = _obstacle(CHECKS[name], context) or target.topics.obstacle
    names = [name for name, each in outcome.checks.items() if not each.gap]
    if not names:
        return []
    prefix = target.server.guard.prefix if target.server.guard else new_prefix()
    topics = create_topics(target, context, [prefix + name.replace(".", "-").replace("_", "-") for name in names])
    outcome.topic_settings = target.topics.overrides
    scenes = [Scene(context, topic, Ledger(topic.partitions)) for topic in topics]
    for name, scene in zip(names, scenes, strict=True):
        outcome.checks[name] = CheckRun(scene.ledger, CHECKS[name].clients(scene))
    return scenes


def _obstacle(check: Check, context: Context) -> str:
    if check.needs_restart and not context.schedule.has_restart:
        return NO_RESTART
    if check.needs_transaction_timeout and context.sweep_s > KAFKA_SWEEP_S:
        return f"the server's {SWEEP_SETTING} is longer than the kit waits"
    for api, _, version in (each.partition(":") for each in check.apis.split()):
        if not context.supports(api, int(version or 0)):
            return context.describe_missing(api, int(version or 0))
    return ""


def _await_rounds(workers: Sequence[Worker], schedule: Schedule, at_least_s: float) -> None:
    """Wait until each client has done `rounds_needed` more iterations of its work, and `at_least_s` has passed.

    If clients stall or are too slow, stop waiting. Their `gap` attribute then gets the reason, which marks their check
    as incomplete.
    """
    goals = {worker: worker.rounds + worker.rounds_needed for worker in workers}
    began_s = progressed_s = time.monotonic()
    left = 0
    while not schedule.is_cancelled:
        behind = [each for each in workers if each.is_alive() and each.goes_on() and each.rounds < goals[each]]
        left_before, left = left, sum(goals[each] - each.rounds for each in behind)
        if left != left_before:
            progressed_s = time.monotonic()
        elapsed_s = time.monotonic() - began_s
        if not behind and elapsed_s >= at_least_s:
            return
        if behind and (schedule.is_overdue(progressed_s) or elapsed_s > 3 * schedule.timeout_s):
            for each in behind:
                each.gap = f"{each.name} did not finish its work within {elapsed_s:.0f} s"
                each.gap += (
                    f": {each.last_failure}" if each.last_failure else "; a slow server needs a longer --timeout"
                )
            return
        time.sleep(0.05)


def _await_holders(workers: Sequence[Worker], timeout_s: float) -> None:
    """Wait until each client with `holds_across_restart` is ready for the restart, e.g. has a transaction open."""
    deadline_s = time.monotonic() + timeout_s
    for worker in (each for each in workers if each.holds_across_restart):
        while worker.is_alive() and not worker.is_holding:
            if time.monotonic() > deadline_s:
                worker.gap = f"{worker.name} was not ready for the restart"
                break
            time.sleep(0.02)


def _restart(command: str, scenes: Sequence[Scene], outcome: Outcome) -> None:
    context = scenes[0].context
    schedule = context.schedule

    def note(text: str) -> None:
        for scene in scenes:
            scene.ledger.outages.append(now(text))

    schedule.is_restarting = True
    workers = [worker for each in outcome.checks.values() for worker in each.workers]
    _await_holders(workers, schedule.timeout_s)
    for worker in workers:
        worker.note_restart()
    try:
        outcome.restarted = restart(command, context.server, schedule.timeout_s, note)
        with suppress(Failure):  # the readers report topics that are gone
            await_leaders(context, [scene.topic.name for scene in scenes])
    except RestartFailed as error:
        outcome.restart_error, schedule.is_cancelled = str(error), True
    schedule.restart_ended_s = time.monotonic()
    schedule.is_restarting = False
