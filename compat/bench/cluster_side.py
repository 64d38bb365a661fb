"""Adapts a running three-node cluster to the benchmarks.

Topics have three replicas, and CPU time and memory are summed over the nodes.
"""

from __future__ import annotations

import copy
import time
from collections.abc import Mapping
from pathlib import Path
from typing import Any, cast

from compat.bench.brokers import KAFKA_HEAP, KAFKA_JVM, OVERRIDES, environment_of
from compat.bench.measure import compiler_cpu_s, cpu_s, memory
from compat.bench.side import Side
from compat.chaos.load import SETTINGS
from compat.harness.cluster import ClusterTarget
from compat.harness.cluster_view import View, view
from compat.harness.kafka_cluster import KafkaCluster
from compat.harness.kafka_jars import ROOT
from compat.harness.klamm_cluster import KlammCluster

NODES = 3
IN_SYNC_MIN = "2"
WHOLE_TIMEOUT_S = 300.0

CLUSTER_OVERRIDES: Mapping[str, str] = {**OVERRIDES, **SETTINGS}
"""With the timers of cluster_kill: Kafka's own hide everything else behind 9 s of waiting."""


def fresh_cluster(name: str, overrides: Mapping[str, str] = CLUSTER_OVERRIDES, tree: Path = ROOT) -> ClusterTarget:
    """A side's cluster that is not started yet. klamm runs from the checkout `tree`, and Kafka has its default heap."""
    if name == "kafka":
        return KafkaCluster(NODES, overrides, heap=KAFKA_HEAP, jvm_options=KAFKA_JVM)
    cluster = KlammCluster(NODES, overrides)
    for node in cluster.nodes.values():
        node.tree, node.environment = tree, environment_of(name)
    return cluster


class ClusterSide(Side):
    """A cluster; `at_leader` is the side as seen by the load generator, which talks to one broker."""

    replicas = NODES

    def __init__(self, cluster: ClusterTarget, loadgen: Path, name: str | None = None) -> None:
        super().__init__(cast(Any, cluster), loadgen)  # what a side asks of its one broker is overridden here
        self.cluster, self.name = cluster, name or cluster.name

    def log_tail(self) -> str:
        return "\n".join(f"--- {node.name}\n{node.log_tail(2000)}" for node in self.cluster.nodes.values())

    def cpu_s(self) -> float:
        return sum(cpu_s(node.pid) for node in self.cluster.nodes.values()) - self.compiler_cpu_s()

    def compiler_cpu_s(self) -> float:
        return sum(compiler_cpu_s(node.pid) for node in self.cluster.nodes.values())

    def anonymous_mb(self) -> float:
        """Memory of all nodes, without pages of files."""
        return sum(memory(node.pid).anonymous_mb for node in self.cluster.nodes.values())

    def create(self, partitions: int = 1, **config: str) -> str:
        """A new topic with three replicas, all in sync; its name."""
        topic = f"bench-{next(self._numbers)}"
        self.create_named(topic, partitions, **{"min.insync.replicas": IN_SYNC_MIN, **config})
        self.await_whole(partitions, topic)
        return topic

    def await_whole(self, partitions: int, *topics: str, timeout_s: float = WHOLE_TIMEOUT_S) -> View:
        """Wait until every broker knows that many partitions of the topics, with leaders and all replicas in sync."""
        deadline = time.monotonic() + timeout_s
        waiting = [broker.bootstrap for broker in self.cluster.brokers]
        seen = None
        while waiting:
            seen = view(waiting[:1], topics or None, 30.0)
            if seen is not None and len(seen.partitions) >= partitions and seen.is_whole(self.broker_ids):
                del waiting[0]
            elif time.monotonic() > deadline:
                raise RuntimeError(f"{self.name}: {topics} are not served by {waiting[0]}\n{self.log_tail()}")
            else:
                time.sleep(0.02)
        assert seen is not None
        return seen

    @property
    def broker_ids(self) -> list[int]:
        return [broker.node_id for broker in self.cluster.brokers]

    def at_leader(self, topic: str) -> ClusterSide:
        """This side with the leader of the topic's only partition as its address."""
        seen = view([broker.bootstrap for broker in self.cluster.brokers], [topic])
        assert seen is not None
        narrow = copy.copy(self)
        narrow.bootstrap = seen.addresses[seen.partitions[0].leader_id]
        return narrow
