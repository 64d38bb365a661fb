"""Runs a cluster of klamm nodes on 127.0.0.1, laid out as by `klamm start --brokers`.

Each node can be started and stopped separately. The nodes use klamm's configuration profile `kafka`, so that their
settings have the same defaults as in Kafka.
"""

from __future__ import annotations

import json
import shutil
import sys
import tempfile
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import ClassVar

from compat.harness.cluster import HERE, ClusterTarget, NodeLocation, NodeTarget
from compat.harness.ports import free_port
from compat.harness.targets import CLUSTER_ID, KlammTarget
from klamm.launch.directories import LOG_DIRECTORY, SETTINGS_FILE
from klamm.launch.plan import plan_cluster
from klamm.launch.spec import ClusterSpec
from klamm.log.disk.disk import RealDisk
from klamm.server.config.broker_config import BrokerConfig
from klamm.server.config.sources.local_cluster import CLIENTS, LocalNode, node_ids, settings_of
from klamm.server.config.sources.profiles import CONTROLLER
from klamm.server.formatting import format_directories
from klamm.system.properties import escape_value, parse_properties

PROFILE = "kafka"


class KlammNode(NodeTarget, KlammTarget):
    """One node of a cluster, started from its own server.properties."""

    def __init__(self, node: LocalNode, directory: Path, python: str, place: NodeLocation) -> None:
        super().__init__(python=python, directory=directory)
        self.place = place
        self.host = place.host
        self.name = f"klamm node {node.node_id}"
        self.node_id = node.node_id
        self.is_broker = bool(node.port)
        self.is_controller = bool(node.controller_port)
        self.port = node.port
        self.controller_port = node.controller_port
        self._settings_file = str(directory / SETTINGS_FILE)

    @property
    def log_dirs(self) -> list[Path]:
        return [self.data_dir]

    def set(self, settings: Mapping[str, str]) -> None:
        # If a setting is in the file twice, the last one counts.
        with open(self._settings_file, "a") as file:
            file.writelines(f"{name}={value}\n" for name, value in settings.items())

    def replace_disk(self) -> None:
        shutil.rmtree(self.data_dir)
        _format(self._settings_file)

    def _write_listeners(self) -> None:
        node = LocalNode(self.node_id, self.host, self.port, self.controller_port, self.place.controller_host)
        self.set({"listeners": settings_of(node, [node], {})["listeners"]})

    def _command(self) -> Sequence[str]:
        self._ready_file.unlink(missing_ok=True)
        return [
            self.python, "-m", "klamm", "start", "--config", self._settings_file, "--profile", PROFILE,
            "--ready-file", str(self._ready_file),
        ]  # fmt: skip

    def _is_ready(self) -> bool:
        try:
            json.loads(self._ready_file.read_text())
        except (FileNotFoundError, json.JSONDecodeError):
            return False
        return super()._is_ready()


class KlammCluster(ClusterTarget):
    """A cluster of `nodes` klamm brokers. They are also the controllers, unless `controllers` adds dedicated ones.

    `overrides` has settings for all nodes, and `node_overrides` has settings by node id. `places` has the locations of
    nodes that are not on 127.0.0.1. The last `spare_controllers` controllers are not initial voters. With
    `static_voters`, the settings list the voters, as before KIP-853.
    """

    name: ClassVar[str] = "klamm"

    def __init__(
        self,
        nodes: int = 3,
        overrides: Mapping[str, str] | None = None,
        directory: Path | None = None,
        *,
        controllers: int = 0,
        python: str = sys.executable,
        places: Mapping[int, NodeLocation] | None = None,
        spare_controllers: int = 0,
        static_voters: bool = False,
        node_overrides: Mapping[int, Mapping[str, str]] | None = None,
    ) -> None:
        super().__init__(directory)
        self.python = python
        # As in `KafkaCluster`, topics get one replica by default.
        given = {"default.replication.factor": "1", **(overrides or {})}
        place_of = {node_id: (places or {}).get(node_id, HERE) for node_id, _, _ in node_ids(nodes, controllers)}
        placed = [
            LocalNode(
                node_id,
                place_of[node_id].host,
                free_port() if is_broker else 0,
                free_port() if is_controller else 0,
                place_of[node_id].controller_host,
            )
            for node_id, is_broker, is_controller in node_ids(nodes, controllers)
        ]
        with tempfile.NamedTemporaryFile("w") as file:  # a config file is copied to each node's settings
            file.writelines(f"{name}={escape_value(value)}\n" for name, value in given.items())
            file.flush()
            spec = ClusterSpec(nodes, profile=PROFILE, config_file=file.name, data_dir=str(self.directory))
            spec = spec._replace(features={"kraft.version": 0} if static_voters else {})
            # Add the spare controllers in a second pass, because a node added to an existing cluster does not vote.
            for count in sorted({controllers - spare_controllers, controllers}):
                planned = placed[: nodes + count]
                plan = plan_cluster(spec._replace(controllers=count), {"CLUSTER_ID": CLUSTER_ID}, placed=planned)
                with plan.open_directory():
                    pass
        self._nodes = {
            node.node_id: KlammNode(node, self.directory / f"node-{node.node_id}", python, place_of[node.node_id])
            for node in placed
        }
        for node_id, own in (node_overrides or {}).items():
            self._nodes[node_id].set(own)

    @property
    def nodes(self) -> Mapping[int, KlammNode]:
        return self._nodes


def new_controller(node_id: int, directory: Path, bootstrap_servers: str, settings: Mapping[str, str]) -> KlammNode:
    """Create a non-voting controller for the quorum at `bootstrap_servers`, without starting it."""
    node = LocalNode(node_id, HERE.host, 0, free_port())
    own = {
        "process.roles": "controller",
        "node.id": str(node_id),
        "listeners": f"{CONTROLLER}://{node.quorum_address}",
        "controller.listener.names": CONTROLLER,
        "controller.quorum.bootstrap.servers": bootstrap_servers,
    }
    return _formatted(node, directory, {**settings, **own})


def new_broker(node_id: int, directory: Path, bootstrap_servers: str, settings: Mapping[str, str]) -> KlammNode:
    """Create a broker for the cluster whose controllers are at `bootstrap_servers`, without starting it."""
    node = LocalNode(node_id, HERE.host, free_port(), 0)
    own = {
        "process.roles": "broker",
        "node.id": str(node_id),
        "listeners": f"{CLIENTS}://{node.host}:{node.port}",
        "controller.listener.names": CONTROLLER,
        "controller.quorum.bootstrap.servers": bootstrap_servers,
    }
    return _formatted(node, directory, {**settings, **own})


def _formatted(node: LocalNode, directory: Path, settings: Mapping[str, str]) -> KlammNode:
    (directory / LOG_DIRECTORY).mkdir(parents=True)
    settings = {**settings, "log.dirs": str(directory / LOG_DIRECTORY)}
    (directory / SETTINGS_FILE).write_text("".join(f"{name}={value}\n" for name, value in settings.items()))
    _format(str(directory / SETTINGS_FILE))
    return KlammNode(node, directory, sys.executable, HERE)


def _format(settings_file: str) -> None:
    """Format a node's log directories so that it joins an existing quorum instead of being an initial voter."""
    config = BrokerConfig.load(profile=PROFILE, properties=parse_properties(Path(settings_file).read_text()))
    format_directories(config, RealDisk(), cluster_id=CLUSTER_ID, is_standalone=False)
