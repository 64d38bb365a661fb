"""Validates batches before they are appended, with Kafka's error codes. A leader also converts them for storage.

`prepare` is the full check, for batches that the fast path in `PartitionLog.append_as_leader` does not accept.
`record_checks.py` checks the individual records.
"""

from __future__ import annotations

import logging
from typing import Final

from klamm.kproto import compression, errors, records
from klamm.kproto.errors import KafkaError
from klamm.kproto.records import Batch
from klamm.log.disk.disk import Buffer
from klamm.log.log_config import LogConfig
from klamm.log.partition.record_checks import InvalidRecords as InvalidRecords
from klamm.log.partition.record_checks import TakesLong, stored_form, takes_long, too_large
from klamm.log.producers.producer_state import read_marker

_logger = logging.getLogger(__name__)

CLIENT: Final = 0
"""The origin of a batch: a client's Produce request."""
COORDINATOR: Final = 1
"""The origin of a batch: the broker itself (offset commits, transaction markers, coordinator state)."""
RAFT_LEADER: Final = 2
"""The origin of a batch: the leader of the metadata quorum.

Such a batch already has its leader epoch, and is exempt from size limits.
"""


class NotOneBatch(KafkaError):
    """Raised if an append is not exactly one batch in format 2.

    Kafka rejects such an append before it reads the log, so the error response has no log start offset.
    """

    def __init__(self, message: str) -> None:
        super().__init__(errors.INVALID_RECORD, message)


def first_batch(data: memoryview, origin: int, config: LogConfig) -> Batch:
    """Return the single batch of an append. An incomplete batch after it is ignored.

    Raises KafkaError: INVALID_RECORD, CORRUPT_MESSAGE, MESSAGE_TOO_LARGE.
    """
    batches = records.batches(data)
    batch = next(batches, None)
    if batch is None:
        raise NotOneBatch("the append has no record batch")
    if batch.magic != records.MAGIC:
        raise NotOneBatch(f"the append has a batch of version {batch.magic}, only version 2 is accepted")
    if origin == CLIENT and batch.base_offset != 0:
        raise KafkaError(errors.INVALID_RECORD, f"the base offset of the batch is {batch.base_offset}, must be 0")
    if origin != RAFT_LEADER and batch.size_bytes > config.max_message_bytes:
        raise too_large(batch.size_bytes, config)
    records.validate_batch(batch.view)
    if next(batches, None) is not None:
        raise NotOneBatch("the append has more than one record batch")
    return batch


def prepare(data: memoryview, origin: int, config: LogConfig, now_ms: int, *, at_once: bool = False) -> memoryview:
    """Validate an append, and return its single batch as a writable buffer, ready to be stored.

    `data` is changed in place where possible. Raises KafkaError, or InvalidRecords for invalid records. If `at_once` is
    true and the validation would block the event loop, raises TakesLong instead of validating.
    """
    if at_once and len(data) >= records.HEADER_SIZE:
        codec = data[records.ATTRIBUTES_AT + 1] & records.COMPRESSION_MASK  # the low byte of the int16
        if takes_long(len(data), codec, config):
            raise TakesLong
    batch = first_batch(data, origin, config)
    if origin == CLIENT:
        records.validate_produced(batch)
    elif batch.count > 0 and batch.last_offset_delta + 1 != batch.count:
        raise KafkaError(errors.INVALID_RECORD, "the offsets of the batch have gaps")
    if batch.compression > compression.ZSTD:
        raise KafkaError(errors.UNSUPPORTED_COMPRESSION_TYPE, f"unknown compression type {batch.compression}")
    view = batch.view if not batch.view.readonly else memoryview(bytearray(batch.view))
    if origin == CLIENT:
        return stored_form(batch, view, config, now_ms, at_once=at_once)
    # The broker's own batches are valid.
    if config.is_log_append_time:
        records.set_max_timestamp(view, now_ms, True)
    return view


def replicated_batches(batches: Buffer, expected: int, leader_epoch: int | None, name: str) -> list[Batch]:
    """Validate the batches fetched from the leader, and return the whole ones to append. Raises KafkaError.

    `expected` is the log's next offset, and `name` identifies the log in messages.
    """
    valid = []
    for batch in records.batches(batches):
        records.validate_batch(batch.view)
        if batch.base_offset < expected or batch.last_offset < batch.base_offset:
            raise KafkaError(
                errors.CORRUPT_MESSAGE,
                f"batch with offsets {batch.base_offset} to {batch.last_offset}, expected {expected}",
            )
        if leader_epoch is not None and batch.partition_leader_epoch > leader_epoch:
            # A leader that is replaced while it sends a response may include later records. This log may differ from
            # the new leader's before them, and would keep the difference forever (KAFKA-18723).
            _logger.info(
                "%s: skipped batches from offset %d on, their leader epoch is %d and that of the fetch is %d",
                name,
                batch.base_offset,
                batch.partition_leader_epoch,
                leader_epoch,
            )
            break
        if batch.producer_id >= 0 and batch.attributes & records.CONTROL:
            read_marker(batch.view)
        expected = batch.next_offset
        valid.append(batch)
    return valid
