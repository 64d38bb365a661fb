"""Turns a `ClusterSpec` into a plan for each node: its settings, directory, ports and services.

Planning checks everything that can be known before a node starts, and writes nothing to the data directory. Modules
that only multi-node clusters need are imported lazily.
"""

from __future__ import annotations

import errno
import itertools
import logging
import os
from collections.abc import Callable, Mapping, Sequence
from contextlib import AbstractContextManager, nullcontext
from functools import partial
from typing import TYPE_CHECKING, Any, Final

from klamm.kproto.uuids import uuid_text
from klamm.launch.spec import DEFAULT_DATA_DIR, SHARED, ClusterSpec, check_ports
from klamm.metadata.features import KRAFT_VERSION
from klamm.metadata.storage_format import StorageError
from klamm.runtime.entropy import SystemEntropy
from klamm.server.config.authorizer_settings import SUPER_USERS
from klamm.server.config.broker_config import BrokerConfig
from klamm.server.config.sources.environment import (
    CREATE_TOPICS,
    cluster_id_from,
    is_bitnami_outside_container,
    settings_from,
    with_file_contents,
)
from klamm.server.config.sources.profiles import DEFAULT_HOST, DEFAULT_PORT
from klamm.server.config.values import ConfigError, Paths
from klamm.system.addresses import Address
from klamm.system.properties import Property
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from klamm.control.seed import Seed
    from klamm.launch.directories import ClusterDirectory
    from klamm.launch.ports import Ports
    from klamm.presets.preset import Preset
    from klamm.server.config.sources.local_cluster import LocalNode

log = logging.getLogger(__name__)

_BETWEEN_NODES: Final = (
    "process.roles", "advertised.listeners", "controller.listener.names", "inter.broker.listener.name",
    "security.inter.broker.protocol", "controller.quorum.voters", "controller.quorum.bootstrap.servers",
)  # fmt: skip


class NodePlan(NamedTuple):
    """Everything that one node needs to start. It is plain data: a child process gets it as JSON."""

    profile: str
    config_file: str
    properties: Sequence[Property] | None
    """The parsed `config_file`. If None, the node reads the file at each startup."""
    environ: Mapping[str, str]
    overrides: Mapping[str, str]
    log_dir: str | None = None
    """The log directory, or None to use the setting log.dirs."""
    in_memory: bool = False
    host: str | None = None
    """The host that replaces the first listener's host. `port` likewise replaces that listener's port."""
    port: int | None = None
    held_ports: Sequence[int] = ()
    foreign_ports: Sequence[int] = ()
    """The ports of the last run that another program has now, such as the original of a copied cluster."""
    node_id: int = 1
    """The node's id. This field and `roles` are used only if klamm has planned a whole cluster.

    A single node takes its id and roles from its settings instead.
    """
    roles: Sequence[str] = ("broker", "controller")
    address_for_nodes: str = ""
    """The address of the internal listener, where nodes log in with their secret.

    Empty if nodes share the client listener.
    """
    feature_levels: Mapping[str, int] = {}
    initial_voters: str = ""
    replaces_voter: bool = False
    services: Mapping[str, int | bool] = {}
    service_peers: Mapping[str, Sequence[str]] = {}
    """Maps the name of an HTTP service to its addresses on all brokers, each in the form `id@host:port`."""
    console_remote: bool = False
    http_origins: Sequence[str] = ()
    http_hosts: Sequence[str] = ()
    faults: Sequence[str | Mapping[str, Any]] = ()
    awaits_rules: bool = False
    """Whether the broker pauses client requests until the controls have installed its fault rules."""
    holds_clients: bool = False
    """Whether the broker pauses client requests until the controls resume them, for example after seeding."""
    logs_requests: bool = False
    """Whether the broker records its clients' requests, for the controls and the console's observations."""
    last_connection: int = 0
    """The highest connection id that the broker's earlier processes may have used."""
    can_pause: bool = False
    """Whether controls can pause and isolate the node."""
    replaced_key_stores: Mapping[str, str] = {}
    """The PEM texts that a control has put in the place of key store files, by their path."""
    has_scram_users: bool = False
    cluster_dir: str | None = None

    @property
    def is_broker(self) -> bool:
        return "broker" in self.roles

    @property
    def is_controller(self) -> bool:
        return "controller" in self.roles

    def config(self) -> BrokerConfig:
        """Load the node's configuration from all sources. Raises ConfigError or OSError."""
        properties = _read_properties(self.config_file) if self.properties is None else self.properties
        environ, overrides = dict(self.environ), dict(self.overrides)
        texts = _user_settings(properties, environ, overrides)
        if texts.get("config.providers", "").strip():
            from klamm.launch.settings_sources import resolve_providers

            properties, environ, overrides = resolve_providers(texts, properties, environ, overrides)
        if self.log_dir:
            # `Paths` keeps a comma in the path from being read as a list separator.
            overrides["log.dirs"] = Paths.of(self.log_dir)
        elif self.in_memory or self.log_dir is not None:
            from klamm.log.disk.memory_disk import MEMORY_DIRECTORY

            overrides["log.dirs"] = Paths.of(MEMORY_DIRECTORY)
        config = BrokerConfig.load(
            profile=self.profile,
            properties=properties,
            properties_name=self.config_file,
            environ=environ,
            overrides=overrides,
            host=self.host,
            port=self.port,
            exists=None if self.in_memory else os.path.exists,
        )
        if self.has_scram_users:
            from klamm.presets.passwords import passwords_from
            from klamm.presets.preset import SCRAM_MECHANISM

            own = {(SCRAM_MECHANISM, name): password for name, password in passwords_from(environ).items()}
            config.scram_users = {**own, **config.scram_users}
        return config


