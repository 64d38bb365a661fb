"""Truncating a log: at once in memory, then its files on the flusher.

When a call returns, offsets, epochs and producers are those of the shorter log, and reads end there. Appends wait until
the files are cut. Before that the checkpoints are lowered, with one write for many logs: after a crash, no checkpoint
may cover records that were not appended yet.
"""

from __future__ import annotations

import errno
from typing import TYPE_CHECKING

from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from klamm.log.disk import checkpoint
from klamm.log.disk.log_dir import TooManyOpenFiles
from klamm.log.partition.file_cut import FileCut
from klamm.log.producers.producer_replay import Snapshots, load_producers
from klamm.log.segment.segment import LogSegment
from klamm.runtime.reply import Reply

if TYPE_CHECKING:
    from collections.abc import Callable

    from klamm.log.partition.partition_log import PartitionLog


class Cut:
    """A truncation whose files are not cut yet."""

    def __init__(self, log: PartitionLog, files: FileCut, last: LogSegment) -> None:
        self.log = log
        self.files = files
        self.last = last
        """The segment in which the log ends."""
        self.checkpoints: list[str] = []
        """The checkpoints to lower before the files are cut."""
        self.is_started = False

    def start(self) -> None:
        """Lower the checkpoints, then cut the files on the flusher."""
        if self.checkpoints:
            self.log.log_dir.checkpoints.write(self.checkpoints).then(self._checkpoints_written)
        else:
            self._submit()

    def _checkpoints_written(self, error: Exception | None) -> None:
        truncation = self.log.truncation
        if not truncation.is_next(self) or self.is_started:
            return  # `settle` has cut the files already, or the log was closed
        if error is None:
            self._submit()
        elif self.log.log_dir.failure is None:
            self.start()  # the disk is healthy: no file descriptor was free
        else:
            truncation.give_up(error or self.log.log_dir.storage_error())

    def _submit(self) -> None:
        self.is_started = True
        self.log.jobs.submit(self.files, self.done)

    def done(self, error: Exception | None) -> None:
        """The files are cut, or could not be. On the event loop."""
        log, files, truncation = self.log, self.files, self.log.truncation
        if not truncation.is_next(self):
            return  # the log was closed
        if error is not None:
            failure = error if isinstance(error, OSError) else OSError(errno.EIO, f"a truncation failed: {error!r}")
            reported = log.log_dir.fail_unless_deleted(failure, log.directory)
            if reported is not None and log.log_dir.failure is None:
                log.jobs.retry(files, self.done)
            else:
                truncation.give_up(reported or log.log_dir.storage_error())
            return
        truncation.cuts.pop(0)
        log.log_dir.delete_later(files.deleted, log.config.file_delete_delay_ms)
        if files.is_lent:
            self.last.release_files()  # a copy has replaced the file, which readers may have mapped again
            self.last.close()
        if truncation.cuts:
            truncation.cuts[0].start()
            return
        if files.producers is not None:
            log.producers.replace_by(files.producers)
            log.update_last_stable_offset()
        truncation.resume_appends()


