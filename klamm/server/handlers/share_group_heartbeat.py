"""ShareGroupHeartbeat v1 (KIP-932): join, stay in or leave a share group."""

from __future__ import annotations

from klamm.coordinators.groups.share.share_heartbeat import heartbeat_error
from klamm.kproto import errors
from klamm.kproto.messages.share_group_heartbeat import ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse
from klamm.kproto.request import RequestContext
from klamm.runtime.reply import Reply
from klamm.server.broker import Broker


def handle(
    broker: Broker, context: RequestContext, request: ShareGroupHeartbeatRequest
) -> ShareGroupHeartbeatResponse | Reply[ShareGroupHeartbeatResponse]:
    if not broker.groups.serves_share_groups:
        return heartbeat_error(errors.UNSUPPORTED_VERSION).response
    if not request.member_id:
        return heartbeat_error(errors.INVALID_REQUEST).response
    return broker.groups.shares.heartbeat(context, request)
