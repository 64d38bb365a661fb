"""Builds a cluster of one klamm node and one Kafka node. The first node is controller and broker, the second only a
broker.

The Kafka node can be any Kafka 4 release, and the cluster runs at the feature levels of a given release.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path
from typing import Any, Final

from confluent_kafka import Producer

from compat.clusters.feature_levels.at_release import KlammAt
from compat.harness import kafka_cluster, klamm_cluster
from compat.harness.cluster import NodeTarget
from compat.harness.cluster_view import view
from compat.harness.connection import Connection, create_topic
from compat.harness.releases import RELEASES
from compat.harness.targets import KafkaTarget
from compat.harness.waiting import wait_until
from compat.storage.librdkafka import messages
from klamm.kproto.messages.alter_partition_reassignments import AlterPartitionReassignmentsRequest
from klamm.kproto.messages.api_versions import ApiVersionsRequest
from klamm.kproto.messages.elect_leaders import ElectLeadersRequest

FIRST, SECOND = 1, 2
RECORDS: Final = 50
"""In each partition, from each of its leaders."""
SETTINGS: Final[Mapping[str, str]] = {
    # On a busy machine heartbeats are late.
    "broker.session.timeout.ms": "30000",
    "broker.heartbeat.interval.ms": "1000",
}
_TIMEOUT_S: Final = 90.0
_TOPIC: Final = "both"

First = KlammAt | KafkaTarget
Record = tuple[int | None, bytes | str | None]
"""Partition and value."""


def kafka_broker(first: First, release: str, directory: Path) -> NodeTarget:
    """A real broker for the cluster of `first`."""
    return kafka_cluster.new_broker(SECOND, directory, _controller(first), SETTINGS, RELEASES[release].jars)


def klamm_broker(first: First, directory: Path) -> NodeTarget:
    """A klamm broker for the cluster of `first`."""
    return klamm_cluster.new_broker(SECOND, directory, _controller(first), SETTINGS)


def _controller(first: First) -> str:
    return f"127.0.0.1:{first.controller_port}"


@contextmanager
def launched(first: First, second: NodeTarget) -> Iterator[None]:
    """The first node serves, and the second one is starting. After a failure the directories stay."""
    try:
        first.launch()
        second.launch()
        first.await_ready()
        yield
        second.stop()
        first.stop()
    finally:
        second.kill()
        first.kill()
    first.remove()


class Pair:
    """The clients' view of a running cluster."""

    def __init__(self, first: First, second: NodeTarget) -> None:
        self.bootstrap = f"{first.bootstrap},{second.bootstrap}"
        self._connections = {FIRST: Connection(first.bootstrap), SECOND: Connection(second.bootstrap)}

    def close(self) -> None:
        for connection in self._connections.values():
            connection.close()

    def create_topic(self) -> None:
        """Two partitions on both brokers; each leads one."""
        create_topic(self.bootstrap, _TOPIC, assignments=([FIRST, SECOND], [SECOND, FIRST]))
        self.wait_for_leaders([FIRST, SECOND])

    def swap_leaders(self) -> None:
        """Each broker leads the partition that it has followed."""
        connection = self._connections[FIRST]
        rows = [{"partition_index": n, "replicas": ids} for n, ids in enumerate(([SECOND, FIRST], [FIRST, SECOND]))]
        topics = [{"name": _TOPIC, "partitions": rows}]
        moved = connection.ask(AlterPartitionReassignmentsRequest, 0, timeout_ms=30000, topics=topics)
        assert [row.error_code for row in moved.responses[0].partitions] == [0, 0], moved
        partitions = [{"topic": _TOPIC, "partitions": [0, 1]}]
        connection.ask(ElectLeadersRequest, 2, election_type=0, topic_partitions=partitions, timeout_ms=30000)
        self.wait_for_leaders([SECOND, FIRST])

    def wait_for_leaders(self, leaders: list[int]) -> None:
        """Until both brokers name these leaders, with all replicas in sync."""
        wanted = [(leader, {FIRST, SECOND}) for leader in leaders]
        wait_until(
            lambda: all(self._partitions(node_id) == wanted for node_id in self._connections),
            lambda: {node_id: self._partitions(node_id) for node_id in self._connections},
            timeout_s=_TIMEOUT_S,
        )

    def _partitions(self, node_id: int) -> list[tuple[int, set[int]]]:
        seen = view([self._connections[node_id].bootstrap], [_TOPIC], _TIMEOUT_S)
        return [(p.leader_id, set(p.isr)) for p in sorted(seen.partitions if seen else ())]

    def features(self, node_id: int) -> dict[str, int]:
        """The cluster's levels, as one of the brokers knows them."""
        answer = self._connections[node_id].ask(
            ApiVersionsRequest, 3, client_software_name="compat", client_software_version="1"
        )
        return {row.name: row.max_version_level for row in answer.finalized_features}


def produce(bootstrap: str, label: str) -> list[Record]:
    """Produce to both partitions with acks=all. Returns what was acknowledged."""
    acknowledged: list[Record] = []

    def delivered(error: Any, message: Any) -> None:
        assert error is None, error
        acknowledged.append((message.partition(), message.value()))

    producer = Producer({"bootstrap.servers": bootstrap, "acks": "all", "compression.type": "zstd", "log_level": 0})
    for number in range(RECORDS):
        for partition in (0, 1):
            producer.produce(_TOPIC, f"{label} {number}", partition=partition, on_delivery=delivered)
    assert producer.flush(_TIMEOUT_S) == 0
    return acknowledged


def read(bootstrap: str) -> list[Record]:
    """All records, from the leaders."""
    return [(message.partition(), message.value()) for message in messages(bootstrap, [(_TOPIC, 0), (_TOPIC, 1)])]
