"""Scans the log directories at startup.

The scan changes no files, so the node can still refuse to start afterwards and leave everything as it was.
"""

from __future__ import annotations

import logging
from collections import Counter
from collections.abc import Callable, Container, Mapping
from itertools import chain
from typing import TYPE_CHECKING, Final

from klamm.kproto.records import LOG_OVERHEAD
from klamm.log.dirs.leftovers import (
    DELETE_SUFFIX,
    FUTURE_SUFFIX,
    STRAY_SUFFIX,
    PartitionName,
    begin_delete,
    make_stray,
    parse_name,
    promote,
    resume,
    topic_id_of,
)
from klamm.log.disk import checkpoint
from klamm.log.disk.checkpoint import METADATA_TOPIC
from klamm.log.disk.log_dir import LogDir, LogDirError
from klamm.log.partition.swap import SWAP_SUFFIX
from klamm.log.segment.segment_file import DELETED_SUFFIX, LOG_SUFFIX, file_stem
from klamm.runtime.steps import in_parts
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from klamm.kproto.request import TopicPartition
    from klamm.log.disk.disk import Disk

_logger = logging.getLogger(__name__)

_NOT_OURS: Final = (f"{METADATA_TOPIC}-0", "remote-log-index-cache")
"""Subdirectories of a Kafka log directory that are not loaded as partitions."""
REFILLING: Final = "klamm.refilling"
"""The name of the file that marks a partition directory as the replacement of a lost replica.

The file is removed when the replica is in sync again. Kafka ignores it.
"""
_FIRST_SEGMENT: Final = file_stem(0) + LOG_SUFFIX
_SEGMENT_SUFFIXES: Final = (LOG_SUFFIX, LOG_SUFFIX + SWAP_SUFFIX, LOG_SUFFIX + DELETED_SUFFIX)
"""An interrupted compaction can leave only `.log.swap` files, and an interrupted truncation only `.log.deleted`."""

AssignedDirectory = Callable[[str, int, bytes | None], bytes | None]
"""A function that returns the id of the log directory to which the metadata assigns a replica.

Its arguments are the topic, the partition, and the topic id stored on disk (or None). It returns None if the metadata
has no such replica on this node.
"""


class DirectoryPlan(NamedTuple):
    """What to load from one log directory."""

    directory: LogDir
    is_clean: bool
    names: list[tuple[str, PartitionName]]
    recovery_points: dict[TopicPartition, int]
    log_starts: dict[TopicPartition, int]
    high_watermarks: dict[TopicPartition, int]
    cleaned: dict[TopicPartition, int]
    unchecked: set[TopicPartition]
    """The logs that the last shutdown did not close. Recovery reads each of them from its first offset."""


class _PartitionDir(NamedTuple):
    """A partition directory that the scan has found."""

    plan: DirectoryPlan
    name: str
    parsed: PartitionName

    @property
    def key(self) -> TopicPartition:
        return self.parsed.topic, self.parsed.partition

    @property
    def path(self) -> str:
        return f"{self.plan.directory.path}/{self.name}"


