"""Compares the copies of a replica that startup has found in several log directories. There is no I/O here.

The metadata alone cannot tell which copy is complete, because it names the target of a move while the source still
takes writes.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Sequence

    from klamm.log.disk.log_dir import LogDir
    from klamm.log.partition.partition_log import PartitionLog


def choose(copies: Sequence[PartitionLog], assigned: LogDir | None) -> PartitionLog:
    """Return the copy in the directory `assigned`, unless another copy extends it.

    If that directory has no copy, return the copy with the newest record.
    """

    def rank(log: PartitionLog) -> tuple[bool, bool, int, int]:
        return log.topic_id is not None, log.log_dir is assigned, _last_epoch(log), log.log_end_offset

    chosen, *others = sorted(copies, key=rank, reverse=True)
    for other in others:
        if extends(other, chosen):
            chosen = other
    return chosen


def is_rival(log: PartitionLog, chosen: PartitionLog) -> bool:
    """Return whether `log` may have been in use as well as `chosen`: it lacks neither a topic id nor records."""
    return log.topic_id is not None and bool(log.log_end_offset) == bool(chosen.log_end_offset)


def extends(longer: PartitionLog, log: PartitionLog) -> bool:
    """Return whether `longer` continues `log` with later records.

    Two logs that have the same leader epoch at an offset agree up to that offset (KIP-101).
    """
    end_offset = log.log_end_offset
    if longer.log_end_offset <= end_offset:
        return False
    if longer.topic_id is None and end_offset > 0:
        return False  # it may belong to a deleted topic, which had the same epochs
    is_empty = log.log_start_offset == end_offset
    return is_empty or longer.epochs.epoch_for(end_offset - 1) == _last_epoch(log)


def _last_epoch(log: PartitionLog) -> int:
    """Return the leader epoch of the last record, or the latest epoch if all records were deleted."""
    return log.epochs.epoch_for(max(log.log_end_offset - 1, log.log_start_offset))
