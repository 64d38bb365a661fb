"""Taking over the logs that were loaded at the start, on the event loop: which of them the node serves."""

from __future__ import annotations

from typing import TYPE_CHECKING

from klamm.kproto.uuids import LOST_DIR
from klamm.log.dirs.leftovers import leave_alone, make_stray
from klamm.log.dirs.survey import take_offline
from klamm.log.disk.log_dir import LogDirError

if TYPE_CHECKING:
    from klamm.log.dirs.loading import Loading
    from klamm.log.dirs.log_dirs import LogDirs
    from klamm.log.disk.log_dir import LogDir
    from klamm.log.partition.partition_log import PartitionLog


class LoadedLogs:
    """The results of a `Loading`, for one call of `take_over`."""

    def __init__(self, log_dirs: LogDirs, loading: Loading) -> None:
        self._log_dirs = log_dirs
        self._loading = loading

    def take_over(self) -> None:
        """Add the logs to `LogDirs`. Raises LogDirError, and any other error that prevents the start."""
        loading = self._loading
        if loading.start_error is not None:
            raise loading.start_error
        for directory, error in loading.failures:
            take_offline(directory, error)
        for log in loading.logs:
            if log.log_dir.failure is None:
                self._add(log)
        for directory, name, parsed in loading.strays:
            if directory.failure is None:
                _make_stray(directory, name, parsed.topic, parsed.partition, "is unknown to the metadata")
        for future in loading.futures:
            self._add_future(future)

    def _add(self, log: PartitionLog) -> None:
        """Serve a loaded log. If two directories have the partition, the metadata decides, unless one is empty."""
        log_dirs = self._log_dirs
        other = log_dirs.get(log.topic, log.partition)
        if other is None:
            log_dirs.add(log)
            return
        home = self._loading.assigned_directory_of(log)
        if bool(log.log_end_offset) != bool(other.log_end_offset) or home == LOST_DIR:
            is_other_valid = other.log_end_offset >= log.log_end_offset
        elif log.topic_id is None or other.topic_id is None:
            is_other_valid = other.topic_id is not None  # the log with a topic id was the one in use
        else:
            homes = [log_dirs.directory_ids[one.log_dir.path] == home for one in (other, log)]
            if not any(homes):
                raise LogDirError(
                    f"{log.topic}-{log.partition} is in {other.log_dir.path} and in {log.log_dir.path}: "
                    "delete the one in the directory that failed last"
                )
            is_other_valid = homes[0]
        if is_other_valid:
            _set_aside(log)
            return
        del other.log_dir.logs[other.topic, other.partition]
        _set_aside(other)
        log_dirs.add(log)

    def _add_future(self, future: PartitionLog) -> None:
        """Continue the move of a partition, if its current log is still the one that moves."""
        current = self._log_dirs.get(future.topic, future.partition)
        if (
            current is not None
            and current.topic_id == future.topic_id
            and current.log_dir is not future.log_dir
            and future.log_dir.failure is None
            and (future.topic, future.partition) not in self._log_dirs.futures
        ):
            self._log_dirs.add_future(future)
        else:
            future.close_files()
            leave_alone(future.directory)

    def directories_to_lower(self) -> list[LogDir]:
        """The directories with a log that ends below its recovery point.

        The checkpoint must be lowered first: it must not cover records that are appended there from now on.
        """
        loading, lowered = self._loading, []
        for plan in loading.plans:
            directory, points = plan.directory, plan.recovery_points
            logs = [log for log in (*loading.logs, *loading.futures) if log.log_dir is directory]
            if any(log.recovery_point < points.get((log.topic, log.partition), 0) for log in logs):
                lowered.append(directory)
        return lowered


def _set_aside(log: PartitionLog) -> None:
    log.close_files()
    name, reason = log.directory.rpartition("/")[2], "is a second copy of a partition in another log directory"
    _make_stray(log.log_dir, name, log.topic, log.partition, reason)


def _make_stray(directory: LogDir, name: str, topic: str, index: int, reason: str) -> None:
    try:
        make_stray(directory, name, topic, index, reason)
    except OSError as error:
        directory.fail(error)