class DirectoryScan:
    """The partition directories and checkpoints that a node has on disk.

    Creating the object only reads them. `prepare` then renames directories as needed for loading.
    """

    def __init__(self, directories: Mapping[LogDir, bool], assigned_directory: AssignedDirectory | None) -> None:
        """Scan the directories. A directory that fails goes offline and gets no plan. Raises LogDirError.

        `directories` maps each directory to whether it was shut down cleanly.
        """
        self.plans: list[DirectoryPlan] = []
        self.assigned_directory = assigned_directory
        self.futures: dict[TopicPartition, list[LogDir]] = {}
        """The log directories that have a future log, for each replica of this node."""
        self.moved: set[TopicPartition] = set()
        """The replicas that have a `-future` or `-delete` directory, as a move leaves them.

        The log of such a replica may be in another directory than the metadata says.
        """
        self._strays: dict[TopicPartition, list[_PartitionDir]] = {}
        """The non-empty `-stray` directories whose replicas the metadata does assign to this node."""
        self._emptied: dict[TopicPartition, list[_PartitionDir]] = {}
        """The partition directories whose segment files were deleted by something other than the broker."""
        self._dropped: list[_PartitionDir] = []
        self._others: list[_PartitionDir] = []
        self._garbage: dict[LogDir, list[str]] = {}
        """The paths of the `-delete` directories whose partitions this node no longer has."""
        for directory, is_clean in directories.items():
            try:
                if directory.failure is None:
                    self._read(directory, is_clean)
            except OSError as error:
                take_offline(directory, error)
        self.plans = [plan for plan in self.plans if plan.directory.failure is None]
        self._has_offline = len(self.plans) < len(directories)
        self._returning = [strays[0] for strays in self._strays.values() if self._is_only_copy(strays)]

    @property
    def present(self) -> set[TopicPartition]:
        """The partitions that have a directory, not counting future logs."""
        keys = {parsed[:2] for plan in self.plans for _, parsed in plan.names if not parsed.suffix}
        return keys | {entry.key for entry in self._returning}

    def plans_of_duplicates(self) -> list[DirectoryPlan]:
        """Return the plans for only those partitions that have a directory in several log directories."""
        if len(self.plans) < 2:
            return []
        counts = Counter(parsed for plan in self.plans for _, parsed in plan.names if not parsed.suffix)
        for entry in self._returning:
            del counts[PartitionName(*entry.key)]  # the stray replaces them all
        plans = []
        for plan in self.plans:
            repeated = [(name, parsed) for name, parsed in plan.names if counts[parsed] > 1]
            plans.append(plan._replace(names=repeated))
        return [plan for plan in plans if plan.names]

    def _read(self, directory: LogDir, is_clean: bool) -> None:
        disk = directory.disk
        plan = DirectoryPlan(
            directory,
            is_clean,
            [],
            directory.read_checkpoint(checkpoint.RECOVERY_POINT),
            directory.read_checkpoint(checkpoint.LOG_START_OFFSET),
            directory.read_checkpoint(checkpoint.HIGH_WATERMARK),
            directory.read_checkpoint(checkpoint.CLEANER_OFFSET),
            set(),
        )
        self.plans.append(plan)
        for name in disk.list_directory(directory.path):
            path = f"{directory.path}/{name}"
            if self._is_garbage(name):
                self._garbage.setdefault(directory, []).append(path)
                continue
            if name in _NOT_OURS or not disk.is_directory(path):
                continue
            parsed = parse_name(name)
            if parsed is None:
                raise _not_a_partition(path)
            key = parsed[:2]
            if parsed.suffix:
                self._add_suffixed(_PartitionDir(plan, name, parsed))
            elif has_lost_segments(disk, path, plan.log_starts.get(key, 0), plan.recovery_points.get(key, 0)):
                self._emptied.setdefault(key, []).append(_PartitionDir(plan, name, parsed))
            else:
                plan.names.append((name, parsed))

    def _is_garbage(self, name: str) -> bool:
        """Decide by the name alone, because tests may have deleted thousands of topics just before a restart."""
        if self.assigned_directory is None or not name.endswith(DELETE_SUFFIX):
            return False
        parsed = parse_name(name)
        return parsed is not None and self.assigned_directory(parsed.topic, parsed.partition, None) is None

    def _add_suffixed(self, entry: _PartitionDir) -> None:
        directory, suffix = entry.plan.directory, entry.parsed.suffix
        if suffix == FUTURE_SUFFIX and self.assigned_directory is not None:
            entry.plan.names.append((entry.name, entry.parsed))
            if self._assigned_directory_of(entry) is not None:
                self.futures.setdefault(entry.key, []).append(directory)
                self.moved.add(entry.key)
            return
        self._others.append(entry)
        try:
            if self._assigned_directory_of(entry) is None:
                return
            if suffix != STRAY_SUFFIX:
                self.moved.add(entry.key)
            elif has_records(directory.disk, entry.path):
                self._strays.setdefault(entry.key, []).append(entry)
        except OSError as error:
            _logger.warning("cannot read %s: %s", entry.path, error)

    def _assigned_directory_of(self, entry: _PartitionDir) -> bytes | None:
        """Return the id of the log directory that the metadata assigns to this partition and topic id, or None."""
        topic_id = topic_id_of(entry.plan.directory.disk, entry.path)
        if topic_id is None or self.assigned_directory is None:
            return None
        return self.assigned_directory(*entry.key, topic_id)

    def _is_only_copy(self, strays: list[_PartitionDir]) -> bool:
        """Return whether a stray directory holds the only copy of its partition's records.

        The result is False while any log directory is offline, because that directory may hold another copy.
        """
        first = strays[0]
        if len(strays) > 1 or self._has_offline or first.key in self.futures:
            return False
        topic, partition = first.key
        paths = [(plan.directory.disk, f"{plan.directory.path}/{topic}-{partition}") for plan in self.plans]
        return not any(disk.is_directory(path) and has_records(disk, path) for disk, path in paths)

    def keep_strays_aside(self, may_be_elsewhere: Callable[[TopicPartition], bool]) -> None:
        """Do not restore the strays of partitions whose log may be in a directory that the scan has not seen."""
        self._returning = [entry for entry in self._returning if not may_be_elsewhere(entry.key)]

    def drop_placeholders(self, keys: Container[TopicPartition]) -> None:
        """Mark the empty replacement logs of the partitions in `keys` for deletion by `prepare`. Raises OSError.

        A replacement log is one that was created for a lost replica, and so has a `REFILLING` marker file.
        """
        for plan in self.plans:
            disk = plan.directory.disk
            for name, parsed in list(plan.names):
                if parsed.suffix or (parsed.topic, parsed.partition) not in keys:
                    continue
                entry = _PartitionDir(plan, name, parsed)
                if disk.exists(f"{entry.path}/{REFILLING}") and not has_records(disk, entry.path):
                    plan.names.remove((entry.name, entry.parsed))
                    self._dropped.append(entry)

    def had_records(self, key: TopicPartition) -> bool:
        """Return whether the files suggest that a partition whose directory is missing had records."""
        if key in self._emptied or key in self.futures:
            return True
        for plan in self.plans:
            if plan.is_clean:
                if plan.recovery_points.get(key, 0) > 0 or plan.high_watermarks.get(key, 0) > 0:
                    return True
            # After a crash the offset may be too low, and the entry may be that of a deleted topic with this name.
            elif key in plan.high_watermarks and not any(entry.key == key for entry in self._others):
                return True
        return False

    def closed_end_offset(self, key: TopicPartition) -> int | None:
        """Return the offset at which a partition's log ended at the last shutdown, or None if that was not clean."""
        if self._has_offline or not all(plan.is_clean for plan in self.plans):
            return None
        return max((plan.recovery_points[key] for plan in self.plans if key in plan.recovery_points), default=None)

    def prepare(self, delete_delay_ms: int) -> list[DirectoryPlan]:
        """Prepare the directories for loading, and return a plan of what to load from each. Raises LogDirError.

        This finishes interrupted deletions, and restores the `-stray` directories that are needed again.
        """
        for directory, paths in self._garbage.items():
            for part in in_parts(paths, 100):
                directory.delete_later(part, delete_delay_ms)
        returning = {entry.path for entry in self._returning}
        for entry in self._others:
            if entry.path not in returning:
                resume(entry.plan.directory, entry.name, entry.parsed, delete_delay_ms)
        dropped = {entry.path for entry in self._dropped}
        for entry in chain(*self._emptied.values(), self._dropped):
            try:
                if entry.path in dropped:
                    begin_delete(entry.plan.directory, entry.name, *entry.key, delete_delay_ms)
                else:
                    make_stray(entry.plan.directory, entry.name, *entry.key, "has lost its segments")
            except OSError as error:
                take_offline(entry.plan.directory, error)
        for entry in self._returning:
            entry.plan.unchecked.add(entry.key)
            self._restore(entry, delete_delay_ms)
        return [plan for plan in self.plans if plan.directory.failure is None]

    def _restore(self, entry: _PartitionDir, delete_delay_ms: int) -> None:
        """Make a stray directory the replica's log, and delete the empty log that it replaces."""
        topic, partition = entry.key
        old_name = f"{topic}-{partition}"
        old = old_name, PartitionName(topic, partition)
        for other in self.plans:
            if old in other.names:
                try:
                    begin_delete(other.directory, old_name, topic, partition, delete_delay_ms)
                    other.names.remove(old)
                except OSError as error:
                    take_offline(other.directory, error)
        try:
            promote(entry.plan.directory, entry.name, entry.parsed, "it has the only records of a replica of this node")
            entry.plan.names.append(old)
        except OSError as error:
            take_offline(entry.plan.directory, error)


