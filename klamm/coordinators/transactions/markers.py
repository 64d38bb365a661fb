"""Sends transaction markers (WriteTxnMarkers) to partition leaders, retrying until all are written.

At most one request per broker is in flight. Markers that become due meanwhile are batched into the next request.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterable, Sequence
from itertools import groupby
from operator import itemgetter
from typing import Final, Protocol

from klamm.coordinators.transactions.transaction import Transaction, TransactionState
from klamm.kproto import errors
from klamm.kproto.messages.write_txn_markers import WriteTxnMarkersRequest, WriteTxnMarkersResponse
from klamm.kproto.request import TopicPartition
from klamm.kproto.schema import Message
from klamm.runtime.clock import Clock
from klamm.runtime.reply import Reply
from klamm.tuples import NamedTuple

log = logging.getLogger(__name__)

Marker = WriteTxnMarkersRequest.WritableTxnMarker

RETRY_MS: Final = 50.0
MARKERS_PER_REQUEST: Final = 500

_DONE: Final = frozenset(
    {
        errors.NONE,
        errors.UNSUPPORTED_FOR_MESSAGE_FORMAT,
        errors.UNSUPPORTED_VERSION,
        errors.INVALID_PRODUCER_EPOCH,
    }
)
"""The error codes after which a marker is not sent again, because the partition has no open records of the transaction.

