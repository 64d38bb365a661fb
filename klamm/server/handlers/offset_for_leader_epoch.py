"""OffsetForLeaderEpoch v2-4 (KIP-320): return a leader epoch's end offset, so that consumers can detect truncation."""

from __future__ import annotations

from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from klamm.kproto.messages.offset_for_leader_epoch import OffsetForLeaderEpochRequest, OffsetForLeaderEpochResponse
from klamm.kproto.request import RequestContext
from klamm.runtime.steps import Pace, Work
from klamm.server.broker import Broker

Topic = OffsetForLeaderEpochResponse.OffsetForLeaderTopicResult
Result = Topic.EpochEndOffset


def handle(
    broker: Broker, context: RequestContext, request: OffsetForLeaderEpochRequest
) -> Work[OffsetForLeaderEpochResponse]:
    topics, pace = [], Pace()
    for topic in request.topics:
        results = []
        if pace.is_over():
            yield
        for requested in topic.partitions:
            if pace.is_over():
                yield
            result = Result(error_code=errors.NONE, partition=requested.partition)
            results.append(result)
            try:
                partition = broker.replicas.at_epoch(topic.topic, requested.partition, requested.current_leader_epoch)
                result.leader_epoch, result.end_offset = partition.end_offset_for_epoch(requested.leader_epoch)
            except KafkaError as error:
                result.error_code = error.code
        topics.append(Topic(topic=topic.topic, partitions=results))
    return OffsetForLeaderEpochResponse(topics=topics)
