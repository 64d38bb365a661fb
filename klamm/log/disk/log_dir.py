"""One log directory: its lock, its identity, its health, and the slow work on its disk.

As in Kafka, a directory whose disk fails stays offline until the next start: after a failed write or fsync the content
of the disk is unknown. Nothing is retried, and all its logs return KAFKA_STORAGE_ERROR.
"""

from __future__ import annotations

import json
import logging
import posixpath
from collections.abc import Callable
from contextlib import suppress
from typing import TYPE_CHECKING, Final

from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from klamm.log.dirs import meta_properties
from klamm.log.dirs.dir_checkpoints import DirCheckpoints
from klamm.log.disk import checkpoint
from klamm.log.disk.disk import LockedError
from klamm.system.descriptors import is_short

if TYPE_CHECKING:
    from klamm.log.dirs.meta_properties import MetaProperties
    from klamm.log.disk.disk import Disk, Lock
    from klamm.log.partition.partition_log import PartitionLog
    from klamm.runtime.clock import Clock, Timer
    from klamm.runtime.entropy import Entropy
    from klamm.runtime.io_thread import IoThread

_logger = logging.getLogger(__name__)

CLEAN_SHUTDOWN: Final = ".kafka_cleanshutdown"
LOCK: Final = ".lock"
UNKNOWN_BROKER_EPOCH: Final = -1


class LogDirError(Exception):
    """A log directory that cannot be used. The message is for the user who starts the node."""


class TooManyOpenFiles(KafkaError):
    """No file descriptor was free. The directory stays online, and a retry may succeed."""


