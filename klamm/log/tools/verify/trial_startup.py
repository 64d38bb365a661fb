"""Predicts what startup does to a damaged log, by running the broker's own recovery without changing any file."""

from __future__ import annotations

import logging

from klamm.kproto.uuids import METADATA_TOPIC_ID
from klamm.log.disk.disk import ReadOnlyDisk
from klamm.log.disk.log_dir import LogDir
from klamm.log.disk.staged_disk import StagedDisk
from klamm.log.log_config import LogConfig
from klamm.log.partition import recovery
from klamm.log.partition.swap import swaps_to_finish
from klamm.runtime.clock import StoppedClock
from klamm.runtime.entropy import SystemEntropy
from klamm.runtime.io_thread import InlineIo
from klamm.tuples import NamedTuple


class Startup(NamedTuple):
    """The result of a trial startup of one log."""

    sizes: dict[str, int]
    """The sizes of the segments afterwards, by path."""
    instead: str | None = None
    """What happens instead, if the log is not opened."""


def try_startup(directory: str, *, is_clean: bool, recovery_point: int, log_start_offset: int) -> Startup:
    """Open the log as startup would, and return what is left of its segments. Raises OSError."""
    io, disk = InlineIo(), StagedDisk(_UnsyncedDisk())
    if swaps_to_finish(disk.list_directory(directory)):  # afterwards, a path may name another file
        return Startup({}, "not known, because startup first finishes an interrupted compaction")
    log_dir = LogDir(directory.rpartition("/")[0], disk, StoppedClock(), SystemEntropy(), writer=io, flusher=io)
    logger = logging.getLogger("klamm.log")
    level = logger.level
    logger.setLevel(logging.CRITICAL)  # recovery would warn of changes that are not made
    try:
        log = recovery.open_log(
            log_dir,
            directory,
            "trial",
            0,
            LogConfig(),
            stored_topic_id=METADATA_TOPIC_ID,  # with any id, recovery does not read partition.metadata
            is_clean=is_clean,
            recovery_point=recovery_point,
            log_start_offset=log_start_offset,
        )
    except recovery.MisplacedSegment:
        return Startup({}, "klamm takes the log directory offline, because a batch is below its segment's offset")
    finally:
        logger.setLevel(level)
    return Startup({segment.path: segment.size for segment in log.segments})


class _UnsyncedDisk(ReadOnlyDisk):
    """Ignores the syncs of directories, which `StagedDisk` passes on while it has no change."""

    def fsync_directory(self, path: str) -> None:
        pass
