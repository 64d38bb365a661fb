"""Sends transaction markers (WriteTxnMarkers) to partition leaders, retrying until all are written.

At most one request per broker is in flight. Markers that become due meanwhile are batched into the next request. The
markers for this broker's own partitions are queued in the same way, but are written without a request.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterable, Mapping, Sequence
from functools import partial
from itertools import groupby
from operator import itemgetter
from typing import TYPE_CHECKING, Final, Protocol, TypeAlias

from klamm.coordinators.transactions.transaction import Transaction, TransactionState, by_topic
from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from klamm.kproto.messages.write_txn_markers import WriteTxnMarkersRequest, WriteTxnMarkersResponse
from klamm.kproto.request import TopicPartition
from klamm.kproto.schema import Message
from klamm.runtime.reply import Reply
from klamm.system.collector import without_frames
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from klamm.metadata.image.image import MetadataImage
    from klamm.runtime.runtime import Runtime
    from klamm.runtime.steps import Work

log = logging.getLogger(__name__)

Marker = WriteTxnMarkersRequest.WritableTxnMarker
Failures: TypeAlias = Mapping[tuple[int, str, int], int]
"""The error codes of the markers that were not written, by (producer id, topic, partition)."""

RETRY_MS: Final = 50.0
MARKERS_PER_REQUEST: Final = 500
_TOPIC: Final = itemgetter(0)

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


class LocalLeader(NamedTuple):
    """The broker that the coordinator runs on. `write` appends markers to its partitions."""

    node_id: int
    write: Callable[[Sequence[Marker]], Work[Failures]]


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
    """The marker queue and connection for one broker. The local broker has no connection."""

    def __init__(self, channel: MarkerChannel | None) -> None:
        self.channel = channel
        self.unsent: list[_PendingMarker] = []
        self.is_busy = False
        self.has_failed = False

    def take(self) -> list[_PendingMarker]:
        """Remove the markers for the next request from the queue, and return those that are still needed."""
        parts = [part for part in self.unsent[:MARKERS_PER_REQUEST] if not part.ending.is_cancelled]
        del self.unsent[:MARKERS_PER_REQUEST]
        return parts


class TransactionMarkers:
    """Sends the markers of all transactions that this broker coordinates."""

    def __init__(
        self,
        runtime: Runtime,
        image: Callable[[], MetadataImage],
        open_channel: Callable[[int], MarkerChannel],
        local: LocalLeader | None,
        done: Callable[[EndingTransaction], None],
    ) -> None:
        """Create a sender with no pending markers.

        `done` is called when all of a transaction's markers are written, possibly from within `begin`.
        """
        self._clock, self._steps, self._image = runtime.clock, runtime.steps, image
        self._open_channel, self._local, self._done = open_channel, local, done
        self._leaders: dict[int, _Leader] = {} if local is None else {local.node_id: _Leader(None)}
        self._to_retry: list[_PendingMarker] = []
        self._is_closed = False

    def begin(self, ending: EndingTransaction) -> None:
        """Send the markers of a transaction."""
        self._route([_PendingMarker(ending, sorted(ending.remaining))])

    def close(self) -> None:
        self._is_closed = True
        for leader in self._leaders.values():
            if leader.channel is not None:
                leader.channel.close()

    def _route(self, parts: Iterable[_PendingMarker]) -> None:
        """Queue markers for their partitions' current leaders, and send them."""
        changed: dict[int, _Leader] = {}
        for ending, partitions in parts:
            if ending.is_cancelled:
                continue
            topics = self._image().topics.by_name
            by_leader: dict[int, list[TopicPartition]] = {}
            for name, rows in groupby(partitions, _TOPIC):
                known = topics[name].partitions if name in topics else {}
                for partition in rows:
                    _, index = partition
                    if (state := known.get(index)) is None:
                        ending.remaining.discard(partition)  # the topic was deleted
                    else:
                        by_leader.setdefault(state.leader, []).append(partition)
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
        if leader.is_busy or self._is_closed or not leader.unsent:
            return
        if leader.channel is None:
            # Defer the write: the coordinator is in the middle of a command, and its client should get the response
            # first. The scheduler runs all steps in one turn, so the markers precede the clients' next requests.
            leader.is_busy = True
            self._steps.queue(partial(self._write_here, leader))
        elif parts := leader.take():
            leader.is_busy = True
            request = WriteTxnMarkersRequest(markers=[_marker(part) for part in parts])
            reply = leader.channel.send(request).map(partial(_failures, parts))
            reply.then(partial(self._responded, leader, parts))
        else:
            self._send(leader)

    def _write_here(self, leader: _Leader) -> None:
        """Write the markers of all transactions that have ended in the last event loop iteration."""
        assert self._local is not None
        if self._is_closed:
            return
        parts = leader.take()
        result: Failures | Reply[Failures] | Exception
        try:
            result = self._steps.begin(self._local.write([_marker(part) for part in parts]))
        except Exception as error:
            result = without_frames(error)
        if isinstance(result, Reply):
            result.then(partial(self._responded, leader, parts))
        else:
            self._responded(leader, parts, result)

    def _responded(self, leader: _Leader, parts: list[_PendingMarker], result: Failures | Exception) -> None:
        leader.is_busy = False
        if self._is_closed:
            return
        if isinstance(result, Exception):
            if not leader.has_failed and isinstance(result, KafkaError):
                log.warning("cannot send transaction markers, retrying: %s", result)
            elif not leader.has_failed:
                log.error("cannot write transaction markers, retrying", exc_info=result)
            leader.has_failed = True
            for part in parts:
                self._retry(part)
        else:
            leader.has_failed = False
            for part in parts:
                self._written(part, result)
        self._send(leader)

    def _written(self, part: _PendingMarker, failures: Failures) -> None:
        ending = part.ending
        if failures:
            self._retry_failed(part, failures)
        else:
            ending.remaining.difference_update(part.partitions)
        if not ending.remaining and not ending.is_cancelled:
            self._done(ending)

    def _retry_failed(self, part: _PendingMarker, failures: Failures) -> None:
        """Retry the partitions that still need the marker, and remove the others from the transaction's `remaining`."""
        ending, failed = part.ending, []
        for partition in part.partitions:
            code = failures.get((ending.transaction.producer_id, *partition), errors.NONE)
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

    def _retry(self, part: _PendingMarker) -> None:
        self._to_retry.append(part)
        if len(self._to_retry) == 1:
            self._clock.call_later(RETRY_MS, self._retry_all)

    def _retry_all(self) -> None:
        parts, self._to_retry = self._to_retry, []
        if not self._is_closed:
            self._route(parts)


def _failures(parts: list[_PendingMarker], response: Message) -> Failures:
    """Return the errors in a leader's response. A partition that the response omits has failed too."""
    assert isinstance(response, WriteTxnMarkersResponse)
    codes = {
        (marker.producer_id, topic.name, partition.partition_index): partition.error_code
        for marker in response.markers
        for topic in marker.topics
        for partition in topic.partitions
    }
    keys = [(ending.transaction.producer_id, *partition) for ending, partitions in parts for partition in partitions]
    return {key: code for key in keys if (code := codes.get(key, errors.UNKNOWN_SERVER_ERROR))}


def _marker(part: _PendingMarker) -> Marker:
    transaction = part.ending.transaction
    return Marker(
        producer_id=transaction.producer_id,
        producer_epoch=transaction.producer_epoch,
        transaction_result=transaction.state is TransactionState.PREPARE_COMMIT,
        topics=[
            Marker.WritableTxnMarkerTopic(name=topic, partition_indexes=indexes)
            for topic, indexes in by_topic(part.partitions)
        ],
        coordinator_epoch=part.ending.coordinator_epoch,
        transaction_version=transaction.client_version,
    )
