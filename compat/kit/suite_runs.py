"""Runs client libraries' test suites on the reference and on the tested server.

The tested server must pass every test on a suite's allow-list. A suite with failures is retried once, because clients'
own tests have timeouts of a second or two, which a busy machine can exceed.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Sequence
from dataclasses import replace
from typing import Literal

from compat.clients.suites import Result, Suite, judge
from compat.harness.external import ExternalTarget
from compat.harness.providers import OwnedTarget
from compat.harness.targets import Target
from compat.kit.differential.recorded import RECORDED
from compat.kit.guard.gate import INVALID_NAME, NOT_CONFINED, gated
from compat.kit.pairs import PairSpec
from compat.kit.report import SuiteRow

_SETTINGS: dict[str, str] = {}
BADLY = "the suite itself"
"""The placeholder test name under which a failure is reported if a suite crashes before reporting its tests."""
HAS_UNREACHABLE_ADDRESS = "clients would follow an advertised address that does not lead to this server"
"""The reason for running no client library if an advertised address is wrong.

Another cluster may be at that address, and the library would write to it.
"""

_Side = Literal["against", "target"]


def run(
    wanted: PairSpec,
    suites: Sequence[Suite],
    note: Callable[[str], None],
    known: Sequence[SuiteRow] = (),
    save: Callable[[list[SuiteRow]], None] = lambda rows: None,
) -> list[SuiteRow]:
    """Run the suites on both brokers, and return one row per suite. After each suite, `save` is called with all rows.

    To resume an unfinished run, pass its rows as `known`. Suites that have a result there are not run again.
    """
    before = {(row["suite"], row["version"]): row for row in known}
    rows = [before.get((suite.name, suite.version), _empty(suite)) for suite in suites]
    is_guarded = wanted.has_address and not wanted.is_disposable
    servers: dict[_Side, str] = {"against": wanted.right, "target": wanted.left}
    for side, name in servers.items():
        open_rows = [(suite, row) for suite, row in zip(suites, rows, strict=True) if _is_open(row, side)]
        if not open_rows or name == RECORDED:
            continue
        with wanted.make(name, _SETTINGS) as broker:
            if isinstance(broker, ExternalTarget) and broker.server.guard:
                note(f"the suites change only what begins with {broker.server.guard.prefix}\n")
            if isinstance(broker, ExternalTarget) and (broker.server.unreachable or broker.server.unverified):
                broker.probe_topics(wanted.timeout_s)  # this gives the advertised addresses the whole timeout
            for suite, row in open_rows:
                note(f"suite {suite.name} on {broker.name}")
                began = time.monotonic()
                _run_one(suite, broker, row, side, is_guarded)
                note(f"suite {suite.name} on {broker.name}: {_summary(row, side)}, {time.monotonic() - began:.0f} s\n")
                save(rows)
    return rows


def _empty(suite: Suite) -> SuiteRow:
    return {"suite": suite.name, "version": suite.version, "lost": {}, "gained": []}


def _is_open(row: SuiteRow, side: _Side) -> bool:
    return side not in row or BADLY in row[side]["failed"]


def _run_one(suite: Suite, broker: OwnedTarget, row: SuiteRow, side: _Side, is_guarded: bool) -> None:
    if why := _why_not_run(suite, broker, is_guarded):
        row["not_run"] = why
        return
    row.pop("not_run", None)
    if is_guarded and suite.run_confined:
        suite = replace(suite, run=suite.run_confined)
    with gated(broker) as (target, refusals):
        result = _result(suite, target)
        if result.failed:
            result = either(result, _result(suite, target))
    if refusals and result.failed and INVALID_NAME not in result.skipped.values():  # unexpected refusals
        why = f"the guard refused a request of the suite: {refusals[0]}"
        result = Result(result.passed, {}, {**result.skipped, **dict.fromkeys(result.failed, why)})
        row["left_out"] = why
    row[side] = {"passed": len(result.passed), "failed": dict(result.failed), "skipped": dict(result.skipped)}
    if side == "target":
        row["lost"], row["gained"] = judge(suite, result)
        if is_guarded:
            ran = {*result.passed, *result.failed, *result.skipped}
            if BADLY not in ran:
                if row["lost"].keys() - ran:
                    row.setdefault("left_out", NOT_CONFINED)
                row["lost"] = {test: why for test, why in row["lost"].items() if test in result.failed}


def _why_not_run(suite: Suite, broker: OwnedTarget, is_guarded: bool) -> str:
    if isinstance(broker, ExternalTarget) and broker.server.unreachable:
        return HAS_UNREACHABLE_ADDRESS
    if is_guarded and suite.run_confined is None:
        return NOT_CONFINED
    missing = suite.missing()
    return f"not installed: {', '.join(missing)}" if missing else ""


def either(first: Result, second: Result) -> Result:
    """Merge the results of a suite's first run and its retry. A test passes if it passed in either run.

    The retry alone is not enough, because some tests pass only the first time that they run on a broker.
    """
    if BADLY in first.failed:
        return second
    passed_later = set(second.passed) & first.failed.keys()
    failed = {name: why for name, why in first.failed.items() if name not in passed_later}
    return Result([*first.passed, *sorted(passed_later)], failed, first.skipped)


def _result(suite: Suite, broker: Target) -> Result:
    try:
        return suite.run(broker)
    except Exception as error:
        return Result([], {BADLY: f"{type(error).__name__}: {str(error)[:300]}"})


def _summary(row: SuiteRow, side: _Side) -> str:
    if side not in row:
        return row["not_run"]
    found = row[side]
    return f"{found['passed']} passed, {len(found['failed'])} failed, {len(found['skipped'])} skipped"
