"""TxnOffsetCommit v0-6 (KIP-98): commit offsets that stay pending until the transaction ends.

- v2 adds the leader epoch (KIP-320).
- v3 identifies the member, so that zombie members can be fenced (KIP-447).
- v4 can return TRANSACTION_ABORTABLE (KIP-890).
- v5 adds the group to the transaction implicitly (KIP-890).
- v6 identifies topics by id instead of by name.
"""

from __future__ import annotations

from typing import Final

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
from klamm.runtime.steps import Pace, Work
from klamm.server.broker import Broker
from klamm.server.handlers.offset_commit import commit_existing
from klamm.server.replication.transaction_partitions import TransactionOperation

Topic = TxnOffsetCommitResponse.TxnOffsetCommitResponseTopic

_LOADING_SINCE: Final = 2
_ABORTABLE_SINCE: Final = 4
_ADDS_SINCE: Final = 5
_TOPIC_IDS_SINCE: Final = 6


def handle(broker: Broker, context: RequestContext, request: TxnOffsetCommitRequest) -> Work[TxnOffsetCommitResponse]:
    version = context.api_version
    if not request.topics:
        return TxnOffsetCommitResponse(topics=[])
    offset_commit: OffsetCommitRequest = yield from _as_offset_commit(request)

    def commit(accepted: OffsetCommitRequest) -> Work[OffsetCommitResponse]:
        code = yield from _verify(broker, version, request)
        if code:
            return commit_error(accepted, code)
        prepared = yield from broker.groups.prepare_commit(accepted)
        producer = Producer(request.producer_id, request.producer_epoch)
        committing = broker.groups.commit_in_transaction(version, accepted, prepared, producer)
        return (yield committing) if isinstance(committing, Reply) else committing

    response = yield from commit_existing(broker, offset_commit, version >= _TOPIC_IDS_SINCE, commit)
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


def _as_offset_commit(request: TxnOffsetCommitRequest) -> Work[OffsetCommitRequest]:
    """Convert the request to an OffsetCommit request with the same offsets."""
    row, pace, topics = OffsetCommitRequest.OffsetCommitRequestTopic, Pace(256), []
    for topic in request.topics:
        partitions = []
        for partition in topic.partitions:
            partitions.append(
                row.OffsetCommitRequestPartition(
                    partition_index=partition.partition_index,
                    committed_offset=partition.committed_offset,
                    committed_leader_epoch=partition.committed_leader_epoch,
                    committed_metadata=partition.committed_metadata,
                )
            )
            if pace.is_over():
                yield
        topics.append(row(name=topic.name, topic_id=topic.topic_id, partitions=partitions))
    return OffsetCommitRequest(
        group_id=request.group_id,
        generation_id_or_member_epoch=request.generation_id_or_member_epoch,
        member_id=request.member_id,
        group_instance_id=request.group_instance_id,
        topics=topics,
    )


def _response(version: int, response: OffsetCommitResponse) -> Work[TxnOffsetCommitResponse]:
    topics, pace = [], Pace(256)
    for topic in response.topics:
        partitions = []
        for partition in topic.partitions:
            code = partition.error_code
            if code == errors.COORDINATOR_LOAD_IN_PROGRESS and version < _LOADING_SINCE:
                code = errors.COORDINATOR_NOT_AVAILABLE  # old producers treat the other code as fatal
            partitions.append(
                Topic.TxnOffsetCommitResponsePartition(partition_index=partition.partition_index, error_code=code)
            )
            if pace.is_over():
                yield
        topics.append(Topic(name=topic.name, topic_id=topic.topic_id, partitions=partitions))
    return TxnOffsetCommitResponse(topics=topics)
