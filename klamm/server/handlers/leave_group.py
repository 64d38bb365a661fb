"""LeaveGroup v0-5: remove members from a classic group.

v3 can remove several members at once, and identifies static members by instance id (KIP-345). v5 adds each member's
reason for leaving (KIP-800).
"""

from __future__ import annotations

from klamm.kproto.messages.leave_group import LeaveGroupRequest, LeaveGroupResponse
from klamm.kproto.request import RequestContext
from klamm.runtime.reply import Reply, mapped
from klamm.server.broker import Broker

_BATCH_SINCE = 3


def handle(
    broker: Broker, context: RequestContext, request: LeaveGroupRequest
) -> LeaveGroupResponse | Reply[LeaveGroupResponse]:
    if context.api_version >= _BATCH_SINCE:
        return broker.groups.leave(request)
    request.members = [LeaveGroupRequest.MemberIdentity(member_id=request.member_id)]
    return mapped(broker.groups.leave(request), _of_one_member)


def _of_one_member(response: LeaveGroupResponse) -> LeaveGroupResponse:
    """Convert a response for versions before 3, which report the single member's error at the top level."""
    code = response.error_code or next((m.error_code for m in response.members), 0)
    return LeaveGroupResponse(error_code=code)
