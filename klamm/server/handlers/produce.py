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

A request takes one of three code paths. Native code serves most requests before they reach this module
(`network/produce_shortcut.py`). `read_small` and `handle_small` serve single-topic requests without building message
objects. `handle` serves all other requests.
"""

from __future__ import annotations

import struct
from functools import partial
from typing import Any, Final

from klamm.kproto import compression, errors, records
from klamm.kproto.errors import KafkaError
from klamm.kproto.frame import SCRATCH_BYTES
from klamm.kproto.messages.produce import ProduceRequest, ProduceResponse
from klamm.kproto.request import RequestContext
from klamm.kproto.schema import Message
from klamm.log.partition.partition_log import Appended
from klamm.log.partition.validation import NotOneBatch
from klamm.runtime.reply import Reply
from klamm.runtime.steps import Pace, Work, run_to_completion
from klamm.server.broker import Broker
from klamm.server.network.dispatch import AcksZeroError
from klamm.server.replication.current_leader import address_of, current_leader
from klamm.server.replication.partition import Partition
from klamm.server.replication.pending_produce import (
    FollowerWait,
    PendingProduce,
    Result,
    accept,
    must_wait,
    refuse,
)
from klamm.server.replication.transaction_partitions import TransactionOperation
from klamm.server.replication.transaction_verification import producer_of
from klamm.system.collector import without_frames

Topic = ProduceResponse.TopicProduceResponse
Requested = ProduceRequest.TopicProduceData.PartitionProduceData

_ZSTD_SINCE: Final = 7
_FLEXIBLE_SINCE: Final = 9
_LEADERS_SINCE: Final = 10
_ABORTABLE_SINCE: Final = 11
ADDS_SINCE: Final = 12
_IDS_SINCE: Final = 13
_VERIFIED_AT_ONCE: Final = 128


def handle(
    broker: Broker, context: RequestContext, request: ProduceRequest
) -> ProduceResponse | Reply[Message | None] | Work[ProduceResponse | Reply[Message | None] | None] | None:
    work = _in_steps(broker, context, request)
    # A small frame may be in the shared scratch buffer, which is valid only until this returns. So finish it now, which
    # also keeps later requests from overtaking it.
    return work if _size_at_least(request) > SCRATCH_BYTES else run_to_completion(work)


def _size_at_least(request: ProduceRequest) -> int:
    """Return a lower bound for the request's size. Each partition takes at least 6 bytes besides its records."""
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
    by_topic: dict[tuple[str, bytes], dict[int, Requested]] = {}
    """The partitions by topic, without duplicates. If a partition is listed twice, only its last entry is used."""
    attributes = set()
    producers: set[tuple[int, int]] = set()
    """The (id, epoch) of the producers of transactional batches."""
    scan_pace, append_pace = Pace(256), Pace(8)
    for topic in request.topic_data:
        partitions = by_topic.setdefault((topic.name, topic.topic_id), {})
        for data in topic.partition_data:
            partitions[data.index] = data
            bits = _attributes(data.records)
            attributes.add(bits)
            if bits & records.TRANSACTIONAL and data.records is not None:
                producers.add(records.HEADER.unpack_from(data.records)[9:11])
            if scan_pace.is_over():
                yield
    refused = _refused_as_a_whole(version, request.transactional_id, attributes)
    if not refused and len(producers) > 1:
        message = "Transactional records contained more than one producer ID"
        return _respond(acks, _all_failed(request, errors.INVALID_PRODUCER_ID_MAPPING, message), broker, context)
    if refused:
        return _respond(acks, _all_failed(request, refused), broker, context)
    now_ms = broker.kafka_clock.time_ms()
    transaction = None if request.transactional_id is None else (request.transactional_id, _operation(version))
    if transaction and producers and -1 <= acks <= 1 and _verify_in_advance(broker, version, transaction[0], by_topic):
        transaction = None  # `_append` need not ask again
    waiting: PendingProduce | None = None
    topics: list[Topic] = []
    for (name, topic_id), partitions in by_topic.items():
        results: list[Result] = []
        for data in partitions.values():
            result = Result(index=data.index, error_code=0, base_offset=-1)
            results.append(result)
            appended = _append(broker, topic_id if version >= _IDS_SINCE else name, data, acks, now_ms, transaction)
            if (waits := _settle(result, *appended, acks)) is not None:
                if waiting is None:
                    waiting = _pending(broker, context, acks, topics)
                waiting.add(result, *waits)
            if append_pace.is_over():
                broker.replicas.read_done()
                yield
        if results:
            topics.append(Topic(name=name, topic_id=topic_id, partition_responses=results))
    # Wake the waiting fetches, because this step may run outside a socket read.
    broker.runtime.steps.queue(broker.replicas.read_done)
    if waiting is not None:
        return waiting.begin(broker.clock, request.timeout_ms)
    return _respond(acks, topics, broker, context)


