"""Kafka clusters for tests.

    from klamm.testing import Cluster

    with Cluster() as cluster:
        producer = KafkaProducer(bootstrap_servers=cluster.bootstrap_servers)

`async with` works, too. `Cluster(brokers=3)` has three nodes, and each can be killed and restarted. The pytest plugin
has fixtures with one broker: `klamm_cluster`, `klamm_module_cluster` and `klamm_session_cluster`.
"""

from typing import TYPE_CHECKING

__all__ = ["Cluster", "ClusterError", "ClusterNode"]

if TYPE_CHECKING:
    from klamm.testing.cluster import Cluster, ClusterError, ClusterNode
else:
    # Every run of pytest imports this package for the plugin, also if no test needs a cluster.

    def __getattr__(name: str) -> object:
        if name not in __all__:
            raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
        from klamm.testing import cluster

        return getattr(cluster, name)

    def __dir__() -> list[str]:
        return sorted({*globals(), *__all__})
