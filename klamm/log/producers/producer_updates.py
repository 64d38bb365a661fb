"""The producers' state of a log while batches are appended. Recovery rebuilds it in `producer_replay.py`."""

from __future__ import annotations

from typing import TYPE_CHECKING

from klamm.kproto import records
from klamm.log.producers.producer_state import aborted_txn, read_marker

if TYPE_CHECKING:
    from klamm.log.disk.buffers import Buffer
    from klamm.log.partition.partition_log import PartitionLog


def note_batch(
    log: PartitionLog,
    batch: Buffer,
    attributes: int,
    producer_id: int,
    epoch: int,
    sequence: int,
    first_offset: int,
    last_offset: int,
    max_timestamp: int,
) -> None:
    """A batch of a producer, or the marker of its transaction, gets these offsets. Raises KafkaError."""
    producers = log.producers
    if not attributes & records.CONTROL:
        last_sequence = (sequence + last_offset - first_offset) & 0x7FFFFFFF if sequence >= 0 else -1
        transactional = attributes & records.TRANSACTIONAL != 0
        producers.append(producer_id, epoch, last_sequence, first_offset, last_offset, max_timestamp, transactional)
        return
    marker = read_marker(batch)
    if marker is None:
        return
    is_abort, coordinator_epoch = marker
    completed = producers.append_marker(producer_id, epoch, coordinator_epoch, first_offset, max_timestamp, is_abort)
    if completed is not None and completed.is_aborted:
        stable = producers.last_stable_offset_after(completed)
        try:
            log.active_segment.txn_index.append(aborted_txn(completed, stable))
        except OSError as error:
            raise log.log_dir.fail(error) from error


def note_replicated_batch(log: PartitionLog, batch: records.Batch) -> None:
    """The same for a batch from a leader, which has checked its producer."""
    if batch.producer_id >= 0:
        note_batch(
            log,
            batch.view,
            batch.attributes,
            batch.producer_id,
            batch.producer_epoch,
            batch.base_sequence,
            batch.base_offset,
            batch.last_offset,
            batch.max_timestamp,
        )
