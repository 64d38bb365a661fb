"""The shard of the share coordinator: the state of all share partitions in one partition of `__share_group_state`."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import TYPE_CHECKING, Final

from klamm.coordinators.runtime.coordinator_record import CoordinatorRecord, EndTransaction, Entry
from klamm.coordinators.shares.share_state import (
    DeliveryProgress,
    SharePartitionKey,
    ShareState,
    snapshot_record,
    tombstone,
    update_record,
)
from klamm.coordinators.shares.state_batches import StateBatch, cut, merge
from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from klamm.kproto.formats.share_state_records import (
    ShareSnapshotKey,
    ShareSnapshotValue,
    ShareUpdateKey,
    ShareUpdateValue,
)
from klamm.log.state_machine import Decision
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from klamm.coordinators.runtime.shard import Command
    from klamm.coordinators.shares.share_settings import ShareSettings
    from klamm.metadata.image.image import MetadataDelta, MetadataImage
    from klamm.runtime.clock import Clock

_NO_OFFSET: Final = -1
_UNKNOWN: Final = -1


class ShareStateSummary(NamedTuple):
    """A share partition's state without its state batches. An unknown share partition has the default values."""

    state_epoch: int = 0
    leader_epoch: int = 0
    start_offset: int = _NO_OFFSET
    delivery_complete_count: int = _UNKNOWN


class ShareReadResult(NamedTuple):
    """The state that a partition leader reads before it delivers records."""

    state_epoch: int
    start_offset: int
    batches: Sequence[StateBatch]


