"""JoinGroup v0-9: join a classic group.

- v1 adds the rebalance timeout.
- From v4, a first join gets MEMBER_ID_REQUIRED (KIP-394).
- v5 adds static members (KIP-345).
- v7 returns the protocol type, and allows a null protocol name (KIP-559).
- v8 adds the client's reason for joining (KIP-800).
- v9 can tell the leader to skip the assignment (KIP-814).
"""

from __future__ import annotations

from klamm.kproto.messages.join_group import JoinGroupRequest, JoinGroupResponse
from klamm.kproto.request import RequestContext
from klamm.runtime.reply import Reply, mapped
from klamm.server.broker import Broker

_NULL_PROTOCOL_NAME_SINCE = 7


def handle(
    broker: Broker, context: RequestContext, request: JoinGroupRequest
) -> JoinGroupResponse | Reply[JoinGroupResponse]:
    answer = broker.groups.join(context, request)
    return answer if context.api_version >= _NULL_PROTOCOL_NAME_SINCE else mapped(answer, _without_null)


def _without_null(response: JoinGroupResponse) -> JoinGroupResponse:
    if response.protocol_name is None:
        response.protocol_name = ""
    return response