class ClusterPlan(NamedTuple):
    """The plans of all nodes.

    `open_directory` locks and writes the cluster's data directory. `preset` has the security settings that clients
    need, or is None without `--secure`.
    """

    spec: ClusterSpec
    nodes: Sequence[NodePlan]
    preset: Preset | None = None
    open_directory: Callable[[], AbstractContextManager[None]] = nullcontext
    seed: Seed | None = None

    @property
    def data_directories(self) -> Sequence[str]:
        """The directories that the nodes write to, if any. Raises ConfigError or OSError."""
        node = self.nodes[0]
        if node.in_memory:
            return []
        return [path] if (path := node.cluster_dir or node.log_dir) else node.config().log_dirs


def plan_cluster(
    spec: ClusterSpec,
    environ: Mapping[str, str],
    held: Ports | None = None,
    placed: Sequence[LocalNode] = (),
    defaults: Mapping[str, str] | None = None,
) -> ClusterPlan:
    """Plan all nodes. Raises ValueError, StorageError, InvalidMetaProperties or OSError.

    - `environ` can have settings in the form that Kafka's container images use.
    - If `held` is given, all ports are reserved in it. In that case a secured single node also gets an internal
      listener, for the caller's own requests.
    - `placed` has the nodes' addresses if the caller has already chosen them.
    - `defaults` has settings that apply unless the user has set them anywhere.
    """
    spec.check()
    if (control := spec.control_address) is not None and control.port:
        from klamm.launch.ports import Ports

        Ports().take(control.host, control.port, "--control")  # it opens only after the nodes have started
    if spec.skip_unsupported:
        from klamm.launch.skipped_settings import supported_settings

        spec = spec._replace(settings=supported_settings(spec))
    properties = _read_properties(spec.config_file) if spec.config_file else []
    common = NodePlan(
        spec.profile,
        spec.config_file or "",
        properties,
        with_file_contents(environ) if spec.secure is None else _with_passwords(with_file_contents(environ), spec),
        {**spec.settings, **({} if spec.api_versions is None else {"klamm.api.versions": spec.api_versions})},
        in_memory=spec.memory,
        feature_levels=spec.feature_levels(),
        console_remote=spec.console_remote,
        http_origins=spec.http_origins,
        http_hosts=spec.http_hosts,
        faults=_startup_rules(spec) if spec.faults else (),
    )
    if defaults:
        chosen = _user_settings(properties, common.environ, common.overrides)
        missing = {name: text for name, text in defaults.items() if name not in chosen}
        common = common._replace(overrides={**missing, **common.overrides})
    seed = None
    if spec.declares_content or environ.get(CREATE_TOPICS, "").strip():
        from klamm.launch.initial_topics import initial_seed

        seed, common = initial_seed(spec, environ), common._replace(holds_clients=True)
    if spec.brokers is None:
        return _plan_single(spec, common, held)._replace(seed=seed)
    if held is not None:
        return _plan_several(spec, common, held, placed)._replace(seed=seed)
    from klamm.launch.ports import Ports

    ports = Ports()
    try:
        return _plan_several(spec, common, ports, placed)._replace(seed=seed)
    finally:
        ports.release()


