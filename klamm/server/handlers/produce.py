"""Produce v3-13: append record batches.

v3 brought transactional ids (KIP-98), v7 zstd (KIP-110), v8 record errors and messages (KIP-467), v9 is flexible,
v10 names the current leader (KIP-951), v11 can respond with TRANSACTION_ABORTABLE and v12 adds partitions to the
transaction (KIP-890), v13 names topics by id (KIP-516).

A request with acks=0 has no response; if it fails, the connection is closed, so that its client learns of it.

The most common form of the request is decoded and handled without an object for each of its parts (`read_small`).
"""

from __future__ import annotations

import struct
from collections.abc import Callable
from functools import cache
from typing import Final

from klamm.kproto import compression, errors, records
from klamm.kproto.errors import KafkaError
from klamm.kproto.frame import SCRATCH_BYTES
from klamm.kproto.messages.produce import ProduceRequest, ProduceResponse
from klamm.kproto.request import RequestContext
from klamm.kproto.schema import Message
from klamm.log.partition.partition_log import Appended
from klamm.log.partition.validation import NotOneBatch
from klamm.runtime.reply import Reply
from klamm.runtime.steps import Pace, Work, do_at_once
from klamm.server.broker import Broker
from klamm.server.network.dispatch import AcksZeroError
from klamm.server.replication.current_leader import address_of, current_leader
from klamm.server.replication.partition import Partition
from klamm.server.replication.pending_produce import PendingProduce, Result, accept, must_wait, refuse
from klamm.server.replication.transaction_partitions import Operation

Topic = ProduceResponse.TopicProduceResponse
Requested = ProduceRequest.TopicProduceData.PartitionProduceData

_ZSTD_SINCE: Final = 7
_LEADERS_SINCE: Final = 10
_ABORTABLE_SINCE: Final = 11
_ADDS_SINCE: Final = 12


def handle(
    broker: Broker, context: RequestContext, request: ProduceRequest
) -> ProduceResponse | Reply[Message | None] | Work[ProduceResponse | Reply[Message | None] | None] | None:
    work = _in_steps(broker, context, request)
    # A frame in the scratch buffer is valid only until this returns, and no later one may overtake it.
    return work if _size_at_least(request) > SCRATCH_BYTES else do_at_once(work)


def _size_at_least(request: ProduceRequest) -> int:
    """A lower limit of the size: each partition has at least 6 bytes besides its records."""
    size = 0
    for topic in request.topic_data:
        size += 6 * len(topic.partition_data)
        if size > SCRATCH_BYTES:
            break
        size += sum([len(data.records) for data in topic.partition_data if data.records is not None])
    return size


def _in_steps(
    broker: Broker, context: RequestContext, request: ProduceRequest
) -> Work[ProduceResponse | Reply[Message | None] | None]:
    version, acks = context.api_version, request.acks
    named: dict[tuple[str, bytes], dict[int, Requested]] = {}
    """Each topic and partition once: the last records of a partition count."""
    attributes = set()
    producers: set[tuple[int, int]] = set()
    """Id and epoch of those that write in transactions."""
    looked_at, appended_to = Pace(256), Pace(8)
    for topic in request.topic_data:
        partitions = named.setdefault((topic.name, topic.topic_id), {})
        for data in topic.partition_data:
            partitions[data.index] = data
            bits = _attributes(data.records)
            attributes.add(bits)
            if bits & records.TRANSACTIONAL and data.records is not None:
                producers.add(records.HEADER.unpack_from(data.records)[9:11])
            if looked_at.is_over():
                yield
    refused = _refused_as_a_whole(version, request.transactional_id, attributes)
    if not refused and len(producers) > 1:
        why = "Transactional records contained more than one producer ID"
        return _respond(acks, _all_failed(request, errors.INVALID_PRODUCER_ID_MAPPING, why), broker, context)
    if refused:
        return _respond(acks, _all_failed(request, refused), broker, context)
    now_ms = broker.kafka_clock.time_ms()
    transaction = None if request.transactional_id is None else (request.transactional_id, _operation(version))
    waiting: PendingProduce | None = None
    topics: list[Topic] = []
    for (name, topic_id), partitions in named.items():
        results: list[Result] = []
        for data in partitions.values():
            result = Result(index=data.index, error_code=0, base_offset=-1)
            results.append(result)
            waits = _append(broker, topic_id if version >= 13 else name, data, acks, now_ms, transaction, result)
            if waits is not None:
                if waiting is None:
                    waiting = _pending(broker, context, acks, topics)
                waiting.add(result, *waits)
            if appended_to.is_over():
                broker.replicas.read_done()
                yield
        if results:
            topics.append(Topic(name=name, topic_id=topic_id, partition_responses=results))
    if waiting is not None:
        return waiting.begin(broker.clock, request.timeout_ms)
    return _respond(acks, topics, broker, context)


