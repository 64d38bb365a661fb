"""One log directory: its lock, health, checkpoints and background I/O.

As in Kafka, a directory whose disk fails stays offline until the next startup, because the disk's content is unknown
after a failed write or fsync. The failed operation is not retried, and all logs in the directory return
KAFKA_STORAGE_ERROR. An operation that fails because a file is in use or no file descriptor is free is not a disk
failure. Such an operation is retried later.
"""

from __future__ import annotations

import json
import logging
import posixpath
from collections import Counter
from collections.abc import Callable, Iterable, Mapping
from typing import TYPE_CHECKING, Final

from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from klamm.kproto.request import TopicPartition
from klamm.log.disk import checkpoint
from klamm.log.disk.disk import LockedError, is_busy
from klamm.log.disk.log_ages import LogAges
from klamm.log.disk.staged_disk import StagedDisk, missing_directories
from klamm.log.disk.sync_group import SharedWrites, SyncGroup
from klamm.runtime.io_thread import InlineIo
from klamm.runtime.reply import Reply
from klamm.system.descriptors import is_out_of_descriptors

if TYPE_CHECKING:
    from klamm.log.disk.disk import Disk, Lock
    from klamm.runtime.clock import Clock, Timer
    from klamm.runtime.entropy import Entropy
    from klamm.runtime.io_thread import IoThread

_logger = logging.getLogger(__name__)

CLEAN_SHUTDOWN: Final = ".kafka_cleanshutdown"
LOCK: Final = ".lock"
UNKNOWN_BROKER_EPOCH: Final = -1
RETRY_MS: Final = 250
"""The pause before an operation is retried if it failed because a file was in use."""
_DELETE_RETRY_MS: Final = 5000
_REFUSED_FILES_MAX: Final = 1000
_OF_LOGS: Final = (checkpoint.RECOVERY_POINT, checkpoint.HIGH_WATERMARK, checkpoint.LOG_START_OFFSET)
"""The names of the checkpoint files whose offsets come from the logs themselves, not from the cleaner."""

Pending = Callable[[], Reply[None] | None]
"""Returns a reply to wait for, or None if there is nothing left to wait for."""


class LogDirError(Exception):
    """A log directory that cannot be used. The message is for the user who starts the node."""


class TryLater(KafkaError):
    """A transient storage error: the directory stays online, and a retry may succeed."""


class TooManyOpenFiles(TryLater):
    """No file descriptor was free."""


class FileInUse(TryLater):
    """The file system has refused to rename or remove a file that is open."""


