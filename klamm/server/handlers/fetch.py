"""Fetch v4-18: read record batches from an offset, and wait if there are none.

v7 fetch sessions (KIP-227); v9 leader epoch checks (KIP-320); v11 rack id (KIP-392); v12 diverging epochs (KIP-595);
v13 topic ids (KIP-516); v15 replica state (KIP-903); v16 leader endpoints (KIP-951); v17 and v18 concern replicas.

Batches are sent as they are in the log: a fetch in the middle of a batch gets the whole batch. This module serves
consumers, from v11 on also as a follower; `server/fetching/follower_fetch.py` serves followers.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterable
from functools import partial

from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from klamm.kproto.messages.fetch import FetchRequest, FetchResponse
from klamm.kproto.request import RequestContext
from klamm.kproto.schema import Message
from klamm.log.partition.log_reader import FetchData
from klamm.runtime.reply import Reply
from klamm.runtime.steps import Work
from klamm.server.broker import Broker
from klamm.server.fetching import follower_fetch, large_fetch
from klamm.server.fetching.fetch_responses import Data, Topic, diverging_epoch, fetch_response, missing, unreadable
from klamm.server.fetching.fetch_sessions import Fetch, Want
from klamm.server.fetching.waiting_fetch import WaitingFetch
from klamm.server.replication.partition import Partition
from klamm.server.replication.preferred_replica import NO_PREFERENCE, preferred_replica
from klamm.server.replication.replica import Replica
from klamm.server.security.permissions import authorizer_of

_logger = logging.getLogger(__name__)

_READ_FROM_FOLLOWERS_SINCE = 11
_NOT_THERE = frozenset({errors.UNKNOWN_TOPIC_OR_PARTITION, errors.UNKNOWN_TOPIC_ID})
NOTHING = FetchData(b"")


def handle(
    broker: Broker, context: RequestContext, request: FetchRequest
) -> FetchResponse | Reply[Message | None] | Work[FetchResponse]:
    if request.replica_id >= 0 or request.replica_state.replica_id >= 0:
        return follower_fetch.serve(broker, context, request)
    by_id = context.api_version >= 13
    if request.isolation_level not in (0, 1):
        return _refuse(request, by_id, errors.UNKNOWN_SERVER_ERROR)
    sessions, now_ms = broker.fetch_sessions, broker.clock.monotonic_ms()
    if request.session_id and authorizer_of(broker) is not None:
        sessions.check_owner(request.session_id, context.principal)
    topics = request.topics
    if topics and (len(topics) > 1 or len(topics[0].partitions) > large_fetch.LARGE) and large_fetch.is_large(topics):
        return large_fetch.serve(sessions, request, by_id, now_ms, partial(_Reading, broker, context, request))
    fetch = sessions.begin(request, by_id, now_ms)
    reading = _Reading(broker, context, request, fetch)
    if fetch.incremental and len(fetch.wants) > large_fetch.LARGE:
        return large_fetch.read_and_respond(reading)
    if reading.read(fetch.wants.values()) or not reading.wait(reading.finish):
        return reading.response()
    return reading.reply


def _refuse(request: FetchRequest, by_id: bool, code: int) -> FetchResponse:
    """The error of the whole request. Kafka has none for invalid isolation levels."""
    topics = [] if by_id else request.topics
    return FetchResponse(
        error_code=code,
        responses=[Topic(topic=t.topic, partitions=[missing(p.partition, code) for p in t.partitions]) for t in topics],
    )


class _Reading:
    """One fetch: reads, and if there is too little data, waits and reads again."""

    __slots__ = ("_broker", "_context", "_max_bytes", "_request", "_size", "fetch", "reply", "results")

    def __init__(self, broker: Broker, context: RequestContext, request: FetchRequest, fetch: Fetch) -> None:
        self._broker, self._context, self._request, self.fetch = broker, context, request, fetch
        if fetch.session is not None and not fetch.incremental:
            fetch.session.owner = context.principal
        self._max_bytes = min(request.max_bytes, broker.fetch_max_bytes)
        if broker.policies is not None and broker.policies.quotas is not None:
            self._max_bytes = int(min(self._max_bytes, broker.policies.quotas.fetch_bytes_max(context)))
        self._size = 0

    def begin(self) -> None:
        """Discard what was read."""
        self._size = 0

    def read(self, wants: Iterable[Want]) -> bool:
        """Read partitions, after others since `begin`; True when there are enough bytes, or an error."""
        request, incremental = self._request, self.fetch.incremental
        total = self._size
        left = max(0, self._max_bytes - total) if total else self._max_bytes
        urgent = False
        results: list[tuple[Want, Data]] = []
        absent: list[tuple[Want, Data]] = []
        for want in wants:
            try:
                partition = self._find(want)
            except KafkaError as error:
                if want.replica is not None:
                    want.name, want.replica = want.replica.topic, None
                code = self._code(want, error.code)
                if code in _NOT_THERE:
                    absent.append((want, missing(want.index, code)))
                else:
                    results.append((want, unreadable(want.index, code)))
                urgent = True
                continue
            want.replica = partition
            data = self._read_partition(partition, want, left, total == 0)
            size = len(data.records) if data.records else 0
            total += size
            left = max(0, left - size)
            if data.error_code or data.diverging_epoch.epoch >= 0 or data.preferred_read_replica >= 0:
                urgent = True
            if (
                not incremental
                or size
                or data.error_code
                or data.high_watermark != want.high_watermark
                or data.log_start_offset != want.log_start_offset
                or data.diverging_epoch.epoch >= 0
                or data.preferred_read_replica >= 0
            ):
                results.append((want, data))
        # Kafka checks topic ids before partitions.
        absent.sort(key=lambda row: row[1].error_code != errors.UNKNOWN_TOPIC_ID)
        self.results = results + absent
        self._size = total
        return urgent or total >= request.min_bytes or total >= self._max_bytes

    def _code(self, want: Want, code: int) -> int:
        """The error for a partition. If a session's topic id is unknown now, its topic was deleted or created again."""
        if code != errors.UNKNOWN_TOPIC_ID or want.name is None:
            return code
        image = self._broker.replicas.image
        is_replaced = image is not None and want.name in image.topics.by_name
        return errors.INCONSISTENT_TOPIC_ID if is_replaced else errors.UNKNOWN_TOPIC_OR_PARTITION

    def _read_partition(self, partition: Replica, want: Want, left: int, first: bool) -> Data:
        partition.fetch_count += 1
        try:
            code = partition.check_epoch(max(want.leader_epoch, -1))
            if code:
                raise KafkaError(code)
            if self._broker.replicas.selects_by_rack and isinstance(partition, Partition):
                preferred = self._preferred(partition, want)
                if preferred != NO_PREFERENCE:
                    data = self._data(want, partition, NOTHING)
                    data.preferred_read_replica = preferred
                    return data
            log = partition.log
            if want.last_fetched_epoch >= 0 and (diverging := diverging_epoch(log, want)) is not None:
                data = self._data(want, partition, NOTHING)
                data.aborted_transactions = None
                data.diverging_epoch = diverging
                return data
            limit = min(want.max_bytes, left)
            end = partition.visible_end(self._request.isolation_level)
            if want.fetch_offset == end:
                return self._data(want, partition, NOTHING)
            aborted = self._request.isolation_level == 1
            found = log.read(
                want.fetch_offset,
                max(limit, 0),
                min_one=first,
                max_offset=end,
                aborted=aborted,
                copied=self._context.is_encrypted,
                is_cut=not self._broker.is_lenient,
            )
            if limit < 0:
                raise KafkaError(errors.UNKNOWN_SERVER_ERROR, f"cannot read {limit} bytes")
            return self._data(want, partition, found)
        except KafkaError as error:
            return unreadable(want.index, error.code)
        except Exception:  # as in Kafka, the other partitions are still read
            partition.failed_fetch_count += 1
            _logger.exception("cannot read %s-%d at offset %d", partition.topic, partition.index, want.fetch_offset)
            return unreadable(want.index, errors.UNKNOWN_SERVER_ERROR)

    def _preferred(self, partition: Partition, want: Want) -> int:
        request, context = self._request, self._context
        if context.api_version < _READ_FROM_FOLLOWERS_SINCE:
            return NO_PREFERENCE
        image = self._broker.replicas.image
        return preferred_replica(image, partition, request.rack_id, want.fetch_offset, context.listener_name)

    def _find(self, want: Want) -> Replica:
        replicas = self._broker.replicas
        if self._context.api_version >= _READ_FROM_FOLLOWERS_SINCE:
            return replicas.readable(want.topic, want.index)
        assert isinstance(want.topic, str)
        return replicas.at_epoch(want.topic, want.index, max(want.leader_epoch, -1))

    def _data(self, want: Want, partition: Replica, found: FetchData) -> Data:
        log = partition.log
        aborted = None
        if self._request.isolation_level:
            aborted = [
                Data.AbortedTransaction(producer_id=txn.producer_id, first_offset=txn.first_offset)
                for txn in found.aborted or ()
            ]
        return Data(
            partition_index=want.index,
            error_code=0,
            high_watermark=log.high_watermark,
            last_stable_offset=log.last_stable_offset,
            log_start_offset=log.log_start_offset,
            aborted_transactions=aborted,
            records=found.data,
        )

    def response(self) -> FetchResponse:
        """The response with what was read last; the session remembers what it contains."""
        fetch, context = self.fetch, self._context
        session = fetch.session
        if session is not None:
            wants = session.wants
            for want, data in self.results:
                if data.records and (key := (want.topic, want.index)) in wants:
                    wants[key] = wants.pop(key)
        return fetch_response(self.results, fetch.session_id, context.api_version, self._broker.replicas.image, context)

    def visible_end(self, want: Want) -> int:
        """The end offset up to which clients can read the replica now."""
        return -1 if want.replica is None else want.replica.visible_end(self._request.isolation_level)

    def wait(self, done: Callable[[], None], *, has_moved: bool = False) -> bool:
        """Call `done` when `min_bytes`, or `max_bytes` if that is less, have come, or `max_wait_ms` is over.

        `has_moved`: more has come since partitions were read.
        False: there is nothing to wait for. What was read may be less, as it ends with whole batches.
        """
        request, wants = self._request, self.fetch.wants
        wait_ms = min(request.max_wait_ms, self._broker.fetch_max_wait_ms)
        poll = self._context.long_poll if request.min_bytes <= 1 else None  # a test may rely on a larger minimum
        if wait_ms <= 0 or not wants or (poll is not None and poll.is_followed):
            return False
        min_bytes = min(request.min_bytes, self._max_bytes)
        waiting = WaitingFetch(min_bytes, request.isolation_level, wants.values(), self._find, done)
        # After a compaction, offsets can suggest more data than there is.
        if (self._size or has_moved) and waiting.has_enough():
            return False
        self.reply: Reply[Message | None] = Reply()
        waiting.begin(self._broker.clock, wait_ms, poll)
        return True

    def finish(self) -> None:
        """Read again after the wait, and respond."""
        self.begin()
        self.read(self.fetch.wants.values())
        self.reply.resolve(self.response())
