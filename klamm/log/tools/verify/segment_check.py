"""Checks a segment in one pass: the sizes, checksums, order and offsets of its batches, its indexes, and optionally
every record.

After damage, the check continues with the next valid batch, so that all errors of a file are reported at once.
"""

from __future__ import annotations

import sys
from collections.abc import Callable, Iterator
from typing import TYPE_CHECKING, Final

from klamm.kproto import records
from klamm.kproto.errors import ProtocolError
from klamm.log.disk.checkpoint import METADATA_TOPIC
from klamm.log.segment.segment_file import LOG_SUFFIX, OFFSET_INDEX_SUFFIX, TIME_INDEX_SUFFIX, file_stem
from klamm.log.tools.dump.batch_walk import BatchAt, Unreadable, find_batch, walk
from klamm.log.tools.verify.findings import ERROR, INFO, WARNING, Damage, Finding, Hole, Report
from klamm.log.tools.verify.index_check import OffsetIndexCheck, TimeIndexCheck
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from klamm.kproto.records import Batch
    from klamm.log.disk.disk import Disk, File
    from klamm.log.tools.verify.trial_startup import Startup

OFFSET_MAX: Final = (1 << 63) - 1
_SPAN_MAX: Final = (1 << 31) - 1
_PIECE_BYTES: Final = 1 << 20
_COORDINATOR_TOPICS: Final = ("__consumer_offsets", "__transaction_state", "__share_group_state")
_UNRELIABLE: Final = "consumers may stop here, skip records or get wrong offsets"


class SegmentInfo(NamedTuple):
    """What is known about a segment before it is read."""

    directory: str
    base_offset: int
    next_base_offset: int
    """The base offset of the next segment, or OFFSET_MAX if this is the last segment."""
    is_reread: bool
    """Whether the last shutdown was unclean, and the segment is not entirely below the recovery point."""
    is_clean: bool
    is_running: bool
    """Whether a broker is using the directory."""
    is_deep: bool
    log_start_offset: int
    known_end_offset: int
    """The offset that the log had reached according to its checkpoints and producer snapshots."""
    startup: Callable[[], Startup]
    """Returns what startup leaves of the log. It is called only if there is damage."""

    @property
    def topic(self) -> str:
        partition_name = self.directory.rpartition("/")[2]
        return partition_name.rpartition("-")[0]

    @property
    def is_active(self) -> bool:
        return self.next_base_offset == OFFSET_MAX

    @property
    def is_index_pending(self) -> bool:
        """Whether it is normal for the segment's indexes to be incomplete, for example for a moment after a roll.

        It is also normal for the active segment of the metadata log, because since 4.4, Kafka does not complete that
        segment's indexes at shutdown.
        """
        if self.is_active and self.directory.rpartition("/")[2].startswith(METADATA_TOPIC):
            return True
        return not self.is_clean and (self.is_active or (self.is_running and self.is_reread))

    def path(self, suffix: str = LOG_SUFFIX) -> str:
        return f"{self.directory}/{file_stem(self.base_offset)}{suffix}"


