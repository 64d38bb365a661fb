"""Records what a real controller writes as three real brokers go through their life cycle.

Brokers 1 and 2 have one log directory, and broker 3 has two. Their requests are not captured, only the resulting
records.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Any

from compat.harness.cluster import CONTROLLER_ID_FIRST
from compat.harness.connection import Connection
from compat.harness.kafka_cluster import KafkaCluster
from compat.harness.waiting import wait_until
from compat.recording.controller_records.log_reading import Json, MetadataLogReader
from klamm.kproto.catalog import message_class
from klamm.metadata.image.partition import PartitionRegistration

_SETTLE_TIMEOUT_S = 60.0
SETTINGS = {
    "metadata.max.idle.interval.ms": "0",
    "broker.session.timeout.ms": "3000",
    "broker.heartbeat.interval.ms": "500",
    "auto.leader.rebalance.enable": "false",
    "replica.lag.time.max.ms": "5000",
}


class Nodes:
    """The cluster, requests to its controller, and the steps so far."""

    def __init__(self, cluster: KafkaCluster) -> None:
        self.cluster = cluster
        self.steps: list[Json] = []
        self._log = MetadataLogReader(cluster.data_dir(CONTROLLER_ID_FIRST))
        address = f"127.0.0.1:{cluster.nodes[CONTROLLER_ID_FIRST].controller_port}"
        self._connection = Connection(address)

    def ask(self, name: str, version: int, **values: Any) -> Any:
        return self._connection.ask(message_class(f"{name}Request"), version, **values)

    def until(self, step: str, is_there: Callable[[], bool]) -> None:
        """Note what is written until the image says `is_there`."""
        batches: list[Any] = []

        def is_there_now() -> bool:
            batches.extend(self._log.new_batches())
            return is_there()

        wait_until(is_there_now, step, timeout_s=_SETTLE_TIMEOUT_S)
        self.steps.append({"step": step, "batches": batches})

    def create(self, name: str, assignments: Sequence[Sequence[int]], min_insync_replicas: str) -> None:
        rows = [{"partition_index": i, "broker_ids": list(ids)} for i, ids in enumerate(assignments)]
        configs = [{"name": "min.insync.replicas", "value": min_insync_replicas}]
        topic = {
            "name": name, "num_partitions": -1, "replication_factor": -1, "assignments": rows, "configs": configs
        }  # fmt: skip
        self.ask("CreateTopics", 7, topics=[topic], timeout_ms=30000)

    def reassign(self, name: str, number: int, replicas: Sequence[int]) -> None:
        rows = [{"partition_index": number, "replicas": list(replicas)}]
        self.ask("AlterPartitionReassignments", 1, topics=[{"name": name, "partitions": rows}])

    def partitions(self, *names: str) -> list[PartitionRegistration]:
        topics = self._log.image.topics.by_name
        return [partition for name in names for partition in topics[name].partitions.values()]

    def are_active(self, *broker_ids: int) -> bool:
        """Whether these and no others serve."""
        brokers = self._log.image.cluster.brokers.values()
        return {broker.broker_id for broker in brokers if broker.is_active} == set(broker_ids)

    def are_whole(self, *names: str) -> bool:
        return all(set(partition.isr) == set(partition.replicas) for partition in self.partitions(*names))


def run_scenario(nodes: Nodes) -> None:
    """Start, create, kill, start again, move, elect, stop, start again, stop all."""
    cluster = nodes.cluster
    nodes.until("start", lambda: nodes.are_active(1, 2, 3))
    nodes.create("three", [[1, 2, 3], [2, 3, 1], [3, 1, 2], [1, 3, 2]], "2")
    nodes.create("two", [[3, 1], [1, 3], [2, 1]], "1")
    nodes.create("one", [[2], [3]], "1")
    here = ("three", "two", "one")
    nodes.until("topics, and where broker 3 has them", lambda: all(_is_placed(row) for row in nodes.partitions(*here)))
    cluster.kill(2)
    nodes.until("broker 2 is killed", lambda: nodes.are_active(1, 3))
    cluster.start([2])
    nodes.until("broker 2 comes back", lambda: nodes.are_active(1, 2, 3) and nodes.are_whole(*here))
    nodes.ask("ElectLeaders", 2, election_type=0, topic_partitions=None, timeout_ms=30000)
    nodes.until("preferred leaders", lambda: all(row.leader == row.replicas[0] for row in nodes.partitions(*here)))
    nodes.reassign("two", 0, [2, 1])
    nodes.reassign("two", 1, [1, 2, 3])
    nodes.reassign("one", 0, [1])
    nodes.until("moved", lambda: not any(_is_moving(row) for row in nodes.partitions("two", "one")))
    cluster.stop([3])
    nodes.until("broker 3 stops", lambda: nodes.are_active(1, 2))
    cluster.start([3])
    nodes.until("broker 3 comes back", lambda: nodes.are_active(1, 2, 3) and nodes.are_whole(*here))
    topics = [{"name": "two", "topic_id": bytes(16)}]
    nodes.ask("DeleteTopics", 6, topics=topics, timeout_ms=30000)
    cluster.stop([1, 2, 3])
    nodes.until("all stop", nodes.are_active)


def _is_placed(partition: PartitionRegistration) -> bool:
    return all(directory[:15] != bytes(15) for directory in partition.directories)


def _is_moving(partition: PartitionRegistration) -> bool:
    return bool(partition.adding_replicas or partition.removing_replicas)


def record_nodes() -> list[Json]:
    """The steps, played now."""
    cluster = KafkaCluster(3, SETTINGS, controllers=1)
    third = cluster.nodes[3]
    third.properties["log.dirs"] += f",{third.directory / 'data-1'}"
    with cluster:
        nodes = Nodes(cluster)
        run_scenario(nodes)
        return nodes.steps