def _refused_as_a_whole(version: int, transactional_id: str | None, attributes: set[int]) -> int:
    """The error of the whole request, or NONE."""
    if version < _ZSTD_SINCE and any(bits & records.COMPRESSION_MASK == compression.ZSTD for bits in attributes):
        return errors.UNSUPPORTED_COMPRESSION_TYPE
    if transactional_id is None and any(bits & records.TRANSACTIONAL for bits in attributes):
        return errors.TRANSACTIONAL_ID_AUTHORIZATION_FAILED
    return errors.NONE


def _operation(version: int) -> Operation:
    """What the leader requests of the transaction's coordinator before the first batch."""
    if version >= _ADDS_SINCE:
        return Operation.ADD
    return Operation.VERIFY_OR_ABORT if version >= _ABORTABLE_SINCE else Operation.VERIFY


def _attributes(batches: records.RecordBytes | None) -> int:
    """The attributes of the first batch; 0 if its format is not version 2."""
    if batches is None or len(batches) < records.HEADER_SIZE or batches[records.MAGIC_AT] != records.MAGIC:
        return 0
    return batches[records.ATTRIBUTES_AT + 1]


_HEAD: Final = struct.Struct(">BhiB").unpack_from  # length of the transactional id, acks, timeout, number of topics
_PARTITION: Final = struct.Struct(">BiB").unpack_from  # number of partitions, index, first byte of the batch's length
_ONE: Final = 2
"""A compact array of one element."""
_NO_TAGS: Final = bytes(3)
"""The partition, the topic and the request have no tagged fields."""


Small = tuple[str | bytes, bytes, int, int, int, memoryview]
"""Topic name or id, its bytes, partition, acks, timeout, batch."""


def read_small(frame: memoryview, body_at: int, version: int) -> Small | None:
    """A request of a flexible version, without a transaction, for one partition, that has a response; else None."""
    if version < 9:
        return None
    by_id = version >= 13
    try:
        transactional, acks, timeout_ms, topics = _HEAD(frame, body_at)
        if transactional or topics != _ONE or not (acks == -1 or acks == 1):
            return None
        at = body_at + 8
        end = at + 16 if by_id else at + frame[at]
        topic = bytes(frame[at if by_id else at + 1 : end])
        name = topic if by_id else topic.decode()
        partitions, index, low = _PARTITION(frame, end)
        at, size, shift = end + 6, low & 0x7F, 7
        while low > 127 and shift < 28:
            low = frame[at]
            size |= (low & 0x7F) << shift
            at, shift = at + 1, shift + 7
    except (struct.error, IndexError, UnicodeDecodeError):
        return None
    end = at + size - 1
    if partitions != _ONE or low > 127 or size < 2 or len(topic) > 126 or frame[end:] != _NO_TAGS:
        return None
    if size > records.HEADER_SIZE and frame[at + records.ATTRIBUTES_AT + 1] & records.TRANSACTIONAL:
        return None
    return name, topic, index, acks, timeout_ms, frame[at:end]


