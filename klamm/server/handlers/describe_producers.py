"""DescribeProducers v0 (KIP-664): return the producer state of this broker's replicas."""

from __future__ import annotations

from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from klamm.kproto.messages.describe_producers import DescribeProducersRequest, DescribeProducersResponse
from klamm.kproto.request import RequestContext
from klamm.metadata.controller.topic_names import invalid_name_reason
from klamm.runtime.steps import Pace, Work, in_parts
from klamm.server.broker import Broker

Topic = DescribeProducersResponse.TopicResponse
Result = Topic.PartitionResponse
_PRODUCERS_PER_STEP = 128


def handle(
    broker: Broker, context: RequestContext, request: DescribeProducersRequest
) -> Work[DescribeProducersResponse]:
    topics, pace = [], Pace()
    for requested in request.topics:
        results = []
        if pace.is_over():
            yield
        for index in requested.partition_indexes:
            if pace.is_over():
                yield
            result = Result(partition_index=index, error_code=errors.NONE, active_producers=[])
            results.append(result)
            try:
                reason = invalid_name_reason(requested.name)
                if reason is not None:
                    raise KafkaError(errors.INVALID_TOPIC_EXCEPTION, reason)
                result.active_producers = yield from _producers(broker, requested.name, index)
            except KafkaError as error:
                result.error_code = error.code
                # Kafka has a message only for topics that do not exist, or have an invalid name.
                if requested.name not in broker.metadata.image.topics.by_name:
                    result.error_message = error.message
        topics.append(Topic(name=requested.name, partitions=results))
    return DescribeProducersResponse(topics=topics)


def _producers(broker: Broker, topic: str, index: int) -> Work[list[Result.ProducerState]]:
    producers = broker.replicas.readable(topic, index).log.producers.producers
    states: list[Result.ProducerState] = []
    for part in in_parts(list(producers.values()), _PRODUCERS_PER_STEP):
        states += [
            Result.ProducerState(
                producer_id=entry.producer_id,
                producer_epoch=entry.producer_epoch,
                last_sequence=entry.last_sequence,
                last_timestamp=entry.last_timestamp,
                coordinator_epoch=entry.coordinator_epoch,
                current_txn_start_offset=entry.current_txn_first_offset,
            )
            for entry in part
        ]
        if len(part) == _PRODUCERS_PER_STEP:
            yield
    return states
