"""The space and the partitions of a log directory, for DescribeLogDirs."""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING, NamedTuple

from klamm.kproto import errors

if TYPE_CHECKING:
    from klamm.log.disk.checkpoint import TopicPartition
    from klamm.log.disk.log_dir import LogDir
    from klamm.log.partition.partition_log import PartitionLog


class LogDirDescription(NamedTuple):
    """One directory. `partitions` maps (topic, partition) to (size in bytes, end offset)."""

    path: str
    error: int
    total_bytes: int
    usable_bytes: int
    partitions: dict[TopicPartition, tuple[int, int]]

    @classmethod
    def of(cls, directory: LogDir, served: Mapping[TopicPartition, PartitionLog]) -> LogDirDescription:
        """Describe a directory with those of its logs that are served."""
        if directory.failure is None:
            try:
                total, usable = directory.disk.space(directory.path)
            except OSError as error:
                directory.fail(error)
            else:
                logs = [(key, log) for key, log in directory.logs.items() if served.get(key) is log]
                partitions = {key: (log.size_bytes, log.log_end_offset) for key, log in logs}
                return cls(directory.path, errors.NONE, total, usable, partitions)
        return cls(directory.path, errors.KAFKA_STORAGE_ERROR, -1, -1, {})
