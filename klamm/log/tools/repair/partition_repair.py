"""Repairs one partition: quarantines the damage, then recovers the whole log as after a crash.

It uses the broker's own recovery (`log/partition/recovery.py`), which rebuilds the indexes, aborted transactions,
producer snapshots and epochs. Anything that recovery would delete is quarantined first.
"""

from __future__ import annotations

from dataclasses import dataclass
from functools import partial
from typing import TYPE_CHECKING, Final

from klamm.kproto.errors import KafkaError
from klamm.kproto.records import PARTITION_LEADER_EPOCH_AT
from klamm.kproto.uuids import uuid_text
from klamm.log.disk.log_dir import LogDir
from klamm.log.log_config import LogConfig
from klamm.log.partition import epoch_checkpoint, partition_metadata, recovery
from klamm.log.segment.segment_file import (
    LOG_SUFFIX,
    OFFSET_INDEX_SUFFIX,
    SUFFIXES,
    TIME_INDEX_SUFFIX,
    TXN_INDEX_SUFFIX,
    file_stem,
)
from klamm.log.tools.dump.data_files import partition_name
from klamm.log.tools.repair.actions import CUT, DROP, REBUILD, WRITE, Action, Actions, copy_bytes
from klamm.log.tools.repair.guarded_disk import GuardedDisk
from klamm.runtime.io_thread import InlineIo

if TYPE_CHECKING:
    from klamm.log.disk.disk import Disk
    from klamm.log.partition.partition_log import PartitionLog
    from klamm.log.tools.verify.findings import Damage, WrongEpoch
    from klamm.log.tools.verify.partition_check import PartitionChecked
    from klamm.runtime.clock import Clock
    from klamm.runtime.entropy import Entropy

_NEVER_MS: Final = 1 << 62
_REPAIRED_SUFFIX: Final = ".repaired.tmp"


@dataclass(frozen=True)
class PartitionPlan:
    """The input for repairing a partition. `topic_id` comes from the metadata, and is None for an unknown topic."""

    directory: str
    checked: PartitionChecked
    config: LogConfig
    topic_id: bytes | None = None
    log_start_offset: int = 0
    cleaned_offset: int = 0
    """The offset below which the log was compacted."""
    is_drop_wanted: bool = False
    """Whether to drop only the damaged bytes, which leaves a gap in the offsets.

    If False, the log is truncated at the first damage instead.
    """


def repair_partition(actions: Actions, plan: PartitionPlan, clock: Clock, entropy: Entropy) -> int:
    """Repair the partition; returns the end offset of its log, also in a dry run. Raises OSError, KafkaError."""
    checked = plan.checked
    end_offset = checked.end_offset
    _repair_epochs(actions, checked.wrong_epochs)
    if checked.damages:
        if plan.is_drop_wanted:
            _drop(actions, checked.damages)
        else:
            end_offset = _cut(actions, plan)
    metadata_path = f"{plan.directory}/{partition_metadata.FILE}"
    for path in checked.wrong_files:
        if actions.is_dry_run or actions.disk.exists(path):
            actions.move_file(path, "it does not match the log" if path != metadata_path else "it cannot be read")
    if checked.topic_id is None and plan.topic_id is not None:
        topic_id = plan.topic_id
        actions.do(
            Action(WRITE, metadata_path, f"topic id {uuid_text(topic_id)} from the metadata"),
            lambda: partition_metadata.write_topic_id(actions.disk, metadata_path, topic_id),
        )
    if checked.needs_repair:
        message = "indexes, aborted transactions, producer snapshots and leader epochs are rebuilt from the batches"
        ends: list[int] = []
        actions.do(
            Action(REBUILD, plan.directory, message),
            lambda: ends.append(_recover(actions, plan, clock, entropy)),
        )
        end_offset = ends[0] if ends else end_offset
    return end_offset


# -- damage --


def _repair_epochs(actions: Actions, wrong: list[WrongEpoch]) -> None:
    """Overwrite each wrong leader epoch with the epoch of the neighbouring batches.

    The old bytes need not be quarantined, because the repair's report includes the old epoch.
    """
    for batch in wrong:
        message = f"leader epoch {batch.neighbours_epoch} instead of {batch.epoch} in the batch at {batch.position}"
        actions.do(Action(WRITE, batch.path, message), partial(_write_epoch, actions.disk, batch))


