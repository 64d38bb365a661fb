"""Three Kafka nodes and three klamm nodes, each with its own way to pause and isolate a node."""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from typing import Literal

from compat.chaos.partitions.network import Network, between
from compat.harness.kafka_cluster import KafkaCluster
from klamm.testing import Cluster

Failure = Literal["pause", "isolate"]
NODES = (1, 2, 3)
SETTINGS = {
    # Kafka's default timers, which `Cluster` would shorten.
    "broker.session.timeout.ms": "9000",
    "broker.heartbeat.interval.ms": "2000",
    "controller.quorum.fetch.timeout.ms": "2000",
    "controller.quorum.election.timeout.ms": "1000",
    "controller.quorum.election.backoff.max.ms": "1000",
    "replica.lag.time.max.ms": "30000",
    "min.insync.replicas": "2",
    "offsets.topic.num.partitions": "6",
    "group.initial.rebalance.delay.ms": "0",
}


class FailingCluster(ABC):
    """A running cluster. `addresses` has the client address of each node."""

    addresses: Mapping[int, str]

    @abstractmethod
    def fail(self, node: int, failure: Failure) -> None:
        """Pause or isolate a node, and return before the other nodes notice."""

    @abstractmethod
    def repair(self, node: int, failure: Failure) -> None:
        """Undo `fail`."""


class _Kafka(FailingCluster):
    def __init__(self, cluster: KafkaCluster, network: Network) -> None:
        self._cluster, self._network = cluster, network
        self.addresses = {node: cluster.nodes[node].bootstrap for node in NODES}

    def fail(self, node: int, failure: Failure) -> None:
        if failure == "pause":
            self._cluster.nodes[node].pause()
        else:
            self._network.lose(between([node], NODES) + between(NODES, [node]))

    def repair(self, node: int, failure: Failure) -> None:
        if failure == "pause":
            self._cluster.nodes[node].resume()
        else:
            self._network.heal()


class _Klamm(FailingCluster):
    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster
        self.addresses = {node: cluster.nodes[node].bootstrap_servers for node in NODES}

    def fail(self, node: int, failure: Failure) -> None:
        self._cluster.node(node, failure, failover=False)

    def repair(self, node: int, failure: Failure) -> None:
        self._cluster.recover(timeout=60)


@contextmanager
def kafka() -> Iterator[FailingCluster]:
    """Start each Kafka node in its own network namespace. SIGSTOP pauses a node, and packet loss isolates it."""
    with Network(NODES) as network:
        places = {node: network.place(node) for node in NODES}
        with KafkaCluster(len(NODES), SETTINGS, places=places) as cluster:
            yield _Kafka(cluster, network)


@contextmanager
def klamm() -> Iterator[FailingCluster]:
    """Start a `Cluster` with the profile "kafka". The control `node` pauses and isolates a node."""
    with Cluster(brokers=len(NODES), profile="kafka", config=SETTINGS) as cluster:
        yield _Klamm(cluster)
