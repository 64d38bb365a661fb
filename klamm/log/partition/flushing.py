"""Tracks how much of a log is synced to disk, and builds the flush jobs that sync more of it.

The node's flusher threads run the syncs, and write the indexes and leader epochs. The recovery point advances only
after that work has finished, so recovery never trusts an unsynced file.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from klamm.log.partition import epoch_checkpoint
from klamm.runtime.reply import Reply
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from collections.abc import Callable

    from klamm.log.disk.sync_group import SyncGroup
    from klamm.log.segment.segments import Segments


class FlushWaiter(NamedTuple):
    """A requested flush. Its `reply` resolves when all records below `end_offset` are synced."""

    end_offset: int
    reply: Reply[None]


class FlushState:
    """The flush state of one log.

    All flushes that are requested while a flush is running are combined into the next flush (group commit).
    """

    __slots__ = (
        "_directory",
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

    def __init__(self, directory: str, root: str, synced_offset: int, now_ms: int, *, has_new_files: bool) -> None:
        """Start tracking a log. `directory` is the partition's directory, and `root` is its log directory."""
        self._directory, self._root = directory, root
        self.synced_offset = synced_offset
        """The offset below which all records are synced."""
        self.required_offset = 0
        """The offset below which records must be synced before they count as replicated or committed
        (`flush.messages`).
        """
        self.last_flush_ms = now_ms
        self.is_running = False
        self.has_new_files = has_new_files
        """Whether the directory has file names that are not synced, or will get one with the log's first append."""
        self.unsynced_names: list[int] = []
        """Base offsets of the rolled segments whose file names may not survive a power cut yet, the oldest first."""
        self._sealing: list[int] = []
        """Base offsets of the sealed segments whose indexes are not written yet."""
        self.waiters: list[FlushWaiter] = []

    @property
    def is_required(self) -> bool:
        """Whether some records cannot be committed until they are synced."""
        return self.required_offset > self.synced_offset

    @property
    def recovery_point(self) -> int:
        """The offset below which recovery can skip the log, because the records and the indexes of sealed segments are
        synced.
        """
        return min([self.synced_offset, *self._sealing])

    def request(self, end_offset: int, required_offset: int) -> Reply[None]:
        """Register a flush, and return a reply that resolves when all records below `end_offset` are synced.

        Records below `required_offset` cannot be committed before they are synced.
        """
        if required_offset > self.required_offset:
            self.required_offset = required_offset
        reply: Reply[None] = Reply()
        self.waiters.append(FlushWaiter(end_offset, reply))
        return reply

    def job(self, all_segments: Segments, target: int, epochs: bytes | None) -> Callable[[SyncGroup], None]:
        """Return a job for the flusher thread that syncs all records below `target`.

        If `epochs` is given, the job also writes it to the leader epoch checkpoint file.
        """
        directory, root = self._directory, self._root
        segments = [s for s in all_segments.from_offset(self.synced_offset) if s.base_offset <= target]
        paths = [segment.path for segment in segments]
        for segment in segments:
            txn_index = segment.txn_index
            if txn_index.is_dirty:
                paths.append(txn_index.path)
                if not txn_index.is_name_synced:
                    self.has_new_files = True
                txn_index.is_dirty, txn_index.is_name_synced = False, True
        # After a crash the indexes of the segment with the recovery point are rebuilt, so they are not written.
        indexes = [w for segment in segments if segment.is_sealed and (w := segment.index_writes()) is not None]
        has_new_files = self.has_new_files or bool(indexes)
        self.has_new_files = not all_segments.last.has_file

        def work(syncs: SyncGroup) -> None:
            for path in paths:
                syncs.sync_path(path)
            for write in indexes:
                write(syncs)
            if has_new_files:
                syncs.sync_directory(directory)
                syncs.sync_directory(root)
            if epochs is not None:
                syncs.write_atomic(f"{directory}/{epoch_checkpoint.FILE}", epochs)

        return work

    def resolve_waiters(self, failure: Exception | None, target: int = -1) -> None:
        """Resolve the flush requests up to `target`, or fail all of them if there is a `failure`."""
        waiters = self.waiters
        while waiters and (failure is not None or waiters[0].end_offset <= target):
            waiters.pop(0).reply.resolve(failure)

    # -- log changes --

    def segment_sealed(self, base_offset: int) -> None:
        """Record that a segment was sealed, and that its indexes are not synced yet.

        The recovery point stays at or below the segment's base offset until `sealed_segment_synced` is called, even if
        later flushes sync records beyond the segment.
        """
        self._sealing.append(base_offset)

    def sealed_segment_synced(self, base_offset: int) -> None:
        """Record that the indexes of a sealed segment are written and synced."""
        self._sealing.remove(base_offset)

    def segment_created(self, base_offset: int) -> None:
        """Record that a roll has created a segment. Its file name counts as unsynced until `name_synced` is called."""
        self.unsynced_names.append(base_offset)

    def name_synced(self, base_offset: int) -> None:
        """Note that the directory was synced after the segment at `base_offset` was created."""
        self.unsynced_names = [offset for offset in self.unsynced_names if offset > base_offset]

    def truncated(self, end_offset: int) -> None:
        """Lower all offsets after the log was truncated to `end_offset`."""
        self.synced_offset = min(self.synced_offset, end_offset)
        self.required_offset = min(self.required_offset, end_offset)
        self.waiters = [FlushWaiter(min(offset, end_offset), reply) for offset, reply in self.waiters]
        self.unsynced_names = [offset for offset in self.unsynced_names if offset < end_offset]
        self.has_new_files = True  # removed snapshots must not reappear once the log has other records
