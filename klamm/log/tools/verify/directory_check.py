"""Checks a data directory: its identity, its checkpoints, and every partition in it."""

from __future__ import annotations

from collections.abc import Callable, Collection
from contextlib import suppress
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Final

from klamm.kproto.request import TopicPartition
from klamm.log.dirs import meta_properties
from klamm.log.dirs.meta_properties import MetaProperties
from klamm.log.disk import checkpoint
from klamm.log.disk.log_dir import CLEAN_SHUTDOWN, LOCK
from klamm.log.tools.dump.data_files import OFFSET_CHECKPOINTS, partition_name
from klamm.log.tools.lost_segments import LostSegments
from klamm.log.tools.verify.findings import ERROR, INFO, WARNING, Finding, Report
from klamm.log.tools.verify.lost_starts import find_lost_starts
from klamm.log.tools.verify.partition_check import PartitionChecked, PartitionSettings, check_partition

if TYPE_CHECKING:
    from klamm.log.disk.disk import Disk

_TRIES_IN_USE: Final = 4
_SET_ASIDE: Final = {
    "delete": ("a deleted partition", "deleted"),
    "future": ("an unfinished move from another log directory", "continued if the replica is on this broker"),
    "stray": ("a partition that was unknown to the metadata at an earlier start", "ignored; delete it manually"),
}


@dataclass
class DirectoryChecked:
    """The result of checking a data directory.

    The keys of `checkpoints` are file names, and the keys of `partitions` are directory names.
    """

    path: str
    is_clean: bool = False
    is_running: bool = False
    properties: MetaProperties | None = None
    checkpoints: dict[str, dict[TopicPartition, int]] = field(default_factory=dict)
    malformed: list[str] = field(default_factory=list)
    """Names of checkpoints with an invalid format."""
    has_recovery_points: bool = False
    """Whether that checkpoint is intact. It then lists each partition that the last clean shutdown has closed."""
    lowered: dict[str, dict[TopicPartition, int]] = field(default_factory=dict)
    """The checkpoint entries that are out of range, with their corrected offsets."""
    lost_starts: dict[TopicPartition, int] = field(default_factory=dict)
    """The log start offsets that a missing or malformed checkpoint has lost, for all partitions of the directory."""
    is_partial: bool = False
    """Whether only some of the directory's partitions were checked."""
    partitions: dict[str, PartitionChecked] = field(default_factory=dict)
    futures: set[TopicPartition] = field(default_factory=set)
    """The partitions that have a future log in this directory. The checkpoint files list these partitions too."""


def is_data_directory(disk: Disk, path: str) -> bool:
    """Return whether `path` is a log directory, as opposed to a single partition's directory."""
    return partition_name(path) is None or disk.exists(f"{path}/{meta_properties.FILE}")


def check_directory(
    disk: Disk,
    path: str,
    report: Report,
    *,
    is_running: bool = False,
    is_deep: bool = False,
    progress: Callable[[int], None] | None = None,
) -> DirectoryChecked:
    """Check a whole data directory, except for the content of the metadata log. Raises OSError."""
    checked = DirectoryChecked(path, is_running=is_running)
    checked.is_clean = disk.exists(f"{path}/{CLEAN_SHUTDOWN}")
    if is_running:
        message = "a broker is running on it: files that it is writing may look unfinished"
        report(Finding(INFO, "in_use", f"{path}/{LOCK}", message, "none"))
    elif not checked.is_clean:
        message = "the last shutdown was unclean"
        report(
            Finding(
                INFO, "unclean_stop", f"{path}/{CLEAN_SHUTDOWN}", message, "logs are read from their recovery points on"
            )
        )
    _check_identity(disk, checked, report)
    for name in OFFSET_CHECKPOINTS:
        _read_checkpoint(disk, checked, name, report)
    names = disk.list_directory(path)
    _check_log_starts(disk, checked, report)
    lost = LostSegments(disk)
    for name in names:
        inner = f"{path}/{name}"
        parsed = partition_name(name) if disk.is_directory(inner) else None
        if parsed is None:
            if disk.is_directory(inner) and name != "remote-log-index-cache":
                recovery = "Kafka and klamm refuse to start"
                report(Finding(ERROR, "odd_directory", inner, "this is not the name of a partition", recovery))
        elif parsed.state is not None:
            message, recovery = _SET_ASIDE[parsed.state]
            report(Finding(INFO, f"{parsed.state}_directory", inner, message, recovery))
            if parsed.state == "future":
                checked.futures.add((parsed.topic, parsed.partition))
        else:
            # A running broker may have deleted the partition and created it again since the checkpoints were read.
            is_lost = not is_running and lost.is_lost(inner)
            _add_partition(disk, checked, name, report, _settings(checked, name, is_deep, progress, is_lost))
    _check_offsets(checked, report)
    return checked


