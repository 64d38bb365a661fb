"""Measures how dirty a log is and plans its compaction pass, by Kafka's rules.

The log's state is captured on the event loop, and the pass uses only the plan. The dirty range starts at the cleaner
checkpoint. It ends before the first segment that must not be cleaned: the active segment, the segment with the last
stable offset, or a segment with records younger than `min.compaction.lag.ms`.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from itertools import pairwise
from typing import TYPE_CHECKING, Final

from klamm.log.log_config import INT64_MAX, LogConfig
from klamm.runtime.advances import Advances
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from klamm.log.partition.partition_log import PartitionLog
    from klamm.log.segment.segment import LogSegment
    from klamm.log.segment.txn_index import AbortedTxn

_INT32_MAX: Final = (1 << 31) - 1
ENTRY_BYTES: Final = 24
"""The bytes per key in Kafka's offset map."""
SEGMENTS_PER_GROUP: Final = 32
"""The maximum number of segments that are merged into one.

The limit is needed because replacing a segment takes several renames, and all segments of a group are replaced in one
event loop iteration. Retention has a similar limit, `SEGMENTS_AT_ONCE`.
"""


class CleanerSettings(NamedTuple):
    """The cleaner's own broker settings (`log.cleaner.*`).

    Settings that are only defaults for topic configs are not included.
    """

    is_enabled: bool = True
    threads: int = 1
    dedupe_buffer_bytes: int = 134_217_728
    load_factor: float = 0.9
    io_buffer_bytes: int = 524_288
    io_bytes_per_second_max: float = float("inf")
    backoff_ms: int = 15_000

    @property
    def map_bytes(self) -> int:
        """The size of each thread's offset map in bytes.

        It is at most 2 GiB, as in Kafka, where the map is a Java array.
        """
        return min(self.dedupe_buffer_bytes // self.threads, _INT32_MAX)

    @property
    def chunk_bytes(self) -> int:
        """The number of bytes that one thread reads at once."""
        return max(self.io_buffer_bytes // self.threads // 2, 4096)


def check_map_size(buffer_bytes: int, load_factor: float) -> None:
    """Raise ValueError if the buffer of an offset map is too small for a single key."""
    if buffer_bytes // ENTRY_BYTES * load_factor <= 1:
        raise ValueError(f"log.cleaner.dedupe.buffer.size is too small for a key: {buffer_bytes} bytes")


class ChildEnded(Exception):
    """The child process has exited during a pass."""


class PlannedSegment(NamedTuple):
    """A segment's base offset and size when the pass was planned."""

    base_offset: int
    size: int


class LastRecord(NamedTuple):
    """A live producer's epoch, and the offset of its last data record.

    The offset is None if the log has only a transaction marker of that producer.
    """

    last_data_offset: int | None
    producer_epoch: int


class CleaningPlan(NamedTuple):
    """The input of one pass over a log. `segments` lists the cleanable segments from the log's start."""

    directory: str
    segments: list[PlannedSegment]
    first_dirty_offset: int
    upper_bound_offset: int
    """The base offset of the first segment that is not cleaned."""
    aborted: list[AbortedTxn]
    producers: dict[int, LastRecord]
    segment_bytes: int
    segment_index_bytes: int
    index_interval_bytes: int
    delete_retention_ms: int
    now_ms: int
    advances: Advances = Advances()
    keeps_tombstones: bool = False
    """Whether tombstones and transaction markers stay after their delete horizon, because a replica may lack them."""


class Dirtiness(NamedTuple):
    """How much of a log is dirty, and how urgent its cleaning is."""

    first_dirty_offset: int
    upper_bound_offset: int
    clean_bytes: int
    cleanable_bytes: int
    delay_ms: int
    """The time by which the log has exceeded `max.compaction.lag.ms`, or 0 if it has not exceeded that limit."""

    @property
    def ratio(self) -> float:
        return self.cleanable_bytes / (self.clean_bytes + self.cleanable_bytes)


def dirtiness(
    log: PartitionLog, checkpoint: int | None, now_ms: int, *, end_offset: int = INT64_MAX
) -> Dirtiness | None:
    """Measure the dirty range of a log.

    Return None if there is no data before the first segment that must not be cleaned.

    `checkpoint` is the offset up to which the log is clean, or None if the log was never cleaned. `end_offset` is an
    upper limit for the range that may be cleaned.
    """
    first_dirty = log.log_start_offset if checkpoint is None else checkpoint
    if not log.log_start_offset <= first_dirty <= log.log_end_offset:
        first_dirty = log.log_start_offset
    config, segments, active = log.config, list(log.segments), log.active_segment
    first_index = segments.index(log.segments.floor(first_dirty))
    dirty = segments[first_index:-1]
    uncleanable = min(log.last_stable_offset, active.base_offset, end_offset)
    if config.min_compaction_lag_ms > 0:
        for segment in dirty:
            if log.age_ms(segment, now_ms) < config.min_compaction_lag_ms:
                uncleanable = min(uncleanable, segment.base_offset)
                break
    # An open transaction can begin before the dirty range, which is then empty.
    upper_bound = log.segments.floor(max(first_dirty, uncleanable)).base_offset
    clean_bytes = sum(segment.size for segment in segments if segment.base_offset < first_dirty)
    # The dirty range can begin inside a segment, and that whole segment is cleaned.
    from_offset = log.segments.floor(min(first_dirty, upper_bound)).base_offset
    cleanable_bytes = sum(segment.size for segment in segments if from_offset <= segment.base_offset < upper_bound)
    if clean_bytes + cleanable_bytes == 0:
        return None
    clean_until = now_ms - max(config.max_compaction_lag_ms, 0)
    delay_ms = 0
    if clean_until > 0:
        oldest = min([_first_ms(log, s) for s in dirty if s.first_timestamp > 0], default=clean_until)
        delay_ms = max(clean_until - oldest, 0)
    return Dirtiness(first_dirty, upper_bound, clean_bytes, cleanable_bytes, delay_ms)


def _first_ms(log: PartitionLog, segment: LogSegment) -> int:
    return segment.first_timestamp - log.added_ms(segment.base_offset)


def lag_delays_ms(log: PartitionLog, checkpoint: int, now_ms: int) -> Iterator[int]:
    """Yield the delays after which the log may become due for a pass. Raises OSError.

    For each dirty segment, these are the time until it reaches the minimum compaction lag, and the time until it
    reaches the maximum compaction lag.
    """
    config = log.config
    for segment, following in pairwise(log.segments):
        if following.base_offset > checkpoint and segment.size:
            yield config.min_compaction_lag_ms - log.age_ms(segment, now_ms)
            yield config.max_compaction_lag_ms - (now_ms - _first_ms(log, segment))


def is_due(log: PartitionLog, dirt: Dirtiness) -> bool:
    """Return whether a log needs a pass, because it is dirty enough or has been dirty for too long."""
    return (dirt.delay_ms > 0 and dirt.cleanable_bytes > 0) or dirt.ratio > log.config.min_cleanable_dirty_ratio


def pass_settings(config: LogConfig) -> tuple[float, ...]:
    """Return the topic settings that decide whether a pass runs, what it removes, and what it writes."""
    return (
        config.is_compact,
        config.min_cleanable_dirty_ratio,
        config.min_compaction_lag_ms,
        config.max_compaction_lag_ms,
        config.delete_retention_ms,
        config.segment_bytes,
        config.segment_index_bytes,
        config.index_interval_bytes,
    )


def prepare_plan(
    log: PartitionLog, dirt: Dirtiness, now_ms: int, *, keeps_tombstones: bool = False
) -> Callable[[], CleaningPlan]:
    """Capture the log's state, and return a function that builds the plan from it.

    Call that function off the event loop, because it reads files and may copy a lot of data. It raises OSError or
    CorruptIndex.
    """
    config, directory, advances = log.config, log.directory, log.log_dir.ages.advances
    segments = [(segment.base_offset, segment.size) for segment in log.segments]
    sealed_readers = [segment.txn_index.reader() for segment in log.segments if segment is not log.active_segment]
    active_aborted = log.active_segment.txn_index.entries.copy()
    entries = list(log.producers.producers.values())

    def make() -> CleaningPlan:
        return CleaningPlan(
            directory=directory,
            segments=[
                PlannedSegment(base_offset, size)
                for base_offset, size in segments
                if base_offset < dirt.upper_bound_offset
            ],
            first_dirty_offset=dirt.first_dirty_offset,
            upper_bound_offset=dirt.upper_bound_offset,
            aborted=[txn for read in sealed_readers for txn in read()] + active_aborted,
            producers={
                entry.producer_id: LastRecord(
                    entry.last_offset if entry.last_offset >= 0 else None, entry.producer_epoch
                )
                for entry in entries
            },
            segment_bytes=config.segment_bytes,
            segment_index_bytes=config.segment_index_bytes,
            index_interval_bytes=config.index_interval_bytes,
            delete_retention_ms=config.delete_retention_ms,
            now_ms=now_ms,
            advances=advances,
            keeps_tombstones=keeps_tombstones,
        )

    return make


def group_segments(
    segments: list[PlannedSegment], index_bytes: list[tuple[int, int]], planned: CleaningPlan
) -> list[list[PlannedSegment]]:
    """Split the segments into groups of adjacent segments. Each group is cleaned into one segment.

    As in Kafka, a group stays within `segment.bytes`, `segment.index.bytes` and the 32-bit offset range. klamm also
    limits the number of segments per group, because their files are renamed on the event loop. `index_bytes` holds the
    sizes of each segment's offset index and time index.
    """
    groups: list[list[PlannedSegment]] = []
    log_bytes = offset_index_bytes = time_index_bytes = 0  # of the last group, with the current segment
    for n, segment in enumerate(segments):
        offset_bytes, time_bytes = index_bytes[n]
        log_bytes += segment.size
        offset_index_bytes += offset_bytes
        time_index_bytes += time_bytes
        if groups:
            after = segments[n + 1].base_offset if n + 1 < len(segments) else planned.upper_bound_offset
            fits_log = log_bytes <= planned.segment_bytes
            fits_indexes = max(offset_index_bytes, time_index_bytes) <= planned.segment_index_bytes
            fits_offsets = segment.size == 0 or after - 1 - groups[-1][0].base_offset <= _INT32_MAX
            if len(groups[-1]) < SEGMENTS_PER_GROUP and fits_log and fits_indexes and fits_offsets:
                groups[-1].append(segment)
                continue
        groups.append([segment])
        log_bytes, offset_index_bytes, time_index_bytes = segment.size, offset_bytes, time_bytes
    return groups
