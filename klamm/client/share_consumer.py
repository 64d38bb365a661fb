"""A consumer that reads one topic as a member of a share group (KIP-932)."""

from __future__ import annotations

from collections import deque
from collections.abc import Sequence
from typing import Any, Final

from klamm.client.completeness import warn_of_offline_coordinators, warn_of_unread
from klamm.client.groups import SHARE_STATE_TOPIC
from klamm.client.operation import Backoff, Incomplete, Notice, Operation, Send, TopicLeaders, error_of, naming
from klamm.client.reading import Consumed, open_batch
from klamm.client.routing import (
    COORDINATOR_MOVED,
    LEADER_MOVED,
    NO_RESPONSE,
    find_topic,
    no_leader,
    send_to_coordinator,
)
from klamm.kproto import errors, records
from klamm.kproto.errors import KafkaError
from klamm.kproto.messages.share_acknowledge import ShareAcknowledgeRequest
from klamm.kproto.messages.share_fetch import ShareFetchRequest
from klamm.kproto.messages.share_group_heartbeat import ShareGroupHeartbeatRequest
from klamm.kproto.request import TopicPartition
from klamm.tuples import NamedTuple

_GAP: Final = 0
ACCEPT, RELEASE, REJECT = 1, 2, 3
"""The acknowledgement types. `_GAP` is for an acquired offset that has no record, such as a transaction marker's."""
_OPENS, _CLOSES = 0, -1
"""The epochs that begin and end both a membership and a share session."""
_FETCH_BYTES: Final = 1024 * 1024
_REJOIN: Final = frozenset({errors.UNKNOWN_MEMBER_ID, errors.FENCED_MEMBER_EPOCH})
_SESSION_LOST: Final = frozenset(
    {errors.SHARE_SESSION_NOT_FOUND, errors.INVALID_SHARE_SESSION_EPOCH, errors.SHARE_SESSION_LIMIT_REACHED}
)
_STATE_CHANGED: Final = frozenset({errors.UNKNOWN_TOPIC_ID, errors.FENCED_STATE_EPOCH})
_RETRIED: Final = LEADER_MOVED | COORDINATOR_MOVED | NO_RESPONSE | _SESSION_LOST | _STATE_CHANGED


class _Session:
    """A share session with one broker."""

    def __init__(self, topic_id: bytes, indexes: list[int]) -> None:
        self.topic_id, self.indexes = topic_id, indexes
        self.epoch = _OPENS
        self.unsent: dict[int, list[tuple[int, int, int]]] = {}
        """For each partition, the acknowledgements to send, as (first offset, last offset, type)."""

    def acknowledge(self, index: int, first: int, last: int, kind: int) -> None:
        if first <= last:
            self.unsent.setdefault(index, []).append((first, last, kind))


class _Acquired(NamedTuple):
    consumed: Consumed
    delivery_count: int
    session: _Session


