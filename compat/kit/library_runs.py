"""Runs the installed client libraries against the tested server, to confirm whether each of them works with it.

Until then, the report only predicts this from the differences in responses. Each library runs the scenarios in
`compat/clients/uses.py`, such as producing or consuming in a group. The code calls a scenario a "use". Each library has
its own process. It reaches an existing server through the proxy in `guard/gate.py`, unless that server is disposable,
needs no TLS or SASL, and advertises no address that could lead to another server.

The results go into the report's client table. Each library also gets a row in `report["suites"]`, so that a failed
scenario affects the exit status, baselines and JUnit output like any other failed client test.
"""

from __future__ import annotations

import json
import os
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager, suppress
from typing import IO, Final, NamedTuple

from compat.clients.client_libraries import IN_CLIENT_TABLE
from compat.clients.scenario import PARTITIONS
from compat.clients.uses import (
    FAILED,
    GROUP,
    KIP_848,
    NOT_RUN,
    PASSED,
    PRODUCE,
    TIMED_OUT,
    TIMEOUT_STATUS,
    Order,
    stored_records,
)
from compat.harness.access import OPEN, accepts_repeated_nonce
from compat.harness.external import ExternalTarget
from compat.harness.kafka_jars import ROOT
from compat.kit import matrix, pairs
from compat.kit.case_comparison import warm_up
from compat.kit.client_versions import clients
from compat.kit.differential.recorded import RECORDED
from compat.kit.differential.run import NotServed, Run, SetupFailed, Topic, records_for
from compat.kit.findings.causes import OUTAGE, UNREACHABLE
from compat.kit.findings.sentences import one_line
from compat.kit.guard.gate import gated
from compat.kit.guard.rules import Refused
from compat.kit.report import LibraryRun, Report, SuiteCounts, SuiteRow, UseCell
from compat.kit.suite_runs import HAS_UNREACHABLE_ADDRESS
from klamm.kproto import records
from klamm.kproto.errors import KafkaError, ProtocolError
from klamm.kproto.messages.produce import ProduceRequest
from klamm.kproto.record_encoding import Record

TIMEOUT_S: Final = 13.0
"""The time limit for running all client libraries, which run concurrently.

It allows for Kafka, on which a new group can take six seconds to form.
"""
_EXTENSION_S: Final = 4.0
"""Whenever a library reports progress, it gets at least this much more time, in case the machine is busy.

The total never exceeds twice `TIMEOUT_S`.
"""
SUITE_SUFFIX: Final = " uses"
"""The suffix that is added to a client library's name to label its row in `report["suites"]`."""
AFTER_LIBRARIES: Final = ", after the client libraries"
"""The suffix for an error's key in `report["broken"]`, if the cleanup failed after the client libraries had run."""
_SETUP_TIMEOUT_S: Final = 3.0
_DETAIL_CHARACTERS_MAX: Final = 300
_SERVER_FAILURES: Final = (RuntimeError, OSError, ProtocolError, KafkaError, NotServed, Refused, IndexError)

Results = dict[str, dict[str, LibraryRun]]
"""The results of the library runs, by client name and then by scenario."""


class _Running(NamedTuple):
    process: subprocess.Popen[bytes]
    output: IO[bytes]
    log: IO[bytes]


def add_to(
    report: Report,
    wanted: pairs.PairSpec,
    note: Callable[[str], None],
    is_skipped: Callable[[str], bool] = lambda suite: False,
) -> None:
    """Run the client libraries against the tested server, and add the results to the report's `clients` and `suites`.

    `is_skipped` gets the name of a library's suite, and returns True to skip that library. If the server was given by
    address, this also checks whether it accepts the nonstandard SCRAM login of librdkafka before 2.6.1.
    """
    if "clients" not in report or any(cause["id"] == OUTAGE for cause in report["causes"]):
        return
    if ":" in wanted.left and (is_accepted := accepts_repeated_nonce(wanted.left, wanted.access)) is not None:
        report["accepts_old_librdkafka_scram"] = is_accepted
    rows = {row["client"]: row for row in report["clients"] if row["client"] in IN_CLIENT_TABLE}
    rows = {name: row for name, row in rows.items() if not is_skipped(IN_CLIENT_TABLE[name].folder)}
    unreachable = HAS_UNREACHABLE_ADDRESS if any(cause["id"] == UNREACHABLE for cause in report["causes"]) else ""
    obstacles = {name: unreachable or IN_CLIENT_TABLE[name].why_unavailable() for name in rows}
    chosen = {
        name: uses
        for name, row in rows.items()
        if not obstacles[name] and (uses := [use for use, cell in row["uses"].items() if _can_run(use, cell, wanted)])
    }
    note("running the client libraries")
    # Verifying addresses behind a load balancer needs the whole timeout, because a new topic must reach all brokers.
    if not any(cause["id"].startswith("address/") for cause in report["causes"]):
        wanted = wanted._replace(timeout_s=min(wanted.timeout_s, _SETUP_TIMEOUT_S))
    results = _run(wanted, chosen, report["broken"], note) if chosen else {}
    for name, row in rows.items():
        for use, result in results.get(name, {}).items():
            matrix.add_run(row["uses"][use], result)
        version = IN_CLIENT_TABLE[name].installed_version() or row["version"]
        suite: SuiteRow = {"suite": name + SUITE_SUFFIX, "version": version, "lost": {}, "gained": []}
        if name in results:
            suite["target"] = _suite_counts(row["uses"])
            suite["lost"] = suite["target"]["failed"]
        else:
            suite["not_run"] = obstacles[name] or "none of its uses can run on this server"
        report["suites"].append(suite)


