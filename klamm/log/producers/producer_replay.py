"""Rebuilds a log's producer state on open or truncation, from the newest valid snapshot and the batches after it.

Only snapshots within the valid part of the log are used. Obsolete snapshots are removed by Kafka's rules. The replayed
batches are not validated.
"""

from __future__ import annotations

import logging
from collections.abc import Collection, Iterable
from typing import TYPE_CHECKING

from klamm.kproto import records
from klamm.kproto.errors import KafkaError, ProtocolError
from klamm.kproto.records import BatchHeader
from klamm.log.producers import producer_snapshot
from klamm.log.producers.producer_state import CompletedTxn, ProducerState, aborted_txn, read_marker
from klamm.log.segment.indexes import CorruptIndex
from klamm.log.segment.segment import LogSegment
from klamm.log.segment.segment_file import SNAPSHOT_SUFFIX, file_stem
from klamm.log.segment.txn_index import AbortedTxn

if TYPE_CHECKING:
    from klamm.log.disk.disk import Buffer, Disk

_logger = logging.getLogger(__name__)


class ProducerSnapshots:
    """The producer snapshot files in a partition's directory, by offset.

    A producer is loaded only if its last record is newer than `forget_before_ms` or it has an open transaction.
    """

    def __init__(self, disk: Disk, directory: str, names: Iterable[str], forget_before_ms: int) -> None:
        self._disk = disk
        self._directory = directory
        self._forget_before_ms = forget_before_ms
        self._names = {
            int(name[: -len(SNAPSHOT_SUFFIX)]): name
            for name in names
            if name.endswith(SNAPSHOT_SUFFIX) and name[: -len(SNAPSHOT_SUFFIX)].isdecimal()
        }

    def __contains__(self, offset: int) -> bool:
        return offset in self._names

    def newest(self, default: int) -> int:
        """Return the offset of the newest snapshot, or `default` if there is none."""
        return max(self._names, default=default)

    def _remove(self, offset: int) -> None:
        self._disk.remove(f"{self._directory}/{self._names.pop(offset)}")

    def keep_between(self, start: int, end: int) -> None:
        """Remove the snapshots at or below the log start offset `start`, and those above `end`."""
        has_later = self.newest(end) > end
        for offset in [offset for offset in self._names if not start < offset <= end]:
            self._remove(offset)
        if has_later:
            # If a power cut brought one back after new appends, recovery would take it for a resume point.
            self._disk.fsync_directory(self._directory)

    def remove_strays(self, base_offsets: set[int]) -> None:
        """Remove the snapshots whose offset is not the base offset of a segment.

        The newest such snapshot is kept if its offset is in the last segment, because it is the log's resume point.
        """
        strays = sorted(offset for offset in self._names if offset not in base_offsets)
        if strays and strays[-1] >= max(base_offsets):
            del strays[-1]
        for offset in strays:
            self._remove(offset)

    def load(self, producers: ProducerState, end: int, default: int) -> int:
        """Load the newest readable snapshot at or below offset `end` into `producers`.

        Return the snapshot's offset, or `default` if there is no such snapshot.
        """
        producers.clear()
        for offset in sorted((offset for offset in self._names if offset <= end), reverse=True):
            path = f"{self._directory}/{self._names[offset]}"
            try:
                entries = producer_snapshot.decode(self._disk.read(path))
            except producer_snapshot.CorruptSnapshot as error:
                _logger.warning("%s ignored: %s", path, error)
                self._remove(offset)
                continue
            producers.load((entry for entry in entries if entry.is_alive(self._forget_before_ms)), offset)
            return offset
        producers.map_end_offset = default
        return default

    def write(self, offset: int, producers: ProducerState) -> None:
        """Write and sync the state at `offset`."""
        self._names[offset] = name = file_stem(offset) + SNAPSHOT_SUFFIX
        self._disk.write_atomic(f"{self._directory}/{name}", producer_snapshot.encode(producers.producers.values()))


def take_batch(producers: ProducerState, header: BatchHeader, batch: Buffer) -> CompletedTxn | None:
    """Apply a batch to the producer state. If it is a marker, return the transaction that it ends."""
    if not header.is_control:
        producers.append_batch(header, header.base_offset)
        return None
    try:
        marker = read_marker(batch)
    except (KafkaError, ProtocolError, StopIteration) as error:
        _logger.warning("ignored the control batch at offset %d: %s", header.base_offset, error)
        return None
    if marker is None:
        return None
    return producers.append_marker(
        header.producer_id,
        header.producer_epoch,
        marker.coordinator_epoch,
        header.base_offset,
        header.max_timestamp,
        marker.is_abort,
    )


