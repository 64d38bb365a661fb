"""DescribeGroups v0-6: return the state and members of classic groups.

v3 adds authorized operations (KIP-430). v4 adds the instance ids of static members (KIP-345). From v6, a group that
does not exist gets GROUP_ID_NOT_FOUND (KIP-1043). Earlier versions report it as Dead.
"""

from __future__ import annotations

from klamm.kproto.messages.describe_groups import DescribeGroupsRequest, DescribeGroupsResponse
from klamm.kproto.request import RequestContext
from klamm.server.broker import Broker
from klamm.server.security import authorized


def handle(broker: Broker, context: RequestContext, request: DescribeGroupsRequest) -> DescribeGroupsResponse:
    groups = broker.groups.describe_groups(context, request.groups)
    if request.include_authorized_operations:
        for group in groups:
            if not group.error_code:
                group.authorized_operations = authorized.GROUP
    return DescribeGroupsResponse(groups=groups)
