"""Opens record batches without holding up the event loop."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import TYPE_CHECKING, Any, Final

from klamm.console.errors import ConsoleError
from klamm.kproto import records
from klamm.kproto.compression import CompressionError
from klamm.kproto.record_encoding import CorruptBatch, decode_records

if TYPE_CHECKING:
    from klamm.kproto.records import Batch, Record
    from klamm.runtime.runtime import Runtime
    from klamm.runtime.steps import Work

_SMALL_BYTES: Final = 1024 * 1024
"""Larger batches are decompressed on a thread."""
_BYTES_MAX: Final = 256 * 1024 * 1024


class BatchReader:
    def __init__(self, runtime: Runtime) -> None:
        self._runtime = runtime

    def records(self, batch: Batch) -> Work[Iterator[Record]]:
        """The records, decoded while they are read. Raises ConsoleError, as does the iterator."""
        if batch.magic != records.MAGIC:
            return _checked(batch, records.iter_records(batch, _BYTES_MAX))
        try:
            data = records.payload(batch, _SMALL_BYTES)
        except CompressionError:
            data = yield from self._decompressed(batch)
        append_time = batch.max_timestamp if batch.is_log_append_time else None
        found = decode_records(
            data, batch.count, batch.base_offset, batch.base_timestamp, append_time, batch.base_sequence
        )
        return _checked(batch, found)

    def _decompressed(self, batch: Batch) -> Work[bytes]:
        reply = self._runtime.in_thread(lambda: records.payload(batch, _BYTES_MAX), "console")
        try:
            return (yield reply)  # type: ignore[no-any-return]
        except CompressionError as error:
            raise _unreadable(batch, error) from None


def batches(data: bytes) -> Iterator[Batch]:
    """Raises ConsoleError."""
    try:
        yield from records.batches(data)
    except CorruptBatch as error:
        raise ConsoleError(500, f"the log is damaged: {error.message}; see `klamm log verify`") from None


def with_aborts(fetched: Iterable[Batch], aborted_transactions: Iterable[Any]) -> Iterator[tuple[Batch, bool]]:
    """The batches of a Fetch response with read_committed, each with whether its transaction is aborted."""
    later = sorted(aborted_transactions, key=lambda each: -each.first_offset)
    producers: set[int] = set()
    for batch in fetched:
        while later and later[-1].first_offset <= batch.last_offset:
            producers.add(later.pop().producer_id)
        if batch.is_control:
            producers.discard(batch.producer_id)
        yield batch, batch.is_transactional and batch.producer_id in producers


def _checked(batch: Batch, found: Iterable[Record]) -> Iterator[Record]:
    try:
        yield from found
    except (CorruptBatch, CompressionError) as error:
        raise _unreadable(batch, error) from None


def _unreadable(batch: Batch, error: Exception) -> ConsoleError:
    return ConsoleError(500, f"the batch at offset {batch.base_offset} is unreadable: {error}")
