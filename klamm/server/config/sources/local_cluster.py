"""Generates the settings for a cluster on one machine: the nodes' roles, addresses and quorum.

By default, brokers have the ids 1, 2, ... They are also the controllers, unless there are dedicated ones. The caller
chooses the ports.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Final

from klamm.server.config.sources.client_listener import advertised_host
from klamm.server.config.sources.profiles import CONTROLLER, DEFAULT_HOST
from klamm.server.config.values import ConfigError
from klamm.system.addresses import address_text
from klamm.tuples import NamedTuple

CONTROLLER_ID_FIRST: Final = 101
"""The id of the first dedicated controller. Further controllers have the ids 102, 103 and so on."""
CLIENTS: Final = "PLAINTEXT"
REPLICAS_MAX: Final = 3
IN_SYNC_MAX: Final = 2
AUTO_JOIN: Final = "controller.quorum.auto.join.enable"

RESERVED: Final = (
    "process.roles", "node.id", "broker.id", "listeners", "advertised.listeners", "controller.listener.names",
    "inter.broker.listener.name", "security.inter.broker.protocol", "controller.quorum.voters",
    "controller.quorum.bootstrap.servers", "log.dirs", "log.dir", "metadata.log.dir",
)  # fmt: skip
"""Settings that klamm chooses for each node. Users cannot set them."""


BROKER_OVERRIDES: Final = {AUTO_JOIN: "false"}
"""The settings that are overridden on broker-only nodes.

This is needed because the user may give these settings for all nodes, but only controllers accept them.
"""


class LocalNode(NamedTuple):
    """A node of a local cluster.

    `port` is the client listener's port, and `controller_port` the controller listener's. A port of 0 means that the
    node does not have that listener.
    """

    node_id: int
    host: str
    port: int
    controller_port: int
    controller_host: str = DEFAULT_HOST
    """The controller listener's host. It defaults to loopback, because that listener usually has no authentication."""
    listeners: str = ""
    """The broker's listeners, if the user has chosen them. `host` and `port` are those of the first one."""

    @property
    def roles(self) -> tuple[str, ...]:
        return (("broker",) if self.port else ()) + (("controller",) if self.controller_port else ())

    @property
    def address(self) -> str:
        """The address for clients, or the quorum address if this is a dedicated controller."""
        return address_text(advertised_host(self.host), self.port) if self.port else self.quorum_address

    @property
    def overrides(self) -> Mapping[str, str]:
        """This node's settings that override those given for all nodes."""
        return {} if self.controller_port else BROKER_OVERRIDES

    @property
    def quorum_address(self) -> str:
        """The address at which other nodes reach this controller."""
        return address_text(self.controller_host, self.controller_port)


def node_ids(brokers: int, controllers: int = 0, first: int = 1) -> list[tuple[int, bool, bool]]:
    """Return (id, is_broker, is_controller) for each node. `first` is the first broker's id. Raises ConfigError."""
    if brokers < 1:
        raise ConfigError("--brokers", str(brokers), "at least one broker")
    if brokers >= CONTROLLER_ID_FIRST:
        raise ConfigError("--brokers", str(brokers), f"at most {CONTROLLER_ID_FIRST - 1} brokers")
    if controllers < 0:
        raise ConfigError("--controllers", str(controllers), "a number of controllers")
    if controllers and first + brokers > CONTROLLER_ID_FIRST:
        expected = f"at most {CONTROLLER_ID_FIRST - brokers}, as the controllers begin at {CONTROLLER_ID_FIRST}"
        raise ConfigError("first_node_id", str(first), expected)
    ids = [(number, True, not controllers) for number in range(first, first + brokers)]
    return ids + [(number, False, True) for number in range(CONTROLLER_ID_FIRST, CONTROLLER_ID_FIRST + controllers)]


def refuse_reserved(given: Mapping[str, str]) -> None:
    """Raise ConfigError if `given` contains a setting that klamm chooses for each node."""
    for name in RESERVED:
        if name in given:
            raise ConfigError(name, given[name], "no value, as klamm chooses it for each node of the cluster")


def settings_of(
    node: LocalNode, nodes: Sequence[LocalNode], given: Mapping[str, str], *, static_voters: bool = False
) -> dict[str, str]:
    """Return the server.properties of `node`, from the user's settings for all nodes (`given`) and the cluster layout.

    By default, internal and new topics get one replica per broker, up to three. If `static_voters` is true, the
    settings list the voters. Otherwise the voters are stored in the metadata (KIP-853), and the settings list only the
    controllers' addresses.
    """
    brokers = sum(1 for other in nodes if other.port)
    replicas, in_sync = str(min(REPLICAS_MAX, brokers)), str(min(IN_SYNC_MAX, brokers))
    settings = {
        "default.replication.factor": replicas,
        "offsets.topic.replication.factor": replicas,
        "transaction.state.log.replication.factor": replicas,
        "transaction.state.log.min.isr": in_sync,
        "share.coordinator.state.topic.replication.factor": replicas,
        "share.coordinator.state.topic.min.isr": in_sync,
        **given,
        **node.overrides,
        "process.roles": ",".join(node.roles),
        "node.id": str(node.node_id),
        "controller.listener.names": CONTROLLER,
    }
    listeners = []
    if node.listeners:
        listeners.append(node.listeners)
    elif node.port:
        listeners.append(f"{CLIENTS}://{address_text(node.host, node.port)}")
        settings["inter.broker.listener.name"] = CLIENTS
    if node.controller_port:
        listeners.append(f"{CONTROLLER}://{node.quorum_address}")
    settings["listeners"] = ",".join(listeners)
    controllers = [other for other in nodes if other.controller_port]
    if static_voters:
        voters = [f"{other.node_id}@{other.quorum_address}" for other in controllers]
        settings["controller.quorum.voters"] = ",".join(voters)
    else:
        settings["controller.quorum.bootstrap.servers"] = ",".join(other.quorum_address for other in controllers)
    return settings
