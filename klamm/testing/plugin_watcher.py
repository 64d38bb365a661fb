"""The part of the pytest plugin that follows the tests: it checks their rules and applications, and adds reports."""

from __future__ import annotations

import contextlib
import sys
import threading
from collections.abc import Callable, Generator
from functools import partial
from typing import TYPE_CHECKING, Any, Final
from weakref import WeakKeyDictionary

import pytest

from klamm import testing

if TYPE_CHECKING:
    from klamm.findings import Finding
    from klamm.testing.applications.application import Application
    from klamm.testing.cluster import Cluster
    from klamm.testing.faults import Fault
    from klamm.testing.rule_checks import RuleChecks

_SECTION: Final = "what klamm saw"
_REPORT_S: Final = 15


class PytestWatcher(testing.Watcher):
    """Tracks all clusters and fault rules of the run, including clusters that klamm's fixtures did not start."""

    def __init__(
        self, plugins: pytest.PytestPluginManager, marker_failures: Callable[[pytest.Item], list[str]]
    ) -> None:
        self._marker_failures = marker_failures
        self._plugins, self._sections = plugins, _Sections(self)
        self._running: dict[Cluster, int] = {}
        """Maps each running cluster to the time in ms from which a failure report lists its entries.

        That is the start of the current test, or 0 if the cluster started during the test.
        """
        self._reports: list[str] = []
        """The reports of the clusters that the current test has stopped."""
        self._before_reset: dict[Cluster, str] = {}
        self._rules: dict[object, RuleChecks] = {}
        """The fault rules of each running cluster."""
        self._applications: list[Application] = []
        """The applications that the current test and its function-scoped fixtures have started."""
        self._shared_applications = WeakKeyDictionary["Application", Any]()
        """The other applications, each with the definition of the active fixture that has started it, or None."""
        self._crashed: list[Application] = []
        """The shared applications that have crashed before the current test."""
        self._item: pytest.Item | None = None
        """The current test, from its setup until its teardown begins."""
        self.is_tearing_down = False
        """Whether the current test is over, so that only its teardown can still fail."""
        self._failures: list[str] = []
        """The failed checks that the current test has not seen."""
        self._doubts: dict[Finding, None] = {}
        """The failed checks that the current test may have caught."""
        self._is_in_test = self._has_passed = False
        self._fixture: Any = None
        """The definition of the fixture that is being set up."""
        self._with_failures: dict[Any, int] = {}
        """The shared fixtures that have paused a node or the like, each with the time at which its setup began."""
        self._wider_fixtures = 0
        """The number of class, module or session fixtures that are being set up at the moment.

        Fault rules that such a fixture adds do not belong to the current test.
        """
        self._has_tests, self._thread = False, threading.current_thread()
        self.is_skipped_elsewhere = False
        """Whether the skip was raised on another thread than the test's."""
        self.skip_reason = ""
        """The reason why the current test was skipped: it needs something that Apache Kafka does not support."""

    def lacks(self, reason: str) -> None:
        """Skip the current test because Kafka lacks a feature.

        This does nothing before pytest has collected the tests.
        """
        __tracebackhide__ = True
        if self._has_tests:
            self.skip_reason = reason
            self.is_skipped_elsewhere = threading.current_thread() is not self._thread
            pytest.skip(reason, allow_module_level=True)

    def pytest_collectstart(self) -> None:
        self._has_tests = True

    def started(self, cluster: Cluster) -> None:
        from klamm.testing.rule_checks import RuleChecks

        self._running[cluster], self._rules[cluster] = 0, RuleChecks(cluster)
        if not self._plugins.is_registered(self._sections):
            self._plugins.register(self._sections, "klamm-sections")

    def added(self, fault: Fault, *, is_by_name: bool) -> None:
        if fault.cluster in self._rules:
            self._rules[fault.cluster].add(fault, is_shared=self._wider_fixtures > 0, is_by_name=is_by_name)

    def inspected(self, cluster: Cluster, rule_ids: list[int]) -> None:
        if cluster in self._rules:
            self._rules[cluster].inspected(rule_ids)

    def warns_if_passed(self, finding: Finding) -> bool:
        if self._is_in_test:
            self._doubts[finding] = None
        return self._is_in_test

    def launched(self, application: Application) -> None:
        """Arrange for a test's application to stop before the fixtures that it may use are torn down."""
        if not self._wider_fixtures and self._item is not None:
            self._applications.append(application)
            with contextlib.suppress(AssertionError):  # a hook has started it before pytest's own setup of the test
                self._item.addfinalizer(application.close)
        else:
            self._shared_applications[application] = self._fixture

    def _raise_crash(self) -> None:
        __tracebackhide__ = True
        for application in (*self._applications, *self._shared_applications):
            application.raise_crash()

    def resetting(self, cluster: Cluster) -> None:
        """Save the report of a test that has failed, but resets its cluster before pytest hears of the failure.

        That happens in a `finally` block, and in the `tearDown` of a unittest case, whose failures are in `_excinfo`.
        """
        if cluster in self._running and (sys.exception() or getattr(self._item, "_excinfo", None)):
            self._before_reset.setdefault(cluster, self._report(cluster))

    def stopping(self, cluster: Cluster) -> None:
        """Save the report of a cluster that is stopping, and check whether its fault rules were applied.

        This must happen now, because the test can still fail after the cluster is gone.
        """
        if cluster in self._running:
            self._reports.append(self._report(cluster))
            del self._running[cluster]
            rules = self._rules.pop(cluster)
            self._failures += rules.failures()
            rules.warn_of_shared()

    def _report(self, cluster: Cluster) -> str:
        try:
            # The full report takes some milliseconds, which is too much for each test that passes.
            timeout_s = 0 if self.is_tearing_down else _REPORT_S
            # The public method would count as the test's own look at the hits of its rules.
            text = cluster._control("report", since=self._running[cluster], timeout=timeout_s)["text"]
            return text and f"cluster {cluster.bootstrap_servers}\n{text}"
        except testing.ClusterError:  # the cluster has stopped or hangs
            return ""
        except Exception as error:  # raising it in a hook would end the whole run
            return f"klamm cannot build its report: {error!r}"

    @pytest.hookimpl(hookwrapper=True)
    def pytest_runtest_teardown(self) -> Generator[None, Any, None]:
        """Undo the test's failures, remove its fault rules unless it has passed, and raise a crash that it missed."""
        self._item = None
        self._end_failures(None)  # first, because a fixture that closes a client could wait for a paused broker
        outcome = yield
        self._end_failures(None)  # those of the fixtures' teardown
        has_passed = self._has_passed and outcome.excinfo is None
        for rules in list(self._rules.values()):
            if has_passed:
                self._failures += rules.failures()  # of the rules that the teardown has added
            else:
                rules.discover(is_shared=False)
            rules.end_test()
        self._is_in_test = False
        try:
            self._raise_crash()
            for cluster in list(self._running):
                cluster._recheck(has_failed=not has_passed)
            if has_passed:
                self._warn_of_late_checks()
        except (Exception, pytest.fail.Exception, pytest.skip.Exception) as crash:
            if outcome.excinfo is None:
                outcome.force_exception(crash)
            else:
                _type, error, _traceback = outcome.excinfo
                error.add_note(f"Also, an application has crashed: {crash!r}")
        self._applications = []

    def _end_failures(self, fixture_began_ms: int | None) -> None:
        """Undo the pauses, isolations and expired certificates of a shared fixture, or with None those of the test."""
        for cluster in list(self._running):
            from klamm.control.disruptions.recovery import end_failures
            from klamm.findings import Kind
            from klamm.testing.doubts import warn

            try:
                cluster._control("report", end_failures, since=fixture_began_ms)  # `report` stays out of the timeline
            except TimeoutError as error:
                warn(Kind.NOT_RECOVERED, f"the cluster has not recovered from a pause or an isolation: {error}")
            except testing.ClusterError:  # it has stopped, or belongs to another process
                pass

    def _claim_failures(self, fixturedef: Any, began_ms: int) -> None:
        """Let the failures that a shared fixture's setup has caused last as long as that fixture."""
        for cluster in list(self._running):
            from klamm.control.disruptions.recovery import claim_failures

            with contextlib.suppress(testing.ClusterError):
                if cluster._control("report", claim_failures, since=began_ms):
                    self._with_failures[fixturedef] = began_ms
                    fixturedef.addfinalizer(partial(_release_failures, cluster, began_ms))  # before its own teardown

    def _warn_of_late_checks(self) -> None:
        """Warn of the failed checks that a passed test has caught, or that belong to its teardown."""
        if self._doubts or self._failures:
            from klamm.findings import Kind
            from klamm.testing.doubts import warn

            for kind, text in [*self._doubts, *((Kind.UNUSED_SHARED_RULE, text) for text in self._failures)]:
                warn(kind, text)

    def pytest_runtest_logstart(self) -> None:
        self._reports, self._failures, self._doubts, self.skip_reason = [], [], {}, ""
        self._is_in_test, self._has_passed = True, False
        for rules in self._rules.values():
            rules.keep()  # those that were added outside any test
        self._before_reset, self.is_tearing_down = {}, False
        if self._running:
            from klamm.system import real_time

            now_ms = _now_ms()
            self._running = dict.fromkeys(self._running, now_ms)
            # The report omits this millisecond, in which the previous test may have run. So begin in the next one.
            # The wall clock has steps of 16 ms on Windows. The deadline is for a frozen clock, as with libfaketime.
            deadline = real_time.monotonic() + 0.02
            while _now_ms() == now_ms and real_time.monotonic() < deadline:
                real_time.sleep(0.0005)

    @pytest.hookimpl(tryfirst=True)
    def pytest_runtest_setup(self, item: pytest.Item) -> None:
        self._item = item
        used = [each for each, fixture in self._shared_applications.items() if _uses(item, fixture)]
        self._crashed = [each for each in used if each._has_reported_crash]

    @pytest.hookimpl(hookwrapper=True)
    def pytest_fixture_setup(self, fixturedef: Any) -> Generator[None, Any, None]:
        is_wider = fixturedef.scope != "function"
        self._wider_fixtures += is_wider
        outer, self._fixture = self._fixture, fixturedef
        began_ms = _now_ms() if is_wider and self._running else 0
        yield
        self._fixture = outer
        if is_wider:
            for rules in list(self._rules.values()):
                rules.discover(is_shared=True)
            self._claim_failures(fixturedef, began_ms)
        self._wider_fixtures -= is_wider

    def pytest_fixture_post_finalizer(self, fixturedef: Any) -> None:
        """Undo an ended fixture's failures, and detach its applications, because it can be set up again."""
        if fixturedef in self._with_failures:
            self._end_failures(self._with_failures.pop(fixturedef))
        for application, fixture in list(self._shared_applications.items()):
            if fixture is fixturedef:
                self._shared_applications[application] = None

    @pytest.hookimpl(trylast=True)
    def pytest_runtest_call(self, item: pytest.Item) -> None:
        """Fail a test whose application has crashed, or whose fault rules or `klamm` marker had no effect.

        This hook runs only if the test itself has passed.
        """
        __tracebackhide__ = True
        self._raise_crash()
        for application in self._crashed:
            application._warn_if_crashed()
        __tracebackhide__ = False  # otherwise pytest adds a hint about hidden frames to the failures below
        for rules in list(self._rules.values()):
            self._failures += rules.failures()
        self._failures += self._marker_failures(item)
        if self._failures:
            pytest.fail("\n".join(self._failures), False)
        self._has_passed = True
        for rules in self._rules.values():
            rules.keep()

    def reports(self) -> str:
        """Return the text of each cluster's `report` for the current test."""
        self.is_tearing_down = False
        earlier = [f"before the reset, {text}" for text in self._before_reset.values() if text]
        return "\n\n".join(filter(None, [*earlier, *self._reports, *map(self._report, list(self._running))]))


