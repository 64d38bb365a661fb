"""This node's replica of `__cluster_metadata-0`: feeds inputs to the Raft core, and executes the effects (I/O actions)
that the core returns.

Effects are executed in order, even if executing an effect feeds another input to the core. All appends of one event
loop iteration share a sync. The core learns of the finished sync through a separate input, never during an append.
"""

from __future__ import annotations

import logging
from collections import deque
from collections.abc import Callable, Sequence
from contextlib import suppress
from typing import TYPE_CHECKING, Protocol

from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from klamm.kproto.formats.metadata_records import BeginTransactionRecord, EndTransactionRecord
from klamm.kproto.schema import Message
from klamm.log.disk.log_dir import FileInUse, TryLater
from klamm.log.log_config import INT64_MAX, LogConfig
from klamm.log.partition import validation
from klamm.metadata.raft import election_state
from klamm.metadata.raft.core import Raft
from klamm.metadata.raft.events import (
    Append,
    AppendControl,
    Commit,
    NotLeader,
    Persist,
    Propose,
    RaftError,
    Resign,
    RoleChanged,
    Synced,
    Tick,
)
from klamm.metadata.raft.roles import Role
from klamm.metadata.record_codec import control_batch, data_batch

if TYPE_CHECKING:
    from klamm.client.channel import Traffic
    from klamm.log.partition.partition_log import PartitionLog
    from klamm.metadata.raft.replica_events import Effect, Input
    from klamm.runtime.clock import Clock, Timer

_logger = logging.getLogger(__name__)

BATCH_SIZE_BYTES_MAX = 8 * 1024 * 1024
"""The largest batch that Kafka's voters accept."""
RECORDS_PER_BATCH_MAX = 20_000
"""The maximum number of metadata records in one batch.

That is about 2 MB of records for partitions with three replicas.
"""


def metadata_log_config(segment_bytes: int = 1 << 30, segment_ms: int = 604_800_000) -> LogConfig:
    """Return the metadata log's config for `metadata.log.segment.bytes` and `metadata.log.segment.ms`.

    Retention is off, because `snapshots.py` deletes old segments.
    """
    return LogConfig(
        {
            "max.message.bytes": BATCH_SIZE_BYTES_MAX,
            "segment.bytes": segment_bytes,
            "segment.ms": segment_ms,
            "retention.ms": -1,
            "retention.bytes": -1,
            "flush.messages": INT64_MAX,
        }
    )


class ReplicaEffects(Protocol):
    """Executes the effects that only occur with several replicas. Implemented in `replication.py`."""

    @property
    def traffic(self) -> list[Traffic]: ...

    def perform(self, effect: Effect) -> None: ...

    def close(self) -> None: ...


