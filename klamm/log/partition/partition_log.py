"""The log of one partition: appends, reads, offsets.

Belongs to the event loop. Only slow work leaves it: the `LogDir` has a thread for large writes, and one or more for
syncs. Records that are not written yet have offsets (`next_offset`), but cannot be read: `log_end_offset` is the end of
what is in the file.

Only this class assigns its fields. The parts of a log (`flushing`, `rolling`, `truncation`) get it as an argument and
do not store it. Without a reference cycle a deleted log is freed at once, with its mapped files; the broker runs full
garbage collections very rarely.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from klamm.log.partition import follower_append, leader_append, partition_metadata, validation
from klamm.log.partition.flushing import Flushing
from klamm.log.partition.jobs import LogJobs
from klamm.log.partition.log_reader import EMPTY, FetchData, LogReader
from klamm.log.partition.partition_metadata import InconsistentTopicId
from klamm.log.partition.pending_writes import PendingWrites
from klamm.log.partition.retention import Retention, checked_start
from klamm.log.partition.rolling import Rolling
from klamm.log.partition.truncation import Truncation

if TYPE_CHECKING:
    from klamm.log.disk.buffers import Buffer
    from klamm.log.disk.log_dir import LogDir
    from klamm.log.log_config import LogConfig
    from klamm.log.partition.epoch_checkpoint import LeaderEpochs
    from klamm.log.partition.leader_append import Appended
    from klamm.log.producers.producer_state import ProducerState
    from klamm.log.segment.segment import LogSegment
    from klamm.log.segment.segments import Segments
    from klamm.runtime.reply import Reply

LARGE_WRITE_BYTES: Final = 262144
"""The writer thread writes batches from this size on, and the log keeps their buffers until then.

