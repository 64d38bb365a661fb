"""Produce v3-13: append record batches.

- v3 adds transactional ids (KIP-98).
- v7 allows zstd compression (KIP-110).
- v8 reports errors for individual records, and error messages (KIP-467).
- v9 is the first flexible version.
- v10 names the current leader in the response (KIP-951).
- v11 can return TRANSACTION_ABORTABLE (KIP-890).
- v12 adds the partitions to the transaction implicitly (KIP-890).
- v13 identifies topics by id (KIP-516).

A request with acks=0 gets no response. If it fails, the connection is closed so that the client notices.

Native code serves most requests before they reach this module (`network/produce_shortcut.py`), and this module is its
reference. A batch goes from `_append` to `Partition.produce`, and from there to `append_as_leader`.
"""

from __future__ import annotations

from typing import Final

from klamm.kproto import compression, errors, records
from klamm.kproto.errors import KafkaError
from klamm.kproto.frame import SCRATCH_BYTES
from klamm.kproto.messages.produce import ProduceRequest, ProduceResponse
from klamm.kproto.records import BatchHeader
from klamm.kproto.request import RequestContext
from klamm.kproto.schema import Message, RecordBytes
from klamm.log.partition.partition_log import Appended
from klamm.log.partition.validation import NotOneBatch
from klamm.runtime.reply import Reply
from klamm.runtime.steps import Pace, Work, run_to_completion
from klamm.server.broker import Broker
from klamm.server.network.dispatch import AcksZeroError
from klamm.server.replication.current_leader import address_of, current_leader
from klamm.server.replication.partition import Partition
from klamm.server.replication.pending_produce import PendingProduce, Result, accept, must_wait, refuse
from klamm.server.replication.transaction_partitions import TransactionOperation
from klamm.server.replication.transaction_verification import producer_of
from klamm.tuples import NamedTuple

Topic = ProduceResponse.TopicProduceResponse
Response = ProduceResponse | Reply[Message | None] | None

_ZSTD_SINCE: Final = 7
_LEADERS_SINCE: Final = 10
_ABORTABLE_SINCE: Final = 11
ADDS_SINCE: Final = 12
IDS_SINCE: Final = 13
_VALID_ACKS: Final = (-1, 0, 1)
_PARTITION_BYTES_MIN: Final = 6
"""The bytes that a partition takes in a request, besides its records."""
_VERIFIED_AT_ONCE: Final = 128


class _Write(NamedTuple):
    """One partition's entry in a request.

    `topic` is the topic's name, or from v13 on its id. `header` is None unless `batch` begins with a version 2 header.
    """

    topic: str | bytes
    partition_index: int
    batch: RecordBytes | None
    header: BatchHeader | None


class _Contents:
    """A request's writes, and the facts about its batches that can fail the whole request."""

    __slots__ = ("has_zstd", "transactional_producers", "writes")

    def __init__(self) -> None:
        self.writes: dict[str | bytes, dict[int, _Write]] = {}
        """The writes by topic and partition index. If a partition is listed twice, only its last entry is used."""
        self.has_zstd = False
        self.transactional_producers: set[tuple[int, int]] = set()
        """The producer id and epoch of each transactional batch."""


# C twin: `serve_request` in native/produce.c.
def handle(broker: Broker, context: RequestContext, request: ProduceRequest) -> Response | Work[Response]:
    work = _handle_in_steps(broker, context, request)
    if _is_large(request):
        return work
    # A small frame may be in the shared scratch buffer, which is valid only until this returns. So finish it now, which
    # also keeps later requests from overtaking it.
    return run_to_completion(work)


def _is_large(request: ProduceRequest) -> bool:
    """Return whether the request is certainly larger than the scratch buffer."""
    size = 0
    for topic in request.topic_data:
        for data in topic.partition_data:
            size += _PARTITION_BYTES_MIN + len(data.records or b"")
            if size > SCRATCH_BYTES:
                return True
    return False


