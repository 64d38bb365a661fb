"""Serves Fetch requests from followers (replica id 0 and up), which read up to the log end offset.

A follower that fetches from an offset has all records before it. So the high watermark and the ISR are updated when the
request arrives, not when the response is sent. The fetch then waits for a log to grow.

Under load, a follower is nearly always in step: it is in the ISR, and continues in the leader's current epoch. Such a
fetch skips the other checks, reads nothing until there are records, and is read and encoded by native code.
"""

from __future__ import annotations

import logging
from typing import TYPE_CHECKING, Any, Final, cast

from klamm import native
from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from klamm.log.disk.disk import RealFile
from klamm.runtime.reply import Reply
from klamm.server.fetching.fetch_responses import Data, diverging_epoch, fetch_response, missing, unreadable
from klamm.server.fetching.fetch_sessions import FetchContext
from klamm.server.fetching.follower_sessions import FollowerPartition, FollowerSession

if TYPE_CHECKING:
    from klamm.kproto.messages.fetch import FetchRequest, FetchResponse
    from klamm.kproto.request import RequestContext
    from klamm.kproto.schema import Message
    from klamm.log.partition.partition_log import PartitionLog
    from klamm.server.broker import Broker
    from klamm.server.fetching.fetch_sessions import CachedPartition, Key
    from klamm.server.replication.partition import Partition

log = logging.getLogger(__name__)

_TOPIC_IDS_SINCE: Final = 13
_REPLICA_STATE_SINCE: Final = 15
_LOG_END: Final = 2
"""The isolation level that makes native code read up to the log end offset."""
_Changed = list[tuple[FollowerPartition, "Partition"]]
"""A session's changed entries, each with the partition that it watches."""


def follower_of(request: FetchRequest, version: int) -> tuple[int, int]:
    """Return the fetching follower's (broker id, broker epoch), or (-1, -1) for a consumer."""
    if version >= _REPLICA_STATE_SINCE:
        return request.replica_state.replica_id, request.replica_state.replica_epoch
    return request.replica_id, -1


def serve(broker: Broker, context: RequestContext, request: FetchRequest) -> FetchResponse | bytes | Reply[Any]:
    """Serve a follower's fetch. Raises KafkaError for session errors."""
    replica_id, replica_epoch = follower_of(request, context.api_version)
    by_id = context.api_version >= _TOPIC_IDS_SINCE
    now_ms = broker.clock.monotonic_ms()

    def new_session(session_id: int, by_id: bool, wants: dict[Key, CachedPartition], now_ms: float) -> FollowerSession:
        return FollowerSession(session_id, by_id, wants, now_ms, replica_id=replica_id, clock=broker.clock)

    fetch = broker.fetch_sessions.begin(request, by_id, now_ms, new_session)
    session = fetch.session
    if not isinstance(session, FollowerSession) or session.replica_id != replica_id:
        # Either nothing is left to fetch, or the session is another client's, which a real broker never asks for.
        return fetch_response([], fetch.session_id, context.api_version, None)
    reading = _FollowerFetch(broker, context, request, session, replica_epoch, fetch.incremental)
    return reading.begin(now_ms)


def end_waiting_fetches(broker: Broker) -> None:
    """Respond now to all waiting fetches of followers, so that only new requests can get later records."""
    watchers = [each for partition in broker.replicas for each in partition.followers.values()]
    for watcher in watchers:
        if isinstance(watcher, FollowerPartition) and watcher.session.waiting is not None:
            watcher.session.waiting.finish()


