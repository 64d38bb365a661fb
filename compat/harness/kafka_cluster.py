"""A cluster of real Kafka nodes on 127.0.0.1: combined nodes, or brokers and separate controllers.

The quorum is formatted with all its voters (KIP-853). Settings, including timers, are Kafka's defaults, except where a
cluster of this size needs others.
"""

from __future__ import annotations

import shutil
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import ClassVar, Final
from uuid import uuid4

from compat.harness.cluster import CONTROLLER_ID_FIRST, HERE, ClusterTarget, NodeLocation, NodeTarget
from compat.harness.kafka_jars import KAFKA
from compat.harness.ports import free_port
from compat.harness.targets import KafkaTarget
from klamm.engine.process import JVM_OPTIONS as JVM_OPTIONS
from klamm.kproto.uuids import uuid_text

_ONE_NODE_ONLY = ("controller.quorum.election.timeout.ms", "broker.session.timeout.ms", "broker.heartbeat.interval.ms")
CLIENT, CONTROLLER = "PLAINTEXT", "CONTROLLER"
HEAP: Final = "384m"


class KafkaNode(NodeTarget, KafkaTarget):
    """One node of a Kafka cluster. Clients use `bootstrap`. A dedicated controller has only `controller_port`."""

    def __init__(
        self, node_id: int, roles: str, directory: Path, heap: str, jvm_options: Sequence[str], place: NodeLocation
    ) -> None:
        super().__init__(heap=heap, jvm_options=jvm_options, directory=directory)
        self.place = place
        self.host = place.host
        self.name = f"kafka node {node_id}"
        self.node_id = node_id
        self.is_broker = "broker" in roles
        self.is_controller = "controller" in roles
        self.controller_port = free_port()
        self.directory_id = _directory_id()
        self.format_arguments = ["--no-initial-controllers"]
        """The options for `kafka-storage format`. The default suits a node that is not an initial voter."""
        for name in _ONE_NODE_ONLY:
            del self.properties[name]
        self._write_listeners()
        self.properties |= {
            "process.roles": roles,
            "node.id": str(node_id),
            "listener.security.protocol.map": f"{CLIENT}:PLAINTEXT,{CONTROLLER}:PLAINTEXT",
            "controller.listener.names": CONTROLLER,
        }

    @property
    def voter(self) -> str:
        """This controller's entry for `kafka-storage format --initial-controllers`."""
        return f"{self.node_id}@{self.quorum_address}:{self.directory_id}"

    @property
    def log_dirs(self) -> list[Path]:
        """All log directories. The first one holds the metadata log."""
        return [Path(path) for path in self.properties["log.dirs"].split(",")]

    def set(self, settings: Mapping[str, str]) -> None:
        self.properties |= settings

    def replace_disk(self) -> None:
        for directory in self.log_dirs:
            shutil.rmtree(directory)
        self.format_arguments = ["--no-initial-controllers"]
        self._is_formatted = False

    def _write_listeners(self) -> None:
        listeners = [f"{CLIENT}://{self.bootstrap}"] if self.is_broker else []
        if self.is_controller:
            listeners.append(f"{CONTROLLER}://{self.quorum_address}")
        self.properties["listeners"] = ",".join(listeners)

    def _format_arguments(self) -> list[str]:
        return self.format_arguments


class KafkaCluster(ClusterTarget):
    """A cluster of `nodes` Kafka brokers. They are also the controllers, unless `controllers` adds dedicated ones.

    `overrides` has settings for all nodes, and `node_overrides` has settings by node id. `log_dirs` is the number of
    log directories per node. `places` has the locations of nodes that are not on 127.0.0.1. The last
    `spare_controllers` controllers are not initial voters. With `static_voters`, the settings list the voters, as
    before KIP-853. The brokers have the ids 1, 2, and so on.
    """

    name: ClassVar[str] = "kafka"

    def __init__(
        self,
        nodes: int = 3,
        overrides: Mapping[str, str] | None = None,
        directory: Path | None = None,
        *,
        controllers: int = 0,
        log_dirs: int = 1,
        node_overrides: Mapping[int, Mapping[str, str]] | None = None,
        heap: str = HEAP,
        jvm_options: Sequence[str] = JVM_OPTIONS,
        places: Mapping[int, NodeLocation] | None = None,
        spare_controllers: int = 0,
        static_voters: bool = False,
    ) -> None:
        super().__init__(directory)
        roles = dict.fromkeys(range(1, nodes + 1), "broker" if controllers else "broker,controller")
        roles |= dict.fromkeys(range(CONTROLLER_ID_FIRST, CONTROLLER_ID_FIRST + controllers), "controller")
        self._nodes = {
            node_id: KafkaNode(
                node_id, role, self.directory / f"node-{node_id}", heap, jvm_options, (places or {}).get(node_id, HERE)
            )
            for node_id, role in roles.items()
        }
        all_controllers = [node for node in self._nodes.values() if node.is_controller]
        voters = all_controllers[: len(all_controllers) - spare_controllers]
        if static_voters:
            quorum = ",".join(f"{voter.node_id}@{voter.quorum_address}" for voter in voters)
            finding = {"controller.quorum.voters": quorum}
        else:
            # List all controllers: a node that knew only one could not find the leader after that voter's removal.
            finding = {"controller.quorum.bootstrap.servers": ",".join(node.quorum_address for node in all_controllers)}
        for voter in voters:
            voter.format_arguments = ["--initial-controllers", ",".join(each.voter for each in voters)]
        replicas = str(max(1, min(3, nodes)))
        for node in self._nodes.values():
            del node.properties["controller.quorum.bootstrap.servers"]
            if static_voters:
                node.format_arguments = []
            node.properties |= {
                **finding,
                "offsets.topic.replication.factor": replicas,
                "transaction.state.log.replication.factor": replicas,
                "transaction.state.log.min.isr": str(max(1, min(2, nodes))),
                "share.coordinator.state.topic.replication.factor": replicas,
                "share.coordinator.state.topic.min.isr": str(max(1, min(2, nodes))),
                "log.dirs": ",".join(_directories(node, log_dirs)),
                **(overrides or {}),
                **(node_overrides or {}).get(node.node_id, {}),
            }

    @property
    def nodes(self) -> Mapping[int, KafkaNode]:
        return self._nodes


def new_controller(node_id: int, directory: Path, bootstrap_servers: str, settings: Mapping[str, str]) -> KafkaNode:
    """Create a non-voting controller for the quorum at `bootstrap_servers`, without starting it."""
    node = KafkaNode(node_id, "controller", directory, HEAP, JVM_OPTIONS, HERE)
    node.set({**settings, "controller.quorum.bootstrap.servers": bootstrap_servers, "log.dirs": str(node.data_dir)})
    return node


def new_broker(
    node_id: int, directory: Path, bootstrap_servers: str, settings: Mapping[str, str], jars: str = KAFKA
) -> KafkaNode:
    """Create a broker for the cluster whose controllers are at `bootstrap_servers`, without starting it."""
    node = KafkaNode(node_id, "broker", directory, HEAP, JVM_OPTIONS, HERE)
    node.jars = jars
    node.set({**settings, "controller.quorum.bootstrap.servers": bootstrap_servers})
    return node


def _directory_id() -> str:
    """Return a random id. As in Kafka, it never starts with "-", which would look like a command line option."""
    while (drawn := uuid_text(uuid4().bytes)).startswith("-"):
        pass
    return drawn


def _directories(node: KafkaNode, count: int) -> list[str]:
    return [str(node.directory / ("data" if number == 0 else f"data-{number}")) for number in range(count)]