def _handle_in_steps(broker: Broker, context: RequestContext, request: ProduceRequest) -> Work[Response]:
    version, acks = context.api_version, request.acks
    contents = yield from _read_contents(request, version)
    failed_topics = _refuse_as_a_whole(request, version, contents)
    if failed_topics is not None:
        return _respond(acks, failed_topics, broker, context)
    now_ms = broker.kafka_clock.time_ms()
    needs_verification = False
    if contents.transactional_producers:
        needs_verification = not _verify_together(broker, version, request, contents)
    topics: list[Topic] = []
    pending: PendingProduce | None = None
    pace = Pace(8)
    for topic, writes in contents.writes.items():
        results: list[Result] = []
        for write in writes.values():
            result = Result(index=write.partition_index, error_code=errors.NONE, base_offset=-1)
            results.append(result)
            partition = None
            try:
                partition = _leader_replica(broker, write)
                appended = _append(broker, version, request, partition, write, now_ms, needs_verification)
            except KafkaError as error:
                refuse(result, error, partition)
            else:
                if isinstance(appended, Reply):
                    is_delayed = True
                else:
                    accept(result, appended)
                    is_delayed = must_wait(partition, appended, acks)
                if is_delayed:
                    if pending is None:
                        # It reads `topics` only after `begin`, when this loop has completed the list.
                        pending = _pending(broker, context, acks, topics)
                    pending.add(result, partition, appended)
            if pace.is_over():
                broker.replicas.read_done()
                yield
        if results:
            topics.append(_topic_response(topic, results))
    # Wake the waiting fetches, because this step may run outside a socket read.
    broker.runtime.steps.queue(broker.replicas.read_done)
    if pending is not None:
        return pending.begin(broker.clock, request.timeout_ms)
    return _respond(acks, topics, broker, context)


def _read_contents(request: ProduceRequest, version: int) -> Work[_Contents]:
    contents = _Contents()
    pace = Pace(256)
    for topic_data in request.topic_data:
        topic = topic_data.topic_id if version >= IDS_SINCE else topic_data.name
        writes = contents.writes.setdefault(topic, {})
        for data in topic_data.partition_data:
            header = _header_of(data.records)
            writes[data.index] = _Write(topic, data.index, data.records, header)
            if header is not None and header.compression == compression.ZSTD:
                contents.has_zstd = True
            if header is not None and header.is_transactional:
                contents.transactional_producers.add((header.producer_id, header.producer_epoch))
            if pace.is_over():
                yield
    return contents


def _header_of(batch: RecordBytes | None) -> BatchHeader | None:
    if batch is None or len(batch) < records.HEADER_SIZE or batch[records.MAGIC_AT] != records.MAGIC:
        return None
    return records.read_header(batch)


def _refuse_as_a_whole(request: ProduceRequest, version: int, contents: _Contents) -> list[Topic] | None:
    """Return the response's topics if an error fails the whole request, and otherwise None."""
    if contents.has_zstd and version < _ZSTD_SINCE:
        return _all_failed(request, errors.UNSUPPORTED_COMPRESSION_TYPE)
    if contents.transactional_producers and request.transactional_id is None:
        return _all_failed(request, errors.TRANSACTIONAL_ID_AUTHORIZATION_FAILED)
    if len(contents.transactional_producers) > 1:
        message = "Transactional records contained more than one producer ID"
        return _all_failed(request, errors.INVALID_PRODUCER_ID_MAPPING, message)
    return None


def _verify_together(broker: Broker, version: int, request: ProduceRequest, contents: _Contents) -> bool:
    """Verify a request's transactional batches together if that needs no waiting. Return whether all are verified."""
    assert request.transactional_id is not None
    by_topic = contents.writes
    if len(by_topic) > _VERIFIED_AT_ONCE or sum(map(len, by_topic.values())) > _VERIFIED_AT_ONCE:
        return False
    if request.acks not in _VALID_ACKS:
        return False
    led = broker.replicas.led(by_id=version >= IDS_SINCE)
    to_verify = []
    for writes in by_topic.values():
        for write in writes.values():
            header = write.header
            if header is None or not header.is_transactional:
                continue
            partition = led.get((write.topic, write.partition_index))
            if partition is None:
                return False
            to_verify.append((partition, producer_of(header)))
    return broker.verification.verify_now(request.transactional_id, _operation(version), to_verify)


