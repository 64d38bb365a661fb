"""The shared handler for requests that are passed to the controller unchanged."""

from __future__ import annotations

from klamm.kproto.request import RequestContext
from klamm.kproto.schema import Message
from klamm.runtime.reply import Reply
from klamm.server.broker import Broker


def handle(broker: Broker, context: RequestContext, request: Message) -> Message | Reply[Message]:
    return broker.metadata.submit(request, is_direct=not context.is_forwarded)
