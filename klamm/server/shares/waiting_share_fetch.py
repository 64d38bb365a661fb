"""One ShareFetch request: acquires records for a member, or waits for them."""

from __future__ import annotations

import logging
import math
from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING, Any

from klamm.coordinators.shares.share_state import SharePartitionKey
from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from klamm.server.shares.share_partition import Fetched, PartitionFetchLimits, SharePartition
from klamm.server.shares.share_sessions import PartitionId, ShareSession
from klamm.system.collector import without_frames

if TYPE_CHECKING:
    from klamm.kproto.request import LongPoll
    from klamm.runtime.clock import Clock, Timer
    from klamm.server.shares.share_partitions import SharePartitions


log = logging.getLogger(__name__)

Results = Mapping[PartitionId, Fetched | KafkaError]
"""The fetched records or error by partition. Partitions with neither are left out."""


class WaitingShareFetch:
    """A ShareFetch request in progress.

    It calls `done(results)` once, as soon as one of these happens: `min_bytes` are available, an error occurs,
    `max_wait_ms` has passed, the session closes, or the connection's long poll (`poll`) is ended early.
    """

    def __init__(
        self,
        shares: SharePartitions,
        session: ShareSession,
        request: Any,
        max_bytes: int,
        clock: Clock,
        done: Callable[[Results], None],
        poll: LongPoll | None = None,
        failed: dict[PartitionId, KafkaError] | None = None,
    ) -> None:
        self._poll = poll = poll if request.min_bytes <= 1 else None
        self._shares, self._session, self._member, self._done = shares, session, session.member, done
        self._keys = list(session.partitions)
        self._min_bytes = max(request.min_bytes, 1)
        is_strict, max_bytes = request.share_acquire_mode == 1, min(request.max_bytes, max_bytes)
        self._portion = PartitionFetchLimits(
            request.max_records, request.batch_size, is_strict, max_bytes, min_one=True
        )
        self._watched: dict[SharePartition, None] = {}
        self._failed = failed or {}
        """The partitions that have failed. They are not retried during this fetch."""
        self._timer: Timer | None = None
        self._is_busy = False
        """Whether wakeups are ignored. This is true while the fetch is acquiring records, and after it has finished."""
        is_followed = poll is not None and poll.is_followed
        if not self._attempt(is_last=request.max_wait_ms <= 0 or not self._keys or is_followed):
            self._timer = clock.call_later(request.max_wait_ms, self._end)
            session.wake = self._wake
            if poll is not None:
                poll.end = self._end

    def _wake(self) -> None:
        if not self._is_busy:
            self._attempt(is_last=False)

    def _end(self) -> None:
        self._attempt(is_last=True)

    def _attempt(self, *, is_last: bool) -> bool:
        """Acquire records if enough are available. Return whether the fetch is done."""
        if not self._session.is_open:
            self._finish({})
            return True
        self._is_busy = True
        readable, size = self._readable(self._min_bytes)
        is_loading = any(not partition.is_loaded for partition in self._watched if partition.failure is None)
        fetched: dict[PartitionId, Fetched] = {}
        is_done = is_last or size >= self._min_bytes or (bool(self._failed) and not is_loading)
        if is_done:
            fetched = self._acquire(readable)
            # If there were only aborted records and gaps, keep waiting. But if more is readable already, respond and
            # let the next fetch get it.
            is_done = is_last or bool(fetched or self._failed)
            if not is_done:
                still_readable, _ = self._readable(math.inf)
                is_done = bool(still_readable)
        self._is_busy = False
        if is_done:
            self._finish({**self._failed, **fetched})
        return is_done

    def _readable(self, min_bytes: float) -> tuple[dict[PartitionId, SharePartition], float]:
        """Return the partitions that have records to acquire, and their total size in bytes.

        Counting stops once the total reaches `min_bytes`.
        """
        readable: dict[PartitionId, SharePartition] = {}
        total = 0.0
        for key in self._keys:
            if key in self._failed:
                continue
            try:
                partition = self._shares.get(SharePartitionKey(self._member.group_id, *key))
                if partition not in self._watched:
                    self._watched[partition] = None
                    partition.wait(self._wake)
                if partition.is_loaded and (size := partition.readable_bytes(is_counted=total + 1 < min_bytes)):
                    readable[key] = partition
                    total += size
            except Exception as error:
                self._fail(key, without_frames(error))
        return readable, total

    def _acquire(self, readable: Mapping[PartitionId, SharePartition]) -> dict[PartitionId, Fetched]:
        results: dict[PartitionId, Fetched] = {}
        portion = self._portion
        for key, partition in readable.items():
            if portion.max_records <= 0 or (results and portion.max_bytes <= 0):
                break
            try:
                fetched = partition.fetch(self._member.id, portion)
            except Exception as error:
                self._fail(key, without_frames(error))
                continue
            if fetched is not None:
                results[key] = fetched
                self._session.served(key)
                portion = portion._replace(
                    max_records=portion.max_records
                    - sum(acquired.last - acquired.first + 1 for acquired in fetched.acquired),
                    max_bytes=portion.max_bytes - len(fetched.records),
                    min_one=False,
                )
        return results

    def _fail(self, key: PartitionId, error: Exception) -> None:
        """Record a partition's error. The other partitions are still read."""
        if not isinstance(error, KafkaError):
            _, index = key
            log.error("share group %s cannot read partition %d", self._member.group_id, index, exc_info=error)
            error = KafkaError(errors.UNKNOWN_SERVER_ERROR)
        self._failed[key] = error

    def _finish(self, results: Results) -> None:
        self._is_busy = True
        if self._timer is not None:
            self._timer.cancel()
            self._session.wake = None
            if self._poll is not None:
                self._poll.end = None
        for partition in self._watched:
            partition.forget(self._wake)
        self._done(results)
