"""Classifies the files of a data directory by name alone, as Kafka does.

A temporary suffix does not change a file's kind. These suffixes are `.deleted` (a delayed deletion), and `.cleaned` and
`.swap` (compaction).
"""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Final

from klamm.log.partition import partition_metadata
from klamm.log.segment.segment_file import LOG_SUFFIX, OFFSET_INDEX_SUFFIX, TIME_INDEX_SUFFIX, file_stem
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from klamm.log.disk.disk import Disk

LOG: Final = "log"
OFFSET_INDEX: Final = "offset_index"
TIME_INDEX: Final = "time_index"
TXN_INDEX: Final = "txn_index"
PRODUCER_SNAPSHOT: Final = "producer_snapshot"
METADATA_SNAPSHOT: Final = "metadata_snapshot"
LEADER_EPOCHS: Final = "leader_epoch_checkpoint"
PARTITION_METADATA: Final = "partition_metadata"
OFFSET_CHECKPOINT: Final = "offset_checkpoint"
META_PROPERTIES: Final = "meta_properties"
QUORUM_STATE: Final = "quorum_state"
CLEAN_SHUTDOWN: Final = "clean_shutdown"

BY_SUFFIX: Final = {
    ".log": LOG,
    ".index": OFFSET_INDEX,
    ".timeindex": TIME_INDEX,
    ".txnindex": TXN_INDEX,
    ".snapshot": PRODUCER_SNAPSHOT,
    ".checkpoint": METADATA_SNAPSHOT,
}
_BY_NAME: Final = {
    "leader-epoch-checkpoint": LEADER_EPOCHS,
    "partition.metadata": PARTITION_METADATA,
    "recovery-point-offset-checkpoint": OFFSET_CHECKPOINT,
    "replication-offset-checkpoint": OFFSET_CHECKPOINT,
    "log-start-offset-checkpoint": OFFSET_CHECKPOINT,
    "cleaner-offset-checkpoint": OFFSET_CHECKPOINT,
    "meta.properties": META_PROPERTIES,
    "quorum-state": QUORUM_STATE,
    ".kafka_cleanshutdown": CLEAN_SHUTDOWN,
    "bootstrap.checkpoint": METADATA_SNAPSHOT,
}
OFFSET_CHECKPOINTS: Final = tuple(name for name, kind in _BY_NAME.items() if kind == OFFSET_CHECKPOINT)

_FIRST_FILES: Final = tuple(file_stem(0) + suffix for suffix in (LOG_SUFFIX, OFFSET_INDEX_SUFFIX, TIME_INDEX_SUFFIX))
_PENDING: Final = (".deleted", ".cleaned", ".swap")
_NUMBERED: Final = re.compile(r"(?P<offset>\d+)(?:-(?P<epoch>\d+))?(?P<suffix>\.[a-z]+)\Z")
_PARTITION: Final = re.compile(
    r"(?P<topic>[a-zA-Z0-9._-]+)-(?P<partition>\d+)(?:\.[0-9a-f]{32}-(?P<state>delete|future|stray))?\Z"
)


class PartitionName(NamedTuple):
    """The parsed name of a partition directory. `state` is "delete", "future" or "stray" if it is not in use."""

    topic: str
    partition: int
    state: str | None


class DataFile(NamedTuple):
    """A data file, classified by its name.

    `offset` is the offset in the file name, or -1 if there is none. `epoch` is the epoch in a metadata snapshot's name,
    and -1 for other files.
    """

    path: str
    kind: str
    offset: int = -1
    epoch: int = -1
    pending: str | None = None
    """The temporary suffix of a file that is waiting to be deleted or swapped in, or None."""
    topic: str | None = None
    """The topic in the directory's name."""
    is_unwritten: bool = False
    """Whether the file does not exist yet, because its partition has never had a record. It is dumped as empty."""

    @property
    def stem(self) -> str:
        """The path without its suffixes. It is the same for all files of one segment."""
        directory, slash, name = self.path.rpartition("/")
        return f"{directory}{slash}{name.partition('.')[0]}"


def partition_name(directory: str) -> PartitionName | None:
    """Parse the name of a directory (a path or only a name); None if it is not a partition directory."""
    match = _PARTITION.match(directory.rstrip("/").rpartition("/")[2])
    return None if match is None else PartitionName(match["topic"], int(match["partition"]), match["state"])


def data_file(path: str) -> DataFile | None:
    """Classify a file by its path. Return None if it is not one of Kafka's files."""
    directory, _, name = path.rpartition("/")
    topic = partition.topic if (partition := partition_name(directory)) is not None else None
    pending = next((suffix for suffix in _PENDING if name.endswith(suffix)), None)
    plain = name[: -len(pending)] if pending else name
    if plain in _BY_NAME:
        kind = _BY_NAME[plain]
        if kind == METADATA_SNAPSHOT:
            topic = "__cluster_metadata"
        return DataFile(path, kind, pending=pending, topic=topic)
    match = _NUMBERED.match(plain)
    if match is None or match["suffix"] not in BY_SUFFIX:
        return None
    kind = BY_SUFFIX[match["suffix"]]
    if (match["epoch"] is not None) != (kind == METADATA_SNAPSHOT):
        return None
    return DataFile(path, kind, int(match["offset"]), int(match["epoch"] or -1), pending, topic)


def unwritten_files(disk: Disk, directory: str) -> list[DataFile]:
    """Return the first segment and its indexes, if `directory` has only `partition.metadata`. Raises OSError."""
    if not disk.is_directory(directory) or disk.list_directory(directory) != [partition_metadata.FILE]:
        return []
    files = (data_file(f"{directory}/{name}") for name in _FIRST_FILES)
    return [file._replace(is_unwritten=True) for file in files if file is not None]


def find_files(disk: Disk, path: str) -> list[DataFile]:
    """List the data files in a directory and in its partition directories.

    The files of each directory are sorted by offset. Raises OSError.
    """
    files: list[DataFile] = []
    directories: list[str] = []
    for name in disk.list_directory(path):
        inner = f"{path.rstrip('/')}/{name}"
        if disk.is_directory(inner):
            if partition_name(name) is not None:
                directories.append(inner)
        elif (file := data_file(inner)) is not None:
            files.append(file)
    files.sort(key=lambda file: (file.offset, file.kind, file.path))
    for directory in sorted(directories, key=_order):
        files += find_files(disk, directory)
    return files


def _order(directory: str) -> tuple[str, int]:
    name = partition_name(directory)
    assert name is not None
    return name.topic, name.partition
