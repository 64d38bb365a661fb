"""Opens a log after a clean shutdown or a crash, like Kafka's LogLoader.

After a clean shutdown the files are used as they are, and indexes are checked on first use. After a crash, everything
below the recovery point is known to be synced, and everything from there on is read, starting at a segment's start or
at its resume point (`resume_point.py`). The log is truncated at the first batch that is incomplete, damaged or out of
order, and its indexes, epochs and producer state are rebuilt from the batches. The directory is synced before anything
is appended, so that removed segments stay removed.
docs/internals/recovery.md explains where Kafka handles damage differently, and why.
"""

from __future__ import annotations

import errno
import logging
from itertools import islice, pairwise
from typing import TYPE_CHECKING, Final

from klamm.log.disk import checkpoint
from klamm.log.disk.disk import remove_unless_busy
from klamm.log.disk.sync_group import SyncGroup
from klamm.log.partition import epoch_checkpoint, partition_metadata
from klamm.log.partition.epoch_checkpoint import LeaderEpochs
from klamm.log.partition.partition_log import GAP_OFFSETS_MAX, PartitionLog
from klamm.log.partition.swap import finish_swaps
from klamm.log.producers.producer_replay import ProducerSnapshots, check_txn_index, load_producers
from klamm.log.producers.producer_state import ProducerState
from klamm.log.segment.segment import LogSegment, ValidPart
from klamm.log.segment.segment_file import (
    DELETED_SUFFIX,
    LOG_SUFFIX,
    OFFSET_INDEX_SUFFIX,
    TIME_INDEX_SUFFIX,
    TXN_INDEX_SUFFIX,
    file_stem,
)
from klamm.log.segment.segments import Segments
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from klamm.log.disk.disk import Disk
    from klamm.log.disk.log_dir import LogDir
    from klamm.log.log_config import LogConfig

_logger = logging.getLogger(__name__)

_COPY_BYTES: Final = 1 << 20
_INDEX_SUFFIXES: Final = (OFFSET_INDEX_SUFFIX, TIME_INDEX_SUFFIX, TXN_INDEX_SUFFIX)
_LEFTOVERS: Final = (DELETED_SUFFIX, ".cleaned", ".tmp")
_SNAPSHOT_BEING_DELETED: Final = ".checkpoint.deleted"
"""The suffix of a metadata snapshot that is being deleted.

Such files are left for the metadata log's own recovery to remove.
"""


class MisplacedSegment(OSError):
    """Raised for a segment whose valid batches have offsets below its base offset.

    Only the file name is wrong, so recovery must not truncate the file.
    """


def open_log(
    log_dir: LogDir,
    directory: str,
    topic: str,
    partition: int,
    config: LogConfig,
    *,
    topic_id: bytes | None = None,
    stored_topic_id: bytes | None = None,
    is_clean: bool = False,
    recovery_point: int = 0,
    log_start_offset: int = 0,
    high_watermark: int = 0,
    cleaned_offset: int = 0,
) -> PartitionLog:
    """Open the log at the path `directory`, creating it if it is missing. Raises OSError or InconsistentTopicId.

    - `is_clean` says whether the last shutdown was clean.
    - The offset arguments come from the checkpoint files, and are 0 if there is no entry.
    - Records below `cleaned_offset` were compacted.
    - `topic_id` must match `partition.metadata`. If that file is missing, it is written with this id.
    - `stored_topic_id` is the id in that file, if the caller has already read it.
    """
    disk = log_dir.disk
    if stored_topic_id is None:
        disk.make_directory(directory)
    names = disk.list_directory(directory)
    if stored_topic_id is None and names:
        stored_topic_id = partition_metadata.read_topic_id(disk, f"{directory}/{partition_metadata.FILE}")
    now_ms = log_dir.clock.time_ms()
    if names and names != [partition_metadata.FILE]:
        forget_before_ms = now_ms - log_dir.producer_id_expiration_ms
        offsets = recovery_point, log_start_offset, cleaned_offset
        loaded = _load(disk, directory, names, config, is_clean, *offsets, now_ms, forget_before_ms)
    else:
        loaded = _create(disk, directory, config, log_start_offset, now_ms, had_records=high_watermark > 0)
    segments = loaded.segments
    is_new = loaded.end_offset == segments[0].base_offset
    if not is_clean:
        _sync_deleted_records(disk, segments, recovery_point, loaded.start_offset)
    log = PartitionLog(
        log_dir,
        directory,
        topic,
        partition,
        stored_topic_id,
        config,
        Segments(segments),
        epochs=loaded.epochs,
        producers=loaded.producers,
        log_start_offset=loaded.start_offset,
        log_end_offset=loaded.end_offset,
        recovery_point=loaded.end_offset
        if is_clean
        else max(loaded.start_offset, min(recovery_point, loaded.end_offset)),
        snapshot_offset=loaded.snapshot_offset,
        # After a crash it is not known whether the name of the directory itself is synced.
        has_new_files=is_new or not is_clean,
        gap_offset=loaded.gap_offset,
    )
    if log.log_end_offset - log.synced_offset >= config.flush_messages:
        sync_records(log)  # before a consumer can read them
    log.update_high_watermark(high_watermark)
    log.producers.prune()
    if topic_id is not None:
        log.assign_topic_id(topic_id)
    for segment in segments:
        segment.close()  # most logs are idle, and a file is reopened when it is needed
    return log