def aborted_of(producers: ProducerState, completed: CompletedTxn) -> AbortedTxn:
    """Return the transaction index entry for a transaction that has just been aborted."""
    return aborted_txn(completed, producers.last_stable_offset_after(completed))


def replay(producers: ProducerState, segments: Iterable[LogSegment], start: int) -> None:
    """Apply the batches of `segments` from offset `start` on."""
    for segment in segments:
        if not segment.size:
            continue
        first_position = 0
        if segment.base_offset < start:
            first_batch = segment.find(start, segment.size)
            if first_batch is None:
                continue
            first_position = first_batch.position
        for position, header in segment.headers(first_position, segment.size):
            if header.producer_id >= 0:
                # For data batches the header is enough.
                size = header.size_bytes if header.is_control else 0
                take_batch(producers, header, memoryview(segment.peek(position, size) if size else b""))


def load_producers(
    producers: ProducerState,
    segments: list[LogSegment],
    snapshots: ProducerSnapshots,
    start: int,
    end: int,
    keep_at: Collection[int] = (),
) -> int:
    """Rebuild the producer state at offset `end`.

    Return the offset of the newest snapshot, or the log start offset `start` if there is no snapshot. If a base offset
    in `keep_at` has no snapshot, one is written during the replay.
    """
    offset = snapshots.load(producers, end, start)
    if offset < end:
        newest = offset
        for segment in covering(segments, offset):
            if newest < segment.base_offset < end and segment.base_offset in keep_at:
                newest = segment.base_offset
                snapshots.write(newest, producers)
            replay(producers, [segment], offset)
        offset = newest
    producers.map_end_offset = end
    return offset


def covering(segments: list[LogSegment], offset: int) -> list[LogSegment]:
    """Return the segment that contains `offset`, and all later ones."""
    first = len(segments) - 1
    while first > 0 and segments[first].base_offset > offset:
        first -= 1
    return segments[max(first, 0) :]


def check_txn_index(segments: list[LogSegment], place: int, snapshots: ProducerSnapshots, start: int) -> None:
    """Rebuild the aborted transaction index of `segments[place]` if it does not match the batches.

    `start` is the log start offset. Only the entries that the index has are checked, so a missing entry is not
    detected.
    """
    segment = segments[place]
    try:
        is_sound = all(matches_batches(segment, aborted) for aborted in segment.txn_index.entries)
        lasts = [aborted.last_offset for aborted in segment.txn_index.entries]
        if is_sound and lasts == sorted(set(lasts)):
            return
        can_be_kept = True
    except CorruptIndex:
        can_be_kept = False
    producers = ProducerState()
    load_producers(producers, segments[:place], snapshots, start, segment.base_offset)
    rows, end = [], 0
    for position, header in segment.headers(0, segment.size):
        end = position + header.size_bytes
        if header.producer_id >= 0:
            batch = memoryview(segment.peek(position, header.size_bytes))
            completed = take_batch(producers, header, batch)
            if completed is not None and completed.is_aborted:
                rows.append(aborted_of(producers, completed))
    if end < segment.size and can_be_kept:
        _logger.warning("%s does not match its segment, which is damaged too", segment.txn_index.path)
        return
    _logger.warning("%s does not match its segment; rebuilding it", segment.txn_index.path)
    segment.txn_index.replace(rows)


def matches_batches(segment: LogSegment, aborted: AbortedTxn) -> bool:
    """Return whether a transaction index entry matches the batches at its first and last offset.

    It is not a mismatch if such a batch is missing, because compaction may have removed it.
    """
    producer_id, first, last, stable = aborted
    if not (0 <= first <= last and segment.base_offset <= last and 0 <= stable <= last + 1):
        return False
    for offset, mask in ((last, records.CONTROL), (first, records.TRANSACTIONAL)):
        if offset < segment.base_offset:
            continue
        batch = segment.find(offset, segment.size)
        if batch is None:
            return False
        _, header = next(segment.headers(batch.position, segment.size), (0, None))
        if header is None:
            return False
        is_gap = header.base_offset > offset
        if not is_gap and (
            header.base_offset != offset or header.producer_id != producer_id or not header.attributes & mask
        ):
            return False
    return True