def _can_run(use: str, cell: UseCell, wanted: pairs.PairSpec) -> bool:
    """Return whether to test a scenario, such as producing, with the real client library.

    If not, the report only predicts the result from the differences in the server's responses.
    """
    is_proxied = ":" in wanted.left and not (wanted.is_disposable and wanted.access == OPEN)
    if is_proxied and any(cause.endswith("/malformed-response") for cause in cell.get("tolerated", ())):
        return False  # the guard's proxy closes the connection at a malformed response that this client would accept
    # If the server lacks an optional feature, the client would just time out.
    return use in (PRODUCE, GROUP) or cell["predicted"] in (matrix.WORKS, matrix.BROKEN)


def _suite_counts(cells: Mapping[str, UseCell]) -> SuiteCounts:
    """Count one library's passed, failed and skipped scenarios. A timeout or a missing API counts as skipped."""
    runs = {use: cell["run"] for use, cell in cells.items() if "run" in cell}
    failed = {use: run["detail"] for use, run in runs.items() if run["outcome"] == FAILED and not cells[use]["missing"]}
    skipped = {use: run["detail"] for use, run in runs.items() if run["outcome"] != PASSED and use not in failed}
    passed = len(runs) - len(failed) - len(skipped)
    return {"passed": passed, "failed": failed, "skipped": skipped}


def _run(
    wanted: pairs.PairSpec, chosen: Mapping[str, Sequence[str]], broken: dict[str, str], note: Callable[[str], None]
) -> Results:
    """Run each client library's scenarios in `chosen` against the tested server, and return the results.

    If the cleanup fails afterwards, its error is added to the dict `broken`.
    """
    results: Results = {}
    ends: dict[str, str] = {}
    why_not = ""
    spec = wanted._replace(right=RECORDED)
    try:
        with pairs.running(spec, ends=ends) as pair:
            if prefix := pair.plan().prefix:
                note(f"the client libraries change only what begins with {prefix}\n")
            if isinstance(pair.left, ExternalTarget) and pair.left.server.unreachable:
                why_not = HAS_UNREACHABLE_ADDRESS
            else:
                warm_up(pair)
                results = _run_on(pair, chosen)
    except _SERVER_FAILURES as error:
        why_not = f"the kit could not prepare the topics: {error}"
    broken |= {name + AFTER_LIBRARIES: why for name, why in ends.items()}
    return {
        name: {use: results.get(name, {}).get(use) or _result(NOT_RUN, why_not) for use in uses}
        for name, uses in chosen.items()
    }


def _run_on(pair: pairs.Pair, chosen: Mapping[str, Sequence[str]]) -> Results:
    now_ms = int(time.time() * 1000)
    topics = _create_topics(pair, chosen, now_ms)
    with ExitStack() as stack:
        gates = {name: stack.enter_context(gated(pair.left, needs_probe=not at)) for at, name in enumerate(chosen)}
        processes = {}
        for name, (entrance, _) in gates.items():
            library, is_idempotent = IN_CLIENT_TABLE[name], clients()[name]["is_idempotent_by_default"]
            order = Order(library.folder, library.options, entrance.bootstrap, is_idempotent, topics[name], now_ms)
            processes[name] = stack.enter_context(_started(order))
        _wait(list(processes.values()))
        results = {
            name: outcomes(chosen[name], _text(output), _text(log), process.poll())
            for name, (process, output, log) in processes.items()
        }
        for name, (_, refusals) in gates.items():
            for result in results[name].values():
                if refusals and result["outcome"] != PASSED:  # the guard may be the cause, so the server is not blamed
                    result |= _result(NOT_RUN, f"the guard refused a request of the library: {refusals[0]}")
    return results


