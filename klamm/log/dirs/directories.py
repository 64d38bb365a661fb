"""Manages the identity, health and shutdown state of a node's log directories. Their partitions are handled in
`log_dirs.py`.

All `meta.properties` files must agree before anything in the directories is used. A directory whose `meta.properties`
is unreadable is taken offline. A directory that belongs to another node makes startup fail.
"""

from __future__ import annotations

import logging
from collections.abc import Sequence
from typing import TYPE_CHECKING

from klamm.log.dirs import meta_properties
from klamm.log.dirs.meta_properties import InvalidMetaProperties, MetaProperties, MissingIdentity
from klamm.log.disk.log_dir import UNKNOWN_BROKER_EPOCH, LogDir, LogDirError

if TYPE_CHECKING:
    from klamm.runtime.entropy import Entropy


_logger = logging.getLogger(__name__)


class Directories:
    """The log directories of one node."""

    def __init__(self, directories: list[LogDir], entropy: Entropy) -> None:
        self.directories = directories
        self.entropy = entropy
        self.directory_ids: dict[str, bytes] = {}
        """The directory id of every formatted log directory that is online, by path."""
        self.known_ids: list[bytes] = []
        """The ids that the directories had when they were opened, followed by those of the last registration."""
        self.cordoned: frozenset[str] = frozenset()
        """Paths of the directories that get no new partitions (KIP-1066)."""
        self.previous_broker_epoch = UNKNOWN_BROKER_EPOCH
        """The broker epoch that the last clean shutdown stored, which is sent in BrokerRegistration.

        It is -1 after an unclean shutdown.
        """
        self._is_clean: dict[str, bool] | None = None
        self._clean_epochs: dict[str, int] = {}

    def open(self) -> MetaProperties | None:
        """Lock the directories and return their `meta.properties`, or None if no directory is formatted.

        A directory that is unusable is taken offline. Raises LogDirError if no directory is usable. May also raise
        InvalidMetaProperties.
        """
        opened = _open_all(self.directories)
        try:
            properties, self.directory_ids = _identify(opened, self.entropy)
            self.known_ids = [self.directory_ids[d.path] for d in self.online if d.path in self.directory_ids]
            if not self.online:
                reasons = "; ".join(f"{directory.path}: {directory.reason}" for directory in self.failed)
                raise LogDirError(f"no log directory can be used: {reasons}. Repair that, or use another directory")
        except BaseException:
            for directory in opened:
                directory.release()
            raise
        return properties

    def format(self, cluster_id: str, node_id: int) -> None:
        """Write `meta.properties` into each directory that lacks it. Call this after `open`. Raises OSError."""
        for directory in self.healthy:
            if directory.path not in self.directory_ids:
                directory_id = self.entropy.uuid()
                write_identity(directory, MetaProperties(cluster_id, node_id, directory_id))
                self.directory_ids[directory.path] = directory_id

    def take_clean_shutdowns(self) -> dict[str, bool]:
        """Return, for each directory's path, whether the directory was shut down cleanly.

        The first call removes the clean shutdown marker files.
        """
        if self._is_clean is None:
            self._is_clean = {}
            epochs: set[int | None] = set()
            for directory in self.directories:
                broker_epoch = None
                if directory.failure is not None:
                    _logger.error("log directory %s is offline: %s", directory.path, directory.reason)
                else:
                    try:
                        broker_epoch = directory.take_clean_shutdown()
                    except OSError as error:
                        directory.fail(error)
                self._is_clean[directory.path] = broker_epoch is not None
                if broker_epoch is not None:
                    self._clean_epochs[directory.path] = broker_epoch
                if directory.holds_partitions:
                    epochs.add(broker_epoch)
            # As in Kafka, the epoch counts only if it is the same in every directory.
            epoch = epochs.pop() if len(epochs) == 1 else None
            self.previous_broker_epoch = UNKNOWN_BROKER_EPOCH if epoch is None else epoch
        return self._is_clean

    def _restore_clean_shutdown(self, directory: LogDir) -> None:
        """Put back the clean shutdown marker of a directory in which nothing has changed. Raises OSError."""
        if directory.path in self._clean_epochs:
            directory.write_clean_shutdown(self._clean_epochs[directory.path])

    @property
    def healthy(self) -> list[LogDir]:
        """The directories that have not failed."""
        return [directory for directory in self.directories if directory.failure is None]

    @property
    def online(self) -> list[LogDir]:
        """The healthy directories that hold partitions, which excludes a separate metadata directory."""
        return [directory for directory in self.healthy if directory.holds_partitions]

    def online_directory(self, directory_id: bytes | None) -> LogDir | None:
        """Return the online directory with this id, or None."""
        if directory_id is None:
            return None
        return next((each for each in self.online if self.directory_ids.get(each.path) == directory_id), None)

    def offline_id(self) -> bytes:
        """Return the id of an offline directory.

        If none is known, the result is a new id, which the controller also treats as offline.
        """
        for directory_id in self.known_ids:
            if self.online_directory(directory_id) is None:
                return directory_id
        return self.entropy.uuid()

    @property
    def failed(self) -> list[LogDir]:
        """The failed directories among those that hold partitions."""
        return [d for d in self.directories if d.holds_partitions and d.failure is not None]

    @property
    def has_offline(self) -> bool:
        """Whether a directory that holds partitions has failed, at startup or later."""
        return bool(self.failed)

    @property
    def registered_ids(self) -> list[bytes]:
        """The ids of the online directories, sorted like Kafka's Uuid: as two signed 64-bit numbers."""
        return sorted((self.directory_ids[directory.path] for directory in self.online), key=_signed)

    @property
    def cordoned_ids(self) -> list[bytes]:
        """The ids of the cordoned directories, sorted like `registered_ids`."""
        return sorted((self.directory_ids[d.path] for d in self.online if d.path in self.cordoned), key=_signed)


