"""Keeps a copy of committed records that a follower has to truncate because its leader lacks them.

That happens after an unclean election, for example when a node's data is restored after the cluster has gone on without
it. The copy is a `-stray` directory with only segment files. It has no topic id, so no startup puts it back into use.
"""

from __future__ import annotations

import logging
from contextlib import closing
from typing import TYPE_CHECKING, Final

from klamm.log.dirs.leftovers import STRAY_SUFFIX, suffixed_name

if TYPE_CHECKING:
    from klamm.log.partition.partition_log import PartitionLog

_logger = logging.getLogger(__name__)

_COPY_BYTES: Final = 1 << 20


class KeptRecords:
    """The job that copies a log's records from `offset` on. It must run before the files are truncated."""

    def __init__(self, log: PartitionLog, offset: int) -> None:
        """Find the records in the log's files. Raises OSError or KafkaError."""
        log_dir = log.log_dir
        self._disk, self._parent = log_dir.disk, log_dir.path
        self._target = f"{log_dir.path}/{suffixed_name(log.topic, log.partition, STRAY_SUFFIX, log_dir.entropy)}"
        self._source, self._offsets = log.directory, (offset, log.log_end_offset - 1)
        self._spans: list[tuple[str, range]] = []
        """The path of each segment file, and the positions to copy."""
        if (found := log.reader.position_of(offset)) is not None:
            first, position = found
            self._spans = [
                (segment.path, range(position if segment is first else 0, segment.size))
                for segment in log.segments
                if segment.base_offset >= first.base_offset and segment.size
            ]

    def __call__(self) -> None:
        """Write and sync the copy. A call after a successful one does nothing. Raises OSError."""
        if not self._spans:
            return
        disk, target = self._disk, self._target
        disk.make_directory(target)
        for path, span in self._spans:
            name = path.rpartition("/")[2]
            with closing(disk.open(path)) as source, closing(disk.open(f"{target}/{name}", create=True)) as copy:
                for start in span[::_COPY_BYTES]:
                    copy.pwrite(source.pread(min(_COPY_BYTES, span.stop - start), start), start - span.start)
                copy.fsync()
        disk.fsync_directory(target)
        disk.fsync_directory(self._parent)
        self._spans = []
        _logger.warning(
            "%s: the leader lacks this replica's offsets %d to %d, so they were moved to %s. "
            "'klamm log dump' shows them; delete that directory if it is not needed",
            *(self._source, *self._offsets, target),
        )
