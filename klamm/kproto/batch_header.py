"""The record batch header: field positions, attribute flags, and the tuples `BatchHeader` and `Batch`."""

from __future__ import annotations

import struct
from collections.abc import Iterator
from typing import Final

from klamm.kproto.record_encoding import NO_SEQUENCE
from klamm.tuples import NamedTuple

HEADER: Final = struct.Struct(">qiibIhiqqqhii")
"""The layout of the 61-byte batch header. `BatchHeader` names its fields."""
HEADER_SIZE: Final = 61
LOG_OVERHEAD: Final = 12
"""The number of header bytes that `batch_length` does not count: those of the base offset and of the length itself."""
MAGIC: Final = 2

# Positions of the fields. The CRC covers everything from ATTRIBUTES_AT on; fields before it can be changed freely.
BASE_OFFSET_AT: Final = 0
BATCH_LENGTH_AT: Final = 8
PARTITION_LEADER_EPOCH_AT: Final = 12
MAGIC_AT: Final = 16
CRC_AT: Final = 17
ATTRIBUTES_AT: Final = 21
LAST_OFFSET_DELTA_AT: Final = 23
BASE_TIMESTAMP_AT: Final = 27
MAX_TIMESTAMP_AT: Final = 35
PRODUCER_ID_AT: Final = 43
PRODUCER_EPOCH_AT: Final = 51
BASE_SEQUENCE_AT: Final = 53
COUNT_AT: Final = 57

COMPRESSION_MASK: Final = 0x07
LOG_APPEND_TIME: Final = 0x08
TRANSACTIONAL: Final = 0x10
CONTROL: Final = 0x20
DELETE_HORIZON: Final = 0x40

SEQUENCE_MAX: Final = 0x7FFFFFFF
"""The sequence number after which a producer continues with 0."""
NO_PRODUCER_ID: Final = -1
NO_PRODUCER_EPOCH: Final = -1
NO_PARTITION_LEADER_EPOCH: Final = -1

CONTROL_NAMES: Final = (
    "ABORT",
    "COMMIT",
    "LEADER_CHANGE",
    "SNAPSHOT_HEADER",
    "SNAPSHOT_FOOTER",
    "KRAFT_VERSION",
    "KRAFT_VOTERS",
)
"""The names of control record types by id."""
CONTROL_ABORT: Final = 0
CONTROL_COMMIT: Final = 1
CONTROL_LEADER_CHANGE: Final = 2
CONTROL_SNAPSHOT_HEADER: Final = 3
CONTROL_SNAPSHOT_FOOTER: Final = 4
CONTROL_KRAFT_VERSION: Final = 5
CONTROL_KRAFT_VOTERS: Final = 6


class BatchHeader(NamedTuple):
    """The header of a batch, for code that does not hold the batch's bytes. `Batch` explains the properties."""

    base_offset: int
    batch_length: int
    partition_leader_epoch: int
    magic: int
    crc: int
    attributes: int
    last_offset_delta: int
    base_timestamp: int
    max_timestamp: int
    producer_id: int
    producer_epoch: int
    base_sequence: int
    record_count: int

    @property
    def size_bytes(self) -> int:
        return self.batch_length + LOG_OVERHEAD

    @property
    def last_offset(self) -> int:
        return self.base_offset + self.last_offset_delta

    @property
    def next_offset(self) -> int:
        return self.base_offset + self.last_offset_delta + 1

    @property
    def last_sequence(self) -> int:
        if self.base_sequence < 0:
            return NO_SEQUENCE
        return (self.base_sequence + self.last_offset_delta) & SEQUENCE_MAX

    @property
    def compression(self) -> int:
        return self.attributes & COMPRESSION_MASK

    @property
    def is_log_append_time(self) -> bool:
        return self.attributes & LOG_APPEND_TIME != 0

    @property
    def is_transactional(self) -> bool:
        return self.attributes & TRANSACTIONAL != 0

    @property
    def is_control(self) -> bool:
        return self.attributes & CONTROL != 0

    @property
    def delete_horizon_ms(self) -> int | None:
        return self.base_timestamp if self.attributes & DELETE_HORIZON else None


def read_header(data: bytes | bytearray | memoryview, position: int = 0) -> BatchHeader:
    """Read the header of a version 2 batch, without checking it. Raises struct.error if the header is incomplete."""
    return tuple.__new__(BatchHeader, HEADER.unpack_from(data, position))  # faster than calling the class


def complete_headers(data: bytes | bytearray | memoryview) -> Iterator[BatchHeader]:
    """Yield the headers of the batches in `data`, up to the first that is incomplete or not of version 2."""
    position = 0
    while len(data) - position >= HEADER_SIZE:
        header = read_header(data, position)
        size_bytes = LOG_OVERHEAD + header.batch_length
        if header.magic != MAGIC or not HEADER_SIZE <= size_bytes <= len(data) - position:
            return
        yield header
        position += size_bytes


class Batch(NamedTuple):
    """A batch's header fields and a view of all its bytes. Only its size and magic have been checked.

    A legacy message (magic 0 or 1) is represented as a batch with Kafka's placeholders: no producer, no epoch, and -1
    for `count` and `base_timestamp`.
    """

    base_offset: int
    batch_length: int
    partition_leader_epoch: int
    magic: int
    crc: int
    attributes: int
    last_offset_delta: int
    base_timestamp: int
    max_timestamp: int
    producer_id: int
    producer_epoch: int
    base_sequence: int
    count: int  # type: ignore[assignment]  # hides tuple.count
    view: memoryview

    @property
    def header(self) -> BatchHeader:
        """All fields but `view`."""
        return tuple.__new__(BatchHeader, self[:-1])

    @property
    def size_bytes(self) -> int:
        """The size of the whole batch with its header."""
        return self.batch_length + LOG_OVERHEAD

    @property
    def last_offset(self) -> int:
        """The offset of the last record, even if compaction has removed that record."""
        return self.base_offset + self.last_offset_delta

    @property
    def next_offset(self) -> int:
        """The offset after this batch."""
        return self.base_offset + self.last_offset_delta + 1

    @property
    def last_sequence(self) -> int:
        """The producer's sequence number of the last record, or -1 if the batch has no sequence numbers."""
        return (
            NO_SEQUENCE
            if self.base_sequence == NO_SEQUENCE
            else add_sequence(self.base_sequence, self.last_offset_delta)
        )

    @property
    def compression(self) -> int:
        """The id of the batch's compression codec. Kafka does not define the ids 5 to 7."""
        return self.attributes & COMPRESSION_MASK

    @property
    def is_log_append_time(self) -> bool:
        """Whether the batch uses LogAppendTime, in which case `max_timestamp` applies to all its records."""
        return self.attributes & LOG_APPEND_TIME != 0

    @property
    def is_transactional(self) -> bool:
        """Whether the batch is part of a transaction."""
        return self.attributes & TRANSACTIONAL != 0

    @property
    def is_control(self) -> bool:
        """Whether the batch contains control records, which applications do not see."""
        return self.attributes & CONTROL != 0

    @property
    def delete_horizon_ms(self) -> int | None:
        """The time after which compaction may remove tombstones and markers (KIP-534), or None if it is not set.

        The batch stores this time in `base_timestamp`.
        """
        return self.base_timestamp if self.attributes & DELETE_HORIZON else None


def add_sequence(sequence: int, increment: int) -> int:
    """Add `increment` to a sequence number, wrapping from 2147483647 to 0."""
    total = sequence + increment
    return total if total <= 0x7FFFFFFF else total - 0x80000000
