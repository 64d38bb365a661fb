"""WriteTxnMarkers v1-2: a transaction coordinator ends transactions in partitions that this broker leads (KIP-98).

v2 adds the transaction version, which determines how the producer epoch is checked (KIP-1228).

A partition's result is sent when all in-sync replicas have the marker. A marker for `__consumer_offsets` is appended by
the group coordinator, because it commits or drops the transaction's pending offsets.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from functools import partial
from itertools import filterfalse
from typing import TYPE_CHECKING, Final

from klamm.coordinators.groups import GROUP_METADATA_TOPIC
from klamm.coordinators.runtime.coordinator_record import EndTransaction, Producer
from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from klamm.kproto.formats.control_records import end_of_transaction
from klamm.kproto.messages.write_txn_markers import WriteTxnMarkersRequest, WriteTxnMarkersResponse
from klamm.kproto.request import RequestContext
from klamm.log.partition import validation
from klamm.runtime.reply import Reply, gather, mapped
from klamm.runtime.steps import Pace, Work
from klamm.server.broker import Broker

if TYPE_CHECKING:
    from klamm.coordinators.transactions.markers import Failures
    from klamm.log.partition.partition_log import Appended
    from klamm.server.replication.partition import Partition

Marker = WriteTxnMarkersRequest.WritableTxnMarker
Result = WriteTxnMarkersResponse.WritableTxnMarkerResult
Topic = Result.WritableTxnMarkerTopicResult
Outcomes = dict[tuple[int, str, int], int | Reply[int]]
"""Error codes by (producer id, topic, partition). The successes before the first other result are left out."""

_MARKERS_PER_STEP: Final = 32
_NOT_COORDINATOR: Final = frozenset(
    {errors.COORDINATOR_NOT_AVAILABLE, errors.COORDINATOR_LOAD_IN_PROGRESS, errors.NOT_COORDINATOR}
)


def handle(broker: Broker, context: RequestContext, request: WriteTxnMarkersRequest) -> Work[WriteTxnMarkersResponse]:
    failures = yield from write_markers(broker, request.markers)
    results: dict[int, dict[str, dict[int, Topic.WritableTxnMarkerPartitionResult]]] = {}
    """The results by producer id, topic and partition, so that each is listed once."""
    pace = Pace(256)
    for marker in request.markers:
        for topic in marker.topics:
            for index in topic.partition_indexes:
                code = failures.get((marker.producer_id, topic.name, index), errors.NONE)
                rows = results.setdefault(marker.producer_id, {}).setdefault(topic.name, {})
                rows[index] = Topic.WritableTxnMarkerPartitionResult(partition_index=index, error_code=code)
                if pace.is_over():
                    yield
    return WriteTxnMarkersResponse(markers=[_result(producer_id, topics) for producer_id, topics in results.items()])


def write_markers(broker: Broker, markers: Sequence[Marker]) -> Work[Failures]:
    """Append the markers, wait until they are replicated, and return the errors.

    This broker's own transaction coordinator calls this directly.
    """
    outcomes: Outcomes = {}
    room = _MARKERS_PER_STEP
    for marker in markers:
        for name, indexes in _parts(marker):
            _write(broker, marker, name, indexes, outcomes)
            if (room := room - len(indexes) - 1) <= 0:
                room = _MARKERS_PER_STEP
                broker.replicas.read_done()
                yield
    broker.replicas.read_done()
    return (yield from _failures(broker, outcomes)) if outcomes else {}


def _parts(marker: Marker) -> Iterator[tuple[str, list[int]]]:
    """Split a marker's partitions into (topic, indexes) that fit into one step. Repeated partitions are left out."""
    seen: dict[str, set[int]] = {}
    for topic in marker.topics:
        written, indexes = seen.setdefault(topic.name, set()), topic.partition_indexes
        for start in range(0, len(indexes), _MARKERS_PER_STEP):
            part = list(filterfalse(written.__contains__, dict.fromkeys(indexes[start : start + _MARKERS_PER_STEP])))
            written.update(part)
            yield topic.name, part


