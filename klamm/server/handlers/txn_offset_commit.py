"""TxnOffsetCommit v0-6 (KIP-98): commit offsets that stay pending until the transaction ends.

- v2 adds the leader epoch (KIP-320).
- v3 identifies the member, so that zombie members can be fenced (KIP-447).
- v4 can return TRANSACTION_ABORTABLE (KIP-890).
- v5 adds the group to the transaction implicitly (KIP-890).
- v6 identifies topics by id instead of by name.
"""

from __future__ import annotations

from typing import Any, Final, cast

from klamm.coordinators.groups import GROUP_METADATA_TOPIC
from klamm.coordinators.groups.offsets.prepared_commit import commit_error
from klamm.coordinators.runtime.coordinator_log import coordinator_error
from klamm.coordinators.runtime.coordinator_record import Producer
from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from klamm.kproto.messages.offset_commit import OffsetCommitRequest, OffsetCommitResponse
from klamm.kproto.messages.txn_offset_commit import TxnOffsetCommitRequest, TxnOffsetCommitResponse
from klamm.kproto.records import NO_SEQUENCE
from klamm.kproto.request import RequestContext
from klamm.runtime.reply import Reply
from klamm.runtime.steps import Work, in_parts
from klamm.server.broker import Broker
from klamm.server.handlers.offset_commit import commit_existing, identify
from klamm.server.replication.transaction_partitions import TransactionOperation

Topic = TxnOffsetCommitResponse.TxnOffsetCommitResponseTopic

_LOADING_SINCE: Final = 2
_ABORTABLE_SINCE: Final = 4
_ADDS_SINCE: Final = 5
_TOPIC_IDS_SINCE: Final = 6
_ROWS_PER_STEP: Final = 256


def handle(broker: Broker, context: RequestContext, request: TxnOffsetCommitRequest) -> Work[TxnOffsetCommitResponse]:
    version = context.api_version
    if not request.topics:
        return TxnOffsetCommitResponse(topics=[])
    offset_commit, by_id = _as_offset_commit(request), version >= _TOPIC_IDS_SINCE
    is_simple = identify(offset_commit, broker.metadata.image.topics, by_id)

    def commit(accepted: OffsetCommitRequest) -> Work[OffsetCommitResponse]:
        code = yield from _verify(broker, version, request)
        if code:
            return commit_error(accepted, code)
        prepared = None if is_simple else (yield from broker.groups.prepare_commit(accepted))
        producer = Producer(request.producer_id, request.producer_epoch)
        committing = broker.groups.commit_in_transaction(version, accepted, prepared, producer)
        return (yield committing) if isinstance(committing, Reply) else committing

    response = yield from commit(offset_commit) if is_simple else commit_existing(broker, offset_commit, by_id, commit)
    return (yield from _response(version, response))


def _verify(broker: Broker, version: int, request: TxnOffsetCommitRequest) -> Work[int]:
    """Add the group's `__consumer_offsets` partition to the transaction, or verify that it has been added.

    Return an error code.
    """
    if not request.group_id:
        return errors.INVALID_GROUP_ID
    try:
        partition = broker.replicas.get(GROUP_METADATA_TOPIC, broker.groups.partition_for(request.group_id))
    except KafkaError as error:
        return coordinator_error(error.code)
    producer = request.producer_id, request.producer_epoch, NO_SEQUENCE
    operation = _operation(version)
    if broker.verification.verify_now(request.transactional_id, operation, [(partition, producer)]):
        return errors.NONE
    verification = broker.verification.verify(partition, request.transactional_id, producer, operation)
    return errors.NONE if verification is None else coordinator_error((yield verification))


def _operation(version: int) -> TransactionOperation:
    if version >= _ADDS_SINCE:
        return TransactionOperation.ADD
    return TransactionOperation.VERIFY_OR_ABORT if version >= _ABORTABLE_SINCE else TransactionOperation.VERIFY


def _as_offset_commit(request: TxnOffsetCommitRequest) -> OffsetCommitRequest:
    """Convert the request to an OffsetCommit request. The topics have the same fields in both, so they are shared."""
    return OffsetCommitRequest(
        group_id=request.group_id,
        generation_id_or_member_epoch=request.generation_id_or_member_epoch,
        member_id=request.member_id,
        group_instance_id=request.group_instance_id,
        topics=cast("list[Any]", request.topics),
    )


def _response(version: int, response: OffsetCommitResponse) -> Work[TxnOffsetCommitResponse]:
    # Old producers treat COORDINATOR_LOAD_IN_PROGRESS as fatal.
    codes = {errors.COORDINATOR_LOAD_IN_PROGRESS: errors.COORDINATOR_NOT_AVAILABLE} if version < _LOADING_SINCE else {}
    row, topics, count = Topic.TxnOffsetCommitResponsePartition, [], 0
    for topic in response.topics:
        partitions = []
        for part in in_parts(topic.partitions, _ROWS_PER_STEP):
            partitions += [
                row(partition_index=p.partition_index, error_code=codes.get(p.error_code, p.error_code)) for p in part
            ]
            if (count := count + len(part)) >= _ROWS_PER_STEP:
                count = 0
                yield
        topics.append(Topic(name=topic.name, topic_id=topic.topic_id, partitions=partitions))
    return TxnOffsetCommitResponse(topics=topics)