def write_identity(directory: LogDir, properties: MetaProperties) -> None:
    """Replace the directory's `meta.properties`. Raises OSError."""
    meta_properties.write(directory.disk, f"{directory.path}/{meta_properties.FILE}", properties)


def _signed(directory_id: bytes) -> tuple[int, int]:
    return int.from_bytes(directory_id[:8], "big", signed=True), int.from_bytes(directory_id[8:], "big", signed=True)


def _open_all(directories: Sequence[LogDir]) -> list[LogDir]:
    """Lock the directories and return the usable ones. On LogDirError, all locks are released again."""
    opened: list[LogDir] = []
    seen = set()
    try:
        for directory in directories:
            path = directory.path.rstrip("/")
            if path in seen:
                raise LogDirError(f"log.dirs contains {directory.path} twice: remove one of the entries")
            seen.add(path)
            directory.open()
            if directory.failure is None:
                opened.append(directory)
    except BaseException:
        for directory in opened:
            directory.release()
        raise
    return opened


def _identify(opened: Sequence[LogDir], entropy: Entropy) -> tuple[MetaProperties | None, dict[str, bytes]]:
    """Read every `meta.properties`. Return the node's identity, and the id of each formatted directory by path.

    If a file is too old to have a directory id, an id is added. As in Kafka, the file keeps its version. Raises
    LogDirError.
    """
    identity: MetaProperties | None = None
    first = ""
    ids: dict[str, bytes] = {}
    for directory in opened:
        try:
            properties = meta_properties.read(directory.disk, f"{directory.path}/{meta_properties.FILE}")
            if properties is None:
                continue
            directory_id = properties.directory_id
            if directory_id is None:
                directory_id = entropy.uuid()
                write_identity(directory, properties._replace(directory_id=directory_id))
        except MissingIdentity as error:
            raise LogDirError(f"{error}. Restore that file, or use another directory") from None
        except (InvalidMetaProperties, OSError) as error:
            directory.failure = error if isinstance(error, OSError) else OSError(str(error))
            directory.release()
            continue
        if identity is not None and (identity.cluster_id, identity.node_id) != (
            properties.cluster_id,
            properties.node_id,
        ):
            raise LogDirError(
                f"{directory.path} belongs to node {properties.node_id} of cluster {properties.cluster_id}, "
                f"{first} to node {identity.node_id} of cluster {identity.cluster_id}: remove one of them from log.dirs"
            )
        if directory_id in ids.values():
            raise LogDirError(
                f"{directory.path} has the directory id of another log directory, so one is a copy of the other: "
                "remove the copy from log.dirs"
            )
        ids[directory.path] = directory_id
        if identity is None:
            identity, first = properties, directory.path
    return identity, ids
