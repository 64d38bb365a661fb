"""Kafka clusters for tests.

    from klamm.testing import Cluster

    with Cluster() as cluster:
        producer = KafkaProducer(bootstrap_servers=cluster.bootstrap_servers)

`async with` works too. `Cluster(brokers=3)` has three nodes, each of which can be killed and restarted. The pytest
plugin provides the fixtures `klamm_cluster`, `klamm_module_cluster` and `klamm_session_cluster`, and the marker
`klamm`.

To read the code, begin with `cluster.py`, and follow a control through `calls.py`. `cluster_thread.py` runs the nodes
on a thread of the test process, and `cluster_process.py` runs that thread in a child process instead. The pytest plugin
and `--klamm-explore` reach all clusters through `hook`, below.

Nodes that share an event loop get a clock that ignores the loop's stalls (`runtime/running_clock.py`), so that a busy
test does not make them fence each other.
"""

from __future__ import annotations

import os
import sys
from importlib import import_module
from typing import TYPE_CHECKING, Any

__all__ = [
    "Application", "ApplicationError", "Cluster", "ClusterError", "ClusterNode", "ControlError", "ControlTimeoutError",
    "DecodedRecord", "ExpectationError", "Fault", "KlammWarning", "Record",
]  # fmt: skip
_ELSEWHERE = {
    "Application": "klamm.testing.applications.application",
    "ApplicationError": "klamm.control.errors",
    "DecodedRecord": "klamm.schemas.record_json",
    "ExpectationError": "klamm.control.errors",
    "Fault": "klamm.testing.faults",
    "KlammWarning": "klamm.control.errors",
    "Record": "klamm.control.results",
}
"""Maps each public name that cannot be imported from `cluster.py` to the module that defines it."""


class Hook:
    """The defaults for all clusters, and their watchers. The pytest plugin installs one for each run."""

    def __init__(
        self,
        watchers: Iterable[Watcher] = (),
        *,
        prefers_child: bool = False,
        engine_choice: Mapping[str, str] | None = None,
        reset_keeps: Sequence[str] = (),
        fails_on_warnings: bool = False,
    ) -> None:
        self.watchers = list(watchers)
        self.prefers_child = prefers_child
        """Whether a cluster that has no `process` argument runs in a child process."""
        self.engine_choice = dict(engine_choice or {})
        """The defaults for `Cluster`'s arguments `engine`, `provider` and `kafka_home`."""
        self.reset_keeps = reset_keeps
        """The default for `reset`'s argument `keep`."""
        self._fails_on_warnings = fails_on_warnings

    def fails_on_warnings(self) -> bool:
        """Return whether every warning fails its test. Raises ValueError if the variable is not a boolean."""
        value = os.environ.get("KLAMM_FAIL_ON_WARNINGS", "").strip().lower()
        if value not in ("", "0", "false", "1", "true"):
            raise ValueError(f"KLAMM_FAIL_ON_WARNINGS must be 1, true, 0 or false, not {value!r}")
        return self._fails_on_warnings or value in ("1", "true")


class Watcher:
    """Receives the events of all clusters and their applications. Each method does nothing by default."""

    def started(self, cluster: Cluster) -> None:
        """Handle a cluster that has begun to serve."""

    def stopping(self, cluster: Cluster) -> None:
        """Handle a cluster that is about to stop. Its controls still work."""

    def before_control(self, cluster: Cluster, control: Declaration, arguments: dict[str, Any]) -> None:
        """Act before a control runs. This may change its `arguments`."""

    def resetting(self, cluster: Cluster) -> None:
        """Act before a reset or restore."""

    def was_reset(self, cluster: Cluster) -> None:
        """Handle a reset or restore, which has removed the cluster's fault rules."""

    def scope_of(self, cluster: Cluster) -> int | None:
        """Return the id of the scope that a call belongs to now, if this watcher has begun one."""
        return None

    def warns_if_passed(self, finding: Finding) -> bool:
        """Return whether this watcher warns of a failed check if the current test passes. See `warn_if_caught`."""
        return False

    def lacks(self, reason: str) -> None:
        """Handle a test's use of a feature that Apache Kafka lacks. If this returns, the test gets an error."""

    def launched(self, application: Application) -> None:
        """Handle an application that `Cluster.run` has started."""

    def restarted(self, application: Application) -> None:
        """Handle an application that the test has started again."""

    def before_stop(self, application: Application) -> None:
        """Act before the test stops an application."""

    def restarts(self, crashed: Launch) -> bool:
        """Return whether to restart an application that has crashed, instead of raising its error in the test."""
        return False


hook = Hook()
"""The hook of all clusters in this process. The pytest plugin replaces it during a run."""

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping, Sequence

    from klamm.control.declarations import Declaration
    from klamm.control.errors import ApplicationError, ExpectationError, KlammWarning
    from klamm.control.results import Record
    from klamm.findings import Finding
    from klamm.schemas.record_json import DecodedRecord
    from klamm.testing.applications.application import Application
    from klamm.testing.applications.launches import Launch
    from klamm.testing.cluster import Cluster, ClusterError, ClusterNode, ControlError, ControlTimeoutError
    from klamm.testing.faults import Fault
else:
    # Import lazily: every pytest run imports this package for the plugin, even if no test needs a cluster.

    def __getattr__(name: str) -> object:
        if name not in __all__:
            raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
        from klamm.system.collector import many_imports
        from klamm.testing.fake_files import prepare

        prepare()
        with many_imports():
            return getattr(import_module(_ELSEWHERE.get(name, "klamm.testing.cluster")), name)

    def __dir__() -> list[str]:
        # freezegun reads every attribute of every module, which would import the server.
        return sorted({*globals(), *(() if "freezegun" in sys.modules else __all__)})
