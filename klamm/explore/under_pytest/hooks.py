"""The pytest hooks that repeat each test with klamm's fixtures, once for each fault."""

from __future__ import annotations

import os
from collections.abc import Generator
from functools import partial
from typing import Any, Final

import pytest
from _pytest.runner import runtestprotocol

from klamm import testing
from klamm.explore import text
from klamm.explore.options import ExploreError
from klamm.explore.policy import NOTHING_TESTED, Policy, read_accepted
from klamm.explore.progress import Display, ProgressLog
from klamm.explore.search import Search
from klamm.explore.summary import has_failed, summarize, why_untested
from klamm.explore.under_pytest.exploration import Exploration
from klamm.explore.under_pytest.first_run import FirstRun, Follower, Script
from klamm.system.command_lines import join_command
from klamm.tuples import NamedTuple

_FIXTURES: Final = frozenset({"klamm_cluster", "klamm_module_cluster", "klamm_session_cluster"})


def pytest_configure(config: pytest.Config) -> None:
    path = config.getoption("--klamm-accept")
    try:
        accepted = read_accepted("--klamm-accept", None if path is None else config.invocation_params.dir / path)
    except ValueError as error:
        raise pytest.UsageError(f"klamm: {error}") from None
    policy = Policy(accepted, is_strict=config.getoption("--klamm-strict"))
    explorer = Explorer(config.getoption("--klamm-replay"), policy)
    config.pluginmanager.register(explorer, "klamm-explorer")


class _Result(NamedTuple):
    """The text of a test's exploration, whether that fails the test, and whether it has judged anything."""

    text: str
    is_failure: bool
    has_judged: bool = False


