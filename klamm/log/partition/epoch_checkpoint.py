"""A log's leader epochs and their start offsets, like Kafka's LeaderEpochFileCache (`leader-epoch-checkpoint`).

Both epochs and start offsets are strictly increasing. The file is written only on flush, roll, truncation and close
(see `unwritten`). After a crash it may therefore be outdated, and may even predate a truncation. For that reason,
recovery trusts the entries from the recovery point on only if the batches confirm them (see `doubt_from` and
`confirm`).
"""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from typing import Final

from klamm.log.disk.checkpoint import INT32, INT64, MalformedCheckpoint, checkpoint_lines, number

FILE: Final = "leader-epoch-checkpoint"
UNDEFINED_EPOCH: Final = -1
UNDEFINED_OFFSET: Final = -1


class LeaderEpochs:
    """The (epoch, start offset) entries in memory."""

    __slots__ = ("_doubted", "_epochs", "_starts", "dirty")

    def __init__(self, entries: list[tuple[int, int]] | None = None) -> None:
        self._epochs = [epoch for epoch, _ in entries or ()]
        self._starts = [start for _, start in entries or ()]
        self._doubted: list[tuple[int, int]] = []
        self.dirty = False

    @classmethod
    def decode(cls, data: bytes, path: str = FILE) -> LeaderEpochs:
        """Parse the content of the file. Raises MalformedCheckpoint."""
        entries = []
        for words in checkpoint_lines(data, path):
            if len(words) != 2:
                raise MalformedCheckpoint(path, f"has the invalid entry {' '.join(words)[:80]!r}")
            epoch, start = number(words[0], INT32, path), number(words[1], INT64, path)
            if epoch < 0 or start < 0:
                raise MalformedCheckpoint(path, f"has the invalid epoch {epoch} at offset {start}")
            entries.append((epoch, start))
        epochs = cls([])
        for epoch, start in entries:
            epochs.assign(epoch, start)
        epochs.dirty = epochs.entries() != entries
        return epochs

    def encode(self) -> bytes:
        lines = [f"{epoch} {start}\n" for epoch, start in self.entries()]
        return f"0\n{len(lines)}\n{''.join(lines)}".encode()

    def entries(self) -> list[tuple[int, int]]:
        """Return all (epoch, start offset) pairs, oldest first."""
        return list(zip(self._epochs, self._starts, strict=True))

    @property
    def latest_epoch(self) -> int:
        """The newest epoch; -1 if there is none."""
        return self._epochs[-1] if self._epochs else UNDEFINED_EPOCH

    @property
    def earliest(self) -> tuple[int, int] | None:
        """The oldest (epoch, start offset)."""
        return (self._epochs[0], self._starts[0]) if self._epochs else None

    def assign(self, epoch: int, start_offset: int) -> None:
        """Record that `epoch` begins at `start_offset`. Conflicting entries are removed, as in Kafka."""
        if epoch < 0:
            return
        if self._epochs and epoch == self._epochs[-1] and start_offset >= self._starts[-1]:
            return
        while self._epochs and (self._epochs[-1] >= epoch or self._starts[-1] >= start_offset):
            self._epochs.pop()
            self._starts.pop()
        self._epochs.append(epoch)
        self._starts.append(start_offset)
        self.dirty = True

    def doubt_from(self, offset: int) -> None:
        """Set aside the epochs that begin at `offset` or later, until `confirm` finds their batches."""
        self._doubted = [(epoch, start) for epoch, start in self.entries() if start >= offset]
        self.truncate_from_end(offset)

    def confirm(self, epoch: int, offset: int, end_offset: int) -> None:
        """Record that recovery has found the first batch of `epoch` at `offset`.

        `end_offset` is where the preceding batch ends.

        Compaction may have removed the first batches of this epoch, and whole epochs before it. The start offsets of
        these epochs are then known only from the entries that `doubt_from` set aside. If those entries include `epoch`,
        they are restored. Otherwise they are discarded as outdated.
        """
        between = {known: start for known, start in self._doubted if known <= epoch and end_offset <= start <= offset}
        if epoch in between:
            for known, start in between.items():
                self.assign(known, start)
        else:
            self._doubted.clear()
            self.assign(epoch, offset)

    def end_offset_for(self, epoch: int, log_end_offset: int) -> tuple[int, int]:
        """Return (the largest known epoch that is at most `epoch`, that epoch's end offset), as in KIP-279.

        If `epoch` is above the latest epoch, the result is (-1, -1). If it is below the earliest epoch, its end offset
        is the start offset of the earliest epoch.
        """
        if epoch == UNDEFINED_EPOCH or not self._epochs or epoch > self._epochs[-1]:
            return UNDEFINED_EPOCH, UNDEFINED_OFFSET
        if epoch == self._epochs[-1]:
            return epoch, log_end_offset
        after = bisect_right(self._epochs, epoch)
        return (self._epochs[after - 1] if after else epoch), self._starts[after]

    def epoch_for(self, offset: int) -> int:
        """Return the epoch of the record at `offset`, or -1 if it is unknown."""
        after = bisect_right(self._starts, offset)
        return self._epochs[after - 1] if after else UNDEFINED_EPOCH

    def truncate_from_end(self, end_offset: int) -> None:
        """Remove the epochs that begin at `end_offset` or above."""
        keep = bisect_left(self._starts, end_offset)
        if keep < len(self._starts):
            del self._epochs[keep:], self._starts[keep:]
            self.dirty = True

    def truncate_from_start(self, start_offset: int) -> None:
        """Remove the epochs that end at or below `start_offset`, and move the next epoch's start up to that offset."""
        after = bisect_right(self._starts, start_offset)
        if after > 1 or (after and self._starts[0] != start_offset):
            del self._epochs[: after - 1], self._starts[: after - 1]
            self._starts[0] = start_offset
            self.dirty = True

    def clear(self) -> None:
        self._epochs.clear()
        self._starts.clear()
        self.dirty = True

    def replace_by(self, other: LeaderEpochs) -> None:
        """Copy the epochs of another log."""
        self._epochs, self._starts = other._epochs.copy(), other._starts.copy()
        self.dirty = True

    def mark_unwritten(self) -> None:
        """Mark the file as needing another write."""
        self.dirty = True

    def unwritten(self) -> bytes | None:
        """Return the file's content if it needs a write, or else None. Clears the dirty flag."""
        if not self.dirty:
            return None
        self.dirty = False
        return self.encode()