def _sync_deleted_records(disk: Disk, segments: list[LogSegment], recovery_point: int, start_offset: int) -> None:
    """Sync the segments between the stored recovery point and the log start offset, the new recovery point.

    No flush will sync them. If a power cut tore one, the next recovery would remove all later segments.
    """
    syncs = SyncGroup(disk)
    for segment, following in pairwise(segments):
        if recovery_point < following.base_offset <= start_offset:
            syncs.sync_path(segment.path)
    syncs.finish()


def sync_records(log: PartitionLog) -> None:
    """Sync the records that a killed process has left in the page cache. Raises OSError.

    `synced_offset` does not move, because it also covers the indexes and leader epochs.
    """
    syncs = SyncGroup(log.log_dir.disk)
    for segment in log.segments.from_offset(log.synced_offset):
        syncs.sync_path(segment.path)
    syncs.sync_directory(log.directory)
    syncs.sync_directory(log.log_dir.path)
    syncs.finish()


class _LoadedLog(NamedTuple):
    """The state loaded from a partition directory.

    If there is no producer snapshot, `snapshot_offset` is the log start offset.
    """

    segments: list[LogSegment]
    epochs: LeaderEpochs
    producers: ProducerState
    start_offset: int
    end_offset: int
    snapshot_offset: int
    gap_offset: int | None


def _create(
    disk: Disk, directory: str, config: LogConfig, offset: int, now_ms: int, *, had_records: bool
) -> _LoadedLog:
    """Start a log at `offset` in a directory that has no segments.

    At offset 0 and without preallocation, the segment's file is left to the first append. If the log has lost its
    records (`had_records`), the file is created at once, because without it `klamm log dump` would show no segment
    until the next high watermark checkpoint.
    """
    if offset or had_records or config.preallocated_bytes:
        segment = _create_first_segment(disk, directory, config, offset, now_ms)
    else:
        segment = LogSegment.without_file(disk, directory, now_ms)
    producers = ProducerState()
    producers.map_end_offset = offset
    return _LoadedLog([segment], LeaderEpochs(), producers, offset, offset, offset, None)


def _create_first_segment(disk: Disk, directory: str, config: LogConfig, offset: int, now_ms: int) -> LogSegment:
    """Create the file of an empty log's segment.

    An offset above 0 becomes the recovery point, so the file's name is synced. Otherwise a power cut could leave a log
    that seems to have lost its segments.
    """
    segment = LogSegment.create(disk, directory, offset, now_ms, config.preallocated_bytes)
    if offset:
        disk.fsync_directory(directory)
    return segment