def _startup_rules(spec: ClusterSpec) -> list[str | Mapping[str, Any]]:
    """Return the spec's fault rules for a `NodePlan`.

    Raises RuleError if a rule can never match, or needs something that the cluster lacks.
    """
    from klamm.faults.rules import RUN, RuleError, as_json, broker_rules, refuse_unmatchable

    rules, broker_ids = broker_rules(spec.faults), range(spec.first_node_id, spec.first_node_id + (spec.brokers or 1))
    for rule in rules:
        if rule.registry is not None and not spec.services.keys() & {"registry", SHARED}:
            raise RuleError(f"the fault rule {rule.name} needs the Schema Registry: add --registry, or registry=True")
        if rule.followers is not None and len(broker_ids) < 2:
            raise RuleError(f"the fault rule {rule.name} needs followers: add --brokers 3, or brokers=3")
        if rule.followers is not None and not any(node_id in rule.followers for node_id in broker_ids):
            brokers = f"{broker_ids[0]} to {broker_ids[-1]}"
            raise RuleError(f"the fault rule {rule.name} names no broker: the brokers are {brokers}")
        if rule.do == RUN:
            from klamm.control.disruptions.rule_controls import control_of

            control_of(rule)
    refuse_unmatchable(rules)
    return [as_json(each) for each in spec.faults]


def nodes_in(directory: str) -> list[str]:
    """Return the names of the `node-N` directories of a cluster.

    Their contents are checked too, because a single node's partition directories have the same names if a topic is
    called `node`.
    """
    names = sorted(os.listdir(directory)) if os.path.isdir(directory) else []
    marks = ("meta.properties", "data", "server.properties")
    return [
        name
        for name in names
        if name.startswith("node-") and any(os.path.exists(os.path.join(directory, name, mark)) for mark in marks)
    ]


# -- a single node --


def _plan_single(spec: ClusterSpec, node: NodePlan, held: Ports | None) -> ClusterPlan:
    node = _with_layout(spec, node, held)
    texts = _user_settings(node.properties or (), node.environ, node.overrides)
    has_log_dirs = bool(texts.keys() & {"log.dirs", "log.dir"})
    log_dir = None if spec.memory else spec.data_dir or (None if has_log_dirs else DEFAULT_DATA_DIR)
    if log_dir is not None and (names := nodes_in(log_dir)):
        raise StorageError(
            f"{log_dir} contains the nodes of a cluster ({', '.join(names)}): start it as before, with --brokers or "
            "Cluster(brokers=...), or use another directory"
        )
    first_port = None if spec.listeners else spec.port
    node = node._replace(log_dir=log_dir, host=spec.host, port=first_port, services=spec.services)
    host, port = spec.host or DEFAULT_HOST, DEFAULT_PORT if spec.port is None else spec.port
    if held is not None:
        if "listeners" in texts and spec.secure is None:
            node = node._replace(port=spec.port or None)
        else:
            port = held.take(host, port)
            node = node._replace(port=port)
        node = node._replace(services={name: each or held.take(host) for name, each in spec.services.items()})
    preset = _preset(spec, node, host, port)
    # If the user has configured the connections between nodes, do not add internal listeners.
    is_planned = "listeners" in node.overrides or any(name in texts for name in _BETWEEN_NODES)
    if preset is not None and (held is not None or not is_planned):
        free = f"{DEFAULT_HOST}:0"
        brokers = free if held is None else f"{DEFAULT_HOST}:{held.take(DEFAULT_HOST)}"
        node = _protected(_with_secret(node, spec), preset, Address(host, port), brokers, "" if is_planned else free)
    elif preset is not None:
        node = node._replace(overrides={**preset.settings, **node.overrides}, has_scram_users=preset.has_scram_users)
    _check_control_port(spec, node)
    _check_bitnami_password(spec, node)
    return ClusterPlan(spec, [node._replace(held_ports=() if held is None else held.held)], preset)


