"""Decides for each batch whether compaction removes it, copies it unchanged, or rewrites it with fewer records.

The input is chunks of whole batches, and the output goes to the cleaned segment. The rules are those of Kafka's
cleaner:

- A batch's offsets and sequence numbers never change.
- The last batch of a live producer and the last batch of the pass are kept, even if they become empty.
- The first pass that sees a tombstone or a transaction marker sets its delete horizon, which is the time after which
  it may be removed (KIP-534).
- A batch with a wrong CRC makes the pass fail, because rewriting the batch would hide the damage.
"""

from __future__ import annotations

import struct
from typing import TYPE_CHECKING, Final

from klamm.kproto import compression, records
from klamm.kproto.records import (
    ATTRIBUTES_AT,
    COMPRESSION_MASK,
    CONTROL,
    CONTROL_ABORT,
    CONTROL_COMMIT,
    DELETE_HORIZON,
    HEADER_SIZE,
    LOG_APPEND_TIME,
    LOG_OVERHEAD,
    MAGIC,
    MAGIC_AT,
    NO_TIMESTAMP,
    TRANSACTIONAL,
    CorruptBatch,
    read_header,
)
from klamm.log.cleaner.offset_map import map_key
from klamm.log.cleaner.plan import LastRecord
from klamm.log.cleaner.record_filter import KeptRecords, kept_records, rewritten

if TYPE_CHECKING:
    from klamm.kproto.records import BatchHeader
    from klamm.log.cleaner.cleaned_segment import CleanedSegment
    from klamm.log.cleaner.metrics import CleaningStats
    from klamm.log.cleaner.offset_map import OffsetMap
    from klamm.log.cleaner.txns import CleanedTransactions
    from klamm.runtime.advances import Advances

_PREFIX: Final = struct.Struct(">qiibI")
_CHECKED: Final = struct.Struct(">hiqqqhii")
_KEPT_ATTRIBUTES: Final = LOG_APPEND_TIME | TRANSACTIONAL | CONTROL
_LENGTH: Final = struct.Struct(">8xi4xb")


def batch_size(data: bytes, position: int) -> int:
    """Return the size of the batch at `position`, or 0 if its first 17 bytes are incomplete. Raises CorruptBatch."""
    if len(data) - position <= MAGIC_AT:
        return 0
    length, magic = _LENGTH.unpack_from(data, position)
    if not 0 <= magic <= MAGIC or length < (HEADER_SIZE - LOG_OVERHEAD if magic == MAGIC else 14):
        raise CorruptBatch(f"invalid batch of version {magic} and size {length}")
    return int(length) + LOG_OVERHEAD


def check_crc(data: bytes, position: int, header: BatchHeader) -> None:
    """Raise CorruptBatch if the batch at `position` does not match the CRC in its header."""
    crc = records.crc32c(memoryview(data)[position + ATTRIBUTES_AT : position + header.size_bytes])
    if crc != header.crc:
        raise CorruptBatch(f"the batch at offset {header.base_offset} has the CRC {crc} instead of {header.crc}")


def record_bytes(data: bytes, position: int, header: BatchHeader) -> tuple[bytes, int, int]:
    """Decompress the records of the batch at `position`, and return (buffer, start, end). Raises CompressionError."""
    end = position + header.size_bytes
    codec = header.compression
    if codec == 0:
        return data, position + HEADER_SIZE, end
    with memoryview(data) as view:
        body = compression.decompress(codec, view[position + HEADER_SIZE : end])
    return body, 0, len(body)


def end_marker(data: bytes, position: int, header: BatchHeader) -> int | None:
    """Return the type of the control record in the batch at `position`, or None if the batch is empty."""
    if header.record_count == 0:
        return None
    end = position + header.size_bytes
    with memoryview(data) as view:
        batch = next(records.batches(view[position:end]))
        return records.control_type(next(records.iter_records(batch)).key)


