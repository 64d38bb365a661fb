"""The directories of a cluster on one machine: `node-1`, `node-2`, ... in the data directory, each with a
`server.properties` and the log directory `data`.

The first start assigns the ports, formats all nodes with one cluster id, and makes all controllers the initial voters
of the quorum (KIP-853). Later starts keep the ports of the controllers, which are in the metadata. Controllers that are
added later become voters with kafka-metadata-quorum add-controller, or by controller.quorum.auto.join.enable.
"""

from __future__ import annotations

import logging
import os
import re
import socket
from collections import deque
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from typing import Final, NamedTuple

from klamm.cli.kept_port import is_free
from klamm.cli.node_process import READY_FILE
from klamm.kproto.uuids import uuid_text
from klamm.launch.own_files import has_other_data, is_ready_file
from klamm.launch.settings_sources import read_properties
from klamm.log.dirs.meta_properties import FILE as META_PROPERTIES
from klamm.log.dirs.meta_properties import read as read_meta_properties
from klamm.log.disk.disk import LockedError, ReadOnlyDisk, RealDisk
from klamm.log.disk.log_dir import LOCK
from klamm.metadata.storage_format import StorageError
from klamm.runtime.entropy import SystemEntropy
from klamm.server.config.broker_config import BrokerConfig
from klamm.server.config.environment import settings_from
from klamm.server.config.listeners import parse_listeners
from klamm.server.config.local_cluster import CLIENTS, LocalNode, node_ids, refuse_reserved, settings_of
from klamm.server.config.profiles import CONTROLLER, DEFAULT_HOST
from klamm.server.config.properties import Property, escape_value
from klamm.server.config.values import ConfigError, Paths
from klamm.server.formatting import format_directories, parse_initial_controllers

log = logging.getLogger(__name__)

SETTINGS_FILE: Final = "server.properties"
LOG_DIRECTORY: Final = "data"
STATE_FILE: Final = "cluster.json"
"""The state of the running cluster, written by the process with the lock."""
_PREFIX: Final = "node-"
_FORMATTING_FILE: Final = "formatting"
_HEADER: Final = "# Written by `klamm start --brokers`"
_chosen_ports: Final = deque[int](maxlen=1000)


class ClusterOptions(NamedTuple):
    """The options of the command line. `port` is the first broker's; 0 means free ports.

    `settings` are written to the files of all nodes. `environ` and `overrides` are passed to the nodes later, and only
    checked here. `references`: settings as the user has written them, with the variables of config providers. The files
    get these, and so no secrets.
    """

    directory: str
    brokers: int
    controllers: int = 0
    host: str = DEFAULT_HOST
    port: int = 9092
    profile: str = "test"
    settings: Mapping[str, str] = {}
    environ: Mapping[str, str] = {}
    overrides: Mapping[str, str] = {}
    in_memory: bool = False
    references: Mapping[str, str] = {}


class ClusterNode(NamedTuple):
    """One node and its own directory."""

    node: LocalNode
    directory: str

    @property
    def settings_file(self) -> str:
        return os.path.join(self.directory, SETTINGS_FILE)

    @property
    def log_directory(self) -> str:
        return os.path.join(self.directory, LOG_DIRECTORY)


@contextmanager
def locked(directory: str) -> Iterator[None]:
    """Hold the lock of a cluster's directory, and create the directory if necessary. Raises StorageError, OSError."""
    os.makedirs(directory, exist_ok=True)
    try:
        lock = RealDisk().lock(os.path.join(directory, LOCK))
    except LockedError:
        raise StorageError(
            f"{directory} is in use: its cluster is already running. Stop it, or choose another --data-dir"
        ) from None
    try:
        yield
    finally:
        lock.release()


def is_in_use(directory: str) -> bool:
    """Whether the cluster of a directory is running."""
    path = os.path.join(directory, LOCK)
    return os.path.exists(path) and ReadOnlyDisk().is_locked(path)


def assign_nodes(options: ClusterOptions) -> list[LocalNode]:
    """Assign ids and ports to the nodes. Raises ConfigError, StorageError."""
    ids = node_ids(options.brokers, options.controllers)
    _check_directory(options, [node_id for node_id, _, _ in ids])
    return _with_ports(options, ids)


def prepare(
    options: ClusterOptions, cluster_id: str | None = None, nodes: Sequence[LocalNode] | None = None
) -> list[ClusterNode]:
    """Plan and create the nodes. Raises the errors of `plan_nodes` and `create_nodes`."""
    return create_nodes(options, plan_nodes(options, nodes), cluster_id)


PlannedNodes = list[tuple[ClusterNode, dict[str, str]]]
"""Nodes with the contents of their settings files."""


