"""Reads and appends the topic `_schemas`, the log behind the registry's state."""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterator, Sequence
from typing import TYPE_CHECKING, Final

from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from klamm.kproto.records import Record, batches, build_batch, iter_records
from klamm.log.state_machine import BatchTooLargeError
from klamm.registry.records import RegistryRecord, decode_record

if TYPE_CHECKING:
    from klamm.coordinators.runtime.coordinator_log import CoordinatorPartition
    from klamm.registry.state import RegistryState

log = logging.getLogger(__name__)

_READ_BYTES: Final = 262144
_RECORDS_PER_STEP: Final = 50
_FIRST_PRODUCER_ID: Final = 1 << 62
"""The first producer id that the registry uses for its batches. It is far above any id that a controller assigns."""


def next_batch(records: Sequence[RegistryRecord], end_offset: int) -> bytes:
    """Build the record batch for a command that was computed from the log up to `end_offset`.

    The batch's producer id is derived from that offset, and its sequence number is 0. So any leader, including Apache
    Kafka, appends only one batch that was built for the same offset. This ensures that two nodes never assign the same
    schema id.
    """
    rows = [record.encode(offset) for offset, record in enumerate(records)]
    return build_batch(rows, producer_id=_FIRST_PRODUCER_ID + end_offset, producer_epoch=0, base_sequence=0)


def refusal(error: KafkaError) -> KafkaError:
    """Translate the leader's error for a rejected batch into the command's error."""
    if error.code in (errors.MESSAGE_TOO_LARGE, errors.RECORD_LIST_TOO_LARGE):
        return BatchTooLargeError(error.code, "the schema is larger than max.message.bytes of the topic _schemas")
    return error


class SchemasLog:
    """A `RecordLog` on the `_schemas` partition. Each command's records form one batch."""

    def __init__(self, partition: CoordinatorPartition) -> None:
        self._partition = partition
        self.end_offset = partition.log_start_offset
        """The offset after the records that have been loaded or appended."""

    def has_unread_records(self) -> bool:
        """Return whether another writer has appended records, for example a node that could not reach this registry."""
        try:
            return bool(self._partition.read(self.end_offset, 1))
        except KafkaError:
            return True  # `load` will report the error

    def load(self, state: RegistryState) -> Iterator[None]:
        """Apply the unread records in short steps. Raises KafkaError or ProtocolError."""
        while data := self._partition.read(self.end_offset, _READ_BYTES):
            for batch in batches(data):
                if not batch.is_control:
                    for count, record in enumerate(iter_records(batch), 1):
                        if record.offset >= self.end_offset:
                            apply_record(state, record)
                        if count % _RECORDS_PER_STEP == 0:
                            yield
                self.end_offset = batch.next_offset
            yield

    def append(self, records: Sequence[RegistryRecord]) -> int:
        try:
            _first_offset, last_offset = self._partition.append(next_batch(records, self.end_offset))
            self.end_offset = last_offset + 1
        except KafkaError as error:
            raise refusal(error) from None
        return self.end_offset

    @property
    def high_watermark(self) -> int:
        return self._partition.high_watermark

    def on_commit(self, callback: Callable[[int], None]) -> None:
        self._partition.on_high_watermark(callback)


def apply_record(state: RegistryState, record: Record) -> None:
    """Apply a record of the topic, or skip it with a warning."""
    try:
        decoded = decode_record(record)
    except (ValueError, RecursionError) as error:
        log.warning("skipped the record at offset %d of _schemas: %s", record.offset, error)
        return
    state.apply(decoded)
