"""Chooses the nodes that take over a cluster: how many, where, and with which settings.

`design` changes nothing. `folder.py` stores its result, and `local_nodes.py` starts the nodes.
"""

from __future__ import annotations

import itertools
import zlib
from collections.abc import Collection, Iterator, Mapping, Sequence
from functools import cache
from typing import Final

from klamm.client import configs
from klamm.client.blocking import Client
from klamm.client.cluster import BROKER, CONTROLLER, ClusterState, NodeState
from klamm.handover.folder import BOOTSTRAP, addresses_in, folder_of, forget_old_controllers, node_of, read, write
from klamm.handover.local_nodes import commands, ensure_running, failure
from klamm.handover.members import host_of
from klamm.handover.node_access import admit_nodes, check_access, check_quorum, name_handlers
from klamm.handover.node_settings import NODE_IDENTITY, Settings, inherited
from klamm.handover.options import KAFKA, HandOverOptions, NewNode, TargetCluster
from klamm.kproto.errors import KafkaError
from klamm.launch.ports import is_free
from klamm.server.config.broker_config import BrokerConfig
from klamm.server.config.definitions import UnknownConfigError
from klamm.server.config.listeners import ADVERTISED, ANY_HOST, CONTROLLER_NAMES, LISTENERS
from klamm.server.config.sources.profiles import DEFAULT_HOST, DEFAULT_PORT
from klamm.server.config.unsupported import UnsupportedSettingError
from klamm.server.config.values import ConfigError, split_list
from klamm.system.addresses import PORT_MAX, Address, address_text, parse_address, split_address
from klamm.system.machine_name import machine_name
from klamm.system.tcp import LOOPBACK_HOSTS

__all__ = [
    "HandOverOptions",
    "NewNode",
    "TargetCluster",
    "commands",
    "design",
    "ensure_running",
    "failure",
    "forget_old_controllers",
    "read",
    "write",
]  # fmt: skip

_FREE_PORTS: Final = range(10_000, 30_000)
"""The range from which the ports of new nodes are chosen.

It is below the ephemeral port range, so that an outgoing connection cannot take the port of a stopped node.
"""
_REPLICA_COUNTS: Final = {
    "default.replication.factor": 1,
    "offsets.topic.replication.factor": 3,
    "transaction.state.log.replication.factor": 3,
    "transaction.state.log.min.isr": 2,
    "share.coordinator.state.topic.replication.factor": 3,
    "share.coordinator.state.topic.min.isr": 2,
}
"""The settings that depend on the number of brokers, with Kafka's defaults."""


def design(client: Client, state: ClusterState, old_ids: Collection[int], options: HandOverOptions) -> TargetCluster:
    """Plan the nodes that replace `old_ids`.

    If a problem prevents that, the result has no nodes, and lists the problem as an obstacle.
    """
    target = TargetCluster(state.cluster_id)
    old = [node for node in state.nodes if node.node_id in old_ids]
    described = {}
    for node in (node for node in old if BROKER in node.roles):
        try:
            name = str(node.node_id)
            described[node.node_id] = client.run(configs.describe_configs(configs.BROKER, [name], with_synonyms=True))[
                name
            ]
        except KafkaError as error:
            target.refuse(f"cannot read the settings of broker {node.node_id} ({error}): it must run, and allow that")
    if target.obstacles or not described:
        return target
    target.old_controllers = [
        address_text(*address) for text in state.quorum.addresses.values() if (address := parse_address(text))
    ]
    models = inherited(described, state, options, target)
    first = next(node for node in old if node.node_id in models)
    target.client_listener = _client_listener(first, models[first.node_id])
    check_access(client, models[first.node_id], options, target)
    voters = {voter.node_id for voter in state.quorum.voters}
    has_separate = any(node.node_id in voters and BROKER not in node.roles for node in old)
    if has_separate:
        target.note("clients cannot read the settings of separate controllers: all new nodes get those of the brokers")
    observers = [each.node_id for each in state.quorum.observers]
    first_id = max(*(node.node_id for node in state.nodes), *observers, 0) + 1
    roles = _roles(len(models), len(voters), has_separate, first_id, options)
    hosts = _hosts(first, len(roles), options)
    _check_reach(hosts, target)
    placed = _place(roles, hosts, list(models.values()), options, target)
    _describe_replicas(placed, options, target)
    try:
        target.nodes = _nodes(placed, dict(zip(roles, hosts, strict=True)), options, target)
    except ValueError as error:
        target.refuse(str(error))
    return target


