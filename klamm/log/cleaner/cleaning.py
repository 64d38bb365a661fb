"""One compaction pass: builds the offset map from the dirty range, then filters all segments into new ones.

A pass uses only its plan and the disk, so it can run off the event loop. It merges each group of old segments into one
cleaned segment, and yields that segment. Before the pass continues, the caller replaces the old segments with it. The
pass can also pause after each chunk. The `checkpoint` callback counts its I/O, and may raise to abort the pass.
"""

from __future__ import annotations

from collections.abc import Callable, Generator, Iterator
from contextlib import closing
from typing import TYPE_CHECKING, Final

from klamm.kproto import records
from klamm.kproto.records import (
    CONTROL,
    CONTROL_ABORT,
    CONTROL_COMMIT,
    HEADER_SIZE,
    MAGIC,
    MAGIC_AT,
    TRANSACTIONAL,
    CorruptBatch,
    read_header,
)
from klamm.log.cleaner.batch_cleaner import BatchCleaner, batch_size, check_crc, end_marker, record_bytes
from klamm.log.cleaner.cleaned_segment import CleanedSegment
from klamm.log.cleaner.metrics import CleaningStats
from klamm.log.cleaner.offset_map import OffsetMap, map_key
from klamm.log.cleaner.plan import CleaningPlan, PlannedSegment, group_segments
from klamm.log.cleaner.record_filter import iter_keys, put_keys
from klamm.log.cleaner.txns import CleanedTransactions
from klamm.log.segment.segment_file import LOG_SUFFIX, OFFSET_INDEX_SUFFIX, TIME_INDEX_SUFFIX, file_stem
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from klamm.kproto.records import BatchHeader
    from klamm.log.disk.disk import Disk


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
        self._map.clear()
        try:
            yield from self._build_map()
            stats.map_ended_ms = self._now_ms()
            stats.buffer_utilization = self._map.utilization
            self.end_offset = self._map.latest_offset + 1
            segments = [segment for segment in plan.segments if segment.base_offset < self.end_offset]
            cleaner = BatchCleaner(
                self._map,
                CleanedTransactions(plan.aborted),
                plan.producers,
                first_dirty_offset=plan.first_dirty_offset,
                upper_bound_offset=plan.upper_bound_offset,
                delete_retention_ms=plan.delete_retention_ms,
                now_ms=plan.now_ms,
                advances=plan.advances,
                keeps_tombstones=plan.keeps_tombstones,
                stats=stats,
            )
            legacy_horizon_ms = self._legacy_horizon_ms()
            for group in group_segments(segments, [self._index_bytes(segment) for segment in segments], plan):
                cleaned = yield from self._clean_group(cleaner, group, legacy_horizon_ms)
                yield cleaned
        except (IndexError, ValueError) as error:
            raise CorruptBatch(f"cannot read the records: {error}") from error
        finally:
            self._map.clear()
            stats.ended_ms = self._now_ms()

    def _stem(self, segment: PlannedSegment) -> str:
        return f"{self._plan.directory}/{file_stem(segment.base_offset)}"

    def _index_bytes(self, segment: PlannedSegment) -> tuple[int, int]:
        stem = self._stem(segment)
        sizes = []
        for suffix in (OFFSET_INDEX_SUFFIX, TIME_INDEX_SUFFIX):
            try:
                sizes.append(self._disk.size(stem + suffix))
            except FileNotFoundError:  # a missing index, which is rebuilt when it is needed
                sizes.append(0)
        return sizes[0], sizes[1]

    def _modified_ms(self, segment: PlannedSegment) -> int:
        return self._disk.modified_ms(self._stem(segment) + LOG_SUFFIX)

    def _legacy_horizon_ms(self) -> int:
        """Return the delete horizon for tombstones in message formats 0 and 1.

        Such a tombstone is removed if its segment was last modified at or before the returned time.
        """
        clean = [segment for segment in self._plan.segments if segment.base_offset < self._plan.first_dirty_offset]
        return self._modified_ms(clean[-1]) - self._plan.delete_retention_ms if clean else 0

    def _read(self, segment: PlannedSegment, use: Callable[[bytes], int], position: int = 0) -> Iterator[None]:
        """Read a segment in chunks, and pass each chunk to the callback `use`.

        The callback returns how many bytes of whole batches it has consumed.
        """
        file = self._disk.open(self._stem(segment) + LOG_SUFFIX)
        try:
            while position < segment.size:
                data = file.pread(min(self._chunk_bytes, segment.size - position), position)
                self._checkpoint(len(data))
                used = use(data)
                if not used:
                    size = batch_size(data, 0)
                    if not len(data) < size <= segment.size - position:
                        raise CorruptBatch(
                            f"invalid batch of {size} bytes at {position} of {segment.size} in {file.path}"
                        )
                    data = file.pread(size, position)
                    self._checkpoint(size)
                    used = use(data)
                if not used:
                    raise CorruptBatch(f"{file.path} ends with an incomplete batch at {position}")
                position += used
                yield
        finally:
            file.close()

    # -- the offset map --

    def _build_map(self) -> Iterator[None]:
        plan = self._plan
        dirty = [segment for segment in plan.segments if segment.base_offset < plan.upper_bound_offset]
        later = [segment.base_offset for segment in dirty[1:]] + [plan.upper_bound_offset]
        pairs = [pair for pair in zip(dirty, later, strict=True) if pair[1] > plan.first_dirty_offset]
        # Skip transactions whose marker precedes these segments, because they would never end here.
        begin = pairs[0][0].base_offset if pairs else 0
        transactions = CleanedTransactions([txn for txn in plan.aborted if txn.last_offset >= begin])
        for segment, end_offset in pairs:
            mapper = _Mapper(self._map, plan.first_dirty_offset, transactions, self.stats)
            try:
                yield from self._read(segment, mapper.use)
            except _Full:
                return
            # The map is complete up to the segment's end, even if compaction has removed its last offsets.
            self._map.latest_offset = end_offset - 1

    # -- the cleaned segments --

    def _clean_group(
        self, cleaner: BatchCleaner, group: list[PlannedSegment], legacy_horizon_ms: int
    ) -> Generator[None, None, CleanedGroup]:
        plan = self._plan
        cleaner.transactions.retained = []
        cleaned = CleanedSegment(self._disk, plan.directory, group[0].base_offset, plan.index_interval_bytes)
        try:
            modified_ms = 0
            for segment in group:
                modified_ms = self._modified_ms(segment)
                cleaner.keeps_legacy_tombstones = self._plan.keeps_tombstones or modified_ms > legacy_horizon_ms

                def use(data: bytes) -> int:
                    before = cleaned.size
                    used = cleaner.clean_chunk(data, cleaned)
                    self._checkpoint(cleaned.size - before)
                    return used

                yield from self._read(segment, use)
            suffixes = cleaned.finish(cleaner.transactions.retained, modified_ms)
        except BaseException:
            cleaned.remove()
            raise
        return CleanedGroup(cleaned.base_offset, cleaned.size, group, suffixes)