class ShareConsumer:
    """Consumes a topic. Call `poll` in a loop, `mark_processed` after handling its record, and `close` at the end.

    A processed record is acknowledged as `outcome`. `close` releases the records that were fetched but not processed.
    A fetch acquires about `max_records` records, or at most that many with `has_strict_limit`.
    """

    is_done = False

    def __init__(
        self,
        topic: str,
        group_id: str,
        member_id: str,
        *,
        outcome: int = ACCEPT,
        max_records: int = 500,
        has_strict_limit: bool = False,
    ) -> None:
        self._topic, self._group_id, self._member_id, self._outcome = topic, group_id, member_id, outcome
        self._max_records, self._has_strict_limit = max_records, has_strict_limit
        self._epoch = _OPENS
        self._heartbeat_ms = 0.0
        self._assigned: list[int] = []
        self._sessions: dict[int, _Session] = {}
        self._acquired: deque[_Acquired] = deque()
        self._polled: _Acquired | None = None
        self._had_records = True
        self._failures: dict[TopicPartition, KafkaError] = {}
        """The partitions in which the last fetch has failed, and will be retried."""
        self._backoff = Backoff()

    @property
    def delivery_count(self) -> int:
        """How often the group has got the polled record, including this time."""
        assert self._polled is not None
        return self._polled.delivery_count

    def poll(self, now_ms: float, wait_ms: int) -> Operation[list[Consumed]]:
        """Return at most one record, so that each has its own outcome. `now_ms` is a monotonic time."""
        if now_ms >= self._heartbeat_ms or not self._assigned:
            yield from self._await_assignment(now_ms)
        if not self._acquired:
            for broker_id in list(self._sessions):
                yield from self._acknowledge(broker_id)
            yield from self._fetch(wait_ms)
        self._polled = self._acquired.popleft() if self._acquired else None
        return [self._polled.consumed] if self._polled else []

    def put_back(self, consumed: Sequence[Consumed]) -> None:
        """Undo the last `poll` if `consumed` has its record."""
        if consumed and self._polled is not None:
            self._acquired.appendleft(self._polled)
            self._polled = None

    def mark_processed(self, outcome: int | None = None) -> None:
        """Acknowledge the polled record with the next request, as `outcome` or else as the consumer's."""
        if self._polled is not None:
            consumed, _, session = self._polled
            offset = consumed.record.offset
            session.acknowledge(consumed.partition_index, offset, offset, outcome or self._outcome)
            self._polled = None

    def close(self) -> Operation[None]:
        """Send the last acknowledgements, and leave the group. Warns of the partitions that cannot be read."""
        yield from warn_of_unread("the records", self._failures)
        for broker_id in list(self._sessions):
            yield from self._acknowledge(broker_id, closes=True)
        if self._epoch != _OPENS and not self._had_records:  # without its state, a partition just looks idle
            yield from warn_of_offline_coordinators(SHARE_STATE_TOPIC, "records may be missing")
        if self._epoch != _OPENS:
            self._epoch = _CLOSES
            yield from self._send_heartbeat()

    # -- the group

    def _await_assignment(self, now_ms: float) -> Operation[None]:
        """Send heartbeats until the member has partitions. A new group first has to initialize their state."""
        backoff = Backoff()
        while True:
            if not self._assigned:
                yield from find_topic(self._topic, is_creating=True)
            self._heartbeat_ms = now_ms + (yield from self._send_heartbeat())
            if self._assigned:
                return
            if not (yield backoff):
                yield Incomplete(f"group {self._group_id} has not assigned any partition of {self._topic} yet")
                return

    def _send_heartbeat(self) -> Operation[int]:
        """Send a heartbeat, and return the time until the next one."""
        request = ShareGroupHeartbeatRequest(
            group_id=self._group_id,
            member_id=self._member_id,
            member_epoch=self._epoch,
            subscribed_topic_names=[self._topic] if self._epoch == _OPENS else None,
        )
        try:
            response = yield from send_to_coordinator(self._group_id, request, is_creating=True)
        except KafkaError as error:
            if error.code not in _REJOIN:
                raise
            self._epoch, self._assigned = _OPENS, []
            return 0
        self._epoch = response.member_epoch
        if response.assignment is not None:
            self._assigned = sorted(index for row in response.assignment.topic_partitions for index in row.partitions)
        return int(response.heartbeat_interval_ms)

    # -- the sessions

    def _acknowledge(self, broker_id: int, *, closes: bool = False) -> Operation[None]:
        """Send a session's acknowledgements. A failed one cannot be retried, because the record's lock is lost."""
        session = self._sessions[broker_id]
        if session.epoch != _OPENS and (session.unsent or closes):
            topic = ShareAcknowledgeRequest.AcknowledgeTopic
            rows = [_acknowledgements(index, ranges) for index, ranges in session.unsent.items()]
            request = ShareAcknowledgeRequest(
                group_id=self._group_id,
                member_id=self._member_id,
                share_session_epoch=_CLOSES if closes else session.epoch,
                topics=[topic(topic_id=session.topic_id, partitions=rows)] if rows else [],
            )
            (response,) = yield [Send(broker_id, request)]
            error = _advance(session, response)
            failures = [error] if error else [error_of(row) for row in _rows(response) if row.error_code]
            if failures and rows:
                yield Notice(f"an acknowledgement has failed, so records may be delivered again ({failures[0]})")
        session.unsent = {}
        if closes:
            del self._sessions[broker_id]

    def _update_sessions(self, topic: TopicLeaders) -> Operation[None]:
        """Keep one session for each leader of an assigned partition. One whose partitions change is replaced."""
        led: dict[int, list[int]] = {}
        for index in self._assigned:
            if (leader := topic.leaders.get(index, -1)) >= 0:
                led.setdefault(leader, []).append(index)
            else:
                self._failures[self._topic, index] = no_leader(self._topic, index)
        for broker_id, session in list(self._sessions.items()):
            if (session.topic_id, session.indexes) != (topic.topic_id, led.get(broker_id)):
                yield from self._acknowledge(broker_id, closes=True)
        for broker_id, indexes in led.items():
            self._sessions.setdefault(broker_id, _Session(topic.topic_id, indexes))

    def _fetch(self, wait_ms: int) -> Operation[None]:
        self._failures = {}
        yield from self._update_sessions((yield from find_topic(self._topic)))
        # All leaders' responses are awaited together, so an idle leader must not delay a busy one.
        wait_ms = 0 if self._had_records and len(self._sessions) > 1 else wait_ms
        sends = [Send(broker_id, self._request(session, wait_ms)) for broker_id, session in self._sessions.items()]
        for session, response in zip(self._sessions.values(), (yield sends), strict=True):
            if error := _advance(session, response):
                self._failures |= {(self._topic, index): error for index in session.indexes}
                continue
            for row in _rows(response):
                if row.error_code:
                    self._failures[self._topic, row.partition_index] = error_of(row)
                else:
                    yield from self._take_acquired(session, row)
        self._had_records = bool(self._acquired)
        for error in self._failures.values():
            if error.code not in _RETRIED:
                self._failures = {}  # the error replaces the warning
                raise naming(error, topic=self._topic, group=self._group_id)
        if not self._failures:
            self._backoff = Backoff()
        elif not (yield self._backoff):
            yield from warn_of_unread("the records", self._failures)
            self._backoff = Backoff()  # like Kafka's consumer, wait indefinitely

    def _request(self, session: _Session, wait_ms: int) -> ShareFetchRequest:
        topic = ShareFetchRequest.FetchTopic
        rows = [topic.FetchPartition(partition_index=index, acknowledgement_batches=[]) for index in session.indexes]
        return ShareFetchRequest(
            group_id=self._group_id,
            member_id=self._member_id,
            share_session_epoch=session.epoch,
            max_wait_ms=wait_ms,
            min_bytes=1,
            max_bytes=_FETCH_BYTES,
            max_records=self._max_records,
            batch_size=self._max_records,
            share_acquire_mode=int(self._has_strict_limit),
            topics=[topic(topic_id=session.topic_id, partitions=rows)],
            forgotten_topics_data=[],
        )

    def _take_acquired(self, session: _Session, row: Any) -> Operation[None]:
        """Queue the acquired records of a partition. Its batches can also have records of other members."""
        index = row.partition_index
        fetched: deque[Consumed] = deque()
        for batch in records.batches(bytes(row.records or b"")):
            if not batch.is_control:
                decoded = yield from open_batch(batch)
                fetched.extend(Consumed((self._topic, index), record, batch.is_log_append_time) for record in decoded)
        for acquired in sorted(row.acquired_records, key=lambda each: each.first_offset):
            position = acquired.first_offset
            while fetched and (offset := fetched[0].record.offset) <= acquired.last_offset:
                consumed = fetched.popleft()
                if offset >= position:
                    session.acknowledge(index, position, offset - 1, _GAP)
                    self._acquired.append(_Acquired(consumed, acquired.delivery_count, session))
                    position = offset + 1
            session.acknowledge(index, position, acquired.last_offset, _GAP)


def _advance(session: _Session, response: Any) -> KafkaError | None:
    """Move a session to its next epoch. If the whole request has failed, reset the session and return the error."""
    if not isinstance(response, KafkaError) and not response.error_code:
        session.epoch += 1
        return None
    session.epoch = _OPENS
    return response if isinstance(response, KafkaError) else error_of(response)


def _rows(response: Any) -> list[Any]:
    return [row for topic in response.responses for row in topic.partitions]


def _acknowledgements(index: int, ranges: list[tuple[int, int, int]]) -> Any:
    """Build a partition's entry of a ShareAcknowledge request. Adjacent ranges of one type are merged."""
    partition = ShareAcknowledgeRequest.AcknowledgeTopic.AcknowledgePartition
    batches: list[Any] = []
    for first, last, kind in sorted(ranges):
        if batches and (batches[-1].last_offset + 1, batches[-1].acknowledge_types) == (first, [kind]):
            batches[-1].last_offset = last
        else:
            batches.append(
                partition.AcknowledgementBatch(first_offset=first, last_offset=last, acknowledge_types=[kind])
            )
    return partition(partition_index=index, acknowledgement_batches=batches)
