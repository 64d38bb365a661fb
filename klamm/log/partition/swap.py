"""Replaces segments by their compacted copy, and finishes or undoes this after a crash.

A cleaned segment is written with `.cleaned` names and synced. The swap then has three steps:

- The cleaned segment's files are renamed to `.swap`.
- The files of the replaced segments are renamed to `.deleted`.
- The `.swap` suffix is removed.

The order and the names are Kafka's, so that klamm and Kafka can finish what the other began. If recovery finds a
`.cleaned` file with the same or a lower offset than a `.swap` file, the first step was not complete, and both files are
removed.
"""

from __future__ import annotations

import logging
from typing import TYPE_CHECKING, Final

from klamm.kproto.records import HEADER_SIZE, MAGIC, read_header
from klamm.log.disk.disk import remove_unless_busy
from klamm.log.segment.segment import LogSegment
from klamm.log.segment.segment_file import LOG_SUFFIX, SNAPSHOT_SUFFIX, SUFFIXES, file_stem, rename_all

if TYPE_CHECKING:
    from klamm.log.disk.disk import Disk
    from klamm.log.partition.partition_log import PartitionLog

_logger = logging.getLogger(__name__)

CLEANED_SUFFIX: Final = ".cleaned"
SWAP_SUFFIX: Final = ".swap"
_LOG_SWAP: Final = LOG_SUFFIX + SWAP_SUFFIX


def finish_swaps(disk: Disk, directory: str, names: list[str]) -> list[str]:
    """Finish or undo each interrupted swap in a partition's directory. Raises OSError.

    `names` are the file names in the directory. The result is the file names that exist afterwards. Call this before
    anything else reads the segments.
    """
    if not any(name.endswith((CLEANED_SUFFIX, SWAP_SUFFIX)) for name in names):
        return names
    cleaned = [name for name in names if name.endswith(CLEANED_SUFFIX)]
    swaps = swaps_to_finish(names)
    # Remove the .swap files first: once no .cleaned file is left, a .swap file means that the swap must be finished.
    for name in [name for name in names if name.endswith(SWAP_SUFFIX) and name not in swaps] + cleaned:
        _logger.info("removed %s/%s, as its compaction was interrupted", directory, name)
        if name.endswith(SWAP_SUFFIX):
            disk.remove(f"{directory}/{name}")
        else:
            remove_unless_busy(disk, f"{directory}/{name}")  # otherwise the next pass removes it
    _remove_replaced(disk, directory, [name for name in swaps if name.endswith(_LOG_SWAP)])
    # Rename the log last: as long as it is a .swap file, all of this can be repeated.
    for name in sorted(swaps, key=lambda name: (name.endswith(_LOG_SWAP), name)):
        _logger.info("%s/%s replaces the segments that it was compacted from", directory, name)
        disk.rename(f"{directory}/{name}", f"{directory}/{name[: -len(SWAP_SUFFIX)]}")
    disk.fsync_directory(directory)
    return disk.list_directory(directory)


def swaps_to_finish(names: list[str]) -> list[str]:
    """Return the `.swap` files that `finish_swaps` puts in place, instead of removing them."""
    first_cleaned = min([_offset(name) for name in names if name.endswith(CLEANED_SUFFIX)], default=1 << 63)
    return [name for name in names if name.endswith(SWAP_SUFFIX) and _offset(name) < first_cleaned]


def swap_in(log: PartitionLog, base_offset: int, size: int, suffixes: list[str], old: list[LogSegment]) -> list[str]:
    """Replace the segments `old` with the cleaned segment. Return the paths of the files to delete later.

    The cleaned segment must be synced and still have its `.cleaned` names. `suffixes` are the suffixes of its files.
    This runs on the event loop without yielding, so that reads find either the old segments or the new one. Views of
    the old files stay valid.

    Raises OSError. If the error is that a file is in use, nothing has changed.
    """
    disk, directory = log.log_dir.disk, log.directory
    stem = f"{directory}/{file_stem(base_offset)}"
    renames = [(stem + suffix + CLEANED_SUFFIX, stem + suffix + SWAP_SUFFIX) for suffix in suffixes]
    for segment in old:
        segment.close_and_unmap()
        # The producer snapshot at the first offset is still valid.
        is_first = segment.base_offset == base_offset
        renames += segment.renames_to_deleted(s for s in SUFFIXES if not (is_first and s == SNAPSHOT_SUFFIX))
    renames += [(stem + suffix + SWAP_SUFFIX, stem + suffix) for suffix in suffixes]
    deleted = rename_all(disk, renames)
    new = LogSegment(disk, directory, base_offset, size, old[-1].created_ms)
    new.configure(log.config)
    new.is_sealed = True
    log.replace_segments(old, new)
    return deleted


def remove_cleaned(disk: Disk, directory: str) -> None:
    """Remove unused `.cleaned` files, which would make recovery undo a later swap. Raises OSError."""
    for name in disk.list_directory(directory):
        if name.endswith(CLEANED_SUFFIX):
            disk.remove(f"{directory}/{name}")


def _offset(name: str) -> int:
    """Return the offset in a segment file's name, or -1 if there is none."""
    stem = name.partition(".")[0]
    return int(stem) if stem.isdigit() else -1


def _remove_replaced(disk: Disk, directory: str, swaps: list[str]) -> None:
    """Remove the files of all old segments in the offset range that the `.log.swap` files cover."""
    if not swaps:
        return
    first = min(_offset(name) for name in swaps)
    end = max(_end_offset(disk, directory, name) for name in swaps)
    for name in disk.list_directory(directory):
        if first <= _offset(name) < end and not name.endswith(SWAP_SUFFIX):
            _logger.info("removed %s/%s, which was compacted", directory, name)
            disk.remove(f"{directory}/{name}")


def _end_offset(disk: Disk, directory: str, name: str) -> int:
    """Return the end offset of a `.log.swap` file. The file is complete, because it was synced before its rename."""
    path = f"{directory}/{name}"
    end = _offset(name)
    position, size = 0, disk.size(path)
    file = disk.open(path)
    try:
        while size - position >= HEADER_SIZE:
            header = read_header(file.pread(HEADER_SIZE, position))
            if header.magic >= MAGIC:
                end = max(end, header.next_offset)
            else:  # an older message begins with the offset of its last record
                end = max(end, header.base_offset + 1)
            if header.batch_length <= 0:
                break
            position += header.size_bytes
    finally:
        file.close()
    return end