_IN_TRANSACTION: Final = CONTROL | TRANSACTIONAL


class _Full(Exception):
    """Raised when the offset map has no room for the next key."""


class _Mapper:
    """Adds the keys of a segment's batches to the offset map."""

    def __init__(
        self, offset_map: OffsetMap, start_offset: int, transactions: CleanedTransactions, stats: CleaningStats
    ) -> None:
        self._map = offset_map
        self._start_offset = start_offset
        self._transactions = transactions
        self._stats = stats

    def use(self, data: bytes) -> int:
        """Add the keys of the whole batches in `data` to the map, and return the number of bytes consumed.

        Raises _Full if the map fills up. The map is then complete up to its `latest_offset`.
        """
        position, end = 0, len(data)
        stats, offset_map, start_offset = self._stats, self._map, self._start_offset
        room = offset_map.room
        while True:
            if end - position < HEADER_SIZE or data[position + MAGIC_AT] != MAGIC:
                size = batch_size(data, position)
                if not size or position + size > end:
                    return position
                self._put_legacy(data, position, size)
                room = offset_map.room
            else:
                header = read_header(data, position)
                size = header.size_bytes
                if size < HEADER_SIZE:
                    batch_size(data, position)  # raises CorruptBatch
                if position + size > end:
                    return position
                last_offset, count = header.last_offset, header.record_count
                is_skipped = header.attributes & _IN_TRANSACTION and self._follow(data, position, header, last_offset)
                if last_offset >= start_offset:
                    if count and not is_skipped:
                        check_crc(data, position, header)
                        body, first, after = record_bytes(data, position, header)
                        if header.base_offset >= start_offset and room >= count:
                            put_keys(body, first, after, count, header.base_offset, offset_map.offsets)
                            room -= count
                        elif header.base_offset >= start_offset and len(offset_map) + count <= offset_map.capacity:
                            batch_offsets: dict[bytes, int] = {}
                            put_keys(body, first, after, count, header.base_offset, batch_offsets)
                            offset_map.put_all(batch_offsets)
                            room = offset_map.room
                        else:
                            for delta, key in iter_keys(body, first, after, count):
                                self._put_one(key, header.base_offset + delta)
                            room = offset_map.room
                    offset_map.latest_offset = last_offset
                stats.map_messages_read += count
            position += size
            stats.map_bytes_read += size

    def _follow(self, data: bytes, position: int, header: BatchHeader, last_offset: int) -> bool:
        """Update the state of the batch's transaction, and return whether to skip the batch's records."""
        if header.is_control:
            kind = end_marker(data, position, header)
            if kind == CONTROL_ABORT:
                self._transactions.end_abort(header.producer_id, last_offset)
            elif kind == CONTROL_COMMIT:
                self._transactions.end_commit(header.producer_id, last_offset)
            return True
        return self._transactions.is_aborted(header.producer_id, last_offset)

    def _put_one(self, key: bytes | None, offset: int) -> None:
        if key is not None and offset >= self._start_offset:
            if not self._map.put(key, offset):
                raise _Full
            self._map.latest_offset = offset

    def _put_legacy(self, data: bytes, position: int, size: int) -> None:
        with memoryview(data) as view:
            batch = records.validate_batch(view[position : position + size])
            messages = list(records.iter_records(batch))
        for record in messages:
            self._put_one(None if record.key is None else map_key(record.key), record.offset)
        self._stats.map_messages_read += len(messages)
        if batch.last_offset >= self._start_offset:
            self._map.latest_offset = batch.last_offset
