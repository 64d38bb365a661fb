"""A cleaner thread and the pass that it runs."""

from __future__ import annotations

from collections.abc import Generator
from typing import TYPE_CHECKING

from klamm.log.cleaner.offset_map import OffsetMap

if TYPE_CHECKING:
    from klamm.log.cleaner.child import ChildPass, CleanerChild
    from klamm.log.cleaner.cleaning import CleanedGroup, Pass
    from klamm.log.cleaner.plan import CleanerSettings, Dirtiness
    from klamm.log.disk.checkpoint import TopicPartition
    from klamm.log.partition.partition_log import PartitionLog
    from klamm.log.segment.segment import LogSegment
    from klamm.runtime.clock import Timer
    from klamm.runtime.io_thread import IoThread
    from klamm.runtime.steps import Lane


class CleaningAborted(Exception):
    """The log of a running pass has changed, or the cleaner stops."""


class Worker:
    """One cleaner thread."""

    def __init__(self, thread: IoThread, lane: Lane, settings: CleanerSettings) -> None:
        self.thread = thread
        self.lane = lane
        """For its work on the event loop."""
        self.child: CleanerChild | None = None
        self.map = OffsetMap(settings.map_bytes, settings.load_factor)
        self.cleaning: Cleaning | None = None
        self.timer: Timer | None = None
        self.is_stopped = False

    def stop(self) -> None:
        """Abort the running pass, and start no other."""
        self.is_stopped = True
        self.lane.close()
        if self.timer is not None:
            self.timer.cancel()
        if self.cleaning is not None:
            self.cleaning.is_aborted = True

    def close(self) -> None:
        """Wait for the thread, and end the child process."""
        self.thread.close()
        if self.child is not None:
            self.child.close()


class Cleaning:
    """A running pass over a log."""

    def __init__(self, key: TopicPartition, log: PartitionLog, dirt: Dirtiness, segments: list[LogSegment]) -> None:
        self.key = key
        self.log = log
        self.dirt = dirt
        self.segments = {segment.base_offset: (segment, segment.size) for segment in segments}
        """The segments that are not replaced yet, with their sizes at the start of the pass."""
        self.run: Pass | ChildPass
        self.steps: Generator[CleanedGroup, None, None] = _no_groups()
        self.group: CleanedGroup | None = None
        self.is_aborted = False

    def step(self) -> None:
        """Clean the next group, on the cleaner's thread. After the last one, sync the names of the replaced segments.

        Otherwise a crash could undo the renames of segments that the checkpoint declares clean.
        """
        self.group = next(self.steps, None)
        if self.group is None:
            self.log.log_dir.disk.fsync_directory(self.log.directory)

    def is_as_planned(self) -> bool:
        """Whether the log still has all segments that are not replaced yet, with the same sizes.

        A running truncation may read them.
        """
        log = self.log
        if log.truncation.cuts:
            return False
        there = {segment.base_offset: segment for segment in log.segments}
        return all(
            there.get(base_offset) is segment and segment.size == size and segment is not log.active_segment
            for base_offset, (segment, size) in self.segments.items()
        )


def _no_groups() -> Generator[CleanedGroup, None, None]:
    yield from ()
