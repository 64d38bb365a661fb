"""Models which file contents and names survive a power cut, for `FaultyDisk`.

A file stores the content that it had at its last sync, and a list of all later changes. A directory stores its synced
names, and the file system has one list of unsynced name changes. All randomness comes from the `entropy` arguments.

A change that was only sent to a drive's cache (see `disk.DriveCache`) stays unsynced until that cache is flushed.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import TypeAlias

from klamm.log.disk.disk import Buffer
from klamm.runtime.entropy import Entropy

Change: TypeAlias = tuple[int, bytes | None]
"""A write (position, bytes), or a change of the size (size, None)."""


class FileNode:
    """The bytes of one file."""

    __slots__ = ("changes", "data", "device", "frozen", "is_diverged", "is_protected", "modified_ms", "sent", "synced")

    def __init__(self, device: int = 0) -> None:
        self.device = device
        self.data = bytearray()
        """The content that reads return. It corresponds to the page cache."""
        self.synced = b""
        """The content on the disk after the last sync."""
        self.changes: list[Change] = []
        """The changes since the last sync, oldest first."""
        self.sent = 0
        """How many of these changes are in the drive's cache."""
        self.is_diverged = False
        """Whether the cached content has changes that will never reach the disk, because a sync has failed."""
        self.is_protected = False
        self.frozen: bytes | None = None
        self.modified_ms = 0

    def write(self, data: Buffer, position: int) -> None:
        piece = bytes(data)
        self.frozen = None
        if position > len(self.data):
            self.data.extend(bytes(position - len(self.data)))
        self.data[position : position + len(piece)] = piece
        self.changes.append((position, piece))

    def resize(self, size: int) -> None:
        self.frozen = None
        if size < len(self.data):
            del self.data[size:]
        else:
            self.data.extend(bytes(size - len(self.data)))
        self.changes.append((size, None))

    def sync(self, count: int | None = None) -> None:
        """Write the first `count` changes (None: all) to the disk."""
        count = len(self.changes) if count is None else min(count, len(self.changes))
        if count:
            is_all = count == len(self.changes) and not self.is_diverged
            self.synced = bytes(self.data) if is_all else replayed(self.synced, self.changes[:count])
            del self.changes[:count]
            self.sent = max(0, self.sent - count)

    def fail_sync(self, entropy: Entropy, sector_bytes: int) -> None:
        """Simulate a failed fsync: only some changes reach the disk, but all are marked as written.

        As on Linux, reads still return the lost changes, and a repeated fsync succeeds without writing them.
        """
        self.synced = self.after_cut(entropy, sector_bytes, is_ordered=False)
        self.changes.clear()
        self.sent = 0
        self.is_diverged = True

    def fail_sent(self, entropy: Entropy, sector_bytes: int) -> None:
        """Like `fail_sync`, but only for the changes in the drive's cache."""
        if self.sent:
            self.changes, unsent = self.changes[: self.sent], self.changes[self.sent :]
            self.fail_sync(entropy, sector_bytes)
            self.changes = unsent

    def settle(self, image: bytes) -> None:
        """Make `image` both the cached and the synced content, as after a reboot."""
        self.data = bytearray(image)
        self.synced = image
        self.changes.clear()
        self.sent = 0
        self.is_diverged = False
        self.frozen = None

    def after_cut(self, entropy: Entropy, sector_bytes: int, *, is_ordered: bool) -> bytes:
        """Return a random content that the file could have after a power cut."""
        luck = entropy.random()
        if not self.changes or luck < 0.25:
            return self.synced
        if luck < 0.4:
            return replayed(self.synced, self.changes)
        return self._torn(entropy, sector_bytes, is_ordered)

    def _torn(self, entropy: Entropy, sector_bytes: int, is_ordered: bool) -> bytes:
        """Return the content after a torn write: each sector, and also the file size, is taken from its own random
        point in time.

        If `is_ordered` is true, the writes after a truncation reach the disk only if the truncation does, as on XFS and
        ext4.
        """
        changes = self.changes
        size_known = entropy.randrange(len(changes) + 1)  # changes from this one on did not change the size
        likely = (0.2, 0.6, 0.95)[entropy.randrange(3)]
        reached: dict[int, int] = {}  # sector -> changes from this one on did not reach it
        image = bytearray(self.synced)
        size = len(image)
        is_cut_missing = False
        for index, (position, data) in enumerate(changes):
            if data is None:
                if index < size_known:
                    if position < size:
                        del image[position:]
                    size = position
                elif position < size:
                    is_cut_missing = True
                continue
            if is_ordered and is_cut_missing:
                continue
            for start, piece in _pieces(position, data, sector_bytes):
                sector = start // sector_bytes
                if sector not in reached:
                    reached[sector] = len(changes) if entropy.random() < likely else entropy.randrange(len(changes) + 1)
                if index >= reached[sector]:
                    continue
                if len(image) < start:
                    image.extend(bytes(start - len(image)))
                image[start : start + len(piece)] = piece
            if index < size_known:
                size = max(size, position + len(data))
            elif index == size_known and position + len(data) > size:
                # An extending write is partly persisted: the file ends at a sector boundary.
                whole = (position + entropy.randrange(len(data) + 1)) // sector_bytes * sector_bytes
                size = max(size, whole)
        del image[size:]
        return bytes(image) + bytes(size - len(image))


