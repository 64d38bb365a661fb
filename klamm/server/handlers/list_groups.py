"""ListGroups v0-5: list the groups that this broker coordinates.

v4 can filter by group state (KIP-518). v5 reports each group's type, and can filter by type (KIP-848).
"""

from __future__ import annotations

from klamm.kproto.messages.list_groups import ListGroupsRequest, ListGroupsResponse
from klamm.kproto.request import RequestContext
from klamm.runtime.steps import Work
from klamm.server.broker import Broker


def handle(broker: Broker, context: RequestContext, request: ListGroupsRequest) -> Work[ListGroupsResponse]:
    return broker.groups.list_groups(request.states_filter, request.types_filter)
