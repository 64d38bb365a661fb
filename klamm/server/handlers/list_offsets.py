"""ListOffsets v1-11: look up offsets by timestamp, or special offsets such as earliest and latest.

- v2 adds the isolation level (KIP-98).
- v4 adds leader epochs (KIP-320).
- v7 can look up the record with the highest timestamp (KIP-734).
- v8 can look up the local log start offset (KIP-405).
- v9 can look up the last offset in remote storage (KIP-1005).
- v10 adds a timeout for remote lookups (KIP-1075).
- v11 can look up the earliest offset that has not been uploaded yet (KIP-1023).
"""

from __future__ import annotations

from typing import Final

from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from klamm.kproto.messages.list_offsets import ListOffsetsRequest, ListOffsetsResponse
from klamm.kproto.request import RequestContext
from klamm.log.partition import timestamps
from klamm.runtime.steps import Pace, Work
from klamm.server.broker import Broker
from klamm.server.replication.partition import Partition
from klamm.server.replication.replica import Replica

_CONSUMER: Final = -1
_DEBUGGER: Final = -2
LATEST: Final = -1
EARLIEST: Final = -2
MAX_TIMESTAMP: Final = -3
EARLIEST_LOCAL: Final = -4
LATEST_TIERED: Final = -5
EARLIEST_PENDING_UPLOAD: Final = -6
_SINCE: Final = {MAX_TIMESTAMP: 7, EARLIEST_LOCAL: 8, LATEST_TIERED: 9, EARLIEST_PENDING_UPLOAD: 11}

Topic = ListOffsetsResponse.ListOffsetsTopicResponse
Result = Topic.ListOffsetsPartitionResponse


def handle(broker: Broker, context: RequestContext, request: ListOffsetsRequest) -> Work[ListOffsetsResponse]:
    if request.isolation_level not in (0, 1):
        raise KafkaError(errors.UNKNOWN_SERVER_ERROR)  # Kafka has no better error for it
    topics: dict[str, dict[int, Result]] = {}
    pace = Pace()
    for topic in request.topics:
        for query in topic.partitions:
            if pace.is_over():
                yield
            results = topics.setdefault(topic.name, {})
            if (duplicate := results.get(query.partition_index)) is not None:
                duplicate.timestamp = duplicate.offset = duplicate.leader_epoch = -1
                duplicate.error_code = errors.INVALID_REQUEST
                continue
            result = results[query.partition_index] = Result(partition_index=query.partition_index, error_code=0)
            try:
                if context.api_version < _SINCE.get(query.timestamp, 0) or query.timestamp < EARLIEST_PENDING_UPLOAD:
                    raise KafkaError(errors.UNSUPPORTED_VERSION)
                epoch = query.current_leader_epoch
                partition = _replica(broker, request, topic.name, query.partition_index, epoch)
                located = _look_up(partition, request, query.timestamp, context.api_version)
                result.timestamp, result.offset, leader_epoch = located
                if context.api_version >= 4:
                    result.leader_epoch = leader_epoch
            except KafkaError as error:
                result.error_code = error.code
    return ListOffsetsResponse(
        topics=[Topic(name=name, partitions=list(results.values())) for name, results in topics.items()]
    )


def _replica(broker: Broker, request: ListOffsetsRequest, topic: str, index: int, leader_epoch: int) -> Replica:
    """Return the leader replica, or any local replica for the debugging replica id (-2). Raises KafkaError."""
    if request.replica_id != _DEBUGGER:
        return broker.replicas.at_epoch(topic, index, leader_epoch)
    replica = broker.replicas.readable(topic, index)
    if code := replica.check_epoch(leader_epoch):
        raise KafkaError(code)
    return replica


def _visible_end(partition: Replica, request: ListOffsetsRequest) -> int:
    """Return the latest offset that the client may see.

    For a consumer, this depends on the isolation level. Other clients, such as followers, get the log end offset.
    For the debugging id, that includes the batches whose write is still in progress, as Kafka has no such state.
    """
    if request.replica_id == _DEBUGGER:
        return partition.log.next_offset
    if request.replica_id != _CONSUMER:
        return partition.log.log_end_offset
    return partition.visible_end(request.isolation_level)


def _look_up(partition: Replica, request: ListOffsetsRequest, timestamp: int, version: int) -> tuple[int, int, int]:
    """Return (timestamp, offset, leader epoch) for a requested timestamp, or -1 for each if there is no match.

    klamm has no tiered storage, so the local log start offset equals the log start offset, and no segment is ever
    uploaded.

    Raises KafkaError while a new leader does not yet know which records of older epochs are committed. Without that
    error, the returned offset could go backwards.
    """
    log = partition.log
    end = _visible_end(partition, request)
    is_consumer = request.replica_id == _CONSUMER
    is_behind = is_consumer and isinstance(partition, Partition) and partition.is_behind_its_epoch
    if timestamp == LATEST:
        if is_behind:
            raise _not_available(version)
        return -1, end, partition.leader_epoch
    if timestamp in (EARLIEST, EARLIEST_LOCAL):
        return -1, log.log_start_offset, log.epochs.epoch_for(log.log_start_offset)
    if timestamp in (LATEST_TIERED, EARLIEST_PENDING_UPLOAD):
        return -1, -1, -1
    match = (
        timestamps.max_timestamp(log)
        if timestamp == MAX_TIMESTAMP
        else timestamps.offset_for_timestamp(log, timestamp, goes_on=False)
    )
    if match is None or match.offset >= end:
        if match is not None and is_behind:
            raise _not_available(version)
        return -1, -1, -1
    return match.timestamp, match.offset, match.leader_epoch


def _not_available(version: int) -> KafkaError:
    """Return the error that a new leader sends while its high watermark has not caught up yet (KIP-207)."""
    return KafkaError(errors.OFFSET_NOT_AVAILABLE if version >= 5 else errors.LEADER_NOT_AVAILABLE)