def _load(
    disk: Disk,
    directory: str,
    names: list[str],
    config: LogConfig,
    is_clean: bool,
    recovery_point: int,
    log_start_offset: int,
    cleaned_offset: int,
    now_ms: int,
    forget_before_ms: int,
) -> _LoadedLog:
    names = _clear(disk, directory, names)
    segments = _find_segments(disk, directory, names, config, now_ms)
    snapshots = ProducerSnapshots(disk, directory, names, forget_before_ms)
    producers = ProducerState()
    unread = len(segments) if is_clean else _first_to_read(segments, recovery_point)
    is_read = unread < len(segments)
    epochs = _read_epochs(disk, directory, segments[:unread])
    _check_indexes(segments[:unread], names, snapshots, log_start_offset)
    end_offset, gap_offset = -1, None
    if is_read:
        if config.preallocated_bytes and unread:
            _trim(segments[unread - 1], segments[unread].base_offset)
        base_offset = segments[unread].base_offset
        # A resume point below the log start offset is still useful, because its segment keeps the deleted records.
        snapshots.keep_between(min(log_start_offset, base_offset), max(recovery_point, base_offset))
        end_offset = _recover(disk, segments, unread, epochs, producers, snapshots, log_start_offset, now_ms)
        end_offset = _drop_lost_end(disk, segments, unread, end_offset, cleaned_offset)
        gap_offset = _first_gap(segments[unread:], max(cleaned_offset, log_start_offset))
        producers.map_end_offset = min(producers.map_end_offset, end_offset)
    elif segments:
        end_offset = _end(segments[-1])
    if not segments or end_offset < log_start_offset:
        # Records below the log start offset are deleted. Kafka also starts with an empty segment there.
        if segments:
            epochs.clear()
            disk.write_atomic(f"{directory}/{epoch_checkpoint.FILE}", epochs.encode())
        _remove(disk, segments)
        segments = [_create_first_segment(disk, directory, config, log_start_offset, now_ms)]
        end_offset, is_read, gap_offset = log_start_offset, False, None
    start_offset = max(log_start_offset, segments[0].base_offset)
    epochs.truncate_from_end(end_offset)
    epochs.truncate_from_start(log_start_offset)
    bases = [segment.base_offset for segment in segments]
    snapshots.keep_between(start_offset, end_offset)
    if is_read:
        producers.remove_expired(forget_before_ms)  # like Kafka, which now writes a snapshot and reads it back
    else:
        load_producers(producers, segments, snapshots, start_offset, end_offset, keep_at=bases[-2:])
    snapshots.remove_strays(set(bases))
    if not is_clean:
        # The last process may have died in a truncation. Its removed segments must not reappear after new records.
        disk.fsync_directory(directory)
    snapshot_offset = snapshots.newest(start_offset)
    for segment in segments[:-1]:
        segment.is_sealed = True
    return _LoadedLog(segments, epochs, producers, start_offset, end_offset, snapshot_offset, gap_offset)


# -- files --


def _clear(disk: Disk, directory: str, names: list[str]) -> list[str]:
    """Finish interrupted compactions and remove temporary files; returns the remaining names."""
    names = finish_swaps(disk, directory, names)
    left = []
    for name in names:
        if name.endswith(_LEFTOVERS) and not name.endswith(_SNAPSHOT_BEING_DELETED):
            remove_unless_busy(disk, f"{directory}/{name}")  # otherwise a later startup removes it
        else:
            left.append(name)
    return left


def _find_segments(disk: Disk, directory: str, names: list[str], config: LogConfig, now_ms: int) -> list[LogSegment]:
    """Return the segments, sorted by base offset. Remove indexes without a segment, and ignore unknown files."""
    segments = []
    stems = set()
    for name in names:
        stem = name[: -len(LOG_SUFFIX)]
        if name.endswith(LOG_SUFFIX) and stem.isdecimal() and stem == file_stem(int(stem)):
            stems.add(stem)
            segment = LogSegment(disk, directory, int(stem), disk.size(f"{directory}/{name}"), now_ms)
            segment.configure(config)
            segments.append(segment)
    for name in names:
        stem, dot, suffix = name.partition(".")
        if dot + suffix in _INDEX_SUFFIXES and stem.isdecimal() and stem not in stems:
            _logger.warning("removed %s/%s, an index without a segment", directory, name)
            disk.remove(f"{directory}/{name}")
    return segments


def _remove(disk: Disk, segments: list[LogSegment]) -> None:
    for segment in segments:
        _logger.warning("%s: removed", segment.path)
        segment.close()
        for suffix in (LOG_SUFFIX, *_INDEX_SUFFIXES):
            disk.remove(segment.path_of(suffix))


def _read_epochs(disk: Disk, directory: str, segments: list[LogSegment]) -> LeaderEpochs:
    """Read the leader epoch checkpoint. If it is missing, empty or invalid, rebuild it from `segments`.

    An empty file can occur because Kafka leaves one behind if it is killed early. Kafka itself refuses to start if the
    file is invalid.
    """
    path = f"{directory}/{epoch_checkpoint.FILE}"
    try:
        epochs = LeaderEpochs.decode(disk.read(path), path)
    except FileNotFoundError:
        epochs = LeaderEpochs()
    except checkpoint.MalformedCheckpoint as error:
        _logger.warning("rebuilding leader epochs from the batches: %s", error)
        epochs = LeaderEpochs()
    if not epochs.entries():
        for segment in segments:
            for _, header in segment.headers(0, segment.size):
                if header.partition_leader_epoch < 0:
                    break  # this format has no epochs, nor do the batches around it
                if header.partition_leader_epoch > epochs.latest_epoch:
                    epochs.assign(header.partition_leader_epoch, header.base_offset)
    return epochs


