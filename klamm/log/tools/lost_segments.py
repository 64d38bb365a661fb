"""Tells a partition that has lost all its segments from one that has never had a record."""

from __future__ import annotations

from typing import TYPE_CHECKING

from klamm.log.dirs.scan import has_lost_segments, has_segment
from klamm.log.disk import checkpoint

if TYPE_CHECKING:
    from collections.abc import Callable

    from klamm.log.disk.disk import Disk


class LostSegments:
    """Checks partition directories for lost segments, and reads each checkpoint file only once.

    `is_lost` applies startup's rule. Unlike startup, it also uses the readable entries of a damaged checkpoint, because
    a repair would keep them.

    If a checkpoint is unreadable, `warn` gets a message, and the checkpoint counts as empty. Without `warn`, the check
    raises OSError.
    """

    def __init__(self, disk: Disk, warn: Callable[[str], None] | None = None) -> None:
        self._disk, self._warn = disk, warn
        self._offsets: dict[str, dict[str, int]] = {}
        """The offsets by the checkpoint's path, and then by the name of the partition's directory."""

    def is_lost(self, directory: str) -> bool:
        """Return whether the partition directory has no segment although it had synced records. Raises OSError."""
        parent, _, name = directory.rpartition("/")
        is_metadata = name == f"{checkpoint.METADATA_TOPIC}-0"  # a snapshot can have its records
        if is_metadata or has_segment(self._disk, directory):
            return False
        start = self._read(f"{parent}/{checkpoint.LOG_START_OFFSET}").get(name, 0)
        point = self._read(f"{parent}/{checkpoint.RECOVERY_POINT}").get(name, 0)
        return has_lost_segments(self._disk, directory, start, point)

    def had_records(self, directory: str) -> bool:
        """Return whether the checkpointed start offset, recovery point or high watermark is above 0. Raises OSError."""
        parent, _, name = directory.rpartition("/")
        files = (checkpoint.LOG_START_OFFSET, checkpoint.RECOVERY_POINT, checkpoint.HIGH_WATERMARK)
        return any(self._read(f"{parent}/{file}").get(name, 0) > 0 for file in files)

    def _read(self, path: str) -> dict[str, int]:
        if path not in self._offsets:
            try:
                entries = checkpoint.salvage_offsets(self._disk, path)
            except FileNotFoundError:
                entries = {}
            except OSError as error:
                name = path.rpartition("/")[2]
                reason = f"cannot check for lost segments until you make {name} readable: {error.strerror}"
                if self._warn is None:
                    raise OSError(error.errno, reason, path) from error
                self._warn(f"{path}: {reason}")
                entries = {}
            self._offsets[path] = {f"{topic}-{index}": offset for (topic, index), offset in entries.items()}
        return self._offsets[path]
