"""The pytest hooks that repeat each test with klamm's fixtures, once for each fault."""

from __future__ import annotations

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
from klamm.explore.summary import summarize
from klamm.explore.under_pytest.strikes import Strike, plan
from klamm.explore.under_pytest.trial import CleanTrial, Trial
from klamm.explore.verdicts import NOT_REACHED

_FIXTURES: Final = frozenset({"klamm_cluster", "klamm_module_cluster", "klamm_session_cluster"})


class Explorer:
    """A pytest plugin. With `replay`, it runs only the fault with that name, and shows its timeline."""

    def __init__(self, replay: str | None) -> None:
        self._replay = replay
        self._results: list[str] = []

    @pytest.hookimpl(tryfirst=True)
    def pytest_runtest_protocol(self, item: pytest.Item) -> bool | None:
        """Run a test without a fault, and if it passes, with each fault. A finding fails the test."""
        if _FIXTURES.isdisjoint(getattr(item, "fixturenames", ())):
            return None
        item.session._setupstate.teardown_exact(None)  # every repetition needs a new cluster, even a shared one
        item.ihook.pytest_runtest_logstart(nodeid=item.nodeid, location=item.location)
        reports = self._repeat(item, first := Trial())
        if all(report.passed for report in reports):
            shown, is_failure = self._explore(item, first.clean_result)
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
        reports = self._repeat(item, again := Trial())
        if first is None or (second := again.clean_result) is None:
            return "The test was not explored, because it stops its cluster.", False
        if not all(report.passed for report in reports):
            return "The test was not explored, because it fails when it is repeated without a fault.", False
        expectation = Expectation([first.output, second.output])
        strikes = plan(first.behaviour, first.engine, can_kill=first.has_command)
        if self._replay is not None:
            names = ", ".join(each.fault.name for each in strikes) or "none"
            if not (strikes := [each for each in strikes if each.fault.name == self._replay]):
                return f"--klamm-replay: there is no fault {self._replay} for this test; its faults are {names}", True
        if not strikes:
            return "No fault applies: the application neither reads what the test writes, nor writes an output.", False

        def once(strike: Strike) -> Outcome:
            self._repeat(item, trial := Trial(strike, first, expectation))
            effect = "The test has not left a cluster to look at."
            return trial.outcome or Outcome(strike.fault.name, NOT_REACHED, "", effect, "", [], [], [])

        runs = [once(strike) if self._replay else confirmed(partial(once, strike)) for strike in strikes]
        summary = summarize(
            first.behaviour, expectation, [], runs, (),
            lambda fault: shlex.join(["pytest", item.nodeid, "--klamm-replay", fault]), is_exactly_once=False,
        )  # fmt: skip
        shown = text.report(summary, has_timelines=bool(self._replay), option="--klamm-replay")
        return shown, any(finding["is_failure"] for finding in summary["findings"])

    def _repeat(self, item: pytest.Item, trial: Trial) -> list[pytest.TestReport]:
        testing.trial = trial
        try:
            item._initrequest()  # type: ignore[attr-defined]
            return runtestprotocol(item, log=False, nextitem=None)
        finally:
            testing.trial = None

    @pytest.hookimpl(hookwrapper=True, trylast=True)
    def pytest_runtest_call(self) -> Generator[None, Any, None]:
        if testing.trial is not None:
            testing.trial.arm()
        yield
        if testing.trial is not None:
            testing.trial.finish()

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        if report.passed and (shown := getattr(report, "klamm_explore", "")):
            self._results.append(f"{report.nodeid}\n{shown}")

    def pytest_terminal_summary(self, terminalreporter: Any) -> None:
        if self._results:
            terminalreporter.section("klamm explore")
            terminalreporter.write_line("\n".join(self._results))