Handing a smaller batch to the thread takes longer than writing it.
"""


class PartitionLog:
    """One partition's log, created by `recovery.open_log`."""

    __slots__ = (
        "active_segment",
        "config",
        "directory",
        "epochs",
        "flushing",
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
        "rolling",
        "segments",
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
    ) -> None:
        """`snapshot_offset` is the newest one with a snapshot file; `has_new_files`: file names may not be synced."""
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
        self.log_end_offset = self.next_offset = log_end_offset
        self.high_watermark = self.last_stable_offset = log_start_offset
        self.active_segment = segments.last
        self.active_segment.configure(config)
        self.pending_writes = PendingWrites()
        self.reader = LogReader(segments)
        self.jobs = LogJobs(log_dir, directory)
        self.flushing = Flushing(recovery_point, log_dir.clock.time_ms(), has_new_files=has_new_files)
        self.rolling = Rolling(snapshot_offset)
        self.truncation = Truncation()

    def configure(self, config: LogConfig) -> None:
        """Replace the topic's configuration. As in Kafka, a segment keeps the index settings that it began with."""
        self.config = config

    def assign_topic_id(self, topic_id: bytes) -> None:
        """Store the topic id, in its file with the next job. Raises InconsistentTopicId if there is another."""
        if self.topic_id == topic_id:
            return
        if self.topic_id is not None:
            raise InconsistentTopicId(f"{self.directory} belongs to a topic with another id")
        self.topic_id = topic_id
        disk, path = self.log_dir.disk, f"{self.directory}/{partition_metadata.FILE}"
        self.jobs.submit_until_done(lambda: partition_metadata.write_topic_id(disk, path, topic_id))

    @property
    def is_offline(self) -> bool:
        """Whether the log directory has failed."""
        return self.log_dir.failure is not None

    # -- appending --

    def append_as_leader(
        self, batches: memoryview, leader_epoch: int, *, now_ms: int, origin: int = validation.CLIENT
    ) -> Appended:
        """Append the one batch in `batches`, with the next offsets and the leader epoch, which are set in place.

        `batches` is writable. One of LARGE_WRITE_BYTES or more must not change until `written` is done; a smaller one
        is free on return. `origin` is one of `validation.CLIENT`, `COORDINATOR`, `RAFT_LEADER`.

        Raises KafkaError: CORRUPT_MESSAGE, INVALID_RECORD, INVALID_TIMESTAMP, MESSAGE_TOO_LARGE,
        RECORD_LIST_TOO_LARGE, UNSUPPORTED_COMPRESSION_TYPE, OUT_OF_ORDER_SEQUENCE_NUMBER, INVALID_PRODUCER_EPOCH,
        INVALID_TXN_STATE, TRANSACTION_COORDINATOR_FENCED, KAFKA_STORAGE_ERROR.
        """
        return leader_append.append(self, batches, leader_epoch, now_ms, origin)

    def append_as_follower(self, batches: Buffer, leader_epoch: int | None = None) -> Appended | None:
        """Append batches from a leader with their offsets and epochs; an incomplete last one is ignored.

        `batches` must not change until `written` is done. `leader_epoch` is that of the fetch that returned them;
        batches of later epochs are ignored. Returns None if nothing is left to append. Raises KafkaError:
        CORRUPT_MESSAGE for a damaged batch, or one below the end of this log; KAFKA_STORAGE_ERROR.
        """
        return follower_append.append(self, batches, leader_epoch)

    def begin_epoch(self, leader_epoch: int) -> None:
        """This replica becomes the leader: the epoch begins at the log end, before the first append (KIP-101).

        Batches from the last leader that wait for a truncation would follow that end. They are dropped: no response
        has said that this replica has them.
        """
        self.truncation.refuse_appends(KafkaError(errors.NOT_LEADER_OR_FOLLOWER, "the leader has changed"))
        self.epochs.assign(leader_epoch, self.next_offset)

    def write(self, segment: LogSegment, position: int, data: Buffer, size: int, end_offset: int) -> Reply[None] | None:
        """Write whole batches at their position, now or on the writer thread. Raises OSError.

        The file must be open: the batches are already counted, so only a failed disk may prevent the write.
        """
        file = segment.file
        if size < LARGE_WRITE_BYTES:
            if not self.pending_writes:
                file.pwrite(data, position)
                self.next_offset = self.log_end_offset = end_offset
                segment.written_size = position + size
                return None
            data = bytes(data)
        self.next_offset = end_offset
        return self.pending_writes.submit(self, segment, position, data, size, end_offset)

    def written_to(self, end_offset: int) -> None:
        """A pending write has finished: the records below `end_offset` are in the file."""
        self.log_end_offset = end_offset

    @property
    def has_pending_writes(self) -> bool:
        """Whether an append is not written yet."""
        return bool(self.pending_writes or self.truncation.waiting)

    @property
    def last_write(self) -> Reply[None] | None:
        """The end of the latest append that is not written yet."""
        if self.truncation.waiting:
            return self.truncation.waiting[-1][1]
        return self.pending_writes[-1][3] if self.pending_writes else None

    # -- reading --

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
        """Whole batches from the one with `offset`, below `max_offset` (default: the high watermark).

        Returns at most `max_bytes`, but with `min_one` at least one batch of any size. `aborted` adds the aborted
        transactions among them. Only the kernel may touch the data, unless `copied` requests a copy for this process.
        `is_cut` fills `max_bytes` with the start of the next batch, as Kafka does.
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
            return self.reader.read(self, offset, max_bytes, min_one, end_offset, aborted, copied, is_cut)
        except OSError as error:
            raise self.log_dir.fail(error) from error

    # -- offsets --

    def update_high_watermark(self, offset: int) -> bool:
        """Commit everything below `offset`, at most up to the log end; True if the high watermark has advanced."""
        offset = min(offset, self.log_end_offset)
        if offset <= self.high_watermark:
            return False
        self.high_watermark = offset
        self.update_last_stable_offset()
        return True

    def advance_high_watermark(self) -> bool:
        """With one replica, what is written is committed; as in Kafka after its sync if `flush.messages` requires one.

        True if the high watermark has advanced.
        """
        flushing = self.flushing
        is_unsynced = flushing.required_offset > flushing.synced_offset
        end_offset = self.committable_end if is_unsynced else self.log_end_offset
        if end_offset == self.high_watermark:
            return False
        self.high_watermark = end_offset
        self.update_last_stable_offset()
        return True

    @property
    def committable_end(self) -> int:
        """The end of this replica's log for the high watermark: what is written, and synced where that is required."""
        flushing = self.flushing
        if flushing.required_offset > flushing.synced_offset:
            return max(self.high_watermark, min(self.log_end_offset, flushing.synced_offset))
        return self.log_end_offset

    def update_last_stable_offset(self) -> None:
        """The high watermark, the log start offset or the transactions have changed."""
        self.last_stable_offset = self.producers.last_stable_offset(self.high_watermark, self.log_start_offset)

    def increment_log_start_offset(self, offset: int) -> None:
        """Start the log at `offset`, if it starts earlier."""
        if offset > self.log_start_offset:
            self.log_start_offset = offset
            self.high_watermark = max(self.high_watermark, offset)
            self.epochs.truncate_from_start(offset)
            self.producers.on_log_start_offset(offset)
            self.update_last_stable_offset()

    def end_offset_for_epoch(self, epoch: int) -> tuple[int, int]:
        """(the largest known epoch up to `epoch`, its end offset); (-1, -1) if there is none (KIP-101, KIP-279)."""
        return self.epochs.end_offset_for(epoch, self.log_end_offset)

    @property
    def synced_offset(self) -> int:
        """All records below are synced."""
        return self.flushing.synced_offset

    @property
    def recovery_point(self) -> int:
        """Recovery does not read the records below."""
        return self.flushing.recovery_point

    @property
    def size_bytes(self) -> int:
        """The bytes of all segments."""
        return sum(segment.size for segment in self.segments)

    # -- segments --

    def roll(self, first_offset: int = 0) -> LogSegment:
        """Seal the active segment and begin a new one at the next offset. Raises KafkaError: KAFKA_STORAGE_ERROR.

        `first_offset` is that of the next batch if it is higher. Segments store offsets as int32 relative to their
        first one, and compaction may leave a larger gap before a batch.
        """
        return self.rolling.roll(self, first_offset)

    def add_segment(self, segment: LogSegment) -> None:
        """Append to `segment`, a new one, from now on."""
        self.segments.add(segment)
        self.active_segment = segment
        segment.configure(self.config)
        self.flushing.names_changed()

    def replace_segments(self, old: list[LogSegment], new: LogSegment) -> None:
        """Replace neighbouring segments by their compacted copy."""
        self.segments.replace(old, new)
        self.reader.forget_positions()

    def remove_segments(self, segments: list[LogSegment]) -> None:
        """Forget segments whose files are to be deleted."""
        self.segments.remove(segments)
        self.reader.forget_positions()

    def delete_old_segments(self, now_ms: int) -> int:
        """Delete segments below the log start offset, and by `retention.bytes` and `retention.ms`; returns how many.

        Call it again until it returns 0: it deletes a limited number at once, as a log may have thousands. If
        `cleanup.policy` is not `delete`, only segments below the log start offset are deleted, and never the active
        one. Raises KafkaError: KAFKA_STORAGE_ERROR.
        """
        return Retention(self, now_ms).delete_old_segments()

    def delete_records(self, offset: int) -> int:
        """Hide the records below `offset` (-1: the high watermark); returns the new log start offset.

        The next retention check deletes their segments. Raises KafkaError: OFFSET_OUT_OF_RANGE, POLICY_VIOLATION.
        """
        self.increment_log_start_offset(checked_start(self, offset))
        return self.log_start_offset

    # -- truncating --

    def truncate_to(self, offset: int, *, wait: bool = True) -> bool:
        """Remove all records from `offset` on, as a follower does whose log differs from its leader's.

        Returns whether there were any. No write may be pending. Without `wait`, appends wait until the files are cut,
        and not this call. Raises KafkaError: KAFKA_STORAGE_ERROR.
        """
        return self.truncation.truncate_to(self, offset, wait=wait)

    def truncate_fully(self, offset: int, *, wait: bool = True) -> None:
        """Remove all records and restart at `offset`, which may be beyond the old end. `wait` as in `truncate_to`."""
        self.truncation.truncate_fully(self, offset, wait=wait)

    def end_at(self, last: LogSegment, end_offset: int, start_offset: int) -> None:
        """Set the offsets of a log that was truncated to `end_offset`, in the segment `last`."""
        self.active_segment = last
        last.configure(self.config)
        self.reader.forget_positions()
        self.next_offset = self.log_end_offset = end_offset
        self.log_start_offset = start_offset
        self.high_watermark = max(start_offset, min(self.high_watermark, end_offset))
        self.epochs.truncate_from_end(end_offset)
        self.flushing.truncated(end_offset)
        self.rolling.snapshots_removed()
        self.update_last_stable_offset()

    # -- syncing and closing --

    def flush(self) -> Reply[None]:
        """Sync everything appended so far."""
        return self.flushing.flush(self)

    def flush_if_due(self, now_ms: int) -> None:
        """Sync new records if `flush.ms` has passed since the last sync."""
        self.flushing.flush_if_due(self, now_ms)

    def close(self) -> None:
        """Write and sync all files, on this thread. No write may be pending. Raises KafkaError: KAFKA_STORAGE_ERROR."""
        if self.log_dir.failure is not None:
            self.segments.close()
            return
        if self.truncation.cuts:
            self.truncation.settle(self)
        if self.has_pending_writes:
            self.log_dir.writer.drain()  # appends that waited for a truncation
        try:
            self.flushing.close(self)
        except OSError as error:
            raise self.log_dir.fail(error) from error

    def close_files(self) -> None:
        """Close all file descriptors after the pending writes, without writing or syncing anything."""
        if self.truncation.cuts:
            self.truncation.give_up(self.log_dir.storage_error())
        if self.pending_writes:
            self.pending_writes[-1][3].then(lambda _: self.close_files())
            return
        self.segments.close()