def _nodes(
    placed: Mapping[int, Settings], hosts: Mapping[int, str], options: HandOverOptions, target: TargetCluster
) -> list[NewNode]:
    """Apply overrides and bootstrap servers to the settings, validate them and return the nodes. Raises ValueError."""
    overridden_ids = {int(name.partition(":")[0]) for name in options.overrides if ":" in name}
    for node_id in sorted(overridden_ids - placed.keys()):
        target.refuse(f"--override names node {node_id}, but the new nodes are {', '.join(map(str, placed))}")
    registry_ports = {host: itertools.count(options.registry_port or 0) for host in hosts.values()}
    nodes = []
    for node_id, settings in placed.items():
        settings.update(options.overrides_of(node_id))
        admit_nodes(settings)
        name_handlers(settings)
        port = None
        if options.registry_port and BROKER in settings["process.roles"]:
            port = next(registry_ports[hosts[node_id]])
            if options.is_local and not _is_usable(DEFAULT_HOST, port):
                target.refuse(
                    f"port {port} is not free for the registry of node {node_id}: choose another --registry PORT"
                )
        nodes.append(node_of(node_id, settings, options, target.client_listener, port))
    # Nodes join through the old controllers, and find the new ones after these have left.
    listeners = [node.controller_listener for node in nodes if node.controller_listener]
    new = [address_text(host, port) for _, host, port in listeners]
    for node_id, settings in placed.items():
        settings.setdefault(BOOTSTRAP, ",".join([*new, *target.old_controllers]))
        if not target.obstacles:
            _validate(node_id, settings, options, target)
    check_quorum([node.settings for node in nodes if node.controller_listener], target)
    return nodes


def _client_listener(broker: NodeState, settings: Settings) -> str:
    """Return the name of the listener through which this command reached the broker."""
    bound = addresses_in(settings.get(LISTENERS, ""))
    names = [name for name in bound if name not in split_list(settings[CONTROLLER_NAMES].upper())] or ["PLAINTEXT"]
    addresses = bound | addresses_in(settings.get(ADVERTISED, ""))
    _, port = split_address(broker.address)
    return next((name for name in names if name in addresses and addresses[name].port == port), names[0])


def _roles(
    brokers: int, controllers: int, has_separate: bool, first_id: int, options: HandOverOptions
) -> dict[int, list[str]]:
    """Return the roles of each new node by node id. `brokers` and `controllers` are the old cluster's counts."""
    brokers = options.brokers or brokers
    if options.controllers is not None:
        separate = options.controllers
    elif has_separate:
        separate = controllers
    else:
        separate = 0

    if separate:
        combined = 0
    elif options.brokers:
        combined = brokers
    else:
        combined = controllers

    roles = [[BROKER, CONTROLLER] if index < combined else [BROKER] for index in range(brokers)]
    roles += [[CONTROLLER] for _ in range(separate)]
    return dict(enumerate(roles, first_id))


def _hosts(broker: NodeState, count: int, options: HandOverOptions) -> list[str]:
    """Return a host for each new node.

    The default is this machine. If the old broker runs on this machine too, its host name is reused.
    """
    host = host_of(broker.address)
    hosts = options.hosts or [host if _is_here(host) else machine_name()]
    return list(itertools.islice(itertools.cycle(hosts), count))


@cache
def _is_here(host: str) -> bool:
    return is_free(host, 0)


def _check_reach(hosts: Sequence[str], target: TargetCluster) -> None:
    remote = [host for host in hosts if not _is_here(host)]
    hidden = [each for each in target.old_controllers if host_of(each) in LOOPBACK_HOSTS]
    if remote and hidden:
        target.refuse(
            f"a node on {remote[0]} cannot reach the controller at {hidden[0]}: start the old nodes with `listeners` "
            "on addresses of the network, or hand over to nodes on this machine first"
        )


def _place(
    roles: Mapping[int, list[str]],
    hosts: Sequence[str],
    models: Sequence[Settings],
    options: HandOverOptions,
    target: TargetCluster,
) -> dict[int, Settings]:
    """Return each new node's settings: a copy of an old broker's, with its own id, listeners and log directories."""
    ports = _ports_by_host(hosts, options, target)
    nodes = list(zip(roles, hosts, itertools.cycle(models), strict=False))
    # Allocate the client ports first, so that they are consecutive.
    first_ports = {node_id: next(ports[host]) for node_id, host, _ in nodes}
    placed = {}
    for node_id, host, model in nodes:
        old = addresses_in(model.get(LISTENERS, "PLAINTEXT://:9092"))
        names = _listener_names(old, roles[node_id], model, target)
        node_ports = itertools.chain([first_ports[node_id]], ports[host])
        new = {name: Address(host, next(node_ports)) for name in names}
        bound = _kept_bind_addresses(old, new, _public_listeners(names, hosts, options, target))
        on_loopback = {name: address for name, address in bound.items() if address.host in LOOPBACK_HOSTS}
        folders = _log_folders(roles[node_id], model)
        placed[node_id] = {
            "process.roles": ",".join(roles[node_id]),
            "node.id": str(node_id),
            LISTENERS: _listed(new | bound),
            ADVERTISED: _listed(new | on_loopback),
            "log.dirs": ",".join(str(folder_of(options, node_id) / name) for name in folders),
            **{name: text for name, text in model.items() if name not in NODE_IDENTITY},
        }
    return placed


