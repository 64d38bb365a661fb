"""The KRaft controller that does ZooKeeper's job for several brokers.

It belongs to no container, so each broker can stop, pause or be replaced without the loss of a quorum.
"""

from __future__ import annotations

import asyncio
from pathlib import Path
from typing import Final

from klamm.launch.spec import ClusterSpec
from klamm.runtime.entropy import SystemEntropy
from klamm.runtime.tasks import spawn
from klamm.server.config.broker_config import BrokerConfig
from klamm.server.config.definitions import broker_key
from klamm.server.config.listeners import CONTROLLER_NAMES, LISTENERS
from klamm.server.config.sources import profiles
from klamm.server.config.sources.local_cluster import IN_SYNC_MAX, REPLICAS_MAX, RESERVED
from klamm.server.security.node_secret import new_secret, only_for_nodes
from klamm.testcontainers.container import Container
from klamm.testcontainers.errors import Refused
from klamm.testcontainers.nodes import Node
from klamm.testcontainers.output import STDOUT
from klamm.testcontainers.ports import Ports
from klamm.testcontainers.zookeeper_data import CONTROLLER_ID

_HOST: Final = "klamm-controller"
_PORT: Final = 2181
_LISTENER: Final = "ZOOKEEPER"
_ONLY_FOR_BROKERS: Final = ("listener.", "ssl.", "sasl.", "cordoned.", "java.", *RESERVED)
"""The prefixes of the settings that the controller does not take from a broker."""


class Controller:
    """Runs from the startup of its first broker until its last broker has stopped."""

    def __init__(self, store: Path, log_dir: Path, cluster_id: str, first: BrokerConfig) -> None:
        """The controller takes settings such as `num.partitions` and the authorizer from its `first` broker."""
        self.store = store
        self.cluster_id = cluster_id
        self.is_stopping = False
        self._brokers: list[Container] = []
        self._secret = new_secret(SystemEntropy())
        self._ports = Ports(dict, list, is_on_host=False)
        _, sockets = self._ports.sockets(_PORT)  # a broker that is ready sooner waits in the backlog
        for each in sockets:
            each.close()
        settings = {name: text for name, text in first.static.items() if _is_for_controller(name)}
        settings |= self._quorum_settings(first, "controller")
        settings |= {"node.id": str(CONTROLLER_ID), LISTENERS: f"{_LISTENER}://{_HOST}:{_PORT}"}
        spec = ClusterSpec(profile=profiles.KAFKA, data_dir=str(log_dir), settings=settings)
        self._node = Node(spec, {"CLUSTER_ID": cluster_id})
        self._starting = spawn(self._start(), "start a controller", lambda error: self._end(repr(error)))

    def broker_settings(self, alone: BrokerConfig, broker_count: int) -> dict[str, str]:
        """Return the settings that turn a broker that would run `alone` into one of this controller's."""
        replicas = str(min(broker_count, REPLICAS_MAX))
        defaults = {
            # Some images lower Kafka's three replicas, and their files for two brokers rely on that.
            "offsets.topic.replication.factor": replicas,
            "transaction.state.log.replication.factor": replicas,
            "transaction.state.log.min.isr": str(min(broker_count, IN_SYNC_MAX)),
        }
        settings = {name: text for name, text in defaults.items() if not alone.is_set(name)}
        for name in ("inter.broker.listener.name", "sasl.mechanism.inter.broker.protocol"):
            if alone.is_set(name):  # klamm chooses these only for a single node
                settings[name] = alone.static[name]
        settings[LISTENERS] = ",".join(map(str, alone.listeners.broker))
        return settings | self._quorum_settings(alone, "broker")

    def _quorum_settings(self, config: BrokerConfig, role: str) -> dict[str, str]:
        """Return how a node finds the controller. It needs a login, or it would be a way around a secured broker."""
        return {
            "process.roles": role,
            CONTROLLER_NAMES: _LISTENER,
            "controller.quorum.voters": f"{CONTROLLER_ID}@{_HOST}:{_PORT}",
            **only_for_nodes([_LISTENER], self._secret, config.static),
        }

    def add(self, broker: Container) -> None:
        self._brokers.append(broker)
        broker.other_hosts[_HOST] = self._ports

    async def remove(self, broker: Container) -> None:
        """Forget a broker that has stopped, and stop after the last one."""
        self._brokers.remove(broker)
        del broker.other_hosts[_HOST]
        if not self._brokers:
            self.is_stopping = True
            self._starting.cancel()
            await asyncio.wait([self._starting])
            await self._node.stop(is_clean=True)
            self._ports.close()

    async def _start(self) -> None:
        try:
            await self._node.start(self._ports, self._write, self._end)
        except Refused as error:
            self.is_stopping = True
            self._ports.close()
            for broker in self._brokers:
                broker.fail(Refused(f"the cluster's controller has failed: {error}"))

    def _write(self, data: bytes) -> None:
        if self._brokers:
            self._brokers[0].output.write(STDOUT, data)

    def _end(self, failure: str) -> None:
        self.is_stopping = True
        self._ports.close()  # so that the brokers do not wait for it while they stop
        for broker in self._brokers:
            broker.end_with_node(f"its controller has stopped: {failure}")


def _is_for_controller(name: str) -> bool:
    return broker_key(name) is not None and not name.startswith(_ONLY_FOR_BROKERS)
