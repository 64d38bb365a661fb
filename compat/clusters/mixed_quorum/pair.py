"""A klamm broker and a Kafka broker that alternate as the leader of all partitions and the coordinator of
all clients.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from pathlib import Path
from types import TracebackType
from typing import Final, Self

from compat.harness import kafka_cluster
from compat.harness.cluster import NodeTarget
from compat.harness.cluster_view import Partition, view
from compat.harness.connection import OF_GROUP, OF_SHARE, OF_TRANSACTION, Connection
from compat.harness.klamm_cluster import KlammCluster
from compat.harness.waiting import wait_until
from klamm.kproto.messages.find_coordinator import FindCoordinatorRequest
from klamm.kproto.uuids import uuid_text

KLAMM, KAFKA = 1, 2
COORDINATORS: Final = ("__consumer_offsets", "__transaction_state", "__share_group_state")
SETTINGS: Final[Mapping[str, str]] = {
    # Coordinators move when the session of a killed broker ends; on a busy machine heartbeats are late.
    "broker.session.timeout.ms": "6000",
    "broker.heartbeat.interval.ms": "500",
    "log.retention.ms": "-1",  # the timestamps of the data are old
    "auto.leader.rebalance.enable": "false",
    "group.initial.rebalance.delay.ms": "0",
    "default.replication.factor": "2",
    "min.insync.replicas": "1",
    "offsets.topic.num.partitions": "1",
    "offsets.topic.replication.factor": "2",
    "transaction.state.log.num.partitions": "1",
    "transaction.state.log.replication.factor": "2",
    "transaction.state.log.min.isr": "1",
    "share.coordinator.state.topic.num.partitions": "1",
    "share.coordinator.state.topic.replication.factor": "2",
    "share.coordinator.state.topic.min.isr": "1",
}
_TIMEOUT_S: Final = 90.0


class Pair:
    """The two brokers, with a controller of klamm. All partitions have replicas on both."""

    def __init__(self, directory: Path, settings: Mapping[str, str]) -> None:
        own = {**SETTINGS, **settings}
        self._cluster = KlammCluster(1, own, directory / "klamm", controllers=1)
        (controller,) = self._cluster.controllers
        kafka = kafka_cluster.new_broker(KAFKA, directory / "kafka", controller.quorum_address, own)
        self._nodes: dict[int, NodeTarget] = {KLAMM: self._cluster.nodes[KLAMM], KAFKA: kafka}
        self.bootstrap = f"{self._nodes[KLAMM].bootstrap},{kafka.bootstrap}"

    def __enter__(self) -> Self:
        try:
            self._nodes[KAFKA].launch()
            self._cluster.start()
            self._nodes[KAFKA].await_ready()
            self._create_coordinators()
        except BaseException:
            self._kill()
            raise
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self._kill()

    def _kill(self) -> None:
        self._nodes[KAFKA].kill()
        self._cluster.kill()

    def _create_coordinators(self) -> None:
        """The first request for each kind of coordinator creates its topic."""
        connection = self.ask(KLAMM)
        keys = {OF_GROUP: "any", OF_TRANSACTION: "any", OF_SHARE: f"any:{uuid_text(bytes([1] * 16))}:0"}

        def exist() -> bool:
            coordinators = [
                connection.ask(FindCoordinatorRequest, 6, key_type=kind, coordinator_keys=[key]).coordinators[0]
                for kind, key in keys.items()
            ]
            return not any(coordinator.error_code for coordinator in coordinators)

        try:
            wait_until(exist, "the coordinators' topics", timeout_s=_TIMEOUT_S)
        finally:
            connection.close()

    def ask(self, node_id: int) -> Connection:
        """A new connection to a broker."""
        return Connection(self._nodes[node_id].bootstrap)

    def start(self, node_id: int) -> None:
        """Start a broker that does not run, and wait until it has all records."""
        self._nodes[node_id].start()
        self.wait_until_in_sync(node_id)

    def wait_until_in_sync(self, node_id: int) -> None:
        """Until a broker knows both as in-sync replicas of all partitions."""
        self._await(node_id, lambda partition: set(partition.isr) == {KLAMM, KAFKA})

    def end(self, node_id: int, kill: bool) -> None:
        """Stop or kill a broker, and wait until the other one leads all partitions."""
        other = KLAMM + KAFKA - node_id
        self.wait_until_in_sync(other)
        if kill:
            self._nodes[node_id].kill()
        else:
            self._nodes[node_id].stop()
        self._await(other, lambda partition: partition.leader_id == other)

    def coordinator(self) -> int:
        """The broker that coordinates transactions."""
        return next(row.leader_id for row in self._partitions(KLAMM) if row.topic == "__transaction_state")

    def _await(self, node_id: int, is_so: Callable[[Partition], bool]) -> None:
        """Wait until a broker knows partitions, and the condition holds for all of them."""
        wait_until(
            lambda: set(map(is_so, self._partitions(node_id))) == {True},
            lambda: self._partitions(node_id),
            timeout_s=_TIMEOUT_S,
        )

    def _partitions(self, node_id: int) -> list[Partition]:
        seen = view([self._nodes[node_id].bootstrap], timeout_s=_TIMEOUT_S)
        return seen.partitions if seen else []