def _with_layout(spec: ClusterSpec, node: NodePlan, held: Ports | None) -> NodePlan:
    """Return a single node's plan with the options `first_node_id` and `listeners` as settings."""
    texts, overrides = _user_settings(node.properties or (), node.environ, node.overrides), dict(node.overrides)
    if spec.first_node_id != 1:
        for name in sorted(texts.keys() & {"node.id", "broker.id"}):
            raise ValueError(f"first_node_id cannot be combined with the setting {name}: remove one of them")
        overrides["node.id"] = str(spec.first_node_id)
    if spec.listeners:
        from klamm.launch.broker_listeners import reserve

        (text,) = spec.listeners
        overrides["listeners"] = text if held is None else ",".join(map(str, reserve(text, texts, held)))
    return node._replace(overrides=overrides)


# -- several nodes --


def _plan_several(spec: ClusterSpec, common: NodePlan, ports: Ports, placed: Sequence[LocalNode]) -> ClusterPlan:
    from klamm.launch.directories import ClusterDirectory, NewNode
    from klamm.launch.service_ports import plan_services
    from klamm.server.config.sources.local_cluster import node_ids, refuse_reserved

    texts = _user_settings(common.properties or (), common.environ, common.overrides)
    if spec.listeners:
        from klamm.launch.broker_listeners import UNRESERVED, cluster_settings

        common = common._replace(overrides={**common.overrides, **cluster_settings(spec.listeners, texts)})
        texts = {name: text for name, text in texts.items() if name not in UNRESERVED}
    refuse_reserved(texts)
    ids = node_ids(spec.brokers or 1, spec.controllers, spec.first_node_id)
    brokers = [node_id for node_id, is_broker, _ in ids if is_broker]
    controllers = [node_id for node_id, _, is_controller in ids if is_controller]
    cluster_id, directory = cluster_id_from(common.environ), None
    if not spec.memory:
        directory = ClusterDirectory(spec.data_dir or DEFAULT_DATA_DIR)
        directory.check({*brokers, *controllers}, controllers, cluster_id)
        cluster_id = directory.cluster_id or cluster_id
    if spec.listeners:
        placed = _place_listeners(spec, brokers, controllers, directory, ports, common.overrides)
    if placed:
        nodes, clients = list(placed), {node.node_id: Address(node.host, node.port) for node in placed if node.port}
    else:
        nodes, clients = _place_nodes(spec, brokers, controllers, directory, ports)
    services, peers = plan_services(spec.services, clients, [node.controller_port for node in nodes], ports)
    preset = _preset(spec, common, spec.host or DEFAULT_HOST, 0)
    common = _with_secret(common, spec)
    common = common._replace(
        environ={**common.environ, "CLUSTER_ID": cluster_id or uuid_text(SystemEntropy().uuid())},
        held_ports=ports.held,
        foreign_ports=[] if directory is None or placed else _foreign_ports(spec, directory, ports),
        initial_voters=_initial_voters(spec, nodes, directory),
        service_peers=peers,
    )
    plans, new_nodes = [], {}
    for node in nodes:
        plan = _plan_member(common, node, nodes, directory)._replace(services=services.get(node.node_id, {}))
        for_nodes = node.address if node.port else "", node.quorum_address if node.controller_port else ""
        plan = _protected(plan, preset, clients.get(node.node_id), *for_nodes)
        # Loading the config here reports an invalid setting once, before any node starts.
        new_nodes[node.node_id] = NewNode(plan.properties or (), plan.config())
        _check_control_port(spec, plan)
        _check_bitnami_password(spec, plan)
        if len(controllers) > 1 and (directory is None or directory.is_new):
            _check_first_election(new_nodes[node.node_id].config)
        if directory is not None:
            plan = plan._replace(config_file=directory.settings_file(node.node_id), properties=None)
        plans.append(plan)
    if directory is None:
        return ClusterPlan(spec, plans, preset)
    open_directory = partial(directory.open, new_nodes, common.initial_voters, common.feature_levels)
    return ClusterPlan(spec, plans, preset, open_directory)


