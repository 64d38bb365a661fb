"""The topic `_schemas` as the log of the registry's state."""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterator, Sequence
from typing import TYPE_CHECKING, Final

from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from klamm.kproto.records import Record, batches, build_batch, iter_records
from klamm.log.machine import BatchTooLargeError
from klamm.registry.records import RegistryRecord, decode_record

if TYPE_CHECKING:
    from klamm.coordinators.runtime.coordinator_log import CoordinatorPartition
    from klamm.registry.state import RegistryState

log = logging.getLogger(__name__)

_READ_BYTES: Final = 262144
_RECORDS_PER_STEP: Final = 50


class SchemasLog:
    """A `RecordLog` on the partition. The records of a command are one batch."""

    def __init__(self, partition: CoordinatorPartition) -> None:
        self._partition = partition

    def append(self, records: Sequence[RegistryRecord]) -> int:
        rows = [record.encode(offset) for offset, record in enumerate(records)]
        try:
            return self._partition.append(build_batch(rows))[1] + 1
        except KafkaError as error:
            if error.code in (errors.MESSAGE_TOO_LARGE, errors.RECORD_LIST_TOO_LARGE):
                hint = "the schema is larger than max.message.bytes of the topic _schemas"
                raise BatchTooLargeError(error.code, hint) from None
            raise

    @property
    def high_watermark(self) -> int:
        return self._partition.high_watermark

    def on_commit(self, callback: Callable[[int], None]) -> None:
        self._partition.on_high_watermark(callback)


def load(state: RegistryState, partition: CoordinatorPartition) -> Iterator[int]:
    """Apply the whole log in short steps. Yields the next offset. Raises KafkaError or ProtocolError."""
    offset = partition.log_start_offset
    while data := partition.read(offset, _READ_BYTES):
        for batch in batches(data):
            if not batch.is_control:
                for count, record in enumerate(iter_records(batch), 1):
                    if record.offset >= offset:
                        _apply(state, record)
                    if count % _RECORDS_PER_STEP == 0:
                        yield offset
            offset = batch.next_offset
        yield offset
    yield offset


def _apply(state: RegistryState, record: Record) -> None:
    try:
        decoded = decode_record(record)
    except (ValueError, RecursionError) as error:
        log.warning("skipped the record at offset %d of _schemas: %s", record.offset, error)
        return
    state.apply(decoded)
