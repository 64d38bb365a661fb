"""The KRaft controller that does ZooKeeper's job for several brokers.

It belongs to no container, so each broker can stop, pause or be replaced without the loss of a quorum.
"""

from __future__ import annotations

import asyncio
import contextlib
from functools import partial
from pathlib import Path
from typing import Final

from klamm.control.node_context import NodeContext
from klamm.kproto.errors import KafkaError
from klamm.launch.spec import ClusterSpec
from klamm.runtime.entropy import SystemEntropy
from klamm.runtime.steps import Work, waited
from klamm.runtime.tasks import spawn
from klamm.server.config.authorizer_settings import CLASS_NAME, OPEN_BY_DEFAULT, SUPER_USERS, authorizer_settings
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
from klamm.testcontainers.stores import read_properties
from klamm.testcontainers.zookeeper_data import CONTROLLER_ID, MetadataLog, controller_directory, read_log

_HOST: Final = "klamm-controller"
_PORT: Final = 2181
_LISTENER: Final = "ZOOKEEPER"
_ONLY_FOR_BROKERS: Final = ("listener.", "ssl.", "sasl.", "cordoned.", "java.", *RESERVED)
"""The prefixes of the settings that the controller does not take from a broker."""
_APPLIED_BY_CONTROLLER: Final = (
    "num.partitions", "default.replication.factor", "min.insync.replicas", "unclean.leader.election.enable",
    "delete.topic.enable", "auto.leader.rebalance.enable", "leader.imbalance.check.interval.seconds",
    "broker.session.timeout.ms", "create.topic.policy.class.name", "alter.config.policy.class.name",
)  # fmt: skip
"""The settings for which a broker's own value is not enough."""


class Controller:
    """Runs from the startup of its first broker until its last broker has stopped."""

    def __init__(self, store: Path, new_cluster_id: str, first: BrokerConfig) -> None:
        """The controller takes settings such as `num.partitions` and the authorizer from its `first` broker."""
        self.store = store
        log_dir = controller_directory(store)
        stored = read_properties(log_dir)
        self.cluster_id = new_cluster_id if stored is None else stored.cluster_id
        self._first = first
        self._earlier_offset = self.read_log().offset
        self.is_stopping = False
        self._brokers: list[Container] = []
        self._secret = new_secret(SystemEntropy())
        self._ports = Ports(reachable=dict, host_ports=dict, is_on_host=False)
        _, sockets = self._ports.sockets(_PORT)  # a broker that is ready sooner waits in the backlog
        for each in sockets:
            each.close()
        settings = {name: text for name, text in first.static.items() if _is_for_controller(name)}
        settings |= self._quorum_settings(first, "controller")
        settings |= {"node.id": str(CONTROLLER_ID), LISTENERS: f"{_LISTENER}://{_HOST}:{_PORT}"}
        spec = ClusterSpec(profile=profiles.KAFKA, data_dir=str(log_dir), settings=settings)
        self._node = Node(spec, {"CLUSTER_ID": self.cluster_id})
        self._starting = spawn(self._start(), "start a controller", lambda error: self._end(repr(error)))

    def read_log(self) -> MetadataLog:
        return read_log(controller_directory(self.store))

    def check_settings(self, broker: Container, config: BrokerConfig) -> None:
        """Refuse a broker whose authorizer is not the controller's, and warn of other differences."""
        if authorizer_settings(config.static) != authorizer_settings(self._first.static):
            raise Refused(
                f"the brokers of one ZooKeeper need the same {CLASS_NAME}, {SUPER_USERS} and {OPEN_BY_DEFAULT}, "
                f"because their controller checks requests too. Those of broker {self._first.node_id} differ"
            )
        if names := [name for name in _APPLIED_BY_CONTROLLER if config.get(name) != self._first.get(name)]:
            broker.warn(f"the controller uses other values, those of broker {self._first.node_id}: {', '.join(names)}")

    def broker_settings(self, alone: BrokerConfig, replicas: int) -> dict[str, str]:
        """Return the settings that turn a broker that would run `alone` into one of this controller's.

        Unless the user has chosen, the internal topics get `replicas` replicas, but no more than by Kafka's defaults.
        """
        defaults = {
            "offsets.topic.replication.factor": str(min(replicas, REPLICAS_MAX)),
            "transaction.state.log.replication.factor": str(min(replicas, REPLICAS_MAX)),
            "transaction.state.log.min.isr": str(min(replicas, IN_SYNC_MAX)),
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
            return
        with contextlib.suppress(KafkaError):  # the sessions then expire by themselves
            await asyncio.to_thread(self._node.cluster.run_in_node, _fence_earlier_brokers, self._earlier_offset)

    def _write(self, data: bytes) -> None:
        if self._brokers:
            self._brokers[0].output.write(STDOUT, data)

    def _end(self, failure: str) -> None:
        self.is_stopping = True
        self._ports.close()  # so that the brokers do not wait for it while they stop
        for broker in self._brokers:
            broker.end_with_node(f"its controller has stopped: {failure}")


def _fence_earlier_brokers(context: NodeContext, earlier_offset: int) -> Work[None]:
    """End the sessions of the brokers that were killed with the last controller, so that their ids are free at once."""
    metadata = context.broker.metadata
    if (active := metadata.active) is None:
        return
    for broker in list(metadata.image.cluster.brokers.values()):
        if not broker.fenced and broker.broker_epoch <= earlier_offset:
            yield from waited(active.execute(partial(active.controller.brokers.end_session, broker.broker_id)))


def _is_for_controller(name: str) -> bool:
    is_known = broker_key(name) is not None or name in (SUPER_USERS, OPEN_BY_DEFAULT)  # these are the authorizer's own
    return is_known and not name.startswith(_ONLY_FOR_BROKERS)