# -- segments below the recovery point --


def _check_indexes(segments: list[LogSegment], names: list[str], snapshots: ProducerSnapshots, start: int) -> None:
    """Rebuild missing indexes, and check the aborted transactions against the batches."""
    known = set(names)
    for index, segment in enumerate(segments):
        stem = file_stem(segment.base_offset)
        if segment.size and not {stem + OFFSET_INDEX_SUFFIX, stem + TIME_INDEX_SUFFIX} <= known:
            _logger.warning("%s: an index is missing; rebuilding both", segment.path)
            segment.rebuild_indexes()
        if stem + TXN_INDEX_SUFFIX in known:
            check_txn_index(segments, index, snapshots, start)


def _end(segment: LogSegment) -> int:
    """Return the end offset of the log's last segment, and truncate any bytes after the segment's last whole batch.

    Kafka, by contrast, leaves these bytes in the file and appends after them.
    """
    offset, position = segment.end()
    if position < segment.size:
        _logger.warning(
            "truncated %s to %d bytes, offset %d, although its shutdown was clean", segment.path, position, offset
        )
        segment.cut_tail(position)
    return offset


def _trim(segment: LogSegment, next_offset: int) -> None:
    """Remove the unused preallocated space from the last segment below the recovery point.

    The segment's records were all synced when it was sealed. Its file was trimmed at that time too, but the trim may
    not have reached the disk.
    """
    offset, position = segment.end()
    if offset == next_offset and position < segment.size:
        segment.cut_tail(position)


# -- segments from the recovery point on --


def _first_to_read(segments: list[LogSegment], recovery_point: int) -> int:
    """Return the index of the first segment that recovery must read.

    That is the segment that contains the recovery point. If that segment overlaps the previous segment, it is the
    previous segment.
    """
    first = max(len(segments) - 1, 0)
    while first > 0 and segments[first].base_offset > recovery_point:
        first -= 1
    # A truncation lowers the recovery point to the base offset of the first segment that it removes.
    if first and segments[first].base_offset == recovery_point < segments[first - 1].next_offset():
        first -= 1
    return first


def _recover(
    disk: Disk,
    segments: list[LogSegment],
    first: int,
    epochs: LeaderEpochs,
    producers: ProducerState,
    snapshots: ProducerSnapshots,
    log_start_offset: int,
    now_ms: int,
) -> int:
    """Read the segments from `first` on, and truncate the log at the first invalid batch or overlapping segment.

    Returns the log's end offset. `producers` then has the state at that offset. Raises OSError.
    """
    from klamm.log.partition.segment_recovery import read_valid_part  # only needed after a crash

    end_offset = segments[first].base_offset
    known = _resume(segments[first:], epochs, producers, snapshots, log_start_offset)
    if known is None:
        snapshots.keep_between(log_start_offset, end_offset)
        load_producers(producers, segments[:first], snapshots, log_start_offset, end_offset)
        epochs.doubt_from(end_offset)
    index = first
    while index < len(segments):
        segment = segments[index]
        if _overlaps(segment, end_offset):
            _logger.warning("%s overlaps the previous segment, which ends at offset %d", segment.path, end_offset)
            _remove_from(disk, segments, index)
            break
        if known is None and segment.base_offset > log_start_offset and segment.base_offset not in snapshots:
            snapshots.write(segment.base_offset, producers)
        size = segment.size
        part = read_valid_part(segment, epochs, producers, known)
        known = None
        if part.first_offset is not None and part.first_offset < segment.base_offset:
            reason = f"its first batch has offset {part.first_offset}, which is below the offset in the file name"
            raise MisplacedSegment(errno.EIO, reason, segment.path)
        previous_end, end_offset = end_offset, part.next_offset
        rest = _split(disk, segments, index, part, now_ms) if part.overflows else None
        segment.take(part)
        if rest is not None:
            segments.insert(index + 1, rest)
            if not part.size:
                _remove(disk, [segments.pop(index)])
                continue
        elif part.size < size:
            _logger.warning("truncated %s to %d bytes, offset %d", segment.path, part.size, end_offset)
            _remove_from(disk, segments, index + 1)
        if not segment.size and segment.base_offset < previous_end:  # it would hide records of the previous segment
            _remove(disk, [segments.pop(index)])
            end_offset = previous_end
            continue
        index += 1
    return end_offset