def _wait(processes: Sequence[_Running]) -> None:
    """Wait until all client library processes exit, or until the time limit. New output extends the limit."""
    deadline, printed = time.monotonic() + TIMEOUT_S, 0
    limit = deadline + TIMEOUT_S
    while time.monotonic() < min(deadline, limit) and any(one.process.poll() is None for one in processes):
        time.sleep(0.05)
        if (size := sum(os.fstat(one.output.fileno()).st_size for one in processes)) > printed:
            deadline, printed = max(deadline, time.monotonic() + _EXTENSION_S), size


def _create_topics(pair: pairs.Pair, chosen: Mapping[str, Sequence[str]], now_ms: int) -> dict[str, dict[str, str]]:
    """Create the topics for the scenarios, and return their names by client and scenario.

    All consumer groups read one shared, prefilled topic. Each producer gets its own.
    """
    if isinstance(pair.left, ExternalTarget):
        pair.left.topics.pinned_for_old_records.clear()
    run = Run(pair.left, "libraries", pair.plan())
    run.client.retries = True
    try:
        shared = run.topic(PARTITIONS)
        _fill(run, shared, now_ms)
        return {
            name: {use: (shared if use in (GROUP, KIP_848) else run.topic(PARTITIONS)).name for use in uses}
            for name, uses in chosen.items()
        }
    finally:
        run.close()


def _fill(run: Run, topic: Topic, now_ms: int) -> None:
    stored = stored_records(now_ms)
    for partition in sorted({record.partition for record in stored}):
        rows = [
            Record(offset=offset, timestamp=one.timestamp_ms, key=one.key, value=one.value, headers=one.headers)
            for offset, one in enumerate(one for one in stored if one.partition == partition)
        ]
        response = run.quiet(ProduceRequest, 7, **records_for(topic, records.build_batch(rows), partition))
        if code := response.responses[0].partition_responses[0].error_code:
            raise SetupFailed(f"Produce fails with error {code}")


@contextmanager
def _started(order: Order) -> Iterator[_Running]:
    """Run one client library's scenarios in a child process. When the block exits, kill it and its children."""
    command = [sys.executable, "-m", "compat.clients.uses", json.dumps(order._asdict())]
    with tempfile.TemporaryFile("a+b") as output, tempfile.TemporaryFile("a+b") as log:
        process = subprocess.Popen(
            command, cwd=ROOT, stdin=subprocess.DEVNULL, stdout=output, stderr=log, start_new_session=True
        )
        try:
            yield _Running(process, output, log)
        finally:
            if sys.platform != "win32":
                with suppress(ProcessLookupError, PermissionError):
                    os.killpg(process.pid, signal.SIGKILL)
            process.kill()
            process.wait()


def _text(file: IO[bytes]) -> str:
    file.seek(0)
    return file.read().decode(errors="replace")


def outcomes(uses: Sequence[str], output: str, log: str, status: int | None) -> dict[str, LibraryRun]:
    """Parse a library process's output into a result per scenario. `status` is its exit status, or None if running."""
    events: dict[str, dict[str, str]] = {use: {} for use in uses}
    for line in output.splitlines():
        with suppress(ValueError, KeyError, TypeError):  # a library may print too
            event = json.loads(line)
            events[event["use"]] |= event
    last_logged = log.strip().rpartition("\n")[2]
    results = {}
    for use, event in events.items():
        if "step" not in event:
            results[use] = _result(NOT_RUN, f"the library did not start: {last_logged or 'it took too long'}")
        elif event.get("outcome") == PASSED:
            results[use] = _result(PASSED, "")
        elif event.get("outcome") == FAILED:
            results[use] = _result(FAILED, f"while {event['step']}: {event['detail']}")
        elif event.get("outcome") == TIMED_OUT or status in (None, TIMEOUT_STATUS):
            results[use] = _result(TIMED_OUT, f"timed out while {event['step']}")
        else:
            results[use] = _result(FAILED, f"while {event['step']}: the library crashed with exit status {status}")
    return results


def _result(outcome: str, detail: str) -> LibraryRun:
    return {"outcome": outcome, "detail": one_line(detail)[:_DETAIL_CHARACTERS_MAX]}