def _ports_by_host(hosts: Sequence[str], options: HandOverOptions, target: TargetCluster) -> dict[str, Iterator[int]]:
    """Return the source of ports for each host. All names of this machine share one source."""
    ports = {host: _ports(host, options, target) for host in hosts}
    local_hosts = [host for host in hosts if _is_here(host)]
    for host in local_hosts:
        ports[host] = ports[local_hosts[0]]
    return ports


def _listener_names(old: Collection[str], roles: list[str], model: Settings, target: TargetCluster) -> list[str]:
    """Return the listeners that a node with these roles has. The one for clients comes first."""
    for_controllers = split_list(model[CONTROLLER_NAMES].upper())
    names = []
    if BROKER in roles:
        names = [name for name in old if name not in for_controllers]
        names.sort(key=lambda name: name != target.client_listener)
    if CONTROLLER in roles:
        names += for_controllers
    return names


def _public_listeners(
    names: list[str], hosts: Sequence[str], options: HandOverOptions, target: TargetCluster
) -> list[str]:
    """Return the listeners that other machines must be able to reach."""
    if not all(_is_here(host) for host in hosts):
        return names
    if options.hosts:
        return [target.client_listener]
    return []


def _kept_bind_addresses(
    old: Mapping[str, Address], new: Mapping[str, Address], public: Collection[str]
) -> dict[str, Address]:
    """Return the listeners that keep their old wildcard or loopback host. A public one cannot stay on loopback."""
    kept = {}
    for name, address in new.items():
        if name not in old:
            continue
        host = old[name].host
        stays_on_loopback = host in LOOPBACK_HOSTS and name not in public
        if host in ANY_HOST or stays_on_loopback:
            kept[name] = Address(host, address.port)
    return kept


def _log_folders(roles: list[str], model: Settings) -> list[str]:
    """Return the names of a node's log directories. A broker gets as many as its model has."""
    count = len(split_list(model.get("log.dirs", "")))
    if BROKER not in roles or count < 2:
        return ["data"]
    return [f"data-{number}" for number in range(1, count + 1)]


def _is_usable(host: str, port: int) -> bool:
    return port <= PORT_MAX and is_free(host, port)


def _listed(addresses: Mapping[str, Address]) -> str:
    return ",".join(f"{name}://{address_text(*address)}" for name, address in addresses.items())


def _ports(host: str, options: HandOverOptions, target: TargetCluster) -> Iterator[int]:
    """Yield the ports for the new nodes on one machine.

    The search for free ports starts at a port that is derived from the hand-over directory's path, so that a dry run
    shows the same ports as the real run.
    """
    is_here = _is_here(host)
    if options.is_local and not is_here:
        target.refuse(f"--start starts nodes on this machine, and {host} is not one of its addresses")
    if options.port is None and is_here:
        start = _FREE_PORTS[zlib.crc32(bytes(options.directory)) % len(_FREE_PORTS)]
        yield from (port for port in range(start, PORT_MAX) if is_free(host, port))
    is_checked = is_here
    for port in itertools.count(options.port or DEFAULT_PORT):
        if is_checked and not _is_usable(host, port):
            is_checked = False  # report only the first occupied port
            target.refuse(f"port {port} of {host} is not free: choose another --port")
        yield min(port, PORT_MAX)


def _describe_replicas(placed: Mapping[int, Settings], options: HandOverOptions, target: TargetCluster) -> None:
    """Adjust the replication settings in `placed` to the number of new brokers.

    Add a note for the user if a setting was lowered, or if a replication factor stays at 1 although there are several
    brokers.
    """
    brokers = sum(BROKER in settings["process.roles"] for settings in placed.values())
    lowered, single = set(), set()
    for name, default in _REPLICA_COUNTS.items():
        if name in options.overrides:
            continue
        for settings in placed.values():
            count = int(settings.get(name, default))
            if (factor := options.replication_factor) is not None:
                settings[name] = str(factor if name.endswith("factor") else min(max(count, default), factor))
            elif count > brokers:
                settings[name] = str(brokers)
                lowered.add(name)
            elif count == 1 < brokers and name.endswith("factor"):
                single.add(name)
    if lowered:
        target.note(f"lowered to {brokers}, the number of new brokers: {', '.join(sorted(lowered))}")
    if single:
        target.note(
            f"new topics still get one replica, although there are {brokers} brokers ({', '.join(sorted(single))}): "
            "--replication-factor changes that"
        )


def _validate(node_id: int, settings: Settings, options: HandOverOptions, target: TargetCluster) -> None:
    """Add an obstacle if the node would not start with these settings.

    This uses klamm's config validation, which matches Kafka's with one exception: klamm rejects plugin classes and
    their settings. That error is therefore ignored if the new nodes run Kafka.
    """
    checked = {name: text for name, text in settings.items() if not name.startswith("config.providers")}
    try:
        BrokerConfig.load(overrides=checked, overrides_name="")
    except ConfigError as error:
        is_plugin = isinstance(error, UnsupportedSettingError) or (
            isinstance(error, UnknownConfigError) and error.name in options.old_settings
        )
        if not (is_plugin and options.engine == KAFKA):
            target.refuse(f"node {node_id} would not start: {error}. --override changes a setting")
