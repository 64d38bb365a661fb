"""Truncates the files of a log that `PartitionLog` has already truncated in memory.

The offsets, epochs and producer state already describe the shorter log, so reads stop at the new end. Appends wait
until the files are truncated. Before that, the offsets in the checkpoint files are lowered, because after a crash no
checkpoint may cover offsets whose records have since been replaced. One checkpoint write serves many logs.
"""

from __future__ import annotations

import errno
from contextlib import closing
from functools import partial
from typing import TYPE_CHECKING, Final

from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from klamm.log.disk import checkpoint
from klamm.log.disk.log_dir import FileInUse, TooManyOpenFiles
from klamm.log.partition import epoch_checkpoint
from klamm.log.producers.producer_replay import ProducerSnapshots, load_producers
from klamm.log.producers.producer_state import ProducerState
from klamm.log.segment.segment import LogSegment
from klamm.log.segment.segment_file import rename_all
from klamm.runtime.reply import Reply

if TYPE_CHECKING:
    from collections.abc import Callable

    from klamm.log.disk.log_dir import LogDir
    from klamm.log.partition.jobs import LogJobs
    from klamm.log.segment.segments import Segments


_COPY_BYTES: Final = 1 << 20


class FileCut:
    """The job that truncates a log's files on the flusher thread.

    It copies the state that it needs, because the log keeps changing.

    Because a crash may interrupt the job at any point, it first removes whole segments and syncs the directory. Only
    then does it truncate the last segment.
    """

    def __init__(
        self,
        log_dir: LogDir,
        directory: str,
        segments: Segments,
        removed: list[LogSegment],
        offsets: range,
        finished: Callable[[FileCut], None],
    ) -> None:
        """Prepare the job. `segments` and `offsets` describe the log after the truncation.

        `finished` is called when the job ends.
        """
        self.finished = finished
        self.resume_flushes: Callable[[], None] = lambda: None
        """Called when the log has no pending truncation any more, even if this one was given up."""
        self.last = last = segments.last
        self.checkpoints: list[str] = []
        """The checkpoints to lower before the files are cut."""
        self.is_started = False
        self._disk = log_dir.disk
        self._directory = directory
        # The segments after the new end go newest first. After a crash, the rest is then still a start of the log.
        after_end = [each for each in removed if each.base_offset >= offsets.stop]
        self._removed = [*reversed(after_end), *(each for each in removed if each.base_offset < offsets.stop)]
        self._path = last.path
        self.position: int | None = None
        """The new size of the last segment's file, or None if it is unchanged."""
        self.is_lent = False
        """Whether readers hold views of the mapped file beyond `position`.

        If so, the file is not truncated in place, but replaced with a shorter copy.
        """
        self.preallocated_bytes: int | None = None
        """The initial size of the last segment's file if the job must create it, or None if the file exists."""
        self.aborted: tuple[str, bytes] | None = None
        """Path and content of the transaction index, if it changes."""
        self.epochs: bytes | None = None
        """The content of the leader epoch checkpoint, if it changes."""
        self._start_offset, self._end_offset = offsets.start, offsets.stop
        self._forget_before_ms = log_dir.forget_producers_before_ms
        self._segments = [(segment.base_offset, segment.size) for segment in segments]
        self.reads_producers = False
        """Whether the producers' state must be read from the log."""
        self.producers: ProducerState | None = None
        """The producer state that the job has read from the log."""
        self.keep_records: Callable[[], None] | None = None
        """The job that copies the records first, if they must not be lost (`dirs/kept_records.py`)."""
        self.deleted: list[str] = []
        """The files to delete later."""

    def close_segments(self) -> None:
        """Close the files that this job renames or replaces. Called on the event loop."""
        for segment in self._removed:
            segment.close_and_unmap()
        if self.is_lent:
            self.last.close_and_unmap()

    def __call__(self) -> None:
        disk, directory = self._disk, self._directory
        if self.keep_records is not None:
            self.keep_records()
        if not self.deleted:  # otherwise this is a retry, and a new segment may have the name of a removed one
            self.deleted = rename_all(disk, [pair for each in self._removed for pair in each.renames_to_deleted()])
        snapshots = ProducerSnapshots(disk, directory, disk.list_directory(directory), self._forget_before_ms)
        snapshots.keep_between(self._start_offset, self._end_offset)
        if self.preallocated_bytes is not None:
            self._make_segment(self.preallocated_bytes)
        if self._removed:
            disk.fsync_directory(directory)  # otherwise they may reappear after a crash, after new records
        if self.position is not None:
            self._cut(self.position)
        if self.aborted is not None:
            disk.write_atomic(*self.aborted)
        if self.epochs is not None:
            disk.write_atomic(f"{directory}/{epoch_checkpoint.FILE}", self.epochs)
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
            for start in range(0, position, _COPY_BYTES):
                copy.pwrite(source.pread(min(_COPY_BYTES, position - start), start), start)
            copy.fsync()
        self._disk.rename(f"{self._path}.tmp", self._path)
        self._disk.fsync_directory(self._directory)

    def _read_producers(self, snapshots: ProducerSnapshots) -> None:
        """Rebuild the producer state from the newest snapshot and the batches after it.

        The segments are opened again, so that the log's own file descriptors are not used.
        """
        segments = []
        for base_offset, size in self._segments:
            segment = LogSegment(self._disk, self._directory, base_offset, size, 0)
            segment.reset()  # skip the index, which is not worth rebuilding for one lookup
            segment.size = size
            segments.append(segment)
        producers = ProducerState()
        try:
            load_producers(producers, segments, snapshots, self._start_offset, self._end_offset)
        finally:
            for segment in segments:
                segment.close()
        self.producers = producers