def _verify_in_advance(
    broker: Broker, version: int, transactional_id: str, by_topic: dict[tuple[str, bytes], dict[int, Requested]]
) -> bool:
    """Verify a request's transactional batches together if that needs no waiting. Return whether all are verified."""
    if len(by_topic) > _VERIFIED_AT_ONCE or sum(map(len, by_topic.values())) > _VERIFIED_AT_ONCE:
        return False
    by_id = version >= _IDS_SINCE
    led = broker.replicas.led(by_id=by_id)
    writes = [
        (led.get((topic_id if by_id else name, index)), producer_of(data.records))
        for (name, topic_id), partitions in by_topic.items()
        for index, data in partitions.items()
        if data.records is not None and _attributes(data.records) & records.TRANSACTIONAL
    ]
    here = [(partition, producer) for partition, producer in writes if partition is not None]
    return len(here) == len(writes) and broker.verification.verify_now(transactional_id, _operation(version), here)


def _refused_as_a_whole(version: int, transactional_id: str | None, attributes: set[int]) -> int:
    """Return the error code that fails the whole request, or NONE."""
    if version < _ZSTD_SINCE and any(bits & records.COMPRESSION_MASK == compression.ZSTD for bits in attributes):
        return errors.UNSUPPORTED_COMPRESSION_TYPE
    if transactional_id is None and any(bits & records.TRANSACTIONAL for bits in attributes):
        return errors.TRANSACTIONAL_ID_AUTHORIZATION_FAILED
    return errors.NONE


def _operation(version: int) -> TransactionOperation:
    """Return whether the transaction coordinator must add the partition to the transaction, or only verify it.

    The leader asks the coordinator for this operation before it appends the transaction's first batch.
    """
    if version >= ADDS_SINCE:
        return TransactionOperation.ADD
    return TransactionOperation.VERIFY_OR_ABORT if version >= _ABORTABLE_SINCE else TransactionOperation.VERIFY


def _attributes(batches: records.RecordBytes | None) -> int:
    """Return the low byte of the first batch's attributes, or 0 if the batch is not in format version 2."""
    if batches is None or len(batches) < records.HEADER_SIZE or batches[records.MAGIC_AT] != records.MAGIC:
        return 0
    return batches[records.ATTRIBUTES_AT + 1]


_HEAD: Final = struct.Struct(">hiBB").unpack_from
"""Unpacks acks, the timeout, the topic count, and the first topic name's length."""
_OLD_HEAD: Final = struct.Struct(">hiih").unpack_from
_PARTITION: Final = struct.Struct(">iBB").unpack_from  # the index, and the first two bytes of the varint batch length
_OLD_PARTITION: Final = struct.Struct(">ii").unpack_from
_TRANSACTION: Final = struct.Struct(">16xB5xB20x10s").unpack_from
"""Unpacks a batch's format version, the low byte of its attributes, and its producer id and epoch."""
_RESULT: Final = struct.Struct(">i2xqqq6s").pack
_RESULT_FORMS: Final = [(22, b"")] * 5 + [(30, b"")] * 3 + [(36, b"\0\0\0\0\xff\xff")] + [(33, b"\1")] * 5
"""How a partition's result is encoded in each API version.

Each entry has the number of bytes of `_RESULT` that the version uses, and the bytes that encode "no record errors, no
message".
"""

Small = tuple[Any, str | bytes, bytes, int, int, dict[int, memoryview], str | None]
"""A parsed small Produce request.

Its items are the resources to authorize (see `SmallRequest`), the topic name or id, the first bytes of the response,
acks, the timeout, the batches by partition, and the transactional id.
"""
Outcome = Appended | Reply[Appended] | KafkaError


