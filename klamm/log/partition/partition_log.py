"""The log of one partition.

The code covers appends, reads, offsets, rolls, retention, truncation and flushes, in this order.

A log is used only on the event loop. It hands slow I/O to the threads of its `LogDir`: one thread for large writes, and
one or more for syncs. `log_end_offset` is the end of the data in the file. Records that are still waiting to be written
cannot be read, but they already have offsets, so `next_offset` can be higher.

Only `PartitionLog` assigns its own fields, and its helpers (`reader`, `jobs`, `flushing`, `truncation`) hold no
reference to it. Because there is no reference cycle, a deleted log and its mapped files are freed immediately. That
matters because the broker very rarely runs a full garbage collection.
"""

from __future__ import annotations

import logging
import struct
from functools import partial
from typing import TYPE_CHECKING, Final

from klamm.kproto import errors, records
from klamm.kproto.errors import KafkaError
from klamm.kproto.records import read_header
from klamm.log.disk import checkpoint
from klamm.log.disk.disk import is_busy
from klamm.log.disk.sync_group import SyncGroup, sync_together
from klamm.log.partition import partition_metadata, validation
from klamm.log.partition.flushing import FlushState
from klamm.log.partition.jobs import LogJobs
from klamm.log.partition.log_reader import EMPTY, FetchData, LogReader
from klamm.log.partition.partition_metadata import InconsistentTopicId
from klamm.log.partition.record_checks import is_ordinary
from klamm.log.partition.truncation import FileCut, Truncation
from klamm.log.producers import producer_snapshot
from klamm.log.producers.producer_replay import ProducerSnapshots, aborted_of, load_producers
from klamm.log.producers.producer_state import read_marker
from klamm.log.segment.segment import LogSegment
from klamm.log.segment.segment_file import SNAPSHOT_SUFFIX, file_stem, rename_all
from klamm.runtime.reply import Reply
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from collections.abc import Callable

    from klamm.kproto.records import BatchHeader
    from klamm.log.disk.disk import Buffer
    from klamm.log.disk.log_dir import LogDir
    from klamm.log.log_config import LogConfig
    from klamm.log.partition.epoch_checkpoint import LeaderEpochs
    from klamm.log.producers.producer_entry import BatchMetadata, ProducerStateEntry
    from klamm.log.producers.producer_state import ProducerState
    from klamm.log.segment.segments import Segments

_logger = logging.getLogger(__name__)

LARGE_WRITE_BYTES: Final = 262144
"""The minimum size of a batch that is written on the writer thread.

The log keeps the batch's buffer until the write is done.

Smaller batches are written on the event loop, because handing them to the thread would take longer than the write.
"""
SEGMENTS_AT_ONCE: Final = 32
"""The maximum number of segments that are deleted in one call.

Renaming their files blocks the event loop for a few milliseconds.
"""
GAP_OFFSETS_MAX: Final = 1 << 30
"""The largest gap with which a follower's segment begins, so that half of its int32 range is left for records.

A larger gap stays between two segments. Recovery accepts it there, because no power cut loses that many records.
"""
_INT32_MAX: Final = (1 << 31) - 1


class Appended(NamedTuple):
    """The result of an append.

    `log_append_time_ms` is -1 unless the topic uses log append time or the batch is a duplicate. For a duplicate, the
    offsets are those of the original batch.

    `written` is a reply that the response must wait for. It resolves when the batch is written, and also flushed if the
    topic requires that. It is None if there is nothing to wait for.
    """

    base_offset: int
    last_offset: int
    log_append_time_ms: int
    log_start_offset: int
    written: Reply[None] | None
    is_duplicate: bool = False


class _PendingWrite(NamedTuple):
    """A write on the writer thread. It extends the log to `end_offset`, and the file to `end_position`."""

    end_offset: int
    segment: LogSegment
    end_position: int
    reply: Reply[None]


