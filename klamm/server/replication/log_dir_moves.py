"""Moves replicas between this broker's log directories (KIP-113, KIP-858), one replica at a time.

A move copies the log, and then keeps copying new records. When the copy has caught up, its directory is reported to the
controller. When the metadata has the new directory, the copy replaces the log.
"""

from __future__ import annotations

import logging
import os
from typing import TYPE_CHECKING, Final

from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from klamm.log.dirs import future_log
from klamm.log.disk.log_dir import FileInUse
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from collections.abc import Callable

    from klamm.kproto.request import TopicPartition
    from klamm.log.dirs.log_dirs import LogDirs
    from klamm.log.disk.log_dir import LogDir
    from klamm.log.partition.partition_log import PartitionLog
    from klamm.runtime.clock import Clock, Timer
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


class Move(NamedTuple):
    """A move in progress. `future` is the copy (Kafka's future replica), and `directory_id` is the target directory."""

    topic_id: bytes
    future: PartitionLog
    directory_id: bytes


class LogDirMoves:
    """Runs this broker's replica moves.

    `assign(topic id, partition, directory id)` reports a directory to the controller. `replaced(log)` is called with
    the new log when a move completes.
    """

    def __init__(
        self,
        log_dirs: LogDirs,
        clock: Clock,
        quota: ReplicationQuota,
        assign: Callable[[bytes, int, bytes], None],
        replaced: Callable[[PartitionLog], None],
    ) -> None:
        self._log_dirs = log_dirs
        self._clock = clock
        self._quota = quota
        self._assign = assign
        self._replaced = replaced
        self._moves: dict[TopicPartition, Move] = {}
        self._assigned: set[TopicPartition] = set()
        self._confirmed: dict[TopicPartition, int] = {}
        """The moves whose target directory is already in the metadata, so that only the final swap is left.

        The value counts how often the swap was postponed because writes were pending.
        """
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
        ongoing = self._moves.get(key)
        if ongoing is not None and ongoing.future.log_dir is not target:
            self.forget(topic, index)
            ongoing = None
        current = self._log_dirs.get(topic, index)
        if topic_id is None or current is None:
            self._requested[key] = self._log_dirs.directory_ids[target.path]
            return errors.REPLICA_NOT_AVAILABLE
        if current.log_dir is target or ongoing is not None:
            return errors.NONE
        return self._begin(key, topic_id, current, target)

    def _begin(self, key: TopicPartition, topic_id: bytes, current: PartitionLog, target: LogDir) -> int:
        try:
            future = future_log.create(self._log_dirs, current, target)
        except KafkaError as error:
            return error.code
        self._moves[key] = Move(topic_id, future, self._log_dirs.directory_ids[target.path])
        log.info("moving %s-%d from %s to %s", *key, current.log_dir.path, target.path)
        self._continue(0)
        return errors.NONE

    def resume(self) -> None:
        """Continue the moves that were interrupted when the broker stopped."""
        for key, future in self._log_dirs.futures.items():
            assert future.topic_id is not None
            self._moves[key] = Move(future.topic_id, future, self._log_dirs.directory_ids[future.log_dir.path])
            log.info("continuing to move %s-%d to %s", *key, future.log_dir.path)
        self._continue(0)

    def requested_directory(self, topic: str, index: int) -> bytes | None:
        """Return and forget the directory requested for a new replica, or None if there is none or it is offline."""
        requested = self._requested.pop((topic, index), None)
        return requested if requested in self._log_dirs.directory_ids.values() else None

    # -- following the metadata --

    def check_directory(self, topic: str, index: int, directory_id: bytes) -> bool:
        """Check the replica's move against `directory_id`, which is the replica's directory in the metadata.

        If that is the move's target directory, the move can finish. Return whether the replica has a move in progress
        that was already reported to the controller.
        """
        key = topic, index
        move = self._moves.get(key)
        if move is None or key not in self._assigned:
            return False
        if move.directory_id == directory_id:
            self._confirmed.setdefault(key, 0)
            self._continue(0)
        return True

    def forget(self, topic: str, index: int) -> None:
        """Cancel the move of a replica that is deleted, offline, or moved elsewhere."""
        key = topic, index
        self._moves.pop(key, None)
        self._assigned.discard(key)
        self._confirmed.pop(key, None)
        try:
            self._log_dirs.delete_future(topic, index)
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
        for key in list(self._moves):
            move = self._moves[key]
            current = self._log_dirs.get(*key)
            if current is None or current.topic_id != move.topic_id or move.future.log_dir.failure is not None:
                self.forget(*key)
                continue
            try:
                if self._move_some(key, move, current):
                    delay_ms = 0
                    break  # one at a time, so that the first moves finish early
            except FileInUse:
                pass  # the next check tries again
            except KafkaError as error:
                log.warning("cannot move %s-%d: %s", *key, error.message)
                self.forget(*key)
        self._continue(delay_ms)

    def _move_some(self, key: TopicPartition, move: Move, current: PartitionLog) -> bool:
        """Copy a chunk, or take the next step of the move. Returns whether there is more to copy."""
        future = move.future
        if future.has_pending_writes:
            return False
        if self._quota.is_exceeded():
            return False
        copied = future_log.copy_some(current, future, _CHUNK_BYTES)
        self._quota.record(copied)
        if not future_log.is_caught_up(current, future):
            return copied > 0
        if key not in self._assigned:
            # Sync while the controller handles the report, so that little is left to sync at the end.
            future.flush()
            self._assigned.add(key)
            self._assign(move.topic_id, key[1], move.directory_id)
        elif key in self._confirmed and not future.flushing.is_running:
            if current.has_pending_writes and self._confirmed[key] < _BUSY_CHECKS_MAX:
                self._confirmed[key] += 1
            else:
                self._end(key, move, current)
        return False

    def _end(self, key: TopicPartition, move: Move, current: PartitionLog) -> None:
        if current.has_pending_writes:
            self._quota.record(future_log.catch_up(current, move.future, _CHUNK_BYTES))
        replaced = future_log.take_place(self._log_dirs, current, move.future)
        del self._moves[key]
        self._assigned.discard(key)
        del self._confirmed[key]
        log.info("moved %s-%d to %s", *key, replaced.log_dir.path)
        self._replaced(replaced)
