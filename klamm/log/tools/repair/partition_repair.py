"""Repairs one partition: quarantines the damage, then recovers the whole log as after a crash.

It uses the broker's own recovery (`log/partition/recovery.py`), which rebuilds the indexes, aborted transactions,
producer snapshots and epochs. Anything that recovery would delete is quarantined first.
"""

from __future__ import annotations

from dataclasses import dataclass
from functools import partial
from itertools import groupby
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
from klamm.log.tools.repair.segment_edits import Edit, Ending, NoRoomForMarker, interrupted_transactions, plan_edits
from klamm.log.tools.verify.findings import offsets_text
from klamm.runtime.io_thread import InlineIo
from klamm.system.humanize import counted

if TYPE_CHECKING:
    from klamm.log.disk.disk import Disk
    from klamm.log.partition.partition_log import PartitionLog
    from klamm.log.tools.verify.findings import WrongEpoch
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
    is_replicated: bool | None = False
    """Whether the partition has other replicas, or None if the node's metadata does not show that."""
    may_lead: bool = True
    """False if the metadata shows that this replica must catch up with the leader before it can be elected."""
    is_drop_wanted: bool = False
    """Whether to drop only the damaged bytes, which leaves a gap in the offsets.

    If False, the log is truncated at the first damage instead.
    """


def repair_partition(actions: Actions, plan: PartitionPlan, clock: Clock, entropy: Entropy) -> int:
    """Repair the partition; returns the end offset of its log, also in a dry run. Raises OSError, KafkaError."""
    checked = plan.checked
    try:
        edits = _planned_edits(actions, plan)
    except NoRoomForMarker as error:
        message = f"the outcome of transactions may be lost at offset {error}, and there is no room to abort them all"
        advice = "; repair without --drop-damaged-batches" if plan.is_drop_wanted else ""
        actions.leave(plan.directory, message + advice)
        return checked.known_end_offset
    if plan.is_replicated is None and any(edit.endings and edit.is_log_end for edit in edits):
        # A single replica needs these markers, but one of several would differ from its leader for good.
        message = "its transactions need new markers unless it has other replicas, and no metadata shows which applies"
        advice = "also give the data directory with the node's metadata log, or repair that log first"
        actions.leave(plan.directory, f"{message}: {advice}")
        return checked.known_end_offset
    _repair_epochs(actions, checked.wrong_epochs)
    end_offset = max(_apply(actions, plan, edits), checked.start_offset)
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


def _planned_edits(actions: Actions, plan: PartitionPlan) -> list[Edit]:
    """Plan the edits of the segments, and report what a replica must get from its leader instead."""
    checked = plan.checked
    if not checked.needs_repair or not checked.holes:
        return []
    edits = plan_edits(checked, interrupted_transactions(actions.disk, plan.directory, checked), plan.is_drop_wanted)
    if not plan.is_replicated:
        return edits
    kept = []
    for edit in edits:
        if edit.hole.is_before_segment and not edit.hole.damages and not plan.is_drop_wanted:
            offsets = offsets_text(edit.hole.first_offset, edit.hole.end_offset - 1)
            advice = "copy the partition from another replica, or accept the loss with --drop-damaged-batches"
            actions.leave(plan.directory, f"no segment has {offsets}: {advice}")
            continue
        if edit.is_log_end:
            # The leader has other batches at these offsets, and this replica would never notice the difference.
            if plan.may_lead:
                for ending in edit.endings:
                    advice = "this replica must catch up with another one before it leads"
                    actions.leave(plan.directory, f"the outcome of {_transaction_text(ending)} is removed: {advice}")
            edit.endings.clear()
        kept.append(edit)
    return kept


def _apply(actions: Actions, plan: PartitionPlan, edits: list[Edit]) -> int:
    """Edit the segments, name what is lost, and return the log's new end offset."""
    end_offset = plan.checked.end_offset
    for path, group in groupby(edits, lambda edit: edit.hole.path):
        of_segment = list(group)
        for edit in of_segment:
            _quarantine(actions, edit)
            _report(actions, plan, edit)
            if edit.is_log_end:
                end_offset = edit.free_offset
        is_cut = of_segment[-1].is_cut
        later = [base for base in plan.checked.base_offsets if is_cut and _stem(plan, base) + LOG_SUFFIX > path]
        if plan.is_replicated:
            # A follower fetches only from the end of its log, so an interruption must not leave a gap before that.
            _move_segments(actions, plan, later[::-1])
            _rewrite(actions, path, of_segment)
        else:
            # The new markers come first, because only the later segments may show the outcomes.
            _rewrite(actions, path, of_segment)
            _move_segments(actions, plan, later)
    return end_offset


