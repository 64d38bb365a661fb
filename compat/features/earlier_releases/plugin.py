"""The pytest plugin for a release's tree: skips the tests that `skipped.json` names, and writes `outcomes.json`."""

from __future__ import annotations

import json
import os
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from compat.features.earlier_releases.verdict import ONLY_IN_ALL_CASE, SOAK_CASE

_outcomes: dict[str, tuple[str, str]] = {}
"""Node id -> the outcome, and the failure or the reason for the skip."""


class Removed:
    """Stands for an internal name that klamm no longer has, so that only the tests that use it fail.

    While pytest collects, it accepts the usual operations: a file's constants and decorators must not keep the file's
    other tests from running.
    """

    is_collecting = False

    def __init__(self, name: str) -> None:
        self._name = name

    def __call__(self, *arguments: object, **named: object) -> Removed:
        if not Removed.is_collecting:
            raise AttributeError(f"{self._name} no longer exists")
        return self

    __getitem__ = __or__ = __ror__ = __add__ = __radd__ = __mul__ = __rmul__ = __call__

    def __getattr__(self, name: str) -> Removed:
        if name.startswith(("_", "pytest")):  # pytest looks for such attributes to recognize fixtures and marks
            raise AttributeError(f"{self._name} no longer exists")
        return self()

    def __iter__(self) -> Iterator[Removed]:
        self()
        return iter(())

    def __mro_entries__(self, bases: object) -> tuple[type, ...]:
        self()
        return ()


def pytest_collection() -> None:
    Removed.is_collecting = True


def pytest_collection_finish() -> None:
    Removed.is_collecting = False


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--skip-soak-cases", action="store_true", help="skip the cases that the release's CI left out")
    parser.addoption("--skip-only-in-all", action="store_true", help="skip the cases that only `.ci/run all` ran")


def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    skipped = json.loads((config.rootpath / "skipped.json").read_text("utf-8"))
    for item in items:
        if reason := skipped.get(item.nodeid) or skipped.get(item.nodeid.partition("[")[0]):
            item.add_marker(pytest.mark.skip(reason))
        elif config.getoption("--skip-soak-cases") and item.get_closest_marker("soak"):
            item.add_marker(pytest.mark.skip(SOAK_CASE))
        elif config.getoption("--skip-only-in-all") and item.get_closest_marker("only_in_all"):
            item.add_marker(pytest.mark.skip(ONLY_IN_ALL_CASE))


def pytest_collectreport(report: pytest.CollectReport) -> None:
    if report.failed:
        _outcomes[report.nodeid] = "failed", report.longreprtext


def pytest_runtest_logreport(report: pytest.TestReport) -> None:
    if report.failed:
        output = "".join(f"\n{text}" for _, text in report.sections)[-2000:]
        if _outcomes.get(report.nodeid, ("",))[0] != "failed":
            _outcomes[report.nodeid] = "failed", report.longreprtext + output
    elif report.skipped:
        location: Any = report.longrepr
        reason = location[2] if isinstance(location, tuple) else "expected to fail"
        _outcomes[report.nodeid] = "skipped", reason.removeprefix("Skipped: ")
    elif report.when == "call":
        _outcomes[report.nodeid] = "passed", ""


def pytest_sessionfinish(session: pytest.Session) -> None:
    if "PYTEST_XDIST_WORKER" not in os.environ:
        Path(session.config.rootpath, "outcomes.json").write_text(json.dumps(_outcomes), "utf-8")
