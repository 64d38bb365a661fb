"""Runs the workload for `klamm compat run`, and adds its outcome to the report."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from contextlib import ExitStack
from typing import Final

from compat.harness.external import ExternalTarget
from compat.history.anomalies import Kind
from compat.kit import matrix
from compat.kit.findings.causes import OUTAGE, cause_row
from compat.kit.findings.grades import Grade
from compat.kit.findings.sentences import one_line
from compat.kit.pairs import PairSpec
from compat.kit.report import Cause, CheckRow, Example, Report
from compat.kit.workload import load
from compat.kit.workload.checks import CHECKS
from compat.kit.workload.dead_producer import SWEEP_SETTING
from compat.kit.workload.load import CheckRun, Outcome
from klamm.system.command_lines import join_command

PASSED, FAILED, NOT_TESTED = "passed", "failed", "not tested"
ALL_CHECKS: Final = "load.*"
SETUP, CLEANUP = "the workload", "the cleanup of the workload"
"""The keys under which `report["broken"]` stores an error in the workload's setup or cleanup."""
_SETTINGS: Final = {SWEEP_SETTING: "1000"}
"""Broker settings for a server that the kit starts itself, so that it aborts timed-out transactions sooner."""


def add_checks(
    report: Report,
    wanted: PairSpec,
    names: Sequence[str],
    restart: str,
    rerun: str,
    note: Callable[[str], None],
) -> None:
    """Run the named checks, and add their results to `report["workload"]` and any bugs to `report["causes"]`.

    `rerun` is the command line that tests the same server again. Each bug's reproduction command is built from it.
    """
    if any(cause["id"] == OUTAGE for cause in report["causes"]):
        outcome = Outcome({name: CheckRun(gap="the server had stopped responding") for name in names})
    else:
        outcome = _run(report, wanted, names, restart, note)
    if outcome.restart_error:
        report["broken"]["--restart"] = one_line(outcome.restart_error)
    report["workload"] = {
        "restarted_brokers": outcome.restarted,
        "topic_settings": outcome.topic_settings,
        "checks": [_check_row(name, each) for name, each in outcome.checks.items()],
    }
    if restart:
        rerun += f" {join_command(['--restart', restart])}"
    causes = [row for kind in Kind if (row := _cause(kind, outcome, rerun))]
    if outcome.is_server_gone:
        summary, effect = "The server stopped responding under load.", "Ordinary clients can bring the server down."
        if requests := _unanswered_requests(outcome):
            effect += f" These requests got no response, oldest first: {', '.join(requests)}."
        example: Example = {"case": ALL_CHECKS, "api": "ApiVersions", "target": "no response", "reference": "responds"}
        causes.append(cause_row(OUTAGE, Grade.SERIOUS, summary, effect, example, f"{rerun} --only '{ALL_CHECKS}'"))
    report["causes"][:0] = causes
    report["grades"][Grade.SERIOUS] += len(causes)


def _run(report: Report, wanted: PairSpec, names: Sequence[str], restart: str, note: Callable[[str], None]) -> Outcome:
    serious = (cause for cause in report["causes"] if cause["grade"] == Grade.SERIOUS)
    faulty = {
        (api, version) for cause in serious for api, versions in cause["versions"].items() for version in versions
    }
    outcome = None
    try:
        with ExitStack() as stack:
            target = wanted.make(wanted.left, _SETTINGS)
            stack.callback(target.remove)
            target.start()
            if not isinstance(target, ExternalTarget):
                target = ExternalTarget(target.bootstrap, is_disposable=True)
                target.start()
            if guard := target.server.guard:
                note(f"the workload changes only what begins with {guard.prefix}, and removes it at the end\n")
            target.probe_topics(wanted.timeout_s)
            outcome = load.run(target, names, load.Options(wanted.timeout_s, restart, faulty), note)
            is_expected = outcome.restarted or not outcome.restart_error
            outcome.is_server_gone = bool(is_expected) and not target.is_there(wanted.timeout_s)
    except RuntimeError as error:
        if outcome is None and not report["cases"]:
            raise
        report["broken"][SETUP if outcome is None else CLEANUP] = one_line(str(error))
    return outcome or Outcome({name: CheckRun(gap="the workload could not start") for name in names})


def _unanswered_requests(outcome: Outcome) -> list[str]:
    """Name the API versions that the clients were waiting for when the server went down."""
    pending = [worker.unanswered for run in outcome.checks.values() for worker in run.workers if worker.unanswered]
    pending.sort(key=lambda request: request.sent_s)
    return list(dict.fromkeys(f"{request.api} v{request.version}" for request in pending))


def _cause_id(kind: Kind) -> str:
    return f"load/{kind.name.lower().replace('_', '-')}"


def _check_row(name: str, run: CheckRun) -> CheckRow:
    ledger = run.ledger
    causes = [_cause_id(kind) for kind in Kind if ledger and ledger.anomaly_counts[kind]]
    records, transactions, commits = (
        (ledger.acknowledged, len(ledger.transactions), ledger.commits()) if ledger else (0, 0, 0)
    )
    return {
        "check": name,
        "guarantee": CHECKS[name].guarantee,
        "result": FAILED if causes else NOT_TESTED if run.gap else PASSED,
        "reason": "" if causes else one_line(run.gap),
        "causes": causes,
        "records": records,
        "transactions": transactions,
        "commits": commits,
    }


def _cause(kind: Kind, outcome: Outcome, rerun: str) -> Cause | None:
    ledgers = {
        name: run.ledger for name, run in outcome.checks.items() if run.ledger and run.ledger.anomaly_counts[kind]
    }
    if not ledgers:
        return None
    name, ledger = next(iter(ledgers.items()))
    example = min((each for each in ledger.anomalies if each.kind == kind), key=lambda each: len(each.history))
    history = [one_line(line) for line in example.lines(ledger.start_s)]
    facts: Example = {"case": name, "target": history[-1].partition(": ")[2], "reference": CHECKS[name].guarantee}
    row = cause_row(_cause_id(kind), Grade.SERIOUS, kind.summary, kind.effect, facts, f"{rerun} --only {name}")
    count = sum(each.anomaly_counts[kind] for each in ledgers.values())
    return row | {"cases": [*ledgers], "anomalies": count, "history": history}


def correct_verdicts(report: Report) -> None:
    """Downgrade the report's "works" verdict for each feature and client whose checks under load did not pass."""
    for row in report.get("workload", {}).get("checks", ()) if "features" in report else ():
        check = CHECKS[row["check"]]
        if row["result"] == FAILED or (row["result"] == NOT_TESTED and not check.needs_restart):
            matrix.add_failed_check(report, check.feature, row["causes"], concerns_clients=not check.needs_restart)
