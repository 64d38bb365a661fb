"""Bugs to inject into the log. Each violates one guarantee, and the simulation must detect them all."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager
from typing import Any

from klamm.log.disk.sync_group import SyncGroup
from klamm.log.partition import segment_recovery
from klamm.log.partition.epoch_checkpoint import LeaderEpochs
from klamm.log.partition.partition_log import PartitionLog
from klamm.log.partition.truncation import FileCut, Truncation
from klamm.log.segment.segment import LogSegment
from klamm.runtime.reply import Reply
from tests.disk.faulty_disk import FaultyDisk, FaultyFile


@contextmanager
def _patched(target: Any, name: str, value: Any) -> Iterator[None]:
    usual = target.__dict__[name] if isinstance(target, type) else getattr(target, name)
    setattr(target, name, value)
    try:
        yield
    finally:
        setattr(target, name, usual)


def skip_the_fsync() -> AbstractContextManager[None]:
    """A flush tells that it is done and has synced no segment."""
    return _patched(SyncGroup, "sync_path", lambda self, path: None)


def no_directory_fsync() -> AbstractContextManager[None]:
    """Names of new files are never synced."""
    return _patched(FaultyDisk, "fsync_directory", lambda self, path: None)


def recovery_point_ahead() -> AbstractContextManager[None]:
    """The checkpoint says that all that was written is synced."""
    return _patched(PartitionLog, "recovery_point", property(lambda log: log.log_end_offset))


@contextmanager
def keep_a_torn_batch() -> Iterator[None]:
    """Recovery takes whatever has the length of a batch."""

    def without_crc(*arguments: Any) -> Any:
        return read_header(*arguments)._replace(crc=0)

    read_header = segment_recovery.read_header
    with (
        _patched(segment_recovery, "read_header", without_crc),
        _patched(segment_recovery, "_crc32c", lambda: lambda *_: 0),
    ):
        yield


@contextmanager
def trust_an_index() -> Iterator[None]:
    """A start after a crash takes the index files as they lie there, and nobody looks where their entries point."""
    take = LogSegment.take

    def trusting(self: LogSegment, part: Any) -> None:
        take(self, part)
        self._offset_index = self._time_index = None

    with _patched(LogSegment, "take", trusting), _patched(LogSegment, "_checked", lambda self, offset, at: at):
        yield


def retry_a_failed_fsync() -> AbstractContextManager[None]:
    """A sync that fails is tried again, and its second answer believed."""
    fsync = FaultyFile.fsync

    def stubborn(self: FaultyFile) -> None:
        try:
            fsync(self)
        except OSError:
            fsync(self)

    return _patched(FaultyFile, "fsync", stubborn)


def answer_before_the_fsync() -> AbstractContextManager[None]:
    """With `flush.messages=1` the producer is answered while the sync still runs."""

    flush = PartitionLog.flush

    def answering(log: PartitionLog, required_offset: int = 0) -> Any:
        reply = flush(log, required_offset)
        if not reply.is_resolved:
            log.flushing.waiters.clear()
            reply.resolve(None)
        return reply

    return _patched(PartitionLog, "flush", answering)


@contextmanager
def trust_the_epochs_file() -> Iterator[None]:
    """A truncation leaves leader-epoch-checkpoint to the next flush, and a start after a crash believes it."""
    shorten = PartitionLog._shorten

    def without_epochs(log: PartitionLog, *args: Any) -> FileCut:
        cut = shorten(log, *args)
        if cut.epochs is not None:
            log.epochs.mark_unwritten()
        cut.epochs = None
        return cut

    with (
        _patched(PartitionLog, "_shorten", without_epochs),
        _patched(LeaderEpochs, "doubt_from", lambda self, offset: None),
    ):
        yield


def retention_gives_way() -> AbstractContextManager[None]:
    """Nothing is deleted while a write is pending."""
    delete = PartitionLog.delete_old_segments
    return _patched(
        PartitionLog, "delete_old_segments", lambda log, now_ms: 0 if log.has_pending_writes else delete(log, now_ms)
    )


def append_before_the_cut() -> AbstractContextManager[None]:
    """A truncated log is appended to while its files are still to be cut."""

    def at_once(self: Truncation, append: Callable[[], Any]) -> Reply[None]:
        written = append()
        reply: Reply[None] = Reply()
        reply.resolve(None)
        return written or reply

    return _patched(Truncation, "append_when_cut", at_once)


def segments_begin_where_the_log_ends() -> AbstractContextManager[None]:
    """A roll takes no notice of the gap before the batch that has caused it."""
    roll = PartitionLog.roll
    return _patched(PartitionLog, "roll", lambda log, first_offset=0: roll(log))


def _skipping_full_sync(is_skipped: Callable[[SyncGroup, bool], bool]) -> AbstractContextManager[None]:
    """Leave out a group's full syncs if `is_skipped(the group, whether they precede its renames)`."""
    persist, finish = SyncGroup._persist, SyncGroup.finish

    def faulty_finish(group: SyncGroup) -> None:
        stages = iter((True, False))
        with _patched(SyncGroup, "_persist", lambda _: is_skipped(group, next(stages)) or persist(group)):
            finish(group)

    return _patched(SyncGroup, "finish", faulty_finish)


def skip_the_last_full_sync() -> AbstractContextManager[None]:
    """A group ends with data or names in the drive's cache."""
    return _skipping_full_sync(lambda group, is_first: not (is_first and group._replaced))


def skip_the_full_sync_after_renames() -> AbstractContextManager[None]:
    """The new names of a group's replaced files stay in the drive's cache."""
    return _skipping_full_sync(lambda _, is_first: not is_first)


def rename_before_the_full_sync() -> AbstractContextManager[None]:
    """A replaced file can get its name before its content is durable."""
    return _skipping_full_sync(lambda _, is_first: is_first)


def one_full_sync_for_all_devices() -> AbstractContextManager[None]:
    """A group takes all its files to be on one device."""
    persist = SyncGroup._persist

    def persist_first(group: SyncGroup) -> None:
        first = min([*group._files, *group._directories], default=None)
        group._files = {device: paths for device, paths in group._files.items() if device == first}
        group._directories = {device: path for device, path in group._directories.items() if device == first}
        persist(group)

    return _patched(SyncGroup, "_persist", persist_first)


MAC_BUGS: dict[str, Callable[[], AbstractContextManager[None]]] = {
    "skip-the-last-full-sync": skip_the_last_full_sync,
    "skip-the-full-sync-after-renames": skip_the_full_sync_after_renames,
    "rename-before-the-full-sync": rename_before_the_full_sync,
    "one-full-sync-for-all-devices": one_full_sync_for_all_devices,
}
"""The bugs that only show with `--mac`."""

INJECTED_BUGS: dict[str, Callable[[], AbstractContextManager[None]]] = {
    "skip-the-fsync": skip_the_fsync,
    "trust-an-index": trust_an_index,
    "keep-a-torn-batch": keep_a_torn_batch,
    "no-directory-fsync": no_directory_fsync,
    "recovery-point-ahead": recovery_point_ahead,
    "retry-a-failed-fsync": retry_a_failed_fsync,
    "answer-before-the-fsync": answer_before_the_fsync,
    "retention-gives-way": retention_gives_way,
    "trust-the-epochs-file": trust_the_epochs_file,
    "append-before-the-cut": append_before_the_cut,
    "segments-begin-where-the-log-ends": segments_begin_where_the_log_ends,
}
