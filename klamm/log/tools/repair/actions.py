"""Reports and executes the actions of a repair, and quarantines damaged bytes.

Nothing that could be data is deleted. Instead, such bytes are moved to a quarantine file next to the original file. The
quarantine file's name includes the bytes' position and ends with `.quarantine`. Kafka and klamm ignore these files, and
delete them only when the partition is deleted.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING, Any, Final

from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from klamm.log.disk.disk import Disk

QUARANTINE_SUFFIX: Final = ".quarantine"
_PIECE_BYTES: Final = 1 << 20

MOVE_BYTES: Final = "move_bytes"
MOVE_FILE: Final = "move_file"
CUT: Final = "cut"
DROP: Final = "drop"
REBUILD: Final = "rebuild"
WRITE: Final = "write"
LOST: Final = "lost"
"""The kind of action that only names what is lost: a range of offsets, or the outcome of a transaction."""
LEAVE: Final = "leave"
"""The kind of action that only reports a problem, because the repair cannot fix it."""


class Action(NamedTuple):
    """One repair action. `quarantine` is the file that receives the removed bytes.

    The offsets are inclusive. They are those of what is lost, or of a batch that is written.
    """

    action: str
    file: str
    message: str
    quarantine: str | None = None
    first_offset: int | None = None
    last_offset: int | None = None

    def as_json(self) -> dict[str, Any]:
        return {name: value for name, value in self._asdict().items() if value is not None}


class Actions:
    """Reports each action, and executes it unless this is a dry run."""

    def __init__(self, disk: Disk, tell: Callable[[Action], None], is_dry_run: bool) -> None:
        self.disk = disk
        self.is_dry_run = is_dry_run
        self.count = 0
        self.left = 0
        self.lost_outcomes = 0
        """The number of transactions that were aborted because no file shows their outcome."""
        self._tell = tell

    def do(self, action: Action, work: Callable[[], object]) -> None:
        """Report an action, then execute it. Raises OSError."""
        self.count += 1
        self._tell(action)
        if not self.is_dry_run:
            work()

    def leave(self, file: str, message: str) -> None:
        """Report something that is not repaired."""
        self.left += 1
        self._tell(Action(LEAVE, file, message))

    def name_loss(self, file: str, message: str, first_offset: int, last_offset: int | None) -> None:
        """Report offsets whose records are gone or hidden. Without `last_offset`, their end is not known."""
        self._tell(Action(LOST, file, message, None, first_offset, last_offset))

    def move_file(self, path: str, message: str) -> None:
        """Quarantine a whole file by renaming it."""
        target = self._free(path + QUARANTINE_SUFFIX)
        directory = path.rpartition("/")[0]

        def work() -> None:
            self.disk.rename(path, target)
            self.disk.fsync_directory(directory)

        self.do(Action(MOVE_FILE, path, message, target), work)

    def move_bytes(self, path: str, position: int, end: int, message: str) -> None:
        """Copy the bytes [position, end) of a file to a synced quarantine file. The caller removes them."""
        target = self._free(f"{path}.{position}-{end}{QUARANTINE_SUFFIX}")
        what = f"{end - position} bytes at {position}: {message}"
        self.do(Action(MOVE_BYTES, path, what, target), lambda: self._copy_to(path, position, end, target))

    def _copy_to(self, path: str, position: int, end: int, target: str) -> None:
        source, copy = self.disk.open(path), self.disk.open(target, create=True)
        try:
            copy_bytes(source, position, end, copy, 0)
            copy.fsync()
        finally:
            source.close()
            copy.close()
        self.disk.fsync_directory(path.rpartition("/")[0])

    def _free(self, path: str) -> str:
        """Return `path`, with a number added if an earlier repair has used that name."""
        stem, number, candidate = path.removesuffix(QUARANTINE_SUFFIX), 1, path
        while self.disk.exists(candidate):
            number += 1
            candidate = f"{stem}.{number}{QUARANTINE_SUFFIX}"
        return candidate


def copy_bytes(source: Any, position: int, end: int, target: Any, at: int) -> int:
    """Copy the bytes [position, end) of `source` to position `at` of `target`, and return the end position there."""
    while position < end:
        data = source.pread(min(_PIECE_BYTES, end - position), position)
        if not data:
            break
        target.pwrite(data, at)
        position += len(data)
        at += len(data)
    return at
