"""The hand-over directory: `node-ID/server.properties` for each new node, and an index file with the cluster id."""

from __future__ import annotations

import contextlib
import json
import os
from collections.abc import Iterable, Mapping
from pathlib import Path
from typing import Any, Final

from klamm.handover.options import HandOverOptions, NewNode, TargetCluster
from klamm.launch.directories import SETTINGS_FILE
from klamm.launch.own_files import json_object
from klamm.launch.settings_sources import read_properties
from klamm.log.disk.disk import RealDisk
from klamm.presets.secure_folder import write_private
from klamm.server.config.authorizer_settings import SUPER_USERS
from klamm.server.config.listeners import ADVERTISED, CONTROLLER_NAMES, LISTENERS
from klamm.server.config.sources.client_listener import advertised_host
from klamm.server.config.values import split_list
from klamm.system.addresses import Address, address_text, parse_address
from klamm.system.privacy import ignoring_new
from klamm.system.properties import escape_for_java
from klamm.system.text_files import read_limited

BOOTSTRAP: Final = "controller.quorum.bootstrap.servers"
_INDEX: Final = "hand-over.json"
_HEADER: Final = "# Written by `klamm cluster hand-over`. You can edit it before the node starts.\n"


def addresses_in(listeners: str) -> dict[str, Address]:
    """Parse a `listeners` value into a dict from listener name to address, in the same order."""
    entries = {entry.partition("://")[0].upper(): parse_address(entry) for entry in split_list(listeners)}
    return {name: address for name, address in entries.items() if address is not None}


def folder_of(options: HandOverOptions, node_id: int) -> Path:
    return options.directory / f"node-{node_id}"


def node_of(
    node_id: int, settings: Mapping[str, str], options: HandOverOptions, client_listener: str, registry_port: int | None
) -> NewNode:
    """Build a `NewNode` from its settings. Raises ValueError if the id, roles or listeners are wrong."""
    config = folder_of(options, node_id) / SETTINGS_FILE
    roles = sorted(split_list(settings.get("process.roles", "")))
    addresses = addresses_in(settings.get(LISTENERS, "")) | addresses_in(settings.get(ADVERTISED, ""))
    addresses = {name: Address(advertised_host(host), port) for name, (host, port) in addresses.items()}
    names = split_list(settings.get(CONTROLLER_NAMES, "").upper()) or ("",)
    needed = {"broker": client_listener, "controller": names[0]}
    if settings.get("node.id", "").strip() != str(node_id) or not roles or set(roles) - needed.keys():
        raise ValueError(f"{config} must have node.id={node_id} and valid process.roles")
    for role in roles:
        if needed[role] not in addresses:
            raise ValueError(f"{config} must have a listener {needed[role]} with a host and a port")
    return NewNode(
        node_id,
        roles,
        address_text(*addresses[client_listener]) if "broker" in roles else "",
        (names[0], *addresses[names[0]]) if "controller" in roles else None,
        config,
        [config.parent / path for path in split_list(settings.get("log.dirs") or settings.get("log.dir", ""))],
        settings,
        registry_port,
    )


def write(target: TargetCluster, options: HandOverOptions, old_servers: Iterable[str] = ()) -> None:
    """Write the hand-over directory. `old_servers` are the cluster's addresses so far. Raises ValueError or OSError.

    If the process is killed while writing, a later `read` finds either all nodes or none.
    """
    if read(options, target.cluster_id):
        raise ValueError(f"{options.directory} has the files of an earlier run")
    index = {
        "cluster_id": target.cluster_id,
        "engine": options.engine,
        "nodes": [node.node_id for node in target.nodes],
        "registry_ports": {node.node_id: node.registry_port for node in target.nodes if node.registry_port},
        "client_listener": target.client_listener,
        "old_controllers": target.old_controllers,
        "old_servers": sorted(set(old_servers)),
    }
    with ignoring_new([options.directory]):
        options.directory.mkdir(parents=True, exist_ok=True)
        # The first index claims the directory. The nodes only exist once the second index lists them.
        _write_index(options, index | {"nodes": []})
    for node in target.nodes:
        lines = [f"{name}={escape_for_java(text)}\n" for name, text in node.settings.items()]
        write_private(node.config, "".join([_HEADER, *lines]).encode())
    _write_index(options, index)


