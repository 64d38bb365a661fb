"""Plans what a repair does with each hole of a log: truncate there, or remove the damage and keep what follows."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from klamm.kproto import records
from klamm.log.producers import producer_snapshot
from klamm.log.segment.segment_file import LOG_SUFFIX, SNAPSHOT_SUFFIX, TXN_INDEX_SUFFIX, file_stem
from klamm.log.segment.txn_index import AbortedTxn, CorruptTxnIndex, TxnIndex
from klamm.log.tools.dump.batch_walk import BatchAt, walk
from klamm.log.tools.repair.outcomes import MARKER_BYTES, Evidence, Marker, Transaction, TransactionTracker, decide
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from klamm.log.disk.disk import Disk, File
    from klamm.log.tools.verify.findings import Hole
    from klamm.log.tools.verify.partition_check import PartitionChecked


class Ending(NamedTuple):
    """A marker to write, with the first and last offset of the records that it decides."""

    marker: Marker
    first_offset: int
    last_offset: int


@dataclass
class Edit:
    """The repair of one hole. New markers take the hole's first offsets."""

    hole: Hole
    endings: list[Ending] = field(default_factory=list)
    is_cut: bool = False
    """Whether the log ends here afterwards."""

    @property
    def is_log_end(self) -> bool:
        """Whether the new markers are the log's last batches."""
        return self.is_cut or self.hole.is_log_end

    @property
    def free_offset(self) -> int:
        """The offset after the new markers."""
        return self.hole.first_offset + len(self.endings)

    @property
    def had_only_markers(self) -> bool:
        """Whether each offset of the hole is known to have been a marker, so that no record is lost."""
        known = sum(not ending.marker.is_guess for ending in self.endings)
        return not self.is_cut and not self.hole.has_room(known)

    @property
    def is_filled(self) -> bool:
        """Whether an empty batch takes the other offsets, because a gap between segments looks like a lost segment."""
        return self.hole.is_before_segment and not self.is_cut and self.free_offset < self.hole.end_offset

    def new_batches(self) -> bytes:
        batches = [ending.marker.encode() for ending in self.endings]
        if self.is_filled:
            batches.append(records.build_batch([], base_offset=self.free_offset, last_offset=self.hole.end_offset - 1))
        data = bytearray()
        for offset, batch in enumerate(batches, self.hole.first_offset):
            epoch_at = records.PARTITION_LEADER_EPOCH_AT
            data += offset.to_bytes(8) + batch[8:epoch_at] + self.hole.leader_epoch.to_bytes(4, signed=True)
            data += batch[records.MAGIC_AT :]
        return bytes(data)


class NoRoomForMarker(Exception):
    """More transactions may have ended in a hole than it has offsets for new markers."""


def plan_edits(checked: PartitionChecked, transactions: Sequence[Transaction], is_drop_wanted: bool) -> list[Edit]:
    """Return the edits in log order. Only the last one can be a cut. Raises NoRoomForMarker."""
    edits = {hole: Edit(hole) for hole in checked.holes}
    for txn in transactions:
        for each in txn.interruptions:
            if each.marker is not None and each.place is not None:
                edits[each.place].endings.append(Ending(each.marker, each.first_offset, each.last_offset))
    planned, cut = [], None
    for edit in edits.values():
        if not is_drop_wanted and _needs_cut(edit, checked.start_offset):
            cut = _cut_at(edit.hole, transactions)
            planned.append(cut)
            break
        if edit.endings or edit.hole in checked.losses:
            planned.append(edit)
    for txn in transactions:
        for each in txn.interruptions:
            is_ended_by_cut = cut is not None and each.holes[-1].first_offset >= cut.hole.first_offset
            if each.marker is not None and each.place is None and not is_ended_by_cut:
                raise NoRoomForMarker(each.holes[0].first_offset)
    return planned


def _needs_cut(edit: Edit, start_offset: int) -> bool:
    """Return whether damage may have destroyed a record that was not deleted, or ends the log anyway."""
    hole = edit.hole
    if not hole.damages:
        return False
    return hole.is_log_end or (hole.end_offset > start_offset and not edit.had_only_markers)


def _cut_at(hole: Hole, transactions: Sequence[Transaction]) -> Edit:
    """Return a cut that repeats the markers which it removes, for the transactions that have records before it."""
    cut = Edit(hole, is_cut=True)
    for txn in transactions:
        for each in txn.interruptions:
            if hole not in each.holes:
                continue
            is_ended_before = each.place in each.holes[: each.holes.index(hole)]
            marker = txn.outcome_after(each)
            if marker is not None and not is_ended_before:
                cut.endings.append(Ending(marker, each.first_offset, each.last_offset))
    return cut


# -- reading --


def interrupted_transactions(disk: Disk, directory: str, checked: PartitionChecked) -> list[Transaction]:
    """Read the log, and return the transactions that are open at a hole, with their outcomes. Raises OSError."""
    tracker = TransactionTracker()
    remains: dict[Hole, list[bytes]] = {}
    for base_offset in checked.base_offsets:
        path = f"{directory}/{file_stem(base_offset)}{LOG_SUFFIX}"
        file = disk.open(path)
        try:
            position = 0
            for hole in (hole for hole in checked.holes if hole.path == path):
                _track(tracker, file, position, hole.position)
                tracker.on_hole(hole)
                remains[hole] = list(_remains(file, hole))
                position = hole.end
            _track(tracker, file, position, file.size())
        finally:
            file.close()
    if tracker.interrupted:
        aborted = _aborted(disk, directory)
        decide(
            tracker.interrupted, Evidence(aborted, _open_in_snapshots(disk, directory), remains, set(checked.losses))
        )
    return tracker.interrupted


def _track(tracker: TransactionTracker, file: File, position: int, end: int) -> None:
    for step in walk(file, position, end):
        if isinstance(step, BatchAt):
            tracker.on_batch(step.batch)


def _remains(file: File, hole: Hole) -> Iterator[bytes]:
    for damage in hole.damages:
        size = min(MARKER_BYTES, damage.end - damage.position)
        yield file.pread(size, damage.position)
        yield file.pread(size, damage.end - size)


def _aborted(disk: Disk, directory: str) -> list[AbortedTxn]:
    """Return the entries of all readable transaction indexes, including those of lost segments."""
    entries = []
    for name in disk.list_directory(directory):
        if name.endswith(TXN_INDEX_SUFFIX):
            try:
                entries += TxnIndex(disk, f"{directory}/{name}").entries
            except CorruptTxnIndex:
                continue
    return entries


def _open_in_snapshots(disk: Disk, directory: str) -> dict[int, dict[int, int]]:
    snapshots = {}
    for name in disk.list_directory(directory):
        stem = name.removesuffix(SNAPSHOT_SUFFIX)
        if stem == name or not stem.isdecimal():
            continue
        try:
            entries = producer_snapshot.decode(disk.read(f"{directory}/{name}"))
        except producer_snapshot.CorruptSnapshot:
            continue
        snapshots[int(stem)] = {
            entry.producer_id: entry.current_txn_first_offset
            for entry in entries
            if entry.current_txn_first_offset >= 0
        }
    return snapshots