def _pieces(position: int, data: bytes, sector_bytes: int) -> Iterable[tuple[int, bytes]]:
    """Split a write at sector boundaries."""
    start, end = position, position + len(data)
    while start < end:
        stop = min(end, (start // sector_bytes + 1) * sector_bytes)
        yield start, data[start - position : stop - position]
        start = stop


def replayed(image: bytes, changes: Iterable[Change]) -> bytes:
    """Return `image` with all changes applied."""
    result = bytearray(image)
    for position, data in changes:
        if data is None:
            if position < len(result):
                del result[position:]
            else:
                result.extend(bytes(position - len(result)))
        else:
            if position > len(result):
                result.extend(bytes(position - len(result)))
            result[position : position + len(data)] = data
    return bytes(result)


class DirectoryNode:
    """The entries of one directory, in two versions: the current ones that processes see, and the ones that are synced
    to disk.
    """

    __slots__ = ("device", "names", "synced")

    def __init__(self, device: int = 0) -> None:
        self.device = device
        self.names: dict[str, Node] = {}
        self.synced: dict[str, Node] = {}


Node: TypeAlias = FileNode | DirectoryNode

Entry: TypeAlias = tuple[DirectoryNode, str, Node | None]
"""One name change: (directory, name, the node that the name now refers to).

The node is None if the name was removed.
"""

Step: TypeAlias = tuple[Entry, ...]
"""The name changes that one create, remove or rename makes atomically."""


class DirectoryTree:
    """The directory tree of a file system, and its unsynced name changes.

    If `is_ordered` is true, name changes are journaled, as on XFS and ext4: a change is on the disk only if all earlier
    changes are, and syncing a file also syncs its name. Otherwise, only the POSIX guarantees hold: a name is saved only
    by syncing its directory, and changes to different names may reach the disk in any order.

    Each device has its own journal.
    """

    def __init__(self, *, is_ordered: bool) -> None:
        self.root = DirectoryNode()
        self.is_ordered = is_ordered
        self.pending: list[Step] = []
        self._sent: dict[int, Step] = {}
        """The steps that were sent to a drive's cache, by `id`."""

    def change(self, *entries: Entry) -> None:
        _apply_to_names(entries)
        self.pending.append(entries)

    def sync(self, node: Node) -> None:
        """Persist the name changes that a sync of this file or directory covers."""
        self._persist(self._covered_by(node))

    def send(self, node: Node) -> None:
        """Put the name changes that a sync of this file or directory covers into the drive's cache."""
        self._sent.update((id(step), step) for step in self._covered_by(node))

    def flush_cache(self, device: int) -> None:
        """Persist the name changes in a device's cache."""
        self._persist([step for step in self.pending if id(step) in self._sent and _device(step) == device])
        self._sent = {key: step for key, step in self._sent.items() if _device(step) != device}

    def _covered_by(self, node: Node) -> list[Step]:
        if isinstance(node, DirectoryNode):
            return self._with_earlier(node.device, lambda step: any(changed is node for changed, _, _ in step))
        if self.is_ordered:  # only a journal syncs a file's name with the file
            return self._with_earlier(node.device, lambda step: any(named is node for _, _, named in step))
        return []

    def _with_earlier(self, device: int, is_synced: Callable[[Step], bool]) -> list[Step]:
        """Return the device's pending steps that are synced, and those that must reach the disk before them."""
        keys: set[tuple[int, str]] = set()
        steps: list[Step] = []
        for step in reversed(self.pending):
            if _device(step) != device:
                continue
            touched = {(id(directory), name) for directory, name, _ in step}
            if (self.is_ordered and steps) or is_synced(step) or touched & keys:
                keys |= touched
                steps.append(step)
        return steps[::-1]

    def _persist(self, steps: list[Step]) -> None:
        done = set(map(id, steps))
        self.pending = [step for step in self.pending if id(step) not in done]
        for step in steps:
            _apply_to_disk(step)

    def settle(self, entropy: Entropy) -> None:
        """Simulate a power cut: persist a random part of the pending name changes, and drop the rest."""
        for device in sorted({self.root.device, *map(_device, self.pending)}):
            pending = [step for step in self.pending if _device(step) == device]
            for step in _first_ones(pending, entropy) if self.is_ordered else _any_ones(pending, entropy):
                _apply_to_disk(step)
        self.pending, self._sent = [], {}
        _settle(self.root)

    def files(self) -> list[FileNode]:
        """Return every file that is linked in the tree, once."""
        files: dict[int, FileNode] = {}
        waiting: list[Node] = [self.root]
        while waiting:
            node = waiting.pop()
            if isinstance(node, DirectoryNode):
                waiting += node.names.values()
            else:
                files[id(node)] = node
        return list(files.values())


def _device(step: Step) -> int:
    directory, _, _ = step[0]
    return directory.device


def _apply_to_names(step: Step) -> None:
    for directory, name, node in step:
        if node is None:
            directory.names.pop(name, None)
        else:
            directory.names[name] = node


def _apply_to_disk(step: Step) -> None:
    for directory, name, node in step:
        if node is None:
            directory.synced.pop(name, None)
        else:
            directory.synced[name] = node


def _settle(directory: DirectoryNode) -> None:
    directory.names = dict(directory.synced)
    for node in directory.names.values():
        if isinstance(node, DirectoryNode):
            _settle(node)


def _first_ones(pending: list[Step], entropy: Entropy) -> list[Step]:
    luck = entropy.random()
    if luck < 0.25:
        return []
    return pending if luck < 0.5 else pending[: entropy.randrange(len(pending) + 1)]


def _any_ones(pending: list[Step], entropy: Entropy) -> list[Step]:
    """Choose random changes to persist. Once a change is lost, so are all later changes to the same names."""
    likely = (0.0, 0.5, 0.9, 1.0)[entropy.randrange(4)]
    lost: set[tuple[int, str]] = set()
    chosen = []
    for step in pending:
        keys = {(id(directory), name) for directory, name, _ in step}
        if keys & lost or entropy.random() >= likely:
            lost |= keys
        else:
            chosen.append(step)
    return chosen
