"""Manages all log directories of a node and the partitions in them, like Kafka's LogManager.

`LogDirs` locks the directories, loads their partitions, creates and deletes partitions, and writes checkpoints. It has
no timers: the node calls `checkpoint_*`, `check_retention` and `flush_due` at Kafka's intervals. When a directory
fails, its partitions go offline and the other directories keep working.
"""

from __future__ import annotations

import errno
import logging
from collections.abc import Callable, Container, Iterable, Iterator
from contextlib import suppress
from functools import partial
from typing import TYPE_CHECKING, Final, Protocol

from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from klamm.kproto.uuids import LOST_DIR, MIGRATING_DIR, UNASSIGNED_DIR
from klamm.log.dirs.deleted_partitions import DeletedPartitions
from klamm.log.dirs.directories import Directories
from klamm.log.dirs.leftovers import begin_delete, leave_alone, make_stray
from klamm.log.dirs.loading import LogLoader, Progress
from klamm.log.dirs.meta_properties import MetaProperties
from klamm.log.dirs.scan import REFILLING, AssignedDirectory, DirectoryScan, check_names, take_offline
from klamm.log.disk import checkpoint
from klamm.log.disk.checkpoint import METADATA_TOPIC
from klamm.log.disk.log_dir import UNKNOWN_BROKER_EPOCH, FileInUse, LogDir, LogDirError, TryLater
from klamm.log.disk.sync_group import SyncGroup
from klamm.log.log_config import LogConfig
from klamm.log.partition import recovery
from klamm.log.partition.partition_metadata import InconsistentTopicId
from klamm.runtime.io_thread import InlineIo, IoThread, halt_threads
from klamm.runtime.reply import Reply
from klamm.runtime.steps import Lane, in_parts, run_to_completion
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from klamm.kproto.request import TopicPartition
    from klamm.log.disk.disk import Disk
    from klamm.log.disk.log_ages import LogAges
    from klamm.log.disk.staged_disk import StagedDisk
    from klamm.log.partition.partition_log import PartitionLog
    from klamm.runtime.entropy import Entropy
    from klamm.runtime.runtime import Runtime

_logger = logging.getLogger(__name__)

_LOGS_PER_STEP: Final = 8
_BAD_NAME: Final = frozenset({errno.EINVAL, errno.ENAMETOOLONG})
"""The errors with which a file system rejects a name, as a Windows share may."""
_CHECKPOINTED: Final[dict[str, Callable[[PartitionLog], int | None]]] = {
    checkpoint.RECOVERY_POINT: lambda log: log.recovery_point,
    checkpoint.HIGH_WATERMARK: lambda log: log.high_watermark,
    checkpoint.LOG_START_OFFSET: lambda log: (
        log.log_start_offset if log.log_start_offset > log.segments[0].base_offset else None
    ),
}
"""For each checkpoint file, the function that returns a log's offset for that file.

A log has no entry in the log start offset checkpoint if that offset equals the base offset of its first segment.
"""


class LogDirDescription(NamedTuple):
    """A directory's DescribeLogDirs result. `partitions` maps (topic, partition) to (size in bytes, end offset)."""

    path: str
    error: int
    total_bytes: int
    usable_bytes: int
    partitions: dict[TopicPartition, tuple[int, int]]


class Cleaner(Protocol):
    """The part of the log cleaner's interface that `LogDirs` uses.

    It is a protocol in order to avoid an import cycle.
    """

    def does_retention_of(self, log: PartitionLog) -> bool:
        """Return whether the cleaner applies retention to `log`."""
        ...

    def forget(self, key: TopicPartition) -> None:
        """Drop the state of a partition that is being deleted."""
        ...

    def log_was_cut(self, log_dir: LogDir) -> None:
        """Lower the cleaner checkpoint after logs in `log_dir` were truncated. Raises OSError."""
        ...

    def close(self) -> None:
        """Stop compacting, before the logs are closed."""
        ...