class LogDir:
    """One directory of `log.dirs`, and the state that its logs share.

    `writer` runs large writes and `flusher` runs syncs. Either may be a thread or run inline.
    """

    def __init__(
        self, path: str, disk: Disk, clock: Clock, entropy: Entropy, *, writer: IoThread, flusher: IoThread
    ) -> None:
        self.path = path
        self.disk = disk
        self.clock = self.retry_clock = clock
        """`clock` is Kafka's time, which tests can advance. `retry_clock` is the real time."""
        self.entropy = entropy
        self.writer = writer
        self.flusher = flusher
        self.holds_partitions = True
        """Whether the directory holds topic partitions. False for a directory that has only the metadata log."""
        self.ignores_case = False
        """Whether the file system is case-insensitive, as by default on macOS and Windows."""
        self.checkpoints = DirCheckpoints(self)
        self.topic_id_writes = SharedWrites()
        self.failure: OSError | None = None
        """The error that took the directory offline; None while it is online."""
        self.on_failure: Callable[[LogDir], None] | None = None
        self.on_recovery_point_lowered: Callable[[LogDir, bool], None] | None = None
        self.on_log_start_raised: Callable[[str, int], None] = lambda _topic, _partition: None
        self.producer_id_expiration_ms = 86_400_000
        """The time after a producer's last record at which the producer is forgotten (`producer.id.expiration.ms`)."""
        self.ages = LogAges()
        self._lock: Lock | None = None
        self._timers: dict[object, tuple[Timer, Callable[[], None]]] = {}
        self._is_released = False
        self._refusals: Counter[str] = Counter()
        """How often each file could not be renamed or removed because it was in use, by path."""

    @property
    def forget_producers_before_ms(self) -> int:
        """The cutoff time for producer expiry. A producer expires if its last record is older than this timestamp."""
        return self.clock.time_ms() - self.producer_id_expiration_ms

    def staged_copy(self) -> LogDir:
        """Return a view of this directory whose changes stay in memory, for recovering a log without changing it."""
        copy = LogDir(self.path, StagedDisk(self.disk), self.clock, self.entropy, writer=InlineIo(), flusher=InlineIo())
        copy.producer_id_expiration_ms = self.producer_id_expiration_ms
        return copy

    # -- opening and closing --

    def open(self) -> None:
        """Create the directory if it is missing, and lock it.

        An unusable directory goes offline (see `failure`). Raises LogDirError if another process has locked it.
        """
        self._is_released = False
        try:
            self._make()
            names = self.disk.list_directory(self.path)
            self._lock = self.disk.lock(f"{self.path}/{LOCK}")
            self.ignores_case = LOCK.upper() not in names and self.disk.exists(f"{self.path}/{LOCK.upper()}")
        except LockedError as error:
            raise LogDirError(
                f"{self.path} is in use by another Kafka or klamm node ({LOCK}: {error.strerror}): stop that node, or "
                "use another directory"
            ) from None
        except OSError as error:
            self.failure = error

    def _make(self) -> None:
        """Create the directory and its parents, and sync the new directory entries.

        Without that sync, a power cut could lose the directory together with the synced files in it.
        """
        missing = missing_directories(self.disk, self.path)
        self.disk.make_directory(self.path)
        for created in missing:
            self.disk.fsync_directory(posixpath.dirname(created) or ".")

    def release(self) -> None:
        """Release the lock and cancel all timers.

        The next startup removes the files whose delayed deletion was pending.
        """
        self._is_released = True
        for timer, _ in self._timers.values():
            timer.cancel()
        self._timers.clear()
        lock, self._lock = self._lock, None
        if lock is not None:
            lock.release()

    def other_case_of(self, name: str) -> str | None:
        """Return the name of an existing entry that collides with `name` because the two differ only in case, or None.

        Raises OSError.
        """
        if not self.ignores_case or not self.disk.exists(f"{self.path}/{name}"):
            return None
        others = (other for other in self.disk.list_directory(self.path) if other != name)
        return next((other for other in others if other.lower() == name.lower()), None)

    def take_clean_shutdown(self) -> int | None:
        """Read and remove the clean shutdown marker.

        Return the broker epoch in the marker, or -1 if the marker has no epoch. Return None if there is no marker,
        which means that the shutdown was unclean.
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
        except (ValueError, KeyError, TypeError, RecursionError):
            return UNKNOWN_BROKER_EPOCH

    def write_clean_shutdown(self, broker_epoch: int) -> None:
        """Write the marker that says that everything in the directory was closed and synced."""
        note = json.dumps({"version": 0, "brokerEpoch": broker_epoch}, separators=(",", ":"))
        self.disk.write_atomic(f"{self.path}/{CLEAN_SHUTDOWN}", note.encode())

    # -- checkpoints --

    def read_checkpoint(self, name: str) -> dict[TopicPartition, int]:
        """Return a checkpoint's offsets by partition. As in Kafka, an unreadable file counts as empty."""
        path = f"{self.path}/{name}"
        try:
            return checkpoint.read_offsets(self.disk, path)
        except (checkpoint.MalformedCheckpoint, OSError) as error:
            _logger.warning("ignored a checkpoint: %s", error)
            return {}

    def recovery_point_lowered(self, *, is_start_lower: bool = False) -> None:
        """Rewrite the recovery point checkpoint after a log was truncated below its recovery point.

        The caller must do this before the next append. It must set `is_start_lower` if the log was also truncated below
        its log start offset, so that the log start offset checkpoint is lowered too. Otherwise, recovery would find a
        start offset beyond the log's end, and delete all records.
        """
        if self.on_recovery_point_lowered is not None:
            self.on_recovery_point_lowered(self, is_start_lower)

    # -- health --

    def fail(self, error: OSError) -> KafkaError:
        """Take the directory offline because of `error`, and return the error for the failed request.

        If a file is in use or no file descriptor was free, the directory stays online and the result is a TryLater.
        """
        if is_busy(error):
            self._note_refusal(error.filename)
            return FileInUse(errors.KAFKA_STORAGE_ERROR, f"{error.filename} is in use")
        if is_out_of_descriptors(error):
            _logger.warning("cannot open a file in log directory %s: %s", self.path, _describe(error))
            return TooManyOpenFiles(errors.KAFKA_STORAGE_ERROR, f"cannot open a file: {error.strerror}")
        if self.failure is None:
            self.failure = error
            _logger.error("log directory %s is offline: %s", self.path, _describe(error))
            if self.on_failure is not None:
                self.on_failure(self)
        return self.storage_error()

    def _note_refusal(self, path: str) -> None:
        """Count a refused rename or removal of a file that is in use, and log a warning on the file's second refusal.

        The first refusal is not logged, because its usual cause is that one of klamm's own threads has the file open
        briefly.
        """
        if len(self._refusals) >= _REFUSED_FILES_MAX and path not in self._refusals:
            self._refusals.clear()
        self._refusals[path] += 1
        if self._refusals[path] == 2:
            _logger.warning("cannot rename or remove %s while a program has it open; klamm keeps trying", path)

    def fail_unless_deleted(self, error: OSError, directory: str) -> KafkaError | None:
        """Handle `error` like `fail`, unless it only means that the partition's directory was deleted.

        In that case, return None.

        A "not found" error alone is not enough, because a failed disk also reports files as not found. This method
        therefore checks that the directory is really missing.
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

    # -- delayed work --

    def try_later(self, work: Callable[[], None]) -> None:
        """Call `work` after RETRY_MS, unless the directory has been released by then."""
        self._call_later(self.retry_clock, RETRY_MS, work)

    def delete_later(self, paths: list[str], delay_ms: int, pending: Pending | None = None) -> None:
        """Remove renamed files or directories after `delay_ms` (`file.delete.delay.ms`).

        The delay is needed because reads may still use them. After it, the removal also waits for `pending()`.
        """
        self._call_later(self.clock, delay_ms, lambda: self._delete_after(pending, paths))

    def end_delays(self) -> None:
        """Do now what is waiting for a delay, such as removing the files of deleted partitions."""
        for key in list(self._timers):
            timer, work = self._timers.pop(key)
            timer.cancel()
            work()

    def _delete_after(self, pending: Pending | None, paths: list[str]) -> None:
        reply = None if pending is None else pending()
        if reply is None:
            self._delete(paths)
        else:
            reply.then(lambda error: self.delete_later(paths, 0 if error is None else _DELETE_RETRY_MS, pending))

    def _call_later(self, clock: Clock, delay_ms: int, work: Callable[[], None]) -> None:
        def call() -> None:
            del self._timers[key]
            work()

        if not self._is_released:
            key = object()
            self._timers[key] = clock.call_later(delay_ms, call), work

    def _delete(self, paths: list[str]) -> None:
        if self.failure is not None:
            return
        disk, in_use = self.disk, list[str]()

        def remove() -> None:
            for path in paths:
                try:
                    if disk.is_directory(path):
                        disk.remove_tree(path)
                    else:
                        disk.remove(path, wait=False)
                except OSError as error:
                    if not is_busy(error):
                        raise
                    in_use.append(path)

        def done(error: Exception | None) -> None:
            if error is not None:
                _logger.warning("could not delete %s: %s", ", ".join(paths), error)
            elif in_use:
                self._note_refusal(in_use[0])
                self._call_later(self.retry_clock, _DELETE_RETRY_MS, lambda: self._delete(in_use))

        self.flusher.submit(remove, done)


class DirCheckpoints:
    """The checkpoint files of one log directory, with the offsets of all its logs.

    Writes run on the flusher one at a time, so an old state never replaces a newer one. All requests made during a
    write are combined into the next write.
    """

    def __init__(self, directory: LogDir) -> None:
        self.offsets_of_logs: Callable[[str], Mapping[TopicPartition, int | None]] = lambda _: {}
        """Given a checkpoint's name, returns each log's offset for it, or None for a log that needs no entry."""
        self.is_complete = False
        """Whether all logs are loaded.

        Until then, a checkpoint write keeps the existing entries of the logs that are not loaded yet.
        """
        self.cleaned: Callable[[], Mapping[TopicPartition, int]] | None = None
        """A callback that returns the cleaner's offsets for the CLEANER_OFFSET checkpoint.

        If there is no cleaner, it is None and that file is not written.
        """
        self._directory = directory
        self._requested: set[str] = set()
        self._waiting: list[Reply[None]] = []
        self._is_writing = False
        self._error: Exception | None = None
        """The error of the last write on the flusher."""

    def write(self, names: Iterable[str] = _OF_LOGS) -> Reply[None]:
        """Write the named checkpoints on the flusher thread. The offsets are taken at the moment when the write starts.

        The reply resolves when the files are synced. If an OSError occurs, the directory goes offline and the reply
        fails with KAFKA_STORAGE_ERROR.
        """
        reply: Reply[None] = Reply()
        self._requested.update(names)
        self._waiting.append(reply)
        self._begin()
        return reply

    def _begin(self) -> None:
        directory = self._directory
        if self._is_writing or not self._waiting:
            return
        waiting, self._waiting = self._waiting, []
        names, self._requested = sorted(self._requested), set()
        if directory.failure is not None:
            _finish(waiting, directory.storage_error())
            return
        files = {f"{directory.path}/{name}": self._offsets(name) for name in names if self._is_known(name)}
        self._is_writing = True

        def work() -> None:
            syncs = SyncGroup(directory.disk)
            for path, offsets in files.items():
                checkpoint.write_offsets(syncs, path, offsets)
            syncs.finish()

        def done(error: Exception | None) -> None:
            self._is_writing, self._error = False, error
            _finish(waiting, directory.fail(error) if isinstance(error, OSError) else error)
            self._begin()

        directory.flusher.submit(work, done, lane=self)

    def write_now(self, names: Iterable[str] = _OF_LOGS) -> None:
        """Write the named checkpoints synchronously. Raises OSError."""
        while self._is_writing:
            self._directory.flusher.drain_lane(self)  # the flusher may be writing an older state
            if self._error is not None:
                raise self._error  # otherwise the caller of that write could retry it forever
        syncs = SyncGroup(self._directory.disk)
        for name in filter(self._is_known, names):
            checkpoint.write_offsets(syncs, f"{self._directory.path}/{name}", self._offsets(name))
        syncs.finish()

    def _is_known(self, name: str) -> bool:
        return name != checkpoint.CLEANER_OFFSET or self.cleaned is not None

    def _offsets(self, name: str) -> dict[TopicPartition, int]:
        """Return the entries of one checkpoint file.

        The metadata log's high watermark is omitted, because the Raft quorum determines it.
        """
        if name == checkpoint.CLEANER_OFFSET:
            return {} if self.cleaned is None else dict(self.cleaned())
        logs = self.offsets_of_logs(name)
        offsets = {key: offset for key, offset in logs.items() if offset is not None}
        if not self.is_complete:
            known = self._directory.read_checkpoint(name)
            offsets.update((key, offset) for key, offset in known.items() if key not in logs)
        if name == checkpoint.HIGH_WATERMARK:
            offsets.pop((checkpoint.METADATA_TOPIC, 0), None)
        return offsets


def _finish(waiting: list[Reply[None]], error: Exception | None) -> None:
    for reply in waiting:
        reply.resolve(error)


def _describe(error: OSError) -> str:
    """Format an OSError with its file name."""
    return f"{error.strerror or error}{f' ({error.filename})' if error.filename else ''}"
