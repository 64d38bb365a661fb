"""Lets many files share macOS's full syncs, each of which takes milliseconds (see `disk.DriveCache`).

A `SyncGroup` only sends its files to the drive's cache. `finish` then needs at most two full syncs per device:

1. The first persists all that was sent, including the temporary files of `write_atomic`.
2. The temporary files are renamed, and the second persists their new names.

So a replaced file gets its name only after its own content and the rest of the group are durable. Until `finish`
returns, a power cut can lose any other part of the group, in any order. If the disk has only one kind of sync, each
call syncs at once.
"""

from __future__ import annotations

import errno
import threading
from collections import deque
from contextlib import closing, suppress
from functools import partial
from os.path import dirname
from typing import TYPE_CHECKING

from klamm.log.disk.disk import is_busy
from klamm.system.descriptors import is_out_of_descriptors

if TYPE_CHECKING:
    from collections.abc import Callable

    from klamm.log.disk.disk import Disk, File


class SyncGroup:
    """Syncs that are complete once `finish` has returned. Several threads may add to a group. Methods raise OSError."""

    __slots__ = ("_cache", "_directories", "_disk", "_failures", "_files", "_replaced")

    def __init__(self, disk: Disk) -> None:
        self._disk = disk
        self._cache = disk.drive_cache
        self._failures = {} if self._cache is None else self._cache.failures()
        self._files: dict[int, list[str]] = {}
        """The paths of the sent files, by device."""
        self._directories: dict[int, str] = {}
        """The path of one sent directory for each device."""
        self._replaced: dict[str, None] = {}
        """The paths whose temporary files wait for their rename."""

    def sync_file(self, file: File) -> None:
        if self._cache is None:
            file.fsync()
        else:
            self._files.setdefault(self._cache.send_file(file), []).append(file.path)

    def sync_path(self, path: str) -> None:
        """Sync a file through a new descriptor, because the log may close its own at any time.

        If the file has been deleted, its directory is synced instead. Otherwise a power cut could bring back a torn
        segment, and recovery would remove the segments after it.
        """
        if (file := self._open(path)) is not None:
            with closing(file):
                self.sync_file(file)
        else:
            with suppress(FileNotFoundError):
                self.sync_directory(dirname(path))

    def sync_directory(self, path: str) -> None:
        if self._cache is None:
            self._disk.fsync_directory(path)
        else:
            self._directories[self._cache.send_directory(path)] = path

    def write_atomic(self, path: str, data: bytes) -> None:
        """Replace a file like `Disk.write_atomic`. Reads may return the old content until `finish`."""
        if self._cache is None:
            self._disk.write_atomic(path, data)
            return
        with closing(self._disk.open(f"{path}.tmp", create=True)) as file:
            file.truncate(0)
            file.pwrite(data, 0)
            self.sync_file(file)
        self._replaced[path] = None

    def finish(self) -> None:
        self._persist()
        for path in self._replaced:
            self._disk.rename(f"{path}.tmp", path)
        for directory in dict.fromkeys(map(dirname, self._replaced)):
            self.sync_directory(directory)
        self._persist()

    def _persist(self) -> None:
        """Make one full sync on each device to which something was sent."""
        files, self._files = self._files, {}
        directories, self._directories = self._directories, {}
        for device in sorted(files.keys() | directories.keys()):
            # Prefer a file, because some file systems cannot sync a directory. Files may have moved by now.
            file = next(filter(None, map(self._open, files.get(device, ()))), None)
            if file is not None:
                with closing(file):
                    file.fsync()
            else:
                self._sync_nearest_directory(directories.get(device) or dirname(files[device][0]))
            if self._cache is not None and self._cache.failures(waits=True).get(device) != self._failures.get(device):
                path = directories.get(device) or files[device][0]
                raise OSError(errno.EIO, "another file's full sync has failed on the same device", path)

    def _sync_nearest_directory(self, path: str) -> None:
        """Fully sync a directory, or its nearest parent if it has been renamed or deleted."""
        while not self._disk.is_directory(path) and dirname(path) != path:
            path = dirname(path)
        self._disk.fsync_directory(path)

    def _open(self, path: str) -> File | None:
        with suppress(FileNotFoundError):
            return self._disk.open(path)
        return None


def sync_together(disk: Disk, work: Callable[[SyncGroup], object]) -> None:
    """Call `work` with a new group, and finish the group. Raises OSError."""
    syncs = SyncGroup(disk)
    work(syncs)
    syncs.finish()


class SharedWrites:
    """Group commit for small files that separate jobs replace, such as the `partition.metadata` of new partitions.

    The first job that runs writes the files of all waiting jobs in one `SyncGroup`. Each job still ends only when its
    own file is durable, so the later jobs of its log can rely on that.
    """

    def __init__(self) -> None:
        self._waiting: deque[_Write] = deque()
        self._lock = threading.Lock()

    def job(self, disk: Disk, path: str, data: bytes) -> Callable[[], None]:
        """Return a job that does `disk.write_atomic(path, data)`. The file may be written before the job runs."""
        if disk.drive_cache is None:
            return partial(disk.write_atomic, path, data)  # parallel syncs are faster if they cannot be shared
        write = _Write(path, data)
        self._waiting.append(write)
        return partial(self._run, disk, write)

    def _run(self, disk: Disk, write: _Write) -> None:
        with self._lock:
            while not write.is_taken:  # a failed group may end before this write
                self._write_waiting(disk)
        if not write.is_durable:
            disk.write_atomic(write.path, write.data)

    def _write_waiting(self, disk: Disk) -> None:
        syncs = SyncGroup(disk)
        taken = []
        try:
            while self._waiting:
                write = self._waiting.popleft()
                write.is_taken = True
                taken.append(write)
                syncs.write_atomic(write.path, write.data)
            syncs.finish()
        except OSError as error:
            # A deleted partition or a file in use concerns only one job. Each job then writes its own file, and so
            # gets its own error.
            if not (isinstance(error, FileNotFoundError) or is_busy(error) or is_out_of_descriptors(error)):
                raise
        else:
            for write in taken:
                write.is_durable = True


class _Write:
    __slots__ = ("data", "is_durable", "is_taken", "path")

    def __init__(self, path: str, data: bytes) -> None:
        self.path = path
        self.data = data
        self.is_taken = False
        self.is_durable = False
