"""Fetch v4-18: read record batches from an offset, and wait if there are none.

- v7 adds fetch sessions (KIP-227).
- v9 adds a check of the leader epoch (KIP-320).
- v11 adds the client's rack id, and lets consumers read from a follower replica (KIP-392).
- v12 reports where the client's log diverges from the leader's (KIP-595).
- v13 identifies topics by id (KIP-516).
- v15 adds the follower's broker epoch (KIP-903).
- v16 returns the addresses of new leaders (KIP-951).
- v17 and v18 only affect replicas.

Batches are sent as they are stored, so a fetch from the middle of a batch gets the whole batch. This module serves
consumers, and `server/fetching/follower_fetch.py` serves followers.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterable
from functools import partial
from typing import Any

from klamm import native
from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from klamm.kproto.messages.fetch import FetchRequest, FetchResponse
from klamm.kproto.request import RequestContext
from klamm.kproto.schema import Message
from klamm.log.disk.disk import RealFile
from klamm.log.partition.log_reader import EMPTY, FetchData
from klamm.log.partition.partition_log import PartitionLog
from klamm.runtime.reply import Reply
from klamm.runtime.steps import Work
from klamm.server.broker import Broker
from klamm.server.fetching import follower_fetch, large_fetch
from klamm.server.fetching.fetch_responses import Data, Topic, diverging_epoch, fetch_response, missing, unreadable
from klamm.server.fetching.fetch_sessions import CachedPartition, FetchContext
from klamm.server.fetching.waiting_fetch import WaitingFetch
from klamm.server.replication.partition import Partition
from klamm.server.replication.preferred_replica import NO_PREFERENCE, preferred_replica
from klamm.server.replication.replica import Replica
from klamm.server.security.permissions import Operation, authorizer_of

_logger = logging.getLogger(__name__)

_READ_FROM_FOLLOWERS_SINCE = 11
_IDLE = missing(-1, errors.NONE)
"""A placeholder for the response entry of a partition that has no new records."""
_NOT_THERE = frozenset({errors.UNKNOWN_TOPIC_OR_PARTITION, errors.UNKNOWN_TOPIC_ID})


def handle(
    broker: Broker, context: RequestContext, request: FetchRequest
) -> FetchResponse | bytes | Reply[Any] | Work[FetchResponse | bytes]:
    if request.replica_id >= 0 or request.replica_state.replica_id >= 0:
        return follower_fetch.serve(broker, context, request)
    by_id = context.api_version >= 13
    if request.isolation_level not in (0, 1):
        return _refuse(request, by_id, errors.UNKNOWN_SERVER_ERROR)
    sessions = broker.fetch_sessions
    if request.session_id and authorizer_of(broker) is not None:
        _authorize_session(broker, context, request)
    if large_fetch.is_large(request.topics):
        new = partial(_ConsumerFetch, broker, context, request)
        return large_fetch.serve(sessions, request, by_id, broker.clock.monotonic_ms(), new)
    fetch = sessions.begin(request, by_id, broker.clock.monotonic_ms())
    reading = _ConsumerFetch(broker, context, request, fetch)
    if fetch.incremental and len(fetch.wants) > large_fetch.LARGE:
        return large_fetch.read_and_respond(reading)
    encoded = reading.read_natively(may_wait=reading.may_wait())
    if encoded == large_fetch.MUST_WAIT:
        reading.wait(reading.finish_natively)
        return reading.reply
    if encoded is not None:
        return encoded
    if reading.read(fetch.wants.values(), request.max_wait_ms > 0) or not reading.wait(reading.finish):
        return reading.response()
    return reading.reply


def _authorize_session(broker: Broker, context: RequestContext, request: FetchRequest) -> None:
    """Authorize the topics that a session remembers, which the request does not name. Raises KafkaError.

    If one is denied or deleted, the session ends. The client's next request names it, and gets the error.
    """
    session, image = broker.fetch_sessions.get(request.session_id), broker.metadata.image
    if session is None:
        return
    if session.owner != context.principal:
        raise KafkaError(errors.FETCH_SESSION_ID_NOT_FOUND)
    if request.session_epoch <= 0 or session.authorized == (image.offset, context.client_host):
        return
    from klamm.server.security.topic_access import refused_topics

    topics, by_id = {topic for topic, _ in session.wants}, image.topics.by_id
    names = [
        each if isinstance(each, str) else by_id[each].name for each in topics if isinstance(each, str) or each in by_id
    ]
    if len(names) < len(topics) or refused_topics(broker, context, Operation.READ, names):
        broker.fetch_sessions.end(session)
        raise KafkaError(errors.FETCH_SESSION_ID_NOT_FOUND)
    session.authorized = image.offset, context.client_host


def _refuse(request: FetchRequest, by_id: bool, code: int) -> FetchResponse:
    """Return a response that fails the whole request with the error `code`."""
    topics = [] if by_id else request.topics
    return FetchResponse(
        error_code=code,
        responses=[Topic(topic=t.topic, partitions=[missing(p.partition, code) for p in t.partitions]) for t in topics],
    )


# C twin: `native_fetch_small` in native/fetch.c.
class _ConsumerFetch:
    """A consumer's Fetch request in progress. It reads, and if there is too little data, waits and reads again."""

    __slots__ = (
        "_broker",
        "_context",
        "_has_idle",
        "_max_bytes",
        "_poll",
        "_request",
        "_size",
        "fetch",
        "reply",
        "results",
    )

    def __init__(self, broker: Broker, context: RequestContext, request: FetchRequest, fetch: FetchContext) -> None:
        self._broker, self._context, self._request, self.fetch = broker, context, request, fetch
        if fetch.session is not None and not fetch.incremental:
            fetch.session.owner = context.principal
        self._max_bytes = request.max_bytes if request.max_bytes < broker.fetch_max_bytes else broker.fetch_max_bytes
        if broker.policies is not None and broker.policies.quotas is not None:
            self._max_bytes = int(min(self._max_bytes, broker.policies.quotas.fetch_bytes_max(context)))
        self._size, self._has_idle = 0, False
        # Do not cut short a wait for a larger min_bytes: a test may rely on it.
        self._poll = context.long_poll if request.min_bytes <= 1 else None

    def begin(self) -> None:
        """Reset the state of the previous read, so that all partitions can be read again."""
        self._size, self._has_idle = 0, False

    def read(self, wants: Iterable[CachedPartition], may_wait: bool = False) -> bool:
        """Read the partitions in `wants` into `results`.

        Return True if the response should be sent now, because there are enough bytes or an error. The byte count
        accumulates over calls until `begin` resets it.

        The loop is optimized for unchanged partitions, of which there can be thousands. If `may_wait` is true, these
        partitions get the `_IDLE` placeholder, which the method `response` later replaces with a real entry. The caller
        must then either call `response` before it yields to the event loop, or discard the results.
        """
        replicas, is_committed, incremental = (
            self._broker.replicas,
            self._request.isolation_level,
            self.fetch.incremental,
        )
        by_rack, reads_followers = replicas.selects_by_rack, self._context.api_version >= _READ_FROM_FOLLOWERS_SINCE
        is_urgent = False
        results: list[tuple[CachedPartition, Data]] = []
        absent: list[tuple[CachedPartition, Data]] = []
        for cached in wants:
            try:
                replica = cached.replica = (
                    replicas.readable(cached.topic, cached.index) if reads_followers else self._find(cached)
                )
            except KafkaError as error:
                data = self._not_found(cached, error.code)
                (absent if data.error_code in _NOT_THERE else results).append((cached, data))
                is_urgent = True
                continue
            replica.fetch_count += 1
            log = replica.log
            try:
                if (
                    (cached.leader_epoch != replica.leader_epoch and cached.leader_epoch >= 0)
                    or cached.last_fetched_epoch >= 0
                    or by_rack
                ) and (advice := self._redirect(replica, cached)) is not None:
                    results.append((cached, advice))
                    is_urgent = True
                    continue
                end = log.last_stable_offset if is_committed else log.high_watermark
                fetched = EMPTY if cached.fetch_offset == end else self._read_log(log, cached, end)
            except Exception as error:  # as in Kafka, the other partitions are still read
                results.append((cached, _failed(replica, cached, error)))
                is_urgent = True
                continue
            if fetched is EMPTY:
                if (
                    incremental
                    and log.high_watermark == cached.high_watermark
                    and log.log_start_offset == cached.log_start_offset
                ):
                    continue
                if may_wait:
                    results.append((cached, _IDLE))
                    self._has_idle = True
                    continue
            results.append((cached, _data(cached, log, fetched, is_committed)))
        if absent:  # Kafka checks topic ids before partitions
            for code in errors.UNKNOWN_TOPIC_ID, errors.UNKNOWN_TOPIC_OR_PARTITION:
                results += [(cached, data) for cached, data in absent if data.error_code == code]
        self.results = results
        return is_urgent or self._size >= self._request.min_bytes or self._size >= self._max_bytes

    def _read_log(self, log: PartitionLog, cached: CachedPartition, end: int) -> FetchData:
        """Read a partition up to offset `end`, within the remaining byte limits. Raises KafkaError."""
        size = self._size
        left = max(0, self._max_bytes - size) if size else self._max_bytes
        limit = cached.max_bytes if cached.max_bytes < left else left
        fetched = log.read(
            cached.fetch_offset,
            limit if limit > 0 else 0,
            min_one=not size,
            max_offset=end,
            aborted=self._request.isolation_level == 1,
            copied=self._context.is_encrypted,
            is_cut=not self._broker.is_lenient,
        )
        if limit < 0:
            raise KafkaError(errors.UNKNOWN_SERVER_ERROR, f"cannot read {limit} bytes")
        self._size = size + len(fetched.data)
        return fetched

    def _not_found(self, cached: CachedPartition, code: int) -> Data:
        if cached.replica is not None:
            cached.name, cached.replica = cached.replica.topic, None
        code = self._code(cached, code)
        return (missing if code in _NOT_THERE else unreadable)(cached.index, code)

    def _code(self, cached: CachedPartition, code: int) -> int:
        """Return the error code for a partition, replacing UNKNOWN_TOPIC_ID with a more specific code if possible.

        If the session has seen the topic id before, the topic was either recreated (INCONSISTENT_TOPIC_ID) or deleted
        (UNKNOWN_TOPIC_OR_PARTITION).
        """
        if code != errors.UNKNOWN_TOPIC_ID or cached.name is None:
            return code
        image = self._broker.replicas.image
        is_replaced = image is not None and cached.name in image.topics.by_name
        return errors.INCONSISTENT_TOPIC_ID if is_replaced else errors.UNKNOWN_TOPIC_OR_PARTITION

    def _redirect(self, replica: Replica, cached: CachedPartition) -> Data | None:
        """Return a response entry that redirects the client, or None if the client can read here.

        The entry names either a preferred read replica or the offset at which the client's log diverges. Raises
        KafkaError.
        """
        if code := replica.check_epoch(max(cached.leader_epoch, -1)):
            raise KafkaError(code)
        data = None
        if self._broker.replicas.selects_by_rack and isinstance(replica, Partition):
            preferred = self._preferred(replica, cached)
            if preferred != NO_PREFERENCE:
                data = _data(cached, replica.log, EMPTY, self._request.isolation_level)
                data.preferred_read_replica = preferred
                return data
        if cached.last_fetched_epoch >= 0 and (diverging := diverging_epoch(replica.log, cached)) is not None:
            data = _data(cached, replica.log, EMPTY, 0)
            data.diverging_epoch = diverging
        return data

    def _preferred(self, partition: Partition, cached: CachedPartition) -> int:
        request, context = self._request, self._context
        if context.api_version < _READ_FROM_FOLLOWERS_SINCE:
            return NO_PREFERENCE
        image = self._broker.replicas.image
        return preferred_replica(image, partition, request.rack_id, cached.fetch_offset, context.listener_name)

    def _find(self, cached: CachedPartition) -> Replica:
        replicas = self._broker.replicas
        if self._context.api_version >= _READ_FROM_FOLLOWERS_SINCE:
            return replicas.readable(cached.topic, cached.index)
        assert isinstance(cached.topic, str)
        return replicas.at_epoch(cached.topic, cached.index, max(cached.leader_epoch, -1))

    def response(self) -> FetchResponse:
        """Build the response from the last results, and record in the session what was sent."""
        fetch, context = self.fetch, self._context
        session = fetch.session
        if self._has_idle:
            for position, (cached, data) in enumerate(self.results):
                if data is _IDLE and cached.replica is not None:
                    self.results[position] = (
                        cached,
                        _data(cached, cached.replica.log, EMPTY, self._request.isolation_level),
                    )
        if session is not None and len(wants := session.wants) > 1:
            for cached, data in self.results:
                if data.records and (key := (cached.topic, cached.index)) in wants:
                    wants[key] = wants.pop(key)
        if (on_delivery := self._broker.fetch_sessions.on_delivery) is not None:
            for cached, data in self.results:
                if data.records and (replica := cached.replica) is not None:
                    end = data.last_stable_offset if self._request.isolation_level else data.high_watermark
                    topic, topic_id, first = replica.topic, replica.topic_id, cached.fetch_offset
                    on_delivery(context.connection_id, context.client_id, topic, topic_id, cached.index, first, end)
        return fetch_response(self.results, fetch.session_id, context.api_version, self._broker.replicas.image, context)

    def may_wait(self) -> bool:
        """Return whether this fetch would wait if there were too little data."""
        if self._request.max_wait_ms <= 0 or self._broker.fetch_max_wait_ms <= 0 or not self.fetch.wants:
            return False
        return self._poll is None or not self._poll.is_followed

    def wait(self, done: Callable[[], None], *, has_moved: bool = False) -> bool:
        """Start waiting, and call `done` once min(`min_bytes`, `max_bytes`) are available or `max_wait_ms` has passed.

        Set `has_moved` if records have arrived since the partitions were read. Returns False if there is no need to
        wait. That can happen even if fewer than `min_bytes` were read, because a read stops at a batch boundary.
        """
        if not self.may_wait():
            return False
        request, wants = self._request, self.fetch.wants
        wait_ms = min(request.max_wait_ms, self._broker.fetch_max_wait_ms)
        min_bytes = min(request.min_bytes, self._max_bytes)
        waiting = WaitingFetch(min_bytes, request.isolation_level, wants.values(), self._find, done)
        # After a compaction, offsets can suggest more data than there is.
        if (self._size or has_moved) and waiting.has_enough():
            return False
        self.reply: Reply[Message | bytes | None] = Reply()
        waiting.begin(self._broker.clock, wait_ms, self._poll)
        return True

    def finish(self) -> None:
        """Read again after the wait, and respond."""
        self.begin()
        self.read(self.fetch.wants.values())
        self.reply.resolve(self.response())

    def read_natively(self, *, may_wait: bool) -> bytes | None:
        """Serve a fetch with few new records in native code, and return the encoded response.

        Returns `MUST_WAIT` if the fetch has to wait, and None if it needs the Python path.
        """
        if not self._context.may_be_native:
            return None
        replicas, version = self._broker.replicas, self._context.api_version
        if self._request.min_bytes != 1 or self._max_bytes <= 0 or replicas.selects_by_rack:
            return None
        partitions, level = replicas.led(by_id=version >= 13), self._request.isolation_level
        encoded = native.c.fetch_small(self.fetch, partitions, version, level, self._max_bytes, may_wait, RealFile)
        if encoded and (on_delivery := self._broker.fetch_sessions.on_delivery) is not None:
            # Native code sends all records up to the log end, and moves their partitions to the end of a session.
            context = self._context
            for cached in reversed(self.fetch.wants.values()):
                replica: Any = cached.replica
                end = replica.log.last_stable_offset if level else replica.log.high_watermark
                if (first := cached.fetch_offset) < end:
                    topic, topic_id = replica.topic, replica.topic_id
                    on_delivery(context.connection_id, context.client_id, topic, topic_id, cached.index, first, end)
                elif self.fetch.session is not None:
                    break
        return encoded

    def finish_natively(self) -> None:
        if (encoded := self.read_natively(may_wait=False)) is None:
            self.finish()
        else:
            self.reply.resolve(encoded)


def _data(cached: CachedPartition, log: PartitionLog, fetched: FetchData, isolation_level: int) -> Data:
    aborted: list[Data.AbortedTransaction] | None = [] if isolation_level else None
    if fetched.aborted:
        aborted = [
            Data.AbortedTransaction(producer_id=txn.producer_id, first_offset=txn.first_offset)
            for txn in fetched.aborted
        ]
    return Data(
        partition_index=cached.index,
        error_code=0,
        high_watermark=log.high_watermark,
        last_stable_offset=log.last_stable_offset,
        log_start_offset=log.log_start_offset,
        aborted_transactions=aborted,
        records=fetched.data,
    )


def _failed(replica: Replica, cached: CachedPartition, error: Exception) -> Data:
    if isinstance(error, KafkaError):
        return unreadable(cached.index, error.code)
    replica.failed_fetch_count += 1
    _logger.error("cannot read %s-%d at offset %d", replica.topic, replica.index, cached.fetch_offset, exc_info=error)
    return unreadable(cached.index, errors.UNKNOWN_SERVER_ERROR)
