"""Prepares a broker's folder for a controller, and undoes that if the broker does not get as far as joining.

A broker that has run alone cannot keep its metadata log, which names it as the only voter. That log is renamed, and
removed only when the broker has fetched the controller's.
"""

from __future__ import annotations

import contextlib
import shutil
from pathlib import Path
from typing import Final

from klamm.log.dirs.leftovers import DELETE_SUFFIX, STRAY_SUFFIX
from klamm.log.disk.checkpoint import LOG_START_OFFSET, RECOVERY_POINT
from klamm.log.disk.disk import LockedError, RealDisk
from klamm.log.disk.log_dir import LOCK
from klamm.metadata.storage_format import METADATA_PARTITION_DIR
from klamm.testcontainers.errors import Refused
from klamm.testcontainers.zookeeper_data import BrokerData, MetadataLog, read_log, stored_authors, write_authors

PREVIOUS_LOG: Final = f"{METADATA_PARTITION_DIR}.previous{STRAY_SUFFIX}"
"""A node leaves a stray partition alone, but would not start beside a folder with any other name."""
_CHECKPOINTS: Final = (RECOVERY_POINT, LOG_START_OFFSET)
"""The files outside the metadata log that have its offsets."""
_OTHER_DATA: Final = (
    "the broker cannot join the others of its ZooKeeper, because its log directory has another cluster's data, or "
    "changes that they lack. Start it alone, or remove its volume"
)


def admit(data: BrokerData, node_id: int, cluster_id: str, controllers_log: MetadataLog) -> None:
    """Prepare a broker's folder for a controller. Raises Refused, and changes nothing, if data could be lost."""
    data.path.mkdir(parents=True, exist_ok=True)
    with contextlib.ExitStack() as stack:
        try:
            stack.callback(RealDisk().lock(str(data.path / LOCK)).release)
        except LockedError:
            raise Refused(f"{data.path.resolve()} is in use by another node: stop it, or use another folder") from None
        if (stored := data.properties) is not None:
            if stored.node_id != node_id:
                raise Refused(f"the log directory belongs to broker {stored.node_id}, but broker.id is {node_id}")
            if stored.cluster_id != cluster_id:
                raise Refused(_OTHER_DATA)
        own_log = read_log(data.path)
        is_contained = controllers_log.contains(own_log)
        has_stored_something = data.has_partitions or not own_log.access_rules <= controllers_log.access_rules
        if has_stored_something and not is_contained:
            raise Refused(_OTHER_DATA)
        can_keep_log = is_contained and bool(stored_authors(data.path))
        if not can_keep_log and (data.path / METADATA_PARTITION_DIR).exists():
            _set_aside(data.path)
        write_authors(data.path, controllers_log.authors)


def _set_aside(log_dir: Path) -> None:
    log = log_dir / METADATA_PARTITION_DIR
    for name in _CHECKPOINTS:
        with contextlib.suppress(FileNotFoundError):
            RealDisk().write_atomic(str(log / name), (log_dir / name).read_bytes())
    log.rename(log_dir / PREVIOUS_LOG)
    RealDisk().fsync_directory(str(log_dir))


def remove_previous_log(log_dir: Path) -> None:
    _remove(log_dir / PREVIOUS_LOG)


def _remove(log: Path) -> None:
    """Rename a log before deleting it, so that a kill cannot leave half of it in place."""
    removed = log.with_name(f"{METADATA_PARTITION_DIR}.removed{DELETE_SUFFIX}")
    shutil.rmtree(removed, ignore_errors=True)
    with contextlib.suppress(FileNotFoundError):
        log.rename(removed)
    shutil.rmtree(removed, ignore_errors=True)


def settle(data: BrokerData) -> None:
    """Finish or undo an admission that a failure or a kill has interrupted. Raises OSError."""
    if not (data.path / PREVIOUS_LOG).exists():
        return
    with contextlib.suppress(LockedError), contextlib.ExitStack() as stack:  # the lock's holder is joining right now
        stack.callback(RealDisk().lock(str(data.path / LOCK)).release)
        if _has_moved_on(data):
            remove_previous_log(data.path)
        else:
            _put_back(data.path)


def _has_moved_on(data: BrokerData) -> bool:
    """Return whether the broker has registered in its new log. From then on, it may have changed its partitions."""
    log, properties = read_log(data.path), data.properties
    if log.image is None or not log.authors or properties is None:
        return False
    registration = log.image.cluster.brokers.get(properties.node_id)
    return registration is not None and registration.broker_epoch >= log.authors[-1].first_offset


def _put_back(log_dir: Path) -> None:
    log, previous = log_dir / METADATA_PARTITION_DIR, log_dir / PREVIOUS_LOG
    _remove(log)
    for name in _CHECKPOINTS:
        with contextlib.suppress(FileNotFoundError):
            (previous / name).replace(log_dir / name)
    previous.rename(log)
    RealDisk().fsync_directory(str(log_dir))