class Truncation:
    """The pending file truncations of one log, and the appends that wait for them."""

    __slots__ = ("_directory", "_jobs", "_log_dir", "cuts", "failure", "waiting")

    def __init__(self, log_dir: LogDir, directory: str, jobs: LogJobs) -> None:
        self._log_dir, self._directory, self._jobs = log_dir, directory, jobs
        self.cuts: list[FileCut] = []
        """The pending truncations, oldest first."""
        self.failure: Exception | None = None
        """Why a truncation was given up. The files then differ from the log in memory, so no flush may start."""
        self.waiting: list[tuple[Callable[[], Reply[None] | None], Reply[None]]] = []
        """The (append function, reply) of each waiting append."""

    def add(self, cut: FileCut, *, wait: bool) -> None:
        """Queue a truncation. If `wait` is true, finish all queued truncations now instead of on the flusher thread."""
        self.cuts.append(cut)
        cut.close_segments()
        if wait:
            self.settle()
        elif len(self.cuts) == 1:
            self._start(cut)

    def _is_next(self, cut: FileCut) -> bool:
        return bool(self.cuts) and self.cuts[0] is cut

    def _start(self, cut: FileCut) -> None:
        """Lower the checkpoints, then cut the files on the flusher."""
        if cut.checkpoints:
            self._log_dir.checkpoints.write(cut.checkpoints).then(partial(self._checkpoints_written, cut))
        else:
            self._submit(cut)

    def _checkpoints_written(self, cut: FileCut, error: Exception | None) -> None:
        if not self._is_next(cut) or cut.is_started:
            return  # `settle` has cut the files already, or the log was closed
        if error is None:
            self._submit(cut)
        elif self._log_dir.failure is None:
            self._start_again(cut, error)
        else:
            self.give_up(error)

    def _start_again(self, cut: FileCut, error: Exception) -> None:
        """Retry after a transient error in writing the checkpoints."""
        if not isinstance(error, FileInUse):
            self._start(cut)
        else:
            self._log_dir.try_later(lambda: self._start(cut) if self._is_next(cut) and not cut.is_started else None)

    def _submit(self, cut: FileCut) -> None:
        cut.is_started = True
        self._jobs.submit(cut, partial(self._done, cut))

    def _done(self, cut: FileCut, error: Exception | None) -> None:
        """Handle the result of a truncation job, on the event loop."""
        log_dir = self._log_dir
        if not self._is_next(cut):
            return  # the log was closed
        if error is not None:
            failure = error if isinstance(error, OSError) else OSError(errno.EIO, f"a truncation failed: {error!r}")
            if self._jobs.may_retry(failure):
                cut.close_segments()
                self._jobs.retry(cut, partial(self._done, cut), failure)
            else:
                self.give_up(log_dir.storage_error())
            return
        if log_dir.failure is not None:
            self.give_up(log_dir.storage_error())
            return
        self.cuts.pop(0)
        cut.close_segments()  # a copy may have replaced the file, which readers may have mapped again
        cut.finished(cut)
        if self.cuts:
            self._start(self.cuts[0])
        else:
            self._resume_appends()
            cut.resume_flushes()

    def settle(self) -> None:
        """Wait for this log's background jobs, and finish all pending truncations now.

        Raises KafkaError: KAFKA_STORAGE_ERROR.

        If a file is in use or no file descriptor is free, this method raises TryLater, and the truncation continues in
        the background. It does not wait in those cases, because the blocked event loop could not close the connections
        that may be holding the file or the descriptors.
        """
        log_dir, jobs = self._log_dir, self._jobs
        while self.cuts:
            cut = self.cuts[0]
            while jobs.running:
                retries = jobs.retries
                jobs.drain_once()
                if jobs.retries == retries:
                    continue
                if self.cuts and not self.cuts[0].is_started:
                    self._start(self.cuts[0])
                if jobs.waiting is not None:
                    raise FileInUse(errors.KAFKA_STORAGE_ERROR, f"a file in {self._directory} is in use")
                raise TooManyOpenFiles(errors.KAFKA_STORAGE_ERROR, f"cannot open the files of {self._directory}")
            if log_dir.failure is not None:
                break
            if not self._is_next(cut) or cut.is_started:
                continue
            cut.is_started = True
            if cut.checkpoints:
                try:
                    log_dir.recovery_point_lowered(is_start_lower=checkpoint.LOG_START_OFFSET in cut.checkpoints)
                except KafkaError as refused:
                    cut.is_started = False
                    if log_dir.failure is None:
                        self._start_again(cut, refused)
                    raise
            error: Exception | None = None
            try:
                cut()
            except Exception as caught:
                error = caught
            self._done(cut, error)
        if log_dir.failure is not None:
            raise log_dir.storage_error()

    # -- appends --

    def append_when_cut(self, append: Callable[[], Reply[None] | None]) -> Reply[None]:
        """Call `append` once the files are truncated. `append` returns its pending write's reply, or None."""
        reply: Reply[None] = Reply()
        self.waiting.append((append, reply))
        return reply

    def _resume_appends(self) -> None:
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
        """Drop the pending truncations and fail the waiting appends, because the log was closed or its disk failed."""
        self.failure = error
        cuts = self.cuts.copy()
        self.cuts.clear()
        self.refuse_appends(error)
        for cut in cuts:
            cut.resume_flushes()
