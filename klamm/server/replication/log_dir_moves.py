"""Moves replicas between this broker's log directories (KIP-113, KIP-858), one replica at a time.

A move copies the log, and then keeps copying new records. When the copy has caught up and is synced, its directory is
reported to the controller. When the metadata has the new directory, the copy replaces the log. If the move ends in any
other way, the old directory is reported again.
"""

from __future__ import annotations

import logging
import os
from typing import TYPE_CHECKING, Final

from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from klamm.kproto.uuids import LOST_DIR
from klamm.log.disk.log_dir import TryLater
from klamm.system.descriptors import importing

if TYPE_CHECKING:
    from collections.abc import Callable

    from klamm.kproto.request import TopicPartition
    from klamm.log.dirs.log_dirs import LogDirs
    from klamm.log.disk.log_dir import LogDir
    from klamm.log.partition.partition_log import PartitionLog
    from klamm.runtime.clock import Clock, Timer
    from klamm.runtime.reply import Reply
    from klamm.server.quotas.replication_quota import ReplicationQuota

log = logging.getLogger(__name__)

_CHUNK_BYTES: Final = 1_048_576
_CAUGHT_UP_MS: Final = 20.0
"""How often to check for new records once the copy has caught up."""
_BUSY_CHECKS_MAX: Final = 25
"""The maximum number of times that a move postpones its last step because writes are in progress.

After that, the move blocks until the writes complete, and then finishes.
"""
_NAME_BYTES_MAX: Final = 255
_SUFFIX_BYTES: Final = len(".-future") + 32


class Move:
    """A move in progress between two directory ids. `future` is the copy (Kafka's future replica)."""

    def __init__(self, topic_id: bytes, future: PartitionLog, source_id: bytes, target_id: bytes) -> None:
        self.topic_id = topic_id
        self.future = future
        self.source_id = source_id
        self.target_id = target_id
        self.sync: Reply[None] | None = None
        """The sync that began when the copy first caught up."""
        self.is_reported = False
        self.busy_checks = 0