def _place_nodes(
    spec: ClusterSpec,
    brokers: Sequence[int],
    controllers: Sequence[int],
    directory: ClusterDirectory | None,
    ports: Ports,
) -> tuple[list[LocalNode], dict[int, Address]]:
    """Choose the ports. Return the nodes with their addresses, and each broker's address for clients.

    Ports are assigned consecutively from `spec.port`, to the brokers first. If `spec.port` is 0, any free ports are
    used. A controller keeps the port that is stored in the metadata log, and the consecutive numbering skips such
    ports.
    """
    from klamm.launch.ports import is_free
    from klamm.server.config.sources.local_cluster import CLIENTS, LocalNode

    host, first = spec.host or DEFAULT_HOST, DEFAULT_PORT if spec.port is None else spec.port
    fixed = _take_stored_ports(controllers, directory, ports, first)
    # In secured clusters and test clusters, only the client listeners get consecutive ports.
    is_numbered = bool(first) and spec.secure is None and not ports.is_for_test
    wanted = dict.fromkeys(brokers, 0)
    numbers = (port for port in itertools.count(first) if port not in fixed.values())
    if first:
        numbered_controllers = len(controllers) if is_numbered else 0
        check_ports("port", first, len(brokers) + numbered_controllers)
        wanted = dict(zip(brokers, numbers, strict=False))
    elif directory is not None and spec.secure is None and not ports.is_for_test:
        wanted = {node_id: directory.last_port(node_id, CLIENTS) for node_id in brokers}
    usable = {node_id: port for node_id, port in wanted.items() if first or (port and is_free(host, port))}
    usable = {node_id: ports.take(host, port) for node_id, port in usable.items()}
    clients = {node_id: Address(host, usable.get(node_id) or ports.take(host)) for node_id in brokers}
    nodes = []
    for node_id in sorted({*brokers, *controllers}):
        address = clients.get(node_id, Address(host, 0))
        if wanted.get(node_id) not in (None, 0, address.port):
            message = "node %d listens on port %d: port %d of the last start is in use"
            log.info(message, node_id, address.port, wanted[node_id])
        if address.port and spec.secure is not None:
            address = Address(DEFAULT_HOST, ports.take(DEFAULT_HOST))
        controller_port = fixed.get(node_id, 0)
        if node_id in controllers and not controller_port:
            controller_port = ports.take(DEFAULT_HOST, next(numbers) if is_numbered else 0)
        nodes.append(LocalNode(node_id, *address, controller_port))
    return nodes, clients


def _place_listeners(
    spec: ClusterSpec,
    brokers: Sequence[int],
    controllers: Sequence[int],
    directory: ClusterDirectory | None,
    ports: Ports,
    settings: Mapping[str, str],
) -> list[LocalNode]:
    """Return the nodes with the listeners of `spec.listeners`. New controllers get free ports."""
    from klamm.launch.broker_listeners import reserve
    from klamm.server.config.sources.local_cluster import LocalNode

    fixed = _take_stored_ports(controllers, directory, ports, 0)
    nodes = {node_id: LocalNode(node_id, DEFAULT_HOST, 0, 0) for node_id in sorted({*brokers, *controllers})}
    for node_id, text in zip(brokers, spec.listeners, strict=True):
        own = reserve(text, settings, ports)
        nodes[node_id] = LocalNode(node_id, own[0].host, own[0].port, 0, listeners=",".join(map(str, own)))
    for node_id in controllers:
        nodes[node_id] = nodes[node_id]._replace(controller_port=fixed.get(node_id) or ports.take(DEFAULT_HOST))
    return list(nodes.values())