class Explorer:
    """A pytest plugin. With `replay`, it runs only the fault with that name, and shows its timeline."""

    def __init__(self, replay: str | None, policy: Policy) -> None:
        self._replay = replay
        self._policy = policy
        self._results: list[str] = []
        self._has_run = False
        self._has_explored = False
        self._has_judged = False
        self._follower: Follower | None = None

    @pytest.hookimpl(tryfirst=True)
    def pytest_runtest_protocol(self, item: pytest.Item) -> bool | None:
        """Run a test without a fault, and if it passes, with each fault. A finding fails the test."""
        if _FIXTURES.isdisjoint(getattr(item, "fixturenames", ())):
            return None
        item.ihook.pytest_runtest_logstart(nodeid=item.nodeid, location=item.location)
        reports = self._repeat(item, first := FirstRun())
        if _has_passed(reports):
            if hasattr(item.config.hook, "pytest_timeout_cancel_timer"):  # its limit is meant for one repetition
                item.ihook.pytest_timeout_cancel_timer(item=item)
            result = self._explore(item, first.script)
            (call,) = (report for report in reports if report.when == "call")
            vars(call).update(klamm_explore=result.text, klamm_has_judged=result.has_judged)  # xdist sends these along
            if result.is_failure:
                call.outcome = "failed"
                call.longrepr = result.text
        for report in reports:
            item.ihook.pytest_runtest_logreport(report=report)
        item.ihook.pytest_runtest_logfinish(nodeid=item.nodeid, location=item.location)
        return True

    def _explore(self, item: pytest.Item, script: Script | None) -> _Result:
        def not_explored(reason: object) -> _Result:
            return _Result(f"The test was not explored, because {reason}.\n", self._policy.is_strict)

        def replay_of(fault: str) -> str:
            path = os.path.relpath(item.path, item.config.invocation_params.dir)
            return join_command(["pytest", f"{path}::{item.nodeid.partition('::')[2]}", "--klamm-replay", fault])

        if script is None:
            return not_explored("it stops its cluster")
        if script.has_crashed:
            return not_explored("its application crashes without a fault")
        if not script.has_application and self._replay is None:
            return _Result("No fault applies: no client reads what the test writes, or writes an output.\n", False)
        if not script.has_application:
            return _Result(f"--klamm-replay: there is no fault {self._replay} for this test; its faults are none", True)
        exploration = Exploration(script, self._policy, lambda follower: _failure_in(self._repeat(item, follower)))
        try:
            baseline = exploration.learn()
        except (ExploreError, testing.ClusterError) as error:
            return not_explored(str(error).rstrip("."))
        try:
            search = Search(baseline, partial(exploration.once, baseline), [self._replay] if self._replay else ())
        except ExploreError as error:
            return _Result(str(error), True)
        reporter = item.config.pluginmanager.get_plugin("terminalreporter")
        if reporter is None:
            search.work()
        else:
            log = ProgressLog(reporter.write_line)
            search.work(text.announcing(Display(log.update, log.write), replay_of))
        summary = summarize(search, replay_of)
        shown = text.report(summary, has_timelines=bool(self._replay), option="--klamm-replay")
        return _Result(shown, has_failed(summary), has_judged=not why_untested(search))

    def _repeat(self, item: pytest.Item, follower: Follower) -> list[pytest.TestReport]:
        """Run a test, and tear down all its fixtures: the next repetition needs a new cluster, even a shared one."""
        self._follower = follower
        watchers = testing.hook.watchers
        watchers.append(follower)
        try:
            return runtestprotocol(item, log=False, nextitem=None)
        finally:
            follower.finish()
            watchers.remove(follower)
            self._follower = None

    @pytest.hookimpl(hookwrapper=True, trylast=True)
    def pytest_runtest_call(self) -> Generator[None, Any, None]:
        if self._follower is not None:
            self._follower.begin()
        outcome = yield
        if self._follower is not None and not (outcome.excinfo and outcome.excinfo[0] is KeyboardInterrupt):
            self._follower.end(has_passed=not outcome.excinfo)

    @pytest.hookimpl(tryfirst=True)
    def pytest_runtest_teardown(self) -> None:
        if self._follower is not None:
            self._follower.finish()

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        self._has_run = True
        if shown := getattr(report, "klamm_explore", ""):
            self._has_explored = True
            self._has_judged |= getattr(report, "klamm_has_judged", False)
            if report.passed:
                self._results.append(f"{report.nodeid}\n{shown}")

    @property
    def _fails_as_untested(self) -> bool:
        return self._has_run and not self._has_judged and NOTHING_TESTED not in self._policy.accepted

    def pytest_sessionfinish(self, session: pytest.Session) -> None:
        is_worker = hasattr(session.config, "workerinput")  # of xdist, which sees only some of the tests
        if self._fails_as_untested and not is_worker and session.exitstatus == pytest.ExitCode.OK:
            session.exitstatus = pytest.ExitCode.TESTS_FAILED

    def pytest_terminal_summary(self, terminalreporter: Any, exitstatus: int) -> None:
        if exitstatus == pytest.ExitCode.INTERRUPTED:
            self._results.append("The run was interrupted. The findings of an unfinished test are in its output above.")
        elif not self._has_explored:
            self._results.append("No test was explored: only tests that use klamm's fixtures and pass can be.")
        if self._fails_as_untested:
            self._results.append("The exploration has failed: no test's output was judged, so nothing was tested.")
            self._results.append("To pass anyway, --klamm-accept the line 'untested everything'.")
        if self._results:
            terminalreporter.section("klamm explore")
            terminalreporter.write_line("\n".join(self._results))


def _failure_in(reports: list[pytest.TestReport]) -> str:
    """Return the first line of the error of a test that has not passed, or ""."""
    if _has_passed(reports):
        return ""
    crashes = (getattr(report.longrepr, "reprcrash", None) for report in reports)
    return next((crash.message.partition("\n")[0] for crash in crashes if crash), "") or "it has not passed"


def _has_passed(reports: list[pytest.TestReport]) -> bool:
    if any(hasattr(report, "wasxfail") for report in reports):  # a test that is expected to fail shows nothing
        return False
    return all(report.passed for report in reports) and any(report.when == "call" for report in reports)
