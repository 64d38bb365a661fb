"""Enforces startup's rule "decide first, then write": a refused startup leaves every file as it was.

Startup runs its checks on a `StagedDisk`. Some checks need changes, because the metadata log must be recovered before
it can be read. These changes stay in memory, and later reads see them. If all checks pass, `commit` applies them in
their original order and with their original syncs, so a crash leaves the same states as without staging.

Only directories and lock files are created at once, because another process must see a lock. Those that are new are
removed again if startup is refused.
"""

from __future__ import annotations

import errno
import os
import posixpath
from collections.abc import Callable, Collection, Iterator
from contextlib import closing, contextmanager, suppress
from functools import partial
from typing import TYPE_CHECKING

from klamm.log.disk.disk import remove_unless_busy

if TYPE_CHECKING:
    from klamm.log.disk.disk import Buffer, Disk, DriveCache, File, Lock


class _Content:
    """The content of a staged file: the first `kept` bytes of the real file `source`, overlaid with `writes`.

    The real bytes are not copied, because a segment can have a gigabyte.
    """

    def __init__(self, path: str, source: str | None = None, size: int = 0) -> None:
        self.path: str | None = path
        """The file's current name, or None once it has been removed or replaced."""
        self.source = source
        self.kept = self.size = size
        self.writes: list[tuple[int, bytes]] = []
        """The position and the data of each write, oldest first."""

    def write(self, data: bytes, position: int) -> None:
        self.writes.append((position, data))
        self.size = max(self.size, position + len(data))

    def resize(self, size: int) -> None:
        self.writes = [(position, data[: size - position]) for position, data in self.writes if position < size]
        self.kept, self.size = min(self.kept, size), size

    def read(self, disk: Disk, start: int, size: int) -> bytes:
        end = min(start + size, self.size)
        real_size = min(end, self.kept) - start
        kept = disk.read_part(self.source, start, real_size) if self.source is not None and real_size > 0 else b""
        result = kept.ljust(end - start, b"\0")
        if not self.writes:
            return result
        changed = bytearray(result)
        for position, data in self.writes:
            low, high = max(position, start), min(position + len(data), end)
            if low < high:
                changed[low - start : high - start] = data[low - position : high - position]
        return bytes(changed)


class _StagedFile:
    """An open file of a `StagedDisk`. Close it before `commit`.

    Each read opens the real file again. Recovery keeps all segments open, and could exceed the descriptor limit.
    """

    def __init__(self, path: str, content: _Content, staged: StagedDisk) -> None:
        self.path = path
        self._content, self._staged = content, staged
        if content.source is not None:
            staged.disk.open(content.source).close()  # a missing permission must show before the commit

    def _stage(self, change: Callable[[File], None]) -> None:
        disk, path = self._staged.disk, self._content.path
        if path is None:
            return

        def apply() -> None:
            with closing(disk.open(path)) as file:
                change(file)

        self._staged.stage(path, apply)

    def size(self) -> int:
        return self._content.size

    def pwrite(self, data: Buffer, position: int) -> None:
        copy = bytes(data)
        self._stage(lambda file: file.pwrite(copy, position))
        self._content.write(copy, position)

    def pread(self, size: int, position: int) -> bytes:
        return self._content.read(self._staged.disk, position, size)

    def truncate(self, size: int) -> None:
        self._stage(lambda file: file.truncate(size))
        self._staged.has_truncated |= size < self._content.kept
        self._content.resize(size)

    def preallocate(self, size: int) -> None:
        self._stage(lambda file: file.preallocate(size))
        self._content.resize(max(size, self.size()))

    def fsync(self) -> None:
        self._stage(lambda file: file.fsync())

    def view(self) -> memoryview:
        return memoryview(self.pread(self.size(), 0))

    def close(self) -> None:
        pass


class _NewLock:
    """A lock on a file that did not exist before. `remove` removes that file, unless it is still needed."""

    def __init__(self, lock: Lock, remove: Callable[[], None]) -> None:
        self._lock, self._remove = lock, remove

    def release(self) -> None:
        try:
            self._remove()  # while the lock is held, so that it cannot be another process's lock by now
        except OSError:
            self._lock.release()
            with suppress(OSError):
                self._remove()  # Windows removes only a file that nobody has open
        else:
            self._lock.release()


