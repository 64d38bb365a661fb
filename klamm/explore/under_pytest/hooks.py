"""The pytest hooks that repeat each test with klamm's fixtures, once for each fault."""

from __future__ import annotations

import os
import shlex
from collections.abc import Generator
from functools import partial
from typing import Any, Final

import pytest
from _pytest.runner import runtestprotocol

from klamm import testing
from klamm.explore import text
from klamm.explore.findings import Outcome, confirmed
from klamm.explore.outputs import Expectation
from klamm.explore.summary import Accepted, read_accepted, summarize
from klamm.explore.under_pytest.fault_trial import FaultTrial
from klamm.explore.under_pytest.strikes import Strike, plan
from klamm.explore.under_pytest.trial import CleanTrial, Trial
from klamm.explore.verdicts import NOT_REACHED

_FIXTURES: Final = frozenset({"klamm_cluster", "klamm_module_cluster", "klamm_session_cluster"})


def pytest_configure(config: pytest.Config) -> None:
    path = config.getoption("--klamm-accept")
    try:
        accepted = read_accepted("--klamm-accept", None if path is None else config.invocation_params.dir / path)
    except ValueError as error:
        raise pytest.UsageError(f"klamm: {error}") from None
    config.pluginmanager.register(Explorer(config.getoption("--klamm-replay"), accepted), "klamm-explorer")


class Explorer:
    """A pytest plugin. With `replay`, it runs only the fault with that name, and shows its timeline."""

    def __init__(self, replay: str | None, accepted: Accepted) -> None:
        self._replay, self._accepted = replay, accepted
        self._results: list[str] = []
        self._has_explored = False
        self._trial: Trial | None = None

    @pytest.hookimpl(tryfirst=True)
    def pytest_runtest_protocol(self, item: pytest.Item) -> bool | None:
        """Run a test without a fault, and if it passes, with each fault. A finding fails the test."""
        if _FIXTURES.isdisjoint(getattr(item, "fixturenames", ())):
            return None
        item.ihook.pytest_runtest_logstart(nodeid=item.nodeid, location=item.location)
        reports = self._repeat(item, first := Trial())
        if _has_passed(reports):
            if hasattr(item.config.hook, "pytest_timeout_cancel_timer"):  # its limit is meant for one repetition
                item.ihook.pytest_timeout_cancel_timer(item=item)
            shown, is_failure = self._explore(item, first.result)
            (call,) = (report for report in reports if report.when == "call")
            call.klamm_explore = shown  # type: ignore[attr-defined]  # xdist sends such attributes along
            if is_failure:
                call.outcome, call.longrepr = "failed", shown
        for report in reports:
            item.ihook.pytest_runtest_logreport(report=report)
        item.ihook.pytest_runtest_logfinish(nodeid=item.nodeid, location=item.location)
        return True

    def _explore(self, item: pytest.Item, first: CleanTrial | None) -> tuple[str, bool]:
        """Return the text of a test's findings, and whether they fail the test."""
        if first is None:
            return "The test was not explored, because it stops its cluster.\n", False
        if first.has_crashed:
            return "The test was not explored, because its application crashes without a fault.\n", False
        strikes = plan(first.behaviour, first.engine, can_kill=first.has_command)
        if self._replay is not None:
            names = ", ".join(each.fault.name for each in strikes) or "none"
            if not (strikes := [each for each in strikes if each.fault.name == self._replay]):
                return f"--klamm-replay: there is no fault {self._replay} for this test; its faults are {names}", True
        if not strikes:
            return "No fault applies: no client reads what the test writes, or writes an output.\n", False
        if not _has_passed(self._repeat(item, again := Trial())) or again.result is None:
            return "The test was not explored, because it fails when it is repeated without a fault.\n", False
        expectation = Expectation([first.output, again.result.output])

        def once(strike: Strike) -> Outcome:
            self._repeat(item, trial := FaultTrial(strike, first, expectation))
            effect = "The test has not left a cluster to look at."
            return trial.outcome or Outcome(strike.fault.name, NOT_REACHED, "", effect, "", [], [], [])

        def replay_of(fault: str) -> str:
            path = os.path.relpath(item.path, item.config.invocation_params.dir)
            return shlex.join(["pytest", f"{path}::{item.nodeid.partition('::')[2]}", "--klamm-replay", fault])

        runs = [once(strike) if self._replay else confirmed(partial(once, strike)) for strike in strikes]
        summary = summarize(first.behaviour, expectation, [], runs, self._accepted, replay_of, is_exactly_once=False)
        shown = text.report(summary, has_timelines=bool(self._replay), option="--klamm-replay")
        return shown, any(finding["is_failure"] for finding in summary["findings"])

    def _repeat(self, item: pytest.Item, trial: Trial) -> list[pytest.TestReport]:
        """Run a test, and tear down all its fixtures: the next repetition needs a new cluster, even a shared one."""
        self._trial, watchers = trial, testing.hook.watchers
        watchers.append(trial)
        try:
            return runtestprotocol(item, log=False, nextitem=None)
        finally:
            trial.end()
            watchers.remove(trial)
            self._trial = None

    @pytest.hookimpl(hookwrapper=True, trylast=True)
    def pytest_runtest_call(self) -> Generator[None, Any, None]:
        if self._trial is not None:
            self._trial.begin()
        yield
        if self._trial is not None:
            self._trial.end()

    @pytest.hookimpl(tryfirst=True)
    def pytest_runtest_teardown(self) -> None:
        if self._trial is not None:
            self._trial.finish()

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        if shown := getattr(report, "klamm_explore", ""):
            self._has_explored = True
            if report.passed:
                self._results.append(f"{report.nodeid}\n{shown}")

    def pytest_terminal_summary(self, terminalreporter: Any) -> None:
        if not self._has_explored:
            self._results.append("No test was explored: only tests that use klamm's fixtures and pass can be.")
        if self._results:
            terminalreporter.section("klamm explore")
            terminalreporter.write_line("\n".join(self._results))


def _has_passed(reports: list[pytest.TestReport]) -> bool:
    if any(hasattr(report, "wasxfail") for report in reports):  # a test that is expected to fail shows nothing
        return False
    return all(report.passed for report in reports) and any(report.when == "call" for report in reports)
