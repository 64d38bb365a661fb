"""The part of the pytest plugin that lists each kind of observation once, in the summary of a run.

A mistake such as a producer for each message fails no test, so no report would show it.
"""

from __future__ import annotations

import contextlib
from collections.abc import Generator
from typing import TYPE_CHECKING, Any, Final

import pytest

from klamm import testing

if TYPE_CHECKING:
    from klamm.testing.cluster import Cluster

_OBSERVING_S: Final = 2
_ALWAYS: Final = 5
_TIME_SHARE: Final = 0.01
"""Looking takes some milliseconds. After the first few times, it is skipped while it has had this share of the run."""


class Summary:
    """Prints the observations. They travel with the tests' reports, so that they also arrive from xdist's workers."""

    def __init__(self) -> None:
        self._first: dict[str, str] = {}
        """The first observation of each kind, with its test."""

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        for kind, text in getattr(report, "klamm_observations", {}).items():
            self._first.setdefault(kind, f"{text} (first seen by the end of {report.nodeid})")

    def pytest_terminal_summary(self, terminalreporter: Any) -> None:
        if self._first:
            from klamm.system.plain_text import plain

            terminalreporter.section("klamm's observations")
            for text in self._first.values():
                terminalreporter.line(f"- {plain(text)}")


class Observer(testing.Watcher):
    """Looks at a cluster's requests before they are gone. It becomes a plugin when the first cluster starts."""

    def __init__(self, plugins: pytest.PytestPluginManager) -> None:
        self._plugins, self._new = plugins, dict[str, str]()
        self._began_s, self._spent_s, self._count = 0.0, 0.0, 0

    def started(self, cluster: Cluster) -> None:
        from klamm.system import real_time

        if not self._plugins.is_registered(self):
            self._plugins.register(self, "klamm-observer")
            self._began_s = real_time.monotonic()

    def stopping(self, cluster: Cluster) -> None:
        from klamm.control.reporting.observing import all_observations
        from klamm.system import real_time
        from klamm.testing.calls import send_unlisted

        now_s = real_time.monotonic()
        if self._count >= _ALWAYS and self._spent_s > _TIME_SHARE * (now_s - self._began_s):
            return
        with contextlib.suppress(testing.ClusterError):  # it hangs, or belongs to another process
            for each in send_unlisted(cluster, all_observations, timeout=_OBSERVING_S).result:
                self._new.setdefault(each["kind"], each["text"])
        self._count += 1
        if self._count > _ALWAYS:
            self._spent_s += real_time.monotonic() - now_s

    def resetting(self, cluster: Cluster) -> None:
        self.stopping(cluster)

    @pytest.hookimpl(hookwrapper=True)
    def pytest_runtest_makereport(self) -> Generator[None, Any, None]:
        report = (yield).get_result()
        if self._new:
            report.klamm_observations, self._new = self._new, {}