def read(options: HandOverOptions, cluster_id: str | None) -> list[NewNode]:
    """Read the new nodes of an earlier run, including the user's edits. Returns [] if there was no earlier run.

    Raises ValueError or OSError.
    """
    if not os.path.lexists(options.directory) or (
        options.directory.is_dir() and set(os.listdir(options.directory)) <= {f"{_INDEX}.tmp"}
    ):
        return []
    index = _index(options)
    if not index["nodes"]:
        return []
    if cluster_id not in (None, index["cluster_id"]):
        raise ValueError(
            f"{options.directory} belongs to cluster {index['cluster_id']}, not {cluster_id}: choose another --dir"
        )
    if index["engine"] != options.engine:
        raise ValueError(f"{options.directory} has a hand-over to {index['engine']}: choose another --dir or --to")
    nodes = []
    for node_id in index["nodes"]:
        entries = read_properties(str(folder_of(options, node_id) / SETTINGS_FILE))
        settings, port = {each.name: each.value for each in entries}, index.get("registry_ports", {}).get(str(node_id))
        nodes.append(node_of(node_id, settings, options, index["client_listener"], port))
    _reject_conflicting_options(nodes, options)
    return nodes


def _reject_conflicting_options(nodes: list[NewNode], options: HandOverOptions) -> None:
    """Raise ValueError if a command-line option contradicts the node files of an earlier run.

    The files take precedence, so the option would otherwise be silently ignored.
    """
    brokers = sum(bool(node.address) for node in nodes)
    is_met = {
        "--brokers": options.brokers in (None, brokers),
        "--controllers": options.controllers in (None, len(nodes) - brokers),
        "--registry": options.registry_port in (None, nodes[0].registry_port),
    }
    for node in nodes:
        for name, text in options.overrides_of(node.node_id).items():
            if name != SUPER_USERS and node.settings.get(name) != text:
                is_met[f"--override {name}"] = False
    if other := [option for option, each in is_met.items() if not each]:
        raise ValueError(
            f"{other[0]} differs from the nodes in {options.directory}: leave it out and edit their files, or remove "
            "the folder if they have never run"
        )


def earlier_settings(log_dir: str, cluster_id: str) -> dict[str, str]:
    """Return the `server.properties` of an old node that an earlier hand-over created on this machine.

    Returns {} for any other node.
    """
    folder = Path(log_dir).parent
    with contextlib.suppress(OSError):
        if json_object(read_limited(folder.parent / _INDEX)).get("cluster_id") == cluster_id:
            return {each.name: each.value for each in read_properties(str(folder / SETTINGS_FILE))}
    return {}


def forget_old_controllers(nodes: list[NewNode], options: HandOverOptions) -> None:
    """Remove the departed controllers' addresses from the node files, because another cluster may reuse the ports."""
    old = _index(options)["old_controllers"]
    for node in nodes:
        before = node.settings.get(BOOTSTRAP, "")
        after = ",".join(address for address in split_list(before) if address not in old)
        content = read_limited(node.config)
        changed = content.replace(f"{BOOTSTRAP}={before}".encode(), f"{BOOTSTRAP}={after}".encode())
        if after and changed != content:
            write_private(node.config, changed)


def _write_index(options: HandOverOptions, index: Mapping[str, object]) -> None:
    RealDisk().write_atomic(str(options.directory / _INDEX), json.dumps(index, indent=1).encode())


def _index(options: HandOverOptions) -> dict[str, Any]:
    path = options.directory / _INDEX
    index = json_object(read_limited(path)) if path.is_file() else {}
    if not index.keys() >= {"cluster_id", "engine", "nodes", "client_listener", "old_controllers"}:
        raise ValueError(f"{options.directory} is not the folder of a hand-over, and not empty: choose another --dir")
    return index


def old_servers(options: HandOverOptions) -> list[str]:
    """Return the addresses at which the cluster was reached before the hand-over, if the index has them."""
    return list(_index(options).get("old_servers", ()))


def cluster_of(options: HandOverOptions) -> str:
    """Return the cluster id that is stored in the hand-over directory."""
    return str(_index(options)["cluster_id"])
