"""Finds the partitions that have lost all their segments, by the same rule as startup."""

from __future__ import annotations

from collections.abc import Container
from typing import TYPE_CHECKING

from klamm.log.dirs.scan import has_lost_segments
from klamm.log.disk import checkpoint

if TYPE_CHECKING:
    from klamm.log.disk.disk import Disk


def lost_partitions(disk: Disk, log_directory: str, names: Container[str]) -> set[str]:
    """Return those of the partition directories `names` whose synced records are gone. Raises OSError."""
    try:
        points = checkpoint.salvage_offsets(disk, f"{log_directory}/{checkpoint.RECOVERY_POINT}")
    except (FileNotFoundError, PermissionError):  # for example, a partition's directory was copied elsewhere
        return set()
    path = f"{log_directory}/{checkpoint.LOG_START_OFFSET}"
    starts = checkpoint.salvage_offsets(disk, path) if disk.exists(path) else {}
    return {
        name
        for (topic, index), point in points.items()
        if (name := f"{topic}-{index}") in names
        and topic != checkpoint.METADATA_TOPIC  # a snapshot can have its records
        and has_lost_segments(disk, f"{log_directory}/{name}", starts.get((topic, index), 0), point)
    }
