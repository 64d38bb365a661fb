"""Kafka clusters for tests.

    from klamm.testing import Cluster

    with Cluster() as cluster:
        producer = KafkaProducer(bootstrap_servers=cluster.bootstrap_servers)

`async with` works too. `Cluster(brokers=3)` has three nodes, each of which can be killed and restarted. The pytest
plugin provides the fixtures `klamm_cluster`, `klamm_module_cluster` and `klamm_session_cluster`, and the marker
`klamm`.

To read the code, begin with `cluster.py`. `cluster_thread.py` runs the nodes on a thread of the test process, and
`cluster_process.py` runs that thread in a child process instead.
"""

import sys
from importlib import import_module
from typing import TYPE_CHECKING, Any

__all__ = [
    "Application", "ApplicationError", "Cluster", "ClusterError", "ClusterNode", "ControlError", "ControlTimeoutError",
    "DecodedRecord", "Fault", "KlammWarning", "Record",
]  # fmt: skip
_ELSEWHERE = {
    "Application": "klamm.testing.applications.application",
    "ApplicationError": "klamm.control.errors",
    "DecodedRecord": "klamm.schemas.record_json",
    "Fault": "klamm.testing.faults",
    "KlammWarning": "klamm.control.errors",
    "Record": "klamm.control.results",
}
"""Maps each public name that cannot be imported from `cluster.py` to the module that defines it."""

prefers_child = False
"""Whether a cluster that has no `process` argument runs in a child process. The pytest plugin sets this."""
engine_choice: dict[str, str] = {}
"""The defaults for `Cluster`'s arguments `engine`, `provider` and `kafka_home`. The pytest plugin sets them."""
reset_keeps: list[str] = []
"""The default for `reset`'s argument `keep`. The pytest plugin sets it."""
watchers: list[Any] = []
"""The objects that observe all clusters. The pytest plugin registers one.

A cluster calls their methods `started`, `resetting` and `stopping`, `added` for a new fault rule, `inspected` when
the test gets the hits of rules, `launched` for a new application, and `lacks` if Kafka lacks a feature that it needs.
"""
trial: Any = None
"""The current repetition of a test under `pytest --klamm-explore`: see `klamm/explore/under_pytest/trial.py`."""

if TYPE_CHECKING:
    from klamm.control.errors import ApplicationError, KlammWarning
    from klamm.control.results import Record
    from klamm.schemas.record_json import DecodedRecord
    from klamm.testing.applications.application import Application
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
