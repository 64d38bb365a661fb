"""The log directories for a new partition."""

from __future__ import annotations

from typing import TYPE_CHECKING

from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from klamm.kproto.uuids import UNASSIGNED_DIR

if TYPE_CHECKING:
    from klamm.log.dirs.directories import Directories
    from klamm.log.disk.log_dir import LogDir


def candidates(directories: Directories, topic: str, partition: int, directory_id: bytes | None) -> list[LogDir]:
    """The directories for a partition that is not on this node, best first. Raises KafkaError: KAFKA_STORAGE_ERROR.

    As in Kafka, if the directory named by the metadata is gone (its disk was replaced, or it was removed from
    `log.dirs`), the replica starts empty in another one. But while a directory is offline, the replica may be in it.
    """
    if directory_id is not None and directory_id != UNASSIGNED_DIR:
        named = [d for d in directories.online if directories.directory_ids.get(d.path) == directory_id]
        if named:
            return named
        if directories.failed:
            offline = ", ".join(directory.path for directory in directories.failed)
            raise KafkaError(errors.KAFKA_STORAGE_ERROR, f"{topic}-{partition} may be in {offline}, which is offline")
    return _by_number_of_logs(directories)


def _by_number_of_logs(directories: Directories) -> list[LogDir]:
    """The directories with the fewest logs first, without cordoned ones (KIP-1066).

    As in Kafka, a single directory takes every partition, and so does the first one if all are cordoned: the controller
    then assigns no partitions.
    """
    online = directories.online
    if len(online) == 1:
        return online
    free = [directory for directory in online if directory.path not in directories.cordoned]
    return sorted(free, key=lambda directory: len(directory.logs)) or online[:1]
