"""Up to which offset each log is clean, as in the checkpoint `cleaner-offset-checkpoint`."""

from __future__ import annotations

from typing import TYPE_CHECKING

from klamm.log.disk import checkpoint

if TYPE_CHECKING:
    from klamm.log.dirs.log_dirs import LogDirs
    from klamm.log.disk.checkpoint import TopicPartition
    from klamm.log.disk.log_dir import LogDir


class CleanOffsets(dict["TopicPartition", int]):
    """Offsets by partition."""

    def __init__(self, log_dirs: LogDirs) -> None:
        super().__init__()
        self._log_dirs = log_dirs
        self._is_read = False

    def read(self) -> None:
        """Read the checkpoints at the first call. Logs may be truncated and deleted before the cleaner starts."""
        if self._is_read:
            return
        self._is_read = True
        for directory in self._log_dirs.healthy:
            for key, offset in directory.read_checkpoint(checkpoint.CLEANER_OFFSET).items():
                log = self._log_dirs.logs.get(key)
                if log is not None and log.log_dir is directory:
                    self[key] = min(offset, log.log_end_offset)

    def of_directory(self, log_dir: LogDir) -> dict[TopicPartition, int]:
        """The content of a directory's checkpoint. An offset is lowered if its log ends below."""
        self.read()
        found = {}
        for key, offset in self.items():
            log = self._log_dirs.logs.get(key)
            if log is not None and log.log_dir is log_dir:
                found[key] = min(offset, log.log_end_offset)
        self.update(found)
        return found
