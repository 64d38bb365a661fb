"""Measures the kit with the bugs of `bug_list.py`: each must be reported as one cause with the expected grade.

The kit runs as a user runs it, against a running server, with the report of a clean klamm as the baseline.
"""

from __future__ import annotations

import json
import subprocess
import sys
from collections.abc import Callable, Mapping
from functools import cache
from pathlib import Path
from typing import Any, Final, NamedTuple

import pytest

from compat.harness.kafka_jars import ROOT
from compat.harness.providers import PlainKlamm, klamm_defaults
from compat.kit.bug_list import BUGS
from compat.kit.injected_bugs import NO_BUG, BuggyKlamm
from compat.kit.pairs import SETTINGS

Selection = tuple[str, ...]
"""The options that select the cases of a run."""

QUICK: Final[Selection] = ("--quick", "--skip", "load.*")
"""Without the workload, which reports some of the bugs again as causes of its own."""
IN_CI: Final = {
    "retry-is-appended-again": "everyday.idempotence",
    "sequence-error-has-message": "everyday.idempotence",
    "missing-offset-is-zero": "everyday.committed_offsets",
    "missing-offset-has-null-metadata": "everyday.committed_offsets",
}
"""The bugs that CI checks, each with the case that shows it."""
_SETTINGS: Final = {**klamm_defaults(), **SETTINGS}


class Run(NamedTuple):
    status: int
    report: Mapping[str, Any]


RunWithBug = Callable[[str, Selection], Run]


def _run_kit(klamm: PlainKlamm, report: Path, *options: str) -> Run:
    command = [sys.executable, "-m", "klamm", "compat", "run", "--bootstrap", klamm.bootstrap]
    command += ["--against", "recorded", "--no-suites", "--json", str(report), *options]
    try:
        with klamm:
            finished = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False)
    finally:
        klamm.remove()
    assert finished.returncode in (0, 1) and report.exists(), finished.stderr
    return Run(finished.returncode, json.loads(report.read_text()))


@pytest.fixture(scope="module")
def run_with_bug(tmp_path_factory: pytest.TempPathFactory) -> RunWithBug:
    """Return a function that runs the kit against a bug. Runs with the same selection share a baseline."""

    @cache
    def baseline(selection: Selection) -> Path:
        path = tmp_path_factory.mktemp("reports") / "clean.json"
        _run_kit(PlainKlamm(_SETTINGS), path, *selection)
        return path

    def run(name: str, selection: Selection) -> Run:
        clean = baseline(selection)
        report = clean.with_name(f"{name}.json")
        return _run_kit(BuggyKlamm(name, _SETTINGS), report, *selection, "--baseline", str(clean))

    return run


def _worse_causes(report: Mapping[str, Any]) -> dict[str, str]:
    """Return the grades of the causes that are new or worse, by id. A merged id counts as the cause that includes it.

    A change without a cause, such as a broken case, is returned with its reason in place of a grade.
    """
    causes = {part["id"]: cause for cause in report["causes"] for part in (cause, *cause["also"])}
    grades = {}
    for change in report["baseline"]["worse"]:
        cause = causes.get(change["cause"], {"id": change["cause"] or change["case"], "grade": change["why"]})
        grades[cause["id"]] = cause["grade"]
    return grades


def _assert_one_cause(name: str, run: Run) -> None:
    grades = _worse_causes(run.report)
    assert (run.status, list(grades.values())) == (1, [BUGS[name].grade]), f"{grades}; {BUGS[name].why}"


OTHER_CASE = pytest.mark.only_in_all("the bugs of everyday.idempotence have the same two grades")


@pytest.mark.parametrize(
    "name",
    [pytest.param(name, marks=[] if case == "everyday.idempotence" else [OTHER_CASE]) for name, case in IN_CI.items()],
)
def test_one_case_shows_the_bug(name: str, run_with_bug: RunWithBug) -> None:
    _assert_one_cause(name, run_with_bug(name, ("--only", IN_CI[name])))


@pytest.mark.soak("runs the kit for each injected bug")
@pytest.mark.parametrize("name", BUGS)
def test_bug_is_one_cause_with_its_grade(name: str, run_with_bug: RunWithBug) -> None:
    _assert_one_cause(name, run_with_bug(name, QUICK))


@pytest.mark.soak("runs the kit for each injected bug")
def test_nothing_is_worse_without_a_bug(run_with_bug: RunWithBug) -> None:
    run = run_with_bug(NO_BUG, QUICK)
    assert (run.status, _worse_causes(run.report)) == (0, {})