def _quarantine(actions: Actions, edit: Edit) -> None:
    hole = edit.hole
    if edit.is_cut:
        message = f"the log ends before this damage: {hole.damages[0].reason}"
        actions.move_bytes(hole.path, hole.position, actions.disk.size(hole.path), message)
        return
    for damage in hole.damages:
        actions.move_bytes(hole.path, damage.position, damage.end, damage.reason)


def _report(actions: Actions, plan: PartitionPlan, edit: Edit) -> None:
    """Name the records that are gone, and the batches that `_rewrite` adds."""
    checked, hole = plan.checked, edit.hole
    first = max(hole.first_offset, checked.start_offset)
    last = (checked.known_end_offset if edit.is_cut else hole.end_offset) - 1
    has_damaged_end = any(each.is_log_end and each.damages for each in checked.holes)
    reuse = ""
    is_internal = plan.directory.rpartition("/")[2].startswith("__")
    if edit.is_log_end and not plan.is_replicated and not is_internal:
        reuse = "; new records reuse these offsets, so move back each group that has committed a later one"
    if edit.is_log_end and has_damaged_end and not checked.settings.is_clean:
        # After a crash, the checkpoints do not show how many offsets the damaged end had.
        actions.name_loss(hole.path, f"any records from offset {first} on{reuse}", first, None)
    elif first <= last and not edit.had_only_markers:
        actions.name_loss(hole.path, f"any records at {offsets_text(first, last)}{reuse}", first, last)
    for offset, ending in enumerate(edit.endings, hole.first_offset):
        if ending.marker.is_guess and ending.last_offset >= checked.start_offset:
            message = f"the outcome of {_transaction_text(ending)}: it is aborted, but may have been committed"
            if plan.is_replicated:
                message += "; the other replicas keep the real outcome, so copy the partition from one of them"
            actions.name_loss(hole.path, message, ending.first_offset, ending.last_offset)
            actions.lost_outcomes += 1
        kind = "an abort" if ending.marker.is_abort else "a commit"
        message = f"{kind} marker at offset {offset}, for {_transaction_text(ending)}"
        actions.do(Action(WRITE, hole.path, message, None, offset, offset), lambda: None)
    if edit.is_filled:
        message = f"an empty batch for {offsets_text(edit.free_offset, hole.end_offset - 1)}"
        actions.do(Action(WRITE, hole.path, message, None, edit.free_offset, hole.end_offset - 1), lambda: None)


def _transaction_text(ending: Ending) -> str:
    offsets = offsets_text(ending.first_offset, ending.last_offset)
    return f"the transaction of producer {ending.marker.producer_id} at {offsets}"


def _rewrite(actions: Actions, path: str, edits: list[Edit]) -> None:
    """Apply all edits of one segment in one step."""
    work = partial(_write_edited, actions.disk, path, edits)
    damages = [damage for edit in edits for damage in edit.hole.damages]
    last = edits[-1].hole
    if edits[-1].is_cut:
        message = f"to {last.position} of {actions.disk.size(path)} bytes, offset {last.first_offset}"
        actions.do(Action(CUT, path, message), work)
    elif damages:
        taken = sum(damage.end - damage.position for damage in damages)
        places = counted(len(damages), "place")
        actions.do(Action(DROP, path, f"{taken} bytes in {places} are removed, the rest is kept"), work)
    elif not actions.is_dry_run:
        work()


def _write_edited(disk: Disk, path: str, edits: list[Edit]) -> None:
    """Edit the end of a segment in place, which needs no space. Otherwise, atomically replace it with a copy."""
    last = edits[-1]
    is_end_removed = last.is_log_end or last.hole.is_before_segment
    is_in_place = is_end_removed and len(edits) == 1
    target_path = path if is_in_place else path + _REPAIRED_SUFFIX
    source, target = disk.open(path), disk.open(target_path, create=True)
    try:
        position = written = last.hole.position if is_in_place else 0
        for edit in edits:
            written = copy_bytes(source, position, edit.hole.position, target, written)
            batches = edit.new_batches()
            target.pwrite(batches, written)
            position, written = edit.hole.end, written + len(batches)
        if not is_end_removed:
            written = copy_bytes(source, position, source.size(), target, written)
        target.truncate(written)
        target.fsync()
    finally:
        source.close()
        target.close()
    if not is_in_place:
        disk.rename(target_path, path)
        disk.fsync_directory(path.rpartition("/")[0])


def _stem(plan: PartitionPlan, base_offset: int) -> str:
    return f"{plan.directory}/{file_stem(base_offset)}"


def _move_segments(actions: Actions, plan: PartitionPlan, base_offsets: list[int]) -> None:
    for base_offset in base_offsets:
        stem = _stem(plan, base_offset)
        for suffix in SUFFIXES:
            if actions.disk.exists(stem + suffix):
                actions.move_file(stem + suffix, "it follows the damage")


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
        log_start_offset=plan.checked.start_offset,
        cleaned_offset=plan.checked.settings.cleaned_offset,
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
