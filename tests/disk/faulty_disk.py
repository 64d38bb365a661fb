"""An in-memory file system for tests that can lose power, fill up, return errors and flip bits.

Its behaviour depends only on the seed and the order of the calls. A power cut loses, keeps or tears unsynced writes
(`unsynced.py`). Everything else behaves like `disk.RealDisk` for a non-root user. The disk is thread-safe.
"""

from __future__ import annotations

import errno
import os
import threading
import weakref
from collections.abc import Callable, Mapping, Sequence
from contextlib import closing
from typing import Final

from klamm.log.disk.disk import Buffer, DriveCache, File, Lock, LockedError
from klamm.runtime.entropy import SeededEntropy
from tests.disk.disk_faults import DiskFaults, Operation, os_error
from tests.disk.unsynced import DirectoryNode, DirectoryTree, FileNode, Node

_SPACE: Final = 1 << 40


class FaultyDisk(DiskFaults):
    """A `Disk` with fault injection. If no faults are injected, it keeps all data until the power is cut.

    `sector_bytes` is the unit that the device writes atomically (512 or 4096). If `is_ordered` is true, the disk
    behaves like the journaling file systems XFS and ext4: changes of file names and sizes reach the disk in call order,
    and syncing a file also syncs its name. Otherwise, only the POSIX guarantees hold.
    """

    is_memory = False

    def __init__(
        self,
        seed: int = 0,
        *,
        sector_bytes: int = 512,
        is_ordered: bool = False,
        sleep: Callable[[float], object] | None = None,
    ) -> None:
        super().__init__(sleep)
        self.sector_bytes = sector_bytes
        self.keeps_open_names = False
        """Whether to imitate a Windows drive.

        Such a drive refuses to rename, replace or remove a file that is open or mapped, or a directory that contains
        such a file.
        """
        self.refusals = 0
        """The number of operations that `keeps_open_names` has refused."""
        self.ignores_case = False
        self.has_mappings = True
        self.syncs_directories = True
        self._cache: _FaultyDriveCache | None = None
        self._mount_points: Sequence[str] = ()
        self._open: list[FaultyFile] = []
        self._mappings: list[weakref.ref[_Mapping]] = []
        self._entropy = SeededEntropy(seed)
        self._names = DirectoryTree(is_ordered=is_ordered)
        self._locked: set[str] = set()
        self._life = 0
        self._mutex = threading.RLock()

    def imitate_macos(self, mount_points: Sequence[str] = ()) -> None:
        """Give the disk macOS's two kinds of sync (see `DriveCache`).

        Each directory that is later created at a path in `mount_points` is on a device of its own.
        """
        self._cache = _FaultyDriveCache(self)
        self._mount_points = mount_points

    @property
    def drive_cache(self) -> DriveCache | None:
        return self._cache

    def _flush_cache(self, device: int) -> None:
        if self._cache is not None:
            self._cache.flush(device)

    # -- data loss --

    def flip_bit(self, path: str, bit: int | None = None) -> int:
        """Flip one bit of a file, in the cache and on the disk, and return the bit's index.

        The default is a random bit.
        """
        with self._mutex:
            node = self._file(path)
            bit = self._entropy.randrange(len(node.data) * 8) if bit is None else bit
            node.sync()
            image = bytearray(node.data)
            image[bit // 8] ^= 1 << bit % 8
            node.settle(bytes(image))
            return bit

    def power_cut(self) -> None:
        """Simulate a power cut and reboot: unsynced writes are lost, kept or torn, and open files are closed."""
        with self._mutex:
            self.process_kill()
            self._until_cut = -1
            self._names.settle(self._entropy)
            for node in self._names.files():
                node.settle(node.after_cut(self._entropy, self.sector_bytes, is_ordered=self._names.is_ordered))

    def process_kill(self) -> None:
        """Simulate a killed process: locks are released and files are closed, but all writes are kept."""
        with self._mutex:
            self._life += 1
            self._locked.clear()
            self._open.clear()
            self._mappings.clear()

    def is_synced(self, path: str) -> bool:
        """Return whether a file's content is synced. Its name may still be unsynced."""
        with self._mutex:
            node = self._file(path)
            return not node.changes and not node.is_diverged

    @property
    def used_bytes(self) -> int:
        """The total size of all files that are linked in a directory."""
        return sum(len(node.data) for node in self._names.files())

    # -- paths --

    def _node(self, path: str) -> Node | None:
        node: Node | None = self._names.root
        for name in path.split("/"):
            if not name:
                continue
            if not isinstance(node, DirectoryNode):
                return None
            node = node.names.get(self._stored_name(node, name))
        return node

    def _stored_name(self, directory: DirectoryNode, name: str) -> str:
        if not self.ignores_case or name in directory.names:
            return name
        return next((other for other in directory.names if other.lower() == name.lower()), name)

    def _refuse_if_open(self, node: Node | None, path: str) -> None:
        if isinstance(node, DirectoryNode):
            for inner in node.names.values():
                self._refuse_if_open(inner, path)
        elif self.keeps_open_names and self._is_open(node):
            self.refusals += 1
            raise os_error(errno.EBUSY, path)

    def _is_open(self, node: FileNode | None) -> bool:
        return any(file.node is node for file in self._open) or any(each.node is node for each in self._live_mappings())

    def _live_mappings(self) -> list[_Mapping]:
        live = [mapping for each in self._mappings if (mapping := each()) is not None]
        self._mappings = list(map(weakref.ref, live))
        return live

    def _file(self, path: str) -> FileNode:
        node = self._node(path)
        if isinstance(node, FileNode):
            return node
        raise os_error(errno.ENOENT if node is None else errno.EISDIR, path)

    def _directory(self, path: str) -> DirectoryNode:
        node = self._node(path)
        if isinstance(node, DirectoryNode):
            return node
        raise os_error(errno.ENOENT if node is None else errno.ENOTDIR, path)

    def _place(self, path: str) -> tuple[DirectoryNode, str]:
        """Return a path's parent directory, which must exist, and the last component of the path as that directory
        spells it.
        """
        parent, _, name = path.rstrip("/").rpartition("/")
        directory = self._directory(parent)
        return directory, self._stored_name(directory, name)

    # -- the disk --

    def open(self, path: str, *, create: bool = False) -> File:
        with self._mutex:
            node = self._node(path)
            if node is None and create:
                self.enter("create", path)
                directory, name = self._place(path)
                fresh = FileNode(directory.device)
                self._names.change((directory, name, fresh))
                return FaultyFile(self, path, fresh)
            if isinstance(node, FileNode) and node.is_protected:
                raise os_error(errno.EACCES, path)
            return self.open_read_only(path)

    def open_read_only(self, path: str) -> File:
        """Open an existing file, even a protected one."""
        with self._mutex:
            self.enter("open", path)
            return FaultyFile(self, path, self._file(path))

    def exists(self, path: str) -> bool:
        with self._mutex:
            self.enter("list", path)
            return self._node(path) is not None

    def is_directory(self, path: str) -> bool:
        with self._mutex:
            return isinstance(self._node(path), DirectoryNode)

    def size(self, path: str) -> int:
        with self._mutex:
            self.enter("list", path)
            return len(self._file(path).data)

    def modified_ms(self, path: str) -> int:
        with self._mutex:
            return self._file(path).modified_ms

    def set_modified_ms(self, path: str, time_ms: int) -> None:
        with self._mutex:
            self._file(path).modified_ms = time_ms

    def list_directory(self, path: str) -> list[str]:
        with self._mutex:
            self.enter("list", path)
            return sorted(self._directory(path).names)

    def make_directory(self, path: str) -> None:
        with self._mutex:
            prefix = ""
            for name in path.strip("/").split("/"):
                parent, prefix = self._directory(prefix), f"{prefix}/{name}"
                if self._node(prefix) is None:
                    self.enter("make_directory", prefix)
                    device = self._mount_points.index(prefix) + 1 if prefix in self._mount_points else parent.device
                    self._names.change((parent, name, DirectoryNode(device)))
            self._directory(path)

    def read(self, path: str) -> bytes:
        with closing(self.open_read_only(path)) as file:
            return file.pread(file.size(), 0)

    def read_part(self, path: str, position: int, size: int) -> bytes:
        with closing(self.open_read_only(path)) as file:
            return file.pread(size, position)

    def write_atomic(self, path: str, data: bytes) -> None:
        temporary = path + ".tmp"
        file = self.open(temporary, create=True)
        try:
            file.truncate(0)
            file.pwrite(data, 0)
            file.fsync()
        finally:
            file.close()
        self.rename(temporary, path)
        self.fsync_directory(os.path.dirname(path))

    def close_to_others(self, path: str) -> None:
        """Do nothing, because no other user can reach these files."""

    def protect(self, path: str) -> None:
        with self._mutex:
            self.enter("list", path)
            self._file(path).is_protected = True

    def rename(self, source: str, target: str, *, wait: bool = True) -> None:
        with self._mutex:
            self.enter("rename", source)
            node, replaced = self._node(source), self._node(target)
            if node is None:
                raise os_error(errno.ENOENT, source)
            if isinstance(replaced, DirectoryNode) and replaced.names and replaced is not node:
                raise os_error(errno.ENOTEMPTY, target)
            self._refuse_if_open(node, source)
            self._refuse_if_open(replaced, source)
            if node is not replaced:
                self._names.change((*self._place(source), None), (*self._place(target), node))

    def remove(self, path: str, *, wait: bool = True) -> None:
        with self._mutex:
            if self._node(path) is not None:
                self.enter("remove", path)
                self._refuse_if_open(self._file(path), path)
                self._names.change((*self._place(path), None))

    def remove_tree(self, path: str) -> None:
        with self._mutex:
            node = self._node(path)
            if isinstance(node, DirectoryNode):
                for name in sorted(node.names):
                    if self.is_directory(f"{path}/{name}"):
                        self.remove_tree(f"{path}/{name}")
                    else:
                        self.remove(f"{path}/{name}")
            if node is not None:
                self.enter("remove", path)
                self._names.change((*self._place(path), None))

    def fsync_directory(self, path: str) -> None:
        with self._mutex:
            self.enter("fsync_directory", path)
            directory = self._directory(path)
            if self.syncs_directories:
                self._flush_cache(directory.device)
        self.wait()
        with self._mutex:
            if self.syncs_directories:
                self._names.sync(directory)

    def lock(self, path: str) -> Lock:
        with self._mutex:
            if path in self._locked:
                raise LockedError(errno.EWOULDBLOCK, "already locked", path)
            self.open(path, create=True).close()
            self._locked.add(path)
            return _FaultyLock(path, self._locked)

    def space(self, path: str) -> tuple[int, int]:
        with self._mutex:
            self.enter("list", path)
            total = _SPACE if self.capacity_bytes is None else self.capacity_bytes
            return total, max(0, total - self.used_bytes)


class FaultyFile:
    """An open file of a `FaultyDisk`. It is valid until the next `process_kill` or `power_cut`."""

    __slots__ = ("_disk", "_life", "node", "path")

    def __init__(self, disk: FaultyDisk, path: str, node: FileNode) -> None:
        self._disk, self.path, self.node = disk, path, node
        self._life = disk._life
        if disk.keeps_open_names:
            disk._open.append(self)

    def _begin(self, operation: Operation) -> FileNode:
        if self._life != self._disk._life:
            raise os_error(errno.EBADF, self.path)
        self._disk.enter(operation, self.path)
        return self.node

    def size(self) -> int:
        with self._disk._mutex:
            return len(self._begin("list").data)

    def pwrite(self, data: Buffer, position: int) -> None:
        disk = self._disk
        with disk._mutex:
            node = self._begin("write")
            size, error = len(data), 0
            fault = disk.fault("write", self.path)
            if fault is not None:
                size, error = min(size, fault.after_bytes), fault.error
            growth = position + size - len(node.data)
            if disk.capacity_bytes is not None and growth > 0:
                missing = disk.used_bytes + growth - disk.capacity_bytes
                if missing > 0:
                    size, error = max(0, size - min(missing, growth)), error or errno.ENOSPC
            if size:
                node.write(memoryview(data)[:size], position)
                for mapping in disk._live_mappings():
                    if mapping.node is node:
                        end = min(len(mapping), position + size)
                        mapping[position:end] = node.data[position:end]
            if error:
                raise os_error(error, self.path)

    def pread(self, size: int, position: int) -> bytes:
        with self._disk._mutex:
            node = self._begin("read")
            return self._read(bytes(memoryview(node.data)[position : position + size]))

    def _read(self, data: bytes) -> bytes:
        fault = self._disk.fault("read", self.path)
        if fault is None or (fault.error == 0 and not data):
            return data
        if fault.error:
            raise os_error(fault.error, self.path)
        bit = self._disk._entropy.randrange(len(data) * 8)
        wrong = bytearray(data)
        wrong[bit // 8] ^= 1 << bit % 8
        return bytes(wrong)

    def truncate(self, size: int) -> None:
        with self._disk._mutex:
            node = self._begin("truncate")
            if size != len(node.data):
                node.resize(size)

    def preallocate(self, size: int) -> None:
        disk = self._disk
        with disk._mutex:
            node = self._begin("truncate")
            growth = size - len(node.data)
            if growth > 0:
                if disk.capacity_bytes is not None and disk.used_bytes + growth > disk.capacity_bytes:
                    raise os_error(errno.ENOSPC, self.path)
                node.resize(size)

    def fsync(self) -> None:
        disk = self._disk
        with disk._mutex:
            self._begin("fsync")
            fault = disk.fault("fsync", self.path)
            if fault is None:
                disk._flush_cache(self.node.device)
            elif fault.error == errno.EIO and disk._cache is not None:
                disk._cache.fail(self.node.device)
            seen = len(self.node.changes)
        disk.wait()
        with disk._mutex:
            if self._life != disk._life:
                raise os_error(errno.EBADF, self.path)
            if fault is not None:
                self.node.fail_sync(disk._entropy, disk.sector_bytes)
                raise os_error(fault.error, self.path)
            # The sync does not cover writes that other threads made while it ran.
            self.node.sync(seen)
            disk._names.sync(self.node)

    def view(self) -> memoryview:
        with self._disk._mutex:
            node = self._begin("read")
            if not self._disk.has_mappings:
                raise os_error(errno.ENODEV, self.path)
            if self._disk.keeps_open_names:
                mapping = _Mapping(self._read(bytes(node.data)))
                mapping.node = node
                self._disk._mappings.append(weakref.ref(mapping))
                return memoryview(mapping).toreadonly()
            if node.frozen is None:
                node.frozen = bytes(node.data)
            return memoryview(self._read(node.frozen))

    def close(self) -> None:
        with self._disk._mutex:
            if self in self._disk._open:
                self._disk._open.remove(self)


class _FaultyDriveCache:
    """The caches of a `FaultyDisk`'s devices. Sending counts as the operation `fsync` or `fsync_directory`."""

    def __init__(self, disk: FaultyDisk) -> None:
        self._disk = disk
        self._files: dict[int, list[FileNode]] = {}
        """The files that have changes in a cache, by device."""
        self._failures: dict[int, int] = {}

    def send_file(self, file: File) -> int:
        assert isinstance(file, FaultyFile)
        disk = self._disk
        with disk._mutex:
            node = file._begin("fsync")
            if (fault := disk.fault("fsync", file.path)) is not None:
                node.fail_sync(disk._entropy, disk.sector_bytes)
                raise os_error(fault.error, file.path)
            node.sent = len(node.changes)
            self._files.setdefault(node.device, []).append(node)
            disk._names.send(node)
            return node.device

    def send_directory(self, path: str) -> int:
        disk = self._disk
        with disk._mutex:
            disk.enter("fsync_directory", path)
            directory = disk._directory(path)
            if disk.syncs_directories:
                disk._names.send(directory)
            return directory.device

    def flush(self, device: int) -> None:
        for node in self._files.pop(device, ()):
            node.sync(node.sent)
        self._disk._names.flush_cache(device)

    def fail(self, device: int) -> None:
        """Simulate a full sync with an I/O error, which loses a random part of each file in the device's cache."""
        self._failures[device] = self._failures.get(device, 0) + 1
        for node in self._files.pop(device, ()):
            node.fail_sent(self._disk._entropy, self._disk.sector_bytes)

    def failures(self, *, waits: bool = False) -> Mapping[int, int]:
        return dict(self._failures)


class _Mapping(bytearray):
    """A simulated memory mapping, which counts as an open file until its last view is released."""

    node: FileNode


class _FaultyLock:
    def __init__(self, path: str, held: set[str]) -> None:
        self._path = path
        self._held = held

    def release(self) -> None:
        self._held.discard(self._path)
