"""Work that is left from deleted partitions, and must finish before new ones with the same names are created.

Checkpoints may still have the offsets of a deleted partition, and after a crash they would be applied to the new one.
Syncs may still run, on the path that the new partition gets. And a drive of Windows does not rename the directory while
any program has a file in it open.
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
"""With more stale partitions than this, the checkpoints are written even if no new partition needs it."""


class DeletedPartitions:
    """`settling` is for callers on the event loop, `settle_now` for callers that can wait."""

    def __init__(self, directories: Sequence[LogDir]) -> None:
        self._stale: dict[LogDir, set[TopicPartition]] = {directory: set() for directory in directories}
        """Partitions that are no longer in a directory, but may be in its checkpoints."""
        self._writes: dict[LogDir, Reply[None]] = {}
        self._busy: dict[TopicPartition, list[PartitionLog]] = {}
        """Deleted logs with running jobs. A partition that moves has two logs. See `_path_key`."""
        self._renames: dict[LogDir, dict[TopicPartition, list[Callable[[], None]]]] = {}
        """Those of directories in use, by `_path_key`."""

    def add(self, log: PartitionLog) -> None:
        """Add a deleted log."""
        key = log.topic, log.partition
        self.note_stale(log.log_dir, (key,))
        if log.jobs.running or log.has_pending_writes:
            self._busy.setdefault(_path_key(key), []).append(log)

    def retire(self, directory: LogDir, key: TopicPartition, rename: Callable[[], None]) -> None:
        """Call `rename` until it has moved a partition's directory away. Raises OSError if the disk fails."""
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
        """Try the renames that were refused."""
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
        """Add partitions that are in the checkpoints of a directory, but not in the directory."""
        stale = self._stale[directory]
        stale.update(keys)
        if len(stale) > _STALE_MAX:
            self._write(directory)

    def settling(self, key: TopicPartition) -> Reply[None] | None:
        """What a new partition of that name has to wait for; None for nothing. Call this again when it is done.

        It ends with a FileInUse if the partition has to be created later.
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
        """Finish the work before a partition is created in a directory. Raises OSError."""
        for busy in self._busy.pop(_path_key(key), ()):
            if busy.has_pending_writes:
                busy.log_dir.writer.drain()
            busy.jobs.drain()
        self._rename(directory, key)
        if key in self._stale[directory]:
            directory.checkpoints.write_now()
            self._stale[directory].clear()


def _rename_unless_removed(directory: LogDir, rename: Callable[[], None]) -> None:
    """Call `rename`, and ignore that the user has removed the partition's directory. Raises OSError."""
    try:
        rename()
    except FileNotFoundError:
        if not directory.disk.exists(directory.path):  # the whole log directory is gone, for example unmounted
            raise


def _path_key(key: TopicPartition) -> TopicPartition:
    """Where the file system ignores case, the jobs of `Pay-0` would write into a new `pay-0`."""
    return key[0].lower(), key[1]
