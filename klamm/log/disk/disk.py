"""The `Disk` protocol, through which the log accesses all files, and its real implementation.

Only this module opens, reads, writes, syncs, renames and locks files. All other modules are given a `Disk`. Tests can
therefore substitute a disk that fills up, or that loses or tears unsynced writes. `--memory` substitutes a disk without
real files (`memory_disk.py`). Every failure is an `OSError`.

A Windows drive, even when mounted in Linux, cannot rename or remove a file that any program has open. That failure is
reported as EBUSY (`is_busy`). It is the only failure that this module retries, for about a second. If the file is still
in use after that, the caller must retry later.
"""

from __future__ import annotations

import errno
import os
import stat
import threading
from collections.abc import Callable, Mapping
from contextlib import closing, suppress
from typing import Final, Protocol, TypeAlias

from klamm.system.calls import SYSTEM
from klamm.system.descriptors import DESCRIPTORS, importing
from klamm.system.privacy import close_to_others

Buffer: TypeAlias = bytes | bytearray | memoryview
"""Any bytes-like object that can be read without a copy.

Functions modify a buffer in place only if it is a writable `memoryview`.
"""

_native = SYSTEM.native_path
WHOLE_FILE_BYTES_MAX = 1 << 30
"""The size limit for files that are read at once, such as checkpoints, indexes and snapshots. Segments have none."""
_UNKNOWN_SIZE_BYTES = 65536
"""The read size for files in /proc, which report a size of 0."""
_PAUSES_S: Final = (0.001, 0.004, 0.015, 0.03, 0.05, *[0.1] * 9)
"""The pauses, in seconds, between attempts to rename or remove a file that is in use.

The first pauses are short because a virus scanner keeps a file open for only a few milliseconds.
"""
_REFUSALS: Final = frozenset({errno.EACCES, errno.EPERM, errno.EBUSY, errno.ETXTBSY})
"""The errors that Windows, WSL, Docker Desktop, SMB and VirtualBox return for a file in use."""


class File(Protocol):
    """An open file. Positions and sizes are in bytes from the start; there is no cursor."""

    @property
    def path(self) -> str: ...

    def size(self) -> int: ...

    def pwrite(self, data: Buffer, position: int) -> None:
        """Write all of `data` at `position`, extending the file as needed."""
        ...

    def pread(self, size: int, position: int) -> bytes:
        """Read `size` bytes at `position`. The result is shorter only at the end of the file."""
        ...

    def truncate(self, size: int) -> None: ...

    def preallocate(self, size: int) -> None:
        """Extend the file to `size` with zeros, and reserve the space if the file system can."""
        ...

    def fsync(self) -> None: ...

    def view(self) -> memoryview:
        """Return a read-only view of the whole file, which stays valid after the file is closed or removed.

        The file must not be truncated afterwards, because the view may be a memory mapping, and accessing a mapped page
        that no longer exists kills the process.
        """
        ...

    def close(self) -> None: ...


class Lock(Protocol):
    """An exclusive lock on a file, held until `release`."""

    def release(self) -> None: ...


class LockedError(OSError):
    """Another thread or process holds the lock."""


class DriveCache(Protocol):
    """The cheaper of macOS's two kinds of sync. Use it through `sync_group.py`.

    A plain fsync only *sends* data to the device's cache, where a power cut can lose any part of it. A *full sync*
    (`File.fsync`, `Disk.fsync_directory`) also persists everything that was sent to the same device before. Apple's
    fcntl(2) guarantees that for F_FULLFSYNC.
    """

    def send_file(self, file: File) -> int:
        """Send a file's content, and return the number of its device."""
        ...

    def send_directory(self, path: str) -> int:
        """Send a directory's entries, and return the number of its device."""
        ...

    def failures(self, *, waits: bool = False) -> Mapping[int, int]:
        """Return how many full syncs have had an I/O error so far, by device.

        Such a sync may have lost anything in the device's cache, although the next one succeeds. `waits` first waits
        for the running full syncs, because one may have failed before its thread could count that.
        """
        ...


