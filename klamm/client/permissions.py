"""Asks what the user may do with a topic, without a denied request in the cluster's audit log."""

from __future__ import annotations

from typing import Final

from klamm.client.operation import ANY_BROKER, Operation, Send
from klamm.kproto.messages.metadata import MetadataRequest, MetadataResponse

MAY_READ: Final = 1 << 3
MAY_WRITE: Final = 1 << 4
MAY_DESCRIBE_CONFIGS: Final = 1 << 10


def with_permissions(topic: str) -> Operation[MetadataResponse.MetadataResponseTopic]:
    """Describe a topic. The result's `topic_authorized_operations` is negative if the broker does not tell."""
    rows = [MetadataRequest.MetadataRequestTopic(name=topic)]
    request = MetadataRequest(topics=rows, allow_auto_topic_creation=False, include_topic_authorized_operations=True)
    response: MetadataResponse = yield Send(ANY_BROKER, request)
    return response.topics[0]
