"""DescribeQuorum v0-2 (KIP-595): return the leader, voters and observers of the metadata log.

v1 adds fetch and catch-up times (KIP-836). v2 adds directory ids and the voters' addresses (KIP-853).
"""

from __future__ import annotations

from klamm.kproto.messages.describe_quorum import DescribeQuorumRequest, DescribeQuorumResponse
from klamm.kproto.request import RequestContext
from klamm.kproto.schema import ZERO_UUID
from klamm.metadata.quorum_description import describe_unknown, is_for_quorum
from klamm.runtime.steps import Work
from klamm.server.broker import Broker

_DIRECTORIES_SINCE = 2


def handle(broker: Broker, context: RequestContext, request: DescribeQuorumRequest) -> Work[DescribeQuorumResponse]:
    if not is_for_quorum(request):
        return (yield from describe_unknown(request))
    response = broker.metadata.describe_quorum(request)
    if context.api_version < _DIRECTORIES_SINCE:
        response.nodes = []
        for topic in response.topics:
            for partition in topic.partitions:
                for replica in (*partition.current_voters, *partition.observers):
                    replica.replica_directory_id = ZERO_UUID
    return response