def _resume(
    segments: list[LogSegment],
    epochs: LeaderEpochs,
    producers: ProducerState,
    snapshots: ProducerSnapshots,
    log_start_offset: int,
) -> ValidPart | None:
    """Set the producers and epochs to the first segment's resume point, and return the part before it, or None.

    The snapshots above the recovery point must have been removed.
    """
    offset = snapshots.newest(0)
    segment = segments[0]
    is_of_next_segment = len(segments) > 1 and offset >= segments[1].base_offset  # see `_overlaps`
    if offset <= segment.base_offset or is_of_next_segment:
        return None
    from klamm.log.partition.resume_point import synced_part

    is_deleted = offset <= log_start_offset  # the checkpoint file drops the epochs of deleted records
    synced = synced_part(segment, offset, None if is_deleted else epochs)
    if synced is None or snapshots.load(producers, offset, 0) != offset:
        return None
    part, last_batch = synced
    epochs.doubt_from(offset)
    if is_deleted:
        epochs.assign(last_batch.partition_leader_epoch, last_batch.base_offset)
    return part


def _overlaps(segment: LogSegment, previous_end: int) -> bool:
    """Return whether the segment's first batch starts below `previous_end`, the end offset of the previous segment.

    Only the batch's offset counts, not the offset in the file name. An overlap occurs when a power cut brings back a
    segment that an interrupted truncation had removed.
    """
    if segment.base_offset >= previous_end:
        return False
    return any(header.base_offset < previous_end for _, header in islice(segment.headers(0, segment.size), 1))


def _remove_from(disk: Disk, segments: list[LogSegment], index: int) -> None:
    _remove(disk, segments[index:])
    del segments[index:]


def _drop_lost_end(disk: Disk, segments: list[LogSegment], first: int, end_offset: int, cleaned_offset: int) -> int:
    """Remove trailing empty segments that follow an offset gap, and return the log's end offset.

    Such segments appear when a power cut keeps file names but loses the files' content. They must be removed because a
    follower cannot get past a gap at the end of its leader's log, as no batch follows the gap. Gaps below
    `cleaned_offset` come from compaction and are kept.
    """
    dropped = []
    while len(segments) > first + 1 and not segments[-1].size:
        before, _ = segments[-2].end()
        if before >= segments[-1].base_offset or before < cleaned_offset:
            break
        dropped.append(segments.pop())
        end_offset = before
    if dropped:
        _logger.warning("truncated %s to offset %d: the later segments are empty", segments[-1].path, end_offset)
        _remove(disk, dropped)
    return end_offset


def _first_gap(segments: list[LogSegment], from_offset: int) -> int | None:
    """Return the first offset from `from_offset` on that is missing between two segments, or None."""
    for segment, following in pairwise(segments):
        offset = max(segment.next_offset(), from_offset)
        if 0 < following.base_offset - offset <= GAP_OFFSETS_MAX:
            return offset
    return None


def _split(disk: Disk, segments: list[LogSegment], index: int, part: ValidPart, now_ms: int) -> LogSegment | None:
    """Move the batches whose offsets overflow the segment's int32 range into a new segment (KAFKA-6264).

    Return the new segment, or None if those batches are damaged. The new segment is complete and synced before the old
    one is truncated, so after a crash in between the split is simply repeated.
    """
    segment = segments[index]
    base_offset = segment.base_offset_at(part.size)
    if index + 1 < len(segments) and segments[index + 1].base_offset == base_offset:
        del segments[index + 1]  # created before a crash
    expected = base_offset
    for _, header in segment.headers(part.size, segment.size):
        if header.base_offset < expected:
            return None
        expected = header.next_offset
    if index + 1 < len(segments) and segments[index + 1].base_offset < expected:
        return None
    directory = segment.path.rpartition("/")[0]
    _logger.warning("split %s at offset %d, which is too far from its base offset", segment.path, base_offset)
    rest = LogSegment.create(disk, directory, base_offset, now_ms)
    rest.index_interval_bytes, rest.index_bytes_max = segment.index_interval_bytes, segment.index_bytes_max
    for position in range(part.size, segment.size, _COPY_BYTES):
        data = segment.peek(position, min(_COPY_BYTES, segment.size - position))
        rest.open_or_create().pwrite(data, position - part.size)
    rest.open_or_create().fsync()
    disk.fsync_directory(directory)
    rest.size = rest.written_size = segment.size - part.size
    return rest