class Disk(Protocol):
    """A file system. Paths are absolute, and parents must exist unless a method says otherwise."""

    @property
    def is_memory(self) -> bool:
        """Whether the disk is in memory.

        If it is, no call waits for a device, so threads for writes and syncs would only add overhead.
        """
        ...

    @property
    def drive_cache(self) -> DriveCache | None:
        """The drive's cache, or None if the disk has only one kind of sync."""
        ...

    def open(self, path: str, *, create: bool = False) -> File:
        """Open for reading and writing. `create` creates a missing file, and keeps the content of an existing one."""
        ...

    def exists(self, path: str) -> bool:
        """Return whether a file or directory exists. Raises OSError if the disk cannot be read."""
        ...

    def is_directory(self, path: str) -> bool: ...

    def size(self, path: str) -> int: ...

    def modified_ms(self, path: str) -> int:
        """Return the file's modification time in ms since the epoch, or 0 if it is unknown."""
        ...

    def set_modified_ms(self, path: str, time_ms: int) -> None: ...

    def list_directory(self, path: str) -> list[str]:
        """Return the sorted names in a directory."""
        ...

    def make_directory(self, path: str) -> None:
        """Create a directory and its parents, unless they exist."""
        ...

    def read(self, path: str) -> bytes:
        """Read a whole file. Raises OSError, on a real disk also if it exceeds `WHOLE_FILE_BYTES_MAX`."""
        ...

    def read_part(self, path: str, position: int, size: int) -> bytes:
        """Read up to `size` bytes at `position`. Unlike `open`, this needs no permission to write the file."""
        ...

    def write_atomic(self, path: str, data: bytes) -> None:
        """Replace a file: after a crash it has either the old or the new content. Syncs the file and its directory."""
        ...

    def close_to_others(self, path: str) -> None:
        """Keep other users out of a directory, as far as the file system can. Does not sync."""

    def protect(self, path: str) -> None:
        """Make a file read-only, as Kafka does with its snapshots (mode 0400). Does not sync.

        Only root can `open` the file afterwards, so use `read` or `read_part`.
        """
        ...

    def rename(self, source: str, target: str, *, wait: bool = True) -> None:
        """Move a file or directory within the file system, replacing an existing file.

        This does not sync (see `fsync_directory`). If the file is in use, the rename is retried for a short time,
        unless `wait` is False.
        """
        ...

    def remove(self, path: str, *, wait: bool = True) -> None:
        """Remove a file if it exists. `wait` works as in `rename`."""
        ...

    def remove_tree(self, path: str) -> None:
        """Remove a directory tree if it exists."""
        ...

    def fsync_directory(self, path: str) -> None: ...

    def lock(self, path: str) -> Lock:
        """Lock a file exclusively, creating it if it is missing. Raises `LockedError` at once if it is locked."""
        ...

    def space(self, path: str) -> tuple[int, int]:
        """Return the (total, usable) bytes of the file system that contains `path`."""
        ...


class InvalidFile(Exception):
    """A file whose content cannot be used. The message is `path`, then `separator`, then `reason`."""

    separator = " "

    def __init__(self, path: str, reason: str) -> None:
        super().__init__(path, reason)
        self.path, self.reason = path, reason

    def __str__(self) -> str:
        return f"{self.path}{self.separator}{self.reason}"


def is_busy(error: BaseException | None) -> bool:
    """Return whether an error only means that some program has the file open, so the disk is healthy."""
    return isinstance(error, OSError) and error.errno == errno.EBUSY


def remove_unless_busy(disk: Disk, path: str) -> bool:
    """Remove a file unless it is in use, and return False if it is in use. Raises OSError.

    Use this only for a file that does no harm if it stays for now.
    """
    try:
        disk.remove(path, wait=False)
    except OSError as error:
        if not is_busy(error):
            raise
        return False
    return True


def write_all(fd: int, data: Buffer, position: int) -> None:
    """Repeat pwrite until all data is written. Signals, quotas or a nearly full disk can cause short writes."""
    written = SYSTEM.write_at(fd, data, position)
    size = len(data)
    if written == size:
        return
    rest = memoryview(data).cast("B")
    while written < size:
        count = SYSTEM.write_at(fd, rest[written:], position + written)
        if count == 0:
            raise OSError(errno.EIO, "write returned 0 bytes")
        written += count


class RealFile:
    """A `File` backed by a file descriptor."""

    __slots__ = ("_fd", "path")

    def __init__(self, path: str, fd: int) -> None:
        self.path = path
        self._fd = fd

    def size(self) -> int:
        return os.fstat(self._fd).st_size

    def pwrite(self, data: Buffer, position: int) -> None:
        if SYSTEM.write_at(self._fd, data, position) != len(data):
            write_all(self._fd, data, position)

    def pread(self, size: int, position: int) -> bytes:
        data = SYSTEM.read_at(self._fd, size, position)
        if len(data) == size or not data:
            return data
        parts = [data]
        have = len(data)
        while have < size and (more := SYSTEM.read_at(self._fd, size - have, position + have)):
            parts.append(more)
            have += len(more)
        return b"".join(parts)

    def truncate(self, size: int) -> None:
        SYSTEM.truncate_file(self._fd, size)

    def preallocate(self, size: int) -> None:
        if size > self.size():
            SYSTEM.extend_file(self._fd, size)

    def fsync(self) -> None:
        SYSTEM.sync_file(self._fd)

    def view(self) -> memoryview:
        size = self.size()
        if size == 0:
            return memoryview(b"")
        return memoryview(SYSTEM.map_file(self._fd, size))

    def close(self) -> None:
        fd, self._fd = self._fd, -1
        if fd >= 0:
            DESCRIPTORS.close(fd)

    def __del__(self) -> None:
        """Close a file that the unfinished work of a killed node has left open."""
        if self._fd >= 0:
            with suppress(OSError):
                os.close(self._fd)  # the garbage collector may run while this thread has the lock of `DESCRIPTORS`


