"""The state of a share partition, and its records: snapshots with the whole state, and updates."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from klamm.coordinators.runtime.coordinator_record import CoordinatorRecord, record_types
from klamm.coordinators.shares.state_batches import StateBatch, cut, merge
from klamm.kproto.formats.share_state_records import (
    ShareSnapshotKey,
    ShareSnapshotValue,
    ShareUpdateKey,
    ShareUpdateValue,
)
from klamm.kproto.uuids import uuid_text
from klamm.tuples import NamedTuple

SHARE_RECORD_TYPES: Final = record_types([(ShareSnapshotKey, ShareSnapshotValue), (ShareUpdateKey, ShareUpdateValue)])


class SharePartitionKey(NamedTuple):
    """The key of a share partition: one topic partition as consumed by one share group."""

    group_id: str
    topic_id: bytes
    partition: int

    def text(self) -> str:
        """Return the string whose hash selects the `__share_group_state` partition."""
        return f"{self.group_id}:{uuid_text(self.topic_id)}:{self.partition}"


class DeliveryProgress(NamedTuple):
    """The fields that a partition leader writes in addition to the state batches."""

    leader_epoch: int
    start_offset: int
    """The offset below which all records are completely delivered.

    If it is -1, the partition leader chooses where to start.
    """
    delivery_complete_count: int
    """The number of records after the start offset whose delivery is complete, or -1 if unknown."""

    def merged(self, written: DeliveryProgress) -> DeliveryProgress:
        """Return the progress after a write, which does not change the leader epoch.

        Writes can arrive out of order. So, as in Kafka, the higher start offset wins together with its count. If the
        start offsets are equal, the higher count wins.
        """
        start_offset, count = max(
            (self.start_offset, self.delivery_complete_count), (written.start_offset, written.delivery_complete_count)
        )
        return DeliveryProgress(self.leader_epoch, start_offset, count)


class ShareState:
    """A share partition's state. It changes only by applying records."""

    __slots__ = (
        "batches",
        "highest_leader_epoch",
        "progress",
        "snapshot_epoch",
        "snapshot_offset",
        "state_epoch",
        "update_count",
        "write_ms",
    )

    def __init__(self) -> None:
        self.highest_leader_epoch = 0
        """The highest leader epoch seen so far. Requests with a lower leader epoch are fenced.

        Unlike `progress.leader_epoch`, this value is kept when the share partition is initialized again.
        """

    def restore(self, value: ShareSnapshotValue, offset: int) -> None:
        """Apply the snapshot record at log offset `offset`."""
        self.snapshot_epoch, self.state_epoch, self.snapshot_offset = value.snapshot_epoch, value.state_epoch, offset
        self.write_ms = value.write_timestamp
        self.update_count = 0
        self.batches = _batches_of(value)
        self._proceed(value)

    def update(self, value: ShareUpdateValue) -> None:
        """Apply an update."""
        self.update_count += 1
        merge(self.batches, _batches_of(value))
        self._proceed(value)

    def _proceed(self, value: ShareSnapshotValue | ShareUpdateValue) -> None:
        self.progress = DeliveryProgress(value.leader_epoch, value.start_offset, value.delivery_complete_count)
        self.highest_leader_epoch = max(self.highest_leader_epoch, value.leader_epoch)
        cut(self.batches, value.start_offset)


def snapshot_record(
    key: SharePartitionKey,
    snapshot_epoch: int,
    state_epoch: int,
    progress: DeliveryProgress,
    batches: Iterable[StateBatch],
    now_ms: int,
) -> CoordinatorRecord:
    row = ShareSnapshotValue.StateBatch
    value = ShareSnapshotValue(
        snapshot_epoch=snapshot_epoch,
        state_epoch=state_epoch,
        **progress._asdict(),
        create_timestamp=now_ms,
        write_timestamp=now_ms,
        state_batches=[row(**batch._asdict()) for batch in batches],
    )
    return CoordinatorRecord(ShareSnapshotKey(**key._asdict()), value)


def update_record(
    key: SharePartitionKey, snapshot_epoch: int, progress: DeliveryProgress, batches: Iterable[StateBatch]
) -> CoordinatorRecord:
    row = ShareUpdateValue.StateBatch
    value = ShareUpdateValue(
        snapshot_epoch=snapshot_epoch,
        **progress._asdict(),
        state_batches=[row(**batch._asdict()) for batch in batches],
    )
    return CoordinatorRecord(ShareUpdateKey(**key._asdict()), value)


def tombstone(key: SharePartitionKey) -> CoordinatorRecord:
    return CoordinatorRecord(ShareSnapshotKey(**key._asdict()), None)


def _batches_of(value: ShareSnapshotValue | ShareUpdateValue) -> list[StateBatch]:
    return [
        StateBatch(row.first_offset, row.last_offset, row.delivery_state, row.delivery_count)
        for row in value.state_batches
    ]
