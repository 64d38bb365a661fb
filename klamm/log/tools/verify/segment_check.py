"""Checks a segment in one pass: the sizes, checksums, order and offsets of its batches, its indexes, and optionally
every record.

After damage, the check continues with the next valid batch, so that all errors of a file are reported at once.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING, Final

from klamm.kproto import records
from klamm.kproto.errors import ProtocolError
from klamm.log.disk.checkpoint import METADATA_TOPIC
from klamm.log.segment.segment_file import LOG_SUFFIX, OFFSET_INDEX_SUFFIX, TIME_INDEX_SUFFIX, file_stem
from klamm.log.tools.dump.batch_walk import BatchAt, Unreadable, find_batch, walk
from klamm.log.tools.verify.findings import ERROR, INFO, WARNING, Damage, Finding, Report
from klamm.log.tools.verify.index_check import OffsetIndexCheck, TimeIndexCheck
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from klamm.kproto.records import Batch
    from klamm.log.disk.disk import Disk, File

OFFSET_MAX: Final = (1 << 63) - 1
_SPAN_MAX: Final = (1 << 31) - 1
_PIECE_BYTES: Final = 1 << 20


class SegmentInfo(NamedTuple):
    """What is known about a segment before it is read."""

    directory: str
    base_offset: int
    next_base_offset: int
    """The base offset of the next segment, or OFFSET_MAX if this is the last segment."""
    is_reread: bool
    """Whether the next startup will recover this segment.

    After an unclean shutdown, it recovers all segments from the recovery point on.
    """
    is_clean: bool
    is_running: bool
    """Whether a broker is using the directory."""
    is_deep: bool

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


class SegmentChecked(NamedTuple):
    """The result of checking a segment: the offset after its last batch, its damaged ranges, and whether its indexes
    are wrong.
    """

    next_offset: int
    damages: list[Damage]
    is_index_wrong: bool


def check_segment(
    disk: Disk,
    segment: SegmentInfo,
    expected: int,
    report: Report,
    on_batch: Callable[[BatchAt], None],
    progress: Callable[[int], None] | None = None,
) -> SegmentChecked:
    """Check a segment and its indexes, and report all findings. Raises OSError.

    `expected` is the end offset of the previous segments. `on_batch` is called with each valid batch and its position.
    """
    path = segment.path()
    indexes = (
        OffsetIndexCheck(disk, segment.path(OFFSET_INDEX_SUFFIX), segment.base_offset, report),
        TimeIndexCheck(disk, segment.path(TIME_INDEX_SUFFIX), segment.base_offset, report),
    )
    damages: list[Damage] = []
    expected = max(expected, segment.base_offset)
    file = disk.open(path)
    try:
        position: int | None = 0
        while position is not None:
            start, position = position, None
            for step in walk(file, start, None, progress):
                reason = _reason(step, segment, expected) or _odd_offset(file, step, segment, expected)
                if reason is None and isinstance(step, BatchAt):
                    for index in indexes:
                        index.on_batch(step.position, step.batch)
                    on_batch(step)
                    expected = step.batch.next_offset
                    continue
                code, why = reason or ("", "")
                damage = _damage(file, segment, step, expected, why)
                if segment.is_active and damage.is_tail and code != "torn_batch" and _is_preallocated(file, damage):
                    text = f"{damage.end - damage.position} zeros after the last batch, from `preallocate`"
                    report(Finding(INFO, "preallocated", path, text, "truncated", position=damage.position))
                    break
                damages.append(damage)
                report(_finding(segment, damage, code, file.size()))
                if not damage.is_tail:
                    position = damage.end
                break
        size = file.size()
    finally:
        file.close()
    for index in indexes:
        index.finish(segment.is_index_pending, segment.is_clean, size)
    return SegmentChecked(expected, damages, any(index.is_wrong for index in indexes))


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
    if batch.last_offset - segment.base_offset > _SPAN_MAX:
        return "offset_overflow", f"offset {batch.last_offset} is too far from the segment's base offset"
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
    if not isinstance(following, BatchAt) or following.error is not None:
        return None
    count = step.batch.last_offset_delta + 1
    if expected + count <= following.batch.base_offset < step.batch.next_offset:
        where = f"offset {step.batch.base_offset} between {expected} and {following.batch.base_offset}"
        return "offset_out_of_order", f"{where}: the base offset is wrong, which no checksum covers"
    return None


def unreadable_records(batch: Batch) -> str | None:
    """Return why the records of a batch with a valid CRC are unreadable or contradict its header, or None."""
    last, highest, count = batch.base_offset - 1, records.NO_TIMESTAMP, 0
    try:
        for record in records.iter_records(batch):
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


def _finding(segment: SegmentInfo, damage: Damage, code: str, size: int) -> Finding:
    severity, message = ERROR, damage.reason
    if not damage.is_tail:
        message += f"; valid batches follow from {damage.end} on"
    if code == "offset_overflow":
        severity, recovery = WARNING, "the segment is split here"
    elif segment.is_reread and damage.is_tail and segment.is_active:
        severity, recovery = (
            WARNING,
            f"the log is truncated here: {size - damage.position} bytes without a whole batch are removed",
        )
    elif segment.is_reread:
        recovery = f"the log is truncated here: {size - damage.position} bytes and all later segments are lost"
    elif damage.is_tail and segment.is_active:
        recovery = "klamm truncates it, Kafka keeps it and appends after it"
    else:
        recovery = "none, as the start does not read this part: consumers get CORRUPT_MESSAGE here, and stop"
    return Finding(severity, code, damage.path, message, recovery, damage.offset, damage.position)


def _is_preallocated(file: File, damage: Damage) -> bool:
    """Return whether the damaged range is all zeros, as in a segment that `preallocate` created at full size."""
    position = damage.position
    while position < damage.end:
        data = file.pread(_PIECE_BYTES, position)
        if any(data):
            return False
        position += len(data) or damage.end
    return True
