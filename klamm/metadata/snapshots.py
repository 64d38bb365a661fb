"""Writes snapshots of the metadata log, and deletes old snapshots and segments (KIP-630).

A snapshot is due when enough bytes have been logged or enough time has passed. A thread writes it from an image, which
is immutable. Old snapshots are deleted by size and age, but the newest one is always kept. The log is kept from the end
offset of the oldest remaining snapshot.
"""

from __future__ import annotations

import errno
import logging
from typing import TYPE_CHECKING

from klamm.kproto import records
from klamm.kproto.errors import KafkaError
from klamm.kproto.formats.control_records import SnapshotHeaderRecord
from klamm.log.disk.disk import remove_unless_busy
from klamm.metadata.raft.log_index import OffsetAndEpoch
from klamm.metadata.snapshot_file import encode_snapshot, file_name, find_snapshots
from klamm.system.descriptors import importing
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from klamm.metadata.image.image import MetadataImage
    from klamm.metadata.metadata_log import MetadataLog
    from klamm.runtime.clock import Clock

_logger = logging.getLogger(__name__)


_CLOSE_BYTES = 1 << 20
"""A clean shutdown writes a new snapshot if at least this many bytes were logged since the last snapshot.

The snapshot speeds up the next startup. This size is about 15,000 records.
"""
EARLY_BYTES = 1 << 17
"""The fewest new bytes for which `write_early` writes a snapshot."""
_QUIET_GROWTH_BYTES = 4096
"""The most that a quiet log grows between two calls of `write_early`. An idle quorum still logs NoOpRecords."""


class SnapshotSettings(NamedTuple):
    """When snapshots are written, and how long they are kept.

    The fields are metadata.log.max.record.bytes.between.snapshots, metadata.log.max.snapshot.interval.ms (0 disables
    it), and metadata.max.retention.bytes and .ms (-1 means no limit).
    """

    record_bytes: int = 20 * 1024 * 1024
    interval_ms: float = 3_600_000
    retention_bytes: int = 104_857_600
    retention_ms: int = 604_800_000


