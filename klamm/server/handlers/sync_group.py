"""SyncGroup v0-5: distribute the leader's assignment to the members of a classic group.

v3 adds static members (KIP-345). From v5, the request must include the protocol type and name (KIP-559).
"""

from __future__ import annotations

from klamm.coordinators.groups.classic.member_requests import sync_error
from klamm.kproto import errors
from klamm.kproto.messages.sync_group import SyncGroupRequest, SyncGroupResponse
from klamm.kproto.request import RequestContext
from klamm.runtime.reply import Reply
from klamm.server.broker import Broker

_PROTOCOL_MANDATORY_SINCE = 5


def handle(
    broker: Broker, context: RequestContext, request: SyncGroupRequest
) -> SyncGroupResponse | Reply[SyncGroupResponse]:
    if context.api_version >= _PROTOCOL_MANDATORY_SINCE and None in (request.protocol_type, request.protocol_name):
        return sync_error(errors.INCONSISTENT_GROUP_PROTOCOL)
    return broker.groups.sync(request)
