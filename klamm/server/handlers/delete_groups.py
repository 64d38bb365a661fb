"""DeleteGroups v0-3 (KIP-229): delete empty groups and their offsets."""

from __future__ import annotations

from klamm.coordinators.groups.group_listing import DeletedGroup
from klamm.kproto.messages.delete_groups import DeleteGroupsRequest, DeleteGroupsResponse
from klamm.kproto.request import RequestContext
from klamm.runtime.steps import Work, waited
from klamm.server.broker import Broker


def handle(broker: Broker, context: RequestContext, request: DeleteGroupsRequest) -> Work[DeleteGroupsResponse]:
    failed = yield from broker.groups.delete_share_states(request.groups_names)
    results = yield from waited(
        broker.groups.delete_groups(group_id for group_id in request.groups_names if group_id not in failed)
    )
    results += [DeletedGroup(group_id=group_id, error_code=code) for group_id, code in failed.items()]
    return DeleteGroupsResponse(results=results)
