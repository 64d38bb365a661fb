"""Turns the brokers of one ZooKeeper into a KRaft cluster.

A broker without others is a single node, like any other Kafka container. If others run or are about to start, they all
get one controller (`zookeeper_controller.py`). A broker that was running alone restarts its node to join them, and
keeps its topics (`zookeeper_data.py`, `zookeeper_admission.py`).
"""

from __future__ import annotations

import asyncio
import itertools
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from klamm.launch.plan import plan_cluster
from klamm.launch.runner import START_ERRORS, error_text
from klamm.launch.spec import ClusterSpec
from klamm.server.config.broker_config import BrokerConfig
from klamm.server.config.sources import profiles
from klamm.server.config.values import split_list
from klamm.testcontainers.container import CREATED, LOCAL_NAMES, PAUSED, Container
from klamm.testcontainers.errors import Refused
from klamm.testcontainers.kafka_settings import likely_data, node_id_in, without_setting
from klamm.testcontainers.nodes import Node
from klamm.testcontainers.stores import Stores, directory_id
from klamm.testcontainers.zookeeper_admission import admit, remove_previous_log, settle
from klamm.testcontainers.zookeeper_controller import Controller
from klamm.testcontainers.zookeeper_data import BrokerData, choose_store, stored_authors

_CONNECT: Final = "zookeeper.connect"
_FIRST_GENERATED_ID: Final = 1001
"""As in Kafka, for a broker whose `broker.id` is missing or -1."""
_POLL_S: Final = 0.02


@dataclass
class _Broker:
    """A running container whose broker is told to use the ZooKeeper of another container."""

    container: Container
    given_id: str
    data: BrokerData
    node_id: str = ""
    controller: Controller | None = None
    is_joining: bool = False
    """Whether the broker has run alone, and has been told to join a controller."""

    @property
    def serves_alone(self) -> bool:
        return self.controller is None and self.container.is_ready and bool(self.container.nodes)


class ZooKeeperClusters:
    def __init__(self, containers: Mapping[str, Container], stores: Stores) -> None:
        self._containers = containers
        self._stores = stores
        self._running: dict[Container, _Broker] = {}

    async def start(self, container: Container, alone: Node, settings: Mapping[str, str]) -> Node:
        """Start a container's node, and return it: `alone`, or a broker of a cluster. Raises Refused."""
        data = _data_of(alone)
        container.zookeeper = _zookeeper_in(container, settings)
        try:
            settle(data)
            if container.zookeeper:
                container.lacked_zookeeper = container.find(container.zookeeper.partition(":")[0]) is None
                broker = _Broker(container, _given_id(settings), data)
                await self._await_controller(broker)
                self._warn_of_other_clusters(broker)
                self._running[container] = broker
                container.resources.push_async_callback(self._leave, broker)
                if self._needs_controller(broker, alone):
                    return await self._join(broker, alone)
                broker.node_id = broker.given_id or "1"
        except START_ERRORS as error:
            raise Refused(f"the broker did not start: {error_text(error)}") from None
        await container.start_node(alone)
        return alone

    def _peers(self, broker: _Broker) -> list[_Broker]:
        """Return the other running brokers of the same ZooKeeper."""
        return [each for each in self._running.values() if _is_peer(broker, each.container, each.container.zookeeper)]

    def _warn_of_other_clusters(self, broker: _Broker) -> None:
        """Name the brokers nearby that have another ZooKeeper. Unlike Kafka, klamm starts with a mistyped address."""
        own, peers = broker.container, self._peers(broker)
        for other, each in self._running.items():
            if each not in peers and not own.networks.keys().isdisjoint(other.networks):
                own.warn(
                    f"{own.name} and {other.name} are separate clusters, because their ZooKeepers differ: "
                    f"{own.zookeeper} and {other.zookeeper}"
                )

    def _expected(self, broker: _Broker) -> list[Container]:
        """Return the brokers of the same ZooKeeper that have yet to start, as far as their variables show.

        Compose creates all containers before it starts any. A broker that this misses joins the cluster all the same.
        """
        expected = []
        for each in self._containers.values():
            is_due = (each.status == CREATED or each.is_up) and each not in self._running
            if is_due and each.kind == "kafka" and each.spec.is_server:
                settings = each.spec.settings
                is_replacement = bool(broker.given_id) and _given_id(settings) == broker.given_id
                if _is_peer(broker, each, _zookeeper_in(each, settings)) and not is_replacement:
                    expected.append(each)
        return expected

    async def _await_controller(self, broker: _Broker) -> None:
        """Wait until the running brokers of the same ZooKeeper have a controller, or until none is left."""
        while True:
            peers = self._peers(broker)
            for peer in peers:
                if broker.given_id and peer.node_id == broker.given_id:
                    raise Refused(
                        f"{peer.container.name} has the same ZooKeeper and the same broker.id, {peer.node_id}"
                    )
            waiting = [each for each in peers if each.controller is None or each.controller.is_stopping]
            if not waiting:
                return
            for peer in waiting:
                if peer.container.status == PAUSED:
                    raise Refused(f"the broker cannot form a cluster with {peer.container.name} while that is paused")
                if peer.serves_alone and not peer.is_joining:
                    peer.is_joining = True
                    peer.container.background(self._restart_in_cluster(peer))
            await asyncio.sleep(_POLL_S)

    def _needs_controller(self, broker: _Broker, alone: Node) -> bool:
        has_followed_controller = bool(stored_authors(broker.data.path))
        if self._peers(broker) or has_followed_controller:
            return True
        if not self._expected(broker):
            return False
        # Only a new node that is its own controller creates Bitnami's SCRAM users. It takes them along when it joins.
        is_new = broker.data.properties is None
        must_create_users = is_new and bool(_config(alone.spec, alone.environ, "1").scram_users)
        return not must_create_users

    async def _restart_in_cluster(self, broker: _Broker) -> None:
        container = broker.container
        (alone,) = container.nodes
        container.log("klamm: another broker has the same ZooKeeper, so this one restarts to form a cluster with it")
        await container.stop_node(alone, is_clean=True)
        await self._join(broker, alone)

    async def _join(self, broker: _Broker, alone: Node) -> Node:
        """Start a broker of its peers' controller, or of a new one. Return the node that replaces `alone`."""
        container, data = broker.container, broker.data
        peers = self._peers(broker)
        expected = self._expected(broker)
        broker.node_id = broker.given_id or self._generated_id(broker)
        spec = alone.spec._replace(profile=container.host.options.profile or profiles.KAFKA)
        environ = without_setting(alone.environ, _CONNECT)
        config = _config(spec, environ, broker.node_id)

        controller = peers[0].controller if peers else None
        if controller is None:
            others = [likely_data(each) for each in expected]
            for each in others:
                settle(each)
            controller = Controller(choose_store(self._stores, [data, *others]), environ["CLUSTER_ID"], config)
        broker.controller = controller
        controller.add(container)
        container.resources.enter_context(self._stores.holding(controller.store))
        controller.check_settings(container, config)
        admit(data, config.node_id, controller.cluster_id, controller.read_log())

        # Only Confluent's images keep Kafka's three replicas for internal topics. The others' settings files have one.
        replicas = 1 + len(peers) + len(expected) if "confluentinc/" in container.spec.image else 1
        settings = controller.broker_settings(config, replicas)
        spec = spec._replace(settings={**spec.settings, **settings, **_id_settings(broker.node_id)})
        node = Node(spec, environ | {"CLUSTER_ID": controller.cluster_id}, running_brokers=1 + len(peers))
        await container.start_node(node)
        self._stores.add_owners(controller.store, {directory_id(data.path): data.path.resolve()})
        remove_previous_log(data.path)
        if node.later_topics:
            names = ", ".join(each.name for each in node.later_topics)
            container.log(f"klamm: these topics will be created when enough brokers run: {names}")
            container.background(node.create_later_topics())
        return node

    def _generated_id(self, broker: _Broker) -> str:
        """Return the id in the broker's data, or else the first that no other broker has, even a stopped one."""
        if own := broker.data.properties:
            return str(own.node_id)
        taken = {each.node_id for each in self._peers(broker)}
        for each in self._containers.values():
            if each.kind == "kafka" and (other := likely_data(each).properties):
                taken.add(str(other.node_id))
        return next(each for each in map(str, itertools.count(_FIRST_GENERATED_ID)) if each not in taken)

    async def _leave(self, broker: _Broker) -> None:
        try:
            settle(broker.data)
        except OSError as error:  # the container must stop all the same, and its next startup tries again
            broker.container.warn(f"cannot restore the metadata log: {error_text(error)}")
        if broker.controller is not None:
            with self._stores.holding(broker.controller.store):
                await broker.controller.remove(broker.container)
        del self._running[broker.container]