def _write_epoch(disk: Disk, batch: WrongEpoch) -> None:
    file = disk.open(batch.path)
    try:
        file.pwrite(batch.neighbours_epoch.to_bytes(4, "big"), batch.position + PARTITION_LEADER_EPOCH_AT)
        file.fsync()
    finally:
        file.close()


def _cut(actions: Actions, plan: PartitionPlan) -> int:
    """Truncate the log at the first damage, and move the rest aside. Returns the new end offset."""
    first = min(plan.checked.damages, key=lambda damage: (damage.path, damage.position))
    size = actions.disk.size(first.path)
    actions.move_bytes(first.path, first.position, size, f"the log ends before this damage: {first.reason}")

    def cut() -> None:
        file = actions.disk.open(first.path)
        try:
            file.truncate(first.position)
            file.fsync()
        finally:
            file.close()

    actions.do(Action(CUT, first.path, f"to {first.position} of {size} bytes, offset {first.offset}"), cut)
    for base_offset in plan.checked.base_offsets:
        stem = f"{plan.directory}/{file_stem(base_offset)}"
        if stem + LOG_SUFFIX <= first.path:
            continue
        for suffix in SUFFIXES:
            if actions.disk.exists(stem + suffix):
                actions.move_file(stem + suffix, "it follows the damage")
    return first.offset


def _drop(actions: Actions, damages: list[Damage]) -> None:
    """Remove the damaged bytes from each segment, and keep the others."""
    for path in sorted({damage.path for damage in damages}):
        ranges = sorted((d.position, d.end) for d in damages if d.path == path)
        for damage in sorted((d for d in damages if d.path == path), key=lambda d: d.position):
            actions.move_bytes(path, damage.position, damage.end, damage.reason)
        taken = sum(end - position for position, end in ranges)
        message = f"{taken} bytes in {len(ranges)} place{'s' if len(ranges) > 1 else ''} are removed, the rest is kept"
        actions.do(Action(DROP, path, message), lambda path=path, ranges=ranges: _without(actions.disk, path, ranges))  # type: ignore[misc]


def _without(disk: Disk, path: str, ranges: list[tuple[int, int]]) -> None:
    """Atomically replace the file with a copy that lacks `ranges`."""
    temporary = path + _REPAIRED_SUFFIX
    source, target = disk.open(path), disk.open(temporary, create=True)
    try:
        target.truncate(0)
        position = written = 0
        for begin, end in [*ranges, (source.size(), source.size())]:
            written = copy_bytes(source, position, begin, target, written)
            position = max(position, end)
        target.fsync()
    finally:
        source.close()
        target.close()
    disk.rename(temporary, path)
    disk.fsync_directory(path.rpartition("/")[0])


# -- recovery --


def _recover(actions: Actions, plan: PartitionPlan, clock: Clock, entropy: Entropy) -> int:
    """Recover the whole log as if nothing had been synced, close it cleanly, and return its end offset."""
    name = partition_name(plan.directory)
    topic, index = (name.topic, name.partition) if name is not None else (plan.directory, 0)
    io = InlineIo()
    log_dir = LogDir(plan.directory.rpartition("/")[0], GuardedDisk(actions), clock, entropy, writer=io, flusher=io)
    log_dir.producer_id_expiration_ms = _NEVER_MS  # unlike a startup, a repair must not expire producers
    log = recovery.open_log(
        log_dir,
        plan.directory,
        topic,
        index,
        plan.config,
        is_clean=False,
        recovery_point=0,
        log_start_offset=plan.log_start_offset,
        cleaned_offset=plan.cleaned_offset,
    )
    end_offset = log.log_end_offset
    try:
        log.close()
    except KafkaError:
        if log_dir.failure is not None:
            raise log_dir.failure from None
        raise
    _finish_empty(actions.disk, log)
    return end_offset


def _finish_empty(disk: Disk, log: PartitionLog) -> None:
    """Remove the outdated indexes and leader epochs of empty segments, because closing the log does not rewrite them.

    The offset and time indexes are emptied instead of removed. If one of them were missing, Kafka would forget the
    log's producers, even after a clean shutdown.
    """
    for segment in log.segments:
        if segment.has_file and not segment.size:
            disk.remove(segment.path_of(TXN_INDEX_SUFFIX))
            for suffix in (OFFSET_INDEX_SUFFIX, TIME_INDEX_SUFFIX):
                disk.write_atomic(segment.path_of(suffix), b"")
    path = f"{log.directory}/{epoch_checkpoint.FILE}"
    if disk.exists(path) and disk.read(path) != log.epochs.encode():
        disk.write_atomic(path, log.epochs.encode())