def plan_nodes(options: ClusterOptions, nodes: Sequence[LocalNode] | None = None) -> PlannedNodes:
    """Check the settings of all nodes (by default those of `assign_nodes`) without writing anything.

    Raises ConfigError, StorageError.
    """
    all_nodes = assign_nodes(options) if nodes is None else list(nodes)
    placed = [
        ClusterNode(node, os.path.abspath(os.path.join(options.directory, f"{_PREFIX}{node.node_id}")))
        for node in all_nodes
    ]
    for layer in (options.settings, options.overrides, {v.name: v.value for v in settings_from(options.environ)}):
        refuse_reserved(layer)
    found = []
    for one in placed:
        settings = settings_of(one.node, all_nodes, options.settings, static_voters=options.in_memory)
        settings["log.dirs"] = Paths.of(one.log_directory)
        _config_of(options, one.node, settings)  # reports an invalid setting once, before any node starts
        found.append((one, settings))
    return found


def _config_of(options: ClusterOptions, node: LocalNode, settings: Mapping[str, str]) -> BrokerConfig:
    return BrokerConfig.load(
        profile=options.profile,
        properties=[Property(name, value, 0) for name, value in settings.items()],
        environ=options.environ,
        overrides={**options.overrides, **node.overrides},
    )


def create_nodes(options: ClusterOptions, nodes: PlannedNodes, cluster_id: str | None = None) -> list[ClusterNode]:
    """Write the settings of the nodes, and format new ones.

    Raises StorageError, LogDirError, InvalidMetaProperties, OSError.
    """
    for one, settings in nodes:
        os.makedirs(one.directory, exist_ok=True)
        former = _known_port(one.settings_file, CLIENTS)
        if former and not options.port and former != one.node.port:
            message = "node %d listens on port %d: port %d of the last start is in use"
            log.info(message, one.node.node_id, one.node.port, former)
        given = {name: text for name, text in options.references.items() if settings[name] == options.settings[name]}
        _write_settings(one.settings_file, {**settings, **given})
    if not options.in_memory:
        _format(options, nodes, cluster_id)
    return [one for one, _ in nodes]


def _check_directory(options: ClusterOptions, ids: list[int]) -> None:
    """Check that the directory has no other cluster, no single node, and no user's file that a start would replace.

    Raises StorageError.
    """
    if not os.path.isdir(options.directory):
        return
    if os.path.exists(os.path.join(options.directory, META_PROPERTIES)):
        raise StorageError(f"{options.directory} has the data of a single node: choose another --data-dir")
    names = [name.removeprefix(_PREFIX) for name in os.listdir(options.directory) if name.startswith(_PREFIX)]
    held = sorted(int(name) for name in names if name.isdecimal())
    if missing := [node_id for node_id in held if node_id not in ids]:
        listed = ", ".join(map(str, missing))
        raise StorageError(
            f"{options.directory} has a cluster that includes node {listed}: use its --brokers and --controllers"
        )
    written = {STATE_FILE: is_ready_file, _FORMATTING_FILE: _is_formatting}
    for node_id in ids:
        written[os.path.join(f"{_PREFIX}{node_id}", SETTINGS_FILE)] = _is_settings_file
        written[os.path.join(f"{_PREFIX}{node_id}", READY_FILE)] = is_ready_file
    for name, is_klamms in written.items():
        if has_other_data(path := os.path.join(options.directory, name), is_klamms):
            raise StorageError(f"klamm has not written {path}, and would replace it: choose another --data-dir")


def _is_settings_file(data: bytes) -> bool:
    return _HEADER.encode() in data


def _is_formatting(data: bytes) -> bool:
    return re.fullmatch(rb"[^\n]+\n\d+@\S+", data) is not None


def _with_ports(options: ClusterOptions, ids: list[tuple[int, bool, bool]]) -> list[LocalNode]:
    """Assign consecutive ports from `options.port`, brokers first, or free ones.

    Controllers keep the ports of earlier starts. So do brokers that get free ports, if possible.
    """
    needed = sum(is_broker + is_controller for _, is_broker, is_controller in ids)
    if options.port:
        ports = list(range(options.port, options.port + needed))
    else:
        ports = free_ports(needed, options.host)
    brokers = [node_id for node_id, is_broker, _ in ids if is_broker]
    controllers = [node_id for node_id, _, is_controller in ids if is_controller]
    of_broker = dict(zip(brokers, ports, strict=False))
    if not options.port:
        kept_ports = {node_id: _known_port(_settings_file(options, node_id), CLIENTS) for node_id in brokers}
        of_broker |= {
            node_id: port
            for node_id, port in kept_ports.items()
            if port and port not in ports and is_free(options.host, port)
        }
    of_controller = dict(zip(controllers, ports[len(brokers) :], strict=True))
    for node_id in controllers:
        if kept := _known_port(_settings_file(options, node_id), CONTROLLER):
            of_controller[node_id] = kept
    used = [*of_broker.values(), *of_controller.values()]
    if twice := {port for port in used if used.count(port) > 1}:
        listed = ", ".join(map(str, sorted(twice)))
        raise ConfigError(
            "--port",
            str(options.port),
            f"ports that do not conflict with the controllers' ports of an earlier start ({listed})",
        )
    if max(used) > 65535:
        raise ConfigError("--port", str(options.port), f"a port with {needed - 1} more above it, up to 65535")
    return [
        LocalNode(node_id, options.host, of_broker.get(node_id, 0), of_controller.get(node_id, 0))
        for node_id, _, _ in ids
    ]


