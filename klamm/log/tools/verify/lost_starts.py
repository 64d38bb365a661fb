"""Finds the log start offsets that a missing or malformed checkpoint file has lost.

Without its start offset, a log starts with its first segment, which can contain deleted records.
"""

from __future__ import annotations

from contextlib import closing
from typing import TYPE_CHECKING

from klamm.log.disk import checkpoint
from klamm.log.partition import epoch_checkpoint
from klamm.log.partition.epoch_checkpoint import LeaderEpochs
from klamm.log.segment.segment_file import LOG_SUFFIX
from klamm.log.tools.dump.batch_walk import BatchAt, walk

if TYPE_CHECKING:
    from collections.abc import Mapping

    from klamm.kproto.request import TopicPartition
    from klamm.log.disk.disk import Disk


def find_lost_starts(disk: Disk, path: str, ends: Mapping[TopicPartition, int]) -> dict[TopicPartition, int]:
    """Return the start offsets that the remains of the checkpoint or the leader epochs show. Raises OSError.

    `path` is the data directory. `ends` has the offset that each log has reached, which its start cannot exceed.
    """
    try:
        salvaged = checkpoint.salvage_offsets(disk, f"{path}/{checkpoint.LOG_START_OFFSET}")
    except FileNotFoundError:
        salvaged = {}
    starts = {}
    for (topic, index), end_offset in ends.items():
        directory = f"{path}/{topic}-{index}"
        if topic == checkpoint.METADATA_TOPIC or not disk.is_directory(directory):
            continue
        start = salvaged.get((topic, index)) or _start_by_epochs(disk, directory)
        if 0 < start <= end_offset:
            starts[topic, index] = start
    return starts


def _start_by_epochs(disk: Disk, directory: str) -> int:
    """Return the offset of the first leader epoch, which moves with the log start offset, or 0 if it has not moved."""
    path = f"{directory}/{epoch_checkpoint.FILE}"
    try:
        entries = LeaderEpochs.decode(disk.read(path), path).entries()
    except (FileNotFoundError, checkpoint.MalformedCheckpoint):
        return 0
    if not entries:
        return 0
    epoch, offset = entries[0]
    # Only an earlier batch of the same epoch proves a move. Kafka also begins a lost file anew with its next epoch.
    for name in sorted(name for name in disk.list_directory(directory) if name.endswith(LOG_SUFFIX)):
        with closing(disk.open(f"{directory}/{name}")) as file:
            for step in walk(file):
                if not isinstance(step, BatchAt) or step.error is not None:
                    continue
                if step.batch.base_offset >= offset:
                    return 0
                if step.batch.partition_leader_epoch == epoch:
                    return offset
    return 0
