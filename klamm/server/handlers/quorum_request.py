"""The handler for Raft requests between metadata replicas, and for voter changes (KIP-595, 630, 853, 996).

It also handles Fetch on a controller listener, where the metadata log is the only log to fetch.
"""

from __future__ import annotations

from typing import Any, Final

from klamm.kproto import apis
from klamm.kproto.errors import KafkaError
from klamm.kproto.messages.fetch import FetchResponse
from klamm.kproto.request import RequestContext
from klamm.kproto.schema import Message
from klamm.runtime.reply import Reply
from klamm.server.broker import Broker

_ENDPOINTS_SINCE: Final = {
    apis.VOTE: 1,
    apis.BEGIN_QUORUM_EPOCH: 1,
    apis.END_QUORUM_EPOCH: 1,
    apis.FETCH_SNAPSHOT: 1,
    apis.FETCH: 17,
}
"""For each API, the first version in which klamm includes the leader's address in the response (KIP-853).

A Fetch response has the address from v17, although the field already exists in v16.
"""


def handle(broker: Broker, context: RequestContext, request: Message) -> Reply[Message]:
    try:
        reply = broker.metadata.quorum_request(request, context.listener_name)
    except KafkaError as error:
        if context.api_key != apis.FETCH:
            raise
        reply = Reply()  # no partitions, even in versions without a top-level error field
        reply.resolve(FetchResponse(error_code=error.code, responses=[]))
    if context.api_version >= _ENDPOINTS_SINCE.get(context.api_key, 0):
        return reply
    older: Reply[Message] = Reply()

    def resolved(response: Any) -> None:
        if getattr(response, "node_endpoints", None):
            response.node_endpoints = []
        older.resolve(response)

    reply.then(resolved)
    return older