class _RealLock:
    def __init__(self, path: str, fd: int, held: set[str]) -> None:
        self._path = path
        self._fd = fd
        self._held = held

    def release(self) -> None:
        fd, self._fd = self._fd, -1
        if fd >= 0:
            with suppress(OSError):
                SYSTEM.unlock_file(fd)  # closing is not enough if a forked child shares the open file
            DESCRIPTORS.close(fd)
            self._held.discard(self._path)


class _RealDriveCache:
    def send_file(self, file: File) -> int:
        assert isinstance(file, RealFile)
        SYSTEM.send_file(file._fd)
        return os.fstat(file._fd).st_dev

    def send_directory(self, path: str) -> int:
        DESCRIPTORS.use(lambda: SYSTEM.send_directory(path))
        return os.stat(path).st_dev

    def failures(self, *, waits: bool = False) -> Mapping[int, int]:
        if waits:
            SYSTEM.wait_for_full_syncs()
        return SYSTEM.failed_full_syncs()


class RealDisk:
    """A `Disk` backed by the operating system's files."""

    # Where locks belong to the whole process, a second attempt from this process must fail before it opens the file.
    _locked: set[str] = set()

    is_memory = False

    @property
    def drive_cache(self) -> DriveCache | None:
        return _RealDriveCache() if SYSTEM.has_full_syncs() else None

    def open(self, path: str, *, create: bool = False) -> RealFile:
        return RealFile(path, DESCRIPTORS.open(path, os.O_RDWR | (os.O_CREAT if create else 0)))

    def exists(self, path: str) -> bool:
        try:
            os.lstat(_native(path))
        except (FileNotFoundError, NotADirectoryError):
            return False
        return True

    def is_directory(self, path: str) -> bool:
        return os.path.isdir(_native(path))

    def size(self, path: str) -> int:
        return os.stat(_native(path)).st_size

    def modified_ms(self, path: str) -> int:
        return os.stat(_native(path)).st_mtime_ns // 1_000_000

    def set_modified_ms(self, path: str, time_ms: int) -> None:
        os.utime(_native(path), ns=(time_ms * 1_000_000,) * 2)

    def list_directory(self, path: str) -> list[str]:
        return sorted(DESCRIPTORS.use(lambda: os.listdir(_native(path))))

    def make_directory(self, path: str) -> None:
        os.makedirs(_native(path), exist_ok=True)

    def read(self, path: str) -> bytes:
        fd = DESCRIPTORS.open(path, os.O_RDONLY)
        try:
            size = os.fstat(fd).st_size or _UNKNOWN_SIZE_BYTES
            if size > WHOLE_FILE_BYTES_MAX:
                limit = f"the limit of {WHOLE_FILE_BYTES_MAX >> 20} MiB"
                raise OSError(errno.EFBIG, f"{os.path.basename(path)} is larger than {limit}", path)
            parts = [os.read(fd, size)]
            while len(parts[-1]) < size and parts[-1]:
                size -= len(parts[-1])
                parts.append(os.read(fd, size))
        finally:
            DESCRIPTORS.close(fd)
        return b"".join(parts)

    def read_part(self, path: str, position: int, size: int) -> bytes:
        with closing(RealFile(path, DESCRIPTORS.open(path, os.O_RDONLY))) as file:
            return file.pread(size, position)

    def write_atomic(self, path: str, data: bytes) -> None:
        temporary = path + ".tmp"
        fd = DESCRIPTORS.open(temporary, os.O_WRONLY | os.O_CREAT | os.O_TRUNC)
        try:
            write_all(fd, data, 0)
            SYSTEM.sync_file(fd)
        finally:
            DESCRIPTORS.close(fd)
        self.rename(temporary, path)
        self.fsync_directory(os.path.dirname(path))

    def close_to_others(self, path: str) -> None:
        close_to_others(_native(path))

    def protect(self, path: str) -> None:
        SYSTEM.protect_file(_native(path))

    def rename(self, source: str, target: str, *, wait: bool = True) -> None:
        _change(lambda: os.replace(_native(source), _native(target)), source, target, wait=wait)

    def remove(self, path: str, *, wait: bool = True) -> None:
        with suppress(FileNotFoundError):
            _change(lambda: os.unlink(_native(path)), path, path, wait=wait)

    def remove_tree(self, path: str) -> None:
        with suppress(FileNotFoundError):
            _change(lambda: DESCRIPTORS.use(lambda: _remove_tree(path)), path, path, wait=True)

    def fsync_directory(self, path: str) -> None:
        DESCRIPTORS.use(lambda: SYSTEM.sync_directory(path))

    def lock(self, path: str) -> Lock:
        path = os.path.realpath(path)
        if path in self._locked:
            raise LockedError(errno.EWOULDBLOCK, "already locked by this process", path)
        fd = DESCRIPTORS.open(path, os.O_RDWR | os.O_CREAT)
        try:
            if not SYSTEM.lock_file(fd) or not _is_named(fd, path):
                raise LockedError(errno.EWOULDBLOCK, "locked by another process", path)
        except OSError:
            DESCRIPTORS.close(fd)
            raise
        DESCRIPTORS.reserve()  # a node is about to start using files
        self._locked.add(path)
        return _RealLock(path, fd, self._locked)

    def space(self, path: str) -> tuple[int, int]:
        with importing():
            from klamm.system.trees import disk_space

        return disk_space(_native(path))