class BatchCleaner:
    """Filters the batches of a log during one compaction pass, using the finished offset map."""

    def __init__(
        self,
        offset_map: OffsetMap,
        transactions: CleanedTransactions,
        producers: dict[int, LastRecord],
        *,
        first_dirty_offset: int,
        upper_bound_offset: int,
        delete_retention_ms: int,
        now_ms: int,
        advances: Advances,
        keeps_tombstones: bool,
        stats: CleaningStats,
    ) -> None:
        self._keeps_tombstones = keeps_tombstones
        self._lookup = offset_map.lookup
        self._latest_offset = offset_map.latest_offset
        self.transactions = transactions
        self._producers = producers
        self._first_dirty_offset = first_dirty_offset
        self._last_offset = upper_bound_offset - 1
        self._new_horizon_ms = now_ms + delete_retention_ms
        self._delete_retention_ms = delete_retention_ms
        self._now_ms, self._advances = now_ms, advances
        self._stats = stats
        self.keeps_legacy_tombstones = True
        """Whether tombstones in message formats 0 and 1 are kept because they are too recent.

        These formats cannot store a delete horizon.
        """

    def clean_chunk(self, data: bytes, segment: CleanedSegment) -> int:
        """Clean the whole batches in `data` into `segment`, and return the number of bytes consumed.

        Raises CorruptBatch or InvalidRecord.
        """
        position = copied_to = copy_from = 0
        end = len(data)
        copied_bytes = 0
        while True:
            if end - position < HEADER_SIZE or data[position + MAGIC_AT] != MAGIC:
                size = batch_size(data, position)
                if not size or position + size > end:
                    break
                new = self._clean_legacy(data, position, size)
                if new is None:
                    segment.note(size, *_legacy_bounds(data, position, size))
            else:
                header = read_header(data, position)
                size = header.size_bytes
                if size < HEADER_SIZE:
                    batch_size(data, position)  # raises CorruptBatch
                if position + size > end:
                    break
                new = self._clean(data, position, header)
                if new is None:
                    segment.note(size, header.last_offset, header.max_timestamp)
                elif new:
                    segment.note(len(new), header.last_offset, read_header(new).max_timestamp)
            if new is None:
                if copied_to != position:
                    if copied_to > copy_from:
                        segment.write(data[copy_from:copied_to])
                    copy_from = position
                copied_to = position + size
                copied_bytes += size
            elif new:
                if copied_to > copy_from:
                    segment.write(data[copy_from:copied_to])
                copy_from = copied_to = position + size
                segment.write(new)
                self._stats.bytes_written += len(new)
            position += size
        if copied_to > copy_from:
            segment.write(data[copy_from:copied_to])
        self._stats.bytes_read += position
        self._stats.bytes_written += copied_bytes
        return position

    def _clean(self, data: bytes, position: int, header: BatchHeader) -> bytes | None:
        """Clean one batch. Return None to keep it unchanged, b"" to remove it, or the rewritten batch."""
        base_offset, attributes, count = header.base_offset, header.attributes, header.record_count
        last_offset = base_offset + header.last_offset_delta
        is_control = attributes & CONTROL != 0
        is_discardable = False
        if is_control:
            is_discardable = self._end_transaction(data, position, header)
        elif attributes & TRANSACTIONAL:
            is_discardable = self.transactions.is_aborted(header.producer_id, last_offset)
        horizon_ms = header.base_timestamp if attributes & DELETE_HORIZON else None
        is_past_horizon = horizon_ms is not None and not self._keeps_tombstones and self._has_passed(horizon_ms)
        drops_all = is_discardable and (not is_control or is_past_horizon)
        stays_empty = last_offset == self._last_offset or (
            header.producer_id in self._producers and self._is_last_of_producer(header)
        )
        stats = self._stats
        if drops_all and not stays_empty:
            return b""
        stats.messages_read += count
        if drops_all or count == 0:
            return _emptied(header) if stays_empty else b""
        if not self._first_dirty_offset <= base_offset <= self._latest_offset or is_control:
            check_crc(data, position, header)  # the other batches were checked when the map was built
        body, start, end = record_bytes(data, position, header)
        if is_control:
            kept = kept_records(body, start, end, count, base_offset, _everything, -1, True)
        else:
            kept = kept_records(
                body, start, end, count, base_offset, self._lookup, self._latest_offset, not is_past_horizon
            )
            stats.invalid_messages += kept.keyless
        return self._rewrite_batch(header, body, kept, horizon_ms, stays_empty, is_control and is_discardable)

    def _has_passed(self, horizon_ms: int) -> bool:
        """Return whether a delete horizon has passed.

        If a test has called `advance` since the horizon was set, the skipped time counts as elapsed.
        """
        return horizon_ms <= self._now_ms + self._advances.added_ms(horizon_ms - self._delete_retention_ms)

    def _rewrite_batch(
        self,
        header: BatchHeader,
        body: bytes,
        kept: KeptRecords,
        horizon_ms: int | None,
        stays_empty: bool,
        is_spent_marker: bool,
    ) -> bytes | None:
        starts = kept.starts
        self._stats.messages_written += len(starts)
        if not starts:
            return _emptied(header) if stays_empty else b""
        if horizon_ms is None and (kept.has_tombstone or is_spent_marker):
            horizon_ms = self._new_horizon_ms
        elif len(starts) == header.record_count:
            return None
        return rebuilt(header, body, starts, horizon_ms)

    def _end_transaction(self, data: bytes, position: int, header: BatchHeader) -> bool:
        """Apply a transaction marker, and return whether its batch may be removed after its delete horizon."""
        kind = end_marker(data, position, header)
        if kind is None:
            return True
        last_offset = header.last_offset
        if kind == CONTROL_ABORT:
            return self.transactions.end_abort(header.producer_id, last_offset)
        if kind == CONTROL_COMMIT:
            return self.transactions.end_commit(header.producer_id, last_offset)
        return False

    def _is_last_of_producer(self, header: BatchHeader) -> bool:
        """Return whether the batch must be kept to preserve its producer's state.

        The producer's last data batch must be kept, because it holds the producer's last sequence number. If the
        producer has no data batch left, the transaction marker that holds the producer's last epoch must be kept
        instead.
        """
        last = self._producers[header.producer_id]
        if last.last_data_offset is not None:
            return header.last_offset == last.last_data_offset
        return header.is_control and header.producer_epoch == last.producer_epoch

    def _clean_legacy(self, data: bytes, position: int, size: int) -> bytes | None:
        """Clean a message in format 0 or 1. Return None to keep it, or b"" to remove it.

        A compressed message set is kept whole if any of its messages is kept.
        """
        with memoryview(data) as view:
            batch = records.validate_batch(view[position : position + size])
            messages = list(records.iter_records(batch))
        self._stats.messages_read += len(messages)
        for record in messages:
            if record.offset > self._latest_offset or (
                record.key is not None
                and self._lookup(map_key(record.key), -1) <= record.offset
                and (record.value is not None or self.keeps_legacy_tombstones)
            ):
                self._stats.messages_written += len(messages)
                return None
        return b""


