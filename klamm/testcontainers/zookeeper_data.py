"""The metadata of the brokers that share a ZooKeeper, and how it gets into their controller's store.

A broker that has run alone has the metadata in its own log directory. A broker of a controller has a copy there. Such a
folder may be used elsewhere between two runs: under another socket, or by a single node. So one rule protects it: a
broker joins a controller only if the controller's log contains the broker's, or if the broker has stored nothing.

Raft's epochs cannot show that, because two controllers that continue the same log use the same numbers. So each log has
a file that names its authors: the stores that have written it, each with its first offset. As in Raft, two logs match
up to an offset if it has the same author in both.
"""

from __future__ import annotations

import contextlib
import json
from collections.abc import Sequence
from pathlib import Path
from typing import Final

from klamm.log.dirs import meta_properties
from klamm.log.dirs.leftovers import DELETE_SUFFIX, parse_name
from klamm.log.dirs.meta_properties import MetaProperties
from klamm.log.disk.checkpoint import METADATA_TOPIC
from klamm.log.disk.disk import RealDisk
from klamm.log.tools.verify.directory_check import DirectoryChecked
from klamm.metadata.image.image import MetadataImage
from klamm.metadata.image.snapshot_records import image_records
from klamm.metadata.raft import election_state
from klamm.metadata.raft.log_index import OffsetAndEpoch
from klamm.metadata.snapshot_file import encode_snapshot, file_name
from klamm.metadata.storage_check import metadata_of
from klamm.metadata.storage_format import METADATA_PARTITION_DIR
from klamm.runtime.entropy import SystemEntropy
from klamm.system import real_time
from klamm.testcontainers.stores import Stores, read_properties
from klamm.tuples import NamedTuple

CONTROLLER_ID: Final = 1_000_000
"""Far above the ids that people give to brokers, and those that ZooKeeper generates from 1001 on."""
_AUTHORS_FILE: Final = "klamm.authors"


class Author(NamedTuple):
    """A store, or one run of a single node, that has written a metadata log from `first_offset` on."""

    name: str
    first_offset: int


class MetadataLog(NamedTuple):
    """What a metadata log has. `image` is None if the log is empty or unreadable."""

    authors: Sequence[Author]
    image: MetadataImage | None

    @property
    def offset(self) -> int:
        return -1 if self.image is None else self.image.offset

    def author_at(self, offset: int) -> str:
        """Return who has written an offset. An empty log belongs to the last author."""
        earlier = [each for each in self.authors if each.first_offset <= offset] or self.authors
        return earlier[-1].name if earlier else ""

    def contains(self, other: MetadataLog) -> bool:
        author = other.author_at(other.offset)
        return bool(author) and other.offset <= self.offset and self.author_at(other.offset) == author

    @property
    def access_rules(self) -> set[object]:
        """The keys of the ACLs, users and quotas, which a broker can have stored without any partition."""
        if self.image is None:
            return set()
        return {*self.image.acls, *self.image.scram_credentials, *self.image.client_quotas}


class BrokerData(NamedTuple):
    """A broker's folders, which may be empty or missing. `path` has the metadata log."""

    path: Path
    log_dirs: Sequence[Path]

    @property
    def properties(self) -> MetaProperties | None:
        return next(filter(None, map(read_properties, (self.path, *self.log_dirs))), None)

    @property
    def has_partitions(self) -> bool:
        names = [parse_name(each.name) for folder in self.log_dirs for each in folder.glob("*/")]
        return any(name and name.topic != METADATA_TOPIC and name.suffix != DELETE_SUFFIX for name in names)


def read_log(log_dir: Path) -> MetadataLog:
    image = metadata_of(RealDisk(), DirectoryChecked(str(log_dir), False, True, is_partial=True), None)
    if image is not None and image.offset < 0:
        image = None
    authors = stored_authors(log_dir)
    properties = read_properties(log_dir)
    if not authors and image is not None and properties is not None:
        # A single node registers with a new incarnation id at each startup.
        registration = image.cluster.brokers.get(properties.node_id)
        run = properties.directory_id if registration is None else registration.incarnation_id
        authors = [Author((run or b"").hex(), 0)]
    return MetadataLog(authors, image)


def stored_authors(log_dir: Path) -> list[Author]:
    """Return the authors of a controller's log or of a copy of it. Return none once another quorum has written it."""
    folder = log_dir / METADATA_PARTITION_DIR
    with contextlib.suppress(OSError, ValueError, LookupError, TypeError):
        state = folder / election_state.FILE
        if not state.exists() or json.loads(state.read_bytes())["currentVoters"] == [{"voterId": CONTROLLER_ID}]:
            return [Author(str(name), int(first)) for name, first in json.loads((folder / _AUTHORS_FILE).read_bytes())]
    return []


def write_authors(log_dir: Path, authors: Sequence[Author]) -> None:
    folder = log_dir / METADATA_PARTITION_DIR
    folder.mkdir(parents=True, exist_ok=True)
    RealDisk().write_atomic(str(folder / _AUTHORS_FILE), json.dumps(authors).encode())


def controller_directory(store: Path) -> Path:
    return store / "log"


def choose_store(stores: Stores, brokers: Sequence[BrokerData]) -> Path:
    """Return a store with the longest log that contains that of the first broker with partitions.

    If no store is as far as one of the brokers, that broker's metadata becomes the first snapshot of a new store.
    """
    formatted = [each for each in brokers if each.properties is not None]
    chosen = next((each for each in formatted if each.has_partitions), formatted[0] if formatted else None)
    if chosen is None or (properties := chosen.properties) is None:
        return _new_store(stores, MetadataLog([], None), "")
    logs = {each.path: read_log(each.path) for each in formatted}
    own = logs[chosen.path]
    longest = max((each for each in logs.values() if each.contains(own)), key=lambda each: each.offset, default=own)
    names = [author.name for each in logs.values() for author in each.authors[-1:]]
    for store in filter(None, map(stores.named, names)):
        if read_log(controller_directory(store)).contains(longest):
            return store
    return _new_store(stores, longest, properties.cluster_id)


def _new_store(stores: Stores, source: MetadataLog, cluster_id: str) -> Path:
    """Create a store that continues `source`."""
    store = stores.new()
    log_dir = controller_directory(store)
    earlier = [each for each in source.authors if each.first_offset <= source.offset]
    write_authors(log_dir, [*earlier, Author(store.name, source.offset + 1)])
    if source.image is not None:
        _write_snapshot(log_dir, source.image, cluster_id)
    return store


def _write_snapshot(log_dir: Path, image: MetadataImage, cluster_id: str) -> None:
    """Format the controller's directory, with `image` as all that has happened so far."""
    disk = RealDisk()
    snapshot = encode_snapshot(image_records(image), image.metadata_version, timestamp_ms=real_time.time_ns() // 10**6)
    name = file_name(OffsetAndEpoch(image.offset + 1, image.epoch))
    disk.write_atomic(str(log_dir / METADATA_PARTITION_DIR / name), snapshot)
    properties = MetaProperties(cluster_id, CONTROLLER_ID, SystemEntropy().uuid())
    meta_properties.write(disk, str(log_dir / meta_properties.FILE), properties)
