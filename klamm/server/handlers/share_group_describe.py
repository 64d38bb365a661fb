"""ShareGroupDescribe v1 (KIP-932): return the state and members of share groups."""

from __future__ import annotations

from klamm.coordinators.groups.share.share_description import ShareDescription
from klamm.kproto.messages.share_group_describe import ShareGroupDescribeRequest, ShareGroupDescribeResponse
from klamm.kproto.request import RequestContext
from klamm.runtime.reply import Reply, mapped
from klamm.server.broker import Broker
from klamm.server.described_groups import describe


def handle(
    broker: Broker, context: RequestContext, request: ShareGroupDescribeRequest
) -> ShareGroupDescribeResponse | Reply[ShareGroupDescribeResponse]:
    groups = describe(
        request,
        broker.groups.serves_share_groups,
        lambda group_ids: broker.groups.describe_share_groups(context, group_ids),
        ShareDescription.error,
    )
    return mapped(groups, lambda described: ShareGroupDescribeResponse(groups=described))
