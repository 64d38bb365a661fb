"""The metadata of the brokers that share a ZooKeeper, and how it gets into their controller's store.

A broker that has run alone has the metadata in its own log directory. A broker of a controller has a copy there. If
no store belongs to the brokers' directories, the newest of these logs becomes the first snapshot of a new store.
"""

from __future__ import annotations

import contextlib
import json
import shutil
from collections.abc import Sequence
from pathlib import Path
from typing import Final

from klamm.log.dirs import meta_properties
from klamm.log.dirs.meta_properties import MetaProperties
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
from klamm.testcontainers.errors import Refused
from klamm.testcontainers.stores import Stores
from klamm.tuples import NamedTuple

CONTROLLER_ID: Final = 1_000_000
"""Far above the ids that people give to brokers, and those that ZooKeeper generates from 1001 on."""


class BrokerData(NamedTuple):
    """A broker's first log directory, once it is formatted."""

    path: Path
    properties: MetaProperties

    @property
    def directory_id(self) -> str:
        return (self.properties.directory_id or b"").hex()

    @property
    def has_partitions(self) -> bool:
        return any(each.name != METADATA_PARTITION_DIR for each in self.path.glob("*-[0-9]*"))

    @property
    def has_followed_controller(self) -> bool:
        """Whether the metadata log is a copy of a controller's. A broker that has run alone was its own voter."""
        with contextlib.suppress(OSError, ValueError, LookupError, TypeError):
            state = json.loads((self.path / METADATA_PARTITION_DIR / election_state.FILE).read_bytes())
            return bool(state["currentVoters"] == [{"voterId": CONTROLLER_ID}])
        return False

    def is_registered_in(self, image: MetadataImage) -> bool:
        registration = image.cluster.brokers.get(self.properties.node_id)
        return registration is not None and self.properties.directory_id in registration.log_dirs


def read_data(log_dir: Path) -> BrokerData | None:
    with contextlib.suppress(OSError, meta_properties.InvalidMetaProperties):  # the node reports it when it starts
        if properties := meta_properties.read(RealDisk(), str(log_dir / meta_properties.FILE)):
            return BrokerData(log_dir.resolve(), properties)
    return None


def controller_directory(store: Path) -> Path:
    return store / "log"


def choose_store(stores: Stores, brokers: Sequence[BrokerData]) -> Path:
    """Return the store with the metadata of the first broker that has partitions. Create it if it is missing."""
    if not brokers:
        return stores.new()
    chosen = next((each for each in brokers if each.has_partitions), brokers[0])
    if store := stores.find(chosen.directory_id):
        return store
    store = stores.new()
    images = [image for image in map(_read_image, brokers) if image is not None and chosen.is_registered_in(image)]
    if images:
        newest = max(images, key=lambda image: (image.epoch, image.offset))
        _write_snapshot(controller_directory(store), newest, chosen.properties.cluster_id)
        stores.add_owners(store, {each.directory_id: each.path for each in brokers if each.is_registered_in(newest)})
    return store


def _read_image(data: BrokerData) -> MetadataImage | None:
    directory = DirectoryChecked(str(data.path), False, True, is_partial=True)
    return metadata_of(RealDisk(), directory, None)


def _write_snapshot(log_dir: Path, image: MetadataImage, cluster_id: str) -> None:
    """Format the controller's directory, with `image` as all that has happened so far."""
    disk = RealDisk()
    folder = log_dir / METADATA_PARTITION_DIR
    folder.mkdir(parents=True)
    snapshot = encode_snapshot(image_records(image), image.metadata_version, timestamp_ms=real_time.time_ns() // 10**6)
    disk.write_atomic(str(folder / file_name(OffsetAndEpoch(image.offset + 1, image.epoch))), snapshot)
    properties = MetaProperties(cluster_id, CONTROLLER_ID, SystemEntropy().uuid())
    meta_properties.write(disk, str(log_dir / meta_properties.FILE), properties)


def admit(stores: Stores, store: Path, cluster_id: str, data: BrokerData) -> None:
    """Prepare a broker's data for the controller of `store`. Raises Refused if its records would be lost."""
    own_store = stores.find(data.directory_id)
    is_owner = own_store == store
    is_taken = data.has_partitions or own_store is not None
    if data.properties.cluster_id != cluster_id or (is_taken and not is_owner):
        raise Refused(
            "the broker cannot join the others of its ZooKeeper, because its log directory has another cluster's data. "
            "Start it alone, or remove its volume"
        )
    if not is_owner or not data.has_followed_controller:
        shutil.rmtree(data.path / METADATA_PARTITION_DIR, ignore_errors=True)  # the broker fetches the controller's
