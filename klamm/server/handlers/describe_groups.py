"""DescribeGroups v0-6: v3 authorized operations (KIP-430); v4 instance ids (KIP-345); v6 GROUP_ID_NOT_FOUND (KIP-1043).

Before version 6 a group that does not exist looks like a dead one.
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
