"""Lets crash recovery start in the middle of a segment, instead of reading the segment from its beginning.

A resume point is an offset at or below the recovery point that has a producer snapshot. The segment's indexes are
synced before that snapshot is written, and a flush syncs the records, aborted transactions and leader epochs before the
recovery point passes it. So the files have all that recovery would learn from the batches below the resume point. A
clean shutdown moves an existing resume point to the end. A truncation removes the snapshots above the new log end.
"""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING, Final

from klamm.log.disk import checkpoint
from klamm.log.disk.sync_group import SyncGroup, sync_together
from klamm.log.producers import producer_snapshot
from klamm.log.producers.producer_replay import ProducerSnapshots, matches_batches
from klamm.log.segment.indexes import CorruptIndex
from klamm.log.segment.segment import LogSegment, ValidPart
from klamm.log.segment.segment_file import SNAPSHOT_SUFFIX, file_stem

if TYPE_CHECKING:
    from collections.abc import Callable

    from klamm.kproto.records import BatchHeader
    from klamm.log.partition.epoch_checkpoint import LeaderEpochs
    from klamm.log.partition.partition_log import PartitionLog
    from klamm.log.segment.txn_index import AbortedTxn
    from klamm.runtime.steps import Work

SKIPPED_BYTES_MIN: Final = 1 << 18
"""Recovery reads a shorter prefix anyway, because that takes no time and may find damage."""


def write_resume_point(log: PartitionLog, is_served: Callable[[], bool]) -> Work[None]:
    """Make the log's end a resume point, and remove the previous one. Raises OSError or KafkaError.

    The log must not have a pending truncation. `is_served` returns False once the log is deleted, moved or offline.
    """
    disk = log.log_dir.disk
    directory = log.directory
    path = f"{directory}/{file_stem(log.next_offset)}{SNAPSHOT_SUFFIX}"
    entries = list(log.producers.producers.values())
    log.active_segment.txn_index.create()  # so that recovery can tell an empty index from a deleted one
    write_indexes = log.active_segment.index_copies()

    def write(syncs: SyncGroup) -> None:
        write_indexes(syncs)
        syncs.write_atomic(path, producer_snapshot.encode(entries))

    # A failed job is not retried, because the retry could run after a roll or truncation that has changed the files.
    yield log.jobs.submit_once(partial(sync_together, disk, write))
    if not is_served():
        return
    yield log.flush()
    yield log.log_dir.checkpoints.write((checkpoint.RECOVERY_POINT,))
    if not is_served():
        return
    base_offsets = {segment.base_offset for segment in log.segments}

    def remove_previous() -> None:
        ProducerSnapshots(disk, directory, disk.list_directory(directory), 0).remove_strays(base_offsets)

    yield log.jobs.submit_once(remove_previous)


def synced_part(segment: LogSegment, offset: int, epochs: LeaderEpochs | None) -> tuple[ValidPart, BatchHeader] | None:
    """Describe the batches below the resume point `offset`, reading only those after the last index entry.

    Also return the last of these batches. Return None if recovery must read the whole segment, for example because an
    index is damaged, or because `epochs` is given and does not match that batch. Raises OSError.
    """
    try:
        offset_index, time_index = segment.stored_indexes(offset)
    except CorruptIndex:
        return None
    indexed_offset, indexed_position = offset_index.lookup(offset)
    max_timestamp, max_timestamp_offset = time_index.last_entry()
    for position, header in segment.headers(indexed_position, segment.size):
        last_offset = header.last_offset
        has_index_entry = position == indexed_position > 0
        if has_index_entry and (last_offset != indexed_offset or header.max_timestamp > max_timestamp):
            return None
        if header.max_timestamp > max_timestamp:
            max_timestamp = header.max_timestamp
            max_timestamp_offset = last_offset
        if last_offset + 1 >= offset:
            break
    else:
        return None
    size = position + header.size_bytes
    has_known_epoch = epochs is None or epochs.epoch_for(last_offset) == header.partition_leader_epoch
    if header.next_offset != offset or size < SKIPPED_BYTES_MIN or not has_known_epoch:
        return None
    segment.use_indexes(offset_index, time_index)
    aborted = _aborted_below(segment, offset)
    if aborted is None:
        return None
    part = ValidPart(
        size=size,
        next_offset=offset,
        offset_index=offset_index,
        time_index=time_index,
        bytes_since_index_entry=size - indexed_position,
        max_timestamp=max_timestamp,
        max_timestamp_offset=max_timestamp_offset,
        first_timestamp=segment.first_timestamp,
        aborted=aborted,
        overflows=False,
        first_offset=segment.base_offset_at(0),
    )
    return part, header


def _aborted_below(segment: LogSegment, offset: int) -> list[AbortedTxn] | None:
    """Return the transactions that were aborted below `offset`, or None if the transaction index is unusable."""
    if not segment.txn_index.exists():
        return None
    try:
        aborted = [txn for txn in segment.txn_index.entries if txn.last_offset < offset]
    except CorruptIndex:
        return None
    # A power cut can garble the entries that were appended later. If one of them has passed the filter, it is the last.
    if aborted and not matches_batches(segment, aborted[-1]):
        return None
    return aborted
