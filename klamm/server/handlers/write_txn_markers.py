"""WriteTxnMarkers v1-2: a transaction coordinator ends transactions in partitions that this broker leads (KIP-98).

v2 adds the transaction version, which determines how the producer epoch is checked (KIP-1228).

A partition's result is sent when all in-sync replicas have the marker. A marker for `__consumer_offsets` is appended by
the group coordinator, because it commits or drops the transaction's pending offsets.
"""

from __future__ import annotations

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
    from klamm.log.partition.partition_log import Appended
    from klamm.server.replication.partition import Partition

Marker = WriteTxnMarkersRequest.WritableTxnMarker
Result = WriteTxnMarkersResponse.WritableTxnMarkerResult
Topic = Result.WritableTxnMarkerTopicResult
Codes = dict[tuple[str, int], int | Reply[int]]
"""Error codes by (topic, partition)."""

_NOT_COORDINATOR: Final = frozenset(
    {errors.COORDINATOR_NOT_AVAILABLE, errors.COORDINATOR_LOAD_IN_PROGRESS, errors.NOT_COORDINATOR}
)


def handle(broker: Broker, context: RequestContext, request: WriteTxnMarkersRequest) -> Work[WriteTxnMarkersResponse]:
    results: dict[int, Codes] = {}
    """The error codes for each producer id."""
    pace = Pace()
    for marker in request.markers:
        codes: Codes = {}
        for topic in marker.topics:
            for index in topic.partition_indexes:
                if (topic.name, index) not in codes:
                    codes[topic.name, index] = _write(broker, marker, topic.name, index)
                if pace.is_over():
                    broker.replicas.read_done()
                    yield
        if codes:
            results.setdefault(marker.producer_id, {}).update(codes)
    broker.replicas.read_done()
    pending = [code for codes in results.values() for code in codes.values() if isinstance(code, Reply)]
    if pending:
        timer = broker.clock.call_later(broker.config.int("request.timeout.ms"), partial(_expire, pending))
        yield gather(pending)
        timer.cancel()
    return WriteTxnMarkersResponse(markers=[_result(producer_id, codes) for producer_id, codes in results.items()])


def _write(broker: Broker, marker: Marker, topic: str, index: int) -> int | Reply[int]:
    """Append a marker to one partition. Returns an error code."""
    try:
        broker.replicas.readable(topic, index)
    except KafkaError:
        return errors.UNKNOWN_TOPIC_OR_PARTITION  # as in Kafka, even if it exists on other brokers
    if marker.producer_id < 0 or marker.producer_epoch < 0:
        return errors.INVALID_PRODUCER_EPOCH
    producer = Producer(marker.producer_id, marker.producer_epoch)
    is_commit, coordinator_epoch = marker.transaction_result, marker.coordinator_epoch
    try:
        partition = broker.replicas.get(topic, index)
        partition.log.producers.check_marker(*producer, coordinator_epoch, marker.transaction_version)
        if topic == GROUP_METADATA_TOPIC:
            ended = broker.groups.end_transaction(index, EndTransaction(producer, is_commit, coordinator_epoch))
            return mapped(ended, _leader_code)
        now_ms = broker.kafka_clock.time_ms()
        batch = end_of_transaction(*producer, coordinator_epoch, is_commit, now_ms)
        appended = partition.append(memoryview(bytearray(batch)), now_ms, origin=validation.COORDINATOR)
    except KafkaError as error:
        return error.code
    if appended.written is None and partition.replication is None:
        return errors.NONE
    return _replicated(partition, appended)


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


def _result(producer_id: int, codes: Codes) -> Result:
    topics: dict[str, Topic] = {}
    for (name, index), code in codes.items():
        topic = topics.setdefault(name, Topic(name=name, partitions=[]))
        value = code.result() if isinstance(code, Reply) else code
        topic.partitions.append(Topic.WritableTxnMarkerPartitionResult(partition_index=index, error_code=value))
    return Result(producer_id=producer_id, topics=list(topics.values()))