def handle_small(
    broker: Broker, context: RequestContext, small: Small
) -> ProduceResponse | bytes | Reply[Message | None] | None:
    """Returns the same response as `handle`."""
    topic, topic_bytes, index, acks, timeout_ms, batch = small
    partition = None
    try:
        if isinstance(topic, str):
            partition = broker.replicas.get(topic, index)
        else:
            partition = broker.replicas.by_id(topic, index)
        appended = partition.produce(batch, broker.kafka_clock.time_ms(), acks, broker.runtime)
    except KafkaError as error:
        result = Result(index=index, error_code=0, base_offset=-1)
        refuse(result, error, partition)
        return _respond(acks, _one_topic(topic, result), broker, context)
    if not isinstance(appended, Reply) and not must_wait(partition, appended, acks):
        return _packer(len(topic_bytes), topic is topic_bytes)(topic_bytes, index, appended)
    result = Result(index=index, error_code=0, base_offset=-1)
    if not isinstance(appended, Reply):
        accept(result, appended)
    waiting = _pending(broker, context, acks, _one_topic(topic, result))
    waiting.add(result, partition, appended)
    return waiting.begin(broker.clock, timeout_ms)


def _one_topic(topic: str | bytes, result: Result) -> list[Topic]:
    named = Topic(partition_responses=[result])
    if isinstance(topic, bytes):
        named.topic_id = topic
    else:
        named.name = topic
    return [named]


@cache
def _packer(topic_bytes: int, by_id: bool) -> Callable[[bytes, int, Appended], bytes]:
    """Encodes the response to an append to one partition of a topic whose name or id has that many bytes."""
    # One topic, one partition, index, error code, three numbers, no record errors; then no message, the ends of
    # partition and topic, throttle time, the end of the response.
    if by_id:
        pack = struct.Struct(">B16sBihqqqB8x").pack
        return lambda topic, index, a: pack(
            _ONE, topic, _ONE, index, 0, a.base_offset, a.log_append_time_ms, a.log_start_offset, 1
        )
    pack = struct.Struct(f">BB{topic_bytes}sBihqqqB8x").pack
    return lambda topic, index, a: pack(
        _ONE, topic_bytes + 1, topic, _ONE, index, 0, a.base_offset, a.log_append_time_ms, a.log_start_offset, 1
    )


def _append(
    broker: Broker,
    topic: str | bytes,
    requested: Requested,
    acks: int,
    now_ms: int,
    transaction: tuple[str, Operation] | None,
    result: Result,
) -> tuple[Partition, Appended | Reply[Appended]] | None:
    """Append one partition's batches and fill in its result; returns what the response must wait for, if anything.

    `transaction`: the transactional id and what its coordinator is asked for.
    """
    partition = None
    try:
        replicas = broker.replicas
        if isinstance(topic, bytes):
            partition = replicas.by_id(topic, requested.index)
        else:
            partition = replicas.get(topic, requested.index)
        if acks not in (-1, 0, 1):
            raise KafkaError(errors.INVALID_REQUIRED_ACKS)
        if requested.records is None:
            raise NotOneBatch("a partition without records")
        assert isinstance(requested.records, memoryview)  # a view of the frame, which may be written to
        if transaction is not None and _attributes(requested.records) & records.TRANSACTIONAL:
            appended = broker.verification.produce(partition, *transaction, requested.records, acks)
        else:
            appended = partition.produce(requested.records, now_ms, acks, broker.runtime)
    except KafkaError as error:
        refuse(result, error, partition)
        return None
    if isinstance(appended, Reply):
        return partition, appended
    accept(result, appended)
    return (partition, appended) if must_wait(partition, appended, acks) else None


def _pending(broker: Broker, context: RequestContext, acks: int, topics: list[Topic]) -> PendingProduce:
    """`topics` must have all results when the response is created."""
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
    if acks:
        response = ProduceResponse(responses=topics)
        if context.api_version >= _LEADERS_SINCE:
            _name_leaders(response, broker, context)
        return response
    for topic in topics:
        for result in topic.partition_responses:
            if result.error_code:
                raise AcksZeroError(f"produce with acks=0 failed: {errors.name_of(result.error_code)}")
    return None


def _name_leaders(response: ProduceResponse, broker: Broker, context: RequestContext) -> None:
    """Name the current leaders of partitions that this broker does not lead (KIP-951)."""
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
