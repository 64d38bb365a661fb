"""What log directories need of the log cleaner, which depends on them (`cleaner/log_cleaner.py`)."""

from __future__ import annotations

from typing import TYPE_CHECKING, Protocol

if TYPE_CHECKING:
    from klamm.log.disk.checkpoint import TopicPartition
    from klamm.log.disk.log_dir import LogDir
    from klamm.log.partition.partition_log import PartitionLog


class Cleaner(Protocol):
    """Compacts the logs of a node."""

    def does_retention_of(self, log: PartitionLog) -> bool:
        """Whether the cleaner deletes old segments of a log."""
        ...

    def forget(self, key: TopicPartition) -> None:
        """A partition is being deleted."""
        ...

    def log_was_cut(self, log_dir: LogDir) -> None:
        """Logs of a directory were truncated. Raises OSError."""
        ...

    def close(self) -> None:
        """Stop compacting, before the logs are closed."""
        ...