def read_small(frame: memoryview, body_at: int, version: int) -> Small | None:
    """Parse a valid request for a single topic. Return None for any other request.

    If the request has a transactional id, all its batches must be transactional and have the same producer.
    """
    try:
        small = _read_old(frame, body_at) if version < _FLEXIBLE_SINCE else _read_flexible(frame, body_at, version)
    except (struct.error, IndexError, UnicodeDecodeError):
        return None
    if small is None or not -1 <= small[3] <= 1:
        return None
    if small[6] is not None:
        heads = set(map(_TRANSACTION, small[5].values()))
        magic, attributes, _ = heads.pop()
        is_uniform = not heads and magic == records.MAGIC and attributes & records.TRANSACTIONAL
        return small if is_uniform and not _refused_as_a_whole(version, small[6], {attributes}) else None
    for batch in small[5].values():
        attributes = batch[records.ATTRIBUTES_AT + 1]
        if attributes and (
            attributes & records.TRANSACTIONAL
            or (version < _ZSTD_SINCE and attributes & records.COMPRESSION_MASK == compression.ZSTD)
        ):
            return None
    return small


def _read_flexible(frame: memoryview, body_at: int, version: int) -> Small | None:
    """Parse a small Produce request that uses a flexible version.

    Return None if a compact length takes more than one byte, unless it is the length of the record batches.
    """
    transactional_id = None
    if id_size := frame[body_at]:
        transactional_id = str(frame[body_at + 1 : body_at + id_size], "utf-8")
        body_at += id_size - 1
    acks, timeout_ms, topics, name_size = _HEAD(frame, body_at + 1)
    has_id = version >= _IDS_SINCE
    if id_size > 127 or topics != 2 or not (has_id or 0 < name_size < 128):
        return None
    position = body_at + (25 if has_id else 9 + name_size)
    response_start = bytes(frame[body_at + 7 : position])
    count = frame[position - 1] - 1
    if not 0 < count < 127:
        return None
    batches = {}
    for _ in range(count):
        index, size, more = _PARTITION(frame, position)
        if size < 128:
            position += 5
        elif more < 128:
            position, size = position + 6, size - 128 + (more << 7)
        elif frame[position + 6] < 128:
            position, size = position + 7, size - 128 + (more - 128 << 7) + (frame[position + 6] << 14)
        else:
            return None
        end = position + size - 1
        if size <= records.HEADER_SIZE or frame[end] or index in batches:
            return None
        batches[index], position = frame[position:end], end + 1
    if (
        position + 2 != len(frame) or frame[position] or frame[position + 1]
    ):  # neither the topic nor the request has tagged fields
        return None
    topic = response_start[1:17] if has_id else response_start[2:-1].decode()
    resources = topic if transactional_id is None else (topic, transactional_id)
    return resources, topic, response_start, acks, timeout_ms, batches, transactional_id


def _read_old(frame: memoryview, body_at: int) -> Small | None:
    transactional_id = None
    if (id_size := frame[body_at] << 8 | frame[body_at + 1]) < 0x8000:
        transactional_id = str(frame[body_at + 2 : body_at + 2 + id_size], "utf-8")
        body_at += id_size
    acks, timeout_ms, topics, name_size = _OLD_HEAD(frame, body_at + 2)
    if 0x8000 <= id_size < 0xFFFF or topics != 1 or name_size < 0:
        return None
    position = body_at + 18 + name_size
    response_start = bytes(frame[body_at + 8 : position])
    batches = {}
    for _ in range(int.from_bytes(response_start[-4:])):
        index, size = _OLD_PARTITION(frame, position)
        if size < records.HEADER_SIZE or index in batches:
            return None
        position += 8 + size
        batches[index] = frame[position - size : position]
    if not batches or position != len(frame):
        return None
    topic = response_start[6:-4].decode()
    resources = topic if transactional_id is None else (topic, transactional_id)
    return resources, topic, response_start, acks, timeout_ms, batches, transactional_id