def _take_stored_ports(
    controllers: Sequence[int], directory: ClusterDirectory | None, ports: Ports, first: int
) -> dict[int, int]:
    """Reserve the controller ports that the metadata log has, and return them by node id. `first` is `--port`."""
    from klamm.launch.ports import is_free

    fixed = {node_id: port for node_id in controllers if directory and (port := directory.controller_port(node_id))}
    for node_id, port in fixed.items():
        if port == first:
            raise ConfigError("--port", first, f"another port: this one belongs to the controller of node {node_id}")
        if not is_free(DEFAULT_HOST, port):
            # The brokers would mistake that program for their controller, for example if this directory is a copy.
            raise OSError(
                errno.EADDRINUSE,
                f"the controller of node {node_id} must keep port {port}, which is in use: stop the program that has "
                "it, such as a copy of this cluster",
            )
        ports.take(DEFAULT_HOST, port)
    return fixed


def _foreign_ports(spec: ClusterSpec, directory: ClusterDirectory, ports: Ports) -> list[int]:
    from klamm.launch.ports import is_free

    given_up = sorted(directory.last_ports().difference(ports.held))
    return [port for port in given_up if not is_free(spec.host or DEFAULT_HOST, port)]


def _initial_voters(spec: ClusterSpec, nodes: Sequence[LocalNode], directory: ClusterDirectory | None) -> str:
    """Return the dynamic voters to format a new cluster with, or "" if the cluster is not new or has static voters.

    In-memory clusters have static voters by default, because a restarted node has lost its directory id, so a dynamic
    quorum would not recognize it.
    """
    if directory is not None and (directory.initial_voters is not None or not directory.is_new):
        return directory.initial_voters or ""
    if not spec.features.get(KRAFT_VERSION, 0 if spec.memory else 1):
        return ""
    voters = [node for node in nodes if node.controller_port]
    return ",".join(f"{node.node_id}@{node.quorum_address}:{uuid_text(SystemEntropy().uuid())}" for node in voters)


def _plan_member(
    common: NodePlan, node: LocalNode, nodes: Sequence[LocalNode], directory: ClusterDirectory | None
) -> NodePlan:
    from klamm.server.config.sources.local_cluster import AUTO_JOIN, settings_of

    user_entries = {entry.name: entry for entry in common.properties or ()}
    is_static = not common.initial_voters and (directory is None or not directory.voters.voters)
    settings = settings_of(
        node, nodes, {name: entry.value for name, entry in user_entries.items()}, static_voters=is_static
    )
    plan = common._replace(node_id=node.node_id, roles=node.roles, overrides={**common.overrides, **node.overrides})
    if directory is not None:
        settings["log.dirs"] = directory.log_directory(node.node_id)
        plan = plan._replace(log_dir=settings["log.dirs"], cluster_dir=directory.path)
        if node.controller_port and directory.replaces_voter(node.node_id):
            settings[AUTO_JOIN] = "true"
            plan = plan._replace(replaces_voter=True, overrides={**plan.overrides, AUTO_JOIN: "true"})
    lines = {name: entry.line for name, entry in user_entries.items()}
    return plan._replace(properties=[Property(name, value, lines.get(name, 0)) for name, value in settings.items()])


# -- single nodes and clusters --


def _check_control_port(spec: ClusterSpec, node: NodePlan) -> None:
    if (control := spec.control_address) is not None and control.port:
        from klamm.launch.service_ports import check_control_port

        check_control_port(control, node.config(), node.services)


def _check_first_election(config: BrokerConfig) -> None:
    """Raise ConfigError if the controllers of a new cluster could not log in to each other."""
    name, listener = "sasl.mechanism.controller.protocol", config.of_listener(config.listeners.controller_names[0])
    if listener.protocol.startswith("SASL_") and config.string(name).startswith("SCRAM-"):
        expected = "another mechanism, such as PLAIN: several controllers have no SCRAM users before they have a leader"
        raise ConfigError(name, config.string(name), expected)


def _check_bitnami_password(spec: ClusterSpec, node: NodePlan) -> None:
    if is_bitnami_outside_container(node.environ):
        from klamm.launch.exposure import judge_bitnami_password

        spec.allowed.enforce(judge_bitnami_password(node.config()))


