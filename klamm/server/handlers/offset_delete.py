"""OffsetDelete v0 (KIP-496): delete a group's offsets for topics that it no longer subscribes to."""

from __future__ import annotations

from klamm.kproto import errors
from klamm.kproto.messages.offset_delete import OffsetDeleteRequest, OffsetDeleteResponse
from klamm.kproto.request import RequestContext
from klamm.runtime.reply import Reply, mapped
from klamm.server.broker import Broker

RequestedTopic = OffsetDeleteRequest.OffsetDeleteRequestTopic
ResponseTopic = OffsetDeleteResponse.OffsetDeleteResponseTopic


def handle(
    broker: Broker, context: RequestContext, request: OffsetDeleteRequest
) -> OffsetDeleteResponse | Reply[OffsetDeleteResponse]:
    topics = broker.metadata.image.topics
    refused: list[ResponseTopic] = []
    accepted: list[RequestedTopic] = []
    for requested in request.topics:
        topic = topics.by_name.get(requested.name)
        known = () if topic is None else topic.partitions
        missing = [p.partition_index for p in requested.partitions if p.partition_index not in known]
        if missing:
            partition, code = ResponseTopic.OffsetDeleteResponsePartition, errors.UNKNOWN_TOPIC_OR_PARTITION
            refused.append(
                ResponseTopic(
                    name=requested.name, partitions=[partition(partition_index=i, error_code=code) for i in missing]
                )
            )
        partitions = [p for p in requested.partitions if p.partition_index in known]
        if partitions:
            accepted.append(RequestedTopic(name=requested.name, partitions=partitions))
    request.topics = accepted
    return mapped(broker.groups.delete_offsets(request), lambda response: _merged(response, refused))


def _merged(response: OffsetDeleteResponse, refused: list[ResponseTopic]) -> OffsetDeleteResponse:
    """Merge the rejected partitions into the response, ahead of the accepted partitions.

    A response with a group-level error is returned unchanged.
    """
    if response.error_code:
        return response
    by_name = {topic.name: topic for topic in refused}
    merged = list(refused)
    for topic in response.topics:
        if topic.name in by_name:
            by_name[topic.name].partitions += topic.partitions
        else:
            merged.append(topic)
    response.topics = merged
    return response
