"""One compaction pass: builds the offset map from the dirty range, then filters all segments into new ones.

This module reads the segments. `key_mapper.py` and `batch_cleaner.py` handle each batch in the two phases.

A pass uses only its plan and the disk, so it can run off the event loop. It merges each group of old segments into one
cleaned segment, and yields that segment. Before the pass continues, the caller replaces the old segments with it. The
pass can also pause after each chunk. The `checkpoint` callback counts its I/O, and may raise to abort the pass.
"""

from __future__ import annotations

from collections.abc import Callable, Generator, Iterator
from contextlib import closing
from typing import TYPE_CHECKING

from klamm.kproto import records
from klamm.kproto.records import LOG_OVERHEAD, CorruptBatch
from klamm.log.cleaner.batch_cleaner import BatchCleaner
from klamm.log.cleaner.cleaned_segment import CleanedSegment
from klamm.log.cleaner.key_mapper import KeyMapper, MapFull
from klamm.log.cleaner.metrics import CleaningStats
from klamm.log.cleaner.offset_map import OffsetMap
from klamm.log.cleaner.plan import CleaningPlan, PlannedSegment, group_segments
from klamm.log.cleaner.txns import CleanedTransactions
from klamm.log.segment.segment_file import LOG_SUFFIX, OFFSET_INDEX_SUFFIX, TIME_INDEX_SUFFIX, file_stem
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from klamm.kproto.records import Batch
    from klamm.log.disk.disk import Disk, File


class CleanedGroup(NamedTuple):
    """A cleaned segment that is on disk as `.cleaned` files.

    `replaced` lists the segments that it replaces, and `suffixes` lists the suffixes of its files.
    """

    base_offset: int
    size: int
    replaced: list[PlannedSegment]
    suffixes: list[str]