class LogDirs(Directories):
    """The partition logs of a node, by (topic, partition). Call `open`, then `load`, and finally `close`."""

    def __init__(
        self,
        paths: Iterable[str],
        *,
        disk: Disk,
        runtime: Runtime,
        entropy: Entropy,
        writer: IoThread,
        flusher: IoThread,
        default_config: LogConfig | None = None,
        recovery_threads_per_directory: int = 1,
        metadata_path: str | None = None,
    ) -> None:
        """Set up the directories without opening them.

        `metadata_path` is the directory of the metadata log, if that directory is not among `paths`. Such a directory
        holds no other partitions.
        """
        self.disk = disk
        self.runtime = runtime
        clock = runtime.kafka_clock
        self.writer = writer
        self.flusher = flusher
        self.default_config = default_config or LogConfig()
        self.recovery_threads_per_directory = recovery_threads_per_directory
        directories = [LogDir(path, disk, clock, entropy, writer=writer, flusher=flusher) for path in paths]
        if metadata_path is not None and all(directory.path != metadata_path for directory in directories):
            own = LogDir(metadata_path, disk, clock, entropy, writer=writer, flusher=flusher)
            own.holds_partitions = False
            directories.append(own)
        super().__init__(directories, entropy)
        for directory in self.directories:
            directory.retry_clock = runtime.clock
            directory.on_recovery_point_lowered = self._recovery_point_lowered
            directory.checkpoints.offsets_of_logs = partial(self._checkpoint_offsets, directory)
        self.logs: dict[TopicPartition, PartitionLog] = {}
        self.futures: dict[TopicPartition, PartitionLog] = {}
        """The future logs of partitions that are moving to another directory (`future_log.py`)."""
        self.logs_in: dict[LogDir, dict[TopicPartition, PartitionLog]] = {directory: {} for directory in directories}
        """All open logs by directory, including future logs and the copies of `in_doubt` replicas."""
        self._missing_starts: dict[LogDir, dict[TopicPartition, int]] = {}
        self.in_doubt: set[TopicPartition] = set()
        """The replicas that stay offline, because an offline directory may have a newer copy than the online ones."""
        self._deleted = DeletedPartitions(self.directories)
        self._rounds = Lane(runtime.steps)
        self._deletions = Lane(runtime.steps)
        """The `Lane` (a queue of event loop tasks) for segment deletions that must wait for a sync.

        It is separate from the lane for periodic work such as retention checks, so that a slow disk does not delay that
        work.
        """
        self._running_rounds: set[str] = set()
        self.metadata_log: PartitionLog | None = None
        self.cleaner: Cleaner | None = None
        """The log cleaner, which is closed together with the logs."""
        self.on_offline: Callable[[LogDir, bytes | None, list[PartitionLog]], None] | None = None
        """Called with a directory that has failed, its id, and the logs that were in it."""
        self.pending_report: Callable[[bytes, int], Reply[None] | None] = lambda _topic_id, _partition: None
        """Returns a reply to wait for while the controller has yet to accept a report of a replica's directory."""
        self._is_loaded = False

    # -- startup --

    def open(self) -> MetaProperties | None:
        """Lock the directories and read their identity, see `Directories.open`."""
        properties = super().open()
        for directory in self.healthy:
            directory.on_failure = self._on_failure
        return properties

    def load(
        self,
        config_of: Callable[[str], LogConfig] | None = None,
        progress: Progress | None = None,
        assigned_directory: AssignedDirectory | None = None,
    ) -> None:
        """Open every partition on the calling thread, and recover it if the last shutdown was unclean.

        - `config_of` returns a topic's config by name.
        - `progress` is called with (done, total).
        - `assigned_directory` tells which partitions the metadata assigns to this node. The directories of all other
          partitions are renamed to end in `-stray`.

        Raises LogDirError.
        """
        scan = self.scan_directories(assigned_directory)
        if (duplicates := self.duplicates_loader(scan, config_of)) is not None:
            run_to_completion(duplicates.run(InlineIo()))
            self.check_duplicates(duplicates)
        loading = self.begin_load(scan, config_of, progress)
        run_to_completion(loading.run(InlineIo()))
        self.finish_load(loading)

    def scan_directories(self, assigned_directory: AssignedDirectory | None = None) -> DirectoryScan:
        """Scan the directories without changing any partition. This is the first step of `load`. Raises LogDirError."""
        is_clean = self.take_clean_shutdowns()
        directories = {
            directory: is_clean[directory.path] for directory in self.directories if directory.holds_partitions
        }
        return DirectoryScan(directories, assigned_directory)

    def check_names(self) -> None:
        """Raise LogDirError if a log directory has a subdirectory that is not a partition, as a scan does too."""
        for directory in self.online:
            try:
                check_names(directory)
            except OSError as error:
                take_offline(directory, error)

    def duplicates_loader(
        self, scan: DirectoryScan, config_of: Callable[[str], LogConfig] | None = None
    ) -> LogLoader | None:
        """Return a loader for the partitions that are in several directories, or None if there are none.

        Run it, and then pass it to `check_duplicates`. It recovers the copies only in memory.
        """
        if not (plans := scan.plans_of_duplicates()):
            return None
        return LogLoader(
            [plan._replace(directory=plan.directory.staged_copy()) for plan in plans],
            config_of or (lambda _: self.default_config),
            scan.assigned_directory,
            self.runtime.clock,
            moved=scan.moved,
            threads_per_directory=1,
            progress=None,
        )

    def check_duplicates(self, loading: LogLoader) -> None:
        """Raise LogDirError if nothing tells which copy of a partition to use. `loading` has opened the copies."""
        from klamm.log.dirs.copies import choose, is_rival

        for log in loading.logs:
            log.close_files()
        staged = {plan.directory.path: plan.directory for plan in loading.plans}
        for copies in _by_partition(loading.logs):
            topic, partition = copies[0].topic, copies[0].partition
            assigned_id = loading.assigned_directory_of(copies[0])
            real = self.online_directory(assigned_id)
            assigned = None if real is None else staged.get(real.path)
            is_assigned = any(log.log_dir is assigned for log in copies)
            is_explained = is_assigned or assigned_id == LOST_DIR or (topic, partition) in loading.moved
            chosen = choose(copies, assigned)
            rivals = [log.log_dir.path for log in copies if is_rival(log, chosen)]
            if len(rivals) > 1 and not is_explained and not self._is_in_doubt(copies, assigned_id):
                _logger.warning("the copies of %s-%d were only compared: no file in them was changed", topic, partition)
                raise LogDirError(
                    f"{topic}-{partition} is in {' and in '.join(rivals)}: "
                    "delete the one in the directory that failed last"
                )

    def commit(self, staged: StagedDisk, metadata_directory: LogDir) -> None:
        """Apply the changes that startup has made on `staged`, and use the real disk from now on.

        A directory whose changes fail goes offline. Raises OSError if that is `metadata_directory`, or LogDirError.
        """
        self.writer.drain()
        self.flusher.drain()
        if self.metadata_log is not None:
            self.metadata_log.segments.close()  # they reopen the real files when needed
        self.disk = staged.disk
        for directory in self.directories:
            directory.disk = staged.disk
        others = {each.path: each for each in self.directories if each is not metadata_directory}
        for path, error in staged.commit(dispensable=others).items():
            self.previous_broker_epoch = UNKNOWN_BROKER_EPOCH
            take_offline(others[path], error)

    def keep_log_starts(self, scan: DirectoryScan, missing: Container[TopicPartition]) -> None:
        """Keep the checkpointed log start offsets of missing logs, so that restoring one revives no deleted records."""
        for plan in scan.plans:
            if starts := {key: offset for key, offset in plan.log_starts.items() if key in missing}:
                self._missing_starts[plan.directory] = starts

    def _drop_log_start(self, key: TopicPartition) -> None:
        """Remove a missing log's checkpoint entry, because its replacement may belong to a new topic."""
        for directory, starts in self._missing_starts.items():
            if starts.pop(key, None) is not None and directory.failure is None:
                self._recovery_point_lowered(directory, is_start_lower=True)

    def begin_load(
        self,
        survey: DirectoryScan,
        config_of: Callable[[str], LogConfig] | None = None,
        progress: Progress | None = None,
    ) -> LogLoader:
        """Return the loader for the scanned partitions. This is the second step of `load`.

        The caller executes the loader's `run`, which may call `progress` on any thread.
        """
        return LogLoader(
            survey.prepare(self.default_config.file_delete_delay_ms),
            config_of or (lambda _: self.default_config),
            survey.assigned_directory,
            self.runtime.clock,
            moved=survey.moved,
            threads_per_directory=self.recovery_threads_per_directory,
            progress=progress,
        )

    def finish_load(self, loading: LogLoader) -> None:
        """Start serving the loaded logs. This is the last step of `load`.

        Raises LogDirError, or any other error from loading that makes startup fail.
        """
        if loading.start_error is not None:
            raise loading.start_error
        for directory, error in loading.failures:
            take_offline(directory, error)
        for directory, name, parsed in loading.strays:
            if directory.failure is None:
                self._make_stray(directory, name, parsed[:2], "is unknown to the metadata")
        for copies in _by_partition(loading.logs):
            self._add_loaded(copies, loading)
        for copies in _by_partition(loading.futures):
            try:
                self._add_loaded_futures(copies, loading)
            except TryLater as error:
                raise LogDirError(f"could not load {copies[0].directory}: {error.message}") from None
            except KafkaError as error:  # the directory is offline now
                _logger.warning("cannot resume the move of %s: %s", copies[0].directory, error.message)
        if self.has_offline:
            self.in_doubt.update(key for key in loading.moved if key not in self.logs)
        for key in sorted(self.in_doubt):
            _logger.warning("%s-%d stays offline, because its newest copy may be in an offline log directory", *key)
        self._is_loaded = True
        for directory in self.directories:
            directory.checkpoints.is_complete = True
        for plan in loading.plans:
            known = plan.recovery_points.keys() | plan.log_starts.keys() | plan.high_watermarks.keys()
            self._deleted.note_stale(plan.directory, known - self._all_logs(plan.directory).keys())
        for plan in loading.plans:
            logs = [log for log in (*loading.logs, *loading.futures) if log.log_dir is plan.directory]
            if any(log.recovery_point < plan.recovery_points.get((log.topic, log.partition), 0) for log in logs):
                self._recovery_point_lowered(plan.directory)  # the old checkpoint must not cover new records

    def _add_loaded(self, copies: list[PartitionLog], loading: LogLoader) -> None:
        """Serve one of a partition's loaded logs, and make the others strays."""
        chosen = copies[0]
        key = chosen.topic, chosen.partition
        assigned_id = loading.assigned_directory_of(chosen)
        if self._is_in_doubt(copies, assigned_id):
            self.in_doubt.add(key)
            for log in copies:
                self.logs_in[log.log_dir][key] = log  # keeps its entries in the checkpoints
            return
        if len(copies) > 1:
            from klamm.log.dirs.copies import choose

            chosen = choose(copies, self.online_directory(assigned_id))
        for log in copies:
            if log is not chosen:
                self._set_aside(log)
        if assigned_id not in (None, UNASSIGNED_DIR, MIGRATING_DIR, self.directory_ids.get(chosen.log_dir.path)):
            chosen.note_restored()  # the cluster may have gone on without this directory
        self.add(chosen)

    def _is_in_doubt(self, copies: list[PartitionLog], assigned_id: bytes | None) -> bool:
        """Return whether an offline directory may have a newer copy of a partition than these `copies`."""
        if not self.has_offline or assigned_id in (None, UNASSIGNED_DIR, MIGRATING_DIR, LOST_DIR):
            return False
        assigned = self.online_directory(assigned_id)
        return not any(log.log_dir is assigned for log in copies)

    def _set_aside(self, log: PartitionLog) -> None:
        log.close_files()
        name, reason = log.directory.rpartition("/")[2], "is a second copy of a partition in another log directory"
        self._make_stray(log.log_dir, name, (log.topic, log.partition), reason)

    def _make_stray(self, directory: LogDir, name: str, key: TopicPartition, reason: str) -> None:
        try:
            self._deleted.retire(directory, key, partial(make_stray, directory, name, *key, reason, wait=False))
        except OSError as error:
            directory.fail(error)

    def _add_loaded_futures(self, futures: list[PartitionLog], loading: LogLoader) -> None:
        """Keep one of a partition's future logs, so that its move can resume. Raises KafkaError."""
        from klamm.log.dirs import future_log
        from klamm.log.dirs.copies import choose

        key = futures[0].topic, futures[0].partition
        current = self.logs.get(key)
        usable = [future for future in futures if key not in self.logs_in[future.log_dir]]
        chosen = None
        if usable:
            chosen = choose(usable, self.online_directory(loading.assigned_directory_of(usable[0])))
        for future in futures:
            if future is chosen:
                self.add_future(future)
            elif current is not None and future.log_end_offset <= current.log_end_offset:
                self.discard(future)
            else:
                future.close_files()
                leave_alone(future.directory)
        if current is not None and chosen is not None:
            future_log.recover(self, current, chosen, is_clean=self.take_clean_shutdowns()[current.log_dir.path])

    def open_metadata_log(self, config: LogConfig, directory: LogDir | None = None) -> PartitionLog:
        """Open the `__cluster_metadata-0` log, by default in the first directory. Call after `open`. Raises OSError."""
        directory = directory or self.directories[0]
        key = (METADATA_TOPIC, 0)
        self.metadata_log = recovery.open_log(
            directory,
            f"{directory.path}/{METADATA_TOPIC}-0",
            METADATA_TOPIC,
            0,
            config,
            is_clean=self.take_clean_shutdowns()[directory.path],
            recovery_point=directory.read_checkpoint(checkpoint.RECOVERY_POINT).get(key, 0),
            log_start_offset=directory.read_checkpoint(checkpoint.LOG_START_OFFSET).get(key, 0),
        )
        if self.metadata_log.synced_offset < self.metadata_log.log_end_offset:
            recovery.sync_records(self.metadata_log)  # a voter's first fetch acknowledges its whole log
        return self.metadata_log

    # -- partitions --

    def add(self, log: PartitionLog) -> None:
        """Serve a partition with `log` from now on."""
        key = log.topic, log.partition
        self.logs[key] = self.logs_in[log.log_dir][key] = log

    def add_future(self, log: PartitionLog) -> None:
        """Register `log` as the future log of a partition that is moving to another directory."""
        key = log.topic, log.partition
        self.futures[key] = self.logs_in[log.log_dir][key] = log

    def add_promoted(self, log: PartitionLog) -> None:
        """Serve a log that was its partition's future log."""
        key = log.topic, log.partition
        if self.cleaner is not None:
            self.cleaner.forget(key)
        del self.futures[key]
        self.add(log)

    def get(self, topic: str, partition: int) -> PartitionLog | None:
        """Return the log of a partition, or None if it is not on this node."""
        return self.logs.get((topic, partition))

    def create(
        self,
        topic: str,
        partition: int,
        topic_id: bytes,
        config: LogConfig,
        directory_id: bytes | None = None,
        *,
        is_refill: bool = False,
    ) -> PartitionLog:
        """Create a partition's log and return it. If the log exists with the same topic id, return the existing log.

        The log is created in the directory with the id `directory_id`. If that id is None or UNASSIGNED_DIR, as it is
        for a new replica, the directory with the fewest partitions is used. If `is_refill` is true, the log is marked
        as the replacement of a lost replica until `end_refill` is called. If only a future log is left of the replica,
        and there is no leader to refill it from, that log becomes the replica.

        Raises KafkaError (KAFKA_STORAGE_ERROR or INCONSISTENT_TOPIC_ID).
        """
        log = self.logs.get((topic, partition))
        if log is not None:
            try:
                log.assign_topic_id(topic_id)
            except InconsistentTopicId as error:
                raise KafkaError(errors.INCONSISTENT_TOPIC_ID, str(error)) from None
            return log
        self._drop_log_start((topic, partition))
        candidates = self._candidates(topic, partition, directory_id)
        if (future := self.futures.get((topic, partition))) is not None:
            if future.topic_id == topic_id and not is_refill:
                from klamm.log.dirs import future_log  # whatever created the future log has imported it

                _logger.warning("%s replaces a missing log, and may lack its last records", future.directory)
                return future_log.promote(self, future)
            self.delete_copies(topic, partition)
        for directory in candidates:
            try:
                self._deleted.settle_now(directory, (topic, partition))
                if (other := directory.other_case_of(f"{topic}-{partition}")) is not None:
                    reason = f"{directory.path} ignores the case of names, and has {other}: delete one of the topics"
                    raise KafkaError(errors.KAFKA_STORAGE_ERROR, reason)
                path = f"{directory.path}/{topic}-{partition}"
                if is_refill:
                    self.disk.make_directory(path)
                    self.disk.open(f"{path}/{REFILLING}", create=True).close()
                log = recovery.open_log(directory, path, topic, partition, config, topic_id=topic_id)
            except InconsistentTopicId as error:
                raise KafkaError(errors.INCONSISTENT_TOPIC_ID, str(error)) from None
            except OSError as error:
                if error.errno in _BAD_NAME and f"{topic}-{partition}" in str(error.filename):
                    reason = f"{directory.path} cannot have a directory of that name: {error.strerror}"
                    raise KafkaError(errors.KAFKA_STORAGE_ERROR, reason) from None
                failure = directory.fail(error)
                if directory.failure is None:
                    raise failure from None
                continue
            self.add(log)
            return log
        raise KafkaError(errors.KAFKA_STORAGE_ERROR, f"no log directory is online for {topic}-{partition}")

    def _candidates(self, topic: str, partition: int, directory_id: bytes | None) -> list[LogDir]:
        """Return the directories in which a new partition may be created, best first. Raises KAFKA_STORAGE_ERROR.

        The assigned directory may be gone, because its disk was replaced or it was removed from `log.dirs`. As in
        Kafka, the replica then starts empty in another directory. That is refused while any directory is offline,
        because the offline directory may hold the replica.
        """
        key = topic, partition
        has_moved = key in self.in_doubt or key in self.futures
        assigned = self.online_directory(directory_id)
        is_gone = assigned is None and directory_id not in (None, UNASSIGNED_DIR)
        if (has_moved or is_gone) and self.has_offline:
            offline = ", ".join(directory.path for directory in self.failed)
            raise KafkaError(errors.KAFKA_STORAGE_ERROR, f"{topic}-{partition} may be in {offline}, which is offline")
        if assigned is not None:
            return [assigned]
        # The fewest logs first, without cordoned directories (KIP-1066). As in Kafka, a single directory takes every
        # partition, and so does the first one if all are cordoned: the controller then assigns no partitions.
        online = self.online
        free = [directory for directory in online if directory.path not in self.cordoned]
        return sorted(free, key=lambda directory: len(self.logs_in[directory])) or online[:1]

    def end_refill(self, topic: str, partition: int) -> None:
        """Remove the file that marks a log as the replacement of a lost replica, because the log is back in sync.

        Raises KAFKA_STORAGE_ERROR.
        """
        if (log := self.logs.get((topic, partition))) is not None:
            try:
                self.disk.remove(f"{log.directory}/{REFILLING}")
            except OSError as error:
                raise log.log_dir.fail(error) from error

    def settling(self, topic: str, partition: int) -> Reply[None] | None:
        """Return a reply that resolves when a deleted partition with this name has been cleaned up, or None if no
        cleanup is pending.

        Wait for the reply before calling `create`, which would otherwise block.
        """
        return self._deleted.settling((topic, partition))

    def directory_id_of(self, topic: str, partition: int) -> bytes | None:
        """Return the id of the directory that holds a partition, or None if it is not on this node."""
        log = self.logs.get((topic, partition))
        return None if log is None else self.directory_ids.get(log.log_dir.path)

    def delete(self, topic: str, partition: int) -> None:
        """Remove a partition now, and its files after `file.delete.delay.ms`. Raises KAFKA_STORAGE_ERROR."""
        if self.cleaner is not None:
            self.cleaner.forget((topic, partition))
        log = self.logs.pop((topic, partition), None)
        if log is not None:
            self.discard(log)

    def delete_copies(self, topic: str, partition: int) -> None:
        """Delete a partition's logs that are not served, such as its future log. Raises KAFKA_STORAGE_ERROR."""
        key = topic, partition
        self.futures.pop(key, None)
        self.in_doubt.discard(key)
        for directory in self.online:
            log = self.logs_in[directory].get(key)
            if log is not None and log is not self.logs.get(key):
                self.discard(log)

    def discard(self, log: PartitionLog) -> None:
        """Delete a log that no longer serves a partition. Raises KAFKA_STORAGE_ERROR."""
        directory, name, key = log.log_dir, log.directory.rpartition("/")[2], (log.topic, log.partition)
        if self.logs_in[directory].get(key) is log:
            del self.logs_in[directory][key]
        self._deleted.add(log)

        def rename() -> None:
            log.close_files()  # on every retry, because a waiting read may have reopened a file
            pending = partial(self._before_removal, key, log.topic_id)
            begin_delete(directory, name, *key, log.config.file_delete_delay_ms, wait=False, pending=pending)

        try:
            self._deleted.retire(directory, key, rename)
        except OSError as error:
            raise directory.fail(error) from error

    def _before_removal(self, key: TopicPartition, topic_id: bytes | None) -> Reply[None] | None:
        """Return a reply to wait for while the next startup would still need a `-delete` directory, or None.

        Without that directory, startup would take a remaining checkpoint entry for lost data. And if the metadata still
        names the target of a cancelled move, startup could create an empty log there.
        """
        settling = self._deleted.settling(key)
        if settling is not None or topic_id is None:
            return settling
        _, partition = key
        return self.pending_report(topic_id, partition)

    def settle_now(self, directory: LogDir, topic: str, partition: int) -> None:
        """Block until a deleted partition is cleaned up, so that its name can be reused. Raises OSError."""
        self._deleted.settle_now(directory, (topic, partition))

    # -- failures --

    def _on_failure(self, directory: LogDir) -> None:
        # The caller that hit the error is still using the log, so wait until it has returned.
        self.runtime.clock.call_soon(lambda: self._take_offline(directory))

    def _take_offline(self, directory: LogDir) -> None:
        """Close everything in a directory that has failed, so that it can be unmounted."""
        directory_id = self.directory_ids.pop(directory.path, None)
        gone = []
        for key, log in list(self.logs_in[directory].items()):
            log.close_files()
            if self.logs.get(key) is log:
                gone.append(self.logs.pop(key))
            elif self.futures.get(key) is log:
                del self.futures[key]
        self.logs_in[directory].clear()
        if self.metadata_log is not None and self.metadata_log.log_dir is directory:
            self.metadata_log.close_files()
        directory.release()
        if self.on_offline is not None:
            self.on_offline(directory, directory_id, gone)

    # -- periodic work --

    def checkpoint_high_watermarks(self) -> None:
        """Write the high watermarks. Called every `replica.high.watermark.checkpoint.interval.ms` (5 s)."""
        self._write_checkpoints(checkpoint.HIGH_WATERMARK)

    def checkpoint_recovery_points(self) -> None:
        """Write the recovery points. Called every `log.flush.offset.checkpoint.interval.ms` (60 s)."""
        self._write_checkpoints(checkpoint.RECOVERY_POINT)

    def checkpoint_log_start_offsets(self) -> None:
        """Write the log start offsets. Called every `log.flush.start.offset.checkpoint.interval.ms` (60 s)."""
        self._write_checkpoints(checkpoint.LOG_START_OFFSET)

    def _write_checkpoints(self, name: str) -> None:
        for directory in self.healthy:
            directory.checkpoints.write((name,))

    def _all_logs(self, directory: LogDir) -> dict[TopicPartition, PartitionLog]:
        """Return every log in a directory, including the metadata log."""
        logs, own = self.logs_in[directory], self.metadata_log
        return logs if own is None or own.log_dir is not directory else {**logs, (own.topic, own.partition): own}

    def _checkpoint_offsets(self, directory: LogDir, name: str) -> dict[TopicPartition, int | None]:
        offset_of = _CHECKPOINTED[name]
        kept = self._missing_starts.get(directory, {}) if name == checkpoint.LOG_START_OFFSET else {}
        return {**kept, **{key: offset_of(log) for key, log in self._all_logs(directory).items()}}

    def _recovery_point_lowered(self, directory: LogDir, is_start_lower: bool = False) -> None:
        names = [checkpoint.LOG_START_OFFSET] if is_start_lower else []
        try:
            directory.checkpoints.write_now([*names, checkpoint.RECOVERY_POINT])
            if self.cleaner is not None:
                self.cleaner.log_was_cut(directory)
        except OSError as error:
            raise directory.fail(error) from error

    def check_retention(self, now_ms: int) -> None:
        """Delete old segments of all logs that the cleaner does not handle.

        Called every `log.retention.check.interval.ms` (5 min).
        """

        def work(log: PartitionLog) -> bool:
            if self._delete_segments(log, partial(log.delete_old_segments, now_ms)):
                return True
            if log.is_deletion_waiting:
                self._deletions.do(self._delete_after_sync(log))
            return False

        self._begin_round("retention", work)

    def _delete_segments(self, log: PartitionLog, delete: Callable[[], int]) -> bool:
        """Call `delete` unless the cleaner is responsible for the log. Returns whether it deleted any segment."""
        if self.cleaner is not None and self.cleaner.does_retention_of(log):
            return False
        try:
            return delete() > 0
        except KafkaError as error:
            _logger.warning("%s-%d: %s", log.topic, log.partition, error.message)
            return False

    def _delete_after_sync(self, log: PartitionLog) -> Iterator[Reply[None] | None]:
        # A file in use can delay the jobs indefinitely. In that case the next retention check deletes the segments.
        if self._is_served(log) and log.is_deletion_waiting and log.jobs.waiting is None:
            yield log.jobs.finished()
        while self._is_served(log) and self._delete_segments(log, log.delete_segments_below_start):
            yield None

    def set_producer_id_expiration(self, expiration_ms: int) -> None:
        """Set `producer.id.expiration.ms`, which also applies to producers loaded from snapshots."""
        for directory in self.directories:
            directory.producer_id_expiration_ms = expiration_ms

    def remove_expired_producers(self, now_ms: int) -> None:
        """Expire idle producers in all logs. Called every `producer.id.expiration.check.interval.ms` (10 min)."""
        self._begin_round("producers", lambda log: log.remove_expired_producers(now_ms))

    def set_ages(self, ages: LogAges) -> Iterator[None]:
        """Set the artificial ages that tests add to the records of logs.

        This generator yields to the event loop after every few logs.
        """
        for directory in self.directories:
            directory.ages = ages
        for logs in in_parts([*self.logs.values(), *self.futures.values()], _LOGS_PER_STEP):
            for log in logs:
                log.ages_changed()
            yield

    def rounds_done(self) -> Reply[None]:
        """Return a reply that resolves when the periodic work in progress is done."""
        done: Reply[None] = Reply()
        self._rounds.drained().then(lambda _: self._deletions.drained().then(done.resolve))
        return done

    def flush_due(self, now_ms: int) -> None:
        """Flush the logs whose `flush.ms` has passed.

        Called every `log.flush.scheduler.interval.ms`, if that is set.
        """
        self._begin_round("flush", lambda log: log.flush_if_due(now_ms))

    def _begin_round(self, kind: str, work: Callable[[PartitionLog], bool | None]) -> None:
        """Start a round that calls `work` on every log.

        Because there may be thousands of logs, only a few are handled per step.

        Nothing happens if the previous round of this `kind` is still running. If `work` returns True, it is called
        again for the same log.
        """
        if kind not in self._running_rounds:
            self._running_rounds.add(kind)
            self._rounds.do(self._round(kind, work))

    def _round(self, kind: str, work: Callable[[PartitionLog], bool | None]) -> Iterator[None]:
        try:
            for number, log in enumerate(list(self.logs.values())):
                if number and number % _LOGS_PER_STEP == 0:
                    yield None
                while self._is_served(log) and work(log):
                    yield None
        finally:
            self._running_rounds.discard(kind)

    def _is_served(self, log: PartitionLog) -> bool:
        return log.log_dir.failure is None and self.logs.get((log.topic, log.partition)) is log

    def describe(self) -> list[LogDirDescription]:
        """Return every directory with its disk space and partitions, for DescribeLogDirs."""
        return [self._describe(directory) for directory in self.directories if directory.holds_partitions]

    def _describe(self, directory: LogDir) -> LogDirDescription:
        if directory.failure is None:
            try:
                total, usable = directory.disk.space(directory.path)
            except OSError as error:
                directory.fail(error)
            else:
                logs = [(key, log) for key, log in self.logs_in[directory].items() if self.logs.get(key) is log]
                partitions = {key: (log.size_bytes, log.log_end_offset) for key, log in logs}
                return LogDirDescription(directory.path, errors.NONE, total, usable, partitions)
        return LogDirDescription(directory.path, errors.KAFKA_STORAGE_ERROR, -1, -1, {})

    # -- shutdown --

    def close(self, broker_epoch: int = UNKNOWN_BROKER_EPOCH) -> dict[LogDir, str]:
        """Shut down cleanly: wait for the threads, close all logs, write the checkpoints and release the locks.

        Return the directories that are not clean afterwards, each with the reason. If `load` has not finished, a
        directory that was shut down cleanly before keeps that status, because nothing in it has changed.
        """
        self._rounds.close()
        self._deletions.close()
        if self.cleaner is not None:
            self.cleaner.close()
        self.writer.close()
        for directory in self.directories:
            for log in self._all_logs(directory).values():
                log.jobs.resume()
                if log.truncation.cuts:
                    with suppress(KafkaError):
                        log.truncation.settle()
        self.flusher.close()
        reasons = {}
        for directory in self.directories:
            directory.on_failure = None  # nothing reacts to failures now, and threads close the logs
            try:
                self._deleted.rename_now(directory)
                self._close_logs(directory)
                if directory.failure is not None:
                    continue
                if self._is_loaded:
                    directory.checkpoints.write_now()
                    directory.write_clean_shutdown(broker_epoch)
                else:
                    self._restore_clean_shutdown(directory)
            except KafkaError as error:
                reasons[directory] = error.message or str(error)
            except OSError as error:
                reasons[directory] = directory.fail(error).message or str(error)
            finally:
                directory.release()
        for directory, reason in reasons.items():
            _logger.error("could not close log directory %s cleanly: %s", directory.path, directory.reason or reason)
        return reasons | {each: each.reason for each in self.directories if each.failure is not None}

    def _close_logs(self, directory: LogDir) -> None:
        """Close logs in parallel, because most of the time is spent waiting for syncs. Raises KafkaError or OSError."""
        syncs = SyncGroup(directory.disk)
        closings = []
        for log in list(self._all_logs(directory).values()):
            closing: Reply[None] = Reply()
            closings.append(closing)
            if log.jobs.waiting is None and not log.truncation.cuts:
                self.flusher.submit(partial(log.close, syncs), closing.resolve, lane=log.directory)
            else:  # the next startup recovers the log
                log.close_files()
                closing.resolve(FileInUse(errors.KAFKA_STORAGE_ERROR, f"a file of {log.directory} is in use"))
        self.flusher.close()
        syncs.finish()  # also if one log has failed, so that the records of the others are durable
        for closing in closings:
            closing.result()

    def release(self) -> None:
        """Free the threads, files and locks without writing anything, as the system does for a killed process."""
        self._rounds.close()
        self._deletions.close()
        if self.cleaner is not None:
            self.cleaner.close()
        halt_threads(self.writer)
        halt_threads(self.flusher)
        for directory in self.directories:
            directory.on_failure = None
            for log in self._all_logs(directory).values():
                with suppress(OSError):
                    log.segments.close()
            directory.release()


def _by_partition(logs: Iterable[PartitionLog]) -> Iterable[list[PartitionLog]]:
    """Group the logs of the online directories by partition."""
    copies: dict[TopicPartition, list[PartitionLog]] = {}
    for log in logs:
        if not log.is_offline:
            copies.setdefault((log.topic, log.partition), []).append(log)
    return copies.values()
