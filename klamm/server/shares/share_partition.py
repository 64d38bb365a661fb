"""Delivers the records of one partition to one share group, on the partition's leader.

It loads the group's delivery state from the share coordinator, and stores changes there.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterable, Sequence
from functools import partial
from typing import TYPE_CHECKING, Any, Final, Protocol

from klamm.coordinators.shares.share_state import SharePartitionKey
from klamm.coordinators.shares.state_batches import ARCHIVED, ARCHIVING, StateBatch
from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from klamm.kproto.messages.read_share_group_state import ReadShareGroupStateRequest
from klamm.kproto.messages.write_share_group_state import WriteShareGroupStateRequest
from klamm.log.partition import timestamps
from klamm.runtime.reply import Reply
from klamm.server.shares.acquiring import Acquired, AcquireLimits, acquire, last_needed
from klamm.server.shares.dead_letters import FAILED, REJECTED, DeadLetter, DeadLetters
from klamm.server.shares.delivery import REJECT, RENEW, Acknowledgement, Delivery
from klamm.server.shares.settlement_log import SettlementLog, SettlementRecorder
from klamm.server.shares.share_group_settings import ShareGroupSettings, reset_duration_ms
from klamm.server.shares.share_records import ShareRecords, readable_bytes
from klamm.system.collector import without_frames
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from klamm.runtime.clock import Clock, Timer
    from klamm.runtime.steps import Work
    from klamm.server.replication.partition import Partition

log = logging.getLogger(__name__)

_ReadTopic = ReadShareGroupStateRequest.ReadStateData
_WriteTopic = WriteShareGroupStateRequest.WriteStateData
_LEADER_CODES: Final = {
    errors.FENCED_LEADER_EPOCH: errors.NOT_LEADER_OR_FOLLOWER,
    errors.FENCED_STATE_EPOCH: errors.NOT_LEADER_OR_FOLLOWER,
    errors.NOT_COORDINATOR: errors.COORDINATOR_NOT_AVAILABLE,
    errors.COORDINATOR_LOAD_IN_PROGRESS: errors.COORDINATOR_NOT_AVAILABLE,
    errors.NETWORK_EXCEPTION: errors.COORDINATOR_NOT_AVAILABLE,
    errors.INVALID_REQUEST: errors.UNKNOWN_SERVER_ERROR,
}
"""Maps share coordinator errors to the errors that members get."""
_ROUNDS_MAX: Final = 8
"""The maximum number of times that one fetch reads the log and finds only records of aborted transactions.