class ShareShard:
    """The `Shard` implementation for share state. Its commands raise KafkaError to reject a request."""

    def __init__(self, settings: ShareSettings, clock: Clock, image: Callable[[], MetadataImage]) -> None:
        self._settings, self._clock, self._image = settings, clock, image
        self._states: dict[SharePartitionKey, ShareState] = {}
        self._offset = self._next_offset = 0
        """The offset of the next record to apply, and the offset after the current batch."""

    # -- Shard

    def begin_batch(self, base_offset: int, next_offset: int) -> None:
        self._offset, self._next_offset = base_offset, next_offset

    def apply(self, record: Entry) -> None:
        offset = self._offset
        self._offset += 1
        if isinstance(record, EndTransaction):
            return
        key, value = record.key, record.value
        assert isinstance(key, ShareSnapshotKey | ShareUpdateKey)
        name = SharePartitionKey(key.group_id, key.topic_id, key.partition)
        if value is None:
            self._states.pop(name, None)
        elif isinstance(value, ShareSnapshotValue):
            self._states.setdefault(name, ShareState()).restore(value, offset)
        elif name in self._states:  # otherwise the snapshot before it has been deleted, and a later one follows
            assert isinstance(value, ShareUpdateValue)
            self._states[name].update(value)

    def loaded(self, image: MetadataImage) -> Iterable[Command]:
        return ()

    def on_image(self, delta: MetadataDelta, image: MetadataImage) -> Iterator[CoordinatorRecord | None]:
        """Forget the share partitions of deleted topics."""
        deleted = () if delta.topics is None else delta.topics.deleted_topics
        if deleted:
            for key in list(self._states):
                yield tombstone(key) if key.topic_id in deleted and key in self._states else None

    def clean_up(self) -> Iterator[CoordinatorRecord | None]:
        """Yield new snapshots for the share partitions that have not changed recently, so that `first_needed_offset`
        advances.
        """
        cold_ms = self._clock.time_ms() - self._settings.cold_snapshot_interval_ms
        if all(state.write_ms <= cold_ms and not state.update_count for state in self._states.values()):
            return  # the log has nothing but snapshots
        for key in list(self._states):
            state = self._states.get(key)
            if state is not None and state.write_ms <= cold_ms:
                yield self._snapshot(key, state, state.progress, state.batches)
            else:
                yield None

    def snapshots(self) -> Iterator[CoordinatorRecord | None]:
        """Yield a new snapshot of each share partition, which makes all earlier records obsolete."""
        for key in list(self._states):
            state = self._states.get(key)
            yield None if state is None else self._snapshot(key, state, state.progress, state.batches)

    def unloaded(self, code: int) -> None:
        pass

    @property
    def next_offset(self) -> int:
        """The offset after the last applied record, or 0 if there is none."""
        return self._next_offset

    @property
    def share_partition_count(self) -> int:
        return len(self._states)

    @property
    def first_needed_offset(self) -> int:
        """The offset of the oldest snapshot record that is still some share partition's latest.

        All earlier records are obsolete.
        """
        return min((state.snapshot_offset for state in self._states.values()), default=self._next_offset)

    # -- commands

    def initialize(self, key: SharePartitionKey, state_epoch: int, start_offset: int) -> Decision[None, Entry]:
        """Reset a share partition to `start_offset`. Repeating this with the same state epoch is allowed."""
        _check_not_negative(partition_id=key.partition, state_epoch=state_epoch)
        state = self._states.get(key)
        if state is not None and state_epoch < state.state_epoch:
            raise _fenced_state_epoch()
        self._check_exists(key)
        progress = DeliveryProgress(0, start_offset, _UNKNOWN if start_offset == _NO_OFFSET else 0)
        snapshot_epoch = 0 if state is None else state.snapshot_epoch + 1
        now_ms = self._clock.time_ms()
        return Decision(None, [snapshot_record(key, snapshot_epoch, state_epoch, progress, (), now_ms)])

    def read(self, key: SharePartitionKey, leader_epoch: int) -> Decision[ShareReadResult, Entry]:
        """Return a share partition's state to the partition leader.

        From now on, leaders with an older epoch are fenced.
        """
        _check_not_negative(partition_id=key.partition, leader_epoch=leader_epoch)
        state = self._get(key, "Read")
        _check_leader(state, leader_epoch)
        self._check_exists(key)
        result = ShareReadResult(state.state_epoch, state.progress.start_offset, tuple(state.batches))
        if leader_epoch <= state.highest_leader_epoch:
            return Decision(result)
        progress = state.progress._replace(leader_epoch=leader_epoch)
        return Decision(result, [self._record(key, state, progress, ())])

    def write(
        self, key: SharePartitionKey, state_epoch: int, new: DeliveryProgress, batches: Sequence[StateBatch]
    ) -> Decision[None, Entry]:
        """Merge state batches into a share partition's state. The start offset never decreases."""
        _check_not_negative(partition_id=key.partition, leader_epoch=new.leader_epoch, state_epoch=state_epoch)
        state = self._get(key, "Write")
        _check_leader(state, new.leader_epoch)
        if state_epoch < state.state_epoch:
            raise _fenced_state_epoch()
        self._check_exists(key)
        if any(batch.first_offset > batch.last_offset for batch in batches):
            raise KafkaError(errors.INVALID_REQUEST, "The last offset of a state batch is less than its first offset.")
        return Decision(None, [self._record(key, state, state.progress.merged(new), batches)])

    def delete(self, key: SharePartitionKey) -> Decision[None, Entry]:
        """Delete a share partition's state. It is not an error if there is none."""
        _check_not_negative(partition_id=key.partition)
        self._check_exists(key)
        return Decision(None, [tombstone(key)] if key in self._states else ())

    def summarize(self, key: SharePartitionKey) -> Decision[ShareStateSummary, Entry]:
        _check_not_negative(partition_id=key.partition)
        self._check_exists(key)
        state = self._states.get(key)
        return Decision(ShareStateSummary() if state is None else ShareStateSummary(state.state_epoch, *state.progress))

    # -- helpers

    def _get(self, key: SharePartitionKey, operation: str) -> ShareState:
        state = self._states.get(key)
        if state is None:
            message = f"{operation} operation on uninitialized share partition not allowed."
            raise KafkaError(errors.INVALID_REQUEST, message)
        return state

    def _check_exists(self, key: SharePartitionKey) -> None:
        topic = self._image().topics.by_id.get(key.topic_id)
        if topic is None or key.partition not in topic.partitions:
            raise KafkaError(errors.UNKNOWN_TOPIC_OR_PARTITION)

    def _record(
        self, key: SharePartitionKey, state: ShareState, progress: DeliveryProgress, changed: Sequence[StateBatch]
    ) -> CoordinatorRecord:
        """Build the record for a write.

        It is an update record, or a snapshot record if `updates_per_snapshot` updates have been written since the last
        snapshot.
        """
        is_snapshot = state.update_count >= self._settings.updates_per_snapshot
        batches = list(state.batches) if is_snapshot else []
        merge(batches, changed)
        cut(batches, progress.start_offset)
        if is_snapshot:
            return self._snapshot(key, state, progress, batches)
        return update_record(key, state.snapshot_epoch, progress, batches)

    def _snapshot(
        self, key: SharePartitionKey, state: ShareState, progress: DeliveryProgress, batches: Sequence[StateBatch]
    ) -> CoordinatorRecord:
        now_ms = self._clock.time_ms()
        return snapshot_record(key, state.snapshot_epoch + 1, state.state_epoch, progress, batches, now_ms)


def _check_not_negative(**numbers: int) -> None:
    for name, number in numbers.items():
        if number < 0:
            raise KafkaError(errors.INVALID_REQUEST, f"The {name.replace('_', ' ')} cannot be a negative number.")


def _check_leader(state: ShareState, leader_epoch: int) -> None:
    if leader_epoch < state.highest_leader_epoch:
        raise KafkaError(errors.FENCED_LEADER_EPOCH)


def _fenced_state_epoch() -> KafkaError:
    return KafkaError(errors.FENCED_STATE_EPOCH)
