"""Syncing a log: which part of it is on the disk, and the flushes that advance this.

Syncs and writes of indexes and epochs run on the flusher. The recovery point advances only after them, so that recovery
never trusts a file that was not synced.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from klamm.log.partition import epoch_checkpoint
from klamm.runtime.reply import Reply

if TYPE_CHECKING:
    from collections.abc import Callable

    from klamm.log.disk.disk import Disk
    from klamm.log.segment.segments import Segments


class Flushing:
    """The flushes of one log. Those requested while one runs share the next (group commit)."""

    __slots__ = (
        "_directory",
        "_disk",
        "_root",
        "_sealing",
        "has_new_files",
        "is_running",
        "last_flush_ms",
        "required_offset",
        "synced_offset",
        "unsynced_names",
        "waiters",
    )

    def __init__(
        self, disk: Disk, directory: str, root: str, synced_offset: int, now_ms: int, *, has_new_files: bool
    ) -> None:
        """`root` is the log directory, which has the name of `directory`."""
        self._disk, self._directory, self._root = disk, directory, root
        self.synced_offset = synced_offset
        """All records below are synced."""
        self.required_offset = 0
        """Records below do not count as replicated or committed before they are synced (`flush.messages`)."""
        self.last_flush_ms = now_ms
        self.is_running = False
        self.has_new_files = has_new_files
        """Whether the directory has file names that are not synced."""
        self.unsynced_names: list[int] = []
        """Base offsets of the rolled segments whose file names may not survive a power cut yet, the oldest first."""
        self._sealing: list[int] = []
        """Base offsets of the sealed segments whose indexes are not written yet."""
        self.waiters: list[tuple[int, Reply[None]]] = []
        """(end offset, reply) of each requested flush, resolved when all records below the offset are synced."""

    @property
    def is_required(self) -> bool:
        """Whether appended records must be synced before they count."""
        return self.required_offset > self.synced_offset

    @property
    def recovery_point(self) -> int:
        """All records below are synced, with the indexes of sealed segments: recovery does not read them."""
        return min(self.synced_offset, self._sealing[0]) if self._sealing else self.synced_offset

    def request(self, end_offset: int, required_offset: int) -> Reply[None]:
        """Resolved when all records below `end_offset` are synced. Those below `required_offset` count only then."""
        if required_offset > self.required_offset:
            self.required_offset = required_offset
        reply: Reply[None] = Reply()
        self.waiters.append((end_offset, reply))
        return reply

    def job(self, all_segments: Segments, target: int, epochs: bytes | None) -> Callable[[], None]:
        """The work that syncs all records below `target`, for any thread. It also writes `epochs`, if there are any."""
        disk, directory, root = self._disk, self._directory, self._root
        segments = [s for s in all_segments.from_offset(self.synced_offset) if s.base_offset <= target]
        paths = [segment.path for segment in segments]
        for segment in segments:
            if segment.txn_index.is_dirty:
                segment.txn_index.is_dirty = False
                paths.append(segment.txn_index.path)
        # After a crash the indexes of the segment with the recovery point are rebuilt, so they are not written.
        indexes = [w for segment in segments if segment.is_sealed and (w := segment.index_writes()) is not None]
        has_new_files, self.has_new_files = self.has_new_files or bool(indexes), False

        def work() -> None:
            for path in paths:
                sync_file(disk, path)
            for write in indexes:
                write()
            if has_new_files:
                disk.fsync_directory(directory)
                disk.fsync_directory(root)
            if epochs is not None:
                disk.write_atomic(f"{directory}/{epoch_checkpoint.FILE}", epochs)

        return work

    def resolve_waiters(self, failure: Exception | None, target: int = -1) -> None:
        """Fail all requested flushes, or without a `failure` end those up to `target`."""
        waiters = self.waiters
        while waiters and (failure is not None or waiters[0][0] <= target):
            waiters.pop(0)[1].resolve(failure)

    # -- changes of the log --

    def segment_sealed(self, base_offset: int) -> None:
        """Keep the recovery point at or below a sealed segment until `sealed_segment_synced`.

        Later flushes may start after this segment.
        """
        self._sealing.append(base_offset)

    def sealed_segment_synced(self) -> None:
        """The indexes of the oldest sealed segment are written and synced."""
        self._sealing.pop(0)

    def segment_created(self, base_offset: int) -> None:
        """Note that a roll has created a segment, whose name is not synced until `name_synced`."""
        self.unsynced_names.append(base_offset)

    def name_synced(self, base_offset: int) -> None:
        """Note that the directory was synced after the segment at `base_offset` was created."""
        self.unsynced_names = [offset for offset in self.unsynced_names if offset > base_offset]

    def truncated(self, end_offset: int) -> None:
        """The log ends at `end_offset` now."""
        self.synced_offset = min(self.synced_offset, end_offset)
        self.required_offset = min(self.required_offset, end_offset)
        self.waiters = [(min(offset, end_offset), reply) for offset, reply in self.waiters]
        self.unsynced_names = [offset for offset in self.unsynced_names if offset < end_offset]
        self.has_new_files = True  # removed snapshots must not reappear once the log has other records


def sync_file(disk: Disk, path: str) -> None:
    """Sync a file through a descriptor of its own, as the log may close its one at any time.

    A segment that was deleted in the meantime needs no sync.
    """
    try:
        file = disk.open(path)
    except FileNotFoundError:
        return
    try:
        file.fsync()
    finally:
        file.close()