# C twin: `native_fetch_small` in native/fetch.c.
class _FollowerFetch:
    """One Fetch request of a follower. It implements `WaitingFollowerFetch`, so that its session can wake it up."""

    __slots__ = (
        "_broker",
        "_context",
        "_epoch",
        "_incremental",
        "_is_full",
        "_max_bytes",
        "_reply",
        "_request",
        "_results",
        "_session",
        "_throttled_bytes",
        "_timer",
    )

    def __init__(
        self,
        broker: Broker,
        context: RequestContext,
        request: FetchRequest,
        session: FollowerSession,
        replica_epoch: int,
        incremental: bool,
    ) -> None:
        self._broker, self._context, self._request, self._session = broker, context, request, session
        self._epoch = replica_epoch
        self._incremental = incremental
        self._max_bytes = min(request.max_bytes, broker.fetch_max_bytes)
        self._results: dict[Key, tuple[FollowerPartition, Data]] = {}
        self._throttled_bytes = 0

    def begin(self, now_ms: float) -> FetchResponse | bytes | Reply[Any]:
        session, request = self._session, self._request
        if session.waiting is not None:
            # A follower sends one fetch at a time, so the earlier fetch's connection must be gone.
            session.waiting.finish()
        is_stale = self._broker.replicas.is_stale(session.replica_id, self._epoch)
        # A follower that has a new partition sends another request, so that this one ends.
        poll = self._context.long_poll if request.min_bytes <= 1 else None
        is_due = request.max_wait_ms <= 0 or (poll is not None and poll.is_followed)
        session.was_touched = False
        if not is_stale and (changed := self._in_step()) is not None:
            for cached, partition in changed:
                end = partition.log.log_end_offset
                partition.follower_fetched(
                    session.replica_id, cached.fetch_offset, cached.follower_log_start, end, self._epoch
                )
            response = self._try_respond(is_due, changed)
        else:
            is_enough = self._read(is_arrival=True, is_stale=is_stale)
            response = self._respond() if is_enough or is_due else None
        if not is_stale:
            session.last_fetch_ms = now_ms
        if response is not None:
            return response
        self._reply: Reply[Message | bytes | None] = Reply()
        session.waiting = self
        self._timer = self._broker.clock.call_later(request.max_wait_ms, self.finish)
        if poll is not None:
            poll.end = self.finish
        if session.was_touched:
            # This fetch advanced the high watermark, and a coordinator reacted by appending more records.
            session.touch()
        return self._reply

    def look(self, is_due: bool = False) -> None:
        response = self._try_respond(is_due, None if self._results else self._in_step())
        if response is not None:
            self._timer.cancel()
            if (poll := self._context.long_poll) is not None:
                poll.end = None
            if self._session.waiting is self:
                self._session.waiting = None
            self._reply.resolve(response)

    def finish(self) -> None:
        self.look(is_due=True)

    def _in_step(self) -> _Changed | None:
        """Return the changed partitions if the follower is in step in all of them, or else None."""
        session = self._session
        if not self._incremental or self._request.min_bytes != 1 or self._max_bytes <= 0:
            return None
        led, changed = self._broker.replicas.led(by_id=session.by_id), []
        for key, cached in session.changed.items():
            partition = cached.partition
            if (
                partition is None
                or led.get(key) is not partition
                or partition.replication is None
                or session.replica_id not in partition.replication.followers
                or session.replica_id not in partition.isr
                or not cached.leader_epoch == cached.last_fetched_epoch == partition.leader_epoch
                or not cached.log_start_offset == partition.log.log_start_offset <= cached.fetch_offset
                or cached.fetch_offset > partition.log.log_end_offset
            ):
                return None
            changed.append((cached, partition))
        return changed

    def _try_respond(self, is_due: bool, changed: _Changed | None) -> FetchResponse | bytes | None:
        """Return the response, or None if the fetch continues to wait. `changed` is the result of `_in_step`."""
        # More partitions have changed since `_in_step` if a coordinator has reacted to a new high watermark.
        if changed is not None and len(changed) == len(self._session.changed):
            idle = []
            for cached, partition in changed:
                partition.are_followers_told = False
                if cached.fetch_offset == partition.log.log_end_offset:
                    idle.append(cached)
            if len(idle) == len(changed) and not is_due:
                return None
            if self._context.may_be_native and (encoded := self._respond_natively()) is not None:
                for cached in idle:
                    del self._session.changed[cached.topic, cached.index]
                return encoded
        return self._respond() if self._read() or is_due else None

    def _respond_natively(self) -> bytes | None:
        session, version = self._session, self._context.api_version
        fetch = FetchContext(cast("dict[Key, CachedPartition]", session.changed), session, True)
        led = self._broker.replicas.led(by_id=session.by_id)
        return native.c.fetch_small(fetch, led, version, _LOG_END, self._max_bytes, False, RealFile)

    def _respond(self) -> FetchResponse:
        session, context = self._session, self._context
        if not session.id:
            session.release()
        replicas = self._broker.replicas
        if self._throttled_bytes:
            replicas.leader_quota.record(self._throttled_bytes)
        results = self._results.values()
        return fetch_response(results, session.id, context.api_version, replicas.image)

    def _read(self, *, is_arrival: bool = False, is_stale: bool = False) -> bool:
        """Read the partitions that have changed.

        Return True if the response should be sent now, because there are enough bytes or a result that must not wait.
        """
        session, request, results = self._session, self._request, self._results
        left = self._max_bytes
        total = 0
        is_urgent = False
        self._throttled_bytes = 0
        self._is_full = False
        for key, cached in list(session.changed.items()):
            data = self._read_one(cached, left, total == 0, is_arrival, is_stale)
            size = len(data.records) if data.records else 0
            total += size
            left = max(0, left - size)
            is_diverging = data.diverging_epoch.epoch >= 0
            known_start = max(cached.log_start_offset, cached.follower_log_start)
            if data.error_code or is_diverging or 0 <= known_start < data.log_start_offset:
                is_urgent = True
            if (
                not self._incremental
                or size
                or data.error_code
                or is_diverging
                or data.high_watermark != cached.high_watermark
                or data.log_start_offset != cached.log_start_offset
            ):
                results[key] = cached, data
            if size:
                # Partitions that returned data are read last next time, so that none starves.
                session.changed[key] = session.changed.pop(key)
            elif self._is_settled(cached, data):
                del session.changed[key]
        return is_urgent or self._is_full or total >= min(request.min_bytes, self._max_bytes)

    def _is_settled(self, cached: FollowerPartition, data: Data) -> bool:
        """Return whether later fetches can skip the partition until it calls `on_change`, because `data` is up to date.

        A partition is never skipped for an out-of-sync follower. That follower may join the ISR as soon as the metadata
        allows it, and the partition does not call `on_change` when that happens.
        """
        partition = cached.partition
        return (
            partition is not None
            and not data.error_code
            and data.diverging_epoch.epoch < 0
            and cached.fetch_offset == partition.log.log_end_offset
            and self._session.replica_id in partition.isr
        )

    def _read_one(self, cached: FollowerPartition, left: int, is_first: bool, is_arrival: bool, is_stale: bool) -> Data:
        try:
            partition = self._find(cached)
        except KafkaError as error:
            return missing(cached.index, error.code)
        try:
            code = partition.check_epoch(max(cached.leader_epoch, -1))
            if code:
                raise KafkaError(code)
            partition.check_follower(self._session.replica_id, cached.leader_epoch)
            if is_stale:
                raise KafkaError(errors.NOT_LEADER_OR_FOLLOWER, "the broker has restarted since this fetch")
            if is_arrival:
                cached.watch(partition)
            return self._read_log(partition, cached, left, is_first, is_arrival)
        except KafkaError as error:
            return unreadable(cached.index, error.code)
        except OSError as error:
            return unreadable(cached.index, partition.log.log_dir.fail(error).code)
        except Exception:
            # As in Kafka, the follower still gets the other partitions, and retries this one after a backoff.
            log.exception("could not read %s-%d for broker %d", partition.topic, cached.index, self._session.replica_id)
            return unreadable(cached.index, errors.UNKNOWN_SERVER_ERROR)
        finally:
            partition.are_followers_told = False

    def _read_log(
        self, partition: Partition, cached: FollowerPartition, left: int, is_first: bool, is_arrival: bool
    ) -> Data:
        log, replica_id = partition.log, self._session.replica_id
        diverging = diverging_epoch(log, cached) if cached.last_fetched_epoch >= 0 else None
        if diverging is not None:
            data = _data(cached, log, b"")
            data.diverging_epoch = diverging
            return data
        end = log.log_end_offset
        limit = max(min(cached.max_bytes, left), 0)
        is_copied = self._context.is_encrypted
        batches = log.read(cached.fetch_offset, limit, min_one=is_first, max_offset=end, copied=is_copied).data
        if batches and self._request.min_bytes > 1:
            self._is_full = self._is_full or _has_more(log, cached.fetch_offset, len(batches))
        if batches and replica_id not in partition.isr:
            batches = self._throttle(partition, batches)
        if is_arrival:
            partition.follower_fetched(replica_id, cached.fetch_offset, cached.follower_log_start, end, self._epoch)
        return _data(cached, log, batches)

    def _throttle(
        self, partition: Partition, batches: bytes | bytearray | memoryview
    ) -> bytes | bytearray | memoryview:
        """Apply `leader.replication.throttled.*`: return no records while the rate exceeds the limit."""
        quota = self._broker.replicas.leader_quota
        if not quota.is_throttled(partition.topic, partition.index):
            return batches
        if quota.is_exceeded():
            return b""
        self._throttled_bytes += len(batches)
        return batches

    def _find(self, cached: FollowerPartition) -> Partition:
        replicas = self._broker.replicas
        if isinstance(cached.topic, bytes):
            return replicas.by_id(cached.topic, cached.index)
        return replicas.get(cached.topic, cached.index)


def _has_more(log: PartitionLog, offset: int, size: int) -> bool:
    """Return whether the log has more data after the `size` bytes that were read from `offset`.

    If it has, the read was cut short and the response counts as full.
    """
    start = log.reader.position_of(offset)
    if start is None:
        return False
    segment, position = start
    return segment is not log.active_segment or segment.written_size > position + size


def _data(cached: FollowerPartition, log: PartitionLog, batches: bytes | bytearray | memoryview) -> Data:
    return Data(
        partition_index=cached.index,
        error_code=errors.NONE,
        high_watermark=log.high_watermark,
        last_stable_offset=log.last_stable_offset,
        log_start_offset=log.log_start_offset,
        aborted_transactions=None,
        records=batches,
    )
