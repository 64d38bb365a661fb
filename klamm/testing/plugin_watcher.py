"""The part of the pytest plugin that follows the tests: it begins and ends their scopes, and adds reports."""

from __future__ import annotations

import contextlib
import sys
import threading
import traceback
from collections.abc import Callable, Generator, Sequence
from typing import TYPE_CHECKING, Any, Final
from weakref import WeakKeyDictionary

import pytest

from klamm import testing

if TYPE_CHECKING:
    from klamm.control.dispatch import Implementation
    from klamm.control.scopes import ScopeKind
    from klamm.findings import Finding
    from klamm.testing.applications.application import Application
    from klamm.testing.cluster import Cluster

_SECTION: Final = "what klamm saw"
_REPORT_S: Final = 15


class _Scope(dict["Cluster", int]):
    """A test, or a class, module or session fixture, with the id of its scope in each cluster."""

    def __init__(self, kind: ScopeKind, allowed: Sequence[str]) -> None:
        self.kind, self.allowed = kind, allowed

    def begin(self, cluster: Cluster, *, from_startup: bool = False, owns_startup_rules: bool = False) -> None:
        from klamm.control.scope_controls import begin_scope
        from klamm.testing.calls import send_unlisted

        options = {"kind": self.kind, "from_startup": from_startup, "owns_startup_rules": owns_startup_rules}
        with contextlib.suppress(testing.ClusterError):  # it has stopped, or belongs to another process
            begun = send_unlisted(cluster, begin_scope, scope=None, allow=self.allowed, **options)
            self[cluster] = begun.result["scope"]

    def run(self, cluster: Cluster, step: Implementation, **arguments: Any) -> list[Finding]:
        """Run a step of the scope in a cluster, and return its findings."""
        from klamm.findings import Finding, Kind
        from klamm.testing.calls import send_unlisted

        try:
            return send_unlisted(cluster, step, scope=self[cluster], **arguments).findings if cluster in self else []
        except testing.ClusterError as error:
            del self[cluster]  # the further steps would fail too, each after its timeout
            return [Finding(Kind.NOT_RECOVERED, f"cannot check the test's end, or undo its failures: {error}")]

    def judge_rules(self, cluster: Cluster, *, keep_rules: bool = True, only_warns: bool = False) -> list[Finding]:
        from klamm.control.scope_controls import judge_rules

        postponed = set(cluster._rules_in_blocks) if keep_rules else ()  # a block can outlast the test, in a fixture
        return self.run(cluster, judge_rules, keep_rules=keep_rules, postponed=postponed, only_warns=only_warns)

    def undo_failures(self) -> list[Finding]:
        findings = []
        for cluster in list(self):
            from klamm.control.scope_controls import undo_failures

            findings += self.run(cluster, undo_failures)
        return findings

    def close(self, *, has_passed: bool) -> list[Finding]:
        findings = []
        for cluster in list(self):
            from klamm.control.scope_controls import close_scope

            findings += self.run(cluster, close_scope, has_passed=has_passed)
        return findings