def check_names(directory: LogDir) -> None:
    """Raise LogDirError if a subdirectory is not a partition. Unlike a scan, this needs no metadata. Raises OSError."""
    for name in directory.disk.list_directory(directory.path):
        path = f"{directory.path}/{name}"
        if name not in _NOT_OURS and parse_name(name) is None and directory.disk.is_directory(path):
            raise _not_a_partition(path)


def _not_a_partition(path: str) -> LogDirError:
    return LogDirError(f"{path} is not a partition directory: move it elsewhere, a log directory must have no others")


def has_lost_segments(disk: Disk, path: str, log_start_offset: int, recovery_point: int) -> bool:
    """Return whether a partition directory has no segment, although its checkpoints show synced records.

    The high watermark is no such evidence, because a power cut can remove a segment that was never synced. Raises
    OSError.
    """
    return recovery_point > log_start_offset and not has_segment(disk, path)


def has_segment(disk: Disk, path: str) -> bool:
    if disk.exists(f"{path}/{_FIRST_SEGMENT}"):
        return True
    return any(name.endswith(_SEGMENT_SUFFIXES) for name in disk.list_directory(path))


def has_records(disk: Disk, path: str) -> bool:
    """Return whether records were ever appended to the log in a partition directory. Raises OSError."""
    names = [name for name in disk.list_directory(path) if LOG_SUFFIX in name]
    if names != [_FIRST_SEGMENT]:
        return bool(names)
    file = disk.open(f"{path}/{_FIRST_SEGMENT}")
    try:
        return any(file.pread(LOG_OVERHEAD, 0))  # a preallocated segment starts with zeros
    finally:
        file.close()


def take_offline(directory: LogDir, error: OSError) -> None:
    """Take a directory offline because its logs could not all be loaded.

    If the cause was a lack of file descriptors, raise LogDirError instead, so that startup fails. Such an error leaves
    the directory online, and the partitions that were not loaded would then start empty and lose their checkpoints.
    """
    failure = directory.fail(error)
    if directory.failure is None:
        raise LogDirError(f"could not load the logs in {directory.path}: {failure.message}")
