"""ConsumerGroupHeartbeat v0-1 (KIP-848): join, stay in or leave a consumer group.

From v1, members can subscribe by regular expression, and generate their own member ids (KIP-1082).
"""

from __future__ import annotations

from klamm.coordinators.groups.consumer.consumer_heartbeat import heartbeat_error
from klamm.kproto import errors
from klamm.kproto.messages.consumer_group_heartbeat import (
    ConsumerGroupHeartbeatRequest,
    ConsumerGroupHeartbeatResponse,
)
from klamm.kproto.request import RequestContext
from klamm.runtime.reply import Reply
from klamm.server.broker import Broker


def handle(
    broker: Broker, context: RequestContext, request: ConsumerGroupHeartbeatRequest
) -> ConsumerGroupHeartbeatResponse | Reply[ConsumerGroupHeartbeatResponse]:
    if not broker.groups.serves_consumer_groups:
        return heartbeat_error(errors.UNSUPPORTED_VERSION)
    return broker.groups.consumers.heartbeat(context, request)
