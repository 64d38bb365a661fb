"""The Raft core's view of the metadata log: its start and end offsets, epochs and snapshots, but not its records.

The core updates this view as soon as it emits an effect that changes the log, so the view can be ahead of the files.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Final

from klamm.log.partition.epoch_checkpoint import LeaderEpochs
from klamm.tuples import NamedTuple


class OffsetAndEpoch(NamedTuple):
    """The end of a log or snapshot: the offset after its last record, and the epoch of that record.

    It also serves as a snapshot's id.
    """

    offset: int
    epoch: int

    @property
    def order(self) -> tuple[int, int]:
        """The sort key that says which of two logs is more up to date.

        It compares the epoch first, and then the offset (Raft §5.4.1).
        """
        return self.epoch, self.offset


BOOTSTRAP_SNAPSHOT_ID = OffsetAndEpoch(0, 0)
"""The id of the bootstrap snapshot, which is written when the directory is formatted.

That snapshot is never replicated. Instead, the first leader copies the voter set from it into the log.
"""


# The result of `validate` for the position that a replica fetches from.
VALID: Final = 0
DIVERGING: Final = 1
NEEDS_SNAPSHOT: Final = 2


class LogIndex:
    """The metadata log's offsets. `epochs` lists (epoch, start offset), and `snapshots` maps ids to sizes in bytes."""

    def __init__(
        self,
        start_offset: int = 0,
        end_offset: int = 0,
        epochs: Iterable[tuple[int, int]] = (),
        snapshots: Mapping[OffsetAndEpoch, int] | None = None,
    ) -> None:
        self.start_offset = start_offset
        self.end_offset = end_offset
        self.epochs = LeaderEpochs(list(epochs))
        self.snapshots = dict(snapshots or {})

    @property
    def earliest_snapshot(self) -> OffsetAndEpoch | None:
        return min(self.snapshots, key=lambda snapshot: snapshot.order, default=None)

    @property
    def latest_snapshot(self) -> OffsetAndEpoch | None:
        return max(self.snapshots, key=lambda snapshot: snapshot.order, default=None)

    @property
    def last_epoch(self) -> int:
        """The epoch of the last record.

        For an empty log, it is the epoch of the latest snapshot, or 0 if there is no snapshot.
        """
        if (epoch := self.epochs.latest_epoch) >= 0:
            return epoch
        latest = self.latest_snapshot
        return latest.epoch if latest is not None and latest.offset == self.end_offset else 0

    @property
    def end(self) -> OffsetAndEpoch:
        return OffsetAndEpoch(self.end_offset, self.last_epoch)

    def append(self, epoch: int, next_offset: int) -> None:
        """Extend the log to `next_offset` with records of `epoch`."""
        self.epochs.assign(epoch, self.end_offset)
        self.end_offset = next_offset

    def end_offset_for_epoch(self, epoch: int) -> OffsetAndEpoch:
        """Return the largest known epoch up to `epoch`, with its end offset."""
        known_epoch, offset = self.epochs.end_offset_for(epoch, self.end_offset)
        if known_epoch < 0:
            return self.end
        earliest = self.earliest_snapshot
        if earliest is not None and earliest.offset == offset and known_epoch == epoch:
            return earliest
        return OffsetAndEpoch(offset, known_epoch)

    def validate(self, offset: int, epoch: int) -> tuple[int, OffsetAndEpoch]:
        """Compare another replica's log with this one. The other log ends at `offset`, and its last record has `epoch`.

        Return one of these results:

        - VALID, if the other log is a prefix of this one.
        - DIVERGING, with the offset and epoch to which the replica must truncate.
        - NEEDS_SNAPSHOT, with the id of the snapshot that the replica must fetch.
        """
        if self.start_offset == offset == 0:
            return VALID, BOOTSTRAP_SNAPSHOT_ID
        earliest, latest = self.earliest_snapshot, self.latest_snapshot
        if (
            earliest is not None
            and latest is not None
            and (
                offset < self.start_offset
                or (offset == self.start_offset and epoch != earliest.epoch)
                or epoch < earliest.epoch
            )
        ):
            return NEEDS_SNAPSHOT, latest
        known = self.end_offset_for_epoch(epoch)
        if known.epoch != epoch or known.offset < offset:
            return DIVERGING, known
        return VALID, OffsetAndEpoch(offset, epoch)

    def truncation_offset(self, diverging: OffsetAndEpoch) -> int:
        """Return the offset to truncate to, given that `diverging.epoch` ends at `diverging.offset` on the leader."""
        if diverging.epoch == 0:
            return min(diverging.offset, self.end_offset)
        known = self.end_offset_for_epoch(diverging.epoch)
        return min(known.offset, diverging.offset) if known.epoch == diverging.epoch else known.offset

    def truncate(self, offset: int) -> None:
        """Remove everything from `offset` on."""
        self.epochs.truncate_from_end(offset)
        self.end_offset = min(self.end_offset, offset)

    def start_after(self, snapshot: OffsetAndEpoch) -> None:
        """Start an empty log after `snapshot`."""
        self.epochs.clear()
        self.start_offset = self.end_offset = snapshot.offset
        self.snapshots = {key: size for key, size in self.snapshots.items() if key.order >= snapshot.order}

    def move_start(self, offset: int) -> None:
        """Raise the log start to `offset`, after the segments and snapshots before it were deleted."""
        self.start_offset = max(self.start_offset, offset)
        self.epochs.truncate_from_start(self.start_offset)
        self.snapshots = {key: size for key, size in self.snapshots.items() if key.offset >= self.start_offset}
