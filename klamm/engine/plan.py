"""Derives the settings of the Kafka nodes from a `ClusterSpec`.

A broker has three ports: its client listener, the fault proxy in front of that listener, and an internal listener. The
broker advertises the proxy's port to clients. Other nodes and the controls use the internal listener, and log in with
the nodes' shared secret.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Final

from klamm.engine.choice import LENIENT
from klamm.kproto.uuids import uuid_text
from klamm.launch.plan import ClusterPlan, NodePlan, nodes_in
from klamm.launch.ports import Ports
from klamm.launch.spec import ClusterSpec, check_ports
from klamm.log.dirs import meta_properties
from klamm.log.disk.disk import RealDisk
from klamm.metadata.features import KRAFT_VERSION
from klamm.presets.preset import Preset, parse_kinds, preset, with_node_listeners
from klamm.runtime.entropy import SystemEntropy
from klamm.server.config.sources.local_cluster import LocalNode, node_ids, refuse_reserved, settings_of
from klamm.server.config.sources.profiles import DEFAULT_HOST, KAFKA, PROFILES, TEST
from klamm.server.config.values import ConfigError
from klamm.server.security.node_secret import VARIABLE, new_secret
from klamm.system.addresses import Address
from klamm.tuples import NamedTuple

_OPEN: Final = Preset("PLAINTEXT", "", {}, None, has_client_certificate=False)
_QUICK: Final[Mapping[str, Mapping[str, str]]] = {
    "broker.": {"broker.heartbeat.interval.ms": "500", "broker.session.timeout.ms": "3000"},
    "controller.quorum.": {"controller.quorum.election.timeout.ms": "500"},
}
_QUICK_GROUPS: Final = {
    f"group.{kind}.": {f"group.{kind}.{name}.interval.ms": "200" for name in ("heartbeat", "min.heartbeat")}
    for kind in ("consumer", "share", "streams")
}
"""Group heartbeat intervals that are shorter than Kafka's defaults, grouped by the prefix of the setting's name.

