"""Defines `Suite`, a client library's tests as the compatibility kit runs them, and finds all suites.

Each client or application folder declares its suites as `SUITES` in its `suite.py`. A suite gets a running broker and
returns the outcome of each test. Its allow-list is a file that names the tests that klamm must pass. Tests are never
removed from that file.
"""

from __future__ import annotations

import importlib
import os
import re
import shutil
import subprocess
import sys
import tempfile
import xml.etree.ElementTree as ET
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from importlib.metadata import PackageNotFoundError, version
from pathlib import Path
from typing import NamedTuple

from compat.harness.kafka_jars import ROOT
from compat.harness.targets import Target

_HERE = Path(__file__).resolve().parent
_TESTING = ("pytest", "pytest-asyncio", "pytest-timeout")
_COMMENT = re.compile(r"(?:^|\s+)#")


@dataclass(frozen=True)
class Result:
    """The outcomes of a suite's tests. `failed` and `skipped` map each test's name to a one-line reason."""

    passed: Sequence[str]
    failed: Mapping[str, str] = field(default_factory=dict)
    skipped: Mapping[str, str] = field(default_factory=dict)


@dataclass(frozen=True)
class Suite:
    """The tests of one client library.

    `run(target)` runs them against `target.bootstrap`, and must not stop the broker. `allow_list` is the file that
    lists the tests that klamm must pass. If it is None, klamm must pass all tests.
    """

    name: str
    version: str
    run: Callable[[Target], Result]
    allow_list: Path | None = None
    needs: Sequence[str] = ()
    """Programs that must be on the path."""
    packages: Sequence[str] = ()
    """Python packages that must be installed."""
    run_confined: Callable[[Target], Result] | None = None
    """The function to call instead of `run` on a server whose existing data must not be changed.

    It runs only the tests that get all their topic and group names from `scenario.free_name`.
    """

    def missing(self) -> list[str]:
        """Return the required programs and packages that are not installed."""
        programs = [program for program in self.needs if shutil.which(program) is None]
        packages = [name for name in self.packages if not version_of(name)]
        return programs + [f"{name} (add it to klamm's Python environment)" for name in packages]


def version_of(package: str) -> str:
    """Return the version of a Python package, or "" if it is not installed."""
    try:
        return version(package)
    except PackageNotFoundError:
        return ""


class Judgement(NamedTuple):
    """How a suite's results differ from its allow-list, the list of tests that must pass."""

    lost: dict[str, str]
    """The tests on the allow-list that did not pass, each with the reason."""
    gained: list[str]
    """The tests that passed, but are not on the allow-list yet."""


def read_list(path: Path) -> dict[str, str]:
    """Read a file with lines like `test` or `test  # reason`, and return the reason for each test."""
    tests: dict[str, str] = {}
    for line in path.read_text().splitlines():
        test, *reason = _COMMENT.split(line, maxsplit=1)
        if test.strip():
            tests[test.strip()] = reason[0].strip() if reason else ""
    return tests


def judge(suite: Suite, result: Result) -> Judgement:
    """Compare a result with the suite's allow-list."""
    if suite.allow_list is None:
        return Judgement(dict(result.failed), [])
    allowed = read_list(suite.allow_list) if suite.allow_list.exists() else {}
    passed = set(result.passed)
    reasons = {**result.skipped, **result.failed}
    lost = {test: reasons.get(test, "did not run") for test in allowed if test not in passed}
    return Judgement(lost, sorted(passed - allowed.keys()))


def suite_modules() -> dict[str, str]:
    """Find each client and application folder that has a `suite.py`, and return {folder name: module name}."""
    paths = sorted(_HERE.parent.glob("*/*/suite.py"), key=lambda path: path.parent.name)
    return {path.parent.name: f"compat.{path.parts[-3]}.{path.parent.name}.suite" for path in paths}


def all_suites() -> list[Suite]:
    """Return the suites of all folders that have a `suite.py`, sorted by folder."""
    suites: list[Suite] = []
    for folder, module in suite_modules().items():
        try:
            suites += importlib.import_module(module).SUITES
        except ModuleNotFoundError as error:
            if error.name is None or error.name.partition(".")[0] in ("compat", "klamm"):
                raise
            suites.append(Suite(folder, "", _not_run, packages=(error.name.partition(".")[0].replace("_", "-"),)))
    return suites


def _not_run(target: Target) -> Result:
    raise RuntimeError("a suite whose packages are missing cannot run")


def run_pytest(target: Target, *arguments: str, timeout_s: float = 540) -> Result:
    """Run pytest against the target's address, and return the outcome of each test.

    The target is either a broker that the kit started, or the proxy that protects an existing server's data. Tests that
    restart their broker (fixture `fresh_target`) are skipped.
    """
    with tempfile.TemporaryDirectory(prefix="compat-suite-") as place:
        report = Path(place) / "report.xml"
        command = [
            sys.executable, "-m", "pytest", *arguments, "--target", target.bootstrap, "-q", "-p", "no:cacheprovider",
            "--disposable", f"--junitxml={report}",
        ]  # fmt: skip
        done = subprocess.run(
            command, cwd=ROOT, env=dict(os.environ), stdin=subprocess.DEVNULL, capture_output=True, text=True,
            timeout=timeout_s, check=False,
        )  # fmt: skip
        if not report.exists():
            raise RuntimeError(
                f"pytest {' '.join(arguments)} ended without a report:\n{(done.stdout + done.stderr)[-2000:]}"
            )
        return read_junit(report)


def pytest_suite(
    folder: str, version: str, needs: Sequence[str] = (), tests: str = "", packages: Sequence[str] = ()
) -> Suite:
    """Build a `Suite` that runs pytest for one client library.

    It runs the shared `test_clients.py`, and the files in the library's `folder` that match the glob `tests`.
    Its allow-list is `pytest.allow` in that folder.
    """
    paths = [_HERE / "test_clients.py", *sorted((_HERE / folder).glob(tests) if tests else ())]
    return Suite(
        folder,
        version,
        lambda target: run_pytest(target, "--client", folder, *map(str, paths)),
        _HERE / folder / "pytest.allow",
        needs,
        (*_TESTING, *packages),
        run_confined=lambda target: run_pytest(target, "--client", folder, "-m", "confined", *map(str, paths)),
    )


def read_junit(path: Path) -> Result:
    """Read a JUnit report, such as those that pytest and gotestsum write."""
    passed, failed, skipped = [], {}, {}
    for test in ET.parse(path).getroot().iter("testcase"):
        name = f"{test.get('classname', '').rpartition('.')[2]}::{test.get('name', '')}"
        bad = test.find("failure") if test.find("failure") is not None else test.find("error")
        gone = test.find("skipped")
        if bad is not None:
            failed[name] = _line(bad)
        elif gone is not None:
            skipped[name] = _line(gone)
        else:
            passed.append(name)
    return Result(passed, failed, skipped)


def _line(node: ET.Element) -> str:
    text = node.get("message") or node.text or ""
    return text.strip().partition("\n")[0][:300]
