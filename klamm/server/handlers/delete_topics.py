"""DeleteTopics v1-6: delete topics.

The active controller handles the request, and rejects it if its `delete.topic.enable` is false. From v3, the error for
that is TOPIC_DELETION_DISABLED. v5 adds error messages, and v6 can delete topics by id (KIP-516).
"""

from __future__ import annotations

from klamm.kproto import errors
from klamm.kproto.messages.delete_topics import DeleteTopicsRequest, DeleteTopicsResponse
from klamm.kproto.request import RequestContext
from klamm.kproto.schema import Message
from klamm.kproto.uuids import ZERO
from klamm.runtime.reply import Reply
from klamm.server.broker import Broker


def handle(broker: Broker, context: RequestContext, request: DeleteTopicsRequest) -> Message | Reply[Message]:
    if broker.config.bool("delete.topic.enable"):
        return broker.metadata.submit(request)
    code = errors.TOPIC_DELETION_DISABLED if context.api_version >= 3 else errors.INVALID_REQUEST
    requested = [(topic.name, topic.topic_id) for topic in request.topics]
    requested += [(name, ZERO) for name in request.topic_names]
    return DeleteTopicsResponse(
        responses=[
            DeleteTopicsResponse.DeletableTopicResult(
                name=name, topic_id=topic_id, error_code=code, error_message=errors.info(code).message
            )
            for name, topic_id in requested
        ]
    )
