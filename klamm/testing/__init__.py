"""Kafka clusters for tests.

    from klamm.testing import Cluster

    with Cluster() as cluster:
        producer = KafkaProducer(bootstrap_servers=cluster.bootstrap_servers)

`async with` works, too. `Cluster(brokers=3)` has three nodes, and each can be killed and restarted. The pytest plugin
has the fixtures `klamm_cluster`, `klamm_module_cluster` and `klamm_session_cluster`, and the marker `klamm`.

Begin with `cluster.py`. `cluster_thread.py` runs the nodes beside the test, and `cluster_process.py` moves that to a
child process. `threads.py` serves async tests, `forks.py` forked children, and `logs.py` keeps the brokers out of the
test's log.
"""

import sys
from typing import TYPE_CHECKING, Any

__all__ = ["Cluster", "ClusterError", "ClusterNode", "ControlError", "Fault"]

prefers_child = False
"""Whether a cluster without the argument `process` runs in a child process. The pytest plugin sets it."""
engine_choice: dict[str, str] = {}
"""The arguments `engine`, `provider` and `kafka_home` of a cluster that has none. The pytest plugin sets them."""
reset_keeps: list[str] = []
"""The argument `keep` of a `reset()` that has none. The pytest plugin sets it."""
watchers: list[Any] = []
"""Each cluster calls their methods `started`, `stopping`, `added` and `lacks`. The pytest plugin adds one."""

if TYPE_CHECKING:
    from klamm.testing.cluster import Cluster, ClusterError, ClusterNode, ControlError, Fault
else:
    # Every run of pytest imports this package for the plugin, also if no test needs a cluster.

    def __getattr__(name: str) -> object:
        if name not in __all__:
            raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
        from klamm.system.collector import collector_paused
        from klamm.testing.fake_files import prepare

        prepare()
        with collector_paused():
            from klamm.testing import cluster

        return getattr(cluster, name)

    def __dir__() -> list[str]:
        # freezegun reads all names of all modules, and would load the server.
        return sorted({*globals(), *(() if "freezegun" in sys.modules else __all__)})