class Truncation:
    """The truncations of one log, and the appends that wait for them."""

    __slots__ = ("cuts", "waiting")

    def __init__(self) -> None:
        self.cuts: list[Cut] = []
        """The truncations whose files are not cut yet, oldest first."""
        self.waiting: list[tuple[Callable[[], Reply[None] | None], Reply[None]]] = []
        """(append, reply) of the appends that wait for them."""

    def is_next(self, cut: Cut) -> bool:
        """Whether `cut` is the oldest truncation whose files are not cut yet."""
        return bool(self.cuts) and self.cuts[0] is cut

    # -- truncating --

    def truncate_to(self, log: PartitionLog, offset: int, *, wait: bool) -> bool:
        """See `PartitionLog.truncate_to`."""
        _check_no_pending_writes(log)
        if offset >= log.log_end_offset:
            # A leader that was replaced before its first append has noted an epoch that its successor may not know.
            log.epochs.truncate_from_end(log.log_end_offset)
            return False
        if offset <= log.segments[0].base_offset:
            self.truncate_fully(log, offset, wait=wait)
            return True
        if log.log_dir.failure is not None:
            raise log.log_dir.storage_error()
        try:
            kept = [segment for segment in log.segments if segment.base_offset < offset]
            removed, last = list(log.segments)[len(kept) :], kept[-1]
            found = log.reader.position_of(offset)
            _open_files(last)
            log.segments.remove(removed)
            position = found[1] if found is not None and found[0] is last else None
            last.unseal()
            if position is not None:
                last.forget(offset, position)
            aborted = last.txn_index.truncate_to(offset)
            end_offset = last.next_offset()
        except OSError as error:
            raise log.log_dir.fail(error) from error
        # If the truncation removes a batch with the log start offset in its middle, the log starts at its new end, as
        # in Kafka.
        cut = self._shorten(log, removed, last, end_offset, min(log.log_start_offset, end_offset))
        cut.files.position, cut.files.aborted = position, aborted
        cut.files.is_lent = position is not None and last.is_lent_beyond(position)
        self._start(log, cut, wait)
        return True

    def truncate_fully(self, log: PartitionLog, offset: int, *, wait: bool) -> None:
        """See `PartitionLog.truncate_fully`."""
        _check_no_pending_writes(log)
        if log.log_dir.failure is not None:
            raise log.log_dir.storage_error()
        removed, now_ms = list(log.segments), log.log_dir.clock.time_ms()
        last = LogSegment(log.log_dir.disk, log.directory, offset, 0, now_ms)
        last.reset()
        last.is_preallocated = log.config.preallocated_bytes > 0
        log.segments.remove(removed)
        log.segments.add(last)
        log.epochs.clear()
        log.producers.clear()
        cut = self._shorten(log, removed, last, offset, offset)
        cut.files.preallocated_bytes = log.config.preallocated_bytes
        self._start(log, cut, wait)

    def _shorten(
        self, log: PartitionLog, removed: list[LogSegment], last: LogSegment, end_offset: int, start_offset: int
    ) -> Cut:
        """Truncate the log in memory; returns what is left to do with its files."""
        for segment in removed:
            segment.close()
        is_start_lower = start_offset < log.log_start_offset
        must_lower = end_offset < log.flushing.synced_offset
        reads_producers = not self._take_producers_back(log, end_offset)
        log.end_at(last, end_offset, start_offset)
        cut = Cut(log, FileCut(log, removed, last), last)
        cut.files.reads_producers = reads_producers
        if is_start_lower:
            cut.checkpoints.append(checkpoint.LOG_START_OFFSET)  # recovery deletes a log that ends below its start
        if is_start_lower or must_lower or log.config.is_compact:
            cut.checkpoints += (checkpoint.RECOVERY_POINT, checkpoint.CLEANER_OFFSET)
        return cut

    def _take_producers_back(self, log: PartitionLog, end_offset: int) -> bool:
        """Whether the producers' state at the new end is known without reading the log."""
        producers, log_dir = log.producers, log.log_dir
        if any(cut.files.reads_producers for cut in self.cuts):
            return False
        if not producers.producers and not producers.has_transactions:
            producers.clear()  # there are no producers, so their batches were not truncated either
            producers.map_end_offset = end_offset
            return True
        return producers.go_back(end_offset, log_dir.clock.time_ms() - log_dir.producer_id_expiration_ms)

    def _start(self, log: PartitionLog, cut: Cut, wait: bool) -> None:
        self.cuts.append(cut)
        if wait:
            self.settle(log)
        elif len(self.cuts) == 1:
            cut.start()

    def settle(self, log: PartitionLog) -> None:
        """Cut the files of all truncations now. Waits for this log's jobs. Raises KafkaError: KAFKA_STORAGE_ERROR.

        Does not wait for a free file descriptor, as the caller may be the one that closes connections. The truncation
        then continues by itself.
        """
        log_dir, jobs = log.log_dir, log.jobs
        while self.cuts:
            cut = self.cuts[0]
            while jobs.running:
                retries = jobs.retries
                jobs.drain_once()
                if jobs.retries > retries:
                    raise TooManyOpenFiles(errors.KAFKA_STORAGE_ERROR, f"cannot open the files of {log.directory}")
            if log_dir.failure is not None:
                break
            if not self.is_next(cut) or cut.is_started:
                continue
            cut.is_started = True
            if cut.checkpoints:
                try:
                    log_dir.recovery_point_lowered(is_start_lower=checkpoint.LOG_START_OFFSET in cut.checkpoints)
                except KafkaError:
                    cut.is_started = False
                    if log_dir.failure is None:
                        cut.start()  # the disk is healthy: no file descriptor was free
                    raise
            error: Exception | None = None
            try:
                cut.files()
            except Exception as caught:
                error = caught
            cut.done(error)
        if log_dir.failure is not None:
            raise log_dir.storage_error()

    # -- appends --

    def append_when_cut(self, append: Callable[[], Reply[None] | None]) -> Reply[None]:
        """Call `append` when the files are cut. It returns the end of its write, or None if that is done."""
        reply: Reply[None] = Reply()
        self.waiting.append((append, reply))
        return reply

    def resume_appends(self) -> None:
        """The files are cut."""
        while self.waiting and not self.cuts:
            append, reply = self.waiting.pop(0)
            try:
                written = append()
            except Exception as error:
                reply.resolve(error)
                continue
            if written is None:
                reply.resolve(None)
            else:
                written.then(reply.resolve)

    def refuse_appends(self, error: Exception) -> None:
        """Fail the waiting appends with `error`."""
        waiting, self.waiting = self.waiting, []
        for _, reply in waiting:
            reply.resolve(error)

    def give_up(self, error: Exception) -> None:
        """The log was closed or its disk has failed: its files are not cut, and waiting appends fail."""
        self.cuts.clear()
        self.refuse_appends(error)