def check_some_partitions(
    disk: Disk,
    path: str,
    names: Collection[str],
    report: Report,
    *,
    is_lost: Callable[[str], bool],
    is_running: bool = False,
    is_deep: bool = False,
    progress: Callable[[int], None] | None = None,
) -> DirectoryChecked:
    """Check the named partitions of a data directory, and their checkpoint entries. Raises OSError."""
    checked = DirectoryChecked(path, disk.exists(f"{path}/{CLEAN_SHUTDOWN}"), is_running, is_partial=True)
    for name in OFFSET_CHECKPOINTS:
        with suppress(OSError):  # the user may have access to the partition only
            _read_checkpoint(disk, checked, name, report)
    with suppress(OSError):
        _check_log_starts(disk, checked, report)
    for name in names:
        has_lost_segments = not is_running and is_lost(f"{path}/{name}")
        _add_partition(disk, checked, name, report, _settings(checked, name, is_deep, progress, has_lost_segments))
    _check_offsets(checked, report)
    return checked


def _add_partition(
    disk: Disk, checked: DirectoryChecked, name: str, report: Report, settings: PartitionSettings
) -> None:
    check = _check_in_use if checked.is_running else check_partition
    partition = check(disk, f"{checked.path}/{name}", settings, report)
    if partition is not None:
        checked.partitions[name] = partition


def _check_in_use(disk: Disk, path: str, settings: PartitionSettings, report: Report) -> PartitionChecked | None:
    """Check a partition that a broker is writing. Return None if the partition was deleted.

    A write in progress can look like damage. The check is therefore repeated, and only the findings that persist are
    reported.
    """
    before: set[tuple[str, str, int | None]] | None = None
    findings: list[Finding] = []
    checked = PartitionChecked()
    for _ in range(_TRIES_IN_USE):
        findings.clear()
        try:
            checked = check_partition(disk, path, settings, findings.append)
        except FileNotFoundError:
            if not disk.exists(path):
                return None
            continue  # a segment was deleted
        wrong = {(f.code, f.file, f.offset) for f in findings if f.severity != INFO}
        before = wrong if before is None else before & wrong
        if not before:
            break
    for finding in findings:
        if finding.severity == INFO or (finding.code, finding.file, finding.offset) in (before or ()):
            report(finding)
    return checked


def _settings(
    checked: DirectoryChecked,
    name: str,
    is_deep: bool,
    progress: Callable[[int], None] | None,
    has_lost_segments: bool,
) -> PartitionSettings:
    topic, _, index = name.rpartition("-")
    key = topic, int(index)
    recovery_points = checked.checkpoints.get(checkpoint.RECOVERY_POINT, {})
    is_unlisted = key not in recovery_points and topic != checkpoint.METADATA_TOPIC
    was_put_back = is_unlisted and checked.has_recovery_points
    return PartitionSettings(
        is_clean=checked.is_clean and not was_put_back,
        is_running=checked.is_running,
        is_deep=is_deep,
        recovery_point=recovery_points.get(key, 0),
        high_watermark=checked.checkpoints.get(checkpoint.HIGH_WATERMARK, {}).get(key, 0),
        log_start_offset=checked.checkpoints.get(checkpoint.LOG_START_OFFSET, {}).get(key, 0),
        cleaned_offset=checked.checkpoints.get(checkpoint.CLEANER_OFFSET, {}).get(key, 0),
        lost_start_offset=checked.lost_starts.get(key, 0),
        progress=progress,
        has_lost_segments=has_lost_segments,
    )