def _everything(_key: bytes, _default: int) -> int:
    return -1


def _legacy_bounds(data: bytes, position: int, size: int) -> tuple[int, int]:
    """Return (last offset, max timestamp) of a message in format 0 or 1."""
    with memoryview(data) as view:
        batch = next(records.batches(view[position : position + size]))
    return batch.last_offset, batch.max_timestamp


def _emptied(header: BatchHeader) -> bytes:
    """Return a batch with no records that keeps the header's offsets, producer and sequence numbers."""
    return _assembled(header, header.attributes & _KEPT_ATTRIBUTES, NO_TIMESTAMP, header.max_timestamp, 0, b"")


def rebuilt(header: BatchHeader, body: bytes, starts: list[int], horizon_ms: int | None) -> bytes:
    """Build a batch from the records at the positions `starts` in `body`.

    It is compressed with the same codec as the original batch.
    """
    fixed = header.max_timestamp if header.is_log_append_time else None
    rows, base_timestamp, max_timestamp = rewritten(body, starts, header.base_timestamp, fixed, horizon_ms)
    codec = header.compression
    attributes = header.attributes & (_KEPT_ATTRIBUTES | COMPRESSION_MASK) | (
        0 if horizon_ms is None else DELETE_HORIZON
    )
    rows = compression.compress(codec, rows) if codec else rows
    return _assembled(header, attributes, base_timestamp, max_timestamp, len(starts), rows)


def _assembled(
    header: BatchHeader, attributes: int, base_timestamp: int, max_timestamp: int, count: int, rows: bytes
) -> bytes:
    checked = _CHECKED.pack(
        attributes,
        header.last_offset_delta,
        base_timestamp,
        max_timestamp,
        header.producer_id,
        header.producer_epoch,
        header.base_sequence,
        count,
    )
    crc = records.crc32c(rows, records.crc32c(checked))
    length = HEADER_SIZE - LOG_OVERHEAD + len(rows)
    return b"".join(
        (_PREFIX.pack(header.base_offset, length, header.partition_leader_epoch, MAGIC, crc), checked, rows)
    )