def _is_named(fd: int, path: str) -> bool:
    """Return whether an open file still has the name `path`.

    A refused startup removes its new lock file. A lock on that file would exclude nobody.
    """
    try:
        # Inode numbers are not compared, because those of shared folders and FAT can change.
        return os.stat(_native(path)).st_nlink == os.fstat(fd).st_nlink
    except FileNotFoundError:
        return False


def _change(call: Callable[[], None], path: str, removed: str, *, wait: bool) -> None:
    """Run `call`, which renames or removes `path`, and retry while the file is in use.

    `removed` is the path of the file that the call deletes or overwrites.
    """
    pauses = list(_PAUSES_S) if wait else []
    while True:
        try:
            return call()
        except OSError as error:
            if error.errno not in _REFUSALS or not os.access(_native(os.path.dirname(path) or "."), os.W_OK):
                raise
            if _unprotect(_native(removed)):
                continue
            if not pauses:
                raise OSError(errno.EBUSY, "in use", path) from error
        threading.Event().wait(pauses.pop(0))


def _unprotect(path: str) -> bool:
    """Undo `protect`, because Windows cannot remove a read-only file. Return whether the mode has changed."""
    with suppress(OSError):
        if os.path.isfile(path) and not os.stat(path).st_mode & stat.S_IWUSR:
            os.chmod(path, 0o600)
            return bool(os.stat(path).st_mode & stat.S_IWUSR)
    return False


def _remove_tree(path: str) -> None:
    from klamm.system.trees import remove_tree

    try:
        remove_tree(_native(path, True))
    except OSError as error:
        if error.errno == errno.ENOTEMPTY:  # a removed file keeps its name until it is closed
            raise OSError(errno.EBUSY, "in use", path) from error
        raise


class ReadOnlyDisk(RealDisk):
    """A `RealDisk` that refuses all changes: it creates, writes, renames and locks nothing."""

    def open(self, path: str, *, create: bool = False) -> RealFile:
        """Open for reading only; `create` fails."""
        if create:
            raise _read_only(path)
        return RealFile(path, DESCRIPTORS.open(path, os.O_RDONLY))

    def make_directory(self, path: str) -> None:
        raise _read_only(path)

    def write_atomic(self, path: str, data: bytes) -> None:
        raise _read_only(path)

    def close_to_others(self, path: str) -> None:
        raise _read_only(path)

    def protect(self, path: str) -> None:
        raise _read_only(path)

    def rename(self, source: str, target: str, *, wait: bool = True) -> None:
        raise _read_only(source)

    def set_modified_ms(self, path: str, time_ms: int) -> None:
        raise _read_only(path)

    def remove(self, path: str, *, wait: bool = True) -> None:
        raise _read_only(path)

    def remove_tree(self, path: str) -> None:
        raise _read_only(path)

    def fsync_directory(self, path: str) -> None:
        raise _read_only(path)

    def lock(self, path: str) -> Lock:
        raise _read_only(path)

    def is_locked(self, path: str) -> bool:
        """Return whether another process holds the lock on the file."""
        fd = DESCRIPTORS.open(path, os.O_RDONLY)
        try:
            return SYSTEM.is_locked(fd)
        finally:
            DESCRIPTORS.close(fd)


def _read_only(path: str) -> OSError:
    return OSError(errno.EROFS, "opened read-only", path)