# C twin: `serve_request` in native/produce.c.
def handle_small(broker: Broker, context: RequestContext, small: Small) -> ProduceResponse | bytes | Reply[Any] | None:
    """Serve a request that `read_small` has parsed.

    The response is the same as from `handle`, but it is usually returned as encoded bytes.
    """
    _, topic, encoded, acks, timeout_ms, batches, transactional_id = small
    version, now_ms = context.api_version, broker.kafka_clock.time_ms()
    find: Any = broker.replicas.by_id if version >= _IDS_SINCE else broker.replicas.get
    size, no_errors = _RESULT_FORMS[version]
    outcomes: list[tuple[int, Any, Any]] = []
    is_verified = transactional_id is None or _verify_now(broker, version, transactional_id, topic, batches)
    is_written, is_replicated = True, False
    for index, batch in batches.items():
        partition: Any = None
        try:
            partition = find(topic, index)
            if is_verified or transactional_id is None:
                outcome = partition.produce(batch, now_ms, acks, broker.runtime)
            else:
                outcome = broker.verification.produce(partition, transactional_id, _operation(version), batch, acks)
        except KafkaError as error:
            outcome = without_frames(error)
        outcomes.append((index, partition, outcome))
        if type(outcome) is Appended and outcome.written is None:
            encoded += _RESULT(index, outcome[0], outcome[2], outcome[3], no_errors)[:size]
            if partition.replication is not None:
                is_replicated = True
        else:
            is_written = False
    if not is_written:
        return _respond_to_small(broker, context, small, outcomes)
    # Append a zero throttle time. Flexible versions also need empty tagged fields before and after it.
    encoded += b"\0\0\0\0" if version < _FLEXIBLE_SINCE else b"\0\0\0\0\0\0"
    if not is_replicated or acks >= 0:
        return encoded if acks else None
    ends = [(partition, appended.last_offset + 1) for _, partition, appended in outcomes]
    return FollowerWait(ends, broker.clock, timeout_ms).map(partial(with_errors, broker, context, encoded))


def with_errors(broker: Broker, context: RequestContext, encoded: bytes, codes: list[int]) -> ProduceResponse | bytes:
    """Add the error codes from a `FollowerWait` to a successful response. Without errors, return it unchanged."""
    if not any(codes):
        return encoded
    response = ProduceResponse.decode(encoded, context.api_version)
    results = [result for topic in response.responses for result in topic.partition_responses]
    for result, code in zip(results, codes, strict=True):
        result.error_code = code
    if context.api_version >= _LEADERS_SINCE:
        _name_leaders(response, broker, context)
    return response


def _verify_now(
    broker: Broker, version: int, transactional_id: str, topic: str | bytes, batches: dict[int, memoryview]
) -> bool:
    """Verify a small request's transactional batches together. Return whether all may be appended now."""
    led = broker.replicas.led(by_id=version >= _IDS_SINCE)
    writes = [
        (partition, producer_of(batch)) for index, batch in batches.items() if (partition := led.get((topic, index)))
    ]
    return broker.verification.verify_now(transactional_id, _operation(version), writes)


def _respond_to_small(
    broker: Broker, context: RequestContext, small: Small, outcomes: list[tuple[int, Partition | None, Outcome]]
) -> ProduceResponse | Reply[Message | None] | None:
    """Build the response to a small request that has an error or has to wait."""
    _, topic, _, acks, timeout_ms, _, _ = small
    topic_response = Topic(partition_responses=[])
    if isinstance(topic, bytes):
        topic_response.topic_id = topic
    else:
        topic_response.name = topic
    waiting: PendingProduce | None = None
    for index, partition, outcome in outcomes:
        result = Result(index=index, error_code=0, base_offset=-1)
        topic_response.partition_responses.append(result)
        if (waits := _settle(result, partition, outcome, acks)) is not None:
            waiting = waiting or _pending(broker, context, acks, [topic_response])
            waiting.add(result, *waits)
    return (
        _respond(acks, [topic_response], broker, context)
        if waiting is None
        else waiting.begin(broker.clock, timeout_ms)
    )


def _append(
    broker: Broker,
    topic: str | bytes,
    requested: Requested,
    acks: int,
    now_ms: int,
    transaction: tuple[str, TransactionOperation] | None,
) -> tuple[Partition | None, Outcome]:
    """Append one partition's batches.

    `transaction` is the transactional id and the operation to request from its coordinator, or None.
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
        assert isinstance(requested.records, memoryview)  # a writable view of the frame
        if transaction is not None and _attributes(requested.records) & records.TRANSACTIONAL:
            return partition, broker.verification.produce(partition, *transaction, requested.records, acks)
        return partition, partition.produce(requested.records, now_ms, acks, broker.runtime)
    except KafkaError as error:
        return partition, without_frames(error)


def _settle(
    result: Result, partition: Partition | None, outcome: Outcome, acks: int
) -> tuple[Partition, Appended | Reply[Appended]] | None:
    """Fill in a partition's `result` from the outcome of its append.

    Return the partition and the append if the response must wait for the write or for replication, and otherwise None.
    """
    if isinstance(outcome, KafkaError):
        refuse(result, outcome, partition)
        return None
    assert partition is not None
    if isinstance(outcome, Reply):
        return partition, outcome
    accept(result, outcome)
    return (partition, outcome) if must_wait(partition, outcome, acks) else None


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
    """Add the current leader to the response for each partition that this broker does not lead (KIP-951)."""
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