def _release_failures(cluster: testing.Cluster, fixture_began_ms: int) -> None:
    from klamm.control.disruptions.recovery import release_failures

    with contextlib.suppress(testing.ClusterError):
        cluster._control("report", release_failures, since=fixture_began_ms)


def _now_ms() -> int:
    from klamm.system import real_time

    return real_time.time_ns() // 1_000_000


def _uses(item: pytest.Item, fixturedef: Any) -> bool:
    """Return whether a test uses a fixture, and not just another module's fixture with the same name."""
    if fixturedef is None:
        return False
    return fixturedef.argname in getattr(item, "fixturenames", ()) and item.nodeid.startswith(fixturedef.baseid)


def _failure_before_skip(error: BaseException) -> BaseException | None:
    """Return the exception that a test was raising when it was skipped, for example in a `finally` block."""
    from klamm.control.errors import NOT_OFFERED, ApplicationError, ClusterError
    from klamm.findings import Kind
    from klamm.testing.doubts import warn

    earlier = error.__context__ if isinstance(error, pytest.skip.Exception) else None
    while isinstance(earlier, pytest.skip.Exception) or getattr(earlier, "status", None) == NOT_OFFERED:
        earlier = earlier and earlier.__context__
    if isinstance(earlier, AssertionError | pytest.fail.Exception | ClusterError | ApplicationError):
        return earlier
    if isinstance(earlier, Exception):  # an `except` block cannot be told from a `finally` block
        try:
            warn(
                Kind.HIDDEN_FAILURE,
                f"the test was skipped while it was handling {earlier!r}, and so may have been failing",
            )
        except Warning:  # the user treats these warnings as errors
            return earlier
    return None