After that the fetch returns no records, and the next fetch continues where this one stopped.
"""


class ShareStates(Protocol):
    """The share coordinators of the cluster."""

    def send(self, request: Any, is_needed: Callable[[SharePartitionKey], bool] = ..., /) -> Reply[Any]: ...


class ShareDependencies(NamedTuple):
    """The dependencies that all share partitions of a broker have in common."""

    kafka_clock: Clock
    states: ShareStates
    dead_letters: DeadLetters


class PartitionFetchLimits(NamedTuple):
    """The limits on how much a fetch takes from one partition."""

    max_records: int
    batch_size: int
    is_strict: bool
    max_bytes: int
    min_one: bool
    """Whether the first batch may exceed `max_bytes`."""


class Fetched(NamedTuple):
    """The acquired records of a partition, with the batches that contain them."""

    records: memoryview
    acquired: list[Acquired]


class SharePartition:
    """One share group's view of one partition, like Kafka's SharePartition.

    The caller must not call its methods until `is_loaded` is true. `failure` is set when the state cannot be loaded or
    stored any more.
    """

    def __init__(
        self,
        group_id: str,
        partition: Partition,
        dependencies: ShareDependencies,
        settings: Callable[[], ShareGroupSettings],
        settlements: SettlementLog | None = None,
    ) -> None:
        self.key = SharePartitionKey(group_id, partition.topic_id, partition.index)
        self.partition = partition
        self.failure: KafkaError | None = None
        self._clock, self._states, self._dead_letters = dependencies
        self._group_settings = settings
        self._recorder = None if settlements is None else SettlementRecorder(settlements, self.key, self._clock)
        self._delivery: Delivery | None = None
        self._state_epoch = 0
        self._is_start_stored = False
        self._waiting: dict[Callable[[], None], None] = {}
        """Fetches that wait for records, in the order of their arrival."""
        self._timer: Timer | None = None
        self._load()

    def _settings(self) -> ShareGroupSettings:
        """Return the group's current settings, and apply its dead-letter setting to the delivery state."""
        settings = self._group_settings()
        if self._delivery is not None:
            self._delivery.failed_state = ARCHIVING if self._dead_letters.are_written(settings) else ARCHIVED
        return settings

    # -- loading

    @property
    def is_loaded(self) -> bool:
        return self._delivery is not None

    def _load(self) -> None:
        row = _ReadTopic.PartitionData(partition=self.key.partition, leader_epoch=self.partition.leader_epoch)
        topics = [_ReadTopic(topic_id=self.key.topic_id, partitions=[row])]
        self._states.send(ReadShareGroupStateRequest(group_id=self.key.group_id, topics=topics)).then(self._read)

    def _read(self, response: Any) -> None:
        try:
            row = _row_of(response)
            start_offset = row.start_offset if row.start_offset >= 0 else self._first_offset()
        except KafkaError as error:
            self._fail(without_frames(error))
            return
        self._state_epoch = row.state_epoch
        self._is_start_stored = row.start_offset >= 0
        self._delivery = Delivery(
            start_offset,
            [StateBatch(b.first_offset, b.last_offset, b.delivery_state, b.delivery_count) for b in row.state_batches],
        )
        self._write_dead_letters(self._delivery.archiving)  # finish dead letters that an earlier leader started
        self._wake()

    def _first_offset(self) -> int:
        """Return the start offset for a new group, according to `share.auto.offset.reset`. Raises KafkaError."""
        reset, partition_log = self._settings().auto_offset_reset, self.partition.log
        duration_ms = reset_duration_ms(reset)
        if duration_ms is None:
            return partition_log.log_start_offset if reset == "earliest" else partition_log.high_watermark
        match = timestamps.offset_for_timestamp(partition_log, self._clock.time_ms() - duration_ms)
        if match is None:
            raise KafkaError(errors.OFFSET_NOT_AVAILABLE, f"no record is as recent as {reset}")
        return match.offset

    def _fail(self, error: KafkaError) -> None:
        log.warning("share group %s cannot read %s-%d: %s", self.key.group_id, self.partition.topic,
                    self.partition.index, error)  # fmt: skip
        self.close(KafkaError(_LEADER_CODES.get(error.code, error.code), error.message))

    def close(self, reason: KafkaError) -> None:
        """Stop delivering records. A new `SharePartition` on this or another broker takes over."""
        self.failure = reason
        if self._timer is not None:
            self._timer.cancel()
        self._wake()

    # -- fetching

    def _next_offsets(self, settings: ShareGroupSettings) -> range:
        """Return the offsets that the group can read now, starting at the next offset to acquire."""
        assert self._delivery is not None
        delivery = self._delivery
        delivery.skip_to(self.partition.log.log_start_offset)
        offset = delivery.next_offset
        if offset == delivery.new_offset and delivery.window >= settings.partition_max_record_locks:
            return range(offset, offset)
        return range(offset, self.partition.visible_end(settings.isolation_level))

    def readable_bytes(self, *, is_counted: bool) -> float:
        """Return the number of bytes that are available to acquire. Raises KafkaError.

        If `is_counted` is false, the bytes are not counted, and the result is 1 if there are any and 0 if there are
        none.
        """
        offsets = self._next_offsets(self._settings())
        if not offsets or not is_counted:
            return bool(offsets)
        try:
            return readable_bytes(self.partition.log, offsets)
        except OSError as error:
            raise self.partition.log.log_dir.fail(error) from error

    def fetch(self, member: str, portion: PartitionFetchLimits) -> Fetched | None:
        """Acquire the next records for a member. Raises KafkaError."""
        try:
            return self._fetch(member, portion)
        except OSError as error:
            raise self.partition.log.log_dir.fail(error) from error

    def _fetch(self, member: str, portion: PartitionFetchLimits) -> Fetched | None:
        assert self._delivery is not None
        delivery, settings = self._delivery, self._settings()
        limits = AcquireLimits(
            portion.max_records,
            portion.batch_size,
            portion.is_strict,
            settings.partition_max_record_locks,
            settings.delivery_count_limit,
            self._clock.monotonic_ms() + settings.record_lock_duration_ms,
        )
        for _ in range(_ROUNDS_MAX):
            offsets = self._next_offsets(settings)
            records = ShareRecords(
                self.partition.log,
                offsets,
                portion.max_bytes,
                min_one=portion.min_one,
                marks_aborted=settings.isolation_level == 1,
            )
            records.read_to(offsets.start)
            if not records.batches:
                break
            records.read_to(last_needed(delivery, records.batches[0].first, limits))
            if acquired := acquire(delivery, member, records.batches, limits):
                self._expire_later()
                data = records.holding(acquired)
                if self._recorder is not None:
                    self._recorder.fetched(data, delivery.start_offset)
                return Fetched(data, acquired)
        return None

    def wait(self, waiter: Callable[[], None]) -> None:
        """Call `waiter` whenever there may be records to acquire, until it is removed with `forget`."""
        self._waiting[waiter] = None
        self.partition.waiters[self._wake] = None

    def forget(self, waiter: Callable[[], None]) -> None:
        self._waiting.pop(waiter, None)
        if not self._waiting:
            self.partition.waiters.pop(self._wake, None)

    def _wake(self) -> None:
        for waiter in list(self._waiting):
            waiter()

    # -- acknowledging

    def acknowledge(self, member: str, acknowledgements: Sequence[Acknowledgement]) -> Reply[int]:
        """Apply acknowledgements. The reply resolves with an error code once the new state is stored.

        Raises KafkaError if they are invalid, in which case nothing changes.
        """
        assert self._delivery is not None
        settings = self._settings()
        if not settings.is_renewal_enabled and any(one.type == RENEW for one in acknowledgements):
            raise KafkaError(errors.INVALID_RECORD_STATE, "Renewing acquisition locks is not enabled for the group.")
        until_ms = self._clock.monotonic_ms() + settings.record_lock_duration_ms
        changed = self._delivery.acknowledge(member, acknowledgements, settings.delivery_count_limit, until_ms)
        return self._store(changed, acknowledgements)

    def release(self, member: str) -> Reply[int]:
        """Release all records that a member holds, so that other members can acquire them."""
        assert self._delivery is not None
        return self._store(self._delivery.release(member, self._settings().delivery_count_limit))

    def _store(
        self, changed: Sequence[StateBatch], acknowledgements: Sequence[Acknowledgement] = (), *, is_new: bool = True
    ) -> Reply[int]:
        """Store new states. `is_new` is false for dead letters, whose outcome has been recorded before."""
        assert self._delivery is not None
        stored: Reply[int] = Reply()
        if not changed:
            stored.resolve(errors.NONE)
            return stored

        def responded(response: Any) -> None:
            assert self._delivery is not None
            code = errors.NONE
            try:
                _row_of(response)
            except KafkaError as error:
                code = _LEADER_CODES.get(error.code, error.code)
                if code == errors.NOT_LEADER_OR_FOLLOWER:
                    self._fail(without_frames(error))
            self._delivery.settle(changed, is_stored=not code)
            if not code:
                if self._recorder is not None and is_new:
                    self._recorder.settled(changed, acknowledgements)
                self._write_dead_letters(changed, acknowledgements)
            self._expire_later()
            self._wake()
            stored.resolve(code)

        self._write(changed, self._delivery.delivered_with(changed)).then(responded)
        return stored

    def store_start(self) -> Work[None]:
        """Store a new group's start offset now. Raises KafkaError.

        As in Kafka, it is otherwise stored with the first acknowledgement, and a restart before that chooses it anew.
        """
        if self._delivery is None or self.failure is not None or self._is_start_stored:
            return
        _row_of((yield self._write([], self._delivery.delivered)))

    def _write(self, changed: Iterable[StateBatch], delivered: int) -> Reply[Any]:
        assert self._delivery is not None
        self._is_start_stored = True
        batch_row = _WriteTopic.PartitionData.StateBatch
        row = _WriteTopic.PartitionData(
            partition=self.key.partition,
            state_epoch=self._state_epoch,
            leader_epoch=self.partition.leader_epoch,
            start_offset=self._delivery.start_offset,
            delivery_complete_count=delivered,
            state_batches=[batch_row(**batch._asdict()) for batch in changed],
        )
        topics = [_WriteTopic(topic_id=self.key.topic_id, partitions=[row])]
        request = WriteShareGroupStateRequest(group_id=self.key.group_id, topics=topics)
        # Once this partition is closed, a retry could change a new group of the same name.
        return self._states.send(request, lambda key: self.failure is None)

    def _write_dead_letters(
        self, changed: Iterable[StateBatch], acknowledgements: Sequence[Acknowledgement] = ()
    ) -> None:
        """Write the ARCHIVING records in `changed` to the dead-letter topic, and then archive them."""
        rejected = [one for one in acknowledgements if one.type == REJECT]
        for batch in changed:
            if batch.delivery_state == ARCHIVING:
                first, last, _, count = batch
                reason = REJECTED if any(one.first <= first <= one.last for one in rejected) else FAILED
                letter = DeadLetter(self.key.group_id, self.partition, first, last, count, reason)
                self._dead_letters.write(letter, self._settings()).then(partial(self._archive, first, last))

    def _archive(self, first: int, last: int, _: object) -> None:
        # Do this even if the group has no members left, or the next member would cause duplicate dead letters.
        assert self._delivery is not None
        self._store(self._delivery.archive(first, last), is_new=False)

    # -- locks

    def age_locks(self, by_ms: int) -> None:
        """Make all locks expire `by_ms` earlier, and release those that have now expired."""
        if self._delivery is not None and self.failure is None:
            for span in self._delivery.spans:
                span.deadline_ms -= by_ms
            if self._timer is not None:
                self._timer.cancel()
            self._expire()

    def _expire_later(self) -> None:
        """Set the timer for the next lock expiry."""
        assert self._delivery is not None
        if self._timer is None and self.failure is None:
            deadline_ms = self._delivery.next_deadline_ms
            if deadline_ms is not None:
                wait_ms = max(deadline_ms - self._clock.monotonic_ms(), 0)
                self._timer = self._clock.call_later(wait_ms, self._expire)

    def _expire(self) -> None:
        assert self._delivery is not None
        self._timer = None
        released = self._delivery.expire(self._clock.monotonic_ms(), self._settings().delivery_count_limit)
        if released:
            # Other members may acquire the records right away. If this write fails, a new leader merely redelivers
            # them.
            self._write(released, self._delivery.delivered)
            if self._recorder is not None:
                self._recorder.settled(released)
            self._write_dead_letters(released)
            self._wake()
        self._expire_later()


def _row_of(response: Any) -> Any:
    """Return the result for the response's only partition. Raises KafkaError if it has an error."""
    if isinstance(response, Exception):
        raise KafkaError(errors.COORDINATOR_NOT_AVAILABLE, str(response))
    row = response.results[0].partitions[0]
    if row.error_code:
        raise KafkaError(row.error_code, row.error_message)
    return row
