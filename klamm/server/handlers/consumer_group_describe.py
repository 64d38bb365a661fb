"""ConsumerGroupDescribe v0-1 (KIP-848): return the state and members of consumer groups.

v1 reports which group protocol each member uses (KIP-1099).
"""

from __future__ import annotations

from klamm.coordinators.groups.consumer.consumer_description import ConsumerDescription
from klamm.kproto.messages.consumer_group_describe import ConsumerGroupDescribeRequest, ConsumerGroupDescribeResponse
from klamm.kproto.request import RequestContext
from klamm.runtime.reply import Reply, mapped
from klamm.server.broker import Broker
from klamm.server.described_groups import describe


def handle(
    broker: Broker, context: RequestContext, request: ConsumerGroupDescribeRequest
) -> ConsumerGroupDescribeResponse | Reply[ConsumerGroupDescribeResponse]:
    groups = describe(
        request,
        broker.groups.serves_consumer_groups,
        lambda group_ids: broker.groups.describe_consumer_groups(context, group_ids),
        ConsumerDescription.error,
    )
    return mapped(groups, lambda described: ConsumerGroupDescribeResponse(groups=described))
