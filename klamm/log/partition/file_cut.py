"""The file part of a truncation, for the flusher.

A crash may interrupt it at any point: whole segments are removed and this is synced, before the last segment is cut.
Appends wait until everything is done.
"""

from __future__ import annotations

from contextlib import closing
from typing import TYPE_CHECKING, Final

from klamm.log.partition import epoch_checkpoint
from klamm.log.producers.producer_replay import Snapshots, load_producers
from klamm.log.producers.producer_state import ProducerState
from klamm.log.segment.segment import LogSegment

if TYPE_CHECKING:
    from klamm.log.disk.disk import Disk
    from klamm.log.partition.partition_log import PartitionLog

_COPY_BYTES: Final = 1 << 20


class FileCut:
    """The job. It copies all that it needs from the log, which changes while it runs."""

    def __init__(self, log: PartitionLog, removed: list[LogSegment], last: LogSegment) -> None:
        """`removed` are the segments after `last`, which is the last one now."""
        log_dir = log.log_dir
        self._disk: Disk = log_dir.disk
        self._directory = log.directory
        self._removed = removed
        self._path = last.path
        self.position: int | None = None
        """Where the file of the last segment is cut."""
        self.is_lent = False
        """Whether reads have views of the part after that. A shorter copy then replaces the file."""
        self.preallocated_bytes: int | None = None
        """The size of the last segment's new file; None if the file exists."""
        self.aborted: tuple[str, bytes] | None = None
        """Path and content of the transaction index, if it changes."""
        self._epochs = log.epochs.unwritten()
        self._start_offset, self._end_offset = log.log_start_offset, log.log_end_offset
        self._forget_before_ms = log_dir.clock.time_ms() - log_dir.producer_id_expiration_ms
        self._segments = [(segment.base_offset, segment.size) for segment in log.segments]
        self.reads_producers = False
        """Whether the producers' state must be read from the log."""
        self.producers: ProducerState | None = None
        """The state that was read."""
        self.deleted: list[str] = []
        """The files to delete later."""

    def __call__(self) -> None:
        disk, directory = self._disk, self._directory
        for segment in self._removed:
            self.deleted += segment.rename_to_deleted()
        snapshots = Snapshots(disk, directory, disk.list_directory(directory), self._forget_before_ms)
        snapshots.keep_between(self._start_offset, self._end_offset)
        if self.preallocated_bytes is not None:
            self._make_segment(self.preallocated_bytes)
        if self._removed:
            disk.fsync_directory(directory)  # otherwise they may reappear after a crash, after new records
        if self.position is not None:
            self._cut(self.position)
        if self.aborted is not None:
            disk.write_atomic(*self.aborted)
        if self._epochs is not None:
            disk.write_atomic(f"{directory}/{epoch_checkpoint.FILE}", self._epochs)
        if self.reads_producers:
            self._read_producers(snapshots)

    def _make_segment(self, preallocated_bytes: int) -> None:
        file = self._disk.open(self._path, create=True)
        try:
            if file.size():
                file.truncate(0)
            if preallocated_bytes:
                file.preallocate(preallocated_bytes)
        finally:
            file.close()

    def _cut(self, position: int) -> None:
        if self.is_lent:
            self._replace(position)
            return
        file = self._disk.open(self._path)
        try:
            file.truncate(position)
            file.fsync()  # otherwise a crash may restore the removed records after new ones
        finally:
            file.close()

    def _replace(self, position: int) -> None:
        disk, path = self._disk, self._path
        with closing(disk.open(path)) as source, closing(disk.open(f"{path}.tmp", create=True)) as copy:
            copy.truncate(0)
            for at in range(0, position, _COPY_BYTES):
                copy.pwrite(source.pread(min(_COPY_BYTES, position - at), at), at)
            copy.fsync()
        self._disk.rename(f"{self._path}.tmp", self._path)
        self._disk.fsync_directory(self._directory)

    def _read_producers(self, snapshots: Snapshots) -> None:
        """Read the state from the newest snapshot on, through separate file descriptors."""
        segments = []
        for base_offset, size in self._segments:
            segment = LogSegment(self._disk, self._directory, base_offset, size, 0)
            segment.reset()  # without an index, which would be rebuilt for a single lookup at most
            segment.size = size
            segments.append(segment)
        producers = ProducerState()
        try:
            load_producers(producers, segments, snapshots, self._start_offset, self._end_offset)
        finally:
            for segment in segments:
                segment.close()
        self.producers = producers