class PytestWatcher(testing.Watcher):
    """Tracks all clusters of the run, including clusters that klamm's fixtures did not start."""

    def __init__(
        self,
        plugins: pytest.PytestPluginManager,
        marker_failures: Callable[[pytest.Item], list[str]],
        marked_kinds: Callable[[pytest.Item], list[str]],
        allowed: Sequence[str],
    ) -> None:
        self._marker_failures, self._marked_kinds, self._allowed = marker_failures, marked_kinds, allowed
        self._plugins, self._sections = plugins, _Sections(self)
        self._running: dict[Cluster, None] = {}
        self._test = _Scope("test", allowed)
        self._entered: list[_Scope] = []
        """The running test, and the shared fixtures that are being set up or torn down. Calls go through the last."""
        self._fixture_scopes: dict[Any, _Scope] = {}
        """The scopes of the shared fixtures that are active, by their definition."""
        self._reports: list[str] = []
        """The reports of the clusters that the current test has stopped."""
        self._before_reset: dict[Cluster, str] = {}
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
        self._findings: dict[Finding, None] = {}
        """The findings to show if the current test passes, such as failed checks that it may have caught."""
        self._is_in_test = self._has_passed = False
        self._fixture: Any = None
        """The definition of the fixture that is being set up."""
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
        self._running[cluster] = None
        for scope in self._entered:
            scope.begin(
                cluster, from_startup=True, owns_startup_rules=cluster._has_marked_rules and scope is self._entered[-1]
            )
        if not self._plugins.is_registered(self._sections):
            self._plugins.register(self._sections, "klamm-sections")

    def scope_of(self, cluster: Cluster) -> int | None:
        return next((scope.get(cluster) for scope in self._entered[-1:]), None)

    def warns_if_passed(self, finding: Finding) -> bool:
        if self._is_in_test:
            self._findings[finding] = None
        return self._is_in_test

    def launched(self, application: Application) -> None:
        """Arrange for a test's application to stop before the fixtures that it may use are torn down."""
        if self._item is not None and self._entered[-1] is self._test:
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
            findings = self._test.judge_rules(cluster, only_warns=self._has_passed)
            for scope in self._test, *self._entered, *self._fixture_scopes.values():
                scope.pop(cluster, None)
            self._keep([each for each in findings if each.kind.stops])
            _enforce([each for each in findings if not each.kind.stops])

    def _keep(self, findings: list[Finding]) -> None:
        self._findings |= dict.fromkeys(findings)

    def _report(self, cluster: Cluster) -> str:
        from klamm.control.scope_controls import report_scope
        from klamm.testing.calls import send_unlisted

        try:
            # The full report takes some milliseconds, which is too much for each test that passes.
            timeout_s = 0 if self.is_tearing_down else _REPORT_S
            text = send_unlisted(cluster, report_scope, scope=self._test.get(cluster), timeout=timeout_s).result["text"]
            return text and f"cluster {cluster.bootstrap_servers}\n{text}"
        except testing.ClusterError:  # the cluster has stopped or hangs
            return ""
        except Exception as error:  # raising it in a hook would end the whole run
            return f"klamm cannot build its report:\n{''.join(traceback.format_exception(error, limit=-3))}"

    @pytest.hookimpl(hookwrapper=True)
    def pytest_runtest_teardown(self) -> Generator[None, Any, None]:
        """Undo the test's failures, remove its fault rules unless it has passed, and raise a crash that it missed."""
        self._item, test = None, self._test
        findings = test.undo_failures()  # first, because a fixture that closes a client could wait for a paused broker
        outcome = yield
        findings += test.undo_failures()  # those of the fixtures' teardown
        has_passed = self._has_passed and outcome.excinfo is None
        for cluster in list(test):
            self._keep(test.judge_rules(cluster, keep_rules=has_passed, only_warns=True))
        findings += test.close(has_passed=has_passed)
        self._entered, self._is_in_test = [], False
        try:
            self._raise_crash()
            _enforce([*findings, *(self._findings if has_passed else ())])
        except (Exception, pytest.fail.Exception, pytest.skip.Exception) as crash:
            if outcome.excinfo is None:
                outcome.force_exception(crash)
            else:
                _type, error, _traceback = outcome.excinfo
                error.add_note(f"Also, an application has crashed: {crash!r}")
        self._applications = []

    def pytest_runtest_logstart(self) -> None:
        self._reports, self._findings, self.skip_reason = [], {}, ""
        self._is_in_test, self._has_passed = True, False
        self._before_reset, self.is_tearing_down = {}, False

    @pytest.hookimpl(hookwrapper=True, tryfirst=True)
    def pytest_runtest_setup(self, item: pytest.Item) -> Generator[None, Any, None]:
        self.begin_test(_kinds_of_tests(self._marked_kinds(item)))
        self._item = item
        used = [each for each, fixture in self._shared_applications.items() if _uses(item, fixture)]
        self._crashed = [each for each in used if each._has_reported_crash]
        yield

    def begin_test(self, allowed: Sequence[str] = ()) -> None:
        self._test, self._entered = _Scope("test", [*self._allowed, *allowed]), []
        self._enter(self._test)

    def _enter(self, scope: _Scope) -> None:
        """Send all further calls through a scope, and begin it in the clusters that do not have it yet."""
        for cluster in list(self._running):
            if cluster not in scope:
                scope.begin(cluster)
        self._entered.append(scope)

    @pytest.hookimpl(hookwrapper=True)
    def pytest_fixture_setup(self, fixturedef: Any) -> Generator[None, Any, None]:
        """Give a class, module or session fixture its own scope. A function's fixtures belong to their test."""
        if fixturedef.scope == "function":
            yield
            return
        scope = self._fixture_scopes[fixturedef] = _Scope("fixture", self._allowed)
        outer, self._fixture = self._fixture, fixturedef
        self._enter(scope)
        yield
        self._fixture = outer
        self._entered.pop()
        for cluster in list(scope):
            from klamm.control.scope_controls import end_setup

            self._keep(scope.run(cluster, end_setup))
        fixturedef.addfinalizer(lambda: self._enter(scope))  # this runs before the fixture's own teardown

    def pytest_fixture_post_finalizer(self, fixturedef: Any) -> None:
        """End a fixture's scope, and detach its applications, because it can be set up again."""
        if (scope := self._fixture_scopes.pop(fixturedef, None)) is not None:
            self._entered = [each for each in self._entered if each is not scope]
            self._keep(scope.undo_failures())
            for cluster in list(scope):
                self._keep(scope.judge_rules(cluster, only_warns=True))
            self._keep(scope.close(has_passed=True))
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
            allowed = {*self._test.allowed, *(name for each in self._running for name in each._spec.allow)}
            self._keep([each for each in application._judge_earlier_crash() if str(each.kind) not in allowed])
        __tracebackhide__ = False  # otherwise pytest adds a hint about hidden frames to the failures below
        for cluster in list(self._test):
            from klamm.control.scope_controls import check_expectations

            self._keep([*self._test.judge_rules(cluster), *self._test.run(cluster, check_expectations)])
        if failures := [*_texts([each for each in self._findings if each.kind.stops]), *self._marker_failures(item)]:
            pytest.fail("\n".join(failures), False)
        self._has_passed = True

    def reports(self) -> str:
        """Return the text of each cluster's `report` for the current test."""
        self.is_tearing_down = False
        earlier = [f"before the reset, {text}" for text in self._before_reset.values() if text]
        return "\n\n".join(filter(None, [*earlier, *self._reports, *map(self._report, list(self._running))]))


def _kinds_of_tests(names: list[str]) -> list[str]:
    """Leave out the kinds of a startup, and unknown ones, for which the test fails before its fixtures."""
    if not names:
        return []
    from klamm.findings import IN_TESTS

    return [name for name in map(str, IN_TESTS) if name in names]


def _texts(findings: list[Finding]) -> list[str]:
    if not findings:
        return []
    from klamm.findings import in_test

    return list(map(in_test, findings))


def _enforce(findings: list[Finding]) -> None:
    __tracebackhide__ = True
    if findings:
        from klamm.testing.doubts import enforce

        enforce(findings)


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