def _data_of(node: Node) -> BrokerData:
    settings = node.spec.settings
    log_dirs = [Path(each) for each in split_list(str(settings["log.dirs"]))]
    return BrokerData(Path(str(settings.get("metadata.log.dir") or log_dirs[0])), log_dirs)


def _zookeeper_in(container: Container, settings: Mapping[str, str]) -> str:
    """Return `zookeeper.connect`, or "" if the broker uses KRaft or a ZooKeeper in its own container."""
    address = settings.get(_CONNECT, "").strip()
    is_own = address.partition(":")[0] in LOCAL_NAMES and "host" not in container.networks
    return "" if is_own or "process.roles" in settings else address


def _is_peer(broker: _Broker, other: Container, zookeeper: str) -> bool:
    own = broker.container
    shares_network = not own.networks.keys().isdisjoint(other.networks)
    shares_server = not _servers(own, own.zookeeper).isdisjoint(_servers(own, zookeeper))
    return other is not own and shares_network and shares_server


def _servers(client: Container, address: str) -> set[tuple[str, str, str]]:
    """Return the host, port and path of each server in an address such as `zk1:2181,zk2/kafka`.

    A container has several host names, so each is replaced with the container's own name.
    """
    servers, _, path = address.partition("/")
    found = set()
    for server in filter(None, split_list(servers)):
        host, _, port = server.lower().partition(":")
        container = client.find(host)
        found.add((container.name if container else host, port or "2181", path.strip("/")))
    return found


def _given_id(settings: Mapping[str, str]) -> str:
    node_id = node_id_in(settings)
    return "" if node_id == "-1" else node_id


def _id_settings(node_id: str) -> dict[str, str]:
    return {"node.id": node_id, "broker.id": node_id}


def _config(spec: ClusterSpec, environ: Mapping[str, str], node_id: str) -> BrokerConfig:
    """Return the configuration that a broker would have alone."""
    spec = spec._replace(settings={**spec.settings, **_id_settings(node_id)})
    return plan_cluster(spec, environ).nodes[0].config()