def _is_skip(call: pytest.CallInfo[None]) -> bool:
    """Return whether a test has raised nothing but skips, in the exception group of a task group."""
    error = call.excinfo and call.excinfo.value
    return isinstance(error, BaseExceptionGroup) and error.split(pytest.skip.Exception)[1] is None


class _Sections:
    """A pytest hook that adds klamm's section to a failed test's report.

    It is a separate plugin object that is registered only when the first cluster starts, because pytest calls the hook
    three times per test.
    """

    def __init__(self, watcher: PytestWatcher) -> None:
        self._watcher = watcher

    @pytest.hookimpl(hookwrapper=True)
    def pytest_runtest_makereport(self, item: pytest.Item, call: pytest.CallInfo[None]) -> Generator[None, Any, None]:
        reason = self._watcher.skip_reason
        if reason and call.excinfo is not None and (failure := _failure_before_skip(call.excinfo.value)) is not None:
            failure.add_note(f"klamm would have skipped the test afterwards: {reason}")
            call.excinfo, reason = pytest.ExceptionInfo.from_exception(failure), ""
        report = (yield).get_result()
        # If the skip was raised on another thread, the test has continued without the control, and so may have failed.
        is_failure = report.failed and not self._watcher.is_skipped_elsewhere and not _is_skip(call)
        if reason and (report.skipped or report.when == "call") and not is_failure:
            _path, line_index, _name = item.location
            report.outcome = "skipped"
            report.longrepr = (str(item.path), (line_index or 0) + 1, reason)
        if report.failed and (text := self._watcher.reports()):
            report.sections.append((_SECTION, text))
        self._watcher.is_tearing_down = report.when != "setup"  # a failed test has its report now