Unlike the settings in `_QUICK`, they apply only in the test profile. In both tables, a whole group is skipped if the
user has set any interval or timeout with that prefix, because such settings constrain each other.
"""
_TIMERS: Final = ("interval.ms", "timeout.ms")


class KafkaPlan(NamedTuple):
    """How to start one Kafka node.

    `plan.overrides` has all its settings. A port is 0 if the node lacks that listener.
    """

    plan: NodePlan
    cluster_id: str
    directory: Path
    proxy_port: int
    client_port: int
    local: LocalNode
    format_arguments: Sequence[str] | None
    """The arguments for `kafka-storage format`, or None if the data directory is already formatted."""


def plan_kafka(spec: ClusterSpec, ports: Ports, hidden: Ports, directory: Path) -> tuple[ClusterPlan, list[KafkaPlan]]:
    """Plan the Kafka nodes. Raises ValueError or OSError.

    The proxies' ports are reserved in `ports`, and the ports on which Kafka itself listens are reserved in `hidden`.
    """
    refuse_reserved(spec.settings)
    ids = node_ids(spec.brokers or 1, spec.controllers)
    check_ports("port", spec.port or 0, spec.brokers or 1)
    proxies = {
        key: ports.take(DEFAULT_HOST, spec.port + key - 1 if spec.port else 0) for key, is_broker, _ in ids if is_broker
    }
    nodes = [
        LocalNode(key, DEFAULT_HOST, is_broker and hidden.take(DEFAULT_HOST), is_voter and hidden.take(DEFAULT_HOST))
        for key, is_broker, is_voter in ids
    ]
    chosen = None if spec.secure is None else preset(parse_kinds(spec.secure), directory / "secure", DEFAULT_HOST, 0)
    secret, log_dirs = new_secret(SystemEntropy()), _log_dirs(spec, nodes, directory)
    formatted = {key: meta_properties.read(RealDisk(), str(path / "meta.properties")) for key, path in log_dirs.items()}
    cluster_id = next((each.cluster_id for each in formatted.values() if each and each.cluster_id), _new_id())
    is_dynamic = bool(spec.features.get(KRAFT_VERSION))
    voters = ",".join(f"{node.node_id}@{node.quorum_address}:{_new_id()}" for node in nodes if node.controller_port)
    levels = [f"--feature={name}={level}" for name, level in spec.features.items() if name != KRAFT_VERSION]
    levels += [] if spec.release_version is None else [f"--release-version={_level_name(spec)}"]
    plans = []
    for node in nodes:
        port = hidden.take(DEFAULT_HOST) if node.port else 0
        own = settings_of(node, nodes, {**(chosen or _OPEN).settings, **spec.settings}, static_voters=not is_dynamic)
        settings = {**_defaults(spec), **own, "log.dirs": str(log_dirs[node.node_id])}
        clients, internal = (Address(DEFAULT_HOST, port), node.address) if port else (None, "")
        quorum_address = node.quorum_address if node.controller_port else ""
        settings |= with_node_listeners(chosen or _OPEN, clients, internal, quorum_address, secret, settings)
        settings.pop(LENIENT, None)
        if port:
            listeners = settings["listeners"].replace(f":{port},", f":{proxies[node.node_id]},").split(",")
            settings["advertised.listeners"] = ",".join(listeners if is_dynamic else listeners[:2])
        plan = NodePlan(KAFKA, "", [], {VARIABLE: secret}, settings, node_id=node.node_id, roles=node.roles)
        plan = plan._replace(address_for_nodes=internal)
        plan.config()  # validates the settings: Kafka would ignore a misspelled name
        quorum = []
        if is_dynamic:
            quorum.append(f"--initial-controllers={voters}" if node.controller_port else "--no-initial-controllers")
        arguments = None if formatted[node.node_id] else [*quorum, *levels]
        node_directory = directory / f"node-{node.node_id}"
        plans.append(KafkaPlan(plan, cluster_id, node_directory, proxies.get(node.node_id, 0), port, node, arguments))
    # Without `control` and `faults`, `Runner.start` does not set up klamm's own controls.
    bare = spec._replace(secure_dir=str(directory / "secure"), control=False, faults=())
    return ClusterPlan(bare, [each.plan for each in plans], chosen), plans


def _defaults(spec: ClusterSpec) -> dict[str, str]:
    settings = dict(PROFILES[spec.profile])
    for prefix, timers in {**_QUICK, **(_QUICK_GROUPS if spec.profile == TEST else {})}.items():
        if not any(name.startswith(prefix) and name.endswith(_TIMERS) for name in spec.settings):
            settings |= timers
    return settings


def _level_name(spec: ClusterSpec) -> str:
    from klamm.metadata.features import METADATA_VERSION, level_name

    return level_name(spec.feature_levels()[METADATA_VERSION])


def _log_dirs(spec: ClusterSpec, nodes: Sequence[LocalNode], directory: Path) -> dict[int, Path]:
    """Return each node's log directory, in the layout that klamm uses for a `data_dir`."""
    root = Path(spec.data_dir).resolve() if spec.data_dir else directory
    if "," in str(root):
        raise ConfigError("data_dir", str(root), "a path without a comma, at which Kafka would split it")
    names, present = [f"node-{node.node_id}" for node in nodes], nodes_in(str(root))
    is_single = (root / "meta.properties").exists()
    if (present and present != sorted(names)) or (is_single and spec.brokers is not None):
        existing = ", ".join(present) or "a single node"
        raise ValueError(f"{root} contains other nodes ({existing}): start it as before, or use another directory")
    if spec.data_dir and spec.brokers is None and not present:
        return {nodes[0].node_id: root}
    return {node.node_id: root / name / "data" for node, name in zip(nodes, names, strict=True)}


def _new_id() -> str:
    return uuid_text(SystemEntropy().uuid())
