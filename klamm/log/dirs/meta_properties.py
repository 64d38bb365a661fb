"""Reads and writes `meta.properties`, which holds a log directory's cluster id, node id and directory id.

The file is in Java properties format. Every log directory has its own directory id (KIP-858). New files have version 1.
Version 0 was written by a broker in ZooKeeper mode, and stays after a migration to KRaft.
"""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Final

from klamm.kproto.uuids import uuid_bytes, uuid_text
from klamm.log.disk.disk import InvalidFile
from klamm.system.properties import PropertiesError, parse_properties
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from klamm.log.disk.disk import Disk

FILE: Final = "meta.properties"
ZOOKEEPER_VERSION: Final = 0
_NODE_ID_KEYS: Final = {ZOOKEEPER_VERSION: "broker.id", 1: "node.id"}
"""The key of the node id, for each version of the file."""


class InvalidMetaProperties(InvalidFile):
    """A `meta.properties` that cannot be used. The message is for the user who starts the node."""

    separator = ": "


class MissingIdentity(InvalidMetaProperties):
    """A `meta.properties` file of version 0 that lacks the cluster id or the node id.

    Kafka refuses to start with such a file.
    """


class MetaProperties(NamedTuple):
    """The content of `meta.properties`.

    `cluster_id` can be any string. `directory_id` has 16 bytes, or is None if the file was written before KIP-858 added
    it.
    """

    cluster_id: str
    node_id: int
    directory_id: bytes | None
    version: int = 1


def read(disk: Disk, path: str) -> MetaProperties | None:
    """Parse the file, or return None if it is missing (an unformatted directory). Raises InvalidMetaProperties."""
    try:
        text = disk.read(path).decode("latin-1")
    except FileNotFoundError:
        return None
    if text.startswith("#\ncluster.id="):  # `write` escapes only = and :, and omits Java's line with the date
        text = re.sub(r"\\(?![=:])", r"\\\\", text)
    try:
        values = {each.name: each.value.strip() for each in parse_properties(text)}
    except PropertiesError as error:
        raise InvalidMetaProperties(path, str(error)) from None
    # A file without a version has version 0, and is from a cluster that once used ZooKeeper.
    version = values.get("version", "0")
    if version not in ("0", "1"):
        raise InvalidMetaProperties(path, f"version {version!r}, expected 1")
    directory_id = values.get("directory.id")
    try:
        return MetaProperties(
            values["cluster.id"],
            int(values[_NODE_ID_KEYS[int(version)]]),
            None if directory_id is None else uuid_bytes(directory_id),
            int(version),
        )
    except KeyError as error:
        kind = MissingIdentity if version == "0" else InvalidMetaProperties
        raise kind(path, f"{error.args[0]} is missing") from None
    except ValueError as error:
        raise InvalidMetaProperties(path, str(error)) from None


def write(disk: Disk, path: str, properties: MetaProperties) -> None:
    """Replace the file. The directory id must not be None."""
    assert properties.directory_id is not None
    cluster_id = properties.cluster_id.replace("=", "\\=").replace(":", "\\:")
    lines = (
        "#",
        f"cluster.id={cluster_id}",
        f"directory.id={uuid_text(properties.directory_id)}",
        f"{_NODE_ID_KEYS[properties.version]}={properties.node_id}",
        f"version={properties.version}",
    )
    disk.write_atomic(path, "".join(f"{line}\n" for line in lines).encode("latin-1"))