class PartitionLog:
    """One partition's log, created by `recovery.open_log`."""

    __slots__ = (
        "_snapshot_offset",
        "active_segment",
        "config",
        "directory",
        "epochs",
        "flushing",
        "gap_offset",
        "high_watermark",
        "jobs",
        "last_stable_offset",
        "log_dir",
        "log_end_offset",
        "log_start_offset",
        "next_offset",
        "partition",
        "pending_writes",
        "producers",
        "reader",
        "restored_end_offset",
        "segments",
        "synced_start_offset",
        "topic",
        "topic_id",
        "truncation",
    )

    def __init__(
        self,
        log_dir: LogDir,
        directory: str,
        topic: str,
        partition: int,
        topic_id: bytes | None,
        config: LogConfig,
        segments: Segments,
        *,
        epochs: LeaderEpochs,
        producers: ProducerState,
        log_start_offset: int,
        log_end_offset: int,
        recovery_point: int,
        snapshot_offset: int,
        has_new_files: bool,
        gap_offset: int | None = None,
    ) -> None:
        """Wrap the loaded state of a log.

        `snapshot_offset` is the offset of the newest producer snapshot. `has_new_files` is True if the directory may
        have unsynced file names.
        """
        self.log_dir = log_dir
        self.directory = directory
        """The path of the partition's directory."""
        self.topic = topic
        self.partition = partition
        self.topic_id = topic_id
        self.config = config
        self.segments = segments
        self.epochs = epochs
        self.producers = producers
        self.log_start_offset = log_start_offset
        self.synced_start_offset = log_start_offset
        """The highest log start offset that is known to survive a crash. See `sync_log_start`."""
        self.log_end_offset = self.next_offset = log_end_offset
        self.high_watermark = self.last_stable_offset = log_start_offset
        self.restored_end_offset = 0
        """The end offset at startup if the log was restored (see `note_restored`), and otherwise 0."""
        self.gap_offset = gap_offset
        """The first offset that recovery found missing between two unsynced segments. See `take_gap`."""
        self.active_segment = segments.last
        self.active_segment.configure(config)
        self.pending_writes: list[_PendingWrite] = []
        """The writes on the writer thread, the oldest first."""
        self.reader = LogReader(segments)
        self.jobs = LogJobs(log_dir, directory)
        self.flushing = FlushState(
            directory, log_dir.path, recovery_point, log_dir.clock.time_ms(), has_new_files=has_new_files
        )
        self._snapshot_offset = snapshot_offset
        """The offset of the newest producer snapshot, or -1 if it is unknown."""
        self.truncation = Truncation(log_dir, directory, self.jobs)

    def configure(self, config: LogConfig) -> None:
        """Replace the topic's configuration.

        As in Kafka, existing segments keep the index settings with which they were created.
        """
        self.config = config

    def assign_topic_id(self, topic_id: bytes) -> None:
        """Set the topic id, and write its file in the background.

        Raises InconsistentTopicId if the log has another id.
        """
        if self.topic_id == topic_id:
            return
        if self.topic_id is not None:
            raise InconsistentTopicId(self.directory, "belongs to a topic with another id")
        self.topic_id = topic_id
        disk, path = self.log_dir.disk, f"{self.directory}/{partition_metadata.FILE}"
        self.jobs.submit_until_done(self.log_dir.topic_id_writes.job(disk, path, partition_metadata.encode(topic_id)))

    @property
    def is_offline(self) -> bool:
        """Whether the log directory has failed."""
        return self.log_dir.failure is not None

    # -- appending as the leader --

    def append_as_leader(
        self,
        batches: memoryview,
        leader_epoch: int,
        *,
        now_ms: int,
        origin: int = validation.CLIENT,
        at_once: bool = False,
    ) -> Appended:
        """Append the single batch in `batches`, setting its offsets and leader epoch in place.

        `batches` must be writable. If the batch has LARGE_WRITE_BYTES or more, the buffer must not change until
        `written` resolves. A smaller buffer can be reused as soon as this method returns. `origin` is
        `validation.CLIENT`, `COORDINATOR` or `RAFT_LEADER`.

        If `at_once` is true and validating the batch would block the event loop, this raises TakesLong. The caller then
        runs `validation.prepare` on a thread, and passes the result to `append_prepared`.

        Raises KafkaError: CORRUPT_MESSAGE, INVALID_RECORD, INVALID_TIMESTAMP, MESSAGE_TOO_LARGE, RECORD_LIST_TOO_LARGE,
        UNSUPPORTED_COMPRESSION_TYPE, OUT_OF_ORDER_SEQUENCE_NUMBER, INVALID_PRODUCER_EPOCH, INVALID_TXN_STATE,
        TRANSACTION_COORDINATOR_FENCED, KAFKA_STORAGE_ERROR.
        """
        config = self.config
        size = len(batches)
        try:
            header = read_header(batches)
        except struct.error:
            raise validation.NotOneBatch(f"the append has {size} bytes and no record batch") from None
        if origin == validation.CLIENT:
            needs_full_check = not is_ordinary(batches, header, config, now_ms)
        elif origin == validation.COORDINATOR:  # it has built the batch itself, so the records are trusted
            is_one_batch = header.size_bytes == size
            needs_full_check = not is_one_batch or size > config.max_message_bytes or config.is_log_append_time
        else:
            needs_full_check = True
        if needs_full_check:
            batches = validation.prepare(batches, origin, config, now_ms, at_once=at_once)
            size = len(batches)
            header = read_header(batches)
        try:
            return self._append(batches, size, header, leader_epoch, now_ms, origin)
        except OSError as error:
            raise self.log_dir.fail(error) from error

    def append_prepared(self, batch: memoryview, leader_epoch: int, now_ms: int) -> Appended:
        """Append a client's batch that `validation.prepare` has returned. Raises KafkaError."""
        try:
            return self._append(batch, len(batch), read_header(batch), leader_epoch, now_ms, validation.CLIENT)
        except OSError as error:
            raise self.log_dir.fail(error) from error

    # C twin: `check_append` and `write_batch` in native/append.c.
    def _append(
        self, batch: memoryview, size: int, header: BatchHeader, leader_epoch: int, now_ms: int, origin: int
    ) -> Appended:
        """Append a valid batch, after checking its producer."""
        config = self.config
        if self.log_dir.failure is not None:
            raise self.log_dir.storage_error()
        if self.truncation.cuts:
            self.truncation.settle()  # this replica was a follower until now, and the batch needs its offsets
        if size > config.segment_bytes:
            raise KafkaError(
                errors.RECORD_LIST_TOO_LARGE,
                f"the record batch has {size} bytes, segment.bytes allows {config.segment_bytes}",
            )
        first_offset = self.next_offset
        last_offset = first_offset + header.last_offset_delta
        has_producer = header.producer_id >= 0
        if has_producer and origin != validation.CLIENT:
            self._check_own(batch, header)
        elif has_producer:
            duplicate = self.producers.check(
                header.producer_id,
                header.producer_epoch,
                header.base_sequence,
                header.last_sequence,
                header.is_transactional,
            )
            if duplicate is not None:
                return self._duplicate(duplicate)
        segment = self.active_segment
        if self._must_roll(size, last_offset, header.max_timestamp, now_ms):
            segment = self.roll()
        position = segment.size
        segment.open_or_create()  # fails before anything changes if no file descriptor is free
        records.set_offset_and_epoch(batch, first_offset, leader_epoch)
        try:
            if leader_epoch != self.epochs.latest_epoch:
                self.epochs.assign(leader_epoch, first_offset)
            if has_producer:  # before `segment.append`, because it can fail for lack of a file descriptor
                self._note_batch(batch, header, first_offset)
            segment.append(size, last_offset, header.max_timestamp)
            written = self._write(segment, position, batch, size, last_offset + 1)
        except Exception as error:
            if not isinstance(error, OSError) and self.log_dir.failure is None:
                self._undo_append(first_offset, segment, position)
            raise
        unsynced_count = last_offset + 1 - self.flushing.synced_offset
        if unsynced_count >= config.flush_messages:
            written = self.flush(required_offset=last_offset + 1)
        append_time = now_ms if config.is_log_append_time else -1
        return Appended(first_offset, last_offset, append_time, self.log_start_offset, written)

    def _check_own(self, batch: memoryview, header: BatchHeader) -> None:
        """Check the producer epoch of a coordinator's batch or marker, and also the coordinator epoch of a marker.

        Raises KafkaError.
        """
        if not header.is_control:
            self.producers.check_epoch(header.producer_id, header.producer_epoch, header.is_transactional)
        elif (marker := read_marker(batch)) is not None:
            self.producers.check_marker(header.producer_id, header.producer_epoch, marker.coordinator_epoch)

    def _duplicate(self, batch: BatchMetadata) -> Appended:
        written = self.last_write
        unsynced_count = batch.last_offset + 1 - self.flushing.synced_offset
        if unsynced_count >= self.config.flush_messages:
            # The original batch is still waiting for its sync, or was found unsynced after a restart.
            written = self.flush(required_offset=batch.last_offset + 1)
        # Kafka returns a duplicate's highest timestamp as its log append time, whatever the topic's timestamp type is.
        return Appended(batch.first_offset, batch.last_offset, batch.timestamp, self.log_start_offset, written, True)

    def begin_epoch(self, leader_epoch: int) -> None:
        """Start a leader epoch at the log end (KIP-101).

        Call this when the replica becomes the leader, before any append.

        Batches from the previous leader may still be waiting for a truncation to finish. They are dropped, because they
        would otherwise be appended after the start of the new epoch. That is safe, because this replica has never
        acknowledged them.
        """
        self.truncation.refuse_appends(KafkaError(errors.NOT_LEADER_OR_FOLLOWER, "the leader has changed"))
        self.epochs.assign(leader_epoch, self.next_offset)

    # -- appending as a follower --

    # C twin: `append_batches` in native/follower.c.
    def append_as_follower(self, batches: Buffer, leader_epoch: int | None = None) -> Appended | None:
        """Append batches from the leader, keeping their offsets and epochs. Return None if there is nothing to append.

        `leader_epoch` is the epoch of the fetch request. Batches from later epochs are ignored, and so is an incomplete
        last batch. The caller must not modify `batches` until the result's `written` reply resolves.

        Raises KafkaError without appending anything: CORRUPT_MESSAGE if a batch is damaged or overlaps the log, or
        KAFKA_STORAGE_ERROR.
        """
        first_offset = self._first_offset_to_copy(batches)
        valid = validation.replicated_batches(batches, first_offset, leader_epoch, f"{self.topic}-{self.partition}")
        if not valid:
            return None
        if self.log_dir.failure is not None:
            raise self.log_dir.storage_error()
        if first_offset < self.next_offset:
            self._restart(first_offset, self.log_start_offset, wait=False)
        if not self.truncation.cuts:
            last_offset, written = self._append_fetched(batches, valid)
        else:  # the log was truncated, but not its files
            last_offset = valid[-1].last_offset

            def append_later() -> Reply[None] | None:
                _last_offset, reply = self._append_fetched(batches, valid)
                return reply

            written = self.truncation.append_when_cut(append_later)
        return Appended(valid[0].base_offset, last_offset, -1, self.log_start_offset, written)

    def _first_offset_to_copy(self, batches: Buffer) -> int:
        """Return the lowest offset at which the fetched `batches` may begin.

        That is the next offset, unless the log is empty and starts inside the first batch. For example, after
        DeleteRecords has deleted half of a batch with offsets 0 to 9, a new replica starts at 5 but gets all of it.
        """
        is_empty = self.log_start_offset == self.next_offset and not self.has_pending_writes
        if is_empty:
            first = next(records.batches(batches), None)
            if first is not None and 0 <= first.base_offset < self.next_offset <= first.last_offset:
                return first.base_offset
        return self.next_offset

    def _append_fetched(self, batches: Buffer, valid: list[records.Batch]) -> tuple[int, Reply[None] | None]:
        try:
            last_offset, written = self._count_and_write(memoryview(batches), valid)
            if self.next_offset - self.flushing.synced_offset >= self.config.flush_messages:
                written = self.flush(required_offset=self.next_offset)
        except OSError as error:
            raise self.log_dir.fail(error) from error
        return last_offset, written

    def _count_and_write(self, data: memoryview, valid: list[records.Batch]) -> tuple[int, Reply[None] | None]:
        """Add the batches to the in-memory state, and write them with one write per segment.

        Return (last offset, reply of the pending write or None). If updating the state fails, the update is undone.
        """
        now_ms = self.log_dir.clock.time_ms()
        written = None
        segment = self.active_segment
        written_bytes = added_bytes = 0  # the batches in between are added to the segment, but not written yet
        position, first_offset, end_offset = segment.size, valid[0].base_offset, self.next_offset
        segment.open_or_create()  # fails before anything changes if no file descriptor is free
        try:
            for batch in valid:
                size, last_offset, max_timestamp = batch.size_bytes, batch.last_offset, batch.max_timestamp
                if self._must_roll(size, last_offset, max_timestamp, now_ms):
                    if added_bytes > written_bytes:
                        unwritten = data[written_bytes:added_bytes]
                        written = self._write(segment, position, unwritten, len(unwritten), end_offset)
                        written_bytes = added_bytes
                        position, first_offset = segment.size, end_offset  # where to undo from if the roll fails
                    # A gap from compaction goes inside the new segment if it fits, because recovery takes a gap between
                    # segments for lost records.
                    fits = last_offset - end_offset <= GAP_OFFSETS_MAX
                    segment = self.roll(end_offset if fits else batch.base_offset)
                    position, first_offset = segment.size, batch.base_offset
                if batch.partition_leader_epoch != self.epochs.latest_epoch:
                    self.epochs.assign(batch.partition_leader_epoch, max(batch.base_offset, self.log_start_offset))
                segment.append(size, last_offset, max_timestamp)
                if batch.producer_id >= 0:  # the leader has checked the producer
                    self._note_batch(batch.view, batch.header, batch.base_offset)
                added_bytes += size
                end_offset = batch.next_offset
            unwritten = data[written_bytes:added_bytes]
            written = self._write(segment, position, unwritten, len(unwritten), end_offset) or written
        except Exception as error:
            if isinstance(error, OSError) or self.log_dir.failure is not None:
                raise
            self._undo_append(first_offset, segment, position)
            if written_bytes == 0:
                raise
            # The written batches stay in the log. The rest is fetched again, and raises the error then.
            _logger.warning(
                "%s-%d: appended batches only up to offset %d: %r", self.topic, self.partition, self.next_offset, error
            )
            return self.next_offset - 1, written
        return end_offset - 1, written

    # -- writing --

    # C twin: `count_in_log` in native/append.c.
    def _note_batch(self, batch: Buffer, header: BatchHeader, first_offset: int) -> None:
        """Update the producer state for a batch or transaction marker at `first_offset`. Raises KafkaError."""
        producers = self.producers
        if not header.is_control:
            producers.append_batch(header, first_offset)
            return
        marker = read_marker(batch)
        if marker is None:
            return
        completed = producers.append_marker(
            header.producer_id,
            header.producer_epoch,
            marker.coordinator_epoch,
            first_offset,
            header.max_timestamp,
            marker.is_abort,
        )
        if completed is not None and completed.is_aborted:
            try:
                self.active_segment.txn_index.append(aborted_of(producers, completed))
            except OSError as error:
                raise self.log_dir.fail(error) from error

    # C twin: `write_to_log` in native/append.c.
    def _write(
        self, segment: LogSegment, position: int, data: Buffer, size: int, end_offset: int
    ) -> Reply[None] | None:
        """Write whole batches at `position` in the segment, either on the event loop or on the writer thread.

        Raises OSError.

        The caller must have opened the file already. The in-memory state already includes the batches, so the write
        must not fail for any reason other than a disk failure.
        """
        file = segment.open_or_create()
        is_small = size < LARGE_WRITE_BYTES
        if is_small and not self.pending_writes:
            file.pwrite(data, position)
            self.next_offset = self.log_end_offset = end_offset
            segment.written_size = position + size
            return None
        if is_small:
            data = bytes(data)  # it must wait behind other writes, and its buffer may be reused meanwhile
        self.next_offset = end_offset
        reply: Reply[None] = Reply()
        self.pending_writes.append(_PendingWrite(end_offset, segment, position + size, reply))
        self.log_dir.writer.submit(partial(file.pwrite, data, position), self._written)
        return reply

    def _written(self, error: Exception | None) -> None:
        """Complete the oldest pending write. Called on the event loop, in write order."""
        log_dir, pending = self.log_dir, self.pending_writes
        end_offset, segment, end, reply = pending.pop(0)
        if error is not None or log_dir.failure is not None:
            if isinstance(error, OSError):
                reply.resolve(log_dir.fail(error))
            elif error is not None:
                reply.resolve(error)
            else:  # this write has succeeded, but the directory is offline
                reply.resolve(log_dir.storage_error())
            self._start_flush()  # fails the requested flushes
            return
        self.log_end_offset = end_offset
        segment.written_size = end
        if segment.is_sealed and (not pending or pending[0].segment is not segment):
            segment.release_files()
        reply.resolve(None)
        if self.flushing.waiters:
            self._start_flush()

    @property
    def has_pending_writes(self) -> bool:
        """Whether an append is not written yet."""
        return bool(self.pending_writes or self.truncation.waiting)

    @property
    def last_write(self) -> Reply[None] | None:
        """The reply of the latest append that is not written yet, or None."""
        if self.truncation.waiting:
            _, reply = self.truncation.waiting[-1]
            return reply
        return self.pending_writes[-1].reply if self.pending_writes else None

    def _undo_append(self, offset: int, segment: LogSegment, position: int) -> None:
        """Undo an append that failed before its first byte was written, by forgetting `offset` and all later offsets.

        `position` is the byte position of the append's first batch in `segment`. Raises KafkaError:
        KAFKA_STORAGE_ERROR.
        """
        log_dir = self.log_dir
        try:
            # Completing a pending write may start the next append, so wait only if the segment includes this one.
            if segment.size != position or not self.has_pending_writes:
                self._end_writes()
                segment.forget(offset, position)
            self.epochs.truncate_from_end(offset)
            # Steps that need other files come last: the append may have failed for lack of a file descriptor.
            if not self.producers.go_back(offset, log_dir.forget_producers_before_ms):
                self._end_writes()
                self._rebuild_producers()
                self._snapshot_offset = -1
            aborted = segment.txn_index.truncate_to(offset)
            if aborted is not None:
                log_dir.disk.write_atomic(*aborted)
        except OSError as error:
            raise log_dir.fail(error) from error

    def _end_writes(self) -> None:
        if self.has_pending_writes:
            self.log_dir.writer.drain()

    def _rebuild_producers(self) -> None:
        """Rebuild the producer state at the end of a truncated log, and remove the snapshots beyond that end."""
        disk, directory = self.log_dir.disk, self.directory
        forget_before_ms = self.log_dir.forget_producers_before_ms
        snapshots = ProducerSnapshots(disk, directory, disk.list_directory(directory), forget_before_ms)
        start, end = self.log_start_offset, self.log_end_offset
        snapshots.keep_between(start, end)
        producers = self.producers
        if not producers.producers and not producers.has_transactions:
            producers.clear()  # without producers, the truncation cannot have affected any
            producers.map_end_offset = end
        elif not producers.go_back(end, forget_before_ms):
            load_producers(producers, list(self.segments), snapshots, start, end)

    # -- reading --

    # C twin: `find_records` in native/fetch.c.
    def read(
        self,
        offset: int,
        max_bytes: int,
        *,
        min_one: bool = True,
        max_offset: int | None = None,
        aborted: bool = False,
        copied: bool = False,
        is_cut: bool = False,
    ) -> FetchData:
        """Read whole batches, starting with the batch that contains `offset`.

        - `max_bytes` limits the size of the result. If `min_one` is true, the first batch is returned even if it is
          larger.
        - `max_offset` is where the read stops. The default is the high watermark.
        - If `aborted` is true, the result also lists the aborted transactions among the batches.
        - If `copied` is true, the data is a copy. Otherwise it may be a view of a mapped file, which may be passed to
          system calls but must not be read by Python code.
        - If `is_cut` is true, a partial batch is added to fill up `max_bytes`, as in Kafka.

        Raises KafkaError: OFFSET_OUT_OF_RANGE, CORRUPT_MESSAGE, KAFKA_STORAGE_ERROR.
        """
        if offset < self.log_start_offset or offset > self.log_end_offset:
            raise KafkaError(
                errors.OFFSET_OUT_OF_RANGE,
                f"offset {offset} is not within [{self.log_start_offset}, {self.log_end_offset}]",
            )
        end_offset = self.high_watermark if max_offset is None else max_offset
        if offset >= end_offset:
            return EMPTY
        if self.log_dir.failure is not None:
            raise self.log_dir.storage_error()
        try:
            return self.reader.read(
                self.active_segment,
                self.log_end_offset,
                offset,
                max_bytes,
                min_one,
                end_offset,
                aborted,
                copied,
                is_cut,
            )
        except OSError as error:
            raise self.log_dir.fail(error) from error

    # -- offsets --

    def update_high_watermark(self, offset: int) -> bool:
        """Raise the high watermark to `offset`, but not beyond the log end. Return whether it has advanced."""
        offset = min(offset, self.log_end_offset)
        if offset <= self.high_watermark:
            return False
        self.high_watermark = offset
        self.update_last_stable_offset()
        return True

    # C twin: `advance` in native/append.c.
    def advance_high_watermark(self) -> bool:
        """Raise the high watermark of a partition that has only one replica to `committable_end`.

        Return whether it has advanced.

        As in Kafka, records are committed once they are written, or once they are synced if `flush.messages` requires a
        sync.
        """
        flushing = self.flushing
        is_unsynced = flushing.required_offset > flushing.synced_offset
        end_offset = self.committable_end if is_unsynced else self.log_end_offset
        if end_offset == self.high_watermark:
            return False
        self.high_watermark = end_offset
        self.last_stable_offset = self.producers.last_stable_offset(end_offset, self.log_start_offset)
        return True

    @property
    def committable_end(self) -> int:
        """The highest offset that this replica can count as committed.

        It is the log end offset, or the synced offset while `flush.messages` requires a sync.
        """
        flushing = self.flushing
        if flushing.required_offset > flushing.synced_offset:
            return max(self.high_watermark, min(self.log_end_offset, flushing.synced_offset))
        return self.log_end_offset

    def update_last_stable_offset(self) -> None:
        """Recompute the last stable offset after the high watermark, log start offset or transactions have changed."""
        self.last_stable_offset = self.producers.last_stable_offset(self.high_watermark, self.log_start_offset)

    def increment_log_start_offset(self, offset: int) -> None:
        """Raise the log start offset to `offset`. A lower offset is ignored."""
        if offset > self.log_start_offset:
            self.log_start_offset = offset
            self.high_watermark = max(self.high_watermark, offset)
            self.epochs.truncate_from_start(offset)
            self.producers.on_log_start_offset(offset)
            self.update_last_stable_offset()
            self.log_dir.on_log_start_raised(self.topic, self.partition)

    def sync_log_start(self) -> Reply[None]:
        """Checkpoint the log start offset, so that deleted records stay deleted after a crash.

        The reply resolves when `synced_start_offset` has advanced, or fails with KAFKA_STORAGE_ERROR.
        """
        offset = self.log_start_offset
        reply: Reply[None] = Reply()

        def written(error: Exception | None) -> None:
            if error is None:
                self.synced_start_offset = min(offset, self.log_start_offset)  # a truncation may have lowered it
            reply.resolve(error)

        if offset == self.synced_start_offset:
            reply.resolve(None)
        else:
            self.log_dir.checkpoints.write([checkpoint.LOG_START_OFFSET]).then(written)
        return reply

    def end_offset_for_epoch(self, epoch: int) -> tuple[int, int]:
        """Return (the largest known epoch up to `epoch`, its end offset), or (-1, -1) (KIP-101, KIP-279)."""
        return self.epochs.end_offset_for(epoch, self.log_end_offset)

    @property
    def synced_offset(self) -> int:
        """The offset below which all records are synced."""
        return self.flushing.synced_offset

    @property
    def recovery_point(self) -> int:
        """The offset from which recovery would read the log after a crash."""
        return self.flushing.recovery_point

    @property
    def size_bytes(self) -> int:
        """The total size of all segments."""
        return sum(segment.size for segment in self.segments)

    # -- segments --

    # C twin: `check_segment` in native/append.c.
    def _must_roll(self, size: int, last_offset: int, max_timestamp: int, now_ms: int) -> bool:
        """Return whether a batch needs a new segment, because it does not fit or `segment.ms` has passed."""
        segment, config = self.active_segment, self.config
        if last_offset - segment.base_offset > _INT32_MAX:
            return True
        if segment.size == 0:
            return False
        is_full = segment.size + size > config.segment_bytes or segment.is_index_full
        return is_full or segment.is_due(max_timestamp, now_ms, config)

    def roll(self, first_offset: int = 0) -> LogSegment:
        """Seal the active segment and start a new one at the next offset. Raises KafkaError: KAFKA_STORAGE_ERROR.

        If `first_offset`, the base offset of the next batch, is higher than the next offset, the new segment starts
        there. This is needed because segments store offsets as int32 relative to their base offset, and compaction may
        leave a gap that is too large for that.
        """
        if self.truncation.cuts:
            self.truncation.settle()
        log_dir, config = self.log_dir, self.config
        sealed = self.active_segment
        is_trimmed = sealed.is_preallocated
        base_offset = max(first_offset, self.next_offset)
        try:
            # Open these first, so that `seal` cannot run out of file descriptors once the new segment exists.
            sealed.open_files()
            segment = LogSegment.create(
                log_dir.disk, self.directory, base_offset, log_dir.clock.time_ms(), config.preallocated_bytes
            )
            sealed.seal()
            if not self.has_pending_writes:
                sealed.release_files()  # a log may have many segments; reads reopen them
        except OSError as error:
            raise log_dir.fail(error) from error
        if config.segment_jitter_ms:
            segment.roll_jitter_ms = log_dir.entropy.randrange(min(config.segment_jitter_ms, config.segment_ms))
        self.flushing.segment_sealed(sealed.base_offset)
        on_synced = partial(self.flushing.sealed_segment_synced, sealed.base_offset)
        self.jobs.submit_until_done(self._sealing_job(sealed, is_trimmed), on_synced)
        self.segments.add(segment)
        self.active_segment = segment
        segment.configure(config)
        self.flushing.has_new_files = True
        self.flushing.segment_created(base_offset)
        self.take_snapshot(base_offset)
        self.flush()
        return segment

    def _sealing_job(self, sealed: LogSegment, is_trimmed: bool) -> Callable[[], None]:
        disk, path, writes = self.log_dir.disk, sealed.path, sealed.index_writes()

        def work(syncs: SyncGroup) -> None:
            if is_trimmed:
                syncs.sync_path(path)
            if writes is not None:
                writes(syncs)

        return partial(sync_together, disk, work)

    def take_snapshot(self, offset: int) -> None:
        """Write a producer snapshot on the flusher thread. `offset` is the offset of the next batch.

        A snapshot is taken at the start of each segment, so that recovery can continue from there. Writing the snapshot
        also syncs the directory, which makes the new segment's file name durable.
        """
        disk, entries = self.log_dir.disk, list(self.producers.producers.values())
        path = self._snapshot_path(offset)
        self._snapshot_offset = offset
        self.jobs.submit_until_done(
            lambda: disk.write_atomic(path, producer_snapshot.encode(entries)),
            partial(self.flushing.name_synced, offset),
            # A truncation below `offset` removes the snapshot, which would not match the new records.
            is_needed=lambda: offset <= self.next_offset,
        )

    def _snapshot_path(self, offset: int) -> str:
        return f"{self.directory}/{file_stem(offset)}{SNAPSHOT_SUFFIX}"

    def replace_segments(self, old: list[LogSegment], new: LogSegment) -> None:
        """Replace neighbouring segments by their compacted copy."""
        self.segments.replace(old, new)
        self.reader.forget_positions()

    # -- retention --

    def added_ms(self, offset: int) -> int:
        """Return the artificial age that tests have added to the record at `offset` (see `LogAges`)."""
        added_ms = 0
        for leader_epoch, end_offset, span_ms in self.log_dir.ages.marks.get((self.topic_id, self.partition), ()):
            # After a leader change, newer records may reuse the offsets of truncated ones.
            _, epoch_end_offset = self.epochs.end_offset_for(leader_epoch, self.next_offset)
            is_of_later_epoch = 0 <= epoch_end_offset <= offset
            if offset < end_offset and not is_of_later_epoch:
                added_ms += span_ms
        return added_ms

    def age_ms(self, segment: LogSegment, now_ms: int) -> int:
        """Return the age of a segment's newest record. Raises OSError."""
        age_ms = now_ms - segment.largest_timestamp
        if self.log_dir.ages.marks:
            age_ms += self.added_ms(self._end_offset_of(segment) - 1)
        return age_ms

    def _end_offset_of(self, segment: LogSegment) -> int:
        following = self.segments.after(segment)
        if following is None:
            return self.next_offset
        if segment.has_pending_writes:
            return following.base_offset  # `next_offset` cannot read pending batches
        return segment.next_offset()

    def ages_changed(self) -> None:
        """Update the active segment after tests have added artificial age to records, because that age counts towards
        `segment.ms`.
        """
        segment = self.active_segment
        segment.set_added_age(self.added_ms(segment.base_offset) if segment.size else 0)

    def remove_expired_producers(self, now_ms: int) -> None:
        """Forget the producers that have not written a record for `producer.id.expiration.ms`."""
        added_ms = self._added_to_producer if self.log_dir.ages.marks else None
        self.producers.remove_expired(now_ms - self.log_dir.producer_id_expiration_ms, added_ms)

    def _added_to_producer(self, entry: ProducerStateEntry) -> int:
        if entry.rows and entry.batches[-1].timestamp == entry.last_timestamp:
            return self.added_ms(entry.last_offset)
        return self.log_dir.ages.advances.added_ms(entry.last_timestamp)  # the timestamp is a marker's

    def delete_old_segments(self, now_ms: int) -> int:
        """Delete segments according to the log start offset, `retention.bytes` and `retention.ms`.

        Return how many were deleted.

        One call deletes only a limited number, because a log may have thousands of segments. The caller must repeat the
        call until it returns 0. If `cleanup.policy` lacks `delete`, only segments below the log start offset are
        deleted, and never the active one. A deletion may also be postponed (see `is_deletion_waiting`). Raises
        KafkaError: KAFKA_STORAGE_ERROR.
        """
        config = self.config
        deleted = self.delete_segments_below_start()
        if config.is_delete and config.retention_bytes >= 0:
            excess_bytes = self.size_bytes - config.retention_bytes

            def is_excess(segment: LogSegment, _: int) -> bool:
                nonlocal excess_bytes
                excess_bytes -= segment.size
                return excess_bytes >= 0

            deleted += self._delete_while(is_excess)
        if config.is_delete and config.retention_ms >= 0:
            deleted += self._delete_while(lambda segment, _: self.age_ms(segment, now_ms) > config.retention_ms)
        return deleted

    def delete_segments_below_start(self) -> int:
        """Delete the sealed segments that lie entirely below the log start offset, and return how many."""
        return self._delete_while(lambda s, end: end <= self.log_start_offset and s is not self.active_segment)

    @property
    def is_deletion_waiting(self) -> bool:
        """Whether a segment below the log start offset cannot be deleted yet, because the next segment's file name is
        not synced.

        The deletion must wait because in a log without records, only the segment's file name shows the log end offset.
        After a power cut, a file system that reorders name changes could keep the deletion but lose the new segment.
        The log would then restart at offset 0.
        """
        names = self.flushing.unsynced_names
        return bool(names) and names[0] <= self.log_start_offset

    def _delete_while(self, is_old: Callable[[LogSegment, int], bool]) -> int:
        """Delete segments from the start of the log while `is_old(segment, its end offset)`.

        Only whole segments below the high watermark are deleted, and at most `SEGMENTS_AT_ONCE`.
        """
        if self.truncation.cuts:
            return 0  # the truncation may read these segments, and waiting appends go to the last one
        old: list[LogSegment] = []
        segments = list(self.segments)
        try:
            for index, segment in enumerate(segments):
                is_last = index == len(segments) - 1
                end = self.next_offset if is_last else segments[index + 1].base_offset
                is_uncommitted = end > self.high_watermark
                is_empty_active = is_last and segment.size == 0
                if is_uncommitted or is_empty_active or not is_old(segment, end):
                    break
                if len(old) == SEGMENTS_AT_ONCE:
                    break
                old.append(segment)
        except OSError as error:
            raise self.log_dir.fail(error) from error
        if not old:
            return 0
        # Under load there is always a pending write. It is above the high watermark, so not in these segments.
        if len(old) == len(segments):
            self.roll()
        start_offset = self.segments[len(old)].base_offset
        unsynced = self.flushing.unsynced_names  # the base offsets of the segments whose file names are not synced
        if unsynced and unsynced[0] <= start_offset:
            self.increment_log_start_offset(start_offset)  # readers need not wait: see `is_deletion_waiting`
            old = [segment for index, segment in enumerate(old) if self.segments[index + 1].base_offset < unsynced[0]]
        return self._delete(old)

    def _delete(self, old: list[LogSegment]) -> int:
        """Delete the segments `old`, and return how many were deleted.

        Their files are renamed now, and removed after `file.delete.delay.ms`, because reads may still use them. If a
        segment has a file that is in use, that segment and all later ones stay until the next retention check.
        """
        paths: list[str] = []
        count = 0
        try:
            for segment in old:
                segment.close_and_unmap()
                paths += rename_all(self.log_dir.disk, segment.renames_to_deleted())
                count += 1
        except OSError as error:
            failure = self.log_dir.fail(error)
            if not is_busy(error):
                raise failure from error
        if count:
            self.segments.remove(old[:count])
            self.reader.forget_positions()
            self.log_dir.delete_later(paths, self.config.file_delete_delay_ms)
            self.increment_log_start_offset(self.segments[0].base_offset)
            last = old[count - 1].base_offset
            _logger.info("%s-%d: deleted %d segments up to base offset %d", self.topic, self.partition, count, last)
        return count

    def delete_records(self, offset: int, *, ignores_policy: bool = False) -> int:
        """Raise the log start offset to `offset`, for DeleteRecords, and return the new log start offset.

        If `offset` is -1, the high watermark is used. The segments below the new start are deleted by the next
        retention check. Raises KafkaError: OFFSET_OUT_OF_RANGE, POLICY_VIOLATION.
        """
        if not self.config.is_delete and not ignores_policy:
            raise KafkaError(errors.POLICY_VIOLATION, f"cleanup.policy of {self.topic} does not contain delete")
        if not -1 <= offset <= self.high_watermark:
            reason = f"offset {offset} is not within [0, {self.high_watermark}], the high watermark"
            raise KafkaError(errors.OFFSET_OUT_OF_RANGE, reason)
        self.increment_log_start_offset(self.high_watermark if offset == -1 else offset)
        return self.log_start_offset

    # -- truncation: first in memory, then the files on the flusher (`truncation.py`) --

    def note_restored(self) -> None:
        """Note that all records may be committed, because the checkpointed high watermark is not this log's."""
        self.restored_end_offset = self.log_end_offset

    def take_gap(self) -> int | None:
        """Return the first offset of a gap that recovery has found, or None. Later calls return None.

        Such a gap means that a power cut may have lost records although later records exist. A follower fetches again
        from that offset. A leader has no other source for the records, so the gap remains in its log.
        """
        offset, self.gap_offset = self.gap_offset, None
        return offset

    def truncate_to(self, offset: int, *, wait: bool = True, keep: Callable[[], None] | None = None) -> bool:
        """Remove all records from `offset` on, as a follower does when its log diverges from the leader's.

        Return whether any records were removed. The caller must ensure that no write is pending. If `wait` is False,
        this method returns before the files are truncated, and later appends wait for the truncation instead. `keep`
        is a job to run before any file changes. Raises KafkaError: KAFKA_STORAGE_ERROR.
        """
        self._check_no_pending_writes()
        if offset >= self.log_end_offset:
            # A leader that was replaced before its first append has noted an epoch that its successor may not know.
            self.epochs.truncate_from_end(self.log_end_offset)
            return False
        if offset <= self.segments[0].base_offset:
            self.truncate_fully(offset, wait=wait, keep=keep)
            return True
        if self.log_dir.failure is not None:
            raise self.log_dir.storage_error()
        try:
            kept = [segment for segment in self.segments if segment.base_offset < offset]
            removed, last = list(self.segments)[len(kept) :], kept[-1]
            position = None  # where to cut the last segment; None keeps it whole
            if (found := self.reader.position_of(offset)) is not None:
                cut_segment, cut_position = found
                if cut_segment is last:
                    position = cut_position
            # Open and read the files now, so that nothing fails halfway.
            last.open_files()
            last.txn_index.load()
            self.segments.remove(removed)
            last.unseal()
            if position is not None:
                last.forget(offset, position)
            aborted = last.txn_index.truncate_to(offset)
            end_offset = last.next_offset()
        except OSError as error:
            raise self.log_dir.fail(error) from error
        # If the truncation removes a batch with the log start offset in its middle, the log starts at its new end, as
        # in Kafka.
        cut = self._shorten(removed, last, end_offset, min(self.log_start_offset, end_offset))
        cut.position, cut.aborted, cut.keep_records = position, aborted, keep
        cut.is_lent = position is not None and last.is_lent_beyond(position)
        self.truncation.add(cut, wait=wait)
        return True

    def truncate_fully(self, offset: int, *, wait: bool = True, keep: Callable[[], None] | None = None) -> None:
        """Remove all records and restart the log at `offset`, which may be beyond the old log end.

        `wait` and `keep` work as in `truncate_to`.
        """
        self._restart(offset, offset, wait=wait, keep=keep)

    def _restart(self, base_offset: int, offset: int, *, wait: bool, keep: Callable[[], None] | None = None) -> None:
        """Replace all segments by an empty one at `base_offset`, and let the log start and end at `offset`."""
        self._check_no_pending_writes()
        if self.log_dir.failure is not None:
            raise self.log_dir.storage_error()
        removed, now_ms = list(self.segments), self.log_dir.clock.time_ms()
        last = LogSegment(self.log_dir.disk, self.directory, base_offset, 0, now_ms)
        last.reset()
        last.is_preallocated = self.config.preallocated_bytes > 0
        self.segments.remove(removed)
        self.segments.add(last)
        self.epochs.clear()
        self.producers.clear()
        cut = self._shorten(removed, last, offset, offset)
        if base_offset < offset:
            cut.checkpoints.append(checkpoint.LOG_START_OFFSET)  # the segment's name no longer shows the start
        cut.preallocated_bytes, cut.keep_records = self.config.preallocated_bytes, keep
        self.truncation.add(cut, wait=wait)

    def _check_no_pending_writes(self) -> None:
        if self.has_pending_writes:
            raise RuntimeError("a log with pending writes cannot be truncated")

    def _shorten(self, removed: list[LogSegment], last: LogSegment, end_offset: int, start_offset: int) -> FileCut:
        """Truncate the log in memory, and return the job that truncates its files."""
        is_start_lower = start_offset < self.log_start_offset
        must_lower = end_offset < self.flushing.synced_offset
        reads_producers = not self._rewind_producers(end_offset)
        self.active_segment = last
        last.configure(self.config)
        self.reader.forget_positions()
        self.next_offset = self.log_end_offset = end_offset
        self.log_start_offset = start_offset
        self.synced_start_offset = min(self.synced_start_offset, start_offset)
        self.high_watermark = max(start_offset, min(self.high_watermark, end_offset))
        self.restored_end_offset = min(self.restored_end_offset, end_offset)
        self.epochs.truncate_from_end(end_offset)
        self.flushing.truncated(end_offset)
        self._snapshot_offset = -1  # the newest snapshots are removed
        self.update_last_stable_offset()
        cut = FileCut(
            self.log_dir, self.directory, self.segments, removed, range(start_offset, end_offset), self._files_cut
        )
        cut.epochs, cut.reads_producers = self.epochs.unwritten(), reads_producers
        cut.resume_flushes = self._start_flush
        if is_start_lower:
            cut.checkpoints.append(checkpoint.LOG_START_OFFSET)  # recovery deletes a log that ends below its start
        if is_start_lower or must_lower or self.config.is_compact:
            cut.checkpoints += (checkpoint.RECOVERY_POINT, checkpoint.CLEANER_OFFSET)
        return cut

    def _rewind_producers(self, end_offset: int) -> bool:
        """Try to rewind the producer state to `end_offset` without reading the log. Return whether that worked."""
        producers = self.producers
        if any(cut.reads_producers for cut in self.truncation.cuts):
            return False
        if not producers.producers and not producers.has_transactions:
            producers.clear()  # without producers, the truncation cannot have affected any
            producers.map_end_offset = end_offset
            return True
        return producers.go_back(end_offset, self.log_dir.forget_producers_before_ms)

    def _files_cut(self, cut: FileCut) -> None:
        self.log_dir.delete_later(cut.deleted, self.config.file_delete_delay_ms)
        if cut.producers is not None and not self.truncation.cuts:
            self.producers.replace_by(cut.producers)
            self.update_last_stable_offset()

    # -- syncing and closing --

    def flush(self, required_offset: int = 0) -> Reply[None]:
        """Start syncing everything appended so far, and return a reply that resolves when the sync is done.

        Records below `required_offset` cannot be committed until they are synced.
        """
        reply = self.flushing.request(self.next_offset, required_offset)
        self._start_flush()
        return reply

    def flush_if_due(self, now_ms: int) -> None:
        """Sync new records if `flush.ms` has passed since the last sync."""
        if (
            self.next_offset > self.flushing.synced_offset
            and now_ms - self.flushing.last_flush_ms >= self.config.flush_ms
        ):
            self.flush()

    def _start_flush(self) -> None:
        """Start a flush of what is written, if one is requested and none is running."""
        flushing, target = self.flushing, self.log_end_offset
        if flushing.is_running or not flushing.waiters:
            return
        if self.log_dir.failure is not None:
            flushing.resolve_waiters(self.log_dir.storage_error())
            return
        if self.truncation.failure is not None:
            flushing.resolve_waiters(self.truncation.failure)
            return
        if self.truncation.cuts:
            return  # the leader epochs on disk must describe the records that are not cut yet
        if target <= flushing.synced_offset and flushing.waiters[0].end_offset > target:
            return  # nothing new is written yet; `_written` calls this again
        flushing.is_running = True
        work = partial(sync_together, self.log_dir.disk, self._flush_job(target))
        self.jobs.submit(work, partial(self._flushed, work, target))

    def _flush_job(self, target: int) -> Callable[[SyncGroup], None]:
        return self.flushing.job(self.segments, target, self.epochs.unwritten())

    def _flushed(self, work: Callable[[], None], target: int, error: Exception | None) -> None:
        flushing, log_dir = self.flushing, self.log_dir
        written = min(target, self.log_end_offset)  # the log may have been truncated
        if isinstance(error, OSError):
            failure = log_dir.fail_unless_deleted(error, self.directory)
            if self.jobs.is_retriable(failure):
                # If a truncation runs before the retry, the retry overwrites its epochs with older ones and syncs no
                # later records.
                self.epochs.mark_unwritten()
                self.jobs.retry(work, partial(self._flushed, work, written), error)
                return
            error = failure
        elif error is None and log_dir.failure is not None:
            error = log_dir.storage_error()  # after a failed sync, the next one succeeds without the lost data
        flushing.is_running = False
        if error is None:
            flushing.synced_offset = max(flushing.synced_offset, written)
            flushing.last_flush_ms = log_dir.clock.time_ms()
        flushing.resolve_waiters(error, target)
        self._start_flush()

    def close(self, syncs: SyncGroup | None = None) -> None:
        """Write and sync all files, on this thread. No write may be pending. Raises KafkaError: KAFKA_STORAGE_ERROR.

        If several logs share the group `syncs`, their files are durable only after the caller has finished it.
        """
        if self.log_dir.failure is not None:
            self.segments.close()
            return
        if self.truncation.cuts:
            self.truncation.settle()
        if self.has_pending_writes:
            self.log_dir.writer.drain()  # appends that waited for a truncation
        try:
            if syncs is None:
                sync_together(self.log_dir.disk, self._sync_and_close)
            else:
                self._sync_and_close(syncs)
        except OSError as error:
            raise self.log_dir.fail(error) from error

    def _sync_and_close(self, syncs: SyncGroup) -> None:
        flushing, active, end_offset = self.flushing, self.active_segment, self.log_end_offset
        is_trimmed = active.is_preallocated
        active.seal()
        is_empty = len(self.segments) == 1 and not active.size
        is_synced = flushing.synced_offset == end_offset and not is_trimmed
        needs_sync = not is_synced or flushing.has_new_files or self.epochs.dirty
        if needs_sync and not is_empty:
            self._flush_job(end_offset)(syncs)
        for segment in self.segments:
            # An empty segment file needs its indexes too: after a clean shutdown, Kafka logs an error without them.
            if (segment.size or segment is active) and (writes := segment.index_writes()) is not None:
                writes(syncs)
                flushing.has_new_files = True
            segment.close()
        if self._snapshot_offset != end_offset:
            snapshot = producer_snapshot.encode(self.producers.producers.values())
            syncs.write_atomic(self._snapshot_path(end_offset), snapshot)
        elif flushing.has_new_files and not is_empty:
            syncs.sync_directory(self.directory)
        flushing.synced_offset = end_offset

    def close_files(self) -> None:
        """Close all file descriptors after the pending writes, without writing or syncing anything."""
        if self.truncation.cuts:
            self.truncation.give_up(self.log_dir.storage_error())
        self.jobs.abandon()
        if self.pending_writes:
            self.pending_writes[-1].reply.then(lambda _: self.close_files())
            return
        self.segments.close()