def _operation(version: int) -> TransactionOperation:
    """Return whether the transaction coordinator must add the partition to the transaction, or only verify it.

    The leader asks the coordinator for this operation before it appends the transaction's first batch.
    """
    if version >= ADDS_SINCE:
        return TransactionOperation.ADD
    return TransactionOperation.VERIFY_OR_ABORT if version >= _ABORTABLE_SINCE else TransactionOperation.VERIFY


def _leader_replica(broker: Broker, write: _Write) -> Partition:
    """Return the partition of a write. Raises KafkaError if it is unknown, or if this broker does not lead it."""
    if isinstance(write.topic, bytes):
        return broker.replicas.by_id(write.topic, write.partition_index)
    return broker.replicas.get(write.topic, write.partition_index)


def _append(
    broker: Broker,
    version: int,
    request: ProduceRequest,
    partition: Partition,
    write: _Write,
    now_ms: int,
    needs_verification: bool,
) -> Appended | Reply[Appended]:
    """Append one partition's batch. Return a reply if it must first be verified or validated. Raises KafkaError.

    `needs_verification` is whether the coordinator has yet to confirm the request's transactional batches.
    """
    acks = request.acks
    if acks not in _VALID_ACKS:
        raise KafkaError(errors.INVALID_REQUIRED_ACKS)
    if write.batch is None:
        raise NotOneBatch("a partition without records")
    assert isinstance(write.batch, memoryview)  # a writable view of the frame
    if needs_verification and write.header is not None and write.header.is_transactional:
        assert request.transactional_id is not None  # see `_refuse_as_a_whole`
        return broker.verification.produce(partition, request.transactional_id, _operation(version), write.batch, acks)
    return partition.produce(write.batch, now_ms, acks, broker.runtime)


def _topic_response(topic: str | bytes, results: list[Result]) -> Topic:
    if isinstance(topic, bytes):
        return Topic(topic_id=topic, partition_responses=results)
    return Topic(name=topic, partition_responses=results)


def _pending(broker: Broker, context: RequestContext, acks: int, topics: list[Topic]) -> PendingProduce:
    """Create the `PendingProduce` that sends a delayed response.

    The response is built from `topics`, so the caller must have added all results to `topics` before the wait ends.
    """
    return PendingProduce(acks, lambda: _respond(acks, topics, broker, context), broker.replicas.read_done)


def _all_failed(request: ProduceRequest, code: int, message: str | None = None) -> list[Topic]:
    return [
        Topic(
            name=topic.name,
            topic_id=topic.topic_id,
            partition_responses=[
                Result(index=p.index, error_code=code, base_offset=-1, error_message=message)
                for p in topic.partition_data
            ],
        )
        for topic in request.topic_data
    ]


def _respond(acks: int, topics: list[Topic], broker: Broker, context: RequestContext) -> ProduceResponse | None:
    """Build the response. With acks=0 there is none, and an error raises AcksZeroError."""
    if acks != 0:
        response = ProduceResponse(responses=topics)
        name_leaders(response, broker, context)
        return response
    for topic in topics:
        for result in topic.partition_responses:
            if result.error_code:
                raise AcksZeroError(f"produce with acks=0 failed: {errors.name_of(result.error_code)}")
    return None


def name_leaders(response: ProduceResponse, broker: Broker, context: RequestContext) -> None:
    """Add the current leader to the response for each partition that this broker does not lead (KIP-951)."""
    if context.api_version < _LEADERS_SINCE:
        return
    nodes: dict[int, ProduceResponse.NodeEndpoint] = {}
    for topic in response.responses:
        for result in topic.partition_responses:
            if result.error_code != errors.NOT_LEADER_OR_FOLLOWER:
                continue
            image = broker.replicas.image
            leader_id, leader_epoch = current_leader(image, topic.name or topic.topic_id, result.index)
            result.current_leader = Result.LeaderIdAndEpoch(leader_id=leader_id, leader_epoch=leader_epoch)
            address = address_of(image, leader_id, context)
            if address is not None:
                nodes[leader_id] = ProduceResponse.NodeEndpoint(**address._asdict())
    response.node_endpoints = list(nodes.values())