def take_back(log: PartitionLog, offset: int, segment: LogSegment, position: int) -> None:
    """Undo an append that failed before its first byte was written: forget `offset` and all later ones.

    `position` is that of its first batch in `segment`. Raises KafkaError: KAFKA_STORAGE_ERROR.
    """
    log_dir = log.log_dir
    try:
        # The end of a pending write may start the next append: wait for it only if the segment has counted this one.
        if segment.size != position or not log.has_pending_writes:
            _end_writes(log)
            segment.forget(offset, position)
        log.epochs.truncate_from_end(offset)
        # Last, and only if necessary, what needs other files: the append may have failed for want of a descriptor.
        if not log.producers.go_back(offset, log_dir.clock.time_ms() - log_dir.producer_id_expiration_ms):
            _end_writes(log)
            _rebuild_producers(log)
            log.rolling.snapshots_removed()
        aborted = segment.txn_index.truncate_to(offset)
        if aborted is not None:
            log_dir.disk.write_atomic(*aborted)
    except OSError as error:
        raise log_dir.fail(error) from error


def _end_writes(log: PartitionLog) -> None:
    if log.has_pending_writes:
        log.log_dir.writer.drain()


def _check_no_pending_writes(log: PartitionLog) -> None:
    if log.has_pending_writes:
        raise RuntimeError("a log with pending writes cannot be truncated")


def _open_files(segment: LogSegment) -> None:
    """Open and load what truncating `segment` needs, so that it does not fail halfway for want of a file descriptor."""
    _ = segment.file, segment.time_index, segment.txn_index.entries


def _rebuild_producers(log: PartitionLog) -> None:
    """Read the producers' state at the end of a log that was truncated; snapshots above the end are removed."""
    disk, directory = log.log_dir.disk, log.directory
    forget_before_ms = log.log_dir.clock.time_ms() - log.log_dir.producer_id_expiration_ms
    snapshots = Snapshots(disk, directory, disk.list_directory(directory), forget_before_ms)
    start, end = log.log_start_offset, log.log_end_offset
    snapshots.keep_between(start, end)
    producers = log.producers
    if not producers.producers and not producers.has_transactions:
        producers.clear()  # there are no producers, so their batches were not truncated either
        producers.map_end_offset = end
    elif not producers.go_back(end, forget_before_ms):
        load_producers(producers, list(log.segments), snapshots, start, end)
