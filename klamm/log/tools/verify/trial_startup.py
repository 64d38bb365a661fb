"""Predicts what startup does to a damaged log, by running the broker's own recovery without changing any file."""

from __future__ import annotations

import errno
import logging
from contextlib import closing
from typing import TYPE_CHECKING, cast

from klamm.kproto.uuids import METADATA_TOPIC_ID
from klamm.log.disk.disk import ReadOnlyDisk
from klamm.log.disk.log_dir import LogDir
from klamm.log.disk.memory_disk import MemoryDisk
from klamm.log.log_config import LogConfig
from klamm.log.partition import recovery
from klamm.runtime.clock import StoppedClock
from klamm.runtime.entropy import SystemEntropy
from klamm.runtime.io_thread import InlineIo
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from klamm.log.disk.disk import Disk, File


class Startup(NamedTuple):
    """The result of a trial startup of one log."""

    sizes: dict[str, int]
    """The sizes of the segments afterwards, by path."""
    instead: str | None = None
    """What happens instead, if the log is not opened."""


def try_startup(directory: str, *, is_clean: bool, recovery_point: int, log_start_offset: int) -> Startup:
    """Open the log as startup would, and return what is left of its segments. Raises OSError."""
    io = InlineIo()
    disk = cast("Disk", _TrialDisk())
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
    except OSError as error:
        if error.errno != errno.EROFS:
            raise
        return Startup({}, "not known, because startup first finishes an interrupted compaction")
    finally:
        logger.setLevel(level)
    return Startup({segment.path: segment.size for segment in log.segments})


class _TrialDisk:
    """Reads the files of one directory, and keeps all changes in memory. A rename fails with EROFS."""

    is_memory = False
    drive_cache = None

    def __init__(self) -> None:
        self._real = ReadOnlyDisk()
        self._memory = MemoryDisk(StoppedClock())
        self._replaced: set[str] = set()
        """The paths that were written or removed. Only `_memory` knows their state."""
        self.list_directory = self._real.list_directory
        self.rename = self._real.rename

    def _locate(self, path: str) -> tuple[Disk, str]:
        if path in self._replaced:
            return self._memory, path[path.rindex("/") :]
        return self._real, path

    def exists(self, path: str) -> bool:
        disk, name = self._locate(path)
        return disk.exists(name)

    def size(self, path: str) -> int:
        disk, name = self._locate(path)
        return disk.size(name)

    def read(self, path: str) -> bytes:
        disk, name = self._locate(path)
        return disk.read(name)

    def open(self, path: str, *, create: bool = False) -> File:
        if create and not self.exists(path):
            self._replaced.add(path)
        disk, name = self._locate(path)
        if disk is self._real:
            return cast("File", _UnchangedFile(self._real, path))
        return disk.open(name, create=create)

    def write_atomic(self, path: str, data: bytes) -> None:
        self._replaced.add(path)
        disk, name = self._locate(path)
        disk.write_atomic(name, data)

    def remove(self, path: str, *, wait: bool = True) -> None:
        self._replaced.add(path)
        disk, name = self._locate(path)
        disk.remove(name)

    def fsync_directory(self, path: str) -> None:
        pass


class _UnchangedFile:
    """A segment file that ignores truncation. Recovery keeps the new size itself.

    Each read opens the file again, because recovery keeps all segments open, which can exceed the descriptor limit.
    """

    def __init__(self, disk: ReadOnlyDisk, path: str) -> None:
        self.path = path
        self._disk = disk

    def size(self) -> int:
        return self._disk.size(self.path)

    def pread(self, size: int, position: int) -> bytes:
        with closing(self._disk.open(self.path)) as file:
            return file.pread(size, position)

    def view(self) -> memoryview:
        with closing(self._disk.open(self.path)) as file:
            return file.view()

    def truncate(self, size: int) -> None:
        pass

    def fsync(self) -> None:
        pass

    def close(self) -> None:
        pass