class MetadataSnapshots:
    """Writes and expires the metadata log's snapshots.

    `unsnapshotted_bytes` is the number of log bytes after the newest snapshot.
    """

    def __init__(
        self, metadata_log: MetadataLog, settings: SnapshotSettings, clock: Clock, unsnapshotted_bytes: int
    ) -> None:
        log = metadata_log.log
        self._metadata_log = metadata_log
        self._log = log
        self._settings = settings
        self._clock = clock
        # The bytes from the current start of the log to the end of the newest snapshot.
        self._covered_bytes = log.size_bytes - unsnapshotted_bytes
        self._last_ms = clock.monotonic_ms()
        self._is_writing = False
        self._is_closed = False
        self._snapshot_bytes = 0
        """The size of the last snapshot that this process has written, as an estimate of the live state."""
        self._checked_bytes = 0

    def on_commit(self, image: MetadataImage) -> None:
        """Write a snapshot of the committed `image` if one is due."""
        if self._is_writing or image.offset < 0:
            return
        settings = self._settings
        by_size = self._unsnapshotted_bytes() >= settings.record_bytes
        by_time = settings.interval_ms > 0 and self._clock.monotonic_ms() - self._last_ms >= settings.interval_ms
        if by_size or by_time:
            self.write(image)

    def write_early(self, image: MetadataImage) -> None:
        """Write a snapshot of the committed `image` if that shortens the next startup. Call this periodically.

        The threshold grows with the live state, so that the total work stays linear. It is lower for a quiet log,
        because a few short records may have deleted most of what the last snapshot holds.
        """
        new_bytes = self._unsnapshotted_bytes()
        is_quiet = abs(self._log.size_bytes - self._checked_bytes) <= _QUIET_GROWTH_BYTES
        self._checked_bytes = self._log.size_bytes
        if is_quiet:
            due_bytes = max(EARLY_BYTES, self._snapshot_bytes // 8)
        else:
            due_bytes = 4 * max(EARLY_BYTES, self._snapshot_bytes)
        # While records are uncommitted, the image may still be that of the newest snapshot.
        is_current = image.offset + 1 == self._log.next_offset
        if new_bytes >= due_bytes and is_current and not self._is_writing:
            self.write(image)

    def on_replaced(self) -> None:
        """Reset the size and time since the last snapshot, after a fetched snapshot has replaced the log."""
        self._covered_bytes = self._log.size_bytes
        self._last_ms = self._clock.monotonic_ms()

    def close(self, image: MetadataImage) -> None:
        """Write a final snapshot if at least `_CLOSE_BYTES` were logged since the last snapshot.

        The write runs on the flusher thread, and finishes before that thread stops. No old snapshots or segments are
        deleted.
        """
        self._is_closed = True
        if not self._is_writing and image.offset >= 0 and self._unsnapshotted_bytes() >= _CLOSE_BYTES:
            self.write(image)

    def _unsnapshotted_bytes(self) -> int:
        return self._log.size_bytes - self._covered_bytes

    def write(self, image: MetadataImage) -> None:
        """Write a snapshot of `image` on the flusher thread."""
        log, disk, now_ms = self._log, self._log.log_dir.disk, self._clock.time_ms()
        self._is_writing = True
        self._last_ms = self._clock.monotonic_ms()
        covered_bytes = log.size_bytes
        snapshot_id = OffsetAndEpoch(image.offset + 1, image.epoch)
        kraft_version, voters = self._metadata_log.raft.history.at(snapshot_id.offset)

        with importing():
            from klamm.metadata.image.snapshot_records import image_records

        sizes: list[int] = []

        def work() -> None:
            data = encode_snapshot(
                image_records(image),
                image.metadata_version,
                timestamp_ms=now_ms,
                last_contained_log_timestamp=now_ms,
                kraft_version=kraft_version,
                voters=voters,
            )
            path = f"{log.directory}/{file_name(snapshot_id)}"
            disk.write_atomic(path, data)
            disk.protect(path)
            sizes.append(len(data))

        def done(error: Exception | None) -> None:
            self._is_writing = False
            if error is not None:
                _logger.error("cannot write the metadata snapshot at offset %d: %s", image.offset, error)
                if isinstance(error, OSError) and error.errno == errno.EIO:
                    log.log_dir.fail(error)  # a failed sync of the directory may also have lost a segment's name
                return
            self._covered_bytes = covered_bytes
            self._snapshot_bytes = sizes[0]
            if not self._is_closed:
                from klamm.metadata.raft.replica_events import SnapshotTaken

                self._metadata_log.step(SnapshotTaken(snapshot_id, sizes[0]))
                try:
                    self.clean()
                except (OSError, KafkaError) as cleaning_error:
                    _logger.error("cannot delete old metadata snapshots and segments: %s", cleaning_error)

        # In the default lane, it could wait behind the files of thousands of deleted partitions.
        log.log_dir.flusher.submit(work, done, lane=self)

    def clean(self) -> None:
        """Delete the snapshots that exceed the retention, and the segments below the oldest remaining one."""
        log, disk = self._log, self._log.log_dir.disk
        kept = find_snapshots(disk, log.directory)
        total = log.size_bytes + sum(disk.size(self._path(snapshot_id)) for snapshot_id in kept)
        while len(kept) > 1 and (0 <= self._settings.retention_bytes < total or self._is_old(kept[0])):
            path = self._path(kept[0])
            total -= disk.size(path)
            if not remove_unless_busy(disk, path):
                break  # the next cleaning removes it
            del kept[0]
        if kept and kept[0].offset > log.log_start_offset:
            before = log.size_bytes
            log.increment_log_start_offset(min(kept[0].offset, log.high_watermark))
            while log.delete_old_segments(self._clock.time_ms()):
                pass
            self._covered_bytes -= before - log.size_bytes
            from klamm.metadata.raft.replica_events import LogStartMoved

            self._metadata_log.step(LogStartMoved(log.log_start_offset))

    def _is_old(self, snapshot_id: OffsetAndEpoch) -> bool:
        if self._settings.retention_ms < 0:
            return False
        first = next(records.batches(self._log.log_dir.disk.read(self._path(snapshot_id))))
        header = next(records.iter_records(first))
        written_ms = SnapshotHeaderRecord.decode(header.value or b"", 0).last_contained_log_timestamp
        return self._clock.time_ms() - written_ms > self._settings.retention_ms

    def _path(self, snapshot_id: OffsetAndEpoch) -> str:
        return f"{self._log.directory}/{file_name(snapshot_id)}"