class SegmentCheck:
    """One check of a segment and its indexes.

    `expected` is the end offset of the previous segments, and `leader_epoch` the epoch of their last batch. `run`
    advances both, fills `holes`, and sets `needs_rebuild` if an index is wrong or the segment must be split.
    """

    def __init__(self, segment: SegmentInfo, expected: int, leader_epoch: int, report: Report) -> None:
        self.expected = max(expected, segment.base_offset)
        self.leader_epoch = leader_epoch
        self.holes: list[Hole] = []
        self.needs_rebuild = False
        self._segment = segment
        self._report = report
        self._valid_end = 0
        self._damages: list[tuple[Damage, str]] = []
        """The damage since the last valid batch, each with the code of its finding."""

    def run(self, disk: Disk, on_batch: Callable[[BatchAt], None], progress: Callable[[int], None] | None) -> None:
        """Report all findings, and call `on_batch` with each valid batch. Raises OSError."""
        segment = self._segment
        indexes = (
            OffsetIndexCheck(disk, segment.path(OFFSET_INDEX_SUFFIX), segment.base_offset, self._report),
            TimeIndexCheck(disk, segment.path(TIME_INDEX_SUFFIX), segment.base_offset, self._report),
        )
        file = disk.open(segment.path())
        try:
            for step in self._valid_batches(file, progress):
                if self._damages:
                    self._add_hole(file, step.batch.base_offset)
                if step.batch.last_offset - segment.base_offset > _SPAN_MAX and not self.needs_rebuild:
                    self._report(_overflow(segment, step))
                    self.needs_rebuild = True
                for index in indexes:
                    index.on_batch(step.position, step.batch)
                on_batch(step)
                self.expected, self._valid_end = step.batch.next_offset, step.end
                self.leader_epoch = step.batch.partition_leader_epoch
            end_offset = segment.known_end_offset if segment.is_active else segment.next_base_offset
            if self._damages or self.expected < end_offset:
                self._add_hole(file, max(end_offset, self.expected), is_at_end=True)
            size = file.size()
        finally:
            file.close()
        for index in indexes:
            index.finish(segment.is_index_pending, segment.is_clean, size)
        self.needs_rebuild = self.needs_rebuild or any(index.is_wrong for index in indexes)

    def _valid_batches(self, file: File, progress: Callable[[int], None] | None) -> Iterator[BatchAt]:
        """Yield the valid batches, and note the damage between them."""
        segment = self._segment
        position: int | None = 0
        while position is not None:
            start, position = position, None
            for step in walk(file, start, None, progress):
                reason = _reason(step, segment, self.expected) or _odd_offset(file, step, segment, self.expected)
                if reason is None and isinstance(step, BatchAt):
                    yield step
                    continue
                code, why = reason or ("", "")
                damage = _damage(file, segment, step, self.expected, why)
                if segment.is_active and damage.is_tail and code != "torn_batch" and _is_preallocated(file, damage):
                    text = f"{damage.end - damage.position} zeros after the last batch, from `preallocate`"
                    self._report(Finding(INFO, "preallocated", damage.path, text, "truncated", None, damage.position))
                    break
                self._damages.append((damage, code))
                if not damage.is_tail:
                    position = damage.end
                break

    def _add_hole(self, file: File, end_offset: int, *, is_at_end: bool = False) -> None:
        segment = self._segment
        hole = Hole(
            segment.path(),
            self._valid_end,
            self.expected,
            end_offset,
            tuple(damage for damage, _ in self._damages),
            self.leader_epoch,
            is_before_segment=is_at_end and not segment.is_active,
            is_log_end=is_at_end and segment.is_active,
        )
        self.holes.append(hole)
        for damage, code in self._damages:
            self._report(_finding(segment, hole, damage, code, file.size()))
        self._damages.clear()


def _reason(step: BatchAt | Unreadable, segment: SegmentInfo, expected: int) -> tuple[str, str] | None:
    """Return (code, message) for what is wrong with a batch, or None if it is valid and in order."""
    if isinstance(step, Unreadable):
        return ("torn_batch" if step.is_torn else "unreadable", step.error)
    batch = step.batch
    if step.error is not None:
        return "corrupt_batch", step.error
    if batch.base_offset < expected or batch.last_offset < batch.base_offset:
        reason = f"offsets {batch.base_offset} to {batch.last_offset}, expected {expected} or later"
        return "offset_out_of_order", reason
    if batch.last_offset >= segment.next_base_offset:
        return "overlap", f"offset {batch.last_offset}, but the next segment begins with {segment.next_base_offset}"
    if segment.is_deep and (why := unreadable_records(batch)) is not None:
        return "unreadable_records", why
    return None


def _odd_offset(file: File, step: BatchAt | Unreadable, segment: SegmentInfo, expected: int) -> tuple[str, str] | None:
    """Detect a corrupt base offset: the batch's offset skips ahead, but the next batch continues from the offset before
    that gap.

    This check is needed because no checksum covers the base offset. Trusting a corrupt base offset would make all later
    batches look out of order.
    """
    if not isinstance(step, BatchAt) or step.batch.base_offset == expected:
        return None
    following = next(iter(walk(file, step.end)), None)
    if following is None and segment.is_active:
        next_offset = segment.known_end_offset
    elif isinstance(following, BatchAt) and following.error is None:
        next_offset = following.batch.base_offset
    else:
        return None
    count = step.batch.last_offset_delta + 1
    if expected + count <= next_offset < step.batch.next_offset:
        where = f"offset {step.batch.base_offset} between {expected} and {next_offset}"
        return "offset_out_of_order", f"{where}: the base offset is wrong, which no checksum covers"
    return None


def unreadable_records(batch: Batch) -> str | None:
    """Return why the records of a batch with a valid CRC are unreadable or contradict its header, or None."""
    last, highest, count = batch.base_offset - 1, records.NO_TIMESTAMP, 0
    try:
        # A valid record with very many headers must not count as damage, which a repair would cut off.
        for record in records.iter_records(batch, headers_max=sys.maxsize):
            if not last < record.offset <= batch.last_offset:
                return f"record {record.offset} in a batch of offsets {batch.base_offset} to {batch.last_offset}"
            last, count = record.offset, count + 1
            highest = max(highest, record.timestamp)
            if batch.is_control and batch.magic == records.MAGIC:
                records.control_type(record.key)
    except ProtocolError as error:
        return str(error)
    if batch.magic == records.MAGIC and count != batch.count:
        return f"{count} records instead of {batch.count}, as in the header"
    return None