class LogDirMoves:
    """Runs this broker's replica moves.

    `assign(topic id, partition, directory id)` reports a directory to the controller. `assigned(topic id, partition)`
    returns the replica's directory id in the metadata. `replaced(log)` is called with the new log when a move
    completes.
    """

    def __init__(
        self,
        log_dirs: LogDirs,
        clock: Clock,
        quota: ReplicationQuota,
        assign: Callable[[bytes, int, bytes], None],
        assigned: Callable[[bytes, int], bytes | None],
        replaced: Callable[[PartitionLog], None],
    ) -> None:
        self._log_dirs = log_dirs
        self._clock = clock
        self._quota = quota
        self._assign = assign
        self._assigned = assigned
        self._replaced = replaced
        self._moves: dict[TopicPartition, Move] = {}
        self._requested: dict[TopicPartition, bytes] = {}
        """The directory ids that clients have requested for replicas that do not exist on this broker yet."""
        self._timer: Timer | None = None

    # -- requests --

    def move(self, topic: str, index: int, path: str, topic_id: bytes | None) -> int:
        """Start moving a replica to the directory at `path`, and return an error code.

        `topic_id` is None if this broker does not have the replica yet. The replica will then be created in the
        directory at `path`. If the replica is already being moved to a different directory, that move is cancelled.
        """
        key, path = (topic, index), path.replace(os.sep, "/")
        if len(topic.encode()) + len(f"-{index}") + _SUFFIX_BYTES > _NAME_BYTES_MAX:
            return errors.INVALID_TOPIC_EXCEPTION
        target = next((d for d in self._log_dirs.directories if d.path == path and d.holds_partitions), None)
        if target is None:
            return errors.LOG_DIR_NOT_FOUND
        if target.failure is not None:
            return errors.KAFKA_STORAGE_ERROR
        if path in self._log_dirs.cordoned:
            return errors.INVALID_REPLICA_ASSIGNMENT
        current = self._log_dirs.get(topic, index)
        if topic_id is None or current is None:
            self._requested[key] = self._log_dirs.directory_ids[target.path]
            return errors.REPLICA_NOT_AVAILABLE
        if current.is_offline:
            return errors.KAFKA_STORAGE_ERROR
        ongoing = self._log_dirs.futures.get(key)
        if ongoing is not None and ongoing.log_dir is not target:
            self.cancel(topic, index)
            ongoing = None
        if current.log_dir is target or ongoing is not None:
            return errors.NONE
        return self._begin(key, topic_id, current, target)

    def _begin(self, key: TopicPartition, topic_id: bytes, current: PartitionLog, target: LogDir) -> int:
        with importing():  # most brokers never move a replica
            from klamm.log.dirs import future_log

        try:
            future = future_log.create(self._log_dirs, current, target)
        except KafkaError as error:
            self.cancel(*key)
            return error.code
        log.info("moving %s-%d from %s to %s", *key, current.log_dir.path, target.path)
        self._add(topic_id, current, future)
        return errors.NONE

    def resume(self) -> None:
        """Continue the moves that were interrupted when the broker stopped. The replicas must have been started."""
        for key, future in self._log_dirs.futures.items():
            current = self._log_dirs.get(*key)
            if current is not None and current.topic_id is not None and key not in self._moves:
                log.info("continuing to move %s-%d to %s", *key, future.log_dir.path)
                future.assign_topic_id(current.topic_id)
                self._add(current.topic_id, current, future)

    def _add(self, topic_id: bytes, current: PartitionLog, future: PartitionLog) -> None:
        ids = self._log_dirs.directory_ids
        move = Move(topic_id, future, ids[current.log_dir.path], ids[future.log_dir.path])
        self._moves[current.topic, current.partition] = move
        self._continue(0)

    def requested_directory(self, topic: str, index: int) -> bytes | None:
        """Return and forget the directory requested for a new replica, or None if there is none or it is offline."""
        requested = self._requested.pop((topic, index), None)
        return requested if requested in self._log_dirs.directory_ids.values() else None

    # -- following the metadata --

    def reported_target(self, topic: str, index: int) -> bytes | None:
        """Return the id of the directory that the replica's move has reported to the controller, or None."""
        move = self._moves.get((topic, index))
        if move is None or not move.is_reported:
            return None
        return move.target_id

    def suspend_offline(self) -> None:
        """Stop the moves whose source or target directory has failed."""
        for key, move in list(self._moves.items()):
            if not self._is_online(key, move):
                self._suspend(*key)

    def _is_online(self, key: TopicPartition, move: Move) -> bool:
        current = self._log_dirs.get(*key)
        return current is not None and not current.is_offline and not move.future.is_offline

    def _suspend(self, topic: str, index: int) -> None:
        """Stop a move, and keep its copy. The move resumes at the next startup."""
        move = self._moves.pop((topic, index), None)
        if move is not None and move.is_reported:
            self._assign(move.topic_id, index, move.source_id)  # KAFKA-16297

    def cancel(self, topic: str, index: int) -> None:
        """Stop a move, and delete its copy."""
        self._suspend(topic, index)
        try:
            self._log_dirs.delete_copies(topic, index)
        except KafkaError as error:
            log.error("cannot delete the copy of %s-%d: %s", topic, index, error.message)

    def futures(self) -> list[tuple[PartitionLog, int]]:
        """Return each future replica with its offset lag."""
        futures = []
        for key, move in self._moves.items():
            current = self._log_dirs.get(*key)
            end = move.future.log_end_offset if current is None else current.log_end_offset
            futures.append((move.future, end - move.future.log_end_offset))
        return futures

    def close(self) -> None:
        """Stop moving. Unfinished moves resume at the next startup."""
        if self._timer is not None:
            self._timer.cancel()
        self._moves.clear()

    # -- progress --

    def _continue(self, delay_ms: float) -> None:
        if self._timer is None and self._moves:
            self._timer = self._clock.call_later(delay_ms, self._step)

    def _step(self) -> None:
        self._timer = None
        delay_ms = _CAUGHT_UP_MS
        for key, move in sorted(self._moves.items(), key=lambda item: item[1].sync is None):  # nearly finished first
            if not self._is_online(key, move):
                self._suspend(*key)
                continue
            current = self._log_dirs.logs[key]
            try:
                if self._move_some(key, move, current):
                    delay_ms = 0
                    break  # one at a time, so that the first moves finish early
            except TryLater:
                pass  # the next check tries again
            except KafkaError as error:
                log.warning("cannot move %s-%d: %s", *key, error.message)
                if not current.is_offline:  # the copy may be all that is left of a failed disk
                    self.cancel(*key)
        self._continue(delay_ms)

    def _move_some(self, key: TopicPartition, move: Move, current: PartitionLog) -> bool:
        """Copy a chunk, or take the next step of the move. Returns whether there is more to copy."""
        from klamm.log.dirs import future_log

        future = move.future
        if future.has_pending_writes or current.truncation.cuts:
            return False
        # A copy that has caught up is not throttled, so that the metadata names the wrong directory only briefly.
        if move.sync is None and self._quota.is_exceeded():
            return False
        copied = future_log.copy_some(current, future, _CHUNK_BYTES)
        self._quota.record(copied)
        if future.next_offset < current.log_end_offset:
            return copied > 0
        _, index = key
        assigned_id = self._assigned(move.topic_id, index)
        if assigned_id == LOST_DIR:
            return False  # a report would let the replica lead before it has refetched its records
        if move.sync is None:
            move.sync = future.flush()
        if not move.sync.is_resolved:
            return False
        if not move.is_reported:
            move.is_reported = True
            self._assign(move.topic_id, index, move.target_id)
        elif assigned_id == move.target_id:
            is_busy = current.has_pending_writes or future.has_pending_writes or future.jobs.running
            if is_busy and move.busy_checks < _BUSY_CHECKS_MAX:
                move.busy_checks += 1
            else:
                self._end(key, move, current)
        return False

    def _end(self, key: TopicPartition, move: Move, current: PartitionLog) -> None:
        from klamm.log.dirs import future_log

        if current.has_pending_writes or move.future.has_pending_writes:
            self._quota.record(future_log.catch_up(current, move.future, _CHUNK_BYTES))
        replaced = future_log.take_place(self._log_dirs, current, move.future)
        del self._moves[key]
        log.info("moved %s-%d to %s", *key, replaced.log_dir.path)
        self._replaced(replaced)