class StagedDisk:
    """A `Disk` that keeps all changes of files in memory until `commit`, and afterwards passes everything to `disk`.

    Call either `commit` or `discard`. Before `commit`, directories cannot be renamed or removed.
    """

    def __init__(self, disk: Disk) -> None:
        self.disk = disk
        self.is_memory = disk.is_memory
        self.is_committed = False
        """Whether `commit` was called, even if it has failed."""
        self.has_truncated = False
        """Whether a staged change cuts off bytes of a real file."""
        self._files: dict[str, _Content | None] = {}
        """The files that were opened or changed, by normalized path. None stands for a removed file."""
        self._changes: list[tuple[str, Callable[[], object]]] = []
        self._new_directories: list[str] = []
        """The directories that were created, each after its parent."""

    @property
    def drive_cache(self) -> DriveCache | None:
        return self.disk.drive_cache if self.is_committed else None

    # -- the decision --

    def stage(self, path: str, change: Callable[[], object]) -> None:
        """Add a change of `path` to those that `commit` applies."""
        assert not self.is_committed, f"{path} was opened before the commit"
        self._changes.append((_normal(path), change))

    def commit(self, dispensable: Collection[str] = ()) -> dict[str, OSError]:
        """Apply all changes. Raises OSError.

        If a change fails in one of the `dispensable` directories, only the remaining changes in that directory are
        dropped. The result has the error of each such directory.
        """
        changes, self._changes, self._files, self.is_committed = self._changes, [], {}, True
        failures: dict[str, OSError] = {}
        for path, change in changes:
            directory = next((each for each in dispensable if _is_within(path, _normal(each))), None)
            if directory in failures:
                continue
            try:
                with naming_file(path):
                    change()
            except OSError as error:
                if directory is None:
                    raise
                failures[directory] = error
        return failures

    def discard(self) -> None:
        """Drop all changes, and remove the new directories. A locked directory is removed when its lock is released."""
        if not self.is_committed:
            self._changes, self._files = [], {}
            self._remove_if_empty(self._new_directories)

    # -- directories and locks, which are not staged --

    def make_directory(self, path: str) -> None:
        if not self.is_committed:
            self._new_directories += reversed(missing_directories(self.disk, _normal(path)))
        self.disk.make_directory(path)

    def lock(self, path: str) -> Lock:
        is_new = not self.disk.exists(path)
        lock = self.disk.lock(path)
        return _NewLock(lock, partial(self._remove_new_lock, _normal(path))) if is_new else lock

    def _remove_new_lock(self, path: str) -> None:
        """Remove a new lock file and the new directories above it, unless startup has used them. Raises OSError."""
        directory, name = posixpath.split(path)
        # A broker formats an added directory only after its controller's metadata has passed the checks.
        is_unused = directory in self._new_directories and self.list_directory(directory) == [name]
        if is_unused or not self.is_committed:
            self.disk.remove(path, wait=False)
            self._remove_if_empty([each for each in self._new_directories if _is_within(path, each)])

    def _remove_if_empty(self, directories: list[str]) -> None:
        for path in reversed(directories):
            with suppress(OSError):
                if not self.list_directory(path):
                    self.disk.remove_tree(path)

    # -- reading --

    def _is_staged(self, path: str) -> bool:
        return bool(self._files) and _normal(path) in self._files

    def _content(self, path: str) -> _Content:
        """Return a file's staged content, which at first is that of the real file. Raises OSError."""
        key = _normal(path)
        if key not in self._files:
            self._files[key] = _Content(path, path, self.disk.size(path))
        if (content := self._files[key]) is None:
            raise FileNotFoundError(errno.ENOENT, os.strerror(errno.ENOENT), path)
        return content

    def exists(self, path: str) -> bool:
        return self._files[_normal(path)] is not None if self._is_staged(path) else self.disk.exists(path)

    def is_directory(self, path: str) -> bool:
        return self.disk.is_directory(path)

    def size(self, path: str) -> int:
        return self._content(path).size if self._is_staged(path) else self.disk.size(path)

    def modified_ms(self, path: str) -> int:
        source = self._content(path).source if self._is_staged(path) else path
        return 0 if source is None else self.disk.modified_ms(source)

    def list_directory(self, path: str) -> list[str]:
        names, directory = set(self.disk.list_directory(path)), _normal(path)
        for file, content in list(self._files.items()):  # a copy, because the flusher's threads stage changes too
            parent, name = posixpath.split(file)
            if (parent or ".") == directory:
                (names.discard if content is None else names.add)(name)
        return sorted(names)

    def read(self, path: str) -> bytes:
        return self.read_part(path, 0, self.size(path)) if self._is_staged(path) else self.disk.read(path)

    def read_part(self, path: str, position: int, size: int) -> bytes:
        if not self._is_staged(path):
            return self.disk.read_part(path, position, size)
        with closing(self.open(path)) as file:
            return file.pread(size, position)

    def space(self, path: str) -> tuple[int, int]:
        return self.disk.space(path)

    # -- changes --

    def _put(self, path: str, content: _Content | None) -> None:
        if (replaced := self._files.get(_normal(path))) is not None:
            replaced.path = None
        self._files[_normal(path)] = content
        if content is not None:
            content.path = path

    def open(self, path: str, *, create: bool = False) -> File:
        if self.is_committed:
            return self.disk.open(path, create=create)
        if create and not self.exists(path):
            self.stage(path, lambda: self.disk.open(path, create=True).close())
            self._put(path, _Content(path))
        return _StagedFile(path, self._content(path), self)

    def write_atomic(self, path: str, data: bytes) -> None:
        if self.is_committed:
            self.disk.write_atomic(path, data)
            return
        self.stage(path, partial(self.disk.write_atomic, path, data))
        content = _Content(path)
        content.write(data, 0)
        self._put(path, content)

    def rename(self, source: str, target: str, *, wait: bool = True) -> None:
        if self.is_committed:
            self.disk.rename(source, target, wait=wait)
            return
        assert not self.is_directory(source), f"{source} is renamed before the commit"
        content = self._content(source)
        self.stage(source, partial(self.disk.rename, source, target))
        self._put(source, None)
        self._put(target, content)

    def remove(self, path: str, *, wait: bool = True) -> None:
        if self.is_committed:
            self.disk.remove(path, wait=wait)
            return
        # A caller that does not wait can do without the removal, and cannot be told later that the file was in use.
        self.stage(path, partial(self.disk.remove, path) if wait else partial(remove_unless_busy, self.disk, path))
        self._put(path, None)

    def remove_tree(self, path: str) -> None:
        assert self.is_committed, f"{path} is removed before the commit"
        self.disk.remove_tree(path)

    def set_modified_ms(self, path: str, time_ms: int) -> None:
        self._do(path, partial(self.disk.set_modified_ms, path, time_ms))

    def close_to_others(self, path: str) -> None:
        self._do(path, partial(self.disk.close_to_others, path))

    def protect(self, path: str) -> None:
        self._do(path, partial(self.disk.protect, path))

    def fsync_directory(self, path: str) -> None:
        if self._changes:
            self.stage(path, partial(self.disk.fsync_directory, path))
        else:  # no change is waiting that the sync would have to follow
            self.disk.fsync_directory(path)

    def _do(self, path: str, change: Callable[[], None]) -> None:
        if self.is_committed:
            change()
        else:
            self.stage(path, change)


@contextmanager
def naming_file(path: str) -> Iterator[None]:
    """Add `path` to an OSError that names no file. For example, the error of a write to a full disk names none."""
    try:
        yield
    except OSError as error:
        if error.errno is not None:  # otherwise the name would replace the error's text
            error.filename = error.filename or path
        raise


def missing_directories(disk: Disk, path: str) -> list[str]:
    """Return the directories that `make_directory(path)` would create, beginning with `path`. Raises OSError."""
    missing = []
    path = path.rstrip("/")
    while path.strip("/") and not path.endswith(":") and not disk.exists(path):  # up to a root or a drive
        missing.append(path)
        path = posixpath.dirname(path)
    return missing


def _normal(path: str) -> str:
    """Remove doubled and trailing slashes. `..` stays, because it may follow a symbolic link."""
    head, rest = path[:1], path[1:]  # a UNC path begins with two slashes
    while "//" in rest:
        rest = rest.replace("//", "/")
    return head + rest.rstrip("/")


def _is_within(path: str, directory: str) -> bool:
    return path == directory or path.startswith(f"{directory}/")