def _damage(file: File, segment: SegmentInfo, step: BatchAt | Unreadable, expected: int, reason: str) -> Damage:
    """Measure the damaged range that starts at `step`. It ends where the next valid batch begins."""
    size = file.size()
    if isinstance(step, BatchAt) and _is_followed_well(file, step, expected, segment):
        end: int | None = step.end
    else:
        end = find_batch(file, step.position + 1, size, expected, segment.next_base_offset - 1)
    is_tail = end is None or end >= size
    return Damage(segment.path(), step.position, size if end is None else end, expected, is_tail, reason)


def _is_followed_well(file: File, step: BatchAt, expected: int, segment: SegmentInfo) -> bool:
    following = next(iter(walk(file, step.end)), None)
    if following is None:
        return True
    return (
        isinstance(following, BatchAt)
        and following.error is None
        and expected <= following.batch.base_offset < segment.next_base_offset
    )


def _finding(segment: SegmentInfo, hole: Hole, damage: Damage, code: str, size: int) -> Finding:
    severity, message = ERROR, damage.reason
    if not damage.is_tail:
        message += f"; valid batches follow from {damage.end} on"
    startup = segment.startup()
    new_size = startup.sizes.get(damage.path, -1)
    is_last = damage.is_tail and segment.is_active
    if startup.instead is not None:
        recovery = startup.instead
    elif damage.position < new_size < size:
        recovery = f"klamm keeps it, but cuts the segment to {new_size} of {size} bytes; {_UNRELIABLE}"
    elif new_size > damage.position:
        recovery = _kept_damage(segment, hole, damage, code)
    elif new_size < damage.position:
        recovery = "the log is truncated before this point"
    elif is_last and segment.is_reread:
        severity = WARNING
        recovery = f"the log is truncated here: {size - damage.position} bytes without a whole batch are removed"
    elif segment.is_reread:
        recovery = f"the log is truncated here: {size - damage.position} bytes and all later segments are lost"
    else:
        recovery = f"klamm truncates it and loses {size - damage.position} bytes, Kafka keeps it and appends after it"
    return Finding(severity, code, damage.path, message, recovery, damage.offset, damage.position)


def _kept_damage(segment: SegmentInfo, hole: Hole, damage: Damage, code: str) -> str:
    """Describe the effect of damage that recovery leaves in the log."""
    has_records = hole.is_log_end or hole.end_offset > max(hole.first_offset, segment.log_start_offset)
    has_wrong_crc = code == "corrupt_batch" and "CRC" in damage.reason
    if has_records and segment.topic == METADATA_TOPIC:
        effect = "klamm refuses to start" if has_wrong_crc else "the node may refuse to start, or miss changes"
        return f"unless a snapshot covers this part, {effect}"
    if has_records and segment.topic in _COORDINATOR_TOPICS:
        return "the coordinator reads this part without checking it, so it may fail to load, or load wrong data"
    if not has_records:
        effect = "it has no record that consumers need, but they may still fail at it"
    elif has_wrong_crc:
        effect = "consumers that check CRCs get CORRUPT_MESSAGE here"
    else:
        effect = _UNRELIABLE
    if segment.is_reread and code in ("offset_out_of_order", "overlap"):
        return f"none, as recovery does not notice it: {effect}"
    if segment.is_reread:
        return f"klamm does not read this part, as it is below a resume point: {effect}; Kafka would truncate the log"
    return f"none, as the start does not read this part: {effect}"


def _overflow(segment: SegmentInfo, step: BatchAt) -> Finding:
    """Return the finding for the first batch whose offset does not fit into the segment's indexes (KAFKA-6264)."""
    message = f"offset {step.batch.last_offset} is too far from the segment's base offset"
    startup = segment.startup()
    is_split = f"{segment.directory}/{file_stem(step.batch.base_offset)}{LOG_SUFFIX}" in startup.sizes
    if startup.instead is not None:
        recovery = startup.instead
    elif is_split:
        recovery = "the segment is split here"
    elif startup.sizes.get(segment.path(), 0) <= step.position:
        recovery = "the log is truncated here or earlier"
    else:
        recovery = "none, as the start does not read this part"
    return Finding(WARNING, "offset_overflow", segment.path(), message, recovery, step.batch.base_offset, step.position)


def _is_preallocated(file: File, damage: Damage) -> bool:
    """Return whether the damaged range is all zeros, as in a segment that `preallocate` created at full size."""
    position = damage.position
    while position < damage.end:
        data = file.pread(_PIECE_BYTES, position)
        if data != bytes(len(data)):
            return False
        position += len(data) or damage.end
    return True