def _with_passwords(environ: Mapping[str, str], spec: ClusterSpec) -> dict[str, str]:
    from pathlib import Path

    from klamm.presets.passwords import VARIABLE, stored_variable

    return {**environ, **({} if environ.get(VARIABLE, "").strip() else stored_variable(Path(spec.secure_dir)))}


def _preset(spec: ClusterSpec, node: NodePlan, host: str, port: int) -> Preset | None:
    """Return the `--secure` preset, creating missing certificates. Warn about user settings that it replaces."""
    if spec.secure is None:
        return None
    from pathlib import Path

    from klamm.launch.exposure import judge_passwords
    from klamm.presets.passwords import PUBLISHED, passwords_from
    from klamm.presets.preset import parse_kinds, preset
    from klamm.presets.secure_folder import refuse_showing_to_git

    kinds, passwords = parse_kinds(spec.secure), passwords_from(node.environ)
    spec.allowed.enforce(judge_passwords(kinds, passwords, host, node.overrides, node.environ))
    if passwords is not PUBLISHED:
        refuse_showing_to_git(Path(spec.secure_dir), [Path(spec.secure_dir, "client.properties")])
    chosen = preset(kinds, Path(spec.secure_dir).absolute(), host, port, passwords)
    user_settings = _user_settings(node.properties or (), node.environ, {})
    if (own := chosen.settings.get(SUPER_USERS)) and (given := user_settings.pop(SUPER_USERS, "").strip()):
        chosen.settings[SUPER_USERS] = f"{own};{given}"
    replaced = {name for name, text in chosen.settings.items() if user_settings.get(name, text).strip() != text}
    if names := sorted(replaced - {"listeners", *node.overrides}):
        log.warning("--secure replaces %s from the settings file or the variables; --override wins", ", ".join(names))
    return chosen


def _with_secret(plan: NodePlan, spec: ClusterSpec) -> NodePlan:
    """Return the plan with the secret that the nodes use to log in to each other.

    A secret from the user is preferred, then the secret stored in the `secure` directory. Otherwise a new secret is
    generated.
    """
    from klamm.server.security.node_secret import VARIABLE, new_secret, secret_from

    secret = secret_from(plan.environ)
    if not secret and spec.secure is not None:
        from pathlib import Path

        from klamm.presets.secure_folder import kept_secret

        secret = kept_secret(Path(spec.secure_dir))
    return plan._replace(environ={**plan.environ, VARIABLE: secret or new_secret(SystemEntropy())})


def _protected(
    plan: NodePlan, preset: Preset | None, clients: Address | None, brokers: str, controllers: str
) -> NodePlan:
    """Return the plan with the `--secure` preset applied to the client listener.

    `brokers` and `controllers` are the addresses of the internal listeners, which then accept only the cluster's nodes.
    The preset takes precedence over the user's properties file and environment, but not over `--override`.
    """
    from klamm.server.security.node_secret import for_quorum, secret_from

    secret, user_settings = (
        secret_from(plan.environ),
        _user_settings(plan.properties or (), plan.environ, plan.overrides),
    )
    if preset is None:
        return plan._replace(overrides={**plan.overrides, **for_quorum(secret, user_settings)})
    from klamm.presets.preset import with_node_listeners

    overrides = {**preset.settings, **plan.overrides}
    return plan._replace(
        overrides=overrides
        | with_node_listeners(preset, clients, brokers, controllers, secret, {**user_settings, **overrides}),
        address_for_nodes="" if brokers.endswith(":0") else brokers,
        has_scram_users=preset.has_scram_users,
    )


def _read_properties(path: str) -> list[Property]:
    from klamm.launch.settings_sources import read_properties

    return read_properties(path)


def _user_settings(
    properties: Sequence[Property], environ: Mapping[str, str], overrides: Mapping[str, str]
) -> dict[str, str]:
    """Return all settings that the user has given, unparsed."""
    texts = {entry.name: entry.value for entry in properties}
    return texts | {variable.name: variable.value for variable in settings_from(environ)} | dict(overrides)
