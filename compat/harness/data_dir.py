"""Reads a node's data directory: its id, checkpoints, snapshots and metadata log start offset."""

from __future__ import annotations

import re
from pathlib import Path

from compat.harness.cluster import NodeTarget

_LOG = "__cluster_metadata-0"


def checkpointed(data_dir: Path, name: str) -> dict[tuple[str, int], int]:
    """Return the offset of each partition in a checkpoint file. A missing file counts as empty."""
    path = data_dir / name
    rows = [line.split() for line in path.read_text().splitlines()[2:]] if path.exists() else []
    return {(topic, int(index)): int(offset) for topic, index, offset in rows}


def directory_id(node: NodeTarget) -> str:
    """Read the id of the node's first log directory from meta.properties."""
    match = re.search(r"^directory\.id=(\S+)$", (node.log_dirs[0] / "meta.properties").read_text(), re.MULTILINE)
    assert match is not None
    return match[1]


def snapshots(node: NodeTarget) -> list[int]:
    """Return the end offsets of the node's metadata snapshots, without the snapshot that formatting wrote."""
    files = (node.log_dirs[0] / _LOG).glob("*.checkpoint")
    return sorted(end for end in (int(file.name.partition("-")[0]) for file in files) if end)


def log_begins(node: NodeTarget) -> int:
    """Return the base offset of the metadata log's first segment."""
    return min(int(file.stem) for file in (node.log_dirs[0] / _LOG).glob("*.log"))


def write_own_settings(node: NodeTarget, path: Path) -> Path:
    """Write the file from which `kafka-metadata-quorum add-controller` reads a node's id and address."""
    roles = "controller" if node.is_controller else "broker"
    path.write_text(
        f"process.roles={roles}\nnode.id={node.node_id}\nlog.dirs={node.log_dirs[0]}\n"
        f"listeners=CONTROLLER://{node.quorum_address}\ncontroller.listener.names=CONTROLLER\n"
    )
    return path
