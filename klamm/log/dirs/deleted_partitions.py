"""Cleans up after a partition is deleted. The cleanup must finish before a new partition with the same name is created.

A deleted partition can get in the way of the new one for three reasons:

- The checkpoint files may still have the deleted partition's offsets. After a crash, they would be applied to the new
  partition.
- Syncs of the deleted partition may still be running on the path that the new partition gets.
- On a Windows drive, the old directory cannot be renamed while any program has a file in it open.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from typing import TYPE_CHECKING, Final

from klamm.log.disk.disk import is_busy
from klamm.log.disk.log_dir import FileInUse
from klamm.runtime.reply import Reply

if TYPE_CHECKING:
    from klamm.kproto.request import TopicPartition
    from klamm.log.disk.log_dir import LogDir
    from klamm.log.partition.partition_log import PartitionLog

_STALE_MAX: Final = 4096
"""The maximum number of deleted partitions that a directory's checkpoints may still list.

Beyond this number, the checkpoints are rewritten even if no new partition is waiting for that.
"""


class DeletedPartitions:
    """Tracks the pending cleanup of deleted partitions.

    To wait for a cleanup, use `settling` (asynchronous) or `settle_now` (blocking).
    """

    def __init__(self, directories: Sequence[LogDir]) -> None:
        self._stale: dict[LogDir, set[TopicPartition]] = {directory: set() for directory in directories}
        """Partitions that are no longer in a directory, but may be in its checkpoints."""
        self._writes: dict[LogDir, Reply[None]] = {}
        self._busy: dict[TopicPartition, list[PartitionLog]] = {}
        """The deleted logs whose background jobs are still running, by `_path_key`.

        The value is a list, because a partition that is moving between directories has two logs.
        """
        self._renames: dict[LogDir, dict[TopicPartition, list[Callable[[], None]]]] = {}
        """The renames that must be retried because a partition's directory was in use.

        They are indexed by log directory and then by `_path_key`.
        """

    def add(self, log: PartitionLog) -> None:
        """Start tracking a log that was just deleted."""
        key = log.topic, log.partition
        self.note_stale(log.log_dir, (key,))
        if log.jobs.running or log.has_pending_writes:
            self._busy.setdefault(_path_key(key), []).append(log)

    def retire(self, directory: LogDir, key: TopicPartition, rename: Callable[[], None]) -> None:
        """Call `rename` to move a partition's directory away, and retry later while the directory is in use.

        Raises OSError if the disk fails.
        """
        try:
            _rename_unless_removed(directory, rename)
        except OSError as error:
            if not is_busy(error):
                raise
            if directory not in self._renames:
                self._renames[directory] = {}
                directory.try_later(lambda: self._keep_renaming(directory))
            self._renames[directory].setdefault(_path_key(key), []).append(rename)

    def _keep_renaming(self, directory: LogDir) -> None:
        self.rename_now(directory)
        if self._renames[directory]:
            directory.try_later(lambda: self._keep_renaming(directory))
        else:
            del self._renames[directory]

    def rename_now(self, directory: LogDir) -> None:
        """Retry all pending renames in a log directory."""
        for key in list(self._renames.get(directory, ())):
            try:
                self._rename(directory, key)
            except OSError as error:
                directory.fail(error)

    def _rename(self, directory: LogDir, key: TopicPartition) -> None:
        of_directory = self._renames.get(directory, {})
        renames = of_directory.get(_path_key(key), [])
        while renames:
            _rename_unless_removed(directory, renames[0])
            del renames[0]
        of_directory.pop(_path_key(key), None)

    def note_stale(self, directory: LogDir, keys: Iterable[TopicPartition]) -> None:
        """Record that these partitions are no longer in `directory`, but may still be listed in its checkpoints."""
        stale = self._stale[directory]
        stale.update(keys)
        if len(stale) > _STALE_MAX:
            self._write(directory)

    def settling(self, key: TopicPartition) -> Reply[None] | None:
        """Return None if a new partition named `key` can be created now, and otherwise a reply to wait for.

        Call this method again after the reply has resolved, because there may be more to wait for. The reply fails with
        FileInUse if a checkpoint file cannot be replaced because it is in use. The caller must then try again later.
        """
        for busy in self._busy.get(_path_key(key), ()):
            if (written := busy.last_write) is not None:
                return written  # a sync may follow
            if busy.jobs.running:
                return busy.jobs.finished()
        self._busy.pop(_path_key(key), None)
        for directory, stale in self._stale.items():
            if key in stale:
                return self._write(directory)
        return None

    def _write(self, directory: LogDir) -> Reply[None]:
        """Write the checkpoints without the deleted partitions."""
        known = self._writes.get(directory)
        if known is not None:
            return known
        stale = self._stale[directory]
        written = set(stale)
        reply = self._writes[directory] = Reply()

        def done(error: Exception | None) -> None:
            if error is None or directory.failure is not None:  # a failed directory gets no new partitions
                stale.difference_update(written)
            del self._writes[directory]
            reply.resolve(error if isinstance(error, FileInUse) else None)

        directory.checkpoints.write().then(done)
        return reply

    def settle_now(self, directory: LogDir, key: TopicPartition) -> None:
        """Block until the cleanup of the deleted partition `key` is done, so that a new partition with that name can be
        created in `directory`. Raises OSError.
        """
        for busy in self._busy.pop(_path_key(key), ()):
            if busy.has_pending_writes:
                busy.log_dir.writer.drain()
            busy.jobs.drain()
        self._rename(directory, key)
        if key in self._stale[directory]:
            directory.checkpoints.write_now()
            self._stale[directory].clear()


def _rename_unless_removed(directory: LogDir, rename: Callable[[], None]) -> None:
    """Call `rename`, ignoring the error if the user has removed the partition's directory. Raises OSError."""
    try:
        rename()
    except FileNotFoundError:
        if not directory.disk.exists(directory.path):  # the whole log directory is gone, for example unmounted
            raise


def _path_key(key: TopicPartition) -> TopicPartition:
    """Return `key` with its topic in lower case.

    This is needed because `Pay-0` and `pay-0` have the same path on a case-insensitive file system. Background jobs of
    a deleted `Pay-0` could otherwise write into a new `pay-0`.
    """
    topic, partition = key
    return topic.lower(), partition