def free_ports(count: int, host: str = DEFAULT_HOST) -> list[int]:
    """TCP ports that are free now. The last ones that were returned are left out: their nodes may not listen yet."""
    probes, ports = [], list[int]()
    try:
        while len(ports) < count:
            probe = socket.socket(socket.AF_INET6 if ":" in host else socket.AF_INET)
            probes.append(probe)
            probe.bind((host, 0))
            if (port := int(probe.getsockname()[1])) not in _chosen_ports:
                ports.append(port)
        _chosen_ports.extend(ports)
        return ports
    finally:
        for probe in probes:
            probe.close()


def _settings_file(options: ClusterOptions, node_id: int) -> str:
    return os.path.join(options.directory, f"{_PREFIX}{node_id}", SETTINGS_FILE)


def _known_port(settings_file: str, listener: str) -> int | None:
    """The port of a listener in the settings file of an earlier start."""
    try:
        known = {entry.name: entry.value for entry in read_properties(settings_file)}
    except FileNotFoundError:
        return None
    protocols = dict.fromkeys((CONTROLLER, CLIENTS), "PLAINTEXT")
    listeners = parse_listeners("listeners", known.get("listeners", "").split(","), protocols)
    return next((endpoint.port for endpoint in listeners if endpoint.name == listener), None)


def _write_settings(path: str, settings: Mapping[str, str]) -> None:
    lines = [f"{_HEADER}. Changes are lost at the next start.\n"]
    lines += [f"{name}={escape_value(value)}\n" for name, value in settings.items()]
    with open(f"{path}.tmp", "w", encoding="utf-8", opener=lambda name, flags: os.open(name, flags, 0o600)) as file:
        file.writelines(lines)
    os.replace(f"{path}.tmp", path)


def cluster_id_of(node: ClusterNode) -> str | None:
    """The cluster id of a node's directory; None if it is not formatted."""
    found = read_meta_properties(RealDisk(), os.path.join(node.log_directory, META_PROPERTIES))
    return None if found is None else found.cluster_id


class _Formatting(NamedTuple):
    """The common values of a new cluster, kept in a file until all nodes are formatted."""

    cluster_id: str
    voters: str


def _format(options: ClusterOptions, planned: PlannedNodes, cluster_id: str | None) -> None:
    """Format new nodes. In a new cluster, the controllers are the initial voters."""
    nodes = [one for one, _ in planned]
    disk = RealDisk()
    found = [read_meta_properties(disk, os.path.join(one.log_directory, META_PROPERTIES)) for one in nodes]
    known = next((one.cluster_id for one in found if one is not None), None)
    if known is not None and cluster_id not in (None, known):
        raise StorageError(
            f"the nodes belong to cluster {known}, not {cluster_id}: remove CLUSTER_ID, or choose another --data-dir"
        )
    path = os.path.join(options.directory, _FORMATTING_FILE)
    formatting = _read_formatting(path)
    if formatting is None and known is None:
        formatting = _new_formatting(nodes, cluster_id)
        disk.write_atomic(path, "\n".join(formatting).encode())
    voters = None if formatting is None else parse_initial_controllers(formatting.voters)
    chosen = known or (formatting.cluster_id if formatting is not None else cluster_id)
    for (one, settings), properties in zip(planned, found, strict=True):
        if properties is None:
            config = _config_of(options, one.node, settings)
            format_directories(config, disk, cluster_id=chosen, is_standalone=False, initial_voters=voters)
    if formatting is not None:
        os.remove(path)


def _new_formatting(nodes: list[ClusterNode], cluster_id: str | None) -> _Formatting:
    entropy = SystemEntropy()
    voters = [
        f"{node.node_id}@{node.quorum_address}:{uuid_text(entropy.uuid())}" for node, _ in nodes if node.controller_port
    ]
    return _Formatting(cluster_id or uuid_text(entropy.uuid()), ",".join(voters))


def _read_formatting(path: str) -> _Formatting | None:
    """The values of an earlier start that did not finish formatting."""
    try:
        with open(path, encoding="utf-8") as file:
            cluster_id, voters = file.read().split("\n")
    except FileNotFoundError:
        return None
    return _Formatting(cluster_id, voters)