class MetadataLog:
    """The metadata log together with its Raft core. `replication` is None while this node is the only replica.

    `fail(reason)` is called to stop the node if a Raft guarantee is violated, or if the log cannot be read or written.
    """

    def __init__(self, log: PartitionLog, raft: Raft, clock: Clock, fail: Callable[[str], None]) -> None:
        self.log = log
        self.raft = raft
        self.replication: ReplicaEffects | None = None
        self.fail = fail
        self._clock = clock
        self._commit_callbacks: list[Callable[[int], None]] = []
        self._role_callbacks: list[Callable[[RoleChanged], None]] = []
        self._effects: deque[Effect] = deque()
        self._is_performing = False
        self._is_waiting = False
        """Whether the first queued effect is blocked by a file that is in use.

        The later effects depend on it, so they all wait.
        """
        self._is_sync_wanted = False
        self._is_closed = False
        self._timer: Timer | None = None
        self._timer_ms = 0.0
        self.appended_ms = 0.0
        """The monotonic time of the last append as the leader."""

    @property
    def high_watermark(self) -> int:
        return self.raft.high_watermark

    @property
    def end_offset(self) -> int:
        """The offset of the next record."""
        return self.raft.end_offset

    def on_commit(self, callback: Callable[[int], None]) -> None:
        """Call `callback(high_watermark)` after every commit."""
        self._commit_callbacks.append(callback)

    def on_role(self, callback: Callable[[RoleChanged], None]) -> None:
        """Call `callback` after every change of role or leader."""
        self._role_callbacks.append(callback)

    def append(self, records: Sequence[Message], metadata_version: int) -> int:
        """Append the records atomically as the leader. `metadata_version` determines the record versions.

        If there are more than RECORDS_PER_BATCH_MAX records, they are written as several batches in one metadata
        transaction (KIP-868). Raises KafkaError: NOT_CONTROLLER, KAFKA_STORAGE_ERROR, RECORD_LIST_TOO_LARGE.
        """
        if len(records) > RECORDS_PER_BATCH_MAX:
            records = [BeginTransactionRecord(name="Large change"), *records, EndTransactionRecord()]
        batches = []
        for start in range(0, len(records), RECORDS_PER_BATCH_MAX):
            chunk = records[start : start + RECORDS_PER_BATCH_MAX]
            data = data_batch(
                chunk, metadata_version, base_offset=0, leader_epoch=0, timestamp_ms=self._clock.time_ms()
            )
            if len(data) > min(BATCH_SIZE_BYTES_MAX, self.log.config.segment_bytes):
                message = f"a batch of {len(chunk)} metadata records has {len(data)} bytes, more than the log accepts"
                raise KafkaError(errors.RECORD_LIST_TOO_LARGE, message)
            batches.append(Propose(data, len(chunk)))
        self.appended_ms = self._clock.monotonic_ms()
        try:
            for batch in batches:
                self.step(batch)
        except NotLeader as error:
            raise KafkaError(errors.NOT_CONTROLLER, str(error)) from None
        return self.end_offset

    def close(self) -> None:
        """Stop sending and writing. The caller closes the files, which syncs them."""
        self._is_closed = True
        self._effects.clear()
        if self._timer is not None:
            self._timer.cancel()
        if self.replication is not None:
            self.replication.close()

    def step(self, event: Input) -> None:
        """Pass an input to the core and execute its effects. Raises NotLeader, and KafkaError if the disk fails."""
        if self._is_closed:
            return
        try:
            self._effects.extend(self.raft.step(self._clock.monotonic_ms(), event))
        except RaftError as error:
            self.fail(str(error))
            raise KafkaError(errors.UNKNOWN_SERVER_ERROR, str(error)) from error
        if not self._is_performing and not self._is_waiting:
            self._perform_all()

    def _perform_all(self) -> None:
        self._is_performing = True
        try:
            while self._effects:
                effect = self._effects.popleft()
                try:
                    if self.log.truncation.cuts:
                        self.log.truncation.settle()
                    self._perform(effect)
                except FileInUse:
                    self._effects.appendleft(effect)
                    self._is_waiting = True
                    self.log.log_dir.try_later(self._resume)
                    return
        except KafkaError as error:
            self._is_performing = False
            self._effects.clear()  # they depend on the failed effect
            # The core believes that these records are in the log, so this controller must not continue.
            self._cannot_write(error)
            raise
        finally:
            self._is_performing = False
        self._set_timer()

    def _resume(self) -> None:
        self._is_waiting = False
        if not self._is_closed:
            with suppress(KafkaError):  # `_cannot_write` has dealt with it
                self._perform_all()
                self.sync_soon()

    def _set_timer(self) -> None:
        """Schedule a Tick for the core's next deadline."""
        deadline_ms = self.raft.deadline_ms
        if self._timer is not None:
            if self._timer_ms == deadline_ms:
                return
            self._timer.cancel()
            self._timer = None
        if deadline_ms != float("inf") and not self._is_closed:
            self._timer_ms = deadline_ms
            self._timer = self._clock.call_later(max(deadline_ms - self._clock.monotonic_ms(), 0), self._tick)

    def _tick(self) -> None:
        self._timer = None
        self.step(Tick())

    def _perform(self, effect: Effect) -> None:
        if isinstance(effect, Append):
            self._write(effect.batch, effect.epoch)
        elif isinstance(effect, Commit):
            self.log.update_high_watermark(min(effect.offset, self.log.log_end_offset))
            for callback in self._commit_callbacks:
                callback(effect.offset)
        elif isinstance(effect, AppendControl):
            data = control_batch(
                effect.records, base_offset=0, leader_epoch=effect.epoch, timestamp_ms=self._clock.time_ms()
            )
            self._write(data, effect.epoch)
        elif isinstance(effect, Persist):
            voter_ids = tuple(voter.node_id for voter in self.raft.voters.voters)
            content = election_state.encode(effect.state, self.raft.kraft_version, voter_ids)
            path = f"{self.log.directory}/{election_state.FILE}"
            try:
                self.log.log_dir.disk.write_atomic(path, content)
            except OSError as error:
                raise self.log.log_dir.fail(error) from error
        elif isinstance(effect, RoleChanged):
            for role_callback in self._role_callbacks:
                role_callback(effect)
        elif self.replication is not None:
            self.replication.perform(effect)
        else:
            raise TypeError(f"{type(effect).__name__} requires other replicas")

    def _write(self, data: bytes, epoch: int) -> None:
        now_ms = self._clock.time_ms()
        self.log.append_as_leader(memoryview(bytearray(data)), epoch, now_ms=now_ms, origin=validation.RAFT_LEADER)
        self.sync_soon()

    def sync_soon(self) -> None:
        """Schedule one sync for everything that this event loop iteration appends."""
        if not self._is_sync_wanted:
            self._is_sync_wanted = True
            self._clock.call_soon(self._sync)

    def _sync(self) -> None:
        self._is_sync_wanted = False
        if self._is_closed or self.log.is_offline or self._is_waiting:
            return
        end_offset, truncations = self.log.next_offset, self.raft.truncations

        def done(error: Exception | None) -> None:
            if error is not None:
                self._cannot_write(error)
            else:
                self.step(Synced(end_offset, truncations))

        self.log.flush().then(done)

    def _cannot_write(self, error: Exception) -> None:
        if isinstance(error, TryLater):
            # The log directory stays online, but the log now lacks records that the core counts: the node must stop.
            self.fail(f"cannot write the metadata log: {error.message}")
        if self.raft.role is Role.LEADER and not self._is_closed:
            _logger.error("resigning as controller: cannot write the metadata log: %s", error)
            self.step(Resign())