class LogDir:
    """One directory of `log.dirs`, and what its logs share.

    `writer` runs large writes, `flusher` syncs; both may be inline.
    """

    def __init__(
        self, path: str, disk: Disk, clock: Clock, entropy: Entropy, *, writer: IoThread, flusher: IoThread
    ) -> None:
        self.path = path
        self.disk = disk
        self.clock = clock
        self.entropy = entropy
        self.writer = writer
        self.flusher = flusher
        self.holds_partitions = True
        """False for a directory with only the metadata log."""
        self.ignores_case = False
        """Whether names that differ only in case are one file, as by default on macOS and Windows."""
        self.logs: dict[checkpoint.TopicPartition, PartitionLog] = {}
        """The partitions in it, including the new logs of those that move there. Maintained by `LogDirs`."""
        self.metadata_log: PartitionLog | None = None
        self.checkpoints = DirCheckpoints(self, self.all_logs)
        self.failure: OSError | None = None
        """The error that took the directory offline; None while it is online."""
        self.on_failure: Callable[[LogDir], None] | None = None
        self.on_recovery_point_lowered: Callable[[LogDir, bool], None] | None = None
        self.producer_id_expiration_ms = 86_400_000
        """Producers are forgotten when their last record is older than this."""
        self._lock: Lock | None = None
        self._made: list[str] = []
        """The directory and those of its parents that `open` has created."""
        self._deletes: dict[int, tuple[list[str], Timer]] = {}
        self._delete_id = 0

    def all_logs(self) -> dict[checkpoint.TopicPartition, PartitionLog]:
        """Every log in the directory, including the metadata log."""
        own = self.metadata_log
        return self.logs if own is None else {**self.logs, (own.topic, own.partition): own}

    # -- opening and closing --

    def open(self) -> None:
        """Create the directory if it is missing, and lock it.

        If it cannot be used, it is offline (`failure`); if another process uses it, raises LogDirError.
        """
        try:
            self._make()
            names = self.disk.list_directory(self.path)
            self._lock = self.disk.lock(f"{self.path}/{LOCK}")
            self.ignores_case = LOCK.upper() not in names and self.disk.exists(f"{self.path}/{LOCK.upper()}")
        except LockedError as error:
            raise LogDirError(
                f"{self.path} is in use by another Kafka or klamm node ({LOCK}: {error.strerror})"
            ) from None
        except OSError as error:
            self.failure = error

    def _make(self) -> None:
        """Create the directory and its parents, and sync the names of new ones, as it will hold synced files."""
        missing = self._made = []
        path = self.path.rstrip("/")
        while path and not self.disk.exists(path):
            missing.append(path)
            path = posixpath.dirname(path)
        self.disk.make_directory(self.path)
        for made in missing:
            self.disk.fsync_directory(posixpath.dirname(made) or ".")

    def release(self) -> None:
        """Release the lock. The next start finds and removes files whose delayed delete has not run."""
        for _, timer in self._deletes.values():
            timer.cancel()
        self._deletes.clear()
        lock, self._lock = self._lock, None
        if lock is not None:
            with suppress(OSError):
                self._remove_if_unused()
            lock.release()

    def _remove_if_unused(self) -> None:
        """A refused start leaves no empty directory in the place of a missing one."""
        for path in self._made:
            if self.disk.list_directory(path) != ([LOCK] if path == self._made[0] else []):
                return
            self.disk.remove_tree(path)

    def other_case_of(self, name: str) -> str | None:
        """Another name in the directory that the file system takes for `name`. Raises OSError."""
        if not self.ignores_case or not self.disk.exists(f"{self.path}/{name}"):
            return None
        others = (other for other in self.disk.list_directory(self.path) if other != name)
        return next((other for other in others if other.lower() == name.lower()), None)

    def read_meta_properties(self) -> MetaProperties | None:
        """None if the directory is not formatted. Raises InvalidMetaProperties."""
        return meta_properties.read(self.disk, f"{self.path}/{meta_properties.FILE}")

    def write_meta_properties(self, properties: MetaProperties) -> None:
        meta_properties.write(self.disk, f"{self.path}/{meta_properties.FILE}", properties)

    def take_clean_shutdown(self) -> int | None:
        """The broker epoch of the last clean shutdown (-1 if it was not stored), or None after an unclean one.

        Removes the file.
        """
        path = f"{self.path}/{CLEAN_SHUTDOWN}"
        try:
            data = self.disk.read(path)
        except FileNotFoundError:
            return None
        self.disk.remove(path)
        self.disk.fsync_directory(self.path)
        try:
            return int(json.loads(data)["brokerEpoch"])
        except (ValueError, KeyError, TypeError):
            return UNKNOWN_BROKER_EPOCH

    def write_clean_shutdown(self, broker_epoch: int) -> None:
        """Store that everything in the directory was closed and synced."""
        note = json.dumps({"version": 0, "brokerEpoch": broker_epoch}, separators=(",", ":"))
        self.disk.write_atomic(f"{self.path}/{CLEAN_SHUTDOWN}", note.encode())

    # -- checkpoints --

    def read_checkpoint(self, name: str) -> dict[checkpoint.TopicPartition, int]:
        """Offsets by partition; none if the file cannot be read, as in Kafka."""
        path = f"{self.path}/{name}"
        try:
            return checkpoint.read_offsets(self.disk, path)
        except (checkpoint.MalformedCheckpoint, OSError) as error:
            _logger.warning("ignored a checkpoint: %s", error)
            return {}

    def write_checkpoint(self, name: str, offsets: dict[checkpoint.TopicPartition, int]) -> None:
        """Replace a checkpoint on the flusher."""

        def done(error: Exception | None) -> None:
            if isinstance(error, OSError):
                self.fail(error)

        path = f"{self.path}/{name}"
        self.flusher.submit(lambda: checkpoint.write_offsets(self.disk, path, offsets), done)

    def recovery_point_lowered(self, *, is_start_lower: bool = False) -> None:
        """A log was truncated below its recovery point: lower the checkpoint before anything is appended there.

        `is_start_lower`: also below its start offset. Recovery would delete all records of a log that starts after its
        end.
        """
        if self.on_recovery_point_lowered is not None:
            self.on_recovery_point_lowered(self, is_start_lower)

    # -- health --

    def fail(self, error: OSError) -> KafkaError:
        """Take the directory offline because of `error`; returns the error for the failed request.

        If no file descriptor was free, the disk is healthy and the directory stays online.
        """
        if is_short(error):
            _logger.warning("cannot open a file in log directory %s: %s", self.path, _describe(error))
            return TooManyOpenFiles(errors.KAFKA_STORAGE_ERROR, f"cannot open a file: {error.strerror}")
        if self.failure is None:
            self.failure = error
            _logger.error("log directory %s is offline: %s", self.path, _describe(error))
            if self.on_failure is not None:
                self.on_failure(self)
        return self.storage_error()

    def fail_unless_deleted(self, error: OSError, directory: str) -> KafkaError | None:
        """Like `fail`, but returns None if the error only means that the partition's directory was deleted.

        The disk itself must confirm that the name is missing: a failed disk finds no file at all.
        """
        if isinstance(error, FileNotFoundError):
            try:
                if not self.disk.exists(directory):
                    return None
            except OSError as other:
                error = other
        return self.fail(error)

    @property
    def reason(self) -> str:
        """Why the directory is offline."""
        error = self.failure
        return "" if error is None else error.strerror or str(error)

    def storage_error(self) -> KafkaError:
        return KafkaError(errors.KAFKA_STORAGE_ERROR, f"log directory {self.path} is offline")

    # -- deletes --

    def delete_later(self, paths: list[str], delay_ms: int) -> None:
        """Remove renamed files or directories after `file.delete.delay.ms`, as reads may still use them."""
        self._delete_id += 1
        delete_id = self._delete_id
        self._deletes[delete_id] = paths, self.clock.call_later(delay_ms, lambda: self._delete(delete_id))

    def delete_now(self) -> None:
        """Run all delayed deletes now."""
        for delete_id in list(self._deletes):
            self._delete(delete_id)

    def _delete(self, delete_id: int) -> None:
        paths, timer = self._deletes.pop(delete_id)
        timer.cancel()
        if self.failure is not None:
            return
        disk = self.disk

        def remove() -> None:
            for path in paths:
                if disk.is_directory(path):
                    disk.remove_tree(path)
                else:
                    disk.remove(path)

        def done(error: Exception | None) -> None:
            if error is not None:
                _logger.warning("could not delete %s: %s", ", ".join(paths), error)

        self.flusher.submit(remove, done)


def _describe(error: OSError) -> str:
    """The text of an error, with its file."""
    return f"{error.strerror or error}{f' ({error.filename})' if error.filename else ''}"
