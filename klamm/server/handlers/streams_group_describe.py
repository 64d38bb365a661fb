"""StreamsGroupDescribe v0-1 (KIP-1071): return the state, topology and members of streams groups.

v1 adds the assignor and the topology description (KIP-1331). Kafka stores topology descriptions only through a plugin,
so klamm never returns a description.
"""

from __future__ import annotations

from typing import Final

from klamm.coordinators.groups.streams.streams_description import DescribedStreamsGroup, StreamsDescription
from klamm.kproto.messages.streams_group_describe import StreamsGroupDescribeRequest, StreamsGroupDescribeResponse
from klamm.kproto.request import RequestContext
from klamm.runtime.reply import Reply, mapped
from klamm.server.broker import Broker
from klamm.server.described_groups import describe

_NOT_STORED: Final = 1
"""The topology description status that means "not stored"."""


def handle(
    broker: Broker, context: RequestContext, request: StreamsGroupDescribeRequest
) -> StreamsGroupDescribeResponse | Reply[StreamsGroupDescribeResponse]:

    def respond(groups: list[DescribedStreamsGroup]) -> StreamsGroupDescribeResponse:
        if request.include_topology_description:
            for group in groups:
                if not group.error_code:
                    group.topology_description_status = _NOT_STORED
        return StreamsGroupDescribeResponse(groups=groups)

    groups = describe(
        request,
        broker.groups.serves_streams_groups,
        lambda group_ids: broker.groups.describe_streams_groups(context, group_ids),
        StreamsDescription.error,
    )
    return mapped(groups, respond)