class CleaningPass:
    """One compaction pass over a log. Iterate `groups` to run it. The next pass starts at `end_offset`."""

    def __init__(
        self,
        disk: Disk,
        plan: CleaningPlan,
        offset_map: OffsetMap,
        *,
        chunk_bytes: int,
        checkpoint: Callable[[int], None],
        now_ms: Callable[[], float],
    ) -> None:
        """Prepare a pass. `checkpoint(size)` is called after every read and write. `now_ms` is a monotonic clock."""
        self._disk = disk
        self._plan = plan
        self._map = offset_map
        self._chunk_bytes = chunk_bytes
        self._checkpoint = checkpoint
        self._now_ms = now_ms
        self.stats = CleaningStats(now_ms())
        self.end_offset = plan.first_dirty_offset

    def groups(self) -> Generator[CleanedGroup, None, None]:
        """Run `steps` without pausing between chunks."""
        with closing(self.steps()) as steps:
            yield from (group for group in steps if group is not None)

    def steps(self) -> Generator[CleanedGroup | None, None, None]:
        """Build the offset map, then clean and yield one segment group at a time. Yield None after each chunk.

        Raises OSError, ProtocolError or CleanedTooLarge if the log cannot be cleaned.
        """
        plan, stats = self._plan, self.stats
        try:
            yield from self._build_map()
            stats.map_ended_ms = self._now_ms()
            stats.buffer_utilization = self._map.utilization
            self.end_offset = self._map.latest_offset + 1
            segments = [segment for segment in plan.segments if segment.base_offset < self.end_offset]
            transactions = CleanedTransactions(plan.aborted)
            legacy_horizon_ms = self._legacy_horizon_ms()
            for group in group_segments(segments, [self._index_bytes(segment) for segment in segments], plan):
                cleaned = yield from self._clean_group(group, transactions, legacy_horizon_ms)
                yield cleaned
        except (IndexError, ValueError) as error:
            raise CorruptBatch(f"cannot read the records: {error}") from error
        finally:
            self._map.clear()
            stats.ended_ms = self._now_ms()

    def _stem(self, segment: PlannedSegment) -> str:
        return f"{self._plan.directory}/{file_stem(segment.base_offset)}"

    def _index_bytes(self, segment: PlannedSegment) -> tuple[int, int]:
        """Return the sizes of the segment's offset index and time index."""
        stem = self._stem(segment)
        return self._index_size(stem + OFFSET_INDEX_SUFFIX), self._index_size(stem + TIME_INDEX_SUFFIX)

    def _index_size(self, path: str) -> int:
        try:
            return self._disk.size(path)
        except FileNotFoundError:  # a missing index, which is rebuilt when it is needed
            return 0

    def _modified_ms(self, segment: PlannedSegment) -> int:
        return self._disk.modified_ms(self._stem(segment) + LOG_SUFFIX)

    def _legacy_horizon_ms(self) -> int:
        """Return the delete horizon for tombstones in message formats 0 and 1.

        Such a tombstone is removed if its segment was last modified at or before the returned time.
        """
        clean = [segment for segment in self._plan.segments if segment.base_offset < self._plan.first_dirty_offset]
        if not clean:
            return 0
        return self._modified_ms(clean[-1]) - self._plan.delete_retention_ms

    # -- reading --

    def _chunks(self, segment: PlannedSegment) -> Generator[list[Batch], None, None]:
        """Yield the batches of a segment, one chunk at a time."""
        file = self._disk.open(self._stem(segment) + LOG_SUFFIX)
        try:
            position = 0
            while position < segment.size:
                batches = self._read_chunk(file, position, segment.size - position)
                yield batches
                position += _size_bytes(batches)
        finally:
            file.close()

    def _read_chunk(self, file: File, position: int, remaining_bytes: int) -> list[Batch]:
        """Read the whole batches in the chunk at `position`, or a single batch if it is larger than a chunk."""
        data = self._read(file, position, min(self._chunk_bytes, remaining_bytes))
        batches = list(records.batches(data))
        if not batches and len(data) >= LOG_OVERHEAD:
            size = records.first_batch_size(data)
            if size > remaining_bytes:
                raise CorruptBatch(f"the batch of {size} bytes at {position} exceeds the end of {file.path}")
            batches = list(records.batches(self._read(file, position, size)))
        if not batches:
            raise CorruptBatch(f"{file.path} ends with an incomplete batch at {position}")
        return batches

    def _read(self, file: File, position: int, size: int) -> bytes:
        data = file.pread(size, position)
        self._checkpoint(len(data))
        return data

    # -- the offset map --

    def _build_map(self) -> Iterator[None]:
        """Add the keys of the dirty range to the map, until the map is full."""
        plan = self._plan
        dirty = _dirty_segments(plan)
        # Each record has its own offset.
        self._map.clear(records_max=plan.upper_bound_offset - plan.first_dirty_offset)
        if not dirty:
            return
        # Skip transactions whose marker precedes these segments, because they would never end here.
        first_read_offset = dirty[0].segment.base_offset
        transactions = CleanedTransactions([txn for txn in plan.aborted if txn.last_offset >= first_read_offset])
        mapper = KeyMapper(self._map, plan.first_dirty_offset, transactions, self.stats)
        for segment, end_offset in dirty:
            try:
                yield from self._map_segment(segment, mapper)
            except MapFull:
                return
            # The map is complete up to the segment's end, even if compaction has removed its last offsets.
            self._map.latest_offset = end_offset - 1

    def _map_segment(self, segment: PlannedSegment, mapper: KeyMapper) -> Iterator[None]:
        with closing(self._chunks(segment)) as chunks:
            for batches in chunks:
                for batch in batches:
                    mapper.add(batch)
                    self.stats.map_bytes_read += len(batch.view)
                yield

    # -- the cleaned segments --

    def _clean_group(
        self, group: list[PlannedSegment], transactions: CleanedTransactions, legacy_horizon_ms: int
    ) -> Generator[None, None, CleanedGroup]:
        plan = self._plan
        transactions.retained = []
        output = CleanedSegment(self._disk, plan.directory, group[0].base_offset, plan.index_interval_bytes)
        try:
            cleaner = BatchCleaner(plan, self._map, transactions, output, self.stats)
            modified_ms = 0
            for segment in group:
                modified_ms = self._modified_ms(segment)
                keeps_legacy_tombstones = plan.keeps_tombstones or modified_ms > legacy_horizon_ms
                yield from self._clean_segment(segment, cleaner, output, keeps_legacy_tombstones)
            suffixes = output.finish(transactions.retained, modified_ms)
        except BaseException:
            output.remove()
            raise
        return CleanedGroup(output.base_offset, output.size, group, suffixes)

    def _clean_segment(
        self, segment: PlannedSegment, cleaner: BatchCleaner, output: CleanedSegment, keeps_legacy_tombstones: bool
    ) -> Iterator[None]:
        with closing(self._chunks(segment)) as chunks:
            for batches in chunks:
                size_before = output.size
                for batch in batches:
                    cleaner.clean(batch, keeps_legacy_tombstones)
                written_bytes = output.size - size_before
                self.stats.bytes_read += _size_bytes(batches)
                self.stats.bytes_written += written_bytes
                self._checkpoint(written_bytes)
                yield


class _DirtySegment(NamedTuple):
    segment: PlannedSegment
    end_offset: int


def _dirty_segments(plan: CleaningPlan) -> list[_DirtySegment]:
    """Return the segments that overlap the dirty range, each with the offset at which the next one begins."""
    cleanable = [segment for segment in plan.segments if segment.base_offset < plan.upper_bound_offset]
    end_offsets = [segment.base_offset for segment in cleanable[1:]] + [plan.upper_bound_offset]
    return [
        _DirtySegment(segment, end_offset)
        for segment, end_offset in zip(cleanable, end_offsets, strict=True)
        if end_offset > plan.first_dirty_offset
    ]


def _size_bytes(batches: list[Batch]) -> int:
    return sum(len(batch.view) for batch in batches)
