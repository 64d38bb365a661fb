"""Finds offsets by timestamp, for ListOffsets.

The time index limits the search to a few batches. Only the batch that contains the matching record is decompressed.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from klamm.kproto import records
from klamm.kproto.record_walk import OUT_OF_TIME, walk
from klamm.kproto.records import HEADER_SIZE, NO_TIMESTAMP
from klamm.log.log_config import INT64_MAX
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from klamm.kproto.records import Batch
    from klamm.log.partition.partition_log import PartitionLog
    from klamm.log.segment.segment import LogSegment

INT64_MIN: Final = -INT64_MAX - 1


class TimestampOffset(NamedTuple):
    """A record's timestamp in ms, its offset, and the leader epoch of its batch (-1 if not known)."""

    timestamp: int
    offset: int
    leader_epoch: int


def offset_for_timestamp(log: PartitionLog, timestamp: int, *, goes_on: bool = True) -> TimestampOffset | None:
    """Return the first record whose timestamp is at least `timestamp`, or None.

    The search begins at the log start offset. Timestamps need not increase with offsets. If `goes_on` is False, the
    search stops after the first segment whose max timestamp is at least `timestamp`, as in Kafka. Raises CorruptBatch
    or KafkaError (KAFKA_STORAGE_ERROR).
    """
    try:
        for segment in log.segments:
            if segment.max_timestamp >= timestamp:
                record = _search(segment, timestamp, log.log_start_offset)
                following = log.segments.after(segment)
                # As for reads, batches in the range of the next segment do not count.
                if record is not None and (following is None or record.offset < following.base_offset):
                    return record
                if not goes_on:
                    break
    except OSError as error:
        raise log.log_dir.fail(error) from error
    return None


def _search(segment: LogSegment, timestamp: int, start_offset: int) -> TimestampOffset | None:
    batch = segment.find(max(segment.time_lookup(timestamp), start_offset), segment.written_size)
    if batch is None:
        return None
    for position, header in segment.headers(batch.position, segment.written_size):
        if header.max_timestamp >= timestamp:
            record = _first_record(_batch_at(segment, position, header.size_bytes), timestamp, start_offset)
            if record is not None:
                return record
    return None


def _first_record(batch: Batch, timestamp: int, start_offset: int) -> TimestampOffset | None:
    """Return the batch's first record with a timestamp of at least `timestamp` and an offset of at least
    `start_offset`, or None.

    Raises InvalidRecord or CompressionError.
    """
    epoch = batch.partition_leader_epoch
    if batch.magic != records.MAGIC or batch.is_log_append_time or timestamp == INT64_MIN:
        for record in records.iter_records(batch):
            if record.timestamp >= timestamp and record.offset >= start_offset:
                return TimestampOffset(record.timestamp, record.offset, epoch)
        return None
    data = records.payload(batch)
    index = position = 0
    while True:  # the walk stops at the first record above the upper bound
        verdict, index, position, record_timestamp, delta = walk(
            data, position, index, batch.count, batch.base_timestamp, INT64_MIN, timestamp - 1, False, True
        )
        if verdict != OUT_OF_TIME:
            if verdict > OUT_OF_TIME:
                raise records.InvalidRecord(f"record {index} of the batch at offset {batch.base_offset} is malformed")
            return None
        if batch.base_offset + delta >= start_offset:
            return TimestampOffset(record_timestamp, batch.base_offset + delta, epoch)
        index += 1


def max_timestamp(log: PartitionLog) -> TimestampOffset | None:
    """Return the first record with the log's highest timestamp, or None if there is none (ListOffsets -3, KIP-734).

    As in Kafka, the record may be below the log start offset: records hidden by DeleteRecords count until their segment
    is deleted. Raises CorruptBatch or KafkaError (KAFKA_STORAGE_ERROR).
    """
    best: LogSegment | None = None
    try:
        for segment in log.segments:
            if segment.size >= HEADER_SIZE and (best is None or segment.max_timestamp > best.max_timestamp):
                best = segment
        if best is None or best.max_timestamp == NO_TIMESTAMP:
            return None
        return _search(best, best.max_timestamp, 0)
    except OSError as error:
        raise log.log_dir.fail(error) from error


def _batch_at(segment: LogSegment, position: int, size: int) -> Batch:
    return next(records.batches(segment.peek(position, size)))
