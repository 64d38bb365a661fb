"""Runs `klamm explore` as a user would, and compares its JSON file with an application's planted bugs."""

from __future__ import annotations

import json
import os
import shlex
import subprocess
import sys
import tempfile
import time
from collections import Counter
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from compat.features.explore.corpus import Application
from compat.harness.kafka_jars import ROOT
from compat.harness.postgres import postgres

TIMEOUT_S = 1800

Result = dict[str, Any]
"""One call of `klamm explore`: its `status`, `output`, `seconds`, `load` and JSON `report`, and what was concluded."""


@contextmanager
def _with_database(arguments: Sequence[str]) -> Iterator[tuple[list[str], dict[str, str] | None]]:
    """Start PostgreSQL if the arguments have `--dependency postgres=ADDRESS`, and yield arguments and environment.

    The new server's address replaces ADDRESS, which in a replay command is that of a server that has stopped.
    """
    words = list(arguments)
    dependencies = [index + 1 for index, word in enumerate(words) if word == "--dependency"]
    index = next((index for index in dependencies if words[index].startswith("postgres=")), None)
    if index is None:
        yield words, None
        return
    with postgres() as server:
        words[index] = f"postgres={server.address}"
        yield words, server.environment


def explore(arguments: Sequence[str]) -> Result:
    """Run `klamm explore`. The result has an `error` if the command gave no verdicts."""
    with (
        _with_database(arguments) as (words, environment),
        tempfile.TemporaryDirectory(prefix="explore-corpus-") as folder,
    ):
        started = time.monotonic()
        report_file, output_file = Path(folder) / "report.json", Path(folder) / "output"
        command = [sys.executable, "-m", "klamm", "explore", "--json", str(report_file), *words]
        with output_file.open("wb") as output:
            try:
                status = subprocess.call(
                    command, cwd=ROOT, env=environment, stdin=subprocess.DEVNULL, stdout=output, stderr=output,
                    timeout=TIMEOUT_S,
                )  # fmt: skip
            except subprocess.TimeoutExpired:
                status = None
        report = json.loads(report_file.read_bytes()) if report_file.exists() else {"findings": [], "runs": []}
        text = output_file.read_text("utf-8", errors="replace")
    error = None
    if status is None:
        error = f"no result after {TIMEOUT_S} s"
    elif status not in (0, 1) or not report["runs"]:
        error = f"exit status {status}: {text[-2000:]}"
    return {
        "error": error,
        "status": status,
        "seconds": round(time.monotonic() - started, 1),
        "load": round(os.getloadavg()[0], 1),
        "output": text,
        "report": report,
    }


def find_bugs(application: Application) -> Result:
    """Explore the buggy version. `bugs` maps each planted bug to the faults that showed it."""
    result = explore(application.arguments(fixed=False))
    findings = result["report"]["findings"]
    bugs = {
        bug.name: [finding["fault"] for finding in findings if bug.is_shown_by(finding["verdict"], finding["fault"])]
        for bug in application.bugs
    }
    return {"application": application.name, "bugs": bugs, **result}


def find_alarms(application: Application) -> Result:
    """Explore the corrected version. `alarms` has the findings that would fail a user's build.

    These are `lost` and `stuck`, and with `--exactly-once` also `duplicated`, `read_aborted` and `wrong_value`.
    """
    result = explore(application.arguments(fixed=True))
    alarms = [finding for finding in result["report"]["findings"] if finding["is_failure"]]
    return {"application": application.name, "alarms": alarms, **result}


def replay(name: str, finding: dict[str, Any], times: int) -> Result:
    """Run the replay command of a finding in the application `name`, with its `--replay` repeated `times` times.

    Each repetition has its own cluster and processes, but all share the clean runs. `verdicts` counts their results.
    """
    words = shlex.split(finding["replay"])
    if words[:2] != ["klamm", "explore"]:
        raise ValueError(f"the replay command does not begin with `klamm explore`: {finding['replay']}")
    result = explore(["--replay", finding["fault"]] * (times - 1) + words[2:])
    return {
        "application": name,
        "fault": finding["fault"],
        "expected": finding["verdict"],
        "verdicts": Counter(run["verdict"] for run in result["report"]["runs"]),
        **result,
    }