def _check_identity(disk: Disk, checked: DirectoryChecked, report: Report) -> None:
    path = f"{checked.path}/{meta_properties.FILE}"
    try:
        checked.properties = meta_properties.read(disk, path)
    except meta_properties.InvalidMetaProperties as error:
        report(Finding(ERROR, "malformed_meta_properties", path, error.reason, "Kafka and klamm refuse to start"))
        return
    if checked.properties is None:
        message = "the directory is not formatted"
        report(Finding(ERROR, "missing_meta_properties", path, message, "Kafka refuses it; klamm formats it"))


def _read_checkpoint(disk: Disk, checked: DirectoryChecked, name: str, report: Report) -> None:
    path = f"{checked.path}/{name}"
    try:
        checked.checkpoints[name] = checkpoint.read_offsets(disk, path)
        checked.has_recovery_points |= name == checkpoint.RECOVERY_POINT and checkpoint.is_complete(disk, path)
    except checkpoint.MalformedCheckpoint as error:
        checked.malformed.append(name)
        recovery = "klamm ignores it; Kafka takes the log directory offline or ignores it, depending on the file"
        report(Finding(ERROR, "malformed_checkpoint", path, error.reason, recovery))
    except OSError as error:
        error.filename = path  # an error from reading an open file has no name
        raise


def _check_log_starts(disk: Disk, checked: DirectoryChecked, report: Report) -> None:
    path = f"{checked.path}/{checkpoint.LOG_START_OFFSET}"
    is_missing = not disk.exists(path)
    if checked.is_running or not (is_missing or checkpoint.LOG_START_OFFSET in checked.malformed):
        return
    ends = checked.checkpoints.get(checkpoint.HIGH_WATERMARK, {})
    if is_missing and ends:
        recovery = "each log starts with its first segment, so deleted records may become readable"
        report(Finding(INFO, "missing_checkpoint", path, "the file is missing", recovery))
    checked.lost_starts = find_lost_starts(disk, checked.path, ends)
    for (topic, index), offset in sorted(checked.lost_starts.items()):
        message = f"{topic}-{index} started at offset {offset}, but startup cannot read that from this file"
        report(Finding(ERROR, "lost_log_start", path, message, "the deleted records below it become readable", offset))


_TOO_HIGH: Final = {
    checkpoint.RECOVERY_POINT: (WARNING, "replaced by the end of the log"),
    checkpoint.HIGH_WATERMARK: (WARNING, "replaced by the end of the log"),
    checkpoint.LOG_START_OFFSET: (ERROR, "the log restarts at that offset, and its records are deleted"),
    checkpoint.CLEANER_OFFSET: (WARNING, "the cleaner starts at the beginning of the log"),
}


def _check_offsets(checked: DirectoryChecked, report: Report) -> None:
    for name, offsets in checked.checkpoints.items():
        path = f"{checked.path}/{name}"
        severity, recovery = _TOO_HIGH[name]
        for (topic, index), offset in sorted(offsets.items()):
            partition = checked.partitions.get(f"{topic}-{index}")
            if partition is None and (checked.is_partial or (topic, index) in checked.futures):
                continue
            if partition is None:
                message = f"{topic}-{index} is not in this directory"
                report(Finding(INFO, "checkpoint_without_partition", path, message, "the entry is removed"))
            elif offset > partition.end_offset and not checked.is_running and not partition.has_lost_segments:
                message = f"{topic}-{index} has {offset}, its log ends at {partition.end_offset}"
                report(Finding(severity, "checkpoint_beyond_log", path, message, recovery, offset))
                checked.lowered.setdefault(name, {})[topic, index] = partition.end_offset
            elif offset < 0:
                message = f"{topic}-{index} has {offset}"
                report(Finding(WARNING, "negative_checkpoint", path, message, "replaced by 0", offset))
                checked.lowered.setdefault(name, {})[topic, index] = 0
