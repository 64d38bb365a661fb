"""WriteTxnMarkers v1-2: a transaction coordinator ends transactions in partitions that this broker leads (KIP-98).

v2 adds the transaction version, which determines how the producer epoch is checked (KIP-1228).

A partition's result is sent when all in-sync replicas have the marker. A marker for `__consumer_offsets` is appended by
the group coordinator, because it commits or drops the transaction's pending offsets.
"""

from __future__ import annotations

from collections.abc import Sequence
from functools import partial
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
    outcomes: dict[tuple[int, str, int], int | Reply[int]] = {}
    """The results from the first error or pending write on. Usually there is none."""
    count = 0
    for marker in markers:
        producer_id, now_ms = marker.producer_id, broker.kafka_clock.time_ms()
        batch = end_of_transaction(
            producer_id, marker.producer_epoch, marker.coordinator_epoch, marker.transaction_result, now_ms
        )
        written: set[tuple[str, int]] = set()
        for topic in marker.topics:
            name = topic.name
            for index in topic.partition_indexes:
                if (key := (name, index)) not in written:
                    written.add(key)
                    # If a producer has several markers for a partition, the last result counts.
                    if (outcome := _write(broker, marker, name, index, batch, now_ms)) or outcomes:
                        outcomes[producer_id, name, index] = outcome
                if not (count := count + 1) % _MARKERS_PER_STEP:
                    broker.replicas.read_done()
                    yield
        if not written and not (count := count + 1) % _MARKERS_PER_STEP:
            yield
    broker.replicas.read_done()
    return (yield from _failures(broker, outcomes)) if outcomes else {}


def _write(broker: Broker, marker: Marker, topic: str, index: int, batch: bytes, now_ms: int) -> int | Reply[int]:
    """Append a marker to one partition. Returns an error code."""
    producer_id, epoch = marker.producer_id, marker.producer_epoch
    try:
        partition = broker.replicas.get(topic, index)
    except KafkaError as error:
        try:
            broker.replicas.readable(topic, index)
        except KafkaError:
            return errors.UNKNOWN_TOPIC_OR_PARTITION  # as in Kafka, even if it exists on other brokers
        return errors.INVALID_PRODUCER_EPOCH if producer_id < 0 or epoch < 0 else error.code
    if producer_id < 0 or epoch < 0:
        return errors.INVALID_PRODUCER_EPOCH
    try:
        partition.log.producers.check_marker(producer_id, epoch, marker.coordinator_epoch, marker.transaction_version)
        if topic == GROUP_METADATA_TOPIC:
            end = EndTransaction(Producer(producer_id, epoch), marker.transaction_result, marker.coordinator_epoch)
            return mapped(broker.groups.end_transaction(index, end), _leader_code)
        appended = partition.append(memoryview(bytearray(batch)), now_ms, -1, validation.COORDINATOR)
    except KafkaError as error:
        return error.code
    if appended.written is None and partition.replication is None:
        return errors.NONE
    return _replicated(partition, appended)


def _failures(broker: Broker, outcomes: dict[tuple[int, str, int], int | Reply[int]]) -> Work[Failures]:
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