def _write(broker: Broker, marker: Marker, topic: str, indexes: list[int], outcomes: Outcomes) -> None:
    """Append a marker to some partitions of one topic, and add the results to `outcomes`."""
    producer_id, epoch, coordinator_epoch = marker.producer_id, marker.producer_epoch, marker.coordinator_epoch
    is_commit, version, now_ms = marker.transaction_result, marker.transaction_version, broker.kafka_clock.time_ms()
    batch = end_of_transaction(producer_id, epoch, coordinator_epoch, is_commit, now_ms)
    led = broker.replicas.led(by_id=False) if producer_id >= 0 and epoch >= 0 else {}
    outcome: int | Reply[int]
    for index in indexes:
        try:
            if (partition := led.get((topic, index))) is None:
                raise _refusal(broker, marker, topic, index)
            partition.log.producers.check_marker(producer_id, epoch, coordinator_epoch, version)
            if topic == GROUP_METADATA_TOPIC:
                end = EndTransaction(Producer(producer_id, epoch), is_commit, coordinator_epoch)
                outcome = mapped(broker.groups.end_transaction(index, end), _leader_code)
            else:
                appended = partition.append(memoryview(bytearray(batch)), now_ms, -1, validation.COORDINATOR)
                is_done = appended.written is None and partition.replication is None
                outcome = errors.NONE if is_done else _replicated(partition, appended)
        except KafkaError as error:
            outcome = error.code
        if outcome or outcomes:  # if a producer has several markers for a partition, the last result counts
            outcomes[producer_id, topic, index] = outcome


def _refusal(broker: Broker, marker: Marker, topic: str, index: int) -> KafkaError:
    """Return the error for a marker without a valid producer, or for a partition that this broker does not lead."""
    try:
        broker.replicas.readable(topic, index)
    except KafkaError:
        return KafkaError(errors.UNKNOWN_TOPIC_OR_PARTITION)  # as in Kafka, even if it exists on other brokers
    is_invalid = marker.producer_id < 0 or marker.producer_epoch < 0
    return KafkaError(errors.INVALID_PRODUCER_EPOCH if is_invalid else errors.NOT_LEADER_OR_FOLLOWER)


def _failures(broker: Broker, outcomes: Outcomes) -> Work[Failures]:
    """Wait for the pending outcomes, at most for `request.timeout.ms`, and return the errors among all outcomes."""
    pending = [outcome for outcome in outcomes.values() if isinstance(outcome, Reply)]
    if pending:
        timer = broker.clock.call_later(broker.config.int("request.timeout.ms"), partial(_expire, pending))
        yield gather(pending)
        timer.cancel()
    return {
        key: code
        for key, outcome in outcomes.items()
        if (code := outcome.result() if isinstance(outcome, Reply) else outcome)
    }


def _leader_code(code: int) -> int:
    """Translate group coordinator errors to NOT_LEADER_OR_FOLLOWER, which makes the transaction coordinator retry."""
    return errors.NOT_LEADER_OR_FOLLOWER if code in _NOT_COORDINATOR else code


def _replicated(partition: Partition, appended: Appended) -> Reply[int]:
    """Return a reply that resolves with an error code once the marker is written and replicated."""
    reply: Reply[int] = Reply()

    def written(error: Exception | None) -> None:
        if error is not None:
            reply.resolve(error.code if isinstance(error, KafkaError) else errors.UNKNOWN_SERVER_ERROR)
        elif partition.replication is None:
            reply.resolve(errors.NONE)
        else:
            partition.when_replicated(appended.last_offset + 1, reply.resolve)

    if appended.written is None:
        written(None)
    else:
        appended.written.then(written)
    return reply


def _expire(pending: list[Reply[int]]) -> None:
    for reply in pending:
        reply.resolve(errors.REQUEST_TIMED_OUT)


def _result(producer_id: int, topics: dict[str, dict[int, Topic.WritableTxnMarkerPartitionResult]]) -> Result:
    rows = [Topic(name=name, partitions=list(partitions.values())) for name, partitions in topics.items()]
    return Result(producer_id=producer_id, topics=rows)
