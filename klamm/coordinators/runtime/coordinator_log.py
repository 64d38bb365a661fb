"""The log of a shard: one partition of an internal topic, written and read as record batches.

Each append is one batch, so that it is replicated and replayed as a whole.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from typing import Final, Protocol

from klamm.coordinators.runtime.coordinator_record import (
    CoordinatorRecord,
    EndTransaction,
    Entry,
    Producer,
    RecordTypes,
    decode_record,
)
from klamm.kproto import errors
from klamm.kproto.errors import KafkaError, ProtocolError
from klamm.kproto.formats.control_records import end_of_transaction
from klamm.kproto.records import (
    CONTROL_ABORT,
    CONTROL_COMMIT,
    Batch,
    batches,
    build_plain_batch,
    control_type,
    iter_records,
)
from klamm.kproto.schema import RecordBytes
from klamm.log.state_machine import BatchTooLargeError
from klamm.runtime.clock import Clock
from klamm.tuples import NamedTuple


class CoordinatorPartition(Protocol):
    """A partition that this broker leads."""

    def append(self, batch: bytes) -> tuple[int, int]:
        """Append one batch; returns its first and last offset. Raises KafkaError."""
        ...

    def read(self, offset: int, max_bytes: int) -> RecordBytes:
        """Read at least one whole batch, starting with the batch that contains `offset`.

        At the log end, the result is empty.
        """
        ...

    @property
    def leader_epoch(self) -> int:
        """The partition's leader epoch. Transaction markers use it as the coordinator epoch."""
        ...

    @property
    def batch_bytes_max(self) -> int:
        """The topic's `max.message.bytes`."""
        ...

    @property
    def is_empty(self) -> bool:
        """Whether the log has no records. A record counts even while it is still being written."""
        ...

    @property
    def log_start_offset(self) -> int: ...

    @property
    def high_watermark(self) -> int: ...

    def on_high_watermark(self, callback: Callable[[int], None]) -> None: ...

    def delete_records(self, offset: int, failed: Callable[[Exception], None]) -> None:
        """Start deleting the records below `offset`, which later ones have replaced. Call `failed` on an error."""
        ...


_CLIENT_CODES: Final = {
    errors.UNKNOWN_TOPIC_OR_PARTITION: errors.COORDINATOR_NOT_AVAILABLE,
    errors.NETWORK_EXCEPTION: errors.COORDINATOR_LOAD_IN_PROGRESS,
    errors.NOT_ENOUGH_REPLICAS: errors.COORDINATOR_NOT_AVAILABLE,
    errors.REQUEST_TIMED_OUT: errors.COORDINATOR_NOT_AVAILABLE,
    errors.NOT_LEADER_OR_FOLLOWER: errors.NOT_COORDINATOR,
    errors.KAFKA_STORAGE_ERROR: errors.NOT_COORDINATOR,
    errors.MESSAGE_TOO_LARGE: errors.UNKNOWN_SERVER_ERROR,
    errors.RECORD_LIST_TOO_LARGE: errors.UNKNOWN_SERVER_ERROR,
    errors.INVALID_FETCH_SIZE: errors.UNKNOWN_SERVER_ERROR,
}
_TOO_LARGE: Final = frozenset({errors.MESSAGE_TOO_LARGE, errors.RECORD_LIST_TOO_LARGE})


def coordinator_error(code: int) -> int:
    """Translate the error code of a failed append to the code that the coordinator's clients get.

    This is needed because old clients retry only on coordinator errors.
    """
    return _CLIENT_CODES.get(code, code)


class CoordinatorLog:
    """The `RecordLog` implementation that writes to a partition."""

    def __init__(
        self,
        partition: CoordinatorPartition,
        clock: Clock,
        compression: int = 0,
        begin_batch: Callable[[int, int], None] | None = None,
    ) -> None:
        """Create the log.

        `compression` is the id of the compression codec. `begin_batch` is the shard's `begin_batch` method, which is
        told the offset range of each appended batch.
        """
        self._partition, self._clock, self._compression = partition, clock, compression
        self._begin_batch = begin_batch

    def append(self, records: Sequence[Entry]) -> int:
        """Append the records as one batch and return the next offset. Raises KafkaError with a client-facing code."""
        try:
            first_offset, last_offset = self._partition.append(self._batch(records))
        except KafkaError as error:
            code = coordinator_error(error.code)
            raise (BatchTooLargeError(code) if error.code in _TOO_LARGE else KafkaError(code)) from error
        if self._begin_batch is not None:
            self._begin_batch(first_offset, last_offset + 1)
        return last_offset + 1

    def _batch(self, entries: Sequence[Entry]) -> bytes:
        now_ms = self._clock.time_ms()
        first = entries[0]
        if isinstance(first, EndTransaction):
            assert len(entries) == 1
            return end_of_transaction(*first.producer, first.coordinator_epoch, first.is_commit, now_ms)
        pairs = [r.as_bytes or (r.encode_key(), r.encode_value()) for r in entries]  # type: ignore[union-attr]
        return build_plain_batch(pairs, now_ms, self._compression, first.producer)

    @property
    def high_watermark(self) -> int:
        return self._partition.high_watermark

    def on_commit(self, callback: Callable[[int], None]) -> None:
        self._partition.on_high_watermark(callback)


class ReadBatch(NamedTuple):
    """A batch read from the log. Its `entries` are decoded lazily."""

    base_offset: int
    next_offset: int
    entries: Iterator[Entry]


def read_batches(data: RecordBytes, from_offset: int, types: RecordTypes) -> Iterator[ReadBatch]:
    """Yield the batches in `data`, skipping entries before `from_offset`.

    Raises ProtocolError on corrupt data, because a coordinator must not serve partial state.
    """
    for batch in batches(data):
        yield ReadBatch(batch.base_offset, batch.next_offset, _entries(batch, from_offset, types))


def _entries(batch: Batch, from_offset: int, types: RecordTypes) -> Iterator[Entry]:
    producer = Producer(batch.producer_id, batch.producer_epoch) if batch.is_transactional else None
    for record in iter_records(batch):
        if record.offset < from_offset:
            continue
        if batch.is_control:
            marker = control_type(record.key)
            if marker not in (CONTROL_ABORT, CONTROL_COMMIT):
                raise ProtocolError(f"unexpected control record of type {marker} in a coordinator's log")
            yield EndTransaction(Producer(batch.producer_id, batch.producer_epoch), marker == CONTROL_COMMIT)
            continue
        decoded = decode_record(types, record.key, record.value)
        if decoded is not None:
            yield decoded if producer is None else decoded._replace(producer=producer)


__all__ = ["CoordinatorLog", "CoordinatorPartition", "CoordinatorRecord", "coordinator_error", "read_batches"]
