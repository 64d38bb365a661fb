"""An in-memory file system, for `--memory` and for tests.

It behaves like `disk.RealDisk`, except that syncs do nothing and all data is lost when the process exits.
"""

from __future__ import annotations

import errno
import os
from collections.abc import Callable
from posixpath import dirname

from klamm.log.disk.disk import Buffer, File, Lock, LockedError
from klamm.runtime.clock import Clock, StoppedClock

_SPACE = 1 << 40


class _Node:
    """The bytes of one file.

    `frozen` is a copy of the content from which views are made. It is dropped when the file next changes. If the file
    is preallocated (`log.preallocate`), `size` exceeds the length of `data`. The missing bytes are zeros, which take no
    memory.
    """

    __slots__ = ("_size", "data", "frozen", "modified_ms")

    def __init__(self, data: Buffer = b"") -> None:
        self.modified_ms = 0
        self.data = bytearray(data)
        self.frozen: bytes | None = None
        self._size = 0

    @property
    def size(self) -> int:
        return max(self._size, len(self.data))

    def read(self, position: int = 0, size: int = 1 << 62) -> bytes:
        content = bytes(memoryview(self.data)[position : position + size])
        return content.ljust(min(position + size, self._size) - position, b"\0") if self._size else content

    def copy(self) -> _Node:
        other = _Node(self.data)
        other.modified_ms, other._size = self.modified_ms, self._size
        return other

    def resize(self, size: int) -> None:
        del self.data[size:]
        self._size = size


class MemoryFile:
    """An open file of a `MemoryDisk`. It stays usable after the file is renamed or removed."""

    __slots__ = ("_node", "_time_ms", "path")

    def __init__(self, path: str, node: _Node, time_ms: Callable[[], int]) -> None:
        self.path = path
        self._node = node
        self._time_ms = time_ms

    def size(self) -> int:
        return self._node.size

    def pwrite(self, data: Buffer, position: int) -> None:
        node = self._node
        node.frozen = None
        node.modified_ms = self._time_ms()
        if position > len(node.data):
            node.data.extend(bytes(position - len(node.data)))
        node.data[position : position + len(data)] = data

    def pread(self, size: int, position: int) -> bytes:
        return self._node.read(position, size)

    def truncate(self, size: int) -> None:
        node = self._node
        node.frozen = None
        node.modified_ms = self._time_ms()
        node.resize(size)

    def preallocate(self, size: int) -> None:
        if size > self._node.size:
            self._node.resize(size)

    def fsync(self) -> None:
        pass

    def view(self) -> memoryview:
        node = self._node
        if node.frozen is None:
            node.frozen = node.read()
        return memoryview(node.frozen)

    def close(self) -> None:
        pass


class _MemoryLock:
    def __init__(self, path: str, held: set[str]) -> None:
        self._path = path
        self._held = held

    def release(self) -> None:
        self._held.discard(self._path)


MEMORY_DIRECTORY = "/klamm"
"""The log directory of a node that uses a `MemoryDisk`."""


class MemoryDisk:
    """A `Disk` that keeps its files and directories in two dicts, by path."""

    is_memory = True
    drive_cache = None

    def __init__(self, clock: Clock | None = None) -> None:
        """Create an empty disk. `clock` provides the modification times, and defaults to the system time."""
        self._time_ms = (clock or StoppedClock()).time_ms
        self._files: dict[str, _Node] = {}
        self._directories: dict[str, set[str]] = {"/": set()}
        self._locked: set[str] = set()

    def copy(self) -> MemoryDisk:
        """Return a new disk with copies of all files and directories, and no locks."""
        other = MemoryDisk()
        other._time_ms = self._time_ms
        other._files = {path: node.copy() for path, node in self._files.items()}
        other._directories = {path: set(children) for path, children in self._directories.items()}
        return other

    def _node(self, path: str) -> _Node:
        node = self._files.get(path)
        if node is None:
            raise FileNotFoundError(errno.ENOENT, os.strerror(errno.ENOENT), path)
        return node

    def _new(self, data: Buffer) -> _Node:
        node = _Node(data)
        node.modified_ms = self._time_ms()
        return node

    def _parent(self, path: str) -> set[str]:
        names = self._directories.get(dirname(path))
        if names is None:
            raise FileNotFoundError(errno.ENOENT, os.strerror(errno.ENOENT), path)
        return names

    def _put(self, path: str, node: _Node) -> None:
        self._parent(path).add(path)
        self._files[path] = node

    def open(self, path: str, *, create: bool = False) -> File:
        if create and path not in self._files:
            self._put(path, self._new(b""))
        return MemoryFile(path, self._node(path), self._time_ms)

    def exists(self, path: str) -> bool:
        return path in self._files or path in self._directories

    def is_directory(self, path: str) -> bool:
        return path in self._directories

    def size(self, path: str) -> int:
        return self._node(path).size

    def modified_ms(self, path: str) -> int:
        return self._node(path).modified_ms

    def set_modified_ms(self, path: str, time_ms: int) -> None:
        self._node(path).modified_ms = time_ms

    def list_directory(self, path: str) -> list[str]:
        return sorted(child[child.rindex("/") + 1 :] for child in self._parent(path.rstrip("/") + "/"))

    def make_directory(self, path: str) -> None:
        if path not in self._directories:
            parent = dirname(path)
            if parent and parent != path:  # otherwise the path is a Windows drive or a UNC root
                self.make_directory(parent)
                self._directories[parent].add(path)
            self._directories[path] = set()

    def read(self, path: str) -> bytes:
        return self._node(path).read()

    def read_part(self, path: str, position: int, size: int) -> bytes:
        return self._node(path).read(position, size)

    def write_atomic(self, path: str, data: bytes) -> None:
        self._put(path, self._new(data))

    def close_to_others(self, path: str) -> None:
        """Do nothing, because no other user can reach these files."""

    def protect(self, path: str) -> None:
        self._node(path)

    def rename(self, source: str, target: str, *, wait: bool = True) -> None:
        if source in self._directories:
            self._rename_directory(source, target)
            return
        self._put(target, self._node(source))
        if source != target:
            self.remove(source)

    def _rename_directory(self, source: str, target: str) -> None:
        if self._directories.get(target):
            raise OSError(errno.ENOTEMPTY, os.strerror(errno.ENOTEMPTY), target)
        self._parent(target)
        self.make_directory(target)
        for child in sorted(self._directories[source]):
            self.rename(child, target + child[len(source) :])
        self.remove_tree(source)

    def remove(self, path: str, *, wait: bool = True) -> None:
        if self._files.pop(path, None) is not None:
            self._directories[dirname(path)].discard(path)

    def remove_tree(self, path: str) -> None:
        for child in sorted(self._directories.pop(path, ())):
            if child in self._directories:
                self.remove_tree(child)
            else:
                self._files.pop(child, None)
        self._directories.get(dirname(path), set()).discard(path)

    def fsync_directory(self, path: str) -> None:
        self._parent(path.rstrip("/") + "/")

    def lock(self, path: str) -> Lock:
        if path in self._locked:
            raise LockedError(errno.EWOULDBLOCK, "already locked", path)
        self.open(path, create=True)
        self._locked.add(path)
        return _MemoryLock(path, self._locked)

    def space(self, path: str) -> tuple[int, int]:
        return _SPACE, _SPACE - sum(len(node.data) for node in self._files.values())