For INVALID_PRODUCER_EPOCH, this differs from Kafka. Kafka abandons the transaction on that error, which leaves its
transactional id blocked.
"""


class MarkerChannel(Protocol):
    """A connection to one broker."""

    def send(self, request: Message) -> Reply[Message]: ...
    def close(self) -> None: ...


class EndingTransaction:
    """A transaction whose commit or abort is durably decided, but whose markers are not all written yet."""

    __slots__ = ("coordinator_epoch", "ended", "is_cancelled", "remaining", "transaction", "transactional_id")

    def __init__(self, transactional_id: str, transaction: Transaction, coordinator_epoch: int) -> None:
        self.transactional_id, self.transaction = transactional_id, transaction
        self.coordinator_epoch = coordinator_epoch
        self.remaining = set(transaction.partitions)
        self.ended: Reply[None] = Reply()
        """Resolved when the transaction is complete, or when this broker stops coordinating it."""
        self.is_cancelled = False


class _PendingMarker(NamedTuple):
    """A transaction whose marker has yet to be written to `partitions`, which all have the same leader."""

    ending: EndingTransaction
    partitions: Sequence[TopicPartition]


class _Leader:
    """The marker queue and connection for one broker."""

    def __init__(self, channel: MarkerChannel) -> None:
        self.channel = channel
        self.unsent: list[_PendingMarker] = []
        self.is_busy = False
        self.has_failed = False


class TransactionMarkers:
    """Sends the markers of all transactions that this broker coordinates."""

    def __init__(
        self,
        clock: Clock,
        leader_of: Callable[[str, int], int | None],
        open_channel: Callable[[int], MarkerChannel],
        done: Callable[[EndingTransaction], None],
    ) -> None:
        """Create a sender with no pending markers.

        - `leader_of(topic, index)` returns the id of the partition's leader, -1 if it has no leader, or None if the
          partition is unknown.
        - `done` is called when all of a transaction's markers are written, possibly from within `begin`.
        """
        self._clock, self._leader_of, self._open_channel, self._done = clock, leader_of, open_channel, done
        self._leaders: dict[int, _Leader] = {}
        self._to_retry: list[_PendingMarker] = []
        self._is_closed = False

    def begin(self, ending: EndingTransaction) -> None:
        """Send the markers of a transaction."""
        self._route([_PendingMarker(ending, sorted(ending.remaining))])

    def close(self) -> None:
        self._is_closed = True
        for leader in self._leaders.values():
            leader.channel.close()

    def _route(self, parts: Iterable[_PendingMarker]) -> None:
        """Queue markers for their partitions' current leaders, and send them."""
        changed: dict[int, _Leader] = {}
        for ending, partitions in parts:
            if ending.is_cancelled:
                continue
            by_leader: dict[int, list[TopicPartition]] = {}
            for partition in partitions:
                leader_id = self._leader_of(*partition)
                if leader_id is None:
                    ending.remaining.discard(partition)  # the topic was deleted
                else:
                    by_leader.setdefault(leader_id, []).append(partition)
            for leader_id, led in by_leader.items():
                if leader_id < 0:
                    self._retry(_PendingMarker(ending, led))
                    continue
                leader = self._leaders.get(leader_id)
                if leader is None:
                    leader = self._leaders[leader_id] = _Leader(self._open_channel(leader_id))
                leader.unsent.append(_PendingMarker(ending, led))
                changed[leader_id] = leader
            if not ending.remaining:
                self._done(ending)
        for leader in changed.values():
            self._send(leader)

    def _send(self, leader: _Leader) -> None:
        if leader.is_busy or self._is_closed:
            return
        parts = [part for part in leader.unsent[:MARKERS_PER_REQUEST] if not part.ending.is_cancelled]
        del leader.unsent[:MARKERS_PER_REQUEST]
        if parts:
            leader.is_busy = True
            request = WriteTxnMarkersRequest(markers=[_marker(part) for part in parts])
            leader.channel.send(request).then(lambda result: self._responded(leader, parts, result))
        elif leader.unsent:
            self._send(leader)

    def _responded(self, leader: _Leader, parts: list[_PendingMarker], result: Message | Exception) -> None:
        leader.is_busy = False
        if self._is_closed:
            return
        if isinstance(result, Exception):
            if not leader.has_failed:
                log.warning("cannot send transaction markers, retrying: %s", result)
            leader.has_failed = True
            for part in parts:
                self._retry(part)
        else:
            assert isinstance(result, WriteTxnMarkersResponse)
            leader.has_failed = False
            codes = {
                (marker.producer_id, topic.name, partition.partition_index): partition.error_code
                for marker in result.markers
                for topic in marker.topics
                for partition in topic.partitions
            }
            for part in parts:
                self._written(part, codes)
        self._send(leader)

    def _written(self, part: _PendingMarker, codes: dict[tuple[int, str, int], int]) -> None:
        ending, failed = part.ending, []
        for partition in part.partitions:
            code = codes.get((ending.transaction.producer_id, *partition), errors.UNKNOWN_SERVER_ERROR)
            if code in _DONE:
                ending.remaining.discard(partition)
            elif code == errors.TRANSACTION_COORDINATOR_FENCED:
                log.warning("stopped sending the markers of %s: this coordinator is fenced", ending.transactional_id)
                ending.is_cancelled = True
                return
            else:
                failed.append(partition)
        if failed:
            self._retry(_PendingMarker(ending, failed))
        elif not ending.remaining and not ending.is_cancelled:
            self._done(ending)

    def _retry(self, part: _PendingMarker) -> None:
        self._to_retry.append(part)
        if len(self._to_retry) == 1:
            self._clock.call_later(RETRY_MS, self._retry_all)

    def _retry_all(self) -> None:
        parts, self._to_retry = self._to_retry, []
        if not self._is_closed:
            self._route(parts)


def _marker(part: _PendingMarker) -> Marker:
    transaction = part.ending.transaction
    return Marker(
        producer_id=transaction.producer_id,
        producer_epoch=transaction.producer_epoch,
        transaction_result=transaction.state is TransactionState.PREPARE_COMMIT,
        topics=[
            Marker.WritableTxnMarkerTopic(name=topic, partition_indexes=[index for _, index in rows])
            for topic, rows in groupby(part.partitions, itemgetter(0))
        ],
        coordinator_epoch=part.ending.coordinator_epoch,
        transaction_version=transaction.client_version,
    )
