"""The log directories of a node without their partitions: identity and health."""

from __future__ import annotations

from typing import TYPE_CHECKING

from klamm.log.dirs.dir_identity import identify, open_all
from klamm.log.dirs.meta_properties import MetaProperties
from klamm.log.disk.log_dir import LogDir, LogDirError

if TYPE_CHECKING:
    from klamm.runtime.entropy import Entropy


class Directories:
    """The log directories of one node."""

    def __init__(self, directories: list[LogDir], entropy: Entropy) -> None:
        self.directories = directories
        self.entropy = entropy
        self.directory_ids: dict[str, bytes] = {}
        """Path to directory id of every formatted directory that is online."""
        self.cordoned: frozenset[str] = frozenset()
        """Paths of the directories that get no new partitions (KIP-1066)."""

    def open(self) -> MetaProperties | None:
        """Lock the directories and read their identity; None if none is formatted.

        A directory that cannot be used is offline from the start, unless it is the only one. Raises LogDirError,
        InvalidMetaProperties.
        """
        opened = open_all(self.directories)
        try:
            properties, self.directory_ids = identify(opened, self.entropy)
            if not self.online:
                reasons = "; ".join(f"{directory.path}: {directory.reason}" for directory in self.failed)
                raise LogDirError(f"no log directory can be used: {reasons}")
        except BaseException:
            for directory in opened:
                directory.release()
            raise
        return properties

    def format(self, cluster_id: str, node_id: int) -> None:
        """Write `meta.properties` into the directories without one, after `open`. Raises OSError."""
        for directory in self.healthy:
            if directory.path not in self.directory_ids:
                directory_id = self.entropy.uuid()
                directory.write_meta_properties(MetaProperties(cluster_id, node_id, directory_id))
                self.directory_ids[directory.path] = directory_id

    @property
    def healthy(self) -> list[LogDir]:
        """The directories that have not failed."""
        return [directory for directory in self.directories if directory.failure is None]

    @property
    def online(self) -> list[LogDir]:
        """The healthy directories for partitions."""
        return [directory for directory in self.healthy if directory.holds_partitions]

    @property
    def failed(self) -> list[LogDir]:
        """The directories for partitions that have failed."""
        return [d for d in self.directories if d.holds_partitions and d.failure is not None]

    @property
    def has_offline(self) -> bool:
        """Whether a directory for partitions has failed, now or at the start."""
        return bool(self.failed)

    @property
    def registered_ids(self) -> list[bytes]:
        """The ids of the online directories in Kafka's order: as two signed numbers."""
        return sorted((self.directory_ids[directory.path] for directory in self.online), key=_signed)

    @property
    def cordoned_ids(self) -> list[bytes]:
        """The ids of the cordoned directories, in the same order."""
        return sorted((self.directory_ids[d.path] for d in self.online if d.path in self.cordoned), key=_signed)


def _signed(directory_id: bytes) -> tuple[int, int]:
    return int.from_bytes(directory_id[:8], "big", signed=True), int.from_bytes(directory_id[8:], "big", signed=True)
